//! The payback limit, through the book's reservations.

mod stock;

use super::*;
use crate::{Budget, ChannelState, Method, Mode, Need, Outcome, Policy, Quote, Reason, Spending};
use crate::{Source, choose};
use debal_types::NodeKey;
use proptest::prelude::*;

const NOW_S: u64 = 1_800_000_000;

struct Node {
    book: Spending,
    policy: Policy,
    now_s: u64,
    /// Peer, time, amount and fee of every forward.
    forwards: Vec<(NodeKey, u64, u64, u64)>,
    /// Fees of the last 30 days that `forwards` does not list.
    other_income_msat: u64,
}

fn key(peer: u8) -> NodeKey {
    NodeKey([peer; 33])
}

impl Node {
    /// A node with the default limits and no budget to speak of.
    fn new(scope: Scope) -> Self {
        let unlimited = u64::MAX / 2;
        let limits = Budget {
            total_day_msat: unlimited,
            routing_hour_msat: unlimited,
            routing_day_msat: unlimited,
            peer_day_msat: unlimited,
        };
        let policy = Policy {
            mode: Mode::Act,
            fee_max_ppm: 5_000,
            limits,
            payback: PaybackLimits::new(scope, 500_000, 1_500_000),
            ..Policy::default()
        };
        let forwards = Vec::new();
        Self { book: Spending::default(), policy, now_s: NOW_S, forwards, other_income_msat: 0 }
    }

    /// A need for 10,000,000 sat that is predicted to earn 5,000 ppm.
    fn need(&self, peer: u8, origin: Origin) -> Need {
        let channel = ChannelState::new(peer.into(), key(peer), 50_000_000, 0);
        self.policy.need(&channel, origin, 10_000_000, 50_000_000)
    }

    /// Buys as much of a need as is allowed, and returns the cost.
    fn buy_for(&mut self, peer: u8, origin: Origin, ppm: u64) -> Result<u64, Reason> {
        self.pass();
        let need = self.need(peer, origin);
        let quote = Quote::new(Method::Circular, need.amount_sat, 10_000 * ppm, 10_000 * ppm);
        let quotes = vec![quote.with_source(Source::new(999, "source", 0))];
        let chosen = choose(&need, quotes, &self.policy, &self.book, self.now_s);
        let proposal = chosen.map_err(|mut reasons| reasons.remove(0))?.remove(0);
        let reservation = self.book.reserve(&proposal, &self.policy, self.now_s)?;
        let cost_msat = proposal.quote.cost_msat;
        self.book.finish(reservation.id, Outcome::Moved { cost_msat }, self.now_s);
        Ok(cost_msat)
    }

    fn buy(&mut self, peer: u8, ppm: u64) -> Result<u64, &'static str> {
        self.buy_for(peer, Origin::Demand, ppm).map_err(|reason| reason.code())
    }

    fn sell(&mut self, peer: u8, amount_sat: u64, ppm: u64) {
        self.now_s += 60;
        self.forwards.push((key(peer), self.now_s, amount_sat, amount_sat * ppm / 1_000));
    }

    fn pass(&mut self) {
        let recent = self.forwards.iter().filter(|forward| forward.1 + 30 * DAY_S > self.now_s);
        let income_msat = self.other_income_msat + recent.map(|forward| forward.3).sum::<u64>();
        let sales = self.forwards.iter().map(|(peer, at_s, sat, fee_msat)| Outflow {
            peer,
            at_s: *at_s,
            amount_sat: *sat,
            fee_msat: Some(*fee_msat),
        });
        // Balances limit nothing here; `stock` has those tests.
        let ample = PeerBalance { pending_sat: u64::MAX, ..PeerBalance::default() };
        let balances = (0..5).map(|peer| (key(peer).to_string(), ample)).collect();
        let activity = Activity { outflows: sales.collect(), marked: &[], balances, income_msat };
        self.book.limit_times(self.now_s);
        self.book.reconcile_payback(&activity, self.now_s);
    }

    fn restart(&mut self) {
        self.book = serde_json::from_str(&serde_json::to_string(&self.book).unwrap()).unwrap();
    }

    fn account(&mut self, peer: u8) -> Account {
        self.pass();
        let peer = key(peer).to_string();
        self.book.peer_payback(&peer, &self.policy.payback, self.now_s)
    }
}

#[test]
fn without_sales_a_peer_costs_500_sat_and_the_node_1500() {
    let mut node = Node::new(Scope::All);
    assert_eq!([1, 1].map(|peer| node.buy(peer, 500)), [Ok(500_000), Err("payback_peer")]);
    node.restart();
    let others = [1, 2, 3, 4].map(|peer| node.buy(peer, 500));
    assert_eq!(others, [Err("payback_peer"), Ok(500_000), Ok(500_000), Err("payback_node")]);
    assert_eq!(node.buy(4, 0), Ok(0), "a free route has nothing to recover");
    let manual = node.book.reserve_manual(9_000_000, &node.policy.limits, NOW_S).unwrap();
    assert_eq!(manual.max_cost_msat, 9_000_000);
}

#[test]
fn sales_recover_the_cost_once_and_half_of_their_profit_raises_the_limit() {
    let mut node = Node::new(Scope::All);
    node.sell(1, 1_000_000, 900);
    node.buy(1, 500).unwrap();
    node.sell(2, 1_000_000, 900);
    assert_eq!(node.account(1).unrecovered_msat, 500_000, "neither forward used that balance");
    node.sell(1, 200_000, 900);
    node.pass();
    node.restart();
    // A later forward in the same second as one that is credited.
    node.now_s -= 60;
    node.sell(1, 200_000, 900);
    assert_eq!([(); 2].map(|()| node.account(1).unrecovered_msat), [140_000; 2]);
    node.sell(1, 600_000, 900);
    assert_eq!(node.buy(1, 500), Ok(500_000 + 400_000 / 2));
}

#[test]
fn the_income_of_other_balance_does_not_pay_for_a_loss() {
    let mut node = Node::new(Scope::All);
    let mut spent_msat = 0;
    for _ in 0..30 {
        spent_msat += node.buy(1, 500).unwrap_or(0);
        node.sell(1, 2_000_000, 200);
    }
    // Each purchase loses 60 %, until less than the price of the smallest payment is left.
    assert!((475_000..=500_000).contains(&(spent_msat * 6 / 10)), "{spent_msat}");
    let account = node.account(1);
    assert_eq!((account.unsold_sat, node.buy(1, 500)), (0, Err("payback_peer")));
    assert!(account.remedy().starts_with("the bought balance was sold at a loss"));
}

#[test]
fn a_peer_gets_a_new_trial_45_days_after_its_last_purchase() {
    let mut node = Node::new(Scope::All);
    node.buy(1, 500).unwrap();
    node.now_s += 45 * DAY_S - 1;
    assert_eq!(node.buy(1, 500), Err("payback_peer"));
    assert!(node.account(1).remedy().ends_with("A new trial starts within a day"));
    node.now_s += 1;
    assert_eq!([1, 1].map(|peer| node.buy(peer, 500)), [Ok(500_000), Err("payback_peer")]);
}

#[test]
fn a_large_node_risks_a_tenth_of_its_fees_and_a_third_of_that_on_one_peer() {
    let mut node = Node::new(Scope::All);
    node.other_income_msat = 90_000_000;
    let costs = [1, 2, 3, 4].map(|peer| node.buy(peer, 500));
    assert_eq!(costs, [Ok(3_000_000), Ok(3_000_000), Ok(3_000_000), Err("payback_node")]);
}

#[test]
fn a_neighbour_cannot_raise_the_limit_with_the_nodes_own_money() {
    let mut node = Node::new(Scope::All);
    for _ in 0..200 {
        assert_eq!(node.buy(1, 500), Ok(500_000));
        node.sell(1, 1_000_000, 500);
    }
}

#[test]
fn a_target_stops_at_the_limit_unless_that_is_off() {
    let mut node = Node::new(Scope::All);
    assert_eq!(node.buy_for(1, Origin::Target, 500), Ok(500_000));
    assert!(matches!(node.buy_for(1, Origin::Target, 500), Err(Reason::Payback(_))));

    node.policy.payback.scope = Scope::Off;
    assert_eq!(node.buy_for(1, Origin::Target, 500), Ok(5_000_000));
}

#[test]
fn open_reservations_and_cycles_count_and_a_cycle_is_booked_once() {
    let mut node = Node::new(Scope::All);
    let quote = Quote::new(Method::Circular, 1_000_000, 100_000, 150_000);
    let need = node.need(1, Origin::Demand);
    let proposal = choose(&need, vec![quote], &node.policy, &node.book, NOW_S).unwrap().remove(0);
    let reservation = node.book.reserve(&proposal, &node.policy, NOW_S).unwrap();
    let bought = Bought::new(400_000, 120_000);
    let mut cycle = CyclePurchase::new("c1".to_owned(), key(1), Origin::Demand, bought);
    node.book.mirror_cycles(vec![cycle.clone()], NOW_S);
    assert_eq!(node.account(1).reserved_msat, 270_000);

    node.book.finish(reservation.id, Outcome::Failed { cost_msat: 80_000 }, NOW_S);
    cycle.committed_s = Some(NOW_S);
    for later_s in [0, 60, 3 * DAY_S] {
        node.book.mirror_cycles(vec![cycle.clone()], NOW_S + later_s);
        node.restart();
    }
    let Account { unrecovered_msat, reserved_msat, unsold_sat, .. } = node.account(1);
    assert_eq!([unrecovered_msat, reserved_msat, unsold_sat], [200_000, 0, 400_000]);
}

#[test]
fn a_cycle_that_its_journal_has_dated_back_still_counts_against_the_budget() {
    let mut node = Node::new(Scope::Off);
    node.policy.limits.total_day_msat = 500_000;
    let bought = Bought::new(400_000, 120_000);
    let mut cycle = CyclePurchase::new("c1".to_owned(), key(1), Origin::Demand, bought);
    let mut remaining_msat = |committed_s: u64, now_s: u64| {
        cycle.committed_s = Some(committed_s);
        node.book.mirror_cycles(vec![cycle.clone()], now_s);
        node.book.remaining(&node.policy.limits, Method::Cycle, "", now_s).msat
    };
    // The journal reports the cost itself as long as its date is recent.
    assert_eq!(remaining_msat(NOW_S, NOW_S), 500_000);
    assert_eq!(remaining_msat(NOW_S - 2 * DAY_S, NOW_S - 2 * DAY_S), 500_000);
    assert_eq!(remaining_msat(NOW_S - 2 * DAY_S, NOW_S + 60), 380_000);
    assert_eq!(remaining_msat(NOW_S - 2 * DAY_S, NOW_S + DAY_S), 500_000);
}

#[test]
fn a_wrong_clock_neither_forgives_a_cost_nor_credits_a_sale_twice() {
    for error_s in [-2, -90, 90].map(|days: i64| days * 86_400) {
        let mut node = Node::new(Scope::All);
        node.buy(1, 500).unwrap();
        node.sell(1, 100_000, 1_000);
        node.pass();
        let right_s = node.now_s + 60;
        node.now_s = right_s.saturating_add_signed(error_s);
        let while_wrong_msat = node.buy(1, 500).unwrap();
        node.restart();
        node.now_s = right_s;
        assert_eq!(node.account(1).unrecovered_msat, 400_000 + while_wrong_msat, "{error_s}");
        assert_eq!(node.buy(1, 500), Err("payback_peer"), "{error_s}");
    }
}

#[test]
fn sales_count_again_after_a_clock_that_was_far_ahead() {
    let mut node = Node::new(Scope::All);
    node.now_s += 400 * DAY_S;
    node.buy(1, 500).unwrap();
    node.sell(1, 100_000, 1_000);
    node.pass();
    node.now_s = NOW_S;
    node.pass();
    node.sell(1, 400_000, 1_000);
    assert_eq!(node.account(1).unrecovered_msat, 0);
}

#[test]
fn a_notice_is_due_once_until_the_cost_is_recovered() {
    let mut node = Node::new(Scope::All);
    let peer = key(1).to_string();
    let is_due = |node: &mut Node| {
        node.restart();
        node.book.take_peer_payback_notice(&peer, node.now_s)
    };
    assert!(!is_due(&mut node));
    node.buy(1, 500).unwrap();
    assert_eq!([is_due(&mut node), is_due(&mut node)], [true, false]);
    node.sell(1, 1_000_000, 500);
    node.buy(1, 500).unwrap();
    assert!(is_due(&mut node));
}

#[test]
fn the_routing_fees_of_rebates_to_trusted_members_have_their_own_limit_for_30_days() {
    let mut node = Node::new(Scope::All);
    node.policy.goal = crate::Goal::Balance;
    node.policy.rebate_fees_msat = 1_500_000;
    let fees = [1_500_000, 1].map(|msat| RebateFee { at_ms: NOW_S * 1_000, msat });
    let is_exceeded =
        |node: &Node, days: u64| node.book.exceeds_rebate_fees(&node.policy, NOW_S + days * DAY_S);

    node.book.mirror_rebate_fees(fees[..1].to_vec(), &fees, NOW_S);
    assert!(!is_exceeded(&node, 0));
    node.book.mirror_rebate_fees(fees.to_vec(), &fees, NOW_S);
    node.restart();
    // A later revocation books nothing again.
    node.book.mirror_rebate_fees(fees.to_vec(), &[], NOW_S);

    assert_eq!([0, 30, 31].map(|days| is_exceeded(&node, days)), [true, true, false]);
    assert_eq!(node.book.node_payback(&node.policy.payback, NOW_S).unrecovered_msat, 0);
}

#[test]
fn the_routing_fees_of_rebates_count_once_for_the_node_until_a_profit_recovers_them() {
    let mut node = Node::new(Scope::All);
    let fee = RebateFee { at_ms: NOW_S * 1_000, msat: 600_000 };
    for count in [1, 2, 2] {
        node.book.mirror_rebate_fees(vec![fee; count], &[], NOW_S);
        node.restart();
    }
    assert_eq!([1, 2].map(|peer| node.buy(peer, 500)), [Ok(300_000), Err("payback_node")]);
    let account = |node: &Node| node.book.node_payback(&node.policy.payback, node.now_s);
    assert!(!account(&node).is_overdrawn_by_rebates());
    node.book.mirror_rebate_fees(vec![RebateFee { msat: 1_000, ..fee }], &[], NOW_S);
    assert!(account(&node).is_overdrawn_by_rebates());

    node.sell(1, 600_000, 1_000);
    node.pass();
    assert_eq!([account(&node).unrecovered_msat, account(&node).limit_msat], [901_000, 1_500_000]);
    node.now_s += TRIAL_S;
    assert_eq!(account(&node).unrecovered_msat, 0);
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(46),
        failure_persistence: None,
        ..ProptestConfig::with_cases(64)
    })]

    /// Neighbours choose every price, and customers every sale, for a month.
    #[test]
    fn no_month_loses_more_than_the_limit(
        steps in prop::collection::vec(
            (0..5_u8, 1..3_000_u64, 0..3_000_000_u64, 0..1_000_u64, any::<bool>()),
            1..120,
        ),
    ) {
        let mut node = Node::new(Scope::All);
        let mut spent_msat = 0;
        for (peer, price_ppm, sold_sat, fee_ppm, restarts) in steps {
            spent_msat += node.buy(peer, price_ppm).unwrap_or(0);
            let earned_msat: u64 = node.forwards.iter().map(|forward| forward.3).sum();
            let start_msat = 1_500_000.max(earned_msat.saturating_sub(spent_msat) / 10);
            prop_assert!(spent_msat <= earned_msat + start_msat);
            node.sell(peer, sold_sat, fee_ppm);
            node.now_s += 6 * 3_600 - 60;
            if restarts {
                node.restart();
            }
        }
    }
}
