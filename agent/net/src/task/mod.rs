//! The network task: one loop that owns the swarm, and serves the requests of the handle.
//!
//! The task never waits for the consumer (the agent, which reads its events), and nothing that a
//! peer sends can end it. The submodules have the handlers for connections, direct messages, gossip
//! and relaying.

mod direct;
mod gossip;
mod peers;
mod relay;

use std::{collections::HashMap, sync::Arc, time::Instant};

use futures::StreamExt;
use libp2p::{
    Multiaddr, PeerId, Swarm, identify, ping, request_response,
    swarm::{ListenError, SwarmEvent},
};
use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};

use crate::{
    address_book::AddressBook,
    behaviour::{NetBehaviour, NetBehaviourEvent},
    codec::{Ack, Frame},
    counters::{self, Counters},
    event::{GossipToken, NetEvent, Verdict, Warning},
    gossip_limiter::GossipLimiter,
    handle::{Control, Outgoing},
    limits::{SHUTDOWN_FLUSH, SHUTDOWN_GRACE, TICK},
    outbox::Outbox,
    rate::RateTable,
    scores::Scores,
    sink::EventSink,
    topic::ProtocolNames,
};

/// Peers are checked, and penalties decay, once a second.
const TICKS_PER_ROUND: u64 = 10;

#[derive(Clone, Copy, Debug)]
struct ConnectedPeer {
    since: Instant,
    /// Whether the peer has announced the right network id, and `PeerUp` has been reported.
    verified: bool,
    /// Whether a connection goes through the Lightning node, which does not report when the peer
    /// stops.
    over_lightning: bool,
}

/// The queues from the handle.
pub(crate) struct Inbox {
    pub(crate) outgoing: mpsc::Receiver<Outgoing>,
    pub(crate) control: mpsc::Receiver<Control>,
    pub(crate) verdicts: mpsc::Receiver<(GossipToken, Verdict)>,
    pub(crate) stop: watch::Receiver<bool>,
}

pub(crate) struct NetworkTask {
    pub(crate) swarm: Swarm<NetBehaviour>,
    pub(crate) inbox: Inbox,
    pub(crate) sink: EventSink,
    pub(crate) counters: Arc<Counters>,
    pub(crate) names: ProtocolNames,
    pub(crate) address_book: AddressBook,
    pub(crate) outbox: Outbox,
    pub(crate) limiter: GossipLimiter,
    pub(crate) direct_rates: RateTable<PeerId>,
    pub(crate) relay_rates: RateTable<PeerId>,
    pub(crate) peers: Peers,
    pub(crate) listening: watch::Sender<Vec<Multiaddr>>,
    pub(crate) ticks: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Peers {
    connected: HashMap<PeerId, ConnectedPeer>,
    /// The peers of other networks that were reported recently, and when.
    foreign: HashMap<PeerId, Instant>,
    scores: Scores,
}

impl NetworkTask {
    /// Runs until told to stop, until every handle is gone, or until the consumer is gone.
    pub(crate) async fn run(mut self) {
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                _ = self.inbox.stop.changed() => break,
                Some((token, verdict)) = self.inbox.verdicts.recv() => {
                    self.apply_verdict(&token, verdict);
                }
                outgoing = self.inbox.outgoing.recv() => match outgoing {
                    Some(outgoing) => self.send(outgoing),
                    None => break,
                },
                Some(control) = self.inbox.control.recv() => self.control(control),
                event = self.swarm.select_next_some() => self.on_swarm(event),
                _ = tick.tick() => {
                    self.tick();
                    if self.sink.is_closed() {
                        break;
                    }
                }
            }
        }
        self.drain().await;
    }

    /// Sends the messages that are already queued, for at most [`SHUTDOWN_GRACE`].
    async fn drain(&mut self) {
        while let Ok(outgoing) = self.inbox.outgoing.try_recv() {
            self.send(outgoing);
        }

        let flush = sleep(SHUTDOWN_FLUSH);
        let grace = sleep(SHUTDOWN_GRACE);
        tokio::pin!(flush, grace);
        while !flush.is_elapsed() || !self.outbox.is_idle() {
            tokio::select! {
                event = self.swarm.select_next_some() => self.on_swarm(event),
                () = &mut flush, if !flush.is_elapsed() => {}
                () = &mut grace => return,
            }
        }
    }

    fn apply_queued_verdicts(&mut self) {
        while let Ok((token, verdict)) = self.inbox.verdicts.try_recv() {
            self.apply_verdict(&token, verdict);
        }
    }

    /// Sends a message. The pending control requests and verdicts are applied first, because the
    /// caller may have queued them before it.
    fn send(&mut self, outgoing: Outgoing) {
        while let Ok(control) = self.inbox.control.try_recv() {
            self.control(control);
        }
        self.apply_queued_verdicts();
        match outgoing {
            Outgoing::Direct { to, message } => self.send_direct(to, message),
            Outgoing::Public { to, message } => self.send_or_relay(to, message),
            Outgoing::Publish { topic, message } => self.publish(topic, message.bytes),
        }
    }

    fn tick(&mut self) {
        self.ticks = self.ticks.wrapping_add(1);
        self.sink.flush();
        if self.ticks.is_multiple_of(TICKS_PER_ROUND) {
            self.decay_penalties();
            self.disconnect_unidentified_peers();
            self.disconnect_unsubscribed_peers();
        }
    }

    fn on_swarm(&mut self, event: SwarmEvent<NetBehaviourEvent>) {
        match event {
            SwarmEvent::Behaviour(event) => self.on_behaviour(event),
            SwarmEvent::NewListenAddr { address, .. } => {
                self.listening.send_modify(|all| all.push(address.clone()));
                self.sink.send_control(NetEvent::Listening(address));
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                self.listening.send_modify(|all| all.retain(|known| *known != address));
            }
            SwarmEvent::ListenerClosed { reason: Err(error), .. }
            | SwarmEvent::ListenerError { error, .. } => {
                let reason = peers::sanitize(&error.to_string(), 256);
                self.sink.send_control(NetEvent::Warning(Warning::ListenerClosed { reason }));
            }
            SwarmEvent::ConnectionEstablished { peer_id, endpoint, .. } => {
                self.on_connected(peer_id, &endpoint);
            }
            SwarmEvent::ConnectionClosed { peer_id, num_established: 0, cause, .. } => {
                tracing::debug!(peer = %peer_id, ?cause, "disconnected");
                self.on_disconnected(peer_id);
            }
            SwarmEvent::OutgoingConnectionError { peer_id: Some(peer), error, .. } => {
                self.on_dial_failed(peer, &error);
            }
            SwarmEvent::IncomingConnectionError { error, send_back_addr, .. } => {
                counters::increment(&self.counters.refused_connections);
                if let ListenError::Denied { cause } = &error {
                    tracing::debug!(from = %send_back_addr, %cause, "connection refused");
                }
            }
            _ => {}
        }
    }

    fn on_behaviour(&mut self, event: NetBehaviourEvent) {
        match event {
            NetBehaviourEvent::Gossip(event) => self.on_gossip(event),
            NetBehaviourEvent::Direct(event) => self.on_direct(event),
            NetBehaviourEvent::Identify(identify::Event::Received { peer_id, info, .. }) => {
                self.on_identified(peer_id, &info);
            }
            NetBehaviourEvent::Ping(ping::Event { connection, result: Err(error), .. }) => {
                tracing::debug!(%error, "closing a connection after a ping timeout");
                self.swarm.close_connection(connection);
            }
            #[cfg(feature = "mdns")]
            NetBehaviourEvent::Mdns(libp2p::mdns::Event::Discovered(found)) => {
                found.into_iter().for_each(|(peer, address)| self.address_book.add(&peer, address));
            }
            _ => {}
        }
    }
}

type DirectEvent = request_response::Event<Frame, Ack>;
