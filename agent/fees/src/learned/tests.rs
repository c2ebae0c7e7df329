//! The shipped rule file on a node with scripted customers.

mod reinstall;

use super::*;
use crate::demand::{channel_state, record_forward};
use crate::evaluate_advised;
use crate::learn::HOUR_S;
use crate::learn::demand::RatePeriod;
use crate::learn::span::{Sample, Span};
use crate::learn::traffic::{DemandModel, RecordedHistory, Transfer};
use crate::rules::Options;
use crate::state::Forward;
use serde_json::json;

const SHIPPED: &str = include_str!("../../examples/learned.conf");
const CAPACITY_SAT: i64 = 5_000_000;

struct TestNode {
    rules: Rules,
    tuning: Tuning,
    fault: Option<String>,
    state: NodeState,
    history: RecordedHistory,
    memory: Memory,
    costs: RefillCosts,
    /// The explanation of the first channel's last rate.
    why: String,
    question: Option<String>,
}

/// A channel's peer, its local balance and its rate.
struct TestChannel(&'static str, i64, i64);

fn compile(rules: &str) -> Rules {
    Rules::compile(rules, "rules", &mut |_| Err(String::new()), Options::default()).unwrap()
}

fn market_rules() -> String {
    SHIPPED.replace("= my_rates", "= market_rates")
}

impl TestNode {
    fn new(rules: &str, channels: &[TestChannel]) -> Self {
        let limits = json!({ "chan_reserve_sat": CAPACITY_SAT / 100, "min_htlc_msat": 1,
            "max_pending_amt_msat": 1_000_000_000 });
        let channel = |(id, &TestChannel(peer, local_sat, fee_ppm)): (usize, &TestChannel)| {
            json!({ "chan_id": id + 1, "remote_pubkey": peer, "active": true,
                "capacity": CAPACITY_SAT, "local_balance": local_sat, "remote_balance": 1,
                "local_constraints": limits, "remote_constraints": limits,
                "local_policy": crate::state::Policy { fee_ppm, ..Default::default() } })
        };
        let channels: Vec<_> = channels.iter().enumerate().map(channel).collect();
        let node =
            json!({ "pubkey": "me", "version": "0.20.1", "block_height": 900_000, "now": 0 });
        Self {
            rules: compile(rules),
            tuning: Tuning::default(),
            fault: None,
            state: serde_json::from_value(json!({ "node": node, "channels": channels })).unwrap(),
            history: RecordedHistory::default(),
            memory: Memory::default(),
            costs: RefillCosts::new(),
            why: String::new(),
            question: None,
        }
    }

    fn rates(&self) -> Vec<i64> {
        self.state.channels.iter().map(|channel| channel.local_policy.fee_ppm).collect()
    }

    /// A payment through the first channel, whose sender pays up to `max_ppm`.
    fn pay(&mut self, sat: i64, max_ppm: i64) {
        let at_s = self.state.node.now;
        let channel = &mut self.state.channels[0];
        let ppm = channel.local_policy.fee_ppm;
        if ppm > max_ppm {
            return;
        }
        if channel.funds.local_balance - sat < CAPACITY_SAT / 100 {
            let failure = Transfer { at_s, amount_msat: sat.unsigned_abs() * 1_000 };
            return self.history.channels.entry(1).or_default().failed.push(failure);
        }
        channel.funds.local_balance -= sat;
        let forward = Forward {
            timestamp: at_s,
            chan_id_in: 99,
            chan_id_out: 1,
            amt_in_sat: sat,
            amt_out_sat: sat,
            fee_msat: Some(sat * ppm / 1_000),
        };
        record_forward(&mut self.history, &forward);
    }

    /// A payment through the first channel, and then one back that restores its balance.
    fn pay_and_return(&mut self, sat: i64, max_ppm: i64) {
        let before_sat = self.state.channels[0].funds.local_balance;
        self.pay(sat, max_ppm);
        if std::mem::replace(&mut self.state.channels[0].funds.local_balance, before_sat)
            < before_sat
        {
            let arrival =
                Transfer { at_s: self.state.node.now + 1, amount_msat: sat.unsigned_abs() * 1_000 };
            self.history.channels.entry(1).or_default().incoming.push(arrival);
        }
    }

    /// Lets days go by before the agent's first pass, with a payment after each `gap_h`.
    fn trade_unobserved(&mut self, days: i64, gap_h: i64) {
        for _ in 0..days * 24 / gap_h {
            self.pay_and_return(400_000, i64::MAX);
            self.state.node.now += gap_h * HOUR_S;
        }
    }

    fn set_by_hand(&mut self, fee_ppm: u32) {
        self.state.channels[0].local_policy.fee_ppm = fee_ppm.into();
        let at_s = self.state.node.now;
        self.memory
            .operator_rates
            .insert(1, OperatorRate { fee_ppm, origin: RateOrigin::Foreign, at_s });
    }

    /// Runs a pass, and lets twelve hours go by with `each_hour`.
    fn pass(&mut self, mut each_hour: impl FnMut(&mut Self)) {
        let node = &self.state.node;
        let at_s = node.now;
        let states: Vec<_> =
            self.state.channels.iter().map(|channel| channel_state(node, channel, 0, 0)).collect();
        let Ok(demand) = DemandModel::default().estimate(&states, &self.history, at_s);
        let learned = LearnedFees::tuned(
            &self.rules,
            &self.state,
            &demand,
            &self.memory,
            &self.costs,
            &self.tuning,
        );
        self.fault = learned.fault();
        self.question = learned.start_question();
        let decisions = evaluate_advised(&self.rules, &self.state, Some(&learned)).decisions;
        self.memory.starts.extend(learned.new_starts);
        self.why = decisions[0].notes.concat();
        for (channel, decision) in self.state.channels.iter_mut().zip(decisions) {
            let policy = &mut channel.local_policy;
            policy.fee_ppm = decision.update.map_or(policy.fee_ppm, |update| update.fee_ppm as i64);
            let records = self.history.channels.entry(channel.chan_id).or_default();
            let span = Span { from_s: at_s, to_s: i64::MAX };
            records.rates.push(RatePeriod { span, fee_ppm: policy.fee_ppm as u32 });
            let outbound_msat = channel.funds.local_balance.unsigned_abs() * 1_000;
            records.samples.push(Sample { at_s, outbound_msat, active: true });
        }
        for _ in 0..12 {
            self.state.node.now += HOUR_S / 2;
            each_hour(self);
            self.state.node.now += HOUR_S / 2;
        }
    }

    fn idle(&mut self, days: u32) {
        (0..2 * days).for_each(|_| self.pass(|_| {}));
    }
}

#[test]
fn an_idle_channel_keeps_the_operators_rate_at_any_starting_balance() {
    for local_sat in [51_000, 2_500_000, 4_900_000] {
        let mut node = TestNode::new(SHIPPED, &[TestChannel("a", local_sat, 600)]);
        for _ in 0..40 {
            node.idle(1);
            assert_eq!(node.rates(), [600], "{}", node.why);
        }
    }
}

#[test]
fn failed_forwards_alone_raise_no_rate() {
    let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 60_000, 600)]);
    (0..20).for_each(|_| node.pass(|node| node.pay(400_000, 5_000)));
    assert_eq!(node.rates(), [600]);
}

#[test]
fn a_default_rate_is_replaced_at_once_and_a_chosen_one_only_raised_to_the_floor() {
    let channels = [TestChannel("a", 4_900_000, 1), TestChannel("b", 4_900_000, 2)];
    let mut node = TestNode::new(SHIPPED, &channels);
    node.pass(|_| {});
    assert!((200..500).contains(&node.rates()[0]), "{}", node.why);
    assert!(node.why.contains("from a usual"), "{}", node.why);
    assert_eq!(node.rates()[1], 50);
}

#[test]
fn selling_out_raises_the_rate_and_the_sentence_says_why() {
    let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 4_900_000, 100)]);
    node.pass(|node| node.pay(400_000, 5_000));
    node.pass(|_| {});
    assert!(node.rates() == [200] && node.why.ends_with("at most doubles a rate"), "{}", node.why);
    node.idle(2);
    assert!(node.rates()[0] > 1_000, "{}", node.why);
    for part in ["from your 100 ppm at 98 %", "the balance of 2 % makes", "recent sales make"] {
        assert!(node.why.contains(part), "{}", node.why);
    }
}

#[test]
fn a_rate_that_drives_all_customers_away_comes_back() {
    let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 4_900_000, 300)]);
    for _ in 0..60 {
        node.pass(|node| node.pay(20_000, 400));
    }
    let sold_sat = 4_900_000 - node.state.channels[0].funds.local_balance;
    assert!(sold_sat > 3_000_000, "{sold_sat} sat; {}", node.why);
}

#[test]
fn parallel_channels_have_one_rate_and_a_new_one_takes_the_operators() {
    let channels = [TestChannel("a", 2_500_000, 900), TestChannel("a", 4_900_000, 1)];
    let mut node = TestNode::new(SHIPPED, &channels);
    node.pass(|_| {});
    assert_eq!(node.rates(), [900, 900]);
    for _ in 0..6 {
        node.pass(|node| node.pay(50_000, 5_000));
        assert_eq!(node.rates()[0], node.rates()[1]);
    }
    assert_ne!(node.rates()[0], 900);
}

#[test]
fn a_channel_that_a_peer_opens_later_does_not_replace_the_operators_rate() {
    let channels = [TestChannel("a", 2_500_000, 2_000), TestChannel("a", 0, 100)];
    let mut node = TestNode::new(SHIPPED, &channels);
    let opened_later = node.state.channels.pop().unwrap();
    node.idle(1);
    node.state.channels.push(opened_later);
    node.idle(3);
    assert_eq!(node.rates(), [2_000, 2_000]);
}

#[test]
fn a_reopened_channel_starts_from_the_rate_and_the_balance_of_the_closed_one() {
    let mut closed = TestNode::new(SHIPPED, &[TestChannel("a", 4_900_000, 1_500)]);
    closed.idle(1);
    let start = closed.memory.starts[&1];

    for local_sat in [0, 4_900_000] {
        let mut node = TestNode::new(SHIPPED, &[TestChannel("a", local_sat, 1)]);
        node.memory.note_closed("a".to_owned(), start);
        node.pass(|_| {});
        assert_eq!(node.memory.starts[&1].anchor, start.anchor);
        assert!(node.rates()[0] >= 1_400, "{:?}", node.rates());
    }
}

#[test]
fn dust_neither_raises_its_channels_rate_nor_lowers_an_idle_ones() {
    let channels = [TestChannel("a", 4_900_000, 600), TestChannel("b", 4_900_000, 600)];
    let mut node = TestNode::new(SHIPPED, &channels);
    (0..20).for_each(|_| node.pass(|node| node.pay(1, 5_000)));
    assert_eq!(node.rates(), [600, 600]);
}

#[test]
fn a_rebalance_does_not_lower_the_rate_below_its_own_cost() {
    let rate_after_refill = |cost_ppm| {
        let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 60_000, 1_000)]);
        node.idle(1);
        node.state.channels[0].funds.local_balance = 4_000_000;
        node.costs.insert(1, cost_ppm);
        node.idle(2);
        node.rates()[0]
    };
    assert!(rate_after_refill(0) < 780);
    assert_eq!(rate_after_refill(800), 800);
}

#[test]
fn a_rate_set_by_hand_is_held_and_becomes_the_new_start() {
    let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 2_500_000, 300)]);
    node.idle(2);
    node.set_by_hand(1_200);
    node.pass(|_| {});
    assert!(node.why.contains("set outside DEBAL"), "{}", node.why);
    node.idle(3);
    assert_eq!(node.why, "learned: 1200 ppm, from your 1200 ppm at 50 % local balance");
}

#[test]
fn trial_keys_hold_learning_up_until_the_channel_sells_out() {
    let rules = SHIPPED.replace("[default]\n", "[default]\nfee_ppm = 200\ntrial_min_hours = 100\n");
    let mut node = TestNode::new(&rules, &[TestChannel("a", 4_900_000, 700)]);
    node.pass(|node| node.pay(400_000, 5_000));
    assert!(node.rates() == [200] && node.why.contains("collecting data"), "{}", node.why);
    node.pass(|_| {});
    assert!(node.rates()[0] > 200, "{}", node.why);
}

#[test]
fn limits_hold_at_once_and_a_step_below_the_threshold_still_moves() {
    let rules = "[default]\nstrategy = inbound_discount\ninbound_mode = off\nfee_ppm = 430\n\
                 min_fee_ppm = 400\nmax_fee_ppm_step = 5\n";
    let mut node = TestNode::new(rules, &[TestChannel("a", 2_500_000, 1)]);
    let mut rates = Vec::new();
    for _ in 0..7 {
        node.pass(|_| {});
        rates.extend(node.rates());
    }
    assert_eq!(rates, [400, 405, 410, 415, 420, 425, 425]);
}

#[test]
fn a_peer_that_never_had_stock_does_not_disable_the_evidence_of_others() {
    let rate = |channels: &[TestChannel]| {
        let mut node = TestNode::new(SHIPPED, channels);
        (0..4).for_each(|_| node.pass(|node| node.pay_and_return(50_000, 5_000)));
        assert!(node.why.contains("the evidence of 36 forwards"), "{}", node.why);
        node.rates()[0]
    };
    let channels = [TestChannel("a", 2_500_000, 100), TestChannel("b", 0, 100)];
    assert_eq!(rate(&channels), rate(&channels[..1]));
}

#[test]
fn outflow_that_returns_sells_out_only_a_channel_that_stays_low() {
    let first_rate = |local_sat| {
        let mut node = TestNode::new(SHIPPED, &[TestChannel("a", local_sat, 528)]);
        node.trade_unobserved(20, 2);
        node.pass(|_| {});
        node.rates()[0]
    };
    assert_eq!(first_rate(4_300_000), 528);
    assert!(first_rate(460_000) > 750);
}

#[test]
fn a_full_channel_that_has_lost_its_customers_gets_cheaper_but_not_over_a_weekend() {
    let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 4_900_000, 2_000)]);
    (0..40).for_each(|_| node.pass(|node| node.pay_and_return(100_000, 5_000)));
    node.idle(2);
    assert!(node.rates()[0] >= 2_000, "{}", node.why);
    (0..12).for_each(|_| node.pass(|node| node.pay(1, 5_000)));
    assert!((900..1_200).contains(&node.rates()[0]), "{}", node.why);
    assert!(node.why.contains("the loss of its customers"), "{}", node.why);
    (0..8).for_each(|_| node.pay_and_return(100_000, 5_000));
    node.pass(|_| {});
    assert!(node.why.contains("the loss of its customers"), "one burst: {}", node.why);
}

#[test]
fn a_quiet_node_needs_more_than_a_few_sales_to_go_below_the_operators_rate() {
    let lowest_rate = |cut_bursts| {
        let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 4_900_000, 3_000)]);
        node.tuning.cut_bursts = cut_bursts;
        let week = |_| {
            node.pay(30_000, 5_000);
            node.idle(7);
            node.rates()[0]
        };
        (0..8).map(week).min().unwrap()
    };
    assert_eq!(lowest_rate(Tuning::default().cut_bursts), 3_000);
    assert!(lowest_rate(0.0) < 2_500);
}

#[test]
fn a_default_rate_counts_as_chosen_after_sales_at_a_higher_one() {
    let first_rate = |earlier_ppm| {
        let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 2_500_000, earlier_ppm)]);
        node.trade_unobserved(5, 24);
        node.state.channels[0].local_policy.fee_ppm = 1;
        node.pass(|_| {});
        node.rates()[0]
    };
    assert_eq!(first_rate(200), 50);
    assert_eq!(first_rate(1), 330);
}

#[test]
fn market_rates_follow_the_balance_in_steps_and_the_operators_rates_come_back() {
    let channels = [
        TestChannel("a", 2_500_000, 2_000),
        TestChannel("b", 4_900_000, 600),
        TestChannel("c", 100_000, 60),
    ];
    let mut node = TestNode::new(SHIPPED, &channels);
    node.idle(1);
    node.rules = compile(&market_rules());
    assert!(needs_competitors(&node.rules, &node.state, &node.memory));
    node.pass(|_| {});
    assert_eq!(node.rates(), [1_000, 300, 120]);
    assert!(node.why.contains("from a market rate of 430 ppm at 50 %"), "{}", node.why);
    assert!(!needs_competitors(&node.rules, &node.state, &node.memory));
    node.idle(3);
    assert_eq!(node.rates(), [430, 150, 1_521]);
    node.rules = compile(SHIPPED);
    node.idle(3);
    assert_eq!(node.rates(), [2_000, 600, 60]);
}

#[test]
fn a_later_rate_by_hand_or_a_fee_ppm_outranks_market_rates() {
    let mut node = TestNode::new(&market_rules(), &[TestChannel("a", 2_500_000, 300)]);
    node.idle(1);
    node.set_by_hand(1_200);
    node.idle(3);
    assert_eq!(node.why, "learned: 1200 ppm, from your 1200 ppm at 50 % local balance");

    let rules = market_rules() + "[mine]\nchan.id = 1\nstrategy = static\nfee_ppm = 700\n";
    let mut node =
        TestNode::new(&rules.replace("[default]", "[DEFAULT]"), &[TestChannel("a", 2_500_000, 1)]);
    node.pass(|_| {});
    assert_eq!(node.why, "learned: 700 ppm, from your 700 ppm at 50 % local balance");
}

#[test]
fn a_start_is_read_as_people_write_it_and_a_wrong_one_changes_nothing() {
    let rate = |line: &str| {
        let rules = SHIPPED.replace("learning_start = my_rates", line);
        let mut node = TestNode::new(&rules, &[TestChannel("a", 2_500_000, 1)]);
        node.pass(|_| {});
        node.rates()[0]
    };
    assert_eq!(rate(""), 330);
    assert_eq!(rate("Learning_Start: \"Market rates\""), 430);
    assert_eq!(rate("learning_start = marked"), 1);
}

#[test]
fn a_rate_that_is_not_finite_is_reported_and_the_present_one_stays() {
    let rules = SHIPPED.replace("[default]\n", "[default]\nfee_ppm = 200\n");
    let mut node = TestNode::new(&rules, &[TestChannel("a", 2_500_000, 700)]);
    node.tuning.pooled_weight = f64::NEG_INFINITY;
    node.pass(|_| {});
    assert_eq!(node.rates(), [700]);
    assert!(node.fault.unwrap().starts_with("the learned fee of 0x0x1 is not a finite number"));
}

#[test]
fn a_new_parallel_channel_with_a_high_rate_does_not_raise_the_old_one() {
    let channels = [TestChannel("a", 2_500_000, 100), TestChannel("a", 0, 2_000)];
    let mut node = TestNode::new(SHIPPED, &channels);
    let opened_later = node.state.channels.pop().unwrap();
    node.idle(1);
    node.state.channels.push(opened_later);
    node.pass(|_| {});
    assert_eq!(node.rates(), [100, 100]);
}

#[test]
fn a_market_start_waits_for_the_graph_and_outlasts_another_section() {
    let low = "[low]\nchan.max_local_balance = 99\nstrategy = static\nfee_ppm = 1720\nlearning_enabled = true\n";
    let mut node = TestNode::new(&(market_rules() + low), &[TestChannel("a", 2_500_000, 300)]);
    node.memory.lacks_competitors = true;
    node.idle(1);
    assert_eq!(node.rates(), [300]);
    node.memory.lacks_competitors = false;
    node.idle(1);
    node.tuning.market_ppm = 900.0;
    for (local_sat, expected_ppm) in [(0, 1_720), (2_500_000, 430)] {
        node.state.channels[0].funds.local_balance = local_sat;
        node.idle(2);
        assert_eq!(node.rates(), [expected_ppm], "{}", node.why);
    }
}

#[test]
fn a_rate_that_the_operator_raised_before_the_start_does_not_return_to_that_of_its_sales() {
    let mut node = TestNode::new(SHIPPED, &[TestChannel("a", 2_500_000, 100)]);
    node.pay(400_000, 5_000);
    node.state.node.now += HOUR_S;
    node.state.channels[0].local_policy.fee_ppm = 900;
    node.idle(1);
    assert_eq!(node.rates(), [900], "{}", node.why);
}
