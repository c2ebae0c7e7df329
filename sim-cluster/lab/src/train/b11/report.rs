//! Computes the results of experiment B11 from the simulated months, and writes them as JSON or as
//! tables of at most 80 columns.
//!
//! An *arm* is the strategy that all members follow: in `off` nobody rebalances, and in `alone`
//! each member does so without a group. A figure named `a_over_b` is the ratio of arm `a` to arm
//! `b`, and its `_ci95` is half the width of its 95 % interval.

mod sections;

use super::arms::{Earnings, Month};
use super::{Arm, Options, Results};
use crate::train::experiment::Experiment;
use crate::train::group::world::Network;
use crate::train::stats::{interval, ratio};
use crate::train::tables::{cli_name, number, percent, table, with_interval};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// The 95 % quantiles of Student's t, for samples of 2 to 8 months.
const T_QUANTILES_95: [f64; 7] = [6.314, 2.920, 2.353, 2.132, 2.015, 1.943, 1.895];
/// A member is called *small* if it earns less than this in a month of the arm `off`.
const SMALL_SAT: f64 = 100_000.0;
/// This is added to both sides of a single node's ratio, so that a node with almost no income
/// cannot dominate the mean.
const PADDING_SAT: f64 = 1_000.0;

/// The results of B11. Ratios are of sums over paired seeds, and a figure whose arm did not run is
/// `null`.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    experiment: &'static str,
    graph: String,
    world: String,
    seeds: u32,
    first_seed: u32,
    months: u8,
    skipped_months: u8,
    payback_limit: bool,
    settings: Experiment,
    rows: Vec<Row>,
}

#[derive(Clone, Debug, Serialize)]
struct Row {
    members: usize,
    /// Ratios of net earnings, each with half of its 95 % interval.
    alone_over_off: Option<f64>,
    alone_over_off_ci95: Option<f64>,
    together_over_alone: Option<f64>,
    together_over_alone_ci95: Option<f64>,
    fees_over_off: Option<f64>,
    fees_over_off_ci95: Option<f64>,
    fees_over_lndg: Option<f64>,
    fees_over_lndg_ci95: Option<f64>,
    fees_over_proportional: Option<f64>,
    fees_over_proportional_ci95: Option<f64>,
    fees_together_over_fees: Option<f64>,
    fees_together_over_fees_ci95: Option<f64>,
    market_over_fees: Option<f64>,
    market_over_fees_ci95: Option<f64>,
    /// The `small_over_off` of the arm `fees`.
    small_fees_over_off: Option<f64>,
    small_fees_over_off_ci95: Option<f64>,
    /// The number of small members, summed over all seeds.
    small_members: usize,
    arms: Vec<ArmFigures>,
}

/// The mean of a quantity over the seeds, and its ratio to that of the arm `alone`.
#[derive(Clone, Debug, Serialize)]
struct Figure {
    mean: f64,
    ci95: f64,
    over_alone: f64,
    over_alone_ci95: f64,
    #[serde(skip)]
    by_seed: Vec<f64>,
}

/// One arm. Amounts are per member and month.
#[derive(Clone, Debug, Serialize)]
struct ArmFigures {
    arm: String,
    net_sat: Figure,
    net_sat_by_seed: Vec<f64>,
    net_over_off: f64,
    net_over_off_ci95: f64,
    net_over_proportional: f64,
    net_over_proportional_ci95: f64,
    /// The geometric mean, over the small members, of each one's earnings relative to the arm
    /// `off`.
    small_over_off: f64,
    small_over_off_ci95: f64,
    /// The same, relative to the control arm in which only the large members learn fees.
    small_over_abstaining: f64,
    small_over_abstaining_ci95: f64,
    /// The shares of all members and of the small ones that earn less than in `off`.
    below_off: f64,
    small_below_off: f64,
    /// The share of the members that earn over a tenth less than in the arm `alone`.
    tenth_less: f64,
    /// The share of the members for which a paired t-test over a seed's months confirms that loss.
    clearly_less: f64,
    /// The fees from customers.
    income_sat: Figure,
    /// The cost of circular payments, cycles and rebates.
    spent_sat: Figure,
    /// The fees from other members' circular payments.
    from_members_sat: Figure,
    moved_sat: Figure,
    /// The share of that amount which cycles moved.
    cycle_share: f64,
    failed_rebalance_htlcs: Figure,
    refused_cycles: Figure,
    unpaid_rebates_sat: Figure,
    /// The share of the members' channels that is depleted.
    depleted: Figure,
    /// The number of the customers' payments.
    payments: Figure,
    /// The share of those payments that arrived.
    delivered: Figure,
    failed_htlcs_per_payment: Figure,
    customer_fee_ppm: Figure,
}

fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len() as f64;
    values.sum::<f64>() / count
}

fn member_mean(month: &Month, quantity: fn(&Earnings) -> f64) -> f64 {
    mean(month.members.iter().map(quantity))
}

fn net_sat(month: &Month) -> f64 {
    member_mean(month, |member| member.net_msat as f64 / 1e3)
}

/// The ratio of two sums, and half of its 95 % interval.
fn paired_ratio(over: &[f64], under: &[f64]) -> (f64, f64) {
    let (ratio, deviations) = ratio(over.iter().copied().zip(under.iter().copied()));
    let (_, relative_ci95) = interval(&deviations);
    (ratio, ratio.abs() * relative_ci95)
}

/// A member's mean net earnings in the months of a seed.
fn member_net_sat(months: &[Month], index: usize) -> f64 {
    mean(months.iter().map(|month| month.members[index].net_msat as f64 / 1e3))
}

fn all_members(off: &[Month]) -> Vec<usize> {
    (0..off[0].members.len()).collect()
}

/// The indices of the small members. `off` holds one seed's months of the arm `off`.
pub(super) fn small_members(off: &[Month]) -> Vec<usize> {
    all_members(off).into_iter().filter(|index| member_net_sat(off, *index) < SMALL_SAT).collect()
}

/// One member's net earnings in two arms.
#[derive(Clone, Copy)]
struct PairedEarnings {
    own_sat: f64,
    control_sat: f64,
}

impl PairedEarnings {
    fn log_ratio(&self) -> f64 {
        ((self.own_sat.max(0.0) + PADDING_SAT) / (self.control_sat.max(0.0) + PADDING_SAT)).ln()
    }
}

fn share_below_off(seeds: &[Vec<PairedEarnings>]) -> f64 {
    mean(seeds.concat().iter().map(|member| f64::from(member.own_sat < member.control_sat)))
}

/// The geometric mean of the members' ratios, and half of its 95 % interval. The members of a seed
/// are not independent, so the interval is over seeds.
fn geometric_ratio(seeds: &[Vec<PairedEarnings>]) -> (f64, f64) {
    let log_mean = mean(seeds.concat().iter().map(PairedEarnings::log_ratio));
    let per_seed = mean(seeds.iter().map(|members| members.len() as f64));
    let deviation = |members: &Vec<PairedEarnings>| {
        members.iter().map(|member| member.log_ratio() - log_mean).sum::<f64>() / per_seed
    };
    let deviations: Vec<f64> = seeds.iter().map(deviation).collect();
    let (_, log_ci95) = interval(&deviations);
    (log_mean.exp(), log_mean.exp() * log_ci95)
}

/// The months of one arm (`own`), and those of the arms with the same group size that it is
/// compared with.
struct Comparison<'a> {
    own: &'a [Month],
    off: &'a [Month],
    /// Empty if the arm did not run, as are the next two.
    alone: &'a [Month],
    /// The control arm in which the small members keep their rates.
    abstaining: &'a [Month],
    proportional: &'a [Month],
    /// The number of months per seed.
    months: usize,
}

impl Comparison<'_> {
    /// The mean of a quantity over the months of each seed.
    fn by_seed(&self, arm: &[Month], quantity: impl Fn(&Month) -> f64) -> Vec<f64> {
        arm.chunks(self.months).map(|months| mean(months.iter().map(&quantity))).collect()
    }

    fn figure(&self, quantity: impl Fn(&Month) -> f64) -> Figure {
        let own = self.by_seed(self.own, &quantity);
        let (mean, ci95) = interval(&own);
        let (over_alone, over_alone_ci95) =
            paired_ratio(&own, &self.by_seed(self.alone, &quantity));
        Figure { mean, ci95, over_alone, over_alone_ci95, by_seed: own }
    }

    /// The share of the members whose mean loss against the arm `alone` exceeds both a tenth of
    /// their earnings there and `min_t` standard errors.
    fn share_losing(&self, min_t: f64) -> f64 {
        let mut is_losing = Vec::new();
        for (own, alone) in self.own.chunks(self.months).zip(self.alone.chunks(self.months)) {
            for index in 0..own[0].members.len() {
                let net = |month: &Month| month.members[index].net_msat as f64;
                let losses = || own.iter().zip(alone).map(|(own, alone)| net(alone) - net(own));
                let loss = mean(losses());
                let variance = mean(losses().map(|one| (one - loss).powi(2)));
                let error = (variance / (self.months - 1).max(1) as f64).sqrt();

                let is_large = loss > 0.1 * mean(alone.iter().map(net)).abs();
                is_losing.push(f64::from(is_large && loss > min_t * error));
            }
        }
        mean(is_losing.into_iter())
    }

    /// For each seed, the `included` members' earnings in this arm and in the arm `control`.
    fn members(
        &self,
        control: &[Month],
        included: fn(&[Month]) -> Vec<usize>,
    ) -> Vec<Vec<PairedEarnings>> {
        let mut seeds = Vec::new();
        let arms = self.own.chunks(self.months).zip(control.chunks(self.months));
        for ((own, control), off) in arms.zip(self.off.chunks(self.months)) {
            let paired = |index: usize| PairedEarnings {
                own_sat: member_net_sat(own, index),
                control_sat: member_net_sat(control, index),
            };
            seeds.push(included(off).into_iter().map(paired).collect());
        }
        seeds
    }

    fn figures(&self, arm: Arm) -> ArmFigures {
        let small = self.members(self.off, small_members);
        let (small_over_abstaining, small_over_abstaining_ci95) =
            geometric_ratio(&self.members(self.abstaining, small_members));
        let (small_over_off, small_over_off_ci95) = geometric_ratio(&small);

        let net_sat_by_seed = self.by_seed(self.own, net_sat);
        let (net_over_off, net_over_off_ci95) =
            paired_ratio(&net_sat_by_seed, &self.by_seed(self.off, net_sat));
        let (net_over_proportional, net_over_proportional_ci95) =
            paired_ratio(&net_sat_by_seed, &self.by_seed(self.proportional, net_sat));

        let per_member = |quantity: fn(&Month) -> f64| {
            self.figure(|month| quantity(month) / month.members.len() as f64)
        };
        let per_payment = |quantity: fn(&Month) -> u64| {
            self.figure(|month| quantity(month) as f64 / month.customers.payments as f64)
        };
        let moved_sat = per_member(|month| month.circular.moved_sat + month.cycles.moved_sat);
        let min_t = self.months.checked_sub(2).and_then(|index| T_QUANTILES_95.get(index));

        ArmFigures {
            arm: cli_name(&arm),
            net_sat: self.figure(net_sat),
            net_sat_by_seed,
            net_over_off,
            net_over_off_ci95,
            net_over_proportional,
            net_over_proportional_ci95,
            small_over_off,
            small_over_off_ci95,
            small_over_abstaining,
            small_over_abstaining_ci95,
            below_off: share_below_off(&self.members(self.off, all_members)),
            small_below_off: share_below_off(&small),
            tenth_less: self.share_losing(0.0),
            clearly_less: min_t.map_or(f64::NAN, |min_t| self.share_losing(*min_t)),
            income_sat: self
                .figure(|month| member_mean(month, |member| member.income_msat as f64 / 1e3)),
            spent_sat: self
                .figure(|month| member_mean(month, |member| member.spent_msat() as f64 / 1e3)),
            from_members_sat: self
                .figure(|month| member_mean(month, |member| member.from_members_msat as f64 / 1e3)),
            cycle_share: per_member(|month| month.cycles.moved_sat).mean / moved_sat.mean,
            moved_sat,
            failed_rebalance_htlcs: per_member(|month| {
                month.circular.failed_htlcs + month.cycles.failed_htlcs
            }),
            refused_cycles: per_member(|month| month.refused),
            unpaid_rebates_sat: per_member(|month| month.unpaid_msat as f64 / 1e3),
            depleted: self.figure(|month| {
                member_mean(month, |member| member.depleted)
                    / member_mean(month, |member| member.channels as f64)
            }),
            payments: self.figure(|month| month.customers.payments as f64),
            delivered: per_payment(|month| month.customers.delivered),
            failed_htlcs_per_payment: per_payment(|month| month.customers.failed_htlcs),
            customer_fee_ppm: self.figure(|month| {
                1e3 * month.customers.fees_msat as f64 / month.customers.delivered_sat as f64
            }),
        }
    }
}

impl Row {
    fn new(members: usize, results: &BTreeMap<Arm, Vec<Month>>, months: usize) -> Self {
        let months_of = |arm: Arm| results.get(&arm).map_or(&[][..], Vec::as_slice);
        let comparison = |arm: Arm| Comparison {
            own: months_of(arm),
            off: months_of(Arm::Off),
            alone: months_of(Arm::Alone),
            abstaining: arm.abstaining().map(months_of).unwrap_or_default(),
            proportional: months_of(Arm::Proportional),
            months,
        };

        let arms: Vec<ArmFigures> =
            results.keys().map(|arm| comparison(*arm).figures(*arm)).collect();
        let figures = |arm: Arm| arms.iter().find(|figures| figures.arm == cli_name(&arm));
        let compare = |over: Arm, under: Arm| {
            let both = figures(over).zip(figures(under));
            both.map(|(over, under)| paired_ratio(&over.net_sat_by_seed, &under.net_sat_by_seed))
                .unzip()
        };

        let (alone_over_off, alone_over_off_ci95) = compare(Arm::Alone, Arm::Off);
        let (together_over_alone, together_over_alone_ci95) = compare(Arm::Together, Arm::Alone);
        let (fees_over_off, fees_over_off_ci95) = compare(Arm::Fees, Arm::Off);
        let (fees_over_lndg, fees_over_lndg_ci95) = compare(Arm::Fees, Arm::Lndg);
        let (fees_over_proportional, fees_over_proportional_ci95) =
            compare(Arm::Fees, Arm::Proportional);
        let (fees_together_over_fees, fees_together_over_fees_ci95) =
            compare(Arm::FeesTogether, Arm::Fees);
        let (market_over_fees, market_over_fees_ci95) = compare(Arm::Market, Arm::Fees);

        Self {
            members,
            alone_over_off,
            alone_over_off_ci95,
            together_over_alone,
            together_over_alone_ci95,
            fees_over_off,
            fees_over_off_ci95,
            fees_over_lndg,
            fees_over_lndg_ci95,
            fees_over_proportional,
            fees_over_proportional_ci95,
            fees_together_over_fees,
            fees_together_over_fees_ci95,
            market_over_fees,
            market_over_fees_ci95,
            small_fees_over_off: figures(Arm::Fees).map(|fees| fees.small_over_off),
            small_fees_over_off_ci95: figures(Arm::Fees).map(|fees| fees.small_over_off_ci95),
            small_members: months_of(Arm::Off).chunks(months).flat_map(small_members).count(),
            arms,
        }
    }
}

impl Figure {
    /// The ratio to the arm `alone`, with its interval.
    fn relative(&self) -> String {
        with_interval(self.over_alone, self.over_alone_ci95)
    }
}

fn percent_or_dash(value: f64) -> String {
    if value.is_finite() { percent(value) } else { "-".to_owned() }
}

impl Report {
    pub(super) fn new(network: &Network, options: &Options, results: &Results) -> Self {
        let row = |(members, arms): (&usize, _)| Row::new(*members, arms, options.months.into());
        Self {
            experiment: "b11",
            graph: network.name.clone(),
            world: cli_name(&options.world),
            seeds: options.seeds,
            first_seed: options.first_seed,
            months: options.months,
            skipped_months: options.skip_months,
            payback_limit: !options.no_payback,
            settings: options.experiment.clone(),
            rows: results.iter().map(row).collect(),
        }
    }

    /// One table line for each group size and arm.
    fn lines<const N: usize>(&self, cells: fn(&ArmFigures) -> [String; N]) -> Vec<Vec<String>> {
        let mut lines = Vec::new();
        for row in &self.rows {
            for figures in &row.arms {
                let name = format!("{} {}", row.members, figures.arm);
                lines.push(std::iter::once(name).chain(cells(figures)).collect());
            }
        }
        lines
    }

    fn write_small_members(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = self.lines(|arm| {
            [
                percent_or_dash(arm.below_off),
                percent_or_dash(arm.small_below_off),
                with_interval(arm.small_over_off, arm.small_over_off_ci95),
                with_interval(arm.small_over_abstaining, arm.small_over_abstaining_ci95),
            ]
        });
        let title = "Members that earn less than off (small: below 100,000 sat in off):";
        table(
            f,
            title,
            &["members, arm", "of all", "of small", "small / off", "/ abstaining"],
            lines,
        )
    }

    fn write_learned_fees(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cell = |ratio: Option<f64>, ci95: Option<f64>| {
            with_interval(ratio.unwrap_or(f64::NAN), ci95.unwrap_or(f64::NAN))
        };
        let line = |row: &Row| {
            vec![
                row.members.to_string(),
                cell(row.fees_over_off, row.fees_over_off_ci95),
                cell(row.fees_over_lndg, row.fees_over_lndg_ci95),
                cell(row.fees_over_proportional, row.fees_over_proportional_ci95),
                cell(row.fees_together_over_fees, row.fees_together_over_fees_ci95),
            ]
        };
        let lines = self.rows.iter().filter(|row| row.fees_over_off.is_some()).map(line);
        let head = ["members", "/ off", "/ lndg", "/ proportional", "together / alone"];
        table(f, "Net earnings with learned fees:", &head, lines.collect())?;

        let market_line = |row: &Row| {
            let market = row.arms.iter().find(|figures| figures.arm == cli_name(&Arm::Market))?;
            Some(vec![
                row.members.to_string(),
                cell(row.market_over_fees, row.market_over_fees_ci95),
                with_interval(market.net_over_proportional, market.net_over_proportional_ci95),
            ])
        };
        let lines = self.rows.iter().filter_map(market_line).collect();
        table(f, "The same from market rates:", &["members", "/ fees", "/ proportional"], lines)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { graph, world, seeds, first_seed, months, .. } = self;
        writeln!(f, "b11: {graph}; {world} world")?;
        writeln!(f, "seeds: {seeds} from {first_seed}; months per seed: {months}")?;
        if self.skipped_months > 0 {
            writeln!(f, "month {} of each arm", self.skipped_months + 1)?;
        }
        if !self.payback_limit {
            writeln!(f, "without the payback limit")?;
        }
        for change in self.settings.changes() {
            writeln!(f, "{change}")?;
        }
        writeln!(f, "± half of the 95 % interval")?;

        let earnings = self.lines(|arm| {
            [
                number(arm.net_sat.mean, 0),
                with_interval(arm.net_over_off, arm.net_over_off_ci95),
                arm.net_sat.relative(),
                percent_or_dash(arm.tenth_less),
                percent_or_dash(arm.clearly_less),
            ]
        });
        let title = "Net earnings per member, and members that earn a tenth less than alone:";
        let head = ["members, arm", "sat", "/ off", "/ alone", "less", "clearly less"];
        table(f, title, &head, earnings)?;

        self.write_small_members(f)?;
        self.write_learned_fees(f)?;

        let rebalancing = self.lines(|arm| {
            [
                number(arm.spent_sat.mean, 0),
                arm.spent_sat.relative(),
                number(arm.moved_sat.mean / 1e6, 1),
                percent_or_dash(arm.cycle_share),
                number(arm.failed_rebalance_htlcs.mean, 0),
                percent_or_dash(arm.depleted.mean),
            ]
        });
        let title = "Rebalancing per member (spent in sat, moved in million sat, failed HTLCs):";
        let head = ["members, arm", "spent", "/ alone", "moved", "cycles", "failed", "depleted"];
        table(f, title, &head, rebalancing)?;

        let customers = self.lines(|arm| {
            [
                format!("{} %", number(100.0 * arm.delivered.mean, 1)),
                number(arm.failed_htlcs_per_payment.mean, 2),
                arm.failed_htlcs_per_payment.relative(),
                number(arm.customer_fee_ppm.mean, 0),
                arm.customer_fee_ppm.relative(),
            ]
        });
        let title = "Customers (failed HTLCs per payment, fees in ppm):";
        let head = ["members, arm", "delivered", "failed", "/ alone", "fees", "/ alone"];
        table(f, title, &head, customers)
    }
}
