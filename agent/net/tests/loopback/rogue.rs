//! A misbehaving peer: a libp2p node of the right network that ignores the gossip limits, and
//! writes arbitrary bytes to direct streams.

use std::{io, time::Duration};

use debal_net::{Multiaddr, PeerKey, Topic};
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, StreamExt};
use libp2p::{
    PeerId, StreamProtocol, Swarm, SwarmBuilder, gossipsub, identify, noise,
    request_response::{self, ProtocolSupport},
    swarm::{NetworkBehaviour, SwarmEvent},
    tcp, yamux,
};
use tokio::sync::mpsc;

use crate::node::NETWORK;

/// The data that the rogue writes to a stream.
#[derive(Clone, Debug)]
pub enum RawRequest {
    /// Writes these bytes and waits for an answer.
    Raw(Vec<u8>),
    /// Announces a thousand bytes and writes one every fifth of a second.
    Trickle,
}

#[derive(Clone, Default)]
pub struct RogueCodec;

impl request_response::Codec for RogueCodec {
    type Protocol = StreamProtocol;
    type Request = RawRequest;
    type Response = Vec<u8>;

    async fn read_request<T>(&mut self, _: &StreamProtocol, _: &mut T) -> io::Result<RawRequest>
    where
        T: AsyncRead + Unpin + Send,
    {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn read_response<T>(&mut self, _: &StreamProtocol, io: &mut T) -> io::Result<Vec<u8>>
    where
        T: AsyncRead + Unpin + Send,
    {
        let mut answer = Vec::new();
        io.take(1 << 16).read_to_end(&mut answer).await?;
        Ok(answer)
    }

    async fn write_request<T>(
        &mut self,
        _: &StreamProtocol,
        io: &mut T,
        request: RawRequest,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        match request {
            RawRequest::Raw(bytes) => io.write_all(&bytes).await,
            RawRequest::Trickle => {
                io.write_all(&1000_u32.to_be_bytes()).await?;
                loop {
                    io.write_all(&[0]).await?;
                    io.flush().await?;
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
            }
        }
    }

    async fn write_response<T>(
        &mut self,
        _: &StreamProtocol,
        _: &mut T,
        _: Vec<u8>,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[derive(NetworkBehaviour)]
pub struct RogueBehaviour {
    gossip: gossipsub::Behaviour,
    requests: request_response::Behaviour<RogueCodec>,
    identify: identify::Behaviour,
}

enum Command {
    Publish(Topic, Vec<u8>),
    RawRequest(RawRequest),
}

/// A rogue connected to one victim.
pub struct Rogue {
    pub key: PeerKey,
    commands: mpsc::UnboundedSender<Command>,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The wire name of a topic, written out so that a change breaks the tests.
fn topic_name(topic: Topic) -> gossipsub::IdentTopic {
    let index = Topic::ALL.iter().position(|known| *known == topic).unwrap();
    gossipsub::IdentTopic::new(format!("{index}{}", hex(&NETWORK[..16])))
}

/// The wire name of the direct protocol, written out so that a change breaks the tests.
pub fn direct_name() -> String {
    format!("/debal/direct/1/{}", hex(&NETWORK))
}

fn build(protocol_name: String, identify_as: String) -> Swarm<RogueBehaviour> {
    SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)
        .unwrap()
        .with_behaviour(|key| {
            let config =
                gossipsub::ConfigBuilder::default().max_transmit_size(8 << 20).build().unwrap();
            let signed = gossipsub::MessageAuthenticity::Signed(key.clone());
            let mut gossip = gossipsub::Behaviour::new(signed, config).unwrap();
            for topic in Topic::ALL {
                gossip.subscribe(&topic_name(topic)).unwrap();
            }
            let protocol = StreamProtocol::try_from_owned(protocol_name).unwrap();
            let request_config =
                request_response::Config::default().with_request_timeout(Duration::from_secs(60));
            RogueBehaviour {
                gossip,
                requests: request_response::Behaviour::new(
                    [(protocol, ProtocolSupport::Full)],
                    request_config,
                ),
                identify: identify::Behaviour::new(identify::Config::new(
                    identify_as,
                    key.public(),
                )),
            }
        })
        .unwrap()
        .with_swarm_config(|config| config.with_idle_connection_timeout(Duration::from_secs(60)))
        .build()
}

impl Rogue {
    /// Connects to a victim, and returns once the victim listens to the rogue's gossip.
    pub async fn against(victim: PeerKey, address: &Multiaddr) -> Self {
        Self::speaking(&direct_name(), victim, address).await
    }

    /// Like [`Self::against`], but sends its raw requests on `protocol`.
    pub async fn speaking(protocol: &str, victim: PeerKey, address: &Multiaddr) -> Self {
        let identify_as = format!("/debal/1/{}", hex(&NETWORK));
        let mut swarm = build(protocol.to_owned(), identify_as);
        let key = PeerKey::from_peer_id(swarm.local_peer_id()).unwrap();
        let victim = victim.to_peer_id().unwrap();
        let (commands, inbox) = mpsc::unbounded_channel();
        swarm.dial(address.clone()).unwrap();

        let mut subscribed = 0;
        while subscribed < Topic::ALL.len() {
            let event = swarm.select_next_some().await;
            if let SwarmEvent::Behaviour(RogueBehaviourEvent::Gossip(
                gossipsub::Event::Subscribed { .. },
            )) = event
            {
                subscribed += 1;
            }
        }

        tokio::spawn(run(swarm, inbox, victim));
        Self { key, commands }
    }

    pub fn publish(&self, topic: Topic, bytes: Vec<u8>) {
        let _ = self.commands.send(Command::Publish(topic, bytes));
    }

    pub fn send_raw(&self, request: RawRequest) {
        let _ = self.commands.send(Command::RawRequest(request));
    }
}

async fn run(
    mut swarm: Swarm<RogueBehaviour>,
    mut inbox: mpsc::UnboundedReceiver<Command>,
    victim: PeerId,
) {
    loop {
        tokio::select! {
            _ = swarm.select_next_some() => {}
            command = inbox.recv() => match command {
                Some(Command::Publish(topic, bytes)) => {
                    let _ = swarm.behaviour_mut().gossip.publish(topic_name(topic), bytes);
                }
                Some(Command::RawRequest(request)) => {
                    swarm.behaviour_mut().requests.send_request(&victim, request);
                }
                None => return,
            }
        }
    }
}
