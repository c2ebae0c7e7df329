//! An agent's response to the `events` request. Unknown fields are ignored.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventPage {
    /// The cursor for the next request.
    pub cursor: u64,
    pub events: Vec<NodeEvent>,
}

/// One event. Its fields depend on its kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeEvent {
    pub at_unix_ms: u64,
    pub kind: String,
    #[serde(flatten)]
    pub fields: Map<String, Value>,
}

impl NodeEvent {
    pub fn number(&self, field: &str) -> Option<u64> {
        self.fields.get(field)?.as_u64()
    }

    pub fn text(&self, field: &str) -> Option<&str> {
        self.fields.get(field)?.as_str()
    }
}
