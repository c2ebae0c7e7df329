//! Experiment B3: what one relay node ends with in RebEL's environment, every method in one table.
//!
//! It must never tune, plan or train on a tape it is tested on, and prints beside every method
//! what nobody can beat.

use crate::v1::rebel::bound::bound;
use crate::v1::rebel::plan::{Model, Plan};
use crate::v1::rebel::rules::{Autoloop, Loopmax, Nothing};
use crate::v1::rebel::{self, CHECK_MINUTES, CHECKS, Controller, Swap, Tape, World, learned};
use crate::{Error, Progress, Row, Watch, es};
use std::time::Instant;

/// Success share aimed at: that of the tuned Autoloop.
pub const LEAST_SUCCESS: f64 = 0.553;
/// Final fortune aimed at.
pub const FORTUNE_BAR: f64 = 9_900.0;
/// What training aims at, so that other tapes keep [`LEAST_SUCCESS`].
const AIM_SUCCESS: f64 = 0.555;
/// Test tapes begin here, tuning tapes there.
const TEST: u64 = 1_000_000;
const TUNING: u64 = 2_000_000;
/// Tapes the baselines are tuned on.
const TUNING_TAPES: u64 = 4;
/// Checks the dynamic program looks ahead.
const SWEEPS: usize = 100;
/// Coins a success is worth to the plan that buys many: just above where buying begins to pay.
const DEAR_SUCCESS: f64 = 0.2;
/// The same while learning: far enough above that no search settles for buying none.
const DEAR_LESSON: f64 = 0.4;

/// How thorough to be.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Settings {
    /// Test tapes, and trainings: one a seed.
    pub seeds: u64,
    /// The search of each training.
    pub search: es::Settings,
    /// Whether to plan by dynamic programming, too.
    pub planned: bool,
}

impl Settings {
    /// What the documented table uses.
    pub const fn full(seeds: u64) -> Self {
        Self { seeds, search: learned::SEARCH, planned: true }
    }
}

/// What RebEL's published code gave, five runs: final fortunes, and the lowest and
/// highest success.
pub const REBEL_FORTUNES: [f64; 5] = [9_137.0, 9_181.0, 9_489.0, 9_373.0, 9_649.0];
/// See [`REBEL_FORTUNES`].
pub const REBEL_SUCCESS: [f64; 2] = [0.512, 0.532];

/// The whole table. Methods: the bound, the learned policies, planned ones, baselines, RebEL as
/// its published code was run; metrics: `fortune`, `success`, `swaps`, `learn_s`.
pub fn run_with(settings: &Settings, watch: &mut Watch<'_>) -> Result<Vec<Row>, Error> {
    let tapes: Vec<Tape> = (0..settings.seeds).map(|seed| Tape::new(TEST + seed)).collect();
    let tuning: Vec<Tape> = (0..TUNING_TAPES).map(|seed| Tape::new(TUNING + seed)).collect();
    let mut rows = vec![bounds(&tapes)];
    rows.extend(trained(settings, &tapes, watch)?);
    if settings.planned {
        rows.extend(planned(&tapes, &tuning, watch));
    }
    let (low, high) = tuned_thresholds(&tuning);
    rows.push(all("none", &tapes, &mut Nothing));
    rows.push(all("Loopmax", &tapes, &mut Loopmax));
    rows.push(all("Autoloop 0.3/0.7", &tapes, &mut Autoloop { low: 0.3, high: 0.7 }));
    let name = format!("Autoloop tuned {low}/{high}");
    rows.push(all(&name, &tapes, &mut Autoloop { low, high }));
    rows.push(as_published());
    Ok(rows)
}

/// [`run_with`] as for the documented table.
pub fn run(seeds: u64, watch: &mut Watch<'_>) -> Result<Vec<Row>, Error> {
    run_with(&Settings::full(seeds), watch)
}

/// The policy that buys success, and the one for fortune alone that it begins with.
fn trained(settings: &Settings, tapes: &[Tape], watch: &mut Watch<'_>) -> Result<[Row; 2], Error> {
    let mut both = Row::new("learned, success >= 0.553");
    let mut alone = Row::new("learned, fortune alone");
    for (seed, tape) in (0_u64..).zip(tapes) {
        let mut told = |progress: &Progress| {
            let note = format!("seed {seed}, {}", progress.note);
            watch(&Progress { stage: "learn", note, ..progress.clone() })
        };
        let start = Instant::now();
        let mut cheap = learned::train(seed, 0.0, &settings.search, &mut told)?;
        alone.push("learn_s", start.elapsed().as_secs_f64());
        play(&mut alone, tape, &mut cheap);
        let dear = learned::train(seed, DEAR_LESSON, &settings.search, &mut told)?;
        let mut mixture = learned::Mixture::new(seed, dear, cheap, AIM_SUCCESS);
        both.push("learn_s", start.elapsed().as_secs_f64());
        play(&mut both, tape, &mut mixture);
    }
    Ok([both, alone])
}

fn play(row: &mut Row, tape: &Tape, controller: &mut dyn Controller) {
    let world = rebel::run(tape, controller);
    row.push("fortune", world.fortune());
    row.push("success", world.success());
    row.push("swaps", f64::from(world.swaps));
}

fn all(name: &str, tapes: &[Tape], controller: &mut dyn Controller) -> Row {
    let mut row = Row::new(name);
    for tape in tapes {
        play(&mut row, tape, controller);
    }
    row
}

fn bounds(tapes: &[Tape]) -> Row {
    let mut row = Row::new("nobody can beat (linear bound)");
    for tape in tapes {
        row.push("fortune", bound(tape).fortune);
    }
    row
}

fn as_published() -> Row {
    let mut row = Row::new("RebEL (its published code, re-run)");
    for fortune in REBEL_FORTUNES {
        row.push("fortune", fortune);
    }
    for success in REBEL_SUCCESS {
        row.push("success", success);
    }
    row
}

/// The pair of thresholds with the highest fortune among those that keep the success asked for;
/// with the highest success if none does.
fn tuned_thresholds(tapes: &[Tape]) -> (f64, f64) {
    let mut best = ((0.0, 0.0), (f64::NEG_INFINITY, f64::NEG_INFINITY));
    for low in [0.01, 0.02, 0.03, 0.05, 0.08, 0.12, 0.2, 0.3] {
        for high in [0.7, 0.8, 0.88, 0.92, 0.95, 0.97, 0.98, 0.99] {
            let row = all("", tapes, &mut Autoloop { low, high });
            let mean = |metric: &str| row.interval(metric).map_or(0.0, |(mean, _)| mean);
            let (fortune, success) = (mean("fortune"), mean("success"));
            let score = (success.min(LEAST_SUCCESS), fortune);
            if score > best.1 {
                best = ((low, high), score);
            }
        }
    }
    best.0
}

/// Two plans that know the demand, one after the other: the best mixture of both is a switch.
struct Switch<'a> {
    dear: Plan<'a>,
    cheap: Plan<'a>,
    dear_checks: usize,
}

impl Controller for Switch<'_> {
    fn decide(&mut self, world: &World, channel: usize, minute: f64) -> Swap {
        let dear = minute <= self.dear_checks as f64 * CHECK_MINUTES;
        let plan = if dear { &mut self.dear } else { &mut self.cheap };
        plan.decide(world, channel, minute)
    }
}

fn planned(tapes: &[Tape], tuning: &[Tape], watch: &mut Watch<'_>) -> Vec<Row> {
    let mut tell = |done: usize, note: &str| {
        watch(&Progress { stage: "plan", done, total: 4, note: note.to_owned() });
    };
    let model = Model::new(&Tape::new(TUNING + TUNING_TAPES));
    tell(1, "transitions");
    let mut cheap = model.plan(0.0, SWEEPS);
    let mut dear = model.plan(DEAR_SUCCESS, SWEEPS);
    tell(2, "plans");
    // How many checks of the dear plan buy the success: by a straight line between the two.
    let success = |plan: &mut Plan<'_>| {
        let all = tuning.iter().take(1).map(|tape| rebel::run(tape, plan).success());
        all.sum::<f64>()
    };
    let (low, high) = (success(&mut cheap), success(&mut dear));
    let share = ((LEAST_SUCCESS + 0.0005 - low) / (high - low)).clamp(0.0, 1.0);
    let dear_checks = (share * CHECKS as f64).ceil() as usize;
    let mut switch = Switch { dear, cheap: cheap.clone(), dear_checks };
    let both = all("planned, knows the demand, success >= 0.553", tapes, &mut switch);
    tell(3, "played");
    let alone = all("planned, knows the demand, fortune alone", tapes, &mut cheap);
    tell(4, "played");
    vec![both, alone]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tiny_training_beats_doing_nothing_and_stays_under_the_bound() {
        let search = es::Settings {
            pairs: 8,
            generations: 6,
            sigma: 0.1,
            step: 0.05,
            patience: 9,
            check_every: 3,
        };
        let settings = Settings { seeds: 2, search, planned: false };
        let rows = run_with(&settings, &mut |_| true).unwrap();
        let fortune = |name: &str| {
            let row = rows.iter().find(|row| row.method.starts_with(name)).unwrap();
            row.interval("fortune").unwrap().0
        };
        assert!(fortune("learned, fortune") > 3_000.0 + fortune("none"));
        for row in rows.iter().filter(|row| !row.method.starts_with("RebEL")) {
            let beaten = row.metrics["fortune"].iter().zip(&rows[0].metrics["fortune"]);
            assert!(beaten.into_iter().all(|(mine, bound)| mine <= bound), "{}", row.method);
        }
        assert!((fortune("Autoloop 0.3/0.7") - 8_608.0).abs() < 150.0);
        assert!((fortune("Loopmax") - 7_651.0).abs() < 250.0);
    }
}
