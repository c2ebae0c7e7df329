//! Runs a manual rebalance within the agent's budget and channel settings, and records its payments
//! for `debal profit`.

use crate::command::output;
use crate::engine::moves;
use crate::engine::stop::Stop;
use crate::search::RunNode;
use crate::search::graph::RoutingGraph;
use crate::search::names::Names;
use crate::search::options::Options;
use crate::search::report::{FinalReport, payment};
use crate::search::run::{Terms, execute_named, unix_s};
use crate::search::session::{FeeAllowance, PaymentAttempt};
use crate::search::targets::NamedRequest;
use debal_liquidity::Settings;
use debal_protocol::cycles::Attempt;
use debal_text::Failure;
use std::path::PathBuf;

/// The limits that a node's agent puts on a manual payment. Without an agent, only `state` and
/// `stop` are set.
#[derive(Clone, Debug, Default)]
pub struct Safeguards {
    /// The directory of the payment journal.
    pub state: PathBuf,
    /// Ends the run early.
    pub stop: Stop,
    /// The settings of the channels, with their exclusions.
    pub settings: Settings,
    /// The most that the agent's budget allows this run to spend on fees.
    pub budget_msat: Option<u64>,
    /// The fee limit to use if the operator gives none on the command line.
    pub default_max_ppm: Option<u64>,
    /// The node's stuck cycles, whose routes are avoided.
    pub stuck_cycles: Vec<Attempt>,
}

/// One manual rebalance.
#[derive(Debug)]
pub struct Rebalance {
    /// The amount, the channels and the fee rate.
    pub request: NamedRequest,
    /// The operator's further limits.
    pub options: Options,
    /// The operator's own limits on the fees.
    pub budget: FeeAllowance,
    /// Whether the payments are only planned.
    pub dry_run: bool,
}

/// The progress of a rebalance, as lines for the operator.
#[derive(Clone, Copy)]
pub struct Progress<'a> {
    /// Receives each line.
    pub print: &'a dyn Fn(&str),
    /// Whether each payment gets a line.
    pub lists_payments: bool,
}

impl Safeguards {
    /// Adds the safeguards to the options of a run.
    pub(crate) fn restrict(&self, options: Options) -> Options {
        Options {
            settings: self.settings.clone(),
            stop: Some(self.stop.clone()),
            stuck_cycles: self.stuck_cycles.clone(),
            records_moves: true,
            ..options
        }
    }

    /// Runs a rebalance, and records each payment for the budget and the books.
    ///
    /// # Errors
    /// The request is invalid, or the node or the journal has failed.
    pub async fn rebalance(
        &self,
        node: RunNode<'_>,
        rebalance: Rebalance,
        Progress { print, lists_payments }: Progress<'_>,
    ) -> Result<FinalReport, Failure> {
        let Rebalance { request, options, mut budget, dry_run } = rebalance;
        budget.run_msat = budget.run_msat.into_iter().chain(self.budget_msat).min();
        let terms = Terms { budget, dry_run, state: Some(self.state.clone()), ..Terms::default() };
        let options = self.restrict(options);

        let info = node.payer.info().await;
        let info = info.map_err(|error| Failure::failed(error).with_kind("node"))?;
        let directory = moves::node_directory(&self.state, &info.key);
        let mut on_payment = |graph: &RoutingGraph, names: &Names, attempt: &PaymentAttempt| {
            if let Some(paid) = moves::of_attempt(graph, attempt).filter(|_| !dry_run)
                && let Err(error) = moves::write(&directory, &paid)
            {
                let directory = directory.display();
                tracing::warn!(%error, "failed to record a manual payment");
                print(&format!("not recorded for `debal profit`: {directory}: {error}\n"));
            }
            if lists_payments {
                let mut shown = payment(graph, names, attempt);
                if dry_run {
                    "would be tried".clone_into(&mut shown.outcome);
                }
                print(&output::payment(&shown));
            }
        };
        let mut note = |text: &str| print(&output::wrapped(&format!("skipped: {text}")));

        let inputs = (&request, &terms, &options);
        let (result, snapshot) =
            execute_named(node, inputs, unix_s(), &mut on_payment, &mut note).await?;
        Ok(FinalReport::read(node.payer, result, &snapshot, &self.stop).await)
    }
}
