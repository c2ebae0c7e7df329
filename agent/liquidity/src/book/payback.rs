//! Applies the payback limit to the book, the record of the costs of rebalances.
//!
//! A *purchase* is one automatic rebalance, which buys local balance with a peer. Each peer, and
//! the node as a whole, has an *account* that is checked against the limit. It consists of the
//! costs in the payback ledger and the maximum prices of the purchases that are still in flight.

use super::{DAY_S, Entry, Spending};
use crate::need::{Need, Origin};
use crate::payback::{
    Account, Activity, CyclePurchase, Mark, MarkedPayment, PaybackLimits, RebateFee, Scope,
};
use crate::policy::Policy;
use crate::quote::Method;
use std::collections::BTreeMap;

impl Entry {
    /// Whether the entry is the price of one automatic rebalance. A reservation for cycles is only
    /// an upper limit, and the cycles themselves are copied from their journal.
    pub(super) const fn is_purchase(&self) -> bool {
        matches!(self.method, Method::Circular | Method::Swap)
    }

    pub(super) const fn origin(&self) -> Origin {
        if self.for_target { Origin::Target } else { Origin::Demand }
    }
}

impl Spending {
    /// Brings the payback accounts up to date with the node's records. Returns the purchases that
    /// only those records had, as after a restore of the data directory.
    pub fn reconcile_payback(&mut self, activity: &Activity<'_>, now_s: u64) -> Vec<MarkedPayment> {
        let missing = self.missing_purchases(activity.marked, now_s);
        self.payback.replay(activity, &missing, now_s);

        // Recent purchases also count against the spending budget. Otherwise, restoring an old data
        // directory would allow the same budget to be spent again.
        let recent = missing.iter().filter(|paid| paid.mark.at_s.saturating_add(DAY_S) > now_s);
        for MarkedPayment { mark, bought } in recent {
            self.record(Method::Circular, &mark.peer, bought.cost_msat, mark.at_s.min(now_s));
        }

        let open = self.entries.iter().filter(|entry| entry.open.is_some() && entry.is_purchase());
        let cycles = self.payback.cycles_in_flight.iter().map(|cycle| cycle.peer.to_string());
        let peers_in_flight = open.map(|entry| entry.peer.clone()).chain(cycles).collect();
        // Cap the bought balance that the ledger assumes with each peer at what the channels can
        // still contain. The balances of `peers_in_flight` may include a purchase that is not
        // booked yet.
        self.payback.check_stock(activity, &peers_in_flight, now_s);
        missing
    }

    /// The purchases that the node has on record, but that are neither in the ledger nor in flight,
    /// oldest first. `marked` has the node's payments with our labels, and the payments of one
    /// purchase are summed.
    pub fn missing_purchases(&self, marked: &[MarkedPayment], now_s: u64) -> Vec<MarkedPayment> {
        let mut by_id = BTreeMap::<&str, MarkedPayment>::new();
        for payment in marked.iter().filter(|payment| self.payback.lacks(payment, now_s)) {
            let add = |MarkedPayment { bought, .. }: &mut MarkedPayment| {
                bought.amount_sat = bought.amount_sat.saturating_add(payment.bought.amount_sat);
                bought.cost_msat = bought.cost_msat.saturating_add(payment.bought.cost_msat);
            };
            by_id.entry(&payment.mark.id).and_modify(add).or_insert_with(|| payment.clone());
        }

        let open = self.entries.iter().filter(|entry| entry.open.is_some());
        let cycles = self.payback.cycles_in_flight.iter().map(|cycle| cycle.id.as_str());
        for id in open.filter_map(|entry| entry.reference.as_deref()).chain(cycles) {
            by_id.remove(id);
        }

        let mut missing: Vec<MarkedPayment> = by_id.into_values().collect();
        missing.sort_by_key(|payment| payment.mark.at_s);
        missing
    }

    /// The Unix second from which the caller must include the node's own payments in
    /// [`Activity::outflows`], because they may have spent bought balance; `None` if no bought
    /// balance is left.
    pub fn payments_needed_since_s(&self, now_s: u64) -> Option<u64> {
        self.payback.payments_needed_since_s(now_s)
    }

    /// Creates the [`Mark`] with which a reservation's payments are labelled on the node, and
    /// stores its id as the reservation's reference.
    pub fn mark_purchase(&mut self, reservation: u64) -> Option<Mark> {
        let entry = self.entries.iter_mut().find(|entry| entry.id == reservation)?;
        let at_s = entry.time.at_s;
        // The time makes the id unique, because another data directory uses the same numbers.
        let id = entry.reference.insert(format!("{at_s}-{reservation}")).clone();
        Some(Mark { id, at_s, peer: entry.peer.clone(), origin: entry.origin(), share_msat: None })
    }

    /// Takes all routing fees of rebates that the cycle journal lists, and books the new ones.
    /// `trusted` are those among them whose creditors the operator trusts.
    pub fn mirror_rebate_fees(&mut self, fees: Vec<RebateFee>, trusted: &[RebateFee], now_s: u64) {
        self.payback.rebates.mirror(fees, trusted, now_s);
    }

    /// Whether routing rebates to trusted members has cost more than its limit in 30 days.
    pub fn exceeds_rebate_fees(&self, policy: &Policy, now_s: u64) -> bool {
        policy.lends() && self.payback.rebates.trusted_msat(now_s) > policy.rebate_fees_msat
    }

    /// Takes all cycles that the cycle journal lists, and books those that have newly committed.
    pub fn mirror_cycles(&mut self, cycles: Vec<CyclePurchase>, now_s: u64) {
        self.payback.mirror_cycles(cycles, now_s);
    }

    /// The amount that a reservation is to buy.
    pub fn reserved_sat(&self, id: u64) -> u64 {
        self.entries.iter().find(|entry| entry.id == id).map_or(0, |entry| entry.amount_sat)
    }

    /// The maximum price of the rebalances in flight for which `counts(peer)` holds.
    fn in_flight_msat(&self, counts: impl Fn(&str) -> bool) -> u64 {
        let open = self.entries.iter().filter(|entry| entry.open.is_some() && entry.is_purchase());
        // An entry without a peer is a swap that the peer asked for.
        let open = open.filter(|entry| !entry.peer.is_empty());
        let own = open.filter(|entry| counts(&entry.peer)).map(|entry| entry.msat);

        let cycles = self.payback.cycles_in_flight.iter();
        let cycles = cycles.filter(|cycle| counts(&cycle.peer.to_string()));
        own.chain(cycles.map(|cycle| cycle.bought.cost_msat)).fold(0, u64::saturating_add)
    }

    /// The payback account of a peer, whose public key is in hex.
    pub fn peer_payback(&self, peer: &str, limits: &PaybackLimits, now_s: u64) -> Account {
        let reserved_msat = self.in_flight_msat(|other| other == peer);
        Account { reserved_msat, ..self.payback.peer_account(peer, limits, now_s) }
    }

    /// The payback account of the node.
    pub fn node_payback(&self, limits: &PaybackLimits, now_s: u64) -> Account {
        let reserved_msat = self.in_flight_msat(|_| true);
        Account { reserved_msat, ..self.payback.node_account(limits, now_s) }
    }

    /// The account that limits a need: that of its peer or that of the node, whichever has less
    /// left. `None` if the limit is off.
    pub fn payback(&self, need: &Need, limits: &PaybackLimits, now_s: u64) -> Option<Account> {
        if limits.scope == Scope::Off {
            return None;
        }
        let both = [self.peer_payback(&need.peer, limits, now_s), self.node_payback(limits, now_s)];
        both.into_iter().min_by_key(Account::remaining_msat)
    }

    /// Whether the operator should be notified of a peer's unrecovered cost. It is true once, and
    /// again when that cost has doubled or has been recovered in between.
    pub fn take_peer_payback_notice(&mut self, peer: &str, now_s: u64) -> bool {
        self.payback.take_peer_notice(peer, now_s)
    }

    /// Like [`Self::take_peer_payback_notice`], for the node's account. `is_blocking` says whether
    /// the node's limit holds a rebalance back.
    pub fn take_node_payback_notice(&mut self, account: &Account, is_blocking: bool) -> bool {
        self.payback.take_node_notice(account, is_blocking)
    }
}
