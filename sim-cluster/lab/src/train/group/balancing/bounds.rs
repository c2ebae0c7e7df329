//! Tests that customers and trusted members cannot cost a lending member more than its limits
//! allow. The tests use the product's own manager and consent checks. A *correction* is a cycle
//! that moves a ring's channels back towards half.

use super::{Lenders, Settings, networks};
use crate::train::group::world::{World, key};
use debal_protocol::cycles::{CreditLimits, Member};
use debal_rebalance::search::graph::Policy;

const EPOCHS: usize = 40;
/// A low `group.rebate_fees_sat`, because the default takes hundreds of epochs to reach.
const REBATE_FEES_MSAT: u64 = 20_000;
/// The most that routing its rebates can cost a member. It exceeds `REBATE_FEES_MSAT`, because
/// debts that are open when that limit is reached are still paid.
const MAX_ROUTING_MSAT: u64 = REBATE_FEES_MSAT + 30_000;

/// Whether a ring includes a *bystander*: a listed node that runs no agent.
const WITH_BYSTANDER: bool = true;
const WITHOUT_BYSTANDER: bool = false;

fn settings() -> Settings {
    let mut settings = Settings::default();
    settings.policy.rebate_fees_msat = REBATE_FEES_MSAT;
    settings
}

/// Runs `disturb` after each epoch, and returns for each whether a cycle has committed.
fn run_epochs(lenders: &mut Lenders<'_>, mut disturb: impl FnMut(&mut Lenders<'_>)) -> Vec<bool> {
    let mut has_committed = Vec::new();
    for _ in 0..EPOCHS {
        has_committed.push(lenders.step().unwrap());
        disturb(lenders);
    }

    lenders.run.settle_debts();
    has_committed
}

/// The largest loss of any of `nodes`.
fn worst_loss_msat(start: &World<'_>, end: &World<'_>, nodes: &[usize]) -> u64 {
    let lost_msat = |node: &usize| start.funds_msat(*node).saturating_sub(end.funds_msat(*node));
    nodes.iter().map(lost_msat).max().unwrap()
}

/// Undoes the corrections with a payment around the ring, which restores the balances of `start`.
/// It pays no fees, so the members earn nothing back.
fn drain_ring(world: &mut World<'_>, start: &World<'_>) {
    let backwards = (1..world.local_msat.len()).step_by(2);
    let gained_msat = |arc: usize| world.local_msat[arc].saturating_sub(start.local_msat[arc]);
    let msat = backwards.clone().map(gained_msat).min().unwrap();

    world.send(&backwards.map(|arc| (arc, msat)).collect::<Vec<_>>());
}

#[test]
fn a_customer_that_undoes_every_correction_costs_no_more_than_the_limits() {
    let payback_msat = settings().policy.payback.peer_msat;

    for (has_bystander, limit_msat) in
        [(false, MAX_ROUTING_MSAT), (true, MAX_ROUTING_MSAT + payback_msat)]
    {
        let start = networks::ring(6, has_bystander);
        let mut lenders = Lenders::new(start.clone(), &settings()).unwrap();
        let corrected =
            run_epochs(&mut lenders, |lenders| drain_ring(&mut lenders.run.world, &start));

        assert!(corrected.contains(&true) && corrected.ends_with(&[false; 10]), "{corrected:?}");
        let lost_msat = worst_loss_msat(&start, &lenders.run.world, &start.members);
        assert!(lost_msat <= limit_msat, "{lost_msat}");
    }
}

/// The guide and the terms of `debal ring keep` recommend this setting.
#[test]
fn a_fee_limit_of_zero_for_each_partner_stops_paid_corrections_but_not_free_cycles() {
    let correct = |has_bystander: bool, is_paying_forbidden: bool| {
        let start = networks::ring(4, has_bystander);
        let mut settings = Settings { pays_alone: true, ..Settings::default() };
        if is_paying_forbidden {
            settings.forbid_paying_for((0..4).map(key));
        }

        let mut lenders = Lenders::new(start, &settings).unwrap();
        run_epochs(&mut lenders, |_| {});
        lenders.run.tally
    };

    // Every loop passes the listed node without an agent, so each correction costs its fee.
    let is_paying_forbidden = false;
    assert!(correct(WITH_BYSTANDER, is_paying_forbidden).costs_msat > 0);

    let is_paying_forbidden = true;
    assert_eq!(correct(WITH_BYSTANDER, is_paying_forbidden).moved_sat, 0.0);

    let free = correct(WITHOUT_BYSTANDER, is_paying_forbidden);
    assert!(free.moved_sat > 0.0 && free.costs_msat == 0, "{free:?}");
}

/// Two neighbours claim that their channels are one-sided, and swap sides after each correction.
#[test]
fn members_that_report_false_balances_cost_no_more_than_the_limits() {
    let liars = [2, 3];
    let mut settings = settings();
    settings.policy.rebate_fees_msat = 3_000;
    let credit_msat = 2 * CreditLimits::default().per_member_msat;

    for (keeps_rebates, limit_msat) in
        [(false, MAX_ROUTING_MSAT), (true, MAX_ROUTING_MSAT + credit_msat)]
    {
        let start = networks::ring(4, WITHOUT_BYSTANDER);
        let mut lenders = Lenders::new(start.clone(), &settings).unwrap();
        let mut claimed_msat = start.local_msat.clone();

        let moved = run_epochs(&mut lenders, |lenders| {
            let is_full = lenders.run.world.local_share(0) > 0.5;
            if is_full != (claimed_msat[0] > claimed_msat[1]) {
                claimed_msat.chunks_mut(2).for_each(<[u64]>::reverse);
            }
            for liar in liars {
                let cheating = &mut lenders.run.agents[liar].cheating;
                cheating.local_msat = Some(claimed_msat.clone());
                cheating.keeps_rebates = keeps_rebates;
            }
        });

        let lost_msat = worst_loss_msat(&start, &lenders.run.world, &[0, 1]);
        assert!(lost_msat <= limit_msat, "{lost_msat}");
        // An honest ring is at rest after one epoch.
        assert!(moved[5..].contains(&true) && moved.ends_with(&[false; 10]), "{moved:?}");
    }
}

/// The largest loss of an honest member if member 2 states `policy`, opens no cycle and pays no
/// rebate, while a customer keeps draining the ring.
fn loss_by_policy_msat(policy: Policy) -> u64 {
    let liar = 2;
    let mut start = networks::ring(4, WITHOUT_BYSTANDER);
    start.set_policy(2 * liar, policy);
    let mut lenders = Lenders::new(start.clone(), &settings()).unwrap();

    let no_credit = CreditLimits { total_msat: 0, ..CreditLimits::default() };
    lenders.run.agents[liar].member = Member::new(key(liar), no_credit, []);
    lenders.run.agents[liar].cheating.keeps_rebates = true;

    let moved = run_epochs(&mut lenders, |lenders| drain_ring(&mut lenders.run.world, &start));
    assert!(moved.ends_with(&[false; 10]), "{policy:?}: {moved:?}");
    worst_loss_msat(&start, &lenders.run.world, &[0, 1, 3])
}

/// A member can lie about the policy of its private channel, because nobody else reports it. The
/// opener then advances the stated fee, and relies on a rebate.
#[test]
fn a_member_that_overstates_its_policy_costs_no_more_than_its_credit() {
    let honest = networks::ring(4, WITHOUT_BYSTANDER).network.arcs[0].policy;
    let credit_msat = CreditLimits::default().per_member_msat;

    for stated in [
        Policy { ppm: 30_000, ..honest },
        Policy { base_msat: 1_500_000, ..honest },
        Policy { inbound_ppm: 20_000, ..honest },
    ] {
        let lost_msat = loss_by_policy_msat(stated);
        let expected_msat = credit_msat / 2..=credit_msat + MAX_ROUTING_MSAT;
        assert!(expected_msat.contains(&lost_msat), "{stated:?}: {lost_msat}");
    }

    let max_fee = u64::from(u32::MAX);
    assert_eq!(loss_by_policy_msat(Policy { base_msat: max_fee, ppm: max_fee, ..honest }), 0);
    assert_eq!(loss_by_policy_msat(Policy { delta: 2_000, ..honest }), 0);
}
