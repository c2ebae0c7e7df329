//! The records of the members' nodes: forwards, failed forwards and balances.
//!
//! As on a real node, another member's circular payment looks like a customer's. The agent hides
//! the group's cycles, so they are not recorded.

use super::DAY_S;
use super::world::{Network, World, channel};
use crate::train::fees::FeeHistory;
use debal_fees::state::{FailedForward, Forward};
use debal_liquidity::payback::INCOME_DAYS;
use std::collections::BTreeMap;

/// One node's forwards, oldest first.
#[derive(Clone, Default)]
pub(crate) struct History {
    pub(crate) forwards: Vec<Forward>,
    pub(crate) failed: Vec<FailedForward>,
    /// The input of the fee learner. It includes the forwards from before `Histories::begin`, since
    /// a new agent reads its node's last 90 days.
    pub(crate) fees: FeeHistory,
    /// The fees earned, by day. These also include the time before `Histories::begin`.
    fees_msat: BTreeMap<u64, u64>,
}

impl History {
    /// The fee income of the last `INCOME_DAYS`. The payback limit grows with it.
    pub(crate) fn income_msat(&self, now_s: u64) -> u64 {
        self.fees_msat.range(now_s / DAY_S + 1 - INCOME_DAYS..).map(|(_, msat)| msat).sum()
    }

    pub(crate) fn forwards_since(&self, since_s: u64) -> &[Forward] {
        let since_s = since_s.cast_signed();
        &self.forwards[self.forwards.partition_point(|forward| forward.timestamp < since_s)..]
    }

    pub(crate) fn failed_since(&self, since_s: u64) -> &[FailedForward] {
        let since_s = since_s.cast_signed();
        &self.failed[self.failed.partition_point(|failed| failed.timestamp < since_s)..]
    }
}

/// The forwards out of one arc (a channel direction), from which the simulated competitors of the
/// members set their fees. *Sold* amounts were forwarded successfully. The weekly sums decay
/// exponentially.
#[derive(Clone, Default)]
pub(crate) struct Volume {
    pub(crate) day_sold_sat: f64,
    pub(crate) week_sold_sat: f64,
    pub(crate) week_failed_sat: f64,
    pub(crate) last_sale_s: u64,
}

#[derive(Clone)]
pub(crate) struct Histories {
    /// Indexed by node.
    pub(crate) nodes: Vec<History>,
    /// Indexed by arc.
    pub(crate) volumes: Vec<Volume>,
    /// Indexed by node.
    is_recording: Vec<bool>,
}

impl Histories {
    pub(crate) fn new(network: &Network) -> Self {
        Self {
            nodes: vec![History::default(); network.leaving.len()],
            volumes: vec![Volume::default(); network.arcs.len()],
            is_recording: vec![false; network.leaving.len()],
        }
    }

    /// Starts recording for the members of `world`.
    pub(crate) fn begin(&mut self, world: &World<'_>, now_s: u64) {
        for node in &world.members {
            self.is_recording[*node] = true;
        }
        self.sample(world, now_s);
    }

    /// Records the members' current balances.
    pub(crate) fn sample(&mut self, world: &World<'_>, now_s: u64) {
        let recording = world.members.iter().filter(|node| self.is_recording[**node]);
        for arc in recording.flat_map(|node| &world.network.leaving[*node]) {
            let history = &mut self.nodes[world.network.arcs[*arc].from].fees;
            history.note_balance(channel(*arc).0, world.local_msat[*arc], now_s);
        }
    }

    /// Records the members' current fee rates.
    pub(crate) fn note_rates(&mut self, world: &World<'_>, now_s: u64) {
        let recording = world.members.iter().filter(|node| self.is_recording[**node]);
        for arc in recording.flat_map(|node| &world.network.leaving[*node]) {
            let own = &world.network.arcs[*arc];
            self.nodes[own.from].fees.note_rate(channel(*arc).0, own.policy.ppm, now_s);
        }
    }

    /// Records an HTLC that has settled, or has failed at the hop `failed`.
    pub(crate) fn record(
        &mut self,
        network: &Network,
        hops: &[(usize, u64)],
        failed: Option<usize>,
        now_s: u64,
    ) {
        let timestamp = now_s.cast_signed();
        for hop in 1..hops.len() {
            let (incoming, in_msat) = hops[hop - 1];
            let (outgoing, out_msat) = hops[hop];
            let node = network.arcs[outgoing].from;
            let chan_id_out = channel(outgoing).0;

            let volume = &mut self.volumes[outgoing];
            let sat = out_msat / 1_000;
            let forward = Forward {
                timestamp,
                chan_id_in: channel(incoming).0,
                chan_id_out,
                amt_in_sat: (in_msat / 1_000).cast_signed(),
                amt_out_sat: sat.cast_signed(),
                fee_msat: Some((in_msat - out_msat).cast_signed()),
            };

            if failed.is_none() {
                self.nodes[node].fees.note_forward(&forward);
                *self.nodes[node].fees_msat.entry(now_s / DAY_S).or_default() += in_msat - out_msat;
                volume.day_sold_sat += sat as f64;
                volume.week_sold_sat += sat as f64;
                volume.last_sale_s = now_s;
            } else if failed == Some(hop) {
                volume.week_failed_sat += sat as f64;
            }

            if !self.is_recording[node] {
                continue;
            }
            if failed == Some(hop) {
                let amt_msat = out_msat.cast_signed();
                self.nodes[node].failed.push(FailedForward { timestamp, chan_id_out, amt_msat });
            } else if failed.is_none() {
                self.nodes[node].forwards.push(forward);
            }
        }
    }
}
