//! The tasks that keep a node going: messages and events, blocks, peers, transactions.

use super::legs::Held;
use super::start::block;
use super::{Node, NodeError, lock, since_epoch};
use bitcoin::Transaction;
use bitcoin::consensus::encode::serialize_hex;
use debal_crypto::LockHash;
use lightning::chain::Listen as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// LDK is looked after this often even if nothing woke its node.
const TICK: Duration = Duration::from_millis(50);
/// How often LDK is told that time has passed, for peers.
const PEERS_TICK: Duration = Duration::from_secs(10);
/// The same for the scorer, on its own clock.
const SCORER_TICK: Duration = Duration::from_secs(10);
/// The same for channels. LDK's own pace is a minute, and a payee gives the parts of a payment back
/// after three: here they go back after one, when payers have stopped looking for routes as well.
const CHANNELS_TICK: Duration = Duration::from_secs(20);
/// How often the graph is compared with the limits that the node should announce.
const LIMITS_TICK: Duration = Duration::from_millis(500);
/// Pause before a peer that is away is dialled again.
const DIAL_AGAIN: Duration = Duration::from_millis(500);
/// Pause before a chain that does not answer is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(500);

impl Node {
    /// Starts all tasks; they end with the process.
    pub(super) async fn run(
        self: &Arc<Self>,
        to_broadcast: mpsc::UnboundedReceiver<Transaction>,
    ) -> Result<(), NodeError> {
        let listener = TcpListener::bind(self.options.listen).await?;
        tokio::spawn(Arc::clone(self).accept(listener));
        tokio::spawn(Arc::clone(self).dial());
        tokio::spawn(Arc::clone(self).broadcast(to_broadcast));
        tokio::spawn(Arc::clone(self).follow_chain());
        tokio::spawn(Arc::clone(self).work());
        Ok(())
    }

    /// Writes, then lets out messages and takes in events, until nothing is left to do.
    async fn work(self: Arc<Self>) {
        let (mut peers_at, mut channels_at) = (Instant::now(), Instant::now());
        let mut scorer_at = Instant::now();
        let mut limits_at = Instant::now();
        while self.ended.borrow().is_none() {
            tokio::select! {
                () = self.manager.get_event_or_persistence_needed_future() => {}
                () = self.monitors.get_update_future() => {}
                () = self.persister.wake.notified() => {}
                () = tokio::time::sleep(TICK) => {}
            }
            self.turn().await;
            if peers_at.elapsed() > PEERS_TICK {
                self.peers.timer_tick_occurred();
                peers_at = Instant::now();
            }
            if self.routes.scaled(scorer_at.elapsed()) > SCORER_TICK {
                self.routes.time_passed();
                scorer_at = Instant::now();
            }
            if limits_at.elapsed() > LIMITS_TICK {
                self.announce_limits();
                limits_at = Instant::now();
            }
            if channels_at.elapsed() > CHANNELS_TICK {
                self.manager.timer_tick_occurred();
                channels_at = Instant::now();
            }
        }
    }

    /// One round of [`Node::work`]. Only one task does this: two would keep each other busy, and
    /// peers would wait for a thread.
    async fn turn(self: &Arc<Self>) {
        loop {
            // Sockets are served by other threads while the disk works, if it has to be waited for.
            let released = if self.options.flush {
                tokio::task::block_in_place(|| self.flush())
            } else {
                self.flush()
            };
            self.take_events();
            let forwards = self.manager.needs_pending_htlc_processing();
            if forwards {
                self.manager.process_pending_htlc_forwards();
            }
            self.peers.process_events();
            if (!released && !forwards) || self.ended.borrow().is_some() {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Writes what was just asked of LDK; once this returns it survives a crash. The task that
    /// works sends the messages.
    pub(super) fn send_out(&self) {
        self.flush();
        self.persister.wake.notify_one();
    }

    async fn follow_chain(self: Arc<Self>) {
        loop {
            let known = self.manager.current_best_block().height;
            let followed = async {
                let tip = self.chain.wait(known).await?;
                for height in known.saturating_add(1)..=tip {
                    let block = block(&self.chain, height).await?;
                    let _still = lock(&self.blocks);
                    self.manager.block_connected(&block, height);
                    self.monitors.block_connected(&block, height);
                }
                Ok::<_, NodeError>(())
            };
            let followed = followed.await;
            self.follows.store(followed.is_ok(), Ordering::Relaxed);
            if let Err(error) = followed {
                eprintln!("warning: {error}; retrying");
                tokio::time::sleep(ASK_AGAIN).await;
            }
            self.forget_late();
            self.announce_alias();
            self.persister.wake.notify_one();
        }
    }

    /// LDK gives a held leg back some blocks before it expires, and says so to nobody.
    fn forget_late(&self) {
        let _still = lock(&self.blocks);
        let height = self.manager.current_best_block().height;
        let late = |state: &Held| match state {
            Held::Held { expiry } => super::settle::too_late(*expiry, height),
            _ => false,
        };
        let legs = lock(&self.legs);
        let gone =
            legs.iter().filter(|(_, leg)| leg.incoming.as_ref().is_some_and(|i| late(&i.state)));
        let gone: Vec<LockHash> = gone.map(|(hash, _)| hash).collect();
        drop(legs);
        for hash in gone {
            // A disk that refuses ends the node.
            let _ = self.record(|legs| legs.set(hash, Held::GivenBack));
            self.changed(hash);
        }
    }

    async fn broadcast(self: Arc<Self>, mut transactions: mpsc::UnboundedReceiver<Transaction>) {
        while let Some(transaction) = transactions.recv().await {
            if let Err(error) = self.chain.submit(serialize_hex(&transaction)).await {
                eprintln!("warning: transaction {}: {error}", transaction.compute_txid());
            }
        }
    }

    pub(crate) fn set_clock_scale(&self, scale: u32) {
        self.routes.set_clock_scale(scale);
    }

    /// Drops all peer connections, and makes none for a while.
    pub(super) fn disconnect(&self, duration: Duration) {
        *lock(&self.offline_until) = since_epoch().saturating_add(duration);
        self.peers.disconnect_all_peers();
    }

    fn is_online(&self) -> bool {
        since_epoch() >= *lock(&self.offline_until)
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(DIAL_AGAIN).await;
                continue;
            };
            if let Some(stream) = ready(stream).filter(|_| self.is_online()) {
                tokio::spawn(lightning_net_tokio::setup_inbound(Arc::clone(&self.peers), stream));
            }
        }
    }

    /// Keeps up the connections that somebody asked for.
    async fn dial(self: Arc<Self>) {
        loop {
            let wanted: Vec<_> =
                lock(&self.addresses).iter().map(|(key, address)| (*key, *address)).collect();
            for (key, address) in wanted {
                if self.is_online()
                    && self.peers.peer_by_node_id(&key).is_none()
                    && let Ok(stream) = TcpStream::connect(address).await
                    && let Some(stream) = ready(stream)
                {
                    let peers = Arc::clone(&self.peers);
                    tokio::spawn(lightning_net_tokio::setup_outbound(peers, key, stream));
                }
            }
            // Either somebody wants a new peer, or it is time to look again.
            let _ = tokio::time::timeout(DIAL_AGAIN, self.dial.notified()).await;
        }
    }
}

/// A socket as LDK takes it, and without the delay that waits for more to send.
fn ready(stream: TcpStream) -> Option<std::net::TcpStream> {
    stream.set_nodelay(true).ok()?;
    stream.into_std().ok()
}
