//! Pending splices of our channels in the simulated network.

use super::{Network, NetworkState, SharedNetwork};
use crate::engine::node::Payment;
use debal_lightning::cln::payments::splice::{PendingFunding, SpliceEffect};

/// A splice that stays pending. Negative amounts are spliced out.
#[derive(Clone, Copy, Debug, Default)]
pub struct Splice {
    /// The change of our balance.
    pub local_sat: i64,
    /// The change of the peer's balance.
    pub remote_sat: i64,
}

impl Network {
    /// Begins a splice of our channel, unless a side lacks the balance for it.
    pub fn begin_splice(&self, channel: u64, splice: Splice) -> bool {
        let Some(outgoing) = self.shared.graph.leaving(channel, self.shared.graph.me()) else {
            return false;
        };
        let mut state = self.shared.state();
        let changes = [(outgoing, splice.local_sat), (outgoing ^ 1, splice.remote_sat)];

        let has_balance = |(arc, sat): &(u32, i64)| {
            let spendable_msat = state.sendable.get(*arc as usize).copied().unwrap_or(0);
            spendable_msat.checked_add_signed(sat.saturating_mul(1_000)).is_some()
        };
        let is_possible = changes.iter().all(has_balance);
        if is_possible {
            state.activity.spliced_sat.extend(changes);
        }
        is_possible
    }
}

impl NetworkState {
    /// The spendable balance of a channel direction. During a splice, that is the lower of its
    /// balances before and after the splice.
    pub(super) fn lowest_msat(&self, arc: u32) -> u64 {
        let spliced_sat = self.activity.spliced_sat.get(&arc).map_or(0, |sat| (*sat).min(0));
        let current_msat = self.sendable.get(arc as usize).copied().unwrap_or(0);
        current_msat.saturating_add_signed(spliced_sat.saturating_mul(1_000))
    }

    /// The pending splice of one of our channels, as Core Lightning lists it. `outgoing` is the
    /// graph's index of its outbound direction, and `outgoing ^ 1` that of its inbound direction.
    pub(super) fn splice(&self, outgoing: u32, capacity_sat: u64) -> Option<SpliceEffect> {
        let local_sat = *self.activity.spliced_sat.get(&outgoing)?;
        let remote_sat = *self.activity.spliced_sat.get(&(outgoing ^ 1))?;
        let funding = PendingFunding {
            capacity_msat: capacity_sat.saturating_add_signed(local_sat + remote_sat) * 1_000,
            local_change_msat: local_sat * 1_000,
        };
        SpliceEffect::of(capacity_sat * 1_000, &[funding])
    }
}

impl SharedNetwork {
    /// Whether a payment's first or last HTLC fits the current funding, but not a pending one.
    pub(super) fn exceeds_splice(&self, payment: &Payment) -> bool {
        let state = self.state();
        // The first hop uses our outbound direction. The last uses the inbound one, whose index
        // differs in the lowest bit.
        let ends = [(payment.hops.first(), 0), (payment.hops.last(), 1)];

        ends.into_iter().any(|(hop, direction)| {
            let Some(hop) = hop else { return false };
            let Some(outgoing) = self.graph.leaving(hop.id, self.graph.me()) else { return false };
            let arc = outgoing ^ direction;
            let current_msat = state.sendable.get(arc as usize).copied().unwrap_or(0);
            hop.amount_msat > state.lowest_msat(arc) && hop.amount_msat <= current_msat
        })
    }
}
