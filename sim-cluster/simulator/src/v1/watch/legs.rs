//! Legs over Lightning, judged by what the nodes hold and not by what the core believes.
//!
//! Over Lightning nobody's lies cost an honest member a msat, nor does its own lost memory.

use super::Watch;
use super::facts::Fact;
use debal_htlc::model::Lightning;
use debal_htlc::{Incoming, LightningKey, Outgoing};
use debal_protocol::channel::LockKey;
use debal_protocol::htlc::{HtlcRequest, LegSide};
use debal_protocol::journal::Record;
use debal_protocol::node::Node;
use debal_protocol::transfer::{LegStatus, Transfer};
use debal_protocol::{Msat, TransferId};
use std::collections::BTreeSet;

/// What was handed over so far.
#[derive(Debug, Default)]
pub(super) struct Handed {
    paid: BTreeSet<(usize, LockKey)>,
}

impl Watch {
    /// An agent hands a request to its node.
    pub(crate) fn handed_over(
        &mut self,
        host: usize,
        node: &Node,
        request: &HtlcRequest,
        lightning: (&Lightning, LightningKey),
    ) {
        if !self.honest(host) {
            return;
        }
        match request {
            HtlcRequest::Pay { key, .. } => {
                let first = self.handed.paid.insert((host, *key));
                self.must(first, "L3", || {
                    format!("node {host} sent HTLC {}/{} twice", key.transfer.short(), key.hop)
                });
                self.on_disk(host, Fact::Paying(*key));
            }
            HtlcRequest::Claim { key, .. } => {
                let transfer = node.durable().transfers.get(&key.transfer);
                let revealed = transfer.is_some_and(Transfer::is_recipient);
                self.on_disk(
                    host,
                    if revealed {
                        Fact::Revealed(key.transfer)
                    } else {
                        Fact::Committed(key.transfer)
                    },
                );
            }
            HtlcRequest::GiveBack { key, hash } => {
                let transfer = node.durable().transfers.get(&key.transfer);
                let opener = transfer.is_some_and(Transfer::is_recipient);
                let (model, own) = lightning;
                let paying = model.is_paying(own, *hash);
                self.must(opener || !paying, "T4", || {
                    let (transfer, hop) = (key.transfer.short(), key.hop);
                    format!(
                        "node {host} failed back {transfer}/{hop} while its outgoing HTLC is \
                        pending"
                    )
                });
            }
            HtlcRequest::Hold { .. } | HtlcRequest::Watch { .. } => {}
        }
    }

    /// A member writes down that a leg is held: it must be the one that was agreed to. An opener
    /// that reveals must see every leg held (I9).
    pub(crate) fn took(
        &mut self,
        host: usize,
        node: &Node,
        record: &Record,
        model: &Lightning,
        key_of: fn(usize) -> LightningKey,
    ) {
        if let Record::Revealed { transfer, .. } = record {
            return self.check_all_held(host, node, *transfer, model, key_of);
        }
        let Record::Leg { key, side: LegSide::Incoming, status: LegStatus::Locked, .. } = record
        else {
            return;
        };
        let transfer = node.durable().transfers.get(&key.transfer);
        let Some((transfer, leg)) = transfer.and_then(|t| Some((t, t.incoming?))) else { return };
        let Some(hash) = transfer.hash.filter(|_| self.honest(host)) else { return };
        let state = model.state(key_of(host), hash);
        if let Incoming::Held { channel, amount_msat, .. } = state.incoming {
            let right = (channel, amount_msat) == (leg.channel, leg.amount_msat);
            self.must(right, "L2", || {
                format!("node {host} accepted {amount_msat} on {channel} for {leg:?}")
            });
        }
    }

    fn check_all_held(
        &mut self,
        host: usize,
        node: &Node,
        id: TransferId,
        model: &Lightning,
        key_of: fn(usize) -> LightningKey,
    ) {
        let transfer = node.durable().transfers.get(&id);
        let Some(transfer) = transfer.filter(|transfer| self.all_honest(transfer)) else { return };
        let Some(hash) = transfer.hash else { return };
        for (index, hop) in transfer.hops.iter().enumerate() {
            let payee = self.ids.iter().position(|known| *known == hop.payee);
            let state = payee.map(|payee| model.state(key_of(payee), hash).incoming);
            self.must(matches!(state, Some(Incoming::Held { .. })), "I9", || {
                format!(
                    "node {host} revealed the preimage of {} with leg {index} {state:?}",
                    id.short()
                )
            });
        }
    }

    /// Whether a member that does not lie has paid a leg and not been paid: while a cycle settles
    /// that is so for a moment.
    pub(crate) fn unpaid(
        &self,
        members: usize,
        model: &Lightning,
        key_of: fn(usize) -> LightningKey,
    ) -> bool {
        let mut honest = (0..members).filter(|host| !self.liars.contains(host));
        honest.any(|host| !model.lost(key_of(host)).is_empty())
    }

    /// At rest: no honest member paid without being paid, and all know what is true.
    pub(crate) fn check_legs(
        &mut self,
        nodes: &[&Node],
        model: &Lightning,
        founded: Msat,
        key_of: fn(usize) -> LightningKey,
    ) {
        let total = model.total_msat();
        self.must(total == founded, "I2", || {
            format!("the total balance is {total}, expected {founded}")
        });
        for (host, node) in nodes.iter().enumerate() {
            if !self.liars.contains(&host) {
                // A journal that is old or empty is no excuse: the node knows its legs.
                let lost = model.lost(key_of(host));
                self.must(lost.is_empty(), "L5", || format!("node {host} was not paid {lost:?}"));
            }
            if !self.honest(host) {
                continue;
            }
            for (id, transfer) in &node.durable().transfers {
                let Some(hash) = transfer.hash else { continue };
                let state = model.state(key_of(host), hash);
                let paid = matches!(state.outgoing, Outgoing::Paid { .. });
                let claimed = state.incoming == Incoming::Claimed;
                // Who forgot its journal may not have claimed from us.
                self.must(!paid || claimed, "I7", || {
                    format!("node {host} transfer {}: paid {paid}, was paid {claimed}", id.short())
                });
                let settled = |leg: Option<debal_protocol::transfer::Leg>| {
                    leg.is_some_and(|leg| leg.status == LegStatus::Settled)
                };
                // Without a published price nobody has agreed to any fee.
                let amount =
                    |leg: Option<debal_protocol::transfer::Leg>| leg.map(|it| it.amount_msat);
                let (sent, received) = (amount(transfer.outgoing), amount(transfer.incoming));
                self.must(self.priced || !paid || sent <= received, "L8", || {
                    format!("node {host} pays {sent:?} for {received:?} in {}", id.short())
                });
                let known = (settled(transfer.outgoing), settled(transfer.incoming));
                self.must(!transfer.is_done() || known == (paid, claimed), "I2", || {
                    format!("node {host} transfer {}: wrong recorded state {known:?}", id.short())
                });
            }
        }
    }
}
