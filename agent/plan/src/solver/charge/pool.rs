//! Finds the cuts that a solution of the relaxation violates, and keeps them for later solutions.
//!
//! All nodes of the search share the pool, so each cut must hold for every acyclic flow that
//! follows the root's decisions.
//!
//! `tight` is the problem with tightened capacities, and `shares` is a solution of its relaxation,
//! which may use a link only in part. Most cuts are derived from a set of network nodes and its
//! *border*, the links that enter or leave the set.

use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;

use super::acyclic::find_cycle;
use super::ascent::{Ascent, Charges, KeepGoing};
use super::inequality::{Inequality, Share, Term};
use super::relax::State;
use super::round::{Border, Cut, Separator};
use super::sets::Sets;
use super::{ChargeProblem, ChargedLink};

/// Once the cuts have more than this many terms per link, the older half of them is dropped.
const TERMS_PER_LINK: usize = 300;
/// The older half of the cuts is also dropped once they have more than this many terms in total.
const MAX_TERMS: usize = 2_000_000;
/// For the cuts against cycles of two links, a link is paired with at most this many links that
/// join the same nodes in the opposite direction.
const MAX_OPPOSITE_LINKS: usize = 8;
/// The artificial fixed charge of an unused link in the dual ascent that proposes node sets. A link
/// that is partly used gets proportionally less.
const FULL_CHARGE: f64 = (1 << 20) as f64;
/// A cut is skipped if the cosine of its angle with a better one is above this.
const MAX_PARALLELISM: f64 = 0.9;

/// The cuts that have been found so far, and the state of the search for new ones.
pub(super) struct Pool<'a> {
    tight: &'a ChargeProblem,
    pub ascent: Ascent<'a>,
    /// The cuts that have been part of the relaxation.
    cuts: Vec<Cut>,
    known: HashSet<Rc<Inequality>>,
    terms: usize,
    /// The pairs of links in opposite directions of which one has a minimum.
    opposite_links: Vec<[u32; 2]>,
    /// The number of calls of `separate`, which varies the sets that each call tries.
    separations: u64,
    /// An estimate of the operations so far.
    pub work: u64,
}

impl<'a> Pool<'a> {
    pub fn new(tight: &'a ChargeProblem) -> Pool<'a> {
        Pool {
            tight,
            ascent: Ascent::new(tight),
            cuts: Vec::new(),
            known: HashSet::new(),
            terms: 0,
            opposite_links: opposite_links(tight),
            separations: 0,
            work: 0,
        }
    }

    pub fn add(&mut self, cut: Cut) {
        if self.terms > (self.tight.links.len() * TERMS_PER_LINK).min(MAX_TERMS) {
            for old in self.cuts.drain(..self.cuts.len() / 2) {
                self.terms -= old.inequality.terms.len();
                self.known.remove(&old.inequality);
            }
        }
        if self.known.insert(Rc::clone(&cut.inequality)) {
            self.terms += cut.inequality.terms.len();
            self.cuts.push(cut);
        }
    }

    /// The known cuts that `shares` violate.
    pub fn violated(&mut self, shares: &[Share]) -> Vec<Cut> {
        self.work += 3 * self.terms as u64;
        self.cuts.iter().filter(|cut| cut.is_violated(shares)).cloned().collect()
    }

    /// Searches for new cuts that `shares` violate. `states` must be those of the root.
    pub fn separate(
        &mut self,
        states: &[State],
        shares: &[Share],
        keep_going: KeepGoing<'_>,
    ) -> Vec<Cut> {
        let tight = self.tight;
        let mut found = Vec::new();
        let mut separator = Separator::new(tight, states, shares);
        let mut visit = |border: &Border| found.extend(separator.cut(border));

        // With these charges, sets grow over the most used links first, and keep the least used
        // ones in their borders.
        let charge = |(link, share): (&ChargedLink, &Share)| {
            let unused = if link.needs_decision() { 1.0 - share.used() } else { 0.0 };
            (unused.max(0.0) * FULL_CHARGE) as i128
        };
        let remaining = tight.links.iter().zip(shares).map(charge).collect();
        let mut charges = Charges { remaining, constant: 0 };
        self.ascent.raise(states, &mut charges, keep_going).iter().for_each(&mut visit);

        self.separations += 1;
        let mut sets = Sets::new(tight, states, shares, self.separations, &mut visit);
        sets.merge();
        sets.grow();
        self.work += 10 * (sets.visits + self.ascent.visits as u64);
        self.work += separator.work;
        found
    }

    /// Chooses and keeps up to `limit` cuts that are violated most and differ from each other.
    pub fn select(&mut self, cuts: Vec<Cut>, shares: &[Share], limit: usize) -> Vec<Cut> {
        let mut ranked: Vec<Candidate> =
            cuts.into_iter().map(|cut| Candidate::new(cut, shares)).collect();
        ranked.sort_by(|one, other| other.efficacy.total_cmp(&one.efficacy));

        let mut chosen = Vec::new();
        // For each link, the chosen cuts that contain it, each with the link's coordinate in its
        // normal vector.
        let mut cuts_of_link: Vec<Vec<(usize, f64)>> = vec![Vec::new(); shares.len()];
        let mut cosines = Vec::new();
        for candidate in ranked {
            if chosen.len() == limit {
                break;
            }

            cosines.clear();
            cosines.resize(chosen.len(), 0.0);
            for (link, part) in candidate.direction() {
                for &(other, other_part) in &cuts_of_link[link] {
                    cosines[other] += part * other_part;
                }
                self.work += 4 + cuts_of_link[link].len() as u64;
            }

            if cosines.iter().all(|&cosine| cosine <= MAX_PARALLELISM) {
                for (link, part) in candidate.direction() {
                    cuts_of_link[link].push((chosen.len(), part));
                }
                self.add(candidate.cut.clone());
                chosen.push(candidate.cut);
            }
        }
        chosen
    }

    /// The violated cuts that forbid using all links of a cycle. Without them, a flow could reach a
    /// minimum by running in a circle. They cover each pair of opposite links, and one cycle of
    /// mostly used links.
    pub fn cycle_cuts(&self, shares: &[Share]) -> Vec<Cut> {
        let is_violated =
            |pair: &&[u32; 2]| pair.iter().map(|&l| shares[l as usize].used()).sum::<f64>() > 1.0;
        let mut cycles: Vec<Vec<u32>> =
            self.opposite_links.iter().filter(is_violated).map(|pair| pair.to_vec()).collect();
        if self.tight.has_minimums() {
            let mostly_used: Vec<i64> =
                shares.iter().map(|share| i64::from(share.used() > 2.0 / 3.0)).collect();
            cycles.extend(find_cycle(self.tight, &mostly_used));
        }

        // At most all but one of a cycle's links may be used. An `Inequality` is a lower bound, so
        // both sides are negated. A link without a charge or a minimum has no on/off variable, and
        // counts with the filled fraction of its capacity.
        let term = |&link: &u32| {
            let has_use = self.tight.links[link as usize].needs_decision();
            Term { link, at_minimum: -i64::from(has_use), at_capacity: -1 }
        };
        let cut = |cycle: Vec<u32>| {
            let terms = cycle.iter().map(term).collect();
            let inequality = Inequality { terms, right_side: 1 - cycle.len() as i128 };
            Cut { inequality: Rc::new(inequality), unit: 1.0 }
        };
        cycles.into_iter().map(cut).filter(|cut| cut.is_violated(shares)).collect()
    }
}

/// A violated cut, with its distance from the solution.
struct Candidate {
    cut: Cut,
    /// The length of the cut's normal vector.
    norm: f64,
    /// The violation divided by `norm`, which is that distance.
    efficacy: f64,
}

impl Candidate {
    fn new(cut: Cut, shares: &[Share]) -> Candidate {
        let mut candidate = Candidate { cut, norm: 1.0, efficacy: 0.0 };
        let square: f64 = candidate.direction().map(|(_, part)| part * part).sum();
        candidate.norm = square.sqrt().max(f64::MIN_POSITIVE);
        candidate.efficacy = candidate.cut.inequality.violation(shares) / candidate.norm;
        candidate
    }

    /// The cut's normal vector, with one coordinate for each link. A coordinate is the sum of the
    /// link's two coefficients. It is clamped to twice the cut's `unit`, the amount that counts as
    /// one whole link, because a link's capacity can be far above any likely flow.
    fn direction(&self) -> impl Iterator<Item = (usize, f64)> {
        self.cut.inequality.terms.iter().map(|term| {
            let sum = term.at_minimum as f64 + term.at_capacity as f64;
            let limit = 2.0 * self.cut.unit;
            (term.link as usize, sum.clamp(-limit, limit) / self.norm)
        })
    }
}

/// The pairs of links in opposite directions of which at least one has a minimum.
fn opposite_links(tight: &ChargeProblem) -> Vec<[u32; 2]> {
    if !tight.has_minimums() {
        return Vec::new();
    }

    let mut by_ends: BTreeMap<[u32; 2], Vec<u32>> = BTreeMap::new();
    let mut pairs = Vec::new();
    for (number, link) in (0u32..).zip(&tight.links).filter(|(_, link)| link.capacity > 0) {
        let opposite = by_ends.get(&[link.head, link.tail]).into_iter().flatten();
        let has_minimum =
            |other: &&u32| link.minimum.max(tight.links[**other as usize].minimum) > 0;
        pairs.extend(
            opposite.take(MAX_OPPOSITE_LINKS).filter(has_minimum).map(|&other| [other, number]),
        );
        by_ends.entry([link.tail, link.head]).or_default().push(number);
    }
    pairs
}
