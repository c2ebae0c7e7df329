//! Two channels with the peer `ada`: an empty one and a full one.

use super::{NOW, World, keeper, pass, terms};
use debal_keeper::{Mode, Refill};
use debal_liquidity::{ChannelSettings, Policy};
use debal_rebalance::engine::Payer as _;
use debal_rebalance::model::{Network, read};
use std::collections::BTreeSet;

/// The second channel has this balance. The route between the two is the cheapest.
fn world(local_sat: u64, daily_sat: u64) -> World {
    let text = format!(
        "network 3\n\
         me ada 3000000 50000 0 0 0 0 10 0\n\
         me ada 3000000 {local_sat} 0 0 0 0 10 0\n\
         me bea 9000000 8900000 0 0 0 0 10 0\n\
         bea ada 90000000 80000000 0 100 0 0 100 0\n"
    );
    let network = Network::new(&read(&text).swap_remove(0).1);
    World { network, ..World::new(&[("ada", daily_sat)]) }
}

async fn proposals(world: &World, configure: impl FnOnce(&mut Policy)) -> Vec<Refill> {
    let directory = tempfile::tempdir().unwrap();
    let (mut keeper, _) = keeper(world, terms(Mode::Observe), directory.path());
    let mut policy = Policy::clone(&keeper.desk.policy());
    configure(&mut policy);
    keeper.desk.set_policy(policy);
    pass(&mut keeper, world, NOW).await
}

#[tokio::test(start_paused = true)]
async fn nothing_is_bought_while_the_other_channel_covers_the_demand_or_the_target() {
    assert!(proposals(&world(2_000_000, 50_000), |_| {}).await.is_empty());
    let enforced = proposals(&world(2_950_000, 0), |policy| policy.enforce_target = true).await;
    assert!(enforced.is_empty(), "{enforced:?}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_has_one_need_and_is_not_its_source() {
    for local_sat in [50_000, 2_000_000] {
        let world = world(local_sat, 0);
        let found = proposals(&world, |policy| policy.enforce_target = true).await;
        let targets: BTreeSet<u64> = found.iter().map(|refill| refill.to).collect();
        let sources: BTreeSet<u64> = found.iter().map(|refill| refill.from).collect();
        assert_eq!(targets.len(), 1, "{found:?}");
        assert_eq!(sources, [world.with("bea").await.id].into());
    }
}

#[tokio::test(start_paused = true)]
async fn a_target_on_the_channel_is_restored_from_the_other_one() {
    let world = world(2_950_000, 0);
    let channels = world.channels().await.unwrap();
    let mut settings = ChannelSettings::default();
    settings.target_ppm = Some(200_000);
    let found = proposals(&world, |policy| {
        policy.settings.insert_channel(channels[0].id, settings);
    });
    let first = found.await.remove(0);
    assert_eq!([first.to, first.from], [channels[0].id, channels[1].id]);
}
