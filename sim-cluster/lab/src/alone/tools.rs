//! How today's rebalancers choose pairs and amounts, each inside the loop that an operator needs
//! around it. All take their routes from lnd.
//!
//! They must never be made worse than the real tools: B7 holds each against its measured row.

use super::job::{Job, Reached};
use crate::benchmarks::BenchError;
use debal_rebalance::engine::simulated::{Request, Sender, Sent};
use rand::Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use sim_cluster::random::stream;

/// None of the loops sends less, sat.
const LEAST: u64 = 10_000;
/// The loops end after five minutes, which on real nodes are about so many HTLCs.
const HTLCS: usize = 500;

/// A rebalancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    /// Draws a pair and tries all that fits; probes where the last hop but one fails.
    Regolancer,
    /// `--reckless` with both ends named: the cheapest route, for all, a half, a quarter, a tenth.
    RebalanceLnd,
    /// Draws a source, probes for a route and then for its largest amount; high fees avoided.
    Bos,
    /// lnd's own sender with the last hop pinned, 5 % of the capacity at a time.
    Lndg,
}

impl Tool {
    pub const ALL: [Self; 4] = [Self::Regolancer, Self::RebalanceLnd, Self::Bos, Self::Lndg];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Regolancer => "regolancer",
            Self::RebalanceLnd => "rebalance-lnd",
            Self::Bos => "bos",
            Self::Lndg => "LNDg",
        }
    }

    pub async fn run<'a>(
        self,
        job: &Job<'a>,
        lnd: &mut Sender<'a>,
        seed: u64,
    ) -> Result<Reached, BenchError> {
        lnd.forget();
        let mut rng = stream(seed, self.name(), 0);
        let mut run = Run { job, lnd, paid: Vec::new(), htlcs: 0 };
        let work = async {
            match self {
                Self::Regolancer => while run.regolancer(&mut rng) {},
                Self::RebalanceLnd => run.rebalance_lnd(&mut rng),
                Self::Bos => run.in_turns(3, |run, to| run.bos(to, &mut rng)),
                // Asking again would get the same answer.
                Self::Lndg => run.in_turns(1, Run::lndg),
            }
            Ok(run.paid)
        };
        job.measure(work).await
    }
}

struct Run<'r, 'a> {
    job: &'r Job<'a>,
    lnd: &'r mut Sender<'a>,
    paid: Vec<u64>,
    htlcs: usize,
}

impl Run<'_, '_> {
    fn route(&self, from: &[u32], to: u32, sat: u64, time_pref: f64) -> Option<Vec<u32>> {
        if sat < LEAST || self.htlcs >= HTLCS {
            return None;
        }
        self.lnd.query(&Request { from, to: to ^ 1, sat, max_ppm: self.job.ask.max_ppm, time_pref })
    }

    fn send(&mut self, route: &[u32], sat: u64, settle: bool) -> Sent {
        let sent = self.lnd.send(route, sat, settle);
        self.htlcs += 1;
        self.paid.extend((settle && sent == Sent::Arrived).then_some(sat));
        sent
    }

    fn affordable(&self, route: &[u32], sat: u64) -> bool {
        let hops = self.job.network.map().price(route, sat * 1_000, 0, false).unwrap_or_default();
        let most = sat * 1_000 + sat * self.job.ask.max_ppm / 1_000;
        hops.first().is_some_and(|hop| hop.amount_msat <= most)
    }

    /// Route after route, until one carries the amount or lnd knows none.
    fn insist(
        &mut self,
        from: &[u32],
        to: u32,
        sat: u64,
        time_pref: f64,
        settle: bool,
    ) -> Option<Vec<u32>> {
        for _ in 0..100 {
            let route = self.route(from, to, sat, time_pref)?;
            match self.send(&route, sat, settle) {
                Sent::Arrived => return Some(route),
                Sent::Failed(_) => {}
                Sent::Unfit => break,
            }
        }
        None
    }

    /// Calls for each drained channel in turn, until each has failed so often in a row.
    fn in_turns(&mut self, patience: u8, mut call: impl FnMut(&mut Self, u32) -> bool) {
        let mut open: Vec<(u32, u8)> = self.job.drained.iter().map(|to| (*to, 0)).collect();
        while !open.is_empty() {
            open.retain_mut(|(to, failed)| {
                *failed = if call(self, *to) { 0 } else { *failed + 1 };
                *failed < patience
            });
        }
    }

    fn pairs(&self) -> Vec<(u32, u32)> {
        let job = self.job;
        let all = job.drained.iter().flat_map(|to| job.full.iter().map(|from| (*from, *to)));
        all.filter(|(from, to)| job.peer(*from) != job.peer(*to)).collect()
    }

    /// One call, which ends at its first payment.
    fn regolancer(&mut self, rng: &mut impl Rng) -> bool {
        let mut pairs = self.pairs();
        while let Some((from, to)) = pairs.choose(rng).copied() {
            let sat = self.job.spare(from).min(self.job.need(to));
            let route = self.route(&[from], to, sat, 0.0).unwrap_or_default();
            let sent = if route.is_empty() { Sent::Unfit } else { self.send(&route, sat, true) };
            match sent {
                Sent::Arrived => return true,
                Sent::Failed(at) if at + 2 == route.len() => {
                    let less = self.five_probes(&route, sat);
                    if less.is_some_and(|sat| self.send(&route, sat, true) == Sent::Arrived) {
                        return true;
                    }
                }
                Sent::Failed(_) => {}
                Sent::Unfit => pairs.retain(|pair| *pair != (from, to)),
            }
        }
        false
    }

    /// The least amount first, then bisection.
    fn five_probes(&mut self, route: &[u32], mut high: u64) -> Option<u64> {
        let (mut low, mut sat, mut good, mut probes) = (LEAST, LEAST, None, 0);
        while probes < 5 && high - low > high / 1_000 {
            if self.affordable(route, sat) {
                probes += 1;
                match self.send(route, sat, false) {
                    Sent::Arrived => (low, good) = (sat, Some(sat)),
                    _ => high = sat,
                }
            } else {
                low = sat;
            }
            sat = low.midpoint(high);
        }
        good
    }

    fn rebalance_lnd(&mut self, rng: &mut impl Rng) {
        // lnd lists channels by their peers' keys, which are random.
        let (job, mut pairs) = (self.job, self.pairs());
        let mut listed: Vec<u32> = job.ours().collect();
        listed.shuffle(rng);
        pairs
            .sort_by_key(|(from, to)| [to, from].map(|arc| listed.iter().position(|it| it == arc)));
        for percent in [100, 50, 25, 10] {
            for (from, to) in pairs.iter().copied() {
                let sat = || job.spare(from).min(job.need(to)) * percent / 100;
                while self.insist(&[from], to, sat(), -1.0, true).is_some() {}
            }
        }
    }

    /// One call. It thinks in peers, and lets any other pay that has little inbound.
    fn bos(&mut self, to: u32, rng: &mut impl Rng) -> bool {
        const STEP: u64 = 50_000;
        const LITTLE_INBOUND: u64 = 4_294_967;
        let job = self.job;
        let with = |arc: u32| job.ours().filter(move |other| job.peer(*other) == job.peer(arc));
        let half = with(to).map(|arc| job.capacity(arc) / 2).sum::<u64>();
        let need = half.saturating_sub(with(to).map(|arc| job.local(arc)).sum());
        let probe = rng.random_range(200_000..400_000).min(need);
        let lends = |from: &u32| {
            let inbound: u64 = with(*from).map(|arc| job.local(arc ^ 1)).sum();
            let has = job.sendable_msat(*from) / 1_000;
            job.peer(*from) != job.peer(to) && has > probe && inbound < LITTLE_INBOUND
        };
        let sources: Vec<u32> = job.ours().filter(lends).collect();
        let Some(from) = sources.choose(rng).filter(|_| need >= STEP) else { return false };
        let Some(route) = self.insist(&[*from], to, probe, 0.0, false) else { return false };
        let (mut low, mut high) = (0, need);
        while high - low > STEP {
            let sat = low.midpoint(high);
            if self.send(&route, sat, false) == Sent::Arrived { low = sat } else { high = sat }
        }
        let sat = low.max(probe);
        self.affordable(&route, sat) && self.send(&route, sat, true) == Sent::Arrived
    }

    fn lndg(&mut self, to: u32) -> bool {
        let job = self.job;
        let sat = job.need(to).min(job.capacity(to) / 20);
        let from: Vec<u32> = job
            .full
            .iter()
            .copied()
            .filter(|from| job.spare(*from) > sat && job.peer(*from) != job.peer(to))
            .collect();
        self.insist(&from, to, sat, 0.0, true).is_some()
    }
}
