//! The fee rules of a simulated node, shared by B9 and B11. The fee history is kept in memory.

use debal_fees::state::{Forward, Policy};
use debal_fees::{Advice, Adviser, Ask, Fault, NodeState, Options, Rules, evaluate_advised};
use debal_fees_learn::choose::Bounds;
use debal_fees_learn::demand::Reign;
use debal_fees_learn::learner::{Learner, Past, Verdict};
use debal_fees_learn::span::{self, Sample, Span};
use debal_fees_learn::supply::Inbound;
use debal_keeper::pass::FeePolicies;
use std::collections::BTreeMap;

/// The file that `debal init` writes as `learned-fees.conf`.
pub const LEARNED_FEES: &str = include_str!("../../../../agent/fees/examples/learned.conf");

/// Compiles a rule file that includes no other.
///
/// # Errors
/// The first fault in the text.
pub fn compile(text: &str) -> Result<Rules, Fault> {
    let mut no_files = |name: &str| Err(format!("no file {name}"));
    Rules::compile(text, "the benchmark's rules", &mut no_files, Options::default())
}

/// The rates and balances that an agent has observed on one channel.
#[derive(Clone, Debug, Default)]
pub struct ChannelRecord {
    rates: Vec<Reign>,
    /// Oldest first.
    pub samples: Vec<Sample>,
}

impl ChannelRecord {
    /// Records the rate that is in force from now on.
    pub fn note_rate(&mut self, fee_ppm: u64, now_s: u64) {
        let fee_ppm = u32::try_from(fee_ppm).unwrap_or(u32::MAX);
        let now_s = now_s.cast_signed();
        if let Some(last) = self.rates.last_mut() {
            if last.fee_ppm == fee_ppm {
                return;
            }
            last.span.to_s = now_s;
        }
        self.rates.push(Reign { span: Span { from_s: now_s, to_s: i64::MAX }, fee_ppm });
    }

    /// Records the local balance.
    pub fn note_balance(&mut self, outbound_msat: u64, now_s: u64) {
        self.samples.push(Sample { at_s: now_s.cast_signed(), outbound_msat, active: true });
    }
}

/// A node's fee history.
pub struct FeeHistory<'a> {
    /// Oldest first.
    pub forwards: &'a [Forward],
    /// By channel.
    pub channels: BTreeMap<u64, &'a ChannelRecord>,
    /// Unix seconds.
    pub now_s: u64,
}

impl FeeHistory<'_> {
    fn judge(&self, ask: &Ask) -> Option<Verdict> {
        let learner = Learner {
            bounds: Bounds {
                min_ppm: ask.min_fee_ppm,
                max_ppm: ask.max_fee_ppm,
                ..Bounds::default()
            },
            least_forwards: ask.least_forwards as usize,
            least_usable_s: (ask.least_hours * 3_600.0).ceil() as i64,
            ..Learner::default()
        };
        let mut outgoing = Vec::new();
        let mut incoming = Vec::new();
        for forward in self.forwards {
            if forward.chan_id_out == ask.chan_id {
                outgoing.push(span::Forward {
                    at_s: forward.timestamp,
                    amount_msat: forward.amt_out_sat.unsigned_abs() * 1_000,
                    fee_msat: forward.fee_msat.unwrap_or(0).unsigned_abs(),
                });
            } else if forward.chan_id_in == ask.chan_id {
                incoming.push((forward.timestamp, forward.amt_in_sat.unsigned_abs() * 1_000));
            }
        }
        let record = self.channels.get(&ask.chan_id)?;
        let now_s = self.now_s.cast_signed();
        let mut rates = record.rates.clone();
        rates.last_mut()?.span.to_s = now_s;
        let past = Past {
            reigns: &rates,
            forwards: &outgoing,
            inbound: Inbound { capacity_msat: ask.capacity_sat * 1_000, incoming: &incoming },
            samples: &record.samples,
            now_s,
        };
        learner.judge(&past, ask.chan_id)
    }

    /// The policies that `rules` change. The simulated customers react to the rate only.
    pub fn new_policies(&self, rules: &Rules, state: &NodeState) -> FeePolicies {
        let decisions = evaluate_advised(rules, state, Some(self)).decisions;
        let changed =
            decisions.into_iter().zip(&state.channels).filter_map(|(decision, channel)| {
                let fee_ppm = i64::try_from(decision.update?.fee_ppm).ok()?;
                Some((channel.chan_id, Policy { fee_ppm, ..channel.local_policy }))
            });
        changed.collect()
    }
}

impl Adviser for FeeHistory<'_> {
    fn advise(&self, ask: &Ask) -> Advice {
        let why = String::new();
        match self.judge(ask) {
            None | Some(Verdict::Young { .. }) => Advice::Fallback { why },
            Some(Verdict::Held { .. }) => Advice::Fee { fee_ppm: ask.present_ppm, why },
            Some(Verdict::Chosen { choice, .. }) => Advice::Fee { fee_ppm: choice.fee_ppm, why },
        }
    }
}
