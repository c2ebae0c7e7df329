//! Experiment B9: does a node earn more in a month with the keeper in `act` than with none?
//! It does so by the rule, by the learned policy, and by the rule with swaps enabled.
//!
//! The keeper is the agent's, with its files on disk, and is killed in some of its refills. What it
//! spends is read from the network's balances, never from its own book. Liquidity that is unsold at
//! the end counts for nothing.

use super::job::NOW_S;
use super::traffic::{DAY_S, HOUR_S, KINDS, Kind, Traffic};
use super::{broken, column, drive, exactly, mean, ratio, row, with_interval};
use debal_bench::BenchError;
use debal_bench::experiment::Watch;
use debal_bench::report::{Column, Report, Row};
use debal_keeper::keeper::Last;
use debal_keeper::{Advisor, ApprovalQueue, Book, Keeper, Terms};
use debal_learn::needs::NeedModel;
use debal_liquidity::{Method, Outcome, Policy, Proposal};
use debal_rebalance::model::Network;
use debal_train::keeper::TERMS;
use rand::Rng;
use sim_cluster::random::stream;
use std::path::Path;
use std::sync::Arc;

/// The defaults of `swaps.max_fee_ppm` and `swaps.fees_day_sat`.
const SWAP_FEE_MAX_PPM: u32 = 2_500;
const SWAP_DAY_MSAT: u64 = 5_000_000;
/// Refills between two pauses, as in the agent.
const AT_ONCE: usize = 5;
/// The node has a history before the month begins, hours.
const BEFORE_H: u64 = 7 * 24;
/// The share of refills in which a kill is due, and within how many turns of the scheduler.
const KILLS: (f64, u32) = (0.1, 80);

/// The table's columns.
pub const COLUMNS: [Column; 7] = [
    column("off_sat", "off", 0),
    column("act_sat", "net", 0),
    column("spent_sat", "spent", 0),
    with_interval(column("gain_percent", "gain, %", 1)),
    with_interval(column("over_rule_percent", "vs rule", 1)),
    column("seeds_below", "below", 0),
    column("worst_percent", "worst", 1),
];

/// What is drawn: metric and title.
pub const PLOTS: [(&str, &str); 1] = [("gain_percent", "Net earnings over no rebalancing, %")];

/// How long, and how often the keeper looks.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub days: u64,
    pub every_h: u64,
    /// Each seed has a network of its own.
    pub drawn: bool,
}

/// The rebalancing strategy under test.
#[derive(Clone, Copy, PartialEq)]
enum Arm<'a> {
    Off,
    Rule,
    Learned(&'a NeedModel),
    /// The rule, and every peer sells swaps.
    Swaps,
}

#[derive(Default)]
struct Month {
    earned_msat: u64,
    /// When, for which peer, how much.
    fees: Vec<(u64, String, u64)>,
    /// When, and at what cost.
    swaps: Vec<(u64, u64)>,
    kills: u32,
}

impl Month {
    fn spent_sat(&self) -> f64 {
        let swaps = self.swaps.iter().map(|(_, msat)| msat);
        self.fees.iter().map(|(_, _, msat)| msat).chain(swaps).sum::<u64>() as f64 / 1e3
    }

    fn net_sat(&self) -> f64 {
        self.earned_msat as f64 / 1e3 - self.spent_sat()
    }

    fn pay(&mut self, peer: &str, msat: u64, now_s: u64) -> Result<(), BenchError> {
        self.fees.push((now_s, peer.to_owned(), msat));
        let Terms { hour_msat, day_msat, peer_msat, .. } = TERMS;
        for (span_s, all, most) in
            [(HOUR_S, true, hour_msat), (DAY_S, true, day_msat), (DAY_S, false, peer_msat)]
        {
            let fees = self.fees.iter().filter(|it| it.0 + span_s > now_s && (all || it.1 == peer));
            let spent: u64 = fees.map(|(_, _, msat)| msat).sum();
            if spent > most {
                return Err(broken(format!("{spent} msat in {span_s} s, the budget is {most}")));
            }
        }
        Ok(())
    }

    /// A swap that completes at once, from a wallet without limit.
    fn swap(
        &mut self,
        (desk, traffic): (&ApprovalQueue, &Traffic),
        proposal: &Proposal,
        now_s: u64,
    ) -> Result<(), BenchError> {
        let (policy, cost_msat) = (desk.policy(), proposal.quote.cost_msat);
        let held = desk.update(|book| book.reserve(proposal, &policy, now_s)).map_err(broken)?;
        let held = held.map_err(broken)?;
        traffic.swap_in(held.channel, proposal.quote.amount_sat)?;
        let moved = Outcome::Moved { cost_msat };
        desk.update(|book| book.finish(held.id, moved, now_s)).map_err(broken)?;
        self.swaps.push((now_s, cost_msat));
        match self.swaps.iter().filter(|it| it.0 + DAY_S > now_s).map(|it| it.1).sum::<u64>() {
            spent if spent > SWAP_DAY_MSAT => Err(broken(format!("{spent} msat of swaps a day"))),
            _ => Ok(()),
        }
    }
}

async fn turns(count: u32) {
    for _ in 0..count {
        tokio::task::yield_now().await;
    }
}

/// A keeper that knows nothing but its files.
async fn start<'a>(
    node: &'a Network,
    directory: &Path,
    arm: Arm<'_>,
) -> Result<Keeper<'a>, BenchError> {
    let desk = Arc::new(ApprovalQueue::new(TERMS, Book::open(directory).map_err(broken)?));
    match arm {
        Arm::Off | Arm::Rule => {}
        Arm::Learned(model) => desk.set_advisor(Advisor::deciding(model.clone())),
        Arm::Swaps => {
            let mut policy = Policy::from(&TERMS);
            policy.swap_fee_max_ppm = SWAP_FEE_MAX_PPM;
            policy.limits.swap_day_msat = SWAP_DAY_MSAT;
            policy.limits.total_day_msat += SWAP_DAY_MSAT;
            desk.set_policy(policy);
        }
    }
    let (state, tell) = (Some(directory.to_owned()), Box::new(drop));
    let mut keeper = Keeper { desk, node, state, tell, graph_s: 0, last: Last::default() };
    keeper.end_open().await.map_err(broken)?;
    // What it gave back is still on its way.
    turns(200).await;
    Ok(keeper)
}

async fn month(kind: Kind, seed: u64, span: Span, arm: Arm<'_>) -> Result<Month, BenchError> {
    let mut traffic = Traffic::new(kind, seed, span.drawn)?;
    traffic.swaps = arm == Arm::Swaps;
    let network = traffic.network.clone();
    let directory = tempfile::tempdir().map_err(|error| BenchError::Write(error.to_string()))?;
    let mut keeper = start(&network, directory.path(), arm).await?;
    let (mut month, mut rng) = (Month::default(), stream(seed, "kills", 0));
    for hour in 0..BEFORE_H + span.days * 24 {
        let (now_s, looks) = (NOW_S + hour * HOUR_S, hour.is_multiple_of(span.every_h));
        if hour == BEFORE_H {
            traffic.earned_msat = 0;
        }
        for _ in 0..if arm != Arm::Off && looks && hour >= BEFORE_H { AT_ONCE } else { 0 } {
            let found = keeper.plan(&mut traffic, now_s).await.map_err(broken)?;
            let Some(best) = found.first() else { break };
            if best.quote.method == Method::Swap {
                month.swap((&keeper.desk, &traffic), best, now_s)?;
                continue;
            }
            let (due, after) = (rng.random_bool(KILLS.0), rng.random_range(0..KILLS.1));
            let had = traffic.fortune_msat();
            let killed = tokio::select! {
                biased;
                done = keeper.pay_circular(best, now_s) => done.map(|_| false).map_err(broken)?,
                () = turns(after), if due => true,
            };
            if killed {
                month.kills += 1;
                keeper = start(&network, directory.path(), arm).await?;
            }
            month.pay(&best.need.peer, had.saturating_sub(traffic.fortune_msat()), now_s)?;
        }
        if looks {
            traffic.set_fees(now_s)?;
        }
        traffic.hour(now_s + HOUR_S);
    }
    Ok(Month { earned_msat: traffic.earned_msat, ..month })
}

/// Each seed has its month without rebalancing, by the rule, and in the arm that is summed.
fn summed(name: &str, seeds: &[[&Month; 3]]) -> Row {
    type Seed<'a> = [&'a Month; 3];
    let off = |[off, ..]: &Seed<'_>| off.net_sat();
    let gain = |[off, _, act]: &Seed<'_>| 100.0 * (act.net_sat() - off.net_sat());
    let over_rule = |[_, rule, act]: &Seed<'_>| 100.0 * (act.net_sat() - rule.net_sat());
    let each = || seeds.iter().map(|seed| gain(seed) / off(seed).max(1.0));
    let metrics = [
        ("off_sat", mean(seeds, off)),
        ("act_sat", mean(seeds, |[.., act]| act.net_sat())),
        ("spent_sat", mean(seeds, |[.., act]| act.spent_sat())),
        ("gain_percent", ratio(seeds, gain, off)),
        ("over_rule_percent", ratio(seeds, over_rule, off)),
        ("seeds_below", exactly(each().filter(|gain| *gain < 0.0).count() as f64)),
        ("worst_percent", exactly(each().fold(f64::MAX, f64::min))),
        ("refills", mean(seeds, |[.., act]| act.fees.len() as f64)),
        ("swaps", mean(seeds, |[.., act]| act.swaps.len() as f64)),
        ("kills", exactly(seeds.iter().map(|[.., act]| f64::from(act.kills)).sum())),
    ];
    row(name, metrics)
}

/// Runs all arms of each seed, for each kind of node. A budget that is exceeded is an error.
pub fn run(
    seeds: std::ops::RangeInclusive<u64>,
    span: Span,
    model: &NeedModel,
    watch: &mut Watch<'_>,
) -> Result<Report, BenchError> {
    let mut rows = Vec::new();
    drive(async {
        for kind in KINDS {
            let mut all = Vec::new();
            for seed in seeds.clone() {
                watch(&format!("{}, seed {seed}", kind.name));
                let run = |arm| month(kind, seed, span, arm);
                let arms = [
                    run(Arm::Rule).await?,
                    run(Arm::Learned(model)).await?,
                    run(Arm::Swaps).await?,
                ];
                all.push((run(Arm::Off).await?, arms));
            }
            for (arm, suffix) in ["", ", learned", ", swaps"].into_iter().enumerate() {
                let seeds: Vec<_> = all.iter().map(|(off, it)| [off, &it[0], &it[arm]]).collect();
                rows.push(summed(&format!("{}{suffix}", kind.name), &seeds));
            }
        }
        Ok(())
    })?;
    let (graph, state) = (format!("{} days", span.days), "skewed".to_owned());
    Ok(Report { experiment: "b9".to_owned(), graph, seeds: seeds.count() as u64, state, rows })
}
