//! The settings that were found in another tool's files, and how each one is imported.
//!
//! A setting can only be recorded together with its [`Outcome`], so none is dropped silently.

use crate::import::limits::Values;
use crate::import::lndg::Export;
use crate::import::order::Rebalance;
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// How a setting is imported.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Outcome {
    /// The setting has an equivalent, which the text names.
    Kept(String),
    /// The setting has no equivalent, and the text describes what happens instead.
    Replaced(String),
    /// The setting may limit spending and cannot be carried over, so its command is disabled.
    Lost(String),
    /// The other tool does not have this setting either.
    Unknown,
}

/// A setting of another tool, as the report lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The line number, from 1, if the format has lines.
    pub(crate) line: Option<usize>,
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) outcome: Outcome,
}

/// The settings with which a tool connects to its node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Connection {
    pub(crate) lnddir: Option<PathBuf>,
    pub(crate) network: Option<String>,
    pub(crate) grpc: Option<String>,
    pub(crate) cert_path: Option<PathBuf>,
    pub(crate) macaroon_path: Option<PathBuf>,
    pub(crate) cln_rpc: Option<PathBuf>,
}

impl Connection {
    pub(crate) fn is_set(&self) -> bool {
        *self != Self::default()
    }

    /// Copies the settings that are missing here from `other`.
    pub(crate) fn fill_from(&mut self, other: Self) {
        let Self { lnddir, network, grpc, cert_path, macaroon_path, cln_rpc } = other;
        self.lnddir = self.lnddir.take().or(lnddir);
        self.network = self.network.take().or(network);
        self.grpc = self.grpc.take().or(grpc);
        self.cert_path = self.cert_path.take().or(cert_path);
        self.macaroon_path = self.macaroon_path.take().or(macaroon_path);
        self.cln_rpc = self.cln_rpc.take().or(cln_rpc);
    }
}

/// Everything that was imported for one tool from one file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) tool: &'static str,
    pub(crate) connection: Connection,
    /// The tool's settings, in the order in which they were read.
    pub(crate) settings: Vec<Setting>,
    /// The tool's rebalances, translated into DEBAL's options.
    pub(crate) rebalances: Vec<Rebalance>,
    /// The settings that apply to all commands of this tool, from whichever file.
    pub(crate) shared: SharedSettings,
    /// LNDg's records, which become commands once all files are read.
    pub(crate) export: Export,
}

/// The settings that apply to all commands of a tool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SharedSettings {
    /// The channels and nodes that no payment may use.
    pub(crate) avoid: Vec<String>,
    pub(crate) never_source: Vec<String>,
    pub(crate) never_target: Vec<String>,
    /// The tool's limits for the channels that it does not name.
    pub(crate) general: Values,
    /// By channel: its peer's public key, if the tool's files have it.
    pub(crate) peers: BTreeMap<String, String>,
    /// The local balance that sling leaves on its source channels, in percent.
    pub(crate) deplete: Option<u64>,
    pub(crate) max_hops: Option<u64>,
    pub(crate) min_age_blocks: Option<u64>,
    /// The names of the settings that could not be carried over.
    pub(crate) lost_settings: Vec<String>,
}

impl SharedSettings {
    /// Adds another file's settings. The stricter of two limits stays.
    pub(crate) fn merge(&mut self, other: Self) {
        self.avoid.extend(other.avoid);
        self.never_source.extend(other.never_source);
        self.never_target.extend(other.never_target);
        for (key, value) in other.general.0 {
            self.general.restrict(key, Some(value));
        }
        self.peers.extend(other.peers);
        self.deplete = self.deplete.max(other.deplete);
        self.max_hops = self.max_hops.into_iter().chain(other.max_hops).min();
        self.min_age_blocks = self.min_age_blocks.max(other.min_age_blocks);
        self.lost_settings.extend(other.lost_settings);
    }
}

impl Found {
    pub(crate) fn of(tool: &'static str) -> Self {
        Self { tool, ..Self::default() }
    }

    fn record(&mut self, raw: &RawSetting, outcome: Outcome) {
        self.settings.push(Setting {
            line: raw.line,
            name: raw.name.clone(),
            value: raw.shown(),
            outcome,
        });
    }

    /// Records a setting together with its `equivalent` in DEBAL.
    pub(crate) fn mark_kept(&mut self, raw: &RawSetting, equivalent: impl Into<String>) {
        self.record(raw, Outcome::Kept(equivalent.into()));
    }

    /// Records a setting without an equivalent, and what happens instead.
    pub(crate) fn mark_replaced(&mut self, raw: &RawSetting, what: impl Into<String>) {
        self.record(raw, Outcome::Replaced(what.into()));
    }

    /// Records a limit or exclusion that cannot be carried over.
    pub(crate) fn mark_lost(&mut self, raw: &RawSetting, reason: impl Into<String>) {
        self.record(raw, Outcome::Lost(reason.into()));
    }

    /// Records a setting with an unknown name. If the name suggests a limit, perhaps of a newer
    /// version of the tool, the setting is recorded as `Outcome::Lost`.
    pub(crate) fn mark_unknown(&mut self, raw: &RawSetting) {
        let name = raw.name.to_lowercase();
        let limits = ["exclu", "except", "limit", "max", "min", "fee", "ppm", "cost", "budget"];
        if limits.iter().any(|part| name.contains(part)) {
            return self.mark_lost(raw, "not recognized; check whether it is a limit");
        }
        self.record(raw, Outcome::Unknown);
    }

    /// Records an argument that belongs to no known option.
    pub(crate) fn mark_stray(&mut self, raw: &RawSetting) {
        let reason = if raw.is_unresolved() {
            "only known when the script runs; check whether it is a limit"
        } else {
            "not recognized; check whether it is a limit"
        };
        self.mark_lost(raw, reason);
    }

    /// Records a limit whose value cannot be parsed.
    pub(crate) fn mark_invalid(&mut self, raw: &RawSetting, expected: &str) {
        let text = if raw.is_unresolved() {
            format!("its value is only known when the script runs; fill in {expected}")
        } else {
            format!("expected {expected}")
        };
        self.mark_lost(raw, text);
    }

    /// Parses a limit as a whole number. An invalid one is recorded as lost.
    pub(crate) fn number(&mut self, raw: &RawSetting, unit: &str) -> Option<u64> {
        let value = raw.whole();
        if value.is_none() {
            self.mark_invalid(raw, &format!("a whole number of {unit}"));
        }
        value
    }

    /// The names of the lost settings from the index `first` on.
    pub(crate) fn lost_settings(&self, first: usize) -> Vec<String> {
        let mut names = Vec::new();
        for Setting { name, value, outcome, .. } in self.settings.iter().skip(first) {
            if matches!(outcome, Outcome::Lost(_)) {
                names.push(if name.is_empty() { value } else { name }.clone());
            }
        }
        names
    }

    /// Adds a rebalance that was built from the settings at index `first` and later. It is disabled
    /// if one of them was lost. A setting that was marked as kept is marked as replaced if its
    /// equivalent options are missing from the rebalance, because a stricter setting has overridden
    /// them.
    pub(crate) fn finish(&mut self, mut rebalance: Rebalance, first: usize) {
        rebalance.lost_settings.extend(self.lost_settings(first));
        let options = format!("{} ", rebalance.options().join(" "));
        for setting in self.settings.iter_mut().skip(first) {
            let Outcome::Kept(equivalent) = &setting.outcome else { continue };
            let Some(wanted) = equivalent.strip_prefix("--") else { continue };
            if !wanted.split(" --").all(|option| options.contains(&format!("--{option} "))) {
                setting.outcome = Outcome::Replaced("a stricter setting applies".to_owned());
            }
        }
        self.rebalances.push(rebalance);
    }

    /// Removes the settings that a later one of the same name overrides, and records them.
    pub(crate) fn drop_overridden(
        &mut self,
        all: Vec<RawSetting>,
        is_repeatable: fn(&str) -> bool,
    ) -> Vec<RawSetting> {
        let mut seen = std::collections::BTreeSet::new();
        let is_last = |raw: &RawSetting| {
            raw.name.is_empty() || is_repeatable(&raw.name) || seen.insert(raw.name.clone())
        };
        let (mut kept, earlier): (Vec<RawSetting>, Vec<RawSetting>) =
            all.into_iter().rev().partition(is_last);
        earlier.iter().for_each(|raw| self.mark_replaced(raw, "a later value overrides it"));
        kept.reverse();
        kept
    }

    /// Records that a script makes a call only under a condition.
    pub(crate) fn mark_conditional(&mut self, line: usize) {
        let raw = RawSetting::new(Some(line), "(a condition)", "");
        self.mark_lost(
            &raw,
            "the script makes this call conditionally; keep the condition around the new command",
        );
    }
}

/// A setting as it is written in a file or on a command line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RawSetting {
    pub(crate) line: Option<usize>,
    pub(crate) name: String,
    /// A list has several values.
    pub(crate) values: Vec<String>,
}

impl RawSetting {
    pub(crate) fn new(line: Option<usize>, name: &str, value: &str) -> Self {
        Self { line, name: name.to_owned(), values: vec![value.to_owned()] }
    }

    /// The only value, or the last one of a list.
    pub(crate) fn text(&self) -> &str {
        self.values.last().map_or("", String::as_str)
    }

    /// All values on one line, for the report.
    pub(crate) fn shown(&self) -> String {
        debal_text::visible(&self.values.join(", ")).into_owned()
    }

    /// Whether a value has a shell variable or a command substitution that could not be expanded.
    pub(crate) fn is_unresolved(&self) -> bool {
        self.values.iter().any(|value| value.contains(['$', '`']))
    }

    /// Whether a path is unresolved. `$HOME` does not count, because it is expanded later.
    pub(crate) fn is_unresolved_path(&self) -> bool {
        self.text().trim_start_matches("$HOME").trim_start_matches("${HOME}").contains(['$', '`'])
    }

    /// Parses the value as an amount, such as `20k` or `20,000`.
    pub(crate) fn whole(&self) -> Option<u64> {
        debal_text::amount::sat(self.text()).ok()
    }

    pub(crate) fn is_on(&self) -> bool {
        matches!(self.text().to_lowercase().as_str(), "" | "true" | "1" | "yes" | "on")
    }
}

/// Parses a decimal as millionths. More than six decimal places are refused, not rounded.
pub(crate) fn millionths(text: &str) -> Option<u64> {
    let (whole, part) = text.trim().split_once('.').unwrap_or((text.trim(), ""));
    let part = part.trim_end_matches('0');
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if part.len() > 6 || !digits(whole) || !digits(part) || (whole.is_empty() && part.is_empty()) {
        return None;
    }
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let part: u64 = format!("{part:0<6}").parse().ok()?;
    whole.checked_mul(1_000_000)?.checked_add(part)
}

/// Parses a share from 0 to 1 as a percentage, and returns it rounded down and rounded up.
pub(crate) fn percent(text: &str) -> Option<(u64, u64)> {
    let ppm = millionths(text).filter(|ppm| *ppm <= 1_000_000)?;
    Some((ppm / 10_000, ppm.div_ceil(10_000)))
}

/// Normalises a channel id or a node key. Returns `None` for any other text.
pub(crate) fn channel_or_node(text: &str) -> Option<String> {
    let text = text.trim();
    let is_key = text.len() == 66 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_key {
        return Some(text.to_lowercase());
    }
    // A number with the block height 0 is not a channel id, but an index into some tool's list.
    let id: ChannelId = text.to_lowercase().parse().ok()?;
    let block_height = id.0 >> 40;
    (block_height > 0).then(|| id.to_string())
}

/// The directories against which relative paths and `~` are resolved.
#[derive(Clone, Debug, Default)]
pub(crate) struct BaseDirs {
    /// The directory of the imported file.
    pub(crate) directory: PathBuf,
    pub(crate) home: Option<PathBuf>,
}

impl BaseDirs {
    /// Resolves a path from the imported file.
    pub(crate) fn path(&self, text: &str) -> PathBuf {
        let home = ["~/", "$HOME/", "${HOME}/"].iter().find_map(|start| text.strip_prefix(start));
        match (home, &self.home) {
            (Some(rest), Some(home)) => home.join(rest),
            _ if matches!(text, "~" | "$HOME") => {
                self.home.clone().unwrap_or_else(|| Path::new(text).to_owned())
            }
            _ if text == "." => self.directory.clone(),
            _ => self.directory.join(text.strip_prefix("./").unwrap_or(text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_and_ids_are_read_exactly_or_not_at_all() {
        assert_eq!((percent(".25"), percent("0.405")), (Some((25, 25)), Some((40, 41))));
        for text in ["1.1", "0,4", "-0.4", "1e-1", "x", ""] {
            assert_eq!(percent(text), None, "{text}");
        }
        assert_eq!(millionths("1.5"), Some(1_500_000));
        assert_eq!(channel_or_node("757806X673x1").as_deref(), Some("757806x673x1"));
        assert_eq!(channel_or_node("821913529170526209").as_deref(), Some("747526x1612x1"));
        assert_eq!(channel_or_node("3"), None);
        assert_eq!(channel_or_node(&"AB".repeat(33)), Some("ab".repeat(33)));
    }

    #[test]
    fn relative_paths_begin_at_the_file() {
        let base = BaseDirs { directory: "/data/rego".into(), home: Some("/data/me".into()) };
        assert_eq!(base.path("./tls.cert"), PathBuf::from("/data/rego/tls.cert"));
        assert_eq!(base.path("~/.lnd"), PathBuf::from("/data/me/.lnd"));
        assert_eq!(base.path("/etc/x"), PathBuf::from("/etc/x"));
    }
}
