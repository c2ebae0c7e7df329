//! Reads and writes CSV tables of the forwards that are expected in each channel direction and
//! epoch. With `--forecasts`, a user's table replaces the GNN's demand forecast in experiment B12.
//! `--save-demand` writes the true future demand in the same format.

use super::demand::Payment;
use super::setup::Setup;
use crate::train::group::EPOCH_S;
use crate::train::group::routes::{Preference, forwarded_arcs};
use crate::train::group::world::{World, key};
use crate::train::{Error, failure};
use debal_plan::topology::random::stream;
use debal_plan::topology::{InputError, NodeNames};
use debal_text::csv::Field;
use debal_text::{Header, Row, RowNotes, Table};
use debal_types::NodeKey;
use rand::seq::SliceRandom as _;
use sim_cluster::cli::warn;
use sim_cluster::error::ClusterError;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const MAX_FILE_BYTES: u64 = 64 << 20;
pub(super) const HEADER: [&str; 5] = ["seed", "epoch", "from", "to", "forwards"];
const FROM: &[&str] = &["from", "source", "node1"];
const TO: &[&str] = &["to", "target", "node2"];
const FORWARDS: &[&str] = &["forwards", "forecast", "demand", "score"];
/// The planner takes whole counts, so each epoch's forecasts are scaled until the largest equals
/// this. At that size, rounding and the planner's smoothing have no noticeable effect.
const LARGEST_COUNT: f64 = 1e6;

/// The sending and the receiving node.
type Direction = [usize; 2];

/// A row of the file.
struct Entry {
    line: usize,
    /// `None` if the row applies to every seed.
    seed: Option<u64>,
    epoch: u64,
    names: [String; 2],
    forwards: f64,
}

/// The file of `--forecasts`.
pub(super) struct ForecastTable {
    file: String,
    entries: Vec<Entry>,
}

/// The positions of a table's columns.
struct Columns {
    seed: Option<usize>,
    epoch: Option<usize>,
    ends: [usize; 2],
    forwards: usize,
}

impl Columns {
    fn take(header: &mut Header<'_>) -> Option<Self> {
        Some(Self {
            seed: header.take(&["seed"]),
            epoch: header.take(&["epoch"]),
            ends: [header.take_names(FROM)?, header.take_names(TO)?],
            forwards: header.take(FORWARDS)?,
        })
    }

    fn entry(&self, file: &str, table: &Table<'_>, row: &Row<'_>) -> Result<Entry, InputError> {
        let invalid = |column: usize, expected: &str| {
            let place = format!("line {}, column {}", row.line, table.header.name(column));
            let cell = debal_text::printable(row.cell(column), 40);
            InputError::new(file, place, format!("found {cell:?}"), format!("expected {expected}"))
        };
        let whole = |column: usize| {
            debal_text::whole(row.cell(column))
                .map_err(|_| invalid(column, "a whole number from 0"))
        };

        // Where commas do not separate the cells, a spreadsheet may write decimal commas.
        let cell = row.cell(self.forwards);
        let number =
            if table.separator() == ',' { cell.to_owned() } else { cell.replace(',', ".") };
        let forwards = number.parse().ok().filter(|value: &f64| value.is_finite() && *value >= 0.0);

        Ok(Entry {
            line: row.line,
            seed: self.seed.map(whole).transpose()?,
            epoch: self.epoch.map(whole).transpose()?.unwrap_or(0),
            names: self.ends.map(|column| row.cell(column).to_owned()),
            forwards: forwards.ok_or_else(|| invalid(self.forwards, "a non-negative number"))?,
        })
    }
}

/// The directions of the channels between two members.
fn members_directions(world: &World<'_>) -> BTreeSet<Direction> {
    let arcs = world.network.arcs.iter().enumerate();
    arcs.filter(|(number, _)| world.joins_members(*number))
        .map(|(_, arc)| [arc.from, arc.to])
        .collect()
}

impl ForecastTable {
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let file = path.display().to_string();
        let text = debal_text::read(path, MAX_FILE_BYTES);
        let text = text.map_err(|error| InputError::of_text(&file, error));
        Ok(text.and_then(|text| Self::parse(file, &text)).map_err(ClusterError::from)?)
    }

    fn parse(file: String, text: &str) -> Result<Self, InputError> {
        let table = Table::find(text, |header| Columns::take(header).is_some());
        let found = table.and_then(|mut table| Some((Columns::take(&mut table.header)?, table)));
        let Some((columns, table)) = found else {
            let fix = "name the columns from, to and forwards, and optionally epoch and seed";
            return Err(InputError::new(&file, "line 1", "no header has all columns", fix));
        };

        let unused: Vec<String> = table.header.unused().collect();
        if !unused.is_empty() {
            warn(&format!("{file}: ignored columns: {}", unused.join(", ")));
        }

        let mut entries = Vec::new();
        for row in table.rows() {
            let row = row.map_err(|error| InputError::of_text(&file, error))?;
            entries.push(columns.entry(&file, &table, &row)?);
        }
        Ok(Self { file, entries })
    }

    /// The forecasts for the members of `world`, on the seed of `setup`.
    pub(super) fn forecasts(&self, setup: &Setup, world: &World<'_>) -> Result<Forecasts, Error> {
        let invalid = |place: String, problem: String, fix: &str| {
            Error::from(ClusterError::from(InputError::new(&self.file, place, problem, fix)))
        };
        let names = NodeNames::new(&setup.graph);
        let directions = members_directions(world);

        let mut notes = RowNotes::default();
        let mut by_direction = BTreeMap::<Direction, BTreeMap<u64, f64>>::new();
        for entry in
            self.entries.iter().filter(|entry| entry.seed.is_none_or(|seed| seed == setup.seed))
        {
            let [&[from], &[to]] = entry.names.each_ref().map(|name| names.find(name)) else {
                notes.add(entry.line, "skipped, because an end is not one node of the network");
                continue;
            };
            if !directions.contains(&[from, to]) {
                notes.add(entry.line, "skipped, because it is no channel between two members");
            } else if entry.epoch >= setup.epochs.into() {
                notes.add(entry.line, "skipped, because the run ends before its epoch");
            } else if by_direction
                .entry([from, to])
                .or_default()
                .insert(entry.epoch, entry.forwards)
                .is_some()
            {
                let problem = "an earlier row has the same direction and epoch".to_owned();
                let fix = "add up the forecasts of parallel channels";
                return Err(invalid(format!("line {}", entry.line), problem, fix));
            }
        }

        notes.sentences("line").for_each(|note| warn(&format!("{}, {note}", self.file)));
        if by_direction.is_empty() {
            let problem = format!("no row is for a channel between members on seed {}", setup.seed);
            return Err(invalid(
                "the file".to_owned(),
                problem,
                "see --save-demand for an example",
            ));
        }
        Ok(Forecasts { directions: directions.into_iter().collect(), by_direction })
    }
}

/// The forecasts of one run.
pub(super) struct Forecasts {
    /// All directions between members, including those that have no forecast.
    directions: Vec<Direction>,
    /// Keyed by direction, and then by the first epoch for which a forecast holds.
    by_direction: BTreeMap<Direction, BTreeMap<u64, f64>>,
}

impl Forecasts {
    /// Gives each direction the forecasts of a random one, which keeps their distribution.
    pub(super) fn shuffled(mut self, seed: u64) -> Self {
        let mut others = self.directions.clone();
        others.shuffle(&mut stream(seed, "b12 shuffled forecasts", 0));

        let moved =
            self.directions.iter().zip(others).filter_map(|(direction, other)| {
                Some((*direction, self.by_direction.remove(&other)?))
            });
        Self { by_direction: moved.collect(), directions: self.directions }
    }

    /// The latest forecasts up to an epoch, as counts for the planner.
    pub(super) fn counts(&self, epoch: u64) -> BTreeMap<[NodeKey; 2], u32> {
        let latest = self.by_direction.iter().filter_map(|(direction, by_epoch)| {
            Some((direction.map(key), *by_epoch.range(..=epoch).next_back()?.1))
        });
        let largest =
            latest.clone().map(|(_, forwards)| forwards).fold(f64::MIN_POSITIVE, f64::max);
        latest.map(|(keys, forwards)| (keys, (forwards / largest * LARGEST_COUNT) as u32)).collect()
    }
}

/// The name of a node in a table: its alias, or its public key if the alias is ambiguous or could
/// be escaped as a spreadsheet formula.
fn node_name(setup: &Setup, names: &NodeNames, node: usize) -> Field {
    let named = &setup.graph.nodes[node];
    let is_plain = named.alias.starts_with(char::is_alphanumeric) && !named.alias.contains(';');
    let is_usable = is_plain && names.find(&named.alias) == [node];
    Field::Text(if is_usable { named.alias.clone() } else { named.pubkey.clone() })
}

/// The rows of the true future demand: for each epoch, the forwards from then until the run ends,
/// if every payment took its preferred route.
pub(super) fn future_demand(
    setup: &Setup,
    world: &World<'_>,
    payments: &[Payment],
    preference: Preference,
) -> Result<Vec<Vec<Field>>, Error> {
    let directions = members_directions(world);
    if directions.is_empty() {
        return Err(failure("--save-demand: no channel joins two members"));
    }

    let epochs = usize::from(setup.epochs);
    let mut by_direction: BTreeMap<Direction, Vec<u32>> =
        directions.into_iter().map(|direction| (direction, vec![0; epochs])).collect();
    for payment in payments {
        // The last generated payment is due exactly when the run ends, and counts in the last
        // epoch.
        let epoch = ((payment.at_s / EPOCH_S) as usize).min(epochs - 1);
        let ends = [payment.sender, payment.recipient];
        for arc in forwarded_arcs(&world.network, ends, payment.amount_msat, preference) {
            let arc = world.network.arcs[arc];
            by_direction.entry([arc.from, arc.to]).and_modify(|by_epoch| by_epoch[epoch] += 1);
        }
    }

    let names = NodeNames::new(&setup.graph);
    let number = |value: &dyn ToString| Field::Number(value.to_string());
    let mut rows = Vec::new();
    for epoch in 0..epochs {
        for (direction, by_epoch) in &by_direction {
            let [from, to] = direction.map(|node| node_name(setup, &names, node));
            let forwards: u32 = by_epoch[epoch..].iter().sum();
            rows.push(vec![number(&setup.seed), number(&epoch), from, to, number(&forwards)]);
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_reads_the_same_however_it_was_saved() {
        for text in
            ["epoch,from,to,forwards\n2,a,b,1.5", "Source;Target;Score;Epoch\r\na;b;1,5;2\r\n"]
        {
            let table = ForecastTable::parse("t".to_owned(), text).unwrap();
            let [entry] = &table.entries[..] else { panic!("{text}") };
            assert_eq!((entry.seed, entry.epoch, entry.forwards), (None, 2, 1.5), "{text}");
            assert_eq!(entry.names, ["a", "b"]);
        }
    }

    #[test]
    fn a_wrong_cell_is_named() {
        for (text, place) in [
            ("from,to\na,b", "line 1"),
            ("from,to,forwards\na,b,-1", "line 2, column forwards"),
            ("from,to,forwards\na,b,NaN", "line 2, column forwards"),
            ("from,to,forwards,epoch\na,b,1,0.5", "line 2, column epoch"),
        ] {
            assert_eq!(ForecastTable::parse("t".to_owned(), text).err().unwrap().place, place);
        }
    }

    #[test]
    fn a_forecast_holds_until_the_next_and_only_ratios_count() {
        let by_direction = BTreeMap::from([
            ([0, 1], BTreeMap::from([(1, 0.002), (3, 0.0005)])),
            ([1, 0], BTreeMap::from([(1, 0.001)])),
        ]);
        let forecasts = Forecasts { directions: vec![[0, 1], [1, 0]], by_direction };
        let counts = |epoch| forecasts.counts(epoch).into_values().collect::<Vec<u32>>();

        assert!(counts(0).is_empty());
        assert_eq!(counts(2), [1_000_000, 500_000]);
        assert_eq!(counts(3), [500_000, 1_000_000]);
    }
}
