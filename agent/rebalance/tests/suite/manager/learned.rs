//! The learned policy within the manager's limits.

use super::*;
use debal_learn::needs::{INPUTS, NeedModel, OUTPUTS};
use debal_learn::net::Net;
use debal_rebalance::manager::Advisor;

/// A model whose outputs are both `output`, for any input.
fn constant(output: f32) -> NeedModel {
    let mut values = vec![0.0; INPUTS * OUTPUTS];
    values.extend([output; OUTPUTS]);
    NeedModel::new("constant", Net::new(&[INPUTS, OUTPUTS], values).unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_model_that_only_advises_changes_no_proposal() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    let by_rule = pass(&mut manager, &world, NOW).await;
    manager.approvals.set_advisor(Advisor::advising(constant(-9.0)));
    assert_eq!(pass(&mut manager, &world, NOW).await, by_rule);
    let advice = why(&manager, &world, "cyd").await["advice"].clone();
    assert!(advice["rule"]["amount_msat"].is_u64() && advice["learned"].is_null(), "{advice}");
    manager.approvals.set_advisor(Advisor::deciding(constant(-9.0)));
    assert_eq!(pass(&mut manager, &world, NOW).await, []);
    assert_eq!(why(&manager, &world, "cyd").await["reason"], "no_demand");
}

#[tokio::test(start_paused = true)]
async fn the_greediest_model_stays_within_targets_settings_and_budgets() {
    let world = World::new(&[("cyd", 200_000), ("eve", 200_000)]);
    let cyd = world.channel_with("cyd").await;
    let eve = world.channel_with("eve").await;
    let directory = tempfile::tempdir().unwrap();
    let terms = Terms { day_msat: 60_000, fee_max_ppm: 700, ..terms(Mode::Act) };
    let (mut manager, _) = manager(&world, terms, directory.path());
    manager.approvals.set_advisor(Advisor::deciding(constant(f32::MAX)));
    set(&manager, eve.id, |settings| settings.never_target = Some(true));
    let total_local_sat = async || world.local_balances().await.values().sum::<u64>();
    let before_sat = total_local_sat().await;
    for now_s in (NOW..).step_by(600).take(4) {
        let found = pass(&mut manager, &world, now_s).await;
        assert!(
            found
                .iter()
                .all(|proposal| proposal.need.channel == cyd.id && proposal.quote.max_ppm() <= 700),
            "{found:?}"
        );
        if let Some(best) = found.first() {
            manager.pay_circular(best, now_s).await.unwrap();
        }
        let asked = why(&manager, &world, "cyd").await["advice"]["learned"].clone();
        assert!(asked["amount_msat"].as_u64().unwrap() <= cyd.capacity_sat * 500, "{asked}");
        assert!(asked["value_ppm"].as_u64().unwrap() <= world.fee_ppm, "{asked}");
    }
    assert!((1..=60).contains(&(before_sat - total_local_sat().await)));
}
