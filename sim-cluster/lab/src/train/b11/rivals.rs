//! Models of the tools that a member could run instead of DEBAL. They are written from the tools'
//! sources; none of the tools runs here. An *arc* is one direction of a channel.

use super::WEEK_S;
use super::cheapest::{self, MIN_SAT, Order};
use super::traffic::Hops;
use super::world::is_due;
use crate::train::group::DAY_S;
use crate::train::group::history::History;
use crate::train::group::world::{World, channel};
use std::collections::BTreeSet;

const PAYMENTS_PER_ROUND: usize = 40;

/// LNDg's `AF-Multiplier`, `AF-FailedHTLCs` and `AF-MaxRate`.
const LNDG_MULTIPLIER: f64 = 5.0;
const LNDG_FAILED_HTLCS: usize = 25;
const LNDG_MAX_PPM: f64 = 2_500.0;

/// The proportional strategy's rates for a full and for an empty channel.
const FULL_PPM: f64 = 100.0;
const EMPTY_PPM: f64 = 2_000.0;
/// The smallest change of a rate that the proportional strategy applies.
const MIN_CHANGE_PPM: u64 = 10;
/// The interval at which the proportional rival rebalances.
const PROPORTIONAL_ROUND_S: u64 = 12 * 3_600;

/// The settings of LNDg's rebalancer. Balances are in percent of the capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LndgTargets {
    /// The local balance up to which a marked channel is refilled: 100 less `AR-Inbound%`.
    pub fill_percent: u64,
    /// The local balance that a source keeps: `AR-Outbound%`.
    pub floor_percent: u64,
    /// `AR-MaxCost%`, a share of the target's own rate.
    pub cost_percent: u64,
    /// `AR-MaxFeeRate`.
    pub max_ppm: u64,
}

impl LndgTargets {
    /// LNDg's defaults.
    pub const DEFAULT: Self =
        Self { fill_percent: 10, floor_percent: 75, cost_percent: 65, max_ppm: 500 };
}

/// One member's tool.
#[derive(Clone)]
pub(super) enum Rival {
    /// LNDg's rebalancer and autopilot.
    Lndg {
        /// The arcs that are marked for refilling. The node's other arcs can be sources.
        marked: BTreeSet<usize>,
        targets: LndgTargets,
        /// Whether its automatic fees are on, with their defaults.
        sets_fees: bool,
    },
    /// charge-lnd's proportional strategy, and regolancer with an `econ-ratio` of 0.5.
    Proportional,
}

/// The forwards through one channel since some time.
#[derive(Default)]
struct Flow {
    out_sat: f64,
    in_sat: f64,
    out_fees_msat: i64,
    /// The fees of the forwards that entered here.
    in_fees_msat: i64,
    failed: usize,
}

impl Flow {
    fn new(history: &History, arc: usize, since_s: u64) -> Self {
        let id = channel(arc).0;
        let mut flow = Self::default();
        for forward in history.forwards_since(since_s) {
            if forward.chan_id_out == id {
                flow.out_sat += forward.amt_out_sat as f64;
                flow.out_fees_msat += forward.fee_msat.unwrap_or(0);
            } else if forward.chan_id_in == id {
                flow.in_sat += forward.amt_in_sat as f64;
                flow.in_fees_msat += forward.fee_msat.unwrap_or(0);
            }
        }

        let failed = history.failed_since(since_s).iter();
        flow.failed = failed.filter(|failed| failed.chan_id_out == id).count();
        flow
    }
}

/// The next rate under LNDg's automatic fees, which is a multiple of 5 ppm. It rises for an empty
/// channel whose HTLCs keep failing and for a fast-draining one, and falls for an idle channel and
/// for a full one that mainly earns by its inflow.
fn lndg_ppm(world: &World<'_>, arc: usize, day: &Flow, week: &Flow) -> u64 {
    let channel = &world.network.arcs[arc];
    let net_outflow = (week.out_sat - week.in_sat) / channel.capacity_sat as f64;
    let is_idle = week.out_sat + week.in_sat == 0.0;
    let earns_as_inbound = net_outflow < 0.0 && week.in_fees_msat > 10 * week.out_fees_msat;

    let steps = match world.local_share(arc) {
        ..=0.15 if day.failed > LNDG_FAILED_HTLCS && day.in_sat == 0.0 => 5.0,
        ..=0.15 => 0.0,
        ..0.95 if is_idle => -3.0,
        ..0.95 if net_outflow > 1.0 => 2.0 * (1.0 + net_outflow),
        ..0.95 => 0.0,
        _ if is_idle || earns_as_inbound => -5.0,
        _ => 0.0,
    };

    let ppm = channel.policy.ppm as f64 + steps * LNDG_MULTIPLIER;
    ((ppm / 5.0).round() * 5.0).clamp(0.0, LNDG_MAX_PPM) as u64
}

impl Rival {
    /// LNDg with its defaults and automatic fees, and no channel marked yet.
    pub(super) const LNDG: Self =
        Self::Lndg { marked: BTreeSet::new(), targets: LndgTargets::DEFAULT, sets_fees: true };

    /// Sets the node's fees if the tool is due. LNDg also updates its marked channels.
    pub(super) fn set_fees(
        &mut self,
        world: &mut World<'_>,
        node: usize,
        history: &History,
        now_s: u64,
    ) {
        for arc in world.network.leaving[node].clone() {
            let share = world.local_share(arc);
            match self {
                Self::Lndg { marked, sets_fees, .. } if is_due(now_s, DAY_S) => {
                    let week = Flow::new(history, arc, now_s - WEEK_S);
                    if *sets_fees {
                        let day = Flow::new(history, arc, now_s - DAY_S);
                        world.set_fee(arc, lndg_ppm(world, arc, &day, &week));
                    }

                    // The autopilot marks the depleted channels that send more than they receive.
                    if share < 0.25 && week.out_sat > 1.1 * week.in_sat {
                        marked.insert(arc);
                    } else if share > 0.75 && week.out_sat < 1.1 * week.in_sat {
                        marked.remove(&arc);
                    }
                }
                Self::Lndg { .. } => {}
                Self::Proportional => {
                    let ppm = (FULL_PPM + (1.0 - share) * (EMPTY_PPM - FULL_PPM)) as u64;
                    if ppm.abs_diff(world.network.arcs[arc].policy.ppm) >= MIN_CHANGE_PPM {
                        world.set_fee(arc, ppm);
                    }
                }
            }
        }
    }

    /// The amount that the tool wants to receive on an arc and its price limit, and the amount that
    /// it may take from the arc.
    fn order(&self, world: &World<'_>, arc: usize) -> Order {
        let capacity_sat = world.network.arcs[arc].capacity_sat;
        let ppm = world.network.arcs[arc].policy.ppm;
        let local_sat = world.local_sat(arc);
        match self {
            Self::Lndg { marked, targets, .. } if !marked.contains(&arc) => Order {
                spare_sat: local_sat.saturating_sub(capacity_sat * targets.floor_percent / 100),
                ..Order::default()
            },
            Self::Lndg { targets, .. } if local_sat > capacity_sat * targets.fill_percent / 100 => {
                Order::default()
            }
            Self::Lndg { targets, .. } => Order {
                // A marked channel below its target is refilled in steps of 3 % of its capacity.
                receive_sat: MIN_SAT.max(capacity_sat * 3 / 100),
                max_ppm: targets.max_ppm.min(ppm * targets.cost_percent / 100),
                spare_sat: 0,
            },
            Self::Proportional => Order {
                receive_sat: (capacity_sat / 2).saturating_sub(local_sat),
                max_ppm: ppm / 2,
                spare_sat: local_sat.saturating_sub(capacity_sat / 2),
            },
        }
    }

    /// Rebalances if the tool is due, and returns its circular payments. Neither tool has a budget.
    pub(super) fn rebalance(&self, world: &mut World<'_>, node: usize, now_s: u64) -> Vec<Hops> {
        if matches!(self, Self::Proportional) && !is_due(now_s, PROPORTIONAL_ROUND_S) {
            return Vec::new();
        }
        let pay = || cheapest::pay(world, node, |world, arc| self.order(world, arc));
        std::iter::from_fn(pay).take(PAYMENTS_PER_ROUND).collect()
    }
}
