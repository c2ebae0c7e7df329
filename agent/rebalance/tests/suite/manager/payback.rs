//! The payback limit in whole passes, and the words for a rebalance that loses money.

use super::{DAY_S, Events, LiquidityManager, Mode, NOW, Terms, World};
use super::{change_policy, manager, pass, set, terms, why};
use debal_liquidity::payback::{PaybackLimits, Scope};
use serde_json::json;
use std::path::Path;
use std::time::Duration;

pub(super) const LIMIT_MSAT: u64 = 20_000;

pub(super) fn limit(manager: &LiquidityManager<'_>, scope: Scope) {
    change_policy(manager, |policy| {
        policy.payback = PaybackLimits::new(scope, LIMIT_MSAT, 3 * LIMIT_MSAT);
    });
}

fn limited<'a>(world: &'a World, scope: Scope, directory: &Path) -> (LiquidityManager<'a>, Events) {
    let (manager, events) = manager(world, terms(Mode::Act), directory);
    limit(&manager, scope);
    (manager, events)
}

/// Runs a pass and its best payment, and returns the fee.
async fn rebalance(manager: &mut LiquidityManager<'_>, world: &World, now_s: u64) -> u64 {
    match world.plan(manager, now_s).await.first() {
        Some(best) => manager.pay_circular(best, now_s).await.unwrap().fee_msat,
        None => 0,
    }
}

fn texts(events: &Events, kind: &str) -> Vec<String> {
    let events = events.borrow();
    events.iter().filter(|event| event.kind == kind).map(|event| event.text.clone()).collect()
}

/// The world's forwards pay no fee, although its channels announce 1,500 ppm.
#[tokio::test(start_paused = true)]
async fn rebalancing_that_earns_nothing_stops_at_the_limit_and_is_reported_once() {
    let world = World::new(&[("cyd", 300_000)]);
    let directory = tempfile::tempdir().unwrap();
    let mut spent_msat = 0;
    let mut notices = Vec::new();
    for day in 0..10 {
        let (mut manager, events) = limited(&world, Scope::All, directory.path());
        spent_msat += rebalance(&mut manager, &world, NOW + day * DAY_S).await;
        notices.extend(texts(&events, "payback_limit"));
    }
    assert!((1..=LIMIT_MSAT).contains(&spent_msat), "{spent_msat}");
    assert_eq!(notices.len(), 1, "{notices:?}");
    assert!(notices[0].starts_with("Rebalancing to cyd is on hold: this peer's payback limit"));

    let (mut manager, _) = limited(&world, Scope::All, directory.path());
    assert_eq!(rebalance(&mut manager, &world, NOW + 10 * DAY_S).await, 0);
    let why = why(&manager, &world, "cyd").await;
    assert_eq!(why["blocked_by"], "payback_peer");
    assert_eq!(why["payback"]["unrecovered_msat"], spent_msat);
    assert!(why["next"].as_str().unwrap().contains("sold at a loss"), "{why}");
    assert!(rebalance(&mut manager, &world, NOW + 55 * DAY_S).await > 0, "a new trial");
}

#[tokio::test(start_paused = true)]
async fn a_target_passes_the_limit_only_if_that_is_off_and_then_its_loss_is_reported() {
    for (scope, kind) in [(Scope::Off, "rebalancing_loss"), (Scope::All, "payback_limit")] {
        let world = World::new(&[]);
        let directory = tempfile::tempdir().unwrap();
        let (mut manager, events) = limited(&world, scope, directory.path());
        set(&manager, world.channel_with("cyd").await.id, |channel| {
            channel.target_ppm = Some(500_000)
        });
        let mut spent_msat = 0;
        for hour in 0..8 {
            spent_msat += rebalance(&mut manager, &world, NOW + hour * 3_600).await;
        }
        assert_eq!(spent_msat > LIMIT_MSAT, scope == Scope::Off, "{spent_msat}");
        let notices = texts(&events, kind);
        assert!(notices[0].starts_with("Rebalancing to cyd "), "{notices:?}");
        let paid = texts(&events, "refill");
        assert!(paid[0].ends_with(", because of the target that you set"), "{paid:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_costs_the_limit_only_what_was_paid() {
    let mut world = World { blocks_settlement: true, ..World::new(&[("cyd", 100_000)]) };
    let directory = tempfile::tempdir().unwrap();
    {
        let (mut manager, _) = limited(&world, Scope::All, directory.path());
        let payment = rebalance(&mut manager, &world, NOW);
        assert!(tokio::time::timeout(Duration::from_secs(3), payment).await.is_err());
    }
    world.blocks_settlement = false;
    let (mut manager, _) = limited(&world, Scope::All, directory.path());
    let status = json!(manager.approvals.status(NOW + 60));
    assert_eq!(status["payback"]["reserved_msat"], LIMIT_MSAT);
    manager.end_open().await.unwrap();
    pass(&mut manager, &world, NOW + 60).await;
    let account = &why(&manager, &world, "cyd").await["payback"];
    assert_eq!((&account["unrecovered_msat"], &account["reserved_msat"]), (&json!(0), &json!(0)));
}

#[tokio::test(start_paused = true)]
async fn a_proposal_that_loses_says_how_much_and_why() {
    let world = World { fee_ppm: 10, ..World::new(&[]) };
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Suggest), directory.path());
    change_policy(&manager, |policy| policy.enforce_target = true);
    pass(&mut manager, &world, NOW).await;
    let approvals = serde_json::json!(manager.approvals.proposals());
    let mut proposals = approvals["approvals"].as_array().unwrap().iter();
    let proposal = proposals.find(|proposal| proposal["loss_msat"].as_u64() > Some(999)).unwrap();
    let loss_sat = proposal["loss_msat"].as_u64().unwrap() / 1_000;
    let loss = format!("(expected loss {loss_sat} sat, because of rebalancing.enforce_target)");
    assert!(proposal["price"].as_str().unwrap().ends_with(&loss), "{proposal}");
    assert_eq!(proposal["loss_setting"], "enforce_target");
}

#[tokio::test(start_paused = true)]
async fn advice_to_raise_a_limit_says_when_that_would_lose_money() {
    let world = World { fee_ppm: 10, ..World::new(&[]) };
    let directory = tempfile::tempdir().unwrap();
    let usual = terms(Mode::Act);
    for (terms, advice) in [
        (Terms { fee_max_ppm: 1, ..usual }, "that loses money: the channel charges only 10 ppm"),
        (Terms { hour_msat: 0, ..usual }, "but the rebalance loses money: it costs"),
    ] {
        let (mut manager, _) = manager(&world, terms, directory.path());
        set(&manager, world.channel_with("cyd").await.id, |channel| {
            channel.target_ppm = Some(500_000)
        });
        pass(&mut manager, &world, NOW).await;
        let why = why(&manager, &world, "cyd").await;
        assert!(why["next"].as_str().unwrap().contains(advice), "{why}");
    }
}
