//! Shows the reconciliation of a report with the node's funds.
//!
//! As in bookkeeping, a `Closing` checks that the opening funds plus the recorded changes equal the
//! funds at the end. Any difference is shown as unexplained.

use super::Report;
use crate::books::closing::Closing;
use crate::cli::books::exact_sat;
use crate::cli::report::{Entry, Record, paragraph, table};
use crate::clock;
use serde_json::json;

/// If the last check of the funds precedes the end of the period by more than this, the verdict
/// states the time of that check.
const RECENT_MS: u64 = 60_000;

impl Report {
    /// Whether the books match the node, in one sentence.
    pub(super) fn verdict(&self) -> String {
        let Some(closing) = &self.closing else {
            let reason =
                self.unchecked.as_deref().unwrap_or("they were first read after this period");
            return format!("Not checked against the node's funds: {reason}");
        };

        let minute = |at_ms| {
            clock::date_time(at_ms).chars().take("2026-01-31 12:00".len()).collect::<String>()
        };
        let mut verdict = closing.verdict();
        if closing.since_unix_ms > self.period.start {
            verdict += &format!(" since {}", minute(closing.since_unix_ms));
        }
        if closing.checked_unix_ms.saturating_add(RECENT_MS) < self.last_ms() {
            verdict += &format!(", as of {}", minute(closing.checked_unix_ms));
        }
        verdict
    }

    pub(super) fn funds_table(&self) -> String {
        let Some(closing) = &self.closing else { return String::new() };
        let always = |name: &str, msat: i64| (name.to_owned(), Some(msat));
        let if_any = |name: &str, msat: i64| (name.to_owned(), Some(msat).filter(|it| *it != 0));
        let [since, until] = [closing.since_unix_ms, self.last_ms()].map(clock::date_time);
        let lines = [
            always(&format!("opening, {since}"), closing.opening_msat),
            always("came in", closing.came_in_msat),
            always("went out", closing.went_out_msat.saturating_neg()),
            always("net in that time", closing.net_msat),
            if_any("unpaid rebates", closing.unpaid_rebates_msat),
            if_any("rebalances that the node does not list", closing.unlisted_rebalances_msat),
            if_any("rounding of closes", closing.rounding_msat),
            always("unexplained", closing.unexplained_msat),
            always(&format!("closing, {until}"), closing.closing_msat),
        ];
        let row = |(name, msat): (String, Option<i64>)| {
            Some(vec![Entry::Text(name), Entry::Number(exact_sat(msat?))])
        };

        let mut text = table(&["funds", "sat"], &Vec::from_iter(lines.into_iter().filter_map(row)));
        text.extend(self.permissions_note().as_deref().map(paragraph));
        text
    }

    pub(super) fn permissions_note(&self) -> Option<String> {
        self.closing.as_ref().filter(|closing| closing.lacks_permissions).map(|_| {
            "The macaroon lacks the balance calls. After `debal permissions --bake`, the check \
             also covers pending closes and the wallet's own balance, and is exact to the msat."
                .to_owned()
        })
    }

    /// The reconciliation's fields in the JSON or CSV row of the whole node. The figures are `null`
    /// if no part of the period was checked.
    pub(super) fn closing_record(&self) -> Record {
        let field = |read: fn(&Closing) -> i64| json!(self.closing.as_ref().map(read));
        let time = |read: fn(&Closing) -> u64| {
            json!(self.closing.as_ref().map(read).map(clock::date_time))
        };
        vec![
            ("unexplained msat", field(|closing| closing.unexplained_msat)),
            ("checked since", time(|closing| closing.since_unix_ms)),
            ("checked until", time(|closing| closing.checked_unix_ms)),
            ("opening funds msat", field(|closing| closing.opening_msat)),
            ("came in msat", field(|closing| closing.came_in_msat)),
            ("went out msat", field(|closing| closing.went_out_msat)),
            ("checked net msat", field(|closing| closing.net_msat)),
            ("unpaid rebates msat", field(|closing| closing.unpaid_rebates_msat)),
            ("unlisted rebalances msat", field(|closing| closing.unlisted_rebalances_msat)),
            ("rounding msat", field(|closing| closing.rounding_msat)),
            ("closing funds msat", field(|closing| closing.closing_msat)),
            ("unexplained", json!(self.closing.as_ref().map(|closing| &closing.findings))),
            ("verdict", json!(self.verdict())),
        ]
    }
}
