//! Stores what each service has received, and what it has yet to receive.

use super::outbox::Line;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServiceState {
    /// The keys of the lasting conditions that were delivered, or are in `waiting`.
    pub(super) known: BTreeSet<String>,
    pub(super) waiting: Vec<Line>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    ByService(BTreeMap<String, ServiceState>),
    /// One list of keys for all services. It is only read.
    Shared(BTreeSet<String>),
}

/// The states of all services. Notifications continue if the file cannot be read or written.
pub(super) struct StateFile {
    path: Option<PathBuf>,
    states: Mutex<BTreeMap<String, ServiceState>>,
}

impl StateFile {
    pub(super) fn open(path: Option<PathBuf>, services: &[&str]) -> Self {
        let bytes = path.as_ref().and_then(|path| std::fs::read(path).ok());
        let stored: Option<Stored> = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let state = |service: &str| match stored.as_ref()? {
            Stored::ByService(states) => states.get(service).cloned(),
            Stored::Shared(keys) => Some(ServiceState { known: keys.clone(), waiting: Vec::new() }),
        };
        let states =
            services.iter().map(|name| ((*name).to_owned(), state(name).unwrap_or_default()));
        Self { path, states: Mutex::new(states.collect()) }
    }

    pub(super) fn get(&self, service: &str) -> ServiceState {
        let states = self.states.lock().unwrap_or_else(PoisonError::into_inner);
        states.get(service).cloned().unwrap_or_default()
    }

    /// Updates a service's state, and writes the file if the state has changed.
    pub(super) fn set(&self, service: &str, state: ServiceState) {
        let mut states = self.states.lock().unwrap_or_else(PoisonError::into_inner);
        if states.get(service) == Some(&state) {
            return;
        }

        states.insert(service.to_owned(), state);
        let text = serde_json::json!(*states).to_string();
        if let Some(path) = &self.path
            && let Err(error) = debal_text::replace(path, text.as_bytes())
        {
            tracing::debug!(%error, "the state of notifications was not saved");
        }
    }
}
