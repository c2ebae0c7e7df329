//! The decision path from a channel's balance to the budget.

#![allow(clippy::indexing_slicing)]

use super::*;
use debal_types::NodeKey;
use proptest::prelude::*;

const NOW: u64 = 1_800_000_000;
const PEER: NodeKey = NodeKey([2; 33]);

fn policy(mode: Mode) -> Policy {
    let limits = Budget {
        total_day_msat: 4_000_000,
        routing_hour_msat: 1_000_000,
        routing_day_msat: 5_000_000,
        peer_day_msat: 2_000_000,
    };
    Policy {
        mode,
        target_ppm: 500_000,
        band_ppm: 50_000,
        floor_ppm: Some(500_000),
        fee_max_ppm: 1_000,
        margin_ppm: 200_000,
        cooldown_s: 86_400,
        limits,
        ..Policy::default()
    }
}

/// 500,000 sat that would earn `value_ppm`.
fn need(origin: Origin, value_ppm: u64) -> Need {
    let channel = ChannelState::new(7, PEER, 2_000_000, 100_000);
    policy(Mode::Act).need(&channel, origin, 500_000, 500 * value_ppm)
}

fn circular(amount_sat: u64, cost_sat: u64) -> Quote {
    Quote::new(Method::Circular, amount_sat, cost_sat * 1_000, cost_sat * 3_000)
        .with_source(Source::new(3, "ada", 0))
}

fn paid_cycle(cost_sat: u64) -> Quote {
    Quote::new(Method::Cycle, 500_000, cost_sat * 1_000, cost_sat * 2_000)
}

fn free_cycle(amount_sat: u64) -> Quote {
    Quote::new(Method::Cycle, amount_sat, 0, 0)
}

fn chosen(need: &Need, quotes: Vec<Quote>, book: &Spending) -> Result<Method, &'static str> {
    let choice = choose(need, quotes, &policy(Mode::Act), book, NOW);
    choice.map(|all| all[0].quote.method).map_err(|reasons| reasons[0].code())
}

fn proposal(quote: Quote) -> Proposal {
    let need = need(Origin::Demand, 3_000);
    choose(&need, vec![quote], &policy(Mode::Act), &Spending::default(), NOW).unwrap().remove(0)
}

#[test]
fn the_highest_value_less_cost_wins() {
    let need = need(Origin::Demand, 3_000);
    let book = Spending::default();
    let pick = |quotes| chosen(&need, quotes, &book);
    assert_eq!(pick(vec![paid_cycle(449), circular(500_000, 81)]), Ok(Method::Circular));
    assert_eq!(pick(vec![circular(500_000, 0), free_cycle(500_000)]), Ok(Method::Cycle));
    assert_eq!(pick(vec![circular(500_000, 81), free_cycle(60_000)]), Ok(Method::Circular));
    assert_eq!(pick(vec![paid_cycle(449), circular(100_000, 20)]), Ok(Method::Cycle));
    let parts = vec![paid_cycle(449), circular(200_000, 20), circular(200_000, 20)];
    assert_eq!(pick(parts), Ok(Method::Circular));
    let unlikely = Quote { probability_ppm: 300_000, ..circular(500_000, 81) };
    assert_eq!(pick(vec![paid_cycle(449), unlikely]), Ok(Method::Cycle));
}

#[test]
fn a_rebalance_must_be_worth_its_price_or_meet_a_target() {
    let book = Spending::default();
    assert_eq!(chosen(&need(Origin::Demand, 60), vec![paid_cycle(449)], &book), Err("not_worth"));
    assert_eq!(
        chosen(&need(Origin::Demand, 2_000), vec![paid_cycle(449)], &book),
        Ok(Method::Cycle)
    );
    let target = need(Origin::Target, 0);
    assert_eq!(chosen(&target, vec![paid_cycle(449)], &book), Ok(Method::Cycle));
    assert_eq!(chosen(&target, vec![paid_cycle(501)], &book), Err("fee"));
    assert_eq!(
        chosen(&target, vec![paid_cycle(449), circular(500_000, 81)], &book),
        Ok(Method::Circular)
    );
}

#[test]
fn the_maximum_price_keeps_the_margin_after_the_sources_loss() {
    let lossy = circular(500_000, 81).with_source(Source::new(3, "ada", 50_000));
    let all = choose(
        &need(Origin::Demand, 400),
        vec![lossy],
        &policy(Mode::Act),
        &Spending::default(),
        NOW,
    );
    let proposal = all.unwrap().remove(0);
    assert_eq!((proposal.gain_msat, proposal.quote.max_cost_msat), (150_000, 120_000));
    assert_eq!(proposal.price(), "about 81 sat (162 ppm), at most 120 sat");
}

#[test]
fn deficits_follow_settings_and_count_pending_htlcs() {
    let mut policy = policy(Mode::Act);
    let mut channel = ChannelState::new(7, PEER, 20_000_000, 100_000);
    let deficit = |policy: &Policy, channel: &ChannelState| {
        policy
            .deficit(channel)
            .map(|deficit| (deficit.amount_sat, deficit.origin))
            .map_err(|reason| reason.code())
    };
    assert_eq!(deficit(&policy, &channel), Ok((9_900_000, Origin::Demand)));
    let own = ChannelSettings { target_sat: Some(600_000), ..ChannelSettings::default() };
    policy.settings.insert_peer(&PEER, own);
    assert_eq!(deficit(&policy, &channel), Ok((500_000, Origin::Target)));
    channel.pending_sat = 500_000;
    assert_eq!(deficit(&policy, &channel), Err("balanced"));

    let full = ChannelState::new(7, PEER, 20_000_000, 5_000_000);
    assert_eq!(policy.spare_sat(&full, Origin::Demand), 4_400_000);
    policy.settings.insert_channel(7, ChannelSettings { managed: Some(false), ..own });
    assert_eq!(
        (policy.spare_sat(&full, Origin::Demand), deficit(&policy, &full)),
        (0, Err("unmanaged"))
    );
}

#[test]
fn one_need_has_one_reservation_until_it_finishes() {
    let policy = policy(Mode::Act);
    let mut book = Spending::default();
    let held = book.reserve(&proposal(circular(500_000, 449)), &policy, NOW).unwrap();
    let second = proposal(circular(500_000, 81));
    assert_eq!(book.reserve(&second, &policy, NOW), Err(Reason::InProgress(Method::Circular)));

    // It survives a restart and outlasts the daily window.
    let mut book: Spending = serde_json::from_str(&serde_json::to_string(&book).unwrap()).unwrap();
    let later = NOW + 3 * 86_400;
    assert_eq!(book.spent(later).day_msat, held.max_cost_msat);
    book.finish(held.id, Outcome::Moved { cost_msat: 700_000 }, later);
    book.finish(held.id, Outcome::Released, later);
    assert_eq!(book.spent(later + 3_600), Spent::new(0, 700_000));
    assert!(book.reserve(&second, &policy, later).is_ok());
}

#[test]
fn every_paid_method_needs_its_approval_once() {
    for quote in [paid_cycle(10), circular(500_000, 81)] {
        let suggest = policy(Mode::Suggest);
        let mut book = Spending::default();
        let refused = Err(Reason::NotApproved(quote.method));
        let new = proposal(quote);
        assert_eq!(book.reserve(&new, &policy(Mode::Observe), NOW), refused);
        book.propose(&[new], &suggest, NOW);
        let waiting = book.waiting().next().unwrap().clone();
        assert_eq!(book.reserve(&waiting, &suggest, NOW), refused);
        let approved = book.decide(&waiting.id, true, NOW).unwrap();
        assert_eq!(book.reserve(&approved, &suggest, NOW + PROPOSAL_TTL_S), refused);
        let held = book.reserve(&approved, &suggest, NOW).unwrap();
        book.finish(held.id, Outcome::Released, NOW);
        assert_eq!(book.reserve(&approved, &suggest, NOW), refused);
    }
    let mut book = Spending::default();
    book.propose(&[proposal(free_cycle(500_000))], &policy(Mode::Suggest), NOW);
    assert_eq!(book.waiting().count(), 0);
}

#[test]
fn a_proposal_is_replaced_when_the_need_has_shrunk_or_grown() {
    let policy = policy(Mode::Suggest);
    let mut book = Spending::default();
    let ids =
        |book: &Spending| book.waiting().map(|proposal| proposal.id.clone()).collect::<Vec<_>>();
    book.propose(&[proposal(circular(500_000, 81))], &policy, NOW);
    book.propose(&[proposal(circular(450_000, 81))], &policy, NOW);
    assert_eq!(ids(&book), ["r1"]);
    book.propose(&[proposal(circular(300_000, 50))], &policy, NOW);
    assert_eq!(ids(&book), ["r2"]);
    book.propose(&[proposal(circular(70_000, 10))], &policy, NOW);
    book.propose(&[proposal(circular(270_000, 40))], &policy, NOW);
    assert_eq!(ids(&book), ["r3"]);
    book.propose(&[proposal(circular(280_000, 40))], &policy, NOW);
    assert_eq!(ids(&book), ["r4"]);
    book.note_attempt(Method::Circular, (4, 7), true, NOW);
    assert!(ids(&book).is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(26),
        ..ProptestConfig::default()
    })]

    /// Each step waits, tries to reserve, and may finish the oldest reservation at its full price.
    #[test]
    fn no_window_exceeds_a_limit(
        steps in prop::collection::vec((0..3_000_u64, 0..3_u8, 1..490_u64, any::<bool>()), 1..120)
    ) {
        let policy = policy(Mode::Act);
let mut book = Spending::default();
let mut now_s = NOW;
        let mut paid = Vec::<(u64, Method, u64)>::new();
let mut manual = Vec::new();
        for (index, (wait_s, kind, cost_sat, finishes)) in (10..).zip(steps) {
            now_s += wait_s;
            let quote = if kind == 0 { paid_cycle(cost_sat) } else { circular(500_000, cost_sat) };
            let mut new = proposal(quote);
            new.need.channel = index;
            new.need.peer = format!("{}", index % 4);
            let _ = match kind {
                2 => book.reserve_manual(cost_sat * 1_000, &policy.limits, now_s),
                _ => book.reserve(&new, &policy, now_s),
            };
            let oldest = book.reservations().next();
            if let Some(held) = oldest.filter(|_| finishes) {
                let mut outcome = Outcome::Moved { cost_msat: held.max_cost_msat };
                if held.method == Method::Manual {
                    manual.push((now_s, held.max_cost_msat));
                    book.mirror_manual_fees(manual.clone());
                    outcome = Outcome::Released;
                }
                book.finish(held.id, outcome, now_s);
                paid.push((now_s, held.method, held.max_cost_msat));
            }
            let sum = |span_s: u64| -> u64 {
                let recent = paid.iter().filter(|payment| payment.0 + span_s > now_s);
                recent.map(|payment| payment.2).sum()
            };
            let limits = policy.limits;
            prop_assert!(sum(3_600) <= limits.routing_hour_msat);
            prop_assert!(sum(86_400) <= limits.routing_day_msat.min(limits.total_day_msat));
        }
    }
}
