//! `debal learn ... --what balances`: the GNN that predicts the balances of channels.
//!
//! [`GnnTrainer`] also runs the training of `--what demand`.

use super::args::{Evaluate, Profile, Train, What};
use super::files::{self, TrainingRecord};
use super::{Output, progress_printer, show};
use crate::train::arcs::announced;
use crate::train::arcs::balances::{self, LAYERS, STEPS};
use crate::train::arcs::module;
use crate::train::arcs::optimizer::{CI, FULL, Schedule, State};
use crate::train::arcs::subgraphs::{self, BalanceDistribution};
use crate::train::stats::Row;
use crate::train::{Error, ProgressFn};
use debal_learn::gnn::balances::{BalanceModel, MODEL, NAME};
use debal_learn::model::{Kind, ModelFile};
use debal_plan::topology::{Content, Graph};
use serde_json::json;
use std::io::Write;
use std::time::Instant;

/// Describes how to train one GNN on generated networks.
pub(crate) struct GnnTrainer {
    pub name: &'static str,
    /// The number of steps with `--profile full`.
    pub steps: usize,
    /// Trains from a seed.
    pub fit: fn(u64, &Schedule, &mut ProgressFn<'_>) -> Result<State, Error>,
    /// A description of the training data, for the model's record.
    pub data: &'static str,
    /// The quantity that the model predicts, for the model's record.
    pub label: &'static str,
}

pub(crate) const BALANCES: GnnTrainer = GnnTrainer {
    name: NAME,
    steps: STEPS,
    fit: balances::train,
    data: "new generated graphs of 5 to 300 nodes, balance laws and known bounds in each step",
    label: "a balance's bin",
};

impl GnnTrainer {
    /// Trains the model, and writes it to `args.out` with a record that names `command`.
    pub(crate) fn train(
        &self,
        args: &Train,
        command: &str,
        err: &mut dyn Write,
    ) -> Result<Output, Error> {
        let Self { name, data, label, .. } = *self;
        if args.checkpoint.is_some() {
            return Err(Error::Usage(format!("--what {name} takes no --checkpoint")));
        }

        let profile = match args.profile {
            Profile::Full => Schedule { steps: self.steps, ..FULL },
            Profile::Ci => CI,
        };
        let seed = args.seed;
        let steps = args.generations.unwrap_or(profile.steps);
        let schedule = Schedule { steps, ..profile };

        let started = Instant::now();
        let state = (self.fit)(seed, &schedule, &mut progress_printer(err))?;
        let seconds = started.elapsed().as_secs_f64();

        let tensors = module::tensors(LAYERS, &state.values);
        let file =
            ModelFile { kind: Kind::Arcs, name: format!("{name}-{seed}"), version: 1, tensors };
        let first_loss = state.first_loss.unwrap_or(f64::NAN);
        let final_loss = state.final_loss.unwrap_or(f64::NAN);
        let results = format!(
            "steps = {steps}\nloss_first = {first_loss:.5} # cross-entropy of {label}, on \
             networks not trained on\nloss_best = {final_loss:.5}\n"
        );
        let record = TrainingRecord { command, seed, data, seconds };
        files::write_with_record(&args.out, &file, &record, &results)?;

        let out = args.out.display().to_string();
        let text = format!(
            "{name}: {steps} steps, loss {first_loss:.4} -> {final_loss:.4}, {seconds:.0} s\n\
             written to {out}\n"
        );
        let json = json!({
            "kind": name, "seed": seed, "steps": steps, "loss_first": first_loss,
            "loss_best": final_loss, "seconds": seconds, "out": out,
            "learned": final_loss < first_loss,
        });
        Ok(Output { json, text })
    }
}

/// Reads the model of `--model`, or else the built-in one.
fn load_model(args: &Evaluate) -> Result<BalanceModel, Error> {
    let path = args.model.as_deref();
    BalanceModel::new(&files::read_model(path, MODEL)?)
        .map_err(|error| files::invalid_model(path, &error))
}

fn load_graph(path: &std::path::Path) -> Result<Graph, Error> {
    crate::train::load_graph(path, &[Content::MinHtlc, Content::Timelock])
}

/// Scores the model on the real balances that some nodes of `--graph` reveal by `max_htlc`.
pub(crate) fn evaluate_announced(args: &Evaluate) -> Result<Output, Error> {
    let path = args.graph.as_ref().filter(|_| args.what == What::Balances);
    let path = path.ok_or_else(|| Error::Usage("--announced needs --what balances".to_owned()))?;
    let graph = load_graph(path)?;
    let scores = announced::evaluate(&load_model(args)?, &graph)?;

    let losses = &scores.log_loss;
    let mut text = format!(
        "{} nodes reveal the balances of {} channels. Log loss; lower is better:\n",
        scores.nodes, scores.channels
    );
    for (loss, name) in [
        (losses.gnn, "GNN that knows the channels of the other revealing nodes"),
        (losses.gnn_without_bounds, "GNN without bounds"),
        (losses.dearer_empty, "the dearer side is empty"),
        (losses.fixed, "fixed prior"),
    ] {
        text += &format!("{loss:.3}  {name}\n");
    }
    Ok(Output { json: json!(scores), text })
}

/// Scores the model on generated networks, and on subgraphs of `--graph` if that is given.
pub(crate) fn evaluate(args: &Evaluate) -> Result<Output, Error> {
    let model = load_model(args)?;
    let mut rows = vec![Row::new("learned"), Row::new("best fixed histogram")];
    for seed in 0..args.seeds as u64 {
        for (row, loss) in rows.iter_mut().zip(balances::evaluate(&model, seed)?) {
            row.push("log_loss", loss);
        }
    }
    let mut text = show::table(&rows, &["log_loss"]);

    if let Some(path) = &args.graph {
        let graph = load_graph(path)?;
        let subgraph_rows = subgraphs::evaluate(&model, &graph, args.seeds as u64)?;
        text += "\nPieces of the graph with drawn balances. Log loss; lower is better:\n";
        text += &show::table(
            &subgraph_rows,
            &BalanceDistribution::ALL.map(BalanceDistribution::metric),
        );
        rows.extend(subgraph_rows);
    }
    Ok(Output { json: show::json(NAME, args.seeds, &rows), text })
}
