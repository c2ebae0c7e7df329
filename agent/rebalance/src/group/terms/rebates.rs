//! Keeps a cycle from creating a debt that no route can pay (D11).

use super::{Participant, Route};
use crate::group::rebates::Rebate;
use debal_protocol::cycles::{Cycle, SMALLEST_DUE_MSAT};

/// The amounts to which a rebate without a route may be raised, tried in turn. A larger rebate
/// clears the usual minimum HTLCs, and has a higher fee limit, which can cover the base fees of a
/// long ring.
const RAISED_MSAT: [u64; 5] = [100_000, 200_000, 300_000, 500_000, 1_000_000];

impl Route<'_> {
    fn has_route(&self, debtor: &Participant<'_>, msat: u64) -> bool {
        let rebate = Rebate { debtor: self.sender(debtor.hop), creditor: self.sender(0), msat };
        self.market.rebate_routes.has_route(self.market.network, rebate)
    }

    /// The positions of the forwarders whose rebates have no route, each with its rebate.
    pub(super) fn unroutable(&self, cycle: &Cycle) -> impl Iterator<Item = (usize, u64)> {
        let opener = self.seats[0].member;
        let is_payable = move |debtor: &Participant<'_>, msat: u64| {
            let owed_msat = msat.saturating_add(opener.claim_msat(debtor.member.key));
            // A small debt needs no route, because it is not due until it has grown. This rebate
            // may be paid alone or together with the member's existing debt, so both amounts need a
            // route.
            let is_routable = |msat| msat < SMALLEST_DUE_MSAT || self.has_route(debtor, msat);
            msat == 0 || (is_routable(msat) && is_routable(owed_msat))
        };

        let rebates = cycle.parties.iter().map(|party| cycle.rebate_msat(party)).enumerate();
        rebates.filter(move |(position, msat)| !is_payable(&self.seats[*position], *msat))
    }

    /// Raises each rebate of `cycle` that has no route until it has one. The opener advances the
    /// difference, so this is only for members that trust each other.
    pub(super) fn with_raised_rebates(mut self, cycle: &Cycle) -> Option<Self> {
        if !self.market.is_lending() {
            return None;
        }

        let unroutable: Vec<_> = self.unroutable(cycle).collect();
        for (position, rebate_msat) in unroutable {
            let debtor = &self.seats[position];
            let credit_msat = self.seats[0].member.credit_msat(Some(debtor.member));
            let larger = rebate_msat.max(debtor.least_rebate_msat) + 1..credit_msat / 10 * 9;
            let mut amounts = RAISED_MSAT.into_iter().filter(|msat| larger.contains(msat));
            self.seats[position].least_rebate_msat =
                amounts.find(|msat| self.has_route(debtor, *msat))?;
        }
        Some(self)
    }
}
