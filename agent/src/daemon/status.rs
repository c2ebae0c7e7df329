//! The daemon's state, as typed values.

use super::{ChannelId, Daemon, Request, RingState};
use crate::group::Membership;
use crate::group::cycles::Handle;
use debal_liquidity::status::{NetworkChannel, NetworkStatus, RingVerdict};
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::time::Duration;

/// The node's balances as read every few seconds, the decisions of the liquidity manager's last
/// pass, and the groups as of now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// `None` until the node has responded.
    pub node: Option<NodeKey>,
    /// Whether automatic rebalancing is paused.
    pub paused: bool,
    /// The amount that the node can pay over its usable channels; `None` before the first pass.
    pub can_send_sat: Option<u64>,
    /// The amount that it can be paid. [`Daemon::todo`] warns when either is low.
    pub can_receive_sat: Option<u64>,
    /// The open channels.
    pub channels: Vec<ChannelStatus>,
    /// The thresholds that are crossed.
    pub requests: Vec<Request>,
    /// The fees of all rebalancing in the last 24 hours, with those of payments in flight.
    pub spent_day_msat: u64,
    /// The limit of `spent_day_msat`.
    pub budget_day_msat: u64,
    /// The oldest group; `None` outside any, and while a member is connecting to its node.
    pub group: Option<GroupStatus>,
    /// All running groups, the oldest first.
    pub groups: Vec<GroupStatus>,
    /// Every ring, with or without a group; under the goal `balance`, also an invited group.
    pub rings: Vec<RingStatus>,
}

/// Whether a ring works, as `debal status` and the dashboard show it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RingStatus {
    /// See [`GroupStatus::label`].
    pub label: String,
    /// The ring's overall state.
    pub state: RingState,
    /// The cause of that state, for the operator.
    pub reason: String,
    /// The action that the operator should take.
    pub remedy: Option<String>,
    /// A complete command for that action.
    pub command: Option<String>,
}

/// A channel of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelStatus {
    /// The short channel id.
    pub id: ChannelId,
    /// The peer's key.
    pub peer: NodeKey,
    /// The peer's alias, as the peer chose it.
    pub alias: String,
    /// The capacity.
    pub capacity_sat: u64,
    /// The local balance.
    pub local_sat: u64,
    /// Whether it can carry payments now.
    pub active: bool,
    /// Whether a splice is pending. The capacity is then the new one, and the local balance the
    /// lowest over all fundings.
    pub has_pending_splice: bool,
    /// The median forecast of the time until it is depleted. It is `None` if that is beyond a week,
    /// or if there are no forwards to learn from.
    pub time_to_depletion: Option<Duration>,
    /// The node's own payments over it, as the demand model expects them.
    pub sent_sat_per_day: u64,
    /// The node's own receipts over it.
    pub received_sat_per_day: u64,
    /// Sentences for the operator on any capacity that `can_send_sat` and `can_receive_sat` leave
    /// out, and why.
    pub unusable: Vec<String>,
    /// A sentence for the operator on why it is or is not being rebalanced.
    pub explanation: String,
}

/// The group of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The name of its ring on this node, or `invited`. [`Daemon::group`] takes it.
    pub label: String,
    /// The name that its founder chose.
    pub name: String,
    /// The current epoch.
    pub epoch: u64,
    /// The length of an epoch.
    pub epoch_length: Duration,
    /// `None` until this epoch's election has ended.
    pub leader: Option<NodeKey>,
    /// All members, including this node.
    pub members: Vec<MemberStatus>,
    /// The members' channels, under the goal `balance`.
    pub network: Option<Network>,
}

/// The members' channels, with the balances that they have published, adjusted for the cycles that
/// have settled since.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Network {
    /// The channels between two members. Parallel ones are added up.
    pub channels: Vec<MemberChannel>,
    /// The imbalance of those channels: 0 if each has half of its capacity on either side, and a
    /// million if all are one-sided.
    pub imbalance_ppm: u32,
    /// A lower bound for `imbalance_ppm`. It follows from each node's total balance, which no cycle
    /// can change.
    pub irreducible_ppm: u32,
    /// The members whose total balance differs from half of their capacity by more than 5 % of that
    /// capacity.
    pub unbalanced_totals: Vec<NodeKey>,
    /// The time until the next epoch's plan. A request brings an earlier one.
    pub next_plan: Duration,
}

/// The channels between two members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberChannel {
    /// The member that has published the balance.
    pub from: NodeKey,
    /// The member at the other end.
    pub to: NodeKey,
    /// The capacity.
    pub capacity_sat: u64,
    /// The balance of `from`, to 1 % of the capacity.
    pub local_sat: u64,
    /// The time since it was published.
    pub age: Duration,
}

/// A member of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The key of the member's node.
    pub node: NodeKey,
    /// The alias of the member's node.
    pub alias: String,
    /// Whether its agent was heard from recently.
    pub online: bool,
    /// The rebates that it owes this node; negative if this node owes.
    pub rebates_owed_msat: i64,
}

impl Daemon {
    /// The current state. It does not query the node.
    pub fn status(&self) -> Status {
        let manager = &self.api.manager;
        let approvals = manager.approvals();
        let node = self.api.node_status();
        let unusable = |id: u64| {
            let parts = node.unusable.iter().filter(|part| part.channel.0 == id);
            parts.map(|part| part.text.clone()).collect()
        };

        let explanations = approvals.last_pass(|picture| {
            picture.channels.iter().map(|(own, verdict)| (own.id, verdict.text.clone())).collect()
        });
        let mut explanations: BTreeMap<u64, String> = explanations.unwrap_or_default();

        let channels =
            approvals.current_channels(|_| true).into_iter().map(|channel| ChannelStatus {
                id: ChannelId(channel.id),
                peer: channel.peer,
                has_pending_splice: channel.splice.is_some(),
                alias: channel.name,
                capacity_sat: channel.capacity_sat,
                local_sat: channel.local_sat,
                active: channel.usable,
                time_to_depletion: manager.time_to_depletion(ChannelId(channel.id)),
                sent_sat_per_day: manager.own_flows(ChannelId(channel.id)).sent_sat_per_day,
                received_sat_per_day: manager.own_flows(ChannelId(channel.id)).received_sat_per_day,
                unusable: unusable(channel.id),
                explanation: explanations.remove(&channel.id).unwrap_or_default(),
            });

        let cycles = &self.api.cycles;
        Status {
            node: approvals.last_pass(|picture| picture.info.key),
            paused: approvals.is_paused(),
            can_send_sat: node.can_send_msat.map(|msat| msat / 1_000),
            can_receive_sat: node.can_receive_msat.map(|msat| msat / 1_000),
            channels: channels.collect(),
            requests: approvals.requests().iter().map(|answered| answered.request).collect(),
            spent_day_msat: node.fees_day_msat,
            budget_day_msat: node.budget_day_msat,
            group: group_status(cycles, &self.group.oldest()),
            rings: self
                .group
                .all()
                .iter()
                .filter_map(|membership| ring_status(membership))
                .collect(),
            groups: self
                .group
                .all()
                .iter()
                .filter_map(|membership| group_status(cycles, membership))
                .collect(),
        }
    }
}

fn ring_status(membership: &Membership) -> Option<RingStatus> {
    let RingVerdict { state, reason, remedy, command, .. } = membership.link().verdict()?;
    Some(RingStatus { label: membership.label(), state, reason, remedy, command })
}

fn group_status(cycles: &Handle, membership: &Membership) -> Option<GroupStatus> {
    let view = membership.link().view().borrow().clone()?;
    let balances = cycles.policy.balances();
    let members = view.members.into_iter().map(|member| {
        let online = member.responds();
        let balance = balances.iter().find(|balance| balance.member == member.key);
        MemberStatus {
            node: member.key,
            alias: member.alias,
            online,
            rebates_owed_msat: balance.map_or(0, |balance| balance.net_msat),
        }
    });
    Some(GroupStatus {
        label: membership.label(),
        name: view.name,
        epoch: view.epoch,
        epoch_length: Duration::from_millis(view.epoch_ms),
        leader: view.leader,
        members: members.collect(),
        network: cycles.status.network_of(membership.link().slot()).as_ref().map(network),
    })
}

fn network(status: &NetworkStatus) -> Network {
    let key = |text: &str| text.parse().ok();
    let channel = |channel: &NetworkChannel| {
        Some(MemberChannel {
            from: key(&channel.from)?,
            to: key(&channel.to)?,
            capacity_sat: channel.capacity_sat,
            local_sat: channel.local_sat,
            age: Duration::from_secs(channel.age_s),
        })
    };
    let causes = status.nodes.iter().filter(|node| node.causes_imbalance);
    Network {
        channels: status.channels.iter().filter_map(channel).collect(),
        imbalance_ppm: status.imbalance_ppm,
        irreducible_ppm: status.irreducible_ppm,
        unbalanced_totals: causes.filter_map(|node| key(&node.key)).collect(),
        next_plan: Duration::from_secs(status.next_plan_s),
    }
}
