//! Reads a node before v25.09, whose bookkeeper has no pages.
//!
//! Its income statement can be read in windows of time. That names the payments and transactions,
//! which are then queried one by one.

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
/// With fewer lines than this, one query for all events is light, and much quicker.
const FEW_LINES: u64 = 15_000;
/// Before v24.08 there is no other query. It is made with up to this many lines.
const MAX_LINES: u64 = 50_000;
/// The mark of the number of lines so far.
const LINES: &str = "books_income_lines";

/// What the income statement names.
#[derive(Default)]
struct Income {
    /// Without those of the overlap.
    new_lines: u64,
    /// Of own payments, and of forwards that the fee history lacks.
    hashes: BTreeSet<String>,
    /// The lines without a hash.
    others: Vec<Event>,
}

impl Update<'_> {
    pub(super) async fn read_bookkeeper(
        &mut self,
        node: &Node<'_>,
        channels: &mut Channels,
    ) -> Result {
        // Books of an earlier release have not counted their lines, nor traced their splices.
        let known_lines = self.mark(LINES)?;
        let read_s = known_lines.and(self.mark(Part::Chain.mark())?);
        let income = self.read_income(node.cln, read_s).await?;
        let lines = known_lines.filter(|_| read_s.is_some()).unwrap_or(0) + income.new_lines;
        let mut named = None;
        if read_s.is_some() || lines > FEW_LINES {
            let is_changing = |channel: &&ChannelRecord| {
                let Some(id) = channel.id else { return false };
                let is_settled = channels
                    .rows
                    .get(&id)
                    .is_some_and(|row| row.opened_s.is_some() && (channel.is_open || row.is_final));
                read_s.is_none()
                    || !is_settled
                    || income.others.iter().any(|line| line.account == channel.account)
            };
            let changing: Vec<_> = node.listed.iter().filter(is_changing).collect();
            named = match self.named_events(node.cln, &income, &changing).await {
                Err(Error::Refused { .. }) if lines <= MAX_LINES => None,
                Err(Error::Refused { .. }) => return Err(UpdateError::TooManyEvents),
                events => Some(events?),
            };
        }
        let mut events = match named {
            Some(events) => events,
            None => node.cln.events(EventQuery::All).await?,
        };
        events.sort_by_key(|event| event.timestamp);
        self.note_first_routed(&events)?;
        self.tables()?.add_entries(&payments(&events, &node.ids))?;
        self.book_chain(node, &events, channels)?;
        if read_s.is_none() {
            self.note_first_run(&events)?;
        }
        self.restore_forwards(node, &events, 0).await?;
        self.set_mark(LINES, lines)
    }

    async fn read_income(&self, cln: &Records, read_s: Option<u64>) -> Result<Income> {
        let mut income = Income::default();
        let mut after_s = read_s.unwrap_or(0).saturating_sub(OVERLAP_S);
        let mut window_s = DAY_S;
        loop {
            let until_s =
                Some(after_s.max(EARLIEST_S) + window_s).filter(|until_s| *until_s < self.now_s);
            let lines = cln.income(after_s, until_s).await?;
            window_s = if lines.len() > WINDOW_LINES { window_s / 2 } else { window_s * 2 };
            window_s = window_s.clamp(MIN_WINDOW_S, MAX_WINDOW_S);
            self.note_first_routed(&lines)?;
            // A first reading could need a query for each of a million deleted forwards.
            if read_s.is_some() {
                income.hashes.extend(self.unknown_forwards(&lines).await?);
            }
            for line in lines {
                income.new_lines += u64::from(Some(line.timestamp) > read_s);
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

    async fn named_events(
        &self,
        cln: &Records,
        income: &Income,
        changing: &[&ChannelRecord],
    ) -> debal_lightning::cln::Result<Vec<Event>> {
        let is_on_chain = |event: &Event| {
            matches!(event.tag, Tag::OnchainFee | Tag::ChannelOpen | Tag::ChannelClose)
        };
        let mut events: Vec<Event> =
            income.others.iter().filter(|line| !is_on_chain(line)).cloned().collect();
        for (count, hash) in (1..).zip(&income.hashes) {
            let listed = cln.events(EventQuery::Payment(hash)).await?.into_iter();
            events.extend(listed.filter(|event| !is_on_chain(event)));
            (self.progress)("payments", count);
        }
        // The wallet's fees are corrected with their original times, and it has no forwards.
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
        events.extend(on_chain.into_iter().filter(is_on_chain));
        Ok(events)
    }
}
