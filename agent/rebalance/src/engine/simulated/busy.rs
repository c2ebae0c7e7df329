//! Makes the simulated network busy: customers pay during a run, and other nodes misbehave.

use super::{HEIGHT, Network, NetworkState, SharedNetwork, key};
use crate::engine::node::{FailureReason, LocalChannel, OpenHtlc, Payment, SendResult};
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// The way in which a node treats the HTLCs that it should forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerFault {
    /// The node fails HTLCs above this many sat with `temporary_channel_failure`, as a limiter
    /// does.
    RefusesAbove(u64),
    /// The node fails the HTLCs that come from the node with this alias, with the same error.
    RefusesFrom(String),
    /// The node fails only the next HTLC.
    RefusesOnce,
    /// The node holds HTLCs until the fault is removed, and then fails them.
    Holds,
    /// The node forwards HTLCs, but withholds the recipient's failure until the fault is removed.
    HoldsFailures,
    /// The node fails HTLCs with a message that the sender cannot decrypt.
    Unreadable,
}

/// A customer's payment through our node.
#[derive(Clone, Copy, Debug)]
pub struct CustomerPayment {
    /// The channel on which it arrives.
    pub incoming: u64,
    /// The channel on which it leaves.
    pub outgoing: u64,
    /// The amount.
    pub sat: u64,
    /// How long its HTLCs are pending.
    pub pending_for: Duration,
    /// Whether it then settles, or fails.
    pub settles: bool,
}

/// An HTLC that our node has sent to itself.
#[derive(Clone, Debug)]
pub struct SentHtlc {
    /// The HTLC's payment hash and route.
    pub payment: Payment,
    /// The aliases of the other nodes of the route.
    pub via: Vec<String>,
    /// The amount to deliver.
    pub sat: u64,
    /// Whether it has neither settled nor failed.
    pub is_pending: bool,
    /// Whether it was sent although a pending splice did not cover it, which jams a real channel.
    pub exceeds_splice: bool,
    /// Our channels at the moment when the preimage was revealed, if it was.
    pub channels_at_settlement: Option<Vec<LocalChannel>>,
}

/// An amount that is locked in one direction of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Locked {
    pub(super) arc: u32,
    pub(super) msat: u64,
}

#[derive(Debug, Default)]
pub(super) struct Activity {
    faults: watch::Sender<BTreeMap<NodeKey, PeerFault>>,
    pub(super) locked: Vec<Locked>,
    pub(super) htlc_commit_fee_sat: u64,
    /// By channel direction: the change of its balance in a pending splice.
    pub(super) spliced_sat: BTreeMap<u32, i64>,
    /// The log of the HTLCs that our node has sent. `None` unless a test has turned it on, because
    /// it would slow down a benchmark.
    sent: Option<Vec<SentHtlc>>,
}

impl Network {
    /// Starts logging our node's HTLCs, for [`Self::sent_htlcs`].
    #[must_use]
    pub fn recording(self) -> Self {
        self.shared.state().activity.sent = Some(Vec::new());
        self
    }

    /// Deducts a commitment fee for each pending HTLC from our reported balance, as lnd does.
    #[must_use]
    pub fn with_htlc_commit_fee(self, sat: u64) -> Self {
        self.shared.state().activity.htlc_commit_fee_sat = sat;
        self
    }

    /// Our node's HTLCs, the oldest first.
    pub fn sent_htlcs(&self) -> Vec<SentHtlc> {
        self.shared.state().activity.sent.clone().unwrap_or_default()
    }

    /// Sets or removes the fault of the node with this alias.
    pub fn set_fault(&self, alias: &str, fault: Option<PeerFault>) {
        self.shared.state().activity.faults.send_modify(|faults| {
            faults.remove(&key(alias));
            faults.extend(fault.map(|fault| (key(alias), fault)));
        });
    }

    /// Forwards a customer's payment, if both channels have the balance.
    pub async fn forward_customer(&self, payment: CustomerPayment) {
        let graph = &self.shared.graph;
        let msat = payment.sat.saturating_mul(1_000);
        let arcs = [
            graph.leaving(payment.incoming, graph.me()).map(|arc| arc ^ 1),
            graph.leaving(payment.outgoing, graph.me()),
        ];

        let locked: Vec<_> = arcs
            .iter()
            .filter_map(|arc| Some((self.shared.lock((*arc)?, msat).ok()?, msat)))
            .collect();
        let is_forwarded = locked.len() == arcs.len();
        if is_forwarded {
            tokio::time::sleep(payment.pending_for).await;
        }
        self.shared.release(&locked, is_forwarded && payment.settles);
    }
}

impl SharedNetwork {
    /// The failure with which the node at `position` answers a payment, if its fault applies.
    pub(super) async fn misbehave(&self, payment: &Payment, position: usize) -> Option<SendResult> {
        let node_before = |hops: usize| Some(payment.hops.get(position.checked_sub(hops)?)?.to);
        let node = node_before(1)?;
        let sat = payment.hops.get(position)?.amount_msat / 1_000;

        let mut faults = self.state().activity.faults.subscribe();
        let fault = faults.borrow().get(&node)?.clone();
        let refuses = match fault {
            PeerFault::RefusesAbove(limit_sat) => sat > limit_sat,
            PeerFault::RefusesFrom(alias) => node_before(2) == Some(key(&alias)),
            PeerFault::RefusesOnce => {
                self.state().activity.faults.send_modify(|faults| _ = faults.remove(&node));
                true
            }
            PeerFault::Holds => faults.wait_for(|faults| !faults.contains_key(&node)).await.is_ok(),
            PeerFault::HoldsFailures => false,
            PeerFault::Unreadable => {
                return Some(SendResult::Failed { at: 0, why: FailureReason::unreadable() });
            }
        };
        refuses.then_some(SendResult::Failed { at: position, why: FailureReason::Balance })
    }

    /// Waits until no node of the route withholds the recipient's failure.
    pub(super) async fn return_failure(&self, payment: &Payment) {
        let mut faults = self.state().activity.faults.subscribe();
        let is_free = |faults: &BTreeMap<NodeKey, PeerFault>| {
            let mut on_route = payment.hops.iter().filter_map(|hop| faults.get(&hop.to));
            !on_route.any(|fault| matches!(fault, PeerFault::HoldsFailures))
        };

        self.state().forwarding.insert(payment.hash);
        let _ = faults.wait_for(is_free).await;
        self.state().forwarding.remove(&payment.hash);
    }

    pub(super) fn record_sent(&self, payment: &Payment) {
        let exceeds_splice = self.exceeds_splice(payment);
        let Some(sent) = &mut self.state().activity.sent else { return };

        let others = payment.hops.iter().filter(|hop| hop.to != self.me);
        sent.push(SentHtlc {
            payment: payment.clone(),
            via: others.filter_map(|hop| self.names.get(&hop.to).cloned()).collect(),
            sat: payment.hops.last().map_or(0, |hop| hop.amount_msat / 1_000),
            is_pending: true,
            exceeds_splice,
            channels_at_settlement: None,
        });
    }
}

impl NetworkState {
    pub(super) fn sent_htlc(&mut self, hash: [u8; 32]) -> Option<&mut SentHtlc> {
        self.activity.sent.as_mut()?.iter_mut().find(|htlc| htlc.payment.hash == hash)
    }

    /// The pending HTLCs of one of our channels. `outgoing` is the graph's index of its outbound
    /// direction, and `outgoing ^ 1` that of its inbound direction.
    pub(super) fn open_htlcs(&self, outgoing: u32) -> Vec<OpenHtlc> {
        let open = |locked: &Locked| OpenHtlc {
            incoming: locked.arc != outgoing,
            sat: locked.msat / 1_000,
            expiry: HEIGHT + 144,
        };
        let locked = self.activity.locked.iter();
        locked.filter(|locked| [outgoing, outgoing ^ 1].contains(&locked.arc)).map(open).collect()
    }
}
