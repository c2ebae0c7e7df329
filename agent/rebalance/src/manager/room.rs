//! Finds the channels that lack *room*, the inbound capacity for the forwards that arrive through
//! them, and values a rebalance that makes it.
//!
//! The peer of a full channel refuses payments, so the node sees no failure, only fewer forwards. A
//! rebalance out of that channel is worth the fees of the forwards that it lets in. Its target is a
//! channel with outgoing demand, whose forwards then recover its cost under the payback limit.
//!
//! A forward pays one fee for both its channels. So a rebalance is valued either by the room in its
//! source or by the balance in its target, and never by their sum.

use crate::engine::node::LocalChannel;
use crate::manager::survey::Survey;
use debal_liquidity::{ChannelState, Need, Origin, Reason, part, rate_ppm};
use std::collections::BTreeMap;

/// The room that a channel needs is its net inflow over `ROOM_DAYS`, plus `ROOM_DEVIATIONS`
/// standard deviations of its incoming volume.
const ROOM_DAYS: f64 = 1.0;
const ROOM_DEVIATIONS: f64 = 1.5;
/// The room holds at least this many of the channel's usual payments.
const ROOM_PAYMENTS: f64 = 2.0;
/// A channel counts as full once it lacks a third of the room that it needs.
const LACK_DIVISOR: u64 = 3;

/// A channel that lacks room for its customers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FullChannel {
    /// The amount of room that it lacks.
    pub(crate) lacking_sat: u64,
    /// The value of the lacking room, in ppm of its amount.
    pub(crate) ppm: u64,
}

/// The reason why no rebalance makes room in a full channel.
#[derive(Clone, Debug)]
pub(crate) struct RoomRefusal {
    pub(crate) reason: Reason,
    /// The best rebalance that was considered.
    pub(crate) need: Option<Need>,
}

impl RoomRefusal {
    /// The smallest change that would help the full channel. The usual remedy for a rebalance that
    /// is not worth its price concerns the target channel, so the remedy for having no target is
    /// given instead.
    pub(crate) fn remedy(&self) -> Option<String> {
        match self.reason {
            Reason::NotWorth { .. } => Reason::NoTarget.remedy(0),
            _ => self.reason.remedy(u64::MAX),
        }
    }
}

impl Survey<'_> {
    /// The inbound capacity that a channel needs to keep accepting forwards until a rebalance finds
    /// a route. It is zero unless the channel has a recurring net inflow.
    pub(crate) fn needed_room_sat(&self, channel: &ChannelState) -> u64 {
        let Some(demand) = self.demand().channel(channel.id) else { return 0 };
        let incoming = &demand.incoming;
        let inflow_sat = incoming.proven_sat_per_day - demand.outgoing.proven_sat_per_day;
        if inflow_sat <= 0.0 || !incoming.has_recurred() {
            return 0;
        }

        let deviation_sat = incoming.variance(ROOM_DAYS).sqrt();
        let room_sat = ROOM_DAYS * inflow_sat + ROOM_DEVIATIONS * deviation_sat;
        let room_sat = room_sat.max(ROOM_PAYMENTS * incoming.payment_sat) as u64;
        room_sat.min(channel.capacity_sat / 2)
    }

    /// The rate that forwards earn when they come in by a channel.
    pub(crate) fn room_ppm(&self, id: u64) -> u64 {
        self.inbound.expected_ppm(id, self.mean_rate_ppm())
    }

    /// The local balance above which a channel lacks the room that its customers need.
    pub(crate) fn full_above_sat(&self, channel: &ChannelState) -> u64 {
        let room_sat = self.value(channel).map_or(0, |value| value.room_sat);
        // Anyone can hold an HTLC for free, so a pending one must not make the channel look full.
        let highest_sat = (channel.local_sat.saturating_add(channel.pending_sat))
            .saturating_add(self.node.channel(channel.id).map_or(0, |own| own.can_receive_sat));
        highest_sat.saturating_sub(room_sat)
    }

    /// The room that a channel lacks; `None` if that is too little for a payment or worth nothing,
    /// or if the channel cannot be a source.
    pub(crate) fn fullness(&self, channel: &ChannelState) -> Option<FullChannel> {
        let value = self.value(channel).ok()?;
        if !self.policy.pays_for_loss(channel, Origin::Demand)
            || self.policy.movable_sat(channel) == 0
        {
            return None;
        }

        // The peer forwards over any of its channels with us, so spare room in the others counts.
        let others = self.channels_with(channel.peer).filter(|other| other.id != channel.id);
        let unused_sat = others
            .filter(|other| other.online)
            .map(|other| self.full_above_sat(&other).saturating_sub(other.local_sat))
            .fold(0, u64::saturating_add);
        let lacking_sat = channel
            .local_sat
            .saturating_sub(self.full_above_sat(channel))
            .saturating_sub(unused_sat);
        if lacking_sat < (value.room_sat / LACK_DIVISOR).max(1) {
            return None;
        }

        let lacking_sat = lacking_sat.max(self.policy.min_payment_sat());
        let ppm = rate_ppm(value.room_gain_msat(channel.local_sat, lacking_sat), lacking_sat);
        (ppm > 0).then_some(FullChannel { lacking_sat, ppm })
    }

    /// The channels that lack room, by id.
    pub(crate) fn full_channels(&self) -> BTreeMap<u64, FullChannel> {
        let states = self.node.channels.iter().map(|channel| self.state_of(channel));
        states.filter_map(|state| Some((state.id, self.fullness(&state)?))).collect()
    }

    /// The local balance up to which a channel may be filled to make room in another.
    pub(crate) fn fill_limit_sat(&self, channel: &ChannelState) -> u64 {
        let inflow_sat = self.value(channel).map_or(0, |value| value.inflow_sat);
        let limit_sat = self.full_above_sat(channel).saturating_sub(inflow_sat);
        if self.policy.is_target_set {
            return limit_sat.min(part(channel.capacity_sat, self.policy.target_ppm));
        }
        limit_sat
    }

    /// The need for a rebalance that makes room in the `full` channels by moving their balance to
    /// `target`. `None` if `target` has no established outgoing demand, or cannot take a payment.
    pub(crate) fn room_need(
        &self,
        target: &LocalChannel,
        full: &BTreeMap<u64, FullChannel>,
    ) -> Option<Need> {
        let state = self.state_of(target);
        let outflow_sat = self.expected_outflow_sat(target.id);
        let has_demand = outflow_sat > 0
            && self.has_established_demand(target.id)
            && !self.needs_trial(target.id)
            && self.policy.origin(target.id, &target.peer) == Origin::Demand;
        if !has_demand || self.awaits_records || self.policy.check_target(&state).is_err() {
            return None;
        }

        let min_sat = self.policy.min_payment_sat();
        let expected_sat = state.local_sat.saturating_add(state.pending_sat);
        let lacking_sat = full.values().map(|full| full.lacking_sat).fold(0, u64::saturating_add);
        let amount_sat = (self.fill_limit_sat(&state).saturating_sub(expected_sat))
            .min(state.can_receive_sat)
            .min(lacking_sat)
            .min(outflow_sat.max(min_sat));
        if amount_sat < min_sat.max(1) {
            return None;
        }

        // The target gives up room of its own, and must be able to earn the cost back.
        let filled_sat = expected_sat.saturating_add(amount_sat);
        let lost_msat = self.value(&state).ok()?.room_gain_msat(filled_sat, amount_sat);
        let room_ppm = full.values().map(|full| full.ppm).max()?;
        let value_ppm = (room_ppm.saturating_sub(rate_ppm(lost_msat, amount_sat)))
            .min(self.proven_rate_ppm(target.id)?)
            .min(self.fee_ppm_at(target.id, filled_sat).ok()?);

        let value_msat = amount_sat.saturating_mul(value_ppm) / 1_000;
        let need = self.policy.need(&state, Origin::Demand, amount_sat, value_msat);
        (value_msat > 0).then_some(Need { makes_room: true, ..need })
    }

    /// How long a channel's balance lasts, in thousandths of the forecast period.
    pub(crate) fn stock_permille(&self, channel: &LocalChannel) -> u64 {
        channel.local_sat.saturating_mul(1_000) / self.expected_outflow_sat(channel.id).max(1)
    }
}
