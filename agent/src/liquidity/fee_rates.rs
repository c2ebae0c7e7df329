//! Caches both ends' fees of each channel as last read, for `status` and the dashboard.

use crate::sync::lock;
use debal_fees::NodeState;
use debal_fees::announced::Reason;
use debal_fees::state::{Channel, Policy};
use debal_fees_manager::{ChannelRun, Outcome};
use debal_liquidity::status::{ChannelStatus, LimitStatus};
use debal_rebalance::engine::node::LocalChannel;
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Instant;

/// A channel's fees. Either policy is missing until the graph has it.
struct ChannelFees {
    ours: Option<Policy>,
    theirs: Option<Policy>,
    /// When the reading of both began.
    read_at: Instant,
    /// The section of the fee rules that applies.
    rule: Option<String>,
    /// The fee learner's reasoning, if that section enables it.
    learner_note: Option<String>,
    is_closing: bool,
}

impl ChannelFees {
    fn set_policies(&mut self, channel: &Channel, read_at: Instant) {
        self.ours = (!channel.switches.absent_from_graph).then_some(channel.local_policy);
        self.theirs = channel.remote_policy;
        self.read_at = read_at;
    }
}

fn current_id(channel: &Channel) -> u64 {
    channel.switches.confirmed_id.unwrap_or(channel.chan_id)
}

#[derive(Default)]
pub(super) struct FeeRates {
    channels: Mutex<BTreeMap<u64, ChannelFees>>,
    /// A question for the operator, while the fee learner cannot tell whether DEBAL or someone else
    /// raised some channels' rates before learning began.
    start_question: Mutex<Option<String>>,
}

impl FeeRates {
    /// Takes the results of a pass whose reading began at `read_at`. `runs` are the results of the
    /// fee rules, if there are any.
    pub(super) fn update(&self, state: &NodeState, runs: &[ChannelRun], read_at: Instant) {
        let runs: BTreeMap<u64, &ChannelRun> = runs.iter().map(|run| (run.chan_id, run)).collect();
        let mut channels = lock(&self.channels);
        let mut earlier = std::mem::take(&mut *channels);

        for channel in &state.channels {
            let run = runs.get(&channel.chan_id);
            let mut fees = earlier.remove(&current_id(channel)).unwrap_or(ChannelFees {
                ours: None,
                theirs: None,
                read_at,
                rule: None,
                learner_note: None,
                is_closing: false,
            });

            // If the pass did not change this channel, a newer reading is kept: the operator may
            // have changed the policy while the pass was deciding.
            if run.is_some_and(|run| run.outcome == Outcome::Changed) {
                fees.set_policies(channel, Instant::now());
            } else if fees.read_at <= read_at {
                fees.set_policies(channel, read_at);
            }
            let learning = run.filter(|run| run.safety.learning_enabled);
            fees.rule = run.and_then(|run| run.section.clone());
            fees.learner_note = learning.map(|run| run.notes.join("; "));
            fees.is_closing = channel.switches.is_closing;
            channels.insert(current_id(channel), fees);
        }
    }

    /// Takes the policies of a reading between passes, which began at `read_at`.
    pub(super) fn note_policies(&self, state: &NodeState, read_at: Instant) {
        let mut channels = lock(&self.channels);
        for channel in &state.channels {
            let known = channels.get_mut(&current_id(channel));
            if let Some(fees) = known.filter(|fees| fees.read_at <= read_at) {
                fees.set_policies(channel, read_at);
            }
        }
    }

    pub(super) fn add_to(&self, channel: &mut ChannelStatus) {
        let channels = lock(&self.channels);
        let Some(fees) = channels.get(&channel.channel.0) else { return };
        channel.fee_rule.clone_from(&fees.rule);
        channel.fee_learned = fees.learner_note.is_some();
        channel.fee_ppm = fees.ours.map(|policy| policy.fee_ppm);
        channel.base_fee_msat = fees.ours.map(|policy| policy.base_fee_msat);
        channel.limit = fees.ours.map(|policy| LimitStatus {
            max_htlc_msat: policy.max_htlc_msat.unsigned_abs(),
            ceiling_msat: policy.max_htlc_msat.unsigned_abs(),
            reason: Reason::Disabled.to_string(),
        });
        channel.peer_fee_ppm = fees.theirs.map(|policy| policy.fee_ppm);
        channel.peer_base_fee_msat = fees.theirs.map(|policy| policy.base_fee_msat);
    }

    /// Whether the last pass found no policy of ours for a channel that the node lists.
    pub(super) fn is_outside_graph(&self, channel: u64) -> bool {
        let channels = lock(&self.channels);
        channels.get(&channel).is_some_and(|fees| fees.ours.is_none())
    }

    /// Marks the channels that the last pass found to be closing. A reading of the balances does
    /// not show that, because it leaves out the graph.
    pub(super) fn mark_closing(&self, listed: &mut [LocalChannel]) {
        let channels = lock(&self.channels);
        for channel in listed {
            if channels.get(&channel.id).is_some_and(|fees| fees.is_closing) {
                channel.mark_closing();
            }
        }
    }

    pub(super) fn learner_note(&self, channel: ChannelId) -> Option<String> {
        let channels = lock(&self.channels);
        channels.get(&channel.0)?.learner_note.clone()
    }

    pub(super) fn set_start_question(&self, question: Option<String>) {
        *lock(&self.start_question) = question;
    }

    pub(super) fn start_question(&self) -> Option<String> {
        lock(&self.start_question).clone()
    }
}
