//! The metrics of a group's member.

use super::{Labels, Metrics, signed};
use crate::clock;
use crate::events::{Feed, FeedEvent};
use debal_liquidity::status::NetworkStatus;
use debal_protocol::cycles::Event;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::time::Duration;

/// The number of a key's digits in a label. An alias is not used: it can change, or be ambiguous.
const KEY_DIGITS: usize = 16;
const EVENTS_PER_READ: usize = 256;

/// The gauges of the members' network, which have samples only under the goal `balance`.
#[derive(Default)]
pub(super) struct NetworkGauges {
    imbalance_ppm: Family<Labels, Gauge>,
    irreducible_ppm: Family<Labels, Gauge>,
    next_plan_s: Family<Labels, Gauge>,
    local_ppm: Family<Labels, Gauge>,
    age_s: Family<Labels, Gauge>,
}

impl NetworkGauges {
    fn all(&self) -> [(&'static str, &'static str, &Family<Labels, Gauge>); 5] {
        [
            ("imbalance_ppm", "Distance of the members' channels from half", &self.imbalance_ppm),
            (
                "irreducible_imbalance_ppm",
                "Part of the imbalance that no cycle can remove, at least",
                &self.irreducible_ppm,
            ),
            ("next_plan_seconds", "Time until the next epoch's plan", &self.next_plan_s),
            ("channel_local_ppm", "Share of a channel that `from` holds", &self.local_ppm),
            ("channel_age_seconds", "Age of that figure", &self.age_s),
        ]
    }

    pub(super) fn register(&self, prefix: &str, registry: &mut Registry) {
        for (name, help, family) in self.all() {
            registry.register(format!("{prefix}_{name}"), help, family.clone());
        }
    }

    pub(super) fn clear(&self) {
        self.all().into_iter().for_each(|(.., family)| family.clear());
    }

    pub(super) fn observe(&self, group: &Labels, network: &NetworkStatus) {
        self.imbalance_ppm.get_or_create(group).set(network.imbalance_ppm.into());
        self.irreducible_ppm.get_or_create(group).set(network.irreducible_ppm.into());
        self.next_plan_s.get_or_create(group).set(signed(network.next_plan_s));
        for channel in &network.channels {
            let local_ppm =
                channel.local_sat.saturating_mul(1_000_000) / channel.capacity_sat.max(1);
            // Either end may have published the newer balance. The ends are sorted by key, so that
            // the channel's series keeps the same labels in both cases.
            let [from, to] = [&channel.from, &channel.to].map(|key| format!("{key:.KEY_DIGITS$}"));
            let (ends, local_ppm) = if from < to {
                (vec![("from", from), ("to", to)], local_ppm)
            } else {
                (vec![("from", to), ("to", from)], 1_000_000_u64.saturating_sub(local_ppm))
            };
            let labels = [group.clone(), ends].concat();
            self.local_ppm.get_or_create(&labels).set(signed(local_ppm));
            self.age_s.get_or_create(&labels).set(signed(channel.age_s));
        }
    }
}

impl Metrics {
    /// Sets the gauges of the oldest group's network.
    pub(crate) fn observe_network(&self, network: Option<&NetworkStatus>) {
        self.network.clear();
        if let Some(network) = network {
            self.network.observe(&Labels::new(), network);
        }
    }

    /// Counts this member's own cycles, and what they and their rebates cost.
    pub(crate) fn cycle_event(&self, event: &Event) {
        match event {
            Event::Committed(attempt) => {
                self.attempt("committed", "none");
                self.moved_msat.inc_by(attempt.cycle.amount_msat());
                self.fees_msat.inc_by(u64::try_from(attempt.cost_msat()).unwrap_or(0));
                self.hops.observe(u32::try_from(attempt.cycle.hops.len()).unwrap_or(0).into());
                let duration_ms = clock::unix_ms().saturating_sub(attempt.started_ms);
                self.duration_seconds.observe(Duration::from_millis(duration_ms).as_secs_f64());
            }
            Event::Released(_) => self.attempt("rolled_back", "none"),
            Event::RebatePaid(_, _, fee_msat) => _ = self.fees_msat.inc_by(*fee_msat),
            _ => {}
        }
    }

    /// `led_epoch` is the current epoch, if it has a leader.
    pub(crate) fn observe_group(&self, others_online: usize, led_epoch: Option<u64>) {
        self.gauges.gossip_peers.set(i64::try_from(others_online).unwrap_or(i64::MAX));
        if let Some(epoch) = led_epoch {
            self.gauges.round_leader.set(signed(epoch));
        }
    }

    /// Counts the elections that `feed` reports, until it closes.
    pub(crate) async fn count_elections(self: Arc<Self>, feed: Feed) {
        let mut cursor = 0;
        loop {
            let page = feed.follow(cursor, EVENTS_PER_READ).await;
            for (_, entry) in &page.entries {
                let outcome = match entry.what {
                    FeedEvent::LeaderElected { .. } => "certified",
                    FeedEvent::EpochSkipped { .. } => "skipped",
                    FeedEvent::Report { .. } => continue,
                };
                self.rounds.get_or_create(&vec![("outcome", outcome.to_owned())]).inc();
            }

            if page.closed {
                return;
            }
            cursor = page.cursor;
        }
    }
}
