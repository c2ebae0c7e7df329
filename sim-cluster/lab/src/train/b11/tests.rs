//! Runs B11 for a few days on a small generated graph.

use super::*;
use crate::train::group::announced_limits::{AnnouncedLimits, LimitRule};
use crate::train::group::world::World;
use clap::Parser;
use debal_fees::announced::Rounding;
use std::sync::LazyLock;

const SMALL: Scale = Scale { candidates: 12, history_days: 7, skipped_days: 0, days: 3 };

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    options: Options,
}

fn small_network() -> Network {
    world::network(&generated(50).unwrap(), SMALL).unwrap()
}

fn model() -> NeedModel {
    NeedModel::read(debal_learn::needs::MODEL).unwrap()
}

fn job(members: usize, arm: Arm) -> Job<'static> {
    static DEFAULTS: LazyLock<Experiment> = LazyLock::new(Experiment::default);
    Job {
        members,
        arm,
        month: 0,
        has_payback_limit: true,
        experiment: &DEFAULTS,
        small_members: &[],
    }
}

#[test]
fn small_members_can_abstain_and_fees_can_run_without_rebalancing() {
    let network = small_network();
    let scenario = Scenario::new(&network, WorldKind::Basic, SMALL, 1);
    let experiment = &CommandLine::parse_from(["b11", "--no-rebalancing"]).options.experiment;
    for arm in [Arm::Fees, Arm::LargeFees, Arm::Proportional] {
        let job = Job { experiment, small_members: &[1], ..job(3, arm) };
        let (month, world) = arms::simulate(&scenario, job, &model()).unwrap();
        assert!(month.members.iter().all(|member| member.spent_msat() == 0), "{arm:?}");
        let is_new = |arc: &usize| {
            world.network.arcs[*arc].policy != scenario.world.network.arcs[*arc].policy
        };
        let changed: Vec<bool> =
            world.members.iter().map(|node| network.leaving[*node].iter().any(is_new)).collect();
        assert_eq!(changed, [true, arm != Arm::LargeFees, true], "{arm:?}");
    }
}

#[test]
fn every_arm_repeats_and_conserves_funds() {
    let network = small_network();
    let scenario = Scenario::new(&network, WorldKind::Basic, SMALL, 1);
    let again = Scenario::new(&network, WorldKind::Basic, SMALL, 1);
    let mut payments = BTreeSet::new();
    for arm in [Arm::Off, Arm::Alone, Arm::Fees, Arm::Together] {
        let job = job(12, arm);
        let (month, world) = arms::simulate(&scenario, job, &model()).unwrap();
        assert_eq!(arms::run(&again, job, &model()).unwrap(), month, "{arm:?}");
        for (arc, balances) in network.arcs.iter().step_by(2).zip(world.local_msat.chunks(2)) {
            assert_eq!(balances[0] + balances[1], arc.capacity_sat * 1_000, "{arm:?}");
        }
        payments.insert(month.customers.payments);

        let spent_msat: Vec<i64> = month.members.iter().map(arms::Earnings::spent_msat).collect();
        let budget_msat = (SMALL.days * crate::train::inputs::TERMS.day_msat).cast_signed();
        assert!(spent_msat.iter().all(|msat| *msat <= budget_msat), "{arm:?}: {spent_msat:?}");
        if arm == Arm::Off {
            assert_eq!(spent_msat, [0; 12], "balances change by exactly the fees earned");
            assert!(month.members.iter().any(|member| member.net_msat > 0));
        } else {
            assert!(spent_msat.iter().sum::<i64>() > 0, "{arm:?}: {month:?}");
        }
        assert_eq!(month.cycles.moved_sat > 0.0, arm == Arm::Together, "{arm:?}");
    }
    assert_eq!(payments.len(), 1, "all arms get the same payments");
}

#[test]
fn in_the_hard_world_other_nodes_react_and_each_arm_sets_only_its_members_fees() {
    let network = small_network();
    let scenario = Scenario::new(&network, WorldKind::Hard, SMALL, 1);
    let rates = |network: &Network| network.arcs.iter().map(|arc| arc.policy.ppm).collect();
    let fitted: Vec<u64> = rates(&scenario.world.network);
    let mut payments = BTreeSet::new();
    for arm in [Arm::Off, Arm::Lndg, Arm::Proportional, Arm::FeesTogether] {
        let job = job(4, arm);
        let (month, world) = arms::simulate(&scenario, job, &model()).unwrap();
        payments.insert(month.customers.payments);
        for (arc, balances) in network.arcs.iter().step_by(2).zip(world.local_msat.chunks(2)) {
            assert_eq!(balances[0] + balances[1], arc.capacity_sat * 1_000, "{arm:?}");
        }
        let last = rates(&world.network);
        let has_changed =
            |node: &usize| network.leaving[*node].iter().any(|arc| last[*arc] != fitted[*arc]);
        assert_eq!(world.members.iter().any(has_changed), arm != Arm::Off, "{arm:?}");
        assert!(scenario.world.members[4..].iter().any(has_changed), "{arm:?}");

        let spent_msat: Vec<i64> = month.members.iter().map(arms::Earnings::spent_msat).collect();
        match arm {
            Arm::Off => assert_eq!(spent_msat, [0; 4]),
            Arm::Proportional => assert!(spent_msat.iter().sum::<i64>() > 0, "{month:?}"),
            _ => {}
        }
    }
    assert_eq!(payments.len(), 1, "all arms get the same payments");
}

#[test]
fn a_later_period_earns_the_whole_run_less_the_skipped_days() {
    let network = small_network();
    let job = job(4, Arm::Fees);
    let month = |skipped_days, days| {
        let scale = Scale { history_days: 2, skipped_days, days, ..SMALL };
        arms::run(&Scenario::new(&network, WorldKind::Hard, scale, 1), job, &model()).unwrap()
    };
    let first = month(0, 1);
    let second = month(1, 1);
    let whole = month(0, 2);
    assert!(second.members.iter().any(|member| member.income_msat > 0));
    for (index, member) in whole.members.iter().enumerate() {
        let parts = [first.members[index], second.members[index]];
        assert_eq!(member.net_msat, parts[0].net_msat + parts[1].net_msat);
        assert_eq!(member.income_msat, parts[0].income_msat + parts[1].income_msat);
    }
}

#[test]
fn a_late_sender_knows_an_old_rate_until_an_error_or_gossip_updates_it() {
    let mut network = small_network();
    network.arcs[0].policy.ppm = 100;
    let mut gossip = gossip::Gossip::new(&network, vec![0, 2, 2]);
    let known_ppm = |gossip: &gossip::Gossip| {
        [0, 1, 2].map(|sender| {
            let mut rates = Vec::new();
            gossip.read(sender, &mut rates);
            gossip::ppm(rates[0])
        })
    };
    network.arcs[0].policy.ppm = 4_999;
    gossip.publish(&network, 0);
    assert_eq!(known_ppm(&gossip), [4_999, 100, 100]);
    gossip.update(1, 0, 60);
    gossip.publish(&network, world::STEP_S);
    assert_eq!(known_ppm(&gossip), [4_999, 4_999, 100]);
    gossip.publish(&network, 2 * world::STEP_S);
    assert_eq!(known_ppm(&gossip), [4_999; 3]);
}

#[test]
fn a_late_sender_keeps_a_limit_that_its_node_has_lifted() {
    let network = small_network();
    let mut world = World::new(&network, 1, 1);
    let arc = network.leaving[world.members[0]][0];
    let capacity_msat = network.arcs[arc].capacity_sat * 1_000;
    let mut limits = AnnouncedLimits::new(LimitRule::Debal(Rounding::Down), &world);

    world.local_msat[arc] = network.arcs[arc].reserve_msat + 4_000_000;
    limits.follow_balances(&world, 0);
    assert_eq!(limits.enforced_msat(arc) / 1_000, 3_500);

    world.local_msat[arc] = capacity_msat / 2;
    limits.follow_balances(&world, world::STEP_S);
    assert_eq!(limits.enforced_msat(arc), u64::MAX);

    let mut gossip = gossip::Gossip::new(&network, vec![0, 1]);
    let [current_sat, late_sat] =
        [0, 1].map(|sender| gossip.read_limits(sender, &limits, world::STEP_S + 300)[&arc]);
    assert!(current_sat * 1e3 >= capacity_msat as f32);
    assert_eq!(late_sat, 3_501.0);
}

#[test]
fn learned_fees_are_compared_with_the_rivals_and_for_small_members() {
    let words = "b11 --world hard --members 3 --seeds 2 --first-seed 1 --arms fees,lndg,large-fees";
    let options = CommandLine::parse_from(words.split(' ')).options;
    let scale = Scale { days: 1, history_days: 2, ..SMALL };
    let report = measure(&small_network(), scale, &options, &model(), &mut |_| true).unwrap();
    assert!(report.to_string().lines().all(|line| line.chars().count() <= 80), "{report}");

    let row = &serde_json::to_value(&report).unwrap()["rows"][0];
    let [off, _, fees, lndg] = [0, 1, 2, 3].map(|arm| &row["arms"][arm]);
    let net = |arm: &serde_json::Value| arm["net_sat"]["mean"].as_f64().unwrap();
    assert!((row["fees_over_off"].as_f64().unwrap() - net(fees) / net(off)).abs() < 1e-9, "{row}");
    assert!((row["fees_over_lndg"].as_f64().unwrap() - net(fees) / net(lndg)).abs() < 1e-9);
    assert!(row["fees_over_proportional"].is_null());
    assert_eq!(row["small_members"], 6);
    assert_eq!(row["small_fees_over_off"], fees["small_over_off"]);
    assert!(fees["small_over_abstaining"].is_f64() && lndg["small_over_abstaining"].is_null());
    assert_eq!(off["small_over_off"], 1.0);
    assert_eq!(off["below_off"], 0.0);
}

#[test]
fn rows_have_their_ratios_and_tables_fit_80_columns() {
    let words = "b11 --members 2,4 --seeds 2 --months 2 --first-seed 1 --arms together";
    let options = CommandLine::parse_from(words.split(' ')).options;
    let scale = Scale { days: 1, ..SMALL };
    let report = measure(&small_network(), scale, &options, &model(), &mut |_| true).unwrap();
    assert!(report.to_string().lines().all(|line| line.chars().count() <= 80), "{report}");

    let row = &serde_json::to_value(&report).unwrap()["rows"][1];
    let net = |arm: usize| row["arms"][arm]["net_sat"]["mean"].as_f64().unwrap();
    assert_eq!(row["members"], 4);
    assert!((row["alone_over_off"].as_f64().unwrap() - net(1) / net(0)).abs() < 1e-9, "{row}");
    assert!((row["together_over_alone"].as_f64().unwrap() - net(2) / net(1)).abs() < 1e-9, "{row}");
    assert_eq!(row["arms"][1]["clearly_less"], 0.0);
}

#[test]
fn a_graph_that_is_too_small_or_too_large_is_refused() {
    let refusal =
        |nodes| world::network(&generated(nodes).unwrap(), Scale::FULL).err().unwrap().to_string();
    assert!(refusal(60).ends_with("use a larger --graph"));
    assert!(refusal(1_001).ends_with("use a smaller --graph"));
}
