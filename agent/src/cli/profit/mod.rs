//! `debal profit`: the node's earnings, costs and yield, by channel or by month.

mod closing;
mod records;
pub(super) mod statement;
mod text;

use super::filter::{Days, Since, parse_day_ms};
use super::node_books::{Location, NodeBooks, block_on};
use super::report::{self, Record};
use super::{CommandOutput, Failure};
use crate::books::closing::{Closing, Finding, channel_in_words};
use crate::books::returns::{ChannelReturn, Returns};
use crate::books::totals::{Statement, Totals};
use crate::books::{Books, DAY_MS, LateStart, Part};
use crate::clock;
use debal_lightning::access::options::Options;
use debal_types::ChannelId;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

/// The maximum number of unexplained changes of the node's funds that a report describes.
const MAX_FINDINGS: usize = 10;

#[derive(Debug, clap::Args)]
#[group(id = "profit")]
pub struct Args {
    /// The rows of the table, and of JSON and CSV.
    #[arg(long, value_enum, default_value_t = By::Channel)]
    by: By,
    #[command(flatten)]
    scope: Scope,
}

/// The node, the period and the format of a report.
#[derive(Debug, clap::Args)]
pub struct Scope {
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

/// A row of the report by channel. The wallet and the rebates also have one row each.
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
    /// The reason why `period` begins later than requested, if it does.
    late_start: Option<LateStart>,
    books: Books,
    /// The error for each part of the node's records that this run could not read.
    failures: BTreeMap<Part, String>,
    statement: Statement,
    returns: Returns,
    /// The check of the books against the node's funds, with any unexplained changes.
    closing: Option<Closing>,
    /// The reason for which this run has not checked the books.
    unchecked: Option<String>,
}

/// Converts a month such as `2026-01` to its range of Unix milliseconds.
fn month_ms(month: &str) -> Option<Range<u64>> {
    let start_ms = parse_day_ms(&format!("{month}-01")).ok()?;
    let is_next_month = |at_ms: &u64| !clock::date(*at_ms).starts_with(month);
    let end_ms = (28..=31).map(|days| start_ms + days * DAY_MS).find(is_next_month)?;
    Some(start_ms..end_ms)
}

pub(super) fn run(Args { by, scope }: &Args) -> Result<CommandOutput, Failure> {
    let since = &scope.since;
    let mut report = Report::read(scope)?;
    report.returns = report.books.returns(&report.period, report.now_ms)?;

    if !since.json && !since.csv {
        return Ok(CommandOutput::new(Value::Null, report.text(*by)));
    }
    let cut_months = report.cut_months().into_iter().filter(|_| *by == By::Month);
    for note in report.gaps().into_iter().chain(cut_months) {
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
    /// Updates the books from the node, and builds the report. `returns` (yield and payback) is
    /// left empty, for the caller to fill in if it needs them.
    fn read(Scope { period: days, since, access }: &Scope) -> Result<Self, Failure> {
        let requested = days.span(since);
        if requested.is_empty() || requested.start > clock::unix_ms() {
            return Err(Failure::usage("--since is after --until, or in the future"));
        }

        let NodeBooks { books, updated } = block_on(async {
            let state_dir = since.state_dir.as_deref();
            let location = Location::resolve(&since.target, access, state_dir).await;
            match location.connect().await {
                Ok(connection) => location.update(&connection).await,
                Err(error) => location.stored(&error),
            }
        })?;

        // The period is determined again, because the update may have taken a while.
        let (period, late_start) = books.covered(days.span(since));
        let statement = books.statement(&period)?;
        Ok(Self {
            closing: books.closing(&period, &statement)?,
            statement,
            returns: Returns::default(),
            failures: updated.failures,
            unchecked: updated.unchecked,
            period,
            now_ms: clock::unix_ms(),
            late_start,
            books,
        })
    }

    /// The last millisecond of the period, or the present if the period has not ended.
    fn last_ms(&self) -> u64 {
        self.period.end.saturating_sub(1).min(self.now_ms).max(self.period.start)
    }

    /// The length of the period so far, rounded to whole days, and at least 1.
    fn days(&self) -> u64 {
        ((self.last_ms() - self.period.start + DAY_MS / 2) / DAY_MS).max(1)
    }

    /// Whether this part of the node's records has ever been read.
    fn knows(&self, part: Part) -> bool {
        self.books.read_ms(part).is_some()
    }

    /// Every channel that has earned, cost or held something, sorted by its id as a string.
    fn channels(&self) -> Vec<ChannelLine> {
        let mut lines = self.statement.channels.clone();
        let known = self.books.channels();
        for id in self.returns.channels.keys().filter(|id| known.contains_key(id)) {
            lines.entry(ChannelId(*id).to_string()).or_default();
        }

        for finding in self.closing.iter().flat_map(|closing| &closing.findings) {
            lines.entry(finding.channel.clone()).or_default();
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

    /// The totals of every UTC month, from the first month with a record to the end of the period.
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

    /// The first and the last millisecond of a month of [`Self::months`] within the period.
    fn month_span_ms(&self, month: &str) -> Option<RangeInclusive<u64>> {
        let whole = month_ms(month)?;
        Some(whole.start.max(self.period.start)..=(whole.end - 1).min(self.last_ms()))
    }

    /// Whether the period covers only a part of a month. Days that are still to come do not count.
    fn is_month_cut(&self, month: &str) -> bool {
        month_ms(month).is_some_and(|whole| {
            whole.start < self.period.start || whole.end.min(self.now_ms) > self.period.end
        })
    }

    /// Returns a warning for each month that the period covers only in part.
    fn cut_months(&self) -> Vec<String> {
        let cut = self.months().into_keys().filter(|month| self.is_month_cut(month));
        let sentence = |month: String| {
            let [first, last] = <[u64; 2]>::from(self.month_span_ms(&month)?.into_inner());
            let [first, last] = [first, last].map(clock::date_time);
            Some(format!("{month} is cut by the period: its row covers {first} to {last} UTC"))
        };
        cut.filter_map(sentence).collect()
    }

    /// The node's net profit as an annual yield on its capital. It is `None` if old history was
    /// pruned, so that the yield would cover only a part of the period.
    fn net_yield_ppm(&self) -> Option<i64> {
        let has_period = self.returns.start_ms == self.period.start;
        self.returns.capital.yield_ppm(self.statement.node.net()).filter(|_| has_period)
    }

    /// Returns warnings about the figures that are missing from this report, one sentence each.
    fn gaps(&self) -> Vec<String> {
        let mut gaps = Vec::new();
        if let Some(cause) = self.late_start {
            gaps.push(format!("The period begins on {}: {cause}", clock::date(self.period.start)));
        }
        gaps.extend(self.unread_parts());

        if let Some(ids) = self.channels_where(|totals| totals.is_opening_incomplete) {
            gaps.push(format!("Not counted: the fee of opening {ids}: another wallet paid it"));
        }
        if let Some(ids) = self.channels_where(|totals| totals.is_closing_incomplete) {
            gaps.push(format!(
                "Not counted: a fee of closing {ids}: the node has no full record of it"
            ));
        }
        if let Some(closing) = &self.closing {
            if !closing.pending_closes.is_empty() {
                let ids = closing.pending_closes.join(", ");
                gaps.push(format!("Still closing: {ids}: only its confirmed fees are counted"));
            }
            let older = closing.findings.len().saturating_sub(MAX_FINDINGS);
            gaps.extend(closing.findings.iter().skip(older).map(Finding::sentence));
            if older > 0 {
                gaps.push(format!(
                    "`debal statement --csv` lists {older} earlier unexplained changes"
                ));
            }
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

    /// The ids of the channels whose totals pass a test; `None` if there is none.
    fn channels_where(&self, test: fn(&Totals) -> bool) -> Option<String> {
        let matching = self.statement.channels.iter().filter(|(_, totals)| test(totals));
        let ids: Vec<&str> = matching.map(|(channel, _)| channel_in_words(channel)).collect();
        (!ids.is_empty()).then(|| ids.join(", "))
    }

    /// One sentence for each error that has kept records of the period from being read.
    fn unread_parts(&self) -> Vec<String> {
        let mut by_cause = BTreeMap::<(Option<u64>, &String), Vec<&str>>::new();
        for (part, error) in self.failures.iter().filter(|(part, _)| **part != Part::Invoices) {
            let read_ms = self.books.read_ms(*part);
            let name = match part {
                // An agent stores forwards itself, so the report has those even if no command has
                // ever read them from the node.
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
