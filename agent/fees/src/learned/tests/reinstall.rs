//! A first start and a reinstall, on nodes whose rates have risen since their sales.

use super::*;

const RAISED_PPM: i64 = 700;

fn resuming_rules() -> Rules {
    compile(&SHIPPED.replace("= my_rates", "= learned_rates"))
}

impl TestNode {
    /// A node that has sold out at these rates, in turn.
    fn sold_out_at(rates: &[i64]) -> Self {
        let mut node = Self::new(SHIPPED, &[TestChannel("a", 4_900_000, 0)]);
        for fee_ppm in rates {
            node.state.channels[0].local_policy.fee_ppm = *fee_ppm;
            for _ in 0..12 / rates.len() {
                node.pay(400_000, 5_000);
                node.state.node.now += 8 * HOUR_S;
            }
        }
        node
    }

    /// Begins a new history at the present rate.
    fn install(&mut self, earlier_agent: EarlierAgent) {
        let at_s = self.state.node.now;
        let fee_ppm = self.rates()[0] as u32;
        let initial = OperatorRate { fee_ppm, origin: RateOrigin::Initial, at_s };
        let first_seen = RatePeriod { span: Span { from_s: at_s, to_s: at_s }, fee_ppm };
        self.history.channels.entry(1).or_default().rates = vec![first_seen];
        self.memory = Memory {
            operator_rates: [(1, initial)].into(),
            installed_s: Some(at_s),
            earlier_agent,
            ..Memory::default()
        };
    }

    fn raised_before_install(sales_ppm: &[i64], earlier_agent: EarlierAgent) -> Self {
        let mut node = Self::sold_out_at(sales_ppm);
        node.state.channels[0].local_policy.fee_ppm = RAISED_PPM;
        node.install(earlier_agent);
        node
    }

    fn starts_at_raised_rate(&self) -> bool {
        self.why.contains(&format!("from your {RAISED_PPM} ppm"))
    }
}

#[test]
fn a_first_start_learns_at_once_from_the_rate_that_its_operator_has_raised() {
    for sales_ppm in [&[300][..], &[200, 300, 450]] {
        let mut node = TestNode::raised_before_install(sales_ppm, EarlierAgent::NotFound);
        node.pass(|_| {});

        assert!(node.starts_at_raised_rate() && node.rates()[0] > RAISED_PPM, "{}", node.why);
        assert!(node.question.as_ref().unwrap().contains("`learning_start = learned_rates`"));

        node.idle(14);
        assert!(node.starts_at_raised_rate(), "{}", node.why);
        assert_eq!(node.question, None);
    }
}

#[test]
fn a_rate_that_its_sales_have_paid_raises_no_question() {
    let mut node = TestNode::raised_before_install(&[RAISED_PPM], EarlierAgent::NotFound);
    node.pass(|_| {});
    assert_eq!(node.question, None);
}

#[test]
fn the_operators_answer_keeps_the_same_sales_from_raising_a_rate_twice() {
    let mut node = TestNode::sold_out_at(&[300]);
    node.idle(2);
    let learned_ppm = node.rates()[0];
    assert!(learned_ppm > 450, "{}", node.why);

    node.rules = resuming_rules();
    node.install(EarlierAgent::NotFound);
    for _ in 0..6 {
        node.pass(|_| {});
        assert_eq!(node.rates(), [learned_ppm], "{}", node.why);
        assert_eq!(node.question, None);
    }
}

#[test]
fn a_late_answer_takes_the_second_rise_back_and_can_be_withdrawn() {
    let mut node = TestNode::raised_before_install(&[300], EarlierAgent::NotFound);
    node.pass(|_| {});
    assert!(node.rates()[0] > RAISED_PPM * 5 / 4, "{}", node.why);

    node.rules = resuming_rules();
    node.pass(|_| {});
    assert!(node.rates()[0].abs_diff(RAISED_PPM) < 35, "{}", node.why);
    assert_eq!(node.question, None);

    node.rules = compile(SHIPPED);
    node.pass(|_| {});
    assert!(node.starts_at_raised_rate(), "{}", node.why);
}

#[test]
fn an_earlier_agent_lowers_the_start_only_where_rates_were_automated() {
    let mut automated = TestNode::raised_before_install(&[200, 300, 450], EarlierAgent::Found);
    automated.idle(2);
    assert!(!automated.starts_at_raised_rate(), "{}", automated.why);
    assert_eq!(automated.question, None);

    let mut first = TestNode::raised_before_install(&[200, 300, 450], EarlierAgent::NotFound);
    first.idle(2);
    assert!(automated.rates()[0] < first.rates()[0], "{}; {}", automated.why, first.why);

    let mut by_hand = TestNode::raised_before_install(&[300], EarlierAgent::Found);
    by_hand.idle(2);
    assert!(by_hand.starts_at_raised_rate() && by_hand.question.is_some(), "{}", by_hand.why);
}

#[test]
fn after_a_reinstall_a_rate_waits_a_day_unless_it_is_the_nodes_default() {
    for earlier_agent in [EarlierAgent::Found, EarlierAgent::Pending] {
        let mut node = TestNode::raised_before_install(&[RAISED_PPM], earlier_agent);
        node.idle(1);
        assert!(node.rates() == [RAISED_PPM] && node.why.ends_with("for a day"), "{}", node.why);
        node.pass(|_| {});
        assert!(node.rates()[0] > RAISED_PPM, "{}", node.why);
    }

    let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 2_500_000, 1)]);
    node.install(EarlierAgent::Found);
    node.pass(|_| {});
    assert_eq!(node.rates(), [330]);
}

#[test]
fn a_stored_start_stays() {
    let mut node = TestNode::raised_before_install(&[200, 300, 450], EarlierAgent::Found);
    node.pass(|_| {});
    node.memory.starts.values_mut().for_each(|start| start.resumed = None);
    let stored = node.memory.starts.clone();

    node.rules = resuming_rules();
    node.idle(2);
    assert!(node.starts_at_raised_rate(), "{}", node.why);
    assert_eq!(node.memory.starts, stored);
}
