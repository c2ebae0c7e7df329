//! `debal learn ... --what demand --graph FILE --trace FILE`: the demand GNN on a user's own data.

use super::args::{Evaluate, Profile, Train};
use super::files::{self, TrainingRecord};
use super::{Output, progress_printer, show};
use crate::train::arcs::balances::LAYERS;
use crate::train::arcs::module;
use crate::train::arcs::optimizer::{CI, Schedule};
use crate::train::arcs::trace::{Forwards, History, Method, PERIODS, SCHEDULE};
use crate::train::stats::{Row, paired};
use crate::train::{Error, failure};
use debal_learn::gnn::demand::{DemandGnn, MODEL, NAME};
use debal_learn::model::{Kind, ModelFile};
use debal_plan::topology::{Content, load_topology};
use serde_json::json;
use sim_cluster::cli::{inputs, warn};
use sim_cluster::error::ClusterError;
use sim_cluster::results::Provenance;
use std::io::Write;
use std::path::Path;
use std::time::Instant;

/// A column of the scores.
struct Column {
    history: History,
    metric: &'static str,
    description: &'static str,
}

const COLUMNS: [Column; 2] = [
    Column {
        history: History::Short,
        metric: "short_history",
        description: "After one counted forward for each direction",
    },
    Column {
        history: History::Whole,
        metric: "whole_history",
        description: "After all earlier forwards",
    },
];
const OWN: &str = "your model";
const SHIPPED: &str = "the shipped model";
const COUNTS: &str = "plain counts";

/// The forwards that result from routing the user's payments (the trace) over the user's graph.
pub(super) struct OwnData {
    forwards: Forwards,
    origin: Provenance,
}

impl OwnData {
    pub(super) fn read(graph: &Path, trace: &Path, err: &mut dyn Write) -> Result<Self, Error> {
        let mut topology = load_topology(graph).map_err(ClusterError::from)?;
        topology.note_unused(&[Content::Balance], "the demand does not depend on balances");
        topology.graph.notes.iter().for_each(|note| warn(&format!("{}: {note}", graph.display())));

        let payments = inputs::read_trace(trace, &topology.graph)?;
        Ok(Self {
            forwards: Forwards::new(&topology, &payments, &mut progress_printer(err))?,
            origin: Provenance::of_this_process(&[graph.to_owned(), trace.to_owned()])?,
        })
    }

    /// Trains a model, writes it with a record that names `command`, and scores it.
    pub(super) fn train(
        &self,
        args: &Train,
        command: &str,
        err: &mut dyn Write,
    ) -> Result<Output, Error> {
        if args.checkpoint.is_some() {
            return Err(failure("--what demand takes no --checkpoint"));
        }
        self.origin.prepare_output("--out", &args.out)?;

        let profile_steps = if args.profile == Profile::Ci { CI.steps } else { SCHEDULE.steps };
        let steps = args.generations.unwrap_or(profile_steps);
        let started = Instant::now();
        let state = self.forwards.train(
            args.seed,
            &Schedule { steps, ..SCHEDULE },
            &mut progress_printer(err),
        )?;
        let seconds = started.elapsed().as_secs_f64();

        let name = format!("{NAME}-own-{}", args.seed);
        let tensors = module::tensors(LAYERS, &state.values);
        let file = ModelFile { kind: Kind::Arcs, name, version: 1, tensors };
        let mut output = self.score(Some(&DemandGnn::new(&file).map_err(failure)?))?;

        let data = self.origin.digests();
        let record = TrainingRecord { command, seed: args.seed, data: &data, seconds };
        files::write_with_record(&args.out, &file, &record, &format!("steps = {steps}\n"))?;

        let out = args.out.display().to_string();
        let trained = self.forwards.trained();
        output.text = format!(
            "{NAME}: {steps} steps on the first {trained} forwards, {seconds:.0} s\nwritten to \
             {out}\n\n{}",
            output.text
        );
        output.json["steps"] = json!(steps);
        output.json["out"] = json!(out);
        Ok(output)
    }

    /// Scores the model of `--model`, or else only the shipped one.
    pub(super) fn evaluate(&self, args: &Evaluate) -> Result<Output, Error> {
        let read = |path| {
            DemandGnn::new(&files::read_model(Some(path), MODEL)?)
                .map_err(|error| files::invalid_model(Some(path), &error))
        };
        self.score(args.model.as_deref().map(read).transpose()?.as_ref())
    }

    /// Compares the user's model, or else the shipped one, with the simpler forecasts.
    fn score(&self, own: Option<&DemandGnn>) -> Result<Output, Error> {
        let shipped = DemandGnn::shipped().map_err(failure)?;
        let others = [
            (SHIPPED, Method::Model(&shipped)),
            (COUNTS, Method::Counts),
            ("no forecast", Method::Uniform),
        ];

        let mut rows = Vec::new();
        for (name, method) in own.map(|model| (OWN, Method::Model(model))).into_iter().chain(others)
        {
            let mut row = Row::new(name);
            for Column { history, metric, .. } in COLUMNS {
                row.metrics.insert(metric.to_owned(), self.forwards.log_losses(method, history)?);
            }
            rows.push(row);
        }

        let scored = self.forwards.scored();
        let table = show::table(&rows, &COLUMNS.map(|column| column.metric));
        let mut text =
            format!("Log loss of the last {scored} forwards, in nats; lower is better:\n{table}\n");
        let mut comparisons = Vec::new();

        let subject = &rows[0];
        for Column { metric, description, .. } in COLUMNS {
            text += &format!("{description}, {}\n", subject.method);
            for rival in
                rows[1..].iter().filter(|row| [SHIPPED, COUNTS].contains(&row.method.as_str()))
            {
                let (difference, ci95) = paired(&subject.metrics[metric], &rival.metrics[metric]);
                let beats = difference + ci95 < 0.0;
                let verdict = if beats { "beats" } else { "does not beat" };

                text += &format!("  {verdict} {}: {difference:+.3} ± {ci95:.3}\n", rival.method);
                comparisons.push(json!({
                    "history": metric, "method": subject.method, "rival": rival.method,
                    "difference": difference, "ci95": ci95, "beats": beats,
                }));
            }
        }
        text += &format!(
            "The 95 % intervals are over {PERIODS} periods of the trace's last quarter.\n"
        );

        let mut json = show::json(NAME, PERIODS, &rows);
        json["comparisons"] = comparisons.into();
        json["trained_forwards"] = json!(self.forwards.trained());
        json["scored_forwards"] = json!(scored);
        json["provenance"] = json!(self.origin);
        Ok(Output { json, text })
    }
}
