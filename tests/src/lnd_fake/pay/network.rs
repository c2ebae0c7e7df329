//! The invoices, payments and channel balances of a network of scripted nodes.
//!
//! A payment is routed in one step, under the network's lock. That lock is always taken before a
//! node's.

use super::rules::{MAX_CLTV, failure};
use crate::lnd_fake::Inner;
use crate::lnd_fake::answer::{Refusal, hex, not_found, unknown};
use crate::lnd_fake::model::Node;
use crate::lnd_fake::proto::invoicesrpc::AddHoldInvoiceRequest;
use crate::lnd_fake::proto::lnrpc::htlc_attempt::HtlcStatus;
use crate::lnd_fake::proto::lnrpc::invoice::InvoiceState;
use crate::lnd_fake::proto::lnrpc::payment::PaymentStatus;
use crate::lnd_fake::proto::lnrpc::{self, FailureCode};
use sha2::Digest as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::watch;

type Hash = [u8; 32];

/// Nodes that can pay each other. A [`crate::lnd_fake::Fake`] has a network of its own, unless it
/// was started in an existing one.
#[derive(Clone)]
pub struct Network(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    /// Counts the changes of the state, and so wakes the calls that wait for one.
    version: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    nodes: BTreeMap<String, Weak<Inner>>,
    /// Invoices and payments are stored by their node's key and their payment hash.
    invoices: BTreeMap<(String, Hash), lnrpc::InvoiceRecord>,
    payments: BTreeMap<(String, Hash), OutgoingPayment>,
    /// The failures that the test has set, by channel id.
    refusals: BTreeMap<u64, lnrpc::Failure>,
    /// The msat that LND's whole sat leave out, by node, channel and whether the side is local.
    remainders_msat: BTreeMap<(String, u64, bool), i64>,
}

struct OutgoingPayment {
    payment: lnrpc::Payment,
    /// The key of the node that holds the payment.
    payee: String,
}

impl Default for Network {
    fn default() -> Self {
        let version = watch::Sender::new(0);
        Self(Arc::new(Shared { state: Mutex::default(), version }))
    }
}

impl State {
    fn node<T>(&self, key: &str, act: impl FnOnce(&mut Node) -> T) -> Option<T> {
        let inner = self.nodes.get(key)?.upgrade()?;
        let answer = act(&mut inner.node.lock().unwrap());
        Some(answer)
    }

    /// Adds `msat` to one side of a channel of the node `key`.
    fn add_balance(&mut self, key: &str, channel: u64, is_local: bool, msat: i64) {
        let remainder =
            self.remainders_msat.entry((key.to_owned(), channel, is_local)).or_default();
        let total = *remainder + msat;
        *remainder = total.rem_euclid(1_000);
        let sat = total.div_euclid(1_000);
        self.node(key, |node| {
            let channel = &mut node.channel(channel).channel;
            let side =
                if is_local { &mut channel.local_balance } else { &mut channel.remote_balance };
            *side += sat;
        });
    }

    /// Adds an HTLC to a channel of the node `key`, or removes it.
    fn set_htlc(&self, key: &str, channel: u64, htlc: lnrpc::Htlc, is_pending: bool) {
        self.node(key, |node| {
            let channel = &mut node.channel(channel).channel;
            if is_pending {
                channel.unsettled_balance += htlc.amount;
                channel.pending_htlcs.push(htlc);
            } else {
                channel.unsettled_balance -= htlc.amount;
                let same = |other: &lnrpc::Htlc| other.hash_lock == htlc.hash_lock;
                let at = channel.pending_htlcs.iter().position(same).unwrap();
                channel.pending_htlcs.remove(at);
            }
        });
    }

    /// The failure, if any, at the payer's own node or at an intermediate one.
    fn route_failure(&self, payer: &str, route: &lnrpc::Route) -> Option<lnrpc::Failure> {
        for (index, hop) in route.hops.iter().enumerate() {
            if let Some(refusal) = self.refusals.get(&hop.chan_id) {
                let failure_source_index = index as u32;
                return Some(lnrpc::Failure { failure_source_index, ..*refusal });
            }
        }
        let first = route.hops[0].chan_id;
        let (height, spendable_msat) = self.node(payer, |node| {
            let open = node.channels.iter().find(|open| open.channel.chan_id == first);
            let spendable_msat = open.filter(|open| open.channel.active).map(|open| {
                let reserve = open.channel.local_constraints.unwrap_or_default().chan_reserve_sat;
                (open.channel.local_balance - reserve as i64) * 1_000
            });
            (node.block_height, spendable_msat)
        })?;
        let code = match spendable_msat {
            None => FailureCode::UnknownNextPeer,
            Some(msat) if msat < route.total_amt_msat => FailureCode::TemporaryChannelFailure,
            _ if route.total_time_lock > height + MAX_CLTV => FailureCode::ExpiryTooFar,
            _ if route.total_time_lock <= height => FailureCode::ExpiryTooSoon,
            _ => return None,
        };
        Some(failure(code, 0))
    }

    /// Holds the HTLC at the payee, if it matches an open invoice by LND's rules.
    fn hold_at_payee(&mut self, hash: Hash, route: &lnrpc::Route) -> Result<(), lnrpc::Failure> {
        let last = route.hops.last().unwrap();
        let payee_index = route.hops.len() as u32;
        let payee = last.pub_key.clone();
        let height = self.node(&payee, |node| {
            let has_channel = node.channels.iter().any(|open| open.channel.chan_id == last.chan_id);
            has_channel.then_some(node.block_height)
        });
        let Some(height) = height.flatten() else {
            return Err(failure(FailureCode::UnknownNextPeer, payee_index - 1));
        };

        let record = last.mpp_record.clone().unwrap_or_default();
        let is_match = |invoice: &&mut lnrpc::InvoiceRecord| {
            invoice.state() == InvoiceState::Open
                && invoice.payment_addr == record.payment_addr
                && last.amt_to_forward_msat >= invoice.value_msat
                && u64::from(last.expiry) >= u64::from(height) + invoice.cltv_expiry
        };
        let invoice = self.invoices.get_mut(&(payee, hash)).filter(is_match);
        let mismatch = failure(FailureCode::IncorrectOrUnknownPaymentDetails, payee_index);
        let invoice = invoice.ok_or(mismatch)?;

        invoice.set_state(InvoiceState::Accepted);
        invoice.htlcs.push(lnrpc::InvoiceHtlcRecord {
            chan_id: last.chan_id,
            htlc_index: 0,
            amt_msat: last.amt_to_forward_msat as u64,
            expiry_height: last.expiry as i32,
            state: lnrpc::InvoiceHtlcState::Accepted.into(),
            mpp_total_amt_msat: last.amt_to_forward_msat as u64,
        });
        Ok(())
    }

    /// Adds or removes a payment's HTLCs on its first and last hop, and adjusts the balances.
    fn set_end_htlcs(
        &mut self,
        payer: &str,
        payee: &str,
        hash: Hash,
        route: &lnrpc::Route,
        is_pending: bool,
    ) {
        let first = &route.hops[0];
        let last = route.hops.last().unwrap();
        let htlc = |incoming, msat: i64, expiration_height| lnrpc::Htlc {
            incoming,
            amount: msat / 1_000,
            hash_lock: hash.to_vec(),
            expiration_height,
        };
        let outgoing = htlc(false, route.total_amt_msat, route.total_time_lock);
        let incoming = htlc(true, last.amt_to_forward_msat, last.expiry);
        let sign = if is_pending { -1 } else { 1 };

        self.set_htlc(payer, first.chan_id, outgoing, is_pending);
        self.add_balance(payer, first.chan_id, true, sign * route.total_amt_msat);
        self.set_htlc(payee, last.chan_id, incoming, is_pending);
        self.add_balance(payee, last.chan_id, false, sign * last.amt_to_forward_msat);
    }

    /// Settles a held payment with `preimage`, or fails it if there is none.
    fn resolve(&mut self, payee: &str, hash: Hash, preimage: Option<Hash>) {
        let is_held = |((_, payment_hash), outgoing): &(&(String, Hash), &mut OutgoingPayment)| {
            *payment_hash == hash
                && outgoing.payee == payee
                && outgoing.payment.status() == PaymentStatus::InFlight
        };
        let Some(((payer, _), outgoing)) = self.payments.iter_mut().find(is_held) else { return };
        let payer = payer.clone();
        let attempt = outgoing.payment.htlcs.last_mut().unwrap();
        let route = attempt.route.clone().unwrap();
        match preimage {
            Some(preimage) => {
                attempt.set_status(HtlcStatus::Succeeded);
                attempt.preimage = preimage.to_vec();
                outgoing.payment.payment_preimage = hex(&preimage);
                outgoing.payment.fee_msat = route.total_fees_msat;
                outgoing.payment.set_status(PaymentStatus::Succeeded);
            }
            None => {
                let at = route.hops.len() as u32;
                attempt.set_status(HtlcStatus::Failed);
                attempt.failure = Some(failure(FailureCode::IncorrectOrUnknownPaymentDetails, at));
                outgoing.payment.set_status(PaymentStatus::Failed);
            }
        }

        self.set_end_htlcs(&payer, payee, hash, &route, false);
        if preimage.is_some() {
            let first = &route.hops[0];
            let last = route.hops.last().unwrap();
            for (key, channel, payer_side, msat) in [
                (payer.as_str(), first.chan_id, true, route.total_amt_msat),
                (payee, last.chan_id, false, last.amt_to_forward_msat),
            ] {
                self.add_balance(key, channel, payer_side, -msat);
                self.add_balance(key, channel, !payer_side, msat);
            }
        }
    }
}

impl Network {
    pub(crate) fn join(&self, inner: &Arc<Inner>) {
        let key = inner.node.lock().unwrap().key.clone();
        self.0.state.lock().unwrap().nodes.insert(key, Arc::downgrade(inner));
    }

    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.0.version.subscribe()
    }

    /// Changes the state, and wakes the calls that wait for a change.
    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let answer = act(&mut self.0.state.lock().unwrap());
        self.0.version.send_modify(|version| *version += 1);
        answer
    }

    /// Mines blocks on every node, and fails the held payments that are too near their expiry.
    pub fn mine(&self, blocks: u32) {
        self.with(|state| {
            for key in state.nodes.keys().cloned().collect::<Vec<_>>() {
                let deadline = state.node(&key, |node| {
                    node.block_height += blocks;
                    node.block_height + node.hold_expiry_delta()
                });
                let Some(deadline) = deadline else { continue };

                for ((owner, hash), invoice) in state.invoices.clone() {
                    let is_held = owner == key && invoice.state() == InvoiceState::Accepted;
                    let mut expiries = invoice.htlcs.iter().map(|htlc| htlc.expiry_height as u32);
                    if is_held && expiries.any(|expiry| expiry <= deadline) {
                        cancel_invoice(state, &key, hash);
                    }
                }
            }
        });
    }

    /// Changes a node's invoice as a payer or lnd's own cleanup could; `None` deletes it.
    pub fn edit_invoice(
        &self,
        key: &str,
        hash: [u8; 32],
        edit: impl FnOnce(lnrpc::InvoiceRecord) -> Option<lnrpc::InvoiceRecord>,
    ) {
        self.with(|state| {
            let record_key = (key.to_owned(), hash);
            let edited = edit(state.invoices.remove(&record_key).expect("an invoice"));
            state.invoices.extend(edited.map(|invoice| (record_key, invoice)));
        });
    }

    /// Sets the msat of a channel's local and remote balance that its whole sat leave out.
    pub fn set_remainders(&self, key: &str, channel: u64, local_msat: i64, remote_msat: i64) {
        self.with(|state| {
            for (is_local, msat) in [(true, local_msat), (false, remote_msat)] {
                state.remainders_msat.insert((key.to_owned(), channel, is_local), msat);
            }
        });
    }

    /// Makes payments over this channel fail with `refusal`, at the node before it.
    pub fn refuse(&self, channel: u64, refusal: lnrpc::Failure) {
        self.with(|state| state.refusals.insert(channel, refusal));
    }

    /// Undoes [`Self::refuse`].
    pub fn allow(&self, channel: u64) {
        self.with(|state| state.refusals.remove(&channel));
    }

    pub(super) fn add_invoice(
        &self,
        key: &str,
        hash: Hash,
        request: &AddHoldInvoiceRequest,
    ) -> Result<Vec<u8>, Refusal> {
        self.with(|state| {
            let delta = request.cltv_expiry;
            let minimum = state.node(key, |node| node.min_cltv_delta());
            if let Some(minimum) = minimum.filter(|minimum| delta < u64::from(*minimum)) {
                let text =
                    format!("CLTV delta of {delta} must be greater than minimum of {minimum}");
                return Err(unknown(&text));
            }
            let record_key = (key.to_owned(), hash);
            if state.invoices.contains_key(&record_key) {
                return Err(unknown("invoice with payment hash already exists"));
            }
            let seed = sha2::Sha256::new().chain_update(key).chain_update(hash);
            let payment_addr = seed.finalize().to_vec();
            let invoice = lnrpc::InvoiceRecord {
                memo: request.memo.clone(),
                r_hash: hash.to_vec(),
                expiry: request.expiry,
                cltv_expiry: request.cltv_expiry,
                value_msat: request.value_msat,
                payment_addr: payment_addr.clone(),
                ..Default::default()
            };
            state.invoices.insert(record_key, invoice);
            Ok(payment_addr)
        })
    }

    pub(super) fn invoice(&self, key: &str, hash: Hash) -> Result<lnrpc::InvoiceRecord, Refusal> {
        let state = self.0.state.lock().unwrap();
        let found = state.invoices.get(&(key.to_owned(), hash)).cloned();
        found.ok_or_else(|| not_found("unable to locate invoice"))
    }

    pub(super) fn settle(&self, key: &str, preimage: Hash) -> Result<(), Refusal> {
        let hash: Hash = sha2::Sha256::digest(preimage).into();
        self.with(|state| {
            let invoice = state.invoices.get_mut(&(key.to_owned(), hash));
            let invoice = invoice.ok_or_else(|| unknown("unable to locate invoice"))?;
            match invoice.state() {
                InvoiceState::Open => return Err(unknown("invoice still open")),
                InvoiceState::Canceled => return Err(unknown("invoice already canceled")),
                InvoiceState::Settled => return Ok(()),
                InvoiceState::Accepted => invoice.set_state(InvoiceState::Settled),
            }
            invoice.htlcs.iter_mut().for_each(|h| h.set_state(lnrpc::InvoiceHtlcState::Settled));
            state.resolve(key, hash, Some(preimage));
            Ok(())
        })
    }

    pub(super) fn cancel(&self, key: &str, hash: Hash) -> Result<(), Refusal> {
        self.with(|state| {
            let invoice = state.invoices.get(&(key.to_owned(), hash));
            match invoice.map(lnrpc::InvoiceRecord::state) {
                None => Err(unknown("unable to locate invoice")),
                Some(InvoiceState::Settled) => Err(unknown("invoice already settled")),
                Some(_) => {
                    cancel_invoice(state, key, hash);
                    Ok(())
                }
            }
        })
    }

    pub(super) fn send(&self, key: &str, hash: Hash, route: lnrpc::Route) -> Result<(), Refusal> {
        self.with(|state| {
            let record_key = (key.to_owned(), hash);
            match state.payments.get(&record_key).map(|outgoing| outgoing.payment.status()) {
                // A failed payment is sent again, as LND does.
                None | Some(PaymentStatus::Failed) => {}
                Some(PaymentStatus::Succeeded) => return Err(unknown("invoice is already paid")),
                Some(_) => return Err(unknown("attempted value exceeds payment amount")),
            }

            let route = Self::without_alias(state, key, route);
            let payee = route.hops.last().map(|hop| hop.pub_key.clone()).unwrap_or_default();
            let refused = state.route_failure(key, &route);
            let failed = refused.or_else(|| state.hold_at_payee(hash, &route).err());
            let held = failed.is_none();
            let (status, payment_status) = if held {
                (HtlcStatus::InFlight, PaymentStatus::InFlight)
            } else {
                (HtlcStatus::Failed, PaymentStatus::Failed)
            };
            let attempt = lnrpc::HtlcAttempt {
                status: status.into(),
                route: Some(route.clone()),
                failure: failed,
                preimage: Vec::new(),
            };
            let payment = lnrpc::Payment {
                payment_hash: hex(&hash),
                value_msat: route.total_amt_msat - route.total_fees_msat,
                status: payment_status.into(),
                htlcs: vec![attempt],
                ..Default::default()
            };
            state.payments.insert(record_key, OutgoingPayment { payment, payee: payee.clone() });
            if held {
                state.set_end_htlcs(key, &payee, hash, &route, true);
            }
            Ok(())
        })
    }

    pub(super) fn payment(&self, key: &str, hash: Hash) -> Result<lnrpc::Payment, Refusal> {
        let state = self.0.state.lock().unwrap();
        let found = state.payments.get(&(key.to_owned(), hash));
        let found = found.map(|outgoing| outgoing.payment.clone());
        found.ok_or_else(|| not_found("payment isn't initiated"))
    }

    /// Deletes a payment. Like LND, this includes one that has succeeded.
    pub(super) fn delete_payment(&self, key: &str, hash: Hash) -> Result<(), Refusal> {
        if self.payment(key, hash)?.status() == PaymentStatus::InFlight {
            return Err(unknown("payment has inflight HTLCs"));
        }
        self.with(|state| state.payments.remove(&(key.to_owned(), hash)));
        Ok(())
    }

    pub(super) fn delete_invoice(&self, key: &str, hash: Hash) -> Result<(), Refusal> {
        if self.invoice(key, hash)?.state() != InvoiceState::Canceled {
            return Err(unknown("invoice not canceled"));
        }
        self.with(|state| state.invoices.remove(&(key.to_owned(), hash)));
        Ok(())
    }

    /// How many payments and invoices a node has in its database.
    pub fn records(&self, key: &str) -> (usize, usize) {
        let state = self.0.state.lock().unwrap();
        let own = |record_key: &&(String, Hash)| record_key.0 == key;
        (state.payments.keys().filter(own).count(), state.invoices.keys().filter(own).count())
    }

    /// The route with our own id on the last hop of a circular payment. A peer that assigned an
    /// alias forwards over a private or unconfirmed channel by that alias only.
    fn without_alias(state: &State, key: &str, mut route: lnrpc::Route) -> lnrpc::Route {
        let Some(last) = route.hops.last_mut().filter(|hop| hop.pub_key == key) else {
            return route;
        };
        state.node(key, |node| {
            for channel in node.channels.iter().map(|open| &open.channel) {
                let unconfirmed = channel.zero_conf && channel.zero_conf_confirmed_scid == 0;
                let needs_alias = channel.peer_scid_alias != 0 && (channel.private || unconfirmed);
                let real_ids = [channel.chan_id, channel.zero_conf_confirmed_scid];
                if last.chan_id == channel.peer_scid_alias {
                    last.chan_id = channel.chan_id;
                    return;
                } else if real_ids.contains(&last.chan_id) {
                    last.chan_id = if needs_alias { u64::MAX } else { channel.chan_id };
                    return;
                }
            }
        });
        route
    }

    /// The attempt of a payment that has succeeded or failed.
    pub(super) fn finished_attempt(&self, key: &str, hash: Hash) -> Option<lnrpc::HtlcAttempt> {
        let attempt = self.payment(key, hash).ok()?.htlcs.pop()?;
        (attempt.status() != HtlcStatus::InFlight).then_some(attempt)
    }
}

fn cancel_invoice(state: &mut State, key: &str, hash: Hash) {
    if let Some(invoice) = state.invoices.get_mut(&(key.to_owned(), hash)) {
        invoice.set_state(InvoiceState::Canceled);
        invoice.htlcs.iter_mut().for_each(|h| h.set_state(lnrpc::InvoiceHtlcState::Canceled));
        state.resolve(key, hash, None);
    }
}
