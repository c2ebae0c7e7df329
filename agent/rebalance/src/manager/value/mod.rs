//! A channel's valuation: the marginal value of its local balance, at each balance.
//!
//! No bid is above the valuation, and no ask or source cost below it. It does not depend on the
//! current balance, so no sequence of rebalances can return a channel to its balance at a net cost.

mod curve;
#[cfg(test)]
mod tests;

use crate::manager::config::Terms;
use crate::manager::survey::{Survey, signed};
use curve::{Claim, Claims, Curve};
use debal_fees::NodeState;
use debal_fees::learn::DAY_S;
use debal_liquidity::{ChannelState, Origin, Policy, Reason, part, rate_ppm};
use debal_types::HOUR_S;
use std::collections::BTreeMap;

/// The share of a channel's fee rate that its local balance is worth without any demand.
const MIN_VALUE_SHARE_PPM: u32 = 150_000;
/// Demand makes a channel's balance valuable only up to this multiple of the volume that it has
/// settled. Demand beyond that consists of failed forwards, which anyone can cause for free.
const DEMAND_PER_SETTLED: u64 = 10;
/// The fee rules and the learned policy are evaluated at this many balances.
const LEVELS: u64 = 20;
/// A channel's expected inbound rate is estimated as if it had also forwarded this volume at the
/// node's mean rate.
const PRIOR_VOLUME_SAT: u64 = 200_000;

/// The Unix time from which past rebalancing costs count towards the valuation.
pub(crate) fn purchases_since_s(terms: &Terms, policy: &Policy, now_s: u64) -> u64 {
    now_s.saturating_sub((u64::from(terms.horizon_h) * HOUR_S).max(policy.cooldown_s))
}

/// The valuation of one channel.
#[derive(Clone, Debug)]
pub(crate) struct ChannelValue {
    curve: Curve,
    /// The curve for bids: `curve`, capped at the fee rates that forwards have actually paid.
    bid_curve: Curve,
    /// The minimum ask. It applies even where sending would gain us valuable inbound capacity.
    least_ask_ppm: u64,
    /// The local balance below which the policy may pay for a rebalance.
    pub(crate) bought_below_sat: u64,
    /// The local balance that expected forwards, a target or a recent rebalance account for. Any
    /// balance above it has only the minimum value.
    pub(crate) claimed_below_sat: u64,
    /// The net amount that forwards are expected to add to the local balance in the forecast
    /// period.
    pub(crate) inflow_sat: u64,
    /// The inbound capacity, or *room*, that the next day's incoming forwards need.
    pub(crate) room_sat: u64,
}

/// The prices of the next sat at the current balance.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prices {
    /// The marginal value of local balance; negative if inbound capacity is worth more.
    pub(crate) value_ppm: i64,
    /// The marginal rate that other members are charged for local balance.
    pub(crate) ask_ppm: u64,
}

impl ChannelValue {
    /// The value of adding `amount_sat` to `local_sat`.
    pub(crate) fn gain_msat(&self, local_sat: u64, amount_sat: u64) -> u64 {
        self.bid_curve.value_msat(local_sat, local_sat.saturating_add(amount_sat), i64::MIN)
    }

    /// The cost of taking `amount_sat` from `local_sat` for our own payment.
    pub(crate) fn loss_msat(&self, local_sat: u64, amount_sat: u64) -> u64 {
        self.curve.value_msat(local_sat.saturating_sub(amount_sat), local_sat, 0)
    }

    /// The value of the room that taking `amount_sat` from `local_sat` makes, beyond that of the
    /// balance itself.
    pub(crate) fn room_gain_msat(&self, local_sat: u64, amount_sat: u64) -> u64 {
        self.curve.negated_value_msat(local_sat.saturating_sub(amount_sat), local_sat)
    }

    /// The local balance up to which every sat is worth at least `ppm`.
    pub(crate) fn worth_at_least_sat(&self, ppm: u64) -> u64 {
        self.curve.worth_at_least(signed(ppm))
    }

    /// The mean price at which other members can take `amount_sat` from `local_sat`.
    pub(crate) fn ask_ppm(&self, local_sat: u64, amount_sat: u64) -> u64 {
        self.curve.mean_ppm(
            local_sat.saturating_sub(amount_sat),
            local_sat,
            signed(self.least_ask_ppm),
        )
    }

    /// The local balance up to which the channel accepts cycles for free. Each sat received must
    /// have a non-negative value up to `target_sat`, and a positive value above it.
    pub(crate) fn accepts_up_to_sat(&self, target_sat: u64) -> u64 {
        self.curve.worth_at_least(0).min(target_sat).max(self.curve.worth_at_least(1))
    }

    pub(crate) fn prices(&self, local_sat: u64) -> Prices {
        let last_ppm = u64::try_from(self.curve.ppm_at(local_sat.saturating_sub(1))).unwrap_or(0);
        Prices {
            value_ppm: self.bid_curve.ppm_at(local_sat),
            ask_ppm: last_ppm.max(self.least_ask_ppm),
        }
    }
}

/// The recent forwards that have arrived through a channel.
#[derive(Clone, Copy, Debug, Default)]
struct Arrivals {
    amount_sat: u64,
    fee_msat: u64,
}

/// The earnings of inbound capacity: the fees of the forwards that arrive through each channel.
#[derive(Debug, Default)]
pub(crate) struct InboundRates {
    by_channel: BTreeMap<u64, Arrivals>,
    /// Each channel's daily net inflow from settled forwards. Failed forwards are free to cause, so
    /// they must not make inbound capacity appear unused.
    net_inflow_msat: BTreeMap<u64, i64>,
    /// The median of the node's own fee rates.
    typical_ppm: u64,
}

impl InboundRates {
    pub(crate) fn new(state: &NodeState, days: u32) -> Self {
        let since_s = state.node.now.saturating_sub(i64::from(days) * DAY_S);

        let mut by_channel: BTreeMap<u64, Arrivals> = BTreeMap::new();
        let mut net_inflow_msat: BTreeMap<u64, i64> = BTreeMap::new();
        let mut add_inflow = |id: u64, sat: i64| {
            let msat = net_inflow_msat.entry(id).or_default();
            *msat = msat.saturating_add(sat.saturating_mul(1_000));
        };
        for forward in state.node.forwards.iter().filter(|forward| forward.timestamp >= since_s) {
            let difference_sat = forward.amt_in_sat.saturating_sub(forward.amt_out_sat);
            let fee_msat = forward.fee_msat.unwrap_or(difference_sat.saturating_mul(1_000));
            let sum = by_channel.entry(forward.chan_id_in).or_default();
            sum.amount_sat = sum.amount_sat.saturating_add_signed(forward.amt_in_sat);
            sum.fee_msat = sum.fee_msat.saturating_add_signed(fee_msat);
            add_inflow(forward.chan_id_in, forward.amt_in_sat);
            add_inflow(forward.chan_id_out, forward.amt_out_sat.saturating_neg());
        }
        net_inflow_msat.values_mut().for_each(|msat| *msat /= i64::from(days.max(1)));

        let mut rates: Vec<i64> =
            state.channels.iter().map(|channel| channel.local_policy.fee_ppm).collect();
        rates.sort_unstable();
        let typical_ppm = rates.get(rates.len() / 2).map_or(0, |ppm| ppm.unsigned_abs());
        Self { by_channel, net_inflow_msat, typical_ppm }
    }

    pub(crate) fn earned_ppm(&self, id: u64) -> u64 {
        self.by_channel.get(&id).map_or(0, |sum| rate_ppm(sum.fee_msat, sum.amount_sat))
    }

    /// The rate that further forwards through a channel should earn. A channel that has been full
    /// has few recent forwards, so [`PRIOR_VOLUME_SAT`] at the node's mean rate are added to them.
    pub(crate) fn expected_ppm(&self, id: u64, node_ppm: u64) -> u64 {
        let Arrivals { amount_sat, fee_msat } =
            self.by_channel.get(&id).copied().unwrap_or_default();
        let prior_msat = PRIOR_VOLUME_SAT.saturating_mul(node_ppm) / 1_000;
        rate_ppm(fee_msat.saturating_add(prior_msat), amount_sat.saturating_add(PRIOR_VOLUME_SAT))
    }

    fn daily_inflow_msat(&self, id: u64) -> u64 {
        self.net_inflow_msat.get(&id).map_or(0, |msat| u64::try_from(*msat).unwrap_or(0))
    }
}

impl Survey<'_> {
    /// Builds a channel's valuation from *claims*: lower bounds on the value of its local and
    /// remote balance.
    pub(crate) fn appraise(&self, channel: &ChannelState) -> Result<ChannelValue, Reason> {
        let ChannelState { id, capacity_sat, .. } = *channel;
        if self.demand().channel(id).is_some_and(|demand| !demand.is_finite()) {
            return Err(Reason::NotFinite);
        }

        let target_sat = self.target_sat(channel);
        let outflow_sat = self.expected_outflow_sat(id);
        let horizon_h = u64::from(self.terms.horizon_h);
        let inflow_sat =
            self.inbound.daily_inflow_msat(id).saturating_mul(horizon_h).div_ceil(24_000);
        let mut claims = Claims::default();

        // Value the expected outflow, each sat at the fee rate that applies at its balance.
        for level in Level::all(capacity_sat).take_while(|level| level.start_sat < outflow_sat) {
            let ppm = self.fee_ppm_at(id, level.start_sat)?;
            claims.outbound.push(Claim { up_to_sat: level.end_sat.min(outflow_sat), ppm });
        }
        claims.outbound.extend(self.learned_claims(channel)?);
        let earning_sat = claims.outbound.iter().map(|claim| claim.up_to_sat).max().unwrap_or(0);
        let credible_sat = self.settled_sat(id).saturating_mul(DEMAND_PER_SETTLED);
        for claim in &mut claims.outbound {
            claim.up_to_sat = claim.up_to_sat.min(credible_sat);
        }

        // Value the inbound capacity that the expected inflow needs.
        claims.inbound.push(Claim { up_to_sat: inflow_sat, ppm: self.inbound.earned_ppm(id) });
        let room_sat = self.needed_room_sat(channel);
        claims.inbound.push(Claim { up_to_sat: room_sat, ppm: self.room_ppm(id) });

        // Even without recent forwards, local and remote balance keep a minimum value. Balance
        // above a target that the operator has set is an exception.
        let has_target = self.has_target(channel);
        let least_ppm = part(self.fee_ppm_at(id, target_sat)?, MIN_VALUE_SHARE_PPM);
        let surplus_is_free = self.gives_surplus_away(channel);
        let min_sat = if surplus_is_free { target_sat } else { capacity_sat };
        let least = Claim { up_to_sat: min_sat, ppm: least_ppm };
        claims.outbound.push(least);
        claims.inbound.push(Claim {
            up_to_sat: capacity_sat.saturating_sub(target_sat),
            ppm: part(self.inbound.typical_ppm, MIN_VALUE_SHARE_PPM),
        });

        let paid_ppm = self.recently_paid_ppm(channel);
        let mut bought_below_sat = earning_sat.min(target_sat);
        if has_target || self.policy.effects(&channel.peer).serves_requests {
            // Balance up to the target is worth the fee limit, which we would pay to restore it.
            // The empty need serves only to look up that limit.
            let limit_ppm = self.policy.need(channel, Origin::Target, 0, 0).fee_limit_ppm;
            claims.paid.push(Claim { up_to_sat: target_sat, ppm: limit_ppm.max(least_ppm) });
            bought_below_sat = target_sat;
        }
        let claimed_below_sat =
            if paid_ppm > 0 { capacity_sat } else { earning_sat.max(target_sat) };
        let least_ask_ppm = if surplus_is_free { 0 } else { least_ppm };

        // Bids use the same bounds, capped at the rates that forwards have actually paid.
        let mut bids = claims.clone();
        for claim in &mut bids.outbound {
            claim.ppm = claim.ppm.min(self.highest_bid_ppm(id, claim.up_to_sat, least_ppm)?);
        }

        // After a recent rebalance, the whole balance is worth at least the rate that was paid.
        if paid_ppm > 0 {
            claims.paid.push(Claim { up_to_sat: capacity_sat, ppm: paid_ppm });
            let ppm = paid_ppm.min(self.proven_rate_ppm(id).unwrap_or(0));
            bids.paid.push(Claim { up_to_sat: credible_sat, ppm });
        }

        Ok(ChannelValue {
            curve: Curve::new(capacity_sat, &claims),
            bid_curve: Curve::new(capacity_sat, &bids),
            least_ask_ppm,
            bought_below_sat,
            claimed_below_sat,
            inflow_sat,
            room_sat,
        })
    }

    /// The highest earning rate that a bid may assume for the balance up to `up_to_sat`.
    fn highest_bid_ppm(&self, id: u64, up_to_sat: u64, least_ppm: u64) -> Result<u64, Reason> {
        Ok(match self.proven_rate_ppm(id) {
            None if self.stays_disabled(id) => 0,
            None => least_ppm,
            Some(proven_ppm) if self.discounts.ppm(id) == 0 => proven_ppm,
            Some(proven_ppm) => {
                let fee_ppm = self.fee_ppm_at(id, up_to_sat.saturating_sub(1))?;
                proven_ppm.min(self.net_rate_ppm(id, fee_ppm))
            }
        })
    }

    /// The highest fee rate recently paid to rebalance into any channel with this channel's peer.
    fn recently_paid_ppm(&self, channel: &ChannelState) -> u64 {
        let since_s = purchases_since_s(self.terms, &self.policy, self.node.now_s);
        // The peer chooses which of its channels a rebalance arrives on.
        let parallel = self.listed_with(channel.peer);
        parallel.map(|other| self.book.highest_paid_ppm(other.id, since_s)).max().unwrap_or(0)
    }

    /// Lower bounds on the valuation: the rates that the learned policy would pay at each balance.
    /// Empty if that policy only advises.
    fn learned_claims(&self, channel: &ChannelState) -> Result<Vec<Claim>, Reason> {
        let Some(model) = self.advisor.model().filter(|_| self.advisor.decides()) else {
            return Ok(Vec::new());
        };
        let traffic = self.traffic(channel);
        if traffic.flow.out_sat == 0.0 {
            return Ok(Vec::new());
        }

        let mut claims = Vec::new();
        for level in Level::all(channel.capacity_sat) {
            let mut emptied =
                ChannelState::new(channel.id, channel.peer, channel.capacity_sat, level.start_sat);
            emptied.height = channel.height;
            let Ok(deficit) = self.policy.deficit(&emptied) else { break };
            if let Some(request) = self.learned_request(
                model,
                channel.id,
                traffic,
                level.start_sat,
                deficit.amount_sat,
            )? {
                // Assume that the learned policy requests the same amount and rate at every balance
                // in this interval, up to its upper end.
                let end_sat = level.end_sat.saturating_add(request.sat);
                let up_to_sat = end_sat.min(level.start_sat.saturating_add(deficit.amount_sat));
                claims.push(Claim { up_to_sat, ppm: request.ppm });
            }
        }
        Ok(claims)
    }
}

/// One of the equal balance intervals into which a channel's capacity is divided.
struct Level {
    start_sat: u64,
    end_sat: u64,
}

impl Level {
    fn all(capacity_sat: u64) -> impl Iterator<Item = Self> {
        let bound = move |index: u64| capacity_sat.saturating_mul(index) / LEVELS;
        (0..LEVELS).map(move |index| Self { start_sat: bound(index), end_sat: bound(index + 1) })
    }
}
