//! Starts the liquidity manager of an agent that runs the protocol core.

use super::cycles::{Group, initial_limits};
use super::{CycleValuation, Keeping, Membership, Setup, report};
use crate::config::{
    AgentConfig, ConfigError, Founding, KeepingConfig, LiquidityConfig, NodeAccess,
};
use crate::metrics::Metrics;
use crate::v1::driver::DriverHandle;
use crate::v1::legs::Members;
use crate::v1::steering::Insights;
use crate::v1::swaps::Buyer;
use debal_fees_history::FeeHistory;
use debal_liquidity::{Mode, Settings};
use debal_protocol::{Node, NodeId};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Whether the agent's channels are those of a Lightning node. A ledger network has its own, unless
/// it is the network of one that [`crate::v1::manager::Manager`] founds for itself.
pub(crate) fn manages_node(config: &AgentConfig, founding: &Founding) -> bool {
    let solo =
        founding.members.len() == 1 && founding.name.starts_with(crate::v1::manager::SOLO_PREFIX);
    config.lightning.is_some() && (founding.timelocks.is_some() || solo)
}

/// A manager that is configured and not started yet.
pub(crate) struct MemberManager<'a> {
    config: &'a AgentConfig,
    liquidity: LiquidityConfig,
    node: NodeAccess,
    keeping: KeepingConfig,
    /// The mode of cycles and swaps.
    group_mode: Mode,
    epoch: Duration,
}

impl<'a> MemberManager<'a> {
    /// `None` if the agent has no Lightning channels to manage.
    pub(crate) fn of(
        config: &'a AgentConfig,
        liquidity: LiquidityConfig,
        founding: &Founding,
        has_swaps: bool,
    ) -> Option<Self> {
        let node = config.lightning.as_ref()?.node.clone();
        if !manages_node(config, founding) {
            tracing::info!(
                "this network settles on the embedded ledger: lnd's channels are not managed"
            );
            return None;
        }
        // A node of a test cluster has no fees and no routes, so only these give it work.
        let idle = !has_swaps && liquidity.settings == Settings::default();
        if idle && matches!(node, NodeAccess::Ldk { .. }) {
            return None;
        }
        let epoch = Duration::from_millis(founding.timetable.epoch_ms);
        let keeping = liquidity.of_member(config, epoch);
        let group_mode = config.keeping.map_or(Mode::Act, |chosen| chosen.terms.mode);
        Some(Self { config, liquidity, node, keeping, group_mode, epoch })
    }

    /// Restricts the core before it can consent to anything.
    pub(crate) fn restrict(&self, core: &mut Node) {
        core.limit_cycles(initial_limits(&self.liquidity.policy(&self.keeping, self.group_mode)));
    }

    /// `members` is `None` where no cycle settles over this node.
    pub(crate) fn start(
        self,
        (driver, id): (&DriverHandle, NodeId),
        (members, swaps): (Option<Members>, Option<Buyer>),
        board: &Insights,
        metrics: &Arc<Metrics>,
    ) -> Result<Option<Keeping>, ConfigError> {
        let Self { config, liquidity, node, keeping, group_mode: mode, epoch } = self;
        let setup = Setup::of(config, keeping, driver.feed());
        set_aside_ledger_fees(&config.data_dir, id);
        if config.keeping.is_none() && config.fees.is_some() {
            let text = "fees.rules is not applied until rebalancing.mode is suggest or act; `debal \
                 approvals` shows the proposed changes";
            report(driver.feed(), "settings_problem", text.to_owned());
        }
        let membership = members.map(|members| {
            let min_leg = config.lightning.as_ref().map(|lightning| lightning.caps.leg_min_msat);
            let min_cycle_sat =
                config.caps.cycle_min_msat.max(min_leg.unwrap_or_default()).0 / 1_000;
            let group = Group {
                driver: driver.clone(),
                members,
                board: board.clone(),
                epoch,
                min_cycle_sat,
            };
            let valuation = config.fees.as_ref().map(|fees| CycleValuation {
                board: board.clone(),
                liquidity: config.liquidity,
                model: fees.model,
            });
            Membership { group, mode, swaps, valuation }
        });
        match Keeping::spawn(node, setup, liquidity, membership.into(), Arc::clone(metrics)) {
            Ok(keeping) => Ok(Some(keeping)),
            // Open legs and swaps need the agent. The core stays restricted, and nothing is bought.
            Err(error) if keeping.terms.mode == Mode::Observe => {
                let text = format!("The Lightning node's channels are not managed: {error}");
                report(driver.feed(), "settings_problem", text);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// Earlier versions ran a member's fee rules on its empty ledger, which bound the fee history to
/// the agent's identity. The Lightning node needs a history of its own.
fn set_aside_ledger_fees(directory: &Path, id: NodeId) {
    let name = crate::fees::FILE_NAME;
    let owner = FeeHistory::open_read_only(&directory.join(name)).and_then(|it| it.owner());
    if owner.ok().flatten().is_none_or(|owner| owner.pubkey != id.to_string()) {
        return;
    }
    for suffix in ["-wal", "-shm", ""] {
        let [from, to] = ["", "ledger-"].map(|it| directory.join(format!("{it}{name}{suffix}")));
        if let Some(error) = std::fs::rename(&from, to).err().filter(|_| from.exists()) {
            tracing::warn!(%error, file = %from.display(), "cannot rename the ledger's fee history");
        }
    }
}
