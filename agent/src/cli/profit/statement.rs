//! `debal statement`: every change of the node's funds, summed by kind or as an export.

use super::{Report, Scope};
use crate::books::changes::Change;
use crate::cli::books::exact_sat;
use crate::cli::report::{Entry, paragraph, table};
use crate::cli::show::thousands;
use crate::cli::{Failure, export};
use crate::clock;
use debal_text::Output;
use serde_json::json;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// Scripts rely on these fields and on their order.
const FIELDS: [&str; 7] =
    ["time", "kind", "channel", "amount msat", "hash", "other channel", "alias"];

#[derive(Default)]
struct Sum {
    changes: u64,
    msat: i64,
}

pub(in crate::cli) fn run(scope: &Scope) -> Result<Output, Failure> {
    let report = Report::read(scope)?;
    let mut notes = vec![report.verdict()];
    notes.extend(report.gaps());
    let pruned_ms = report.books.reader().pruned_before_ms()?;
    notes.extend(pruned_ms.filter(|at_ms| *at_ms > report.period.start).map(|at_ms| {
        let day = clock::date(at_ms);
        format!("Before {day}, history.keep_days has left only the sums of whole days' forwards")
    }));
    if !scope.since.json && !scope.since.csv {
        let sections = [paragraph(&notes.join("\n")), sums(&report)?, report.funds_table()];
        return Ok(Output::text(sections.join("\n").trim_end().to_owned() + "\n"));
    }

    for note in notes.into_iter().chain(report.permissions_note()) {
        eprintln!("debal: {note}");
    }
    let peers = report.books.reader().peers();
    export::print(&scope.since, &FIELDS, |sink| {
        Ok(report.books.visit_changes(&report.period, &mut |change| {
            let Change { at_ms, kind, channel, other_channel, amount_msat, hash } = change;
            let alias = peers.get(&channel).map(|peer| &peer.alias);
            sink(vec![
                json!(clock::date_time(at_ms)),
                json!(kind),
                json!(channel),
                json!(amount_msat),
                json!(hash),
                json!(other_channel),
                json!(alias),
            ])
        })?)
    })
}

fn sums(report: &Report) -> Result<String, Failure> {
    let mut sums = BTreeMap::<_, Sum>::new();
    let mut total = Sum::default();
    report.books.visit_changes(&report.period, &mut |change| {
        for sum in [sums.entry(change.kind).or_default(), &mut total] {
            sum.changes += 1;
            sum.msat = sum.msat.saturating_add(change.amount_msat.unwrap_or(0));
        }
        ControlFlow::Continue(())
    })?;

    let named = sums
        .into_iter()
        .map(|(kind, sum)| (json!(kind).as_str().unwrap_or_default().to_owned(), sum));
    let rows = named.chain([("all".to_owned(), total)]).map(|(name, sum)| {
        let [changes, sat] = [thousands(sum.changes), exact_sat(sum.msat)].map(Entry::Number);
        vec![Entry::Text(name), changes, sat]
    });
    let [first, last] = [report.period.start, report.last_ms()].map(clock::date);
    Ok(table(&["kind", "entries", "sat"], &rows.collect::<Vec<_>>())
        + &format!("From {first} to {last} (UTC). --csv and --json list each entry.\n"))
}
