//! Takes every open swap a step further.
//!
//! It has no clock and no socket: its owner gives it turns and carries its messages.

use crate::book::Book;
use crate::contract::{Terms, random};
use crate::error::{Error, Refusal, Result};
use crate::hashes::Hashes;
use crate::keys::{Nonce, Seed};
use crate::message::Message;
use crate::policy::Policy;
use crate::swap::{Outcome, Role, Row, Stage, Swap};
use crate::wallet::Wallet;
use crate::watch::Watch;
use bitcoin::Transaction;
use debal_htlc::{HtlcNode, LightningChannel, LightningKey, LightningNode};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, LockHash, Secret};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::sync::Arc;

/// Open swaps of a member.
const OPEN_MAX: usize = 64;
/// Blocks read in one turn, so that a long absence does not hold up claims and sweeps.
const BLOCKS_A_TURN: usize = 48;
/// Even a pruned node has this many of the newest blocks: Bitcoin Core keeps at least 288.
const UNPRUNED_BLOCKS: u32 = 280;

/// The secrets of a new swap. A seller uses no preimage.
pub(crate) struct Secrets {
    pub(crate) nonce: Option<Nonce>,
    pub(crate) key: Secret,
    pub(crate) preimage: Secret,
}

/// A question of ours. Nothing is at stake yet, so it is not in the journal.
pub(crate) struct Asked {
    pub(crate) terms: Terms,
    pub(crate) peer: LightningKey,
    pub(crate) secrets: Secrets,
    /// The most that the funding and the prepaid sweep may cost.
    pub(crate) max_cost_sat: u64,
    /// Questions before it that led to nothing.
    pub(crate) in_vain: u32,
    /// What came of it, if the peer has answered.
    pub(crate) answer: Option<String>,
}

/// One member's side of all its swaps.
pub struct Swapper {
    /// The limits of new swaps.
    pub policy: Policy,
    pub(crate) node: Arc<dyn HtlcNode>,
    pub(crate) wallet: Arc<dyn Wallet>,
    pub(crate) book: Book,
    pub(crate) hashes: Hashes,
    pub(crate) asked: BTreeMap<ChannelId, Asked>,
    pub(crate) outbox: Vec<(LightningKey, Message)>,
    pub(crate) banned: BTreeSet<LightningKey>,
    /// Whether a sale whose coins have confirmed is paid.
    pub(crate) pays: bool,
    pub(crate) seed: Option<Seed>,
    /// The block from which the node's recovery notes are to be read, until they have been.
    pub(crate) recovery_due: Option<Height>,
    pub(crate) watches: BTreeMap<LockHash, Watch>,
    /// The height at which missing blocks were last asked for again.
    gaps_tried: Height,
    /// The height at which a swap last published or reminded its peer.
    repeated: BTreeMap<LockHash, Height>,
}

impl Swapper {
    /// Goes on with the swaps of `book`.
    #[must_use]
    pub fn new(
        node: Arc<dyn HtlcNode>,
        wallet: Arc<dyn Wallet>,
        book: Book,
        policy: Policy,
    ) -> Self {
        Self {
            policy,
            node,
            wallet,
            hashes: book.all().map(|swap| swap.terms().hash).collect(),
            book,
            asked: BTreeMap::new(),
            outbox: Vec::new(),
            banned: BTreeSet::new(),
            pays: true,
            seed: None,
            recovery_due: None,
            watches: BTreeMap::new(),
            gaps_tried: Height(0),
            repeated: BTreeMap::new(),
        }
    }

    /// Derives the keys of new swaps from `seed`, so that [`Self::recover`] can find them again.
    /// Without it they are random and exist only in the journal.
    #[must_use]
    pub fn with_seed(self, seed: Seed) -> Self {
        Self { seed: Some(seed), recovery_due: Some(Height(0)), ..self }
    }

    /// Makes no new payment for a sale. For an owner that will not stay to sweep.
    #[must_use]
    pub fn without_payments(self) -> Self {
        Self { pays: false, ..self }
    }

    /// The owners of payment hashes on this node, to be shared with whatever settles cycles.
    #[must_use]
    pub fn hashes(&self) -> Hashes {
        self.hashes.clone()
    }

    /// All swaps, oldest first.
    #[must_use]
    pub fn rows(&self) -> Vec<Row> {
        let mut rows: Vec<Row> = self.book.all().map(Row::from).collect();
        rows.sort_by_key(|row| row.since);
        rows
    }

    /// Whether an open swap has this hash.
    #[must_use]
    pub fn follows(&self, hash: LockHash) -> bool {
        self.book.get(hash).is_some_and(|swap| swap.outcome().is_none())
    }

    /// Takes the messages that are to be sent.
    pub fn outgoing(&mut self) -> Vec<(LightningKey, Message)> {
        std::mem::take(&mut self.outbox)
    }

    /// Handles a message from the member whose node is `peer`.
    ///
    /// # Errors
    /// The node or the journal failed, or our limits no longer allow what we asked for.
    pub async fn hear(&mut self, peer: LightningKey, message: Message) -> Result<()> {
        match message {
            Message::Ask(terms) => self.on_ask(peer, terms).await,
            Message::Agree(hash, key) => self.on_answer(peer, hash, Ok(key)).await,
            Message::Refuse(hash, why) => self.on_answer(peer, hash, Err(why)).await,
            Message::Funded(hash, payment_secret) => self.on_funded(peer, hash, payment_secret),
            Message::Release(hash, key) => self.on_release(peer, hash, key),
            Message::Missing(hash) => {
                self.on_missing(peer, hash);
                Ok(())
            }
            Message::Claimed(preimage) => {
                let sale = self.book.with(peer, preimage.lock_hash(), Role::Seller);
                if sale.is_some_and(|sale| matches!(sale.stage, Stage::Paying(_))) {
                    self.supply_preimage(preimage).await?;
                }
                Ok(())
            }
        }
    }

    /// Reads new blocks and does what is due.
    ///
    /// # Errors
    /// The first that came up. It holds up no other swap.
    pub async fn turn(&mut self) -> Result<()> {
        if self.book.is_settled() && self.recovery_due.is_none() {
            return Ok(());
        }
        let info = self.node.info().await?;
        let mut outcome = self.recover_if_due(info.height).await;
        let open: Vec<Swap> = self.book.unfinished().cloned().collect();
        outcome = outcome.and(self.read_blocks(&open, info.height).await);
        for swap in open {
            outcome = outcome.and(self.advance(swap, &info).await);
        }
        outcome
    }

    /// The number of blocks up to `tip` that further turns have yet to read.
    #[must_use]
    pub fn blocks_to_read(&self, tip: Height) -> u32 {
        let next = |swap: &Swap| {
            self.watches.get(&swap.terms().hash).map_or(swap.terms().since, |watch| watch.next)
        };
        self.book.unfinished().map(next).min().map_or(0, |next| next.until(tip.plus(1)))
    }

    async fn recover_if_due(&mut self, height: Height) -> Result<()> {
        if self.recovery_due.is_none_or(|due| height < due) {
            return Ok(());
        }
        self.recovery_due = Some(height.plus(1));
        match self.recover().await {
            // Credentials made for an earlier release. They are enough for everything else.
            Err(Error::Node(error @ debal_htlc::Error::Refused(_))) => {
                tracing::warn!(%error, "cannot check for swaps that are missing from the journal");
                self.recovery_due = None;
                Ok(())
            }
            other => other.map(drop),
        }
    }

    async fn read_blocks(&mut self, open: &[Swap], tip: Height) -> Result<()> {
        self.watches.retain(|hash, _| open.iter().any(|swap| swap.terms().hash == *hash));
        self.repeated.retain(|hash, _| self.watches.contains_key(hash));
        if std::mem::replace(&mut self.gaps_tried, tip) != tip {
            let gaps: BTreeSet<Height> = self.watches.values().filter_map(|it| it.gap).collect();
            for gap in gaps {
                if self.wallet.block(gap).await.is_ok() {
                    self.watches.retain(|_, watch| watch.gap != Some(gap));
                }
            }
        }
        self.start_watches(open)?;
        let unpruned = tip.minus(UNPRUNED_BLOCKS);
        for _ in 0..BLOCKS_A_TURN {
            // The nearest to the tip first, so that old swaps do not hold up new ones.
            let behind = self.watches.values().map(|watch| watch.next).filter(|next| *next <= tip);
            let Some(next) = behind.max() else { break };
            match self.wallet.block(next).await {
                Ok(block) => {
                    self.watches.retain(|_, watch| watch.next != next || watch.read(&block));
                    self.start_watches(open)?;
                }
                Err(error) if next < unpruned => {
                    tracing::warn!(
                        %error, from = next.0, to = unpruned.0, "skipping pruned blocks"
                    );
                    let stuck = self.watches.values_mut().filter(|watch| watch.next == next);
                    stuck.for_each(|watch| watch.skip_to(unpruned));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn start_watches(&mut self, open: &[Swap]) -> Result<()> {
        for swap in open {
            if let Entry::Vacant(place) = self.watches.entry(swap.terms().hash) {
                place.insert(Watch::new(swap)?);
            }
        }
        Ok(())
    }

    /// Takes a swap through every stage that is due, so that a sweep is published in the turn that
    /// finds the preimage. Stages only move forward.
    async fn advance(&mut self, mut swap: Swap, info: &LightningNode) -> Result<()> {
        let hash = swap.terms().hash;
        let Some(watch) = self.watches.get(&hash).cloned() else { return Ok(()) };
        if let Some(checkpoint) = watch.checkpoint(&swap) {
            swap.progress.checkpoint = Some(checkpoint);
            self.book.record(swap.clone())?;
        }
        loop {
            let stepped = self.step(&swap, &watch, info).await;
            let Some(after) = self.book.get(hash).cloned() else { return stepped };
            if discriminant(&after.stage) == discriminant(&swap.stage) {
                return stepped;
            }
            self.repeated.remove(&hash);
            if after.outcome().is_some() {
                self.delete_note(&after).await;
                return stepped;
            }
            stepped?;
            swap = after;
        }
    }

    async fn step(&mut self, swap: &Swap, watch: &Watch, info: &LightningNode) -> Result<()> {
        let height = info.height;
        if swap.is_unpaid_sale() && self.paid_before(swap, watch, height).await? {
            return Ok(());
        }
        match &swap.stage {
            Stage::Agreed => self.lapse(swap, watch, height),
            Stage::Confirming(payment_secret) => self.pay(swap, payment_secret, watch).await,
            Stage::Paying(sweep) => self.follow_payment(swap, sweep, watch, height).await,
            Stage::Funded { .. } => self.await_payment(swap, watch, info).await,
            Stage::Sweeping(sweep, unlock) => self.sweep(swap, sweep, unlock, watch, height).await,
            Stage::Ended(..) => Ok(()),
        }
    }

    pub(crate) fn new_secrets(&mut self) -> Result<Secrets> {
        let Some(seed) = &mut self.seed else {
            return Ok(Secrets { nonce: None, key: random()?, preimage: random()? });
        };
        let nonce = seed.next_nonce();
        Ok(Secrets { nonce: Some(nonce), key: seed.key(&nonce), preimage: seed.preimage(&nonce) })
    }

    /// The height for a new swap. To a node that is behind, every deadline looks further away.
    pub(crate) async fn synced_height(&self) -> Result<Height> {
        let info = self.node.info().await?;
        require(info.synced, Refusal::Syncing)?;
        Ok(info.height)
    }

    pub(crate) async fn publish(&self, transaction: &Transaction) {
        if let Err(error) = self.wallet.publish(transaction).await {
            let txid = transaction.compute_txid();
            tracing::warn!(%txid, %error, "failed to broadcast the transaction; retrying after the \
                                           next block");
        }
    }

    pub(crate) fn once_a_block(&mut self, swap: &Swap, height: Height) -> bool {
        self.repeated.insert(swap.terms().hash, height) != Some(height)
    }

    pub(crate) fn end(&mut self, swap: &Swap, outcome: Outcome, height: Height) -> Result<()> {
        self.book.record(swap.at(Stage::Ended(outcome, height)))
    }

    pub(crate) async fn channel(
        &self,
        peer: LightningKey,
        id: ChannelId,
    ) -> Result<Option<LightningChannel>> {
        let mut all = self.node.channels().await?.channels.into_iter();
        Ok(all.find(|channel| channel.channel == id && channel.peer == peer && channel.usable))
    }

    /// How much a new swap on this channel may be at most, in either role.
    pub(crate) fn room_sat(&self, peer: LightningKey, channel: ChannelId) -> Result<u64> {
        require(self.policy.enabled && self.book.has_room(), Refusal::Off)?;
        require(!self.is_banned(peer), Refusal::Banned)?;
        let holds = |swap: &Swap| swap.terms().channel == channel && swap.holds_channel();
        let free = !self.book.unfinished().any(holds) && self.book.unfinished().count() < OPEN_MAX;
        require(free, Refusal::Busy)?;
        Ok(self.policy.max_sat.saturating_sub(self.book.exposed_sat(peer)))
    }
}

pub(crate) fn require(holds: bool, otherwise: Refusal) -> Result<()> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}
