//! Builds the payments of a run, either by replaying a trace or by drawing them from the seed.

use super::options::{RunOptions, bounded};
use crate::demand::replay::{Replay, ReplayOptions, replay};
use crate::demand::trace::{self, Trace};
use crate::demand::{self, Amounts, DemandOptions, Payment};
use crate::error::ClusterError;
use crate::report::SettingsReport;
use clap::{Args, ValueEnum};
use debal_plan::topology::{Graph, NodeNames};
use debal_text::RowNotes;

/// The suffix of a replayed trace's name in a report.
const REPLAYED: &str = ", replayed";
/// A replay that takes longer than this gets a warning, unless the user has chosen its length.
pub(super) const LONG_REPLAY_MS: u64 = 3_600_000;
/// The longest replay on real nodes. It equals the limit of `--duration`.
const MAX_HOURS: u64 = 24;
const MAX_SIMULATED_HOURS: u64 = 31 * 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TraceMode {
    Replay,
    Amounts,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct WorkloadOptions {
    /// Replay the trace without the rows that name unknown nodes, or use only its amounts
    /// [default: replay if all its rows can be replayed]
    #[arg(long, value_enum, value_name = "MODE", requires = "trace")]
    trace_mode: Option<TraceMode>,
    /// Replay the trace this many times as fast [default: 1]
    #[arg(long, value_name = "FACTOR", requires = "trace", value_parser = speed)]
    trace_speed: Option<f64>,
    /// The length of a drawn workload, instead of the default of `--duration`.
    #[arg(skip)]
    pub(super) lap_ms: Option<u64>,
    /// Whether `--demand` or `--dag-share` is given.
    #[arg(skip)]
    pub(super) has_demand_options: bool,
    /// Whether `--payments-per-second` is given.
    #[arg(skip)]
    pub(super) has_rate: bool,
}

fn speed(text: &str) -> Result<f64, String> {
    bounded(text, 0.001, 10_000_000.0)
}

pub(super) struct Workload {
    pub(super) payments: Vec<Payment>,
    pub(super) duration_ms: u64,
    pub(super) payments_per_second: f64,
    /// The origin of the payments, as the report names it.
    pub(super) source: String,
}

impl SettingsReport {
    /// Whether a trace gave the senders and recipients, so that the demand pattern had no effect.
    pub(crate) fn is_replay(&self) -> bool {
        self.amounts.ends_with(REPLAYED)
    }
}

pub(super) struct WorkloadBuilder<'a> {
    run: &'a RunOptions,
    options: WorkloadOptions,
    graph: &'a Graph,
    warnings: Vec<String>,
    notes: RowNotes,
}

impl<'a> WorkloadBuilder<'a> {
    pub(super) fn new(run: &'a RunOptions, options: WorkloadOptions, graph: &'a Graph) -> Self {
        Self { run, options, graph, warnings: Vec::new(), notes: RowNotes::default() }
    }

    /// Builds the workload, and passes each warning to `warn`. The warnings are passed even on
    /// failure, because skipped rows explain an empty workload.
    pub(super) fn build(mut self, warn: impl FnMut(String)) -> Result<Workload, ClusterError> {
        let Some(path) = &self.run.trace else {
            return self.draw(&Amounts::Fitted, "fitted to published Lightning amounts");
        };
        let file = path.display().to_string();
        let text = trace::read_text(path)?;
        let workload = self.use_trace(&Trace::new(&file, &text)?, &file);

        let notes = self.notes.sentences("line").map(|note| format!("{file}, {note}"));
        self.warnings.into_iter().chain(notes).for_each(warn);
        workload
    }

    /// Replays a trace, or else uses only its amounts, between random nodes. Without
    /// `--trace-mode`, the amounts are the fallback for a trace that cannot be replayed.
    fn use_trace(&mut self, trace: &Trace<'_>, file: &str) -> Result<Workload, ClusterError> {
        let names = NodeNames::new(self.graph);
        let replay_error = match self.options.trace_mode {
            Some(TraceMode::Replay) => return self.replay(trace, &names, file),
            Some(TraceMode::Amounts) => None,
            None if trace.has_only_amounts() => None,
            None => match self.try_replay(trace, &names, file) {
                Ok(workload) => return Ok(workload),
                Err(error) => Some(error),
            },
        };

        let bound_msat = demand::max_amount_msat(self.graph);
        let reason_for_change = |msat| demand::amounts::change(msat, self.run.load, bound_msat);
        let amounts = trace.amounts_msat(&mut self.notes, reason_for_change)?;
        if let Some(obstacle) = replay_error {
            self.warnings.push(format!(
                "{obstacle}. Only the amounts are used, between random nodes at random times"
            ));
        }
        if self.options.trace_speed.is_some() {
            self.warnings.push("--trace-speed has no effect without a replay".to_owned());
        }

        let is_sent =
            |msat: &&u64| demand::amounts::scaled(**msat, self.run.load, bound_msat).is_some();
        let usable = amounts.iter().filter(is_sent).count();
        let workload = self.draw(&Amounts::Trace(amounts), file)?;
        let sent = workload.payments.len();
        if sent < usable {
            self.warnings.push(format!(
                "{file}: the run ends after {sent} of {usable} amounts; raise --duration for more"
            ));
        }
        Ok(workload)
    }

    /// Replays a trace if all its senders and recipients are nodes of the network. A failed attempt
    /// leaves no warnings.
    fn try_replay(
        &mut self,
        trace: &Trace<'_>,
        names: &NodeNames,
        file: &str,
    ) -> Result<Workload, ClusterError> {
        trace.check_ends(names)?;
        let mut attempt = Self::new(self.run, self.options, self.graph);
        let workload = attempt.replay(trace, names, file)?;
        *self = attempt;

        let is_length_chosen = self.run.duration.is_some()
            || self.options.trace_speed.is_some()
            || self.options.lap_ms.is_some()
            || self.run.network.is_simulated;
        if workload.duration_ms > LONG_REPLAY_MS && !is_length_chosen {
            self.warnings.push(format!(
                "{file}: the replay takes {:.1} hours in each arm; shorten it with --trace-speed, \
                 --duration or --trace-mode amounts",
                workload.duration_ms as f64 / 3.6e6
            ));
        }
        Ok(workload)
    }

    fn replay(
        &mut self,
        trace: &Trace<'_>,
        names: &NodeNames,
        file: &str,
    ) -> Result<Workload, ClusterError> {
        let rows = trace.payments(names, &mut self.notes)?;
        let unused = trace.unused_columns().join(", ");
        if !unused.is_empty() {
            let hint = "; without time_s, --payments-per-second sets the times";
            let hint = if trace.has_times() { "" } else { hint };
            self.warnings.push(format!("{file}: ignored columns: {unused}{hint}"));
        }
        if self.options.has_demand_options {
            self.warnings.push("--demand and --dag-share have no effect on a replay".to_owned());
        }
        if self.options.has_rate && trace.has_times() {
            let warning = "--payments-per-second has no effect, because the trace has times";
            self.warnings.push(warning.to_owned());
        }

        let options = ReplayOptions {
            load: self.run.load,
            payments_per_second: self.run.payments_per_second,
            speed: self.options.trace_speed.unwrap_or(1.0),
            duration_ms: self.run.duration.map(|_| self.duration_ms()),
            max_hours: if self.run.network.is_simulated { MAX_SIMULATED_HOURS } else { MAX_HOURS },
        };
        let Replay { payments, duration_ms } = replay(&rows, &options, &mut self.notes)
            .map_err(|error| ClusterError::Usage(format!("{file}: {error}")))?;

        // The rate is rounded to three decimals.
        let payments_per_second = (payments.len() as f64 * 1e6 / duration_ms as f64).round() / 1e3;
        Ok(Workload {
            payments_per_second,
            payments,
            duration_ms,
            source: format!("{file}{REPLAYED}"),
        })
    }

    fn draw(&self, amounts: &Amounts, source: &str) -> Result<Workload, ClusterError> {
        let options = DemandOptions {
            pattern: self.run.demand,
            dag_share: self.run.dag_share,
            load: self.run.load,
            payments_per_second: self.run.payments_per_second,
            duration_ms: self.options.lap_ms.unwrap_or(self.duration_ms()),
            seed: self.run.network.seed,
        };
        Ok(Workload {
            payments: demand::schedule(self.graph, &options, amounts)
                .map_err(ClusterError::Usage)?,
            duration_ms: options.duration_ms,
            payments_per_second: options.payments_per_second,
            source: source.to_owned(),
        })
    }

    fn duration_ms(&self) -> u64 {
        self.run.duration_ms(self.run.network.epoch_ms(self.graph.nodes.len()))
    }
}

#[cfg(test)]
mod tests;
