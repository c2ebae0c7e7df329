//! The buyer's side: ask, lock coins, then claim the payment or take the coins back.
//!
//! The preimage leaves only by claiming a payment that is held in full. The seller can make the
//! invoice unreadable, so the refund does not depend on reading it.

use crate::contract::{Contract, Key, SPEND_WEIGHT, Terms, Unlock, fee_sat};
use crate::error::{Refusal, Result, invalid};
use crate::message::Message;
use crate::mutant::{Mutant, active};
use crate::swap::{LABEL, Outcome, Progress, Role, Stage, Swap};
use crate::swapper::{Asked, Swapper, require};
use crate::sweep::swept;
use crate::wallet::Funding;
use crate::watch::{Watch, find};
use debal_htlc::{Hold, Incoming, LightningChannel, LightningKey, LightningNode};
use debal_protocol::htlc::{Height, PaymentSecret};
use debal_protocol::{ChannelId, LockHash, Secret};

/// A funding with one input and change. The real one is checked again.
const FUNDING_WEIGHT: u64 = 616;
/// A question that led to nothing is repeated after 2, 4, ... and at last so many blocks.
const ASK_AGAIN_MAX: u32 = 144;
/// An answer that takes more blocks leaves the funding too little time.
const ANSWER_BLOCKS: u32 = 6;

/// The amount and cost of a purchase at the current fee rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quote {
    /// The channel balance gained: what was wanted, or less if a limit applies.
    pub amount_sat: u64,
    /// On-chain fees for a funding with one input, and for the seller's sweep.
    pub cost_sat: u64,
    sweep_sat: u64,
    height: Height,
}

impl Swapper {
    /// Prices a purchase of up to `wanted_sat`. Nothing is reserved or sent.
    ///
    /// # Errors
    /// The limit that stands in the way, or the node's failure.
    pub async fn quote(&self, channel: &LightningChannel, wanted_sat: u64) -> Result<Quote> {
        let peer = channel.peer;
        let room_sat = self.room_sat(peer, channel.channel)?;
        require(room_sat > 0, Refusal::Exposure)?;
        require(channel.usable, Refusal::Channel)?;
        let height = self.synced_height().await?;
        let refunding =
            |swap: &Swap| swap.peer == peer && swap.role == Role::Buyer && !swap.holds_channel();
        let paused = height < self.book.paused_until(peer) || self.book.unfinished().any(refunding);
        require(!paused, Refusal::Pause)?;
        let rate = self.wallet.sat_per_kw().await?;
        let sweep_sat = fee_sat(SPEND_WEIGHT, rate);
        let cost_sat = sweep_sat.saturating_add(fee_sat(FUNDING_WEIGHT, rate));
        let amount_sat = wanted_sat.min(room_sat).min(channel.can_receive_msat.0 / 1_000);
        self.afford(cost_sat, amount_sat, height)?;
        // Twice the cost, for a funding that needs more inputs.
        let coins_sat = self.coins_sat().await?.saturating_sub(cost_sat.saturating_mul(2));
        let amount_sat = amount_sat.min(coins_sat);
        require(self.policy.worth(cost_sat, amount_sat), Refusal::Coins)?;
        Ok(Quote { amount_sat, cost_sat, sweep_sat, height })
    }

    /// As [`Self::buy_within`], limited by the policy alone.
    ///
    /// # Errors
    /// The limit that stands in the way, or the node's failure.
    pub async fn buy(&mut self, channel: &LightningChannel, wanted_sat: u64) -> Result<()> {
        self.buy_within(channel, wanted_sat, u64::MAX).await.map(drop)
    }

    /// Asks the channel's peer for up to `wanted_sat`. The funding is published only if it and the
    /// prepaid sweep cost at most `max_cost_sat`.
    ///
    /// Returns the hash of the request, or `None` while backing off from an unsuccessful one.
    ///
    /// # Errors
    /// The limit that stands in the way, or the node's failure.
    pub async fn buy_within(
        &mut self,
        channel: &LightningChannel,
        wanted_sat: u64,
        max_cost_sat: u64,
    ) -> Result<Option<LockHash>> {
        let (peer, id) = (channel.peer, channel.channel);
        let Quote { amount_sat, cost_sat, sweep_sat, height: since } =
            self.quote(channel, wanted_sat).await?;
        require(cost_sat <= max_cost_sat, Refusal::Cost)?;
        if self.is_backing_off(id, since) {
            return Ok(None);
        }
        let in_vain = self.asked.get(&id).map_or(0, |last| last.in_vain.saturating_add(1));
        // Without blocks there would be no refund.
        self.wallet.block(since).await?;
        let secrets = self.new_secrets()?;
        let (hash, buyer) = (secrets.preimage.lock_hash(), Key::of(&secrets.key)?);
        let terms = Terms { hash, channel: id, amount_sat, sweep_sat, since, buyer };
        require(self.hashes.reserve_for_swap(hash), Refusal::Busy)?;
        let asked = Asked { terms, peer, secrets, max_cost_sat, in_vain, answer: None };
        if let Some(dropped) = self.asked.insert(id, asked)
            && self.book.get(dropped.terms.hash).is_none()
        {
            self.hashes.release_swap(dropped.terms.hash);
        }
        self.outbox.push((peer, Message::Ask(terms)));
        Ok(Some(hash))
    }

    /// Whether the last request for this channel led to no swap, and the next is not due yet.
    #[must_use]
    pub fn is_backing_off(&self, channel: ChannelId, height: Height) -> bool {
        self.asked.get(&channel).is_some_and(|last| {
            let pause = 2_u32.saturating_pow(last.in_vain.saturating_add(1)).min(ASK_AGAIN_MAX);
            height < last.terms.since.plus(pause)
        })
    }

    /// Whether this request still waits for the peer's answer. One that is neither pending nor in
    /// [`Self::rows`] has cost nothing and never will.
    #[must_use]
    pub fn is_pending(&self, hash: LockHash) -> bool {
        self.asked.values().any(|asked| asked.terms.hash == hash && asked.answer.is_none())
    }

    /// Withdraws a pending request, so that a late agreement funds nothing.
    pub fn withdraw(&mut self, hash: LockHash) {
        if let Some(asked) = self.asked.values_mut().find(|asked| asked.terms.hash == hash) {
            asked.answer.get_or_insert_with(|| "the peer did not respond".to_owned());
        }
    }

    /// What came of the last question about a channel, if no swap did.
    #[must_use]
    pub fn answer(&self, channel: ChannelId) -> Option<&str> {
        let silent = "requested, no response yet; a peer with swaps disabled does not respond";
        Some(self.asked.get(&channel)?.answer.as_deref().unwrap_or(silent))
    }

    async fn coins_sat(&self) -> Result<u64> {
        Ok(self.wallet.spendable_sat().await?.saturating_sub(self.policy.keep_sat))
    }

    fn afford(&self, cost_sat: u64, amount_sat: u64, height: Height) -> Result<()> {
        require(self.policy.worth(cost_sat, amount_sat), Refusal::Price)?;
        let today_sat = self.book.fees_today_sat(height).saturating_add(cost_sat);
        require(today_sat <= self.policy.fees_day_sat, Refusal::Budget)
    }

    pub(crate) async fn on_answer(
        &mut self,
        peer: LightningKey,
        hash: LockHash,
        answer: std::result::Result<Key, Refusal>,
    ) -> Result<()> {
        let waits = |it: &&Asked| it.peer == peer && it.terms.hash == hash && it.answer.is_none();
        let channel = self.asked.values().find(waits).map(|asked| asked.terms.channel);
        let Some(asked) = channel.and_then(|id| self.asked.remove(&id)) else { return Ok(()) };
        let (answer, outcome) = match answer {
            Err(why) => (format!("the peer refused: {why}"), Ok(())),
            Ok(seller) => match self.fund(&asked, seller).await {
                Ok(()) => return Ok(()),
                Err(error) => (error.to_string(), Err(error)),
            },
        };
        self.asked.insert(asked.terms.channel, Asked { answer: Some(answer), ..asked });
        outcome
    }

    /// Limits are checked again: other swaps may have begun since we asked.
    async fn fund(&mut self, asked: &Asked, seller: Key) -> Result<()> {
        let Asked { terms, peer, .. } = *asked;
        require(terms.amount_sat <= self.room_sat(peer, terms.channel)?, Refusal::Exposure)?;
        let height = self.synced_height().await?;
        require(terms.since.until(height) <= ANSWER_BLOCKS, Refusal::Chain)?;
        let contract = Contract { terms, seller };
        let funding = self.wallet.fund(contract.output(), self.wallet.sat_per_kw().await?).await?;
        let payment_secret = match self.invoice(asked, &contract, &funding).await {
            Ok(payment_secret) => payment_secret,
            Err(error) => {
                // If this fails too, the wallet frees the coins by itself after a while.
                let _ = self.wallet.discard(&funding.transaction).await;
                return Err(error);
            }
        };
        let preimage = asked.secrets.preimage.clone();
        self.book.record(Swap {
            contract,
            peer,
            role: Role::Buyer,
            key: asked.secrets.key.clone(),
            funding: Some(bitcoin::consensus::serialize(&funding.transaction)),
            fee_sat: funding.fee_sat.saturating_add(terms.sweep_sat),
            stage: Stage::Funded { preimage, payment_secret, released: None },
            progress: Progress { nonce: asked.secrets.nonce, ..Progress::default() },
        })
    }

    /// Makes the hold invoice, if the funding is what was asked for and within the limits.
    async fn invoice(
        &self,
        asked: &Asked,
        contract: &Contract,
        funding: &Funding,
    ) -> Result<PaymentSecret> {
        let terms @ Terms { hash, channel, amount_sat, sweep_sat, since, .. } = contract.terms;
        if !funding.transaction.output.contains(&contract.output()) {
            return Err(invalid("the wallet's transaction does not pay the contract"));
        }
        let cost_sat = funding.fee_sat.saturating_add(sweep_sat);
        self.afford(cost_sat, amount_sat, since)?;
        require(cost_sat <= asked.max_cost_sat, Refusal::Cost)?;
        // The change does not count: if the funding gets stuck in a fee spike, the node needs
        // confirmed coins to close channels and claim HTLCs.
        require(self.wallet.has_confirmed(self.policy.keep_sat).await?, Refusal::Reserve)?;
        let hold = Hold { hash, channel, amount_msat: terms.amount_msat(), expiry: terms.expiry() };
        Ok(self.node.hold_for(LABEL, hold).await?)
    }

    pub(crate) fn on_release(
        &mut self,
        peer: LightningKey,
        hash: LockHash,
        key: Secret,
    ) -> Result<()> {
        if let Some(mut swap) = self.book.with(peer, hash, Role::Buyer)
            && Key::of(&key).ok() == Some(swap.contract.seller)
            && let Stage::Funded { released: released @ None, .. } = &mut swap.stage
        {
            *released = Some(key);
            self.book.record(swap)?;
        }
        Ok(())
    }

    /// Only a buyer that has been paid gives the preimage away.
    pub(crate) fn on_missing(&mut self, peer: LightningKey, hash: LockHash) {
        let claimed = self.book.with(peer, hash, Role::Buyer).and_then(|it| it.progress.claimed);
        self.outbox.extend(claimed.map(|preimage| (peer, Message::Claimed(preimage))));
    }

    pub(crate) async fn await_payment(
        &mut self,
        swap: &Swap,
        watch: &Watch,
        info: &LightningNode,
    ) -> Result<()> {
        let Stage::Funded { preimage, payment_secret, released } = &swap.stage else {
            return Ok(());
        };
        let (terms, height) = (swap.terms(), info.height);
        let paid = swap.with(|progress| progress.claimed = Some(preimage.clone()));
        let incoming = self.claim(terms, preimage, info).await;
        if incoming == Ok(Incoming::Claimed) {
            return self.end(&paid, Outcome::Done, height);
        }
        if let Some(spent) = watch.spent {
            if !watch.is_final(spent.at) {
                return Ok(());
            }
            // The seller can have the preimage only from a claim of ours.
            if spent.by == Role::Seller && incoming != Ok(Incoming::GivenBack) {
                return self.end(&paid, Outcome::Done, height);
            }
            return self.book.record(swept(swap, spent, height));
        }
        let never_seen = swap.funding.is_none() && watch.coin.is_none();
        let void = watch.is_replaced() || (never_seen && watch.is_complete(terms.give_up()));
        let late = (height >= terms.timeout()).then_some(Unlock::Timeout);
        let unlock = released.clone().map(Unlock::SellersKey).or(late);
        let coin = watch.coin.filter(|(_, at)| watch.is_final(*at));
        let refund = unlock.zip(coin);
        if void || refund.is_some() {
            // Nothing is claimed after this stage, so an invoice that stays open does no harm.
            if let Err(debal_htlc::Error::Claimed(_)) = self.node.give_back(terms.hash).await {
                return self.end(&paid, Outcome::Done, height);
            }
            let Some((unlock, (coin, _))) = refund else {
                return self.end(&Swap { fee_sat: 0, ..swap.clone() }, Outcome::Void, height);
            };
            let sweep = self.plan_sweep(coin, height).await?;
            return self.book.record(swap.at(Stage::Sweeping(sweep, unlock)));
        }
        if self.once_a_block(swap, height) {
            // Even after a release: a signed funding is not over until it or a rival has confirmed.
            if let Some(funding) = watch.unconfirmed_funding()
                && let Some(coin) = find(funding, &swap.contract.output())
            {
                self.save_note(swap, coin).await?;
                self.publish(funding).await;
            }
            self.outbox.push((swap.peer, Message::Funded(terms.hash, payment_secret.clone())));
        }
        Ok(incoming.map(drop)?)
    }

    /// Claims the payment if that is safe, and returns its state.
    async fn claim(
        &self,
        terms: &Terms,
        preimage: &Secret,
        info: &LightningNode,
    ) -> debal_htlc::Result<Incoming> {
        let incoming = self.node.incoming(terms.hash).await?;
        let Incoming::Held { channel, amount_msat, expiry } = incoming else { return Ok(incoming) };
        let agreed = channel == terms.channel && amount_msat >= terms.amount_msat();
        // An HTLC that has expired, unknown to a node that is behind, buys the preimage for free.
        let live = info.synced && info.height.until(expiry) > info.gives_back_before;
        if !(live && (agreed || active(Mutant::ClaimsAnyAmount))) {
            return Ok(incoming);
        }
        self.node.claim(preimage).await.map(|()| Incoming::Claimed)
    }
}
