//! The `htlc_maximum_msat` that simulated members announce, and its delay on the way to senders.
//!
//! An *arc* is one direction of a channel. The simulation routes cycles and rebates without these
//! limits, so a simulated cycle can exceed a limit that is rounded down. A real cycle would have to
//! be smaller.

use super::world::World;
use debal_fees::announced::{
    FALL_INTERVAL_S, Limit, Liquidity, Reason, Rounding, Updates, next_limit,
};

/// The default of `policy.theta`.
const THETA_PPM: u32 = 200_000;
/// Eclair 0.14's `channel-update.htlc-max`. The first step that covers the balance sets the limit.
const ECLAIR_STEPS: [EclairStep; 7] = [
    EclairStep { balance_sat: 1_000, limit_sat: 0 },
    EclairStep { balance_sat: 10_000, limit_sat: 1_000 },
    EclairStep { balance_sat: 100_000, limit_sat: 10_000 },
    EclairStep { balance_sat: 200_000, limit_sat: 100_000 },
    EclairStep { balance_sat: 400_000, limit_sat: 200_000 },
    EclairStep { balance_sat: 800_000, limit_sat: 400_000 },
    EclairStep { balance_sat: 1_600_000, limit_sat: 800_000 },
];
const ECLAIR_INTERVAL_S: u64 = 3_600;

struct EclairStep {
    balance_sat: u64,
    limit_sat: u64,
}

/// How members choose their limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LimitRule {
    /// The members keep their operators' own limits.
    #[default]
    Fixed,
    /// The agent's own way of lowering limits, on a node that rejects HTLCs above its limit, as lnd
    /// and Core Lightning do. A node that only routes rounds its limit down, and one that also
    /// sends payments rounds it up.
    Debal(Rounding),
    /// Our model of Eclair's default, which announces a limit but still forwards larger HTLCs.
    Eclair,
}

/// One `channel_update`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LimitUpdate {
    pub(crate) at_s: u64,
    pub(crate) arc: usize,
    pub(crate) max_msat: u64,
}

#[derive(Clone, Default)]
struct Direction {
    /// `None` while the operator's own limit applies.
    lowered_msat: Option<u64>,
    updates: Updates,
    updated_s: u64,
    has_failed_forward: bool,
    /// Whether the limit should change, but the day's updates are used up.
    lacks_updates: bool,
}

#[derive(Clone, Default)]
pub(crate) struct AnnouncedLimits {
    rule: LimitRule,
    /// `policy.theta`.
    pub(crate) theta_ppm: u32,
    /// Indexed by arc; empty under [`LimitRule::Fixed`].
    directions: Vec<Direction>,
    /// Oldest first.
    pub(crate) updates: Vec<LimitUpdate>,
}

impl AnnouncedLimits {
    pub(crate) fn new(rule: LimitRule, world: &World<'_>) -> Self {
        let arcs = if rule == LimitRule::Fixed { 0 } else { world.network.arcs.len() };
        Self {
            rule,
            theta_ppm: THETA_PPM,
            directions: vec![Direction::default(); arcs],
            updates: Vec::new(),
        }
    }

    /// The limit in force, if it is lowered.
    pub(crate) fn lowered_msat(&self, arc: usize) -> Option<u64> {
        self.directions.get(arc)?.lowered_msat
    }

    /// The largest HTLC that the node lets through its lowered limit. `u64::MAX` if the limit is
    /// not lowered or not enforced.
    pub(crate) fn enforced_msat(&self, arc: usize) -> u64 {
        let is_enforced = matches!(self.rule, LimitRule::Debal(_));
        self.lowered_msat(arc).filter(|_| is_enforced).unwrap_or(u64::MAX)
    }

    /// Whether an arc's limit should change, but its updates for the day are used up.
    pub(crate) fn lacks_updates(&self, arc: usize) -> bool {
        self.directions.get(arc).is_some_and(|direction| direction.lacks_updates)
    }

    pub(crate) fn note_failure(&mut self, arc: usize) {
        if let Some(direction) = self.directions.get_mut(arc) {
            direction.has_failed_forward = true;
        }
    }

    /// Updates the members' limits that are due, and returns those updates.
    pub(crate) fn follow_balances(&mut self, world: &World<'_>, now_s: u64) -> &[LimitUpdate] {
        let earlier = self.updates.len();
        let members = world.members.iter().filter(|_| self.rule != LimitRule::Fixed);

        for arc in members.flat_map(|node| &world.network.leaving[*node]).copied() {
            let direction = &mut self.directions[arc];
            let ceiling_msat = world.network.arcs[arc].policy.max_msat;
            let old_msat = direction.lowered_msat.unwrap_or(ceiling_msat);
            let max_msat = match self.rule {
                LimitRule::Debal(rounding) => {
                    let limit = direction.debal_limit(world, arc, rounding, self.theta_ppm, now_s);
                    direction.lacks_updates = matches!(limit.reason, Reason::UpdatesSpent);
                    limit.msat
                }
                _ if now_s < direction.updated_s + ECLAIR_INTERVAL_S => old_msat,
                _ => eclair_limit_msat(world, arc),
            };

            direction.has_failed_forward = false;
            if max_msat != old_msat {
                direction.lowered_msat = Some(max_msat).filter(|msat| *msat < ceiling_msat);
                direction.updates.add(old_msat, max_msat, now_s.cast_signed());
                direction.updated_s = now_s;
                self.updates.push(LimitUpdate { at_s: now_s, arc, max_msat });
            }
        }
        &self.updates[earlier..]
    }
}

impl Direction {
    fn debal_limit(
        &self,
        world: &World<'_>,
        number: usize,
        rounding: Rounding,
        theta_ppm: u32,
        now_s: u64,
    ) -> Limit {
        let arc = &world.network.arcs[number];
        let is_only_route = world.network.leaving[arc.to].len() == 1;

        let liquidity = Liquidity {
            local_msat: world.local_msat[number],
            theta_msat: arc.capacity_sat.saturating_mul(theta_ppm.into()) / 1_000,
            spendable_msat: world.spendable_msat(number),
            min_htlc_msat: arc.policy.min_msat,
            ceiling_msat: arc.policy.max_msat,
            announced_msat: self.lowered_msat.unwrap_or(arc.policy.max_msat),
            rounding: if is_only_route { Rounding::Up } else { rounding },
            has_failed_forward: self.has_failed_forward,
            fall_interval_s: FALL_INTERVAL_S,
        };
        next_limit(&liquidity, &self.updates, now_s.cast_signed())
    }
}

fn eclair_limit_msat(world: &World<'_>, arc: usize) -> u64 {
    let policy = &world.network.arcs[arc].policy;
    let step =
        ECLAIR_STEPS.iter().find(|step| world.spendable_msat(arc) <= step.balance_sat * 1_000);
    let limit_msat = step.map_or(u64::MAX, |step| step.limit_sat * 1_000);
    limit_msat.max(policy.min_msat).min(policy.max_msat)
}

/// Delivers the updates to senders after a fixed delay.
#[derive(Clone)]
pub(crate) struct LateGossip {
    delay_s: u64,
    delivered: usize,
}

impl LateGossip {
    pub(crate) const fn new(delay_s: u64) -> Self {
        Self { delay_s, delivered: 0 }
    }

    /// The updates that have arrived since the last call.
    pub(crate) fn receive<'a>(
        &mut self,
        limits: &'a AnnouncedLimits,
        now_s: u64,
    ) -> &'a [LimitUpdate] {
        let waiting = &limits.updates[self.delivered..];
        let arrived = waiting.partition_point(|update| update.at_s + self.delay_s <= now_s);
        self.delivered += arrived;
        &waiting[..arrived]
    }
}
