//! Starts the liquidity manager of an agent that runs the protocol core.

use super::cycle_method::{CycleMethod, CycleValuation, Cycles, Group, initial_limits};
use crate::config::SwapBudget;
use crate::config::{
    AgentConfig, ConfigError, Founding, KeepingConfig, LiquidityConfig, NodeAccess,
};
use crate::events::report;
use crate::keeping::Keeping;
use crate::liquidity::{
    Context, FeeAccess, ManagerBuilder, ManagerConfig, Method, MethodError, MethodKind,
};
use crate::metrics::Metrics;
use crate::node::NodeClient;
use crate::store::Store;
use crate::supervisor::Supervisor;
use crate::v1::driver::DriverHandle;
use crate::v1::legs::Members;
use crate::v1::steering::Insights;
use crate::v1::swaps::Buyer;
use async_trait::async_trait;
use debal_fees_history::FeeHistory;
use debal_liquidity::{Mode, Need, Proposal, Quote, Reason, Settings};
use debal_protocol::{Node, NodeId};
use debal_swap::Policy;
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
        mut liquidity: LiquidityConfig,
        founding: &Founding,
        swaps: Policy,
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
        liquidity.swaps = swap_budget(&swaps);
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
        driver: &DriverHandle,
        id: NodeId,
        (members, swaps): (Option<Members>, Option<Buyer>),
        board: &Insights,
        store: &Store,
        metrics: &Arc<Metrics>,
    ) -> Result<Option<Keeping>, ConfigError> {
        let Self { config, liquidity, node, keeping, group_mode: mode, epoch } = self;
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
            let valuation = config
                .fees
                .as_ref()
                .map(|fees| CycleValuation { liquidity: config.liquidity, model: fees.model });
            Membership { group, mode, swaps, valuation }
        });
        let context = Context {
            node: NodeClient::new(node),
            store: store.clone(),
            feed: driver.feed().clone(),
            metrics: Arc::clone(metrics),
            supervisor: Supervisor::reporting(driver.feed().clone()),
        };
        match start(context, ManagerConfig::new(config, liquidity, keeping), membership) {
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

fn swap_budget(policy: &Policy) -> SwapBudget {
    SwapBudget {
        fee_max_ppm: u32::try_from(policy.max_fee_ppm).unwrap_or(u32::MAX),
        day_msat: if policy.enabled { policy.fees_day_sat.saturating_mul(1_000) } else { 0 },
    }
}

/// The manager's additional inputs in a version 1 network.
pub(crate) struct Membership {
    pub(crate) group: Group,
    /// The mode of cycles and swaps.
    pub(crate) mode: Mode,
    pub(crate) swaps: Option<Buyer>,
    pub(crate) valuation: Option<CycleValuation>,
}

/// Starts a manager, with cycles and swaps as methods if there is a membership.
pub(crate) fn start(
    context: Context,
    mut config: ManagerConfig,
    membership: Option<Membership>,
) -> Result<Keeping, ConfigError> {
    let Some(Membership { group, mode, swaps, valuation }) = membership else {
        let payer = context.node.payer()?;
        return Ok(Keeping::new(ManagerBuilder::new(context, config, payer)?.start()?));
    };
    config.method_mode = mode;
    // A member's macaroon may allow only cycles and swaps, which are also all that a cluster's LDK
    // nodes rebalance by.
    let is_ldk = matches!(context.node.access, NodeAccess::Ldk { .. });
    config.fee_access = if is_ldk { FeeAccess::Absent } else { FeeAccess::Optional };
    let payer = context.node.payer_without_ldk_routes()?;
    let mut builder = ManagerBuilder::new(context, config, payer)?;
    let cycles = Arc::new(Cycles::new(group, Arc::clone(builder.approvals())));
    let cycle_method = Arc::new(CycleMethod::new(Arc::clone(&cycles), valuation));
    builder.add_method(Arc::clone(&cycle_method) as _);
    if let Some(buyer) = swaps {
        builder.add_method(Arc::new(SwapMethod { buyer, cycles: cycle_method }));
    }
    let mut keeping = Keeping::new(builder.start()?);
    keeping.network_cycles = Some(cycles);
    Ok(keeping)
}

struct SwapMethod {
    buyer: Buyer,
    cycles: Arc<CycleMethod>,
}

#[async_trait]
impl Method for SwapMethod {
    fn kind(&self) -> MethodKind {
        MethodKind::Swap
    }

    fn needs_start(&self) -> bool {
        true
    }

    async fn start(&self, proposal: &Proposal) -> Result<(), MethodError> {
        self.buyer.buy(proposal).await.map_err(MethodError::Refused)
    }

    async fn quote(&self, need: &Need) -> Option<Result<Quote, Reason>> {
        // The request would be lost, and the next one would have to wait for blocks.
        if self.cycles.quotes().agent_is_offline(need.channel) {
            let text = "the peer's agent is offline".to_owned();
            return Some(Err(Reason::Unavailable { method: MethodKind::Swap, text }));
        }
        self.buyer.quote(need).await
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
