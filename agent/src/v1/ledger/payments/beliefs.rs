//! What a payer believes each arc of the public graph to carry: by the trained network or by the
//! uniform prior, from what members publish of their balances and what our own payments met.
//!
//! It must never ask another node, and never fail: a model that does not load means the prior,
//! which says why.

use super::graph::Routes;
use crate::config::Scores;
use debal_learn::arcs::{
    Bit, Channel, Curve, Features, Fee, Graph, HopResult, Pasts, Position, Report, Scorer,
};
use debal_planner::score::micronats_from_probability;
use debal_protocol::summary::Summary;
use debal_protocol::time::Timetable;
use debal_protocol::transfer::Kind;
use debal_protocol::{ChannelId, Msat, Node, NodeId, Now};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

/// Results remembered. They fade within some hundred payments, so more would change nothing.
const MET_MAX: usize = 4_096;
/// Payments a node must have seen before it takes the pace of payments from them.
const PACE_FROM: usize = 8;
/// The pace until then: epochs between two payments that ask a channel, as where the network was
/// trained.
const EPOCHS_A_BEAT: u64 = 5;
/// Parts of the whole in which a curve answers.
const WHOLE: f64 = 4_294_967_296.0;

/// What the node knows of the network at one moment.
#[derive(Debug)]
pub struct View {
    /// The newest summary of every member.
    pub summaries: Vec<(NodeId, Summary)>,
    /// Mean time between two payments that ask a channel, milliseconds; nothing where too few came.
    pub beat_ms: Option<u64>,
    /// Unix milliseconds.
    pub now_ms: u64,
}

impl View {
    /// What `node` knows now.
    #[must_use]
    pub fn of(node: &Node, now: Now) -> Self {
        let durable = node.durable();
        let payments = durable.transfers.values().filter(|one| matches!(one.kind, Kind::Payment));
        let legs = payments.flat_map(|one| {
            [one.outgoing, one.incoming].into_iter().flatten().map(move |_| one.began_ms)
        });
        let (count, since_ms) = legs.fold((0usize, now.wall_ms), |(count, since_ms), began_ms| {
            (count.saturating_add(1), since_ms.min(began_ms))
        });
        let span_ms = now.wall_ms.saturating_sub(since_ms);
        let channels = u64::try_from(durable.channels.len()).unwrap_or(u64::MAX);
        let beat_ms = u64::try_from(count)
            .ok()
            .filter(|_| count >= PACE_FROM)
            .and_then(|count| span_ms.saturating_mul(channels).checked_div(count));
        Self { summaries: node.summaries(), beat_ms, now_ms: now.wall_ms }
    }
}

/// What one of our payments met at a hop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HopOutcome {
    /// The channel that was asked.
    pub channel: ChannelId,
    /// Towards whom.
    pub to: NodeId,
    /// For how much.
    pub amount_msat: Msat,
    /// What came of it.
    pub seen: HopResult,
    /// When, Unix milliseconds.
    pub at_ms: u64,
}

/// The payer's beliefs.
#[derive(Debug)]
pub struct Beliefs {
    /// Nothing where every balance counts as equally likely.
    scorer: Option<Scorer>,
    timetable: Timetable,
    met: Mutex<VecDeque<HopOutcome>>,
}

/// A graph to be scored: channels by number, and which end is which.
struct ScoredGraph {
    numbers: BTreeMap<ChannelId, u32>,
    channels: Vec<Channel>,
}

impl ScoredGraph {
    fn of(routes: &Routes) -> Self {
        let mut known = Self { numbers: BTreeMap::new(), channels: Vec::new() };
        for (arc, channel) in routes.arcs() {
            let next = u32::try_from(known.channels.len()).unwrap_or(u32::MAX);
            let number = *known.numbers.entry(channel).or_insert(next);
            if number == next {
                known.channels.push(Channel {
                    ends: [arc.tail, arc.head],
                    capacity_msat: arc.capacity_msat,
                    fees: [None; 2],
                });
            }
            let Some(entry) = known.channels.get_mut(number as usize) else { continue };
            let fee = Fee {
                base_msat: u32::try_from(arc.base_fee_msat).unwrap_or(u32::MAX),
                ppm: u32::try_from(arc.fee_ppm).unwrap_or(u32::MAX),
            };
            let way = usize::from(entry.ends.first() != Some(&arc.tail));
            if let Some(slot) = entry.fees.get_mut(way) {
                *slot = Some(fee);
            }
        }
        known
    }

    /// The arc of a channel that leaves `tail`.
    fn leaving(&self, channel: ChannelId, tail: u32) -> Option<u32> {
        let number = *self.numbers.get(&channel)?;
        let ends = self.channels.get(number as usize)?.ends;
        let way = ends.iter().position(|end| *end == tail)?;
        number.checked_mul(2)?.checked_add(u32::try_from(way).ok()?)
    }

    /// The arc of a channel that reaches `head`.
    fn reaching(&self, channel: ChannelId, head: u32) -> Option<u32> {
        self.leaving(channel, head).map(|back| back ^ 1)
    }
}

/// Something that was learned, in the scorer's words.
enum Learned {
    Heard(Report),
    Met(Bit),
}

impl Learned {
    const fn at(&self) -> u64 {
        match self {
            Self::Heard(report) => report.at,
            Self::Met(bit) => bit.at,
        }
    }
}

impl Beliefs {
    /// Beliefs by what the configuration names.
    #[must_use]
    pub fn new(scores: Scores, timetable: Timetable) -> Self {
        let scorer = (scores == Scores::Model).then(Scorer::shipped);
        if let Some(Scorer::Prior { why }) = &scorer {
            tracing::warn!(%why, "payments are scored without the model");
        }
        Self { scorer, timetable, met: Mutex::default() }
    }

    /// Who scores, in one line.
    #[must_use]
    pub fn says(&self) -> String {
        self.scorer.as_ref().map_or_else(|| "uniform prior".to_owned(), Scorer::says)
    }

    /// Remembers what a payment met.
    pub fn meet(&self, news: impl IntoIterator<Item = HopOutcome>) {
        let mut met = self.met.lock().unwrap_or_else(PoisonError::into_inner);
        met.extend(news);
        let over = met.len().saturating_sub(MET_MAX);
        met.drain(..over);
    }

    /// The unreliability of every arc of `routes` for an amount, micronats, in their order.
    #[must_use]
    pub fn micronats(&self, routes: &Routes, view: &View, amount_msat: Msat) -> Vec<u64> {
        let known = ScoredGraph::of(routes);
        let curves = self.curves(&known, routes, view).unwrap_or_default();
        let arcs = routes.arcs();
        let chance = |(arc, channel): (&debal_planner::paths::PathArc, ChannelId)| {
            let number = known.leaving(channel, arc.tail).and_then(|at| usize::try_from(at).ok());
            let curve = number.and_then(|at| curves.get(at)).unwrap_or(&Curve::UNIFORM);
            let parts = curve.parts(arc.capacity_msat, amount_msat.0);
            micronats_from_probability(f64::from(parts) / WHOLE).unwrap_or(u64::MAX)
        };
        arcs.map(chance).collect()
    }

    /// One curve per arc of the scored graph; nothing where the prior answers.
    fn curves(&self, known: &ScoredGraph, routes: &Routes, view: &View) -> Option<Vec<Curve>> {
        let scorer = self.scorer.as_ref()?;
        let graph = Graph::new(routes.nodes(), known.channels.clone()).ok()?;
        let epoch_ms = self.timetable.epoch_ms;
        let beat_ms = view.beat_ms.unwrap_or_else(|| epoch_ms.saturating_mul(EPOCHS_A_BEAT));
        let mut pasts = Pasts::new(known.channels.len(), beat_ms as f64);
        for learned in self.learned(known, routes, view) {
            match learned {
                Learned::Heard(report) => pasts.hear(&report),
                Learned::Met(bit) => {
                    pasts.see(&bit, graph.capacity_msat(usize::try_from(bit.arc).ok()?));
                }
            }
        }
        let position = Position::of(&graph);
        let features = Features::at(&graph, &position, &pasts, view.now_ms);
        Some(scorer.curves(&graph, &features))
    }

    /// All that is known, oldest first: what members published when their epoch began, and what our
    /// payments met.
    fn learned(&self, known: &ScoredGraph, routes: &Routes, view: &View) -> Vec<Learned> {
        let mut all = Vec::new();
        for (node, summary) in view.summaries.iter().filter(|(_, summary)| summary.bits > 0) {
            let at = self.timetable.start_ms(summary.epoch).min(view.now_ms);
            let Some(tail) = routes.number(node) else { continue };
            for end in &summary.channels {
                let Some(arc) = known.leaving(end.channel, tail) else { continue };
                let report = Report::bucket(arc, end.ratio_bucket, summary.bits, at);
                all.push(Learned::Heard(report));
            }
        }
        let met = self.met.lock().unwrap_or_else(PoisonError::into_inner);
        for HopOutcome { channel, to, amount_msat, seen, at_ms } in met.iter().copied() {
            let arc = routes.number(&to).and_then(|head| known.reaching(channel, head));
            let Some(arc) = arc else { continue };
            all.push(Learned::Met(Bit { arc, amount_msat: amount_msat.0, seen, at: at_ms }));
        }
        drop(met);
        all.sort_by_key(Learned::at);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_protocol::summary::{ChannelSummary, ForwardPolicy, Want};
    use debal_protocol::{Bounded, Epoch};

    const TIMES: Timetable = Timetable { genesis_ms: 1_000, epoch_ms: 600_000 };

    /// Node 2 publishes a channel of 1,000,000 msat to node 3, and which part of it is its own.
    fn view(bits: u8, ratio_bucket: u8) -> View {
        let policy = ForwardPolicy {
            base_msat: 0,
            ppm: 0,
            min_msat: Msat(1),
            max_msat: Msat(1_000_000),
            disabled: false,
        };
        let end = ChannelSummary {
            channel: ChannelId(8),
            peer: NodeId([3; 32]),
            capacity_msat: Msat(1_000_000),
            ratio_bucket,
            want: Want::Nothing,
            send_msat: Msat::ZERO,
            receive_msat: Msat::ZERO,
            urgency: 0,
            price_ppm: 0,
            policy,
        };
        let channels = Bounded::first_of([end]);
        let summary = Summary { seq: 1, epoch: Epoch(0), bits, requests: false, channels };
        View { summaries: vec![(NodeId([2; 32]), summary)], beat_ms: None, now_ms: 1_000 }
    }

    /// Micronats of paying this much from node 2 to node 3.
    fn doubt(beliefs: &Beliefs, view: &View, amount_msat: u64) -> u64 {
        let routes = Routes::new(NodeId([1; 32]), &[], &view.summaries).unwrap();
        beliefs.micronats(&routes, view, Msat(amount_msat))[0]
    }

    #[test]
    fn a_published_bucket_says_what_passes_and_the_prior_does_not_look() {
        let model = Beliefs::new(Scores::Model, TIMES);
        // Between eight and nine sixteenths.
        let half = view(4, 8);
        let (little, much) = (doubt(&model, &half, 400_000), doubt(&model, &half, 700_000));
        assert!(little < 100_000 && much > 2_000_000, "{little} {much}");
        let prior = Beliefs::new(Scores::Prior, TIMES);
        assert!((693_000..694_000).contains(&doubt(&prior, &half, 500_000)));
        assert_eq!(prior.says(), "uniform prior");
    }

    #[test]
    fn where_ratios_are_hidden_a_refusal_is_remembered() {
        let model = Beliefs::new(Scores::Model, TIMES);
        let hidden = view(0, 0);
        let before = doubt(&model, &hidden, 400_000);
        model.meet([HopOutcome {
            channel: ChannelId(8),
            to: NodeId([3; 32]),
            amount_msat: Msat(300_000),
            seen: HopResult::Refused,
            at_ms: 1_000,
        }]);
        assert!(doubt(&model, &hidden, 400_000) > before);
    }
}
