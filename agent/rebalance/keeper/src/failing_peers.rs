//! Applies the book's backoffs to route searches, and updates them from each run.

use crate::limits::PaymentChannels;
use debal_liquidity::backoff::{Backoffs, FailedHtlcs, PeerRole};
use debal_rebalance::engine::Outcome;
use debal_rebalance::search::graph::Key;
use debal_rebalance::search::names::{hex, parse_key};
use debal_rebalance::search::report::RunResult;

/// The hops over which a target's peer has refused HTLCs in its present period.
pub(crate) fn refused_hops(backoffs: &Backoffs, peer: Key, now_s: u64) -> Vec<[Key; 2]> {
    let backoff = backoffs.current(&hex(&peer), PeerRole::Target, now_s);
    let nodes = backoff.into_iter().flat_map(|backoff| &backoff.failed.previous_nodes);
    nodes.filter_map(|node| Some([parse_key(node)?, peer])).collect()
}

/// Records how the two peers of a run have treated its HTLCs.
pub(crate) fn record_run(
    backoffs: &mut Backoffs,
    channels: &PaymentChannels,
    result: &RunResult,
    now_s: u64,
) {
    for (role, channel) in
        [(PeerRole::Source, &channels.source), (PeerRole::Target, &channels.target)]
    {
        let Some(failures) = result.peer_failures.get(&channel.id) else { continue };
        let peer = hex(&channel.peer);
        if failures.has_forwarded {
            backoffs.clear(&peer, role);
        }
        if failures.htlcs == 0 {
            continue;
        }

        // Only a target has a shortfall. On Core Lightning, only the report has aliases.
        let cause =
            result.shortfalls.get(&channel.id).map(|shortfall| shortfall.reason.text.clone());
        let row = result.report.channels.iter().find(|row| row.peer == peer);
        let alias = row.map_or(&channel.alias, |row| &row.name);

        let failed = FailedHtlcs {
            count: failures.htlcs,
            is_stuck: result
                .attempts
                .iter()
                .any(|attempt| attempt.payment.outcome == Outcome::Hangs),
            previous_nodes: failures.previous_nodes.iter().map(hex).collect(),
            cause: cause.unwrap_or_else(|| format!("{alias} has forwarded none of the last HTLCs")),
        };
        backoffs.record(&peer, role, failed, now_s);
    }
}
