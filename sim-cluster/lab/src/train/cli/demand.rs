//! `debal learn ... --what demand`: the GNN that forecasts a group's forwards.

use super::args::Evaluate;
use super::balances::GnnTrainer;
use super::{Output, files, show};
use crate::train::Error;
use crate::train::arcs::demand::{self, Divergences, STEPS};
use crate::train::stats::Row;
use debal_learn::gnn::demand::{DemandGnn, MODEL, NAME};

/// The columns of an evaluation. Each has a name, and the length of the history that the model
/// sees, as the mean number of forwards per channel direction.
const HISTORIES: [(&str, f64); 2] = [("short_history", 0.3), ("long_history", 10.0)];

pub(crate) const DEMAND: GnnTrainer = GnnTrainer {
    name: NAME,
    steps: STEPS,
    fit: demand::train,
    data: "generated graphs of 6 to 100 nodes, senders and payments; new counts in each step",
    label: "a forward's arc",
};

pub(crate) fn evaluate(args: &Evaluate) -> Result<Output, Error> {
    let path = args.model.as_deref();
    let model = DemandGnn::new(&files::read_model(path, MODEL)?)
        .map_err(|error| files::invalid_model(path, &error))?;

    let mut rows = ["learned", "counts alone", "no forecast"].map(Row::new);
    for seed in 0..args.seeds as u64 {
        for (metric, history) in HISTORIES {
            let Divergences { gnn, counts, uniform } = demand::evaluate(&model, history, seed)?;
            for (row, divergence) in rows.iter_mut().zip([gnn, counts, uniform]) {
                row.push(metric, divergence);
            }
        }
    }

    let table = show::table(&rows, &HISTORIES.map(|(metric, _)| metric));
    let text = format!("Divergence from the true demand, in nats; lower is better:\n{table}");
    Ok(Output { json: show::json(NAME, args.seeds, &rows), text })
}
