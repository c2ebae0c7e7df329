//! One network paid over: every result that a payer learned, with its payer and its time.
//!
//! It must never hand a balance on but as [`Moment::held_msat`], which is for scoring, and in the
//! buckets that nodes publish.

use super::score::holds;
use crate::draw::Draw;
use crate::v1::world::demand::Payment;
use crate::v1::world::payments::World;
use crate::world::State;
use debal_learn::arcs::{Bit, Channel, Fee, Graph, HopResult, Pasts, Position, Report};
use debal_learn::net::Misfit;

/// Probes at a moment.
const PROBES: usize = 1_500;
/// Smallest and largest amount of a probe, msat.
const PROBE_MSAT: (f64, f64) = (1e7, 6e8);
/// One arc in so many is left out of a probe's search, so that probes go everywhere.
const LEFT_OUT: usize = 4;

/// Whether arcs announce fees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fees {
    /// Capacities alone are known.
    Unknown,
    /// Drawn, and without a meaning: routes are the shortest whatever they cost.
    Drawn,
}

/// What a payer learned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PayerResult {
    /// Who.
    pub payer: u32,
    /// What. The time is the number of the payment.
    pub bit: Bit,
    /// Whether the arc is the payer's own, whose balance it knows anyway.
    pub own: bool,
}

/// The earlier name of [`PayerResult`].
pub use PayerResult as Told;

/// Who tells what.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Sharing {
    /// Share of the nodes that tell each other, drawn by the seed; a larger share has the smaller
    /// one's nodes.
    pub share: f64,
    /// Whether they tell what they forwarded, too, not their own payments alone.
    pub forwards: bool,
    /// Whose summaries are known.
    pub publish: Publish,
}

/// The earlier name of [`Sharing`].
pub use Sharing as Tell;

/// Who publishes, for each of its channels, in which bucket its balance is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Publish {
    /// Share of the nodes, drawn as those who tell are.
    pub share: f64,
    /// There are `2^bits` buckets.
    pub bits: u8,
}

impl Publish {
    /// Ratios are hidden.
    pub const NOTHING: Self = Self { share: 0.0, bits: 0 };
}

/// When to look on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Look {
    /// After so many payments.
    pub at: u64,
    /// Summaries are of the time after so many.
    pub published_at: u64,
}

/// A time at which is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moment {
    /// How many payments were made before summaries were published.
    pub published_at: u64,
    /// What end 0 of every channel held then; only its bucket is told.
    published_msat: Vec<u64>,
    /// How many payments were made before.
    pub at: u64,
    /// What end 0 of every channel holds.
    pub held_msat: Vec<u64>,
    /// What probes between random nodes found: nothing moved.
    pub probes: Vec<PayerResult>,
}

/// A network, what was paid over it, and what payers learned.
#[derive(Debug, Clone)]
pub struct History {
    /// Channels, for the network that learns.
    pub graph: Graph,
    /// Where arcs lie in it.
    pub position: Position,
    /// All results in the order of time.
    pub told: Vec<PayerResult>,
    /// The moments asked for.
    pub moments: Vec<Moment>,
    /// Payments between two that ask a channel, on the average of channels.
    pub beat: f64,
    /// A number of every node in [0, 1): who shares is below the share.
    pub ranks: Vec<f64>,
}

impl History {
    /// Pays `payments` over `state` and looks on as `looks` say, the first first.
    ///
    /// # Errors
    /// A channel whose end is no node.
    pub fn of(
        state: State,
        payments: &[Payment],
        looks: &[Look],
        fees: Fees,
        seed: u64,
    ) -> Result<Self, Misfit> {
        let mut draw = Draw::new(seed, 1 << 41);
        let graph = graph(&state, fees, &mut draw)?;
        let position = Position::of(&graph);
        let ranks = (0..graph.nodes()).map(|_| draw.uniform()).collect();
        let mut world = World::new(state);
        let (mut told, mut moments, mut hops) = (Vec::new(), Vec::new(), 0);
        let mut published = vec![Vec::new(); looks.len()];
        let mut waiting = looks.iter().zip(0..).peekable();
        for now in 0..=payments.len() as u64 {
            for (balances, look) in published.iter_mut().zip(looks) {
                if look.published_at == now {
                    *balances = held(&world);
                }
            }
            while let Some((look, index)) = waiting.next_if(|(look, _)| look.at == now) {
                let probes = probes(&mut world, now, &mut draw);
                moments.push(Moment {
                    published_at: look.published_at,
                    published_msat: std::mem::take(&mut published[index]),
                    at: now,
                    held_msat: held(&world),
                    probes,
                });
            }
            let Some(payment) = payments.get(now as usize) else { break };
            let route = world.route(payment).unwrap_or_default();
            hops += route.len();
            world.pay(payment, &route, 1);
            told.extend(world.told.iter().map(|(arc, seen)| {
                let bit = Bit { arc: *arc, amount_msat: payment.amount_msat, seen: *seen, at: now };
                let own = graph.tail(*arc as usize) == payment.from as usize;
                PayerResult { payer: payment.from, bit, own }
            }));
        }
        let asked = hops as f64 / payments.len().max(1) as f64;
        let beat = graph.channels().len() as f64 / asked.max(1.0);
        Ok(Self { graph, position, told, moments, beat, ranks })
    }

    /// What follows at a moment from the results before it that `knows` admits, and from what is
    /// published.
    pub fn pasts(
        &self,
        moment: &Moment,
        publish: Publish,
        knows: impl Fn(&PayerResult) -> bool,
    ) -> Pasts {
        let mut pasts = Pasts::new(self.graph.channels().len(), self.beat);
        let before = self.told.partition_point(|told| told.bit.at < moment.at);
        let published = self.told.partition_point(|told| told.bit.at < moment.published_at);
        let (old, new) = self.told[..before].split_at(published.min(before));
        let see = |pasts: &mut Pasts, all: &[PayerResult]| {
            for told in all.iter().filter(|told| knows(told)) {
                pasts.see(&told.bit, self.graph.capacity_msat(told.bit.arc as usize));
            }
        };
        see(&mut pasts, old);
        self.reports(moment, publish).for_each(|report| pasts.hear(&report));
        see(&mut pasts, new);
        pasts
    }

    /// What the nodes that publish said of their ends.
    fn reports(&self, moment: &Moment, publish: Publish) -> impl Iterator<Item = Report> {
        let ends = (0..self.graph.arcs())
            .filter(move |arc| self.ranks[self.graph.tail(*arc)] < publish.share);
        ends.map(move |arc| {
            let held_msat = holds(&self.graph, &moment.published_msat, arc);
            let number = bucket(held_msat, self.graph.capacity_msat(arc), publish.bits);
            Report::bucket(arc as u32, number, publish.bits, moment.published_at)
        })
    }

    /// What is known at a moment by those who tell each other.
    pub fn shared(&self, moment: &Moment, tell: Sharing) -> Pasts {
        self.pasts(moment, tell.publish, |told| {
            let tells = |node: u32| self.ranks[node as usize] < tell.share;
            tells(told.payer) || (tell.forwards && self.ends(told).any(tells))
        })
    }

    /// What `node` knows by itself, its payments and what it forwarded, and from summaries.
    pub fn own(&self, moment: &Moment, node: u32, publish: Publish) -> Pasts {
        self.pasts(moment, publish, |told| {
            told.payer == node || self.ends(told).any(|end| end == node)
        })
    }

    fn ends(&self, told: &PayerResult) -> impl Iterator<Item = u32> {
        let arc = told.bit.arc as usize;
        [self.graph.tail(arc), self.graph.head(arc)].into_iter().map(|node| node as u32)
    }
}

fn held(world: &World) -> Vec<u64> {
    world.state.channels.iter().map(|one| one.held_msat).collect()
}

/// The bucket of a balance as summaries have it.
pub fn bucket(held_msat: u64, capacity_msat: u64, bits: u8) -> u8 {
    let bits = bits.min(8);
    let last = (1_u64 << bits) - 1;
    (held_msat / (capacity_msat >> bits).max(1)).min(last) as u8
}

fn graph(state: &State, fees: Fees, draw: &mut Draw) -> Result<Graph, Misfit> {
    let mut fee = || match fees {
        Fees::Unknown => None,
        Fees::Drawn => {
            let ppm = (5.0 + 1.5 * draw.normal()).exp().min(1e5) as u32;
            Some(Fee { base_msat: 1_000, ppm })
        }
    };
    let channels = state.channels.iter().map(|channel| Channel {
        ends: channel.ends,
        capacity_msat: channel.capacity_msat,
        fees: [fee(), fee()],
    });
    Graph::new(state.nodes, channels.collect())
}

/// Asks random routes between random nodes up to the first hop that cannot; nothing moves, so a
/// hop that can is one that carried.
fn probes(world: &mut World, at: u64, draw: &mut Draw) -> Vec<PayerResult> {
    let mut found = Vec::new();
    let nodes = world.state.nodes as usize;
    for _ in 0..PROBES {
        let (from, to) = (draw.below(nodes) as u32, draw.below(nodes) as u32);
        let amount_msat = draw.between(PROBE_MSAT.0.ln(), PROBE_MSAT.1.ln()).exp() as u64;
        let salt = draw.below(1 << 20);
        let admits = |arc: u32| {
            !((arc as usize ^ salt).wrapping_mul(0x9E37_79B9) >> 7).is_multiple_of(LEFT_OUT)
        };
        let payment = Payment { from, to, amount_msat };
        if from == to {
            continue;
        }
        for (hop, arc) in world.route_over(&payment, admits).unwrap_or_default().iter().enumerate()
        {
            let can = world.holds(*arc) >= amount_msat;
            let seen = if can { HopResult::Carried } else { HopResult::Refused };
            let bit = Bit { arc: *arc, amount_msat, seen, at };
            found.push(PayerResult { payer: from, bit, own: hop == 0 });
            if !can {
                break;
            }
        }
    }
    found
}
