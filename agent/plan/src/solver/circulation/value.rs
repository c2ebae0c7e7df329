//! Converts the preferences of a channel's two ends into parallel arcs, best first.
//!
//! No arc can take a balance below its reserve. Each end states the balance that it wants, so a
//! round trip is worth nothing to it, and a channel never gains in both directions.
//!
//! Amounts are in msat, and rates in parts per million. For each end:
//!
//! * Its aim is `target + drain_per_hour * horizon_hours`, clamped to `0..=capacity`, so that it
//!   covers the predicted payments.
//! * At a distance `y` from the aim, the next msat has the penalty `urgency * k / tiers`. `k`
//!   numbers the tiers of width `capacity / (2 * tiers)` from 1, up to `tiers`. With one tier the
//!   penalty is the weighted distance; with many it approaches the square.
//! * Moving `x` is worth the penalty before minus the penalty after, minus the end's lending price,
//!   `lend_ppm`, for each msat that does not bring the end closer to its aim.
//!
//! This is a concave function of `x` through the origin, and so is the sum over both ends. Each
//! linear piece of the sum becomes one arc, with the piece's width as its capacity.

use super::ResidualArc;

/// The cap on urgencies and lending prices, 2^38 ppm. An arc's value sums up to four of them, two
/// from each end, and so stays within the solver's limit of 2^40 ppm.
pub const MAX_RATE_PPM: u64 = 1 << 38;

/// The cap on the number of tiers.
pub(crate) const MAX_TIERS: u32 = 16;

/// One end of a channel, as its owner states it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChannelEnd {
    /// The balance that the owner wants.
    pub target_msat: u64,
    /// The value in msat of moving one million msat towards the target, in the outermost tier.
    pub urgency_ppm: u64,
    /// The predicted outflow per hour. It is negative if payments refill this end.
    pub drain_msat_per_hour: i64,
    /// The price in msat of moving one million msat other than towards the target.
    pub lend_ppm: u64,
    /// The balance that this end must keep.
    pub reserve_msat: u64,
    /// The smallest HTLC that this end sends.
    pub htlc_min_msat: u64,
    /// The largest HTLC that this end sends. A plan moves no more than this in total.
    pub htlc_max_msat: u64,
}

impl ChannelEnd {
    /// An end without a preference or a price.
    pub(crate) const INDIFFERENT: ChannelEnd = ChannelEnd {
        target_msat: 0,
        urgency_ppm: 0,
        drain_msat_per_hour: 0,
        lend_ppm: 0,
        reserve_msat: 0,
        htlc_min_msat: 0,
        htlc_max_msat: u64::MAX,
    };
}

/// A channel, and the preferences of its two ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChannelValue {
    /// The end whose balance is given.
    pub near: u32,
    /// The other end.
    pub far: u32,
    /// The channel's capacity. Anything above 2^61 msat is ignored.
    pub capacity_msat: u64,
    /// The near end's balance. The far end has the rest.
    pub balance_msat: u64,
    /// The preferences of the near end and of the far end.
    pub ends: [ChannelEnd; 2],
    /// The caller's id for the channel.
    pub label: u64,
}

/// The settings that apply to all channels of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ValueRules {
    /// The period for which predicted outflows count, in hours.
    pub horizon_hours: u32,
    /// The number of urgency tiers, in `1..=MAX_TIERS`.
    pub tiers: u32,
    /// The least amount worth moving over a channel; a direction that cannot move it is left out.
    pub useful_msat: u64,
}

impl Default for ValueRules {
    fn default() -> ValueRules {
        ValueRules { horizon_hours: 2, tiers: 1, useful_msat: 1 }
    }
}

/// Appends the arcs of one channel: from the near end to the far end, best first, then back, best
/// first.
pub fn value_arcs(channel: &ChannelValue, rules: &ValueRules, out: &mut Vec<ResidualArc>) {
    let capacity = channel.capacity_msat.min(super::MAX_CAPACITY_MSAT);
    let near_balance = channel.balance_msat.min(capacity);
    let balances = [near_balance, capacity - near_balance];
    for payer in [0, 1] {
        let ends = [payer, 1 - payer];
        let nodes =
            if payer == 0 { [channel.near, channel.far] } else { [channel.far, channel.near] };
        let end = &channel.ends[payer];
        // Only the payer limits the amount, because a balance has no upper limit.
        let room = balances[payer].saturating_sub(end.reserve_msat).min(end.htlc_max_msat);
        if room < rules.useful_msat.max(end.htlc_min_msat).max(1) {
            continue;
        }

        let [mut paying, mut receiving] = ends.map(|end_index| {
            let balance = balances[end_index];
            let above = Deviation::above_aim(&channel.ends[end_index], capacity, balance, rules);
            if end_index == payer { above.falling() } else { above }
        });

        // Walk along the linear pieces of both ends. Adjacent pieces of equal value form one arc.
        let mut remaining = room;
        let first = out.len();
        while remaining > 0 {
            let (paying_width, paying_ppm) = paying.slope();
            let (receiving_width, receiving_ppm) = receiving.slope();
            let capacity_msat = paying_width.min(receiving_width).min(remaining);
            let value_ppm = paying_ppm + receiving_ppm;
            remaining -= capacity_msat;
            paying.offset = paying.after(capacity_msat);
            receiving.offset = receiving.after(capacity_msat);

            match out[first..].last_mut() {
                Some(last) if last.value_ppm == value_ppm => last.capacity_msat += capacity_msat,
                _ => out.push(ResidualArc {
                    tail: nodes[0],
                    head: nodes[1],
                    capacity_msat,
                    value_ppm,
                    label: channel.label,
                }),
            }
        }
    }
}

/// The value to one end (0 is near, 1 is far) of its balance rising or falling by `amount_msat`, in
/// millionths of a msat. The sum over both ends equals the value of the arcs of [`value_arcs`].
pub fn end_worth(
    channel: &ChannelValue,
    rules: &ValueRules,
    end_index: usize,
    rises: bool,
    amount_msat: u64,
) -> i128 {
    let capacity = channel.capacity_msat.min(super::MAX_CAPACITY_MSAT);
    let near_balance = channel.balance_msat.min(capacity);
    let balance = if end_index == 0 { near_balance } else { capacity - near_balance };
    let end = channel.ends.get(end_index).unwrap_or(&ChannelEnd::INDIFFERENT);
    let above = Deviation::above_aim(end, capacity, balance, rules);
    let mut deviation = if rises { above } else { above.falling() };

    let mut remaining = amount_msat.min(capacity);
    let mut value = 0i128;
    while remaining > 0 {
        let (width, slope) = deviation.slope();
        let part = width.min(remaining);
        value += i128::from(slope) * i128::from(part);
        deviation.offset = deviation.after(part);
        remaining -= part;
    }
    value
}

/// The distance of one end's balance from its aim, measured in the direction of a move.
#[derive(Debug, Clone, Copy)]
struct Deviation {
    /// Negative while the move still brings the balance closer to the aim.
    offset: i64,
    tier_width: i64,
    tiers: i64,
    urgency_ppm: i64,
    lend_ppm: i64,
}

impl Deviation {
    /// The deviation of an end with the balance `held`, for a rising balance.
    fn above_aim(end: &ChannelEnd, capacity: u64, held: u64, rules: &ValueRules) -> Deviation {
        let tiers = i64::from(rules.tiers.clamp(1, MAX_TIERS));
        let drained = i128::from(end.drain_msat_per_hour) * i128::from(rules.horizon_hours);
        let aim = (i128::from(end.target_msat) + drained).clamp(0, i128::from(capacity));
        // All of these are within `0..=2^61`.
        let aim = aim as i64;
        let held = held as i64;
        let capacity = capacity as i64;
        Deviation {
            offset: held - aim,
            tier_width: (capacity / (2 * tiers)).max(1),
            tiers,
            urgency_ppm: end.urgency_ppm.min(MAX_RATE_PPM) as i64,
            lend_ppm: end.lend_ppm.min(MAX_RATE_PPM) as i64,
        }
    }

    /// This deviation, mirrored for a falling balance.
    fn falling(self) -> Deviation {
        Deviation { offset: -self.offset, ..self }
    }

    /// Returns the width of the current linear piece, and its slope in ppm.
    fn slope(&self) -> (u64, i64) {
        let rate = |tier: i64| self.urgency_ppm * tier / self.tiers;
        let last_tier_start = (self.tiers - 1) * self.tier_width;
        if self.offset < 0 {
            // Moving towards the aim gains, until the inner edge of the current tier.
            let distance = -self.offset;
            let tier = ((distance - 1) / self.tier_width + 1).min(self.tiers);
            ((distance - (tier - 1) * self.tier_width) as u64, rate(tier))
        } else {
            // Moving away from the aim costs. The last tier has no outer edge.
            let tier = (self.offset / self.tier_width + 1).min(self.tiers);
            let width = if self.offset < last_tier_start {
                (tier * self.tier_width - self.offset) as u64
            } else {
                u64::MAX
            };
            (width, -rate(tier) - self.lend_ppm)
        }
    }

    /// The offset after a further `amount`, which is at most 2^61.
    fn after(&self, amount: u64) -> i64 {
        self.offset + amount as i64
    }
}

/// A channel that only one end values, by its weighted distance from a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChannelShape {
    /// The end whose balance is given.
    pub near: u32,
    /// The other end.
    pub far: u32,
    /// The channel's capacity, in msat.
    pub capacity_msat: u64,
    /// The near end's balance.
    pub balance_msat: u64,
    /// The near end's target balance.
    pub target_msat: u64,
    /// The value in msat of moving one million msat towards the target. It must not be negative.
    pub weight_ppm: i64,
    /// The caller's id for the channel.
    pub label: u64,
}

/// Whether a channel may also be moved away from its target, to help others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Helpers {
    /// The channel may only move towards its target.
    Excluded,
    /// Also past the target and away from it, at the channel's own weight as cost.
    Included,
}

/// The arcs of one channel as [`value_arcs`] gives them for a near end with this target and weight
/// and a far end that does not care. Together they minimise the weighted distance of all balances
/// from their targets.
pub fn channel_arcs(channel: &ChannelShape, helpers: Helpers, out: &mut Vec<ResidualArc>) {
    let ChannelShape { near, far, capacity_msat, balance_msat, target_msat, .. } = *channel;
    let urgency_ppm = u64::try_from(channel.weight_ppm).unwrap_or(0);
    let near_end = ChannelEnd { target_msat, urgency_ppm, ..ChannelEnd::INDIFFERENT };
    let ends = [near_end, ChannelEnd::INDIFFERENT];
    let label = channel.label;
    let first = out.len();
    let value = ChannelValue { near, far, capacity_msat, balance_msat, ends, label };
    value_arcs(&value, &ValueRules::default(), out);
    if helpers == Helpers::Excluded {
        // Keep only this channel's gaining arcs, and all arcs that were in `out` before.
        let mut position = 0;
        out.retain(|arc| {
            position += 1;
            position <= first || arc.value_ppm > 0
        });
    }
}

#[cfg(test)]
mod tests;
