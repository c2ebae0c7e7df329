//! Takes every open swap a step further, and sweeps what is ours.
//!
//! It has no clock and no socket: its owner gives it turns and carries its messages.

use crate::book::Book;
use crate::contract::{SPEND_WEIGHT, Terms, Unlock, fee_sat};
use crate::error::{Refusal, Result, invalid};
use crate::hashes::Hashes;
use crate::message::Message;
use crate::policy::Policy;
use crate::swap::{Outcome, Role, Row, Stage, Swap, Sweep};
use crate::wallet::Wallet;
use crate::watch::{CONFIRMATIONS, Spent, Watch};
use bitcoin::consensus::{deserialize, serialize};
use bitcoin::{Amount, OutPoint, Transaction, TxOut};
use debal_htlc::{HtlcNode, LightningChannel, LightningKey};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, LockHash, Secret};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// Open swaps of a member.
const OPEN_MAX: usize = 64;
/// Blocks read in one turn, so that a long absence does not hold up claims and sweeps.
const BLOCKS_A_TURN: usize = 48;
/// A sweep pays what the buyer gave for it during so many blocks,
const PREPAID_BLOCKS: u32 = 6;
/// then the node's estimate, and that once more after each of these spans.
const RAISE_BLOCKS: u32 = 36;

/// A question of ours. Nothing is at stake yet, so it is not in the journal.
pub(crate) struct Asked {
    pub(crate) terms: Terms,
    pub(crate) peer: LightningKey,
    pub(crate) preimage: Secret,
    pub(crate) key: Secret,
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
    watches: BTreeMap<LockHash, Watch>,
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
        let (asked, outbox, watches, repeated) = Default::default();
        let hashes = book.all().map(|swap| swap.terms().hash).collect();
        Self { policy, node, wallet, book, hashes, asked, outbox, watches, repeated }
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
        }
    }

    /// Reads new blocks and does what is due.
    ///
    /// # Errors
    /// The first that came up. It holds up no other swap.
    pub async fn turn(&mut self) -> Result<()> {
        let open: Vec<Swap> = self.book.unfinished().cloned().collect();
        self.watches.retain(|hash, _| open.iter().any(|swap| swap.terms().hash == *hash));
        self.repeated.retain(|hash, _| self.watches.contains_key(hash));
        if open.is_empty() {
            return Ok(());
        }
        let height = self.node.info().await?.height;
        let mut outcome = self.read_blocks(&open, height).await;
        for swap in open {
            if let Some(watch) = self.watches.get(&swap.terms().hash).cloned() {
                outcome = outcome.and(self.step(&swap, &watch, height).await);
            }
        }
        outcome
    }

    async fn read_blocks(&mut self, open: &[Swap], tip: Height) -> Result<()> {
        for swap in open {
            if let Entry::Vacant(place) = self.watches.entry(swap.terms().hash) {
                let funding = swap.funding.as_deref().map(deserialize).transpose();
                // A reorganisation can put the funding below the height at which it was made.
                let first = swap.terms().since.minus(CONFIRMATIONS);
                place.insert(Watch::new(swap.contract.output(), funding.map_err(invalid)?, first));
            }
        }
        for _ in 0..BLOCKS_A_TURN {
            // The nearest to the tip first: a block that was pruned then stops only old swaps.
            let behind = self.watches.values().map(|watch| watch.next).filter(|next| *next <= tip);
            let Some(next) = behind.max() else { break };
            let block = self.wallet.block(next).await?;
            for watch in self.watches.values_mut().filter(|watch| watch.next == next) {
                watch.read(&block);
            }
        }
        Ok(())
    }

    async fn step(&mut self, swap: &Swap, watch: &Watch, height: Height) -> Result<()> {
        let unpaid = matches!(swap.stage, Stage::Agreed | Stage::Confirming(_));
        if unpaid && self.paid_before(swap, watch, height).await? {
            return Ok(());
        }
        match &swap.stage {
            Stage::Agreed => self.lapse(swap, watch, height),
            Stage::Confirming(payment_secret) => self.pay(swap, payment_secret, watch).await,
            Stage::Paying(sweep) => self.follow_payment(swap, sweep, height).await,
            Stage::Funded { .. } => self.await_payment(swap, watch, height).await,
            Stage::Sweeping(sweep, unlock) => self.sweep(swap, sweep, unlock, watch, height).await,
            Stage::Ended(..) => Ok(()),
        }
    }

    async fn sweep(
        &mut self,
        swap: &Swap,
        sweep: &Sweep,
        unlock: &Unlock,
        watch: &Watch,
        height: Height,
    ) -> Result<()> {
        let terms = swap.terms();
        if let Some(spent) = watch.spent {
            let ended = swept(swap, spent, height);
            return if watch.is_final(spent.at) { self.book.record(ended) } else { Ok(()) };
        }
        if !self.once_a_block(swap, height) {
            return Ok(());
        }
        let waited = sweep.since.until(height);
        let mut fee = terms.sweep_sat;
        if waited >= PREPAID_BLOCKS {
            // A node without an estimate is no reason to leave the coins.
            let rate = self.wallet.sat_per_kw().await.unwrap_or_default();
            let times = u64::from(waited / RAISE_BLOCKS).saturating_add(1);
            let raised = fee_sat(SPEND_WEIGHT, rate).max(fee).saturating_mul(times);
            fee = raised.min(terms.locked_sat() / 2).max(fee);
        }
        let coin = match watch.coin {
            Some((coin, _)) => coin,
            None => deserialize(&sweep.coin).map_err(invalid)?,
        };
        let value = Amount::from_sat(terms.locked_sat().saturating_sub(fee));
        let to = TxOut { value, script_pubkey: sweep.to.clone().into() };
        self.publish(&swap.contract.spend(coin, to, &swap.key, unlock)?).await;
        Ok(())
    }

    pub(crate) async fn plan_sweep(&self, coin: OutPoint, since: Height) -> Result<Sweep> {
        Ok(Sweep { coin: serialize(&coin), to: self.wallet.receive().await?.into(), since })
    }

    pub(crate) async fn publish(&self, transaction: &Transaction) {
        if let Err(error) = self.wallet.publish(transaction).await {
            let txid = transaction.compute_txid();
            tracing::warn!(%txid, %error, "not published; trying again after the next block");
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
        let holds = |swap: &Swap| swap.terms().channel == channel && swap.holds_channel();
        let free = !self.book.unfinished().any(holds) && self.book.unfinished().count() < OPEN_MAX;
        require(free, Refusal::Busy)?;
        Ok(self.policy.max_sat.saturating_sub(self.book.exposed_sat(peer)))
    }
}

/// The swap once its coin is spent.
fn swept(swap: &Swap, spent: Spent, height: Height) -> Swap {
    if spent.by != swap.role {
        return swap.at(Stage::Ended(Outcome::Lost, height));
    }
    let outcome = if swap.role == Role::Seller { Outcome::Done } else { Outcome::RolledBack };
    let fee_sat = swap.fee_sat.saturating_add(swap.terms().amount_sat.saturating_sub(spent.sat));
    Swap { fee_sat, ..swap.at(Stage::Ended(outcome, height)) }
}

pub(crate) fn require(holds: bool, otherwise: Refusal) -> Result<()> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}
