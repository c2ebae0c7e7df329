//! Rebalances on simulated and real nodes. One program lets the waits of the latter overlap.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod core_lightning;
mod keeper;
mod network;
mod real_ring;
mod splices;
mod suggest;

use clap::CommandFactory as _;
use debal_lightning::access::selection::{Inputs, Precedence, select};
use debal_liquidity::Settings;
use debal_rebalance::engine::Payer;
use debal_rebalance::failure::Failure;
use debal_rebalance::search::RunNode;
use debal_rebalance::search::graph::RoutingGraph;
use debal_rebalance::search::names::Names;
use debal_rebalance::search::report::Report;
use debal_rebalance::search::run::{Terms, execute_named};
use debal_rebalance::search::session::PaymentAttempt;
use debal_rebalance::search::targets::NamedRequest;
use debal_rebalance::{Options, cli, ring};
use debal_text::Parsed;

/// Runs a rebalance at `now_s`, and returns its report.
async fn rebalance_at(
    node: &dyn Payer,
    ask: &NamedRequest,
    terms: &Terms,
    options: &Options,
    now_s: u64,
    on_attempt: &mut dyn FnMut(&RoutingGraph, &Names, &PaymentAttempt),
) -> Result<Report, Failure> {
    let node = RunNode::new(node);
    Ok(execute_named(node, (ask, terms, options), now_s, on_attempt, &mut |_| {}).await?.0.report)
}

/// Rebalances at the present time, with the default options.
async fn rebalance(
    node: &dyn Payer,
    ask: &NamedRequest,
    terms: &Terms,
    on_attempt: &mut dyn FnMut(&RoutingGraph, &Names, &PaymentAttempt),
) -> Result<Report, Failure> {
    let now_s = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    rebalance_at(node, ask, terms, &Options::default(), now_s, on_attempt).await
}

/// Runs `debal ring` or `debal rebalance` in this process, and returns its exit code and output.
fn run_command(is_ring: bool, words: &[String]) -> (u8, String) {
    let mut out = Vec::new();
    let mut err = Vec::new();
    let selected = |matches: &clap::ArgMatches, precedence| {
        select(
            &Inputs::new(debal_lightning::access::options::given(matches), None),
            precedence,
            || None,
        )
    };

    let code = if is_ring {
        let parsed = Parsed::new(ring::Args::command(), words, &mut out, &mut err).unwrap();
        ring::run_on(parsed.args, &selected(&parsed.matches, Precedence::RING), &mut out, &mut err)
    } else {
        let parsed = Parsed::new(cli::command(), words, &mut out, &mut err).unwrap();
        let selection = selected(&parsed.matches, Precedence::REBALANCE);
        cli::run_on(&parsed.args, &selection, &Settings::default(), &mut out, &mut err)
    };
    (code, String::from_utf8([out, err].concat()).unwrap())
}
