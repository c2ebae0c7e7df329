//! Payers as LDK nodes are: the same search for routes, the same learning from failures, the same
//! splits, over balances that are simulated.

use debal_bench::BenchError;
use debal_bench::states::State;
use debal_rebalance::map::Policy;
use debal_train::ldk::{self, Arcs, Learning, PublicChannel, Senders};
use sim_cluster::demand::Payment;
use sim_cluster::topology::{Channel, Graph};
use std::time::Duration;

/// Searches for one payment: more than a payer manages in a minute.
const SEARCHES_MAX: u32 = 200;
/// Part of its capacity that the owner of a channel's end can never spend, as a divisor.
const RESERVE: u64 = 100;
/// Most fee of a payment: a twentieth, and never less than ten satoshi, as in a cluster.
const FEE_MAX_SHARE: u64 = 20;
const FEE_MAX_FLOOR_MSAT: u64 = 10_000;

/// How a payment ended.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Paid {
    pub(super) arrived: bool,
    /// Parts that failed on the way.
    pub(super) in_vain: u32,
    pub(super) fee_msat: u64,
}

/// The payers of one run, with what each has learned.
pub(super) struct Payers(Senders);

struct Balances<'a>(&'a State);

impl Arcs for Balances<'_> {
    fn spendable_msat(&self, arc: usize) -> u64 {
        let channel = &self.0.channels[arc / 2];
        channel.holds(arc % 2).saturating_sub(channel.capacity_msat / RESERVE)
    }
}

fn announced(channel: &Channel) -> PublicChannel {
    let policies = channel.policies.map(|policy| Policy {
        base_msat: policy.base_msat.into(),
        ppm: policy.ppm.into(),
        delta: policy.cltv.into(),
        min_msat: 1,
        max_msat: channel.capacity_msat() - channel.capacity_msat() / RESERVE,
        ..Policy::default()
    });
    PublicChannel { ends: channel.ends, capacity_sat: channel.capacity_sat, policies }
}

impl Payers {
    pub(super) fn new(graph: &Graph) -> Result<Self, BenchError> {
        let channels = graph.channels.iter().map(announced).collect();
        let senders = Senders::new(graph.nodes.len(), channels, Learning::AtOnce);
        senders.map(Self).map_err(|error| BenchError::Usage(error.to_string()))
    }

    pub(super) fn pay(&mut self, state: &mut State, payment: &Payment) -> Paid {
        let payment = ldk::Payment {
            sender: payment.from,
            recipient: payment.to,
            amount_msat: payment.amount_msat,
            max_fee_msat: (payment.amount_msat / FEE_MAX_SHARE).max(FEE_MAX_FLOOR_MSAT),
            searches: SEARCHES_MAX,
            at: Duration::from_millis(payment.at_ms),
        };
        let outcome = self.0.pay(&payment, &Balances(state));

        for (arc, msat) in outcome.parts().flatten() {
            let held_msat = &mut state.channels[arc / 2].held_msat;
            *held_msat = if arc.is_multiple_of(2) { *held_msat - msat } else { *held_msat + msat };
        }
        Paid {
            arrived: outcome.is_delivered,
            in_vain: (outcome.attempts.len() - outcome.parts().count()) as u32,
            fee_msat: outcome.fee_msat(),
        }
    }
}
