//! Keeps one service informed. Each has its own task and state, so one that is down neither delays
//! the others nor makes them receive a message twice.

use super::capacity::{self, Announcement};
use super::outbox::Outbox;
use super::retry::Backoff;
use super::state::{ServiceState, StateFile};
use super::watch::{self, Watch};
use super::{Data, Fault, Message, Notifier, now_s};
use crate::ControlRequest;
use crate::source::Source;
use crate::words::{self, Names, Said, Weight};
use debal_liquidity::capacity::Direction;
use debal_liquidity::status::Status;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const POLL_STATUS_S: u64 = 30;
/// The same while a capacity warning has yet to be delivered.
const POLL_STATUS_SOON_S: u64 = 5;
const POLL_EVENTS: Duration = Duration::from_secs(1);
const TOO_MANY_REQUESTS: u16 = 429;

/// The attempts to deliver one [`Announcement`].
#[derive(Default)]
struct Retry {
    key: Option<String>,
    /// The id of the open warning, which may be waiting for the last one to be closed.
    warning: Option<String>,
    backoff: Backoff,
}

pub(super) struct Recipient {
    notifier: Notifier,
    service: &'static str,
    file: Arc<StateFile>,
    watch: Watch,
    outbox: Outbox,
    retries: BTreeMap<Direction, Retry>,
    names: Names,
    /// Earlier events are no news.
    since_ms: u64,
    cursor: u64,
    /// When the status was last read, and the time until the next reading.
    polled_s: u64,
    poll_after_s: u64,
}

impl Recipient {
    pub(super) fn new(notifier: Notifier, service: &'static str, file: Arc<StateFile>) -> Self {
        let ServiceState { known, waiting } = file.get(service);
        Self {
            watch: Watch::new(known),
            outbox: Outbox::new(notifier.telling.floor, notifier.telling.quiet, waiting),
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
        let mut week = watch::week(now_s());
        loop {
            if week < watch::week(now_s()) {
                week = watch::week(now_s());
                let money =
                    source.ask(ControlRequest::Money { days: 30 }).await.unwrap_or_default();
                if let Some(said) = watch::earnings(&money) {
                    self.outbox.hear(said, now_s());
                }
            }
            self.step(&*source).await;
            tokio::time::sleep(POLL_EVENTS).await;
        }
    }

    /// Reads the news, and sends the messages that are due.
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
        let Err(fault) = self.send(message, &Data::new()).await else {
            return self.outbox.delivered(now_s());
        };

        if fault.rejection.is_some_and(|rejection| rejection.http_status != TOO_MANY_REQUESTS)
            && !self.is_paused()
            && let Some(new_lines) = self.outbox.new_lines(now_s())
            && self.send(&new_lines, &Data::new()).await.is_ok()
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
                // The status has its figures.
                Some("capacity_changed") => self.poll_after_s = 0,
                // A failing agent uses `send_alarm`.
                Some("agent_failed") => {}
                _ if is_new => self.outbox.hear(words::event(event, &self.names), now_s()),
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
        let answer = source.ask(crate::ControlRequest::Status).await;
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

        let awaits_pass = !status.capacity_warnings.is_empty()
            && (status.stale || status.can_receive_msat.is_none());
        self.poll_after_s = match self.notifier.node() {
            None => 0,
            Some(_) if self.is_paused() || self.is_refusing() => POLL_STATUS_S,
            Some(_) if awaits_pass || !self.retries.is_empty() => POLL_STATUS_SOON_S,
            Some(_) => POLL_STATUS_S,
        };

        // A service would learn of its own refusal only after the end.
        let own_refusal = format!("tell-{}", self.service);
        for (key, said) in self.watch.look(&answer) {
            if key != own_refusal {
                self.outbox.add(Some(key), said, now_s());
            }
        }
        self.outbox.retain_conditions(&self.watch.told);
        if let Ok(changes) = source.ask(ControlRequest::FeeChanges).await {
            for said in self.watch.rollbacks(&changes) {
                self.outbox.hear(said, now_s());
            }
        }
    }

    /// Each attempt is built from a new status, so a retry never names an outdated amount.
    async fn announce(&mut self, status: &Status, direction: Direction) {
        let mut retry = self.retries.remove(&direction);
        let warning = status.capacity_warnings.iter().find(|open| open.direction == direction);
        let warning = warning.map(|open| open.id.clone());
        while let Some(news) = capacity::due(status, direction, &self.watch.told) {
            if news.is_for_programs && !self.is_webhook() {
                news.record(&mut self.watch.told);
                continue;
            }
            if !self.is_wanted_now(&news) {
                return;
            }

            let earlier =
                retry.take().filter(|retry| retry.key == news.key && retry.warning == warning);
            let mut backoff = earlier.unwrap_or_default().backoff;
            if backoff.is_over(now_s(), self.is_refusing()) && !self.is_paused() {
                let Said { weight, text } = news.said.clone();
                let message = Message { weight, title: format!("DEBAL: {}", weight.name()), text };
                if self.send(&message, &news.data).await.is_ok() {
                    news.record(&mut self.watch.told);
                    self.save();
                    continue;
                }
                backoff.fail(now_s());
            }
            self.retries.insert(direction, Retry { key: news.key, warning, backoff });
            return;
        }
    }

    /// In quiet hours only the webhook receives it, unless payments are failing.
    fn is_wanted_now(&self, news: &Announcement) -> bool {
        // An id must be closed even if the floor has been raised since, or the next could not open.
        if self.is_webhook() && news.key.is_none() {
            return true;
        }

        let settings = &self.notifier.telling;
        let is_quiet = settings.quiet.is_some_and(|quiet| quiet.is_at(now_s()));
        news.reach >= settings.floor
            && (!is_quiet || news.reach == Weight::Alarm || self.is_webhook())
    }

    fn is_webhook(&self) -> bool {
        self.service == "webhook"
    }

    fn is_paused(&self) -> bool {
        self.notifier.pauses.left(self.service).is_some()
    }

    fn is_refusing(&self) -> bool {
        self.notifier.refusals.lasting(self.service).is_some()
    }

    async fn send(&self, message: &Message, data: &Data) -> Result<(), Fault> {
        let result = self.notifier.send_by(self.service, message, data).await;
        result.inspect_err(|fault| {
            tracing::warn!(service = self.service, %fault, "notification failed, will retry");
        })
    }

    fn save(&self) {
        let known = self.watch.told.clone();
        let waiting = self.outbox.waiting().to_vec();
        self.file.set(self.service, ServiceState { known, waiting });
    }
}
