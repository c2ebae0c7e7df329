//! [`AgentConfig`], which has the keys of both generations: typed, complete, validated.
//!
//! Nothing required may be optional here, and no default may be written here: they are in the
//! table.

use crate::config::keeping::{KeepingConfig, keeping};
use crate::config::lightning::{NodeAccess, node_access};
use crate::config::raw::{ConfigError, Peer, Place, Value};
use crate::config::services::{fees, metrics_listen, web};
use crate::config::{Reader, channels, telling};
use crate::store::DataDir;
use debal_protocol::Msat;
use debal_protocol::config::{Caps, Deadlines, Liquidity};
use debal_protocol::htlc::HtlcCaps;
use debal_protocol::market::{Market, PlanMode};
use std::net::SocketAddr;
use std::path::PathBuf;

pub use crate::config::{FeesConfig, Sources, WebConfig};

/// A Lightning node and what the agent may do with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LightningConfig {
    /// How it is reached.
    pub node: NodeAccess,
    /// Agreed cycles may move money over its channels.
    pub settle: bool,
    /// What may be at stake in them.
    pub caps: HtlcCaps,
    /// With one peer at most this share of the node's capacity, millionths.
    pub exposure_share_ppm: u32,
    /// Channel peers are asked whether they run DEBAL, and told that this node does.
    pub find_peers: bool,
    /// The smallest leg rises with the fees on the chain.
    pub leg_min_follows_chain: bool,
}

/// What the leader's plans may contain when this node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannerLimits {
    /// Longest cycle.
    pub max_hops: u32,
    /// Smallest cycle.
    pub min_amount_msat: Msat,
}

/// The agent's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentConfig {
    /// Everything the agent owns.
    pub data_dir: PathBuf,
    /// The network's founding file.
    pub genesis: PathBuf,
    /// Addresses to listen on.
    pub listen: Vec<String>,
    /// All agents are on this machine.
    pub loopback: bool,
    /// First members to connect to.
    pub bootstrap: Vec<Peer>,
    /// Log filter.
    pub log: String,
    /// Prometheus endpoint.
    pub metrics_listen: Option<SocketAddr>,
    /// When to ask for help and what to lend.
    pub liquidity: Liquidity,
    /// What may be at stake.
    pub caps: Caps,
    /// Deadlines of transfers.
    pub deadlines: Deadlines,
    /// Routes tried per payment.
    pub attempts: u32,
    /// Who says what other nodes' channels carry.
    pub scores: Scores,
    /// Take part in rebalancing.
    pub rebalancing: bool,
    /// Price rounds.
    pub market: Market,
    /// Limits of plans this node makes.
    pub planner: PlannerLimits,
    /// Rules for the fees of our channels, if any.
    pub fees: Option<FeesConfig>,
    /// Forecasts, and who decides by them.
    pub learning: Learning,
    /// The Lightning node beside the agent, if there is one.
    pub lightning: Option<LightningConfig>,
    /// What is done for that node's channels, if anything.
    pub keeping: Option<KeepingConfig>,
    /// The page, if it is served.
    pub web: Option<WebConfig>,
    /// The file that may say where messages go; see [`telling`].
    pub tell: Option<PathBuf>,
}

/// Forecasts, and who decides by them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Learning {
    /// Who decides.
    pub decides: Decides,
    /// Epochs a channel is watched before a forecast steers it.
    pub watch_epochs: u32,
}

/// Who says how likely other nodes' channels carry a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scores {
    /// The trained network.
    Model,
    /// The uniform prior: every balance equally likely.
    Prior,
}

impl Scores {
    fn named(name: &str) -> Option<Self> {
        match name {
            "model" => Some(Self::Model),
            "prior" => Some(Self::Prior),
            _ => None,
        }
    }
}

/// Who decides what a channel end asks for and lends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decides {
    /// The thresholds, without a forecast.
    Off,
    /// The thresholds, with the forecast for tau.
    Thresholds,
    /// The margin rule.
    Margin,
    /// The margin rule that asks late and for little.
    Thrifty,
    /// The analytic rule.
    Analytic,
    /// The trained network.
    Model,
}

impl Decides {
    /// Everything there is, by name.
    const ALL: [(&'static str, Self); 6] = [
        ("margin", Self::Margin),
        ("thrifty", Self::Thrifty),
        ("analytic", Self::Analytic),
        ("model", Self::Model),
        ("thresholds", Self::Thresholds),
        ("off", Self::Off),
    ];

    fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(known, _)| *known == name).map(|(_, decides)| *decides)
    }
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

    /// Whether this is the configuration of an agent in a version 1 network.
    pub(crate) fn is_version_1(&self) -> bool {
        let directory = DataDir::new(&self.data_dir);
        let has_node = self.lightning.is_some();
        if has_node && (directory.has_left_network() || directory.has_group()) {
            return false;
        }
        // A member whose genesis file is merely missing may have legs to claim.
        let has_run = self.keeping.is_none() && directory.network_file().exists();
        let names_genesis = self.genesis != self.data_dir.join("genesis.json");
        self.genesis.exists() || has_run || (names_genesis && !has_node)
    }
}

fn resolve(read: &Reader) -> Result<AgentConfig, ConfigError> {
    let data_dir = crate::config::volume::data_dir_in(read.path("data_dir"));
    let genesis = match read.values.get("genesis") {
        // The default lies in the data directory, wherever that is.
        Some((Value::Text(name), Place::Default)) => data_dir.join(name),
        _ => read.path("genesis"),
    };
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
    let deadlines = deadlines(read);
    if deadlines.reveal_margin_ms >= deadlines.last_hop_ms {
        let expected = "less than deadlines.last_hop_ms";
        return Err(read.wrong("deadlines.reveal_margin_ms", expected));
    }
    let lightning = lightning(read)?;
    let listen = match read.value("listen") {
        Some(Value::List(addresses)) => addresses.clone(),
        _ => Vec::new(),
    };
    let local =
        |address: &String| ["/ip4/127.", "/ip6/::1/"].iter().any(|ip| address.starts_with(ip));
    Ok(AgentConfig {
        data_dir,
        genesis,
        loopback: match read.value("loopback") {
            Some(Value::Switch(on)) => *on,
            _ => listen.iter().all(local),
        },
        listen,
        bootstrap: match read.value("bootstrap") {
            Some(Value::Peers(peers)) => peers.clone(),
            _ => Vec::new(),
        },
        log: read.text("log"),
        metrics_listen: metrics_listen(read)?,
        liquidity,
        caps,
        deadlines,
        attempts: read.whole32("payments.attempts"),
        scores: Scores::named(&read.text("payments.scores"))
            .ok_or_else(|| read.wrong("payments.scores", "model or prior"))?,
        rebalancing: read.switch("rebalancing.enabled"),
        market: market(read)?,
        planner: PlannerLimits {
            max_hops: read.whole32("planner.max_hops"),
            min_amount_msat: read.sat("planner.min_amount_sat"),
        },
        fees: fees(read),
        learning: learning(read)?,
        keeping: None,
        lightning,
        web: web(read)?,
        tell: None,
    })
}

fn lightning(read: &Reader) -> Result<Option<LightningConfig>, ConfigError> {
    let (node, settle) = (node_access(read)?, read.switch("lightning.settle"));
    let Some(node) = node else {
        let expected =
            "false without a node; configure one with lightning.grpc or lightning.cln_rpc";
        return if settle { Err(read.wrong("lightning.settle", expected)) } else { Ok(None) };
    };
    let caps = HtlcCaps {
        exposure_msat: read.sat("lightning.exposure_sat"),
        sat_blocks: read.whole("lightning.sat_blocks"),
        leg_min_msat: read.sat("lightning.leg_min_sat").max(Msat(1)),
        ..HtlcCaps::default()
    };
    let exposure_share_ppm = read.share("lightning.exposure_share");
    let find_peers = read.switch("lightning.find_peers");
    Ok(Some(LightningConfig {
        node,
        settle,
        caps,
        exposure_share_ppm,
        find_peers,
        leg_min_follows_chain: !read.is_set("lightning.leg_min_sat"),
    }))
}

fn learning(read: &Reader) -> Result<Learning, ConfigError> {
    let key = "learning.policy";
    let named = Decides::named(&read.text(key))
        .ok_or_else(|| read.wrong(key, "margin, thrifty, analytic, model, thresholds or off"))?;
    // The margin rule leaves a quiet channel lopsided and lends all of it. With real money that is
    // for the operator to choose.
    let cautious = read.switch("lightning.settle") && !read.is_set(key);
    let decides = if cautious { Decides::Thresholds } else { named };
    Ok(Learning { decides, watch_epochs: read.whole32("learning.watch_epochs") })
}

fn market(read: &Reader) -> Result<Market, ConfigError> {
    let mode = PlanMode::named(&read.text("plan.mode"));
    let mode = mode.ok_or_else(|| read.wrong("plan.mode", "leader, market or hybrid"))?;
    Ok(Market { mode, rounds: read.whole8("plan.rounds") })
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
        summary_bits: read.whole8("policy.summary_bits"),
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
        pair_cooldown_ms: read.whole("caps.pair_cooldown_s").saturating_mul(1_000),
    }
}

fn deadlines(read: &Reader) -> Deadlines {
    // Real nodes may be connected over Tor, where a round trip takes up to 3 s.
    let real_node = read.switch("lightning.settle") && read.text("lightning.ldk").is_empty();
    let or_on_real_node =
        |key, ms| if real_node && !read.is_set(key) { ms } else { read.whole(key) };
    Deadlines {
        gap_ms: or_on_real_node("deadlines.gap_ms", 15_000),
        last_hop_ms: or_on_real_node("deadlines.last_hop_ms", 60_000),
        accept_ttl_ms: or_on_real_node("deadlines.accept_ttl_ms", 30_000),
        reveal_margin_ms: read.whole("deadlines.reveal_margin_ms"),
        retry_ms: read.whole("deadlines.retry_ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_genesis_file_or_an_earlier_run_makes_an_agent_version_1() {
        let is_version_1 = |files: &[&str], flags: &[&str]| {
            let directory = tempfile::tempdir().unwrap();
            files.iter().for_each(|name| std::fs::write(directory.path().join(name), "").unwrap());
            let mut flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
            flags.push(format!("data_dir={}", directory.path().display()));
            AgentConfig::load(Sources { flags, ..Sources::default() }).unwrap().is_version_1()
        };
        let node = "lightning.cln_rpc=rpc";
        assert!(!is_version_1(&[], &[]));
        assert!(!is_version_1(&[], &[node]));
        assert!(is_version_1(&[], &["genesis=missing.json"]));
        assert!(is_version_1(&["genesis.json"], &[node]));
        assert!(is_version_1(&["network"], &[node, "lightning.settle=true"]));
        assert!(!is_version_1(&["genesis.json", "network.left"], &[node]));
        // An earlier `Manager` may have left a genesis file in a member's directory.
        assert!(!is_version_1(&["genesis.json", "group.state"], &[node]));
    }

    #[test]
    fn the_defaults_are_those_of_the_core() {
        let config = AgentConfig::load(Sources::default()).unwrap();
        assert_eq!(config.liquidity, Liquidity::default());
        assert_eq!(config.caps, Caps::default());
        assert_eq!(config.deadlines, Deadlines::default());
        assert_eq!(config.market, Market::default());
    }

    #[test]
    fn the_plan_mode_is_one_of_three_words_and_rounds_have_a_range() {
        let load = |flag: &str| {
            AgentConfig::load(Sources { flags: vec![flag.to_owned()], ..Sources::default() })
        };
        for mode in PlanMode::ALL {
            let config = load(&format!("plan.mode={}", mode.name())).unwrap();
            assert_eq!(config.market, Market { mode, ..Market::default() });
        }
        let wrong = load("plan.mode=auction").unwrap_err().to_string();
        assert!(wrong.contains("leader, market or hybrid") && wrong.contains("auction"), "{wrong}");
        assert_eq!(load("plan.rounds=64").unwrap().market.rounds, 64);
        assert!(load("plan.rounds=1").is_err() && load("plan.rounds=65").is_err());
    }
}
