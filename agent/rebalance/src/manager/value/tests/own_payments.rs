//! The node's own payments and receipts reserve liquidity, but never justify a paid rebalance.

use super::*;
use debal_fees::learn::traffic::{OwnPayment, OwnTally};
use debal_liquidity::capacity::{Direction, Role};

const DRAINING: TestChannel =
    TestChannel { local_sat: 300_000, fee_ppm: 1_000, outgoing: 18, ..QUIET };

impl TestNode {
    /// Gives the first channel two payments a day for a week.
    pub(super) fn with_own(mut self, direction: Direction, sat: u64) -> Self {
        let mut tally = OwnTally::default();
        for age in (0..14).rev() {
            tally.add(&OwnPayment {
                at_s: NOW_S as i64 - age * 43_200,
                is_receipt: direction == Direction::Receive,
                parts_msat: [(self.id(0), sat * 1_000)].into(),
            });
        }
        let mut demand = debal_fees::demand::estimate(&self.state(), TERMS.demand_days);
        demand.add_own_payments(&tally, NOW_S as i64);
        self.demand = Some(Arc::new(demand));
        self
    }
}

#[test]
fn balance_that_payments_need_is_no_source_and_is_withheld_in_tenths() {
    let node = || TestNode::new(&[TestChannel { fee_ppm: 100, ..QUIET }, DRAINING]);
    assert!(node().pass().payments.contains_key(&[0, 1]));
    assert!(node().with_own(Direction::Send, 300_000).pass().payments.is_empty());
    let offered_sat = |sat| node().with_own(Direction::Send, sat).first_offer().send.total_sat();
    assert_eq!(
        [1, 165_000, 175_000, 300_000].map(offered_sat),
        [3_400_000, 1_400_000, 1_400_000, 0]
    );
}

#[test]
fn inbound_capacity_that_sales_need_is_not_offered_unless_a_target_says_so() {
    let node = TestNode::new(&[TestChannel { local_sat: 600_000, ..QUIET }]);
    assert!(node.first_offer().receive.total_sat() >= 1_900_000);
    let mut shop = node.with_own(Direction::Receive, 250_000);
    assert_eq!(shop.first_offer().receive.total_sat(), 0);
    shop.policy.enforce_target = true;
    assert!(shop.first_offer().receive.total_sat() >= 1_900_000);
}

#[test]
fn under_the_goal_balance_only_a_declared_role_keeps_liquidity() {
    let node = TestNode::new(&[TestChannel { local_sat: 600_000, ..QUIET }]);
    let mut shop = node.with_own(Direction::Receive, 250_000);
    shop.policy.goal = debal_liquidity::Goal::Balance;
    assert!(shop.first_offer().receive.total_sat() > 0);
    shop.policy.role = Some(Role::Receiver);
    assert_eq!(shop.first_offer().receive.total_sat(), 0);
}

#[test]
fn sales_replace_a_rebalance_and_payments_raise_no_bid() {
    for learned in [false, true] {
        let node = || TestNode { learned, ..TestNode::new(&[DRAINING]) };
        let router = node().first_offer();
        assert!(router.has_bid());
        assert!(!node().with_own(Direction::Receive, 200_000).first_offer().has_bid(), "{learned}");
        assert_eq!(node().with_own(Direction::Send, 150_000).first_offer().receive, router.receive);
    }
}

fn with_thresholds() -> TestNode {
    let mut node = TestNode::new(&[TestChannel { local_sat: 300_000, ..QUIET }]);
    node.policy.thresholds = Thresholds::new(0, 200_000, Duration::from_secs(7_200));
    node
}

#[test]
fn a_threshold_that_own_payments_have_crossed_is_reported_and_buys_nothing() {
    let mut node = with_thresholds();
    node.policy.serves_requests = true;
    let router = node.pass();
    assert!(router.offers[0].has_bid() && !router.urgent.is_empty());
    let payer = node.with_own(Direction::Send, 150_000).pass();
    assert!(!payer.offers[0].has_bid() && payer.urgent.is_empty());
    assert!(payer.requests[0].needs_action);
    assert!(payer.requests[0].text().contains("own payments"), "{:?}", payer.requests);
}

#[test]
fn an_empty_channel_without_demand_needs_no_action_while_its_peer_is_offline() {
    let mut node = TestNode { online: false, ..with_thresholds() };
    assert!(!node.pass().requests[0].needs_action);
    node.channels[0].outgoing = 18;
    assert!(node.pass().requests[0].needs_action);
}
