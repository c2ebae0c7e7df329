//! Learned fees: each member's node runs the fee learner on its own history.

use super::history::{Histories, History};
use crate::b10::world::{Network, channel};
use debal_fees_learn::demand::Reign;
use debal_fees_learn::learner::{Learner, Past};
use debal_fees_learn::span::{Forward, Span};
use debal_fees_learn::supply::Inbound;
use std::collections::BTreeMap;

/// The defaults of `trial_min_forwards` and `trial_min_hours`.
const MIN_FORWARDS: usize = 3;
const MIN_USABLE_S: i64 = 24 * 3_600;

/// By arc: its past fee rates.
#[derive(Default)]
pub(super) struct LearnedFees(BTreeMap<usize, Vec<Reign>>);

fn outgoing(history: &History, id: u64) -> Vec<Forward> {
    let own = history.forwards.iter().filter(|forward| forward.chan_id_out == id);
    own.map(|forward| Forward {
        at_s: forward.timestamp,
        amount_msat: forward.amt_out_sat.unsigned_abs() * 1_000,
        fee_msat: forward.fee_msat.unwrap_or(0).unsigned_abs(),
    })
    .collect()
}

fn incoming(history: &History, id: u64) -> Vec<(i64, u64)> {
    let own = history.forwards.iter().filter(|forward| forward.chan_id_in == id);
    own.map(|forward| (forward.timestamp, forward.amt_in_sat.unsigned_abs() * 1_000)).collect()
}

impl LearnedFees {
    /// Sets the fee rates of the members' channels.
    pub(super) fn update(
        &mut self,
        network: &mut Network,
        members: &[usize],
        histories: &Histories,
        now_s: u64,
    ) {
        let learner = Learner {
            least_forwards: MIN_FORWARDS,
            least_usable_s: MIN_USABLE_S,
            ..Learner::default()
        };
        let now_s = now_s.cast_signed();
        for number in members.iter().flat_map(|node| &network.leaving[*node]).copied() {
            let arc = &mut network.arcs[number];
            let id = channel(number).0;
            let samples = &histories.samples[number];
            let present_ppm = u32::try_from(arc.policy.ppm).unwrap_or(u32::MAX);
            let since = |from_s, fee_ppm| Reign { span: Span { from_s, to_s: now_s }, fee_ppm };
            let first_s = samples.first().map_or(now_s, |sample| sample.at_s);
            let reigns = self.0.entry(number).or_insert_with(|| vec![since(first_s, present_ppm)]);
            if let Some(present) = reigns.last_mut() {
                present.span.to_s = now_s;
            }
            let history = &histories.nodes[arc.from];
            let incoming = &incoming(history, id);
            let inbound = Inbound { capacity_msat: arc.capacity_sat * 1_000, incoming };
            let past = Past { reigns, forwards: &outgoing(history, id), inbound, samples, now_s };
            let choice = learner.decide(&past, id).filter(|choice| choice.fee_ppm != present_ppm);
            if let Some(choice) = choice {
                reigns.push(since(now_s, choice.fee_ppm));
                arc.policy.ppm = choice.fee_ppm.into();
                network.graph.edges[number / 2].policies[number % 2] = Some(arc.policy);
            }
        }
    }
}
