//! Reads the journal of swaps that version 1 wrote. Each record holds the state of one or more
//! swaps, and replaces their earlier states.
//!
//! As in [`super::records`], the order of the fields is the file format, and a field that is only
//! skipped begins with an underscore.

use super::ReadError;
use super::records::Id;
use crate::store::history::{MoveKind, MoveRow};
use crate::store::reader::ON_CHAIN;
use debal_types::codec::decode_prefix;
use debal_types::{ChannelId, Reject};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// Begins a record of the second format, which adds a [`Progress`] to each swap.
const SECOND_FORMAT: [u8; 2] = [0xff, 2];

#[derive(Deserialize)]
pub(super) struct Swap {
    pub(super) hash: Id,
    channel: ChannelId,
    amount_sat: u64,
    _contract: Contract,
    peer: String,
    is_seller: bool,
    _secret_key: Id,
    _script: Option<Vec<u8>>,
    fee_sat: u64,
    stage: Stage,
}

#[derive(Deserialize)]
struct Contract {
    _amount_sat: u64,
    _timeout: u32,
    _keys: [(u8, Id); 2],
}

#[derive(Deserialize)]
enum Stage {
    Agreed,
    Confirming { _secret: Id },
    Paying { _sweep: Sweep },
    Funded { _secrets: [Id; 2], _sellers_key: Option<Id> },
    Sweeping { _sweep: Sweep, _unlock: Unlock },
    Ended { outcome: Outcome, block: u32 },
}

#[derive(Deserialize)]
struct Sweep {
    _output: Vec<u8>,
    _script: Vec<u8>,
    _height: u32,
}

#[derive(Deserialize)]
enum Unlock {
    Preimage { _secret: Id },
    SellersKey { _secret: Id },
    Timeout,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
enum Outcome {
    Done,
    RolledBack,
    Void,
    Lost,
}

/// The fields of the second format, none of which matters once a swap has ended.
#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields are only skipped")]
struct Progress(Funding, bool, Option<Id>, Option<(u64, u32)>, Option<u8>, bool);

#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields are only skipped")]
struct Funding(Option<[u8; 16]>, Option<Vec<u8>>, Option<Checkpoint>);

#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields are only skipped")]
struct Checkpoint(u32, Option<(Vec<u8>, u32)>);

/// The newest state of every swap. A member that never enabled swaps has no such journal.
pub(super) fn read(directory: &Path) -> Result<Vec<Swap>, ReadError> {
    if !directory.try_exists()? {
        return Ok(Vec::new());
    }

    let mut swaps = BTreeMap::new();
    for record in crate::journal::read_records(directory)? {
        swaps.extend(decode(&record)?.into_iter().map(|swap| (swap.hash, swap)));
    }
    Ok(swaps.into_values().collect())
}

fn decode(bytes: &[u8]) -> Result<Vec<Swap>, Reject> {
    let Some(swaps) = bytes.strip_prefix(&SECOND_FORMAT) else { return decode_prefix(bytes) };
    let swaps: Vec<(Swap, Progress)> = decode_prefix(swaps)?;
    Ok(swaps.into_iter().map(|(swap, _)| swap).collect())
}

impl Swap {
    const fn outcome(&self) -> Option<Outcome> {
        match self.stage {
            Stage::Ended { outcome, .. } => Some(outcome),
            _ => None,
        }
    }

    pub(super) const fn is_open(&self) -> bool {
        self.outcome().is_none()
    }

    /// The on-chain fees, and the amount if the peer took it.
    pub(super) fn cost_msat(&self) -> u64 {
        let lost_sat = if self.outcome() == Some(Outcome::Lost) { self.amount_sat } else { 0 };
        self.fee_sat.saturating_add(lost_sat).saturating_mul(1_000)
    }

    pub(super) fn has_bought(&self) -> bool {
        !self.is_seller && self.outcome() == Some(Outcome::Done)
    }

    /// The swap's row in the books, unless it has neither bought nor cost anything.
    pub(super) fn row(&self, done_ms: u64) -> Option<MoveRow> {
        let in_msat = if self.has_bought() { self.amount_sat.saturating_mul(1_000) } else { 0 };
        let out_msat = in_msat.saturating_add(self.cost_msat());

        (out_msat > 0).then(|| MoveRow {
            transfer_id: format!("swap-{}", self.hash),
            kind: MoveKind::Rebalance,
            channel_in: self.channel.to_string(),
            in_msat,
            channel_out: ON_CHAIN.to_owned(),
            out_msat,
            done_ms,
        })
    }

    /// A sentence about a swap that has ended.
    pub(super) fn summary(&self) -> Option<String> {
        let Stage::Ended { outcome, block } = self.stage else { return None };
        let result = match outcome {
            Outcome::Done => "was completed",
            Outcome::RolledBack => "was refunded",
            Outcome::Void => "was cancelled",
            Outcome::Lost => "was lost",
        };
        let role = if self.is_seller { "sell" } else { "buy" };

        let Self { hash, channel, amount_sat, peer, fee_sat, .. } = self;
        Some(format!(
            "Swap {hash}, to {role} {amount_sat} sat in channel {channel} with {peer}, {result} at \
             block {block}; its fees were {fee_sat} sat"
        ))
    }
}
