//! Simulates customers' payments through the members' nodes, and a dishonest leader that plans a
//! cycle with a customer's amounts, so that the member pays a rebate for the customer's forward.

use super::market::{ASK_PPM, Side, channel};
use super::world::{MEMBERS, World, key};
use crate::streams::happens;
use debal_protocol::cycles::{Cycle, Forward, Hop, Party, Scorer};
use debal_types::ChannelId;
use rand::RngExt;

/// The chance of a new payment, for each member and tick.
const ARRIVAL_PER_MILLE: u32 = 20;
/// A leader that has copied a customer's amounts holds the HTLC for this long.
const HOLD_MS: u64 = 20_000;
/// The CLTV delta of every hop of the copied cycle.
const CLTV_DELTA: u32 = 40;

/// A customer's HTLC, over the same channels as the member's cycles.
pub(super) struct Customer {
    member: usize,
    /// The incoming and the outgoing amount.
    amounts_msat: [u64; 2],
    /// The time at which the HTLC reaches the member's node. Until then, the member's peer holds
    /// it.
    reaches_ms: u64,
    settles_ms: u64,
    /// The cycle in which a dishonest leader has copied this HTLC's amounts, if any.
    copy: Option<Cycle>,
}

impl World {
    /// Starts new payments at random, and settles those that are due.
    pub(super) fn tick_customers(&mut self) {
        for member in 0..MEMBERS {
            if self.is_market_open() && happens(&mut self.rng, ARRIVAL_PER_MILLE) {
                self.add_customer(member);
            }
        }

        for customer in std::mem::take(&mut self.customers) {
            if customer.settles_ms > self.now_ms {
                self.customers.push(customer);
                continue;
            }

            let Customer { member, amounts_msat, copy, .. } = customer;
            let channels = [Side::In, Side::Out].map(|side| channel(member, side));
            let forward = Forward::new(channels, amounts_msat, self.now_ms);
            self.count("customer's forward");
            self.audit_customer(member, &forward, copy.as_ref());
            self.agents[member].node.forwards.push(forward);
        }
    }

    fn add_customer(&mut self, member: usize) {
        // About half of the payments are a whole number of sat.
        let sub_sat_msat = if self.rng.random() { self.rng.random_range(0..1_000) } else { 0 };
        let out_msat = self.rng.random_range(100_000..600_000) * 1_000 + sub_sat_msat;
        let fee_msat = out_msat * self.rng.random_range(100..2_500) / 1_000_000;
        let reaches_ms = self.now_ms + self.rng.random_range(0..10_000);
        self.customers.push(Customer {
            member,
            amounts_msat: [out_msat + fee_msat, out_msat],
            reaches_ms,
            settles_ms: reaches_ms + self.rng.random_range(0..20_000),
            copy: None,
        });
    }

    /// The outgoing amounts of the customers' HTLCs that a member's node shows.
    pub(super) fn pending_customers_sat(&self, member: usize) -> impl Iterator<Item = u64> {
        let pending = self.customers.iter().filter(move |customer| {
            customer.member == member && customer.reaches_ms <= self.now_ms
        });
        pending.map(|customer| customer.amounts_msat[1] / 1_000)
    }

    /// Builds a dishonest cycle that `leader` opens, with the same amounts as a customer's pending
    /// HTLC at another member. The leader delays that HTLC by `HOLD_MS`, so that the member may
    /// mistake it for the cycle.
    pub(super) fn copy_customer(&mut self, leader: usize) -> Option<Cycle> {
        let mut customers = self.customers.iter_mut();
        let customer =
            customers.find(|customer| customer.member != leader && customer.copy.is_none())?;
        let [in_msat, out_msat] = customer.amounts_msat;

        // The channels 1,000 and 1,001 connect non-members.
        let route = [
            (channel(leader, Side::Out), in_msat),
            (ChannelId(1_000), in_msat),
            (channel(customer.member, Side::In), in_msat),
            (channel(customer.member, Side::Out), out_msat),
            (ChannelId(1_001), out_msat),
            (channel(leader, Side::In), out_msat),
        ];

        // Each party gets just over its ask, and the leader bears the whole cost.
        let price_msat = in_msat * u64::from(ASK_PPM) / 1_000_000 + 1;
        let parties = vec![
            Party::new(key(leader), 0, price_msat, 2 * price_msat),
            Party::new(key(customer.member), 3, price_msat, 0),
        ];
        let hops = route.map(|(channel, msat)| Hop::new(channel, msat, CLTV_DELTA));
        let probability_ppm = 500_000;
        let cycle = Cycle::new(hops.into(), parties, probability_ppm, Scorer::Bounds).ok()?;

        customer.copy = Some(cycle.clone());
        customer.settles_ms = self.now_ms + HOLD_MS;
        if customer.reaches_ms > self.now_ms {
            customer.reaches_ms = customer.settles_ms;
        }

        self.copies.push(cycle.clone());
        self.log_event(leader, "lie: leader copies a customer's amounts");
        Some(cycle)
    }
}
