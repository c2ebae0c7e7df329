//! Customers' payments between the members, which drain each ring in one direction.

use super::channels::{Channels, Transfer, around};
use crate::forwarded::world::World;
use crate::streams::happens;
use debal_protocol::cycles::Forward;
use rand::RngExt;

/// The chance of a new payment, for each ring and tick.
const PAYMENT_PER_MILLE: u32 = 100;

/// An amount that goes once around a ring, in separate payments of up to two hops.
pub(super) struct RingTraffic {
    ring: &'static [usize],
    /// The hops on which the amount has not settled yet.
    remaining: Vec<Transfer>,
    /// The time at which the pending payment settles.
    settles_ms: Option<u64>,
}

impl RingTraffic {
    pub(super) const fn new(ring: &'static [usize]) -> Self {
        Self { ring, remaining: Vec::new(), settles_ms: None }
    }

    pub(super) const fn is_over(&self) -> bool {
        self.remaining.is_empty()
    }

    fn next_payment(&self) -> &[Transfer] {
        &self.remaining[..self.remaining.len().min(2)]
    }

    /// Settles the pending payment if it is due, and returns its hops.
    fn settle(&mut self, channels: &mut Channels, now_ms: u64) -> Option<Vec<Transfer>> {
        self.settles_ms.take_if(|settles_ms| *settles_ms <= now_ms)?;
        channels.unlock(self.next_payment(), true);
        Some(self.remaining.drain(..self.next_payment().len()).collect())
    }
}

impl World {
    pub(super) fn tick_ring_customers(&mut self) {
        let is_faulty_period = self.is_faulty_period();
        let Some(rings) = &mut self.rings else { return };
        let mut settled = Vec::new();

        for traffic in &mut rings.traffic {
            settled.extend(traffic.settle(&mut rings.channels, self.now_ms));
            if traffic.is_over() && (is_faulty_period || rings.has_outages) {
                let msat = self.rng.random_range(50_000..400_000) * 1_000;
                traffic.remaining = around(traffic.ring, msat).collect();
                traffic.remaining.rotate_left(self.rng.random_range(0..traffic.ring.len()));
            }

            // A customer repeats a failed payment until it succeeds.
            let is_due = !traffic.is_over() && traffic.settles_ms.is_none();
            if is_due
                && happens(&mut self.rng, PAYMENT_PER_MILLE)
                && rings.channels.lock(traffic.next_payment()).is_ok()
            {
                traffic.settles_ms = Some(self.now_ms + self.rng.random_range(0..10_000));
            }
        }

        for route in settled {
            if let [into, out] = route[..] {
                self.record_customer_forward(into, out);
            }
        }
    }

    fn record_customer_forward(&mut self, into: Transfer, out: Transfer) {
        let id = |hop: Transfer| Some(self.rings.as_ref()?.channels.between(hop.from, hop.to)?.id);
        let Some(channels) = id(into).zip(id(out)) else { return };

        let forward = Forward::new(channels.into(), [into.msat, out.msat], self.now_ms);
        self.audit_customer(out.from, &forward, None);
        self.agents[out.from].node.forwards.push(forward);

        if self.agents[out.from].member.in_flight().next().is_some() {
            self.count("customer's forward during a cycle");
        }
    }
}
