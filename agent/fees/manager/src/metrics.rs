//! The Prometheus metrics of fee passes, which the agent and the fee daemon share.
//!
//! They contain no amount, channel, name or credential.

use crate::signed;
use crate::{Applied, Listener, Outcome};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

type Labelled = Family<[(&'static str, &'static str); 1], Counter>;

/// The counters and gauges of fee passes. Clones share their values.
#[derive(Debug, Default, Clone)]
pub struct FeeMetrics {
    passes: Labelled,
    changes: Labelled,
    decisions: Counter,
    refusals: Counter,
    held_back: Counter,
    rollbacks: Counter,
    bad_rules: Counter,
    failed_forwards: Counter,
    rule_errors: Gauge,
    budget_left: Gauge,
    node_reachable: Gauge,
    listening: Gauge,
    last_pass: LastPass,
}

/// The time at which the last pass ended. Its age is computed at each scrape, and is absent before
/// the first pass.
#[derive(Debug, Default, Clone)]
struct LastPass(Arc<Mutex<Option<Instant>>>);

impl Collector for LastPass {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(ended) = *self.0.lock().unwrap_or_else(PoisonError::into_inner) else {
            return Ok(());
        };
        let name = "last_pass_age_seconds";
        let help = "Time since the last completed pass.";
        let age = ConstGauge::new(signed(ended.elapsed().as_secs()));
        age.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
    }
}

/// The results of a run, as the metrics count them.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct PassCounts {
    channels: u64,
    changed_by_rules: u64,
    changed_by_learning: u64,
    refused: u64,
    held_back: u64,
    errors: u64,
    budget_left: u64,
    is_finished: bool,
}

impl PassCounts {
    /// Counts a run, after which the daily limit allows `budget_left` further changes.
    pub fn of(applied: &Applied, budget_left: u64) -> Self {
        let is_finished = applied.stopped.is_none();
        let mut counts = Self { budget_left, is_finished, ..Self::default() };
        for channel in &applied.channels {
            counts.channels += 1;
            match channel.outcome {
                Outcome::Changed if channel.learned => counts.changed_by_learning += 1,
                Outcome::Changed => counts.changed_by_rules += 1,
                Outcome::Refused(_) | Outcome::NotInForce(_) => counts.refused += 1,
                Outcome::HeldBack(_) => counts.held_back += 1,
                Outcome::Error(_) => counts.errors += 1,
                Outcome::Unchanged | Outcome::WouldChange | Outcome::NotReached => {}
            }
        }
        counts
    }
}

impl FeeMetrics {
    /// Registers the metrics with the prefix `fees_`. `interval` is the interval between passes.
    pub fn register(&self, registry: &mut Registry, interval: Duration) {
        let registry = registry.sub_registry_with_prefix("fees");
        for (name, help, family, label, values) in [
            ("passes", "Fee evaluation passes", &self.passes, "end", ["done", "failed"]),
            ("changes", "Changes applied", &self.changes, "origin", ["rules", "learning"]),
        ] {
            // Prometheus sees no increase in a series that begins above zero.
            for value in values {
                family.get_or_create(&[(label, value)]).inc_by(0);
            }
            registry.register(name, help, family.clone());
        }

        for (name, help, counter) in [
            ("decisions", "Channels evaluated", &self.decisions),
            ("refusals", "Changes the node rejected", &self.refusals),
            ("held_back", "Changes deferred", &self.held_back),
            ("rollbacks", "Changes reverted because they lowered revenue", &self.rollbacks),
            ("bad_rules", "Rule files that could not be read", &self.bad_rules),
            ("failed_forwards", "Failed forwards recorded", &self.failed_forwards),
        ] {
            registry.register(name, help, counter.clone());
        }

        for (name, help, gauge) in [
            ("rule_errors", "Channels whose rules have errors", &self.rule_errors),
            ("budget_left", "Fee changes left in today's limit", &self.budget_left),
            ("node_reachable", "Whether the node is responding", &self.node_reachable),
            ("listening", "Whether the subscription to failed forwards is active", &self.listening),
        ] {
            registry.register(name, help, gauge.clone());
        }

        let interval = ConstGauge::new(signed(interval.as_secs()));
        registry.register("interval_seconds", "Interval between passes", interval);
        registry.register_collector(Box::new(self.last_pass.clone()));
    }

    /// Counts the results of a run.
    pub fn count(&self, counts: &PassCounts) {
        self.decisions.inc_by(counts.channels);
        self.changes.get_or_create(&[("origin", "rules")]).inc_by(counts.changed_by_rules);
        self.changes.get_or_create(&[("origin", "learning")]).inc_by(counts.changed_by_learning);
        self.refusals.inc_by(counts.refused);
        self.held_back.inc_by(counts.held_back);
        self.rule_errors.set(signed(counts.errors));
        self.budget_left.set(signed(counts.budget_left));
        self.node_reachable.set(counts.is_finished.into());
    }

    /// Counts a completed pass.
    pub fn pass_done(&self) {
        self.passes.get_or_create(&[("end", "done")]).inc();
        *self.last_pass.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Counts a failed pass. If the node was the cause, it is marked as unreachable.
    pub fn pass_failed(&self, by_node: bool) {
        self.passes.get_or_create(&[("end", "failed")]).inc();
        if by_node {
            self.node_reachable.set(0);
        }
    }

    /// Counts reverted changes.
    pub fn rolled_back(&self, changes: usize) {
        self.rollbacks.inc_by(changes as u64);
    }

    /// Counts a rule file that could not be read.
    pub fn bad_rules(&self) {
        self.bad_rules.inc();
    }

    /// Updates the metrics of failed forwards from a listener's totals.
    pub fn heard(&self, listener: &Listener) {
        let new = listener.taken().saturating_sub(self.failed_forwards.get());
        self.failed_forwards(new, listener.is_open());
    }

    /// Counts new failed forwards, and sets whether the subscription is active.
    pub fn failed_forwards(&self, new: u64, listening: bool) {
        self.failed_forwards.inc_by(new);
        self.listening.set(listening.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_figure_has_its_help_and_type_once_and_an_age_only_after_a_pass() {
        let metrics = FeeMetrics::default();
        let mut registry = Registry::with_prefix("debal");
        metrics.register(&mut registry, Duration::from_secs(600));
        let text = || {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            text
        };
        assert!(!text().contains("age"));
        metrics.pass_done();
        let text = text();
        assert!(text.contains("\ndebal_fees_last_pass_age_seconds "), "{text}");
        assert!(text.contains("\ndebal_fees_passes_total{end=\"done\"} 1\n"), "{text}");
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let name = line.split(['{', ' ']).next().unwrap().trim_end_matches("_total");
            for word in ["HELP", "TYPE"] {
                assert_eq!(text.matches(&format!("# {word} {name} ")).count(), 1, "{name}");
            }
        }
    }
}
