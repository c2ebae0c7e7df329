//! What was found in other tools' settings, and what becomes of each.
//!
//! It must never hold a setting without its fate.

use crate::import::lndg::Export;
use crate::import::order::Order;
use debal_types::ChannelId;
use std::path::{Path, PathBuf};

/// What becomes of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Fate {
    /// It is the same here, under this name.
    Kept(String),
    /// Nothing here is the same; this is done instead.
    Instead(String),
    /// It may limit what is spent and cannot be carried over, so the command does not run.
    Lost(String),
    /// The tool itself knows no such name.
    Unknown,
}

/// One setting of another tool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The line it stands on, from 1, where there are lines.
    pub(crate) line: Option<usize>,
    /// Its name there.
    pub(crate) name: String,
    /// Its value there.
    pub(crate) value: String,
    /// What becomes of it.
    pub(crate) fate: Fate,
}

/// Where the tool's node is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) lnddir: Option<PathBuf>,
    pub(crate) network: Option<String>,
    pub(crate) grpc: Option<String>,
    pub(crate) cert_path: Option<PathBuf>,
    pub(crate) macaroon_path: Option<PathBuf>,
    pub(crate) cln_rpc: Option<PathBuf>,
}

impl Place {
    /// Whether it says anything.
    pub(crate) fn is_named(&self) -> bool {
        *self != Self::default()
    }

    /// Takes over what another one knows; the first word about something counts.
    pub(crate) fn or(&mut self, other: Self) {
        let Self { lnddir, network, grpc, cert_path, macaroon_path, cln_rpc } = other;
        self.lnddir = self.lnddir.take().or(lnddir);
        self.network = self.network.take().or(network);
        self.grpc = self.grpc.take().or(grpc);
        self.cert_path = self.cert_path.take().or(cert_path);
        self.macaroon_path = self.macaroon_path.take().or(macaroon_path);
        self.cln_rpc = self.cln_rpc.take().or(cln_rpc);
    }
}

/// Everything that one file said about one tool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    /// The tool.
    pub(crate) tool: &'static str,
    /// Where its node is.
    pub(crate) place: Place,
    /// Its settings in their order.
    pub(crate) settings: Vec<Setting>,
    /// What it did, as ours.
    pub(crate) orders: Vec<Order>,
    /// The settings that apply to all commands of this tool, from whichever file.
    pub(crate) shared: Shared,
    /// LNDg's records, which become commands once all files are read.
    pub(crate) export: Export,
}

/// Settings of a tool as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shared {
    /// What none of its payments used.
    pub(crate) avoid: Vec<String>,
    /// Channels that were never a source, and never a target.
    pub(crate) never: [Vec<String>; 2],
    /// The share that sling leaves on its candidates, percent.
    pub(crate) deplete: Option<u64>,
    pub(crate) max_hops: Option<u64>,
    pub(crate) min_age_blocks: Option<u64>,
    /// Settings that could not be carried over.
    pub(crate) lacks: Vec<String>,
}

impl Shared {
    /// Adds another file's settings; of two limits the stricter stays.
    pub(crate) fn merge(&mut self, other: Self) {
        self.avoid.extend(other.avoid);
        self.never.iter_mut().zip(other.never).for_each(|(own, more)| own.extend(more));
        self.deplete = self.deplete.max(other.deplete);
        self.max_hops = self.max_hops.into_iter().chain(other.max_hops).min();
        self.min_age_blocks = self.min_age_blocks.max(other.min_age_blocks);
        self.lacks.extend(other.lacks);
    }
}

impl Found {
    pub(crate) fn of(tool: &'static str) -> Self {
        Self { tool, ..Self::default() }
    }

    fn say(&mut self, raw: &Raw, fate: Fate) {
        let (line, name) = (raw.line, raw.name.clone());
        self.settings.push(Setting { line, name, value: raw.shown(), fate });
    }

    /// The setting is the same here, under another name.
    pub(crate) fn kept(&mut self, raw: &Raw, becomes: impl Into<String>) {
        self.say(raw, Fate::Kept(becomes.into()));
    }

    /// Nothing here is the same.
    pub(crate) fn instead(&mut self, raw: &Raw, what: impl Into<String>) {
        self.say(raw, Fate::Instead(what.into()));
    }

    /// A limit or exclusion that cannot be carried over.
    pub(crate) fn lost(&mut self, raw: &Raw, why: impl Into<String>) {
        self.say(raw, Fate::Lost(why.into()));
    }

    /// A name that is not known. It may be a limit of a newer version of the tool.
    pub(crate) fn unknown(&mut self, raw: &Raw) {
        let name = raw.name.to_lowercase();
        let limits = ["exclu", "except", "limit", "max", "min", "fee", "ppm", "cost", "budget"];
        if limits.iter().any(|part| name.contains(part)) {
            return self.lost(raw, "not recognized; check whether it is a limit");
        }
        self.say(raw, Fate::Unknown);
    }

    /// A word of a command line that no known option takes.
    pub(crate) fn stray(&mut self, raw: &Raw) {
        match raw.is_open() {
            true => self.lost(raw, "only known when the script runs; check whether it is a limit"),
            false => self.lost(raw, "not recognized; check whether it is a limit"),
        }
    }

    /// A limit whose value cannot be read.
    pub(crate) fn wrong(&mut self, raw: &Raw, expected: &str) {
        let text = if raw.is_open() {
            format!("its value is only known when the script runs; fill in {expected}")
        } else {
            format!("expected {expected}")
        };
        self.lost(raw, text);
    }

    /// The value of a limit, or `None` after [`Found::wrong`].
    pub(crate) fn number(&mut self, raw: &Raw, unit: &str) -> Option<u64> {
        let value = raw.whole();
        if value.is_none() {
            self.wrong(raw, &format!("a whole number of {unit}"));
        }
        value
    }

    /// The names of the settings from this position on that could not be carried over.
    pub(crate) fn lacks(&self, first: usize) -> Vec<String> {
        let lost = self.settings.iter().skip(first).filter(|one| matches!(one.fate, Fate::Lost(_)));
        lost.map(|one| if one.name.is_empty() { &one.value } else { &one.name }).cloned().collect()
    }

    /// Adds the command that the settings from position `first` on have made. It is held if one of
    /// them was lost, and a setting counts as kept only if its options are in it.
    pub(crate) fn finish(&mut self, mut order: Order, first: usize) {
        order.lacks.extend(self.lacks(first));
        let options = format!("{} ", order.options().join(" "));
        for setting in self.settings.iter_mut().skip(first) {
            let Fate::Kept(becomes) = &setting.fate else { continue };
            let Some(wanted) = becomes.strip_prefix("--") else { continue };
            if !wanted.split(" --").all(|option| options.contains(&format!("--{option} "))) {
                setting.fate = Fate::Instead("a stricter setting applies".to_owned());
            }
        }
        self.orders.push(order);
    }

    /// Removes the settings that a later one of the same name overrides, and lists them.
    pub(crate) fn last_of(&mut self, all: Vec<Raw>, repeats: fn(&str) -> bool) -> Vec<Raw> {
        let mut seen = std::collections::BTreeSet::new();
        let last =
            |raw: &Raw| raw.name.is_empty() || repeats(&raw.name) || seen.insert(raw.name.clone());
        let (mut kept, earlier): (Vec<Raw>, Vec<Raw>) = all.into_iter().rev().partition(last);
        earlier.iter().for_each(|raw| self.instead(raw, "a later value overrides it"));
        kept.reverse();
        kept
    }

    /// Notes that a script starts a call only under a condition.
    pub(crate) fn condition(&mut self, line: usize) {
        let raw = Raw::new(Some(line), "(a condition)", "");
        self.lost(
            &raw,
            "the script makes this call conditionally; keep the condition around the new command",
        );
    }
}

/// One setting as it stands in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Raw {
    pub(crate) line: Option<usize>,
    pub(crate) name: String,
    /// Several where it is a list.
    pub(crate) values: Vec<String>,
}

impl Raw {
    pub(crate) fn new(line: Option<usize>, name: &str, value: &str) -> Self {
        Self { line, name: name.to_owned(), values: vec![value.to_owned()] }
    }

    /// Its only value, or the last one.
    pub(crate) fn text(&self) -> &str {
        self.values.last().map_or("", String::as_str)
    }

    /// Its value on one line.
    pub(crate) fn shown(&self) -> String {
        debal_text::visible(&self.values.join(", ")).into_owned()
    }

    /// Whether its value comes from a variable or a program that only a run would tell.
    pub(crate) fn is_open(&self) -> bool {
        self.values.iter().any(|value| value.contains(['$', '`']))
    }

    /// The same for a path, in which `$HOME` is known.
    pub(crate) fn is_open_path(&self) -> bool {
        self.text().trim_start_matches("$HOME").trim_start_matches("${HOME}").contains(['$', '`'])
    }

    /// A whole number, as operators write amounts.
    pub(crate) fn whole(&self) -> Option<u64> {
        debal_text::amount::sat(self.text()).ok()
    }

    /// Whether a switch is on.
    pub(crate) fn on(&self) -> bool {
        matches!(self.text().to_lowercase().as_str(), "" | "true" | "1" | "yes" | "on")
    }
}

/// A decimal as millionths; more than six decimals are refused, not rounded.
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

/// A share from 0 to 1 in percent, rounded down and up.
pub(crate) fn percent(text: &str) -> Option<(u64, u64)> {
    let ppm = millionths(text).filter(|ppm| *ppm <= 1_000_000)?;
    Some((ppm / 10_000, ppm.div_ceil(10_000)))
}

/// A channel or a node's key as this project writes it; `None` for anything else.
pub(crate) fn end(text: &str) -> Option<String> {
    let text = text.trim();
    let is_key = text.len() == 66 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_key {
        return Some(text.to_lowercase());
    }
    // A small number is no channel: some tools count their lists.
    let id: ChannelId = text.to_lowercase().parse().ok()?;
    (id.0 >> 40 > 0).then(|| id.to_string())
}

/// Where relative paths and `~` begin.
#[derive(Clone, Debug, Default)]
pub(crate) struct Base {
    /// The file's directory.
    pub(crate) directory: PathBuf,
    /// The home directory.
    pub(crate) home: Option<PathBuf>,
}

impl Base {
    /// The path as it is from anywhere.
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
        assert_eq!(end("757806X673x1").as_deref(), Some("757806x673x1"));
        assert_eq!(end("821913529170526209").as_deref(), Some("747526x1612x1"));
        assert_eq!(end("3"), None);
        assert_eq!(end(&"AB".repeat(33)), Some("ab".repeat(33)));
    }

    #[test]
    fn relative_paths_begin_at_the_file() {
        let base = Base { directory: "/data/rego".into(), home: Some("/data/me".into()) };
        assert_eq!(base.path("./tls.cert"), PathBuf::from("/data/rego/tls.cert"));
        assert_eq!(base.path("~/.lnd"), PathBuf::from("/data/me/.lnd"));
        assert_eq!(base.path("/etc/x"), PathBuf::from("/etc/x"));
    }
}
