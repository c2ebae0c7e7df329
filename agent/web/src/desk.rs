//! The one way from viewers to the source: bounded, so that many windows cost the agent little.
//!
//! Reads are answered from memory for a moment. Decisions never are, and are never repeated.

use crate::admin::AdminRequest;
use crate::request::Request;
use crate::source::{Answer, Refusal, Source};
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

/// Asks the source for many.
pub struct Desk {
    source: Arc<dyn Source>,
    slots: Semaphore,
    kept: Mutex<BTreeMap<Request, (Instant, Arc<Value>)>>,
}

impl Desk {
    pub fn new(source: Arc<dyn Source>) -> Self {
        Self { source, slots: Semaphore::new(ASKED_MAX), kept: Mutex::default() }
    }

    fn kept(&self) -> MutexGuard<'_, BTreeMap<Request, (Instant, Arc<Value>)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers a question, perhaps with what somebody else was just told.
    pub async fn read(&self, ask: Request) -> Result<Arc<Value>, Refusal> {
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
    pub async fn now(&self, ask: Request) -> Answer {
        let closed = |_| Refusal::new("stopped", "the agent is stopping");
        let slot = self.slots.acquire().await.map_err(closed)?;
        let changes = ask.is_order();
        let mut answer = match ask {
            Request::ReadNumber { text, unit, old } => {
                crate::number::read(&text, &unit, old.as_deref())
            }
            request => self.source.ask(request).await,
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
        async fn ask(&self, _: Request) -> Answer {
            let asked = self.0.fetch_add(1, Ordering::Relaxed);
            Ok(json!({ "asked": asked, "changes": [{ "channel": 879_609_302_548_480u64 }] }))
        }
    }

    #[tokio::test]
    async fn many_windows_cost_one_question_and_a_decision_is_never_answered_from_memory() {
        let desk = Desk::new(Arc::new(Counting::default()));
        let first = desk.read(Request::Status).await.unwrap();
        assert_eq!(first["changes"][0]["channel"], "800x5x0");
        assert_eq!(desk.read(Request::Status).await.unwrap()["asked"], 0);
        assert_eq!(desk.read(Request::Approvals).await.unwrap()["asked"], 1);
        let decline = Request::Decline { id: "7".to_owned() };
        assert_eq!(desk.now(decline.clone()).await.unwrap()["asked"], 2);
        assert_eq!(desk.now(decline).await.unwrap()["asked"], 3);
        // And what it changed is seen at once.
        assert_eq!(desk.read(Request::Status).await.unwrap()["asked"], 4);
    }
}
