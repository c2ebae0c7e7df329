//! The budget and the approval queue after a crash or a pause during a payment.

use super::{DAY_S, Mode, NOW, Terms, World, manager, pass, reverse_cooldown_s, spent, terms};
use debal_liquidity::{Limit, Spent};
use debal_rebalance::engine::simulated::PeerFault;
use debal_rebalance::manager::ApprovalQueue;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn a_crash_while_paying_leaves_the_budget_spent_and_the_payment_ended() {
    let mut world = World { blocks_settlement: true, ..World::new(&[("cyd", 100_000)]) };
    let directory = tempfile::tempdir().unwrap();
    let before = world.local_balances().await;
    let cost = {
        let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
        let best = pass(&mut manager, &world, NOW).await.swap_remove(0);
        let timeout = Duration::from_secs(3);
        assert!(tokio::time::timeout(timeout, manager.pay_circular(&best, NOW)).await.is_err());
        best.quote.max_cost_msat
    };
    assert_ne!(world.local_balances().await, before, "an HTLC is held");
    world.blocks_settlement = false;
    let (mut manager, events) = manager(&world, terms(Mode::Act), directory.path());
    assert_eq!(spent(&manager, NOW + 1), Spent::new(cost, cost));
    manager.end_open().await.unwrap();
    assert_eq!(events.borrow()[0].kind, "refill_ended");
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(world.local_balances().await, before);
}

#[tokio::test(start_paused = true)]
async fn no_budget_is_exceeded_at_whatever_moment_the_manager_is_killed() {
    let usual = terms(Mode::Act);
    let tight = [
        Terms { hour_msat: 60_000, ..usual },
        Terms { day_msat: 60_000, ..usual },
        Terms { peer_msat: 60_000, ..usual },
    ];
    let mut unrecorded_payments = 0;
    // A hop takes 150 ms, so under each budget the manager is killed in every step of a payment.
    for (after_ms, terms) in (10..1_200).step_by(50).zip(tight.into_iter().cycle()) {
        let world = World::new(&[("cyd", 300_000)]);
        let directory = tempfile::tempdir().unwrap();
        let total_local_sat = async || world.local_balances().await.values().sum::<u64>();
        let before_sat = total_local_sat().await;
        for start in 0..3 {
            let (mut manager, _) = manager(&world, terms, directory.path());
            manager.end_open().await.unwrap();
            tokio::time::sleep(Duration::from_secs(5)).await;
            let now_s = NOW + start * 60;
            let found = pass(&mut manager, &world, now_s).await;
            let Some(best) = found.first() else { continue };
            let lifetime = Duration::from_millis(if start == 0 { after_ms } else { 60_000 });
            let before = world.channel_with("cyd").await.local_sat;
            let killed =
                tokio::time::timeout(lifetime, manager.pay_circular(best, now_s)).await.is_err();
            unrecorded_payments +=
                usize::from(killed && world.channel_with("cyd").await.local_sat > before);
        }
        let spent_sat = before_sat - total_local_sat().await;
        assert!(spent_sat <= 60, "{spent_sat} sat after a kill at {after_ms} ms");
    }
    assert!(
        unrecorded_payments >= 3,
        "{unrecorded_payments} kills fell between a payment and its booking"
    );
}

#[tokio::test(start_paused = true)]
async fn a_refill_that_a_crash_cut_off_counts_as_made_at_the_next_start() {
    let world = World { blocks_settlement: true, ..World::new(&[("cyd", 100_000)]) };
    let directory = tempfile::tempdir().unwrap();
    let (mut first, _) = manager(&world, terms(Mode::Suggest), directory.path());
    pass(&mut first, &world, NOW).await;
    let refill = first.approvals.resolve("r1", true, NOW).unwrap();
    assert!(
        tokio::time::timeout(Duration::from_secs(3), first.pay_circular(&refill, NOW))
            .await
            .is_err()
    );
    let (mut second, _) = manager(&world, terms(Mode::Suggest), directory.path());
    pass(&mut second, &world, NOW + 600).await;
    assert_eq!(
        second.approvals.book(|book| book.read().approved().count()),
        0,
        "one approval pays once"
    );
    assert_eq!(spent(&second, NOW + 4_000), Spent::new(50_001, 50_001), "the journal's fee");
    assert_eq!(reverse_cooldown_s(&second, &refill, NOW + 600), DAY_S);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_fails_before_its_first_payment_releases_the_budget() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    let best = pass(&mut manager, &world, NOW).await.swap_remove(0);
    std::fs::write(directory.path().join("rebalance"), "in the way of the journal").unwrap();
    assert!(manager.pay_circular(&best, NOW).await.is_err());
    assert_eq!(world.network.attempts(), 0);
    assert_eq!(spent(&manager, NOW), Spent::new(0, 0));
}

#[tokio::test(start_paused = true)]
async fn the_queue_names_the_budget_that_holds_a_rebalance_up() {
    let world = World::new(&[("cyd", 100_000)]);
    for (day_msat, expected) in [(5_000_000, None), (1, Some(Limit::RoutingDay))] {
        let directory = tempfile::tempdir().unwrap();
        let terms = Terms { day_msat, ..terms(Mode::Act) };
        let (mut manager, _) = manager(&world, terms, directory.path());
        pass(&mut manager, &world, NOW).await;
        assert_eq!(manager.approvals.exhausted_budget().map(|budget| budget.limit), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_rebalance_is_not_charged_for_the_one_before_it() {
    let mut world = World::new(&[("cyd", 300_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut first, _) = manager(&world, terms(Mode::Act), directory.path());
    let mut proposal = pass(&mut first, &world, NOW).await.swap_remove(0);
    proposal.quote.amount_sat /= 4;
    proposal.quote.max_cost_msat /= 4;
    let paid_msat = first.pay_circular(&proposal, NOW).await.unwrap().fee_msat;
    drop(first);

    world.blocks_settlement = true;
    let (mut second, _) = manager(&world, terms(Mode::Act), directory.path());
    pass(&mut second, &world, NOW).await;
    let paying = second.pay_circular(&proposal, NOW);
    tokio::time::timeout(Duration::from_secs(3), paying).await.unwrap_err();
    second.end_open().await.unwrap();
    pass(&mut second, &world, NOW + 60).await;

    assert!(paid_msat > 0);
    assert_eq!(spent(&second, NOW + 60), Spent::new(paid_msat, paid_msat));
}

#[tokio::test(start_paused = true)]
async fn a_rebalance_starts_no_payment_after_a_pause_or_a_lower_mode() {
    let halts: [fn(&ApprovalQueue); 2] =
        [|queue| queue.pause(true), |queue| queue.update_policy(|it| it.mode = Mode::Suggest)];
    for halt in halts {
        let world = World::new(&[("cyd", 100_000)]);
        let directory = tempfile::tempdir().unwrap();
        let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
        let best = pass(&mut manager, &world, NOW).await.swap_remove(0);
        world.network.set_fault("cyd", Some(PeerFault::RefusesAbove(0)));

        let queue = Arc::clone(&manager.approvals);
        let operator = async {
            while world.network.attempts() == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            halt(&queue);
        };
        let (done, ()) = tokio::join!(manager.pay_circular(&best, NOW), operator);
        assert_eq!((done.unwrap().moved_msat, world.network.attempts()), (0, 1));
    }
}
