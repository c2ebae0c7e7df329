//! The command and the agent on a node whose customers pay, and whose peers misbehave.

mod cases;
mod elsewhere;
mod seeded;

use crate::manager::{NOW, World, manager, terms};
use debal_rebalance::Options;
use debal_rebalance::engine::simulated::{
    CustomerPayment, Network, PeerFault, SentHtlc, SimulatedChannel, Splice, read,
};
use debal_rebalance::manager::{LiquidityManager, Mode, Terms};
use debal_rebalance::search::report::Report;
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};
use debal_rebalance::search::{RunNode, run};
use std::time::Duration;
use tempfile::TempDir;

const SOURCE_SAT: u64 = 10_000_000;
const TARGET_SAT: u64 = 2_000_000;

/// Our full channels with `source0`, ... and our empty ones with `target0`, ... Each of these peers
/// has a channel with every hub, of which `hub0` is the cheapest.
#[derive(Clone, Copy, Debug)]
struct Shape {
    sources: usize,
    targets: usize,
    hubs: usize,
    /// The largest HTLC into a target, which splits its rebalance into parts.
    part_sat: u64,
}

impl Shape {
    const SIMPLE: Self = Self { sources: 1, targets: 1, hubs: 2, part_sat: TARGET_SAT };

    fn lines(self) -> Vec<SimulatedChannel> {
        let mut text = "network busy\n".to_owned();
        let mut connect = |peer: String, capacity_sat: u64, percent: u64| {
            text +=
                &format!("me {peer} {capacity_sat} {} 0 0 0 0 0 0\n", capacity_sat * percent / 100);
            for hub in 0..self.hubs {
                text +=
                    &format!("hub{hub} {peer} 100000000 50000000 0 {} 0 0 0 0\n", 50 + 10 * hub);
            }
        };
        (0..self.sources).for_each(|index| connect(format!("source{index}"), SOURCE_SAT, 95));
        (0..self.targets).for_each(|index| connect(format!("target{index}"), TARGET_SAT, 5));

        let mut lines = read(&text).swap_remove(0).1;
        for line in lines.iter_mut().filter(|line| line.capacity_sat == TARGET_SAT) {
            line.policies[1].max_msat = self.part_sat * 1_000;
        }
        lines
    }
}

struct BusyNode {
    world: World,
    state: TempDir,
}

impl BusyNode {
    fn new(shape: Shape) -> Self {
        Self::on(Network::new(&shape.lines()))
    }

    fn on(network: Network) -> Self {
        let world = World { network: network.recording(), ..World::new(&[]) };
        Self { world, state: tempfile::tempdir().unwrap() }
    }

    fn with_fault(self, alias: &str, fault: PeerFault) -> Self {
        self.world.network.set_fault(alias, Some(fault));
        self
    }

    fn sent(&self) -> Vec<SentHtlc> {
        self.world.network.sent_htlcs()
    }

    fn stuck(&self) -> Vec<SentHtlc> {
        self.sent().into_iter().filter(|htlc| htlc.is_pending).collect()
    }

    async fn percent(&self, peer: &str) -> u64 {
        let channel = self.world.channel_with(peer).await;
        (channel.local_sat + channel.splice_in_sat()) * 100 / channel.capacity_sat
    }

    /// A customer's payment that settles at once.
    async fn customer(&self, from: &str, to: &str, sat: u64) -> CustomerPayment {
        CustomerPayment {
            incoming: self.world.channel_with(from).await.id,
            outgoing: self.world.channel_with(to).await.id,
            sat,
            pending_for: Duration::ZERO,
            settles: true,
        }
    }

    fn forward_after(&self, delay_ms: u64, payment: CustomerPayment) {
        let network = self.world.network.clone();
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            network.forward_customer(payment).await;
        });
    }

    /// `debal rebalance --to-half --floor N% --ceiling 55%`
    async fn command(&self, floor_percent: u64) -> Report {
        let ask = NamedRequest {
            from: vec![],
            to: vec![],
            avoid: vec![],
            aim: RequestedAmount::Share(50),
            max_ppm: 500,
        };
        let terms = run::Terms { state: Some(self.state.path().into()), ..run::Terms::default() };
        let options = Options {
            floor_percent: Some(floor_percent),
            ceiling_percent: Some(55),
            ..Options::default()
        };

        let node = RunNode::new(&self.world);
        let request = (&ask, &terms, &options);
        run::execute_named(node, request, NOW, &mut |_, _, _| {}, &mut |_| {})
            .await
            .unwrap()
            .0
            .report
    }

    /// Starts an agent that keeps every channel at half. It remembers only what is on disk.
    fn agent(&self, floor_percent: u32) -> LiquidityManager<'_> {
        let terms = Terms { floor_ppm: Some(floor_percent * 10_000), ..terms(Mode::Act) };
        let (agent, _) = manager(&self.world, terms, self.state.path());
        agent.approvals.update_policy(|policy| policy.enforce_target = true);
        agent
    }

    /// Pays proposals until none is left.
    async fn round(&self, agent: &mut LiquidityManager<'_>, minute: u64) {
        let now_s = NOW + minute * 60;
        agent.end_open().await.unwrap();

        for _ in 0..50 {
            let proposals = self.world.plan(agent, now_s).await;
            let Some(best) = proposals.first() else { return };
            agent.pay_circular(best, now_s).await.unwrap();
        }
        panic!("the agent does not come to rest");
    }
}

fn reason_of<'a>(report: &'a Report, peer: &str) -> Option<&'a str> {
    let row = report.channels.iter().find(|row| row.name == peer)?;
    row.reason.as_ref().map(|reason| reason.code)
}

fn count_through(htlcs: &[SentHtlc], alias: &str) -> usize {
    htlcs.iter().filter(|htlc| htlc.via.iter().any(|node| node == alias)).count()
}
