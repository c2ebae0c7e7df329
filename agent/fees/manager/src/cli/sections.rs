//! Formats the part of `debal fees report` that shows, for each section of the rule file, the fee
//! changes that it made and their effect on revenue. The text fits 80 columns.

use crate::{SectionEffect, SectionReport};

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn effect_text(effect: &SectionEffect, changed_channels: usize) -> String {
    let SectionEffect { channels, earned_msat, expected_msat, margin_msat } = *effect;
    let percent = |msat: u64| 100.0 * msat as f64 / expected_msat as f64;
    let subject = if channels < changed_channels {
        format!("{} earned", counted(channels, "channel"))
    } else {
        "earned".to_owned()
    };
    let is_chance = earned_msat.abs_diff(expected_msat) <= margin_msat;
    format!(
        "{subject} {} sat, expected {}: {:+.0} ±{:.0} %{}",
        earned_msat / 1_000,
        expected_msat / 1_000,
        percent(earned_msat) - 100.0,
        percent(margin_msat),
        if is_chance { ", within chance" } else { "" },
    )
}

/// The text for all sections; empty if none has made a change.
pub(crate) fn text(reports: &[SectionReport]) -> String {
    if reports.is_empty() {
        return String::new();
    }

    let mut text =
        "\nChanges by section, and the revenue of up to 14 days after them:\n".to_owned();
    for report in reports {
        let SectionReport { section, reverted, old_ppm, new_ppm, .. } = report;
        let changes = counted(report.changes, "change");
        let channels = counted(report.channels, "channel");
        let effect = match &report.effect {
            Some(effect) => effect_text(effect, report.channels),
            None => "effect unknown: too few earlier forwards, or too little time since".to_owned(),
        };
        text += &format!(
            "[{section}]\n  {changes} on {channels}, {reverted} reverted; mean rate {old_ppm} -> \
             {new_ppm} ppm\n  {effect}\n"
        );
    }
    text
}
