//! Reads the forwarding history in pages.
//!
//! `listforwards` filters by index and not by time, so the first index of a period is found by
//! binary search. A page that does not advance is an error, so a faulty node cannot cause an
//! endless loop.

use crate::cln::client::Cln;
use crate::cln::error::{Error, Result};
use crate::cln::method::LIST_FORWARDS;
use crate::cln::number::{Msat, parse_channel_id};
use serde::Deserialize;
use serde_json::json;

const PAGE_SIZE: u64 = 2_000;
/// The maximum number of forwards that one query reads, over all its pages.
const MAX_FORWARDS: u64 = 10_000_000;
/// A bound on the search. The node's database stores indexes as signed 64-bit integers.
const MAX_INDEX: u64 = 1 << 62;
/// The longest time for which an HTLC can be pending: 2,016 blocks.
const MAX_PENDING_S: u64 = 14 * 86_400;
/// The longest time that we assume between the arrival of a forward and its failure at our node.
/// Such a forward fails at once, or as soon as the next peer has responded.
const MAX_LOCAL_FAILURE_S: u64 = 86_400;
/// Settled forwards, in the order of their settlement.
const SETTLED: Listing = Listing { status: ForwardStatus::Settled, index: Index::Updated };
/// Forwards that failed at our node, in the order of their arrival. A forward that is refused at
/// once is never updated, so it has only a `created_index`.
const REFUSED: Listing = Listing { status: ForwardStatus::LocalFailed, index: Index::Created };

/// The final status of a forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardStatus {
    /// The forward has settled.
    Settled,
    /// The forward has failed at a later hop.
    Failed,
    /// The forward has failed at our node.
    LocalFailed,
}

impl ForwardStatus {
    const fn name(self) -> &'static str {
        match self {
            Self::Settled => "settled",
            Self::Failed => "failed",
            Self::LocalFailed => "local_failed",
        }
    }
}

/// A settled or failed forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The time of its resolution, or else of its arrival, in Unix nanoseconds. With the channels
    /// and amounts, it identifies the forward.
    pub at_ns: u64,
    /// The incoming channel.
    pub channel_in: u64,
    /// The outgoing channel that was used or requested.
    pub channel_out: u64,
    /// The incoming amount.
    pub amount_in_msat: u64,
    /// The outgoing amount, or the incoming one if the node reports none.
    pub amount_out_msat: u64,
    /// The fee that we earned.
    pub fee_msat: u64,
    /// The BOLT 4 failure code, if the forward failed at our node.
    pub fail_code: Option<u32>,
}

/// One page of forwards, with the index from which to continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// The forwards.
    pub forwards: Vec<Forward>,
    /// The index of the last forward, or the requested index if the page is empty.
    pub last: u64,
    /// Whether there may be more.
    pub more: bool,
}

/// The filter and the order of a `listforwards` query.
#[derive(Clone, Copy)]
struct Listing {
    status: ForwardStatus,
    index: Index,
}

/// One of the two indexes that the node gives to each forward.
#[derive(Clone, Copy, Debug)]
enum Index {
    /// The order of arrival.
    Created,
    /// The order of the last change, which for a settled forward is its settlement.
    Updated,
}

impl Index {
    const fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Updated => "updated",
        }
    }

    fn of(self, raw: &RawForward) -> u64 {
        match self {
            Self::Created => raw.created_index,
            Self::Updated => raw.updated_index.unwrap_or_default(),
        }
    }

    /// The time of the event that this index orders, in Unix seconds.
    fn at_s(self, raw: &RawForward) -> f64 {
        match self {
            Self::Created => raw.received_time,
            Self::Updated => raw.resolved_time.unwrap_or(raw.received_time),
        }
    }
}

#[derive(Deserialize)]
struct Page {
    forwards: Vec<RawForward>,
}

#[derive(Deserialize)]
struct RawForward {
    created_index: u64,
    updated_index: Option<u64>,
    failcode: Option<u32>,
    in_channel: String,
    out_channel: Option<String>,
    in_msat: Msat,
    out_msat: Option<Msat>,
    fee_msat: Option<Msat>,
    received_time: f64,
    resolved_time: Option<f64>,
}

impl RawForward {
    /// Converts the entry; `None` if the forward failed before it had an outgoing channel.
    fn forward(&self) -> Option<Forward> {
        let at_s = self.resolved_time.unwrap_or(self.received_time);
        // An `f64` holds a current time to a microsecond. The nanoseconds are filled from the
        // index, to distinguish forwards with the same time.
        let at_us = if at_s.is_finite() && at_s > 0.0 { (at_s * 1e6) as u64 } else { 0 };
        let at_ns = at_us.saturating_mul(1_000).saturating_add(self.created_index % 1_000);
        Some(Forward {
            at_ns,
            channel_in: parse_channel_id(&self.in_channel)?,
            channel_out: parse_channel_id(self.out_channel.as_deref()?)?,
            amount_in_msat: self.in_msat.0,
            amount_out_msat: self.out_msat.unwrap_or(self.in_msat).0,
            fee_msat: self.fee_msat.unwrap_or_default().0,
            fail_code: self.failcode,
        })
    }
}

impl Cln {
    async fn page(
        &self,
        Listing { status, index }: Listing,
        start: u64,
        limit: u64,
    ) -> Result<Vec<RawForward>> {
        let params = json!({
            "status": status.name(), "index": index.name(), "start": start, "limit": limit,
        });
        let page: Page = self.call(LIST_FORWARDS, params).await?;

        let advances = page.forwards.iter().all(|forward| index.of(forward) >= start);
        if !advances || page.forwards.len() as u64 > limit {
            let what = "pagination did not advance".to_owned();
            return Err(Error::Protocol { method: LIST_FORWARDS, what });
        }
        Ok(page.forwards)
    }

    /// Finds the first index whose forward is at or after a Unix second, by exponential and then
    /// binary search. Each loop has at most as many rounds as an index has bits.
    async fn first_since(&self, list: Listing, second: u64) -> Result<u64> {
        let index = list.index;
        let is_early = |raw: &&RawForward| index.at_s(raw) < second as f64;

        // Forwards up to the index `before` are too early. Once the first loop has ended, those
        // from `after` on are not.
        let mut before = 0_u64;
        let mut after = 1_u64;
        while after < MAX_INDEX {
            match self.page(list, after, 1).await?.first().filter(is_early) {
                Some(raw) => before = index.of(raw),
                None => break,
            }
            after = before.saturating_mul(2).clamp(after.saturating_mul(2), MAX_INDEX);
        }

        while after.saturating_sub(before) > 1 {
            let middle = before + (after - before) / 2;
            match self.page(list, middle, 1).await?.first().filter(is_early) {
                Some(raw) => before = index.of(raw),
                None => after = middle,
            }
        }
        Ok(after)
    }

    /// The index to pass to [`Cln::settled_after`] for the forwards that settled at or after a Unix
    /// second.
    pub async fn settled_before(&self, second: u64) -> Result<u64> {
        let first = self.first_since(SETTLED, second).await?;
        Ok(first.saturating_sub(1))
    }

    /// A page of the forwards that settled after the one with this index.
    pub async fn settled_after(&self, number: u64) -> Result<Resolved> {
        self.page_after(SETTLED, number).await
    }

    /// As [`Cln::settled_before`], for [`Cln::refused_after`].
    pub async fn refused_before(&self, second: u64) -> Result<u64> {
        Ok(self.first_since(REFUSED, second).await?.saturating_sub(1))
    }

    /// A page of the forwards that failed at our node, and arrived after the one with this index.
    pub async fn refused_after(&self, number: u64) -> Result<Resolved> {
        self.page_after(REFUSED, number).await
    }

    async fn page_after(&self, list: Listing, number: u64) -> Result<Resolved> {
        let page = self.page(list, number.saturating_add(1), PAGE_SIZE).await?;
        Ok(Resolved {
            last: page.last().map_or(number, |raw| list.index.of(raw)),
            more: page.len() as u64 == PAGE_SIZE,
            forwards: page.iter().filter_map(RawForward::forward).collect(),
        })
    }

    /// The forwards that were resolved from `from_s` through `to_s`, in their order of arrival.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if the query has to read more than ten million forwards.
    pub async fn forwards(
        &self,
        status: ForwardStatus,
        from_s: u64,
        to_s: u64,
    ) -> Result<Vec<Forward>> {
        // The index orders by arrival, so start early enough for the slowest HTLC.
        let list = Listing { status, index: Index::Created };
        let longest_s = match status {
            ForwardStatus::LocalFailed => MAX_LOCAL_FAILURE_S,
            _ => MAX_PENDING_S,
        };
        let earliest_s = from_s.saturating_sub(longest_s);
        let mut start =
            if earliest_s == 0 { 1 } else { self.first_since(list, earliest_s).await? };

        let mut found = Vec::new();
        let mut read = 0_u64;
        loop {
            let page = self.page(list, start, PAGE_SIZE).await?;
            let Some(last) = page.last() else { return Ok(found) };
            start = last.created_index.saturating_add(1);
            read = read.saturating_add(page.len() as u64);
            if read > MAX_FORWARDS {
                return Err(Error::TooLarge { method: LIST_FORWARDS, limit: MAX_FORWARDS });
            }

            let is_in_period =
                |forward: &Forward| (from_s..=to_s).contains(&(forward.at_ns / 1_000_000_000));
            found.extend(page.iter().filter_map(RawForward::forward).filter(is_in_period));
            if (page.len() as u64) < PAGE_SIZE {
                return Ok(found);
            }
        }
    }
}
