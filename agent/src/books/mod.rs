//! The books: the node's earnings and costs, and the return on its capital.
//!
//! [`update`] copies the node's records into the fee history. [`Books`] reads them from there,
//! together with the agent's own rebalances. Every figure of `debal profit`, `debal advise`, the
//! dashboard, `top` and notifications comes from it.

pub(crate) mod advice;
pub(crate) mod changes;
pub(crate) mod closing;
pub(crate) mod commands;
mod entries;
pub(crate) mod failed_forwards;
pub(crate) mod group;
pub(crate) mod payback;
pub(crate) mod peers;
mod rebalances;
pub(crate) mod returns;
pub(crate) mod ring;
pub(crate) mod swaps;
mod timeline;
pub(crate) mod totals;
pub(crate) mod update;

#[cfg(test)]
mod sum_tests;
#[cfg(test)]
mod tests;

use crate::clock;
use crate::store::reader::{HistoryReader, ON_CHAIN, ReadError};
use debal_fees_manager::history::books::{ChannelRow, Entry, Forwards, WALLET};
use debal_lightning::lnd::records::is_provisional_id;
use debal_types::ChannelId;
pub(crate) use debal_types::DAY_MS;
pub(crate) use debal_types::DAY_S;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

/// The longest time for which an HTLC can be stuck. DEBAL's record of a rebalance or cycle can
/// therefore be dated this far from the node's record of its payment.
const STUCK_MAX_MS: u64 = 14 * DAY_MS;
/// Records that were last read longer ago are reported as incomplete.
pub(crate) const MAX_AGE_MS: u64 = 3_600_000;

// A mark is a named number in the fee history. These three hold Unix seconds.

/// The time at which Core Lightning's bookkeeper first ran, if the node is older than that. Earlier
/// costs are unknown.
const COSTS_FROM: &str = "books_costs_from_s";
/// The time of the node's first forward, if it has deleted earlier ones.
const FORWARDS_FROM: &str = "books_forwards_from_s";
/// The time from which the agent's passes have read forwards.
const AGENT_FROM: &str = "forwards_from_s";

/// The label of a payment or receipt that is a rebate.
pub(crate) const REBATE_LABEL: &str = "rebate";

type Result<T> = std::result::Result<T, ReadError>;

/// A part of the node's records that is read, or fails to be read, as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Forwards,
    /// Payments that the node has sent, to itself or to others.
    Payments,
    /// Payments that the node has received. They are not earnings, but show that a channel is used.
    Invoices,
    /// On-chain fees, leases and closed channels.
    Chain,
}

impl Part {
    pub(crate) const ALL: [Self; 4] = [Self::Forwards, Self::Payments, Self::Invoices, Self::Chain];
    /// The parts with costs that only the node knows.
    pub(crate) const COSTS: [Self; 2] = [Self::Payments, Self::Chain];

    /// The name of the mark that holds the time at which this part was last read.
    const fn mark(self) -> &'static str {
        match self {
            Self::Forwards => "books_forwards_read_s",
            Self::Payments => "books_payments_read_s",
            Self::Invoices => "books_invoices_read_s",
            Self::Chain => "books_chain_read_s",
        }
    }

    /// Names the figures that a report lacks without this part.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Forwards => "forwards",
            Self::Payments => "rebalances by other tools",
            Self::Invoices => "received payments",
            Self::Chain => "on-chain fees",
        }
    }
}

/// The reason for which the books begin later than the node did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum LateStart {
    #[error("the bookkeeper has no earlier costs")]
    Costs,
    #[error("the node no longer lists earlier forwards")]
    Forwards,
    #[error("earlier forwards have not been read from the node yet")]
    Unread,
}

/// The books of one node, open for reading.
pub(crate) struct Books {
    reader: HistoryReader,
    channels: BTreeMap<u64, ChannelRow>,
    read_ms: BTreeMap<Part, u64>,
    starts_ms: BTreeMap<LateStart, u64>,
    has_swap_providers: bool,
}

impl Books {
    pub(crate) fn open(directory: &Path) -> Result<Self> {
        Self::new(HistoryReader::open_with_manual(directory)?)
    }

    pub(crate) fn new(reader: HistoryReader) -> Result<Self> {
        let mut channels = BTreeMap::new();
        let mut read_ms = BTreeMap::new();
        let mut starts_ms = BTreeMap::new();
        let mut has_swap_providers = false;
        if let Some((history, tables)) = reader.fee_history().zip(reader.tables()) {
            channels = tables.channels()?;
            has_swap_providers = tables.swap_providers()?.is_some();

            let mark_ms = |name: &str| -> Result<Option<u64>> {
                Ok(history.mark(name)?.map(|at_s| at_s.unsigned_abs().saturating_mul(1_000)))
            };
            for part in Part::ALL {
                read_ms.extend(mark_ms(part.mark())?.map(|at_ms| (part, at_ms)));
            }
            starts_ms.extend(mark_ms(COSTS_FROM)?.map(|at_ms| (LateStart::Costs, at_ms)));
            starts_ms.extend(mark_ms(FORWARDS_FROM)?.map(|at_ms| (LateStart::Forwards, at_ms)));
            starts_ms.extend(
                forwards_unread_before_ms(&reader)?.map(|at_ms| (LateStart::Unread, at_ms)),
            );
        }
        Ok(Self { reader, channels, read_ms, starts_ms, has_swap_providers })
    }

    pub(crate) const fn reader(&self) -> &HistoryReader {
        &self.reader
    }

    /// Every channel that the node has or had.
    pub(crate) const fn channels(&self) -> &BTreeMap<u64, ChannelRow> {
        &self.channels
    }

    /// When a part was last read from the node; `None` if it never was.
    pub(crate) fn read_ms(&self, part: Part) -> Option<u64> {
        self.read_ms.get(&part).copied()
    }

    /// Whether the node's records were searched for swaps. Only lnd's are.
    pub(crate) fn knows_swaps(&self) -> bool {
        self.has_swap_providers && Part::ALL.iter().all(|part| self.read_ms.contains_key(part))
    }

    /// The day since 1970 of the first forward on record.
    pub(crate) fn first_forward_day(&self) -> Result<Option<u64>> {
        let days = self.reader.fee_history().map(|history| Forwards(history).days()).transpose()?;
        Ok(days.and_then(|mut days| days.next()))
    }

    /// Returns a warning for each reason why the records of `part` are incomplete in `period`.
    pub(crate) fn cuts(&self, period: &Range<u64>, part: Part) -> Result<Vec<String>> {
        let day = |at_ms: Option<u64>| at_ms.filter(|at_ms| *at_ms > period.start).map(clock::date);
        let start = |cause| day(self.starts_ms.get(&cause).copied());
        let mut cuts = Vec::new();
        if part == Part::Forwards {
            cuts.extend(
                start(LateStart::Unread).map(|day| {
                    format!("forwards before {day} have not been read from the node yet")
                }),
            );
            cuts.extend(
                start(LateStart::Forwards)
                    .map(|day| format!("the node no longer lists the forwards before {day}")),
            );
            cuts.extend(day(self.reader.pruned_before_ms()?).map(|day| {
                format!(
                    "history.keep_days has deleted the forwards before {day}; `debal statement` \
                     and `debal profit` have their daily sums"
                )
            }));
        } else if self.reader.fee_history().is_some() {
            cuts.extend(
                start(LateStart::Costs)
                    .map(|day| format!("the bookkeeper has no payments before {day}")),
            );
            let stale_ms = period.end.min(clock::unix_ms().saturating_sub(MAX_AGE_MS));
            match self.read_ms(part) {
                None => cuts.push("the node's own payments have not been read yet".to_owned()),
                Some(read_ms) if read_ms < stale_ms => cuts.push(format!(
                    "the node's own payments were last read at {} UTC; `debal profit` reads them",
                    clock::date_time(read_ms)
                )),
                Some(_) => {}
            }
        }
        Ok(cuts)
    }

    /// Shortens a period to the time for which both earnings and costs are known. Also returns the
    /// reason, if it was shortened.
    pub(crate) fn covered(&self, period: Range<u64>) -> (Range<u64>, Option<LateStart>) {
        let latest = self.starts_ms.iter().max_by_key(|(_, start_ms)| **start_ms);
        match latest.filter(|(_, start_ms)| **start_ms > period.start) {
            Some((cause, start_ms)) => ((*start_ms).min(period.end)..period.end, Some(*cause)),
            None => (period, None),
        }
    }
}

/// The time before which the forwards have not been read yet; `None` once an update has read them.
fn forwards_unread_before_ms(reader: &HistoryReader) -> Result<Option<u64>> {
    let Some(history) = reader.fee_history() else { return Ok(None) };
    let is_unread = history.mark(Part::Forwards.mark())?.is_none();
    let from_s = history.mark(AGENT_FROM)?.filter(|_| is_unread);
    Ok(from_s.map(|from_s| from_s.max(0).unsigned_abs().saturating_mul(1_000)))
}

/// Parses the channel id in a row of the history. Returns `None` for the placeholders in the rows
/// of swaps and rebates.
fn channel_id(text: &str) -> Option<u64> {
    text.parse::<ChannelId>().ok().map(|id| id.0)
}

/// The name of a channel or of the wallet in a report. A closing channel that was never seen open
/// has no id yet, so it is named like the wallet.
fn account_name(channel: u64) -> String {
    if channel == WALLET || is_provisional_id(channel) {
        ON_CHAIN.to_owned()
    } else {
        ChannelId(channel).to_string()
    }
}

/// Converts a range of Unix milliseconds to seconds, rounding both ends up.
const fn seconds(time_ms: &Range<u64>) -> Range<u64> {
    time_ms.start.div_ceil(1_000)..time_ms.end.div_ceil(1_000)
}

const fn at_ms(entry: &Entry) -> u64 {
    entry.at_s.saturating_mul(1_000)
}
