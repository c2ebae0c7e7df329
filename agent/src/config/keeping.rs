//! The mode, the limits and the polling interval of the liquidity manager.
//!
//! Without a configured mode, the manager only observes, so naming a node never causes a payment.

use super::raw::ConfigError;
use super::reader::Reader;
use super::{AgentConfig, NodeAccess};
use debal_rebalance::manager::{Mode, Terms};
use debal_types::HOUR_S;
use std::time::Duration;

const FLOOR: &str = "rebalancing.floor";

/// The terms on which the liquidity manager rebalances the node's channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeepingConfig {
    /// The mode, the targets and the budgets.
    pub terms: Terms,
    /// The interval between two passes.
    pub every: Duration,
}

/// Reads the liquidity manager's settings. Returns `None` if it has no node to manage: none is
/// configured, or it is a test cluster's LDK node and no mode is set.
pub(crate) fn keeping(
    read: &Reader,
    config: &AgentConfig,
) -> Result<Option<KeepingConfig>, ConfigError> {
    let key = "rebalancing.mode";
    let text = read.text(key);
    let wrong = |expected: &str| Err(read.wrong(key, expected));
    let named = Mode::named(&text);
    if named.is_none() && !text.is_empty() {
        return wrong("observe, suggest or act");
    }
    let Some(node) = &config.node else {
        let expected = "unset without a Lightning node; configure one with lightning.lnddir";
        // A mode without a node is an error, except in a file from `debal agent --init`, which sets
        // `lightning.bake`. That agent may get its node from a flag that other commands do not see.
        let is_stray = named.is_some() && !read.switch("lightning.bake");
        return if is_stray { wrong(expected) } else { Ok(None) };
    };
    if matches!(node, NodeAccess::Ldk { .. }) && named.is_none() {
        return Ok(None);
    }
    Ok(Some(in_mode(read, named.unwrap_or(Mode::Observe), config)))
}

pub(super) fn in_mode(read: &Reader, mode: Mode, config: &AgentConfig) -> KeepingConfig {
    let AgentConfig { liquidity, caps, .. } = config;
    let terms = Terms {
        mode,
        target_ppm: liquidity.target_ppm,
        band_ppm: liquidity.dead_band_ppm,
        floor_ppm: read.is_set(FLOOR).then(|| read.share(FLOOR)),
        fee_max_ppm: caps.fee_max_ppm,
        hour_msat: caps.fees_hour_msat.0,
        day_msat: caps.fees_day_msat.0,
        peer_msat: read.sat("rebalancing.fees_peer_sat").0,
        cooldown_s: read.whole("rebalancing.cooldown_h").saturating_mul(HOUR_S),
        demand_days: read.whole32("fees.demand_days"),
        horizon_h: read.whole32("fees.horizon_h"),
        margin_ppm: read.share("fees.margin"),
    };
    KeepingConfig { terms, every: Duration::from_secs(read.whole("rebalancing.interval_s")) }
}
