//! The configuration the agent runs with: typed, complete, validated.
//!
//! Nothing required may be optional here, and no default may be written here: they are in the
//! table.

use super::keeping::{KeepingConfig, keeping};
use super::lightning::{LightningConfig, lightning};
use super::raw::{self, ConfigError, Peer, Place, Value, Values};
use super::reader::{Reader, defaults};
use crate::worth::Model;
use debal_protocol::Msat;
use debal_protocol::config::{Caps, Deadlines, Liquidity};
use debal_protocol::market::{Market, PlanMode};
use debal_web::Secret;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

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
    /// The file that may say where messages go; see [`super::telling`].
    pub tell: Option<PathBuf>,
}

/// The page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebConfig {
    /// Where it is served.
    pub listen: SocketAddr,
    /// Names under which a browser may ask for it.
    pub hosts: Vec<String>,
    /// Opens it as well as a link does.
    pub password: Option<Secret>,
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

/// Rules for fees, and how liquidity is valued by them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeesConfig {
    /// The rule file.
    pub rules: PathBuf,
    /// Pause between two passes.
    pub every: Duration,
    /// How moves are valued.
    pub model: Model,
}

/// Where the values come from, strongest last in [`AgentConfig::load`].
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The file, if there is one.
    pub file: Option<PathBuf>,
    /// Environment variables.
    pub environment: Vec<(String, String)>,
    /// `KEY=VALUE` flags.
    pub flags: Vec<String>,
}

impl Sources {
    /// What the operator wrote, each value from its strongest place.
    pub(crate) fn written(&self) -> Result<Values, ConfigError> {
        let mut values = self.file.as_deref().map(raw::from_file).transpose()?.unwrap_or_default();
        values.extend(raw::from_environment(self.environment.clone())?);
        for flag in &self.flags {
            let (key, text) = flag.split_once('=').ok_or_else(|| {
                ConfigError::Invalid(format!("flag --set {flag}: write it as KEY=VALUE"))
            })?;
            if super::channels::split(key).is_some() {
                continue;
            }
            let (key, value) = raw::from_words(key, text, Place::Flag)?;
            values.insert(key, (value, Place::Flag));
        }
        Ok(values)
    }

    /// The limits of swaps, for [`crate::v1::agent::Agent::start_swapping`].
    ///
    /// # Errors
    /// [`ConfigError`] says where and what to change.
    pub fn swaps(&self) -> Result<debal_swap::Policy, ConfigError> {
        let read = Reader::of(self)?;
        let enabled = read.switch("swaps.enabled");
        if enabled && !read.switch("lightning.settle") {
            let text = "swaps.enabled: swaps need lightning.settle = true";
            return Err(ConfigError::Invalid(text.to_owned()));
        }
        Ok(debal_swap::Policy {
            enabled,
            max_sat: read.whole("swaps.max_sat"),
            max_fee_ppm: read.whole("swaps.max_fee_ppm"),
            fees_day_sat: read.whole("swaps.fees_day_sat"),
            keep_sat: read.whole("swaps.keep_sat"),
        })
    }

    /// The addresses advertised to a group's members, if the operator has set them.
    pub(crate) fn announced(&self) -> Result<Vec<String>, ConfigError> {
        Ok(match self.written()?.remove("announce") {
            Some((Value::List(addresses), _)) => addresses,
            _ => Vec::new(),
        })
    }

    /// What differs from the defaults, a line each with its place. No secret is shown.
    pub(crate) fn changes(&self) -> Result<String, ConfigError> {
        let (defaults, mut written) = (defaults()?, self.written()?);
        written.retain(|key, (value, _)| defaults.get(key).is_none_or(|usual| usual.0 != *value));
        let line = |(key, (value, place)): (String, (Value, Place))| {
            let value = match value {
                _ if key.ends_with("password") => "(not shown)".to_owned(),
                Value::Text(text) => format!("{text:?}"),
                Value::List(texts) => format!("{texts:?}"),
                Value::Switch(on) => on.to_string(),
                Value::Whole(number) => number.to_string(),
                Value::Share(ppm) => super::table::share_text(ppm),
                Value::Peers(peers) => {
                    format!("{:?}", peers.iter().map(|peer| &peer.address).collect::<Vec<_>>())
                }
            };
            debal_text::wrapped(&format!("{key} = {value} ({place})"), 2)
        };
        let per_channel =
            super::channels::written(self)?.into_iter().flat_map(|(subject, values)| {
                values.into_iter().map(move |(key, value)| (format!("{subject}.{key}"), value))
            });
        let written = written.into_iter().map(|(key, value)| (key.to_owned(), value));
        Ok(written.chain(per_channel).map(line).collect())
    }
}

impl AgentConfig {
    /// Reads, merges and validates: flag over environment over file over default.
    ///
    /// # Errors
    /// [`ConfigError`] says where and what to change.
    pub fn load(sources: Sources) -> Result<Self, ConfigError> {
        let read = Reader::of(&sources)?;
        super::channels::read(&sources)?;
        if let Some(file) = &sources.file {
            super::telling::read(file)?;
        }
        Ok(Self { tell: sources.file, ..resolve(&read)? })
    }
}

fn resolve(read: &Reader) -> Result<AgentConfig, ConfigError> {
    let data_dir = read.path("data_dir");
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
        keeping: keeping(read, lightning.as_ref(), (&liquidity, &caps))?,
        lightning,
        web: web(read)?,
        tell: None,
    })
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

fn web(read: &Reader) -> Result<Option<WebConfig>, ConfigError> {
    let text = read.text("web.listen");
    if text.is_empty() {
        return Ok(None);
    }
    let listen = text.to_socket_addrs().ok().and_then(|mut addresses| addresses.next());
    let listen = listen.ok_or_else(|| read.wrong("web.listen", "host:port"))?;
    let hosts = match read.value("web.hosts") {
        Some(Value::List(hosts)) => hosts.clone(),
        _ => Vec::new(),
    };
    let password = Some(read.text("web.password")).filter(|text| !text.is_empty());
    Ok(Some(WebConfig { listen, hosts, password: password.map(Secret::new) }))
}

fn metrics_listen(read: &Reader) -> Result<Option<SocketAddr>, ConfigError> {
    let text = read.text("metrics_listen");
    if text.is_empty() {
        return Ok(None);
    }
    let resolved = text.to_socket_addrs().ok().and_then(|mut addresses| addresses.next());
    resolved.map(Some).ok_or_else(|| read.wrong("metrics_listen", "host:port"))
}

fn market(read: &Reader) -> Result<Market, ConfigError> {
    let mode = PlanMode::named(&read.text("plan.mode"));
    let mode = mode.ok_or_else(|| read.wrong("plan.mode", "leader, market or hybrid"))?;
    Ok(Market { mode, rounds: read.whole8("plan.rounds") })
}

fn fees(read: &Reader) -> Option<FeesConfig> {
    if read.text("fees.rules").is_empty() {
        return None;
    }
    Some(FeesConfig {
        rules: read.path("fees.rules"),
        every: Duration::from_secs(read.whole("fees.interval_s")),
        model: Model {
            horizon_h: read.whole32("fees.horizon_h"),
            demand_days: read.whole32("fees.demand_days"),
            margin_ppm: read.share("fees.margin"),
        },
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
