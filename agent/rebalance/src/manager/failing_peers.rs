//! Keeps circular payments away from peers that keep failing them.
//!
//! A *run* is one rebalance with all its attempts. It leaves through the peer of the source
//! channel, and returns through the peer of the target channel. Its failures at those two peers are
//! stored as backoffs in the spending book, and restrict later route searches.

use crate::engine::Outcome;
use crate::manager::limits::PaymentChannels;
use crate::search::report::RunResult;
use debal_liquidity::ChannelState;
use debal_liquidity::backoff::{Backoffs, FailedHtlcs};
use debal_types::NodeKey;

/// The hops into `peer`, a target's peer, on which it has refused HTLCs during its current backoff
/// period. Each is given as `[from, to]`.
pub(crate) fn refused_hops(backoffs: &Backoffs, peer: NodeKey, now_s: u64) -> Vec<[NodeKey; 2]> {
    let backoff = backoffs.target_period(&peer.to_string(), now_s);
    let nodes = backoff.into_iter().flat_map(|backoff| &backoff.failed.previous_nodes);
    nodes.filter_map(|node| Some([node.parse::<NodeKey>().ok()?, peer])).collect()
}

/// Records how the two peers of a run have treated its HTLCs.
pub(crate) fn record_run(
    backoffs: &mut Backoffs,
    channels: &PaymentChannels,
    result: &RunResult,
    now_s: u64,
) {
    let source = channels.source.peer.to_string();
    let target = channels.target.peer.to_string();
    let has_forwarded = |channel: &ChannelState| {
        result.peer_failures.get(&channel.id).is_some_and(|failures| failures.has_forwarded)
    };

    if has_forwarded(&channels.source) {
        backoffs.clear_source(&source, &target);
    }
    if has_forwarded(&channels.target) {
        backoffs.clear_target(&target);
    }

    if let Some(failed) = failed_htlcs(&channels.source, result) {
        backoffs.record_source(&source, &target, failed, now_s);
    }
    if let Some(failed) = failed_htlcs(&channels.target, result) {
        backoffs.record_target(&target, failed, now_s);
    }
}

/// The failures at a channel's peer since it last forwarded; `None` without any.
fn failed_htlcs(channel: &ChannelState, result: &RunResult) -> Option<FailedHtlcs> {
    let failures = result.peer_failures.get(&channel.id).filter(|failures| failures.htlcs > 0)?;

    // Only a target channel has a shortfall, whose text says why it was not filled. On Core
    // Lightning, only the run's report has the peers' aliases.
    let cause = result.shortfalls.get(&channel.id).map(|shortfall| shortfall.reason.text.clone());
    let peer = channel.peer.to_string();
    let row = result.report.channels.iter().find(|row| row.peer == peer);
    let alias = row.map_or(&channel.alias, |row| &row.name);

    Some(FailedHtlcs {
        count: failures.htlcs,
        is_stuck: result.attempts.iter().any(|attempt| attempt.payment.outcome == Outcome::Stuck),
        previous_nodes: failures.previous_nodes.iter().map(NodeKey::to_string).collect(),
        cause: cause.unwrap_or_else(|| format!("{alias} has forwarded none of the last HTLCs")),
    })
}
