//! The libp2p network between agents, over TCP or custom Lightning messages.
//!
//! Start with [`start`], which returns a [`NetHandle`] for sending and a receiver of [`NetEvent`]s.
//! Direct messages use request-response. Gossip uses gossipsub, and is relayed only after the
//! caller has accepted it. The caller chooses whom to dial, and only peers with a score of 0 or
//! more ([`NetHandle::set_app_score`]) take part in gossip.
//!
//! The handle passes requests to one task (`task`), which owns the libp2p swarm. `transport` and
//! `lightning` make its connections, and `behaviour` combines the protocols that run on them.
//! [`limits`] has the sizes, timeouts and rates.
//!
//! Payloads are opaque bytes. Every queue is bounded, the network never waits for its caller, and
//! no memory is reserved for a size that a peer has merely announced.

mod address_book;
mod behaviour;
mod codec;
mod config;
mod counters;
mod dialer;
mod event;
mod gossip;
mod gossip_limiter;
mod handle;
mod key;
mod lightning;
pub mod limits;
mod outbox;
mod prefix_limiter;
mod rate;
mod scores;
mod sink;
mod task;
mod topic;
mod transport;

use std::{
    sync::{Arc, Mutex},
    time::Instant,
};

pub use libp2p::Multiaddr;
use libp2p::{
    Swarm,
    core::upgrade::Version,
    identity::{Keypair, PublicKey},
    swarm,
};
use tokio::sync::{Semaphore, mpsc, watch};
pub use zeroize::Zeroizing;

pub use crate::lightning::Opening;
use crate::{
    behaviour::NetBehaviour,
    counters::Counters,
    handle::Shared,
    rate::{Rate, RateTable, TokenBucket},
    sink::EventSink,
    task::{Inbox, NetworkTask, Peers},
    topic::ProtocolNames,
};
pub use crate::{
    config::{NetConfig, NetError},
    counters::NetCounters,
    event::{GossipToken, NetEvent, PublishFailure, SendFailure, SendRefused, Verdict, Warning},
    handle::NetHandle,
    key::PeerKey,
    lightning::{LightningLink, LightningPeer, LightningTransport},
    limits::{NetLimits, TopicLimits},
    topic::Topic,
};

/// Starts the network in a task of the current tokio runtime. The listening sockets are open when
/// this returns.
///
/// The caller must keep reading the receiver, which holds at most [`limits::EVENT_QUEUE`] events.
/// While it is full, direct messages are refused as "busy", and gossip is ignored.
///
/// # Errors
/// [`NetError`] when the seed, the limits or a listening address cannot be used.
pub async fn start(
    mut config: NetConfig,
) -> Result<(NetHandle, mpsc::Receiver<NetEvent>), NetError> {
    let key = identity(&config)?;
    let counters = Arc::<Counters>::default();
    let names = ProtocolNames::new(&config.network);
    let mut swarm = build_swarm(&key, &names, &mut config, &counters)?;
    config.listen.iter().try_for_each(|address| listen(&mut swarm, address))?;

    let now = Instant::now();
    let (event_sender, events) = mpsc::channel(limits::EVENT_QUEUE);
    let (outgoing, outgoing_receiver) = mpsc::channel(limits::COMMAND_QUEUE);
    let (control, control_receiver) = mpsc::channel(limits::CONTROL_QUEUE);
    let (verdicts, verdict_receiver) = mpsc::channel(limits::VERDICT_QUEUE);
    let (stop, stop_receiver) = watch::channel(false);
    let (stopped_sender, stopped) = watch::channel(false);
    let (listening, addresses) = watch::channel(Vec::new());

    let NetLimits { direct_per_second, direct_burst, .. } = config.limits;
    let task = NetworkTask {
        swarm,
        inbox: Inbox {
            outgoing: outgoing_receiver,
            control: control_receiver,
            verdicts: verdict_receiver,
            stop: stop_receiver,
        },
        sink: EventSink::new(event_sender, Arc::clone(&counters)),
        counters: Arc::clone(&counters),
        names,
        address_book: address_book::AddressBook::default(),
        outbox: outbox::Outbox::default(),
        limiter: gossip_limiter::GossipLimiter::new(&config.limits, now),
        direct_rates: RateTable::new(
            Rate { per_second: direct_per_second, burst: direct_burst },
            now,
        ),
        relay_rates: RateTable::new(limits::RELAY_RATE, now),
        peers: Peers::default(),
        listening,
        ticks: 0,
    };
    tokio::spawn(async move {
        task.run().await;
        stopped_sender.send_replace(true);
    });

    let handle = NetHandle::new(Shared {
        local_key: public_key(&key.public())?,
        publish_rates: Mutex::new(publish_rates(&config.limits, now)),
        limits: config.limits.clone(),
        outgoing,
        control,
        verdicts,
        budget: Arc::new(Semaphore::new(limits::OUTBOUND_BYTES)),
        counters,
        stop,
        stopped,
        addresses,
    });
    Ok((handle, events))
}

fn listen(swarm: &mut Swarm<NetBehaviour>, address: &Multiaddr) -> Result<(), NetError> {
    let listen_error = |reason: String| NetError::Listen { address: address.clone(), reason };
    if let Some(error) = transport::bind_error(address) {
        return Err(listen_error(error.to_string()));
    }
    swarm.listen_on(address.clone()).map(drop).map_err(|error| listen_error(format!("{error:?}")))
}

fn identity(config: &NetConfig) -> Result<Keypair, NetError> {
    let mut seed = config.secret.clone();
    Keypair::ed25519_from_bytes(seed.as_mut_slice())
        .map_err(|error| NetError::BadSecret(error.to_string()))
}

fn public_key(key: &PublicKey) -> Result<PeerKey, NetError> {
    PeerKey::from_peer_id(&key.to_peer_id())
        .ok_or_else(|| NetError::BadSecret("not an ed25519 key".to_owned()))
}

fn publish_rates(limits: &NetLimits, now: Instant) -> [TokenBucket; 4] {
    Topic::ALL.map(|topic| {
        let limits = limits.topic(topic);
        TokenBucket::new(Rate { per_second: limits.per_second, burst: limits.burst }, now)
    })
}

fn build_swarm(
    key: &Keypair,
    names: &ProtocolNames,
    config: &mut NetConfig,
    counters: &Arc<Counters>,
) -> Result<Swarm<NetBehaviour>, NetError> {
    let transport = transport::build(key, counters)?;
    #[cfg(feature = "nat")]
    let (transport, relay) = transport::with_relay(transport, key)?;
    let transport = transport::with_lightning(transport, key, counters, config)?;

    let behaviour = NetBehaviour::new(
        key,
        names,
        config,
        #[cfg(feature = "nat")]
        relay,
    )?;

    let settings = swarm::Config::with_tokio_executor()
        .with_idle_connection_timeout(limits::IDLE_TIMEOUT)
        .with_max_negotiating_inbound_streams(limits::STREAMS_PER_CONNECTION)
        // Each stream has only one possible protocol, so its first message is sent together with
        // the protocol proposal. That halves the latency of a direct message.
        .with_substream_upgrade_protocol_override(Version::V1Lazy);
    Ok(Swarm::new(transport, behaviour, key.public().to_peer_id(), settings))
}
