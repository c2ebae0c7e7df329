//! The fee decision of a pass, as the valuation sees it.

use super::{ForwardHistory, Mode, NOW, StateSource, World, keeper, terms, why};
use async_trait::async_trait;
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::learned::RefillCosts;
use debal_fees::state::{FeeTrial, Policy};
use debal_fees::{NodeState, Options, Rules};
use debal_rebalance::keeper::pass::Fees;
use std::sync::Arc;

/// A learner that once tried 40 ppm on every channel, and may now choose another rate.
struct Learner<'a> {
    history: ForwardHistory<'a>,
    new_ppm: Option<i64>,
}

#[async_trait(?Send)]
impl StateSource for Learner<'_> {
    async fn state(&mut self, now_s: u64) -> Result<(Arc<Rules>, NodeState), String> {
        let (_, mut state) = self.history.state(now_s).await?;
        for channel in &mut state.channels {
            channel.fee_trials = vec![FeeTrial {
                fee_ppm: 40,
                inbound_fee_ppm: 0,
                hours: 500.0,
                forwards: 500,
                revenue_msat: 9_000,
            }];
        }
        let text = "[default]\nstrategy = revenue_max\nlearning_enabled = true\n";
        let rules = Rules::compile(text, "rules", &mut |_| Err(String::new()), Options::default());
        Ok((Arc::new(rules.unwrap()), state))
    }

    fn demand(&mut self) -> Option<Arc<NodeDemand>> {
        self.history.demand()
    }

    fn decide_fees(&mut self, _: &Rules, state: &NodeState, _: &RefillCosts) -> Fees {
        let policies = state.channels.iter().filter_map(|channel| {
            Some((channel.chan_id, Policy { fee_ppm: self.new_ppm?, ..channel.local_policy }))
        });
        Fees { policies: policies.collect(), ..Fees::default() }
    }
}

#[tokio::test(start_paused = true)]
async fn a_channel_is_valued_at_the_learned_rate_that_will_be_in_force() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    let (mut keeper, _) = keeper(&world, terms(Mode::Observe), directory.path());
    for (new_ppm, expected_ppm) in [(None, 1_500), (Some(900), 900)] {
        let history = ForwardHistory { world: &world };
        keeper.plan(&mut Learner { history, new_ppm }, NOW).await.unwrap();
        assert_eq!(why(&keeper, &world, "cyd").await["value_ppm"], expected_ppm);
    }
}
