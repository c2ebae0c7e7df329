//! News for one window: the status, then what changed in it, and what happened.
//!
//! Each window has its own task, which ends with it. It must never run ahead of a slow window: what
//! is not taken is not asked for.

use crate::Request;
use crate::cache::CachedSource;
use crate::words::{self, Names};
use hyper::body::Bytes;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

/// Pieces on their way to a window.
const PIECES_MAX: usize = 4;
/// The status is looked at so often.
const LOOK: Duration = Duration::from_secs(2);
/// A source that does not wait for news is asked no more often than this.
const PAUSE: Duration = Duration::from_millis(700);
/// A sign of life: windows take longer silence for a lost connection.
const BEAT: Duration = Duration::from_secs(10);
/// A window that takes nothing for so long is gone.
const STUCK: Duration = Duration::from_secs(60);
/// What happened before the window was opened, at most so many.
const PAST_MAX: usize = 200;
/// Answers read to get there.
const PAGES_MAX: usize = 64;

/// Streams updates until the window is closed, or `logout` changes.
pub fn follow(
    source: Arc<CachedSource>,
    mut logout: watch::Receiver<blake3::Hash>,
) -> mpsc::Receiver<Bytes> {
    let (pieces, receiver) = mpsc::channel(PIECES_MAX);
    tokio::spawn(async move {
        let mut window =
            Window { source, pieces, status: Value::Null, cursor: 0, earlier: Vec::new() };
        tokio::select! {
            _ = window.run() => {}
            _ = logout.changed() => {}
        }
    });
    receiver
}

/// Nobody listens any more.
struct Gone;

struct Window {
    source: Arc<CachedSource>,
    pieces: mpsc::Sender<Bytes>,
    /// What it was shown last.
    status: Value,
    cursor: u64,
    /// The events of the agent's earlier runs, which come with the first page.
    earlier: Vec<Value>,
}

impl Window {
    async fn run(&mut self) -> Result<(), Gone> {
        self.look().await?;
        self.past().await?;
        let (mut looked, mut said) = (Instant::now(), Instant::now());
        while !self.pieces.is_closed() {
            let since = Instant::now();
            let news = self.news(PAST_MAX).await?;
            if news || looked.elapsed() >= LOOK {
                looked = Instant::now();
                if self.look().await? || news {
                    said = Instant::now();
                }
            }
            if said.elapsed() >= BEAT {
                said = Instant::now();
                self.say("beat", &json!({})).await?;
            }
            if !news {
                sleep(PAUSE.saturating_sub(since.elapsed())).await;
            }
        }
        Ok(())
    }

    /// What is still known of the time before.
    async fn past(&mut self) -> Result<(), Gone> {
        let mut past: Vec<Value> = Vec::new();
        for _ in 0..PAGES_MAX {
            let mut page = self.page().await;
            if page.is_empty() {
                break;
            }
            past.append(&mut page);
            past.drain(..past.len().saturating_sub(PAST_MAX));
        }
        past.splice(..0, std::mem::take(&mut self.earlier));
        past.drain(..past.len().saturating_sub(PAST_MAX));
        self.tell(past).await
    }

    async fn news(&mut self, most: usize) -> Result<bool, Gone> {
        let mut page = self.page().await;
        page.drain(..page.len().saturating_sub(most));
        let news = !page.is_empty();
        if news {
            self.tell(page).await?;
        }
        Ok(news)
    }

    /// Events after the cursor; none where there are none, or no agent.
    async fn page(&mut self) -> Vec<Value> {
        let Ok(page) = self.source.read(Request::Events { after: self.cursor }).await else {
            return Vec::new();
        };
        if let Some(earlier) = page["earlier"].as_array() {
            self.earlier.clone_from(earlier);
        }
        // A cursor that went back is that of an agent started anew.
        self.cursor = page["cursor"].as_u64().unwrap_or(self.cursor);
        page["events"].as_array().cloned().unwrap_or_default()
    }

    async fn tell(&self, mut events: Vec<Value>) -> Result<(), Gone> {
        let names = Names::of(&self.status);
        for event in &mut events {
            let said = words::event(event, &names);
            event["text"] = json!(said.text);
            event["weight"] = json!(said.weight);
        }
        self.say("events", &json!(events)).await
    }

    /// Shows what changed in the status; whether anything did.
    async fn look(&mut self) -> Result<bool, Gone> {
        let status = match self.source.read(Request::Status).await {
            Ok(status) => status,
            Err(refusal) => {
                self.say("lost", &json!(refusal)).await?;
                return Ok(false);
            }
        };
        if self.status.is_null() {
            self.say("status", &status).await?;
        } else if let Some(changes) = changes(&self.status, &status) {
            self.say("changes", &changes).await?;
        } else {
            return Ok(false);
        }
        self.status = Value::clone(&status);
        Ok(true)
    }

    async fn say(&self, kind: &str, what: &Value) -> Result<(), Gone> {
        let piece = Bytes::from(format!("event: {kind}\ndata: {what}\n\n"));
        timeout(STUCK, self.pieces.send(piece)).await.map_err(|_| Gone)?.map_err(|_| Gone)
    }
}

/// What differs between two statuses: fields, and channels by name. Thousands of channels need not
/// go to a window over Tor because one of them moved.
fn changes(old: &Value, new: &Value) -> Option<Value> {
    /// What the process uses changes always and tells an operator nothing.
    const NOISE: [&str; 2] = ["rss_bytes", "channels"];
    let none = Map::new();
    let (before, after) = (old.as_object().unwrap_or(&none), new.as_object().unwrap_or(&none));
    let told = |name: &&String| !NOISE.contains(&name.as_str());
    let mut fields = Map::new();
    for name in after.keys().filter(told).filter(|name| before.get(*name) != after.get(*name)) {
        fields.insert(name.clone(), after.get(name).cloned().unwrap_or_default());
    }
    for name in before.keys().filter(told).filter(|name| !after.contains_key(*name)) {
        fields.insert(name.clone(), Value::Null);
    }
    let (was, is) = (by_name(old), by_name(new));
    let changed = is.iter().filter(|(name, channel)| was.get(*name) != Some(*channel));
    let changed: Vec<&Value> = changed.map(|(_, channel)| *channel).collect();
    let gone: Vec<&str> = was.keys().filter(|name| !is.contains_key(*name)).copied().collect();
    let any = !fields.is_empty() || !changed.is_empty() || !gone.is_empty();
    any.then(|| json!({ "fields": fields, "channels": changed, "gone": gone }))
}

fn by_name(status: &Value) -> std::collections::BTreeMap<&str, &Value> {
    let channels = status["channels"].as_array().into_iter().flatten();
    channels.filter_map(|channel| Some((channel["channel"].as_str()?, channel))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_changed_is_told() {
        let status = |epoch: u64, rss: u64, moved: u64| {
            json!({ "epoch": epoch, "rss_bytes": rss, "channels": [
                { "channel": "1x1x1", "local_msat": 5 }, { "channel": "2x2x2", "local_msat": moved },
            ]})
        };
        assert_eq!(changes(&status(1, 10, 7), &status(1, 20, 7)), None);
        let told = changes(&status(1, 10, 7), &status(2, 10, 8)).unwrap();
        assert_eq!(told["fields"], json!({ "epoch": 2 }));
        assert_eq!(told["channels"], json!([{ "channel": "2x2x2", "local_msat": 8 }]));
        let closed = json!({ "epoch": 1, "channels": [{ "channel": "1x1x1", "local_msat": 5 }] });
        let told = changes(&status(1, 10, 7), &closed).unwrap();
        assert_eq!(told["gone"], json!(["2x2x2"]));
        let leader = json!({ "leader": "ab", "channels": [] });
        let told = changes(&leader, &json!({ "channels": [] })).unwrap();
        assert_eq!(told["fields"], json!({ "leader": null }));
    }
}
