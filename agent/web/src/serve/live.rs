//! Streams the status and new events to one browser tab, as server-sent events.
//!
//! Each connection has its own task. Its channel is bounded, so a slow client delays that task's
//! queries to the agent instead of filling a buffer.

use crate::ControlRequest;
use crate::cache::CachedSource;
use crate::words::{self, Names};
use axum::response::sse::Event;
use futures::stream::{self, Stream, StreamExt};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// The number of messages that can be queued for one client.
const MAX_QUEUED_MESSAGES: usize = 4;
const STATUS_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Prevents a busy loop. The agent waits for events before it answers, but other sources answer at
/// once even if they have none.
const MIN_EVENT_POLL_INTERVAL: Duration = Duration::from_millis(700);
/// The interval must stay well below `SILENCE_MS` in `page/agent.js`, after which the page reports
/// a lost connection.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// One message has at most this many events. Older ones are dropped.
const MAX_EVENTS: usize = 200;
/// The number of requests with which a new connection reads past events.
const MAX_HISTORY_PAGES: usize = 64;

/// Streams updates until the client disconnects, or its session has ended.
pub(super) fn stream(
    source: Arc<CachedSource>,
    session_ended: impl Future<Output = ()> + Send + 'static,
) -> impl Stream<Item = Result<Event, Infallible>> {
    let (sender, mut receiver) = mpsc::channel(MAX_QUEUED_MESSAGES);
    let mut events = EventStream {
        source,
        sender,
        status: Value::Null,
        mark: Value::Null,
        cursor: 0,
        earlier_events: Vec::new(),
    };
    tokio::spawn(async move {
        tokio::select! {
            _ = events.run() => {}
            () = session_ended => {}
        }
    });

    stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok)
}

/// The client has closed the connection, or its queue has been full for `SEND_TIMEOUT`.
struct Disconnected;

struct EventStream {
    source: Arc<CachedSource>,
    sender: mpsc::Sender<Event>,
    /// The status that the client has, or null before the first one.
    status: Value,
    /// The source's fingerprint of that status. While it stays the same, only a few fields can have
    /// changed. Null forces a full reading.
    mark: Value,
    cursor: u64,
    /// The events of the agent's earlier runs, which come with the first page.
    earlier_events: Vec<Value>,
}

impl EventStream {
    async fn run(&mut self) -> Result<(), Disconnected> {
        self.send_status().await?;
        self.send_history().await?;

        let mut last_status_poll = Instant::now();
        let mut last_message = Instant::now();
        let mut writes = self.source.writes();
        while !self.sender.is_closed() {
            let has_news = tokio::select! {
                events = self.wait_for_events() => self.send_new_events(events).await?,
                _ = writes.changed() => {
                    self.mark = Value::Null;
                    true
                }
            };
            if has_news || last_status_poll.elapsed() >= STATUS_POLL_INTERVAL {
                last_status_poll = Instant::now();
                if self.send_status().await? {
                    last_message = Instant::now();
                }
            }

            if last_message.elapsed() >= HEARTBEAT_INTERVAL {
                last_message = Instant::now();
                self.send("beat", &json!({})).await?;
            }
        }
        Ok(())
    }

    /// Sends the newest events from before the connection.
    async fn send_history(&mut self) -> Result<(), Disconnected> {
        let mut history = Vec::new();
        for _ in 0..MAX_HISTORY_PAGES {
            let mut page = self.fetch_events().await;
            if page.is_empty() {
                break;
            }
            history.append(&mut page);
            keep_newest(&mut history);
        }

        history.splice(..0, std::mem::take(&mut self.earlier_events));
        self.send_events(history).await
    }

    /// Returns the new events, or none after a while. Cancelling it loses none.
    async fn wait_for_events(&mut self) -> Vec<Value> {
        let earliest_end = Instant::now() + MIN_EVENT_POLL_INTERVAL;
        let events = self.fetch_events().await;
        if events.is_empty() {
            sleep_until(earliest_end).await;
        }
        events
    }

    /// Returns whether there were any events.
    async fn send_new_events(&self, events: Vec<Value>) -> Result<bool, Disconnected> {
        if events.is_empty() {
            return Ok(false);
        }
        self.send_events(events).await?;
        Ok(true)
    }

    /// Reads the events after the cursor, and advances it. An agent that is down has no events.
    async fn fetch_events(&mut self) -> Vec<Value> {
        let Ok(page) = self.source.read(ControlRequest::Events { after: self.cursor }).await else {
            return Vec::new();
        };
        if let Some(earlier) = page["earlier"].as_array() {
            self.earlier_events.clone_from(earlier);
        }

        // The cursor moves backwards when the agent has restarted.
        self.cursor = page["cursor"].as_u64().unwrap_or(self.cursor);
        page["events"].as_array().cloned().unwrap_or_default()
    }

    async fn send_events(&self, mut events: Vec<Value>) -> Result<(), Disconnected> {
        keep_newest(&mut events);

        let names = Names::of(&self.status);
        for event in &mut events {
            let description = words::event(event, &names);
            event["text"] = json!(description.text);
            event["weight"] = json!(description.weight);
        }
        self.send("events", &Value::Array(events)).await
    }

    /// Sends the whole status the first time, and later only its changes. Returns whether the
    /// client's status was updated.
    async fn send_status(&mut self) -> Result<bool, Disconnected> {
        let marked = self.source.read_anew(ControlRequest::StatusMark {}).await.unwrap_or_default();
        let mark = &marked["mark"];
        if !mark.is_null() && *mark == self.mark {
            return self.send_fields(&marked["fields"]).await;
        }

        // If the source supplies a fingerprint, the cache is bypassed, because a cached status may
        // be older than that fingerprint.
        let status = if mark.is_null() {
            self.source.read(ControlRequest::Status).await
        } else {
            self.source.read_anew(ControlRequest::Status).await
        };
        let status = match status {
            Ok(status) => status,
            Err(refusal) => {
                self.mark = Value::Null;
                self.send("lost", &json!(refusal)).await?;
                return Ok(false);
            }
        };
        self.mark = mark.clone();

        if self.status.is_null() {
            self.send("status", &status).await?;
        } else if let Some(changes) = changes(&self.status, &status) {
            self.send("changes", &changes).await?;
        } else {
            return Ok(false);
        }
        self.status = Value::clone(&status);
        Ok(true)
    }

    /// Sends those of the status's top-level `fields` that the client does not have.
    async fn send_fields(&mut self, fields: &Value) -> Result<bool, Disconnected> {
        let mut fields = fields.as_object().cloned().unwrap_or_default();
        fields.retain(|name, value| self.status[name] != *value);
        let Some(status) = self.status.as_object_mut().filter(|_| !fields.is_empty()) else {
            return Ok(false);
        };

        status.extend(fields.clone());
        let changes = json!({ "fields": fields, "channels": [], "gone": [] });
        self.send("changes", &changes).await.map(|()| true)
    }

    async fn send(&self, kind: &str, data: &Value) -> Result<(), Disconnected> {
        let event = Event::default().event(kind).data(data.to_string());
        self.sender.send_timeout(event, SEND_TIMEOUT).await.map_err(|_| Disconnected)
    }
}

fn keep_newest(events: &mut Vec<Value>) {
    events.drain(..events.len().saturating_sub(MAX_EVENTS));
}

/// The difference between two statuses, or `None` if there is none. Channels are compared one by
/// one, so that one payment does not send thousands of them over a slow connection such as Tor.
fn changes(old: &Value, new: &Value) -> Option<Value> {
    let fields = changed_fields(old, new);

    let old_channels = channels_by_id(old);
    let new_channels = channels_by_id(new);
    let changed: Vec<&Value> = new_channels
        .iter()
        .filter(|(id, channel)| old_channels.get(*id) != Some(*channel))
        .map(|(_, channel)| *channel)
        .collect();
    let closed: Vec<&str> =
        old_channels.keys().filter(|id| !new_channels.contains_key(*id)).copied().collect();

    let has_changes = !fields.is_empty() || !changed.is_empty() || !closed.is_empty();
    has_changes.then(|| json!({ "fields": fields, "channels": changed, "gone": closed }))
}

/// The top-level fields that differ, with their new values. A removed field becomes null.
fn changed_fields(old: &Value, new: &Value) -> Map<String, Value> {
    // The memory use changes all the time, and the channels are compared separately.
    const IGNORED: [&str; 2] = ["rss_bytes", "channels"];

    let names = [new, old].into_iter().filter_map(Value::as_object).flat_map(Map::keys);
    names
        .filter(|name| !IGNORED.contains(&name.as_str()) && old.get(name) != new.get(name))
        .map(|name| (name.clone(), new[name].clone()))
        .collect()
}

fn channels_by_id(status: &Value) -> BTreeMap<&str, &Value> {
    let channels = status["channels"].as_array().into_iter().flatten();
    channels.filter_map(|channel| Some((channel["channel"].as_str()?, channel))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::{Answer, Source};
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    #[derive(Default)]
    struct MarkedAgent {
        mark: AtomicU64,
        built_statuses: AtomicU64,
    }

    #[async_trait::async_trait]
    impl Source for MarkedAgent {
        async fn ask(&self, request: ControlRequest) -> Answer {
            if matches!(request, ControlRequest::Status) {
                self.built_statuses.fetch_add(1, Relaxed);
            }
            Ok(json!({ "mark": self.mark.load(Relaxed), "channels": [] }))
        }
    }

    #[tokio::test]
    async fn the_status_is_built_again_only_after_its_mark_has_changed() {
        let agent = Arc::new(MarkedAgent::default());
        let (sender, _receiver) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let mut stream = EventStream {
            source: Arc::new(CachedSource::new(agent.clone())),
            sender,
            status: Value::Null,
            mark: Value::Null,
            cursor: 0,
            earlier_events: Vec::new(),
        };

        for (mark, built_statuses) in [(7, 1), (7, 1), (8, 2), (8, 2)] {
            agent.mark.store(mark, Relaxed);
            assert!(stream.send_status().await.is_ok());
            assert_eq!(agent.built_statuses.load(Relaxed), built_statuses);
            assert_eq!(stream.status["mark"], mark);
        }
    }

    #[test]
    fn only_changed_fields_and_channels_are_sent() {
        let status = |epoch: u64, rss: u64, moved: u64| {
            json!({ "epoch": epoch, "rss_bytes": rss, "channels": [
                { "channel": "1x1x1", "local_msat": 5 }, { "channel": "2x2x2", "local_msat": moved },
            ]})
        };
        assert_eq!(changes(&status(1, 10, 7), &status(1, 20, 7)), None);
        let diff = changes(&status(1, 10, 7), &status(2, 10, 8)).unwrap();
        assert_eq!(diff["fields"], json!({ "epoch": 2 }));
        assert_eq!(diff["channels"], json!([{ "channel": "2x2x2", "local_msat": 8 }]));
        let closed = json!({ "epoch": 1, "channels": [{ "channel": "1x1x1", "local_msat": 5 }] });
        let diff = changes(&status(1, 10, 7), &closed).unwrap();
        assert_eq!(diff["gone"], json!(["2x2x2"]));
        let leader = json!({ "leader": "ab", "channels": [] });
        let diff = changes(&leader, &json!({ "channels": [] })).unwrap();
        assert_eq!(diff["fields"], json!({ "leader": null }));
    }
}
