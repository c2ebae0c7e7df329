//! Experiment B8: what does it take to refill one channel on a public graph?
//!
//! Routing nodes are drawn, each with new balances for the whole graph. A wish is one of its
//! drained channels back at half, paid by any full one, at 300 and 1,000 ppm in turn. It must never
//! leave out a wish for being hard.

use super::job::{Job, Reached, read};
use super::tools::Tool;
use super::{column, drive, ratio, row, with_interval};
use debal_bench::BenchError;
use debal_bench::experiment::Watch;
use debal_bench::report::{Column, Report, Row};
use debal_bench::states::balances_name;
use debal_learn::arcs::balances::Bimodal;
use debal_rebalance::ask::LEAST_SAT;
use debal_rebalance::map::Policy;
use debal_rebalance::model::{Line, Network, Sender};
use rand::Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use sim_cluster::balances::StartingBalances;
use sim_cluster::random::stream;
use sim_cluster::topology::{self, Graph, InboundFee};

/// Peers of a routing node.
const PEERS: std::ops::RangeInclusive<usize> = 20..=100;
/// Wishes of one node, at most.
const EACH: usize = 20;
/// So much of a wish fulfils it: bos stops a little short.
const FULFILLED: f64 = 0.9;

/// The table's columns.
pub const COLUMNS: [Column; 6] = [
    with_interval(column("fulfilled", "success", 2)),
    column("moved", "moved", 2),
    column("ppm", "ppm", 0),
    with_interval(column("htlcs_per_fulfilled", "HTLCs/success", 1)),
    column("htlcs_per_payment", "HTLCs/payment", 1),
    column("htlcs_per_million", "per M sat", 1),
];

/// What is drawn: metric and title.
pub const PLOTS: [(&str, &str); 2] =
    [("fulfilled", "Success ratio"), ("htlcs_per_fulfilled", "HTLCs per successful rebalance")];

/// How the hidden balances are drawn.
#[derive(Clone, Copy)]
pub struct Balances {
    pub shares: StartingBalances,
    /// The dearer side gets the smaller share in four of five channels, as on mainnet.
    pub realistic: bool,
}

impl Balances {
    /// What the first end of each channel holds, msat.
    fn draw(self, graph: &Graph, seed: u64) -> Vec<u64> {
        let mut held_msat = self.shares.draw(graph, seed);
        if self.realistic {
            let rng = &mut stream(seed, "emptier sides", 0);
            for (held, channel) in held_msat.iter_mut().zip(&graph.channels) {
                let [first, second] = channel.policies.map(|policy| policy.ppm);
                let emptier = Bimodal::dearer_side_empty(first.cmp(&second)).below(0.5);
                let rest = channel.capacity_msat() - *held;
                *held = if rng.random_bool(emptier) { rest.min(*held) } else { rest.max(*held) };
            }
        }
        held_msat
    }

    fn name(self) -> String {
        let prefix = if self.realistic { "realistic " } else { "" };
        format!("{prefix}{}", balances_name(self.shares))
    }
}

fn policy(policy: topology::Policy, inbound: InboundFee) -> Policy {
    Policy {
        base_msat: policy.base_msat.into(),
        ppm: policy.ppm.into(),
        delta: policy.cltv.into(),
        min_msat: policy.min_msat,
        max_msat: policy.max_msat,
        disabled: policy.disabled,
        inbound_msat: inbound.base_msat.into(),
        inbound_ppm: inbound.ppm.into(),
    }
}

fn network(graph: &Graph, me: usize, held_msat: Vec<u64>) -> Network {
    // A channel of ours that either end has switched off has a peer that is away.
    let usable = |channel: &topology::Channel| {
        let open = channel.policies.iter().any(|policy| !policy.disabled);
        channel.enabled_both_ways() || (open && !channel.ends.contains(&me))
    };
    let channels = graph.channels.iter().zip(held_msat).filter(|(channel, _)| usable(channel));
    let lines = channels.map(|(channel, msat)| {
        let ([one, other], [into_one, into_other]) = (channel.policies, channel.inbound);
        Line {
            ends: channel.ends.map(|end| if end == me { "me".to_owned() } else { end.to_string() }),
            capacity_sat: channel.capacity_sat,
            local_sat: msat / 1_000,
            policies: [policy(one, into_one), policy(other, into_other)],
        }
    });
    Network::new(&lines.collect::<Vec<_>>()).without_waiting()
}

/// Nodes with as many peers as a routing node has; in a small graph, with as many as any has.
fn routers(graph: &Graph) -> Vec<usize> {
    let peers = graph.neighbours(topology::Channel::enabled_both_ways);
    let most = peers.iter().map(Vec::len).filter(|count| count <= PEERS.end()).max().unwrap_or(0);
    let range = most.min(*PEERS.start())..=most;
    (0..).zip(&peers).filter(|(_, of)| range.contains(&of.len())).map(|(node, _)| node).collect()
}

/// By method: what it made of up to `most` wishes of one node. No tool stands for DEBAL.
async fn wishes(
    network: &Network,
    methods: &[Option<Tool>],
    most: usize,
    seed: u64,
) -> Result<Vec<Vec<Reached>>, BenchError> {
    let mut read = read(network).await?;
    let whole = Job::new(network, &read, Vec::new(), 0)?;
    let drained = whole.drained.iter().filter(|arc| whole.need(**arc) >= LEAST_SAT);
    let mut ids: Vec<u64> = drained.filter_map(|arc| Some(network.map().arc(*arc)?.id)).collect();
    ids.shuffle(&mut stream(seed, "wishes", 0));
    let (mut lnd, mut all) = (Sender::new(network), vec![Vec::new(); methods.len()]);
    for (id, turn) in ids.into_iter().take(most).zip(seed..) {
        let max_ppm = if turn.is_multiple_of(2) { 300 } else { 1_000 };
        let job = Job::new(network, &read, vec![id.to_string()], max_ppm)?;
        for (method, all) in methods.iter().zip(&mut all) {
            all.push(match method {
                Some(tool) => tool.run(&job, &mut lnd, id ^ seed).await?,
                None => job.debal(&mut read).await?,
            });
        }
    }
    Ok(all)
}

/// Wishes of one node are alike, so intervals are over nodes.
fn summed(name: &str, nodes: &[Vec<Reached>]) -> Row {
    type Of = fn(&Reached) -> f64;
    let per = |over: Of, under: Of| {
        ratio(nodes, |node| node.iter().map(over).sum(), |node| node.iter().map(under).sum())
    };
    let fulfilled: Of = |it| f64::from(it.sat >= FULFILLED * it.wished_sat);
    let metrics = [
        ("fulfilled", per(fulfilled, |_| 1.0)),
        ("moved", per(|it| it.sat / it.wished_sat, |_| 1.0)),
        ("ppm", per(|it| it.fee_msat * 1e3, |it| it.paid_sat)),
        ("htlcs_per_fulfilled", per(|it| it.htlcs, fulfilled)),
        ("htlcs_per_payment", per(|it| it.htlcs, |it| it.payments)),
        ("htlcs_per_million", per(|it| it.htlcs, |it| it.sat / 1e6)),
    ];
    row(name, metrics)
}

/// Runs so many wishes with the methods whose names contain one of the `words`, or with all.
pub fn run(
    graph: &Graph,
    balances: Balances,
    count: usize,
    words: &[String],
    watch: &mut Watch<'_>,
) -> Result<Report, BenchError> {
    let name = |method: &Option<Tool>| method.map_or("debal", Tool::name);
    let mut methods: Vec<_> = std::iter::once(None).chain(Tool::ALL.map(Some)).collect();
    let known = methods.iter().map(name).collect::<Vec<_>>().join(", ");
    methods.retain(|it| words.is_empty() || words.iter().any(|word| name(it).contains(word)));
    if methods.is_empty() {
        return Err(BenchError::Usage(format!("--methods matches none of {known}")));
    }
    let (routers, mut all) = (routers(graph), vec![Vec::new(); methods.len()]);
    let (mut done, mut seeds) = (0, 0);
    drive(async {
        while done < count {
            seeds += 1;
            watch(&format!("{done} of {count} rebalances"));
            let me = routers.choose(&mut stream(seeds, "router", 0));
            let me = me.filter(|_| done > 0 || seeds <= 20).ok_or_else(|| {
                let text = "no node has a depleted channel; try another --graph or --balances";
                BenchError::Usage(text.to_owned())
            })?;
            let network = network(graph, *me, balances.draw(graph, seeds));
            let node = wishes(&network, &methods, EACH.min(count - done), seeds).await?;
            done += node.first().map_or(0, Vec::len);
            all.iter_mut().zip(node).for_each(|(all, node)| all.push(node));
        }
        Ok(())
    })?;
    Ok(Report {
        experiment: "b8".to_owned(),
        graph: format!("{} nodes", graph.nodes.len()),
        seeds,
        state: balances.name(),
        rows: methods.iter().zip(&all).map(|(method, nodes)| summed(name(method), nodes)).collect(),
    })
}
