//! Caches both ends' fees of each channel from the last pass, for `status` and the dashboard.

use crate::sync::lock;
use debal_fees::NodeState;
use debal_fees::announced::Reason;
use debal_fees::state::Policy;
use debal_fees_manager::ChannelRun;
use debal_liquidity::status::{ChannelStatus, LimitStatus};
use debal_rebalance::engine::node::LocalChannel;
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// A channel's fees. Either policy is missing until the graph has it.
struct ChannelFees {
    ours: Option<Policy>,
    theirs: Option<Policy>,
    /// The section of the fee rules that applies.
    rule: Option<String>,
    /// The fee learner's reasoning, if that section enables it.
    learner_note: Option<String>,
    is_closing: bool,
}

#[derive(Default)]
pub(super) struct FeeRates {
    channels: Mutex<BTreeMap<u64, ChannelFees>>,
    /// The learner's open question.
    start_question: Mutex<Option<String>>,
}

impl FeeRates {
    /// Replaces the cached fees. `runs` are the results of the fee rules, if there are any.
    pub(super) fn update(&self, state: &NodeState, runs: &[ChannelRun]) {
        let runs: BTreeMap<u64, &ChannelRun> = runs.iter().map(|run| (run.chan_id, run)).collect();
        let fees = state.channels.iter().map(|channel| {
            let run = runs.get(&channel.chan_id);
            let learning = run.filter(|run| run.safety.learning_enabled);
            let fees = ChannelFees {
                ours: (!channel.switches.absent_from_graph).then_some(channel.local_policy),
                theirs: channel.remote_policy,
                rule: run.and_then(|run| run.section.clone()),
                is_closing: channel.switches.is_closing,
                learner_note: learning.map(|run| run.notes.join("; ")),
            };
            (channel.switches.confirmed_id.unwrap_or(channel.chan_id), fees)
        });
        *lock(&self.channels) = fees.collect();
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

    /// Takes the channels out of use that the last pass found to be closing. A reading of the
    /// balances does not show that, because it leaves out the graph.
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
