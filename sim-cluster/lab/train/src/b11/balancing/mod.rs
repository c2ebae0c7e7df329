//! Properties of the goal `balance`, on the members' own managers, consent and planner.
//!
//! Only cycles move liquidity here. The members' own circular payments are left out.

mod exact;
mod networks;
mod reasons;

use super::history::History;
use super::manager::{LiquidityManager, Quotes};
use crate::b10::arm::{EPOCH_S, START_S};
use crate::b10::group::Run;
use crate::b10::world::{World, key};
use crate::keeper::FIXED_FEES;
use debal_cycles::NodeKey;
use debal_cycles::lending::{REQUEST_EPOCHS, WAIT_EPOCHS};
use debal_fees_learn::pricing::Tuning;
use debal_joint::Prior;
use debal_keeper::{Advisor, Terms};
use debal_liquidity::{Goal, Policy};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// An hourly budget can hold a correction up for six epochs, and a request then waits anew.
const QUIET_EPOCHS: u64 = 3_600 / EPOCH_S + WAIT_EPOCHS + REQUEST_EPOCHS;
/// Two days.
const MOST_EPOCHS: u64 = 288;

/// Members that all trust each other, with the goal `balance`.
struct Lenders<'a> {
    run: Run<'a, LiquidityManager>,
    epoch: u64,
}

impl<'a> Lenders<'a> {
    /// The nodes of `world` that are not among its members are members whose agents are offline.
    fn new(world: World<'a>, mut policy: Policy) -> Self {
        policy.set_goal(Goal::Balance);
        let roster: BTreeSet<NodeKey> = (0..world.network.leaving.len()).map(key).collect();
        let manager = |node: &usize| {
            let advisor = Advisor::default();
            let tuning = Tuning::default();
            let mut manager =
                LiquidityManager::new(&world, *node, policy.clone(), advisor, FIXED_FEES, tuning)
                    .unwrap();
            manager.partners.trusted = &roster - &BTreeSet::from([key(*node)]);
            manager
        };

        let managers = world.members.iter().map(manager).collect();
        let online = world.members.iter().copied().map(key).collect();
        let mut run = Run::new(world, Prior::Fixed, managers);
        run.offline = &roster - &online;
        Self { run, epoch: 0 }
    }

    /// Runs the next epoch, and returns whether a cycle has committed.
    fn step(&mut self) -> bool {
        self.epoch += 1;
        let now_s = START_S + self.epoch * EPOCH_S;
        let run = &mut self.run;
        for agent in &mut run.agents {
            let member = Some(&agent.member);
            agent.lone.pass(&run.world, &History::default(), member, Quotes::new(), now_s).unwrap();
        }

        let moved_sat = run.tally.moved_sat;
        run.epoch(self.epoch).unwrap();

        for agent in run.agents.iter_mut().filter(|agent| !agent.member.corrections().is_empty()) {
            let leader = key(agent.lone.node);
            let needed_ppm = agent.planner.needed_bids_in(&run.first_request, leader, run.now_s);
            agent.member.note_needed_prices(&needed_ppm);
        }
        run.tally.moved_sat > moved_sat
    }

    /// Returns whether the network has come to rest.
    fn run_to_rest(&mut self) -> bool {
        let mut quiet_epochs = 0;
        while quiet_epochs < QUIET_EPOCHS && self.epoch < MOST_EPOCHS {
            quiet_epochs = if self.step() { 0 } else { quiet_epochs + 1 };
        }
        quiet_epochs == QUIET_EPOCHS
    }
}

/// The networks of a run, by how they have ended.
#[derive(Debug, Default)]
struct Endings {
    /// Those with 0.9 of the exact solution's gain.
    reached: usize,
    /// The others, by the kind of a limit that they name and whose removal lets a cycle through.
    limited: BTreeMap<&'static str, usize>,
    unexplained: usize,
    /// The misses whose remainder is less than the smallest cycle.
    negligible: usize,
}

/// Checks that each network of `seeds` comes to rest.
fn run_networks(seeds: Range<u64>) -> Endings {
    let channels = networks::mainnet_channels();
    let policy = Terms::default_policy();
    let mut endings = Endings::default();

    for seed in seeds {
        let start = networks::draw(&channels, seed);
        let mut lenders = Lenders::new(start.clone(), policy.clone());
        assert!(lenders.run_to_rest(), "network {seed} does not come to rest");

        let gain = exact::imbalance(&start) - exact::imbalance(&lenders.run.world);
        if gain >= 0.9 * exact::best(&start).gain {
            endings.reached += 1;
            continue;
        }

        let left_sat = exact::best(&lenders.run.world).moved_sat;
        endings.negligible += usize::from(left_sat < policy.min_payment_sat());
        match reasons::verified_limit(&lenders) {
            Ok(kind) => *endings.limited.entry(kind).or_default() += 1,
            Err(reasons) => {
                println!("network {seed} leaves {left_sat} sat: {reasons:?}");
                endings.unexplained += 1;
            }
        }
    }

    println!("{endings:#?}");
    endings
}

#[test]
fn a_network_comes_to_rest_near_the_exact_solution_or_names_its_limits() {
    let endings = run_networks(0..12);
    assert!(endings.reached >= 11 && endings.unexplained == 0);
}

/// It takes two minutes.
#[debal_test_support::needs(DEBAL_ALL_NETWORKS)]
#[test]
fn five_hundred_networks_come_to_rest() {
    let first = debal_test_support::seed();
    let endings = run_networks(first..first + 500);
    assert!(endings.reached >= 420 && endings.unexplained <= 20);
}

/// To the others, a trusted member that reports progress and undoes it looks the same.
#[test]
fn a_customer_that_undoes_every_correction_costs_no_more_than_the_limits() {
    let mut policy = Terms::default_policy();
    // The default takes hundreds of epochs to reach.
    policy.rebate_fees_msat = 20_000;
    // The debts that are open at the limit are still paid.
    let rebate_fees_msat = policy.rebate_fees_msat + 30_000;

    for (has_bystander, limit_msat) in
        [(false, rebate_fees_msat), (true, rebate_fees_msat + policy.payback.peer_msat)]
    {
        let start = networks::ring(6, has_bystander);
        let mut lenders = Lenders::new(start.clone(), policy.clone());
        let mut corrected = Vec::new();
        for _ in 0..40 {
            corrected.push(lenders.step());
            drain_ring(&mut lenders.run.world, &start);
        }
        lenders.run.settle_debts();
        assert!(corrected.contains(&true) && corrected.ends_with(&[false; 10]), "{corrected:?}");

        for node in &start.members {
            let funds_msat = lenders.run.world.funds_msat(*node);
            let lost_msat = start.funds_msat(*node).saturating_sub(funds_msat);
            assert!(lost_msat <= limit_msat, "member {node} has lost {lost_msat} msat");
        }
    }
}

/// Takes a ring back to its `start`. It pays no fee, so that nothing pays the corrections back.
fn drain_ring(world: &mut World<'_>, start: &World<'_>) {
    let backwards = (1..world.local_msat.len()).step_by(2);
    let gained_msat = |arc: usize| world.local_msat[arc].saturating_sub(start.local_msat[arc]);
    let msat = backwards.clone().map(gained_msat).min().unwrap();

    world.send(&backwards.map(|arc| (arc, msat)).collect::<Vec<_>>());
}
