//! Converts a [`NodeState`] into the inputs of the demand model.

use crate::learn::DAY_S;
use crate::learn::span;
use crate::learn::traffic::{ChannelState, DemandModel, NodeDemand, RecordedHistory, Transfer};
use crate::state::{Channel, Node, NodeState};

const BLOCK_S: i64 = 600;

/// The model's state of a channel that opened in `block`. The node's forwards are known from
/// `known_from_s` on, so the channel counts as no older than that.
pub fn channel_state(
    node: &Node,
    channel: &Channel,
    block: i64,
    known_from_s: i64,
) -> ChannelState {
    // An alias has a made-up height, far above the chain's, so its channel counts as one block old.
    let age_s = (node.block_height.saturating_sub(block).max(0) + 1).saturating_mul(BLOCK_S);

    let mut state = ChannelState::new(
        channel.chan_id,
        channel.funds.capacity.max(0).unsigned_abs(),
        channel.funds.local_balance.max(0).unsigned_abs(),
    );
    state.alias = channel.switches.confirmed_id;
    state.reserve_sat = channel.local_constraints.chan_reserve_sat.max(0).unsigned_abs();
    state.opened_s = Some(node.now.saturating_sub(age_s).max(known_from_s));
    state
}

/// A history that holds only the node's failed forwards. `from_s` is the time from which failures
/// have been recorded.
pub fn failures(node: &Node, from_s: i64) -> RecordedHistory {
    let mut history = RecordedHistory { failures_from_s: from_s, ..RecordedHistory::default() };
    for failure in &node.failed_forwards {
        let amount_msat = failure.amt_msat.max(0).unsigned_abs();
        let records = history.channels.entry(failure.chan_id_out).or_default();
        records.failed.push(Transfer { at_s: failure.timestamp, amount_msat });
    }
    for records in history.channels.values_mut() {
        records.failed.sort_by_key(|failure| failure.at_s);
    }
    history
}

/// Adds a settled forward to the records of its two channels.
pub fn record_forward(history: &mut RecordedHistory, forward: &crate::state::Forward) {
    let msat = |sat: i64| sat.max(0).unsigned_abs().saturating_mul(1_000);
    let at_s = forward.timestamp;
    let difference_msat = msat(forward.amt_in_sat.saturating_sub(forward.amt_out_sat));
    let fee_msat = forward.fee_msat.map_or(difference_msat, |fee| fee.max(0).unsigned_abs());

    let sale = span::Forward { at_s, amount_msat: msat(forward.amt_out_sat), fee_msat };
    history.channels.entry(forward.chan_id_out).or_default().outgoing.push(sale);

    let arrival = Transfer { at_s, amount_msat: msat(forward.amt_in_sat) };
    history.channels.entry(forward.chan_id_in).or_default().incoming.push(arrival);
}

/// The demand of a node that has no history but the last `days` of forwards in its state.
pub fn estimate(state: &NodeState, days: u32) -> NodeDemand {
    let node = &state.node;
    let from_s = node.now.saturating_sub(i64::from(days) * DAY_S);
    let mut history = failures(node, from_s);
    let mut forwards: Vec<_> = node.forwards.iter().collect();
    forwards.sort_by_key(|forward| forward.timestamp);
    forwards.into_iter().for_each(|forward| record_forward(&mut history, forward));

    let channel_state = |channel| channel_state(node, channel, channel.opening_block(), from_s);
    let channels: Vec<ChannelState> = state.channels.iter().map(channel_state).collect();
    let Ok(demand) = DemandModel::new(days).estimate(&channels, &history, node.now);
    demand
}
