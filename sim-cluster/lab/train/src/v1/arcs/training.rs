//! Training: log-likelihood of what payers of generated networks learned next.
//!
//! It must never see a graph that comes from a file, nor a seed that is measured: its cases have
//! their own seeds. A step draws from its own stream, so a stop and a resume change nothing.

pub use crate::arcs::optimizer::{CI, Effort, FULL, LAYERS, State};

use super::history::{Fees, History, Look, PayerResult, Publish, Sharing};
use crate::arcs::module::{Inputs, Label, Labels, Module};
use crate::arcs::optimizer::adam;
use crate::draw::Draw;
use crate::v1::world::demand::payments;
use crate::v1::world::graphs::{Generator, GraphSource};
use crate::v1::world::payments::regime;
use crate::{Error, Progress, Watch, pool, world};
use debal_learn::arcs::{Features, Graph, HopResult};
use debal_topology::balances::StartingBalances;

/// First seed of the training's networks.
const TRAINING: u64 = 7 << 40;
/// First seed of the networks that choose when to stop.
const CHECKING: u64 = 8 << 40;
/// Payments per channel of a whole run, as in B4: 120,000 over 25,201.
const PER_CHANNEL: f64 = 4.76;
/// Most payments per channel between summaries and the moment: ten epochs of B2, or one of a small
/// network that is paid over much.
const SINCE_PUBLISHED: f64 = 1.0;
/// Who tells, in the snapshots of one moment.
pub const TELLS: [Sharing; 15] = [
    results(1.0, false),
    results(0.5, false),
    results(0.2, false),
    results(0.05, false),
    results(0.0, false),
    results(0.5, true),
    results(0.2, true),
    results(0.05, true),
    results(0.001, true),
    published(1.0, 0.0),
    published(1.0, 0.001),
    published(0.5, 0.0),
    published(0.5, 0.2),
    published(0.2, 0.0),
    published(0.2, 0.2),
];

/// Results alone: nobody publishes.
const fn results(share: f64, forwards: bool) -> Sharing {
    Sharing { share, forwards, publish: Publish::NOTHING }
}

/// Summaries of a share of the nodes in as many buckets as agents use, and the results of others.
const fn published(members: f64, share: f64) -> Sharing {
    Sharing { share, forwards: true, publish: Publish { share: members, bits: 4 } }
}

/// Share of the training's networks that do not start half and half.
const OTHER_STARTS: f64 = 0.4;
/// Share of the steps that see a network with other amounts of money, and how many times as much
/// that is at most: the largest channels hold some hundred times what is drawn here.
const SCALED: f64 = 0.5;
const TIMES_MAX: f64 = 1_000.0;

/// One graph at one moment with a share of what was learned, and what is to be foretold.
#[derive(Debug, Clone)]
pub struct Snapshot {
    /// Which of the graphs.
    pub graph: usize,
    /// What is known.
    pub features: Features,
    /// What comes.
    pub labels: Vec<Label>,
    /// Balances, for scoring alone.
    pub held_msat: Vec<u64>,
    /// Whose results are known.
    pub tell: Sharing,
}

/// Snapshots and their graphs.
#[derive(Debug, Clone, Default)]
pub struct Data {
    /// The graphs.
    pub graphs: Vec<Graph>,
    /// The snapshots.
    pub snapshots: Vec<Snapshot>,
}

/// Draws `cases` networks from the seed `first` on, pays over them and looks on.
pub fn data(first: u64, cases: usize, effort: &Effort) -> Result<Data, Error> {
    let drawn = pool::map(cases, pool::threads(), |index| case(first + index as u64, effort));
    let mut data = Data::default();
    for case in drawn {
        let (graph, mut snapshots) = case?;
        snapshots.iter_mut().for_each(|snapshot| snapshot.graph = data.graphs.len());
        data.graphs.push(graph);
        data.snapshots.extend(snapshots);
    }
    Ok(data)
}

/// The network of a seed and its snapshots.
fn case(seed: u64, effort: &Effort) -> Result<(Graph, Vec<Snapshot>), Error> {
    let mut draw = Draw::new(seed, 0);
    // As many small networks as large ones.
    let (fewest, most) = (effort.nodes.0 as f64, effort.nodes.1 as f64);
    let nodes = draw.between(fewest.ln(), most.ln()).exp() as usize;
    let one_way = if draw.uniform() < 0.5 { 0.0 } else { draw.between(0.0, 0.45) };
    let fees = if draw.uniform() < 0.5 { Fees::Unknown } else { Fees::Drawn };
    let mut state = regime(&GraphSource::Generated(Generator::ChungLu, nodes), seed)?;
    capacities(&mut state, &mut draw);
    if draw.uniform() < OTHER_STARTS {
        state = state.started(StartingBalances::Uniform, seed);
    }
    let total = (state.channels.len() as f64 * PER_CHANNEL) as u64;
    let after = total / 10;
    let list = payments(&state, (total + after) as usize, one_way, seed);
    let mut at: Vec<u64> =
        (0..effort.moments).map(|_| (total as f64 * draw.between(0.25, 1.0)) as u64).collect();
    at.sort_unstable();
    let channels = state.channels.len() as f64;
    let looks = at.into_iter().map(|at| {
        // Squared: mostly fresh, sometimes old.
        let since = channels * SINCE_PUBLISHED * draw.uniform().powi(2);
        Look { at, published_at: at.saturating_sub(since as u64) }
    });
    let looks: Vec<Look> = looks.collect();
    let history = History::of(state, &list, &looks, fees, seed)
        .map_err(|misfit| Error::Usage(misfit.to_string()))?;
    let mut snapshots = Vec::new();
    for moment in &history.moments {
        let later = history
            .told
            .iter()
            .skip_while(|told| told.bit.at < moment.at)
            .take_while(|told| told.bit.at < moment.at + after / 2);
        let labels: Vec<Label> = later
            .chain(&moment.probes)
            .filter(|told| !told.own)
            .map(|told| label(&history.graph, told))
            .collect();
        for tell in TELLS {
            let pasts = history.shared(moment, tell);
            let features = Features::at(&history.graph, &history.position, &pasts, moment.at);
            snapshots.push(Snapshot {
                graph: 0,
                features,
                labels: labels.clone(),
                held_msat: moment.held_msat.clone(),
                tell,
            });
        }
    }
    Ok((history.graph, snapshots))
}

/// Other capacities, of a law drawn for the network: a core's differ from its graph's, and from
/// one network to the next.
fn capacities(state: &mut world::State, draw: &mut Draw) {
    let (mean, spread) = (draw.between(12.5, 14.5), draw.between(0.7, 2.1));
    for channel in &mut state.channels {
        let sat = (mean + spread * draw.normal()).exp().clamp(20_000.0, 2e6) as u64;
        channel.capacity_msat = sat * 1_000;
        channel.held_msat = channel.capacity_msat / 2;
    }
}

fn label(graph: &Graph, told: &PayerResult) -> Label {
    let bit = &told.bit;
    let capacity_msat = graph.capacity_msat(bit.arc as usize).max(1);
    Label {
        arc: bit.arc,
        share: (bit.amount_msat as f64 / capacity_msat as f64) as f32,
        passed: bit.seen != HopResult::Refused,
    }
}

/// Learns on from `state`.
pub fn train(
    mut state: State,
    effort: &Effort,
    watch: &mut Watch<'_>,
    save: &mut dyn FnMut(&State) -> Result<(), Error>,
) -> Result<State, Error> {
    let told = Progress {
        stage: "networks",
        done: 0,
        total: effort.cases + effort.checks,
        note: "paying".to_owned(),
    };
    watch(&told);
    let learn = data(TRAINING + (state.seed << 20), effort.cases, effort)?;
    let check = data(CHECKING + (state.seed << 20), effort.checks, effort)?;
    let module = Module::new(LAYERS, state.local, &state.values)?;
    if state.best_loss.is_none() {
        state.first_loss = Some(mean_loss(&module, &check)?);
        state.best_loss = state.first_loss;
    }
    while state.step < effort.steps && state.stale < effort.patience {
        step(&module, &mut state, &learn, effort)?;
        if state.step.is_multiple_of(effort.check_every) || state.step == effort.steps {
            let loss = mean_loss(&module, &check)?;
            if state.best_loss.is_none_or(|best| loss < best) {
                state.best_loss = Some(loss);
                state.best.clone_from(&state.values);
                state.stale = 0;
            } else {
                state.stale += 1;
            }
            save(&state)?;
            let best = state.best_loss.unwrap_or(loss);
            let note = format!("loss {loss:.4}, best {best:.4}");
            let (done, total) = (state.step, effort.steps);
            if !watch(&Progress { stage: "steps", done, total, note }) {
                break;
            }
        }
    }
    Ok(state)
}

fn mean_loss(module: &Module, data: &Data) -> Result<f64, Error> {
    let (mut sum, mut count) = (0.0, 0.0);
    for snapshot in &data.snapshots {
        let inputs = Inputs::new(&data.graphs[snapshot.graph], &snapshot.features)?;
        let loss = module.loss(&inputs, &Labels::new(&snapshot.labels)?)?;
        sum += f64::from(loss.to_scalar::<f32>()?);
        count += 1.0;
    }
    Ok(sum / f64::max(count, 1.0))
}

/// One step of Adam on one snapshot.
fn step(module: &Module, state: &mut State, data: &Data, effort: &Effort) -> Result<(), Error> {
    let mut draw = Draw::new(state.seed, state.step as u64);
    let snapshot = &data.snapshots[draw.below(data.snapshots.len())];
    let scaled = draw.uniform() < SCALED;
    let times = if scaled { draw.between(0.0, TIMES_MAX.ln()).exp() } else { 1.0 };
    let features = snapshot.features.clone().scaled(times);
    let inputs = Inputs::new(&data.graphs[snapshot.graph], &features)?;
    let (_, gradient) = module.gradient(&inputs, &Labels::new(&snapshot.labels)?)?;
    adam(state, gradient, effort);
    module.set(&state.values)
}
