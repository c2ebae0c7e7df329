//! The prices that follow from the valuation.

mod bounds;
mod finite;
mod loops;
mod own_payments;

use crate::engine::node::{Info, LocalChannel, PublicGraph};
use crate::manager::advice::Advisor;
use crate::manager::config::{Mode, Terms};
use crate::manager::offers::{Bidding, GroupTerms};
use crate::manager::requests::{AnsweredRequest, Decisions};
use crate::manager::snapshot::NodeSnapshot;
use crate::manager::survey::Survey;
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::{NodeState, Options, Rules};
use debal_learn::needs::{MODEL, NeedModel};
use debal_liquidity::{
    ChannelSettings, Method, Need, Policy, Quote, Source, Spending, Thresholds, choose,
};
use debal_protocol::cycles::{Offer, Tiers};
use debal_types::NodeKey;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CAPACITY_SAT: u64 = 5_000_000;
const NOW_S: u64 = 30 * 86_400;
const OLD_BLOCK: u64 = 700_000;
const HEIGHT: u32 = 800_000;
const FIXED_FEES: &str = "[default]\nstrategy = ignore\n";
const PROPORTIONAL_FEES: &str =
    "[default]\nstrategy = proportional\nmin_fee_ppm = 50\nmax_fee_ppm = 1500\n";
const TERMS: Terms = Terms {
    mode: Mode::Act,
    target_ppm: 500_000,
    band_ppm: 50_000,
    floor_ppm: Some(500_000),
    fee_max_ppm: 1_000,
    hour_msat: u64::MAX / 4,
    day_msat: u64::MAX / 4,
    peer_msat: u64::MAX / 4,
    cooldown_s: 0,
    demand_days: 7,
    horizon_h: 168,
    margin_ppm: 200_000,
};

#[derive(Clone, Copy, Debug)]
struct TestChannel {
    block: u64,
    local_sat: u64,
    fee_ppm: u64,
    /// The number of forwards, of 100,000 sat each, that left through the channel in the last week.
    outgoing: u64,
    incoming: u64,
}

const QUIET: TestChannel = TestChannel {
    block: OLD_BLOCK,
    local_sat: 4_900_000,
    fee_ppm: 2_000,
    outgoing: 0,
    incoming: 0,
};

#[derive(Debug)]
struct TestNode {
    channels: Vec<TestChannel>,
    rules: &'static str,
    policy: Policy,
    learned: bool,
    model: NeedModel,
    online: bool,
    /// Whether all channels have the same peer.
    parallel: bool,
    /// The number of forwards of 100,000 sat that have failed on each channel.
    failures: u64,
    /// The amount that each channel forwarded before the last week.
    earlier_sales_sat: u64,
    /// The fee rate that last week's forwards paid; `None` for the channel's current rate.
    paid_ppm: Option<u64>,
    /// The inbound fee discount on every channel.
    discount_ppm: i64,
    book: Spending,
    /// A fixed demand, for tests that change balances. The state has no balance history, so an
    /// estimate from it would change with the balances.
    demand: Option<Arc<NodeDemand>>,
}

/// The decisions of one pass, by channel index.
struct Pass {
    /// The reason code of each channel's decision.
    codes: Vec<&'static str>,
    offers: Vec<Offer>,
    urgent: BTreeSet<u64>,
    requests: Vec<AnsweredRequest>,
    /// The most that a circular payment of `STEP_SAT` may cost, by source and target channel.
    payments: BTreeMap<[usize; 2], u64>,
}

impl TestNode {
    fn new(channels: &[TestChannel]) -> Self {
        let policy = Policy::from(&TERMS);
        Self {
            channels: channels.to_vec(),
            rules: FIXED_FEES,
            policy,
            learned: false,
            model: NeedModel::read(MODEL).unwrap(),
            online: true,
            parallel: false,
            failures: 0,
            earlier_sales_sat: 0,
            paid_ppm: None,
            discount_ppm: 0,
            book: Spending::default(),
            demand: None,
        }
    }

    fn id(&self, index: usize) -> u64 {
        self.channels[index].block << 40 | index as u64
    }

    fn state(&self) -> NodeState {
        let limits =
            json!({ "chan_reserve_sat": 0, "min_htlc_msat": 1, "max_pending_amt_msat": 1 });
        let mut channels = Vec::new();
        let mut forwards = Vec::new();
        let mut failed = Vec::new();
        for (index, channel) in self.channels.iter().enumerate() {
            let id = self.id(index).to_string();
            let policy = debal_fees::state::Policy {
                fee_ppm: channel.fee_ppm as i64,
                inbound_fee_ppm: -self.discount_ppm,
                ..Default::default()
            };
            channels.push(
                json!({ "chan_id": id, "remote_pubkey": format!("{index:02}"), "active": true,
                "capacity": CAPACITY_SAT, "local_balance": channel.local_sat,
                "remote_balance": CAPACITY_SAT - channel.local_sat, "local_constraints": limits,
                "remote_constraints": limits, "local_policy": policy }),
            );
            let forward = |number: u64, from: &str, to: &str| {
                json!({ "timestamp": NOW_S - 1 - number * 3_600, "chan_id_in": from,
                    "chan_id_out": to, "amt_in_sat": 100_050, "amt_out_sat": 100_000 })
            };
            // An inbound discount needs a real incoming channel, so discounted forwards arrive over
            // the node's last channel.
            let last = self.channels.len() - 1;
            let is_discounted = self.discount_ppm > 0 && index != last;
            let source = if is_discounted { self.id(last).to_string() } else { "1".to_owned() };
            forwards.extend((0..channel.outgoing).map(|number| {
                let mut sale = forward(number, &source, &id);
                sale["fee_msat"] = json!(100 * self.paid_ppm.unwrap_or(channel.fee_ppm));
                sale
            }));
            forwards.extend((0..channel.incoming).map(|number| forward(number, &id, "1")));
            failed.extend((0..self.failures).map(|number| {
                json!({ "timestamp": NOW_S - 1 - number * 3_600, "chan_id_out": id,
                    "amt_msat": 100_000_000 })
            }));
        }
        let node = json!({ "pubkey": "02", "version": "0.20.1", "block_height": HEIGHT,
            "now": NOW_S, "forwards": forwards, "failed_forwards": failed });
        serde_json::from_value(json!({ "node": node, "channels": channels })).unwrap()
    }

    fn snapshot(&self) -> NodeSnapshot {
        let channel = |(index, channel): (usize, &TestChannel)| LocalChannel {
            id: self.id(index),
            peer: NodeKey([if self.parallel { 0 } else { index as u8 }; 33]),
            name: String::new(),
            capacity_sat: CAPACITY_SAT,
            local_sat: channel.local_sat,
            commitment_sat: 0,
            can_send_sat: channel.local_sat,
            can_receive_sat: CAPACITY_SAT - channel.local_sat,
            usable: self.online,
            closing: false,
            htlcs: Vec::new(),
            splice: None,
        };
        NodeSnapshot {
            info: Info { key: NodeKey([9; 33]), name: String::new(), height: HEIGHT },
            channels: self.channels.iter().enumerate().map(channel).collect(),
            graph: PublicGraph::default(),
            now_s: NOW_S,
        }
    }

    fn pass(&self) -> Pass {
        let no_files = &mut |_: &str| Err(String::new());
        let rules = Rules::compile(self.rules, "", no_files, Options::default()).unwrap();
        let state = self.state();
        let snapshot = self.snapshot();
        let policy = Arc::new(self.policy.clone());
        let curves = Default::default();
        let mut survey = Survey::new(
            &TERMS,
            policy,
            &snapshot,
            (&rules, &state),
            self.book.clone(),
            BTreeSet::new(),
        )
        .with_history(self.demand.clone(), &curves);
        if self.learned {
            survey.advisor = Arc::new(Advisor::deciding(self.model.clone()));
        }
        survey.sales_sat =
            snapshot.channels.iter().map(|channel| (channel.id, self.earlier_sales_sat)).collect();
        survey.find_requests(&BTreeMap::new());
        let needs = snapshot
            .channels
            .iter()
            .filter_map(|channel| Some((channel.id, survey.assess(channel).1?)));
        let needs: BTreeMap<u64, Need> = needs.collect();
        // Without a route of its own, a member bids its maximum price.
        let mut bidding = Bidding::default();
        let offered =
            snapshot.channels.iter().filter(|channel| !survey.only_takes_surplus(channel));
        offered.for_each(|channel| bidding.record_search(channel.id, &[], NOW_S));
        let terms = GroupTerms {
            public: snapshot.channels.iter().map(|channel| channel.id).collect(),
            has_partners: true,
            lend_band_ppm: 200_000,
            exposure_sat: u64::MAX,
            ..GroupTerms::default()
        };
        let offers = bidding.offers(&survey, &terms, &needs);
        let verdict = |channel: &LocalChannel| (channel.clone(), survey.assess(channel).0.verdict);
        let channels: Vec<_> = snapshot.channels.iter().map(verdict).collect();
        let decisions = Decisions {
            channels: &channels,
            details: &BTreeMap::new(),
            proposals: &[],
            asks_ppm: BTreeMap::new(),
        };
        let requests = survey.answer_requests(&decisions);
        let mut payments = BTreeMap::new();
        for (to, target) in snapshot.channels.iter().enumerate() {
            let Some(need) = needs.get(&target.id).filter(|need| need.amount_sat >= STEP_SAT)
            else {
                continue;
            };
            for (from, source) in
                snapshot.channels.iter().enumerate().filter(|(from, _)| *from != to)
            {
                if let Some(cost_msat) = highest_own_price(&survey, need, source) {
                    payments.insert([from, to], cost_msat);
                }
            }
        }
        Pass {
            codes: channels.iter().map(|(_, verdict)| verdict.code).collect(),
            offers: offers.peers.into_values().collect(),
            urgent: offers.urgent,
            requests,
            payments,
        }
    }

    fn first_offer(&self) -> Offer {
        self.pass().offers.swap_remove(0)
    }
}

/// The amount of every rebalance in the property test; fixed, so that balances recur.
const STEP_SAT: u64 = CAPACITY_SAT / 40;

fn highest_own_price(survey: &Survey<'_>, need: &Need, source: &LocalChannel) -> Option<u64> {
    let source = survey.state_of(source);
    if survey.spare_for(need, &source) < STEP_SAT {
        return None;
    }
    let loss_msat = survey.value(&source).unwrap().loss_msat(source.local_sat, STEP_SAT);
    let quote = Quote::new(Method::Circular, STEP_SAT, 0, u64::MAX)
        .with_source(Source::new(source.id, "", loss_msat));
    let chosen = choose(need, vec![quote], &survey.policy, &survey.book, NOW_S).ok()?;
    Some(chosen[0].quote.max_cost_msat).filter(|msat| *msat > 0)
}

fn tiers(tiers: &Tiers) -> Vec<(u64, u32)> {
    tiers.iter().map(|tier| (tier.amount_sat, tier.price_ppm)).collect()
}

#[test]
fn an_idle_channel_charges_a_share_of_its_fee_rate_and_requests_no_free_cycle() {
    let offer = TestNode::new(&[QUIET]).first_offer();
    assert_eq!(tiers(&offer.send), [(2_400_000, 300), (1_000_000, 300)]);
    assert!(offer.send.iter().all(|tier| !tier.wanted));
}

#[test]
fn the_surplus_above_the_operators_target_is_free_and_requests_a_cycle() {
    let mut node = TestNode::new(&[QUIET]);
    node.policy.enforce_target = true;
    let offer = node.first_offer();
    assert_eq!(tiers(&offer.send), [(2_400_000, 0), (1_000_000, 1_000)]);
    assert_eq!(offer.send.iter().map(|tier| tier.wanted).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn an_expensive_surplus_is_free_only_for_cycles_that_serve_the_operators_target() {
    let closed = TestChannel { fee_ppm: 50_000, ..QUIET };
    let empty = TestChannel { local_sat: 500_000, ..QUIET };
    let mut node = TestNode::new(&[closed, empty, empty]);
    assert_eq!(tiers(&node.first_offer().send)[0], (2_400_000, 7_500));

    let settings = ChannelSettings { target_ppm: Some(300_000), ..ChannelSettings::default() };
    node.policy.settings.insert_channel(node.id(1), settings);
    let [source, target, other] = node.pass().offers.try_into().unwrap();
    assert_eq!(tiers(&source.send), [(2_400_000, 0)]);
    assert_eq!(tiers(&target.receive), [(1_000_000, 1_000)]);
    assert_eq!(tiers(&other.receive), []);
}

#[test]
fn a_young_channel_offers_a_tenth_and_nothing_past_its_target() {
    let young = TestChannel { block: u64::from(HEIGHT) - 1_007, ..QUIET };
    let offer = |local_sat| TestNode::new(&[TestChannel { local_sat, ..young }]).first_offer();
    assert_eq!(tiers(&offer(4_900_000).send), [(500_000, 300)]);
    assert_eq!(tiers(&offer(2_600_000).send), [(100_000, 300)]);
    assert_eq!(tiers(&offer(0).receive), [(500_000, 0)]);
    assert_eq!(tiers(&offer(2_500_000).receive), []);
    let filled = TestNode::new(&[TestChannel { incoming: 15, ..young }]).first_offer();
    assert_eq!(filled.send.total_sat() / 1_000, 1_500, "what customers have added");
}

#[test]
fn parallel_channels_do_not_sell_below_what_one_of_them_bids_or_paid() {
    // This channel's demand exceeds the balance of the parallel channel.
    let draining = TestChannel { local_sat: 0, outgoing: 60, ..QUIET };
    let mut node = TestNode::new(&[draining, TestChannel { local_sat: 2_500_000, ..QUIET }]);
    node.parallel = true;
    let offer = node.first_offer();
    assert_eq!(tiers(&offer.receive)[0].1, 1_000);
    assert_eq!(tiers(&offer.send), []);

    node.channels[0] = TestChannel { local_sat: 0, ..QUIET };
    node.book.note_purchase(node.id(0), 1_000_000, 800_000, NOW_S - 60);
    assert_eq!(tiers(&node.first_offer().send), [(1_000_000, 800)]);
}

#[test]
fn failed_forwards_do_not_free_inbound_capacity_that_customers_use() {
    let filling = TestChannel { local_sat: 1_500_000, fee_ppm: 100, incoming: 40, ..QUIET };
    let mut node = TestNode::new(&[filling]);
    assert_eq!(tiers(&node.first_offer().receive), []);
    node.failures = 40;
    assert_eq!(tiers(&node.first_offer().receive), []);
}

#[test]
fn failed_forwards_raise_a_price_only_beside_settled_ones() {
    for learned in [false, true] {
        let bid = |outgoing, earlier_sales_sat| {
            let empty = TestChannel { local_sat: 0, fee_ppm: 1_000, outgoing, ..QUIET };
            let mut node = TestNode::new(&[empty]);
            node.learned = learned;
            node.failures = 40;
            node.earlier_sales_sat = earlier_sales_sat;
            tiers(&node.first_offer().receive)[0].1
        };
        assert_eq!(bid(0, 0), 120, "the least value, less the margin");
        assert_eq!(bid(0, 125_000), 120, "sales at an unknown rate prove none");
        assert!(bid(3, 0) >= if learned { 599 } else { 700 }, "{}", bid(3, 0));
    }
}

#[test]
fn a_small_purchase_does_not_make_failed_forwards_credible() {
    let mut node = TestNode::new(&[TestChannel { local_sat: 50_000, fee_ppm: 1_000, ..QUIET }]);
    node.failures = 40;
    node.earlier_sales_sat = 5_000;
    node.book.note_purchase(node.id(0), 50_000, 40_000, NOW_S - 60);
    assert_eq!(tiers(&node.first_offer().receive)[0].1, 120);
}

#[test]
fn a_bid_counts_on_no_more_than_customers_have_paid_and_will_pay() {
    for learned in [false, true] {
        let bid = |rules, paid_ppm, discount_ppm| {
            let drained = TestChannel { local_sat: 0, fee_ppm: 1_000, outgoing: 20, ..QUIET };
            let node = TestNode::new(&[drained, QUIET]);
            let node = TestNode { learned, rules, paid_ppm, discount_ppm, ..node };
            tiers(&node.first_offer().receive).first().map_or(0, |(_, ppm)| *ppm)
        };
        assert!(bid(FIXED_FEES, None, 0) > 600);
        // The bid is 80 % of the 180 ppm that forwards have paid, rounded down.
        assert_eq!(bid(FIXED_FEES, Some(180), 0), if learned { 144 } else { 143 });
        assert_eq!(bid(FIXED_FEES, None, 800), if learned { 160 } else { 159 });
        assert_eq!(bid("[default]\nstrategy = disable\n", None, 0), 0);
        let when_empty = "[a]\nchan.max_ratio = 0.1\nstrategy = disable\n\
                          [default]\nstrategy = static\n";
        assert!(bid(when_empty, None, 0) > 600);
    }
}

#[test]
fn a_channel_charges_its_rebalancing_cost_until_the_horizon_has_passed() {
    let mut node = TestNode::new(&[QUIET]);
    node.book.note_purchase(node.id(0), 1_000_000, 1_200_000, NOW_S - 7 * 86_400 - 1);
    assert_eq!(tiers(&node.first_offer().send)[0].1, 300);
    node.book.note_purchase(node.id(0), 1_000_000, 900_000, NOW_S - 60);
    assert_eq!(tiers(&node.first_offer().send), [(2_400_000, 900), (1_000_000, 900)]);
}

#[test]
fn inbound_capacity_that_has_a_price_is_not_given_away() {
    let empty = TestChannel { local_sat: 0, fee_ppm: 100, ..QUIET };
    let free_sat =
        |channel| TestNode::new(&[channel, QUIET, QUIET]).first_offer().receive.total_sat();
    // The channel receives for free only up to its target, unless its fee rate is high.
    assert_eq!(free_sat(empty), 2_500_000);
    assert_eq!(free_sat(TestChannel { fee_ppm: 3_000, ..empty }), 3_500_000);
    // Forwards are expected to use 4,002,000 sat of inbound capacity, and pay 500 ppm.
    assert_eq!(free_sat(TestChannel { incoming: 40, ..empty }) / 1_000, 998);
}

#[test]
fn under_the_learned_policy_a_channel_asks_no_less_than_it_bid() {
    let with_sales = |outgoing| {
        let node = TestNode::new(&[TestChannel { local_sat: 2_000_000, outgoing, ..QUIET }]);
        TestNode { learned: true, ..node }
    };
    let bid = |node: &TestNode| tiers(&node.first_offer().receive)[0];
    // Find the lowest demand at which the learned policy bids more than the minimum ask.
    let mut node = (12..40).map(with_sales).find(|node| bid(node).1 > 300).unwrap();
    let (amount_sat, bid_ppm) = bid(&node);
    assert_eq!(tiers(&node.first_offer().send), []);
    node.channels[0].local_sat = 2_500_000;
    let lent = node.first_offer().send;
    let back_msat = lent.price_msat(500_000_000).unwrap();
    assert!(back_msat >= amount_sat * u64::from(bid_ppm) / 1_000, "{lent:?}, bid {bid_ppm}");
}

#[test]
fn under_thresholds_a_request_bids_the_fee_limit_and_asks_follow() {
    let offer = |local_sat| {
        let mut node = TestNode::new(&[TestChannel { local_sat, ..QUIET }]);
        node.policy.thresholds = Thresholds::new(0, 200_000, Duration::ZERO);
        node.policy.serves_requests = true;
        node.first_offer()
    };
    assert_eq!(tiers(&offer(900_000).receive)[0], (1_600_000, 1_000));
    assert!(offer(1_000_000).receive.iter().all(|tier| tier.price_ppm == 0));
    assert_eq!(tiers(&offer(4_000_000).send), [(1_500_000, 300), (1_000_000, 1_000)]);
    assert_eq!(tiers(&offer(4_100_000).send), [(1_600_000, 0), (1_000_000, 1_000)]);
}
