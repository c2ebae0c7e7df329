//! Reads the changes of the node's balances. They come from the bookkeeper plugin as "events" and,
//! since Core Lightning 25.09, also from the node itself as "moves".
//!
//! The node builds each response in memory, at about 2 kB for each event, so a query should be as
//! narrow as possible.

use super::{ChannelRecord, LIST_ACCOUNT_EVENTS, LIST_CHAIN_MOVES, LIST_CHANNEL_MOVES, Records};
use crate::cln::error::{Error, Result};
use crate::cln::method::LIST_INCOME;
use crate::cln::number::msat;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeSet;

/// The number of moves in one response.
const PAGE_SIZE: u64 = 2_000;

/// The bookkeeper's tag of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tag {
    /// One side of a forward.
    Routed,
    /// An HTLC of the node's own payments or invoices.
    Invoice,
    /// A change to an account's share of a transaction's fee.
    OnchainFee,
    /// The fee of a lease.
    LeaseFee,
    /// A funding transaction has confirmed.
    ChannelOpen,
    /// A closing transaction has confirmed.
    ChannelClose,
    /// An amount that a channel's opener gave to the other side.
    Pushed,
    /// An output that the account has received.
    Deposit,
    /// An HTLC output of a commitment that we have offered.
    HtlcTimeout,
    /// An HTLC output of a commitment that was claimed with its preimage.
    HtlcFulfill,
    /// A correction for events that the bookkeeper has missed.
    JournalEntry,
    /// Any other.
    #[default]
    #[serde(other)]
    Other,
}

/// An event of the bookkeeper, or a move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Event {
    /// A channel's account, `wallet` or `external`.
    #[serde(alias = "account_id")]
    pub account: String,
    /// The kind of the event.
    #[serde(alias = "primary_tag")]
    pub tag: Tag,
    /// Unix seconds.
    pub timestamp: u64,
    /// The amount that the account has gained. In an account's [`Tag::OnchainFee`] events, it is a
    /// fee that was paid.
    #[serde(deserialize_with = "msat")]
    pub credit_msat: u64,
    /// The amount that the account has lost.
    #[serde(deserialize_with = "msat")]
    pub debit_msat: u64,
    /// The part of the credit or debit that is a routing fee.
    #[serde(deserialize_with = "msat")]
    pub fees_msat: u64,
    /// The payment hash.
    #[serde(alias = "payment_hash")]
    pub payment_id: Option<String>,
    /// The transaction of a fee, or the one that spent the output.
    #[serde(alias = "spending_txid")]
    pub txid: Option<String>,
    /// The output, as `txid:index`.
    #[serde(alias = "utxo")]
    pub outpoint: Option<String>,
    /// The value of that output.
    #[serde(deserialize_with = "msat")]
    pub output_msat: u64,
    /// The account from which an output of the `external` account came.
    pub originating_account: Option<String>,
    /// The block of an event on chain; 0 before it confirms.
    pub blockheight: u32,
    /// The index of a move in its `MoveList`.
    pub created_index: u64,
}

impl Event {
    /// The transaction that created the event's `outpoint`.
    pub fn output_txid(&self) -> Option<&str> {
        self.outpoint.as_deref()?.split(':').next()
    }
}

#[derive(Deserialize)]
struct Events {
    #[serde(alias = "income_events", alias = "chainmoves", alias = "channelmoves")]
    events: Vec<Event>,
}

/// A filter on the bookkeeper's events, which the node cannot return in pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventQuery<'a> {
    /// All events.
    All,
    /// The events of one account.
    Account(&'a str),
    /// The events of one payment hash or transaction; since Core Lightning 24.08.
    Payment(&'a str),
}

/// The node's two lists of moves. Their entries have indexes, so they can be read in pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveList {
    /// Outputs that were created or spent.
    Chain,
    /// HTLCs, pushes and lease fees.
    Channel,
}

impl Records {
    /// The events of the bookkeeper's accounts.
    pub async fn events(&self, query: EventQuery<'_>) -> Result<Vec<Event>> {
        let params = match query {
            EventQuery::All => json!({}),
            EventQuery::Account(account) => json!({ "account": account }),
            EventQuery::Payment(hash) => json!({ "payment_id": hash }),
        };
        let mut events = match self.cln.call::<Events>(LIST_ACCOUNT_EVENTS, params).await {
            // The bookkeeper has no account for a channel that never confirmed.
            Err(Error::Refused { reason, .. }) if reason.contains("not found") => Vec::new(),
            listed => listed?.events,
        };

        events.retain(|event| match query {
            EventQuery::All => true,
            EventQuery::Account(account) => event.account == account,
            EventQuery::Payment(id) => {
                [event.payment_id.as_deref(), event.txid.as_deref(), event.output_txid()]
                    .contains(&Some(id))
            }
        });
        Ok(events)
    }

    /// The bookkeeper's income statement, from after `after_s` through `until_s`, in Unix seconds.
    /// It shows which accounts and payments have new events, but not the channel through which a
    /// circular payment has returned.
    pub async fn income(&self, after_s: u64, until_s: Option<u64>) -> Result<Vec<Event>> {
        let mut params = json!({ "consolidate_fees": false, "start_time": after_s });
        if let Some(until_s) = until_s {
            params["end_time"] = json!(until_s);
        }
        let mut events = self.cln.call::<Events>(LIST_INCOME, params).await?.events;
        events.retain(|event| event.timestamp > after_s);
        Ok(events)
    }

    /// A page of the moves from the number `start` on; empty at the end of the list.
    pub async fn moves(&self, list: MoveList, start: u64) -> Result<Vec<Event>> {
        let method = match list {
            MoveList::Chain => LIST_CHAIN_MOVES,
            MoveList::Channel => LIST_CHANNEL_MOVES,
        };
        let params = json!({ "index": "created", "start": start, "limit": PAGE_SIZE });
        let moves = self.cln.call::<Events>(method, params).await?.events;
        if moves.iter().any(|event| !(start..u64::MAX).contains(&event.created_index)) {
            return Err(Error::Protocol { method, what: "pagination did not advance".to_owned() });
        }
        Ok(moves)
    }

    /// All moves on chain, oldest first. A channel has about ten over its lifetime.
    pub async fn chain_moves(&self) -> Result<Vec<Event>> {
        let mut moves: Vec<Event> = Vec::new();
        loop {
            let start = moves.last().map_or(0, |last| last.created_index + 1);
            let page = self.moves(MoveList::Chain, start).await?;
            if page.is_empty() {
                return Ok(moves);
            }
            moves.extend(page);
        }
    }

    /// The events that open and close a channel's funding outputs, for a node that lists no moves.
    ///
    /// Starts at the channel's latest transactions and follows the outputs that they spent, back
    /// through its splices. Only if that finds nothing are all events of the account read, because
    /// they include every forward.
    pub async fn funding_events(&self, channel: &ChannelRecord) -> Result<Vec<Event>> {
        let is_wanted = |event: &Event| {
            event.account == channel.account
                && matches!(event.tag, Tag::ChannelOpen | Tag::ChannelClose)
        };

        let mut pending = vec![channel.funding_txid.clone()];
        pending.extend(channel.last_txid.clone().filter(|_| !channel.is_open));

        let mut seen = BTreeSet::new();
        let mut events = Vec::new();
        while let Some(txid) = pending.pop() {
            if !seen.insert(txid.clone()) {
                continue;
            }
            let listed = match self.events(EventQuery::Payment(&txid)).await {
                // Versions before 24.08 refuse this query, and use the fallback below.
                Err(Error::Refused { .. }) => break,
                listed => listed?,
            };
            for event in listed.into_iter().filter(is_wanted) {
                pending.extend(event.output_txid().map(str::to_owned));
                events.push(event);
            }
        }

        if events.is_empty() {
            events = self.events(EventQuery::Account(&channel.account)).await?;
            events.retain(is_wanted);
        }
        Ok(events)
    }
}
