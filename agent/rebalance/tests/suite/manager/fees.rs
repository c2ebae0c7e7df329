//! The fee decision of a pass, as the valuation sees it.

use super::{Mode, NOW, World, manager, terms, why};
use debal_fees::state::{FeeTrial, Policy};
use debal_fees::{NodeState, Options, Rules};
use debal_rebalance::manager::pass::{Fees, OwnRecords, Pass};

/// Makes every channel one on which a learner once tried 40 ppm.
fn add_trials(state: &mut NodeState) {
    for channel in &mut state.channels {
        channel.fee_trials = vec![FeeTrial {
            fee_ppm: 40,
            inbound_fee_ppm: 0,
            hours: 500.0,
            forwards: 500,
            revenue_msat: 9_000,
        }];
    }
}

#[tokio::test(start_paused = true)]
async fn a_channel_is_valued_at_the_learned_rate_that_will_be_in_force() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    let text = "[default]\nstrategy = revenue_max\nlearning_enabled = true\n";
    let rules = Rules::compile(text, "rules", &mut |_| Err(String::new()), Options::default());
    let rules = rules.unwrap();

    for (new_ppm, expected_ppm) in [(None, 1_500), (Some(900), 900)] {
        let mut node = manager.read(NOW).await.unwrap();
        let (_, mut state) = world.fee_state(NOW).await;
        let demand = world.demand(state.clone());
        add_trials(&mut state);
        let policies = state.channels.iter().filter_map(|channel| {
            Some((channel.chan_id, Policy { fee_ppm: new_ppm?, ..channel.local_policy }))
        });
        let fees = Fees { policies: policies.collect(), ..Fees::default() };

        let inputs = manager.inputs(&mut node, &rules, state, OwnRecords::default()).await;
        let mut inputs = inputs.unwrap();
        inputs.demand = Some(demand);
        let pass = Pass::open(&manager.approvals, inputs).unwrap();
        let decided = manager.decide(pass, fees).await.unwrap();
        manager.store(decided).unwrap();
        assert_eq!(why(&manager, &world, "cyd").await["value_ppm"], expected_ppm);
    }
}
