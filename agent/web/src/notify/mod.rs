//! Sends notifications to the operator by Telegram, ntfy, webhook or mail.
//!
//! [`Notifier::run`] starts one task for each service (`recipient`). It collects the agent's events
//! and the conditions in its status (`watch`), batches them (`outbox`), and delivers them (`post`,
//! `mail`). Capacity warnings bypass the batching (`capacity`).
//!
//! Nothing is sent unless a service is configured, and a notification reveals no more than the
//! dashboard does.

mod capacity;
mod config;
mod connect;
mod format;
mod mail;
mod migration;
mod outbox;
mod post;
mod recipient;
mod retry;
mod state;
mod watch;

pub use config::{Mail, NotifyConfig, Ntfy, QuietHours, Security, Telegram, Webhook};

use crate::clock::now_s;
use crate::source::Source;
use crate::words::{self, Weight};
use recipient::Recipient;
use retry::{Failures, Pauses};
use serde_json::{Map, Value, json};
use state::StateFile;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

const SEND_TIMEOUT: Duration = Duration::from_secs(20);

/// Machine-readable fields that a webhook receives beside the text.
type WebhookFields = Map<String, Value>;

/// A failed delivery. Its text contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct SendError {
    text: String,
    /// The delay that the service has requested before the next attempt.
    retry_after: Option<Duration>,
    /// `None` without an HTTP response.
    rejection: Option<Rejection>,
}

/// An HTTP error response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rejection {
    http_status: u16,
    /// The id of the supergroup that a Telegram group has become.
    new_chat: Option<i64>,
}

impl Rejection {
    /// Whether the token, address or chat may be invalid. Services ban clients that keep using one.
    fn is_refusal(self, service: &str) -> bool {
        matches!((self.http_status, service), (401 | 403 | 404 | 410, _) | (400, "telegram"))
    }
}

impl SendError {
    fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), retry_after: None, rejection: None }
    }

    #[cfg(test)]
    fn with_status(http_status: u16) -> Self {
        Self { rejection: Some(Rejection { http_status, new_chat: None }), ..Self::new("refused") }
    }
}

/// A message to one service, which can combine several notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The highest weight of its notifications.
    pub weight: Weight,
    /// A title of one line.
    pub title: String,
    /// The body, with one line for each notification.
    pub text: String,
}

/// Sends notifications to the configured services.
#[derive(Clone, Debug)]
pub struct Notifier {
    config: Arc<NotifyConfig>,
    pauses: Arc<Pauses>,
    failures: Arc<Failures>,
    state_file: Option<PathBuf>,
    /// `None` until the node has responded for the first time.
    node: Arc<Mutex<Option<Node>>>,
}

/// The node that every notification names.
#[derive(Clone, Debug)]
struct Node {
    key: String,
    name: String,
}

impl Notifier {
    /// Returns `None` if no service is configured.
    pub fn new(config: NotifyConfig) -> Option<Self> {
        let notifier = Self {
            config: Arc::new(config),
            pauses: Arc::default(),
            failures: Arc::default(),
            state_file: None,
            node: Arc::default(),
        };
        (!notifier.services().is_empty()).then_some(notifier)
    }

    /// Keeps its state in `file`, so that a restart neither repeats nor loses a notification.
    #[must_use]
    pub fn with_state_file(self, file: PathBuf) -> Self {
        Self { state_file: Some(file), ..self }
    }

    /// Names the node before it has responded. Each status renews the name.
    pub fn set_node(&self, key: &str, alias: &str) {
        let name = Some(words::plain(alias)).filter(|alias| !alias.is_empty());
        let node = Node { key: key.to_owned(), name: name.unwrap_or_else(|| words::short(key)) };
        *self.node.lock().unwrap_or_else(PoisonError::into_inner) = Some(node);
    }

    fn node(&self) -> Option<Node> {
        self.node.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sends an alarm to all services at once, without retries. It does not need the agent.
    pub async fn send_alarm(&self, text: String) {
        let message = Message { weight: Weight::Alarm, title: "DEBAL: alarm".to_owned(), text };
        let mut sending = JoinSet::new();
        for service in self.services() {
            let notifier = self.clone();
            let message = message.clone();
            sending.spawn(async move {
                if let Err(error) = notifier.send_to(service, &message, &Map::new()).await {
                    tracing::warn!(service, fault = %error, "the alarm was not sent");
                }
            });
        }
        while sending.join_next().await.is_some() {}
    }

    /// Sends a test message to every service and returns each result.
    pub async fn test(&self) -> Vec<(&'static str, Result<(), SendError>)> {
        let message = Message {
            weight: Weight::Notice,
            title: "DEBAL: test message".to_owned(),
            text: "This is a test notification from your DEBAL agent.".to_owned(),
        };
        let mut results = Vec::new();
        for service in self.services() {
            results.push((service, self.send_to(service, &message, &Map::new()).await));
        }
        results
    }

    /// The names of the configured services.
    pub fn services(&self) -> Vec<&'static str> {
        let config = &self.config;
        let all = [
            ("telegram", config.telegram.is_some()),
            ("ntfy", config.ntfy.is_some()),
            ("webhook", config.webhook.is_some()),
            ("mail", config.mail.is_some()),
        ];
        all.into_iter().filter(|(_, on)| *on).map(|(name, _)| name).collect()
    }

    /// The HTTP status of each service that persistently refuses messages, by the service's name.
    pub fn refusing_services(&self) -> BTreeMap<String, u16> {
        let status = |service: &str| {
            Some((service.to_owned(), self.failures.lasting_refusal(service)?.http_status))
        };
        self.services().into_iter().filter_map(status).collect()
    }

    /// The last error of each service that has long accepted no message, by the service's name.
    pub fn failing_services(&self) -> BTreeMap<String, String> {
        let error =
            |service: &str| Some((service.to_owned(), self.failures.lasting_error(service)?));
        self.services().into_iter().filter_map(error).collect()
    }

    /// The new id of the Telegram chat, if Telegram persistently refuses messages to the old one.
    pub fn new_telegram_chat(&self) -> Option<i64> {
        self.failures.lasting_refusal("telegram")?.new_chat
    }

    /// Makes one attempt to deliver a message. Only a webhook receives `data`.
    async fn send_to(
        &self,
        service: &'static str,
        message: &Message,
        data: &WebhookFields,
    ) -> Result<(), SendError> {
        if let Some(left) = self.pauses.left(service) {
            return Err(SendError::new(format!(
                "rate limited for another {} s",
                left.as_secs() + 1
            )));
        }
        let mut message = message.clone();
        let mut data = data.clone();
        if let Some(Node { key, name }) = self.node() {
            message.title += &format!(" from {name}");
            data.extend([("node".to_owned(), key.into()), ("alias".to_owned(), name.into())]);
        }

        let timed_out =
            |_| SendError::new(format!("no response within {} s", SEND_TIMEOUT.as_secs()));
        let request = self.dispatch(service, &message, data);
        let result = tokio::time::timeout(SEND_TIMEOUT, request).await.map_err(timed_out).flatten();

        if let Err(SendError { retry_after: Some(wait), .. }) = &result {
            self.pauses.begin(service, *wait);
        }
        match &result {
            Ok(()) => self.failures.end(service),
            Err(error) => self.failures.record(service, error, now_s()),
        }
        result
    }

    async fn dispatch(
        &self,
        service: &str,
        message: &Message,
        data: WebhookFields,
    ) -> Result<(), SendError> {
        let proxy = self.config.proxy.as_deref();
        match (service, &*self.config) {
            ("telegram", NotifyConfig { telegram: Some(to), .. }) => {
                post::telegram(to, message, proxy).await
            }
            ("ntfy", NotifyConfig { ntfy: Some(to), .. }) => post::ntfy(to, message, proxy).await,
            ("webhook", NotifyConfig { webhook: Some(to), .. }) => {
                post::webhook(to, message, data, proxy).await
            }
            ("mail", NotifyConfig { mail: Some(to), .. }) => {
                mail::send(to, message, proxy, now_s()).await
            }
            _ => Ok(()),
        }
    }

    /// Sends notifications about the agent's events and status, until the future is dropped.
    pub async fn run(self, source: Arc<dyn Source>) {
        let file = Arc::new(StateFile::open(self.state_file.clone(), &self.services()));
        let mut recipients = JoinSet::new();
        for service in self.services() {
            let recipient = Recipient::new(self.clone(), service, Arc::clone(&file));
            recipients.spawn(recipient.run(Arc::clone(&source)));
        }
        // `join_all` propagates a task's panic.
        recipients.join_all().await;
    }
}

/// The fields of a webhook's body that do not depend on the kind of message.
fn fields(message: &Message) -> Value {
    json!({
        "source": "debal",
        "weight": message.weight,
        "title": message.title,
        "message": message.text,
    })
}

#[cfg(test)]
mod tests;
