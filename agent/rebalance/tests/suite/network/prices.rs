//! A run uses up cheap routes before it pays for expensive ones.

use super::{optimum, run, to_half};
use debal_rebalance::engine::simulated::{Network, read};
use debal_rebalance::search::run::Terms;

/// Network 7 without inbound fees, as on Core Lightning. The first large attempts fail on short,
/// cheap routes. That leaves a longer route of 25 ppm, and short ones of 850 ppm and more.
#[tokio::test(start_paused = true)]
async fn failures_on_cheap_routes_do_not_divert_the_amount_to_expensive_ones() {
    let networks = read(include_str!("../../networks.txt"));
    let (_, mut lines) = networks.into_iter().find(|(name, _)| name == "7").unwrap();
    for policy in lines.iter_mut().flat_map(|line| &mut line.policies) {
        policy.inbound_ppm = 0;
    }
    let network = Network::new(&lines);
    let best = optimum(&network, 1_000).await;
    let report = run(&network, &to_half(1_000), &Terms::default()).await;

    let first_paid = report.payments.iter().find(|payment| payment.outcome == "paid");
    assert_eq!(first_paid.map(|payment| payment.ppm), Some(25), "{report:?}");
    assert!(report.ppm as f64 <= 1.1 * best.ppm, "{best:?}: {report:?}");
    assert!(report.moved_sat as f64 >= 0.93 * best.sat, "{best:?}: {report:?}");
}
