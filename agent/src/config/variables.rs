//! Finds the `DEBAL_` environment variables that the agent ignores: unknown ones, and empty ones
//! that would lift a restriction.
//!
//! Docker Compose and systemd pass an undefined `${NAME}` as an empty value, so an empty variable
//! is more often a mistake than the operator's choice.

use super::raw::{Value, Values};
use super::table::{KNOBS, Kind, Knob, STARTER_KEYS};
use super::{MEMBERS, RingName, rings, value};
use std::collections::BTreeSet;
use std::fmt;

const PREFIX: &str = "DEBAL_";
/// The variables of DEBAL's programs and builds that are not configuration keys.
const OTHER_NAMES: [&str; 9] = [
    "SYSTEM_DIR",
    "STATE_DIR",
    "FEES_HISTORY",
    "DEFAULT_GRPC",
    "LDK_LOG",
    "LND_BIN",
    "OLD_BIN",
    "COMMIT",
    "VERSION",
];
/// The prefixes of the settings that cannot be given as variables.
const FILE_ONLY_PREFIXES: [&str; 3] = ["TELL_", "CHANNELS_", "PEERS_"];
const MIN_SIMILARITY: f64 = 0.7;

const MACAROON: &str = "lightning.macaroon_path";
const LND_DIR: &str = "lightning.lnddir";
const GRPC: &str = "lightning.grpc";
const REST: &str = "lightning.rest";
const CERTIFICATE: &str = "lightning.cert_path";

/// The meaning of an empty variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WhenEmpty {
    /// The empty value overrides the file like any other, or is refused as invalid.
    Applies,
    /// The empty value could let the agent do more, so the file's value or the default stands.
    Ignored,
}

impl WhenEmpty {
    /// How an empty variable is treated for a key. It is ignored for every key that is not listed
    /// here.
    pub(super) fn of(knob: &Knob) -> Self {
        match knob.key {
            // These keys have no valid empty value.
            _ if matches!(knob.kind, Kind::Whole { .. } | Kind::Switch) => Self::Applies,
            "data_dir"
            | "rebalancing.goal"
            | "rebalancing.goal_scope"
            | "rebalancing.policy"
            | "rebalancing.payback" => Self::Applies,
            // An empty share is read as zero, which is the most restrictive value of these keys.
            "policy.kappa" | "policy.lend_band" | "group.trusted_band" => Self::Applies,
            // An empty value disables a feature.
            "listen"
            | "log"
            | "rebalancing.mode"
            | "group.own_nodes"
            | "metrics_listen"
            | "rebalancing.model"
            | "group.balances_model"
            | "group.demand_model"
            | "fees.rules"
            | "fees.circuitbreaker"
            | "web.listen"
            | "web.hosts"
            | "web.password" => Self::Applies,
            // Clearing one of these lets the operator switch to another kind of connection.
            // `loses_macaroon` detects the exception, in which the file's value must stay.
            MACAROON
            | LND_DIR
            | GRPC
            | REST
            | CERTIFICATE
            | "lightning.cln_rpc"
            | "lightning.lightning_dir"
            | "lightning.ldk"
            | "lightning.ldk_token" => Self::Applies,
            _ => Self::Ignored,
        }
    }
}

/// Whether a variable's text holds no value for this key.
pub(super) fn is_empty(knob: &Knob, text: &str) -> bool {
    match knob.kind {
        _ if knob.key == value::PASSWORD => value::secret(text).is_empty(),
        // A list such as `${A},${B}` keeps its punctuation if those variables are undefined.
        Kind::List if [MEMBERS, rings::KNOB.key].contains(&knob.key) => {
            text.chars().all(|letter| debal_text::is_space(letter) || letter.is_ascii_punctuation())
        }
        Kind::List => {
            text.chars().all(|letter| debal_text::is_space(letter) || ",\"'".contains(letter))
        }
        _ => text.chars().all(debal_text::is_space),
    }
}

/// Whether the file's value of `key` selects lnd's macaroon, while the `merged` settings no longer
/// select any. The agent would then search for one, and could find the admin macaroon or that of
/// another node.
pub(super) fn loses_macaroon(key: &str, in_file: &Value, merged: &Values) -> bool {
    let selects_macaroon = |key: &str, text: &str| match key {
        MACAROON | LND_DIR => !text.is_empty(),
        GRPC | REST => text.contains("macaroon="),
        _ => false,
    };
    let merged_text = |key: &str| match merged.get(key) {
        Some((Value::Text(text), _)) => text.as_str(),
        _ => "",
    };

    let uses_lnd =
        [LND_DIR, GRPC, REST, CERTIFICATE].iter().any(|key| !merged_text(key).is_empty());
    let has_macaroon =
        [MACAROON, GRPC, REST].iter().any(|key| selects_macaroon(key, merged_text(key)));
    uses_lnd && !has_macaroon && matches!(in_file, Value::Text(text) if selects_macaroon(key, text))
}

/// A variable or key that is not applied as written. Its value is not kept, because it may be a
/// secret.
#[derive(Debug)]
pub(crate) enum IgnoredSetting {
    Empty { name: String, key: String },
    Unknown { name: String, nearest: Option<&'static Knob> },
    FileOnly { name: String },
    Retired { names: BTreeSet<String> },
}

impl IgnoredSetting {
    /// Describes an unknown `DEBAL_` variable; `None` if it is known, or is not meant for DEBAL.
    pub(crate) fn unknown(name: &str, value: &str) -> Option<Self> {
        let upper = name.trim().to_ascii_uppercase();
        let rest = upper.strip_prefix(PREFIX)?;
        let is_known = OTHER_NAMES.contains(&rest)
            || rest.starts_with("TEST_")
            || super::retired::is_retired_variable(rest)
            || RingName::of_variable(name).is_some()
            || KNOBS.iter().any(|knob| knob.variable() == name);
        if is_known || is_service_link(rest, value) {
            return None;
        }

        let name = debal_text::visible(name).into_owned();
        if FILE_ONLY_PREFIXES.iter().any(|prefix| rest.starts_with(prefix)) {
            return Some(Self::FileOnly { name });
        }
        Some(Self::Unknown { name, nearest: nearest(&rest.to_ascii_lowercase()) })
    }

    pub(crate) fn problem(&self) -> String {
        match self {
            Self::Empty { name, key } => {
                format!("{name} is empty and is ignored, so {key} is unchanged")
            }
            Self::Unknown { name, .. } | Self::FileOnly { name } => {
                format!("{name} is an unknown variable and is ignored")
            }
            Self::Retired { names } => {
                let names = Vec::from_iter(names.iter().map(String::as_str)).join(", ");
                format!("These settings belong to protocol version 1, and are ignored: {names}")
            }
        }
    }

    pub(crate) fn remedy(&self) -> String {
        match self {
            Self::Empty { .. } => "Give the variable a value, or remove it".to_owned(),
            Self::Unknown { nearest: Some(knob), .. } => {
                format!("Did you mean {} ({})?", knob.variable(), knob.key)
            }
            Self::Unknown { .. } => "See docs/configuration.md for all variables".to_owned(),
            Self::Retired { .. } => "Delete them".to_owned(),
            Self::FileOnly { .. } => "Write this setting in the configuration file".to_owned(),
        }
    }
}

impl fmt::Display for IgnoredSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.problem(), self.remedy())
    }
}

/// Whether this is one of the variables that Kubernetes adds for a Service named `debal...`.
fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));

    (is_url && words.last() == Some(&"PORT"))
        || words.windows(2).any(|pair| matches!(pair, ["SERVICE", "HOST" | "PORT"]))
        || words.windows(3).any(|triple| matches!(triple, ["PORT", _, "TCP" | "UDP" | "SCTP"]))
}

/// The key that is most similar to an unknown variable, if any is similar enough. The words are
/// also compared one by one, because whole words are often left out or swapped.
fn nearest(name: &str) -> Option<&'static Knob> {
    let words: Vec<&str> = name.split(['_', '.', '-']).filter(|word| !word.is_empty()).collect();
    let similarity = |knob: &Knob| {
        let known: Vec<&str> = knob.key.split(['_', '.']).collect();
        let best = |word: &&str| {
            known.iter().map(|other| strsim::jaro_winkler(word, other)).fold(0.0, f64::max)
        };
        let by_words = words.iter().map(best).sum::<f64>() / words.len().max(1) as f64;
        let by_letters = strsim::normalized_damerau_levenshtein(&words.concat(), &known.concat());

        // Among equals, the more common key wins, and then the shorter one.
        let preference = f64::from(STARTER_KEYS.contains(&knob.key)) + by_letters;
        by_words.max(by_letters) + preference / 100.0
    };

    let knobs = KNOBS.iter().chain([&rings::KNOB]);
    let best = knobs.max_by(|left, right| similarity(left).total_cmp(&similarity(right)));
    best.filter(|knob| similarity(knob) > MIN_SIMILARITY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Reader, Ring, SettingsFile, Sources, table};
    use tempfile::TempDir;

    /// The protected keys, each with a value for the file.
    const PROTECTED: [(&str, &str); 11] = [
        ("announce", "abc.onion:9735"),
        ("policy.theta", "0.3"),
        ("policy.role", "payer"),
        ("policy.swap_providers", "key"),
        ("policy.target", "0.7"),
        ("policy.dead_band", "0.1"),
        ("rebalancing.fee_ratio", "0.5"),
        ("rebalancing.floor", "0.8"),
        ("fees.margin", "0.5"),
        ("lightning.network", "signet"),
        (MEMBERS, "key"),
    ];

    fn sources(directory: &TempDir, file: &str, key: &str, variable: &str) -> Sources {
        let path = directory.path().join("debal.toml");
        std::fs::write(&path, file).unwrap();
        let environment = vec![(table::find(key).unwrap().variable(), variable.to_owned())];
        Sources { file: Some(path), environment, flags: Vec::new() }
    }

    #[test]
    fn every_key_has_a_decision_on_its_empty_variable() {
        let protected = KNOBS.iter().filter(|knob| WhenEmpty::of(knob) == WhenEmpty::Ignored);
        let protected: Vec<&str> = protected.map(|knob| knob.key).collect();
        assert_eq!(protected, PROTECTED.map(|(key, _)| key), "list it here or in `WhenEmpty::of`");
    }

    #[test]
    fn an_empty_variable_lifts_neither_the_files_restriction_nor_the_default() {
        let directory = tempfile::tempdir().unwrap();
        for (key, text) in PROTECTED {
            for (file, variable) in [(format!("{key} = {text:?}"), ""), (String::new(), " \n")] {
                let with = sources(&directory, &file, key, variable);
                let without = Sources { environment: Vec::new(), ..with.clone() };
                assert_eq!(with.written().unwrap(), without.written().unwrap());
                assert!(file.is_empty() || with.ignored_settings()[0].problem().contains(key));
            }
        }
    }

    #[test]
    fn an_empty_variable_clears_a_key_unless_another_macaroon_would_be_used() {
        let directory = tempfile::tempdir().unwrap();
        for (file, key, expected) in [
            ("web.listen = 'host:1'", "web.listen", ""),
            ("fees.rules = 'rules'", "fees.rules", ""),
            ("lightning = { lnddir = 'lnd', grpc = 'host:1' }", GRPC, ""),
            ("lightning = { lnddir = 'lnd', cln_rpc = 'rpc' }", LND_DIR, ""),
            ("lightning = { lnddir = 'lnd', grpc = 'host:1' }", LND_DIR, "lnd"),
            ("lightning = { lnddir = 'lnd', macaroon_path = 'readonly' }", MACAROON, "readonly"),
        ] {
            let sources = sources(&directory, file, key, "");
            assert_eq!(Reader::of(&sources).unwrap().text(key), expected, "{file}");
            assert_eq!(sources.ignored_settings().is_empty(), expected.is_empty(), "{file}");
        }
        assert!(sources(&directory, "", "caps.fees_day_sat", "").written().is_err());
    }

    #[test]
    fn an_empty_list_ends_a_ring_only_as_a_flag() {
        let directory = tempfile::tempdir().unwrap();
        let list = ["02", "03"].map(|byte| byte.repeat(33)).join(",");

        for (key, name) in
            [(MEMBERS, "DEBAL_GROUP_MEMBERS"), ("group.rings.a-1", "DEBAL_GROUP_RINGS_A_1")]
        {
            let mut sources = sources(&directory, &format!("{key} = '{list}'"), MEMBERS, "");
            for text in ["", " \n", ",", ";", "[]", r#"["", ""]"#] {
                sources.environment = vec![(name.to_owned(), text.to_owned())];
                assert_eq!(Ring::read_all(&sources).unwrap()[0].members.len(), 2, "{text:?}");

                let expected = format!("{name} is empty and is ignored, so {key} is unchanged");
                assert_eq!(sources.ignored_settings()[0].problem(), expected);
            }

            sources.flags = vec![format!("{key}=")];
            assert!(Ring::read_all(&sources).unwrap().is_empty());
        }
    }

    #[test]
    fn an_ignored_variable_does_not_keep_its_key_from_being_saved() {
        let directory = tempfile::tempdir().unwrap();
        let key = "policy.role";
        let file = SettingsFile::new(sources(&directory, "[lightning]\ncln_rpc = 'a'\n", key, ""));
        file.set(&[(key.into(), Some("payer".into()))].into()).unwrap();
        assert_eq!(file.shown(key).as_deref(), Some("payer"));
    }

    #[test]
    fn an_unknown_variable_is_named_with_its_nearest_key_and_without_its_value() {
        for (name, advice) in [
            ("DEBAL_REBALANCING_BUDGET_SAT", "(rebalancing.budget_day_sat)"),
            ("DEBAL_BUDGET", "(rebalancing.budget_day_sat)"),
            ("DEBAL_MODE", "(rebalancing.mode)"),
            ("debal_rebalancing_mode", "(rebalancing.mode)"),
            ("DEBAL_LIGHTNING_LND_DIR", "(lightning.lnddir)"),
            ("DEBAL_CAPS_MAX_FEE_PPM", "(caps.fee_max_ppm)"),
            ("DEBAL_WEB_PASWORD", "(web.password)"),
            ("DEBAL_GROUP_RINGS", "(group.rings.NAME)"),
            ("DEBAL_WEB_PORT", "(web."),
            ("DEBAL_TELL_NTFY_URL", "configuration file"),
            ("DEBAL_ZZZ", "docs/configuration.md"),
        ] {
            let text = IgnoredSetting::unknown(name, "secret").unwrap().to_string();
            assert!(text.contains(name) && text.contains(advice), "{text}");
            assert!(!text.contains("secret"));
        }

        for name in [
            "HOME",
            "DEBAL_LOG",
            "DEBAL_STATE_DIR",
            "DEBAL_PORT",
            "DEBAL_WEB_SERVICE_PORT_HTTP",
            "DEBAL_PORT_8088_TCP_ADDR",
        ] {
            assert!(IgnoredSetting::unknown(name, "tcp://192.0.2.1:80").is_none(), "{name}");
        }
    }
}
