//! [`AgentConfig`]: the settings that locate an agent and its node, and its basic limits.
//!
//! Nothing required may be optional here, and no default may be written here: they are in the
//! table.

use crate::config::keeping::{KeepingConfig, keeping};
use crate::config::lightning::{NodeAccess, node_access};
use crate::config::raw::{ConfigError, Value};
use crate::config::services::{fees, metrics_listen, web};
use crate::config::{Reader, channels, telling};
use debal_types::Msat;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::config::{FeesConfig, Sources, WebConfig};

/// When this node asks for help, and what it lends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Liquidity {
    /// Ask when outbound / capacity over all channels is below this (kappa).
    pub kappa_ppm: u32,
    /// Ask when min(out, in) / capacity of a channel is below this (theta).
    pub theta_ppm: u32,
    /// Ask when the predicted time to depletion is below this (tau), milliseconds.
    pub tau_ms: u64,
    /// Outbound share each channel should have.
    pub target_ppm: u32,
    /// Distance from the target within which a channel wants nothing.
    pub dead_band_ppm: u32,
    /// Distance from the target a channel may be lent to.
    pub lend_band_ppm: u32,
    /// What lending costs others, millionths of the amount.
    pub price_ppm: u32,
}

/// What may be at stake at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caps {
    /// Smallest lock accepted in a cycle.
    pub cycle_min_msat: Msat,
    /// Largest lock accepted in a cycle.
    pub cycle_max_msat: Msat,
    /// Open cycle amounts towards one counterparty, both directions.
    pub exposure_msat: Msat,
    /// Cycles accepted from one plan.
    pub cycles_per_plan: u32,
    /// Cycle fees per hour.
    pub fees_hour_msat: Msat,
    /// Cycle fees per day.
    pub fees_day_msat: Msat,
    /// Highest fee for one cycle, millionths of the amount.
    pub fee_max_ppm: u32,
}

/// The agent's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentConfig {
    /// Everything the agent owns.
    pub data_dir: PathBuf,
    /// Addresses to listen on.
    pub listen: Vec<String>,
    /// All agents are on this machine.
    pub loopback: bool,
    /// Log filter.
    pub log: String,
    /// Prometheus endpoint.
    pub metrics_listen: Option<SocketAddr>,
    /// When to ask for help and what to lend.
    pub liquidity: Liquidity,
    /// What may be at stake.
    pub caps: Caps,
    /// Take part in rebalancing.
    pub rebalancing: bool,
    /// Rules for the fees of our channels, if any.
    pub fees: Option<FeesConfig>,
    /// The Lightning node beside the agent, if there is one.
    pub node: Option<NodeAccess>,
    /// What is done for that node's channels, if anything.
    pub keeping: Option<KeepingConfig>,
    /// The page, if it is served.
    pub web: Option<WebConfig>,
    /// The file that may say where messages go; see [`telling`].
    pub tell: Option<PathBuf>,
}

impl AgentConfig {
    /// Reads, merges and validates: flag over environment over file over default.
    ///
    /// # Errors
    /// [`ConfigError`] says where and what to change.
    pub fn load(sources: Sources) -> Result<Self, ConfigError> {
        let read = Reader::of(&sources)?;
        channels::read(&sources)?;
        if let Some(file) = &sources.file {
            telling::read(file)?;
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
    let listen = match read.value("listen") {
        Some(Value::List(addresses)) => addresses.clone(),
        _ => Vec::new(),
    };
    let local =
        |address: &String| ["/ip4/127.", "/ip6/::1/"].iter().any(|ip| address.starts_with(ip));
    Ok(AgentConfig {
        data_dir,
        loopback: match read.value("loopback") {
            Some(Value::Switch(on)) => *on,
            _ => listen.iter().all(local),
        },
        listen,
        log: read.text("log"),
        metrics_listen: metrics_listen(read)?,
        liquidity,
        caps,
        rebalancing: read.switch("rebalancing.enabled"),
        fees: fees(read),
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
    let (hour, fees_day_msat) = ("caps.fees_hour_sat", read.sat("caps.fees_day_sat"));
    // A small daily budget must not be refused because of the default for an hour.
    let hour_max = if read.is_set(hour) { Msat::MAX } else { fees_day_msat };
    Caps {
        cycle_min_msat: read.sat("caps.cycle_min_sat"),
        cycle_max_msat: read.sat("caps.cycle_max_sat"),
        exposure_msat: read.sat("caps.exposure_sat"),
        cycles_per_plan: read.whole32("caps.cycles_per_plan"),
        fees_hour_msat: read.sat(hour).min(hour_max),
        fees_day_msat,
        fee_max_ppm: read.whole32("caps.fee_max_ppm"),
    }
}
