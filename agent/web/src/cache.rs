//! Passes the browsers' requests to the agent, and limits the load that they put on it.
//!
//! The answer to a read is cached briefly, so many open tabs cost little more than one. A request
//! that changes something is never cached or retried, and clears the cache.

use crate::ControlRequest;
use crate::source::{Answer, Refusal, Source};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, watch};

/// The number of requests that the source handles at once. Further ones wait.
const MAX_CONCURRENT_REQUESTS: usize = 32;
const MAX_CACHED_ANSWERS: usize = 4_096;
const CACHE_LIFETIME: Duration = Duration::from_millis(900);
const READ_TIMEOUT: Duration = Duration::from_secs(20);

struct CachedAnswer {
    received: Instant,
    answer: Arc<Value>,
}

impl CachedAnswer {
    fn is_fresh(&self) -> bool {
        self.received.elapsed() < CACHE_LIFETIME
    }
}

/// A [`Source`] behind a cache and a limit on concurrent requests.
pub struct CachedSource {
    source: Arc<dyn Source>,
    permits: Semaphore,
    /// The key is the request as JSON.
    cache: Mutex<BTreeMap<String, CachedAnswer>>,
    written: watch::Sender<()>,
}

impl CachedSource {
    pub fn new(source: Arc<dyn Source>) -> Self {
        Self {
            source,
            permits: Semaphore::new(MAX_CONCURRENT_REQUESTS),
            cache: Mutex::default(),
            written: watch::Sender::new(()),
        }
    }

    /// A receiver that changes after each request that may have changed something.
    pub fn writes(&self) -> watch::Receiver<()> {
        self.written.subscribe()
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, CachedAnswer>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers a read, from the cache if possible. Refusals are not cached.
    pub async fn read(&self, request: ControlRequest) -> Result<Arc<Value>, Refusal> {
        let key = json!(request).to_string();
        if let Some(cached) = self.cache().get(&key).filter(|cached| cached.is_fresh()) {
            return Ok(Arc::clone(&cached.answer));
        }
        self.read_anew(request).await
    }

    /// Answers a read from the source, and caches the answer.
    pub async fn read_anew(&self, request: ControlRequest) -> Result<Arc<Value>, Refusal> {
        let key = json!(request).to_string();
        let writes = self.writes();
        let answer = tokio::time::timeout(READ_TIMEOUT, self.send(request)).await;
        let timed_out = |_| Refusal::new("busy", "the agent did not respond in time");
        let answer = Arc::new(answer.map_err(timed_out)??);

        let mut cache = self.cache();
        cache.retain(|_, cached| cached.is_fresh());
        // If a write ended while this read was under way, the answer may predate it. Caching the
        // answer would hide the result of that write.
        if cache.len() < MAX_CACHED_ANSWERS && writes.has_changed().is_ok_and(|changed| !changed) {
            let answer = Arc::clone(&answer);
            cache.insert(key, CachedAnswer { received: Instant::now(), answer });
        }
        Ok(answer)
    }

    /// Sends a request to the source, without a timeout and without consulting the cache.
    pub async fn send(&self, request: ControlRequest) -> Answer {
        let closed = |_| Refusal::new("stopped", "the agent is stopping");
        let permit = self.permits.acquire().await.map_err(closed)?;
        let is_write = request.is_write();
        let mut answer = match request {
            ControlRequest::ReadNumber { text, unit, old } => {
                crate::number::read(&text, &unit, old.as_deref())
            }
            request => self.source.ask(request).await,
        };
        drop(permit);

        if is_write {
            self.cache().clear();
            self.written.send_replace(());
        }
        if let Ok(value) = &mut answer {
            format_channel_ids(value);
        }
        answer
    }

    /// Has the source inject the named fault, which only a test network supports.
    pub async fn inject_fault(&self, name: &str) -> Answer {
        let answer = self.source.inject_fault(name).await;
        self.cache().clear();
        answer
    }
}

/// Replaces numeric channel ids with the form `800000x1x0`, because JavaScript would round them.
fn format_channel_ids(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(format_channel_ids),
        Value::Object(fields) => {
            for (name, field) in fields {
                match (name.as_str(), field.as_u64()) {
                    ("channel" | "chan_id", Some(id)) => *field = Value::String(short_id(id)),
                    _ => format_channel_ids(field),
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
    use std::sync::atomic::{AtomicU64, Ordering};

    #[derive(Default)]
    struct Counting(AtomicU64);

    #[async_trait::async_trait]
    impl Source for Counting {
        async fn ask(&self, _: ControlRequest) -> Answer {
            let asked = self.0.fetch_add(1, Ordering::Relaxed);
            Ok(json!({ "asked": asked, "changes": [{ "channel": 879_609_302_548_480u64 }] }))
        }
    }

    #[tokio::test]
    async fn reads_are_cached_and_a_write_clears_the_cache() {
        let source = CachedSource::new(Arc::new(Counting::default()));
        let first = source.read(ControlRequest::Status).await.unwrap();
        assert_eq!(first["changes"][0]["channel"], "800x5x0");
        assert_eq!(source.read(ControlRequest::Status).await.unwrap()["asked"], 0);
        assert_eq!(source.read(ControlRequest::Approvals).await.unwrap()["asked"], 1);
        let decline = ControlRequest::Decline { id: "7".to_owned() };
        assert_eq!(source.send(decline.clone()).await.unwrap()["asked"], 2);
        assert_eq!(source.send(decline).await.unwrap()["asked"], 3);
        assert_eq!(source.read(ControlRequest::Status).await.unwrap()["asked"], 4);
    }
}
