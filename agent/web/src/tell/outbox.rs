//! What is told when: small heaps instead of single lines, nothing below the floor, and at night
//! only alarms.
//!
//! It reads no clock and sends nothing.

use super::{Message, Quiet};
use crate::words::{Said, Weight};

/// So long is waited for more of the same, and at least between two alarms, seconds.
const GATHER_S: u64 = 5;
/// Between two other messages.
const BETWEEN_S: u64 = 60;
/// Lines of a message.
const LINES_MAX: usize = 20;
/// Lines that wait; more are only counted.
const WAITING_MAX: usize = 200;

/// What waits to be told.
#[derive(Debug)]
pub struct Outbox {
    floor: Weight,
    quiet: Option<Quiet>,
    /// Each with how often it happened.
    waiting: Vec<(Said, u64)>,
    more: u64,
    first_s: u64,
    sent_s: u64,
}

impl Outbox {
    pub const fn new(floor: Weight, quiet: Option<Quiet>) -> Self {
        Self { floor, quiet, waiting: Vec::new(), more: 0, first_s: 0, sent_s: 0 }
    }

    /// Takes in what happened.
    pub fn hear(&mut self, said: Said, now_s: u64) {
        if said.weight < self.floor {
            return;
        }
        if self.waiting.is_empty() {
            self.first_s = now_s;
        }
        let room = self.waiting.len() < WAITING_MAX;
        match self.waiting.iter_mut().find(|(known, _)| *known == said) {
            Some((_, times)) => *times = times.saturating_add(1),
            None if room => self.waiting.push((said, 1)),
            None => self.more = self.more.saturating_add(1),
        }
    }

    /// What is to be sent now.
    pub fn due(&mut self, now_s: u64) -> Option<Message> {
        // The clock may have been set back.
        self.first_s = self.first_s.min(now_s);
        self.sent_s = self.sent_s.min(now_s);
        let weight = self.waiting.iter().map(|(said, _)| said.weight).max()?;
        let alarm = weight == Weight::Alarm;
        let rest_s = if alarm { GATHER_S } else { BETWEEN_S };
        let quiet = self.quiet.is_some_and(|quiet| quiet.is_at(now_s));
        let gathered = now_s >= self.first_s.saturating_add(GATHER_S);
        let rested = self.sent_s == 0 || now_s >= self.sent_s.saturating_add(rest_s);
        if !rested || !alarm && (quiet || !gathered) {
            return None;
        }
        self.sent_s = now_s;
        // What matters most comes first; of the same weight, what happened first.
        self.waiting.sort_by_key(|(said, _)| std::cmp::Reverse(said.weight));
        let lines = self.waiting.iter().take(LINES_MAX).map(|(said, times)| match times {
            1 => said.text.clone(),
            _ => format!("{} ({times} times)", said.text),
        });
        let mut text = lines.collect::<Vec<_>>().join("\n");
        let hidden = self.waiting.len().saturating_sub(LINES_MAX) as u64;
        let more = hidden.saturating_add(self.more);
        if more > 0 {
            text = format!("{text}\nand {more} more");
        }
        (self.more, self.waiting) = (0, Vec::new());
        Some(Message { weight, title: format!("DEBAL: {}", weight.name()), text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(weight: Weight, text: &str) -> Said {
        Said { weight, text: text.to_owned() }
    }

    #[test]
    fn a_corrected_clock_delays_a_message_by_one_pause_at_most() {
        let mut outbox = Outbox::new(Weight::Notice, None);
        outbox.hear(said(Weight::Alarm, "sent"), 9_000_000);
        assert!(outbox.due(9_000_000).is_some());
        outbox.hear(said(Weight::Warning, "waits"), 9_000_001);
        assert_eq!(outbox.due(1_000), None);
        assert_eq!(outbox.due(1_000 + BETWEEN_S).unwrap().text, "waits");
    }

    #[test]
    fn lines_are_gathered_and_repeats_are_counted() {
        let mut outbox = Outbox::new(Weight::Notice, None);
        outbox.hear(said(Weight::Info, "led"), 100);
        assert_eq!(outbox.due(200), None, "below the floor");
        outbox.hear(said(Weight::Notice, "moved"), 200);
        outbox.hear(said(Weight::Warning, "away"), 201);
        outbox.hear(said(Weight::Notice, "moved"), 202);
        assert_eq!(outbox.due(204), None);
        let message = outbox.due(205).unwrap();
        assert_eq!(message.text, "away\nmoved (2 times)");
        assert_eq!(message.title, "DEBAL: warning");
        outbox.hear(said(Weight::Warning, "again"), 206);
        assert_eq!(outbox.due(264), None, "a message a minute");
        assert!(outbox.due(265).is_some());
    }

    #[test]
    fn at_night_only_alarms_ring_and_the_rest_is_told_in_the_morning() {
        let quiet = Quiet::try_from("22:00-06:30".to_owned()).unwrap();
        let mut outbox = Outbox::new(Weight::Notice, Some(quiet));
        let (night_s, morning_s) = (23 * 3_600, 86_400 + 6 * 3_600 + 1_800);
        outbox.hear(said(Weight::Warning, "away"), night_s);
        assert_eq!(outbox.due(night_s + 60), None);
        assert_eq!(outbox.due(morning_s - 1), None);
        assert_eq!(outbox.due(morning_s).unwrap().text, "away");
        outbox.hear(said(Weight::Alarm, "frozen"), night_s + 86_400);
        assert_eq!(outbox.due(night_s + 86_405).unwrap().weight, Weight::Alarm);
    }

    #[test]
    fn a_flood_becomes_one_message_of_bounded_length() {
        let mut outbox = Outbox::new(Weight::Notice, None);
        for index in 0..1_000 {
            outbox.hear(said(Weight::Notice, &format!("line {index}")), 100);
        }
        let message = outbox.due(200).unwrap();
        assert_eq!(message.text.lines().count(), LINES_MAX + 1);
        assert!(message.text.ends_with("and 980 more"), "{}", message.text);
        assert_eq!(outbox.due(900), None);
    }
}
