//! The one copy of the public graph, for passes, payments and a group's plans.
//!
//! The whole graph is a node's most expensive query, so it is rarely read. Our channels, the
//! members' channels and channels on which a payment failed are queried individually before use.

use crate::engine::node::{FailureReason, LocalChannel, PublicGraph};
use crate::engine::payer::Result;
use crate::engine::{ChannelId, Payer, Resolution};
use crate::search::GraphSource;
use crate::search::graph::{Edge, Hop, Policy};
use async_trait::async_trait;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The maximum number of *suspects*: channels that are marked as possibly outdated. Other nodes can
/// cause the failures that mark them, and each suspect costs one query.
const MAX_SUSPECTS: usize = 64;
/// The initial backoff after a failed refresh, in seconds. It doubles with each failure.
const RETRY_S: u64 = 60;
/// While refreshes fail, the cached graph is used up to this multiple of its maximum age.
const STALE_FACTOR: u64 = 3;
/// The maximum number of queries of the members' channels per epoch, however many passes it has.
const MEMBER_READS_PER_EPOCH: u64 = 10;

/// The node's group, whose members' channels are kept current in the cached graph.
#[derive(Clone, Debug)]
pub struct PlanningGroup {
    /// The other members that are online.
    pub members: Vec<NodeKey>,
    /// The length of an epoch.
    pub epoch_s: u64,
}

/// A channel policy from an onion failure. It overrides the gossiped policy until that changes.
#[derive(Debug)]
struct Correction {
    outdated: Policy,
    current: Policy,
}

#[derive(Debug, Default)]
struct Cached {
    graph: PublicGraph,
    read_s: u64,
    members_read_s: u64,
    /// The ids of our channels when the graph was last read, including any that it lacks.
    own: BTreeSet<u64>,
    /// The channels that may be outdated, the latest first.
    suspects: VecDeque<u64>,
    /// Channel policies from onion failures, by channel id and index into the edge's policies.
    corrections: BTreeMap<(u64, usize), Correction>,
    retry_at_s: u64,
    retry_pause_s: u64,
}

#[derive(Debug, Default)]
struct State {
    cached: Option<Cached>,
    max_age_s: u64,
    group: Option<PlanningGroup>,
    /// A counter that advances whenever the cached graph changes.
    changes: u64,
    is_syncing: bool,
}

/// The result of a query for single channels.
struct GraphPart {
    /// The nodes whose public channels are all in `edges`.
    nodes: BTreeSet<NodeKey>,
    edges: Vec<Edge>,
}

/// A token that changes whenever the graph must be sent to the group's planner again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GraphVersion {
    changes: u64,
    /// A counter that advances every second epoch, so that even an unchanged graph is sent again:
    /// the group's planner renews its liquidity estimates only on receiving a graph.
    period: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Pass,
    Payment,
}

/// The cached public graph. Clones share one cache.
#[derive(Clone, Debug, Default)]
pub struct GraphCache(Arc<Mutex<State>>);

/// The seconds since `then_s`. A future time means that the clock was set back, and counts as
/// expired.
fn age_s(then_s: u64, now_s: u64) -> u64 {
    now_s.checked_sub(then_s).unwrap_or(u64::MAX)
}

/// For each direction: whether its largest HTLC has the form of an announced limit.
fn lowered_sides(edge: &Edge) -> [bool; 2] {
    let is_lowered = |policy: Policy| debal_fees::announced::looks_lowered(policy.max_msat);
    edge.policies.map(|policy| policy.is_some_and(is_lowered))
}

impl GraphCache {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the group whose members' channels are kept current; `None` outside a group.
    pub fn set_group(&self, group: Option<PlanningGroup>) {
        self.state().group = group;
    }

    /// The alias that a node has announced, unsanitised.
    pub fn alias_of(&self, node: &NodeKey) -> Option<String> {
        let state = self.state();
        let names = &state.cached.as_ref()?.graph.names;
        names.iter().find(|(key, _)| key == node).map(|(_, alias)| alias.clone())
    }

    /// The cached channels that have both ends among `nodes`.
    pub fn edges_among(&self, nodes: &BTreeSet<NodeKey>) -> Vec<Edge> {
        let state = self.state();
        let edges = state.cached.iter().flat_map(|cached| &cached.graph.edges);
        edges.filter(|edge| edge.ends.iter().all(|end| nodes.contains(end))).copied().collect()
    }

    pub(crate) fn set_max_age(&self, max_age_s: u64) {
        self.state().max_age_s = max_age_s;
    }

    /// Records whether the node is syncing gossip. The cache is dropped when the sync ends.
    pub(crate) fn set_syncing(&self, is_syncing: bool) {
        let mut state = self.state();
        if std::mem::replace(&mut state.is_syncing, is_syncing) && !is_syncing {
            state.cached = None;
        }
    }

    pub(crate) fn is_syncing(&self) -> bool {
        self.state().is_syncing
    }

    pub(crate) fn version(&self, now_s: u64) -> GraphVersion {
        let state = self.state();
        let period = state.group.as_ref().map(|group| now_s / 2 / group.epoch_s.max(1));
        GraphVersion { changes: state.changes, period }
    }

    /// Marks a channel as possibly outdated, so it is queried individually until the next refresh.
    pub fn suspect(&self, channel: u64) {
        if let Some(cached) = &mut self.state().cached
            && !cached.suspects.contains(&channel)
        {
            cached.suspects.truncate(MAX_SUSPECTS - 1);
            cached.suspects.push_front(channel);
        }
    }

    /// Whether a lowered limit on a member's channel has been lifted since it was cached. The next
    /// pass then reads the members' channels, so that no plan is held to that limit.
    pub async fn has_lifted_limit(&self, node: &dyn Payer) -> bool {
        let lowered = self.state().lowered_limits();
        if lowered.is_empty() {
            return false;
        }

        let ids: Vec<ChannelId> = lowered.keys().copied().map(ChannelId).collect();
        let edges = node.edges(&[], &ids).await.ok().flatten().unwrap_or_default();
        let is_lifted = |edge: &Edge| {
            let Some(cached) = lowered.get(&edge.id) else { return false };
            cached.iter().zip(lowered_sides(edge)).any(|(was, is)| *was && !is)
        };

        let has_lifted = edges.iter().any(is_lifted);
        if let Some(cached) = self.state().cached.as_mut().filter(|_| has_lifted) {
            // This makes the next query of the members' channels due at once.
            cached.members_read_s = 0;
        }
        has_lifted
    }

    /// Learns from an HTLC that the sender of `hops[at]` has failed back.
    fn note_failure(&self, hops: &[Hop], at: usize, why: &FailureReason) {
        let Some([incoming, outgoing, ..]) = at.checked_sub(1).and_then(|from| hops.get(from..))
        else {
            return;
        };
        if matches!(why, FailureReason::Policy(_) | FailureReason::Offline) {
            self.suspect(outgoing.id);
        }
        let FailureReason::Policy(update) = why else { return };

        // The cause may be the incoming channel's inbound fee, which failures do not report.
        self.suspect(incoming.id);
        let mut state = self.state();
        if let Some((cached, policy)) = state.cached.as_mut().zip(*update) {
            cached.correct(outgoing.id, &incoming.to, policy);
            state.changes += 1;
        }
    }

    /// The graph, brought up to date. `channels` are those of our node, `me`.
    pub(crate) async fn read(
        &self,
        node: &dyn Payer,
        me: &NodeKey,
        channels: &[LocalChannel],
        purpose: Purpose,
        now_s: u64,
    ) -> Result<PublicGraph> {
        let is_expired = self.state().is_expired(now_s);
        if is_expired {
            match self.refresh(node, channels, now_s).await {
                Err(_) if self.state().postpone_refresh(now_s) => {}
                refreshed => return refreshed,
            }
        }

        let nodes = self.state().nodes_to_read(channels, now_s);
        let suspects = self.state().cached.as_ref().map(|cached| cached.suspects.clone());
        let suspects: Vec<ChannelId> = suspects.into_iter().flatten().map(ChannelId).collect();

        // An error about one channel must not end the pass.
        let updated = match self.read_edges(node, nodes, suspects).await {
            Ok(Some(part)) => self.state().merge(me, channels, part),
            _ if purpose == Purpose::Payment => None,
            _ => self.state().without_single_reads(channels, now_s),
        };
        match updated {
            Some(graph) => Ok(graph),
            None => self.refresh(node, channels, now_s).await,
        }
    }

    /// Reads a part of the graph. Where a suspect has vanished, its ends may have a new channel.
    async fn read_edges(
        &self,
        node: &dyn Payer,
        mut nodes: Vec<NodeKey>,
        suspects: Vec<ChannelId>,
    ) -> Result<Option<GraphPart>> {
        let Some(mut edges) = node.edges(&nodes, &suspects).await? else { return Ok(None) };
        let mut vanished: BTreeSet<u64> = suspects.iter().map(|id| id.0).collect();
        for edge in &edges {
            vanished.remove(&edge.id);
        }

        let ends = self.state().ends_of(&vanished);
        if !ends.is_empty() {
            edges.extend(node.edges(&ends, &[]).await?.unwrap_or_default());
            nodes.extend(ends);
        }
        Ok(Some(GraphPart { nodes: nodes.into_iter().collect(), edges }))
    }

    async fn refresh(
        &self,
        node: &dyn Payer,
        channels: &[LocalChannel],
        now_s: u64,
    ) -> Result<PublicGraph> {
        let graph = node.graph().await?;
        let own = channels.iter().map(|channel| channel.id).collect();
        let mut state = self.state();
        state.changes += 1;
        let cached = Cached { graph, read_s: now_s, own, ..Cached::default() };
        Ok(state.cached.insert(cached).graph.clone())
    }
}

#[async_trait]
impl GraphSource for GraphCache {
    async fn graph(&self, node: &dyn Payer, now_s: u64) -> Result<PublicGraph> {
        let me = node.info().await?.key;
        let channels = node.channels().await?;
        self.read(node, &me, &channels, Purpose::Payment, now_s).await
    }

    fn note_result(&self, hops: &[Hop], resolution: &Resolution) {
        if let Resolution::Failed { position, reason } = resolution {
            self.note_failure(hops, *position, reason);
        }
    }
}

impl State {
    /// The [`lowered_sides`] of each member's channel that has a lowered limit, by channel id. If
    /// there are too many, the channels between two members are preferred.
    fn lowered_limits(&self) -> BTreeMap<u64, [bool; 2]> {
        let Some((cached, group)) = self.cached.as_ref().zip(self.group.as_ref()) else {
            return BTreeMap::new();
        };
        let outside_ends =
            |edge: &&Edge| edge.ends.iter().filter(|end| !group.members.contains(end)).count();

        let lowered = cached.graph.edges.iter().filter(|edge| lowered_sides(edge).contains(&true));
        let mut edges: Vec<&Edge> = lowered.filter(|edge| outside_ends(edge) < 2).collect();
        edges.sort_by_key(outside_ends);
        edges.iter().take(MAX_SUSPECTS).map(|edge| (edge.id, lowered_sides(edge))).collect()
    }

    fn is_expired(&self, now_s: u64) -> bool {
        self.cached.as_ref().is_none_or(|cached| {
            let is_postponed = (cached.read_s..cached.retry_at_s).contains(&now_s);
            age_s(cached.read_s, now_s) >= self.max_age_s && !is_postponed
        })
    }

    /// Schedules a retry of a failed refresh. Returns `false` if no cached graph is recent enough.
    fn postpone_refresh(&mut self, now_s: u64) -> bool {
        let Some(cached) = &mut self.cached else { return false };
        if age_s(cached.read_s, now_s) >= self.max_age_s.saturating_mul(STALE_FACTOR) {
            return false;
        }
        cached.retry_pause_s = cached.retry_pause_s.saturating_mul(2).max(RETRY_S);
        cached.retry_at_s = now_s.saturating_add(cached.retry_pause_s.min(self.max_age_s));
        true
    }

    /// The nodes whose channels to query: the peers of our new channels and, periodically, the
    /// group's online members.
    fn nodes_to_read(&mut self, channels: &[LocalChannel], now_s: u64) -> Vec<NodeKey> {
        let Some(cached) = &mut self.cached else { return Vec::new() };
        let new = channels.iter().filter(|channel| !cached.own.contains(&channel.id));
        let mut nodes: BTreeSet<NodeKey> = new.map(|channel| channel.peer).collect();
        if let Some(group) = &self.group
            && age_s(cached.members_read_s, now_s) >= group.epoch_s / MEMBER_READS_PER_EPOCH
        {
            cached.members_read_s = now_s;
            nodes.extend(&group.members);
        }
        nodes.into_iter().collect()
    }

    /// The distinct nodes of these cached channels.
    fn ends_of(&self, channels: &BTreeSet<u64>) -> Vec<NodeKey> {
        let cached = self.cached.iter().filter(|_| !channels.is_empty());
        let edges = cached.flat_map(|cached| &cached.graph.edges);
        let ends = edges.filter(|edge| channels.contains(&edge.id)).flat_map(|edge| edge.ends);
        ends.collect::<BTreeSet<NodeKey>>().into_iter().collect()
    }

    /// Merges a freshly read `part` into the cached graph, and returns the result. A channel that
    /// the part should contain but lacks has closed. `None` if no graph is cached.
    fn merge(
        &mut self,
        me: &NodeKey,
        channels: &[LocalChannel],
        part: GraphPart,
    ) -> Option<PublicGraph> {
        let GraphPart { nodes, edges } = part;
        let cached = self.cached.as_mut()?;
        cached.own = channels.iter().map(|channel| channel.id).collect();
        let mut fresh: BTreeMap<u64, Edge> =
            edges.into_iter().map(|edge| (edge.id, edge)).collect();

        // A policy from a failure stays in force while gossip still has the outdated one.
        cached.corrections.retain(|(id, side), correction| {
            let Some(edge) = fresh.get_mut(id) else { return true };
            let is_outdated = edge.policies[*side] == Some(correction.outdated);
            if is_outdated {
                edge.policies[*side] = Some(correction.current);
            }
            is_outdated
        });

        let mut has_changed = false;
        cached.graph.edges.retain_mut(|edge| {
            if let Some(new) = fresh.remove(&edge.id) {
                has_changed |= std::mem::replace(edge, new) != new;
                return true;
            }
            // Our own channels can be private, so the node's list decides for those.
            let is_closed = if edge.ends.contains(me) {
                !cached.own.contains(&edge.id)
            } else {
                edge.ends.iter().any(|end| nodes.contains(end))
            };
            has_changed |= is_closed;
            !is_closed
        });

        self.changes += u64::from(has_changed || !fresh.is_empty());
        cached.graph.edges.extend(fresh.into_values());
        Some(cached.graph.clone())
    }

    /// The graph to use if queries for single channels fail: the cached one, unless we have a new
    /// channel or it is too old to check the group's plans against.
    fn without_single_reads(&self, channels: &[LocalChannel], now_s: u64) -> Option<PublicGraph> {
        let cached = self.cached.as_ref()?;
        let has_own = channels.iter().all(|channel| cached.own.contains(&channel.id));
        let is_recent = |group: &PlanningGroup| age_s(cached.read_s, now_s) / 2 < group.epoch_s;
        (has_own && self.group.as_ref().is_none_or(is_recent)).then(|| cached.graph.clone())
    }
}

impl Cached {
    /// Replaces the policy of `sender` on a channel with the `update` from a failure.
    fn correct(&mut self, channel: u64, sender: &NodeKey, update: Policy) {
        let Some(edge) = self.graph.edges.iter_mut().find(|edge| edge.id == channel) else {
            return;
        };
        let Some(side) = edge.ends.iter().position(|end| end == sender) else { return };
        let Some(outdated) = edge.policies[side] else { return };
        let current = Policy {
            inbound_msat: outdated.inbound_msat,
            inbound_ppm: outdated.inbound_ppm,
            // Never raise the cached maximum HTLC: for our own channels, it also reflects the
            // in-flight limit.
            max_msat: update.max_msat.min(outdated.max_msat),
            ..update
        };
        edge.policies[side] = Some(current);
        let correction = self.corrections.entry((channel, side));
        correction.or_insert(Correction { outdated, current }).current = current;
    }
}
