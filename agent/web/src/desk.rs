//! The one way from viewers to the source: bounded, so that many windows cost the agent little.
//!
//! Reads are answered from memory for a moment. Decisions never are, and are never repeated.

use crate::admin::{AdminAction, AdminRequest};
use crate::request::Request;
use crate::source::{Answer, Ask, Refusal, Source};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Questions with the source at once.
const ASKED_MAX: usize = 32;
/// Answers kept.
const KEPT_MAX: usize = 4_096;
/// How long an answer is good for all who ask.
const FRESH: Duration = Duration::from_millis(900);
/// How long the source may take to read something.
const PATIENCE: Duration = Duration::from_secs(20);

/// Either kind of request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(untagged)]
pub enum Query {
    Ask(Ask),
    Request(Request),
}

impl From<Ask> for Query {
    fn from(ask: Ask) -> Self {
        Self::Ask(ask)
    }
}

impl Query {
    pub fn parse(json: &Value) -> serde_json::Result<Self> {
        // Only `AdminAction` reads the group of these two orders.
        let request = match AdminAction::deserialize(json) {
            Ok(AdminAction::GroupInvite { group: Some(group) }) => Ok(Request::InviteTo { group }),
            Ok(AdminAction::GroupPromote { group: Some(group), member }) => {
                Ok(Request::PromoteIn { group, member })
            }
            _ => Request::deserialize(json),
        };
        match request {
            Ok(request) => Ok(Self::Request(request)),
            Err(_) => Ask::deserialize(json).map(Self::Ask),
        }
    }

    pub const fn changes(&self) -> bool {
        match self {
            Self::Ask(ask) => ask.changes(),
            Self::Request(request) => request.is_order(),
        }
    }
}

/// Asks the source for many.
pub struct Desk {
    source: Arc<dyn Source>,
    slots: Semaphore,
    kept: Mutex<BTreeMap<Query, (Instant, Arc<Value>)>>,
}

impl Desk {
    pub fn new(source: Arc<dyn Source>) -> Self {
        Self { source, slots: Semaphore::new(ASKED_MAX), kept: Mutex::default() }
    }

    fn kept(&self) -> MutexGuard<'_, BTreeMap<Query, (Instant, Arc<Value>)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers a question, perhaps with what somebody else was just told.
    pub async fn read(&self, ask: impl Into<Query>) -> Result<Arc<Value>, Refusal> {
        let ask = ask.into();
        if let Some((since, answer)) = self.kept().get(&ask)
            && since.elapsed() < FRESH
        {
            return Ok(Arc::clone(answer));
        }
        let answer = tokio::time::timeout(PATIENCE, self.now(ask.clone())).await;
        let late = || Refusal::new("busy", "the agent did not respond in time");
        let answer = Arc::new(answer.map_err(|_| late())??);
        let mut kept = self.kept();
        kept.retain(|_, (since, _)| since.elapsed() < FRESH);
        if kept.len() < KEPT_MAX {
            kept.insert(ask, (Instant::now(), Arc::clone(&answer)));
        }
        Ok(answer)
    }

    /// Asks the source itself.
    pub async fn now(&self, ask: impl Into<Query>) -> Answer {
        let ask = ask.into();
        let closed = |_| Refusal::new("stopped", "the agent is stopping");
        let slot = self.slots.acquire().await.map_err(closed)?;
        let changes = ask.changes();
        let mut answer = match ask {
            Query::Ask(Ask::Status) => crate::status::ask(&*self.source).await,
            Query::Ask(ask) => self.source.ask(ask).await,
            Query::Request(Request::ReadNumber { text, unit, old }) => {
                crate::number::read(&text, &unit, old.as_deref())
            }
            Query::Request(request) => self.source.request(request).await,
        };
        drop(slot);
        if changes {
            self.kept().clear();
        }
        if let Ok(value) = &mut answer {
            spell(value);
        }
        answer
    }

    /// Passes on a fault for a test network.
    pub async fn inject_fault(&self, name: &str) -> Answer {
        let answer = self.source.inject_fault(name).await;
        self.kept().clear();
        answer
    }

    /// Passes on an administrator's request.
    pub async fn administer(&self, request: AdminRequest) -> Answer {
        let closed = |_| Refusal::new("stopped", "the agent is stopping");
        let _slot = self.slots.acquire().await.map_err(closed)?;
        let answer = self.source.administer(request).await;
        self.kept().clear();
        answer
    }
}

/// Spells channels as people do. Fee rules number them, and a browser would round the number.
fn spell(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(spell),
        Value::Object(fields) => {
            for (name, field) in fields {
                match (name.as_str(), field.as_u64()) {
                    ("channel" | "chan_id", Some(id)) => *field = Value::String(short_id(id)),
                    _ => spell(field),
                }
            }
        }
        _ => {}
    }
}

fn short_id(id: u64) -> String {
    format!("{}x{}x{}", id >> 40, id >> 16 & 0xff_ffff, id & 0xffff)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::sync::atomic::{AtomicU64, Ordering};

    #[derive(Default)]
    struct Counting(AtomicU64);

    #[async_trait::async_trait]
    impl Source for Counting {
        async fn ask(&self, _: Ask) -> Answer {
            let asked = self.0.fetch_add(1, Ordering::Relaxed);
            Ok(json!({ "asked": asked, "changes": [{ "channel": 879_609_302_548_480u64 }] }))
        }
    }

    #[tokio::test]
    async fn many_windows_cost_one_question_and_a_decision_is_never_answered_from_memory() {
        let desk = Desk::new(Arc::new(Counting::default()));
        let first = desk.read(Ask::Status).await.unwrap();
        assert_eq!(first["changes"][0]["channel"], "800x5x0");
        assert_eq!(desk.read(Ask::Status).await.unwrap()["asked"], 0);
        assert_eq!(desk.read(Ask::Roster).await.unwrap()["asked"], 1);
        let decline = Ask::Decline { id: "7".to_owned() };
        assert_eq!(desk.now(decline.clone()).await.unwrap()["asked"], 2);
        assert_eq!(desk.now(decline).await.unwrap()["asked"], 3);
        // And what it changed is seen at once.
        assert_eq!(desk.read(Ask::Status).await.unwrap()["asked"], 4);
    }
}
