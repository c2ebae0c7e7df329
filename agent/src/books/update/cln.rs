//! Reads Core Lightning's channels, and the events of its bookkeeper.

use super::{Channels, OpenChannel, Result, Update, Updated, funding_height};
use crate::books::{COSTS_FROM, DAY_S, FORWARDS_FROM, Part};
use crate::store::reader::signed;
use debal_cln::Error;
use debal_cln::records::{ChannelRecord, Event, EventQuery, Records, Tag};
use debal_fees_history::books::{Entry, EntryKind, Forwards};
use debal_htlc::LightningKey;
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};

const WALLET: &str = "wallet";
/// The mark of the first forward that the bookkeeper has seen.
const FIRST_ROUTED: &str = "books_first_routed_s";
/// Readings of the income statement overlap by this much.
const OVERLAP_S: u64 = 600;
/// With more new payments than this, one query for everything is quicker.
const PAYMENT_QUERIES_MAX: usize = 500;
/// A bookkeeper that joins an older node books the existing balances within this time.
const FIRST_RUN_S: u64 = 600;

impl Update<'_> {
    pub(super) async fn cln(&self, cln: &Records, updated: &mut Updated) -> Result {
        let mut listed = cln.channels().await?;
        let mut channels = self.stored_channels()?;
        let closed = cln.closed_channels().await;
        listed.extend(closed.iter().flatten().cloned());
        for channel in &listed {
            let Some(id) = channel.id else { continue };
            self.cln_channel(cln, id, channel, &mut channels).await;
            if let Ok(LightningKey(peer)) = channel.peer.parse()
                && channel.is_open
            {
                updated.open.push(OpenChannel {
                    id,
                    peer,
                    close_id: ChannelId(id).to_string(),
                    is_active: channel.is_active,
                    is_private: channel.is_private,
                    is_leased: channel.is_leased,
                    has_htlcs: channel.has_htlcs,
                });
            }
        }
        let result = match closed {
            Ok(_) | Err(Error::Unimplemented { .. }) => {
                self.cln_events(cln, &listed, &mut channels).await
            }
            Err(error) => Err(error.into()),
        };
        for (id, row) in &mut channels.rows {
            let opened_s = self.block_time_s(funding_height(*id), &BTreeMap::new());
            let opened_s = *row.opened_s.get_or_insert(opened_s);
            // Nothing shows how long it was open.
            if row.commitment_msat.is_none() {
                row.closed_s.get_or_insert(opened_s);
            }
        }
        channels.close_all_but(&updated.open, self.now_s);
        self.store_channels(&channels)?;
        for part in [Part::Payments, Part::Invoices, Part::Chain] {
            self.finish(part, &result, updated)?;
        }
        self.note_deleted_forwards()
    }

    async fn cln_channel(
        &self,
        cln: &Records,
        id: u64,
        channel: &ChannelRecord,
        channels: &mut Channels,
    ) {
        let row = channels.row(id, channel.alias_id.as_slice());
        if row.alias.is_empty() && !row.is_final && !channel.peer.is_empty() {
            row.alias = cln.alias(&channel.peer).await.unwrap_or_default();
        }
        row.peer.clone_from(&channel.peer);
        row.capacity_msat = channel.capacity_msat;
        row.local_msat = channel.local_msat.unwrap_or(row.local_msat);
        if channel.is_open {
            // The bookkeeper has every closing fee, so this only marks the channel as seen.
            row.commitment_msat = Some(0);
        }
    }

    async fn cln_events(
        &self,
        cln: &Records,
        listed: &[ChannelRecord],
        channels: &mut Channels,
    ) -> Result {
        let mut events = None;
        if let Some(read_s) = self.mark(Part::Chain.mark())? {
            let is_changing = |channel: &&ChannelRecord| {
                let row = channel.id.and_then(|id| channels.rows.get(&id));
                row.is_some_and(|row| row.opened_s.is_none() || !(channel.is_open || row.is_final))
            };
            let accounts = listed.iter().filter(is_changing).map(|channel| channel.account.clone());
            events = new_events(cln, read_s.saturating_sub(OVERLAP_S), accounts.collect()).await?;
        }
        let events = match events {
            Some(events) => events,
            None => self.all_events(cln, listed).await?,
        };
        let ids: BTreeMap<&str, u64> = listed
            .iter()
            .filter_map(|channel| Some((channel.account.as_str(), channel.id?)))
            .collect();
        let mut entries = payments(&events, &ids);
        entries.extend(fees(&events, &ids, listed));
        self.tables()?.add_entries(&entries)?;
        date_channels(&events, listed, channels);
        for id in
            listed.iter().filter(|channel| channel.is_forgotten).filter_map(|closed| closed.id)
        {
            channels.row(id, &[]).is_final = true;
        }
        Ok(())
    }

    /// Every event but those of forwards, oldest first.
    async fn all_events(&self, cln: &Records, listed: &[ChannelRecord]) -> Result<Vec<Event>> {
        let mut first_routed_s = None;
        let mut events = Vec::new();
        let mut keep = |listed: Vec<Event>| {
            for event in listed {
                if event.tag != Tag::Routed {
                    events.push(event);
                } else if first_routed_s.is_none_or(|first_s| event.timestamp < first_s) {
                    first_routed_s = Some(event.timestamp);
                }
            }
        };
        (self.progress)("accounts", 0);
        match cln.events(EventQuery::All).await {
            Err(Error::TooLarge { .. }) => {
                let accounts = listed.iter().map(|channel| channel.account.as_str());
                for (count, account) in (1..).zip(accounts.chain([WALLET])) {
                    keep(account_events(cln, account).await?);
                    (self.progress)("accounts", count);
                }
            }
            all => keep(all?),
        }
        events.sort_by_key(|event| event.timestamp);
        if let Some(first_s) = first_routed_s {
            self.set_mark(FIRST_ROUTED, first_s)?;
        }
        // It books wrong opening fees for the channels that it finds.
        let first_s = events.first().map_or(0, |event| event.timestamp);
        let first_run = events.iter().take_while(|event| event.timestamp - first_s < FIRST_RUN_S);
        if let Some(last) = first_run.filter(|event| event.tag == Tag::JournalEntry).last() {
            self.set_mark(COSTS_FROM, last.timestamp + 1)?;
        }
        Ok(events)
    }

    /// The bookkeeper keeps the forwards that `autoclean` or `delforward` have deleted.
    fn note_deleted_forwards(&self) -> Result {
        let Some(routed_s) = self.mark(FIRST_ROUTED)? else { return Ok(()) };
        // Until then the history has only the forwards that the agent needs.
        if self.mark(Part::Forwards.mark())?.is_none() {
            return Ok(());
        }
        let days = Forwards(&self.history).days()?;
        let first_s = if days.is_empty() { self.now_s } else { days.start * DAY_S };
        let is_late = first_s > routed_s.saturating_add(DAY_S);
        self.set_mark(FORWARDS_FROM, if is_late { first_s } else { 0 })
    }
}

/// Sets the times at which the channels opened and closed.
fn date_channels(events: &[Event], listed: &[ChannelRecord], channels: &mut Channels) {
    let by_account: BTreeMap<&String, &ChannelRecord> =
        listed.iter().map(|channel| (&channel.account, channel)).collect();
    for event in events {
        let Some(channel) = by_account.get(&event.account) else { continue };
        let Some(row) = channel.id.and_then(|id| channels.rows.get_mut(&id)) else { continue };
        // A splice gives an open channel a new id, whose life begins with its own funding.
        let is_funding = !channel.is_open
            || event
                .outpoint
                .as_ref()
                .is_some_and(|point| point.starts_with(&channel.funding_txid));
        match event.tag {
            Tag::ChannelOpen if is_funding => row.opened_s = Some(event.timestamp),
            Tag::ChannelClose if !channel.is_open => {
                row.closed_s = Some(event.timestamp);
                row.local_msat = event.debit_msat;
            }
            _ => {}
        }
    }
}

async fn account_events(cln: &Records, account: &str) -> Result<Vec<Event>> {
    let mut events = match cln.events(EventQuery::Account(account)).await {
        // The bookkeeper has no account for a channel that never confirmed.
        Err(Error::Refused { reason, .. }) if reason.contains("not found") => Vec::new(),
        events => events?,
    };
    events.retain(|event| event.account == account);
    Ok(events)
}

/// The events of `accounts`, and of the accounts and payments in the income statement since a
/// second; `None` if all events have to be read.
async fn new_events(
    cln: &Records,
    since_s: u64,
    mut accounts: BTreeSet<String>,
) -> Result<Option<Vec<Event>>> {
    let income = match cln.income_since(since_s).await {
        Err(Error::TooLarge { .. }) => return Ok(None),
        income => income?,
    };
    // The wallet's fees are corrected with their original times.
    accounts.insert(WALLET.to_owned());
    let mut hashes = BTreeSet::new();
    for event in income {
        match (event.tag, event.payment_id) {
            (Tag::Routed, _) => {}
            (_, Some(hash)) => drop(hashes.insert(hash)),
            (_, None) if event.account.is_empty() => return Ok(None),
            (_, None) => drop(accounts.insert(event.account)),
        }
    }
    if hashes.len() > PAYMENT_QUERIES_MAX {
        return Ok(None);
    }
    let mut events = Vec::new();
    for hash in &hashes {
        let listed = match cln.events(EventQuery::Payment(hash)).await {
            Err(Error::Refused { .. }) => return Ok(None),
            listed => listed?,
        };
        let is_own = |event: &Event| event.payment_id.as_ref() == Some(hash);
        events
            .extend(listed.into_iter().filter(|event| event.tag == Tag::Invoice && is_own(event)));
    }
    for account in &accounts {
        let listed = account_events(cln, account).await?.into_iter();
        events.extend(listed.filter(|event| !matches!(event.tag, Tag::Invoice | Tag::Routed)));
    }
    Ok(Some(events))
}

fn entry(reference: String, kind: EntryKind, event: &Event, ids: &BTreeMap<&str, u64>) -> Entry {
    let channel = ids.get(event.account.as_str()).copied().unwrap_or(0);
    Entry {
        reference,
        kind,
        at_s: event.timestamp,
        channel,
        source: 0,
        amount_msat: 0,
        fee_msat: 0,
    }
}

/// A payment with both debits and credits is a rebalance.
fn payments(events: &[Event], ids: &BTreeMap<&str, u64>) -> Vec<Entry> {
    let mut by_hash = BTreeMap::<&String, Vec<&Event>>::new();
    for event in events.iter().filter(|event| event.tag == Tag::Invoice) {
        if let Some(hash) = &event.payment_id {
            by_hash.entry(hash).or_default().push(event);
        }
    }
    let mut entries = Vec::new();
    for (hash, htlcs) in by_hash {
        let (debits, mut credits): (Vec<&Event>, Vec<&Event>) =
            htlcs.into_iter().partition(|event| event.debit_msat > 0);
        for debit in &debits {
            let mut sent = entry(hash.clone(), EntryKind::Sent, debit, ids);
            sent.amount_msat = debit.debit_msat.saturating_sub(debit.fees_msat);
            sent.fee_msat = signed(debit.fees_msat);
            let same = credits.iter().position(|credit| credit.credit_msat == sent.amount_msat);
            let credit = same.map(|index| credits.swap_remove(index)).or(credits.first().copied());
            if let Some(credit) = credit {
                sent.kind = EntryKind::Rebalance;
                sent.source = sent.channel;
                sent.channel = ids.get(credit.account.as_str()).copied().unwrap_or(0);
            }
            entries.push(sent);
        }
        if debits.is_empty() {
            entries.extend(credits.iter().map(|credit| Entry {
                amount_msat: credit.credit_msat,
                ..entry(hash.clone(), EntryKind::Received, credit, ids)
            }));
        }
    }
    entries
}

/// On-chain fees and leases. The bookkeeper revises a fee with further events, which are summed.
fn fees(events: &[Event], ids: &BTreeMap<&str, u64>, listed: &[ChannelRecord]) -> Vec<Entry> {
    let opens = events.iter().filter(|event| event.tag == Tag::ChannelOpen);
    let opens = opens.filter_map(|event| event.outpoint.as_deref()?.split(':').next());
    let funding: BTreeSet<&str> =
        opens.chain(listed.iter().map(|channel| channel.funding_txid.as_str())).collect();
    let mut entries = BTreeMap::<String, Entry>::new();
    for event in events {
        let paid_msat = signed(event.credit_msat) - signed(event.debit_msat);
        let record = event.txid.as_deref().unwrap_or("lease");
        let (kind, fee_msat) = match (event.tag, event.account == WALLET, funding.contains(record))
        {
            (Tag::LeaseFee, ..) => (EntryKind::Lease, -paid_msat),
            // Until a funding transaction confirms, its whole output is booked as the wallet's fee.
            (Tag::OnchainFee, true, true) => (EntryKind::Wallet, 0),
            (Tag::OnchainFee, true, false) => (EntryKind::Wallet, paid_msat),
            (Tag::OnchainFee, false, true) => (EntryKind::Opening, paid_msat),
            (Tag::OnchainFee, false, false) => (EntryKind::Closing, paid_msat),
            _ => continue,
        };
        let reference = format!("{record}:{}", event.account);
        let sum = entries.entry(reference.clone()).or_insert(entry(reference, kind, event, ids));
        sum.fee_msat = sum.fee_msat.saturating_add(fee_msat);
    }
    entries.into_values().collect()
}
