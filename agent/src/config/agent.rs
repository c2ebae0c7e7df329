//! [`AgentConfig`]: the settings that locate an agent and its node, and its basic limits.
//!
//! The defaults are not written here, but in `knobs`.

use crate::config::keeping::{KeepingConfig, keeping};
use crate::config::lightning::{NodeAccess, node_access};
use crate::config::raw::{ConfigError, Value};
use crate::config::services::{socket_address, web};
use crate::config::{Reader, channels, notifications};
use debal_types::Msat;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::config::{Sources, WebConfig};

/// The thresholds at which this node requests a rebalance, and the limits of what it lends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Liquidity {
    /// The threshold (kappa) for the local balance of all channels, as a share of their capacity.
    pub kappa_ppm: u32,
    /// The threshold (theta) for the smaller side of a channel, as a share of its capacity.
    pub theta_ppm: u32,
    /// The threshold (tau) for the forecast time until a channel is depleted.
    pub tau_ms: u64,
    /// The target local balance of each channel, as a share of its capacity.
    pub target_ppm: u32,
    /// The distance from the target within which a channel is not rebalanced.
    pub dead_band_ppm: u32,
    /// How far other members' cycles may move a channel from its target.
    pub lend_band_ppm: u32,
    /// The minimum price at which members buy liquidity below a channel's target.
    pub price_ppm: u32,
}

/// The limits on amounts at risk, and on fees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caps {
    /// The minimum amount of a cycle.
    pub cycle_min_msat: Msat,
    /// The maximum amount of a cycle.
    pub cycle_max_msat: Msat,
    /// The maximum amount in open cycles with one peer, in each direction.
    pub exposure_msat: Msat,
    /// The maximum number of cycles accepted from one plan.
    pub cycles_per_plan: u32,
    /// The hourly fee budget.
    pub fees_hour_msat: Msat,
    /// The daily fee budget.
    pub fees_day_msat: Msat,
    /// The maximum fee rate of a cycle or a circular payment.
    pub fee_max_ppm: u32,
}

/// The agent's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentConfig {
    /// The directory of the agent's identity, journals and history.
    pub data_dir: PathBuf,
    /// The addresses on which the agent listens for other members.
    pub listen: Vec<String>,
    /// Whether other agents may run on this machine or on a local network.
    pub loopback: bool,
    /// The log filter.
    pub log: String,
    /// The address of the Prometheus endpoint, if it is enabled.
    pub metrics_listen: Option<SocketAddr>,
    /// The thresholds for requests, and the limits for lending.
    pub liquidity: Liquidity,
    /// The limits on amounts and fees.
    pub caps: Caps,
    /// Whether rebalancing is enabled at the start.
    pub rebalancing: bool,
    /// The file of the fee rules, if one is configured.
    pub fee_rules: Option<PathBuf>,
    /// The connection to the Lightning node, if one is configured.
    pub node: Option<NodeAccess>,
    /// The liquidity manager's mode, targets and budgets, or `None` if it manages no node.
    pub keeping: Option<KeepingConfig>,
    /// The dashboard's settings, if it is enabled.
    pub web: Option<WebConfig>,
    /// The configuration file, from which [`notifications`] reads the notification settings.
    pub tell: Option<PathBuf>,
}

impl AgentConfig {
    /// Reads, merges and validates all sources. A flag overrides the environment, which overrides
    /// the file.
    ///
    /// # Errors
    /// A value is invalid. The error names its place.
    pub fn load(sources: Sources) -> Result<Self, ConfigError> {
        let read = Reader::of(&sources)?;
        // The tables of channels and notifications are only validated here.
        channels::read(&sources)?;
        if let Some(file) = &sources.file {
            notifications::read(file)?;
        }
        let mut config = Self { tell: sources.file, ..resolve(&read)? };
        config.keeping = keeping(&read, &config)?;
        Ok(config)
    }
}

fn resolve(read: &Reader) -> Result<AgentConfig, ConfigError> {
    let data_dir = crate::config::volume::data_dir_in(read.path("data_dir"));
    let liquidity = liquidity(read);
    if liquidity.dead_band_ppm > liquidity.lend_band_ppm {
        return Err(read.wrong("policy.dead_band", "at most policy.lend_band"));
    }
    let caps = caps(read);
    if caps.cycle_min_msat > caps.cycle_max_msat {
        return Err(read.wrong("caps.cycle_min_sat", "at most caps.cycle_max_sat"));
    }
    if caps.fees_hour_msat > caps.fees_day_msat {
        return Err(read.wrong("caps.fees_hour_sat", "at most caps.fees_day_sat"));
    }
    let node = node_access(read)?;
    let listen = read.list("listen").to_vec();
    let is_local =
        |address: &String| ["/ip4/127.", "/ip6/::1/"].iter().any(|ip| address.starts_with(ip));
    Ok(AgentConfig {
        data_dir,
        loopback: match read.value("loopback") {
            Some(Value::Switch(on)) => *on,
            _ => listen.iter().all(is_local),
        },
        listen,
        log: read.text("log"),
        metrics_listen: socket_address(read, "metrics_listen")?,
        liquidity,
        caps,
        rebalancing: read.switch("rebalancing.enabled"),
        fee_rules: read.optional_path("fees.rules"),
        keeping: None,
        node,
        web: web(read)?,
        tell: None,
    })
}

fn liquidity(read: &Reader) -> Liquidity {
    Liquidity {
        kappa_ppm: read.share("policy.kappa"),
        theta_ppm: read.share("policy.theta"),
        tau_ms: read.whole("policy.tau_s").saturating_mul(1_000),
        target_ppm: read.share("policy.target"),
        dead_band_ppm: read.share("policy.dead_band"),
        lend_band_ppm: read.share("policy.lend_band"),
        price_ppm: read.whole32("policy.price_ppm"),
    }
}

fn caps(read: &Reader) -> Caps {
    let hour_key = "caps.fees_hour_sat";
    let fees_day_msat = read.sat("caps.fees_day_sat");

    // The default hourly budget is capped at the daily one. Otherwise a small daily budget would be
    // refused for being below an hourly budget that the operator never set.
    let hour_max = if read.is_set(hour_key) { Msat::MAX } else { fees_day_msat };
    Caps {
        cycle_min_msat: read.sat("caps.cycle_min_sat"),
        cycle_max_msat: read.sat("caps.cycle_max_sat"),
        exposure_msat: read.sat("caps.exposure_sat"),
        cycles_per_plan: read.whole32("caps.cycles_per_plan"),
        fees_hour_msat: read.sat(hour_key).min(hour_max),
        fees_day_msat,
        fee_max_ppm: read.whole32("caps.fee_max_ppm"),
    }
}
