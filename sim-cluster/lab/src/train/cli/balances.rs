//! `debal learn ... --what balances`: the GNN for Lightning graphs.

use super::args::{Evaluate, Profile, Train, What};
use super::files::{self, TrainingRecord};
use super::{Output, progress_printer, show};
use crate::train::arcs::announced;
use crate::train::arcs::balances::{self, LAYERS, STEPS};
use crate::train::arcs::module;
use crate::train::arcs::optimizer::{CI, Effort, FULL, State};
use crate::train::arcs::pieces::{self, Law};
use crate::train::stats::Row;
use crate::train::{Error, Watch};
use debal_learn::gnn::balances::{BalanceModel, MODEL, NAME};
use debal_learn::model::{Kind, ModelFile};
use serde_json::json;
use std::io::Write;
use std::time::Instant;

/// The training of a GNN that draws its own networks.
pub(crate) struct Recipe {
    pub name: &'static str,
    pub steps: usize,
    pub fit: fn(u64, &Effort, &mut Watch<'_>) -> Result<State, Error>,
    /// A description of the training data, for the model's record.
    pub data: &'static str,
    /// The quantity that the model predicts, likewise.
    pub label: &'static str,
}

pub(crate) const BALANCES: Recipe = Recipe {
    name: NAME,
    steps: STEPS,
    fit: balances::train,
    data: "new generated graphs of 5 to 300 nodes, balance laws and known bounds in each step",
    label: "a balance's bin",
};

impl Recipe {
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
        let effort = match args.profile {
            Profile::Full => Effort { steps: self.steps, ..FULL },
            Profile::Ci => CI,
        };
        let seed = args.seed;
        let steps = args.generations.unwrap_or(effort.steps);
        let started = Instant::now();
        let state = (self.fit)(seed, &Effort { steps, ..effort }, &mut progress_printer(err))?;
        let seconds = started.elapsed().as_secs_f64();
        let tensors = module::tensors(LAYERS, &state.values);
        let file =
            ModelFile { kind: Kind::Arcs, name: format!("{name}-{seed}"), version: 1, tensors };
        let first = state.first_loss.unwrap_or(f64::NAN);
        let last = state.final_loss.unwrap_or(f64::NAN);
        let figures = format!(
            "steps = {steps}\nloss_first = {first:.5} # cross-entropy of {label}, on \
             networks not trained on\nloss_best = {last:.5}\n"
        );
        files::write_with_record(
            &args.out,
            &file,
            &TrainingRecord { command, seed, data, seconds },
            &figures,
        )?;
        let out = args.out.display().to_string();
        let text = format!(
            "{name}: {steps} steps, loss {first:.4} -> {last:.4}, {seconds:.0} s\n\
             written to {out}\n"
        );
        let json = json!({
            "kind": name, "seed": seed, "steps": steps, "loss_first": first, "loss_best": last,
            "seconds": seconds, "out": out, "learned": last < first,
        });
        Ok(Output { json, text })
    }
}

fn model(args: &Evaluate) -> Result<BalanceModel, Error> {
    let path = args.model.as_deref();
    BalanceModel::new(&files::read_model(path, MODEL)?)
        .map_err(|refused| files::invalid_model(path, &refused))
}

pub(crate) fn evaluate_announced(args: &Evaluate) -> Result<Output, Error> {
    let path = args.graph.as_ref().filter(|_| args.what == What::Balances);
    let path = path.ok_or_else(|| Error::Usage("--announced needs --what balances".to_owned()))?;
    let graph =
        debal_plan::topology::load(path).map_err(|error| Error::Usage(error.to_string()))?;
    let scores = announced::evaluate(&model(args)?, &graph)?;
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

pub(crate) fn evaluate(args: &Evaluate) -> Result<Output, Error> {
    let model = model(args)?;
    let mut rows = vec![Row::new("learned"), Row::new("best fixed histogram")];
    for seed in 0..args.seeds as u64 {
        for (row, loss) in rows.iter_mut().zip(balances::evaluate(&model, seed)?) {
            row.push("log_loss", loss);
        }
    }
    let mut text = show::table(&rows, &["log_loss"]);

    if let Some(path) = &args.graph {
        let graph =
            debal_plan::topology::load(path).map_err(|error| Error::Usage(error.to_string()))?;
        let pieces = pieces::evaluate(&model, &graph, args.seeds as u64)?;
        text += "\nPieces of the graph with drawn balances. Log loss; lower is better:\n";
        text += &show::table(&pieces, &Law::ALL.map(Law::metric));
        rows.extend(pieces);
    }
    Ok(Output { json: show::json(NAME, args.seeds, &rows), text })
}
