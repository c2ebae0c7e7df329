//! Merges the agents' events into one entry for each epoch and cycle, however many agents report
//! it.
//!
//! The events serve only the report. Safety is judged by the audit, from the nodes' records.

use crate::control::NodeEvent;
use crate::launch::Agent;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

/// The delay before an agent that has not responded is polled again.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// A bound on memory. A run has some thousands of epochs at most.
const MAX_EPOCHS: usize = 1_000_000;

/// How a cycle has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CycleOutcome {
    /// A party refused, and no HTLC was sent.
    Refused,
    /// The HTLCs were sent, and all were failed back.
    RolledBack,
    /// Every hop settled.
    Committed,
}

/// A cycle that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CycleSeen {
    pub outcome: CycleOutcome,
    pub amount_msat: u64,
    pub hops: u64,
    pub duration_ms: Option<u64>,
    /// The reason, if it did not commit.
    pub reason: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EpochSeen {
    /// The number of agents that have seen each leader certified.
    pub leaders: BTreeMap<String, u64>,
    /// For each agent, the time from the epoch's start to the certificate.
    pub elapsed_ms: Vec<u64>,
    /// The number of agents that have seen no leader.
    pub skipped_by: u64,
}

impl EpochSeen {
    /// The leader that most agents have seen.
    pub fn leader(&self) -> Option<&str> {
        let most = self.leaders.iter().max_by_key(|(_, agents)| **agents);
        most.map(|(leader, _)| leader.as_str())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observations {
    pub epochs: BTreeMap<u64, EpochSeen>,
    pub cycles: BTreeMap<String, CycleSeen>,
    /// Counts of planned cycles, of which the report uses only the sum. The key is an epoch and a
    /// planning agent.
    pub planned: BTreeMap<(u64, usize), u64>,
    /// The id and the nodes of each committed cycle, in the order in which they were seen.
    pub(super) paths: Vec<(String, Vec<String>)>,
    /// The agent, epoch and kind of each merged event, so that a repeated one counts once.
    seen: BTreeSet<(usize, u64, &'static str)>,
}

impl Observations {
    /// Merges one event of agent `index`, and ignores unknown kinds.
    pub(crate) fn merge(&mut self, index: usize, event: &NodeEvent) {
        if self.epochs.len() >= MAX_EPOCHS {
            return;
        }
        let epoch = event.number("epoch");
        match (event.kind.as_str(), epoch) {
            ("epoch_certified", Some(epoch)) if self.seen.insert((index, epoch, "certified")) => {
                let entry = self.epochs.entry(epoch).or_default();
                let leader = event.text("leader").unwrap_or_default().to_owned();
                *entry.leaders.entry(leader).or_default() += 1;
                entry.elapsed_ms.extend(event.number("elapsed_ms"));
            }
            ("epoch_skipped", Some(epoch)) if self.seen.insert((index, epoch, "skipped")) => {
                self.epochs.entry(epoch).or_default().skipped_by += 1;
            }
            _ => {}
        }
    }

    pub(crate) fn cycles_with(&self, outcome: CycleOutcome) -> impl Iterator<Item = &CycleSeen> {
        self.cycles.values().filter(move |cycle| cycle.outcome == outcome)
    }

    /// The newest epoch that has a certified leader, and that leader.
    pub(crate) fn newest_leader(&self) -> Option<(u64, &str)> {
        let mut newest = self.epochs.iter().rev();
        newest.find_map(|(number, epoch)| Some((*number, epoch.leader()?)))
    }
}

/// Collects the events of all agents in the background, until it is dropped.
pub(crate) struct Observer {
    observations: Arc<Mutex<Observations>>,
    _followers: JoinSet<()>,
}

impl Observer {
    #[must_use]
    pub fn start(agents: &[Arc<Agent>]) -> Self {
        let observations = Arc::new(Mutex::new(Observations::default()));
        let mut followers = JoinSet::new();
        for agent in agents {
            let agent = Arc::clone(agent);
            let observations = Arc::clone(&observations);
            followers.spawn(follow(agent, observations));
        }
        Self { observations, _followers: followers }
    }

    pub fn read<T>(&self, reader: impl FnOnce(&Observations) -> T) -> T {
        reader(&self.observations.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn follow(agent: Arc<Agent>, observations: Arc<Mutex<Observations>>) {
    let mut cursor = 0;
    loop {
        let Ok(page) = agent.events(cursor).await else {
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };

        let mut observations = observations.lock().unwrap_or_else(PoisonError::into_inner);
        page.events.iter().for_each(|event| observations.merge(agent.index(), event));
        // The cursor moves back if the agent has restarted.
        cursor = page.cursor;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn merge(observations: &mut Observations, index: usize, event: serde_json::Value) {
        observations.merge(index, &serde_json::from_value(event).unwrap());
    }

    #[test]
    fn an_epoch_reported_by_many_agents_counts_once() {
        let mut seen = Observations::default();
        for index in [0, 1, 1] {
            let event = json!({ "at_unix_ms": 1, "kind": "epoch_certified", "epoch": 3,
                "leader": "aa", "round": 0, "elapsed_ms": 40 + index });
            merge(&mut seen, index, event);
        }
        let epoch = &seen.epochs[&3];
        assert_eq!((seen.epochs.len(), epoch.leader()), (1, Some("aa")));
        assert_eq!(epoch.elapsed_ms, [40, 41]);
        assert_eq!(seen.newest_leader(), Some((3, "aa")));
    }

    #[test]
    fn unknown_kinds_and_missing_fields_do_no_harm() {
        let mut seen = Observations::default();
        for event in [
            json!({ "at_unix_ms": 1, "kind": "weather" }),
            json!({ "at_unix_ms": 1, "kind": "epoch_certified" }),
        ] {
            merge(&mut seen, 0, event);
        }
        assert_eq!(seen, Observations::default());
    }
}
