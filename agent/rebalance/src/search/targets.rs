//! Converts an operator's request into a role and an amount for each channel.
//!
//! Channels that the operator did not specify move towards half their capacity, unless already near
//! it, so that balances do not oscillate. No channel may become a source against the request.

use crate::engine::held::HeldHtlcs;
use crate::engine::journal::Seen;
use crate::engine::limits::{BalanceLimits, Bound, net_of_fee};
use crate::engine::node::{Info, LocalChannel, OpenHtlc, PublicGraph};
use crate::search::estimator::{Beliefs, ChannelDirection, ModelGraph};
use crate::search::graph::RoutingGraph;
use crate::search::names::{Named, Names};
use crate::search::options::Options;
use crate::search::request::{Goal, Note, Request, Selection};
use crate::search::selection::{EndChannel, SearchGoal};
use debal_liquidity::ChannelSettings;
use debal_text::Failure;
use debal_types::ChannelId;
use std::collections::BTreeSet;

/// Automatic selection skips channels this close to their target balance, in percent of capacity.
const TOLERANCE_PERCENT: u64 = 10;
/// The target balance of a channel for which none is requested or configured.
const DEFAULT_TARGET_PERCENT: u64 = 50;
/// The default minimum payment. Only a last payment that completes the rebalance may be smaller.
pub const DEFAULT_MIN_PAYMENT_SAT: u64 = 50_000;
/// An HTLC that is pending for longer than this counts as stuck.
pub const STUCK_HTLC_S: u64 = 600;

/// The amount to rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedAmount {
    /// A fixed amount, in sat.
    Amount(u64),
    /// The local balance to reach, in percent of each channel's capacity.
    Share(u64),
}

/// An operator's rebalance request, with channel and node names not yet resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedRequest {
    /// The source channels or peers; empty for all with a surplus. A `!` prefix excludes one.
    pub from: Vec<String>,
    /// The target channels or peers; empty for all with a deficit. A `!` prefix excludes one.
    pub to: Vec<String>,
    /// Nodes and channels that are excluded from routes.
    pub avoid: Vec<String>,
    /// The amount to move, or the balance to reach.
    pub aim: RequestedAmount,
    /// The fee limit.
    pub max_ppm: u64,
}

/// A channel's role in a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A source channel, which sends.
    From,
    /// A target channel, which receives.
    To,
    /// Neither source nor target.
    Idle,
}

/// The reason that a selected channel cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absent {
    /// The peer is offline.
    Offline,
    /// Pending HTLCs exclude the channel. The oldest was first seen this many minutes ago.
    Stuck(u64),
    /// The channel is not in the node's graph.
    Unlisted,
}

/// One of our channels, with its role and amount in a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelAssignment {
    /// The channel.
    pub channel: LocalChannel,
    /// Whether the channel is a source, a target or neither.
    pub role: Role,
    /// The amount that the channel should send or receive.
    pub wanted_sat: u64,
    /// The channel direction's index in the graph: incoming for a target channel, else outgoing.
    pub arc: Option<u32>,
    /// The reason that the channel cannot be used, if any.
    pub absent: Option<Absent>,
}

/// The local balances that a run must respect in one channel.
struct Levels {
    /// The goal for a source channel; `None` if a fixed amount may empty it.
    drain_to_sat: Option<u64>,
    /// The goal for a target channel; `None` if a fixed amount may fill it.
    fill_to_sat: Option<u64>,
    floor_sat: Option<u64>,
    ceiling_sat: Option<u64>,
}

/// A snapshot of the node, its channels and its graph.
#[derive(Clone, Debug)]
pub struct IndexedSnapshot {
    /// The node's identity and block height.
    pub info: Info,
    /// The node's own channels.
    pub channels: Vec<LocalChannel>,
    /// The channel graph.
    pub graph: RoutingGraph,
    /// The aliases of nodes and channels.
    pub names: Names,
    /// The liquidity estimates.
    pub beliefs: Beliefs,
    /// The pending HTLCs, each with the time at which it was first seen.
    pub seen: Vec<Seen>,
    /// The time of the snapshot, in Unix seconds.
    pub now_s: u64,
}

impl IndexedSnapshot {
    /// Builds the node's snapshot. Pending HTLCs listed in `known` keep their first-seen time.
    #[must_use]
    pub fn new(
        node: (Info, Vec<LocalChannel>, &PublicGraph),
        known: (Beliefs, &[Seen]),
        now_s: u64,
    ) -> Self {
        let graph = RoutingGraph::new(node.0.key, &node.2.edges);
        let model = ModelGraph::new(&graph);
        Self::indexed((graph, &model), node, known, now_s)
    }

    /// Builds the node's snapshot from a graph that is already indexed.
    pub(crate) fn indexed(
        (graph, model): (RoutingGraph, &ModelGraph),
        (info, channels, public): (Info, Vec<LocalChannel>, &PublicGraph),
        (mut beliefs, earlier_htlcs): (Beliefs, &[Seen]),
        now_s: u64,
    ) -> Self {
        let open = channels.iter().flat_map(|channel| {
            channel.htlcs.iter().map(|htlc| (channel.id, htlc.sat, htlc.expiry))
        });
        let seen = open.map(|(channel, sat, expiry)| {
            let is_same =
                |known: &&Seen| (known.channel, known.sat, known.expiry) == (channel, sat, expiry);
            let since_s =
                earlier_htlcs.iter().find(is_same).map_or(now_s, |known| known.since_s.min(now_s));
            Seen { channel, sat, expiry, since_s }
        });
        let seen = seen.collect();

        let balance = |channel: &LocalChannel| {
            // Our outgoing direction is the backward one if the peer has the lower key.
            let back = channel.peer < info.key;
            (
                ChannelDirection { id: channel.id, capacity_sat: channel.capacity_sat, back },
                channel.local_sat,
            )
        };
        let own: Vec<(ChannelDirection, u64)> = channels.iter().map(balance).collect();
        beliefs.estimate_both(model, &own, now_s);
        let names = Names::new(&public.names, &channels);
        Self { info, channels, graph, names, beliefs, seen, now_s }
    }

    /// The stuck HTLCs that exclude a channel from rebalancing, if any.
    pub(crate) fn held_htlcs(&self, channel: &LocalChannel) -> Option<HeldHtlcs> {
        let is_old = |seen: &&Seen| {
            seen.channel == channel.id && self.now_s.saturating_sub(seen.since_s) > STUCK_HTLC_S
        };
        let old: Vec<&Seen> = self.seen.iter().filter(is_old).collect();

        let is_held = |htlc: &OpenHtlc| {
            old.iter().any(|seen| seen.sat == htlc.sat && seen.expiry == htlc.expiry)
        };
        HeldHtlcs::find(channel, self.info.height, is_held)
    }

    fn absent(&self, channel: &LocalChannel, is_in_graph: bool) -> Option<Absent> {
        let pending = self.seen.iter().filter(|htlc| htlc.channel == channel.id);
        let oldest_s =
            pending.map(|htlc| self.now_s.saturating_sub(htlc.since_s)).max().unwrap_or(0);
        if !channel.usable {
            Some(Absent::Offline)
        } else if self.held_htlcs(channel).is_some() {
            Some(Absent::Stuck(oldest_s / 60))
        } else {
            (!is_in_graph).then_some(Absent::Unlisted)
        }
    }

    /// The arcs of the named channels, and all arcs of the named nodes.
    pub(crate) fn avoided(&self, named: &BTreeSet<Named>) -> BTreeSet<u32> {
        if named.is_empty() {
            return BTreeSet::new();
        }
        let is_named = |node: u32| named.contains(&Named::Node(self.graph.key(node)));
        let matching = (0u32..).zip(self.graph.arcs()).filter(|(_, arc)| {
            named.contains(&Named::Channel(arc.id)) || is_named(arc.from) || is_named(arc.to)
        });
        matching.map(|(index, _)| index).collect()
    }

    /// A channel's settings. A zero-conf channel may have been configured under its alias id.
    pub(crate) fn settings(&self, channel: &LocalChannel, options: &Options) -> ChannelSettings {
        let settings = &options.settings;
        let mut ids = std::iter::once(channel.id).chain(self.names.aliases_of(channel.id));
        let id = ids.find(|id| settings.channel_ids().any(|own| own == *id));
        let mut own = settings.channel(id.unwrap_or(channel.id), &channel.peer);
        own.min_age_blocks = own.min_age_blocks.max(options.min_age_blocks);
        own
    }

    /// The reason, if any, that the configuration forbids a channel as a source or target (`role`).
    fn exclusion(&self, channel: &LocalChannel, role: Role, options: &Options) -> Option<String> {
        let settings = self.settings(channel, options);
        let height = self.info.height;
        let (allowed, limit) = match role {
            Role::From => (settings.check_source(channel.id, height), options.max_source_rate),
            _ => (settings.check_target(channel.id, height), options.min_target_rate),
        };
        if let Err(exclusion) = allowed {
            return Some(exclusion.to_string());
        }

        // Compare the channel's fee rate, with its base fee spread over a minimum payment.
        let limit = limit?;
        let policy = self.graph.arc(self.graph.leaving(channel.id, self.graph.me())?)?.policy;
        let sat = options.min_payment_sat().unwrap_or(DEFAULT_MIN_PAYMENT_SAT);
        let rate = policy.ppm.saturating_add(policy.base_msat.saturating_mul(1_000) / sat);
        let (excluded, option) = match role {
            Role::From => (rate > limit, "above --max-source-rate"),
            _ => (rate < limit, "below --min-target-rate"),
        };
        excluded.then(|| format!("its fee rate of {rate} ppm is {option}"))
    }

    /// Returns `selection` without the channels that the configuration forbids in `role`.
    fn without_forbidden(
        &self,
        selection: &Selection,
        role: Role,
        options: &Options,
        note: Note<'_>,
    ) -> Result<Selection, Failure> {
        let mut permitted = selection.clone();
        let mut skipped = Vec::new();
        for channel in &self.channels {
            let Some(exclusion) = self.exclusion(channel, role, options) else { continue };
            permitted.excluded.insert(channel.id);
            if permitted.named.remove(&channel.id) {
                skipped.push(format!("{}: {exclusion}", ChannelId(channel.id)));
            }
        }
        permitted.after_skipping(&skipped, note)
    }

    /// Assigns a role and an amount to each of our channels.
    ///
    /// # Errors
    /// A name is unknown or ambiguous, or a channel is both a source and a target.
    pub fn assign_roles(&self, request: &NamedRequest) -> Result<Vec<ChannelAssignment>, Failure> {
        let resolved =
            NamedRequest { avoid: Vec::new(), ..request.clone() }.resolve(self, &mut |_| {})?;
        self.assign_roles_with(&resolved, &Options::default(), &mut |_| {})
    }

    pub(crate) fn assign_roles_with(
        &self,
        request: &Request,
        options: &Options,
        note: Note<'_>,
    ) -> Result<Vec<ChannelAssignment>, Failure> {
        let from = self.without_forbidden(&request.sources, Role::From, options, note)?;
        let to = self.without_forbidden(&request.targets, Role::To, options, note)?;
        if let Some(both) = from.named.intersection(&to.named).next() {
            let id = ChannelId(*both);
            return Err(Failure::usage(format!("{id} cannot be both a source and a target")));
        }

        let assign = |channel: &LocalChannel| {
            let (role, wanted_sat) = match self.role(channel, (request, options), (&from, &to)) {
                (Role::From, _) if from.excluded.contains(&channel.id) => (Role::Idle, 0),
                (Role::To, _) if to.excluded.contains(&channel.id) => (Role::Idle, 0),
                other => other,
            };
            let out = self.graph.leaving(channel.id, self.graph.me());
            // The two directions of a channel differ in the lowest bit of their index.
            let arc = out.map(|out| if role == Role::To { out ^ 1 } else { out });
            let absent = self.absent(channel, arc.is_some()).filter(|_| role != Role::Idle);
            ChannelAssignment { channel: channel.clone(), role, wanted_sat, arc, absent }
        };
        Ok(self.channels.iter().map(assign).collect())
    }

    fn levels(&self, channel: &LocalChannel, request: &Request, options: &Options) -> Levels {
        let capacity_sat = channel.capacity_sat;
        let percent_sat = |percent: u64| (capacity_sat / 100).saturating_mul(percent);
        let settings = self.settings(channel, options);
        let is_named_in = |side: &Selection, role| {
            side.named.contains(&channel.id) && self.exclusion(channel, role, options).is_none()
        };
        let is_named =
            is_named_in(&request.sources, Role::From) || is_named_in(&request.targets, Role::To);

        // A channel's configured target balance overrides the requested percentage, unless the
        // operator selected that channel explicitly.
        let level = |share: Option<u64>| match (share, settings.target_sat(capacity_sat)) {
            (Some(share), _) if is_named => Some(percent_sat(share)),
            (_, Some(target_sat)) => Some(target_sat),
            (share, None) => Some(percent_sat(share.unwrap_or(DEFAULT_TARGET_PERCENT))),
        };
        let (drain_to_sat, fill_to_sat) = match request.goal {
            Goal::Amount(_) if is_named => (None, None),
            Goal::Amount(_) => (level(None), level(None)),
            Goal::Fill(share) => (level(None), level(Some(share))),
            Goal::Drain(share) => (level(Some(share)), level(None)),
        };

        Levels {
            drain_to_sat,
            fill_to_sat,
            floor_sat: options.floor(capacity_sat).max(settings.floor_sat(capacity_sat)),
            ceiling_sat: options.ceiling(capacity_sat),
        }
    }

    /// The limits against which each payment of a run is checked.
    pub(crate) fn limits(
        &self,
        assignments: &[ChannelAssignment],
        request: &Request,
        options: &Options,
    ) -> BalanceLimits {
        let mut limits = options.limits.clone();

        for ChannelAssignment { channel, role, wanted_sat, .. } in assignments {
            let levels = self.levels(channel, request, options);
            limits.capacities_sat.entry(channel.id).or_insert(channel.capacity_sat);
            let strict = |sat: u64| Bound::strict(channel.id, sat);

            // A payment may miss a goal slightly, whereas a floor or a ceiling is strict.
            let fees_sat = wanted_sat.saturating_mul(request.max_ppm) / 1_000_000;
            let tolerance_sat = (channel.capacity_sat / 100).saturating_add(fees_sat);
            let goal = |sat: u64| Bound { tolerance_sat, ..strict(sat) };

            match role {
                Role::From => {
                    limits.floors.extend(levels.floor_sat.map(strict));
                    limits.floors.extend(levels.drain_to_sat.map(goal));
                }
                Role::To => {
                    limits.ceilings.extend(levels.ceiling_sat.map(strict));
                    limits.ceilings.extend(levels.fill_to_sat.map(goal));
                }
                Role::Idle => {}
            }
        }
        limits
    }

    /// Whether a channel is a source or a target, and for how much.
    fn role(
        &self,
        channel: &LocalChannel,
        (request, options): (&Request, &Options),
        (from, to): (&Selection, &Selection),
    ) -> (Role, u64) {
        let levels = self.levels(channel, request, options);
        let above = |sat: u64| channel.local_sat.saturating_sub(sat);
        let below = |sat: u64| sat.saturating_sub(channel.highest_local_sat());
        let spare_sat = levels.drain_to_sat.map_or(channel.can_send_sat, above);
        let need_sat = levels.fill_to_sat.map_or(channel.can_receive_sat, below);

        // A source channel must keep its minimum balance after also paying the routing fees.
        let above_floor =
            levels.floor_sat.map_or(u64::MAX, |sat| net_of_fee(above(sat), request.max_ppm));
        let below_ceiling = levels.ceiling_sat.map_or(u64::MAX, below);
        let tolerance_sat = channel.capacity_sat / 100 * TOLERANCE_PERCENT;

        if from.named.contains(&channel.id) {
            (Role::From, above_floor.min(spare_sat))
        } else if to.named.contains(&channel.id) {
            (Role::To, below_ceiling.min(need_sat))
        } else if from.named.is_empty() && spare_sat > tolerance_sat && above_floor > 0 {
            (Role::From, above_floor.min(spare_sat))
        } else if to.named.is_empty() && need_sat > tolerance_sat && below_ceiling > 0 {
            (Role::To, below_ceiling.min(need_sat))
        } else {
            (Role::Idle, 0)
        }
    }

    /// Converts the channels' roles and amounts into the input of the search.
    pub fn search_goal(
        &self,
        request: &NamedRequest,
        assignments: &[ChannelAssignment],
    ) -> SearchGoal {
        self.search_goal_for(request.goal(), request.max_ppm, assignments, &[])
    }

    pub(crate) fn search_goal_for(
        &self,
        goal: Goal,
        max_ppm: u64,
        assignments: &[ChannelAssignment],
        substitutes: &[u64],
    ) -> SearchGoal {
        let usable = |role: Role| {
            assignments
                .iter()
                .filter(move |assignment| assignment.role == role && assignment.absent.is_none())
        };

        // A source must also send the routing fee.
        let fee = |sat: u64| (sat / 1_000_000 + 1).saturating_mul(max_ppm);
        let from = usable(Role::From).filter_map(|assignment| {
            let can_send_sat = assignment.channel.can_send_sat;
            let max_sat = assignment.wanted_sat.min(can_send_sat.saturating_sub(fee(can_send_sat)));
            Some(EndChannel { arc: assignment.arc?, max_sat, min_sat: 0 })
        });
        let to = usable(Role::To).filter_map(|assignment| {
            let max_sat = assignment.wanted_sat.min(assignment.channel.can_receive_sat);
            Some(EndChannel {
                arc: assignment.arc?,
                max_sat,
                min_sat: self.min_unambiguous_sat(assignment, assignments, substitutes),
            })
        });

        let total = |role| usable(role).map(|assignment| assignment.wanted_sat).sum::<u64>();
        let max_sat = match goal {
            Goal::Amount(sat) => sat,
            Goal::Fill(_) => total(Role::To),
            Goal::Drain(_) => total(Role::To).min(total(Role::From)),
        };
        let from = from.collect();
        let to = to.collect();
        SearchGoal { from, to, max_sat, max_ppm, min_sat: DEFAULT_MIN_PAYMENT_SAT }
    }

    /// The smallest payment to a target channel that is too large for any unwanted parallel
    /// channel. The peer may forward over any channel that has the balance. `substitutes` are the
    /// parallel channels on which the payment may arrive instead.
    fn min_unambiguous_sat(
        &self,
        assignment: &ChannelAssignment,
        assignments: &[ChannelAssignment],
        substitutes: &[u64],
    ) -> u64 {
        let Some(arc) = assignment.arc else { return 0 };
        let interchangeable: Vec<u64> = self
            .graph
            .interchangeable(arc)
            .filter_map(|arc| self.graph.arc(arc).map(|arc| arc.id))
            .collect();
        let others =
            assignments.iter().filter(|other| other.role != Role::To && other.channel.usable);
        let others = others.filter(|other| interchangeable.contains(&other.channel.id));
        let others = others.filter(|other| !substitutes.contains(&other.channel.id));
        others.map(|other| other.channel.can_receive_sat.saturating_add(1)).max().unwrap_or(0)
    }
}
