//! What each channel end should ask and offer, so that fees and rebalancing are one model.
//!
//! Pure: rules, the node and its demand in, one [`Steer`] per channel out. It must never value a
//! move at the fee of the moment, and never let a move pay that would pay back the other way.

use debal_fees::worth::{Demand, Move, Valuation, Worth};
use debal_fees::{NodeState, Rules};
use debal_protocol::ChannelId;
use debal_protocol::config::{Liquidity, WHOLE_PPM};
use debal_protocol::steer::Steer;

use crate::config::Model;
use crate::v1::worth::LiquidityWorth;

/// A refill worth this much of its amount, or more, is as urgent as can be, ppm.
const URGENT_PPM: i64 = 1_000;

/// Judges every channel that the rules decide for; the others keep the configured figures.
#[must_use]
pub fn judge(
    rules: &Rules,
    state: &NodeState,
    liquidity: &Liquidity,
    model: &Model,
) -> Vec<(ChannelId, LiquidityWorth, Option<Steer>)> {
    judge_some(rules, state, liquidity, model, |_| true)
}

/// The same for the channels that are `wanted`.
pub(crate) fn judge_some(
    rules: &Rules,
    state: &NodeState,
    liquidity: &Liquidity,
    model: &Model,
    wanted: impl Fn(u64) -> bool,
) -> Vec<(ChannelId, LiquidityWorth, Option<Steer>)> {
    let judge = Judge { valuation: Valuation::new(rules, state), liquidity, model };
    let channels = state.channels.iter().filter(|channel| wanted(channel.chan_id));
    channels.map(|channel| judge.channel(channel)).collect()
}

struct Judge<'a> {
    valuation: Valuation<'a>,
    liquidity: &'a Liquidity,
    model: &'a Model,
}

impl Judge<'_> {
    fn channel(
        &self,
        channel: &debal_fees::state::Channel,
    ) -> (ChannelId, LiquidityWorth, Option<Steer>) {
        let id = ChannelId(channel.chan_id);
        let demand = self.valuation.observed_demand(channel.chan_id, self.model.demand_days);
        let capacity_msat = channel.funds.capacity.saturating_mul(1_000);
        let local_msat = channel.funds.local_balance.saturating_mul(1_000);
        let wanted_msat = share(capacity_msat, self.liquidity.target_ppm) - local_msat;
        let lent_msat = share(capacity_msat, self.liquidity.lend_band_ppm / 2);
        let mut judgement = LiquidityWorth {
            channel: id.to_string(),
            demand_out_msat_per_day: demand.out_msat_per_day,
            demand_in_msat_per_day: demand.in_msat_per_day,
            wanted_msat,
            fee_before_ppm: channel.local_policy.fee_ppm,
            fee_after_ppm: channel.local_policy.fee_ppm,
            worth_ppm: 0,
            fee_max_ppm: 0,
            price_ppm: self.liquidity.price_ppm,
            fault: None,
        };
        let moves =
            [wanted_msat, lent_msat.min(capacity_msat - local_msat), -lent_msat.min(local_msat)];
        let [wanted, lent_in, lent_out] =
            moves.map(|amount_msat| self.worth(channel.chan_id, amount_msat, demand));
        let (wanted, lent_in, lent_out) = match (wanted, lent_in, lent_out) {
            (Ok(wanted), Ok(lent_in), Ok(lent_out)) => (wanted, lent_in, lent_out),
            (Err(why), ..) | (_, Err(why), _) | (.., Err(why)) => {
                judgement.fault = Some(why);
                return (id, judgement, None);
            }
        };
        if let Some(found) = wanted {
            judgement.fee_before_ppm = found.fee_before_ppm;
            judgement.fee_after_ppm = found.fee_after_ppm;
            judgement.worth_ppm = found.gain_ppm;
        }
        let margin = i64::from(self.model.margin_ppm);
        let whole = i64::from(WHOLE_PPM);
        judgement.fee_max_ppm = rate(judgement.worth_ppm * (whole - margin) / whole);
        let loss_ppm = |found: Option<Worth>| found.map_or(0, |worth| -worth.gain_ppm);
        let lost_ppm = loss_ppm(lent_in).max(loss_ppm(lent_out)).max(0);
        let asked = rate(lost_ppm * (whole + margin) / whole);
        judgement.price_ppm = asked.max(self.liquidity.price_ppm);
        let steer = self.steer(&judgement);
        (id, judgement, Some(steer))
    }

    fn worth(
        &self,
        chan_id: u64,
        amount_msat: i64,
        demand: Demand,
    ) -> Result<Option<Worth>, String> {
        if amount_msat == 0 {
            return Ok(None);
        }
        let asked = Move { chan_id, amount_msat, demand, horizon_h: self.model.horizon_h };
        self.valuation.worth(&asked).map(Some).map_err(|error| error.to_string())
    }

    fn steer(&self, judgement: &LiquidityWorth) -> Steer {
        let scaled = judgement.worth_ppm.clamp(0, URGENT_PPM) * i64::from(u8::MAX - 1) / URGENT_PPM;
        Steer {
            target_ppm: self.liquidity.target_ppm,
            lend_band_ppm: self.liquidity.lend_band_ppm,
            dead_band_ppm: self.liquidity.dead_band_ppm,
            price_ppm: judgement.price_ppm,
            fee_max_ppm: judgement.fee_max_ppm,
            urgency: Some(u8::try_from(scaled + 1).unwrap_or(u8::MAX)),
            forecast: None,
        }
    }
}

fn share(amount_msat: i64, ppm: u32) -> i64 {
    let part = i128::from(amount_msat) * i128::from(ppm) / i128::from(WHOLE_PPM);
    i64::try_from(part).unwrap_or(i64::MAX)
}

fn rate(ppm: i64) -> u32 {
    u32::try_from(ppm.clamp(0, i64::from(WHOLE_PPM))).unwrap_or(WHOLE_PPM)
}
