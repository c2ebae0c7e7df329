//! `debal rebalance`, on the node that its options name or on the agent's.

use super::agent_node::FoundAgent;
use super::args::Target;
use super::master::{Master, Override};
use super::named_node::VariableNode;
use super::node_books::block_on;
use super::selected::Selected;
use super::{Failure, locate};
use crate::config::{LiquidityConfig, Sources};
use crate::init::CONFIG_NAME;
use crate::liquidity::jobs::Job;
use clap::ArgMatches;
use debal_lightning::access::selection::{Inputs, Precedence, Source};
use debal_lightning::access::{Access, options};
use debal_rebalance::Safeguards;
use debal_rebalance::cli::CommandLine;
use debal_rebalance::search::run::default_state_directory;
use debal_text::Output;

#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Args {
    #[command(flatten)]
    line: CommandLine,
    #[command(flatten, next_help_heading = "With an agent (its node, settings and budget)")]
    target: Target,
    #[command(flatten)]
    overriding: Override,
}

pub(super) fn run(args: Args, matches: &ArgMatches) -> Result<Output, Failure> {
    let Args { line, mut target, overriding } = args;
    line.check(true)?;
    // `--data-dir` is kept only if it was typed. If it comes from `DEBAL_DATA_DIR`, that
    // directory's settings must not apply to a node that the options name.
    target.data_dir.take_if(|_| !options::is_given(matches, "data_dir"));
    let file = target.config.clone().or_else(|| Some(target.data_dir.as_ref()?.join(CONFIG_NAME)));

    block_on(async {
        let selected = select(options::given(matches), target, overriding).await?;
        if line.args.state_dir.is_some() && selected.selecting_agent().is_some() {
            return Err(Failure::usage(
                "--state-dir requires a connection option; the agent uses its own state",
            ));
        }

        let state = line.args.state_dir.clone().unwrap_or_else(default_state_directory);
        let alone = || {
            let settings = LiquidityConfig::load(&Sources { file, ..Sources::default() })?.settings;
            Ok(Safeguards { state, settings, ..Safeguards::default() })
        };
        let (connected, payer) = selected.connect_payer().await?;
        let job = Job::Rebalance(Box::new(line));
        Master { selected, overriding }.pay(job, &connected.client, payer.as_ref(), alone).await
    })
}

/// Selects the node. Unlike the other commands, this one never falls back to `~/.lnd`.
async fn select(
    options: Access,
    target: Target,
    overriding: Override,
) -> Result<Selected, Failure> {
    let agent = FoundAgent::find(target.clone())?;
    let mut inputs = Inputs::new(options, agent.as_ref().map(|agent| agent.source));

    // The `LND_*` variables may name the installed agent's own node. They are then dropped, so that
    // the agent selects the node and supplies its credentials.
    if inputs.ranking(Precedence::REBALANCE) == [Source::Variables, Source::InstalledAgent] {
        match VariableNode::identify(&inputs, &target).await {
            VariableNode::Same => inputs.variables = Access::default(),
            VariableNode::Other => {}
            VariableNode::Unidentified(node) => {
                let directory =
                    debal_text::shell_word(&node.directory.to_string_lossy()).into_owned();
                let next_step = format!(
                    "Select the agent with --data-dir {directory}, or another node with --lnddir, \
                     --grpc or --rest"
                );
                overriding.refuse(format!("DEBAL {node}"), &next_step)?;
            }
        }
    }

    // Only the highest-ranking source may select the node. A fallback to another is an error.
    let first = inputs.ranking(Precedence::REBALANCE).first().copied();
    let selected = Selected::new(&inputs, agent, Precedence::REBALANCE);
    if first == Some(selected.selection.source) {
        return Ok(selected);
    }

    let no_agent = || {
        Failure::failed(format!(
            "no agent is running in this directory; specify its data directory with --data-dir \
             DIR{}",
            locate::forbidden_note().unwrap_or_default()
        ))
    };
    let mut failure = selected.agent.as_ref().map_or_else(no_agent, FoundAgent::no_node);
    failure.message += ". Without an agent, specify the node with --lnddir or --cln-rpc";
    Err(failure)
}
