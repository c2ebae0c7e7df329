//! Dry runs that share one index of the graph.

use super::{first, half, run};
use debal_rebalance::node::Node;
use debal_rebalance::run::Terms;
use debal_rebalance::{Options, Quoter};

const NOW_S: u64 = 1_800_000_000;

async fn planned_sat(quoter: &mut Quoter, node: &dyn Node) -> u64 {
    quoter.dry_run(node, &half(300), &Options::default()).await.unwrap().moved_sat
}

#[tokio::test(start_paused = true)]
async fn an_updated_quoter_plans_like_a_new_one() {
    let network = first();
    let graph = network.graph().await.unwrap();
    let reading =
        async || (network.info().await.unwrap(), network.channels().await.unwrap(), &graph);
    let mut quoter = Quoter::new(reading().await, None, NOW_S);
    let before_sat = planned_sat(&mut quoter, &network).await;

    run(&network, &half(300), &Terms::default()).await;

    let mut updated = quoter.updated(reading().await, None, NOW_S);
    let mut new = Quoter::new(reading().await, None, NOW_S);
    let after_sat = planned_sat(&mut updated, &network).await;
    assert_eq!(after_sat, planned_sat(&mut new, &network).await);
    assert!(after_sat < before_sat, "{after_sat} sat after a run, {before_sat} sat before");
}
