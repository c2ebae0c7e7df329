//! A node under test, which answers gossip automatically and can wait for events.
//!
//! Events that a test has not asked for stay queued, in order.

use std::{collections::VecDeque, time::Duration};

use debal_net::{
    Multiaddr, NetConfig, NetEvent, NetHandle, NetLimits, PeerKey, Topic, Verdict, start,
};
use tokio::{sync::mpsc, time::timeout};
use zeroize::Zeroizing;

/// Only a test that fails waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The network id of ordinary nodes.
pub const NETWORK: [u8; 32] = [0xd5; 32];

pub struct Node {
    pub handle: NetHandle,
    pub key: PeerKey,
    pub address: Multiaddr,
    events: mpsc::Receiver<NetEvent>,
    pending: VecDeque<NetEvent>,
    /// The answer to all gossip.
    pub verdict: Verdict,
}

/// A configuration for a loopback node whose identity is drawn from `seed`.
pub fn config(seed: u8) -> NetConfig {
    NetConfig {
        secret: Zeroizing::new([seed; 32]),
        network: NETWORK,
        listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()],
        lightning: None,
        limits: NetLimits::default(),
        loopback: true,
        dial_ip: true,
    }
}

impl Node {
    pub async fn start(config: NetConfig) -> Self {
        let listens = !config.listen.is_empty();
        let (handle, events) = start(config).await.unwrap();
        let key = handle.local_key();
        let address = "/memory/0".parse().unwrap();
        let pending = VecDeque::new();
        let mut node = Self { handle, key, address, events, pending, verdict: Verdict::Accept };
        if !listens {
            return node;
        }
        node.address = node
            .wait("listening", |event| match event {
                NetEvent::Listening(address) => Some(address.clone()),
                _ => None,
            })
            .await;
        node
    }

    /// A node that has dialled `others`. They take part in each other's gossip.
    pub async fn join(seed: u8, others: &[&Self]) -> Self {
        let node = Self::start(config(seed)).await;
        for other in others {
            node.connect(other, other.address.clone());
        }
        node
    }

    /// Admits both nodes to each other's gossip, and dials the other one.
    pub fn connect(&self, other: &Self, address: Multiaddr) {
        other.handle.set_app_score(self.key, 0.0);
        self.handle.set_app_score(other.key, 0.0);
        self.handle.dial(other.key, vec![address]);
    }

    /// Waits for the first event, queued or new, that `pick` accepts.
    pub async fn wait<T>(&mut self, what: &str, pick: impl Fn(&NetEvent) -> Option<T>) -> T {
        let old = self.pending.iter().position(|event| pick(event).is_some());
        if let Some(event) = old.and_then(|position| self.pending.remove(position)) {
            return pick(&event).unwrap();
        }
        let waited = timeout(TIMEOUT, async {
            loop {
                let event = self.events.recv().await.expect("the network task ended");
                self.answer_gossip(&event);
                if let Some(picked) = pick(&event) {
                    return picked;
                }
                self.pending.push_back(event);
            }
        });
        match waited.await {
            Ok(picked) => picked,
            Err(_) => panic!("no {what} at {}; seen: {:?}", self.key, self.pending),
        }
    }

    fn answer_gossip(&self, event: &NetEvent) {
        if let NetEvent::Gossip { token, .. } = event {
            self.handle.verdict(*token, self.verdict);
        }
    }

    pub async fn peer_up(&mut self, peer: PeerKey) {
        self.wait("peer up", |event| (*event == NetEvent::PeerUp(peer)).then_some(())).await;
    }

    pub async fn peer_down(&mut self, peer: PeerKey) {
        self.wait("peer down", |event| (*event == NetEvent::PeerDown(peer)).then_some(())).await;
    }

    pub async fn direct(&mut self, sender: PeerKey) -> Vec<u8> {
        self.wait("direct message", |event| match event {
            NetEvent::Direct { from, bytes } if *from == sender => Some(bytes.clone()),
            _ => None,
        })
        .await
    }

    /// Waits for gossip with exactly this payload; returns its source.
    pub async fn gossip(&mut self, on: Topic, payload: &[u8]) -> PeerKey {
        self.wait("gossip", |event| match event {
            NetEvent::Gossip { topic, source, bytes, .. } if *topic == on && bytes == payload => {
                Some(*source)
            }
            _ => None,
        })
        .await
    }

    /// The events that have arrived and were not consumed. They stay queued.
    pub fn seen(&mut self) -> Vec<NetEvent> {
        while let Ok(event) = self.events.try_recv() {
            self.answer_gossip(&event);
            self.pending.push_back(event);
        }
        self.pending.iter().cloned().collect()
    }

    /// How many of the gossip messages already received `pick` accepts.
    pub fn count_gossip(&mut self, pick: impl Fn(&[u8]) -> bool) -> usize {
        let seen = self.seen();
        let picked = seen.iter().filter(|event| match event {
            NetEvent::Gossip { bytes, .. } => pick(bytes),
            _ => false,
        });
        picked.count()
    }

    /// Returns the receiver, for tests that read the events themselves.
    pub fn into_events(self) -> (NetHandle, mpsc::Receiver<NetEvent>) {
        (self.handle, self.events)
    }
}

/// Publishes until `listener` receives a message, because a new connection needs a moment to
/// exchange subscriptions. Every attempt has different bytes, so that none is a duplicate.
pub async fn warm_up(publisher: &mut Node, listener: &mut Node, topic: Topic) {
    let limit = TIMEOUT / 2;
    let heard = timeout(limit, async {
        for attempt in 0_u64.. {
            let mut bytes = b"warm up ".to_vec();
            bytes.extend_from_slice(&attempt.to_be_bytes());
            let _ = publisher.handle.publish(topic, bytes);
            let waited = timeout(Duration::from_millis(500), async {
                listener
                    .wait("warm up", |event| match event {
                        NetEvent::Gossip { topic: on, bytes, .. } => {
                            (*on == topic && bytes.starts_with(b"warm up ")).then_some(())
                        }
                        _ => None,
                    })
                    .await;
            });
            if waited.await.is_ok() {
                return;
            }
        }
    });
    assert!(heard.await.is_ok(), "the topic {topic:?} never carried anything");
}

/// Waits until `condition` holds, for figures that no event announces.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    debal_test_support::wait_for_async(what, TIMEOUT, async || condition()).await;
}
