//! One seed: two nodes, two channels and a chain, with faults during the first blocks.

use super::audit::Audit;
use super::chain::{CALM_RATE, Chain};
use super::cheat::{Cheat, Scene};
use super::member::Member;
use super::wallet::{ModelWallet, lock};
use super::{CHANNELS, KEYS, Outcome};
use debal_htlc::HtlcNode as _;
use debal_htlc::model::{Lightning, ModelNode};
use debal_protocol::Msat;
use debal_protocol::htlc::Height;
use debal_store::SimDisk;
use debal_swap::{AlertCause, Message};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::sync::{Arc, Mutex};

/// Swaps and faults begin during so many blocks.
const BUSY_BLOCKS: u32 = 120;
/// An agent is back after so many, which is before the deadline that `debal status` would name.
const AWAY_MAX_BLOCKS: u32 = 700;
/// Every swap must have ended after so many.
const MAX_BLOCKS: u32 = 2_400;
/// While nothing is in the mempool, agents poll only at this interval of blocks.
const IDLE_STRIDE: u32 = 12;
const COINS_SAT: [u64; 3] = [3_000_000, 2_000_000, 1_000_000];
/// Member 0 is drained in the first channel, member 1 in the second.
const BALANCES_SAT: [u64; 2] = [200_000, 2_800_000];

pub(super) struct World {
    rng: ChaCha8Rng,
    chain: Arc<Mutex<Chain>>,
    nodes: Vec<ModelNode>,
    /// Member 0, and member 1 unless it is the cheat.
    members: Vec<Member>,
    cheat: Option<Cheat>,
    /// Messages on their way, by receiver.
    inboxes: [Vec<Message>; 2],
    /// Faults per block and member, in percent.
    fault_percent: u32,
    /// Whether an operator can find a deleted payment in a backup of the node.
    has_backup: bool,
    /// The blocks at which a fee spike, and each node's outage or lag, end.
    spike_until: u32,
    outage_until: [u32; 2],
    audit: Audit,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let chain = Chain::new(&COINS_SAT);
        let mut lightning = Lightning::new(Height(chain.height()));
        for (poor, channel) in CHANNELS.into_iter().enumerate() {
            let end = |end: usize| (KEYS[end], Msat(BALANCES_SAT[end ^ poor] * 1_000));
            lightning.open(channel, [0, 1].map(end), Msat(0));
        }
        // Like lnd, the nodes hold whatever shows the payment secret.
        lightning.trust_payers();
        let audit = Audit::new(&chain, &lightning);
        let (chain, nodes) = (Arc::new(Mutex::new(chain)), ModelNode::all(lightning));
        let cheat = rng.random_bool(0.7).then(|| Cheat::new(ChaCha8Rng::from_rng(&mut rng)));
        let member = |index: usize| {
            let keeps = if rng.random_bool(0.2) { 288 } else { u32::MAX };
            let estimate_percent = rng.random_range(110..150);
            let wallet = ModelWallet::new(index, Arc::clone(&chain), estimate_percent, keeps);
            Member::new(index, nodes[index].clone(), Arc::new(wallet), rng.random())
        };
        let members = (0..if cheat.is_some() { 1 } else { 2 }).map(member).collect();
        let fault_percent = [0, 3, 8, 20][rng.random_range(0..4)];
        let has_backup = rng.random_bool(0.5);
        let (inboxes, spike_until, outage_until) = Default::default();
        Self {
            rng,
            chain,
            nodes,
            members,
            cheat,
            inboxes,
            fault_percent,
            has_backup,
            spike_until,
            outage_until,
            audit,
        }
    }

    pub(super) fn run(mut self) -> Outcome {
        let start = self.height();
        while self.height() < start + MAX_BLOCKS {
            let busy = self.height() < start + BUSY_BLOCKS;
            self.end_faults();
            if busy {
                self.begin_faults();
                self.begin_swaps();
            }
            (0..if busy { 3 } else { 2 }).for_each(|_| self.round(busy));
            let idle = !busy && lock(&self.chain).mempool.is_empty();
            if idle && self.members.iter().all(Member::is_settled) && self.is_at_rest() {
                break;
            }
            (0..if idle { IDLE_STRIDE } else { 1 }).for_each(|_| self.mine());
        }
        let (chain, cheated) = (lock(&self.chain), self.cheat.is_some());
        self.nodes[0].with(|lightning| self.audit.finish(&self.members, &chain, lightning, cheated))
    }

    fn height(&self) -> u32 {
        lock(&self.chain).height()
    }

    fn mine(&self) {
        lock(&self.chain).mine();
        self.nodes[0].with(Lightning::mine);
    }

    /// Nodes are up, so that agents have recovered what they can, and no HTLC is open.
    fn is_at_rest(&self) -> bool {
        let height = self.height();
        self.nodes[0].with(|lightning| {
            let owned = KEYS.iter().map(|key| lightning.owned_msat(*key).0).sum::<u64>();
            owned == lightning.total_msat().0
        }) && self.outage_until.iter().all(|until| *until < height)
    }

    fn end_faults(&mut self) {
        let height = self.height();
        if height >= self.spike_until {
            lock(&self.chain).rate = CALM_RATE;
        }
        for (key, _) in KEYS.into_iter().zip(self.outage_until).filter(|(_, at)| height >= *at) {
            self.nodes[0].with(|lightning| {
                lightning.set_down(key, false);
                lightning.set_synced(key, true);
            });
        }
    }

    fn begin_faults(&mut self) {
        for index in 0..self.members.len() {
            if self.rng.random_ratio(self.fault_percent, 100) {
                let fault = self.fault(index);
                self.audit.fault(self.height(), index, fault);
            }
        }
    }

    fn fault(&mut self, index: usize) -> &'static str {
        let (height, key) = (self.height(), KEYS[index]);
        let (rng, member, node) = (&mut self.rng, &mut self.members[index], &self.nodes[index]);
        match rng.random_range(0..16) {
            0 | 1 => {
                member.disk.crash_at(rng.random_range(1..6));
                "power cut"
            }
            2..=4 => {
                let most = [2, 10, 10, AWAY_MAX_BLOCKS][rng.random_range(0..4)];
                (member.agent, member.away_until) = (None, height + rng.random_range(0..most));
                "agent offline"
            }
            5 => {
                (member.agent, member.disk) = (None, SimDisk::new(rng.random()));
                "journal lost"
            }
            6..=8 => {
                node.with(|lightning| {
                    self.audit.before_deletion(index, member, lightning);
                    lightning.delete_records(key);
                });
                "records deleted"
            }
            9 => {
                self.outage_until[index] = height + rng.random_range(1..20);
                node.with(|lightning| lightning.set_down(key, true));
                "node down"
            }
            10 => {
                self.outage_until[index] = height + rng.random_range(1..20);
                node.with(|lightning| lightning.set_synced(key, false));
                "node behind"
            }
            11..=13 => {
                // One block less than a seller waits for. The new branch is the longer one.
                lock(&self.chain).reorganize(rng.random_range(1..=2));
                self.mine();
                "reorg"
            }
            _ => {
                let mut chain = lock(&self.chain);
                chain.rate = CALM_RATE * rng.random_range(2..40);
                self.audit.peak_rate = self.audit.peak_rate.max(chain.rate);
                self.spike_until = height + [5, 20, 300][rng.random_range(0..3)];
                if rng.random_bool(0.5) {
                    chain.mempool.clear();
                }
                "fee spike"
            }
        }
    }

    fn begin_swaps(&mut self) {
        for (index, drained) in CHANNELS.into_iter().enumerate().take(self.members.len()) {
            if !self.rng.random_bool(0.05) {
                continue;
            }
            let (node, wanted_sat) = (&self.nodes[index], self.rng.random_range(100_000..500_000));
            let sent = self.members[index].act(async |agent| {
                let channels = node.channels().await?.channels;
                match channels.iter().find(|it| it.channel == drained) {
                    Some(channel) => agent.buy(channel, wanted_sat).await,
                    None => Ok(()),
                }
            });
            self.send(index, sent, true);
        }
        if let Some(cheat) = self.cheat.as_mut().filter(|_| self.rng.random_bool(0.06)) {
            cheat.buy(&lock(&self.chain));
        }
    }

    /// Everybody reads its messages and takes a turn.
    fn round(&mut self, lossy: bool) {
        let height = self.height();
        for index in 0..self.members.len() {
            let member = &mut self.members[index];
            member.start(height, &mut self.rng);
            let mut sent = member.act(async |agent| agent.turn().await);
            for message in self.inboxes[index].split_off(0) {
                sent.extend(member.act(async |agent| agent.hear(KEYS[1 - index], message).await));
            }
            // The operator answers an alert a day before the deadline of the earliest swap.
            if self.has_backup && self.audit.blocks_run(height) >= 864 {
                let missing = member.alerts.iter().filter(|it| *it.1 == AlertCause::PaymentMissing);
                let found: Vec<_> = missing.filter_map(|it| self.audit.backup(*it.0)).collect();
                for preimage in found {
                    member.act(async |agent| agent.supply_preimage(preimage).await.map(drop));
                }
            }
            self.send(index, sent, lossy);
        }
        let Some(cheat) = &mut self.cheat else { return };
        let (mut chain, victim_online) = (lock(&self.chain), self.members[0].agent.is_some());
        self.inboxes[1].drain(..).for_each(|message| cheat.hear(message, &chain));
        self.nodes[1].with(|lightning| {
            cheat.act(&mut Scene { chain: &mut chain, lightning, victim_online });
        });
        drop(chain);
        let sent = cheat.outbox.split_off(0);
        self.send(1, sent, false);
    }

    fn send(&mut self, from: usize, messages: Vec<Message>, lossy: bool) {
        let height = self.height();
        for message in messages {
            self.audit.sent(height, from, &message);
            let garbled = lossy && self.rng.random_ratio(self.fault_percent, 100);
            let copies = if garbled { self.rng.random_range(0..=2) } else { 1 };
            let read = message.encode().ok().and_then(|bytes| Message::decode(&bytes));
            self.inboxes[1 - from].extend(std::iter::repeat_n(read, copies).flatten());
        }
    }
}
