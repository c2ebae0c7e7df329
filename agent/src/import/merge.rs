//! Adds the imported settings to an existing `debal.toml`.
//!
//! A merge loosens no limit, and keeps the node, the other keys and the comments. A running agent
//! reloads the file within seconds, and in `act` mode would start paying for the new targets. So
//! the same write also lowers the mode.

use crate::config::{Changes, EditError, SettingsFile, Sources};
use crate::import::commands::{self, all_found, node};
use crate::import::config::{connection, named_table, observe_mode_reason};
use crate::import::limits::{Key, Limits, Values, table_of};
use crate::import::write::{File, command_comments};
use debal_liquidity::Mode;
use debal_rebalance::manager::Terms;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;

const MODE_KEY: &str = "rebalancing.mode";

/// A key that the merge has changed, or has not set to the imported value.
#[derive(Debug, Serialize)]
pub(crate) struct Change {
    pub(crate) key: String,
    pub(crate) old: Option<String>,
    /// The same as `old` if the key is unchanged.
    pub(crate) new: String,
    /// The imported value, if the file has a stricter one.
    pub(crate) overruled: Option<String>,
}

/// The limits that the existing file has.
struct Existing {
    /// By full key.
    numbers: BTreeMap<String, u64>,
    /// By channel: its peer, as far as the import knows it.
    peers: BTreeMap<String, String>,
}

impl Existing {
    fn get(&self, table: &str, name: &str) -> Option<u64> {
        self.numbers.get(&format!("{table}.{name}")).copied()
    }

    /// For each key that starts with `prefix`, the name of the table that contains it. A table with
    /// several keys is returned several times.
    fn tables(&self, prefix: &str) -> impl Iterator<Item = &str> {
        let from_prefix = self.numbers.range(prefix.to_owned()..).map(|(key, _)| key);
        from_prefix
            .take_while(move |key| key.starts_with(prefix))
            .filter_map(|key| Some(key.rsplit_once('.')?.0))
    }

    /// The node-wide limit that the file sets. Only the fee limit falls back to its default, so the
    /// other defaults do not restrict an import.
    fn general(&self, key: Key) -> Option<u64> {
        let default = (key == Key::FeeMaxPpm).then_some(Terms::DEFAULT.fee_max_ppm.into());
        self.get(key.general_table(), key.name()).or(default)
    }

    /// The limit that a channel's or a peer's own table sets. If the table sets no floor, its
    /// target acts as the floor. A target in sat counts as 100 %, because the capacity is unknown
    /// here.
    fn own(&self, table: &str, key: Key) -> Option<u64> {
        let target_ppm = || {
            self.get(table, Key::Target.name()).or(self.get(table, "target_sat").map(|_| 1_000_000))
        };
        self.get(table, key.name()).or_else(|| target_ppm().filter(|_| key == Key::Floor))
    }

    /// The `peers` tables from which a channel may inherit a limit: its peer's table, or all of
    /// them if its peer is unknown. Empty if `id` is itself a peer.
    fn peer_tables(&self, id: &str) -> Vec<String> {
        match self.peers.get(id) {
            Some(peer) => vec![format!("peers.{peer}")],
            None if table_of(id) == "peers" => Vec::new(),
            None => self.tables("peers.").map(str::to_owned).collect(),
        }
    }

    /// The strictest limit that may be in force for a channel or a peer.
    fn in_force(&self, id: &str, key: Key) -> Option<u64> {
        if let Some(own) = self.own(&format!("{}.{id}", table_of(id)), key) {
            return Some(own);
        }

        let of_peers = self.peer_tables(id).into_iter().filter_map(|table| self.own(&table, key));
        let of_peers = of_peers.reduce(|a, b| key.stricter(a, b));
        // The node-wide dead band is no limit, and the imported targets must act despite it.
        let general = self.general(key).filter(|_| key != Key::DeadBand);

        // A known peer's value overrides the node-wide one. If the peer is unknown, either may
        // apply, so the stricter one counts.
        match self.peers.contains_key(id) {
            true => of_peers.or(general),
            false => of_peers.into_iter().chain(general).reduce(|a, b| key.stricter(a, b)),
        }
    }

    /// Adjusts the imported values of a channel or peer to the existing file. The imported target
    /// and dead band are dropped if the file may give it a target in sat.
    fn applicable(&self, id: &str, mut values: Values) -> Values {
        let mut tables = self.peer_tables(id);
        tables.push(format!("{}.{id}", table_of(id)));
        if tables.iter().any(|table| self.get(table, "target_sat").is_some()) {
            values.0.retain(|key, _| !matches!(key, Key::Target | Key::DeadBand));
        }

        // A target without a floor also acts as the floor, so the floor in force is written beside
        // the new target to keep it.
        if values.0.contains_key(&Key::Target) && !values.0.contains_key(&Key::NeverSource) {
            values.restrict(Key::Floor, self.in_force(id, Key::Floor));
        }
        values
    }
}

/// The edit of the file, and its report.
#[derive(Default)]
struct Edit {
    changes: Changes,
    new_tables: String,
    report: Vec<Change>,
}

impl Edit {
    /// Chooses the stricter of the imported value and `limit`, and adds it to the report. Returns
    /// the value to write, unless the file has it already.
    fn decide(
        &mut self,
        table: &str,
        key: Key,
        imported: u64,
        limit: Option<u64>,
        existing: &Existing,
    ) -> Option<u64> {
        let old = existing.get(table, key.name());
        let value = limit.map_or(imported, |limit| key.stricter(limit, imported));

        if old != Some(value) || value != imported {
            self.report.push(Change {
                key: format!("{table}.{}", key.name()),
                old: old.map(|old| key.literal(old)),
                new: key.literal(value),
                overruled: (value != imported).then(|| key.literal(imported)),
            });
        }
        (old != Some(value)).then_some(value)
    }

    fn set(&mut self, table: &str, key: Key, value: u64) {
        self.changes.insert(format!("{table}.{}", key.name()), Some(key.literal(value)));
    }

    fn set_text(&mut self, key: String, old: Option<String>, new: String) {
        self.changes.insert(key.clone(), Some(new.clone()));
        self.report.push(Change { key, old, new, overruled: None });
    }

    fn add_limits(&mut self, limits: Limits, existing: &Existing) {
        for (key, imported) in limits.general.0 {
            let table = key.general_table();
            if let Some(value) = self.decide(table, key, imported, existing.general(key), existing)
            {
                self.set(table, key, value);
            }
        }

        for (id, values) in limits.named {
            let table = format!("{}.{id}", table_of(&id));
            let mut written = Values::default();
            for (key, imported) in existing.applicable(&id, values).0 {
                let limit = existing.in_force(&id, key);
                written.restrict(key, self.decide(&table, key, imported, limit, existing));
            }

            if existing.tables(&format!("{table}.")).next().is_some() {
                written.0.into_iter().for_each(|(key, value)| self.set(&table, key, value));
            } else {
                self.new_tables += &named_table(&id, &written);
            }
        }
    }
}

/// Merges the import into the file at `path`, and returns what became of each setting.
pub(crate) fn merge(path: &Path, files: &[File]) -> Result<Vec<Change>, EditError> {
    let file = SettingsFile::new(Sources { file: Some(path.to_owned()), ..Sources::default() });
    let commands = commands::all(files);
    let peers = all_found(files).flat_map(|found| found.shared.peers.clone()).collect();
    let existing = Existing { numbers: file.written_numbers()?, peers };

    let mut edit = Edit::default();
    if !file.written_keys()?.iter().any(|key| key.starts_with("lightning.")) {
        for (name, value) in connection(files, &commands).map(node).unwrap_or_default() {
            edit.set_text(format!("lightning.{name}"), None, value);
        }
    }
    edit.add_limits(Limits::new(files, &commands), &existing);
    if edit.changes.is_empty() && edit.new_tables.is_empty() {
        return Ok(edit.report);
    }

    let mode = file.shown(MODE_KEY).as_deref().and_then(Mode::named).unwrap_or_default();
    let lowered = match mode {
        _ if observe_mode_reason(&commands).is_some() => Mode::Observe,
        Mode::Act => Mode::Suggest,
        Mode::Suggest | Mode::Observe => mode,
    };
    if lowered != mode {
        edit.set_text(MODE_KEY.to_owned(), Some(mode.name().to_owned()), lowered.name().to_owned());
    }

    file.set_and_append(&edit.changes, &(edit.new_tables + &command_comments(&commands)))?;
    Ok(edit.report)
}
