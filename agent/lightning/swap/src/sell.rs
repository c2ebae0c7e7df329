//! The seller's side: agree, wait for the coins, pay, sweep.
//!
//! It pays only against coins that it has seen confirmed itself, and gives up its key only when
//! its payment has certainly failed or was never made. A missing record proves neither.

use crate::alert::AlertCause;
use crate::contract::{Contract, Key, SPEND_WEIGHT, Terms, Unlock, fee_sat};
use crate::error::{Error, Refusal, Result};
use crate::message::Message;
use crate::mutant::{Mutant, active};
use crate::swap::{LABEL, Outcome, Progress, Role, Stage, Swap, Sweep};
use crate::swapper::{Secrets, Swapper, require};
use crate::sweep::swept;
use crate::watch::{CONFIRMATIONS, Watch};
use debal_htlc::{Incoming, LightningKey, Outgoing, PayPeer};
use debal_protocol::LockHash;
use debal_protocol::htlc::{Height, PaymentSecret};

/// How far the two nodes' heights may differ.
const SKEW_BLOCKS: u32 = 3;
/// The share of the channel that a seller keeps: well above where it would buy itself.
const KEEPS_PPM: u32 = 330_000;
/// How long it waits for the buyer's word after agreeing, and for a channel that cannot pay.
const PATIENCE_BLOCKS: u32 = 6;

impl Swapper {
    pub(crate) async fn on_ask(&mut self, peer: LightningKey, terms: Terms) -> Result<()> {
        if self.book.get(terms.hash).is_some() {
            return Ok(());
        }
        let answer = match self.agree(peer, terms).await {
            Ok(key) => Message::Agree(terms.hash, key),
            Err(Error::Refused(why)) => Message::Refuse(terms.hash, why.for_peer()),
            Err(error) => return Err(error),
        };
        self.outbox.push((peer, answer));
        Ok(())
    }

    async fn agree(&mut self, peer: LightningKey, terms: Terms) -> Result<Key> {
        require(self.policy.enabled, Refusal::Off)?;
        let height = self.synced_height().await?;
        require(height.0.abs_diff(terms.since.0) <= SKEW_BLOCKS, Refusal::Chain)?;
        let channel = self.channel(peer, terms.channel).await?.ok_or(Refusal::Channel)?;
        let spare = channel.local_msat.minus_or_zero(channel.capacity_msat.ppm(KEEPS_PPM));
        require(terms.amount_msat() <= spare.min(channel.can_send_msat), Refusal::Balance)?;
        // Estimates differ; the seller may come to pay the difference.
        let sweep_sat = fee_sat(SPEND_WEIGHT, self.wallet.sat_per_kw().await?);
        require(terms.sweep_sat >= sweep_sat.saturating_mul(2) / 3, Refusal::Chain)?;
        let worth = self.policy.worth(sweep_sat.max(terms.sweep_sat), terms.amount_sat);
        require(worth, Refusal::Price)?;
        require(self.book.fees_today_sat(height) <= self.policy.fees_day_sat, Refusal::Budget)?;
        // Only by a question from a later block, so that a peer cannot keep our disk busy.
        let replaced = self.book.unfinished().find(|swap| {
            let Terms { channel, since, .. } = *swap.terms();
            matches!(swap.stage, Stage::Agreed) && channel == terms.channel && since < terms.since
        });
        if let Some(replaced) = replaced.cloned()
            && self.node.outgoing(replaced.terms().hash).await? == Outgoing::Unknown
        {
            self.end(&replaced, Outcome::Void, height)?;
            self.hashes.release_swap(replaced.terms().hash);
        }
        require(terms.amount_sat <= self.room_sat(peer, terms.channel)?, Refusal::Exposure)?;
        let Secrets { nonce, key, .. } = self.new_secrets()?;
        let contract = Contract { terms, seller: Key::of(&key)? };
        // The buyer chose the hash. The node knows those of the operator, and of legs that have
        // not been resumed since a restart.
        let unused = self.node.incoming(terms.hash).await? == Incoming::Unknown
            && self.node.outgoing(terms.hash).await? == Outgoing::Unknown;
        let reserved = unused && self.hashes.reserve_for_swap(terms.hash);
        require(reserved || active(Mutant::SharedHash), Refusal::Busy)?;
        // A node that shows no blocks would let the buyer pay miners for nothing.
        let block = self.wallet.block(height).await;
        block.inspect_err(|_| self.hashes.release_swap(terms.hash))?;
        self.book.record(Swap {
            contract,
            peer,
            role: Role::Seller,
            key,
            funding: None,
            fee_sat: 0,
            stage: Stage::Agreed,
            progress: Progress { nonce, ..Progress::default() },
        })?;
        Ok(contract.seller)
    }

    pub(crate) fn on_funded(
        &mut self,
        peer: LightningKey,
        hash: LockHash,
        payment_secret: PaymentSecret,
    ) -> Result<()> {
        let Some(swap) = self.book.with(peer, hash, Role::Seller) else { return Ok(()) };
        match swap.stage {
            Stage::Agreed => self.book.record(swap.at(Stage::Confirming(payment_secret)))?,
            Stage::Ended(Outcome::RolledBack, _) => {
                self.outbox.push((peer, Message::Release(hash, swap.key)));
            }
            _ => {}
        }
        Ok(())
    }

    /// Gives up on a buyer that is silent. The key is kept for it, in case it has funded.
    pub(crate) fn lapse(&mut self, swap: &Swap, watch: &Watch, height: Height) -> Result<()> {
        let terms = swap.terms();
        let unfunded = watch.coin.is_none() && watch.depth(terms.since) > PATIENCE_BLOCKS;
        if unfunded || height > terms.pay_by() {
            self.end(swap, Outcome::RolledBack, height)?;
        }
        Ok(())
    }

    pub(crate) async fn pay(
        &mut self,
        swap: &Swap,
        payment_secret: &PaymentSecret,
        watch: &Watch,
    ) -> Result<()> {
        let terms @ Terms { hash, channel, .. } = *swap.terms();
        let info = self.node.info().await?;
        if info.height > terms.pay_by() || watch.spent.is_some() {
            return self.end(swap, Outcome::RolledBack, info.height);
        }
        // To a node that is behind, a contract that has timed out looks fresh.
        let current = self.pays && info.synced && watch.next == info.height.plus(1);
        let Some((coin, at)) = watch.coin.filter(|(_, at)| current && watch.is_final(*at)) else {
            return Ok(());
        };
        let (peer, amount_msat) = (swap.peer, terms.amount_msat());
        if self.channel(peer, channel).await?.is_none_or(|it| it.can_send_msat < amount_msat) {
            if watch.depth(at) >= CONFIRMATIONS + PATIENCE_BLOCKS {
                self.end(swap, Outcome::RolledBack, info.height)?;
            }
            return Ok(());
        }
        let sweep = self.plan_sweep(coin, info.height).await?;
        self.save_note(swap, coin).await?;
        let swap = &paying(swap, sweep);
        self.book.record(swap.clone())?;
        let (expiry, payment_secret) = (terms.expiry(), payment_secret.clone());
        let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
        match self.node.pay_peer_for(LABEL, pay).await {
            Ok(()) => self.book.record(swap.with(|progress| progress.listed = true)),
            Err(error) if is_unsent(&error) => self.end(swap, Outcome::RolledBack, info.height),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the node has a payment that the journal does not know, as after a start from a
    /// backup. The swap then goes on from there: rolling it back would give the coins away.
    pub(crate) async fn paid_before(
        &mut self,
        swap: &Swap,
        watch: &Watch,
        height: Height,
    ) -> Result<bool> {
        let outgoing = self.node.outgoing(swap.terms().hash).await?;
        if matches!(outgoing, Outgoing::Unknown | Outgoing::Failed { .. }) {
            return Ok(false);
        }
        let Some((coin, _)) = watch.coin else {
            // Without coins in all that time, the buyer named the hash of some other payment.
            let unfunded = watch.is_complete(swap.terms().pay_by());
            return Ok(!unfunded && height <= swap.terms().give_up());
        };
        let sweep = self.plan_sweep(coin, height).await?;
        self.book.record(paying(swap, sweep).with(|progress| progress.listed = true))?;
        Ok(true)
    }

    pub(crate) async fn follow_payment(
        &mut self,
        swap: &Swap,
        sweep: &Sweep,
        watch: &Watch,
        height: Height,
    ) -> Result<()> {
        let hash = swap.terms().hash;
        if active(Mutant::ReadsInvoice) {
            self.node.incoming(hash).await?;
        }
        // Once our record has vanished, a failure under this hash is that of some later payment.
        let vanished = swap.progress.alert == Some(AlertCause::PaymentMissing);
        match self.node.outgoing(hash).await? {
            Outgoing::Paid { secret } => {
                let sweep = Sweep { since: height, ..sweep.clone() };
                let sweeping = swap.at(Stage::Sweeping(sweep, Unlock::Preimage(secret)));
                self.book.record(sweeping.with(|progress| progress.alert = None))
            }
            Outgoing::InFlight if swap.progress.listed => Ok(()),
            Outgoing::InFlight => self.book.record(swap.with(|progress| progress.listed = true)),
            Outgoing::Failed { .. } if !vanished => self.end(swap, Outcome::RolledBack, height),
            Outgoing::Unknown | Outgoing::Failed { .. } => self.miss_payment(swap, watch, height),
        }
    }

    /// The payment was never made, failed or succeeded: the node cannot tell. The key stays with us
    /// for as long as it matters, and the buyer is asked for the preimage.
    fn miss_payment(&mut self, swap: &Swap, watch: &Watch, height: Height) -> Result<()> {
        let (terms, listed) = (swap.terms(), swap.progress.listed);
        if active(Mutant::MissingIsFailed) && height > terms.expiry() {
            return self.end(swap, Outcome::RolledBack, height);
        }
        let spent = watch.spent.filter(|spent| watch.is_final(spent.at));
        if let Some(ours) = spent.filter(|spent| spent.by == Role::Seller) {
            return self.book.record(swept(swap, ours, height));
        }
        if spent.is_some() || (height > terms.give_up() && watch.next > height) {
            if listed {
                return self.book.record(swap.lost(AlertCause::PreimageLost, height));
            }
            let swap = swap.alerting(AlertCause::PaymentUnverified);
            return self.end(&swap, Outcome::RolledBack, height);
        }
        if self.once_a_block(swap, height) {
            self.outbox.push((swap.peer, Message::Missing(terms.hash)));
        }
        // Until it would have expired, a payment may be on its way to the node's disk.
        let missing = (listed || height > terms.expiry()) && watch.spent.is_none();
        if missing && swap.progress.alert.is_none() && watch.next > height {
            self.book.record(swap.alerting(AlertCause::PaymentMissing))?;
        }
        Ok(())
    }
}

fn paying(swap: &Swap, sweep: Sweep) -> Swap {
    swap.with(|progress| progress.coin = Some(sweep.coin.clone())).at(Stage::Paying(sweep))
}

/// Whether the node has certainly sent nothing, and never will.
const fn is_unsent(error: &debal_htlc::Error) -> bool {
    use debal_htlc::Error::{Forbidden, NotSent, Unavailable, UnknownChannel};
    matches!(error, NotSent(_) | Unavailable(_) | Forbidden { .. } | UnknownChannel(_))
}
