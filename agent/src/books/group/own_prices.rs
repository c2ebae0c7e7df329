//! The prices of the node's own circular payments, to compare a group's prices with.

use super::rate_ppm;
use crate::books::{Books, DAY_MS, Result, at_ms};
use crate::store::history::{ChannelPeerRow, MoveKind, MoveRow};
use crate::store::reader::{ON_CHAIN, Selection};
use debal_fees_manager::history::books::EntryKind;
use debal_types::ChannelId;
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::Range;

/// An older price says little about today's routes.
const MAX_AGE_MS: u64 = 90 * DAY_MS;

/// The fee rate of a circular payment, by DEBAL or by another tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct OwnPrice {
    pub(crate) at_unix_ms: u64,
    pub(crate) price_ppm: u64,
}

pub(super) struct OwnPrices<'a> {
    peers: &'a BTreeMap<String, ChannelPeerRow>,
    /// The rates by [`Self::target`], and then by Unix ms.
    rates_ppm: BTreeMap<String, BTreeMap<u64, u64>>,
}

impl OwnPrices<'_> {
    /// The key of a channel's peer, or the channel if its peer is unknown. A payment can arrive on
    /// any channel with the peer, so parallel channels have one price.
    fn target(&self, channel: &str) -> String {
        self.peers.get(channel).map_or(channel, |row| &row.peer).to_owned()
    }

    fn add(&mut self, channel: &str, at_ms: u64, price_ppm: u64) {
        let target = self.target(channel);
        self.rates_ppm.entry(target).or_default().insert(at_ms, price_ppm);
    }

    pub(super) fn last_before(&self, channel: &str, at_ms: u64) -> Option<OwnPrice> {
        let rates_ppm = self.rates_ppm.get(&self.target(channel))?;
        let (paid_ms, ppm) =
            rates_ppm.range(at_ms.saturating_sub(MAX_AGE_MS)..at_ms).next_back()?;
        Some(OwnPrice { at_unix_ms: *paid_ms, price_ppm: *ppm })
    }
}

impl Books {
    /// The prices of the circular payments in `period` and in the `MAX_AGE_MS` before it.
    pub(super) fn own_prices<'a>(
        &self,
        period: &Range<u64>,
        peers: &'a BTreeMap<String, ChannelPeerRow>,
    ) -> Result<OwnPrices<'a>> {
        let time_ms = period.start.saturating_sub(MAX_AGE_MS)..period.end;
        let mut prices = OwnPrices { peers, rates_ppm: BTreeMap::new() };
        for entry in self.other_entries(&time_ms)? {
            if entry.kind == EntryKind::Rebalance {
                let price_ppm = rate_ppm(entry.fee_msat.unsigned_abs(), entry.amount_msat);
                prices.add(&ChannelId(entry.channel).to_string(), at_ms(&entry), price_ppm);
            }
        }

        let selection = Selection { time_ms, limit: usize::MAX, ..Selection::default() };
        let is_circular =
            |row: &MoveRow| row.kind == MoveKind::Rebalance && row.channel_out != ON_CHAIN;
        for row in self.reader.rebalances(&selection, is_circular)? {
            let price_ppm = rate_ppm(row.out_msat.saturating_sub(row.in_msat), row.in_msat);
            prices.add(&row.channel_in, row.done_ms, price_ppm);
        }
        Ok(prices)
    }
}
