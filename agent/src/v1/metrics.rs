//! The metrics that come from the version 1 core.

use crate::metrics::{Metrics, seconds, signed};
use debal_protocol::Msat;
use debal_protocol::durable::Durable;
use debal_protocol::event::Event;
use debal_protocol::htlc::LegSide;
use debal_protocol::message::Outcome;
use debal_protocol::status::Status;

/// Budgets, to show what is left of them.
#[derive(Clone, Copy, Debug)]
pub struct Budgets {
    /// Per hour.
    pub hour_msat: u64,
    /// Per day.
    pub day_msat: u64,
}

impl Metrics {
    /// Counts what an event tells.
    pub fn event(&self, event: &Event) {
        match event {
            Event::CycleEnded { outcome, hops, amount_msat, duration_ms, .. } => {
                let result = outcome_name(*outcome);
                self.attempt(result, "none");
                if *outcome == Outcome::Committed {
                    self.moved_msat.inc_by(amount_msat.0);
                    self.hops.observe(f64::from(*hops));
                    self.duration_seconds.observe(seconds(*duration_ms));
                }
            }
            Event::CycleRefused { reason, .. } => self.attempt("refused", &format!("{reason:?}")),
            Event::EpochCertified { .. } => self.round("certified"),
            Event::EpochSkipped { .. } => self.round("skipped"),
            Event::PlanSeen { checked, .. } => {
                let proof = if *checked { "checked" } else { "unchecked" };
                self.plans.add(vec![("proof", proof.to_owned())], 1);
            }
            Event::Rejected { reason, .. } => self.reject(reason),
            Event::PricesSettled { rounds, neighbours, price_ppm, .. } => {
                self.gauges.price_ppm.set(*price_ppm);
                self.gauges.price_rounds.set(i64::from(*rounds));
                self.gauges.price_neighbours.set(i64::from(*neighbours));
            }
            _ => {}
        }
    }

    fn round(&self, outcome: &str) {
        self.rounds.add(vec![("outcome", outcome.to_owned())], 1);
    }

    /// Sets the gauges from a status.
    pub fn observe(&self, status: &Status, budgets: Budgets) {
        let gauges = &self.gauges;
        let left = |window: &str, msat: u64| {
            let labels = vec![("window", window.to_owned())];
            gauges.budget_remaining_msat.get_or_create(&labels).set(signed(msat));
        };
        left("hour", budgets.hour_msat.saturating_sub(status.fees_hour_msat.0));
        left("day", budgets.day_msat.saturating_sub(status.fees_day_msat.0));
        for channel in &status.channels {
            let labels = vec![("scid", channel.channel.to_string())];
            let local = signed(channel.local_msat.0);
            gauges.channel_local_msat.get_or_create(&labels).set(local);
        }
        let incoming = status.legs.iter().filter(|leg| leg.side == LegSide::Incoming);
        let at_stake = incoming.map(|leg| leg.amount_msat).fold(Msat::ZERO, Msat::plus_capped);
        let back_by = status.legs.iter().filter_map(|leg| leg.back_by).min().unwrap_or_default();
        gauges.legs_open.set(i64::try_from(status.legs.len()).unwrap_or(i64::MAX));
        gauges.legs_incoming_msat.set(signed(at_stake.0));
        gauges.legs_back_by_height.set(i64::from(back_by.0));
        gauges.round_leader.set(status.leader.map_or(-1, |(epoch, _)| signed(epoch.0)));
        gauges.gossip_peers.set(i64::try_from(status.peers).unwrap_or(i64::MAX));
        self.backend_up("ledger", true);
    }

    /// Sets the gauges that need more than a status.
    pub fn observe_durable(&self, durable: &Durable, wall_ms: u64) {
        let gauges = &self.gauges;
        let locks = durable.channels.values().map(|channel| channel.state().locks.len());
        let locks = i64::try_from(locks.sum::<usize>()).unwrap_or(i64::MAX);
        gauges.htlcs_inflight.set(locks.saturating_add(gauges.legs_open.get()));
        let oldest = durable.open_transfers().map(|(_, transfer)| transfer.began_ms);
        let oldest = oldest.filter(|began_ms| *began_ms > 0).min().unwrap_or(wall_ms);
        gauges.htlc_oldest_age_seconds.set(signed(wall_ms.saturating_sub(oldest) / 1_000));
        for (id, channel) in &durable.channels {
            let labels = vec![("scid", id.to_string())];
            let fee = i64::from(channel.our_policy.ppm);
            gauges.channel_out_fee_ppm.get_or_create(&labels).set(fee);
        }
    }
}

/// Stable name of an outcome.
#[must_use]
pub const fn outcome_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Committed => "committed",
        Outcome::RolledBack => "rolled_back",
    }
}
