//! The tables `[channels."ID"]` and `[peers."KEY"]`: settings per channel and per peer.
//!
//! Peers are named by public key only. An alias is the peer's own choice, and by changing it a peer
//! could escape a restriction.

use super::Sources;
use super::raw::{self, ConfigError, Place, Value, Values};
use super::table::{Kind, Knob, MIN_SIMILARITY};
use debal_liquidity::{ChannelSettings, Settings};
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeMap;
use std::path::Path;
use toml::de::{DeTable, DeValue};

/// The names of the two tables.
pub(super) const TABLES: [&str; 2] = ["channels", "peers"];

const SHARE: Kind = Kind::Share { min_ppm: 0, max_ppm: 1_000_000 };

const fn key(key: &'static str, kind: Kind, unit: &'static str, reason: &'static str) -> Knob {
    Knob { key, kind, unit, default: "", reason }
}

/// The keys of one channel or peer.
pub(crate) const KEYS: &[Knob] = &[
    key("managed", Kind::Switch, "", "`false`: never used as a source or a target."),
    key("never_source", Kind::Switch, "", "Never use the channel as the source of a rebalance."),
    key("never_target", Kind::Switch, "", "Never use the channel as the target of a rebalance."),
    key("share", Kind::Switch, "", "`false`: not published to a group, and not offered to cycles."),
    key(
        "target",
        SHARE,
        "share",
        "Target local balance. It is restored within the fee limits and `rebalancing.payback`, \
         even if expected earnings do not cover the cost.",
    ),
    key(
        "target_sat",
        Kind::Whole { min: 0, max: 1_000_000_000_000 },
        "sat",
        "Target local balance as an amount, instead of `target`.",
    ),
    key("dead_band", SHARE, "share", "Replaces `policy.dead_band` for refilling the channel."),
    key(
        "floor",
        SHARE,
        "share",
        "Minimum local balance as a source. Not set: the channel's target, or else \
         `rebalancing.floor`.",
    ),
    key(
        "fee_max_ppm",
        Kind::Whole { min: 0, max: 1_000_000 },
        "ppm",
        "Maximum fee rate for rebalancing into the channel. Replaces `caps.fee_max_ppm` for \
         circular payments; for cycles and `--max-ppm` the lower one applies.",
    ),
    key(
        "fee_ratio",
        Kind::Share { min_ppm: 0, max_ppm: 10_000_000 },
        "times",
        "Replaces `rebalancing.fee_ratio`.",
    ),
    key(
        "min_age_blocks",
        Kind::Whole { min: 0, max: 1_000_000 },
        "blocks",
        "Replaces `rebalancing.min_age_blocks`.",
    ),
];

/// The channel or peer that a table configures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Channel(ChannelId),
    Peer(NodeKey),
}

impl Subject {
    pub(super) fn parse(table: &str, name: &str, place: &Place) -> Result<Self, ConfigError> {
        let (subject, expected) = if table == "channels" {
            (name.trim().parse().ok().map(Self::Channel), "a short channel id such as 800000x4x0")
        } else {
            let key = name.trim().split('@').next().unwrap_or(name).to_lowercase();
            (key.parse().ok().map(Self::Peer), "a public key of 66 hex digits, not an alias")
        };
        subject.ok_or_else(|| ConfigError::Value {
            place: place.clone(),
            key: format!("the name after {table}"),
            expected: expected.to_owned(),
            found: format!("{name:?}"),
        })
    }
}

impl std::fmt::Display for Subject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Channel(id) => write!(f, "channels.{id}"),
            Self::Peer(key) => write!(f, "peers.{key}"),
        }
    }
}

/// Looks up a key of a channel or peer. The error for an unknown key suggests a similar one.
pub(super) fn find(
    subject: Subject,
    name: &str,
    place: &Place,
) -> Result<&'static Knob, ConfigError> {
    KEYS.iter().find(|knob| knob.key == name).ok_or_else(|| {
        let scored = KEYS.iter().map(|knob| (strsim::jaro_winkler(name, knob.key), knob.key));
        let best = scored.max_by(|(a, _), (b, _)| a.total_cmp(b));
        let nearest = best.filter(|(score, _)| *score > MIN_SIMILARITY).map(|(_, key)| key);
        let key = format!("{subject}.{name}");
        ConfigError::Unknown { place: place.clone(), key, nearest }
    })
}

/// Parses the tables of all channels and peers in a file. `path` is only used in errors.
pub(super) fn from_text(path: &Path, text: &str) -> Result<BTreeMap<Subject, Values>, ConfigError> {
    let reader = raw::FileParser::new(path, text);
    let document: DeTable<'_> = reader.parse()?;

    let mut all = BTreeMap::new();
    for (table, entries) in document.iter().filter(|it| TABLES.contains(&it.0.get_ref().as_ref())) {
        let table = table.get_ref().as_ref();
        let wrong_shape = |offset| {
            let place = reader.place(offset);
            ConfigError::Invalid(format!("{place}: write these settings as [{table}.\"NAME\"]"))
        };
        let DeValue::Table(named) = entries.get_ref() else {
            return Err(wrong_shape(entries.span().start));
        };

        for (name, entry) in named {
            let DeValue::Table(keys) = entry.get_ref() else {
                return Err(wrong_shape(name.span().start));
            };
            let place = reader.place(name.span().start);
            let subject = Subject::parse(table, name.get_ref(), &place)?;

            let mut values = Values::new();
            for (name, value) in keys {
                let knob = find(subject, name.get_ref(), &reader.place(name.span().start))?;
                let place = reader.place(value.span().start);
                values.insert(knob.key, (reader.value(knob, value)?, place));
            }
            if all.insert(subject, values).is_some() {
                return Err(ConfigError::Invalid(format!("{place}: {subject} is set twice")));
            }
        }
    }
    Ok(all)
}

/// Splits `channels.ID.SETTING` or `peers.KEY.SETTING` into its three parts; `None` for any other
/// key.
pub(super) fn split(key: &str) -> Option<(&str, &str, &str)> {
    let (table, rest) = key.split_once('.').filter(|(table, _)| TABLES.contains(table))?;
    let (name, key) = rest.rsplit_once('.')?;
    Some((table, name.trim_matches('"'), key))
}

/// The values of the file, overridden by those of flags.
pub(super) fn written(sources: &Sources) -> Result<BTreeMap<Subject, Values>, ConfigError> {
    let of_file = |path: &Path| from_text(path, &raw::read(path)?);
    let mut all = sources.file.as_deref().map(of_file).transpose()?.unwrap_or_default();

    let flags = sources.flags.iter().filter_map(|flag| flag.split_once('='));
    for ((table, name, key), text) in flags.filter_map(|(key, text)| Some((split(key)?, text))) {
        let subject = Subject::parse(table, name, &Place::Flag)?;
        let knob = find(subject, key, &Place::Flag)?;
        let value = super::value::parse(knob, text, Place::Flag)?;
        all.entry(subject).or_default().insert(knob.key, (value, Place::Flag));
    }
    Ok(all)
}

/// The settings of all channels and peers, without node-wide values.
pub(crate) fn read(sources: &Sources) -> Result<Settings, ConfigError> {
    let mut all = Settings::default();
    for (subject, values) in written(sources)? {
        if let Some((_, place)) = values.get("target").filter(|_| values.contains_key("target_sat"))
        {
            let text = format!("{place}: {subject} has both target and target_sat; keep one");
            return Err(ConfigError::Invalid(text));
        }
        match subject {
            Subject::Channel(id) => all.insert_channel(id.0, settings(&values)),
            Subject::Peer(key) => all.insert_peer(&key, settings(&values)),
        };
    }
    Ok(all)
}

fn settings(values: &Values) -> ChannelSettings {
    let switch = |key| values.get(key).map(|(value, _)| *value == Value::Switch(true));
    let number = |key| match values.get(key)?.0 {
        Value::Whole(number) => Some(number),
        Value::Share(ppm) => Some(ppm.into()),
        _ => None,
    };
    let number_u32 = |key| number(key).and_then(|number| u32::try_from(number).ok());
    ChannelSettings {
        managed: switch("managed"),
        never_source: switch("never_source"),
        never_target: switch("never_target"),
        share: switch("share"),
        target_ppm: number_u32("target"),
        target_sat: number("target_sat"),
        band_ppm: number_u32("dead_band"),
        floor_ppm: number_u32("floor"),
        fee_max_ppm: number_u32("fee_max_ppm"),
        fee_ratio_ppm: number_u32("fee_ratio"),
        min_age_blocks: number_u32("min_age_blocks"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str, flags: &[&str]) -> Result<Settings, ConfigError> {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("debal.toml");
        std::fs::write(&file, text).unwrap();
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let sources = Sources { file: Some(file), environment: Vec::new(), flags };
        let config = crate::config::LiquidityConfig::load(&sources);
        config.map(|config| config.settings)
    }

    #[test]
    fn file_flags_and_defaults_are_merged() {
        let peer = "AB".repeat(33);
        let text = format!(
            "[rebalancing]\nfee_ratio = 0.5\n[channels.\"800000:4:0\"]\ntarget = 0.4\nfee_max_ppm = 9\n\
             [peers.{peer}]\nnever_source = true\n"
        );
        let settings = load(&text, &["channels.800000x4x0.fee_max_ppm=450"]).unwrap();
        let id = "800000x4x0".parse::<ChannelId>().unwrap().0;
        let merged = settings.channel(id, &NodeKey([0xab; 33]));
        assert_eq!((merged.target_ppm, merged.fee_max_ppm), (Some(400_000), Some(450)));
        assert_eq!((merged.never_source, merged.fee_ratio_ppm), (Some(true), Some(500_000)));
    }

    #[test]
    fn mistakes_are_refused_with_their_place() {
        for (text, expected) in [
            ("[peers.ACINQ]\nmanaged = false", "1:8: the name after peers must be a public key"),
            (
                "[channels.1x2x3]\nnever_sorce = true",
                "2:1: unknown key channels.1x2x3.never_sorce; did you mean never_source?",
            ),
            ("[channels.1x2x3]\ntarget = 40", "2:10: target must be 0 to 1 share, found 40"),
            ("[channels.1x2x3]\ntarget = 0.4\ntarget_sat = 5", "both target and target_sat"),
            ("[channels.1x2x3]\n[channels.\"1:2:3\"]", "channels.1x2x3 is set twice"),
            ("[[channels]]\nid = \"1x2x3\"", "write these settings as [channels.\"NAME\"]"),
            ("[channels]\nmanaged = false", "write these settings as [channels.\"NAME\"]"),
        ] {
            let error = load(text, &[]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
