//! Two members with one channel between model nodes. Time is the blocks that a test makes.

use crate::chain::{Ground, Purse, script};
use debal_htlc::model::{Lightning, ModelNode};
use debal_htlc::{HtlcNode, LightningKey};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, Msat, Secret};
use debal_store::{OpenOptions, SimDisk};
use debal_swap::{AlertCause, Book, Error, Message, Outcome, Policy, Row, Seed, Swapper};
use std::sync::{Arc, Mutex, MutexGuard};

pub const BUYER: usize = 0;
pub const SELLER: usize = 1;
pub const KEYS: [LightningKey; 2] = [LightningKey([2; 33]), LightningKey([3; 33])];
pub const CHANNEL: ChannelId = ChannelId(7);
pub const AMOUNT_SAT: u64 = 400_000;
const BALANCES_SAT: [u64; 2] = [100_000, 900_000];
const COINS_SAT: [u64; 2] = [5_000_000_000, 0];
pub const POLICY: Policy = Policy {
    enabled: true,
    max_sat: 500_000,
    max_fee_ppm: 2_500,
    fees_day_sat: 5_000,
    keep_sat: 0,
};

pub fn journal_options(end: usize) -> OpenOptions {
    let usual = OpenOptions::new([end as u8; 16]).create();
    // So small that journals rotate within one swap.
    let (allocate_step_bytes, reserve_bytes, segment_bytes) = (4_096, 4_096, 1_000);
    OpenOptions { allocate_step_bytes, reserve_bytes, segment_bytes, ..usual }
}

pub struct Pair {
    ground: Arc<Mutex<Ground>>,
    pub nodes: Vec<ModelNode>,
    pub disks: [SimDisk; 2],
    /// `None` while that agent is away.
    pub agents: [Option<Swapper>; 2],
    pub said: Vec<Message>,
}

impl Pair {
    pub fn new() -> Self {
        let ground = Ground::new();
        let mut model = Lightning::new(Height(ground.chain.height()));
        model.open(
            CHANNEL,
            [0, 1].map(|end| (KEYS[end], Msat(BALANCES_SAT[end] * 1_000))),
            Msat(0),
        );
        let (ground, nodes) = (Arc::new(Mutex::new(ground)), ModelNode::all(model));
        let disks = [1, 2].map(SimDisk::new);
        let mut pair = Self { ground, nodes, disks, agents: [None, None], said: Vec::new() };
        pair.restart(BUYER);
        pair.restart(SELLER);
        pair
    }

    /// The funding is published, and the seller knows of it.
    pub async fn funded() -> Self {
        let mut pair = Self::new();
        pair.ask().await.unwrap();
        pair.talk().await;
        pair
    }

    pub fn ground(&self) -> MutexGuard<'_, Ground> {
        self.ground.lock().unwrap()
    }

    pub fn agent(&mut self, end: usize) -> &mut Swapper {
        self.agents[end].as_mut().unwrap()
    }

    /// After a power cut.
    pub fn restart(&mut self, end: usize) {
        self.agents[end] = None;
        self.disks[end].crash();
        let book = Book::open(self.disks[end].clone(), journal_options(end)).unwrap();
        let (node, wallet) = (self.nodes[end].clone(), Purse(Arc::clone(&self.ground), end));
        let swapper = Swapper::new(Arc::new(node), Arc::new(wallet), book, POLICY);
        let seed = Seed::new(Secret::new([end as u8; 32])).unwrap();
        self.agents[end] = Some(swapper.with_seed(seed));
    }

    /// Restarts with an empty swaps directory.
    pub fn lose_journal(&mut self, end: usize) {
        self.disks[end] = SimDisk::new(3);
        self.restart(end);
    }

    pub fn delete_records(&self, end: usize) {
        self.nodes[0].with(|model| model.delete_records(KEYS[end]));
    }

    pub fn alerts(&mut self, end: usize) -> Vec<AlertCause> {
        self.agent(end).alerts().iter().map(|alert| alert.cause).collect()
    }

    pub async fn ask(&mut self) -> Result<(), Error> {
        let channel = self.nodes[BUYER].channels().await?.channels.remove(0);
        self.agent(BUYER).buy(&channel, AMOUNT_SAT).await
    }

    /// One turn of one end. What it says arrives so many times.
    pub async fn turn(&mut self, end: usize, copies: usize) {
        let Some(agent) = &mut self.agents[end] else { return };
        let (turned, said) = (agent.turn().await, agent.outgoing());
        self.survive(end, turned);
        for (_, message) in said {
            for _ in 0..copies {
                let Some(other) = &mut self.agents[1 - end] else { break };
                let read = Message::decode(&message.encode().unwrap()).unwrap();
                let heard = other.hear(KEYS[end], read).await;
                self.survive(1 - end, heard);
            }
            self.said.push(message);
        }
    }

    fn survive(&mut self, end: usize, outcome: Result<(), Error>) {
        match outcome {
            Err(Error::Journal(_)) => self.restart(end),
            Err(Error::Invalid(defect)) => panic!("{defect}"),
            _ => {}
        }
    }

    pub async fn talk(&mut self) {
        for end in [BUYER, SELLER].repeat(3) {
            self.turn(end, 1).await;
        }
    }

    pub fn mine(&self, blocks: u32) {
        for _ in 0..blocks {
            self.ground().chain.mine(&script(9));
            self.nodes[0].with(Lightning::mine);
        }
    }

    pub async fn blocks(&mut self, blocks: u32) {
        for _ in 0..blocks {
            self.mine(1);
            self.talk().await;
        }
    }

    /// Customers move the channel's balance away from this end.
    pub fn shift(&self, from: usize, sat: u64) {
        assert!(self.nodes[0].with(|model| model.shift(CHANNEL, KEYS[from], Msat(sat * 1_000))));
    }

    pub fn rows(&self, end: usize) -> Vec<Row> {
        self.agents[end].as_ref().map(Swapper::rows).unwrap_or_default()
    }

    pub fn outcomes(&self) -> [Option<Outcome>; 2] {
        [BUYER, SELLER].map(|end| self.rows(end).last()?.outcome)
    }

    /// What an end has gained in the channel and on the chain.
    pub fn gained(&self, end: usize) -> (i64, i64) {
        let balance = self.nodes[0].with(|model| model.owned_msat(KEYS[end])).0 / 1_000;
        let coins = self.ground().coins_sat(end);
        (balance as i64 - BALANCES_SAT[end] as i64, coins as i64 - COINS_SAT[end] as i64)
    }

    /// Lets every swap end. Then each end has what it began with, less the fees that it names.
    pub async fn finish_whole(&mut self, case: &str) {
        let mut blocks = 0;
        while [BUYER, SELLER].iter().flat_map(|end| self.rows(*end)).any(|it| it.outcome.is_none())
        {
            blocks += 1;
            assert!(blocks < 1_100, "{case}: {:?} {:?}", self.rows(BUYER), self.rows(SELLER));
            self.blocks(1).await;
        }
        for end in [BUYER, SELLER] {
            let (rows, (balance, coins)) = (self.rows(end), self.gained(end));
            let fees: u64 = rows.iter().map(|row| row.fee_sat).sum();
            assert_eq!(balance + coins, -(fees as i64), "{case}: {rows:?}");
        }
    }
}
