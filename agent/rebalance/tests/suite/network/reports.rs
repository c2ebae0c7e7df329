//! Other members' reports save HTLCs, but cannot steer a payment to an expensive route.

use super::{channel_id, to_half, with_state_directory};
use crate::rebalance_at;
use debal_rebalance::Options;
use debal_rebalance::engine::simulated::{Network, read};
use debal_rebalance::search::estimator::{Beliefs, ChannelDirection, Reporter};
use debal_rebalance::search::report::Report;
use debal_rebalance::search::run::Terms;
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};
use debal_rebalance::{engine::journal, engine::moves};
use debal_types::NodeKey;
use tempfile::TempDir;

const NOW_S: u64 = 1_800_000_000;
const LIAR: NodeKey = NodeKey([3; 33]);

/// From hub to peer, the direct channel costs 10 ppm, and the detour by mallory `detour_ppm`.
struct Fork {
    network: Network,
    state: TempDir,
}

impl Fork {
    /// A member reports that the direct channel carries at most `reported_sat`, and that the detour
    /// is full.
    fn new(direct_sat: u64, reported_sat: u64, detour_ppm: u64) -> Self {
        let text = format!(
            "network fork\n\
             me hub 5000000 4900000 0 0 0 0 0 0\n\
             hub peer 5000000 {direct_sat} 0 10 0 0 0 0\n\
             peer me 5000000 4900000 0 0 0 0 0 0\n\
             hub mallory 5000000 4900000 0 0 0 0 0 0\n\
             mallory peer 5000000 4900000 0 {detour_ppm} 0 0 0 0\n"
        );
        let network = Network::new(&read(&text).swap_remove(0).1);
        let fork = Self { network, state: tempfile::tempdir().unwrap() };
        let mut beliefs = Beliefs::default();
        let member = Reporter::of(&LIAR);
        beliefs.record_reported_bounds(fork.direction(0, 1), (0, reported_sat), member, NOW_S);
        beliefs.record_reported_bounds(fork.direction(0, 3), (4_000_000, u64::MAX), member, NOW_S);
        beliefs.record_reported_bounds(fork.direction(3, 4), (4_000_000, u64::MAX), member, NOW_S);
        std::fs::create_dir_all(fork.place()).unwrap();
        journal::share(&fork.place(), &mut beliefs, NOW_S).unwrap();
        fork
    }

    /// The direction of the channel on `line` that continues the channel on line `after`.
    fn direction(&self, after: u64, line: u64) -> ChannelDirection {
        let graph = self.network.routing_graph();
        let mut before = graph.arcs().iter().filter(|arc| arc.id == channel_id(after));
        let number = before.find_map(|arc| graph.leaving(channel_id(line), arc.to)).unwrap();
        graph.direction(number, graph.arc(number).unwrap())
    }

    fn place(&self) -> std::path::PathBuf {
        let graph = self.network.routing_graph();
        moves::node_directory(self.state.path(), &graph.key(graph.me()))
    }

    async fn rebalance(&self, max_ppm: u64, dry_run: bool) -> Report {
        let ask = NamedRequest { aim: RequestedAmount::Amount(1_000_000), ..to_half(max_ppm) };
        let terms = Terms { dry_run, ..with_state_directory(self.state.path()) };
        rebalance_at(&self.network, &ask, &terms, &Options::default(), NOW_S, &mut |_, _, _| {})
            .await
            .unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_false_report_changes_neither_the_quote_nor_the_fee_and_is_dropped() {
    for reported_sat in [0, 120_000] {
        for max_ppm in [100, 1_000] {
            let fork = Fork::new(4_900_000, reported_sat, 900);
            for dry_run in [true, false] {
                let done = fork.rebalance(max_ppm, dry_run).await;
                assert_eq!(done.moved_sat, 1_000_000, "{done:?}");
                assert!(done.ppm <= 10, "{done:?}");
            }
            let beliefs = journal::learned(&fork.place()).0;
            assert!(beliefs.bound(fork.direction(0, 1), NOW_S).high_sat > 3_000_000);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_true_report_is_checked_by_one_htlc_and_only_if_the_detour_costs_clearly_more() {
    for (detour_ppm, failures) in [(900, 1), (15, 0)] {
        let fork = Fork::new(60_000, 10_000, detour_ppm);
        let done = fork.rebalance(1_000, false).await;
        let failed = done.payments.iter().filter(|payment| payment.outcome != "paid");
        assert_eq!((done.moved_sat, failed.count()), (1_000_000, failures), "{done:?}");
    }
}
