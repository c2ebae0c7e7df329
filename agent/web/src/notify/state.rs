//! Stores what each service has received, and what it has yet to receive.

use super::migration::CHAIN;
use super::outbox::Line;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServiceState {
    /// The keys of the lasting conditions that were delivered, or are in `waiting`.
    pub(super) known: BTreeSet<String>,
    pub(super) waiting: Vec<Line>,
}

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    services: BTreeMap<String, ServiceState>,
}

fn read(path: &Path) -> Option<Stored> {
    CHAIN.parse(&std::fs::read(path).ok()?, path.parent()?).ok()
}

/// The states of all services. Notifications continue if the file cannot be read or written.
pub(super) struct StateFile {
    path: Option<PathBuf>,
    stored: Mutex<Stored>,
}

impl StateFile {
    pub(super) fn open(path: Option<PathBuf>, services: &[&str]) -> Self {
        let mut stored = path.as_deref().and_then(read).unwrap_or_default();
        stored.services.retain(|name, _| services.contains(&name.as_str()));
        Self { path, stored: Mutex::new(stored) }
    }

    pub(super) fn get(&self, service: &str) -> ServiceState {
        let stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        stored.services.get(service).cloned().unwrap_or_default()
    }

    /// Updates a service's state, and writes the file if the state has changed.
    pub(super) fn set(&self, service: &str, state: ServiceState) {
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        let known = stored.services.entry(service.to_owned()).or_default();
        if *known == state {
            return;
        }
        *known = state;

        let Some(path) = &self.path else { return };
        let text = CHAIN.to_json(&*stored);
        if let Err(error) = text.and_then(|text| debal_text::replace(path, text.as_bytes())) {
            tracing::debug!(%error, "the state of notifications was not saved");
        }
    }
}
