//! `debal profit`: the node's earnings, costs and yield, by channel or by month.

mod records;
mod text;

use super::filter::{Days, Since};
use super::node_books::{Location, NodeBooks, block_on};
use super::report::{self, Record};
use super::{CommandOutput, Failure};
use crate::books::returns::{ChannelReturn, Returns};
use crate::books::totals::{Statement, Totals};
use crate::books::{Books, DAY_MS, LateStart, Part};
use crate::clock;
use debal_lightning::access::options::Options;
use debal_types::ChannelId;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug, clap::Args)]
#[group(id = "profit")]
pub struct Args {
    /// The rows of the table, and of JSON and CSV.
    #[arg(long, value_enum, default_value_t = By::Channel)]
    by: By,
    #[command(flatten)]
    period: Days,
    #[command(flatten)]
    since: Since,
    #[command(flatten, next_help_heading = "Without an agent")]
    access: Options,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum By {
    Channel,
    Month,
    Node,
}

/// One channel, or the wallet, or the rebates.
#[derive(Default)]
struct ChannelLine {
    channel: String,
    alias: Option<String>,
    is_closed: bool,
    totals: Totals,
    returns: ChannelReturn,
}

struct Report {
    period: Range<u64>,
    now_ms: u64,
    late_start: Option<LateStart>,
    books: Books,
    failures: BTreeMap<Part, String>,
    statement: Statement,
    returns: Returns,
}

pub(super) fn run(args: &Args) -> Result<CommandOutput, Failure> {
    let Args { by, period: days, since, access } = args;
    let requested = days.span(since);
    if requested.is_empty() || requested.start > clock::unix_ms() {
        return Err(Failure::usage("--since is after --until, or in the future"));
    }

    let NodeBooks { books, updated } = block_on(async {
        let location = Location::resolve(&since.target, access, since.state_dir.as_deref()).await;
        match location.connect().await {
            Ok(connection) => location.update(&connection).await,
            Err(error) => location.stored(&error),
        }
    })?;

    // The period is determined again, because the update may have taken a while.
    let (period, late_start) = books.covered(days.span(since));
    let now_ms = clock::unix_ms();
    let report = Report {
        statement: books.statement(&period)?,
        returns: books.returns(&period, now_ms)?,
        failures: updated.failures,
        period,
        now_ms,
        late_start,
        books,
    };

    if !since.json && !since.csv {
        return Ok(CommandOutput::new(Value::Null, report.text(*by)));
    }
    for note in report.gaps() {
        eprintln!("debal: {note}");
    }

    // The header of the CSV comes from `blank`, so that it is printed without any rows too.
    let (blank, records): (Record, Vec<Record>) = match by {
        By::Channel => (
            report.channel_record(&ChannelLine::default()),
            report.channels().iter().map(|line| report.channel_record(line)).collect(),
        ),
        By::Month => (
            report.month_record("", &Totals::default()),
            report.months().iter().map(|(month, sums)| report.month_record(month, sums)).collect(),
        ),
        By::Node => (report.node_record(), vec![report.node_record()]),
    };
    if since.json {
        return Ok(CommandOutput::new(
            records.into_iter().map(report::object).collect(),
            String::new(),
        ));
    }
    Ok(report::csv(&blank, records.into_iter()))
}

impl Report {
    /// The last millisecond of the period that has passed.
    fn last_ms(&self) -> u64 {
        self.period.end.saturating_sub(1).min(self.now_ms).max(self.period.start)
    }

    fn days(&self) -> u64 {
        ((self.last_ms() - self.period.start + DAY_MS / 2) / DAY_MS).max(1)
    }

    fn knows(&self, part: Part) -> bool {
        self.books.read_ms(part).is_some()
    }

    /// Every channel that has earned, cost or held something, in the order of the ids' texts.
    fn channels(&self) -> Vec<ChannelLine> {
        let mut lines = self.statement.channels.clone();
        let known = self.books.channels();
        for id in self.returns.channels.keys().filter(|id| known.contains_key(id)) {
            lines.entry(ChannelId(*id).to_string()).or_default();
        }

        let peers = self.books.reader().peers();
        let to_line = |(channel, totals): (String, Totals)| {
            let ChannelId(id) = channel.parse().unwrap_or(ChannelId(u64::MAX));
            ChannelLine {
                alias: peers.get(&channel).map(|peer| peer.alias.clone()),
                is_closed: known.get(&id).is_some_and(|row| row.closed_s.is_some()),
                returns: self.returns.channels.get(&id).copied().unwrap_or_default(),
                channel,
                totals,
            }
        };
        lines.into_iter().map(to_line).collect()
    }

    /// Every UTC month from the first that has a record.
    fn months(&self) -> BTreeMap<String, Totals> {
        let mut months = BTreeMap::<String, Totals>::new();
        let days = &self.statement.days;
        let first = days.keys().next().copied().unwrap_or(self.period.start / DAY_MS);
        let last = days.keys().next_back().map_or(0, |day| *day).max(self.last_ms() / DAY_MS);
        for day in first..=last {
            let month = clock::date(day * DAY_MS).chars().take("2026-01".len()).collect();
            months.entry(month).or_default().add(&days.get(&day).copied().unwrap_or_default());
        }
        months
    }

    /// The node's net as an annual yield; `None` if pruning has shortened the yield's period.
    fn net_yield_ppm(&self) -> Option<i64> {
        let has_period = self.returns.start_ms == self.period.start;
        self.returns.capital.yield_ppm(self.statement.node.net()).filter(|_| has_period)
    }

    /// Describes the figures that are missing from this report, one sentence each.
    fn gaps(&self) -> Vec<String> {
        let mut gaps = Vec::new();
        if let Some(cause) = self.late_start {
            gaps.push(format!("The period begins on {}: {cause}", clock::date(self.period.start)));
        }
        gaps.extend(self.unread_parts());

        let channels = self.statement.channels.iter();
        let incomplete = channels.filter(|(_, totals)| totals.is_closing_incomplete);
        let ids: Vec<&str> = incomplete.map(|(channel, _)| channel.as_str()).collect();
        if !ids.is_empty() {
            let ids = ids.join(", ");
            gaps.push(format!(
                "Not counted: a fee of closing {ids}: the node has no full record of it"
            ));
        }

        if let count @ 1.. = self.statement.node.unknown_swaps {
            let noun = if count == 1 { "swap" } else { "swaps" };
            gaps.push(format!(
                "The cost of {count} {noun} is unknown: under way, paid out to another wallet, or \
                 no longer in the node's records"
            ));
        }

        if self.returns.start_ms > self.period.start {
            let day = clock::date(self.returns.start_ms);
            gaps.push(format!("Yield and payback begin on {day}, because of history.keep_days"));
        }
        gaps
    }

    /// One sentence for each error that has kept records of the period from being read.
    fn unread_parts(&self) -> Vec<String> {
        let mut by_cause = BTreeMap::<(Option<u64>, &String), Vec<&str>>::new();
        for (part, error) in self.failures.iter().filter(|(part, _)| **part != Part::Invoices) {
            let read_ms = self.books.read_ms(*part);
            let name = match part {
                // An agent has its forwards, also if no command has read the node.
                Part::Forwards if self.books.reader().fee_history().is_none() => continue,
                Part::Forwards if read_ms.is_none() => "forwards that no agent has read",
                _ => part.name(),
            };
            if read_ms.is_none_or(|read_ms| read_ms < self.period.end) {
                by_cause.entry((read_ms, error)).or_default().push(name);
            }
        }

        let mut gaps = Vec::new();
        for ((read_ms, error), names) in by_cause {
            let since = read_ms.map(|read_ms| format!(" since {} UTC", clock::date_time(read_ms)));
            gaps.push(format!(
                "Not counted{}: {}: {error}",
                since.unwrap_or_default(),
                names.join(", ")
            ));
        }
        gaps
    }
}
