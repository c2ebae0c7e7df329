//! Starts the liquidity manager and the cycle service.

use super::{GroupLinks, cycles};
use crate::config::{AgentConfig, GroupConfig, LiquidityConfig};
use crate::error::StartError;
use crate::liquidity::{Context, LiquidityService, ManagerBuilder, ManagerConfig};
use std::sync::Arc;
use tokio::sync::watch;

pub(crate) fn starts_paused(config: &AgentConfig, context: &Context) -> bool {
    !config.rebalancing || context.store.directory.is_paused()
}

/// The liquidity manager and the cycle service, which share one budget.
pub(crate) struct Rebalancing {
    pub(crate) manager: Arc<LiquidityService>,
    pub(crate) cycles: Arc<cycles::Handle>,
}

impl Rebalancing {
    pub(crate) fn start(
        context: &Context,
        config: &AgentConfig,
        liquidity: LiquidityConfig,
        links: GroupLinks,
        cycle_config: watch::Sender<GroupConfig>,
    ) -> Result<Self, StartError> {
        let manager_config = ManagerConfig::new(config, liquidity);
        let builder = ManagerBuilder::new(context.clone(), manager_config, context.node.payer()?)?;
        let approvals = Arc::clone(builder.approvals());
        if starts_paused(config, context) {
            approvals.pause(true);
        }

        let cycles = cycles::Handle::start(context, links, cycle_config, approvals)?;
        Ok(Self { manager: builder.start(Arc::clone(&cycles) as _)?, cycles })
    }
}
