//! The model nodes' invoices as lnd keeps them, and the agent's way of reading them.
//!
//! An invoice is keyed by its hash, accepts further HTLCs after a keysend, records a zero-conf
//! channel by its alias, and may be deleted once it has failed.

use super::lightning::key_of;
use crate::streams::{happens, stream};
use crate::v1::planted::LegFlaw;
use debal_htlc::model::Lightning as Model;
use debal_htlc::{AcceptedHtlc, ExpectedHtlc, Hold, Incoming, Outgoing};
use debal_protocol::channel::LockKey;
use debal_protocol::{ChannelId, LockHash, TransferId};
use std::collections::{BTreeMap, BTreeSet};

/// Aliases lie outside the range of real channel ids.
const ALIAS_BIT: u64 = 1 << 62;

struct Invoice {
    owner: TransferId,
    /// The life of the agent that created it.
    life: u64,
    keysend: bool,
    /// Their amounts are their sender's loss, so they are not booked.
    extra_htlcs: usize,
}

/// Invoice state beyond the model's one HTLC per hash.
pub(crate) struct Invoices {
    invoices: BTreeMap<(usize, LockHash), Invoice>,
    /// The life of the agent that sent each payment.
    payments: BTreeMap<(usize, LockHash), u64>,
    zero_conf: BTreeSet<ChannelId>,
    /// Nodes that delete failed invoices and payments while their agent is down.
    cleaning: BTreeSet<usize>,
    pub(crate) flaw: Option<LegFlaw>,
}

impl Invoices {
    pub(super) fn new(scenario: &crate::v1::scenario::Scenario) -> Self {
        let mut rng = stream(scenario.seed, "invoices");
        let channels = scenario.channels.iter().map(|plan| ChannelId(plan.number));
        let zero_conf = channels.filter(|_| happens(&mut rng, 400)).collect();
        let cleaning = (0..scenario.nodes).filter(|_| happens(&mut rng, 250)).collect();
        let (invoices, payments) = Default::default();
        Self { invoices, payments, zero_conf, cleaning, flaw: None }
    }

    pub(super) fn created(&mut self, host: usize, life: u64, hash: LockHash, owner: TransferId) {
        let new = Invoice { owner, life, keysend: false, extra_htlcs: 0 };
        self.invoices.entry((host, hash)).or_insert(new);
    }

    pub(super) fn sent(&mut self, host: usize, life: u64, hash: LockHash) {
        self.payments.entry((host, hash)).or_insert(life);
    }

    /// Whether this leg may read and cancel the invoice under `hash` (L7).
    pub(super) fn belongs_to(&self, host: usize, hash: LockHash, key: LockKey) -> bool {
        key.is_recovered()
            || self.flaw == Some(LegFlaw::SharedHash)
            || self.invoices.get(&(host, hash)).is_none_or(|invoice| invoice.owner == key.transfer)
    }

    pub(super) fn pay_as_keysend(&mut self, payee: usize, hash: LockHash) {
        if let Some(invoice) = self.invoices.get_mut(&(payee, hash)) {
            invoice.keysend = true;
        }
    }

    /// Whether the node accepts one more HTLC: only if the first had no MPP record.
    pub(super) fn add_htlc(&mut self, payee: usize, hash: LockHash) -> bool {
        let invoice = self.invoices.get_mut(&(payee, hash)).filter(|invoice| invoice.keysend);
        invoice.map(|invoice| invoice.extra_htlcs += 1).is_some()
    }

    fn deleted(&self, host: usize, life: u64, since: Option<u64>) -> bool {
        self.cleaning.contains(&host) && since.is_some_and(|since| since < life)
    }

    pub(super) fn outgoing(
        &self,
        model: &Model,
        host: usize,
        life: u64,
        hash: LockHash,
    ) -> Outgoing {
        let since = self.payments.get(&(host, hash)).copied();
        match model.state(key_of(host), hash).outgoing {
            Outgoing::Failed { .. } if self.deleted(host, life, since) => Outgoing::Unknown,
            state => state,
        }
    }

    /// The incoming leg as the agent's lnd client reports it. Channel, amount and expiry are taken
    /// as they came, so that the core's own check of them is tested too.
    pub(super) fn incoming(
        &self,
        model: &mut Model,
        host: usize,
        life: u64,
        hash: LockHash,
    ) -> Incoming {
        let state = model.state(key_of(host), hash).incoming;
        let Some(invoice) = self.invoices.get(&(host, hash)) else { return state };
        let Incoming::Held { channel, amount_msat, expiry } = state else {
            let gone = state == Incoming::GivenBack && self.deleted(host, life, Some(invoice.life));
            return if gone { Incoming::Unknown } else { state };
        };
        let alias = self.zero_conf.contains(&channel).then_some(ChannelId(channel.0 | ALIAS_BIT));
        let mpp = !invoice.keysend || self.flaw == Some(LegFlaw::ExtraHtlcCancels);
        let htlc = AcceptedHtlc::new(alias.unwrap_or(channel), amount_msat, expiry, mpp);
        let forgotten = self.flaw == Some(LegFlaw::AliasResolvedLate)
            && model.closed().iter().any(|(closed, _)| *closed == channel);
        let hold = Hold { hash, channel, amount_msat, expiry };
        let expected = ExpectedHtlc::new(hold, alias.filter(|_| !forgotten));
        let read = expected.state(&vec![htlc; 1 + invoice.extra_htlcs]);
        let cancels = forgotten || self.flaw == Some(LegFlaw::ExtraHtlcCancels);
        if read == Incoming::Waiting && cancels && model.give_back(key_of(host), hash).is_ok() {
            return Incoming::GivenBack;
        }
        read
    }
}
