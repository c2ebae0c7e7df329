//! Swaps in the daemon: their journal, their wallet, their turns and their messages.
//!
//! The state machine is in `debal_swap`. Whether to buy is the liquidity manager's decision.

mod alerts;
mod purchases;
pub(crate) mod recover;
mod shown;

pub(crate) use purchases::Buyer;

use crate::api::{Answers, Service};
use crate::config::{AgentConfig, ConfigError, NodeAccess};
use crate::error::StartError;
use crate::task;
use crate::v1::legs::Members;
use crate::v1::lightning::Attached;
use debal_htlc::HtlcNode;
use debal_ldk_client::LdkNode;
use debal_net::{NetEvent, PeerKey};
use debal_protocol::NodeId;
use debal_settle::wallet::{ClnWallet, LndWallet};
use debal_store::{OpenOptions, RealDisk};
use debal_swap::{Book, Hashes, Message, Policy, Swapper, Wallet};
use futures::StreamExt as _;
use purchases::{Purchases, Request};
use shown::Board;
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
            let text = "new and open swaps need lightning.settle and a network that settles over Lightning";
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
    history: &crate::store::HistoryWriter,
    epoch_ms: u64,
    below_ppm: u32,
) -> (Arc<dyn Answers>, Option<JoinHandle<()>>) {
    let Some(swaps) = swaps else { return (Arc::clone(service) as _, None) };
    let board = Arc::new(Board::new(Arc::clone(service), swaps.swapper.rows(), below_ppm));
    let purchases = service.keeping.as_ref().map(|keeping| Purchases {
        desk: Arc::clone(&keeping.desk),
        node: Arc::clone(&swaps.node),
        members: swaps.members.clone(),
        feed: service.driver.feed().clone(),
        history: history.clone(),
        below_ppm,
        requests: Default::default(),
    });
    let every = Duration::from_millis((epoch_ms / TURNS).clamp(250, 60_000));
    (Arc::clone(&board) as _, Some(task::spawn(swaps.run(board, purchases, every))))
}

/// The event that woke the swap task.
enum Wake {
    Tick,
    /// The payment of an open swap has changed.
    Payment,
    Message(NodeId, Message),
    Request(Request),
}

/// The swaps of a running agent.
pub(crate) struct Swaps {
    swapper: Swapper,
    node: Arc<dyn HtlcNode>,
    members: Members,
    heard: mpsc::Receiver<(NodeId, Message)>,
    buyer: Buyer,
    requests: mpsc::Receiver<Request>,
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
        task::spawn(async move {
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
        let (buyer, requests) = mpsc::channel(1);
        (Some(Self { swapper, node, members, heard, buyer: Buyer(buyer), requests }), rest)
    }

    /// The handle by which the liquidity manager quotes and buys, if new swaps may begin.
    pub(crate) fn buyer(swaps: Option<&Self>) -> Option<Buyer> {
        swaps.filter(|swaps| swaps.swapper.policy.enabled).map(|swaps| swaps.buyer.clone())
    }

    /// The hashes that cycles have to leave alone.
    pub(crate) fn hashes(swaps: Option<&Self>) -> Hashes {
        swaps.map(|swaps| swaps.swapper.hashes()).unwrap_or_default()
    }

    async fn run(mut self, board: Arc<Board>, mut purchases: Option<Purchases>, every: Duration) {
        let service = &board.service;
        // Without the manager, no budget or setting would govern a new swap.
        let enabled = self.swapper.policy.enabled && purchases.is_some();
        let mut ticks = tokio::time::interval(every);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut reported = std::collections::BTreeSet::new();
        let mut changes = self.node.changes().fuse();
        loop {
            let wake = tokio::select! {
                _ = ticks.tick() => Wake::Tick,
                Some((from, message)) = self.heard.recv() => Wake::Message(from, message),
                Some(request) = self.requests.recv() => Wake::Request(request),
                Some(hash) = changes.next() => {
                    if !self.swapper.follows(hash) {
                        continue;
                    }
                    Wake::Payment
                }
            };
            let _working = board.working.lock().await;
            let Ok(status) = service.driver.look(|node, now| node.status(now)).await else {
                return;
            };
            let active = status.rebalancing && !status.draining && !*service.stop.borrow();
            self.swapper.policy.enabled = enabled && active;
            if matches!(wake, Wake::Tick) && changes.is_done() {
                changes = self.node.changes().fuse();
            }
            let (swapper, driver) = (&mut self.swapper, &service.driver);
            let alerted = alerts::report(swapper, &self.members, driver, &mut reported).await;
            let outcome = alerted.and(self.handle(wake, purchases.as_mut()).await);
            let rows = self.swapper.rows();
            let booked = purchases.as_mut().map(|it| it.reconcile(&mut self.swapper, &rows));
            let unbooked = booked.and_then(Result::err).map(|error| error.to_string());
            board.show(rows, outcome.err().map(|error| error.to_string()).or(unbooked));
            self.send(service);
        }
    }

    async fn handle(
        &mut self,
        wake: Wake,
        purchases: Option<&mut Purchases>,
    ) -> Result<(), debal_swap::Error> {
        let (from, message) = match (wake, purchases) {
            (Wake::Message(from, Message::Ask(terms)), Some(purchases)) => {
                self.swapper.policy.enabled &= purchases.may_sell(&terms);
                (from, Message::Ask(terms))
            }
            (Wake::Message(from, message), _) => (from, message),
            (Wake::Request(request), Some(purchases)) => {
                purchases.answer(&mut self.swapper, request).await;
                return Ok(());
            }
            _ => return self.swapper.turn().await,
        };
        let Some(peer) = self.members.key(&from) else { return Ok(()) };
        // Only an agreement calls for a turn at once: its funding is to be published.
        let agreed = matches!(message, Message::Agree(..));
        let heard = self.swapper.hear(peer, message).await;
        if agreed { heard.and(self.swapper.turn().await) } else { heard }
    }

    fn send(&mut self, service: &Service) {
        for (peer, message) in self.swapper.outgoing() {
            if let Some((to, bytes)) = self.members.node(&peer).zip(message.encode().ok())
                && let Err(error) = service.net.send(PeerKey(to.0), bytes)
            {
                tracing::debug!(to = %to.short(), %error, "failed to send a swap message");
            }
        }
    }
}
