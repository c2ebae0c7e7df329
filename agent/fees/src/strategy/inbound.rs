//! Computes inbound fee rates from a channel's balance or its competitors, and limits them.
//!
//! A discount attracts payments into a channel, which raises our balance there. So the default mode
//! never discounts a full channel. The mode `seed` does, and must be chosen explicitly.

use super::StrategyContext;
use crate::fault::Fault;
use crate::names::{Property, Strategy};
use crate::number::truncate;
use std::ops::RangeInclusive;

/// The value of `inbound_mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// A discount where our balance is low.
    Refill,
    /// A discount where our balance is high.
    Seed,
    /// A discount where our rate is well above that of other channels to the peer.
    Competitive,
    /// The inbound rate is left unchanged.
    Off,
}

/// A row of a table: `ppm` applies if the local ratio exceeds `above`. The first such row is used.
struct Band {
    above: f64,
    ppm: f64,
}

const fn band(above: f64, ppm: f64) -> Band {
    Band { above, ppm }
}

/// The table of `balance_based` in the mode `refill`. It has the discounts of the mode `seed`, but
/// at the low balances.
const BALANCE_REFILL: &[Band] = &[band(0.4, 0.0), band(0.2, -25.0), band(-1.0, -100.0)];
/// The table of `balance_based` in the mode `seed`.
const BALANCE_SEED: &[Band] =
    &[band(0.8, -100.0), band(0.4, -25.0), band(0.2, 0.0), band(-1.0, 25.0)];
/// The table of `inbound_discount` in the mode `refill`.
const DISCOUNT_REFILL: &[Band] =
    &[band(0.6, 0.0), band(0.4, -10.0), band(0.2, -30.0), band(-1.0, -50.0)];
/// The table of `inbound_discount` in the mode `seed`.
const DISCOUNT_SEED: &[Band] =
    &[band(0.8, -50.0), band(0.6, -30.0), band(0.4, -10.0), band(-1.0, -5.0)];

pub(crate) const MODES: [&str; 4] = ["refill", "seed", "competitive", "off"];

/// Selects a table. `steep` is true for `balance_based`, and false for `inbound_discount`.
const fn table(is_seed: bool, steep: bool) -> &'static [Band] {
    match (is_seed, steep) {
        (false, true) => BALANCE_REFILL,
        (true, true) => BALANCE_SEED,
        (false, false) => DISCOUNT_REFILL,
        (true, false) => DISCOUNT_SEED,
    }
}

/// Whether the table of the mode `refill` or `seed` has a discount at any of these local ratios.
pub(crate) fn table_has_discount(
    strategy: Strategy,
    mode: &str,
    ratios: &RangeInclusive<f64>,
) -> bool {
    let bands = table(mode == "seed", strategy == Strategy::BalanceBased);
    let upper_ends = [f64::INFINITY].into_iter().chain(bands.iter().map(|band| band.above));
    bands.iter().zip(upper_ends).any(|(band, upper_end)| {
        band.ppm < 0.0 && *ratios.end() > band.above && *ratios.start() <= upper_end
    })
}

impl StrategyContext<'_> {
    pub(super) fn inbound_mode(&self) -> Result<Mode, Fault> {
        let Some(setting) = self.settings.get(Property::InboundMode) else {
            return Ok(Mode::Refill);
        };
        match setting.text.as_str() {
            "refill" => Ok(Mode::Refill),
            "seed" => Ok(Mode::Seed),
            "competitive" => Ok(Mode::Competitive),
            "off" => Ok(Mode::Off),
            other => {
                let names = MODES.join(", ");
                let message = format!("'{other}' is not a valid value for inbound_mode: {names}");
                Err(Fault::new(&setting.place, message))
            }
        }
    }

    /// The inbound rate at a local ratio: for `balance_based` if `steep` is true, and for
    /// `inbound_discount` otherwise.
    pub(super) fn inbound_by_balance(
        &self,
        ratio: f64,
        steep: bool,
        notes: &mut Vec<String>,
    ) -> Result<Option<i128>, Fault> {
        let mode = self.inbound_mode()?;
        let bands = match mode {
            Mode::Refill | Mode::Seed => table(mode == Mode::Seed, steep),
            Mode::Competitive => return self.competitive(notes),
            Mode::Off => return Ok(None),
        };

        let band_ppm = bands.iter().find(|band| ratio > band.above).map_or(0.0, |band| band.ppm);
        // A configured rate is the largest discount; the table keeps its proportions.
        let largest_discount_ppm = bands.iter().map(|band| band.ppm).fold(0.0, f64::min);
        let scale = match self.integer(Property::InboundFee)? {
            Some(limit) if limit < 0 && largest_discount_ppm < 0.0 => {
                limit as f64 / largest_discount_ppm
            }
            _ => 1.0,
        };
        let rate = truncate(band_ppm * scale).unwrap_or_default();

        let mode_name = if mode == Mode::Seed { "mode seed" } else { "refill" };
        notes.push(format!(
            "local ratio {ratio:.4}: {mode_name} gives an inbound rate of {rate} ppm"
        ));
        Ok(Some(rate))
    }

    /// The mode `competitive`. If our rate exceeds 1.5 times the capacity-weighted mean of the
    /// other channels to the peer, the discount is 30 % of the difference. There is never a
    /// surcharge.
    fn competitive(&self, notes: &mut Vec<String>) -> Result<Option<i128>, Fault> {
        let channel = self.subject.channel;
        let peer = self.subject.peer.graph;
        let others = peer.and_then(|peer| peer.alternatives.as_ref());
        let others = others.ok_or_else(|| {
            self.fault("inbound_mode competitive: the state has no other channels of the peer")
        })?;

        let mut total_capacity = 0.0;
        let mut weighted_sum = 0.0;
        for other in others.iter().filter(|other| !other.disabled) {
            total_capacity += other.capacity as f64;
            weighted_sum += other.capacity as f64 * other.fee_ppm as f64;
        }
        if total_capacity <= 0.0 {
            notes.push("no competing channel: no discount".to_owned());
            return Ok(Some(0));
        }

        let ours = channel.local_policy.fee_ppm as f64;
        let theirs = weighted_sum / total_capacity;
        let rate = if ours > 1.5 * theirs { truncate(-0.3 * (ours - theirs)) } else { Some(0) };
        notes
            .push(format!("our rate is {ours} ppm, competing channels {theirs:.0} ppm on average"));
        Ok(Some(rate.unwrap_or_default()))
    }

    /// Limits an inbound rate. The discount is at most 80 % of our outbound rate, the configured
    /// bounds apply, and a positive rate becomes 0 if the node would reject it.
    pub(super) fn limit_inbound(
        &self,
        rate: Option<i128>,
        outbound: Option<i128>,
        notes: &mut Vec<String>,
    ) -> Result<Option<i128>, Fault> {
        let Some(requested) = rate else { return Ok(None) };
        let outbound = outbound.unwrap_or(self.subject.channel.local_policy.fee_ppm.into());
        let lowest_ppm = -(outbound.max(0).saturating_mul(4) / 5);
        let mut rate = requested.max(lowest_ppm);
        if let Some(min_ppm) = self.integer(Property::MinInboundFee)? {
            rate = rate.max(min_ppm);
        }
        if let Some(max_ppm) = self.integer(Property::MaxInboundFee)? {
            rate = rate.min(max_ppm);
        }

        if rate > 0 && !self.subject.facts.state.node.accept_positive_inbound_fees {
            notes.push(format!(
                "the node does not accept positive inbound fees: using 0 instead of {rate}"
            ));
            rate = 0;
        }
        if rate != requested {
            notes.push(format!("inbound rate {requested} ppm limited to {rate} ppm"));
        }
        Ok(Some(rate))
    }
}
