//! Finds the agent and its node for commands that connect to the node themselves. The choice among
//! them is made by `debal_lightning::access::selection`.

use super::args::{Target, data_dir_from_environment, home_path};
use super::{client, locate};
use crate::config::{AgentConfig, Sources};
use crate::daemon::configured_node;
use crate::liquidity::manual::Grant;
use crate::store::CONFIG_NAME;
use clap::{Arg, ArgMatches};
use debal_lightning::access::Access;
use debal_lightning::access::selection::Source;
use debal_web::ControlRequest;
use std::path::PathBuf;

const DATA_DIR_ID: &str = "data_dir";

/// `--data-dir`, for commands whose own crate knows no agent.
pub(super) fn data_dir_option() -> Arg {
    Arg::new(DATA_DIR_ID)
        .long("data-dir")
        .value_name("DIR")
        .value_parser(home_path())
        .global(true)
        .help("The data directory of the agent whose node is used")
}

pub(super) fn named_data_dir(matches: &ArgMatches) -> Option<PathBuf> {
    matches.get_one(DATA_DIR_ID).cloned()
}

/// The rank of the agent that `target` leads to, unless an option makes it `NamedAgent`.
pub(super) fn source_of(target: &Target) -> Source {
    locate::installed_data_dir(target).map_or(Source::NearbyAgent, |_| Source::InstalledAgent)
}

/// An agent's data directory. The agent need not be running.
pub(super) struct FoundAgent {
    pub(super) source: Source,
    pub(super) directory: PathBuf,
    target: Target,
}

impl FoundAgent {
    pub(super) fn find(named: Option<PathBuf>) -> Option<Self> {
        let is_named = named.is_some();
        let target =
            Target { data_dir: named.or_else(data_dir_from_environment), ..Target::default() };
        let source = if is_named { Source::NamedAgent } else { source_of(&target) };

        Some(Self { source, directory: client::directory_of(&target).ok()?, target })
    }

    pub(super) fn configuration(&self) -> Option<AgentConfig> {
        AgentConfig::load(Sources::with_environment(Some(self.directory.join(CONFIG_NAME)))).ok()
    }

    /// The node of the running agent, or else of its configuration file.
    pub(super) fn node(&self) -> Option<Access> {
        let configured = || configured_node(&self.configuration()?).ok()?.options();
        running_node(&self.target)
            .or_else(|| debal_lightning::access::options::of_agent(&configured()?))
    }

    /// A message if an option names this agent, and a source of lower rank was selected.
    pub(super) fn replacement_by(&self, selected: Source) -> Option<String> {
        let is_replaced = self.source == Source::NamedAgent
            && !matches!(selected, Source::Options | Source::NamedAgent);
        is_replaced.then(|| {
            format!(
                "cannot find the node of the agent in {}; check that path, its permissions and its \
                 {CONFIG_NAME}",
                self.directory.display()
            )
        })
    }
}

/// The node of a running agent, which may have it from `--set`.
pub(super) fn running_node(target: &Target) -> Option<Access> {
    let request = ControlRequest::BeginRebalance { max_fee_msat: 0, dry_run: true };
    let grant: Grant = serde_json::from_value(client::ask(target, &request).ok()?).ok()?;
    debal_lightning::access::options::of_agent(&grant.options)
}
