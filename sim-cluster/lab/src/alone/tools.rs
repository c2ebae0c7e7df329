//! Models of how other rebalancers choose pairs of channels and amounts. Each runs in the loop that
//! an operator would put around it, and takes its routes from a model of lnd.
//!
//! The models must not be worse than the real tools, so experiment B7 shows the tools' measured
//! HTLC counts beside them. Channels are given as the arcs that leave our node, and `arc ^ 1` is
//! the opposite direction.

use super::job::{Job, Measurement};
use crate::benchmarks::BenchError;
use debal_rebalance::engine::simulated::{Request, Sender, Sent};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use sim_cluster::random::stream;

const MIN_AMOUNT_SAT: u64 = 10_000;
/// The real loops end after five minutes, which is about this many HTLCs.
const MAX_HTLCS: usize = 500;
/// The most routes that are tried for one amount.
const MAX_ROUTES: usize = 100;
/// The most probes that regolancer sends to find an amount.
const MAX_PROBES: usize = 5;

/// lnd's `time_pref` for its default balance between a route's fee and its reliability.
const DEFAULT_TIME_PREF: f64 = 0.0;
/// lnd's `time_pref` for the cheapest route.
const CHEAPEST_TIME_PREF: f64 = -1.0;

/// Whether an HTLC moves funds, or only tests its route.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HtlcKind {
    Payment,
    Probe,
}

/// A rebalancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    /// Draws a pair of channels and tries the largest amount. If the last hop but one fails, it
    /// probes for a smaller amount.
    Regolancer,
    /// rebalance-lnd with `--reckless` and both channels given. It takes the cheapest route, for
    /// the whole amount and then for a half, a quarter and a tenth.
    RebalanceLnd,
    /// Balance of Satoshis. It draws a source channel, probes for a route, and then for that
    /// route's largest amount. It avoids high fees.
    Bos,
    /// LNDg, which lets lnd find the route to a fixed last hop, for 5 % of the capacity at a time.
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
    ) -> Result<Measurement, BenchError> {
        lnd.forget();
        let mut rng = stream(seed, self.name(), 0);
        let mut run = ToolRun { job, lnd, paid: Vec::new(), htlcs: 0 };

        let work = async {
            match self {
                Self::Regolancer => while run.regolancer(&mut rng) {},
                Self::RebalanceLnd => run.rebalance_lnd(&mut rng),
                Self::Bos => run.round_robin(3, |run, to| run.bos(to, &mut rng)),
                // LNDg gives up after one failure, because a second attempt would get the same
                // routes.
                Self::Lndg => run.round_robin(1, ToolRun::lndg),
            }
            Ok(run.paid)
        };
        job.measure(work).await
    }
}

struct ToolRun<'r, 'a> {
    job: &'r Job<'a>,
    lnd: &'r mut Sender<'a>,
    /// The amount of each settled payment, in sat.
    paid: Vec<u64>,
    htlcs: usize,
}

impl ToolRun<'_, '_> {
    fn route(&self, from: &[u32], to: u32, sat: u64, time_pref: f64) -> Option<Vec<u32>> {
        if sat < MIN_AMOUNT_SAT || self.htlcs >= MAX_HTLCS {
            return None;
        }
        self.lnd.query(&Request {
            from,
            to: to ^ 1,
            sat,
            max_ppm: self.job.request.max_ppm,
            time_pref,
        })
    }

    fn send(&mut self, route: &[u32], sat: u64, kind: HtlcKind) -> Sent {
        let settle = kind == HtlcKind::Payment;
        let sent = self.lnd.send(route, sat, settle);
        self.htlcs += 1;
        self.paid.extend((settle && sent == Sent::Arrived).then_some(sat));
        sent
    }

    /// Sends a payment, and returns whether it has settled.
    fn pay(&mut self, route: &[u32], sat: u64) -> bool {
        self.send(route, sat, HtlcKind::Payment) == Sent::Arrived
    }

    /// Whether the route's fee for this amount is within the job's limit.
    fn is_affordable(&self, route: &[u32], sat: u64) -> bool {
        let hops = self
            .job
            .network
            .routing_graph()
            .price(route, sat * 1_000, 0, false)
            .unwrap_or_default();
        let max_msat = sat * 1_000 + sat * self.job.request.max_ppm / 1_000;
        hops.first().is_some_and(|hop| hop.amount_msat <= max_msat)
    }

    /// Tries routes until one carries the amount, and returns that route. `None` if lnd finds no
    /// more.
    fn try_routes(
        &mut self,
        from: &[u32],
        to: u32,
        sat: u64,
        time_pref: f64,
        kind: HtlcKind,
    ) -> Option<Vec<u32>> {
        for _ in 0..MAX_ROUTES {
            let route = self.route(from, to, sat, time_pref)?;
            match self.send(&route, sat, kind) {
                Sent::Arrived => return Some(route),
                Sent::Failed(_) => {}
                Sent::Unfit => break,
            }
        }
        None
    }

    /// Calls the tool for each drained channel in turn, until each has failed `max_failures` times
    /// in a row.
    fn round_robin(&mut self, max_failures: u8, mut call: impl FnMut(&mut Self, u32) -> bool) {
        let mut open: Vec<(u32, u8)> = self.job.drained.iter().map(|to| (*to, 0)).collect();
        while !open.is_empty() {
            open.retain_mut(|(to, failed)| {
                *failed = if call(self, *to) { 0 } else { *failed + 1 };
                *failed < max_failures
            });
        }
    }

    /// All pairs of a source and a target that have different peers.
    fn pairs(&self) -> Vec<(u32, u32)> {
        let job = self.job;
        let all = job.drained.iter().flat_map(|to| job.full.iter().map(|from| (*from, *to)));
        all.filter(|(from, to)| job.peer(*from) != job.peer(*to)).collect()
    }

    /// One call of regolancer, which ends with its first payment. Returns whether it has paid.
    fn regolancer(&mut self, rng: &mut impl RngExt) -> bool {
        let mut pairs = self.pairs();
        while let Some((from, to)) = pairs.choose(rng).copied() {
            let sat = self.job.spare(from).min(self.job.need(to));
            let route = self.route(&[from], to, sat, DEFAULT_TIME_PREF).unwrap_or_default();
            let sent = if route.is_empty() {
                Sent::Unfit
            } else {
                self.send(&route, sat, HtlcKind::Payment)
            };
            match sent {
                Sent::Arrived => return true,
                Sent::Failed(hop) if hop + 2 == route.len() => {
                    let smaller = self.probe_amount(&route, sat);
                    if smaller.is_some_and(|sat| self.pay(&route, sat)) {
                        return true;
                    }
                }
                Sent::Failed(_) => {}
                Sent::Unfit => pairs.retain(|pair| *pair != (from, to)),
            }
        }
        false
    }

    /// Probes for the largest amount below `high`: first the minimum, and then by bisection.
    fn probe_amount(&mut self, route: &[u32], mut high: u64) -> Option<u64> {
        let mut low = MIN_AMOUNT_SAT;
        let mut sat = MIN_AMOUNT_SAT;
        let mut largest = None;
        let mut probes = 0;
        while probes < MAX_PROBES && high - low > high / 1_000 {
            if self.is_affordable(route, sat) {
                probes += 1;
                match self.send(route, sat, HtlcKind::Probe) {
                    Sent::Arrived => {
                        low = sat;
                        largest = Some(sat);
                    }
                    _ => high = sat,
                }
            } else {
                low = sat;
            }
            sat = low.midpoint(high);
        }
        largest
    }

    fn rebalance_lnd(&mut self, rng: &mut impl RngExt) {
        // lnd lists channels by their peers' keys, which are random.
        let job = self.job;
        let mut pairs = self.pairs();
        let mut listed: Vec<u32> = job.ours().collect();
        listed.shuffle(rng);
        pairs.sort_by_key(|(from, to)| {
            [to, from].map(|arc| listed.iter().position(|listed_arc| listed_arc == arc))
        });

        for percent in [100, 50, 25, 10] {
            for (from, to) in pairs.iter().copied() {
                let sat = || job.spare(from).min(job.need(to)) * percent / 100;
                let kind = HtlcKind::Payment;
                while self.try_routes(&[from], to, sat(), CHEAPEST_TIME_PREF, kind).is_some() {}
            }
        }
    }

    /// One call of bos. It adds up the channels of each peer, and takes any other peer with little
    /// inbound liquidity as a source.
    fn bos(&mut self, to: u32, rng: &mut impl RngExt) -> bool {
        const STEP_SAT: u64 = 50_000;
        const MAX_INBOUND_SAT: u64 = 4_294_967;

        let job = self.job;
        let channels_with_peer =
            |arc: u32| job.ours().filter(move |other| job.peer(*other) == job.peer(arc));
        let half = channels_with_peer(to).map(|arc| job.capacity(arc) / 2).sum::<u64>();
        let need = half.saturating_sub(channels_with_peer(to).map(|arc| job.local(arc)).sum());
        let probe = rng.random_range(200_000..400_000).min(need);

        let is_source = |from: &u32| {
            let inbound: u64 = channels_with_peer(*from).map(|arc| job.local(arc ^ 1)).sum();
            let sendable_sat = job.sendable_msat(*from) / 1_000;
            job.peer(*from) != job.peer(to) && sendable_sat > probe && inbound < MAX_INBOUND_SAT
        };
        let sources: Vec<u32> = job.ours().filter(is_source).collect();
        let Some(from) = sources.choose(rng).filter(|_| need >= STEP_SAT) else { return false };

        let route = self.try_routes(&[*from], to, probe, DEFAULT_TIME_PREF, HtlcKind::Probe);
        let Some(route) = route else { return false };

        // Bisect for the largest amount that the route carries.
        let mut low = 0;
        let mut high = need;
        while high - low > STEP_SAT {
            let sat = low.midpoint(high);
            let has_arrived = self.send(&route, sat, HtlcKind::Probe) == Sent::Arrived;
            if has_arrived { low = sat } else { high = sat }
        }

        let sat = low.max(probe);
        self.is_affordable(&route, sat) && self.pay(&route, sat)
    }

    /// One rebalance of LNDg. Returns whether it has paid.
    fn lndg(&mut self, to: u32) -> bool {
        let job = self.job;
        let sat = job.need(to).min(job.capacity(to) / 20);
        let from: Vec<u32> = job
            .full
            .iter()
            .copied()
            .filter(|from| job.spare(*from) > sat && job.peer(*from) != job.peer(to))
            .collect();
        self.try_routes(&from, to, sat, DEFAULT_TIME_PREF, HtlcKind::Payment).is_some()
    }
}
