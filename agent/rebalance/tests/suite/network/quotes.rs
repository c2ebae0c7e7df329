//! Dry runs that share one index of the graph.

use super::{first, half, run};
use debal_rebalance::engine::Payer;
use debal_rebalance::search::run::Terms;
use debal_rebalance::{Options, Quoter, Request};

const NOW_S: u64 = 1_800_000_000;

/// The amount that a dry run would move into a channel.
async fn planned_sat(quoter: &mut Quoter, node: &dyn Payer, target: u64) -> u64 {
    let channels = node.channels().await.unwrap();
    let target = channels.iter().find(|channel| channel.id == target).unwrap();
    let sources = channels.iter().map(|channel| channel.id).filter(|id| *id != target.id);
    let request = Request::new(sources.collect(), target.id, target.can_receive_sat, 5_000);

    quoter.plan_over(channels, &request, &Options::default()).await.unwrap().report.moved_sat
}

#[tokio::test(start_paused = true)]
async fn an_updated_quoter_plans_like_a_new_one() {
    let network = first();
    let graph = network.graph().await.unwrap();
    let reading =
        async || (network.info().await.unwrap(), network.channels().await.unwrap(), &graph);
    let channels = network.channels().await.unwrap();
    let target = channels.iter().min_by_key(|channel| channel.local_sat).unwrap().id;
    let mut quoter = Quoter::new(reading().await, None, NOW_S);
    let before_sat = planned_sat(&mut quoter, &network, target).await;

    run(&network, &half(300), &Terms::default()).await;

    let mut updated = quoter.updated(reading().await, None, NOW_S);
    let mut new = Quoter::new(reading().await, None, NOW_S);
    let after_sat = planned_sat(&mut updated, &network, target).await;
    assert_eq!(after_sat, planned_sat(&mut new, &network, target).await);
    assert!(after_sat < before_sat, "{after_sat} sat after a run, {before_sat} sat before");
}
