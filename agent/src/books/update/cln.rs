//! Reads Core Lightning's channels, payments and on-chain fees.
//!
//! A newer node lists its balance changes (moves) itself. On an older one, they come from the
//! bookkeeper plugin. A mark is a named number that is stored in the fee history.

mod bookkeeper;
mod chain;
mod deleted;
mod funds;
mod moves;

pub(super) use funds::{balances, funds};

use super::funds::Observation;
use super::{
    Channels, NewForwards, OpenChannel, PendingForceClose, Result, Update, UpdateError, Updated,
    funding_height,
};
use crate::books::{COSTS_FROM, DAY_S, FORWARDS_FROM, Part};
use crate::store::reader::signed;
use debal_fees::ids::ListedChannel;
use debal_fees_manager::history::books::{Entry, EntryKind, Forwards};
use debal_lightning::cln::Error;
use debal_lightning::cln::records::{ChannelRecord, Event, MoveList, Records, Tag};
use debal_types::ChannelId;
use std::collections::BTreeMap;

const WALLET: &str = "wallet";
/// The mark that holds the time of the first forward that the bookkeeper has seen.
const FIRST_ROUTED: &str = "books_first_routed_s";
/// Consecutive queries by time overlap by this much.
const OVERLAP_S: u64 = 600;
/// A bookkeeper that joins an older node books the existing balances within this time.
const FIRST_RUN_S: u64 = 600;
/// The length of every lease.
const LEASE_BLOCKS: u32 = 4_032;

/// The node, with the channels that it has or had.
struct Node<'a> {
    cln: &'a Records,
    listed: &'a [ChannelRecord],
    /// The channel id of each bookkeeper account.
    ids: BTreeMap<&'a str, u64>,
}

impl<'a> Node<'a> {
    fn new(cln: &'a Records, listed: &'a [ChannelRecord]) -> Self {
        let ids = listed.iter().filter_map(|channel| Some((channel.account.as_str(), channel.id?)));
        Self { cln, listed, ids: ids.collect() }
    }
}

async fn all_channels(cln: &Records) -> Result<Vec<ChannelRecord>> {
    let mut listed = cln.channels().await?;
    match cln.closed_channels().await {
        Err(Error::Unimplemented { .. }) => {}
        closed => listed.extend(closed?),
    }
    Ok(listed)
}

/// Whether the node cannot list its balance changes, which is so before v25.09.
async fn lacks_moves(cln: &Records) -> bool {
    matches!(cln.moves(MoveList::Channel, u32::MAX.into()).await, Err(Error::Unimplemented { .. }))
}

impl Update<'_> {
    /// Reads new payments and receipts. An older node lists them only with all its other events.
    pub(super) async fn cln_payments(&mut self, cln: &Records) -> Result {
        // Read the forwards first, or each old one would seem deleted and be looked up on the node.
        if self.mark(Part::Forwards.mark())?.is_none() {
            self.forwards(NewForwards::Skip, &mut Vec::new()).await?;
        }
        if lacks_moves(cln).await {
            let mut updated = Updated::default();
            self.cln(cln, &mut updated).await?;
            let failure = updated.failures.remove(&Part::Payments);
            return failure.map_or(Ok(()), |text| Err(UpdateError::Bookkeeper(text)));
        }
        let _payments_lock = self.node.lock_payments().await;
        self.read_channel_moves(&Node::new(cln, &all_channels(cln).await?)).await
    }

    /// Reads the channels, payments, invoices and on-chain records, but not the forwards. If the
    /// node lists its moves, returns the balances that the chain shows for the wallet and the
    /// closing channels.
    pub(super) async fn cln(
        &mut self,
        cln: &Records,
        updated: &mut Updated,
    ) -> Result<Option<BTreeMap<u64, Observation>>> {
        let _payments_lock = self.node.lock_payments().await;
        let listed = all_channels(cln).await?;
        let node = Node::new(cln, &listed);
        let mut channels = self.cln_channels(&node, updated).await?;

        let mut observations = None;
        let chain_result = if lacks_moves(cln).await {
            let result = self.read_bookkeeper(&node, &mut channels).await;
            self.finish(Part::Payments, &result, updated)?;
            self.finish(Part::Invoices, &result, updated)?;
            result
        } else {
            let result = self.read_channel_moves(&node).await;
            self.finish(Part::Payments, &result, updated)?;
            self.finish(Part::Invoices, &result, updated)?;
            let moves = self.read_chain_moves(&node, &mut channels).await;
            moves.map(|moves| observations = Some(funds::observations(&node, moves.as_deref())))
        };

        // A channel that the node has forgotten cannot change any more, so its row is final once
        // its on-chain events have been read.
        for closed in listed.iter().filter(|channel| channel.is_forgotten && chain_result.is_ok()) {
            if let Some(id) = closed.id {
                channels.row(id, &[]).is_final = true;
            }
        }
        for (id, row) in &mut channels.rows {
            let opened_s = self.block_time_s(funding_height(*id), &BTreeMap::new());
            let opened_s = *row.opened_s.get_or_insert(opened_s);
            // A channel that was never seen open, and has no closing event, counts as closed at the
            // time of its opening.
            if row.commitment_msat.is_none() {
                row.closed_s.get_or_insert(opened_s);
            }
        }
        channels.close_all_but(&updated.open, self.now_s);

        self.store_channels(&channels)?;
        self.finish(Part::Chain, &chain_result, updated)?;
        self.note_deleted_forwards()?;
        Ok(observations)
    }

    async fn cln_channels(&self, node: &Node<'_>, updated: &mut Updated) -> Result<Channels> {
        let identities = node.listed.iter().filter_map(|channel| {
            let permanent_id = Some(channel.account.clone());
            Some(ListedChannel {
                id: channel.id?,
                permanent_id,
                aliases: channel.alias_id.as_slice().to_vec(),
            })
        });
        let identities: Vec<ListedChannel> = identities.collect();

        let mut channels = self.stored_channels()?;
        channels.follow_ids(self.history.update_channel_ids(|ids| ids.observe(&identities))?);
        let force_closes = updated.force_closes.insert(Vec::new());
        for channel in node.listed {
            let Some(id) = channel.id else { continue };
            self.update_cln_row(node.cln, id, channel, &mut channels).await;
            let Ok(peer) = channel.peer.parse() else { continue };
            if channel.is_force_closing {
                force_closes.push(PendingForceClose {
                    id: Some(id),
                    peer,
                    alias: channels.alias_of(&channel.peer),
                    locked_msat: channel.local_msat.unwrap_or(0),
                    is_certain: true,
                });
            }
            if channel.is_open {
                updated.open.push(OpenChannel {
                    id,
                    peer,
                    close_id: ChannelId(id).to_string(),
                    is_active: channel.is_active,
                    is_private: channel.is_private,
                    is_leased: channel.is_leased
                        && self.identity.height <= funding_height(id) + LEASE_BLOCKS,
                    has_htlcs: channel.has_htlcs,
                });
            }
        }
        Ok(channels)
    }

    async fn update_cln_row(
        &self,
        cln: &Records,
        id: u64,
        channel: &ChannelRecord,
        channels: &mut Channels,
    ) {
        let row = channels.row(id, &[]);
        if row.alias.is_empty() && !row.is_final && !channel.peer.is_empty() {
            row.alias = cln.alias(&channel.peer).await.unwrap_or_default();
        }
        row.peer.clone_from(&channel.peer);
        row.capacity_msat = channel.capacity_msat;
        row.local_msat = channel.local_msat.unwrap_or(row.local_msat);
        if channel.is_open {
            // The commitment fee is not needed, because the bookkeeper has every closing fee.
            // `Some` only records that the channel has been seen open.
            row.commitment_msat = Some(0);
        }
    }

    /// Starts the books after the bookkeeper's first run if that was on an existing node, because
    /// the bookkeeper records wrong opening fees for the channels that it finds.
    fn note_first_run(&self, events: &[Event]) -> Result {
        let first_s = events.iter().map(|event| event.timestamp).min().unwrap_or(0);
        let corrections = events.iter().filter(|event| event.tag == Tag::JournalEntry);
        let times_s = corrections.map(|event| event.timestamp);
        match times_s.filter(|at_s| at_s - first_s < FIRST_RUN_S).max() {
            Some(last_s) => self.set_mark(COSTS_FROM, last_s + 1),
            None => Ok(()),
        }
    }

    /// Keeps the time of the earliest forward that the bookkeeper has seen.
    fn note_first_routed(&self, events: &[Event]) -> Result {
        let routed = events.iter().filter(|event| event.tag == Tag::Routed);
        if let Some(first_s) = routed.map(|event| event.timestamp).min()
            && self.mark(FIRST_ROUTED)?.is_none_or(|known_s| first_s < known_s)
        {
            self.set_mark(FIRST_ROUTED, first_s)?;
        }
        Ok(())
    }

    /// Starts the books at the first stored forward if the node has deleted earlier ones, which
    /// could not be restored.
    fn note_deleted_forwards(&self) -> Result {
        let Some(routed_s) = self.mark(FIRST_ROUTED)? else { return Ok(()) };
        // Before the first full reading, the history has only the forwards that the agent needs.
        if self.mark(Part::Forwards.mark())?.is_none() {
            return Ok(());
        }
        let days = Forwards(&self.history).days()?;
        let first_s = if days.is_empty() { self.now_s } else { days.start * DAY_S };
        let is_late = first_s > routed_s.saturating_add(DAY_S);
        self.set_mark(FORWARDS_FROM, if is_late { first_s } else { 0 })
    }
}

/// An entry for an event's time and channel, still without an amount or a fee.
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

/// Whether these are the HTLCs of a wrapped invoice: the node has paid an invoice, and has received
/// more for an invoice of its own with the same hash.
fn is_wrapped(debits: &[&Event], credits: &[&Event]) -> bool {
    let paid_msat: u128 = debits.iter().map(|debit| u128::from(debit.debit_msat)).sum();
    let received_msat: u128 = credits.iter().map(|credit| u128::from(credit.credit_msat)).sum();
    // A rebalance in parts also seems to receive more while its last debits are not recorded yet.
    // It is recognised by a debit that has come back as a credit of the same amount.
    let has_returned = |debit: &&Event| {
        let sent_msat = debit.debit_msat.saturating_sub(debit.fees_msat);
        credits.iter().any(|credit| credit.credit_msat == sent_msat)
    };
    received_msat > paid_msat && !debits.iter().any(has_returned)
}

/// The entries of the payments among `events`. One with both debits and credits is a rebalance,
/// unless it pays for a wrapped invoice.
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
        if debits.is_empty() || is_wrapped(&debits, &credits) {
            entries.extend(credits.drain(..).map(|credit| Entry {
                amount_msat: credit.credit_msat,
                ..entry(hash.clone(), EntryKind::Received, credit, ids)
            }));
        }

        for debit in &debits {
            let mut sent = entry(hash.clone(), EntryKind::Sent, debit, ids);
            sent.amount_msat = debit.debit_msat.saturating_sub(debit.fees_msat);
            sent.fee_msat = signed(debit.fees_msat);

            // A debit that came back is a rebalance, into the channel of the credit with its amount
            // or else of any credit.
            let matching = credits.iter().position(|credit| credit.credit_msat == sent.amount_msat);
            let credit =
                matching.map(|index| credits.swap_remove(index)).or(credits.first().copied());
            if let Some(credit) = credit {
                sent.kind = EntryKind::Rebalance;
                sent.source = sent.channel;
                sent.channel = ids.get(credit.account.as_str()).copied().unwrap_or(0);
            }
            entries.push(sent);
        }
    }
    entries
}
