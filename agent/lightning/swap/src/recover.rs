//! Finding open swaps again after the journal is lost or restored from an old backup.
//!
//! Before funds are at stake, a note with the swap's terms and nonce is stored in the Lightning
//! node. Together with the seed it yields the contract, the key and the preimage.

use crate::contract::{Contract, Unlock};
use crate::error::{Result, invalid};
use crate::keys::{Nonce, Seed};
use crate::swap::{Outcome, Progress, Role, Stage, Swap};
use crate::swapper::Swapper;
use bitcoin::OutPoint;
use bitcoin::consensus::{deserialize, serialize};
use bitcoin::hex::{DisplayHex as _, FromHex as _};
use debal_htlc::LightningKey;
use debal_protocol::Secret;
use debal_protocol::htlc::{Height, PaymentSecret};
use debal_protocol::wire::codec;
use serde::{Deserialize, Serialize};

const NOTE_PREFIX: &str = "DEBAL swap recovery data v1, do not cancel: ";
/// In hex and with the prefix, this fits the 639 bytes of an invoice's description.
const NOTE_MAX_BYTES: usize = 280;

/// The order of fields is the format of notes.
#[derive(Serialize, Deserialize)]
struct Note {
    contract: Contract,
    peer: (u8, [u8; 32]),
    nonce: Nonce,
    /// The outpoint, as the chain encodes it.
    coin: Vec<u8>,
    /// Only a buyer has one.
    payment_secret: Option<PaymentSecret>,
}

impl Note {
    fn encode(&self, seed: &Seed) -> Result<String> {
        let body = codec::encode(self).map_err(invalid)?;
        Ok(format!("{NOTE_PREFIX}{}{}", body.as_hex(), seed.tag(&body).as_hex()))
    }

    /// The note, if it was written with this seed.
    fn decode(text: &str, seed: &Seed) -> Option<Self> {
        let bytes = Vec::from_hex(text.strip_prefix(NOTE_PREFIX)?).ok()?;
        let (body, tag) = bytes.split_last_chunk()?;
        (seed.tag(body) == *tag).then(|| codec::decode(body, NOTE_MAX_BYTES).ok())?
    }

    /// The swap as it was when the note was written. A seller's stage is still to be set.
    fn into_swap(self, seed: &Seed) -> Swap {
        let Self { contract, peer: (first, rest), nonce, coin, payment_secret } = self;
        let mut peer = LightningKey([first; 33]);
        peer.0.iter_mut().skip(1).zip(rest).for_each(|(byte, value)| *byte = value);
        let (role, fee_sat, stage) = match payment_secret {
            Some(payment_secret) => {
                let preimage = seed.preimage(&nonce);
                let stage = Stage::Funded { preimage, payment_secret, released: None };
                (Role::Buyer, contract.terms.sweep_sat, stage)
            }
            None => (Role::Seller, 0, Stage::Agreed),
        };
        let (nonce, key) = (Some(nonce), seed.key(&nonce));
        let progress = Progress { nonce, coin: Some(coin), listed: true, ..Progress::default() };
        Swap { contract, peer, role, key, funding: None, fee_sat, stage, progress }
    }
}

impl Swapper {
    /// Adds the swaps that the node has notes for and the journal lacks, and returns their number.
    /// They then proceed like any other. The first [`Self::turn`] does this by itself.
    ///
    /// # Errors
    /// The node or the journal failed.
    pub async fn recover(&mut self) -> Result<usize> {
        let Some(seed) = &self.seed else { return Ok(0) };
        let notes = self.wallet.notes().await?;
        let notes = notes.iter().filter_map(|text| Note::decode(text, seed));
        let noted: Vec<Swap> = notes.map(|note| note.into_swap(seed)).collect();
        let (height, mut count) = (self.node.info().await?.height, 0_usize);
        for swap in noted {
            count = count.saturating_add(self.adopt(swap, height).await?.into());
        }
        self.recovery_due = None;
        Ok(count)
    }

    async fn adopt(&mut self, noted: Swap, height: Height) -> Result<bool> {
        let hash = noted.terms().hash;
        let coin = deserialize(noted.progress.coin.as_deref().unwrap_or_default());
        let mut swap = match self.book.get(hash).cloned() {
            None => noted,
            Some(known) if known.is_same(&noted) => match known.stage {
                // A backup from before the payment.
                Stage::Agreed | Stage::Confirming(_) => known,
                Stage::Ended(..) => {
                    self.delete_note(&known).await;
                    return Ok(false);
                }
                _ => return Ok(false),
            },
            // The peer has asked under this hash while the swap was forgotten.
            Some(other) if other.is_unpaid_sale() => {
                self.end(&other, Outcome::Void, height)?;
                noted
            }
            Some(_) => return Ok(false),
        };
        if swap.role == Role::Seller {
            swap.stage = Stage::Paying(self.plan_sweep(coin.map_err(invalid)?, height).await?);
        }
        // Even if a leg has the hash: the funds are locked already.
        self.hashes.reserve_for_swap(hash);
        self.watches.remove(&hash);
        self.book.record(swap)?;
        Ok(true)
    }

    /// Lets a sale whose payment record was deleted be swept. False if no sale waits for this
    /// preimage.
    ///
    /// # Errors
    /// The node or the journal failed.
    pub async fn supply_preimage(&mut self, preimage: Secret) -> Result<bool> {
        let sale = self.book.get(preimage.lock_hash()).filter(|swap| swap.role == Role::Seller);
        let Some(sale) = sale.cloned() else { return Ok(false) };
        let sweep = match (&sale.stage, &sale.progress.coin) {
            (Stage::Paying(sweep), _) => sweep.clone(),
            // Given up, but the buyer may have left the funds alone.
            (Stage::Ended(Outcome::Lost | Outcome::RolledBack, at), Some(coin)) => {
                self.plan_sweep(deserialize(coin).map_err(invalid)?, *at).await?
            }
            (stage, _) => return Ok(matches!(stage, Stage::Sweeping(..))),
        };
        let sweeping = sale.at(Stage::Sweeping(sweep, Unlock::Preimage(preimage)));
        self.book.record(sweeping.with(|progress| progress.alert = None))?;
        Ok(true)
    }

    /// Repeatable. A swap whose keys are not derived from the seed has no note.
    pub(crate) async fn save_note(&self, swap: &Swap, coin: OutPoint) -> Result<()> {
        let Some((seed, nonce)) = self.seed.as_ref().zip(swap.progress.nonce) else {
            return Ok(());
        };
        let payment_secret = match &swap.stage {
            Stage::Funded { payment_secret, .. } => Some(payment_secret.clone()),
            _ => None,
        };
        let ([first, rest @ ..], contract) = (swap.peer.0, swap.contract);
        let (peer, coin) = ((first, rest), serialize(&coin));
        let text = Note { contract, peer, nonce, coin, payment_secret }.encode(seed)?;
        Ok(self.wallet.save_note(seed.note_id(&nonce), &text).await?)
    }

    /// A note that stays behind is deleted at the next start.
    pub(crate) async fn delete_note(&self, ended: &Swap) {
        // Without the funding transaction there is no proof that it can never confirm.
        let unproven = ended.outcome() == Some(Outcome::Void) && ended.funding.is_none();
        if let Some((seed, nonce)) = self.seed.as_ref().zip(ended.progress.nonce)
            && !unproven
            && let Err(error) = self.wallet.delete_note(seed.note_id(&nonce)).await
        {
            tracing::debug!(%error, "the recovery note of a swap was not deleted");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::Terms;
    use crate::contract::tests::contract;
    use debal_protocol::ChannelId;

    #[test]
    fn the_largest_note_fits_an_invoice_and_only_its_own_seed_reads_it() {
        let [seed, other] = [1, 2].map(|byte| Seed::new(Secret::new([byte; 32])).unwrap());
        let (amount_sat, sweep_sat, channel) = (u64::MAX, u64::MAX, ChannelId(u64::MAX));
        let terms = Terms { amount_sat, sweep_sat, channel, ..contract().terms };
        let note = Note {
            contract: Contract { terms, ..contract() },
            peer: (2, [3; 32]),
            nonce: [4; 16],
            coin: serialize(&OutPoint::null()),
            payment_secret: Some(PaymentSecret::new([5; 32])),
        };
        let text = note.encode(&seed).unwrap();
        assert!(text.len() <= 639, "{}", text.len());
        let swap = Note::decode(&text, &seed).unwrap().into_swap(&seed);
        assert_eq!(swap.contract, note.contract);
        assert_eq!(swap.peer.to_string(), format!("02{}", "03".repeat(32)));
        assert!(Note::decode(&text, &other).is_none());
        assert!(Note::decode(&text.replace("0505", "0506"), &seed).is_none());
    }
}
