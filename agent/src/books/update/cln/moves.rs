//! Reads the books of Core Lightning v25.09 or later, which lists its *moves*, the changes of its
//! balances, in pages.

use super::{Channels, Node, OVERLAP_S, Result, Update, WALLET, chain, funds, payments};
use crate::books::Part;
use debal_lightning::cln::records::{Event, EventQuery, MoveList, Records, Tag};
use std::collections::BTreeSet;

/// The mark (a named number in the fee history) with the time from which payments are read from
/// moves. Earlier payments came from the bookkeeper.
const PAYMENTS_FROM: &str = "books_moves_payments_from_s";
/// Pages overlap, so that both sides of a forward and its neighbours are seen together.
const OVERLAP_MOVES: u64 = 200;
/// The bookkeeper may still revise a fee for this long after a move.
const SETTLING_S: u64 = 3_600;

/// The names of the marks that hold the index and the time of the last move that was read.
struct Cursor {
    list: MoveList,
    index: &'static str,
    time: &'static str,
}

const CHANNEL: Cursor =
    Cursor { list: MoveList::Channel, index: "books_channel_move", time: "books_channel_move_s" };
const CHAIN: Cursor =
    Cursor { list: MoveList::Chain, index: "books_chain_move", time: "books_chain_move_s" };

impl Update<'_> {
    /// The index of the first unread move. A node that is restored from a backup reuses its
    /// indexes, and is then read from the start.
    async fn first_unread(&self, cln: &Records, cursor: &Cursor) -> Result<u64> {
        let Some(index) = self.mark(cursor.index)? else { return Ok(0) };
        let time_s = cln.moves(cursor.list, index).await?.first().map(|last| last.timestamp);
        Ok(if time_s == self.mark(cursor.time)? { index + 1 } else { 0 })
    }

    fn advance(&self, cursor: &Cursor, last: &Event) -> Result {
        self.set_mark(cursor.time, last.timestamp)?;
        self.set_mark(cursor.index, last.created_index)
    }

    /// Reads payments, leases and deleted forwards. Each page is stored before the next is read.
    pub(super) async fn read_channel_moves(&mut self, node: &Node<'_>) -> Result {
        if self.mark(PAYMENTS_FROM)?.is_none() {
            let read_s = self.mark(Part::Payments.mark())?.unwrap_or(0);
            self.set_mark(PAYMENTS_FROM, read_s.saturating_sub(OVERLAP_S))?;
        }
        let from_s = self.mark(PAYMENTS_FROM)?.unwrap_or(0);

        let mut start = self.first_unread(node.cln, &CHANNEL).await?;
        loop {
            let mut page =
                node.cln.moves(MoveList::Channel, start.saturating_sub(OVERLAP_MOVES)).await?;
            let Some(last) = page.last().filter(|last| last.created_index >= start).cloned() else {
                return Ok(());
            };

            self.note_first_routed(&page)?;
            self.restore_forwards(node, &page, start).await?;

            page.retain(|event| event.created_index >= start);
            self.tables().add_entries(&chain::fees(&page, node))?;
            self.tables().add_transfers(&funds::pushes(&page, node))?;

            page.retain(|event| event.tag == Tag::Invoice && event.timestamp >= from_s);
            self.add_earlier_parts(node.cln, &mut page).await?;
            self.tables().add_entries(&payments(&page, &node.ids))?;

            self.advance(&CHANNEL, &last)?;
            (self.progress)("balance changes", last.created_index);
            start = last.created_index + 1;
        }
    }

    /// Completes `htlcs` for each payment of which some parts are stored already, by querying all
    /// of that payment's HTLCs again.
    async fn add_earlier_parts(&self, cln: &Records, htlcs: &mut Vec<Event>) -> Result {
        let hashes: BTreeSet<String> =
            htlcs.iter().filter_map(|htlc| htlc.payment_id.clone()).collect();
        let tables = self.tables();
        for hash in hashes {
            if tables.has_reference(&hash)? {
                htlcs.retain(|htlc| htlc.payment_id.as_ref() != Some(&hash));
                htlcs.extend(cln.events(EventQuery::Payment(&hash)).await?);
            }
        }
        Ok(())
    }

    /// Stores the on-chain fees and transfers, and returns all on-chain moves; `None` if nothing is
    /// new. Moves have no fees, so the bookkeeper is queried for each transaction that may have
    /// changed.
    pub(super) async fn read_chain_moves(
        &self,
        node: &Node<'_>,
        channels: &mut Channels,
    ) -> Result<Option<Vec<Event>>> {
        let start = self.first_unread(node.cln, &CHAIN).await?;
        let settled_s = self.mark(Part::Chain.mark())?.unwrap_or(0).saturating_sub(SETTLING_S);
        if self.mark(CHAIN.time)?.is_some_and(|last_s| last_s < settled_s)
            && node.cln.moves(MoveList::Chain, start).await?.is_empty()
            && !self.check_needs_moves(node, channels)?
        {
            return Ok(None);
        }

        let mut events = node.cln.chain_moves().await?;
        let Some(last) = events.last().cloned() else { return Ok(Some(events)) };
        if start == 0 {
            let mut first = node.cln.moves(MoveList::Channel, 0).await?;
            first.extend_from_slice(&events);
            self.note_first_run(&first)?;
        }

        let is_new = |event: &&Event| event.created_index >= start || event.timestamp >= settled_s;
        // A sweep revises the fee of its channel's close, so all transactions of a channel with a
        // new move are queried.
        let mut accounts: BTreeSet<&str> =
            events.iter().filter(is_new).map(|event| event.account.as_str()).collect();
        accounts.retain(|account| ![WALLET, "external"].contains(account));
        let changed = events
            .iter()
            .filter(|event| is_new(event) || accounts.contains(event.account.as_str()));
        let txids = changed.flat_map(|event| [event.txid.as_deref(), event.output_txid()]);
        let txids: BTreeSet<String> = txids.flatten().map(str::to_owned).collect();

        for (count, txid) in (1..).zip(&txids) {
            let listed = node.cln.events(EventQuery::Payment(txid)).await?;
            events.extend(listed.into_iter().filter(|event| event.tag == Tag::OnchainFee));
            (self.progress)("transactions", count);
        }

        self.book_chain(node, &events, channels)?;
        events.retain(|event| event.tag != Tag::OnchainFee);
        self.store_transfers(self.cln_transfers(node, &events)?, &channels.ids)?;
        self.advance(&CHAIN, &last)?;
        Ok(Some(events))
    }
}
