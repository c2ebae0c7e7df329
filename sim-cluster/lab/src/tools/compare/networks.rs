//! Generates seeded families of networks for the solver comparison. Their links use every optional
//! field, unless the caller omits it.
//!
//! A family first draws links without minimum amounts that can carry all supplies, so every problem
//! has a plan. Cheaper links with a minimum amount, and disabled links (`off`), are then added
//! beside them.

use std::collections::BTreeMap;

use debal_plan::solver::exact::Decimal;
use debal_plan::solver::network::{Link, NetworkDefinition, Place};
use debal_plan::solver::plan::{Mode, Problem};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Failure;
use super::instances::{self, decimal};

/// The planner was tuned on networks like the first five, and not on the last two.
pub const FAMILIES: [Family; 7] = [
    Family { name: "hubs", draw: hubs, small: 288, large: 1_144 },
    Family { name: "transport", draw: transport, small: 7, large: 25 },
    Family { name: "chain", draw: chain, small: 12, large: 80 },
    Family { name: "grid", draw: grid, small: 6, large: 14 },
    Family { name: "lightning", draw: lightning, small: 50, large: 500 },
    Family { name: "depots", draw: depots, small: 6, large: 18 },
    Family { name: "calendar", draw: calendar, small: 8, large: 50 },
];

/// An optional field of a link. Tags are always present, because they tell parallel links apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    FixedFee,
    TimeSec,
    Capacity,
    MinAmount,
    TransferLimit,
    Off,
}

impl Field {
    pub const ALL: [Field; 6] = [
        Field::FixedFee,
        Field::TimeSec,
        Field::Capacity,
        Field::MinAmount,
        Field::TransferLimit,
        Field::Off,
    ];

    fn remove_from(self, links: &mut Vec<Link>) {
        links.retain(|link| !(link.off && self == Field::Off));
        for link in links {
            match self {
                Field::FixedFee => link.fixed_fee = Decimal::ZERO,
                Field::TimeSec => link.time_sec = Decimal::ZERO,
                Field::Capacity => link.capacity = None,
                Field::MinAmount => link.min_amount = 0,
                Field::TransferLimit => link.transfer_limit = None,
                Field::Off => {}
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Size {
    /// Both the planner and HiGHS usually prove their plans optimal.
    Small,
    /// Both usually reach the time limit.
    Large,
}

impl Size {
    pub fn name(self) -> &'static str {
        if self == Size::Small { "small" } else { "large" }
    }
}

pub struct Family {
    pub name: &'static str,
    draw: fn(&mut Draft, usize) -> Result<(), Failure>,
    /// The argument of `draw` for each size.
    small: usize,
    large: usize,
}

impl Family {
    pub fn problem(
        &self,
        size: Size,
        omitted: &[Field],
        mode: Mode,
        seed: u64,
    ) -> Result<Problem, Failure> {
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let mut draft = Draft { rng, supplies: BTreeMap::new(), links: Vec::new() };
        (self.draw)(&mut draft, if size == Size::Small { self.small } else { self.large })?;
        draft.add_optional_fields();

        let Draft { supplies, mut links, .. } = draft;
        omitted.iter().for_each(|field| field.remove_from(&mut links));
        let places = supplies.keys().map(|&number| Place { id: name(number), hub: None }).collect();
        let network = NetworkDefinition { places, links, auto_intra: false }.build()?;
        let current = supplies.values().map(|supply| supply.max(&0).unsigned_abs()).collect();
        let target = supplies.values().map(|supply| Some(supply.min(&0).unsigned_abs())).collect();
        Ok(Problem::new(network, current, target, Vec::new(), mode)?)
    }
}

fn name(place: usize) -> String {
    format!("p{place}")
}

/// The ranges from which the fees and the duration of one kind of link are drawn.
struct Tariff {
    fee_ppm: [u64; 2],
    fixed_fee: [u64; 2],
    time_sec: [u64; 2],
}

/// A network that is being drawn. Places are numbered.
struct Draft {
    rng: ChaCha8Rng,
    supplies: BTreeMap<usize, i64>,
    links: Vec<Link>,
}

impl Draft {
    fn random_in(&mut self, [lowest, highest]: [u64; 2]) -> u64 {
        self.rng.random_range(lowest..=highest)
    }

    /// A random index below `count`.
    fn random_index(&mut self, count: usize) -> usize {
        self.rng.random_range(0..count)
    }

    fn link(
        &mut self,
        from: usize,
        to: usize,
        tariff: &Tariff,
        capacity: Option<u64>,
    ) -> &mut Link {
        // Registers both ends as places, even if they have no supply.
        self.add_demand(from, to, 0);
        let link = Link {
            src: name(from),
            dest: name(to),
            variable_fee: decimal(self.random_in(tariff.fee_ppm), 6),
            fixed_fee: decimal(self.random_in(tariff.fixed_fee), 0),
            time_sec: decimal(self.random_in(tariff.time_sec), 0),
            capacity,
            ..Link::default()
        };
        self.links.push_mut(link)
    }

    /// Adds `amount` to the supply of `from`, and to the demand of `to`.
    fn add_demand(&mut self, from: usize, to: usize, amount: u64) {
        *self.supplies.entry(from).or_default() += amount.cast_signed();
        *self.supplies.entry(to).or_default() -= amount.cast_signed();
    }

    /// Adds a parallel link to some links: for a quarter, one at half the price with a minimum
    /// amount, and for a tenth, a free one that is off. A third of all links then get a transfer
    /// limit.
    fn add_optional_fields(&mut self) {
        let surpluses = self.supplies.values().filter(|supply| **supply > 0);
        let total: u64 = surpluses.clone().map(|supply| supply.unsigned_abs()).sum();
        let mean_surplus = total / surpluses.count().max(1) as u64;
        let half = |number: Decimal| decimal(number.scaled(6).unwrap_or(0) as u64 / 2, 6);

        for link in self.links.clone() {
            if link.min_amount == 0 && self.random_index(4) == 0 {
                let capacity = link.capacity.unwrap_or(u64::MAX).min(2 * mean_surplus);
                let min_amount = capacity * self.random_in([10, 60]) / 100;
                self.links.push(Link {
                    variable_fee: half(link.variable_fee),
                    time_sec: half(link.time_sec),
                    capacity: Some(capacity),
                    min_amount,
                    ..link.clone()
                });
            }
            if self.random_index(10) == 0 {
                self.links.push(Link {
                    src: link.src,
                    dest: link.dest,
                    off: true,
                    ..Link::default()
                });
            }
        }

        for (number, link) in self.links.iter_mut().enumerate() {
            link.tags = vec![format!("t{number}")];
            link.transfer_limit = self.rng.random_ratio(1, 3).then_some(total / 4 + 1);
        }
    }
}

/// A network of hubs with leaves attached to them, which has `edges` links.
fn hubs(draft: &mut Draft, edges: usize) -> Result<(), Failure> {
    let problem = instances::charged("hub", edges, Mode::Cheapest, draft.rng.random())?;
    draft.supplies = problem.supplies().iter().copied().enumerate().collect();
    for edge in problem.network.edges() {
        let [src, dest] = [edge.tail, edge.head].map(|place| name(place as usize));
        draft.links.push(Link { src, dest, ..edge.link.clone() });
    }
    Ok(())
}

/// `count` accounts pay as many others, and every pair has a link.
fn transport(draft: &mut Draft, count: usize) -> Result<(), Failure> {
    let tariff = Tariff { fee_ppm: [1_000, 8_000], fixed_fee: [50, 400], time_sec: [60, 600] };
    for from in 0..count {
        for to in count..2 * count {
            draft.link(from, to, &tariff, None);
        }
        for _ in 0..4 {
            let to = count + draft.random_index(count);
            let amount = draft.random_in([2_500, 25_000]);
            draft.add_demand(from, to, amount);
        }
    }
    Ok(())
}

/// A sequence of `stages`, crossed by three parallel paths (lanes) of expensive links. Cheap links
/// with a minimum amount can skip stages and change lanes.
fn chain(draft: &mut Draft, stages: usize) -> Result<(), Failure> {
    const LANES: usize = 3;
    let retail = Tariff { fee_ppm: [4_000, 9_000], fixed_fee: [0, 20], time_sec: [600, 3_600] };
    let bulk = Tariff { fee_ppm: [200, 3_000], fixed_fee: [10, 100], time_sec: [30, 900] };
    let place = |stage: usize, lane: usize| stage.min(stages - 1) * LANES + lane;
    for from in 0..(stages - 1) * LANES {
        let stage = from / LANES;
        draft.link(from, from + LANES, &retail, None);
        for _ in 0..2 {
            let to = place(stage + 1 + draft.random_index(3), draft.random_index(LANES));
            let minimum = draft.random_in([10_000, 80_000]);
            let capacity = minimum * draft.random_in([2, 5]);
            draft.link(from, to, &bulk, Some(capacity)).min_amount = minimum;
        }
    }

    for _ in 0..stages * 2 / 3 {
        let stage = draft.random_index(stages - 1);
        let lane = draft.random_index(LANES);
        let to = place(stage + 3 + draft.random_index(13), lane);
        let amount = draft.random_in([5_000, 60_000]);
        draft.add_demand(place(stage, lane), to, amount);
    }
    Ok(())
}

/// A square grid, whose capacities are a little above the loads of a random feasible plan.
fn grid(draft: &mut Draft, side: usize) -> Result<(), Failure> {
    let cells = side * side;
    let distance = |one: usize, other: usize| {
        (one / side).abs_diff(other / side) + (one % side).abs_diff(other % side)
    };
    let neighbours = |cell: usize| (0..cells).filter(move |&other| distance(cell, other) == 1);

    let mut loads: BTreeMap<[usize; 2], u64> = BTreeMap::new();
    for _ in 0..cells / 4 {
        let mut at = draft.random_index(cells);
        let end = draft.random_index(cells);
        let amount = draft.random_in([1_000, 10_000]);
        draft.add_demand(at, end, amount);
        while at != end {
            let closer: Vec<usize> =
                neighbours(at).filter(|&next| distance(next, end) < distance(at, end)).collect();
            let next = closer[draft.random_index(closer.len())];
            *loads.entry([at, next]).or_default() += amount;
            at = next;
        }
    }

    let tariff = Tariff { fee_ppm: [1_000, 10_000], fixed_fee: [20, 200], time_sec: [10, 300] };
    for from in 0..cells {
        for to in neighbours(from) {
            let load = loads.get(&[from, to]).copied().unwrap_or(0);
            let capacity = load * draft.random_in([100, 120]) / 100 + draft.random_in([500, 3_000]);
            draft.link(from, to, &tariff, Some(capacity));
        }
    }
    Ok(())
}

/// Channels by preferential attachment, with mostly one-sided balances as capacities.
fn lightning(draft: &mut Draft, nodes: usize) -> Result<(), Failure> {
    // A node is added once for each of its channels, so a draw favours well-connected nodes.
    let mut ends = vec![0, 1, 2];
    let mut balances: BTreeMap<[usize; 2], u64> = BTreeMap::new();
    for node in 3..nodes {
        let known = ends.len();
        for _ in 0..3 {
            let peer = ends[draft.random_index(known)];
            let size = [1, 1, 2, 2, 3, 5, 5, 10, 20, 50][draft.random_index(10)] * 1_000_000;
            let percents = [[1, 10], [90, 99], [10, 90]][draft.random_index(3)];
            let balance = size * draft.random_in(percents) / 100;
            balances.extend([([node, peer], balance), ([peer, node], size - balance)]);
            ends.extend([node, peer]);
        }
    }

    for (&[from, to], &balance) in &balances {
        let fee_ppm = [0, 1, 1, 10, 50, 100, 200, 500, 1_000, 2_500][draft.random_index(10)];
        let fixed_fee = [0, 0, 0, 0, 1, 1, 1, 5][draft.random_index(8)];
        let tariff = Tariff { fee_ppm: [fee_ppm; 2], fixed_fee: [fixed_fee; 2], time_sec: [1, 10] };
        draft.link(from, to, &tariff, Some(balance));
    }

    // Each demand runs from the start to the end of a random walk whose balances can carry it, so
    // the problem is feasible.
    for _ in 0..nodes / 6 {
        let mut at = draft.random_index(nodes);
        let amount = draft.random_in([50_000, 2_000_000]);
        for _ in 0..8 {
            let leaving = balances.range([at, 0]..[at + 1, 0]);
            let reachable: Vec<usize> =
                leaving.filter(|(_, left)| **left >= amount).map(|(&[_, to], _)| to).collect();
            let Some(&next) = reachable.choose(&mut draft.rng) else { break };
            balances.entry([at, next]).and_modify(|left| *left -= amount);
            draft.add_demand(at, next, amount);
            at = next;
        }
    }
    Ok(())
}

/// Facility location: one treasury pays its customers through `count` providers, each with a large
/// fixed fee and a limit.
fn depots(draft: &mut Draft, count: usize) -> Result<(), Failure> {
    let opening = Tariff { fee_ppm: [0, 1_000], fixed_fee: [500, 1_500], time_sec: [600, 1_800] };
    let payout = Tariff { fee_ppm: [1_000, 20_000], fixed_fee: [0, 20], time_sec: [10, 300] };
    let customers = count + 1..=4 * count;
    let mut total = 0;
    for customer in customers.clone() {
        let amount = draft.random_in([5_000, 35_000]);
        draft.add_demand(0, customer, amount);
        total += amount;
    }

    for provider in 1..=count {
        let capacity = total * draft.random_in([150, 450]) / 100 / count as u64;
        draft.link(0, provider, &opening, Some(capacity));
        for customer in customers.clone() {
            draft.link(provider, customer, &payout, None);
        }
    }
    Ok(())
}

/// Lot sizing over `days`, with one place for each account and day. The first of four accounts has
/// the funds and holds them for free. The other three have daily expenses, and trade the fixed fees
/// of transfers against the cost of holding a balance.
fn calendar(draft: &mut Draft, days: usize) -> Result<(), Failure> {
    const ACCOUNTS: usize = 4;
    let saving = Tariff { fee_ppm: [0, 0], fixed_fee: [0, 0], time_sec: [0, 0] };
    let holding = Tariff { fee_ppm: [1_000, 3_000], fixed_fee: [0, 0], time_sec: [50, 150] };
    let transfer = Tariff { fee_ppm: [100, 900], fixed_fee: [40, 160], time_sec: [60, 600] };
    for place in 0..days * ACCOUNTS {
        let account = place % ACCOUNTS;
        if place / ACCOUNTS + 1 < days {
            draft.link(
                place,
                place + ACCOUNTS,
                if account == 0 { &saving } else { &holding },
                None,
            );
        }
        if account > 0 {
            let expense = draft.random_in([1_000, 20_000]);
            draft.add_demand(0, place, expense);
            let limit = draft.random_in([20_000, 60_000]);
            draft.link(place - account, place, &transfer, Some(limit));
        }
        if account > 1 {
            draft.link(place - 1, place, &transfer, None);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use debal_plan::solver::plan::solve;

    use super::*;

    #[test]
    fn every_family_has_each_field_unless_it_is_omitted_and_has_a_plan_at_once() {
        let fields = |link: &Link| {
            [
                link.fixed_fee != Decimal::ZERO,
                link.time_sec != Decimal::ZERO,
                link.capacity.is_some(),
                link.min_amount > 0,
                link.transfer_limit.is_some(),
                link.off,
            ]
        };
        for family in &FAMILIES {
            for omitted in Field::ALL {
                let problem = family.problem(Size::Small, &[omitted], Mode::Cheapest, 1).unwrap();
                for (index, field) in Field::ALL.into_iter().enumerate() {
                    let mut edges = problem.network.edges().iter();
                    let is_present = edges.any(|edge| fields(&edge.link)[index]);
                    assert_eq!(is_present, field != omitted, "{} {field:?}", family.name);
                }
                assert!(solve(&problem, &mut |_| false).is_ok(), "{} {omitted:?}", family.name);
            }
        }
    }
}
