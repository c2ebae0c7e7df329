//! Swaps in the daemon: their journal, their wallet, their turns and their messages.
//!
//! What a swap does next is the word of `debal_swap`.

mod alerts;
pub(crate) mod recover;
mod shown;

use crate::api::{Answers, Service};
use crate::config::{AgentConfig, ConfigError, NodeAccess};
use crate::legs::Members;
use crate::lightning::Attached;
use crate::start_error::StartError;
use debal_htlc::HtlcNode;
use debal_ldk_client::LdkNode;
use debal_net::{NetEvent, PeerKey};
use debal_protocol::NodeId;
use debal_settle::wallet::{ClnWallet, LndWallet};
use debal_store::{OpenOptions, RealDisk};
use debal_swap::{Book, Error, Hashes, Message, Network, Policy, Swapper, Wallet, shortfall_sat};
use futures::StreamExt as _;
use shown::{Board, Drained};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// In the data directory.
const DIRECTORY: &str = "swaps";
/// Messages that wait. More are dropped: their senders repeat them.
const QUEUE: usize = 64;
/// Turns in an epoch. With epochs of ten minutes that is one a minute.
const TURNS: u64 = 10;

/// The swapper with the node that it works on.
pub(crate) type Opened = (Swapper, Arc<dyn HtlcNode>, Members);

fn invalid(error: impl std::fmt::Display) -> StartError {
    ConfigError::Invalid(format!("swaps: {error}")).into()
}

/// Opens the swaps of an agent that makes them, or once did.
pub(crate) fn open(
    config: &AgentConfig,
    policy: Policy,
    attached: Option<&Attached>,
    options: OpenOptions,
) -> Result<Option<Opened>, StartError> {
    let directory = config.data_dir.join(DIRECTORY);
    if !policy.enabled && !directory.exists() {
        return Ok(None);
    }
    let doing = format!("open {}", directory.display());
    let disk = RealDisk::new(&directory).map_err(StartError::io(&doing))?;
    let book = Book::open(disk, options.create()).map_err(std::io::Error::other);
    let book = book.map_err(StartError::io(doing))?;
    let Some((attached, lightning)) = attached.zip(config.lightning.as_ref()) else {
        if policy.enabled || !book.is_settled() {
            let text = "new and open swaps need lightning.settle and a network over Lightning";
            return Err(invalid(text));
        }
        return Ok(None);
    };
    let (node, members) = attached.shared();
    let swapper = Swapper::new(Arc::clone(&node), wallet(&lightning.node)?, book, policy);
    Ok(Some((swapper.with_seed(recover::seed(config)?), node, members)))
}

fn wallet(access: &NodeAccess) -> Result<Arc<dyn Wallet>, StartError> {
    Ok(match access {
        NodeAccess::Ldk { address, token } => {
            Arc::new(LdkNode::at(address, token).map_err(invalid)?)
        }
        NodeAccess::Lnd(place) => {
            let config = place.config(debal_lnd::Prefer::Grpc).map_err(invalid)?;
            Arc::new(LndWallet::new(config).map_err(invalid)?)
        }
        NodeAccess::Cln { socket } => {
            Arc::new(ClnWallet::new(socket.clone(), debal_cln::Limits::default()))
        }
    })
}

/// Starts the turns. Returns what answers on the control socket, with swaps added.
pub(crate) fn start(
    swaps: Option<Swaps>,
    service: &Arc<Service>,
    epoch_ms: u64,
) -> (Arc<dyn Answers>, Option<JoinHandle<()>>) {
    let Some(swaps) = swaps else { return (Arc::clone(service) as _, None) };
    let board = Arc::new(Board::new(Arc::clone(service), swaps.swapper.rows()));
    let every = Duration::from_millis((epoch_ms / TURNS).clamp(250, 60_000));
    (Arc::clone(&board) as _, Some(tokio::spawn(swaps.run(board, every))))
}

/// The swaps of a running agent.
pub(crate) struct Swaps {
    swapper: Swapper,
    node: Arc<dyn HtlcNode>,
    members: Members,
    heard: mpsc::Receiver<(NodeId, Message)>,
}

impl Swaps {
    /// Takes members' messages about swaps out of the network's events, and passes the rest on.
    pub(crate) fn listen(
        opened: Option<Opened>,
        mut events: mpsc::Receiver<NetEvent>,
    ) -> (Option<Self>, mpsc::Receiver<NetEvent>) {
        let Some((swapper, node, members)) = opened else { return (None, events) };
        let ((tell, heard), (pass, rest)) = (mpsc::channel(QUEUE), mpsc::channel(QUEUE));
        let known = members.clone();
        tokio::spawn(async move {
            loop {
                let event = tokio::select! {
                    event = events.recv() => event,
                    () = pass.closed() => None,
                };
                let Some(event) = event else { return };
                if let NetEvent::Direct { from, bytes } = &event
                    && known.key(&NodeId(from.0)).is_some()
                    && let Some(message) = Message::decode(bytes)
                {
                    let _ = tell.try_send((NodeId(from.0), message));
                } else if pass.send(event).await.is_err() {
                    return;
                }
            }
        });
        (Some(Self { swapper, node, members, heard }), rest)
    }

    /// The hashes that cycles have to leave alone.
    pub(crate) fn hashes(swaps: Option<&Self>) -> Hashes {
        swaps.map(|swaps| swaps.swapper.hashes()).unwrap_or_default()
    }

    async fn run(mut self, board: Arc<Board>, every: Duration) {
        let (service, enabled) = (&board.service, self.swapper.policy.enabled);
        let mut ticks = tokio::time::interval(every);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut changes = self.node.changes().fuse();
        loop {
            let (due, heard) = tokio::select! {
                _ = ticks.tick() => (true, None),
                Some(heard) = self.heard.recv() => (false, Some(heard)),
                Some(hash) = changes.next() => {
                    if !self.swapper.follows(hash) {
                        continue;
                    }
                    (false, None)
                }
            };
            let _working = board.working.lock().await;
            let Ok(status) = service.driver.look(|node, now| node.status(now)).await else {
                return;
            };
            let active = status.rebalancing && !status.draining && !*service.stop.borrow();
            self.swapper.policy.enabled = enabled && active;
            let mut outcome =
                alerts::report(&mut self.swapper, &self.members, &service.driver).await;
            // Only an agreement calls for a turn at once: its funding is to be published.
            let turn = matches!(heard, None | Some((_, Message::Agree(..))));
            if let Some((from, message)) = heard
                && let Some(peer) = self.members.key(&from)
            {
                outcome = outcome.and(self.swapper.hear(peer, message).await);
            }
            if turn {
                outcome = outcome.and(self.swapper.turn().await);
            }
            if due {
                outcome = outcome.and(self.buy(service).await.map(|found| board.drained(found)));
                if changes.is_done() {
                    changes = self.node.changes().fuse();
                }
            }
            board.show(self.swapper.rows(), outcome.err());
            self.send(service);
        }
    }

    /// Asks for balance where cycles cannot bring it; returns the channels that stay drained.
    async fn buy(&mut self, service: &Service) -> Result<Vec<Drained>, Error> {
        let mut drained = Vec::new();
        if !self.swapper.policy.enabled {
            return Ok(drained);
        }
        let all = self.node.channels().await?.channels.into_iter();
        let ours: Vec<_> = all.filter_map(|it| Some((self.members.node(&it.peer)?, it))).collect();
        let summaries = service.driver.look(|node, _| node.summaries()).await.unwrap_or_default();
        let network = Network::new(service.node, &ours, &summaries);
        for (peer, channel) in &ours {
            let Some(lacks_sat) = shortfall_sat(channel) else { continue };
            // Just after a start, no cycle would seem possible anywhere.
            let why = if summaries.iter().all(|(node, _)| node != peer) {
                "waiting for the peer's summary".to_owned()
            } else if network.by_cycles_sat(*peer) >= lacks_sat {
                "cycles can refill it for nothing".to_owned()
            } else {
                match self.swapper.buy(channel, lacks_sat).await {
                    Ok(()) => self.swapper.answer(channel.channel).unwrap_or_default().to_owned(),
                    Err(error) => error.to_string(),
                }
            };
            drained.push(Drained { channel: channel.channel.to_string(), lacks_sat, why });
        }
        Ok(drained)
    }

    fn send(&mut self, service: &Service) {
        for (peer, message) in self.swapper.outgoing() {
            if let Some((to, bytes)) = self.members.node(&peer).zip(message.encode().ok())
                && let Err(error) = service.net.send(PeerKey(to.0), bytes)
            {
                tracing::debug!(to = %to.short(), %error, "a message about a swap was not sent");
            }
        }
    }
}
