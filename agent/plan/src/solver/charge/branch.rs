//! Chooses the link to branch on, by reliability branching.
//!
//! The rise of the bound after a decision is estimated from earlier decisions about the same link
//! (pseudocosts). If there is none yet, a few trial pivots measure it. A link's *use* is its on/off
//! variable in the linear relaxation, which may be fractional.

use super::inequality::Share;
use super::program::Program;
use super::relax::State;

const PIVOTS_PER_PROBE: usize = 15;
/// The choice ends after this many candidates in a row that are no better than the best.
const LOOKAHEAD: u32 = 4;
/// A smaller change of a link's use counts as this much, so that it cannot inflate a pseudocost.
const MIN_DISTANCE: f64 = 0.01;
/// A rise counts as at least this share of the objective, because a link's score is the product of
/// two rises, and a zero would hide the other one.
const MIN_RELATIVE_RISE: f64 = 1e-7;
/// The decisions about a link, in the order of [`Pseudocosts::by_link`].
const DECISIONS: [State; 2] = [State::Off, State::On];

/// A decision about a link whose use was fractional.
#[derive(Debug, Clone, Copy)]
pub(super) struct Branch {
    pub link: u32,
    pub state: State,
    /// The link's use before the decision. `objective` is from before the decision too.
    pub used: f64,
    pub objective: f64,
}

impl Branch {
    /// The change of the link's use.
    fn distance(&self) -> f64 {
        if self.state == State::On { 1.0 - self.used } else { self.used }
    }

    /// The decision's index in [`DECISIONS`].
    fn side(&self) -> usize {
        usize::from(self.state == State::On)
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Mean {
    sum: f64,
    count: u32,
}

impl Mean {
    fn add(&mut self, value: f64) {
        self.sum += value;
        self.count += 1;
    }

    fn value(self) -> Option<f64> {
        (self.count > 0).then(|| self.sum / f64::from(self.count))
    }
}

/// The mean rise of the objective for each unit by which a decision changed a link's use.
pub(super) struct Pseudocosts {
    by_link: Vec<[Mean; 2]>,
    overall: [Mean; 2],
}

impl Pseudocosts {
    pub fn new(links: usize) -> Pseudocosts {
        Pseudocosts { by_link: vec![[Mean::default(); 2]; links], overall: [Mean::default(); 2] }
    }

    pub fn record(&mut self, branch: &Branch, rise: f64) {
        let rate = rise.max(0.0) / branch.distance().max(MIN_DISTANCE);
        self.by_link[branch.link as usize][branch.side()].add(rate);
        self.overall[branch.side()].add(rate);
    }

    /// The expected rise of the objective, by the link's own pseudocost or else by the overall one.
    fn estimate(&self, branch: &Branch) -> f64 {
        let own = self.by_link[branch.link as usize][branch.side()].value();
        own.or(self.overall[branch.side()].value()).unwrap_or(1.0) * branch.distance()
    }

    /// Chooses among `candidates`, whose use is fractional. Returns the link's two branches, the
    /// more promising one first.
    pub fn choose(
        &mut self,
        program: &mut Program<'_>,
        candidates: impl Iterator<Item = (u32, Share)>,
        cutoff: i128,
    ) -> Option<[Branch; 2]> {
        let objective = program.objective();
        // The product rule prefers a link for which both decisions raise the bound.
        let min_rise = (objective.abs() + 1.0) * MIN_RELATIVE_RISE;
        let score = |[off, on]: [f64; 2]| off.max(min_rise) * on.max(min_rise);

        let mut ranked: Vec<(f64, [Branch; 2])> = candidates
            .map(|(link, share)| {
                let branches =
                    DECISIONS.map(|state| Branch { link, state, used: share.used(), objective });
                (score(branches.map(|branch| self.estimate(&branch))), branches)
            })
            .collect();
        ranked.sort_by(|one, other| other.0.total_cmp(&one.0));

        let mut best = None;
        let mut best_score = 0.0;
        let mut failures = 0;
        for (_, branches) in ranked {
            let rises = branches.map(|branch| {
                let known = self.by_link[branch.link as usize][branch.side()].count;
                if known > 0 {
                    return self.estimate(&branch);
                }
                let rise = program.probe(branch.link, branch.state, cutoff, PIVOTS_PER_PROBE);
                self.record(&branch, rise);
                rise
            });

            if best.is_none() || score(rises) > best_score {
                best_score = score(rises);
                let [off, on] = branches;
                best = Some(if rises[0] < rises[1] { [off, on] } else { [on, off] });
                failures = 0;
            } else {
                failures += 1;
            }
            if failures == LOOKAHEAD {
                break;
            }
        }
        best
    }
}
