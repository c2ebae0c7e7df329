//! The control socket of an agent without a network: the same words, about one Lightning node.

use super::op::{ApiError, Op};
use super::serve::Answers;
use super::{kept, ops, render};
use crate::keeping::Keeping;
use crate::v1::driver::feed::Feed;
use async_trait::async_trait;
use debal_protocol::config::Caps;
use debal_web::Door;
use debal_web::tell::Teller;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::watch;

/// Events in one answer.
const EVENTS_PAGE: usize = 4_096;
/// How long `events` waits for news.
const EVENTS_WAIT: Duration = Duration::from_secs(1);

/// Everything an operation can reach.
pub struct Lone {
    /// Looks after the node.
    pub keeping: Keeping,
    /// What happened.
    pub feed: Feed,
    /// The data directory.
    pub directory: PathBuf,
    /// What fees may come to.
    pub caps: Caps,
    /// Lets browsers in, if the page is served.
    pub door: OnceLock<Door>,
    /// Sends messages, if any service is configured.
    pub teller: OnceLock<Teller>,
    /// Becomes true when an operator asks to stop.
    pub stop: watch::Sender<bool>,
}

impl Lone {
    /// The node at a glance.
    #[must_use]
    pub fn status(&self) -> Value {
        let desk = &self.keeping.desk;
        let paused = desk.is_paused();
        // The manager adds the other methods to these.
        let cycles = self.keeping.group_cycles().map(|it| it.spent()).unwrap_or_default();
        let mut status = json!({
            "node": desk.node(),
            "rebalancing": !paused,
            "draining": false,
            "fees_hour_msat": cycles.hour_msat,
            "fees_day_msat": cycles.day_msat,
            "budget_hour_msat": self.caps.fees_hour_msat.0,
            "budget_day_msat": self.caps.fees_day_msat.0,
            "messages": self.teller.get().map(Teller::services).unwrap_or_default(),
            "channels": [],
            "pid": std::process::id(),
            "rss_bytes": ops::rss_bytes(),
        });
        status["cycles"] = json!(self.keeping.group_cycles().map(|cycles| cycles.status()));
        kept::add_to_status(&self.keeping, &mut status);
        status
    }

    async fn events(&self, after: u64) -> Value {
        let waited = tokio::time::timeout(EVENTS_WAIT, self.feed.follow(after, EVENTS_PAGE)).await;
        let page = waited.unwrap_or_else(|_| self.feed.read(after, EVENTS_PAGE));
        let events = page.entries.iter().map(|(seq, entry)| render::entry(*seq, entry));
        let events: Vec<Value> = events.collect();
        json!({ "cursor": page.cursor, "missed": page.missed, "events": events })
    }
}

#[async_trait]
impl Answers for Lone {
    fn directory(&self) -> Option<&Path> {
        Some(&self.directory)
    }

    async fn answer(&self, op: Op) -> Result<Value, ApiError> {
        let desk = &self.keeping.desk;
        match op {
            Op::Status => Ok(self.status()),
            Op::Why { channel } => {
                let id = kept::channel_named(Some(&self.keeping), &channel).await?;
                self.keeping.why(id).ok_or_else(|| ops::no_channel(id))
            }
            Op::Events { after } => Ok(self.events(after).await),
            Op::SetRebalancing { enabled } => {
                desk.pause(!enabled);
                Ok(json!({}))
            }
            Op::Drain { on } => {
                desk.pause(on);
                Ok(json!({}))
            }
            // `debal drain` waits until nothing is open.
            Op::Audit => {
                let cycle = self.keeping.group_cycles().is_some_and(|it| it.is_busy());
                let open = [desk.is_paying().then_some("refill"), cycle.then_some("cycle")];
                let open: Vec<&str> = open.into_iter().flatten().collect();
                Ok(json!({ "open_transfers": open }))
            }
            Op::Privacy => {
                let privacy = self.keeping.group_cycles().and_then(|cycles| cycles.privacy());
                let text = "this agent is not in a group, and publishes nothing";
                privacy.ok_or_else(|| ApiError::new("unsupported", text))
            }
            Op::Stop => {
                self.stop.send_replace(true);
                Ok(json!({}))
            }
            other => {
                let Self { directory, keeping, door, teller, .. } = self;
                kept::Common { directory, keeping: Some(keeping), door, teller }.answer(other).await
            }
        }
    }
}
