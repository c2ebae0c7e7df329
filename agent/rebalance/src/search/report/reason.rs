//! The reason that a channel did not get its requested amount, and the smallest change that would
//! help.
//!
//! Causes are tested in the order in which they would have to be removed, so that the advice works.

use super::{PeerFailures, Reason, Row, Shortfall, outcome_text};
use crate::engine::Outcome;
use crate::engine::limits::Breach;
use crate::engine::node::FailureReason;
use crate::engine::pay::FINAL_CLTV_DELTA;
use crate::search::fee_limits::FeeLimits;
use crate::search::names::Names;
use crate::search::request::Goal;
use crate::search::routes::{Query, Route, cheapest};
use crate::search::selection::EndChannel;
use crate::search::session::{PaymentAttempt, RunState};
use crate::search::stuck::StuckRoutes;
use crate::search::targets::{Absent, ChannelAssignment, IndexedSnapshot, Role};
use debal_liquidity::thousands;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// The fee limit of the diagnostic search that finds routes too expensive for the operator's limit.
const DIAGNOSIS_MAX_PPM: u64 = 20_000;

/// The reason that a run ended with routes left to try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// A signal or the caller stopped the run.
    Interrupted,
    /// A dry run lists only this many payments.
    Listed(usize),
    /// The run reached this limit on payment attempts.
    Attempts(usize),
}

/// An event of the run that has stopped a source or target channel.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cause {
    /// Concurrent payments have moved the channel's balance to its floor or ceiling.
    Superseded(Breach),
    /// HTLCs over the channel were refused, although it has the balance.
    Refused { htlcs: u32 },
    /// Payments over the channel failed with errors that could not be read.
    Unreadable,
}

/// The limits and final state of a run, from which its shortfalls are explained.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunOutcome {
    pub(crate) requested_sat: u64,
    pub(crate) is_budget_exhausted: bool,
    pub(crate) stop_reason: Option<StopReason>,
    /// The target channels that were abandoned because no route to them was worth an attempt.
    pub(crate) given_up: BTreeSet<u32>,
    /// The channel directions that the operator excluded from routes.
    pub(crate) avoided: BTreeSet<u32>,
    pub(crate) fees: FeeLimits,
    /// The default minimum payment may be lowered as far as this amount, when one of our channels
    /// has a smaller maximum HTLC. `None` if the operator set the minimum, which is never lowered.
    pub(crate) lowest_sat: Option<u64>,
    pub(crate) stuck: StuckRoutes,
    /// The event that stopped each source or target channel, by the index of its direction in the
    /// graph.
    pub(crate) causes: BTreeMap<u32, Cause>,
    pub(crate) peer_failures: BTreeMap<u64, PeerFailures>,
    pub(crate) was_superseded: bool,
    /// The node did not confirm the cancellation of a payment.
    pub(crate) may_be_held: bool,
    /// Whether reasons may name the options of `debal rebalance`.
    pub(crate) is_command_line: bool,
    /// See [`crate::Options::explains_only_failure`].
    pub(crate) explains_only_failure: bool,
}

impl RunOutcome {
    /// Returns `text`, followed by `advice` only if the run belongs to `debal rebalance`, because
    /// `advice` names that command's options.
    fn with_options(&self, text: &str, advice: &str) -> String {
        if self.is_command_line { format!("{text}{advice}") } else { text.to_owned() }
    }
}

fn reason_with(code: &'static str, text: impl Into<String>) -> Reason {
    Reason { code, text: text.into(), needs_ppm: None }
}

/// The reason that a channel could take no part in the run, if there is one.
pub(super) fn unusable(
    snapshot: &IndexedSnapshot,
    assignment: &ChannelAssignment,
) -> Option<Reason> {
    match (assignment.absent, snapshot.held_htlcs(&assignment.channel)) {
        (Some(Absent::Stuck(_)), Some(held)) => Some(reason_with("hangs", held.to_string())),
        (Some(absent), _) => Some(absence_reason(absent)),
        (None, _) => assignment.channel.is_funder_below_reserve().then(|| {
            let reason = debal_liquidity::Reason::FunderBelowReserve;
            reason_with(reason.code(), reason.to_string())
        }),
    }
}

fn absence_reason(absent: Absent) -> Reason {
    match absent {
        Absent::Offline => reason_with("away", "the peer is offline"),
        Absent::Stuck(minutes) => reason_with(
            "hangs",
            format!("an HTLC has been stuck in this channel for {minutes} min"),
        ),
        Absent::Unlisted => {
            reason_with("unlisted", "the node's graph lacks the channel, which is new or closing")
        }
    }
}

/// Adds a reason to each source channel that sent less than requested. Applies only if the run was
/// to drain the sources, or if no target channel explains the shortfall.
pub(super) fn explain_sources(rows: &mut [(Role, Row)], goal: Goal, ending: &RunOutcome) {
    let mut targets = rows.iter().filter(|(role, _)| *role == Role::To);
    let of_target = targets.find_map(|(_, row)| row.reason.clone());
    if of_target.is_some() && !matches!(goal, Goal::Drain(_)) {
        return;
    }
    let text = ending.with_options(
        "no target channel needs more local balance",
        "; select one with --to and --amount",
    );
    let reason = of_target.unwrap_or_else(|| reason_with("no_target", text));
    for (role, row) in rows {
        if *role == Role::From && row.moved_sat < row.wished_sat {
            row.reason.get_or_insert_with(|| reason.clone());
        }
    }
}

/// Determines why each target channel received less than requested.
pub(super) struct Reasons<'a> {
    names: &'a Names,
    state: &'a RunState,
    attempts: &'a [PaymentAttempt],
    ending: &'a RunOutcome,
    /// The cheapest routes to all targets, whatever the fee limit.
    routes: OnceCell<Vec<Route>>,
}

impl<'a> Reasons<'a> {
    pub(super) fn new(
        names: &'a Names,
        state: &'a RunState,
        attempts: &'a [PaymentAttempt],
        ending: &'a RunOutcome,
    ) -> Self {
        Self { names, state, attempts, ending, routes: OnceCell::new() }
    }

    /// The first cause that explains a target channel's shortfall.
    pub(super) fn of(&self, assignment: &ChannelAssignment) -> Shortfall {
        let Some(arc) = assignment.arc else { return absence_reason(Absent::Unlisted).into() };
        if self.ending.stop_reason == Some(StopReason::Interrupted) {
            return reason_with("interrupted", "the run was stopped").into();
        }
        let goal = &self.state.goal;
        let room_sat = self.room_sat(arc);
        let left_sat = self.left_sat(arc);
        let min_sat = goal.min_sat.min(left_sat).max(1);

        self.stuck(arc)
            .or_else(|| self.cause(arc))
            .or_else(|| self.barred(arc))
            .or_else(|| self.no_source(goal.min_sat.min(room_sat).min(goal.max_sat).max(1)))
            .or_else(|| {
                (room_sat == 0).then(|| reason_with("full", "the peer has no more balance to send"))
            })
            .or_else(|| self.last_hop(arc, left_sat))
            .or_else(|| {
                self.htlc_limit(goal.from.iter().map(|end| end.arc), min_sat, "each source")
            })
            .map_or_else(|| self.shortfall_from_routes(arc, left_sat), Shortfall::from)
    }

    /// The amount that a target channel could still receive.
    fn room_sat(&self, target: u32) -> u64 {
        self.state.goal.to.iter().find(|end| end.arc == target).map_or(0, |end| end.max_sat)
    }

    /// The amount that the run was still to move into a target channel.
    fn left_sat(&self, target: u32) -> u64 {
        self.room_sat(target).min(self.state.goal.max_sat)
    }

    /// The reason, if a stuck payment of this run blocks the target or all usable sources.
    fn stuck(&self, target: u32) -> Option<Reason> {
        let mut stuck = self.attempts.iter().filter(|attempt| attempt.outcome == Outcome::Stuck);
        let sources = &self.state.goal.from;
        let usable = |end: &EndChannel| {
            end.max_sat >= self.state.goal.min_sat && !self.state.barred.contains(&end.arc)
        };
        let text = if self.ending.may_be_held {
            "the node stopped responding during a payment"
        } else if stuck.clone().any(|attempt| attempt.arcs.last() == Some(&target)) {
            "a payment to this channel is stuck; try again when it has failed back"
        } else if stuck.next().is_some() && !sources.iter().any(usable) {
            "a stuck payment blocks the source channel; try again when it has failed back"
        } else {
            return None;
        };
        Some(reason_with("hangs", text))
    }

    /// The reason, if an event of the run has stopped one of our channels.
    fn cause(&self, arc: u32) -> Option<Reason> {
        let graph = &self.state.graph;
        Some(match *self.ending.causes.get(&arc)? {
            Cause::Superseded(breach) => reason_with("superseded", breach.to_string()),
            Cause::Refused { htlcs } => {
                let sender = self.names.of(&graph.key(graph.arc(arc)?.from));
                let unit = if htlcs == 1 { "HTLC" } else { "HTLCs" };
                reason_with(
                    "refused",
                    format!(
                        "{sender} refused {htlcs} {unit}, although the channel has the balance"
                    ),
                )
            }
            Cause::Unreadable => {
                reason_with("unreadable", "an unknown node on the route sends unreadable failures")
            }
        })
    }

    /// The reason that one of our channels is excluded from the run, if it is.
    fn barred(&self, arc: u32) -> Option<Reason> {
        if self.ending.avoided.contains(&arc) {
            let text =
                self.ending.with_options("the channel or its peer is excluded", " by --avoid");
            return Some(reason_with("no_way", text));
        }
        let last = self.attempts.iter().rfind(|attempt| attempt.arcs.contains(&arc));
        let last = last.filter(|_| self.state.barred.contains(&arc))?;
        if let Some(reason) = self.outdated_policy(last) {
            return Some(reason);
        }
        let text = format!("last attempt: {}", outcome_text(&self.state.graph, self.names, last));
        Some(reason_with("no_way", text))
    }

    /// The explanation for a payment that failed on an outdated channel policy, if the run then
    /// excluded that channel.
    fn outdated_policy(&self, attempt: &PaymentAttempt) -> Option<Reason> {
        let Outcome::Failed { at, why: FailureReason::Policy(_) } = attempt.outcome else {
            return None;
        };
        self.state.barred.contains(attempt.arcs.get(at)?).then(|| {
            let failure = outcome_text(&self.state.graph, self.names, attempt);
            reason_with(
                "outdated_policy",
                format!("{failure}; try again when gossip has updated it"),
            )
        })
    }

    /// The reason, if no usable source channel can send `sat`.
    fn no_source(&self, sat: u64) -> Option<Reason> {
        let large_enough = || self.state.goal.from.iter().filter(|end| end.max_sat >= sat);
        if large_enough().any(|end| !self.state.barred.contains(&end.arc)) {
            return None;
        }
        if let Some(reason) = self.state.goal.from.iter().find_map(|end| self.cause(end.arc)) {
            return Some(reason);
        }

        let Some(first) = large_enough().next() else {
            let text = self.ending.with_options(
                "no source channel has balance to spare above its target or floor",
                "; select one with --from and --amount",
            );
            return Some(reason_with("no_source", text));
        };
        let why = self.barred(first.arc)?.text;
        Some(reason_with("no_source", format!("no source channel is usable; {why}")))
    }

    /// The reason, if any, that the peer's policy blocks payments into the target channel `arc`.
    fn last_hop(&self, arc: u32, left_sat: u64) -> Option<Reason> {
        let last = self.state.graph.arc(arc)?;
        let peer = self.names.of(&self.state.graph.key(last.from));
        if last.policy.disabled {
            let text = format!("{peer} has disabled this channel, or sent no policy for it");
            return Some(reason_with("disabled", text));
        }
        let smallest = last.policy.min_msat.div_ceil(1_000);
        if smallest > left_sat {
            let text =
                format!("{peer} has a minimum HTLC of {} sat on this channel", thousands(smallest));
            return Some(reason_with("htlc_limit", text));
        }
        self.htlc_limit(std::iter::once(arc), self.state.goal.min_sat.min(left_sat), &peer)
    }

    /// The explanation if every direction in `arcs` has a maximum HTLC below the minimum payment.
    fn htlc_limit(
        &self,
        arcs: impl Iterator<Item = u32>,
        min_sat: u64,
        subject: &str,
    ) -> Option<Reason> {
        let arc = arcs.max_by_key(|arc| self.state.graph.largest_sat(*arc))?;
        let largest = self.state.graph.largest_sat(arc);
        if largest >= self.ending.lowest_sat.unwrap_or(min_sat).min(min_sat) {
            return None;
        }
        let limit = thousands(self.state.graph.arc(arc)?.policy.max_msat / 1_000);
        let advice = if self.ending.is_command_line {
            format!("use --min-payment {largest}")
        } else {
            format!("rebalancing.min_payment_sat would have to be at most {largest}")
        };
        let text = match largest {
            0 => format!("{subject} has no free HTLC slot"),
            _ => format!("{subject} allows HTLCs of at most {limit} sat; {advice}"),
        };
        Some(reason_with("htlc_limit", text))
    }

    /// The cheapest routes to all targets, even far above the fee limit. Searched on first use.
    fn routes(&self) -> &[Route] {
        self.routes.get_or_init(|| {
            let RunState { graph, beliefs, goal, barred, now_s, .. } = self.state;
            let largest = goal.to.iter().map(|end| end.max_sat).max().unwrap_or(0);
            let sat = goal.min_sat.min(goal.max_sat).min(largest).max(1);
            let arcs = |ends: &[EndChannel], min_sat: u64| -> Vec<u32> {
                ends.iter().filter(|end| end.max_sat >= min_sat).map(|end| end.arc).collect()
            };
            let from = arcs(&goal.from, sat);
            let to = arcs(&goal.to, 1);
            let max_ppm = DIAGNOSIS_MAX_PPM.max(goal.max_ppm);
            let query = Query { from: &from, to: &to, max_ppm, sat, barred, now_s: *now_s };
            cheapest(graph, beliefs, &query, &|route| self.decides_reason(route))
        })
    }

    /// Whether the search for routes to this route's target channel can stop. It can if the route
    /// is usable and within the fee limit, and `run_limit` explains why it was not used: no further
    /// route would change that reason.
    fn decides_reason(&self, route: &Route) -> bool {
        let Some(&target) = route.arcs.last() else { return false };
        let left_sat = self.left_sat(target);
        let limit = self.ending.fees.of_route(&route.arcs, self.state.goal.max_ppm);

        self.run_limit(target, left_sat).is_some()
            && !self.ending.fees.is_too_long(&route.arcs)
            && !self.is_stuck(route)
            && self
                .needed_ppm(route, left_sat)
                .zip(limit)
                .is_some_and(|(needed, limit)| needed <= limit)
    }

    fn is_stuck(&self, route: &Route) -> bool {
        route.arcs.iter().any(|arc_index| self.ending.stuck.avoids(*arc_index))
    }

    /// The fee limit needed to move `left_sat` sat over a route. Base fees weigh most on small
    /// amounts, so the rate is that of the smallest payment expected.
    fn needed_ppm(&self, route: &Route, left_sat: u64) -> Option<u64> {
        let RunState { graph, beliefs, goal, now_s, .. } = self.state;
        let [source, remote_hops @ .., _] = route.arcs.as_slice() else { return None };
        let total_sat = left_sat.min(goal.from.iter().find(|end| end.arc == *source)?.max_sat);

        // If the route cannot carry the total at once, the smallest payment is the remainder.
        let median_liquidities = remote_hops.iter().filter_map(|arc_index| {
            Some(beliefs.quantile(graph.direction(*arc_index, graph.arc(*arc_index)?), 0.5, *now_s)
                as u64)
        });
        let largest = route.arcs.iter().map(|arc_index| graph.largest_sat(*arc_index)).min()?;
        let sat = match median_liquidities.fold(largest, u64::min) {
            route_sat if total_sat <= route_sat => total_sat,
            route_sat => {
                total_sat.checked_rem(route_sat)?.max(goal.min_sat).min(largest).min(total_sat)
            }
        };

        // That payment must also reach the minimum HTLC of every hop.
        let minimums = route.arcs.iter().skip(1).filter_map(|arc_index| graph.arc(*arc_index));
        let sat =
            minimums.map(|arc| arc.policy.min_msat.div_ceil(1_000)).fold(sat.max(1), u64::max);
        let msat = sat.checked_mul(1_000).filter(|_| sat <= total_sat)?;

        let covers_parallel = false;
        let hops = graph.price(&route.arcs, msat, FINAL_CLTV_DELTA, covers_parallel)?;
        let fee_msat = hops.first()?.amount_msat.checked_sub(msat)?;
        u64::try_from((u128::from(fee_msat) * 1_000).div_ceil(u128::from(sat))).ok()
    }

    /// Explains a shortfall whose cause is not one of our own channels, from the routes to it.
    fn shortfall_from_routes(&self, arc: u32, left_sat: u64) -> Shortfall {
        let max_ppm = self.state.goal.max_ppm;
        let routes = self.routes().iter().filter(|route| route.arcs.last() == Some(&arc));
        let routes = routes.filter(|route| !self.ending.fees.is_too_long(&route.arcs));
        let (stuck, routes): (Vec<&Route>, Vec<&Route>) =
            routes.partition(|route| self.is_stuck(route));

        let fees = routes.into_iter().filter_map(|route| {
            Some((
                self.needed_ppm(route, left_sat)?,
                self.ending.fees.of_route(&route.arcs, max_ppm),
            ))
        });
        let (within_limit, above_limit): (Vec<_>, Vec<_>) =
            fees.partition(|(needed, limit)| limit.is_some_and(|limit| *needed <= limit));
        let cheapest_above =
            above_limit.into_iter().min().map(|(needed, limit)| (needed, limit.unwrap_or(0)));

        if !within_limit.is_empty() {
            let next_ppm = cheapest_above.map(|(needed, _)| needed);
            return self
                .run_limit(arc, left_sat)
                .unwrap_or_else(|| little_liquidity(next_ppm))
                .into();
        }

        let mut stuck_ppms = stuck.iter().filter_map(|route| self.needed_ppm(route, left_sat));
        if stuck_ppms.any(|ppm| ppm <= max_ppm) {
            let text =
                "an earlier payment is stuck on the route; try again when it has failed back";
            return reason_with("hangs", text).into();
        }

        let Some((needed, limit)) = cheapest_above else {
            let text = "no route from the source channels can carry a payment; try other sources";
            let mut attempts =
                self.attempts.iter().filter(|attempt| attempt.arcs.last() == Some(&arc));
            let outdated = attempts.find_map(|attempt| self.outdated_policy(attempt));
            return outdated.unwrap_or_else(|| reason_with("no_way", text)).into();
        };

        let text = if limit < max_ppm {
            format!("needs {needed} ppm; its own fee limit or the fee ratio allows {limit}")
        } else {
            format!("needs {needed} ppm, you allow {max_ppm}")
        };
        let reason = Reason { code: "fee", text, needs_ppm: Some(needed) };
        Shortfall { reason, required_ppm: Some(needed) }
    }

    /// The limit of the run, if any, that kept a target channel from using affordable routes.
    fn run_limit(&self, arc: u32, left_sat: u64) -> Option<Reason> {
        if self.ending.is_budget_exhausted {
            let budget =
                self.ending.with_options("the fee budget", " (--max-fee or --max-fee-day)");
            return Some(reason_with("budget", format!("{budget} is used up")));
        }

        match self.ending.stop_reason.filter(|_| !self.ending.given_up.contains(&arc)) {
            Some(StopReason::Listed(count)) => {
                let text = format!(
                    "a dry run lists only the first {count} payments; a real run continues"
                );
                Some(reason_with("not_listed", text))
            }
            Some(StopReason::Attempts(count)) => {
                let text = format!("reached the limit of {count} HTLCs per run; run it again");
                Some(reason_with("attempts", text))
            }
            _ => (left_sat < self.state.goal.min_sat).then(|| {
                reason_with("small", format!("only {} sat are left to move", thousands(left_sat)))
            }),
        }
    }
}

/// The reason if the routes within the fee limit lack liquidity. `next_ppm` is the fee rate of the
/// cheapest route above the limit.
fn little_liquidity(next_ppm: Option<u64>) -> Reason {
    let advice = next_ppm
        .map_or("try again later".to_owned(), |ppm| format!("the next route needs {ppm} ppm"));
    let text = format!("routes within the fee limit have little liquidity left; {advice}");
    Reason { code: "used_up", text, needs_ppm: next_ppm }
}
