//! Polls the agent, and delivers its notifications to one service.
//!
//! Each service has its own task and state, so one that is down neither delays the others nor makes
//! them receive a message twice.

use super::capacity::{self, Announcement};
use super::outbox::Outbox;
use super::retry::Backoff;
use super::state::{ServiceState, StateFile};
use super::watch::{self, StatusWatcher};
use super::{Message, Notifier, SendError, WebhookFields, now_s};
use crate::ControlRequest;
use crate::source::Source;
use crate::words::{self, Names, Notification, Weight};
use debal_liquidity::capacity::Direction;
use debal_liquidity::status::Status;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const STATUS_INTERVAL_S: u64 = 30;
/// The interval while a capacity warning has yet to be delivered.
const SHORT_STATUS_INTERVAL_S: u64 = 5;
const EVENT_INTERVAL: Duration = Duration::from_secs(1);
const TOO_MANY_REQUESTS: u16 = 429;

/// The attempts to deliver one [`Announcement`].
#[derive(Default)]
struct Retry {
    /// The announcement's key; `None` for the message that closes a warning.
    key: Option<String>,
    /// The id of the capacity warning that is now in the status. It can be newer than the
    /// announcement, because an old warning must be closed before the next one is sent.
    warning: Option<String>,
    backoff: Backoff,
}

pub(super) struct Recipient {
    notifier: Notifier,
    service: &'static str,
    file: Arc<StateFile>,
    watch: StatusWatcher,
    outbox: Outbox,
    retries: BTreeMap<Direction, Retry>,
    names: Names,
    /// Events from before this Unix time are not announced.
    since_ms: u64,
    cursor: u64,
    /// The Unix time of the last status request, and the delay until the next one.
    polled_s: u64,
    poll_after_s: u64,
}

impl Recipient {
    pub(super) fn new(notifier: Notifier, service: &'static str, file: Arc<StateFile>) -> Self {
        let ServiceState { known, waiting } = file.get(service);
        Self {
            watch: StatusWatcher::new(known),
            outbox: Outbox::new(notifier.config.floor, notifier.config.quiet, waiting),
            notifier,
            service,
            file,
            retries: BTreeMap::new(),
            names: Names::default(),
            since_ms: now_s().saturating_mul(1_000),
            cursor: 0,
            polled_s: 0,
            poll_after_s: 0,
        }
    }

    pub(super) async fn run(mut self, source: Arc<dyn Source>) {
        // The earnings are reported at the start of each week.
        let mut week = watch::week(now_s());
        loop {
            if week < watch::week(now_s()) {
                week = watch::week(now_s());
                let money =
                    source.ask(ControlRequest::Money { days: 30 }).await.unwrap_or_default();
                if let Some(notification) = watch::earnings(&money) {
                    self.outbox.add_event(notification, now_s());
                }
            }
            self.step(&*source).await;
            tokio::time::sleep(EVENT_INTERVAL).await;
        }
    }

    /// Polls the agent once, and sends the messages that are due.
    pub(super) async fn step(&mut self, source: &dyn Source) {
        self.read_events(source).await;
        if now_s().abs_diff(self.polled_s) >= self.poll_after_s {
            self.read_status(source).await;
        }
        self.save();

        if let Some(message) =
            self.outbox.due(now_s(), self.is_refusing()).filter(|_| !self.is_paused())
        {
            self.deliver(&message).await;
            self.save();
        }
    }

    async fn deliver(&mut self, message: &Message) {
        let Err(error) = self.send(message, &WebhookFields::new()).await else {
            return self.outbox.delivered(now_s());
        };

        // An old line may be the cause of the rejection, so the new lines are tried by themselves.
        if error.rejection.is_some_and(|rejection| rejection.http_status != TOO_MANY_REQUESTS)
            && !self.is_paused()
            && let Some(new_lines) = self.outbox.new_lines(now_s())
            && self.send(&new_lines, &WebhookFields::new()).await.is_ok()
        {
            self.outbox.delivered_new_lines(now_s());
        }
        self.outbox.failed(now_s());
    }

    async fn read_events(&mut self, source: &dyn Source) {
        let page =
            source.ask(ControlRequest::Events { after: self.cursor }).await.unwrap_or_default();
        self.cursor = page["cursor"].as_u64().unwrap_or(self.cursor);
        for event in page["events"].as_array().into_iter().flatten() {
            let is_new = event["at_unix_ms"].as_u64().is_some_and(|at_ms| at_ms >= self.since_ms);
            match event["kind"].as_str() {
                // Only the status has the figures for this event.
                Some("capacity_changed") => self.poll_after_s = 0,
                // A failing agent sends its own alarm, with `Notifier::send_alarm`.
                Some("agent_failed") => {}
                _ if is_new => self.outbox.add_event(words::event(event, &self.names), now_s()),
                _ => {}
            }
        }

        // The clock may have been set back.
        if now_s().saturating_mul(1_000) < self.since_ms {
            self.since_ms = 0;
        }
    }

    async fn read_status(&mut self, source: &dyn Source) {
        self.polled_s = now_s();
        let answer = source.ask(ControlRequest::Status).await;
        let mut status = Status::default();
        if let Ok(answer) = &answer {
            self.names = Names::of(answer);
            status = Status::deserialize(answer).unwrap_or_default();
        }
        if let Some(key) = &status.node {
            self.notifier.set_node(key, status.alias.as_deref().unwrap_or_default());
        }
        for direction in Direction::ALL {
            self.announce(&status, direction).await;
        }

        // The status is polled sooner while the node is unknown, or a warning has yet to be sent.
        let awaits_pass = !status.capacity_warnings.is_empty()
            && (status.stale || status.can_receive_msat.is_none());
        self.poll_after_s = match self.notifier.node() {
            None => 0,
            Some(_) if self.is_paused() || self.is_refusing() => STATUS_INTERVAL_S,
            Some(_) if awaits_pass || !self.retries.is_empty() => SHORT_STATUS_INTERVAL_S,
            Some(_) => STATUS_INTERVAL_S,
        };

        // The warning that this service refuses messages is not sent through the service itself. It
        // could arrive only when it is no longer true.
        let own_refusal = format!("tell-{}", self.service);
        for (key, notification) in self.watch.new_conditions(&answer) {
            if key != own_refusal {
                self.outbox.add(Some(key), notification, now_s());
            }
        }
        self.outbox.retain_conditions(&self.watch.announced);

        if let Ok(changes) = source.ask(ControlRequest::FeeChanges).await {
            for notification in self.watch.rollbacks(&changes) {
                self.outbox.add_event(notification, now_s());
            }
        }
    }

    /// Delivers the capacity announcements of one direction. Each attempt is built from a new
    /// status, so a retry never names an outdated amount.
    async fn announce(&mut self, status: &Status, direction: Direction) {
        let mut retry = self.retries.remove(&direction);
        let warning = status.capacity_warnings.iter().find(|open| open.direction == direction);
        let warning = warning.map(|open| open.id.clone());

        while let Some(announcement) = capacity::due(status, direction, &self.watch.announced) {
            if announcement.is_webhook_only && !self.is_webhook() {
                announcement.record(&mut self.watch.announced);
                continue;
            }
            if !self.is_wanted_now(&announcement) {
                return;
            }

            // The back-off continues only for the same announcement and warning.
            let earlier = retry
                .take()
                .filter(|retry| retry.key == announcement.key && retry.warning == warning);
            let mut backoff = earlier.unwrap_or_default().backoff;
            if backoff.is_over(now_s(), self.is_refusing()) && !self.is_paused() {
                let Notification { weight, text } = announcement.notification.clone();
                let message = Message { weight, title: format!("DEBAL: {}", weight.name()), text };
                if self.send(&message, &announcement.data).await.is_ok() {
                    announcement.record(&mut self.watch.announced);
                    self.save();
                    continue;
                }
                backoff.fail(now_s());
            }
            self.retries.insert(direction, Retry { key: announcement.key, warning, backoff });
            return;
        }
    }

    /// Applies the minimum weight and the quiet hours. During those, only a webhook receives an
    /// announcement that is not an alarm.
    fn is_wanted_now(&self, announcement: &Announcement) -> bool {
        // A webhook always gets the message that closes a capacity warning, even if the minimum
        // weight has been raised since. Otherwise the next warning could not be sent.
        if self.is_webhook() && announcement.key.is_none() {
            return true;
        }

        let settings = &self.notifier.config;
        let is_quiet = settings.quiet.is_some_and(|quiet| quiet.is_at(now_s()));
        announcement.filter_weight >= settings.floor
            && (!is_quiet || announcement.filter_weight == Weight::Alarm || self.is_webhook())
    }

    fn is_webhook(&self) -> bool {
        self.service == "webhook"
    }

    /// Whether the service has asked for a delay, which has not passed yet.
    fn is_paused(&self) -> bool {
        self.notifier.pauses.left(self.service).is_some()
    }

    fn is_refusing(&self) -> bool {
        self.notifier.failures.lasting_refusal(self.service).is_some()
    }

    async fn send(&self, message: &Message, data: &WebhookFields) -> Result<(), SendError> {
        let result = self.notifier.send_to(self.service, message, data).await;
        result.inspect_err(|error| {
            let service = self.service;
            tracing::warn!(service, fault = %error, "notification failed, will retry");
        })
    }

    fn save(&self) {
        let known = self.watch.announced.clone();
        let waiting = self.outbox.waiting().to_vec();
        self.file.set(self.service, ServiceState { known, waiting });
    }
}
