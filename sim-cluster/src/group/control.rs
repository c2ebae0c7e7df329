//! Sends control requests to the agent of a group's member. The types of the responses have only
//! the fields that a cluster reads.

use crate::launch::{Agent, REQUEST_TIMEOUT};
use crate::nodes::{Hop, Htlc};
use debal_lightning::ldk::wire::routing::RouteHtlc;
use debal_liquidity::status::{
    ElectionStatus, Explanation, GroupState, LimitStatus, RequestStatus,
};
use debal_protocol::cycles::Scorer;
use debal_types::ChannelId;
use debal_web::{ControlError, ControlRequest, InvitationText};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Joining waits for the founder's answer.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// An agent waits up to a minute for the payments of rebates before it responds.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The validity of an invitation. It lasts several days for the sake of the soak test, whose clock
/// jumps by a day at once. After such a jump, an inviter keeps the group's old time until it
/// receives new election tickets.
const INVITATION_S: u64 = 7 * 86_400;
/// More cycles than an agent keeps.
const ALL_CYCLES: usize = 100_000;

type Result<T> = std::result::Result<T, ControlError>;

#[derive(Deserialize)]
pub(crate) struct GroupStatus {
    pub(super) state: GroupState,
    pub(crate) id: String,
    /// The Lightning key of the agent's node.
    pub(super) me: String,
    pub(crate) epoch: u64,
    /// The leader's Lightning key.
    pub(crate) leader: Option<String>,
    pub(crate) election: Option<ElectionStatus>,
    pub(crate) bytes_sent: u64,
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    key: String,
    role: String,
    online: bool,
    connected: bool,
}

impl GroupStatus {
    /// Members to which the agent has a connection.
    pub(crate) fn connected(&self) -> usize {
        self.members.iter().filter(|member| member.connected).count()
    }

    /// The keys of the members without a vote.
    pub(crate) fn guests(&self) -> impl Iterator<Item = &str> {
        self.members
            .iter()
            .filter(|member| member.role == "guest")
            .map(|member| member.key.as_str())
    }

    /// Members that are online, this one included.
    pub(crate) fn online(&self) -> usize {
        self.members.iter().filter(|member| member.online).count()
    }
}

/// The leader's plans in the current epoch.
#[derive(Deserialize)]
pub(crate) struct EpochPlan {
    pub(crate) epoch: u64,
    pub(crate) empty_reason: Option<String>,
    pub(crate) cycles: Vec<CycleRow>,
    #[serde(default)]
    members: Vec<MemberSummary>,
}

#[derive(Deserialize)]
struct MemberSummary {
    /// `None` until the member's summary for this epoch has arrived.
    offers: Option<serde::de::IgnoredAny>,
}

impl EpochPlan {
    /// The number of this epoch's summaries that the agent holds, its own included.
    pub(crate) fn summaries(&self) -> usize {
        self.members.iter().filter(|member| member.offers.is_some()).count()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Pending,
    Committed,
    RolledBack,
    Refused,
    Stuck,
}

/// The leader's score of a cycle of loans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, Deserialize)]
pub(crate) struct LoanScore {
    /// The score as a percentage of the price of the cycle's HTLCs.
    pub(crate) percent: u32,
    pub(crate) forecast: debal_protocol::cycles::demand::Forecaster,
    /// The index in the route of the hop that gains most.
    pub(crate) best_hop: usize,
}

/// A cycle as one member knows it.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct CycleRow {
    pub(crate) id: String,
    /// The id of the group that planned it.
    pub(crate) group: Option<String>,
    pub(crate) epoch: u64,
    pub(crate) round: Option<u8>,
    pub(crate) amount_msat: u64,
    /// The sender of each hop, the opener first. Empty if the agent restarted meanwhile.
    pub(crate) route: Vec<RouteNode>,
    pub(crate) hops: u64,
    pub(crate) members: u64,
    pub(crate) through_non_members: bool,
    pub(crate) scorer: Scorer,
    pub(crate) loan_score: Option<LoanScore>,
    pub(crate) probability_ppm: u32,
    pub(crate) outcome: Outcome,
    pub(crate) failed_hop: Option<usize>,
    pub(crate) reason: Option<String>,
    pub(crate) duration_ms: Option<u64>,
    /// `None` if the member has no part in it.
    pub(crate) role: Option<String>,
    /// The member's own cost, after rebates.
    pub(crate) cost_msat: Option<i64>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct RouteNode {
    pub(crate) node: String,
    #[serde(with = "debal_types::channel_text")]
    channel: ChannelId,
    amount_msat: Option<u64>,
    pub(crate) probability_ppm: Option<u32>,
    /// The sender's price for its liquidity. This and `share_msat`, its share of the cycle's cost,
    /// are `None` unless the sender is a party.
    pub(crate) price_msat: Option<u64>,
    pub(crate) share_msat: Option<u64>,
}

impl RouteNode {
    /// The HTLC that it sends.
    pub(crate) fn htlc(&self) -> Option<Htlc> {
        Some(Htlc { channel: ChannelId(self.channel.0), amount_msat: self.amount_msat? })
    }
}

impl CycleRow {
    /// The route by node numbers, given every node's key; `None` if the member does not know it.
    pub(crate) fn hops_among(&self, keys: &[String]) -> Option<Vec<Hop>> {
        let number = |sender: &RouteNode| keys.iter().position(|key| *key == sender.node);
        let pairs = self.route.iter().zip(self.route.iter().cycle().skip(1));
        let hops = pairs.map(|(sender, receiver)| {
            Some(Hop {
                channel: ChannelId(sender.channel.0),
                from: number(sender)?,
                to: number(receiver)?,
            })
        });
        hops.collect()
    }

    /// Whether a payment over `route` is this cycle. A cycle's amount is unique.
    pub(crate) fn is_paid_by(&self, route: &[RouteHtlc]) -> bool {
        let amount_msat = route.last().map(|htlc| htlc.amount_msat);
        amount_msat == Some(self.amount_msat) && route.len() as u64 == self.hops
    }

    pub(crate) fn is_opener(&self) -> bool {
        self.role.as_deref() == Some("opener")
    }

    pub(crate) fn is_committed(&self) -> bool {
        self.outcome == Outcome::Committed
    }
}

/// A member's account with another.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Account {
    /// The other's Lightning key.
    pub(crate) member: String,
    /// Positive if the other owes.
    pub(crate) net_msat: i64,
    pub(crate) disputed_msat: u64,
    #[serde(default)]
    pub(crate) overdue: bool,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Rebates {
    pub(crate) accounts: Vec<Account>,
    pub(crate) credit_member_msat: u64,
    pub(crate) credit_total_msat: u64,
}

/// The fields that a cluster reads from an agent's general status. Unlike `GroupStatus`, it is also
/// available from an agent without a group.
#[derive(Deserialize)]
pub(crate) struct LoneStatus {
    pub(crate) pid: u32,
    #[serde(default)]
    pub(crate) requests: Vec<RequestStatus>,
    #[serde(default)]
    channels: Vec<ChannelLimit>,
    pub(crate) rss_bytes: u64,
    pub(crate) budget_hour_msat: u64,
    cycles: Option<CycleCounts>,
    /// The agent's groups, the oldest first. The field `cycles` above repeats the oldest group's
    /// counts.
    #[serde(default)]
    groups: Vec<GroupCycles>,
}

#[derive(Deserialize)]
struct ChannelLimit {
    limit: Option<LimitStatus>,
}

#[derive(Deserialize)]
struct GroupCycles {
    cycles: Option<CycleCounts>,
}

#[derive(Deserialize)]
struct CycleCounts {
    open: u64,
}

impl LoneStatus {
    /// The number of channels whose `max_htlc` the agent has lowered.
    pub(crate) fn lowered_limits(&self) -> usize {
        let limits = self.channels.iter().flat_map(|channel| &channel.limit);
        limits.filter(|limit| limit.max_htlc_msat < limit.ceiling_msat).count()
    }

    /// The cycles whose end the member still waits for.
    pub(crate) fn open_cycles(&self) -> u64 {
        let others = self.groups.iter().skip(1).flat_map(|group| &group.cycles);
        self.cycles.iter().chain(others).map(|cycles| cycles.open).sum()
    }
}

impl Agent {
    pub(crate) async fn invite(&self) -> Result<String> {
        #[derive(Deserialize)]
        struct Invited {
            invitation: String,
        }
        let request = ControlRequest::GroupInvite {
            group: None,
            expires_in_s: Some(INVITATION_S),
            addresses: Vec::new(),
        };
        Ok(self.call::<Invited>(request, REQUEST_TIMEOUT).await?.invitation)
    }

    pub(crate) async fn join(&self, invitation: &str) -> Result<()> {
        let invitation = InvitationText(invitation.to_owned());
        let request = ControlRequest::GroupJoin { group: None, invitation };
        self.call::<IgnoredAny>(request, JOIN_TIMEOUT).await.map(drop)
    }

    /// Fails unless that member is on the agent's roster.
    pub(crate) async fn trust(&self, member: &str) -> Result<()> {
        let member = Some(member.to_owned());
        let request = ControlRequest::GroupTrust { group: None, member, revoke: false };
        self.call::<IgnoredAny>(request, REQUEST_TIMEOUT).await.map(drop)
    }

    pub(crate) async fn revoke_trust(&self, member: &str) -> Result<()> {
        let member = Some(member.to_owned());
        let request = ControlRequest::GroupTrust { group: None, member, revoke: true };
        self.call::<IgnoredAny>(request, REQUEST_TIMEOUT).await.map(drop)
    }

    /// Writes off a member's disputed and overdue rebates.
    pub(crate) async fn clear_rebates(&self, member: &str) -> Result<()> {
        let request = ControlRequest::Rebates { settle: false, clear: Some(member.to_owned()) };
        self.call::<IgnoredAny>(request, REQUEST_TIMEOUT).await.map(drop)
    }

    pub(crate) async fn group_status(&self) -> Result<GroupStatus> {
        self.call(ControlRequest::GroupStatus { group: None }, REQUEST_TIMEOUT).await
    }

    pub(crate) async fn lone_status(&self) -> Result<LoneStatus> {
        self.call(ControlRequest::Status, REQUEST_TIMEOUT).await
    }

    /// The full status, from which the agent's screens are drawn.
    pub(crate) async fn shown_status(&self) -> Result<debal_liquidity::status::Status> {
        self.call(ControlRequest::Status, REQUEST_TIMEOUT).await
    }

    pub(crate) async fn explain(&self, channel: ChannelId) -> Result<Explanation> {
        self.call(ControlRequest::Why { channel: channel.to_string() }, REQUEST_TIMEOUT).await
    }

    pub(crate) async fn group_plan(&self) -> Result<EpochPlan> {
        self.call(ControlRequest::GroupPlan { group: None }, REQUEST_TIMEOUT).await
    }

    /// The certificate of an epoch's leader, as `debal certificate` prints it.
    pub(crate) async fn certificate(&self, epoch: u64) -> Result<String> {
        #[derive(Deserialize)]
        struct Certificate {
            file: String,
        }
        let request = ControlRequest::Certificate { group: None, epoch: Some(epoch) };
        Ok(self.call::<Certificate>(request, REQUEST_TIMEOUT).await?.file)
    }

    pub(crate) async fn web_link(&self) -> Result<String> {
        #[derive(Deserialize)]
        struct Login {
            link: String,
        }
        Ok(self.call::<Login>(ControlRequest::WebLink { at: None }, REQUEST_TIMEOUT).await?.link)
    }

    pub(crate) async fn group_cycles(&self) -> Result<Vec<CycleRow>> {
        self.last_cycles(ALL_CYCLES).await
    }

    pub(crate) async fn last_cycles(&self, count: usize) -> Result<Vec<CycleRow>> {
        #[derive(Deserialize)]
        struct Listed {
            cycles: Vec<CycleRow>,
        }
        let request = ControlRequest::GroupCycles { last: Some(count) };
        Ok(self.call::<Listed>(request, REQUEST_TIMEOUT).await?.cycles)
    }

    /// The member's accounts. With `settle`, all its debts and claims fall due now.
    pub(crate) async fn rebates(&self, settle: bool) -> Result<Rebates> {
        let limit = if settle { SETTLE_TIMEOUT } else { REQUEST_TIMEOUT };
        self.call(ControlRequest::Rebates { settle, clear: None }, limit).await
    }
}
