//! Batches one service's notifications into messages, and decides when each message is due.
//!
//! Notifications below the minimum weight are dropped, and only an alarm ends the wait during quiet
//! hours. The outbox does no IO, and the caller passes the time.

use super::retry::Backoff;
use super::{Message, QuietHours};
use crate::words::{Notification, Weight, span};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The time to wait for further notifications. It is also the minimum time between a message and a
/// following alarm.
const BATCH_DELAY_S: u64 = 5;
/// The minimum time between a message and the next one, unless that has an alarm.
const MESSAGE_INTERVAL_S: u64 = 60;
const MAX_MESSAGE_LINES: usize = 20;
/// Beyond this number, the least important lines are dropped, and only counted.
const MAX_QUEUED_LINES: usize = 200;

/// A delayed line of at least this age states its age.
const SHOW_AGE_AFTER_S: u64 = 600;

/// A line that has not been delivered yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    weight: Weight,
    text: String,
    /// The key that identifies the lasting condition that the line reports, such as an exhausted
    /// budget. `None` for a one-time event.
    key: Option<String>,
    /// The number of occurrences.
    times: u64,
    /// The Unix time of its last occurrence.
    at_s: u64,
    /// Whether a delivery has failed.
    is_delayed: bool,
}

impl Line {
    fn render(&self, now_s: u64) -> String {
        let mut text = self.text.clone();
        if self.times > 1 {
            text += &format!(" ({} times)", self.times);
        }
        let age_s = now_s.saturating_sub(self.at_s);
        if self.is_delayed && age_s >= SHOW_AGE_AFTER_S {
            text += &format!(" ({} ago)", span(age_s));
        }
        text
    }
}

/// The lines for one service. They stay until it has accepted them.
#[derive(Debug, Default)]
pub struct Outbox {
    /// The minimum weight of a notification.
    floor: Weight,
    quiet: Option<QuietHours>,
    waiting: Vec<Line>,
    /// The number of lines that did not fit into `waiting`.
    dropped: u64,
    /// The Unix time at which the outbox stopped being empty.
    first_queued_s: u64,
    /// The Unix time of the last delivery, or 0 before the first.
    last_sent_s: u64,
    backoff: Backoff,
}

impl Outbox {
    /// Creates an outbox with the lines that an earlier run has left `waiting`.
    pub fn new(floor: Weight, quiet: Option<QuietHours>, mut waiting: Vec<Line>) -> Self {
        waiting.retain(|line| line.weight >= floor);
        waiting.iter_mut().for_each(|line| line.is_delayed = true);
        Self { floor, quiet, waiting, ..Self::default() }
    }

    pub fn waiting(&self) -> &[Line] {
        &self.waiting
    }

    /// Queues a notification that is not tied to a lasting condition.
    pub(crate) fn add_event(&mut self, notification: Notification, now_s: u64) {
        self.add(None, notification, now_s);
    }

    pub fn add(
        &mut self,
        key: Option<String>,
        Notification { weight, text }: Notification,
        now_s: u64,
    ) {
        if weight < self.floor {
            return;
        }

        if self.waiting.is_empty() {
            self.first_queued_s = now_s;
            // No line of a failed delivery is left, so its back-off no longer applies.
            self.backoff = Backoff::default();
        }

        // A repeat moves to the end, so that a second outage follows the all-clear of the first.
        let duplicate =
            self.waiting.iter().position(|line| line.weight == weight && line.text == text);
        let times = duplicate.map_or(0, |index| self.waiting.remove(index).times).saturating_add(1);
        if weight == Weight::Alarm && duplicate.is_none() {
            self.backoff = Backoff::default();
        }
        self.waiting.push(Line { weight, text, key, times, at_s: now_s, is_delayed: false });
        self.dropped =
            self.dropped.saturating_add(keep_most_important(&mut self.waiting, MAX_QUEUED_LINES));
    }

    /// Drops the lines whose delivery has failed and whose condition has ended since. `lasting` has
    /// the keys of the conditions that still hold.
    pub(crate) fn retain_conditions(&mut self, lasting: &BTreeSet<String>) {
        self.waiting.retain(|line| {
            !line.is_delayed || line.key.as_ref().is_none_or(|key| lasting.contains(key))
        });
    }

    /// The message to send now, if any. The caller reports its outcome before it adds a line.
    /// `is_refusing` is set while the service persistently refuses messages.
    pub fn due(&mut self, now_s: u64, is_refusing: bool) -> Option<Message> {
        // The clock may have been set back.
        self.first_queued_s = self.first_queued_s.min(now_s);
        self.last_sent_s = self.last_sent_s.min(now_s);

        let weight = self.waiting.iter().map(|line| line.weight).max()?;
        let is_alarm = weight == Weight::Alarm;
        let is_quiet = self.quiet.is_some_and(|quiet| quiet.is_at(now_s));
        let is_batching = now_s < self.first_queued_s.saturating_add(BATCH_DELAY_S);
        if !is_alarm && (is_quiet || is_batching) {
            return None;
        }

        let interval_s = if is_alarm { BATCH_DELAY_S } else { MESSAGE_INTERVAL_S };
        let is_too_soon =
            self.last_sent_s != 0 && now_s < self.last_sent_s.saturating_add(interval_s);
        let may_retry =
            self.backoff.is_over(now_s, is_refusing) || self.has_new_line(now_s, is_refusing);
        if is_too_soon || !may_retry {
            return None;
        }
        compose(self.waiting.clone(), self.dropped, now_s)
    }

    /// Whether a line has arrived that justifies another attempt before the back-off has ended.
    fn has_new_line(&self, now_s: u64, is_refusing: bool) -> bool {
        let min_weight = if is_refusing { Weight::Warning } else { self.floor };
        let is_new = |line: &Line| !line.is_delayed && line.times == 1 && line.weight >= min_weight;
        self.backoff.since_failure_s(now_s) >= MESSAGE_INTERVAL_S && self.waiting.iter().any(is_new)
    }

    /// The message without the lines that had failed before, in case those are why it was rejected.
    /// All lines are tried together first, to keep them in order after an outage.
    pub fn new_lines(&self, now_s: u64) -> Option<Message> {
        let new: Vec<Line> = self.waiting.iter().filter(|line| !line.is_delayed).cloned().collect();
        if new.len() < self.waiting.len() { compose(new, 0, now_s) } else { None }
    }

    pub(crate) fn delivered_new_lines(&mut self, now_s: u64) {
        self.waiting.retain(|line| line.is_delayed);
        self.last_sent_s = now_s;
    }

    pub fn delivered(&mut self, now_s: u64) {
        *self = Self { last_sent_s: now_s, ..Self::new(self.floor, self.quiet, Vec::new()) };
    }

    pub fn failed(&mut self, now_s: u64) {
        self.backoff.fail(now_s);
        self.waiting.iter_mut().for_each(|line| line.is_delayed = true);
    }
}

/// Builds a message from the most important lines. `dropped` counts the lines that did not fit into
/// the queue.
fn compose(mut lines: Vec<Line>, dropped: u64, now_s: u64) -> Option<Message> {
    let more = keep_most_important(&mut lines, MAX_MESSAGE_LINES).saturating_add(dropped);
    // The most severe come first, and otherwise the oldest.
    lines.sort_by_key(|line| std::cmp::Reverse(line.weight));
    let weight = lines.first()?.weight;

    let mut text = lines.iter().map(|line| line.render(now_s)).collect::<Vec<_>>().join("\n");
    if more > 0 {
        text = format!("{text}\nand {more} more");
    }
    Some(Message { weight, title: format!("DEBAL: {}", weight.name()), text })
}

/// Keeps the most severe lines and, of those, the newest. Returns the number of the others.
fn keep_most_important(lines: &mut Vec<Line>, limit: usize) -> u64 {
    let excess = lines.len().saturating_sub(limit);
    for _ in 0..excess {
        // Among lines of the same second, the last is dropped first. Such lines come from the
        // agent's to-do list, which has the most valuable items first.
        let last_first = lines.iter().enumerate().rev();
        let least_important = last_first.min_by_key(|(_, line)| (line.weight, line.at_s));
        if let Some((index, _)) = least_important {
            lines.remove(index);
        }
    }
    excess as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Outbox {
        fn take(&mut self, now_s: u64) -> Option<Message> {
            self.due(now_s, false).inspect(|_| self.delivered(now_s))
        }
    }

    fn notification(weight: Weight, text: &str) -> Notification {
        Notification { weight, text: text.to_owned() }
    }

    #[test]
    fn a_corrected_clock_delays_a_message_by_one_pause_at_most() {
        let mut outbox = Outbox::new(Weight::Notice, None, Vec::new());
        outbox.add_event(notification(Weight::Alarm, "sent"), 9_000_000);
        assert!(outbox.take(9_000_000).is_some());
        outbox.add_event(notification(Weight::Warning, "waits"), 9_000_001);
        assert_eq!(outbox.take(1_000), None);
        assert_eq!(outbox.take(1_000 + MESSAGE_INTERVAL_S).unwrap().text, "waits");
    }

    #[test]
    fn lines_are_gathered_and_repeats_are_counted() {
        let mut outbox = Outbox::new(Weight::Notice, None, Vec::new());
        outbox.add_event(notification(Weight::Info, "led"), 100);
        assert_eq!(outbox.take(200), None, "below the floor");
        outbox.add_event(notification(Weight::Notice, "moved"), 200);
        outbox.add_event(notification(Weight::Warning, "away"), 201);
        outbox.add_event(notification(Weight::Notice, "moved"), 202);
        assert_eq!(outbox.take(204), None);
        let message = outbox.take(205).unwrap();
        assert_eq!(message.text, "away\nmoved (2 times)");
        assert_eq!(message.title, "DEBAL: warning");
        outbox.add_event(notification(Weight::Warning, "again"), 206);
        assert_eq!(outbox.take(264), None, "a message a minute");
        assert!(outbox.take(265).is_some());
    }

    #[test]
    fn during_quiet_hours_only_alarms_are_sent_and_the_rest_afterwards() {
        let quiet = QuietHours::try_from("22:00-06:30".to_owned()).unwrap();
        let mut outbox = Outbox::new(Weight::Notice, Some(quiet), Vec::new());
        let night_s = 23 * 3_600;
        let morning_s = 86_400 + 6 * 3_600 + 1_800;
        outbox.add_event(notification(Weight::Warning, "away"), night_s);
        assert_eq!(outbox.take(night_s + 60), None);
        assert_eq!(outbox.take(morning_s - 1), None);
        assert_eq!(outbox.take(morning_s).unwrap().text, "away");
        outbox.add_event(notification(Weight::Alarm, "frozen"), night_s + 86_400);
        assert_eq!(outbox.take(night_s + 86_405).unwrap().weight, Weight::Alarm);
    }

    #[test]
    fn a_flood_becomes_one_message_of_bounded_length() {
        let mut outbox = Outbox::new(Weight::Notice, None, Vec::new());
        for index in 0..1_000 {
            outbox.add_event(notification(Weight::Notice, &format!("line {index}")), 100);
        }
        let message = outbox.take(200).unwrap();
        assert_eq!(message.text.lines().count(), MAX_MESSAGE_LINES + 1);
        assert!(message.text.ends_with("and 980 more"), "{}", message.text);
        assert_eq!(outbox.take(900), None);
    }

    #[test]
    fn a_failed_message_is_retried_in_order_without_the_conditions_that_have_ended() {
        let mut outbox = Outbox::new(Weight::Notice, None, Vec::new());
        for text in ["offline", "online", "offline"] {
            outbox.add_event(notification(Weight::Warning, text), 0);
        }
        for key in ["ended", "lasts"] {
            outbox.add(Some(key.to_owned()), notification(Weight::Warning, key), 0);
        }
        let attempts_s: Vec<u64> = (0..1_000)
            .filter(|now_s| outbox.due(*now_s, false).inspect(|_| outbox.failed(*now_s)).is_some())
            .collect();
        assert_eq!(attempts_s, [5, 10, 20, 40, 80, 160, 320, 620, 920]);

        outbox.retain_conditions(&["lasts".to_owned()].into());
        let text = "online (5 h ago)\noffline (2 times) (5 h ago)\nlasts (5 h ago)";
        assert_eq!(outbox.take(5 * 3_600).unwrap().text, text);
    }

    #[test]
    fn a_lasting_refusal_holds_back_no_new_alarm_or_warning() {
        for (weight, wait_s) in [(Weight::Alarm, 0), (Weight::Warning, 60), (Weight::Notice, 3_600)]
        {
            let mut outbox = Outbox::new(Weight::Notice, None, Vec::new());
            outbox.add_event(notification(Weight::Warning, "refused"), 0);
            outbox.failed(5);
            outbox.failed(700);
            assert_eq!(outbox.new_lines(700), None);

            outbox.add_event(notification(weight, "new"), 700);
            assert_eq!(
                (700..).find(|now_s| outbox.due(*now_s, true).is_some()),
                Some(700 + wait_s)
            );
            assert_eq!(outbox.new_lines(700).unwrap().text, "new");
        }
    }
}
