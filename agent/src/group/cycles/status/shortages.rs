//! Finds the *shortages* among a ring's channels: the sides that hold less than the threshold
//! theta.
//!
//! Our own balances come from the node. Those between other members come from what they last
//! published, so each has an age.

use super::balance_map::{NetworkMap, SharedBalance, pair};
use debal_liquidity::{ChannelState, Policy, Request};
use debal_rebalance::manager::Terms;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Two readings of one balance's age can differ by this much.
const AGE_TOLERANCE: Duration = Duration::from_secs(2);

/// One end of the channels between two nodes that holds less than theta.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shortage {
    /// The end that is short, and its peer.
    pub(super) ends: [NodeKey; 2],
    /// The short side's share of the capacity in percent, rounded down and plus one. Messages say
    /// that the side holds "under" this percentage, which is then true whether another display
    /// rounds the share or truncates it.
    pub(super) percent: u64,
    /// The age of another member's published balance; `None` for our own channel.
    pub(super) age: Option<Duration>,
}

impl Shortage {
    fn new(ends: [NodeKey; 2], sat: u64, capacity_sat: u64, age: Option<Duration>) -> Self {
        Self { ends, percent: sat.saturating_mul(100) / capacity_sat.max(1) + 1, age }
    }
}

/// The channels among a ring's nodes, as one member knows them.
#[derive(Clone, Debug, Default)]
pub(super) struct RingBalances {
    /// The shortages, our own first.
    pub(super) shortages: Vec<Shortage>,
    /// The age of the newest balance between each pair of other nodes.
    pub(super) ages: BTreeMap<[NodeKey; 2], Duration>,
    /// The pairs that have a channel; `None` until the graph has been read.
    pub(super) links: Option<BTreeSet<[NodeKey; 2]>>,
}

impl RingBalances {
    /// Combines our `own` channels with `nodes` and the balances that the other members have
    /// published.
    pub(super) fn read(
        me: NodeKey,
        policy: &Policy,
        own: &[ChannelState],
        map: &NetworkMap,
        nodes: &BTreeSet<NodeKey>,
        now_ms: u64,
    ) -> Self {
        let mut balances = Self::default();
        // Our own links come from the node, because the graph keeps a closed channel for a while.
        let mut links = map.graph().clone();
        links.retain(|ends| !ends.contains(&me));
        let own: Vec<&ChannelState> = own.iter().filter(|channel| !channel.closing).collect();

        for peer in own.iter().map(|channel| channel.peer).collect::<BTreeSet<_>>() {
            let parallel: Vec<_> =
                own.iter().copied().filter(|channel| channel.peer == peer).collect();
            balances.shortages.extend(own_shortage([me, peer], policy, &parallel));
            links.insert(pair(me, peer));
        }

        for shared in map.shared_balances(nodes).iter().filter(|shared| !shared.ends.contains(&me))
        {
            let [member, peer] = shared.ends;
            let age = Duration::from_millis(now_ms.saturating_sub(shared.at_ms));
            balances.shortages.extend(shared_shortage(policy, shared, age));
            balances.ages.insert(pair(member, peer), age);
            links.insert(pair(member, peer));
        }

        balances.shortages.sort_by_key(|short| (short.ends.map(|end| end != me), short.percent));
        balances.links = (!map.graph().is_empty()).then_some(links);
        balances
    }

    /// Whether we know the state of the channels between two other nodes: they have closed, or
    /// their balance is at most `age` old.
    pub(super) fn accounts_for(&self, [one, other]: [NodeKey; 2], age: Duration) -> bool {
        let ends = pair(one, other);
        self.ages.get(&ends).is_some_and(|newest| *newest <= age + AGE_TOLERANCE)
            || self.links.as_ref().is_some_and(|links| !links.contains(&ends))
    }

    /// Whether the channels form loops, and each of those passes one of `nodes`.
    pub(super) fn is_cut_by(&self, nodes: &BTreeSet<NodeKey>) -> bool {
        let links = || self.links.iter().flatten();
        let is_free = |ends: &&[NodeKey; 2]| !ends.iter().any(|end| nodes.contains(end));
        !nodes.is_empty() && has_loop(links()) && !has_loop(links().filter(is_free))
    }
}

/// Whether the links contain a loop. A link closes a loop if its ends are connected already.
pub(super) fn has_loop<'a>(links: impl Iterator<Item = &'a [NodeKey; 2]>) -> bool {
    // Union-find: two nodes are connected if they have the same root.
    let mut parents = BTreeMap::<NodeKey, NodeKey>::new();
    for ends in links {
        let [one, other] = ends.map(|mut node| {
            while let Some(parent) = parents.get(&node) {
                node = *parent;
            }
            node
        });
        if one == other {
            return true;
        }
        parents.insert(one, other);
    }
    false
}

/// The shortage of our channels with one peer, if they would make a request. Parallel channels
/// count as one, and excluding one of them excludes all. A one-sided balance that the operator's
/// settings ask for is not a shortage.
fn own_shortage(
    [me, peer]: [NodeKey; 2],
    policy: &Policy,
    parallel: &[&ChannelState],
) -> Option<Shortage> {
    // The channels are summed up into one, with the id 0.
    let mut all = ChannelState::new(0, peer, 0, 0);
    let mut target_sat = 0;
    let mut floor_sat = 0;
    let mut may_receive = true;
    let mut may_send = true;

    for channel in parallel {
        let settings = policy.settings.channel(channel.id, &channel.peer);
        all.capacity_sat += channel.capacity_sat;
        all.local_sat += channel.local_sat;
        all.pending_sat += channel.pending_sat;
        target_sat += settings.target_sat(channel.capacity_sat).unwrap_or(channel.capacity_sat);
        floor_sat += settings.floor_sat(channel.capacity_sat).unwrap_or(0);
        may_receive &= settings.check_target(channel.id, channel.height).is_ok();
        may_send &= settings.check_source(channel.id, channel.height).is_ok();
    }

    let ChannelState { capacity_sat, local_sat, pending_sat, .. } = all;
    let requests = policy.thresholds.requests(&[all], |_| None);
    let has_request = |request: fn(ChannelId) -> Request| requests.contains(&request(ChannelId(0)));

    if has_request(Request::Outbound) && may_receive && local_sat + pending_sat < target_sat {
        Some(Shortage::new([me, peer], local_sat + pending_sat, capacity_sat, None))
    } else if has_request(Request::Inbound) && may_send && local_sat > floor_sat {
        Some(Shortage::new([peer, me], capacity_sat.saturating_sub(local_sat), capacity_sat, None))
    } else {
        None
    }
}

/// The shortage of the channels between two other nodes. Other members publish neither their
/// thresholds nor their pending HTLCs, so a low balance alone proves little. It counts only while
/// one of the two has a request, and if it is below both our theta and the default theta.
fn shared_shortage(policy: &Policy, shared: &SharedBalance, age: Duration) -> Option<Shortage> {
    let SharedBalance { ends: [member, peer], capacity_sat, local_sat, has_request, .. } = *shared;
    let remote_sat = capacity_sat.saturating_sub(local_sat);
    let ends = if local_sat < remote_sat { [member, peer] } else { [peer, member] };
    let sat = local_sat.min(remote_sat);

    let default_sat = Terms::default_policy().thresholds.theta_sat(capacity_sat);
    let theta_sat = policy.thresholds.theta_sat(capacity_sat).min(default_sat);
    // Published balances are rounded to 1 %.
    let is_short = has_request && sat.saturating_add(capacity_sat / 100) < theta_sat;
    is_short.then(|| Shortage::new(ends, sat, capacity_sat, Some(age)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_liquidity::{ChannelSettings, Thresholds};

    fn ends() -> [NodeKey; 2] {
        [NodeKey([2; 33]), NodeKey([3; 33])]
    }

    /// Two parallel channels of 100 sat, of which the one with the id `changed` has a setting.
    fn is_short(local_sat: u64, changed: u64, change: fn(&mut ChannelSettings)) -> bool {
        let mut settings = ChannelSettings::default();
        change(&mut settings);
        let mut policy = Terms::default_policy();
        policy.settings.insert_channel(changed, settings);

        let channels = [1, 2].map(|id| ChannelState::new(id, NodeKey([3; 33]), 100, local_sat));
        own_shortage(ends(), &policy, &channels.each_ref()).is_some()
    }

    #[test]
    fn channels_that_are_one_sided_on_purpose_have_no_shortage() {
        for changed in [1, 2] {
            let sides = |change: fn(&mut ChannelSettings)| {
                [10, 90].map(|local_sat| is_short(local_sat, changed, change))
            };
            assert_eq!(sides(|_| {}), [true, true]);
            assert_eq!(sides(|settings| settings.managed = Some(false)), [false, false]);
            assert_eq!(sides(|settings| settings.never_target = Some(true)), [false, true]);
        }

        let settings = ChannelSettings { target_sat: Some(90), ..ChannelSettings::default() };
        let mut policy = Terms::default_policy();
        policy.settings.insert_channel(1, settings);
        assert_eq!(
            own_shortage(ends(), &policy, &[&ChannelState::new(1, NodeKey([3; 33]), 100, 90)]),
            None
        );
    }

    #[test]
    fn a_pending_htlc_makes_no_shortage() {
        let mut channel = ChannelState::new(1, NodeKey([3; 33]), 100, 18);
        channel.pending_sat = 8;
        assert_eq!(own_shortage(ends(), &Terms::default_policy(), &[&channel]), None);
    }

    #[test]
    fn other_members_are_short_by_the_default_theta_and_only_with_a_request() {
        let mut policy = Terms::default_policy();
        policy.thresholds = Thresholds::new(0, 300_000, Duration::ZERO);
        let is_short = |local_sat, has_request| {
            let shared =
                SharedBalance { ends: ends(), capacity_sat: 100, local_sat, at_ms: 0, has_request };
            shared_shortage(&policy, &shared, Duration::ZERO).is_some()
        };
        assert_eq!(
            [is_short(18, true), is_short(25, true), is_short(18, false)],
            [true, false, false]
        );
    }
}
