//! An honest member: the real [`Swapper`] with a disk that can fail and an agent that can be
//! offline.

use super::wallet::ModelWallet;
use super::{KEYS, now};
use debal_htlc::model::ModelNode;
use debal_protocol::{LockHash, Secret};
use debal_store::{OpenOptions, SimDisk};
use debal_swap::{AlertCause, Book, Error, Message, Policy, Seed, Swapper};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::sync::Arc;

const POLICY: Policy = Policy {
    enabled: true,
    max_sat: 900_000,
    max_fee_ppm: 30_000,
    fees_day_sat: 50_000,
    keep_sat: 200_000,
};

pub(super) struct Member {
    index: usize,
    node: ModelNode,
    wallet: Arc<ModelWallet>,
    pub(super) disk: SimDisk,
    /// `None` while the agent is not running.
    pub(super) agent: Option<Swapper>,
    pub(super) away_until: u32,
    /// The newest alert of each swap.
    pub(super) alerts: BTreeMap<LockHash, AlertCause>,
    /// Errors that no fault explains.
    pub(super) defects: Vec<String>,
}

impl Member {
    pub(super) fn new(index: usize, node: ModelNode, wallet: Arc<ModelWallet>, seed: u64) -> Self {
        let (alerts, defects) = Default::default();
        let disk = SimDisk::new(seed);
        Self { index, node, wallet, disk, agent: None, away_until: 0, alerts, defects }
    }

    /// Starts the agent, as after a power cut, unless it is running or has to stay offline.
    pub(super) fn start(&mut self, height: u32, rng: &mut ChaCha8Rng) {
        if self.agent.is_some() || height < self.away_until {
            return;
        }
        self.disk.crash();
        let usual = OpenOptions::new([1; 16]).create();
        // So small that journals rotate within a run.
        let (allocate_step_bytes, reserve_bytes, segment_bytes) = (4_096, 4_096, 4_000);
        let options = OpenOptions { allocate_step_bytes, reserve_bytes, segment_bytes, ..usual };
        let book = match Book::open(self.disk.clone(), options) {
            Ok(book) => book,
            Err(error) => return self.defects.push(error.to_string()),
        };
        let root = Secret::new([KEYS[self.index].0[0]; 32]);
        let (node, wallet) = (Arc::new(self.node.clone()), Arc::clone(&self.wallet));
        let swapper = Swapper::new(node, wallet, book, POLICY);
        self.agent = Some(swapper.with_seed(Seed::with_salt(root, Secret::new(rng.random()))));
    }

    /// Lets the agent act, if it runs, and returns its messages.
    pub(super) fn act(
        &mut self,
        act: impl AsyncFnOnce(&mut Swapper) -> Result<(), Error>,
    ) -> Vec<Message> {
        let Some(agent) = &mut self.agent else { return Vec::new() };
        let outcome = now(act(agent));
        self.alerts.extend(agent.alerts().iter().map(|alert| (alert.hash, alert.cause)));
        let sent = agent.outgoing().into_iter().map(|(_, message)| message).collect();
        match outcome {
            Some(Err(Error::Journal(_))) => self.agent = None,
            Some(Err(Error::Invalid(defect))) => self.defects.push(defect),
            _ => {}
        }
        sent
    }

    /// Whether the agent runs and all its swaps have ended.
    pub(super) fn is_settled(&self) -> bool {
        let rows = self.agent.as_ref().map(Swapper::rows);
        rows.is_some_and(|rows| rows.iter().all(|row| row.outcome.is_some()))
    }
}
