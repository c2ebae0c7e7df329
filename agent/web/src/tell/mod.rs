//! Notifications to the operator by Telegram, ntfy, webhook or mail.
//!
//! One event stream feeds all services, above a minimum severity and outside quiet hours. Nothing
//! is sent unless a service is configured, and a notification reveals no more than the dashboard.

mod capacity;
mod config;
mod format;
mod mail;
mod outbox;
mod post;
mod retry;
mod watch;
mod way;

pub use config::{Mail, Ntfy, Quiet, Security, Telegram, Telling, Webhook};

use crate::source::{Ask, Source};
use crate::words::{self, Names, Weight};
use capacity::Announcement;
use debal_liquidity::status::Status;
use outbox::Outbox;
use retry::Pauses;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use watch::Watch;

/// A service may take so long.
const PATIENCE: Duration = Duration::from_secs(20);
/// A message that did not get through is tried again after these times.
const AGAIN: [Duration; 3] =
    [Duration::from_secs(5), Duration::from_secs(60), Duration::from_secs(600)];
/// Messages that may wait for one service; further ones are dropped.
const QUEUED: usize = 256;
/// The status and what waits are looked at so often.
const LOOK_S: u64 = 30;
/// Events are asked for no more often than this.
const PAUSE: Duration = Duration::from_secs(1);

/// Fields for programs, beside the text.
type Data = Map<String, Value>;

/// Why a message did not get through. No secret is in it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Fault {
    text: String,
    /// The service wants no request for this long.
    retry_after: Option<Duration>,
}

impl Fault {
    fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), retry_after: None }
    }
}

/// What is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The highest weight in it.
    pub weight: Weight,
    /// One line.
    pub title: String,
    /// What happened, a line each.
    pub text: String,
}

/// Sends notifications to the configured services.
#[derive(Clone, Debug)]
pub struct Notifier {
    telling: Arc<Telling>,
    pauses: Arc<Pauses>,
    state_file: Option<PathBuf>,
    /// `None` until the node has responded for the first time.
    node: Arc<Mutex<Option<Node>>>,
}

/// An [`Announcement`] on its way to one service.
struct Delivery {
    id: String,
    task: AbortHandle,
}

/// The node that every notification names.
#[derive(Clone, Debug)]
struct Node {
    key: String,
    name: String,
}

/// The released name of [`Notifier`].
pub use Notifier as Teller;

impl Notifier {
    /// Returns `None` if no service is configured.
    #[must_use]
    pub fn new(telling: Telling) -> Option<Self> {
        telling.is_on().then(|| Self {
            telling: Arc::new(telling),
            pauses: Arc::default(),
            state_file: None,
            node: Arc::default(),
        })
    }

    /// Keeps the lasting conditions that it has reported in `file`, so that a restart repeats none.
    #[must_use]
    pub fn with_state_file(self, file: PathBuf) -> Self {
        Self { state_file: Some(file), ..self }
    }

    /// Names the node before it has responded. Each status renews the name.
    #[doc(hidden)]
    pub fn set_node(&self, key: &str, alias: &str) {
        let name = Some(words::plain(alias)).filter(|alias| !alias.is_empty());
        let node = Node { key: key.to_owned(), name: name.unwrap_or_else(|| words::short(key)) };
        *self.node.lock().unwrap_or_else(PoisonError::into_inner) = Some(node);
    }

    fn node(&self) -> Option<Node> {
        self.node.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sends an alarm to all services at once, without retries. It does not need the agent.
    #[doc(hidden)]
    pub async fn send_alarm(&self, text: String) {
        let message = Message { weight: Weight::Alarm, title: "DEBAL: alarm".to_owned(), text };
        let mut sending = JoinSet::new();
        for service in self.services() {
            let notifier = self.clone();
            let message = message.clone();
            sending.spawn(async move {
                if let Err(fault) = notifier.send_by(service, &message, &Map::new()).await {
                    tracing::warn!(service, %fault, "the alarm was not sent");
                }
            });
        }
        while sending.join_next().await.is_some() {}
    }

    /// Sends a test message to every service and returns each result.
    pub async fn test(&self) -> Vec<(&'static str, Result<(), Fault>)> {
        let message = Message {
            weight: Weight::Notice,
            title: "DEBAL: test message".to_owned(),
            text: "This is a test notification from your DEBAL agent.".to_owned(),
        };
        let mut results = Vec::new();
        for service in self.services() {
            results.push((service, self.send_by(service, &message, &Map::new()).await));
        }
        results
    }

    /// The same as the answer to [`Ask::TestMessage`].
    ///
    /// # Errors
    /// The error of each service that failed.
    pub async fn tested(&self) -> crate::Answer {
        let results = self.test().await;
        let failed = results.iter().filter_map(|(service, result)| {
            result.as_ref().err().map(|fault| format!("{service}: {fault}"))
        });
        let failed: Vec<String> = failed.collect();
        if failed.is_empty() {
            let sent: Vec<&str> = results.iter().map(|(service, _)| *service).collect();
            return Ok(json!({ "sent": sent }));
        }
        Err(crate::Refusal::new("failed", failed.join("; ")))
    }

    /// Names of the services that are configured.
    #[must_use]
    pub fn services(&self) -> Vec<&'static str> {
        let telling = &self.telling;
        let all = [
            ("telegram", telling.telegram.is_some()),
            ("ntfy", telling.ntfy.is_some()),
            ("webhook", telling.webhook.is_some()),
            ("mail", telling.mail.is_some()),
        ];
        all.into_iter().filter(|(_, on)| *on).map(|(name, _)| name).collect()
    }

    /// Only a webhook receives `data`.
    async fn send_by(
        &self,
        service: &'static str,
        message: &Message,
        data: &Data,
    ) -> Result<(), Fault> {
        if let Some(left) = self.pauses.left(service) {
            return Err(Fault::new(format!("rate limited for another {} s", left.as_secs() + 1)));
        }
        let mut message = message.clone();
        let mut data = data.clone();
        if let Some(Node { key, name }) = self.node() {
            message.title += &format!(" from {name}");
            data.extend([("node".to_owned(), key.into()), ("alias".to_owned(), name.into())]);
        }
        let message = &message;
        let telling = Arc::clone(&self.telling);
        let proxy = telling.proxy.as_deref();
        let sending = async {
            match (service, &*telling) {
                ("telegram", Telling { telegram: Some(to), .. }) => {
                    post::telegram(to, message, proxy).await
                }
                ("ntfy", Telling { ntfy: Some(to), .. }) => post::ntfy(to, message, proxy).await,
                ("webhook", Telling { webhook: Some(to), .. }) => {
                    post::webhook(to, message, data, proxy).await
                }
                ("mail", Telling { mail: Some(to), .. }) => {
                    mail::send(to, message, proxy, now_s()).await
                }
                _ => Ok(()),
            }
        };
        let late = |_| Fault::new(format!("no response within {} s", PATIENCE.as_secs()));
        let result = tokio::time::timeout(PATIENCE, sending).await.map_err(late)?;
        if let Err(Fault { retry_after: Some(wait), .. }) = &result {
            self.pauses.begin(service, *wait);
        }
        result
    }

    /// Follows the agent's events and tells of them, until the task is dropped.
    pub async fn run(self, source: Arc<dyn Source>) {
        let mut outbox = Outbox::new(self.telling.floor, self.telling.quiet);
        let mut watch = Watch::open(self.state_file.clone());
        let mut names = Names::default();
        // What happened before is no news.
        let mut since_ms = now_s().saturating_mul(1_000);
        let (mut cursor, mut looked_s) = (0, 0);
        let mut week = watch::week(now_s());
        let queue = |service| (service, Arc::new(Semaphore::new(QUEUED)));
        let queues: Vec<_> = self.services().into_iter().map(queue).collect();
        let mut deliveries = Vec::new();
        loop {
            if let Ok(page) = source.ask(Ask::Events { after: cursor }).await {
                cursor = page["cursor"].as_u64().unwrap_or(cursor);
                for event in page["events"].as_array().into_iter().flatten() {
                    let is_new =
                        event["at_unix_ms"].as_u64().is_some_and(|at_ms| at_ms >= since_ms);
                    match event["kind"].as_str() {
                        // The status has its figures.
                        Some("capacity_changed") => looked_s = 0,
                        // A failing agent uses `send_alarm`.
                        Some("agent_failed") => {}
                        _ if is_new => outbox.hear(words::event(event, &names), now_s()),
                        _ => {}
                    }
                }
            }
            // The clock may have been set back.
            if now_s().saturating_mul(1_000) < since_ms {
                since_ms = 0;
            }
            if now_s().abs_diff(looked_s) >= LOOK_S || self.node().is_none() {
                looked_s = now_s();
                let status = crate::status::ask(&*source).await;
                let typed =
                    status.as_ref().ok().and_then(|answer| Status::deserialize(answer).ok());
                if let Some(Status { node: Some(key), alias, .. }) = &typed {
                    self.set_node(key, alias.as_deref().unwrap_or_default());
                }
                for news in typed.map(|status| watch.capacity(&status)).unwrap_or_default() {
                    self.announce(news, &mut outbox, &mut deliveries);
                }
                names = status.as_ref().map(Names::of).unwrap_or(names);
                let changes = source.ask(Ask::FeeChanges).await;
                let rollbacks = changes.map(|all| watch.rollbacks(&all)).unwrap_or_default();
                for said in watch.look(&status).into_iter().chain(rollbacks) {
                    outbox.hear(said, now_s());
                }
            }
            if week < watch::week(now_s()) {
                week = watch::week(now_s());
                let money = source.ask(Ask::Money { days: 30 }).await.unwrap_or_default();
                if let Some(said) = watch::earnings(&money) {
                    outbox.hear(said, now_s());
                }
            }
            if let Some(message) = outbox.due(now_s()) {
                queues.iter().for_each(|(service, queue)| self.send(service, queue, &message));
            }
            sleep(PAUSE).await;
        }
    }

    /// Sends at once. In quiet hours only the webhook does, unless payments are failing.
    fn announce(&self, news: Announcement, outbox: &mut Outbox, deliveries: &mut Vec<Delivery>) {
        // A late retry of an outdated warning could set off a needless swap.
        for delivery in deliveries.iter().filter(|delivery| delivery.id == news.id) {
            delivery.task.abort();
        }
        deliveries.retain(|delivery| !delivery.task.is_finished());
        if news.reach < self.telling.floor {
            return;
        }
        let mut services = self.services();
        let is_quiet = self.telling.quiet.is_some_and(|quiet| quiet.is_at(now_s()));
        if is_quiet && news.reach < Weight::Alarm && services != ["webhook"] {
            services.retain(|service| *service == "webhook");
            outbox.hear(news.said.clone(), now_s());
        }
        let words::Said { weight, text } = news.said;
        let message = Message { weight, title: format!("DEBAL: {}", weight.name()), text };
        for service in services {
            let notifier = self.clone();
            let message = message.clone();
            let data = news.data.clone();
            let task =
                tokio::spawn(async move { notifier.deliver(service, &message, &data).await });
            deliveries.push(Delivery { id: news.id.clone(), task: task.abort_handle() });
        }
    }

    /// Sends to one service in the background.
    fn send(&self, service: &'static str, queue: &Arc<Semaphore>, message: &Message) {
        let Ok(place) = Arc::clone(queue).try_acquire_owned() else {
            return tracing::warn!(service, "notification dropped: too many are waiting");
        };
        let (notifier, message) = (self.clone(), message.clone());
        tokio::spawn(async move {
            notifier.deliver(service, &message, &Data::new()).await;
            drop(place);
        });
    }

    async fn deliver(&self, service: &'static str, message: &Message, data: &Data) {
        let mut waits = AGAIN.into_iter();
        loop {
            while let Some(left) = self.pauses.left(service) {
                sleep(left).await;
            }
            let Err(fault) = self.send_by(service, message, data).await else { return };
            let Some(wait) = waits.next() else {
                return tracing::warn!(service, %fault, "notification dropped after all retries");
            };
            tracing::info!(service, %fault, "notification failed, will retry");
            sleep(wait).await;
        }
    }
}

/// The fields that every service with JSON gets.
fn fields(message: &Message) -> Value {
    json!({
        "source": "debal",
        "weight": message.weight,
        "title": message.title,
        "message": message.text,
    })
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests;
