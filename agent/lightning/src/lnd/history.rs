//! Reads the forwarding history in pages.
//!
//! A page that does not advance the offset is an error, so a faulty node cannot cause an endless
//! loop.

use crate::lnd::client::Lnd;
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::{Error, Result};
use crate::lnd::permission::FORWARDING_HISTORY;
use crate::lnd::proto::lnrpc;

/// lnd's limit on the events in one page.
const MAX_PAGE_SIZE: u32 = 50_000;

/// The selection of forwards to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryQuery {
    /// First Unix second, inclusive.
    pub start_s: u64,
    /// Last Unix second, inclusive.
    pub end_s: u64,
    /// The number of events to skip.
    pub offset: u32,
    /// Events per page, 1 to 50,000.
    pub page_size: u32,
    /// The limit on all events together. Exceeding it is [`Error::TooLarge`].
    pub most: u64,
}

impl HistoryQuery {
    /// A window of time, in pages of 5,000, up to ten million events.
    #[must_use]
    pub fn between(start_s: u64, end_s: u64) -> Self {
        Self { start_s, end_s, offset: 0, page_size: 5_000, most: 10_000_000 }
    }
}

/// A settled forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The settlement time, in Unix nanoseconds. With the channels and amounts, it identifies the
    /// forward.
    pub settled_ns: u64,
    /// The incoming channel.
    pub channel_in: u64,
    /// The outgoing channel.
    pub channel_out: u64,
    /// The incoming amount.
    pub amount_in_msat: u64,
    /// The outgoing amount.
    pub amount_out_msat: u64,
    /// The fee that we earned.
    pub fee_msat: u64,
}

impl Forward {
    fn read(raw: &lnrpc::ForwardingEvent) -> Self {
        // Old nodes report satoshis and seconds only.
        let msat = |msat: u64, sat: u64| if msat == 0 { sat.saturating_mul(1_000) } else { msat };
        let settled_ns = match raw.timestamp_ns {
            0 => raw.timestamp.saturating_mul(1_000_000_000),
            nanoseconds => nanoseconds,
        };
        Self {
            settled_ns,
            channel_in: raw.chan_id_in,
            channel_out: raw.chan_id_out,
            amount_in_msat: msat(raw.amt_in_msat, raw.amt_in),
            amount_out_msat: msat(raw.amt_out_msat, raw.amt_out),
            fee_msat: msat(raw.fee_msat, raw.fee),
        }
    }
}

/// A cursor over the pages of the history.
#[derive(Debug)]
pub struct ForwardPages<'a> {
    lnd: &'a Lnd,
    query: HistoryQuery,
    events_read: u64,
    finished: bool,
}

impl Lnd {
    /// Returns a cursor over past forwards, oldest first. The node is not called until a page is
    /// read.
    pub fn forwarding_history(&self, query: HistoryQuery) -> ForwardPages<'_> {
        let page_size = query.page_size.clamp(1, MAX_PAGE_SIZE);
        let query = HistoryQuery { page_size, ..query };
        ForwardPages { lnd: self, query, events_read: 0, finished: query.end_s < query.start_s }
    }
}

impl ForwardPages<'_> {
    /// The next page; `None` after the last one. A page is never empty.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if the query's limit is exceeded. After [`Error::Unavailable`], the call
    /// can be repeated for the same page.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Forward>>> {
        if self.finished {
            return Ok(None);
        }

        let request = lnrpc::ForwardingHistoryRequest {
            start_time: self.query.start_s,
            end_time: self.query.end_s,
            index_offset: self.query.offset,
            num_max_events: self.query.page_size,
            peer_alias_lookup: false,
        };
        let response: lnrpc::ForwardingHistoryResponse =
            self.lnd.call(FORWARDING_HISTORY, &request).await?;

        if response.forwarding_events.is_empty() {
            self.finished = true;
            return Ok(None);
        }
        if response.last_offset_index <= self.query.offset {
            self.finished = true;
            return Err(ResponseParser(FORWARDING_HISTORY).invalid("pagination did not advance"));
        }

        self.events_read = self.events_read.saturating_add(response.forwarding_events.len() as u64);
        if self.events_read > self.query.most {
            self.finished = true;
            return Err(Error::TooLarge { method: FORWARDING_HISTORY, limit: self.query.most });
        }

        self.query.offset = response.last_offset_index;
        Ok(Some(response.forwarding_events.iter().map(Forward::read).collect()))
    }

    /// Reads all remaining pages.
    ///
    /// # Errors
    /// The errors of [`Self::next_page`].
    pub async fn collect(mut self) -> Result<Vec<Forward>> {
        let mut forwards = Vec::new();
        while let Some(page) = self.next_page().await? {
            forwards.extend(page);
        }
        Ok(forwards)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_nodes_satoshis_and_seconds_are_read_too() {
        let raw = lnrpc::ForwardingEvent {
            timestamp: 1_719_999_950,
            amt_in: 101,
            amt_out: 100,
            fee: 1,
            ..Default::default()
        };
        let forward = Forward::read(&raw);
        assert_eq!(forward.settled_ns, 1_719_999_950_000_000_000);
        assert_eq!((forward.amount_in_msat, forward.fee_msat), (101_000, 1_000));
    }
}
