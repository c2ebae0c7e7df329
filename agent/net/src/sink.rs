//! Delivers events to the consumer (the agent) without blocking.
//!
//! Peer traffic may fill most of the queue. Control events may fill all of it, and then a bounded
//! backlog, so a flood of messages cannot displace a `PeerDown`.

use std::{collections::VecDeque, sync::Arc};

use tokio::sync::mpsc;

use crate::{
    counters::{self, Counters},
    event::NetEvent,
    limits::{EVENT_BACKLOG, EVENT_RESERVE},
};

#[derive(Debug)]
pub(crate) struct EventSink {
    queue: mpsc::Sender<NetEvent>,
    backlog: VecDeque<NetEvent>,
    counters: Arc<Counters>,
}

impl EventSink {
    pub(crate) fn new(queue: mpsc::Sender<NetEvent>, counters: Arc<Counters>) -> Self {
        Self { queue, backlog: VecDeque::new(), counters }
    }

    /// Sends an event with a peer's message. Returns false if it was dropped, because the consumer
    /// lags.
    pub(crate) fn try_send_traffic(&mut self, event: NetEvent) -> bool {
        self.flush();
        let has_room = self.backlog.is_empty() && self.queue.capacity() > EVENT_RESERVE;
        let is_sent = has_room && self.queue.try_send(event).is_ok();
        if !is_sent {
            counters::increment(&self.counters.refused_busy);
        }
        is_sent
    }

    /// Sends a control event, or adds it to the backlog if the queue is full.
    pub(crate) fn send_control(&mut self, event: NetEvent) {
        if self.backlog.len() >= EVENT_BACKLOG {
            counters::increment(&self.counters.events_lost);
            tracing::error!("control event lost: the agent has stopped reading");
            return;
        }
        self.backlog.push_back(event);
        self.flush();
    }

    /// Moves events from the backlog into the queue, as far as that has room.
    pub(crate) fn flush(&mut self) {
        while let Some(event) = self.backlog.pop_front() {
            if let Err(mpsc::error::TrySendError::Full(event)) = self.queue.try_send(event) {
                self.backlog.push_front(event);
                return;
            }
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::key::PeerKey;

    fn traffic() -> NetEvent {
        NetEvent::Direct { from: PeerKey([1; 32]), bytes: vec![] }
    }

    #[test]
    fn traffic_leaves_the_reserve_to_control_events_and_these_keep_their_order() {
        let capacity = EVENT_RESERVE + 10;
        let (queue, mut events) = mpsc::channel(capacity);
        let mut sink = EventSink::new(queue, Arc::default());
        assert_eq!((0..100).filter(|_| sink.try_send_traffic(traffic())).count(), 10);
        let count = EVENT_RESERVE + 50;
        let key = |index: usize| PeerKey([u8::try_from(index % 256).unwrap(); 32]);
        (0..count).for_each(|index| sink.send_control(NetEvent::PeerDown(key(index))));
        assert!(!sink.try_send_traffic(traffic()), "parked control events go first");
        let mut seen = Vec::new();
        loop {
            sink.flush();
            let Ok(event) = events.try_recv() else { break };
            seen.push(event);
        }
        let expected = (0..10).map(|_| traffic());
        let expected = expected.chain((0..count).map(|index| NetEvent::PeerDown(key(index))));
        assert_eq!(seen, expected.collect::<Vec<_>>());
    }
}
