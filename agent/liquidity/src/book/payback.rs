//! The book's part in the payback limit: its reservations count beside the ledger's costs.

use super::{Book, Entry};
use crate::amount::hex;
use crate::need::{Need, Origin};
use crate::payback::{Account, CyclePurchase, PaybackLimits, Sale, Scope};
use crate::quote::Method;

impl Entry {
    /// Whether it is the price of one automatic rebalance. A reservation for cycles is only an
    /// allowance; the cycles themselves are mirrored.
    pub(super) const fn is_purchase(&self) -> bool {
        matches!(self.method, Method::Circular | Method::Swap)
    }

    pub(super) const fn origin(&self) -> Origin {
        if self.for_target { Origin::Target } else { Origin::Demand }
    }
}

impl Book {
    /// Credits the sales that are new to it. `income_msat` are all of the node's fees in the last
    /// [`crate::payback::INCOME_DAYS`].
    #[doc(hidden)]
    pub fn credit_sales<'a>(
        &mut self,
        sales: impl Iterator<Item = Sale<'a>>,
        income_msat: u64,
        now_s: u64,
    ) {
        self.payback.credit(sales, income_msat, now_s);
    }

    /// Takes all cycles that the cycle journal lists, and books those that have newly committed.
    #[doc(hidden)]
    pub fn mirror_cycles(&mut self, cycles: Vec<CyclePurchase>, now_s: u64) {
        self.payback.mirror_cycles(cycles, now_s);
    }

    /// The amount that a reservation is to buy.
    #[doc(hidden)]
    #[must_use]
    pub fn reserved_sat(&self, id: u64) -> u64 {
        self.entries.iter().find(|entry| entry.id == id).map_or(0, |entry| entry.amount_sat)
    }

    /// The maximum price of the rebalances in flight for which `counts(peer, origin)` holds.
    fn in_flight_msat(&self, counts: impl Fn(&str, Origin) -> bool) -> u64 {
        let open = self.entries.iter().filter(|entry| entry.open.is_some() && entry.is_purchase());
        // An entry without a peer is a swap that the peer asked for.
        let open = open.filter(|entry| !entry.peer.is_empty());
        let own = open.filter(|entry| counts(&entry.peer, entry.origin())).map(|entry| entry.msat);
        let cycles = self.payback.cycles_in_flight.iter();
        let cycles = cycles.filter(|cycle| counts(&hex(&cycle.peer), cycle.origin));
        own.chain(cycles.map(|cycle| cycle.bought.cost_msat)).fold(0, u64::saturating_add)
    }

    /// The payback account of a peer, whose public key is in hex.
    #[doc(hidden)]
    #[must_use]
    pub fn peer_payback(&self, peer: &str, limits: &PaybackLimits, now_s: u64) -> Account {
        let reserved_msat = self.in_flight_msat(|other, _| other == peer);
        Account { reserved_msat, ..self.payback.peer_account(peer, limits, now_s) }
    }

    /// The payback account of the node.
    #[doc(hidden)]
    #[must_use]
    pub fn node_payback(&self, limits: &PaybackLimits, now_s: u64) -> Account {
        let reserved_msat =
            self.in_flight_msat(|_, origin| limits.scope == Scope::All || origin == Origin::Demand);
        Account { reserved_msat, ..self.payback.node_account(limits, now_s) }
    }

    /// The tighter of the two accounts that limit a need; `None` if the limit does not apply to it.
    #[doc(hidden)]
    #[must_use]
    pub fn payback(&self, need: &Need, limits: &PaybackLimits, now_s: u64) -> Option<Account> {
        if !limits.scope.covers(need.origin) {
            return None;
        }
        let both = [self.peer_payback(&need.peer, limits, now_s), self.node_payback(limits, now_s)];
        both.into_iter().min_by_key(Account::remaining_msat)
    }

    /// Whether the operator should be notified of a peer's unrecovered cost. It is true once, and
    /// again when that cost has doubled or has been recovered in between.
    #[doc(hidden)]
    pub fn take_peer_payback_notice(&mut self, peer: &str, now_s: u64) -> bool {
        self.payback.take_peer_notice(peer, now_s)
    }

    /// The same for the node. `is_blocking` says whether its limit holds a rebalance back.
    #[doc(hidden)]
    pub fn take_node_payback_notice(&mut self, account: &Account, is_blocking: bool) -> bool {
        self.payback.take_node_notice(account, is_blocking)
    }
}
