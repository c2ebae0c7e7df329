//! Rebalances the channels of a [`Node`].

pub use crate::search::run::{RunError, Terms, count_open, usual_state};

use super::PayerRef;
use super::node::Node;
use crate::engine::journal::{Journal, JournalError};
use crate::engine::recovery;
use crate::failure::Failure;
use crate::search::RunNode;
use crate::search::graph::Map;
use crate::search::names::Names;
use crate::search::report::{Report, RunResult};
use crate::search::run::{self, execute_ask, unix_s};
use crate::search::session::{Session, Start, Try};
use crate::search::targets::Ask;
use crate::{Options, Quoter, Request};
use std::collections::BTreeMap;
use std::path::Path;

fn run_node(node: &dyn Node) -> RunNode<'_> {
    RunNode { payer: PayerRef::from_node(node), graph_source: None }
}

/// Resolves the payments that an earlier run left open, and returns their number.
///
/// # Errors
/// The journal cannot be written.
pub async fn recover(node: &dyn Node, journal: &mut Journal) -> Result<usize, JournalError> {
    recovery::recover(&*PayerRef::from_node(node), journal, false).await
}

/// Resolves the payments left open in the journal under `state`, and returns their number.
///
/// # Errors
/// The node or the directory cannot be used, or another run holds the journal.
pub async fn end_open(node: &dyn Node, state: &Path) -> Result<usize, Failure> {
    run::end_open(&*PayerRef::from_node(node), state).await
}

/// Rebalances, or plans the payments of a dry run. `now_s` is the Unix time used for budgets and
/// for the decay of liquidity estimates.
///
/// # Errors
/// [`RunError`].
pub async fn execute(
    node: &dyn Node,
    request: &Request,
    terms: &Terms,
    options: &Options,
    now_s: u64,
) -> Result<RunResult, RunError> {
    run::execute(run_node(node), request, terms, options, now_s).await
}

/// Rebalances channels given by id, peer key or alias. Calls `tell` after each payment.
///
/// # Errors
/// The node or the state directory cannot be used, or a name matches no channel or node.
pub async fn rebalance(
    node: &dyn Node,
    ask: &Ask,
    terms: &Terms,
    tell: &mut dyn FnMut(&Map, &Names, &Try),
) -> Result<Report, Failure> {
    rebalance_at(node, ask, terms, unix_s(), tell).await
}

/// Rebalances with `now_s` as the Unix time for budgets and for the decay of liquidity estimates.
///
/// # Errors
/// As [`rebalance`].
pub async fn rebalance_at(
    node: &dyn Node,
    ask: &Ask,
    terms: &Terms,
    now_s: u64,
    tell: &mut dyn FnMut(&Map, &Names, &Try),
) -> Result<Report, Failure> {
    rebalance_with(node, ask, terms, &Options::default(), now_s, tell).await
}

/// Rebalances at the Unix time `now_s`, with per-channel settings and further limits.
///
/// # Errors
/// As [`rebalance`]. Also fails if the settings exclude all named sources or all named targets, or
/// if the run is stopped before its first payment.
pub async fn rebalance_with(
    node: &dyn Node,
    ask: &Ask,
    terms: &Terms,
    options: &Options,
    now_s: u64,
    tell: &mut dyn FnMut(&Map, &Names, &Try),
) -> Result<Report, Failure> {
    Ok(execute_ask(run_node(node), (ask, terms, options), now_s, tell, &mut |_| {}).await?.0.report)
}

/// Returns a dry run's report and each payment's success probability in ppm, allowing for the
/// liquidity that the earlier payments use. A real run tries other routes after a failure.
///
/// # Errors
/// As [`rebalance_with`].
pub async fn quote(
    node: &dyn Node,
    ask: &Ask,
    terms: &Terms,
    options: &Options,
    now_s: u64,
) -> Result<(Report, Vec<u32>), Failure> {
    let terms = Terms { dry_run: true, ..terms.clone() };
    let (result, read) =
        execute_ask(run_node(node), (ask, &terms, options), now_s, &mut |_, _, _| {}, &mut |_| {})
            .await?;
    let mut held_sat: BTreeMap<u32, u64> = BTreeMap::new();
    // Estimate each hop's success probability with and without other members' liquidity reports,
    // and use the higher. Otherwise a member could raise our bid by reporting that our routes fail.
    let unaided = read.beliefs.without_reports();
    let chance = |way, sat| {
        let alone = unaided.as_ref().map_or(0.0, |beliefs| beliefs.chance(way, sat, now_s));
        read.beliefs.chance(way, sat, now_s).max(alone)
    };
    let probability = |one: &Try| {
        let between = one.ways.iter().skip(1).take(one.ways.len().saturating_sub(2));
        let hop = |number: &u32| {
            let sat = *held_sat.entry(*number).and_modify(|sat| *sat += one.sat).or_insert(one.sat);
            let ways =
                read.map.alike(*number).filter_map(|it| Some(read.map.way(it, read.map.arc(it)?)));
            1.0 - ways.map(|way| 1.0 - chance(way, sat)).product::<f64>()
        };
        debal_learn::ppm(between.map(hop).product())
    };
    let tries = result.attempts.iter().map(|attempt| &attempt.payment);
    Ok((result.report, tries.map(probability).collect()))
}

impl<'a> Session<'a> {
    /// Creates a rebalancing session on `node`, which calls `tell` after each payment attempt.
    #[must_use]
    pub fn new(
        node: &'a dyn Node,
        journal: &'a mut Journal,
        tell: &'a mut dyn FnMut(&Map, &Try),
        start: Start,
    ) -> Self {
        Self::on(Some(run_node(node)), journal, tell, start)
    }
}

impl Quoter {
    /// Plans a rebalance without paying, and without a fee budget. Only our channels' current state
    /// is read from `node`, not the graph.
    ///
    /// # Errors
    /// [`RunError`].
    pub async fn plan(
        &mut self,
        node: &dyn Node,
        request: &Request,
        options: &Options,
    ) -> Result<RunResult, RunError> {
        self.plan_over(node.channels().await?, request, options).await
    }

    /// Plans a rebalance without paying, for channels given by id, peer key or alias.
    ///
    /// # Errors
    /// As [`rebalance_with`].
    pub async fn dry_run(
        &mut self,
        node: &dyn Node,
        ask: &Ask,
        options: &Options,
    ) -> Result<Report, Failure> {
        self.read.channels = node.channels().await.map_err(RunError::Node)?;
        let request = ask.resolve(&self.read, &mut |_| {})?;
        Ok(self.plan(node, &request, options).await?.report)
    }
}
