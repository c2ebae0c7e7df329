//! Turns Core Lightning's *moves*, the changes of its balances, into transfers and into a reading
//! of its funds.
//!
//! A `journal_entry` is a difference that the node itself cannot explain, so it is not booked.

use super::{Channels, Node, Result, Update, WALLET};
use crate::books::update::funds::{Balance, Funds, Observation, Resolution};
use crate::store::reader::signed;
use debal_fees_manager::history::books::{self, Transfer, TransferKind};
use debal_lightning::cln::records::{ChannelRecord, Event, Tag};
use std::collections::BTreeMap;

/// The moves of one transaction.
#[derive(Default)]
struct Transaction {
    at_s: u64,
    /// The change of the wallet's balance.
    wallet_msat: i64,
    spends_wallet: bool,
    /// Our balance in each channel that it funds or splices.
    opened_msat: BTreeMap<u64, i64>,
    /// Our balance in each channel whose funding it spends.
    closed_msat: BTreeMap<u64, i64>,
    /// The channel that it closes or sweeps.
    resolves: Option<u64>,
}

fn net_msat(event: &Event) -> i64 {
    signed(event.credit_msat).saturating_sub(signed(event.debit_msat))
}

/// The transactions of `moves`. A funding or splice that is not locked yet is left out, because
/// only its side in the wallet is recorded.
fn transactions<'a>(node: &Node<'_>, moves: &'a [Event]) -> BTreeMap<&'a str, Transaction> {
    let mut transactions = BTreeMap::<&str, Transaction>::new();
    for event in moves {
        let channel = node.ids.get(event.account.as_str()).copied();
        let Some(txid) = event.txid.as_deref().or(event.output_txid()) else { continue };
        let transaction = transactions.entry(txid).or_default();
        transaction.at_s = transaction.at_s.max(event.timestamp);

        match (channel, event.tag) {
            (None, _) if event.account == WALLET => {
                transaction.wallet_msat = transaction.wallet_msat.saturating_add(net_msat(event));
                transaction.spends_wallet |= event.debit_msat > 0;
            }
            (None, _) => {}
            (Some(channel), Tag::ChannelOpen) => {
                transaction.opened_msat.insert(channel, net_msat(event));
            }
            (Some(channel), Tag::ChannelClose) => {
                transaction.closed_msat.insert(channel, signed(event.debit_msat));
                transaction.resolves = Some(channel);
            }
            (Some(channel), _) => transaction.resolves = Some(channel),
        }
    }

    for channel in node.listed {
        let funding = channel.is_opening.then_some(&channel.funding_txid);
        for txid in funding.into_iter().chain(&channel.inflight_txids) {
            if transactions.get(txid.as_str()).is_some_and(|found| found.opened_msat.is_empty()) {
                transactions.remove(txid.as_str());
            }
        }
    }
    transactions
}

/// The pushes among the moves of the channels.
pub(super) fn pushes(moves: &[Event], node: &Node<'_>) -> Vec<Transfer> {
    let push = |event: &Event| {
        let channel = *node.ids.get(event.account.as_str())?;
        let reference = format!("push:{}:{}", event.account, event.timestamp);
        let kind = TransferKind::Push;
        Some(Transfer::change(reference, kind, event.timestamp, channel, net_msat(event)))
    };
    moves.iter().filter(|event| event.tag == Tag::Pushed).filter_map(push).collect()
}

pub(crate) fn balances(listed: &[ChannelRecord]) -> BTreeMap<u64, Balance> {
    let balance = |channel: &ChannelRecord| {
        let balance = Balance {
            incoming_msat: signed(channel.incoming_msat),
            outgoing_msat: signed(channel.outgoing_msat),
            updates: channel.settled_htlcs,
            ..Balance::exact(signed(channel.local_msat?))
        };
        Some((channel.id?, balance))
    };
    listed.iter().filter(|channel| channel.is_open).filter_map(balance).collect()
}

/// A reading of the node's funds. `before` are its channels from before any record was read.
pub(crate) fn funds(before: &[ChannelRecord], others: BTreeMap<u64, Observation>) -> Funds {
    Funds { before: balances(before), others, lists_all_channels: true, lacks_permissions: false }
}

/// Observes the wallet, and the channels that are opening, splicing, closing or closed. `moves` are
/// all on-chain moves, or `None` if none of them is new.
pub(super) fn observations(node: &Node<'_>, moves: Option<&[Event]>) -> BTreeMap<u64, Observation> {
    let in_transit = Observation::InTransit { estimate_msat: None };
    let wallet = moves.map_or(in_transit.clone(), |moves| {
        let changes =
            transactions(node, moves).into_values().map(|transaction| transaction.wallet_msat);
        Observation::Open(Balance::exact(changes.fold(0, i64::saturating_add)))
    });

    let mut observations = BTreeMap::from([(books::WALLET, wallet)]);
    for channel in node.listed {
        let Some(id) = channel.id else { continue };
        let estimate_msat = signed(channel.local_msat.unwrap_or(0));
        let observation = if channel.is_forgotten {
            Observation::Resolved(resolution(channel, moves.unwrap_or_default()))
        } else if channel.is_opening {
            in_transit.clone()
        } else if !channel.is_open {
            Observation::Closing { estimate_msat }
        } else if !channel.inflight_txids.is_empty() {
            Observation::InTransit { estimate_msat: Some(estimate_msat) }
        } else {
            continue;
        };
        observations.insert(id, observation);
    }
    observations
}

/// The evidence in `moves` on how a closed channel's funds were resolved.
fn resolution(channel: &ChannelRecord, moves: &[Event]) -> Resolution {
    let own = moves.iter().filter(|event| {
        event.account == channel.account
            || event.originating_account.as_ref() == Some(&channel.account)
    });
    let close = own.clone().rfind(|event| event.tag == Tag::ChannelClose);

    // The moves show who received an HTLC, but not who offered it, so each may be a loss or a gain.
    let htlcs = own.filter(|event| matches!(event.tag, Tag::HtlcTimeout | Tag::HtlcFulfill));
    let htlcs_msat: BTreeMap<_, i64> =
        htlcs.map(|event| (&event.outpoint, signed(event.output_msat))).collect();
    Resolution {
        txid: close.and_then(|close| close.txid.clone()).unwrap_or_default(),
        htlcs_msat: htlcs_msat.into_values().flat_map(|msat| [-msat, msat]).collect(),
        seen_dust_msat: Some(0),
        likely_fee_msat: signed(channel.last_fee_msat.filter(|_| channel.is_opener).unwrap_or(0)),
    }
}

impl Update<'_> {
    /// Whether the check of the books against the node's funds needs the moves although none is
    /// new. It does for its first reading, and if the node has forgotten a channel since the last.
    pub(super) fn check_needs_moves(&self, node: &Node<'_>, channels: &Channels) -> Result<bool> {
        let accounts = self.tables().accounts()?;
        let forgotten = node.listed.iter().filter(|channel| channel.is_forgotten);
        let mut forgotten_ids = forgotten.filter_map(|channel| channel.id);
        let is_new = |id| {
            channels.rows.get(&id).is_none_or(|row| !row.is_final)
                || accounts.get(&id).is_none_or(|account| account.is_closing)
        };
        Ok(accounts.is_empty() || forgotten_ids.any(is_new))
    }

    /// Divides each transaction's change of the wallet among the channels and the outside world.
    /// Its fees must be stored already.
    pub(super) fn cln_transfers(&self, node: &Node<'_>, moves: &[Event]) -> Result<Vec<Transfer>> {
        let transactions = transactions(node, moves);
        // A node that began its records with open channels has no wallet moves for their fundings.
        let wallet_from_s =
            moves.iter().find(|event| event.account == WALLET).map(|event| event.timestamp);

        let mut transfers = Vec::new();
        for (txid, transaction) in &transactions {
            let fees = self.tables().entries_of(txid)?;
            let fee_msat = |channel: u64| {
                let own = fees.iter().filter(|entry| entry.channel == channel);
                own.map(|entry| entry.fee_msat).fold(0, i64::saturating_add)
            };
            let at_s = transaction.at_s;
            let internal = |id, msat| Transfer::internal((*txid).to_owned(), at_s, id, msat);
            let change =
                |kind, id, msat| Transfer::change((*txid).to_owned(), kind, at_s, id, msat);

            // First book the channels that the transaction funds. A funding that spends nothing of
            // ours came from another wallet.
            let mut rest_msat = transaction.wallet_msat.saturating_add(fee_msat(books::WALLET));
            for (channel, opened_msat) in &transaction.opened_msat {
                let closed_msat = transaction.closed_msat.get(channel).copied().unwrap_or(0);
                let msat =
                    opened_msat.saturating_sub(closed_msat).saturating_add(fee_msat(*channel));
                let is_recorded = wallet_from_s.is_some_and(|from_s| from_s < at_s);
                if msat > 0 && is_recorded && !transaction.spends_wallet {
                    transfers.push(change(TransferKind::ForeignFunding, *channel, msat));
                } else {
                    transfers.push(internal(*channel, msat));
                    rest_msat = rest_msat.saturating_add(msat);
                }
            }

            // The rest comes from the channel that it closes or sweeps, or else from outside.
            let Some(channel) = transaction.resolves.filter(|_| transaction.opened_msat.is_empty())
            else {
                transfers.push(change(TransferKind::Wallet, books::WALLET, rest_msat));
                continue;
            };
            transfers.push(internal(channel, rest_msat.saturating_neg()));

            // The node records no move for the payout of a cooperative close to another wallet, so
            // infer it: the last balance less the fee, rounded down to a sat.
            let of_channel =
                || transactions.values().filter(|other| other.resolves == Some(channel));
            let is_forgotten =
                node.listed.iter().any(|listed| listed.id == Some(channel) && listed.is_forgotten);
            if let Some(closed_msat) = transaction.closed_msat.get(&channel)
                && rest_msat == 0
                && is_forgotten
                && of_channel().count() == 1
            {
                let paid_msat =
                    closed_msat.saturating_sub(fee_msat(channel)).max(0) / 1_000 * 1_000;
                transfers.push(change(TransferKind::ForeignPayout, channel, -paid_msat));
            }
        }
        transfers.retain(|transfer| transfer.change_msat != 0 || transfer.moved_msat != 0);
        Ok(transfers)
    }
}
