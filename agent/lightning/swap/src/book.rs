//! All swaps of a member, in a journal of their own.
//!
//! A record is a list of swaps, each replacing the one of its hash; a snapshot is the list of all.
//! In the first format the list stands alone and has no [`Progress`]; the second has a marker.

use crate::error::{Result, invalid};
use crate::mutant::{Mutant, active};
use crate::swap::{Outcome, Progress, Role, Row, Stage, Swap};
use debal_htlc::LightningKey;
use debal_protocol::LockHash;
use debal_protocol::htlc::Height;
use debal_protocol::wire::codec;
use debal_store::{Journal, OpenOptions, Space, Storage};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Begins a record of the second format. No length of a list is encoded like this.
const FORMAT_2: &[u8] = &[0xff, 2];
const DAY_BLOCKS: u32 = 144;
/// Swaps that have ended are remembered for two years, for the operator's books.
const KEPT_BLOCKS: u32 = 730 * DAY_BLOCKS;
/// The pause after a swap that was rolled back. It doubles with each further one in a row.
const PAUSE_BLOCKS: u32 = 6;

/// The swaps, as they are on disk.
pub struct Book {
    /// Never contended. A journal is not `Sync`, and the book is borrowed across awaits.
    journal: Mutex<Journal>,
    swaps: BTreeMap<LockHash, Swap>,
}

impl Book {
    /// Reads the journal.
    ///
    /// # Errors
    /// It is damaged, another member's, or of a later release.
    pub fn open(disk: impl Storage + 'static, options: OpenOptions) -> Result<Self> {
        let (journal, recovered) = Journal::open(disk, options)?;
        let mut book = Self { journal: Mutex::new(journal), swaps: BTreeMap::new() };
        for record in recovered.records {
            decode(&record)?.into_iter().for_each(|swap| book.apply(swap));
        }
        Ok(book)
    }

    /// Returns when the swap is on disk. A record cannot turn one swap into another: that would
    /// erase the key to the first one's coins.
    pub(crate) fn record(&mut self, swap: Swap) -> Result<()> {
        let hash = swap.terms().hash;
        if self.get(hash).is_some_and(|known| !known.is_same(&swap)) && !active(Mutant::SharedHash)
        {
            return Err(invalid(format!("hash {hash} belongs to another swap")));
        }
        self.journal().append(&encode([&swap])?)?;
        self.journal().flush()?;
        self.log(&swap);
        let oldest = swap.terms().since.minus(KEPT_BLOCKS);
        self.apply(swap);
        if self.journal().wants_rotation() {
            self.swaps.retain(|_, swap| swap.outcome().is_none() || swap.terms().since >= oldest);
            let all = encode(self.all())?;
            if let Err(error) = self.journal().rotate(&all) {
                tracing::warn!(%error, "the swap journal was not rotated");
            }
        }
        Ok(())
    }

    fn log(&self, swap: &Swap) {
        let Row { hash, channel, role, amount_sat, fee_sat, stage, .. } = Row::from(swap);
        if self.get(swap.terms().hash).is_none_or(|before| Row::from(before).stage != stage) {
            tracing::info!(hash, channel, ?role, amount_sat, fee_sat, "swap {stage}");
        }
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn apply(&mut self, swap: Swap) {
        let hash = swap.terms().hash;
        // Asking costs a peer nothing, so what it only asked for must not pile up.
        if (swap.role, swap.outcome()) == (Role::Seller, Some(Outcome::Void)) {
            self.swaps.remove(&hash);
        } else {
            self.swaps.insert(hash, swap);
        }
    }

    /// Whether every swap has ended.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.unfinished().next().is_none()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.journal().space() == Space::Ample
    }

    pub(crate) fn get(&self, hash: LockHash) -> Option<&Swap> {
        self.swaps.get(&hash)
    }

    /// The swap, if we have this part in it and `peer` has the other.
    pub(crate) fn with(&self, peer: LightningKey, hash: LockHash, role: Role) -> Option<Swap> {
        self.get(hash).filter(|swap| swap.peer == peer && swap.role == role).cloned()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Swap> {
        self.swaps.values()
    }

    pub(crate) fn unfinished(&self) -> impl Iterator<Item = &Swap> {
        self.all().filter(|swap| swap.outcome().is_none())
    }

    pub(crate) fn exposed_sat(&self, peer: LightningKey) -> u64 {
        let open = self.unfinished().filter(|swap| swap.peer == peer);
        open.map(|swap| swap.terms().amount_sat).fold(0, u64::saturating_add)
    }

    pub(crate) fn fees_today_sat(&self, height: Height) -> u64 {
        let today = self.all().filter(|swap| swap.terms().since.until(height) < DAY_BLOCKS);
        today.map(|swap| swap.fee_sat).fold(0, u64::saturating_add)
    }

    /// A peer that agrees and does not pay costs us fees each time.
    pub(crate) fn paused_until(&self, peer: LightningKey) -> Height {
        let ended = |how| {
            let bought =
                self.all().filter(move |swap| swap.peer == peer && swap.role == Role::Buyer);
            bought.filter_map(move |swap| match swap.stage {
                Stage::Ended(outcome, at) if outcome == how => Some(at),
                _ => None,
            })
        };
        let good = ended(Outcome::Done).max();
        let failed = || ended(Outcome::RolledBack).filter(|at| Some(*at) > good);
        let pause = failed().skip(1).fold(PAUSE_BLOCKS, |pause, _| pause.saturating_mul(2));
        failed().max().map_or(Height(0), |last| last.plus(pause))
    }
}

fn encode<'a>(swaps: impl IntoIterator<Item = &'a Swap>) -> Result<Vec<u8>> {
    let list: Vec<_> = swaps.into_iter().map(|swap| (swap, &swap.progress)).collect();
    Ok([FORMAT_2, &codec::encode(&list).map_err(invalid)?].concat())
}

fn decode(record: &[u8]) -> Result<Vec<Swap>> {
    let Some(list) = record.strip_prefix(FORMAT_2) else {
        return codec::decode_record(record).map_err(invalid);
    };
    let list: Vec<(Swap, Progress)> = codec::decode_record(list).map_err(invalid)?;
    Ok(list.into_iter().map(|(swap, progress)| Swap { progress, ..swap }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::tests::contract;
    use crate::contract::{Contract, Terms};
    use debal_protocol::Secret;
    use debal_store::SimDisk;

    #[test]
    fn a_record_cannot_change_the_role_peer_key_or_contract_of_a_swap() {
        let mut book = Book::open(SimDisk::new(1), OpenOptions::new([1; 16]).create()).unwrap();
        let (contract, peer, key) = (contract(), LightningKey([2; 33]), Secret::new([2; 32]));
        let (role, stage, progress) = (Role::Seller, Stage::Agreed, Progress::default());
        let sale = Swap { contract, peer, role, key, funding: None, fee_sat: 0, stage, progress };
        book.record(sale.clone()).unwrap();
        let terms = Terms { amount_sat: 1, ..contract.terms };
        for other in [
            Swap { role: Role::Buyer, ..sale.clone() },
            Swap { peer: LightningKey([3; 33]), ..sale.clone() },
            Swap { key: Secret::new([3; 32]), ..sale.clone() },
            Swap { contract: Contract { terms, ..contract }, ..sale.clone() },
        ] {
            assert!(book.record(other).is_err());
        }
        assert!(book.get(terms.hash).unwrap().is_same(&sale));
    }
}
