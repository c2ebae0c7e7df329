//! Legacy: the liquidity manager under its earlier names.

use crate::config::{
    AgentConfig, ConfigError, KeepingConfig, LiquidityConfig, NodeAccess, Sources,
};
use crate::events::Feed;
use crate::liquidity::{Context, FeeAccess, LiquidityManager, ManagerConfig};
use crate::node::{NodeClient, Requirements};
use crate::store::{DataDir, Store};
use crate::supervisor::Supervisor;
use crate::v1::cycle_method::{Cycles, Group};
use crate::v1::driver::DriverHandle;
use crate::v1::liquidity::{self, Membership};
use debal_keeper::{ApprovalQueue, Mode};
use debal_lnd::Place;
use debal_types::ChannelId;
use serde_json::Value;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub use crate::node::{lnd_config as access, lnd_fees as fee_node};

/// The epoch assumed for a [`Setup`] that names a core.
const DEFAULT_EPOCH: Duration = Duration::from_secs(600);

/// What is needed to look after a node.
#[derive(Clone)]
pub struct Setup {
    /// Where lnd is, for [`Keeping::start`].
    pub place: Place,
    /// The configured limits.
    pub config: KeepingConfig,
    /// Rules for the node's fees, if any.
    pub rules: Option<PathBuf>,
    /// The data directory.
    pub directory: PathBuf,
    /// Receives events.
    pub feed: Feed,
    /// The core, where members' cycles settle over this node.
    pub members: Option<DriverHandle>,
}

impl Setup {
    pub(crate) fn of(config: &AgentConfig, keeping: KeepingConfig, feed: &Feed) -> Self {
        let place = place_of(config.lightning.as_ref().map(|lightning| &lightning.node));
        let rules = config.fees.as_ref().map(|fees| fees.rules.clone());
        let (directory, feed) = (config.data_dir.clone(), feed.clone());
        Self { place, config: keeping, rules, directory, feed, members: None }
    }
}

fn place_of(node: Option<&NodeAccess>) -> Place {
    match node {
        Some(NodeAccess::Lnd(place)) => place.clone(),
        _ => Place::default(),
    }
}

/// A running liquidity manager.
pub struct Keeping {
    /// The budget, the policy and the proposals that wait for approval.
    pub desk: Arc<ApprovalQueue>,
    place: Place,
    pub(crate) manager: Arc<LiquidityManager>,
    pub(crate) network_cycles: Option<Arc<Cycles>>,
    pub(crate) group_cycles: Option<Arc<crate::group::cycles::Handle>>,
}

// Released as unwind-safe. All mutable state behind the handle is in locks and channels.
impl std::panic::UnwindSafe for Keeping {}
impl std::panic::RefUnwindSafe for Keeping {}

impl Drop for Keeping {
    fn drop(&mut self) {
        self.manager.request_stop();
    }
}

impl Keeping {
    pub(crate) fn new(manager: Arc<LiquidityManager>) -> Self {
        Self {
            desk: Arc::clone(manager.approvals()),
            place: place_of(Some(&manager.node().access)),
            manager,
            network_cycles: None,
            group_cycles: None,
        }
    }

    /// Starts the thread.
    ///
    /// # Errors
    /// The node's files or the book cannot be used, or there is no thread.
    pub fn start(setup: Setup) -> Result<Self, ConfigError> {
        let membership = setup.members.map(|driver| {
            let (members, board) = Default::default();
            let group = Group { driver, members, board, epoch: DEFAULT_EPOCH, min_cycle_sat: 0 };
            Membership { group, mode: Mode::Act, swaps: None, valuation: None }
        });
        let context = Context {
            node: NodeClient::new(NodeAccess::Lnd(setup.place)),
            store: Store::open(DataDir::new(setup.directory)),
            supervisor: Supervisor::reporting(setup.feed.clone()),
            feed: setup.feed,
            metrics: Arc::default(),
        };
        let requirements = Requirements {
            mode: Some(setup.config.terms.mode),
            has_rules: setup.rules.is_some(),
            legs: membership.is_some(),
            ..Requirements::default()
        };
        let config = ManagerConfig {
            doctor: None,
            liquidity: LiquidityConfig::load(&Sources::default())?,
            keeping: setup.config,
            rules: setup.rules,
            method_mode: setup.config.terms.mode,
            fee_access: FeeAccess::Required,
            watches_requests: false,
            requirements,
        };
        liquidity::start(context, config, membership)
    }

    /// Begins nothing new, and waits for what is under way, but not for ever.
    pub async fn stop(&self, patience: Duration) {
        self.manager.stop(patience).await;
    }

    /// What would be done with a channel, what stands in the way, and when it runs dry.
    #[must_use]
    pub fn why(&self, channel: ChannelId) -> Option<Value> {
        self.manager.explain(channel).map(|explained| serde_json::json!(explained))
    }

    /// Where the node is.
    #[must_use]
    pub const fn place(&self) -> &Place {
        &self.place
    }
}
