//! The costs that `debal profit` reads from the node, because the agent's books do not have them.

use super::args::Target;
use super::client;
use crate::config::{AgentConfig, Sources};
use crate::daemon::configured_node;
use crate::node::{ChannelCost, CostError, NodeClient};
use crate::store::CONFIG_NAME;

pub(super) struct OtherCosts {
    pub(super) rebalances: Result<Vec<ChannelCost>, CostError>,
    pub(super) openings: Result<Vec<ChannelCost>, CostError>,
}

impl OtherCosts {
    /// The costs since a Unix second.
    pub(super) fn read(target: &Target, since_s: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok();
        let Some((node, runtime)) = node_of(target).zip(runtime) else {
            let unknown = || Err(CostError::Unsupported);
            return Self { rebalances: unknown(), openings: unknown() };
        };
        let (rebalances, openings) = runtime.block_on(async {
            tokio::join!(node.other_rebalances(since_s), node.opening_fees(since_s))
        });
        Self { rebalances, openings }
    }
}

fn node_of(target: &Target) -> Option<NodeClient> {
    let beside_books = || Some(client::directory_of(target).ok()?.join(CONFIG_NAME));
    let file = target.config.clone().or_else(beside_books);
    let sources = Sources { file, environment: std::env::vars().collect(), flags: Vec::new() };
    let config = AgentConfig::load(sources).ok().filter(|config| !config.is_version_1())?;
    configured_node(&config).ok()
}
