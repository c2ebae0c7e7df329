//! Checks the options of `bench b12` against the input files, and refuses or warns about those that
//! would have no effect. An *arm* is one configuration of DEBAL, and a run *at rest* has no
//! customers.

use super::arm::Arm;
use super::customers::Senders;
use super::options::Options;
use super::setup::{Setup, Source};
use crate::train::group::announced_limits::LimitRule;
use crate::train::tables::cli_name;
use crate::train::{Error, failure};
use debal_liquidity::Goal;
use debal_protocol::cycles::demand::Forecaster;

/// Refuses the arms and settings that could have no effect with this setup.
pub(super) fn check(options: &Options, setup: &Setup) -> Result<(), Error> {
    let is_at_rest = setup.runs_at_rest(options);
    // Announced limits matter only to customers that use LDK's router.
    let sees_limits = setup.senders.use_ldk() && !is_at_rest;
    let needed = "--senders ldk, wallets, retrying or fresh, and a demand other than none";

    if setup.agents.announces_limits && !sees_limits {
        return Err(failure(format!("policy.announce_limits needs {needed}")));
    }
    let announcing =
        options.arms().into_iter().find(|arm| arm.limit_rule(setup) != LimitRule::Fixed);
    if let Some(arm) = announcing.filter(|_| !sees_limits) {
        return Err(failure(format!("the arm {} needs {needed}", cli_name(&arm))));
    }

    if options.forecasts.is_some() && (is_at_rest || setup.workloads(options).is_empty()) {
        return Err(failure("--forecasts needs customers; pass --demands, other than none"));
    }
    if options.forecasts.is_some() && setup.agents.together.policy.goal != Goal::Balance {
        return Err(failure("--forecasts weights only free cycles, and so needs --goal balance"));
    }
    if setup.senders == Senders::Fixed && options.routes(setup.senders) != [1] {
        return Err(failure("--routes: fixed senders try one route; use --senders blind"));
    }
    Ok(())
}

/// A sentence for each option that has no effect, or not the one that the user may expect.
pub(super) fn warnings(options: &Options, sources: &[Source]) -> Result<Vec<&'static str>, Error> {
    let Some(source @ Source { first, .. }) = sources.first() else { return Ok(Vec::new()) };
    let arms = options.arms();

    let has_customers = sources.iter().any(|source| !source.first.workloads(options).is_empty());
    let describes_customers =
        ["payments_per_day", "senders", "routes"].iter().any(|id| options.is_given(id));
    let compares_forecasts = arms.iter().any(|arm| arm.has_own_forecast());
    let has_forecast = first.agents.together.scoring.forecaster != Some(Forecaster::Uniform);
    // Whether the first two seeds differ only in the choice of leaders.
    let has_equal_seeds =
        options.seeds > 1 && first.repeats(&source.setup(options, first.seed + 1)?, options);

    let cases = [
        (
            describes_customers && !has_customers,
            "--payments-per-day, --routes and --senders have no effect without customers",
        ),
        (
            options.is_given("gossip_minutes") && !first.senders.use_ldk(),
            "--gossip-minutes has an effect only with senders that use LDK's router",
        ),
        (
            options.prices.iter().any(|price| !arms.contains(&price.arm)),
            "--prices names an arm that is not in --arms",
        ),
        (
            compares_forecasts && arms.contains(&Arm::Default) && !has_forecast,
            "the arm default has no forecast; for the GNN's, add --set group.share_demand=true",
        ),
        (
            sources.iter().any(|Source { first, .. }| {
                first.runs_at_rest(options) && first.has_given_members()
            }),
            "without customers, every node is a member, except in the arms gnn, rule and fixed",
        ),
        (
            has_equal_seeds,
            "the files fix the balances and the payments, so the seeds change only the leaders, \
             and the intervals are narrow; --balances uniform draws other balances",
        ),
    ];
    Ok(cases.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect())
}
