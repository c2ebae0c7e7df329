//! Reports the changes that each section of the rules has made, and their effect on revenue.

use crate::effects::{CHANGES_MAX, above_reserve, baseline_from_s, changed_s, node_past};
use crate::history::{Change, ChangeId, FeeHistory, HistoryError, Origin};
use crate::snapshot::reserve_msat;
use debal_fees::NodeState;
use debal_fees::learn::guard::{self, Effect, Watch};
use debal_fees::learn::span::Span;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The half-width of a 95 % interval, in standard deviations.
const Z_95: f64 = 1.96;

/// A section's changes in a period.
#[derive(Debug, Clone, Serialize)]
pub struct SectionReport {
    /// The section's name.
    pub section: String,
    /// The number of channels that the section has changed.
    pub channels: usize,
    /// The number of its changes.
    pub changes: usize,
    /// The number of those that were reverted.
    pub reverted: usize,
    /// The channels' mean rate before its first change.
    pub old_ppm: i64,
    /// The channels' mean rate after the section's last change.
    pub new_ppm: i64,
    /// The effect on revenue; `None` if there were too few forwards before the changes, or the
    /// channels could forward for too short a time since.
    pub effect: Option<SectionEffect>,
}

/// The revenue after a section's changes. It covers at most the period for which automatic rollback
/// would monitor them.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct SectionEffect {
    /// The number of channels that could be compared with their past.
    pub channels: usize,
    /// The fees of those channels.
    pub earned_msat: u64,
    /// The estimate of their fees without the changes.
    pub expected_msat: u64,
    /// The half-width of the 95 % interval of the difference.
    pub margin_msat: u64,
}

/// A section's consecutive changes of one channel. Learned rates change too often to be judged
/// one by one.
struct Series<'a> {
    first: &'a Change,
    last: &'a Change,
    changes: usize,
    /// The channel's next change that did not come from this section.
    successor: Option<&'a Change>,
}

impl Series<'_> {
    fn was_reverted(&self) -> bool {
        self.successor.is_some_and(|next| next.origin == Origin::Rollback)
    }
}

/// Groups changes, oldest first, by section and then by channel.
fn series_by_section<'a>(
    changes: &'a [Change],
    sections: &'a BTreeMap<ChangeId, String>,
) -> BTreeMap<&'a str, BTreeMap<u64, Vec<Series<'a>>>> {
    let mut by_channel: BTreeMap<u64, Vec<&Change>> = BTreeMap::new();
    for change in changes {
        by_channel.entry(change.channel).or_default().push(change);
    }

    let mut by_section: BTreeMap<&str, BTreeMap<u64, Vec<Series<'_>>>> = BTreeMap::new();
    for (channel, changes) in by_channel {
        let same_section =
            |one: &&Change, next: &&Change| sections.get(&one.id) == sections.get(&next.id);
        let mut runs = changes.chunk_by(same_section).peekable();
        while let Some(run) = runs.next() {
            let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
            let Some(section) = sections.get(&first.id) else { continue };
            let successor = runs.peek().and_then(|next| next.first().copied());
            let series = Series { first, last, changes: run.len(), successor };
            by_section.entry(section).or_default().entry(channel).or_default().push(series);
        }
    }
    by_section
}

/// The records against which changes are compared.
struct Records<'a> {
    history: &'a FeeHistory,
    span: Span,
    node: guard::NodePast,
    /// The reserve of each open channel.
    reserves_msat: BTreeMap<u64, u64>,
}

impl<'a> Records<'a> {
    fn read(history: &'a FeeHistory, oldest: &Change) -> Result<Self, HistoryError> {
        let state = history.newest_state()?.and_then(|text| NodeState::from_json(&text).ok());
        let channels = state.iter().flat_map(|state| &state.channels);
        let reserves_msat: BTreeMap<u64, u64> =
            channels.map(|channel| (channel.chan_id, reserve_msat(channel))).collect();

        // End at the last stored snapshot. Later forwards may not have been recorded yet, and their
        // absence would look like lost revenue.
        let to_s = history.state_stored_s()?.unwrap_or(i64::MIN);
        let span = Span { from_s: baseline_from_s(oldest, &Watch::default()), to_s };
        let node = node_past(history, span, |channel| reserves_msat.contains_key(&channel))?;
        Ok(Self { history, span, node, reserves_msat })
    }

    /// The effects of one channel's series. A closed channel has none.
    fn effects(&self, channel: u64, all: &[Series<'_>]) -> Result<Vec<Effect>, HistoryError> {
        let Some(reserve_msat) = self.reserves_msat.get(&channel) else { return Ok(Vec::new()) };
        let watch = above_reserve(&Watch::default(), *reserve_msat);
        let samples = self.history.samples(channel, self.span)?;
        let old_since_s = self.node.first_s().unwrap_or(i64::MAX);

        let effect = |series: &Series<'_>| {
            let at_s = changed_s(series.first);
            let until_s = series.successor.map_or(i64::MAX, changed_s).min(self.span.to_s);
            let change = guard::Change { channel, at_s, old_since_s, samples: &samples };
            change.effect(&watch, &self.node, until_s)
        };
        Ok(all.iter().filter_map(effect).collect())
    }

    fn section_effect(
        &self,
        by_channel: &BTreeMap<u64, Vec<Series<'_>>>,
    ) -> Result<Option<SectionEffect>, HistoryError> {
        let mut effects = Vec::new();
        let mut compared = BTreeSet::new();
        for (channel, series) in by_channel {
            for effect in self.effects(*channel, series)? {
                compared.insert(*channel);
                effects.push(effect);
            }
        }

        let total: Effect = effects.into_iter().sum();
        let has_enough_data =
            total.earlier_forwards >= Watch::default().least_forwards && total.expected_msat >= 1.0;
        Ok(has_enough_data.then(|| SectionEffect {
            channels: compared.len(),
            earned_msat: total.earned_msat.round() as u64,
            expected_msat: total.expected_msat.round() as u64,
            margin_msat: (Z_95 * total.deviation_msat()).round() as u64,
        }))
    }
}

fn mean_ppm(rates: impl ExactSizeIterator<Item = i64>) -> i64 {
    let count = i64::try_from(rates.len()).unwrap_or(i64::MAX).max(1);
    rates.fold(0, i64::saturating_add) / count
}

/// Reports each section that has changed a policy since a Unix second. It needs no node.
pub fn section_reports(
    history: &FeeHistory,
    since_s: i64,
) -> Result<Vec<SectionReport>, HistoryError> {
    let mut changes = history.confirmed_since(since_s, CHANGES_MAX)?;
    changes.retain(|change| change.old.is_some());
    changes.reverse();
    let Some(oldest) = changes.first() else { return Ok(Vec::new()) };
    let records = Records::read(history, oldest)?;
    let sections = history.sections_of_changes(since_s)?;

    let mut reports = Vec::new();
    for (section, by_channel) in series_by_section(&changes, &sections) {
        let channels = || by_channel.values();
        let first_old = |all: &Vec<Series<'_>>| all.first()?.first.old;
        let old_ppm = channels().map(|all| first_old(all).map_or(0, |old| old.fee_ppm));
        let new_ppm = channels().map(|all| all.last().map_or(0, |series| series.last.new.fee_ppm));
        reports.push(SectionReport {
            section: section.to_owned(),
            channels: by_channel.len(),
            changes: channels().flatten().map(|series| series.changes).sum(),
            reverted: channels().flatten().filter(|series| series.was_reverted()).count(),
            old_ppm: mean_ppm(old_ppm),
            new_ppm: mean_ppm(new_ppm),
            effect: records.section_effect(&by_channel)?,
        });
    }
    Ok(reports)
}
