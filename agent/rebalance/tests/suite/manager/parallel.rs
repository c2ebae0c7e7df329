//! Two channels with the peer `ada`: an empty one and a full one.

use super::{NOW, World, manager, pass, terms};
use debal_liquidity::Proposal;
use debal_liquidity::status::todo::Findings;
use debal_liquidity::{ChannelSettings, Policy};
use debal_rebalance::engine::Payer as _;
use debal_rebalance::engine::simulated::{Network, PeerFault, read};
use debal_rebalance::manager::Mode;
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

async fn proposals(world: &World, configure: impl FnOnce(&mut Policy)) -> Vec<Proposal> {
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(world, terms(Mode::Observe), directory.path());
    let mut policy = Policy::clone(&manager.approvals.policy());
    configure(&mut policy);
    manager.approvals.set_policy(policy);
    pass(&mut manager, world, NOW).await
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
        let targets: BTreeSet<u64> = found.iter().map(|refill| refill.need.channel).collect();
        let sources: BTreeSet<u64> = found.iter().map(|refill| refill.quote.source_id()).collect();
        assert_eq!(targets.len(), 1, "{found:?}");
        assert_eq!(sources, [world.channel_with("bea").await.id].into());
    }
}

#[tokio::test(start_paused = true)]
async fn a_target_on_the_channel_is_restored_from_the_other_one() {
    let world = world(2_950_000, 0);
    let channels = world.channels().await.unwrap();
    let settings = ChannelSettings { target_ppm: Some(200_000), ..ChannelSettings::default() };
    let found = proposals(&world, |policy| {
        policy.settings.insert_channel(channels[0].id, settings);
    });
    let first = found.await.remove(0);
    assert_eq!([first.need.channel, first.quote.source_id()], [channels[0].id, channels[1].id]);
}

#[tokio::test(start_paused = true)]
async fn core_lightning_pools_only_equal_fees_and_unequal_ones_are_a_finding() {
    for (is_core_lightning, surcharge_ppm, is_pooled) in
        [(true, 0, true), (true, 1, false), (false, 1, true)]
    {
        let world = World { is_core_lightning, surcharge_ppm, ..world(2_950_000, 0) };
        let directory = tempfile::tempdir().unwrap();
        let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
        manager.approvals.update_policy(|policy| policy.enforce_target = true);
        assert_eq!(pass(&mut manager, &world, NOW).await.is_empty(), is_pooled);

        let mut status = manager.approvals.status(NOW);
        status.build_todo(&Findings {
            unequal_fees: manager.approvals.unequal_fees(),
            ..Findings::default()
        });
        let items = status
            .todo
            .iter()
            .filter(|item| item.title == "Set equal fees on the channels with ada");
        assert_eq!(items.count(), usize::from(!is_pooled));
    }
}

#[tokio::test(start_paused = true)]
async fn a_payment_may_arrive_on_a_pooled_channel_that_may_be_a_target() {
    for never_target in [false, true] {
        // The peer forwards each of several parts over either channel.
        let world = world(1_500_000, 0);
        world.network.set_fault("ada", Some(PeerFault::RefusesAbove(250_000)));
        let before = world.channels().await.unwrap();

        let directory = tempfile::tempdir().unwrap();
        let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
        let settings =
            ChannelSettings { never_target: Some(never_target), ..ChannelSettings::default() };
        manager.approvals.update_policy(|policy| {
            policy.enforce_target = true;
            policy.settings.insert_channel(before[1].id, settings);
        });

        let proposal = pass(&mut manager, &world, NOW).await.remove(0);
        let done = manager.pay_circular(&proposal, NOW).await.unwrap();
        let after = world.channels().await.unwrap();
        assert_eq!(after[1].local_sat == before[1].local_sat, never_target, "{done:?}");

        if !never_target {
            assert!((2_950_000..=3_000_000).contains(&(after[0].local_sat + after[1].local_sat)));
            assert_eq!(pass(&mut manager, &world, NOW + 60).await, []);
        }
    }
}
