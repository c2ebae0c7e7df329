//! The agent's Prometheus metrics.
//!
//! Labels never contain a payment hash, so the number of series stays bounded. No decision of the
//! agent depends on a metric.

mod group;
mod rings;

pub(crate) use rings::RingSample;

use crate::store::reader::signed;
use crate::sync::lock;
use debal_liquidity::capacity::Direction;
use debal_liquidity::status::Status;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::sync::Mutex;

pub use debal_web::metrics::serve;

type Labels = Vec<(&'static str, String)>;

pub struct Metrics {
    registry: Mutex<Registry>,
    attempts: Family<Labels, Counter>,
    pub(crate) moved_msat: Counter,
    fees_msat: Counter,
    pub(crate) duration_seconds: Histogram,
    pub(crate) hops: Histogram,
    pub(crate) rounds: Family<Labels, Counter>,
    pub(crate) gauges: Gauges,
    network: group::NetworkGauges,
    rings: rings::RingGauges,
}

/// The gauges that are set at each scrape.
#[derive(Default)]
pub(crate) struct Gauges {
    pub(crate) budget_remaining_msat: Family<Labels, Gauge>,
    budget_used_up: Family<Labels, Gauge>,
    pub(crate) htlc_oldest_age_seconds: Gauge,
    pub(crate) channel_local_msat: Family<Labels, Gauge>,
    pub(crate) round_leader: Gauge,
    pub(crate) gossip_peers: Gauge,
    /// The amounts that the node can send and receive. They are families without labels, so that
    /// they have no sample before the first pass: a zero would raise an alert.
    can_send_msat: Family<Labels, Gauge>,
    can_receive_msat: Family<Labels, Gauge>,
    capacity_shortfall_msat: Family<Labels, Gauge>,
    backend_up: Family<Labels, Gauge>,
}

impl Gauges {
    fn register_capacity(&self, registry: &mut Registry) {
        for (name, help, family) in [
            ("can_send_msat", "Amount that the node can pay", &self.can_send_msat),
            ("can_receive_msat", "Amount that the node can be paid", &self.can_receive_msat),
            (
                "capacity_shortfall_msat",
                "Amount that a capacity warning asks for; 0 without one",
                &self.capacity_shortfall_msat,
            ),
        ] {
            registry.register(name, help, family.clone());
        }
    }

    fn observe_capacity(&self, status: &Status) {
        for (direction, total) in
            [(Direction::Send, &self.can_send_msat), (Direction::Receive, &self.can_receive_msat)]
        {
            let Some(msat) = status.available_msat(direction) else { continue };
            total.get_or_create(&Labels::new()).set(signed(msat));

            let warning = status.capacity_warnings.iter().find(|low| low.direction == direction);
            let shortfall_msat = warning.map_or(0, |low| low.amount_sat.saturating_mul(1_000));
            let labels = vec![("direction", direction.name().to_owned())];
            self.capacity_shortfall_msat.get_or_create(&labels).set(signed(shortfall_msat));
        }
    }

    fn register(&self, registry: &mut Registry) {
        self.register_capacity(registry);
        registry.register(
            "budget_remaining_msat",
            "Remaining fee budget",
            self.budget_remaining_msat.clone(),
        );
        registry.register(
            "budget_used_up",
            "1 if the agent counts the fee budget as used up",
            self.budget_used_up.clone(),
        );
        registry.register_with_unit(
            "htlc_oldest_age",
            "Age of the oldest open transfer",
            Unit::Seconds,
            self.htlc_oldest_age_seconds.clone(),
        );
        registry.register(
            "channel_local_msat",
            "Outbound balance of the channel",
            self.channel_local_msat.clone(),
        );
        registry.register(
            "round_leader_epoch",
            "Latest epoch that has a leader",
            self.round_leader.clone(),
        );
        registry.register("gossip_peers", "Members connected", self.gossip_peers.clone());
        registry.register(
            "backend_up",
            "Whether the backend is responding",
            self.backend_up.clone(),
        );
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let metrics = Self {
            registry: Mutex::new(debal_web::metrics::registry()),
            attempts: Family::default(),
            moved_msat: Counter::default(),
            fees_msat: Counter::default(),
            duration_seconds: Histogram::new(exponential_buckets(0.005, 2.0, 14)),
            hops: Histogram::new((2..=8).map(f64::from)),
            rounds: Family::default(),
            gauges: Gauges::default(),
            network: group::NetworkGauges::default(),
            rings: rings::RingGauges::default(),
        };
        metrics.with_registry(|registry| metrics.register(registry));
        metrics
    }
}

impl Metrics {
    /// Gives access to the registry, so that other layers add their own metrics.
    pub fn with_registry<T>(&self, action: impl FnOnce(&mut Registry) -> T) -> T {
        action(&mut lock(&self.registry))
    }

    fn register(&self, registry: &mut Registry) {
        let families = [
            ("rebalance_attempts", "Finished cycles and circular payments", &self.attempts),
            ("rounds", "Completed epochs", &self.rounds),
        ];
        for (name, help, counter) in families {
            registry.register(name, help, counter.clone());
        }
        registry.register(
            "rebalance_moved_msat",
            "Amount moved by cycles and circular payments",
            self.moved_msat.clone(),
        );
        registry.register(
            "rebalance_fees_msat",
            "Fees paid for circular payments and a group's cycles",
            self.fees_msat.clone(),
        );
        registry.register_with_unit(
            "rebalance_duration",
            "Cycle duration, from start to last HTLC resolved",
            Unit::Seconds,
            self.duration_seconds.clone(),
        );
        registry.register("rebalance_htlcs_per_success", "HTLCs per cycle", self.hops.clone());
        self.gauges.register(registry);
        self.network.register("group", registry);
        self.rings.register(registry);
    }

    pub(crate) fn attempt(&self, result: &str, reason: &str) {
        let labels = vec![("result", result.to_owned()), ("reason", reason.to_lowercase())];
        self.attempts.get_or_create(&labels).inc();
    }

    /// Counts a circular payment of our own and its fee.
    pub fn circular(&self, succeeded: bool, amount_msat: u64, fee_msat: u64) {
        self.attempt(if succeeded { "paid" } else { "failed" }, "none");
        if succeeded {
            self.moved_msat.inc_by(amount_msat);
            self.fees_msat.inc_by(fee_msat);
        }
    }

    /// Sets the gauges from the status of a node of any kind.
    pub(crate) fn observe_status(&self, kind: &str, status: &Status) {
        let gauges = &self.gauges;
        for budget in status.budgets() {
            let labels = vec![("window", budget.period.to_owned())];
            gauges
                .budget_remaining_msat
                .get_or_create(&labels)
                .set(signed(budget.remaining_msat()));
            gauges.budget_used_up.get_or_create(&labels).set(budget.is_used_up().into());
        }

        // A closed channel must leave the metrics.
        gauges.channel_local_msat.clear();
        for channel in &status.channels {
            let labels = vec![("scid", channel.channel.to_string())];
            gauges.channel_local_msat.get_or_create(&labels).set(signed(channel.local_msat));
        }
        gauges.observe_capacity(status);

        let oldest_ms = status.hanging.iter().map(|htlc| htlc.since_unix_ms).min();
        let age_ms =
            oldest_ms.map_or(0, |since_ms| crate::clock::unix_ms().saturating_sub(since_ms));
        gauges.htlc_oldest_age_seconds.set(signed(age_ms / 1_000));

        let labels = vec![("kind", kind.to_owned())];
        gauges.backend_up.get_or_create(&labels).set(status.trouble.is_none().into());
    }

    pub fn text(&self) -> String {
        // The encoder does not fail for the types that are registered here.
        self.with_registry(|registry| debal_web::metrics::text(registry)).unwrap_or_default()
    }
}
