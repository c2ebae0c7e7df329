//! The liquidity estimator's state in `learned.json`. Both the agent and its rebalances write that
//! file, so their states must be merged.

use super::history::History;
use super::scores::{Losses, Record};
use super::{Beliefs, Entry, MAX_BOUNDS, Reporter};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Serialize, Deserialize)]
struct Channel {
    id: u64,
    #[serde(flatten)]
    entry: Entry,
}

/// The liquidity estimator's state on disk.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Stored {
    bounds: Vec<Channel>,
    #[serde(default)]
    members: Vec<(Reporter, Record)>,
    /// The log losses of the liquidity priors. The key `losses` must stay unused, because stored
    /// files have the scores of another model under it.
    #[serde(default)]
    scores: Losses,
    #[serde(default)]
    history: History,
}

impl From<&Beliefs> for Stored {
    fn from(beliefs: &Beliefs) -> Self {
        let bounds = beliefs.entries.iter().map(|(id, entry)| Channel { id: *id, entry: *entry });
        let members = beliefs.records.iter().map(|(member, record)| (*member, *record));
        Self {
            bounds: bounds.collect(),
            members: members.collect(),
            scores: beliefs.losses,
            history: beliefs.history.clone(),
        }
    }
}

impl From<Stored> for Beliefs {
    fn from(Stored { bounds, members, scores, history }: Stored) -> Self {
        let is_sound = |Channel { entry, .. }: &Channel| {
            entry.bound.is_sound() && entry.own_bound().is_sound()
        };
        let sound = bounds.into_iter().filter(is_sound).take(MAX_BOUNDS);
        let entries = sound.map(|Channel { id, entry }| (id, entry)).collect();
        Self {
            entries,
            records: members.into_iter().collect(),
            losses: scores,
            history,
            ..Self::default()
        }
    }
}

impl Beliefs {
    /// Adopts the newer liquidity data of `other`. Our own HTLC results take precedence over
    /// members' reports, which the group sends again.
    pub(crate) fn merge(&mut self, other: Self) {
        let age = |entry: &Entry| (entry.own_at_s, entry.bound.latest_s(), entry.bound.moved_at_s);
        for (id, entry) in other.entries {
            let ours = self.entries.entry(id).or_insert(entry);
            *ours = if age(&entry) > age(ours) { entry } else { *ours };
        }
        for (member, record) in other.records {
            let ours = self.records.entry(member).or_insert(record);
            *ours = if record.at_s > ours.at_s { record } else { *ours };
        }
        self.history.merge(&other.history);
        if other.losses.results > self.losses.results {
            self.losses = other.losses;
        }
    }

    /// Drops expired liquidity data, and keeps bounds for at most [`MAX_BOUNDS`] channels.
    pub fn forget(&mut self, now_s: u64) {
        let kept: BTreeSet<u64> = self.kept(now_s).into_iter().map(|(id, _)| id).collect();
        self.entries.retain(|id, _| kept.contains(id));
        self.history.forget(now_s);
        self.records.retain(|_, record| !record.is_forgotten(now_s));
    }
}
