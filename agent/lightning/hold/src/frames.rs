//! Queues *frames*, the custom peer messages in which DEBAL agents talk to each other, until our
//! own agent polls for them.
//!
//! Any peer can send them, so the queue is bounded, and they are never parsed or written to disk.
//! The agent notices a dropped frame by the gap that it leaves.

use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The custom message type of a frame, in hex.
const TYPE: &str = "debd";
/// The most hex digits that are queued for one peer. This is enough for 17 groups in common with
/// it, each of which may have 64 KiB unacknowledged.
const PEER_DIGITS_MAX: usize = 3 << 20;
/// The most hex digits that are queued for all peers together.
const DIGITS_MAX: usize = 12 << 20;

#[derive(Default)]
pub(crate) struct Frames {
    queue: Vec<(String, String)>,
    /// The hex digits that are queued for each peer.
    digits: BTreeMap<String, usize>,
    total: usize,
    /// The id of the agent's poll, while it waits for a frame.
    waiting: Option<Value>,
}

impl Frames {
    /// Queues the frame of a `custommsg` notification. If a poll was waiting, returns its id and
    /// its result.
    pub(crate) fn receive(&mut self, params: &Value) -> Option<(Value, Value)> {
        let message = params.get("custommsg").unwrap_or(params);
        let text = |name: &str| message.get(name).and_then(Value::as_str);
        let peer = text("peer_id")?;
        let payload = text("payload")?;

        let size = peer.len().saturating_add(payload.len());
        let of_peer = self.digits.get(peer).copied().unwrap_or(0).saturating_add(size);
        let total = self.total.saturating_add(size);
        if !payload.starts_with(TYPE) || of_peer > PEER_DIGITS_MAX || total > DIGITS_MAX {
            return None;
        }

        self.digits.insert(peer.to_owned(), of_peer);
        self.total = total;
        self.queue.push((peer.to_owned(), payload.to_owned()));
        self.waiting.take().map(|request| (request, self.take()))
    }

    /// Handles the agent's poll, and returns the id and result of the poll that can be answered
    /// now. If frames are queued, that is this one. Otherwise this poll waits, and an earlier one
    /// that was still waiting gets an empty result, since it has timed out at the agent.
    pub(crate) fn request(&mut self, request: Value) -> Option<(Value, Value)> {
        let answered =
            if self.queue.is_empty() { self.waiting.replace(request) } else { Some(request) };
        answered.map(|request| (request, self.take()))
    }

    fn take(&mut self) -> Value {
        self.digits.clear();
        self.total = 0;
        json!({"frames": std::mem::take(&mut self.queue)})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(peer: &str, payload: &str) -> Value {
        json!({"custommsg": {"peer_id": peer, "payload": payload}})
    }

    #[test]
    fn frames_keep_their_order_and_answer_the_request_that_waits() {
        let mut frames = Frames::default();
        assert_eq!(frames.request(json!(1)), None);
        assert_eq!(frames.request(json!(2)), Some((json!(1), json!({"frames": []}))));
        assert_eq!(frames.receive(&message("a", "debb00")), None);
        let first = json!({"frames": [["a", "debd01"]]});
        assert_eq!(frames.receive(&message("a", "debd01")), Some((json!(2), first)));
        ["debd02", "debd03"].iter().for_each(|it| drop(frames.receive(&message("a", it))));
        let rest = json!({"frames": [["a", "debd02"], ["a", "debd03"]]});
        assert_eq!(frames.request(json!(3)), Some((json!(3), rest)));
    }

    #[test]
    fn a_flooding_peer_leaves_room_for_the_others() {
        let mut frames = Frames::default();
        let large = format!("debd{}", "00".repeat(60_000));
        (0..100).for_each(|_| drop(frames.receive(&message("flood", &large))));
        frames.receive(&message("member", "debd01"));
        let peers: Vec<&str> = frames.queue.iter().map(|(peer, _)| peer.as_str()).collect();
        assert_eq!(peers, [vec!["flood"; 26], vec!["member"]].concat());
    }
}
