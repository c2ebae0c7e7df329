//! Reads the books of Core Lightning before v25.09, whose bookkeeper cannot paginate its events.
//!
//! The bookkeeper's income statement can be read in windows of time, however. Its lines identify
//! the payments and transactions, whose events are then queried one by one.

use super::{Channels, Node, OVERLAP_S, Result, Update, WALLET, payments};
use crate::books::update::UpdateError;
use crate::books::{DAY_S, Part};
use debal_lightning::cln::Error;
use debal_lightning::cln::records::{ChannelRecord, Event, EventQuery, Records, Tag};
use std::collections::BTreeSet;

/// July 2022, before the bookkeeper's first release.
const EARLIEST_S: u64 = 1_656_633_600;
/// A window's length is adjusted to hold about this many lines.
const WINDOW_LINES: usize = 5_000;
const MIN_WINDOW_S: u64 = 600;
const MAX_WINDOW_S: u64 = 7 * DAY_S;
/// If a first reading has fewer lines than this, one query for all events puts little load on the
/// node, and is much quicker than querying them one by one.
const FEW_LINES: u64 = 15_000;
/// Before v24.08, events can only be queried all at once. That is done up to this many lines.
const MAX_LINES: u64 = 50_000;
/// The mark (a named number in the fee history) that counts the income lines read so far.
const LINES_MARK: &str = "books_income_lines";

/// The records that the income statement refers to.
#[derive(Default)]
struct Income {
    /// The number of lines, without those that the last update has read.
    new_lines: u64,
    /// The hashes of own payments, and of forwards that the fee history lacks.
    hashes: BTreeSet<String>,
    /// The lines without a hash.
    others: Vec<Event>,
}

/// Whether a channel's on-chain events have to be queried. `read_s` is the time of the last update.
fn may_have_new_events(
    channel: &ChannelRecord,
    channels: &Channels,
    income: &Income,
    read_s: Option<u64>,
) -> bool {
    let Some(id) = channel.id else { return false };
    let row = channels.rows.get(&id);
    let is_settled =
        row.is_some_and(|row| row.opened_s.is_some() && (channel.is_open || row.is_final));
    read_s.is_none()
        || !is_settled
        || income.others.iter().any(|line| line.account == channel.account)
}

const fn is_on_chain(event: &Event) -> bool {
    matches!(event.tag, Tag::OnchainFee | Tag::ChannelOpen | Tag::ChannelClose)
}

impl Update<'_> {
    /// Stores the bookkeeper's events since the last update, or all of them the first time.
    pub(super) async fn read_bookkeeper(
        &mut self,
        node: &Node<'_>,
        channels: &mut Channels,
    ) -> Result {
        // Without a stored line count, the splices in the earlier events have not been traced, so
        // everything is read again from the start.
        let known_lines = self.mark(LINES_MARK)?;
        let last_update_s = self.mark(Part::Chain.mark())?;
        let read_s = if known_lines.is_some() { last_update_s } else { None };

        let income = self.read_income(node.cln, read_s).await?;
        let earlier_lines = if read_s.is_some() { known_lines.unwrap_or(0) } else { 0 };
        let lines = earlier_lines + income.new_lines;

        // Query the events one by one, unless a first reading is small or the node cannot do so.
        let mut queried = None;
        if read_s.is_some() || lines > FEW_LINES {
            let changing: Vec<&ChannelRecord> = node
                .listed
                .iter()
                .filter(|channel| may_have_new_events(channel, channels, &income, read_s))
                .collect();
            queried = match self.query_events(node.cln, &income, &changing).await {
                Err(Error::Refused { .. }) if lines <= MAX_LINES => None,
                Err(Error::Refused { .. }) => return Err(UpdateError::TooManyEvents),
                events => Some(events?),
            };
        }
        let mut events = match queried {
            Some(events) => events,
            None => node.cln.events(EventQuery::All).await?,
        };
        events.sort_by_key(|event| event.timestamp);

        self.note_first_routed(&events)?;
        self.tables().add_entries(&payments(&events, &node.ids))?;
        self.book_chain(node, &events, channels)?;
        if read_s.is_none() {
            self.note_first_run(&events)?;
        }
        self.restore_forwards(node, &events, 0).await?;
        self.set_mark(LINES_MARK, lines)
    }

    /// Reads the income statement since `read_s`, the time of the last update, window by window.
    async fn read_income(&self, cln: &Records, read_s: Option<u64>) -> Result<Income> {
        let mut income = Income::default();
        let mut after_s = read_s.unwrap_or(0).saturating_sub(OVERLAP_S);
        let mut window_s = DAY_S;
        loop {
            // The last window has no end.
            let end_s = after_s.max(EARLIEST_S) + window_s;
            let until_s = (end_s < self.now_s).then_some(end_s);
            let lines = cln.income(after_s, until_s).await?;
            window_s = if lines.len() > WINDOW_LINES { window_s / 2 } else { window_s * 2 };
            window_s = window_s.clamp(MIN_WINDOW_S, MAX_WINDOW_S);

            self.note_first_routed(&lines)?;
            // Deleted forwards are looked up only in later readings, since a first one could need a
            // million queries.
            if read_s.is_some() {
                income.hashes.extend(self.unknown_forwards(&lines).await?);
            }
            for line in lines {
                let is_new = read_s.is_none_or(|read_s| line.timestamp > read_s);
                income.new_lines += u64::from(is_new);
                match &line.payment_id {
                    _ if line.tag == Tag::Routed => {}
                    Some(hash) => drop(income.hashes.insert(hash.clone())),
                    None => income.others.push(line),
                }
            }
            (self.progress)("income", income.new_lines);
            let Some(until_s) = until_s else { return Ok(income) };
            after_s = until_s;
        }
    }

    /// Queries the events of each payment and transaction that the income statement refers to.
    async fn query_events(
        &self,
        cln: &Records,
        income: &Income,
        changing: &[&ChannelRecord],
    ) -> debal_lightning::cln::Result<Vec<Event>> {
        let mut events: Vec<Event> =
            income.others.iter().filter(|line| !is_on_chain(line)).cloned().collect();
        for (count, hash) in (1..).zip(&income.hashes) {
            let listed = cln.events(EventQuery::Payment(hash)).await?.into_iter();
            events.extend(listed.filter(|event| !is_on_chain(event)));
            (self.progress)("payments", count);
        }

        events.extend(Self::query_chain_events(cln, income, changing).await?);
        Ok(events)
    }

    /// Queries the events of the transactions with new fees, and of the `changing` channels.
    async fn query_chain_events(
        cln: &Records,
        income: &Income,
        changing: &[&ChannelRecord],
    ) -> debal_lightning::cln::Result<Vec<Event>> {
        // These accounts are read in full. The wallet is one, because corrections of its fees keep
        // their original times, so that no window would find them. It has few events.
        let mut whole_accounts = BTreeSet::from([WALLET]);
        let mut on_chain = Vec::new();
        let mut txids = BTreeSet::new();
        for fee in income.others.iter().filter(|line| line.tag == Tag::OnchainFee) {
            let Some(txid) =
                fee.txid.as_ref().filter(|_| !whole_accounts.contains(fee.account.as_str()))
            else {
                continue;
            };
            if !txids.contains(txid) {
                let listed = cln.events(EventQuery::Payment(txid)).await?;
                // If the transaction's id finds nothing, its account has to be read in full.
                if listed.is_empty() {
                    whole_accounts.insert(&fee.account);
                } else {
                    txids.insert(txid.clone());
                }
                on_chain.extend(listed);
            }
        }

        for channel in
            changing.iter().filter(|channel| !whole_accounts.contains(channel.account.as_str()))
        {
            for event in cln.funding_events(channel).await? {
                // The fee of a force close is booked after its sweeps, under the time of the close.
                if let Some(txid) = event.txid.as_deref().or(event.output_txid())
                    && txids.insert(txid.to_owned())
                {
                    on_chain.extend(cln.events(EventQuery::Payment(txid)).await?);
                }
                on_chain.push(event);
            }
        }

        on_chain.retain(|event| !whole_accounts.contains(event.account.as_str()));
        for account in whole_accounts {
            on_chain.extend(cln.events(EventQuery::Account(account)).await?);
        }
        on_chain.retain(is_on_chain);
        Ok(on_chain)
    }
}
