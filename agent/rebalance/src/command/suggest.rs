//! Values each payment of a rebalance plan, with the model that also sets the node's fees.
//!
//! A dry run lists the possible payments. [`suggest`] compares each one's expected earnings with
//! its fee, and [`Suggestion::ask`] builds the request that makes one of them. The earnings are
//! forecast with the fee rules and not with current fee rates, because a rebalance lowers those.

use crate::search::report::Report;
use crate::search::targets::{NamedRequest, RequestedAmount};
use debal_fees::Rules;
use debal_fees::state::{Channel, NodeState};
use debal_fees::worth::{Move, observed_demand, worth};
use debal_types::ChannelId;
use serde::Serialize;

/// A planned payment with its cost and expected gain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Suggestion {
    /// The short channel id of the source channel.
    pub from: String,
    /// The short channel id of the target channel.
    pub to: String,
    /// The amount, in sat.
    pub sat: u64,
    /// The routing fee.
    pub fee_msat: u64,
    /// The expected change in the source and target channels' fee earnings over the `days` given to
    /// [`suggest`].
    pub gain_msat: i64,
    /// Whether the gain exceeds the fee.
    pub pays: bool,
    /// The error, if the payment's effect on fee earnings could not be estimated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unjudged: Option<String>,
}

impl Suggestion {
    /// Returns the request for this payment alone, limited to its planned fee rate plus 1 ppm.
    pub fn ask(&self) -> NamedRequest {
        let max_ppm = debal_liquidity::rate_ppm(self.fee_msat, self.sat).saturating_add(1);
        let from = vec![self.from.clone()];
        let to = vec![self.to.clone()];
        NamedRequest {
            from,
            to,
            avoid: Vec::new(),
            aim: RequestedAmount::Amount(self.sat),
            max_ppm,
        }
    }
}

/// Values a plan's payments in order, assuming that the earlier profitable ones are made. `days` is
/// both the window of observed demand and the forecast horizon.
pub fn suggest(plan: &Report, rules: &Rules, state: &NodeState, days: u32) -> Vec<Suggestion> {
    let mut state = state.clone();
    let mut suggestions = Vec::new();
    for payment in &plan.payments {
        let ends = [payment.channels.first(), payment.channels.last()];
        let [Some(from), Some(to)] =
            ends.map(|end| end.and_then(|id| id.parse::<ChannelId>().ok()))
        else {
            continue;
        };

        let amount_msat = i64::try_from(payment.sat.saturating_mul(1_000)).unwrap_or(i64::MAX);
        let gain = |id: ChannelId, amount_msat: i64| {
            let demand = observed_demand(&state, id.0, days);
            let horizon_h = days.saturating_mul(24);
            let change = Move { chan_id: id.0, amount_msat, demand, horizon_h };
            worth(rules, &state, &change).map(|worth| worth.gain_msat)
        };
        let total_gain = gain(to, amount_msat)
            .and_then(|into| gain(from, -amount_msat).map(|out| into.saturating_add(out)));

        let fee_msat = i64::try_from(payment.fee_msat).unwrap_or(i64::MAX);
        let (gain_msat, unjudged) = match total_gain {
            Ok(gain_msat) => (gain_msat, None),
            Err(error) => (0, Some(error.to_string())),
        };
        let pays = unjudged.is_none() && gain_msat > fee_msat;
        if pays {
            shift(&mut state, to.0, amount_msat / 1_000);
            shift(&mut state, from.0, -amount_msat / 1_000);
        }

        let from = from.to_string();
        let to = to.to_string();
        let sat = payment.sat;
        let fee_msat = payment.fee_msat;
        suggestions.push(Suggestion { from, to, sat, fee_msat, gain_msat, pays, unjudged });
    }
    suggestions
}

/// Moves `sat` from the remote to the local balance of channel `id` in `state`.
fn shift(state: &mut NodeState, id: u64, sat: i64) {
    let mut channels = state.channels.iter_mut();
    if let Some(Channel { funds, .. }) = channels.find(|channel| channel.chan_id == id) {
        funds.local_balance = funds.local_balance.saturating_add(sat);
        funds.remote_balance = funds.remote_balance.saturating_sub(sat);
    }
}
