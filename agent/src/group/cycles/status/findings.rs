//! Collects the [`Findings`] for a ring's verdict: everything that keeps the ring from rebalancing,
//! each with a reason and a remedy for the operator.

use super::Status;
use super::log::Setback;
use super::loops::LastLoop;
use super::sentences::{capitalized, member_name};
use super::shortages::{RingBalances, Shortage};
use super::verdict::{Finding, Findings, GRACE};
use crate::clock;
use crate::group::DEFAULT_EPOCH_MS;
use crate::group::cycles::DAY_MS;
use crate::group::cycles::groups::{JoinedGroup, List};
use crate::group::link::{GroupLink, ListProgress, MemberView, Role};
use crate::group::list_status::short_key;
use crate::group::status::list;
use debal_liquidity::status::{RingCause, is_invited_label};
use debal_liquidity::{Goal, Mode};
use debal_protocol::group::list::FORMING_MS;
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::group::EmptyPlan;
use debal_rebalance::manager::survey::channel_state;
use debal_types::{ChannelId, NodeKey};
use debal_web::words::span;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A cycle that stays open longer than this is stuck, because a consent without a payment would
/// have expired.
const STUCK_AFTER: Duration = Duration::from_secs(150);
/// While a part of the ring is offline, only a cycle within this many epochs counts as evidence
/// that the ring can rebalance a channel.
const CURRENT_EPOCHS: u32 = 2;
/// While nothing is offline, a cycle within this time counts as evidence that the ring can
/// rebalance a channel.
const CYCLE_WINDOW_MS: u64 = 7 * DAY_MS;

/// A ring, or an invited group, as this node sees it now.
pub(super) struct RingView<'a> {
    status: &'a Status,
    link: &'a GroupLink,
    pub(super) role: Role,
    pub(super) list: List,
    pub(super) group: Option<JoinedGroup>,
    pub(super) progress: ListProgress,
    /// The members and the listed nodes.
    pub(super) nodes: BTreeSet<NodeKey>,
    /// Our channels with `nodes`.
    pub(super) channels: Vec<LocalChannel>,
    /// Our node's key; `None` before the first pass.
    pub(super) me: Option<NodeKey>,
    /// Whether the goal is `balance`.
    lends: bool,
}

impl<'a> RingView<'a> {
    /// Reads a ring's present state; `None` for a membership that gets no verdict.
    pub(super) fn new(status: &'a Status, link: &'a GroupLink) -> Option<Self> {
        let role = link.role().borrow().clone();
        let lends = status.groups.config().goal == Goal::Balance;
        if role.ring.is_none() && !(lends && link.is_member()) {
            return None;
        }

        let list = List::of(link, &status.groups.rings());
        let group = status.groups.get(link.slot());
        let nodes = group.as_ref().map_or_else(|| list.keys().collect(), JoinedGroup::nodes);
        let channels = status.policy.approvals.current_channels(|own| nodes.contains(&own.peer));
        let me = status.policy.approvals.last_pass(|pass| pass.info.key);
        let progress = link.progress();
        Some(Self { status, link, role, list, group, progress, nodes, channels, me, lends })
    }

    pub(super) fn name(&self) -> String {
        match (&self.role.ring, &self.group) {
            (Some(ring), _) => format!("Ring \"{ring}\""),
            (None, Some(_)) if !is_invited_label(&self.role.label) => {
                format!("Group \"{}\"", self.role.label)
            }
            (None, Some(group)) => format!("Group \"{}\"", group.view.name),
            (None, None) => "The group".to_owned(),
        }
    }

    /// Whether at least half of the ring's nodes run no agent. A correction (a cycle that
    /// rebalances a channel of the ring) then has to pay routing fees at most hops.
    pub(super) fn has_few_agents(&self) -> bool {
        self.lends && self.progress.silent.len() >= self.nodes.len().div_ceil(2).max(1)
    }

    /// How recent a cycle must be to count as evidence that the ring can rebalance a channel.
    pub(super) fn cycle_window_ms(&self) -> u64 {
        // Earlier cycles may have needed the part that is offline now.
        let has_offline_part = self.offline_channel().or_else(|| self.offline_members()).is_some();
        let recent = self.epoch() * CURRENT_EPOCHS;
        if has_offline_part { recent.as_secs().saturating_mul(1_000) } else { CYCLE_WINDOW_MS }
    }

    pub(super) fn findings(&self, last_loop: &LastLoop) -> Findings {
        let balances = self.balances();
        // Offline members break the ring only if every loop of channels passes one of them.
        let offline = self.offline_members().filter(|_| balances.is_cut_by(&self.silent_members()));
        Findings {
            immediate_block: self.immediate_block(),
            fault: self.fault(),
            formation: self.formation(),
            no_loop: offline
                .map(|offline| Finding {
                    reason: format!("No loop of the ring is intact. {}", offline.reason),
                    ..offline
                })
                .or_else(|| self.lost_loop(&balances))
                .or_else(|| self.broken_loop(last_loop)),
            balances,
            obstacle: self.obstacle(),
            delay: self.delay(),
            without_shortage: self.without_shortage(),
            epoch: self.epoch(),
            last_cycle_ms: self.group.as_ref().and_then(|group| {
                self.status.group_record(group.view.id).lock().network.last_cycle_ms
            }),
        }
    }

    /// The pairs of the ring's nodes that have a channel; `None` unless all of them can be known.
    pub(super) fn links(&self) -> Option<BTreeSet<[NodeKey; 2]>> {
        // The private channels of a member that does not respond are in no graph, so the pairs
        // would be incomplete.
        let is_known = self.lends && self.me.is_some() && self.group.is_some();
        (is_known && self.silent_members().is_empty()).then(|| self.balances().links)?
    }

    /// The finding if a channel of the last known loop through the ring has closed.
    fn broken_loop(&self, last_loop: &LastLoop) -> Option<Finding> {
        // While a member is silent, only the close of one of our own channels is certain.
        let links = self.links().or_else(|| {
            let me = self.me.filter(|_| self.lends)?;
            Some(last_loop.links_after(me, &self.balances().links?))
        });
        let names = self.names(last_loop.missing_link(&links?)?.into_iter())?;
        let reason =
            format!("The ring has no loop, because the channel between {names} has closed");
        let remedy = format!("Free cycles resume once {names} have a channel again");
        Some(Finding::new(RingCause::NoCycle, reason).with_remedy(remedy))
    }

    /// The finding if this node cannot receive custom messages, which makes all others seem absent.
    fn receive_failure(&self) -> Option<Finding> {
        let error = self.link.receive_error().filter(|_| self.group.is_none())?;
        let reason = format!("This node cannot receive the other agents' messages: {error}");
        let remedy =
            "Core Lightning needs the plugins debal-hold-1 and debal-hold-2. To check the node";
        Some(Finding::new(RingCause::Membership, reason).with_command(remedy, "debal doctor"))
    }

    fn epoch(&self) -> Duration {
        let epoch_ms = self.group.as_ref().map(|group| group.view.epoch_ms);
        Duration::from_millis(epoch_ms.unwrap_or(DEFAULT_EPOCH_MS))
    }

    /// The nodes' aliases as a sorted list; `None` without any node.
    fn names(&self, nodes: impl Iterator<Item = NodeKey>) -> Option<String> {
        let mut names: Vec<String> = nodes.map(|node| self.status.alias(node)).collect();
        names.sort();
        (!names.is_empty()).then(|| list(names.into_iter()))
    }

    fn silent_names(&self) -> Option<String> {
        self.names(self.progress.silent.iter().copied())
    }

    /// The finding if this node takes no part in cycles, or one of its cycles is stuck.
    fn immediate_block(&self) -> Option<Finding> {
        let status = self.status;
        if let Some(failure) = &status.policy.state().failure {
            return Some(Finding::new(RingCause::Outage, capitalized(failure)));
        }
        if self.role.is_withdrawn {
            return Some(self.withdrawal());
        }
        if status.policy.approvals.is_paused() {
            let paused = Finding::new(RingCause::Paused, "Rebalancing is paused on this node");
            return Some(paused.with_command("To take part again", "debal resume"));
        }
        if status.groups.config().cycle_mode() == Mode::Observe {
            let observing = Finding::new(RingCause::Observing, "This node is in observe mode");
            return Some(observing.with_command("To take part", "debal set mode act"));
        }

        let cycle = status.open_cycle(self.group.as_ref()?, STUCK_AFTER.min(self.epoch() * 2))?;
        Some(stuck(&cycle))
    }

    /// The finding for a node that has left its group, or was removed from it.
    fn withdrawal(&self) -> Finding {
        let end = format!("To leave for good, run `debal ring end {}`", self.role.label);
        let (reason, remedy) = if self.role.was_removed {
            let add = "To return, ask a member to add this node again";
            ("The other members have removed this node", format!("{end}. {add}, and run"))
        } else {
            ("This node has left", format!("{end}. To return"))
        };
        let rejoin = self.role.bare_command("rejoin");
        Finding::new(RingCause::Membership, reason).with_command(&remedy, rejoin)
    }

    /// The finding if every loop passes a listed node that has left.
    fn lost_loop(&self, balances: &RingBalances) -> Option<Finding> {
        let listed = self.progress.departed.iter().filter(|node| self.list.contains(**node));
        let departed: BTreeSet<NodeKey> = listed.copied().collect();
        let first = *departed.first().filter(|_| balances.is_cut_by(&departed))?;

        let reason = format!(
            "No loop of the ring is intact, because {} left. Corrections pay routing fees there",
            self.names(departed.into_iter())?
        );
        let remedy = "Free cycles need a loop of members' channels. If the node has left for good";
        let command = format!("debal ring remove {}{}", short_key(first), self.role.option());
        // A departure is certain, so the finding skips the grace period.
        let finding = Finding { age: GRACE, ..Finding::new(RingCause::NoCycle, reason) };
        Some(finding.with_command(remedy, command))
    }

    /// The finding if the node does not respond, or the group cannot run or has no working leader.
    fn fault(&self) -> Option<Finding> {
        if self.status.policy.approvals.is_node_failing() || self.me.is_none() {
            let outage = Finding::new(RingCause::Outage, "The agent cannot manage its node");
            return Some(outage.with_command("To find the cause", "debal doctor"));
        }

        let Some(group) = &self.group else {
            if let Some(receive_failure) = self.receive_failure() {
                return Some(receive_failure);
            }
            if self.link.is_member() {
                let cause = Finding::new(RingCause::Membership, "This node cannot take part");
                return Some(cause.with_command("For the cause", self.role.bare_command("status")));
            }
            let is_waiting = self.link.is_forming() && !self.progress.silent.is_empty();
            let problem = self.progress.problems.first().filter(|_| !is_waiting)?;
            return Some(Finding::new(RingCause::Membership, problem));
        };

        let Some(leader) = group.view.leader else {
            let leaderless = || Finding::new(RingCause::Membership, "No leader has been elected");
            // Each epoch begins without a leader, which is normal. So the finding gets no age, and
            // its grace period starts now, however long a member has been offline.
            let offline = self.offline_members().unwrap_or_else(leaderless);
            return Some(Finding { age: Duration::ZERO, ..offline });
        };
        let has_lost_leader = group.member(leader).is_some_and(|leader| !leader.responds());
        let is_alone = group.other_members().all(|member| !member.responds());
        self.offline_members().filter(|_| has_lost_leader || is_alone)
    }

    /// The finding while the agent is still connecting, or the group is still forming.
    fn formation(&self) -> Option<Finding> {
        let waiting = |reason: &str| Finding::new(RingCause::AwaitingMembers, reason);
        if self.me.is_none() {
            return Some(waiting("The agent is connecting to its node"));
        }
        if self.link.is_member() && self.group.is_none() {
            return Some(waiting("The agent is connecting to its node, or to the other members"));
        }
        if self.role.ring.is_none() && self.nodes.len() < 2 {
            let invite = self.role.bare_command("invite");
            return Some(waiting("It has no other member").with_command("To add one", invite));
        }
        if !self.link.is_forming() {
            return None;
        }

        if let Some(receive_failure) = self.receive_failure() {
            return Some(Finding { cause: RingCause::AwaitingMembers, ..receive_failure });
        }

        let Some(names) = self.silent_names().filter(|_| self.group.is_none()) else {
            let is_awaited = |node: &NodeKey| {
                Some(*node) != self.me
                    && !self.progress.departed.contains(node)
                    && self.group.as_ref().is_none_or(|group| group.member(*node).is_none())
            };
            let awaited = self.names(self.list.keys().filter(is_awaited));
            let awaited = awaited.map(|names| format!("; this one still waits for {names}"));
            return Some(waiting(&format!(
                "The agents are joining each other{}",
                awaited.unwrap_or_default()
            )));
        };
        let minutes = FORMING_MS.saturating_sub(self.progress.waited_ms).div_ceil(60_000);
        let mut reason = format!(
            "Waiting for {names} to join with DEBAL, or to accept this node. Rebalancing starts \
             when they have, or in {minutes} min without them, and then pays their routing fees"
        );
        reason.extend(self.dial_advice());
        Some(self.with_create_command(waiting(&reason)))
    }

    fn dial_advice(&self) -> Option<String> {
        self.progress.dial_error.as_ref().map(|error| {
            let error = capitalized(error);
            format!(
                ". {error}. If the listed node has an agent, write its address as \
                 KEY@HOST:PORT, or connect the two nodes"
            )
        })
    }

    /// Adds the command that forms a group of the agents that are present.
    fn with_create_command(&self, finding: Finding) -> Finding {
        let agents @ 1.. = self.progress.founders else { return finding };
        let remedy = format!(
            "If the others have a ring already, wait for their answers. Otherwise ask them to \
             join. To start without them, with {agents} of {} agents, run this on one host",
            self.nodes.len()
        );
        finding.with_command(&remedy, self.role.bare_command("create ring"))
    }

    fn balances(&self) -> RingBalances {
        let Some(me) = self.me.filter(|_| self.lends) else {
            // Unless the goal is `balance`, there are no shortages, and earlier ones are cleared.
            return RingBalances { links: Some(BTreeSet::new()), ..RingBalances::default() };
        };

        let policy = self.status.policy.approvals.policy();
        let height = self.status.policy.approvals.last_pass(|pass| pass.info.height).unwrap_or(0);
        let own = self.channels.iter().map(|own| channel_state(own, height, &BTreeSet::new()));
        let own: Vec<_> = own.collect();

        let record = self.group.as_ref().map(|group| self.status.group_record(group.view.id));
        let record = record.unwrap_or_default();
        let record = record.lock();
        RingBalances::read(me, &policy, &own, &record.network, &self.nodes, clock::unix_ms())
    }

    pub(super) fn aliases(&self) -> BTreeMap<NodeKey, String> {
        self.nodes.iter().map(|node| (*node, self.status.alias(*node))).collect()
    }

    /// Puts a shortage into words. `names` has the aliases of the ring's nodes.
    pub(super) fn describe(&self, shortage: Shortage, names: &BTreeMap<NodeKey, String>) -> String {
        let Shortage { ends, percent, age } = shortage;
        let name = |node| names.get(&node).cloned().unwrap_or_else(|| member_name(None, node));
        match ends.map(|end| (Some(end) != self.me).then(|| name(end))) {
            [Some(end), Some(peer)] => {
                let age = span(age.unwrap_or_default().as_secs());
                format!("{end} held under {percent} % of its channel with {peer} {age} ago")
            }
            [Some(peer), None] => {
                format!("Your channel with {peer} has under {percent} % inbound capacity")
            }
            [None, peer] => {
                let peer = peer.unwrap_or_default();
                format!("Your channel with {peer} has under {percent} % local balance")
            }
        }
    }

    /// The first known reason why no cycle corrects a shortage.
    fn obstacle(&self) -> Option<Finding> {
        let held = self.status.held_channel(&self.nodes).map(|held| stuck(&held));
        held.or_else(|| self.offline_channel())
            .or_else(|| self.offline_members())
            .or_else(|| self.payback_limit())
            .or_else(|| self.empty_plan())
    }

    fn offline_channel(&self) -> Option<Finding> {
        let channel = self.channels.iter().find(|channel| channel.is_offline())?;
        let peer = self.status.alias(channel.peer);
        let offline =
            Finding::new(RingCause::Offline, format!("The channel with {peer} is offline"));
        Some(offline.with_remedy(format!("Ask the operator of {peer} to check the node")))
    }

    fn silent_members(&self) -> BTreeSet<NodeKey> {
        let Some(group) = &self.group else { return BTreeSet::new() };
        let members = group.other_members().map(|member| member.key);
        members.filter(|member| self.status.is_silent(group, *member)).collect()
    }

    fn offline_members(&self) -> Option<Finding> {
        let group = self.group.as_ref()?;
        let silent = self.silent_members();
        let names = self.names(silent.iter().copied())?;

        let mut reason =
            format!("DEBAL does not respond at {names}, so no free cycle passes there");
        if group.other_members().all(MemberView::responds) {
            reason += ". The member list takes an epoch or two to show that";
        }

        let remedy = format!("Ask {names} to check that `debal agent` is running");
        let ages = silent.iter().map(|node| Some(group.member(*node)?.silent_since?.elapsed()));
        let age = ages.min().flatten().unwrap_or_default();
        Some(Finding { age, ..Finding::new(RingCause::Offline, reason).with_remedy(remedy) })
    }

    /// A sentence that names the listed nodes without an agent in the group, if there are any.
    fn missing_agents(&self) -> Option<String> {
        let ListProgress { silent, departed, .. } = &self.progress;
        let left = self.names(silent.iter().copied().filter(|node| departed.contains(node)));
        let absent = self.names(silent.iter().copied().filter(|node| !departed.contains(node)));

        let cause = match (left, absent) {
            (Some(left), Some(absent)) => {
                format!("{left} left, and no agent has joined from {absent}")
            }
            (Some(left), None) => format!("{left} left the ring"),
            (None, absent) => format!("No agent has joined from {}", absent?),
        };
        Some(format!("{cause}, so corrections pay routing fees there"))
    }

    fn missing_channel(&self) -> Option<String> {
        let peers: BTreeSet<_> = self.channels.iter().map(|channel| channel.peer).collect();
        let reason = "No free cycle can pass this node until it has channels with two members";
        (peers.len() < 2).then(|| reason.to_owned())
    }

    /// The finding if agents are missing, and paid corrections have reached the payback limit.
    fn payback_limit(&self) -> Option<Finding> {
        let reason =
            format!("{}. {}", self.missing_agents()?, self.status.payback_line(&self.list)?);
        let remedy = "Ask the other operators to join, which makes corrections free";
        Some(Finding::new(RingCause::MissingAgents, reason).with_remedy(remedy))
    }

    /// The finding that explains why the last plan had no cycles. There is none while listed nodes
    /// lack an agent: cycles then cost fees and wait for the next epoch, so an empty plan is to be
    /// expected.
    fn empty_plan(&self) -> Option<Finding> {
        let group = self.group.as_ref().filter(|_| self.progress.silent.is_empty())?;
        let reason = self.status.group_record(group.view.id).lock().empty_reason.clone()?;
        if matches!(reason, EmptyPlan::NoRequest | EmptyPlan::Balanced) {
            return None;
        }

        // `Missed` means that our own planner finds a cycle where the leader found none. The leader
        // may know a limit that our graph lacks until it is read again in the next epoch, so only a
        // cycle that was actually refused or has failed is reported.
        if reason == EmptyPlan::Missed {
            return self.failed_cycle();
        }

        let network = self.status.network_of(self.link.slot());
        let text = self.status.empty_reason(group, network.as_ref())?;
        let finding = Finding::new(RingCause::NoCycle, capitalized(&text));
        let EmptyPlan::Blocked(limits) = reason else { return Some(finding) };

        let members = limits.iter().map(|limit| limit.member);
        let others: BTreeSet<NodeKey> = members.filter(|node| Some(*node) != self.me).collect();
        let remedy = self.names(others.into_iter()).map(|names| format!("Pass this on to {names}"));
        Some(Finding { remedy, ..finding })
    }

    /// The finding for a shortage that lasts too long although no obstacle is known.
    fn delay(&self) -> Finding {
        let share =
            |own: &&LocalChannel| own.local_sat.saturating_mul(100) / own.capacity_sat.max(1);
        let emptiest = self.channels.iter().min_by_key(share);
        if let Some((reason, channel)) = self.missing_agents().zip(emptiest) {
            let why = format!("debal why {}", ChannelId(channel.id));
            let unpaid = Finding::new(RingCause::MissingAgents, reason);
            return unpaid.with_command("To see why this node does not pay them", why);
        }

        self.failed_cycle().unwrap_or_else(|| {
            Finding::new(RingCause::NoCycle, "No cycle has corrected that in time")
                .with_command("For the leader's plan", self.role.bare_command("plan"))
        })
    }

    /// The finding if the group's last cycle, within two epochs, was refused or has failed.
    fn failed_cycle(&self) -> Option<Finding> {
        let two_epochs_ms = self.epoch().as_secs() * 2_000;
        let since_ms = clock::unix_ms().saturating_sub(two_epochs_ms);
        let Setback { reason, command } =
            self.status.records().log.last_setback(self.group.as_ref()?.view.id, since_ms)?;
        let finding = Finding::new(RingCause::NoCycle, format!("The last cycle failed: {reason}"));
        Some(finding.with_command("For its route", command))
    }

    /// The finding while no channel is short, with notes on anything that would hinder a
    /// correction.
    fn without_shortage(&self) -> Finding {
        if !self.lends {
            let reason = "The goal is earnings, so cycles run only where they pay";
            return Finding::new(RingCause::Trading, reason);
        }
        if let Some(limit) = self.payback_limit().filter(|_| self.has_few_agents()) {
            return limit;
        }

        let theta_percent = self.status.policy.approvals.policy().thresholds.theta_sat(100);
        let mut reason = format!(
            "No correction is due. The next starts when a channel of the ring falls below \
             {theta_percent} % on either side"
        );
        let offline = self.offline_channel().or_else(|| self.offline_members());
        let caveats = offline.iter().map(|offline| offline.reason.clone());
        let held = self.status.held_channel(&self.nodes).map(|held| capitalized(&held));
        let caveats = caveats.chain(held).chain(self.missing_channel());
        reason.extend(caveats.chain(self.missing_agents()).map(|caveat| format!(". {caveat}")));
        reason.extend(self.dial_advice());

        let remedy = offline.and_then(|offline| offline.remedy);
        let balanced = Finding { remedy, ..Finding::new(RingCause::Balanced, reason) };
        if self.progress.founders > 1 { self.with_create_command(balanced) } else { balanced }
    }
}

fn stuck(reason: &str) -> Finding {
    Finding::new(RingCause::Stuck, capitalized(reason))
        .with_remedy("Keep the node online. The ring continues when the HTLC settles or fails")
}
