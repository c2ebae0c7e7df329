//! The type that describes a configuration key, and the texts that are generated from all keys: the
//! file of `debal init`, `docs/configuration.md`, and suggestions for misspelt keys.

pub use super::knobs::KNOBS;

use super::{MEMBERS, rings};
use std::fmt::Write as _;

/// A longer key gets no suggestion, because comparing it would take seconds.
pub(super) const KEY_MAX_CHARS: usize = 100;
/// The similarity above which a known key is suggested in place of an unknown one.
pub(super) const MIN_SIMILARITY: f64 = 0.6;

/// The type and the range of a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any text.
    Text,
    /// A path; a relative one starts at the configuration file's directory.
    Path,
    /// A list of strings.
    List,
    /// `true` or `false`.
    Switch,
    /// A whole number.
    Whole {
        /// The minimum.
        min: u64,
        /// The maximum.
        max: u64,
    },
    /// A share of a whole with at most six decimals, kept in millionths.
    Share {
        /// The minimum, in millionths.
        min_ppm: u32,
        /// The maximum, in millionths.
        max_ppm: u32,
    },
}

/// The description of one configuration key.
#[derive(Clone, Copy, Debug)]
pub struct Knob {
    /// The dotted key, such as `caps.fee_max_ppm`.
    pub key: &'static str,
    /// The type and the range of its value.
    pub kind: Kind,
    /// The unit, or an empty text.
    pub unit: &'static str,
    /// The default in TOML's syntax, or an empty text if there is none.
    pub default: &'static str,
    /// The description for the manual and the generated file.
    pub reason: &'static str,
}

impl Kind {
    /// The range in words.
    #[must_use]
    pub fn range(self) -> String {
        match self {
            Self::Text | Self::Path => "text".to_owned(),
            Self::List => "list of strings".to_owned(),
            Self::Switch => "true or false".to_owned(),
            Self::Whole { min, max } => format!("{min} to {max}"),
            Self::Share { min_ppm, max_ppm } => {
                format!("{} to {}", share_text(min_ppm), share_text(max_ppm))
            }
        }
    }
}

impl Knob {
    /// The name of the key's environment variable.
    pub fn variable(&self) -> String {
        format!("DEBAL_{}", self.key.replace('.', "_").to_uppercase())
    }
}

/// Finds a knob by its dotted key.
pub fn find(key: &str) -> Option<&'static Knob> {
    KNOBS.iter().find(|knob| knob.key == key)
}

/// All knobs, with the entry for `group.rings.NAME` inserted after `group.members`.
fn with_rings() -> impl Iterator<Item = &'static Knob> {
    KNOBS
        .iter()
        .flat_map(|knob| std::iter::once(knob).chain((knob.key == MEMBERS).then_some(&rings::KNOB)))
}

/// The known key that is most similar to `key`, if any is similar enough to be what was meant.
pub fn nearest(key: &str) -> Option<&'static str> {
    if key.len() > KEY_MAX_CHARS {
        return None;
    }

    let scored = with_rings().map(|knob| (similarity(key, knob.key), knob.key));
    let (score, best_key) = scored.max_by(|(a, _), (b, _)| a.total_cmp(b))?;
    (score > MIN_SIMILARITY).then_some(best_key)
}

/// Rates the similarity of two dotted keys from 0 to 1. Their last parts are also compared alone,
/// at a slightly lower weight, because a key is often put in the wrong table.
fn similarity(key: &str, name: &str) -> f64 {
    let name_end = name.rsplit('.').next().unwrap_or(name);
    let key_end = key.rsplit('.').next().unwrap_or(key);
    let whole = strsim::jaro_winkler(key, name);
    let part = strsim::jaro_winkler(key_end, name_end);
    whole.max(0.98 * part)
}

/// Formats millionths as a decimal, such as `0.65` or `1`.
pub(crate) fn share_text(ppm: impl Into<u64>) -> String {
    let ppm: u64 = ppm.into();
    let text = format!("{}.{:06}", ppm / 1_000_000, ppm % 1_000_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// The configuration file with every knob at its default, each explained.
pub(crate) fn example_file() -> String {
    let mut text = String::from(
        "# DEBAL agent. Each key is shown with its default, or with an example if it has none.\n\
         # A flag overrides the environment (DEBAL_...), which overrides this file.\n",
    );
    let mut table = "";
    for knob in KNOBS {
        let (key_table, name) = knob.key.split_once('.').unwrap_or(("", knob.key));
        if key_table != table {
            let _ = write!(text, "\n[{key_table}]\n");
            table = key_table;
        }
        let unit = if knob.unit.is_empty() { String::new() } else { format!(" {}", knob.unit) };
        let _ = write!(text, "\n# {}\n# Range: {}{unit}.\n", knob.reason, documented_range(knob));
        let _ = match (knob.kind, knob.default) {
            (Kind::Switch | Kind::Whole { .. } | Kind::Share { .. }, "") => {
                writeln!(text, "# {name} = {}", example(knob.key))
            }
            (_, "") => writeln!(text, "# {name} = \"{}\"", example(knob.key)),
            (_, default) => writeln!(text, "# {name} = {default}"),
        };
    }
    text + "\n# Settings of one channel or peer: see docs/configuration.md.\n\
            # [channels.\"800000x4x0\"]\n#   never_source=true\n"
}

/// An example value for a key without a default.
fn example(key: &str) -> &'static str {
    match key {
        "lightning.grpc" => "127.0.0.1:10009",
        "lightning.rest" => "127.0.0.1:8080",
        "lightning.lnddir" => "/var/lib/lnd",
        "lightning.cert_path" => "tls.cert",
        "lightning.macaroon_path" => "debal.macaroon",
        "lightning.cln_rpc" => "/var/lib/lightning/bitcoin/lightning-rpc",
        "lightning.lightning_dir" => "/var/lib/lightning",
        "lightning.ldk_token" => "token",
        "fees.rules" => "rules.conf",
        "fees.circuitbreaker" => "127.0.0.1:9234",
        "history.keep_days" => "730",
        "loopback" => "true",
        "policy.role" => "router",
        "policy.min_send_sat" | "policy.min_receive_sat" => "1000000",
        "rebalancing.budget_day_sat" => "5000",
        "rebalancing.fee_ratio" => "0.5",
        "rebalancing.mode" => "suggest",
        "rebalancing.model" => "needs.model",
        "group.balances_model" => "balances.model",
        "group.demand_model" => "demand.model",
        "web.listen" => "127.0.0.1:8088",
        "web.password" => "",
        // This port is used neither by Lightning nor by its usual tools.
        _ => "127.0.0.1:9741",
    }
}

/// The keys of the file that `debal init` writes, in the order of their importance.
pub(crate) const STARTER_KEYS: [&str; 10] = [
    "rebalancing.mode",
    "rebalancing.budget_day_sat",
    "caps.fee_max_ppm",
    "fees.rules",
    "rebalancing.policy",
    "rebalancing.payback",
    "web.listen",
    "lightning.lnddir",
    "lightning.macaroon_path",
    "lightning.cln_rpc",
];

/// The keys that a running agent applies when the file changes.
const RELOADED_KEYS: &[&str] = &[
    "rebalancing.enabled",
    "rebalancing.mode",
    "rebalancing.budget_day_sat",
    "rebalancing.goal",
    "rebalancing.goal_scope",
    "rebalancing.enforce_target",
    "rebalancing.fee_ratio",
    "rebalancing.min_payment_sat",
    "rebalancing.min_age_blocks",
    "rebalancing.policy",
    "rebalancing.model",
    "rebalancing.floor",
    "rebalancing.fees_peer_sat",
    "rebalancing.payback",
    "rebalancing.payback_peer_sat",
    "rebalancing.payback_node_sat",
    "rebalancing.cooldown_h",
    "group.members",
    rings::TABLE,
    "group.trusted_band",
    "group.private_channels",
    "group.share_demand",
    "group.rebate_fees_sat",
    "group.credit_member_sat",
    "group.credit_total_sat",
    "group.own_nodes",
    "group.epoch_s",
    "caps.cycle_min_sat",
    "caps.cycle_max_sat",
    "caps.exposure_sat",
    "caps.cycles_per_plan",
    "caps.fees_hour_sat",
    "caps.fees_day_sat",
    "caps.fee_max_ppm",
    "policy.kappa",
    "policy.theta",
    "policy.tau_s",
    "policy.announce_limits",
    "policy.role",
    "policy.swap_providers",
    "policy.min_send_sat",
    "policy.min_receive_sat",
    "policy.target",
    "policy.dead_band",
    "policy.lend_band",
    "policy.price_ppm",
    "fees.margin",
    "fees.rules",
    "fees.auto_rollback",
    "fees.circuitbreaker",
];

/// Whether a change of this key takes full effect only after a restart.
pub(crate) fn needs_restart(key: &str) -> bool {
    !RELOADED_KEYS.contains(&key)
}

/// The range of a key for the manual. For a key that is a choice, this lists the allowed words.
fn documented_range(knob: &Knob) -> String {
    let choices = match knob.key {
        "rebalancing.mode" => "observe, suggest or act",
        "rebalancing.goal" => "earnings or balance",
        "rebalancing.goal_scope" => "all or members",
        "rebalancing.policy" => "rule, learned or thresholds",
        "rebalancing.payback" => "all or off",
        "policy.role" => "router, receiver, payer or both",
        _ => return knob.kind.range(),
    };
    choices.to_owned()
}

fn reference_table(knobs: impl Iterator<Item = &'static Knob>) -> String {
    let mut text = String::from(
        "| Key | Environment | Range | Unit | Default | Description |\n\
         |---|---|---|---|---|---|\n",
    );
    for knob in knobs {
        let default = if knob.default.is_empty() { "not set" } else { knob.default };
        let unit = if knob.unit.is_empty() { "-" } else { knob.unit };
        let _ = writeln!(
            text,
            "| `{}` | `{}` | {} | {unit} | `{default}` | {} |",
            knob.key,
            knob.variable(),
            documented_range(knob),
            knob.reason
        );
    }
    text
}

/// Generates `docs/configuration.md`.
pub fn document() -> String {
    let mut text = String::from(
        "# Configuration\n\n\
         Most nodes need only these keys. `debal set` lists the values, and `debal set KEY VALUE`\n\
         checks and saves one; `mode` and `budget` are short for the first two.\n\n",
    );
    text += &reference_table(STARTER_KEYS.into_iter().filter_map(find));
    text.push_str(
        "\n## Changing a setting\n\n\
         Precedence: flag (`--set KEY=VALUE`), then environment, then file, then default. An\n\
         unknown key is rejected with its place and the nearest valid name; an unknown `DEBAL_`\n\
         variable is a warning. [Values](spec/values.md) are read alike everywhere: `20k`, `30%`,\n\
         `12h`, `yes`. An empty variable lifts no limit. `debal set budget` also raises\n\
         `caps.fees_day_sat` if that is lower. `debal set`, `debal agent --check` and \
         the log name\n\
         each setting that has no effect.\n\n\
         A running agent applies a saved file within seconds: the mode, the budgets and all else\n\
         in `[rebalancing]` except `interval_s`; `[caps]`; `[policy]`; `rules`, `margin`,\n\
         `auto_rollback` and `circuitbreaker` in `[fees]`; `[group]` except `gnn`; `[tell]`;\n\
         and the tables of channels and peers.\n\
         A rebalance that has begun ends within its reservation. For any other change,\n\
         and for an invalid file, the agent keeps the old values, and says so in a warning and in\n\
         `debal status`. So it does for a file that has been\n\
         [emptied or cut off](guide/node.md#a-damaged-configuration-file).\n\n\
         ## Other keys\n\n",
    );
    let is_other = |knob: &&Knob| !STARTER_KEYS.contains(&knob.key);
    text += &reference_table(with_rings().filter(is_other));
    text.push_str(PER_CHANNEL);
    for knob in super::channels::KEYS {
        let unit = if knob.unit.is_empty() { "-" } else { knob.unit };
        let _ =
            writeln!(text, "| `{}` | {} | {unit} | {} |", knob.key, knob.kind.range(), knob.reason);
    }
    text
}

const PER_CHANNEL: &str = r#"
## Per channel and per peer

```toml
[channels."800000x4x0"]
target_sat = 2_000_000
fee_ratio = 0.65

[peers."PUBLIC_KEY"]
never_source = true
```

A channel's value overrides its peer's, which overrides `[rebalancing]`. As a flag:
`--set channels.800000x4x0.managed=false`. They apply to cycles, circular payments and
`debal rebalance`, not to fee rules.

A table follows its channel: one under the alias of a zero-conf channel, or under an id from
before a splice, applies to the current id. `debal status` names each table that matches no open
channel.
The [dashboard](guide/dashboard.md#channel-settings) can edit a channel's table.

| Key | Range | Unit | Description |
|---|---|---|---|
"#;
