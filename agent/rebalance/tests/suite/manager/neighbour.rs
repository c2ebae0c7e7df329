//! A neighbour that pays in a circle, while fees and inbound discounts change.

use async_trait::async_trait;
use debal_fees::state::{Forward, Policy};
use debal_fees::{NodeState, Options, Rules};
use debal_learn::needs::{MODEL, NeedModel};
use debal_liquidity::{Method, Need, Outcome, Proposal, Quote, Reason, Source};
use debal_rebalance::engine::node::{Info, LocalChannel, PublicGraph};
use debal_rebalance::manager::NodeSnapshot;
use debal_rebalance::manager::pass::{Fees, Inputs, Memory, Pass, Quoter};
use debal_rebalance::manager::{Advisor, ApprovalQueue, SpendingFile, Terms};
use debal_types::NodeKey;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

const CAPACITY_SAT: u64 = 5_000_000;
const SOURCE: u64 = 700_000 << 40;
const TARGET: u64 = 700_001 << 40;
const START_S: u64 = 100 * 86_400;
const PASS_S: u64 = 6 * 3_600;
const PEER_LIMIT_MSAT: i64 = 500_000;

/// The neighbour owns the only route, and prices it just below what a need is worth.
struct OnlyRoute;

#[async_trait(?Send)]
impl Quoter for OnlyRoute {
    async fn quotes(&mut self, need: &Need) -> Vec<Result<Quote, Reason>> {
        let cost_msat = need.amount_sat * (need.value_ppm() * 3 / 4).min(1_000) / 1_000;
        let quote = Quote::new(Method::Circular, need.amount_sat, cost_msat, cost_msat);
        vec![Ok(quote.with_source(Source::new(SOURCE, "", 0)))]
    }
}

/// A node with two channels, whose local balances add up to one capacity.
#[derive(Default)]
struct Node {
    target_sat: u64,
    fee_ppm: i64,
    discount_ppm: i64,
    forwards: Vec<Forward>,
    loss_msat: i64,
}

impl Node {
    fn balances(&self) -> [(u64, u64); 2] {
        [(SOURCE, CAPACITY_SAT - self.target_sat), (TARGET, self.target_sat)]
    }

    fn look(&self, now_s: u64) -> NodeSnapshot {
        let channel = |(id, local_sat): (u64, u64)| LocalChannel {
            id,
            peer: NodeKey([u8::from(id == TARGET); 33]),
            name: String::new(),
            capacity_sat: CAPACITY_SAT,
            local_sat,
            commitment_sat: 0,
            can_send_sat: local_sat,
            can_receive_sat: CAPACITY_SAT - local_sat,
            usable: true,
            closing: false,
            htlcs: Vec::new(),
            splice: None,
        };
        let info = Info { key: NodeKey([9; 33]), name: String::new(), height: 800_000 };
        NodeSnapshot {
            info,
            channels: self.balances().map(channel).into(),
            graph: PublicGraph::default(),
            now_s,
        }
    }

    fn state(&self, now_s: u64) -> NodeState {
        let limits =
            json!({ "chan_reserve_sat": 0, "min_htlc_msat": 1, "max_pending_amt_msat": 1 });
        let channel = |(id, local_sat): (u64, u64)| {
            let policy = match id {
                TARGET => Policy { fee_ppm: self.fee_ppm, ..Policy::default() },
                _ => Policy { inbound_fee_ppm: -self.discount_ppm, ..Policy::default() },
            };
            json!({ "chan_id": id, "remote_pubkey": id.to_string(), "active": true,
                "capacity": CAPACITY_SAT, "local_balance": local_sat,
                "remote_balance": CAPACITY_SAT - local_sat, "local_constraints": limits,
                "remote_constraints": limits, "local_policy": policy })
        };
        let node = json!({ "pubkey": "02", "version": "0.20.1", "block_height": 800_000,
            "now": now_s });
        let state = json!({ "node": node, "channels": self.balances().map(channel) });
        let mut state: NodeState = serde_json::from_value(state).unwrap();
        state.node.forwards.clone_from(&self.forwards);
        state
    }

    fn net_ppm(&self) -> i64 {
        (self.fee_ppm - self.discount_ppm).max(0)
    }

    /// The neighbour buys up to `sat`, in payments of 100,000 sat.
    fn sell(&mut self, sat: u64, from_s: u64) {
        for number in 1..=sat.min(self.target_sat) / 100_000 {
            let fee_msat = 100 * self.net_ppm();
            self.forwards.push(Forward {
                timestamp: (from_s + number * 400).cast_signed(),
                chan_id_in: SOURCE,
                chan_id_out: TARGET,
                amt_in_sat: 100_000,
                amt_out_sat: 100_000,
                fee_msat: Some(fee_msat),
            });
            self.target_sat -= 100_000;
            self.loss_msat -= fee_msat;
        }
    }

    fn buy(&mut self, queue: &ApprovalQueue, proposal: &Proposal, now_s: u64) {
        let policy = queue.policy();
        let reserved = queue.update(|book| book.reserve(proposal, &policy, now_s)).unwrap();
        let Quote { amount_sat, cost_msat, .. } = proposal.quote;
        let outcome = Outcome::Moved { cost_msat };
        queue.update(|book| book.finish(reserved.unwrap().id, outcome, now_s)).unwrap();
        self.target_sat += amount_sat;
        self.loss_msat += cost_msat.cast_signed();
    }
}

/// The neighbour buys a little at high rates to make them credible, and everything at low ones.
#[tokio::test]
async fn a_neighbour_that_pays_in_a_circle_gains_no_more_than_the_payback_limit() {
    let text = "[default]\nstrategy = ignore\n";
    let rules = Rules::compile(text, "", &mut |_| Err(String::new()), Options::default()).unwrap();
    let mut purchases = 0;
    let mut worst_msat = 0;
    for seed in 0..24 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let queue = ApprovalQueue::new(Terms::DEFAULT, SpendingFile::default());
        queue.set_policy(Terms::default_policy());
        if rng.random() {
            queue.set_advisor(Advisor::deciding(NeedModel::read(MODEL).unwrap()));
        }
        let mut node = Node { target_sat: 600_000, fee_ppm: 1_200, ..Node::default() };
        node.sell(600_000, START_S - PASS_S);
        node.loss_msat = 0;
        let mut memory = Memory::default();
        for now_s in (START_S..START_S + 30 * 86_400).step_by(PASS_S as usize) {
            let look = node.look(now_s);
            let inputs = Inputs::new(&look, &rules, node.state(now_s));
            let pass = Pass::open(&queue, inputs).unwrap();
            let decided = pass.decide(Fees::default(), &mut memory, &mut OnlyRoute).await;
            let decision = decided.unwrap().store(&queue).unwrap();
            if let Some(proposal) = decision.proposals.first() {
                let cost_ppm = proposal.quote.cost_ppm().cast_signed();
                assert!(cost_ppm <= node.net_ppm(), "seed {seed}: bought at {cost_ppm} ppm");
                node.buy(&queue, proposal, now_s);
                purchases += 1;
            }
            assert!(node.loss_msat <= PEER_LIMIT_MSAT, "seed {seed}: {} msat", node.loss_msat);
            worst_msat = worst_msat.max(node.loss_msat);
            node.fee_ppm = [0, 100, 1_200, 1_200][rng.random_range(0..4)];
            node.discount_ppm = [0, 0, 600, 1_200][rng.random_range(0..4)];
            node.sell(if node.net_ppm() < 200 { CAPACITY_SAT } else { 100_000 }, now_s);
        }
    }
    assert!(purchases > 50 && worst_msat > 0, "{purchases} purchases, {worst_msat} msat lost");
}
