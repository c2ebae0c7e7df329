//! Feeds group gossip into the liquidity estimator, and extracts our own observations from it.

use crate::engine::failures::Finding;
use crate::engine::node::FailureReason;
use crate::group::CyclePlanner;
use crate::group::failures::Source;
use crate::search::estimator::{ChannelDirection, FADE_S, Reporter};
use crate::search::graph::Policy;
use debal_protocol::cycles::limits::{BUCKETS, OBSERVATIONS};
use debal_protocol::cycles::private::is_private_name;
use debal_protocol::cycles::{
    Cycle, FeePolicy, HopFailure, Observation, Outcome, Refusal, Summary,
};
use debal_types::{ChannelId, NodeKey};
use std::sync::Arc;

/// The limit on a hop's amount that keeps all cycles off it.
const AVOID_SAT: u64 = 0;

#[derive(Clone, Copy)]
enum Rounding {
    Down,
    Up,
}

/// Rounds to two significant digits, so that an observation does not identify a payment.
fn rounded(sat: u64, rounding: Rounding) -> u64 {
    let unit = 10_u64.pow(sat.checked_ilog10().unwrap_or(0).saturating_sub(1));
    match rounding {
        Rounding::Down => sat / unit * unit,
        Rounding::Up => sat.div_ceil(unit).saturating_mul(unit),
    }
}

const fn source(reporter: Option<Reporter>) -> Source {
    if reporter.is_some() { Source::Reported } else { Source::Own }
}

/// The outcome that reports a failure whose origin is unknown (F8). The wire format has no value
/// for that, so this reuses one that cannot otherwise occur: a violation of the opener's own
/// policy. Agents that do not know this convention just avoid the first hop.
pub const UNREADABLE_FAILURE: Outcome =
    Outcome::RolledBack { hop: 0, failure: HopFailure::Policy(None) };

/// Interprets an opener's report like a failure of the node's own payments.
fn finding(position: usize, failure: HopFailure, hops: usize) -> Finding {
    let policy = |update: FeePolicy| Policy {
        base_msat: update.base_msat,
        ppm: update.ppm,
        delta: update.cltv_delta,
        min_msat: update.min_msat,
        max_msat: update.max_msat,
        disabled: update.disabled,
        ..Policy::default()
    };

    let reason = match failure {
        HopFailure::Liquidity => FailureReason::Balance,
        HopFailure::Policy(update) => FailureReason::Policy(update.map(policy)),
        HopFailure::Offline => FailureReason::Offline,
        _ => FailureReason::Other(String::new()),
    };
    Finding::of(position, &reason, hops)
}

impl CyclePlanner {
    /// Learns from a published summary, which may be our own. A repeated summary changes nothing.
    pub fn learn_summary(&mut self, member: NodeKey, summary: &Summary, now_s: u64) {
        if self.network.node(member).is_none() {
            return;
        }

        let order = (summary.epoch, summary.sequence);
        let reporter = Reporter::of(&member);
        let (last, known) = self.last_summaries.get(&member).cloned().unzip();
        if last.is_some_and(|last| order <= last) {
            return;
        }
        self.last_summaries.insert(member, (order, summary.observations.to_vec()));

        // A summary may repeat an observation of the previous one, with a higher age.
        let without_age = |observation: &Observation| {
            (observation.channel, observation.min_sat, observation.max_sat, observation.moved_sat)
        };
        let is_new = |observation: &&Observation| {
            known.iter().flatten().all(|known| without_age(known) != without_age(observation))
        };
        let reported = if member == self.me { &[][..] } else { &summary.observations };
        for observation in reported.iter().filter(is_new) {
            self.learn_observation(reporter, observation, now_s);
        }
        self.learn_balances(member, summary, now_s);
    }

    /// Learns only the balances of a summary. Also used for a refresh, which is a member's update
    /// of its balances within an epoch.
    pub fn learn_balances(&mut self, member: NodeKey, summary: &Summary, now_s: u64) {
        let Some(node) = self.network.node(member) else { return };
        let reporter = Reporter::of(&member);

        let mut balances = Vec::new();
        for channel in summary.channels.iter().filter(|channel| channel.bucket < BUCKETS) {
            // A member states the balances of its own channels only.
            let Some(arc) = self.network.leaving_by(channel.channel, node) else { continue };
            let direction = self.network.direction(arc);
            let bucket_start_sat = |bucket: u8| {
                direction.capacity_sat.saturating_mul(bucket.into()) / u64::from(BUCKETS)
            };
            let low_sat = bucket_start_sat(channel.bucket);
            let high_sat = bucket_start_sat(channel.bucket + 1);
            self.beliefs.record_reported_balance(direction, (low_sat, high_sat), reporter, now_s);
            self.failures.renew(direction.id);
            balances.push((direction, low_sat.midpoint(high_sat)));
        }

        if member == self.me {
            self.own = balances;
        }
    }

    fn learn_observation(&mut self, reporter: Reporter, observation: &Observation, now_s: u64) {
        let age_s = u64::from(observation.age_s);
        let arc = self.network.forward_arc(observation.channel.0).filter(|_| age_s < FADE_S);
        let Some(direction) = arc.map(|arc| self.network.direction(arc)) else { return };
        let at_s = now_s.saturating_sub(age_s);
        if observation.moved_sat != 0 {
            let moved = ChannelDirection { back: observation.moved_sat < 0, ..direction };
            let is_certain = true;
            self.beliefs.record_reported_move(
                moved,
                observation.moved_sat.unsigned_abs(),
                is_certain,
                reporter,
                at_s,
            );
        }
        self.beliefs.record_reported_bounds(
            direction,
            (observation.min_sat, observation.max_sat),
            reporter,
            at_s,
        );
    }

    /// Learns from a cycle's outcome; call it once for each cycle. The outcome is treated as the
    /// opener's report. If we opened the cycle ourselves, it also measures how accurate the GNN's
    /// estimates and the members' reports were.
    pub fn learn_outcome(&mut self, cycle: &Cycle, outcome: &Outcome, now_s: u64) {
        let Some(opener) = cycle.opener().map(|party| party.node) else { return };
        self.stuck.note_outcome(cycle, outcome, now_s);

        let forwarded_hops = match *outcome {
            Outcome::Committed => cycle.hops.len(),
            Outcome::RolledBack { hop, .. } => usize::from(hop),
            Outcome::Refused { node, reason: Refusal::Route } if node == opener => {
                return self.learn_refusal(cycle, opener, now_s);
            }
            _ => return,
        };
        let Ok(arcs) = self.arcs(cycle) else { return };
        let reporter = (opener != self.me).then(|| Reporter::of(&opener));
        if reporter.is_none() {
            self.refresh_estimates(now_s);
        }

        for (arc, hop) in arcs.iter().zip(&cycle.hops).take(forwarded_hops) {
            let sat = hop.amount_msat / 1_000;
            self.failures.clear(self.network.side(*arc), source(reporter), sat);
            self.learn_passage(*arc, sat, *outcome == Outcome::Committed, reporter, now_s);
        }
        if let Outcome::RolledBack { failure, .. } = *outcome {
            let finding = match *outcome {
                UNREADABLE_FAILURE => Finding::Unattributed,
                _ => finding(forwarded_hops, failure, arcs.len()),
            };
            self.learn_failure(cycle, &arcs, finding, reporter, now_s);
        }
    }

    /// Records a circular payment of our own that the group did not plan. The group does not see
    /// its outcome, so its results stay marked as unpublished, for [`Self::observations`] to
    /// publish.
    pub fn learn_unreported(&mut self, cycle: &Cycle, outcome: &Outcome, now_s: u64) {
        let published = std::mem::take(&mut self.published);
        self.learn_outcome(cycle, outcome, now_s);
        self.published = published;
    }

    /// The channels that may have carried an HTLC which named `arc`.
    fn parallel(&self, arc: u32) -> Vec<ChannelDirection> {
        self.network.graph.interchangeable(arc).map(|other| self.network.direction(other)).collect()
    }

    /// Learns that a hop has forwarded `sat`. `moved` says whether the cycle then settled, and
    /// `reporter` is `None` for our own HTLC.
    fn learn_passage(
        &mut self,
        arc: u32,
        sat: u64,
        moved: bool,
        reporter: Option<Reporter>,
        now_s: u64,
    ) {
        let directions = self.parallel(arc);
        let is_only_channel = directions.len() == 1;
        for direction in directions {
            match reporter {
                Some(member) if is_only_channel => {
                    self.beliefs.record_reported_bounds(direction, (sat, u64::MAX), member, now_s)
                }
                None if is_only_channel => self.beliefs.passed(direction, sat, now_s),
                _ => {}
            }
            match reporter {
                Some(member) if moved => self.beliefs.record_reported_move(
                    direction,
                    sat,
                    is_only_channel,
                    member,
                    now_s,
                ),
                None if moved => self.beliefs.moved(direction, sat, is_only_channel, now_s),
                _ => {}
            }
            self.mark_published(direction.id, reporter);
        }
    }

    /// Learns from the hop at which a cycle failed. `reporter` is `None` for our own HTLC.
    fn learn_failure(
        &mut self,
        cycle: &Cycle,
        arcs: &[u32],
        finding: Finding,
        reporter: Option<Reporter>,
        now_s: u64,
    ) {
        let Some(hop) = finding.hop() else {
            // No hop is to blame, so all but the first and the last are avoided. A route through a
            // single peer has only those two, so its last one is avoided.
            for arc in arcs.iter().skip(1).take(arcs.len().saturating_sub(2).max(1)) {
                self.failures.limit(self.network.side(*arc), source(reporter), AVOID_SAT, now_s);
            }
            return;
        };

        let (Some(arc), Some(htlc)) = (arcs.get(hop).copied(), cycle.hops.get(hop)) else { return };
        let side = self.network.side(arc);
        let sat = htlc.amount_msat / 1_000;
        self.refute_lift(side);
        match finding {
            Finding::AmountRefused { .. } => {
                self.failures.limit(side, source(reporter), sat / 2, now_s)
            }
            Finding::Liquidity { .. } => {
                for direction in self.parallel(arc) {
                    match reporter {
                        Some(member) => {
                            self.beliefs.record_reported_bounds(
                                direction,
                                (0, sat.saturating_sub(1)),
                                member,
                                now_s,
                            );
                        }
                        None => self.beliefs.refused(direction, sat, now_s),
                    }
                    self.mark_published(direction.id, reporter);
                }

                // Halve the hop's limit if the estimate alone would not prevent the same attempt.
                // That is so for a party's channel, which is planned by its offer, and where our
                // own earlier result outweighs the report.
                let is_outweighed =
                    self.beliefs.bound(self.network.direction(arc), now_s).low_sat >= sat;
                let ends = [hop, (hop + 1) % arcs.len()];
                if is_outweighed
                    || cycle.parties.iter().any(|party| ends.contains(&party.hop.into()))
                {
                    self.failures.limit(side, source(reporter), sat / 2, now_s);
                }
            }
            Finding::Policy { policy, .. } => {
                let old = self.network.arc(arc).policy;
                let new = Policy {
                    inbound_msat: old.inbound_msat,
                    inbound_ppm: old.inbound_ppm,
                    ..policy
                };
                // A node that fails its own policy, or keeps changing it, is avoided.
                if self.failures.correct(side, source(reporter), new, now_s) || new == old {
                    self.failures.limit(side, source(reporter), AVOID_SAT, now_s);
                }
                if reporter.is_none() {
                    Arc::make_mut(&mut self.network).correct(side, new);
                    self.risks = Default::default();
                }
            }
            _ => self.failures.limit(side, source(reporter), AVOID_SAT, now_s),
        }
    }

    /// Marks what our own cycle has shown about channel `id` as published. The group learns it from
    /// the cycle's outcome, so it must not be repeated as an observation.
    fn mark_published(&mut self, id: u64, reporter: Option<Reporter>) {
        if let Some(found) = self.beliefs.own_finding(id).filter(|_| reporter.is_none()) {
            self.published.insert(id, (found.at_s, found.moved_sat));
        }
    }

    /// Unpublished observations from our own circular payments, rounded. Neither our own channels
    /// nor the members' private ones are among them.
    pub fn observations(&mut self, now_s: u64) -> Vec<Observation> {
        let Self { published, beliefs, network, me, .. } = self;
        published.retain(|id, _| beliefs.own_finding(*id).is_some());
        let me = network.node(*me);

        let mut unpublished: Vec<_> = beliefs
            .own_findings(now_s)
            .filter(|found| !is_private_name(ChannelId(found.id)))
            .filter(|found| published.get(&found.id) != Some(&(found.at_s, found.moved_sat)))
            .filter_map(|found| Some((found, network.arc(network.forward_arc(found.id)?))))
            .filter(|(_, arc)| me != Some(arc.from) && me != Some(arc.to))
            .collect();
        unpublished.sort_by_key(|(found, _)| std::cmp::Reverse(found.at_s));

        let observations = unpublished.into_iter().filter_map(|(found, arc)| {
            let before = published.insert(found.id, (found.at_s, found.moved_sat));
            let (_, published_moved_sat) = before.unwrap_or_default();
            let moved = found.moved_sat.saturating_sub(published_moved_sat);
            let rounded_sat = rounded(moved.unsigned_abs(), Rounding::Up);
            let size = i64::try_from(rounded_sat).unwrap_or(i64::MAX);
            let min_sat = found.low_sat.map_or(0, |sat| rounded(sat, Rounding::Down));
            let max_sat = found.high_sat.map_or(arc.capacity_sat, |sat| rounded(sat, Rounding::Up));
            let age_s =
                u32::try_from(now_s.saturating_sub(found.at_s).next_multiple_of(60)).ok()?;

            let observation = Observation::new(ChannelId(found.id), min_sat, max_sat, age_s);
            let is_informative = moved != 0 || min_sat > 0 || max_sat < arc.capacity_sat;
            is_informative.then(|| observation.with_moved(size * moved.signum()))
        });
        observations.take(OBSERVATIONS).collect()
    }
}
