//! Rebalances on simulated and real nodes. One program lets the waits of the latter overlap.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod core_lightning;
mod manager;
mod network;
mod real_ring;
mod splices;
mod suggest;

use clap::{CommandFactory as _, FromArgMatches as _};
use debal_lightning::access::Access;
use debal_lightning::lnd::Prefer;
use debal_lightning::lnd::payments::Payments;
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::cln::ClnPayer;
use debal_rebalance::engine::lnd::LndPayer;
use debal_rebalance::search::RunNode;
use debal_rebalance::search::graph::RoutingGraph;
use debal_rebalance::search::names::Names;
use debal_rebalance::search::report::Report;
use debal_rebalance::search::run::{Terms, execute_named};
use debal_rebalance::search::session::PaymentAttempt;
use debal_rebalance::search::targets::NamedRequest;
use debal_rebalance::{Options, Safeguards, cli, ring};
use debal_text::Failure;
use debal_text::Output;
use std::cell::RefCell;
use std::path::Path;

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

fn payer(access: &Access) -> Box<dyn Payer> {
    match access.cln_socket() {
        Some(socket) => Box::new(ClnPayer::new(socket)),
        None => {
            let config = access.lnd().config(Prefer::Grpc).unwrap();
            Box::new(LndPayer::new(Payments::new(config).unwrap()))
        }
    }
}

fn alone(state_dir: Option<&Path>) -> Safeguards {
    Safeguards { state: state_dir.unwrap().to_owned(), ..Safeguards::default() }
}

async fn run_ring(words: &[String], err: &mut Vec<u8>) -> Result<Output, Failure> {
    let matches = ring::Args::command().no_binary_name(true).get_matches_from(words);
    let access = debal_lightning::access::options::given(&matches);
    let node = payer(&access);

    let list = ring::ReadList::new(ring::Args::from_arg_matches(&matches).unwrap())?;
    match list.prepare(node.as_ref(), access, err).await? {
        ring::Prepared::Done(output) => Ok(output),
        ring::Prepared::Balance(order) => order.run(node.as_ref(), &alone(order.state_dir())).await,
    }
}

async fn run_rebalance(words: &[String], err: &mut Vec<u8>) -> Result<Output, Failure> {
    let line: cli::CommandLine = debal_text::command("debal", words, &mut Vec::new(), err).unwrap();
    let node = payer(&line.args.access);

    let err = RefCell::new(err);
    let print = |text: &str| err.borrow_mut().extend(text.as_bytes());
    line.run(node.as_ref(), &alone(line.args.state_dir.as_deref()), &print).await
}

/// Runs `debal ring` or `debal rebalance` without an agent, and returns its exit code and output.
#[tokio::main(flavor = "current_thread")]
async fn run_command(is_ring: bool, words: &[String]) -> (u8, String) {
    let mut out = Vec::new();
    let mut err = Vec::new();
    let result = if is_ring {
        run_ring(words, &mut err).await
    } else {
        run_rebalance(words, &mut err).await
    };

    let output = result.unwrap_or_else(|failure| failure.into_output("debal", false));
    let code = output.print(&mut out, &mut err);
    (code, String::from_utf8([out, err].concat()).unwrap())
}
