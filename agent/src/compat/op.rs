//! The released requests of the control socket, of both generations.

use crate::v1::genesis::MemberEntry;
use crate::v1::ledger::payments::Invoice;
use debal_htlc::KeyBinding;
use serde::{Deserialize, Serialize};

/// A forwarding policy. `cltv` is taken for the sake of Lightning policies and has no effect on the
/// ledger, which has no chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicyFields {
    /// Fixed fee.
    pub base_msat: u32,
    /// Millionths of the amount.
    pub ppm: u32,
    /// Smallest payment.
    pub min_msat: u64,
    /// Largest payment.
    pub max_msat: u64,
    /// Timelock delta in blocks; no effect on the ledger.
    #[serde(default)]
    pub cltv: u16,
    /// The direction takes no payments.
    #[serde(default)]
    pub disabled: bool,
}

/// A channel to open, as this end sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenFields {
    /// The channel, in any spelling.
    pub channel: String,
    /// The other end, hex.
    pub peer: String,
    /// Capacity.
    pub capacity_msat: u64,
    /// What this end starts with; the other has the rest.
    pub local_msat: u64,
    /// This end's policy.
    pub policy: PolicyFields,
}

/// What can be asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum Op {
    /// The node at a glance.
    Status,
    /// Agree in advance to a channel that the peer will propose.
    ExpectChannel(OpenFields),
    /// Propose a channel that the peer expects; answered when both have signed.
    OpenChannel(OpenFields),
    /// Channels, and those that were agreed to or proposed and are not open yet.
    Channels,
    /// Withdraw what was agreed or proposed and has not opened.
    CancelChannel {
        /// The channel.
        channel: String,
    },
    /// Close a channel together with its peer.
    CloseChannel {
        /// The channel.
        channel: String,
    },
    /// Change this end's policy.
    SetPolicy {
        /// The channel.
        channel: String,
        /// The new policy.
        policy: PolicyFields,
    },
    /// Prepare to be paid.
    Invoice {
        /// Exact amount.
        amount_msat: u64,
        /// How long it may be paid.
        expiry_ms: u64,
    },
    /// Pay.
    Pay {
        /// What to pay.
        invoice: Invoice,
        /// Routes to try; the configuration's number if absent.
        #[serde(default)]
        attempts: Option<u32>,
        /// Most that the route may cost.
        #[serde(default)]
        max_fee_msat: Option<u64>,
        /// Least probability of a route's success, millionths; the best compromise if absent.
        #[serde(default)]
        min_success_ppm: Option<u32>,
    },
    /// Move out of one channel and into another.
    Rebalance {
        /// Out of this channel.
        from: String,
        /// Into this channel.
        to: String,
        /// How much arrives.
        amount_msat: u64,
        /// Most that it may cost, millionths of the amount.
        #[serde(default)]
        max_fee_ppm: Option<u32>,
        /// Least probability of a route's success, millionths; the best compromise if absent.
        #[serde(default)]
        min_success_ppm: Option<u32>,
    },
    /// What the node would do with a channel, and what stands in the way.
    Why {
        /// The channel.
        channel: String,
    },
    /// Take part in rebalancing, or not.
    SetRebalancing {
        /// Whether.
        enabled: bool,
    },
    /// What others learn about this node.
    Privacy,
    /// Who may lead and vote, now and soon.
    Roster,
    /// Vouch for a newcomer that shares a channel with this node.
    Sponsor {
        /// What `debal member` printed for the newcomer.
        entry: MemberEntry,
    },
    /// Learn whose Lightning node a newcomer's is. Answers when its channels here are known.
    Bind {
        /// The newcomer.
        node: String,
        /// Its node, both keys having signed.
        lightning: KeyBinding,
    },
    /// Say goodbye to the roster; channels and payments go on.
    Leave,
    /// The certificate of an epoch's leader, as a file.
    Certificate {
        /// The epoch; the newest certified one if absent.
        #[serde(default)]
        epoch: Option<u64>,
    },
    /// What happened after a cursor; waits up to a second for news.
    Events {
        /// The cursor of the last answer; 0 for all that is kept.
        #[serde(default)]
        after: u64,
    },
    /// Every counter.
    Counters,
    /// When gossip was published and received here.
    GossipTrace,
    /// Check every local invariant.
    Audit,
    /// Whether the certificate of an epoch's leader holds; the newest one if no epoch is named.
    Verify {
        /// The epoch.
        #[serde(default)]
        epoch: Option<u64>,
    },
    /// Members and their channels, as they publish them.
    Network,
    /// What was earned and spent.
    Money {
        /// Over so many days up to now.
        days: u32,
    },
    /// Changes that the fee rules made, the newest first.
    FeeChanges,
    /// Take a change of fees back.
    RollBackFee {
        /// Its number. On the socket `id` is the request's own.
        which: i64,
    },
    /// Refills that wait for the operator's word, and those that would be made.
    Approvals,
    /// Make a refill that waits.
    Approve {
        /// Which.
        which: String,
    },
    /// Drop a refill that waits.
    Decline {
        /// Which.
        which: String,
    },
    /// Send a test message to every service that is configured.
    TestMessage,
    /// A link that lets a browser in.
    WebLink {
        /// Where a proxy shows the page; this machine if absent.
        #[serde(default)]
        at: Option<String>,
    },
    /// Begin no more cycles and payments, or begin them again.
    Drain {
        /// Whether to begin none.
        on: bool,
    },
    /// Stop the agent gracefully.
    Stop,
}
