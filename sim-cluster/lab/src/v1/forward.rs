//! One forward pass of the arcs' network over a whole graph, timed, and the same input and weights
//! written down for PyTorch Geometric (`pyg_forward.py`), which is run beside it if a Python
//! that has it is named.
//!
//! It must never time another input than the one it wrote.

use crate::tools::Failure;
use crate::tools::table::{Column, Table};
use debal_learn::arcs::{
    Channel, Features, Fee, Graph, LAYERS_MAX, Network, OUTPUTS, Pasts, Position, shapes,
};
use debal_learn::model::{ARCS, ModelFile};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

/// Odd, so that one pass is the median.
const REPEATS: usize = 31;

const COLUMNS: [Column; 7] = [
    ("step", 16, false),
    ("threads", 7, true),
    ("median_ms", 10, true),
    ("best_ms", 9, true),
    ("processor_ms", 12, true),
    ("to_ours", 8, true),
    ("differs_by", 10, true),
];

#[derive(Debug, clap::Args)]
pub struct Options {
    /// A graph file
    graph: PathBuf,
    /// Output directory for the input and the weights
    directory: PathBuf,
    /// Python interpreter with PyTorch Geometric installed
    python: Option<String>,
    /// Print one JSON object per row instead of tables
    #[arg(long)]
    json: bool,
}

/// Wall time of the median and of the best pass, and processor time of one on the average: on a
/// machine with other work the last is what compares.
struct Spent {
    median_ms: f64,
    best_ms: f64,
    processor_ms: f64,
}

fn spent(mut work: impl FnMut()) -> Spent {
    work();
    let before = processor_ms();
    let mut wall: Vec<f64> = (0..REPEATS)
        .map(|_| {
            let begun = Instant::now();
            work();
            begun.elapsed().as_secs_f64() * 1e3
        })
        .collect();
    wall.sort_by(f64::total_cmp);
    let processor_ms = (processor_ms() - before) / REPEATS as f64;
    Spent { median_ms: wall[REPEATS / 2], best_ms: wall[0], processor_ms }
}

/// Processor time of this process, all threads, in Linux' hundredths of a second.
fn processor_ms() -> f64 {
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields: Vec<&str> = text.rsplit(')').next().unwrap_or_default().split(' ').collect();
    let ticks = |index: usize| fields.get(index).and_then(|f| f.parse::<f64>().ok());
    // The state is field 3, user and system time fields 14 and 15.
    (ticks(12).unwrap_or(f64::NAN) + ticks(13).unwrap_or(f64::NAN)) * 10.0
}

fn graph(path: &Path) -> Result<Graph, Failure> {
    let read = debal_topology::load(path)?;
    let fee =
        |policy: &debal_topology::Policy| Fee { base_msat: policy.base_msat, ppm: policy.ppm };
    let channels = read.channels.iter().map(|channel| Channel {
        ends: channel.ends.map(|end| end as u32),
        capacity_msat: channel.capacity_msat(),
        fees: [Some(fee(&channel.policies[0])), Some(fee(&channel.policies[1]))],
    });
    Ok(Graph::new(read.nodes.len() as u32, channels.collect())?)
}

pub fn run(options: &Options) -> Result<(), Failure> {
    let (graph, folder) = (graph(&options.graph)?, &options.directory);
    let begun = Instant::now();
    let position = Position::of(&graph);
    let position_ms = begun.elapsed().as_secs_f64() * 1e3;
    let pasts = Pasts::new(graph.channels().len(), 1.0);
    let features = Features::at(&graph, &position, &pasts, 0);
    let model = ModelFile::read(ARCS)?;
    let network = Network::from_tensors(&model.tensors)?;
    let out = network.raw(&graph, &features);
    std::fs::create_dir_all(folder)?;
    let floats =
        |values: &[f32]| -> Vec<u8> { values.iter().flat_map(|v| v.to_le_bytes()).collect() };
    std::fs::write(folder.join("arcs.f32"), floats(features.arcs.as_flattened()))?;
    std::fs::write(folder.join("nodes.f32"), floats(features.nodes.as_flattened()))?;
    std::fs::write(folder.join("out.f32"), floats(out.as_flattened()))?;
    let weights: Vec<f32> = model.tensors.iter().flat_map(|one| one.values.clone()).collect();
    std::fs::write(folder.join("weights.f32"), floats(&weights))?;
    let ends = (0..graph.arcs()).flat_map(|arc| [graph.tail(arc) as u32, graph.head(arc) as u32]);
    let ends: Vec<u8> = ends.flat_map(u32::to_le_bytes).collect();
    std::fs::write(folder.join("ends.u32"), ends)?;
    let layers = (0..=LAYERS_MAX).find(|n| shapes(*n).len() == model.tensors.len());
    let layers = layers.ok_or("layers")?;
    let shape = serde_json::json!({
        "arcs": graph.arcs(), "nodes": graph.nodes(), "layers": layers, "outputs": OUTPUTS,
        "tensors": shapes(layers),
    });
    std::fs::write(folder.join("shape.json"), shape.to_string())?;
    let (nodes, arcs) = (graph.nodes(), graph.arcs());
    let title =
        format!("{nodes} nodes, {arcs} arcs, {layers} layers; position {position_ms:.1} ms, once");
    let table = Table::start(options.json, "forward", &title, &COLUMNS);
    table.row(&cells("features", 1, &spent(|| drop(Features::at(&graph, &position, &pasts, 0)))));
    for threads in [1, 2] {
        let ours = spent(|| drop(network.raw_on(&graph, &features, threads)));
        table.row(&cells("forward", threads, &ours));
        let Some(python) = &options.python else { continue };
        let said = peer(python, folder, threads)?;
        let number = |key: &str| said[key].as_f64().unwrap_or(f64::NAN);
        let [median_ms, best_ms, processor_ms] =
            ["ms_median", "ms_best", "ms_processor"].map(number);
        let name = format!("PyG {}", said["version"].as_str().unwrap_or_default());
        let mut row = cells(&name, threads, &Spent { median_ms, best_ms, processor_ms });
        row.extend([
            format!("{:.2}", median_ms / ours.median_ms),
            format!("{:.1e}", number("off")),
        ]);
        table.row(&row);
    }
    Ok(())
}

fn cells(step: &str, threads: usize, spent: &Spent) -> Vec<String> {
    let times = [spent.median_ms, spent.best_ms, spent.processor_ms].map(|ms| format!("{ms:.1}"));
    [step.to_owned(), threads.to_string()].into_iter().chain(times).collect()
}

fn peer(python: &str, folder: &Path, threads: usize) -> Result<serde_json::Value, Failure> {
    let script = folder.join("pyg_forward.py");
    std::fs::write(&script, include_str!("pyg_forward.py"))?;
    let said = Command::new(python)
        .arg(script)
        .arg(folder)
        .args([threads.to_string(), REPEATS.to_string()])
        .env("OMP_NUM_THREADS", threads.to_string())
        .output()
        .map_err(|error| format!("{python}: {error}"))?;
    if !said.status.success() {
        return Err(String::from_utf8_lossy(&said.stderr).into_owned().into());
    }
    Ok(serde_json::from_slice(&said.stdout)?)
}
