//! The node's background tasks, which process LDK's messages and events, follow the chain, connect
//! to peers and broadcast transactions.

use super::legs::IncomingState;
use super::start::block;
use super::{Node, NodeError, lock, unix_time};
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

/// LDK is polled this often even without a wake-up.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const PEER_TIMER_INTERVAL: Duration = Duration::from_secs(10);
/// The interval at which the scorer decays, on its own clock.
const SCORER_DECAY_INTERVAL: Duration = Duration::from_secs(10);
/// The interval of the channel manager's timer. A recipient fails an incomplete payment back after
/// three ticks. LDK's usual interval is a minute; with 20 seconds, the parts are failed back after
/// one minute, when the payer has stopped retrying too.
const CHANNEL_TIMER_INTERVAL: Duration = Duration::from_secs(20);
/// How often the graph is compared with the limits that the node should announce.
const LIMIT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const RECONNECT_DELAY: Duration = Duration::from_millis(500);
const CHAIN_RETRY_DELAY: Duration = Duration::from_millis(500);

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
        tokio::spawn(Arc::clone(self).main_loop());
        Ok(())
    }

    /// The main loop: processes LDK's pending work after each wake-up, and runs its timers.
    async fn main_loop(self: Arc<Self>) {
        let mut last_peer_tick = Instant::now();
        let mut last_channel_tick = Instant::now();
        let mut last_scorer_decay = Instant::now();
        let mut last_limit_check = Instant::now();

        while self.ended.borrow().is_none() {
            tokio::select! {
                () = self.manager.get_event_or_persistence_needed_future() => {}
                () = self.monitors.get_update_future() => {}
                () = self.persister.wake.notified() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }

            self.process_pending().await;

            if last_peer_tick.elapsed() > PEER_TIMER_INTERVAL {
                self.peers.timer_tick_occurred();
                last_peer_tick = Instant::now();
            }
            if self.routes.scaled(last_scorer_decay.elapsed()) > SCORER_DECAY_INTERVAL {
                self.routes.time_passed();
                last_scorer_decay = Instant::now();
            }
            if last_limit_check.elapsed() > LIMIT_CHECK_INTERVAL {
                self.announce_limits();
                last_limit_check = Instant::now();
            }
            if last_channel_tick.elapsed() > CHANNEL_TIMER_INTERVAL {
                self.manager.timer_tick_occurred();
                last_channel_tick = Instant::now();
            }
        }
    }

    /// Persists, handles events and sends messages until nothing is left to do. Only one task does
    /// this: two would keep each other busy, and leave no thread for the peers' sockets.
    async fn process_pending(self: &Arc<Self>) {
        loop {
            // An fsync blocks, so other threads must serve the sockets meanwhile.
            let has_released_messages = if self.options.flush {
                tokio::task::block_in_place(|| self.flush())
            } else {
                self.flush()
            };

            self.handle_events();
            let has_forwards = self.manager.needs_pending_htlc_processing();
            if has_forwards {
                self.manager.process_pending_htlc_forwards();
            }
            self.peers.process_events();

            if (!has_released_messages && !has_forwards) || self.ended.borrow().is_some() {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Writes LDK's state to disk, so that the effect of the preceding call to LDK survives a
    /// crash. Then wakes the main loop, which sends the resulting messages.
    pub(super) fn persist_and_wake(&self) {
        self.flush();
        self.persister.wake.notify_one();
    }

    async fn follow_chain(self: Arc<Self>) {
        loop {
            let known_height = self.manager.current_best_block().height;
            let synced = async {
                let tip = self.chain.wait(known_height).await?;
                for height in known_height.saturating_add(1)..=tip {
                    let block = block(&self.chain, height).await?;
                    let _guard = lock(&self.height_lock);
                    self.manager.block_connected(&block, height);
                    self.monitors.block_connected(&block, height);
                }
                Ok::<_, NodeError>(())
            };
            let synced = synced.await;
            self.is_synced.store(synced.is_ok(), Ordering::Relaxed);
            if let Err(error) = synced {
                eprintln!("warning: {error}; retrying");
                tokio::time::sleep(CHAIN_RETRY_DELAY).await;
            }

            self.mark_expired_legs();
            self.announce_alias();
            self.persister.wake.notify_one();
        }
    }

    /// Records which held legs (incoming payments that wait for a client's decision) LDK has failed
    /// back because they were about to expire. LDK has no event for that.
    fn mark_expired_legs(&self) {
        let _guard = lock(&self.height_lock);
        let height = self.manager.current_best_block().height;
        let is_expired = |state: &IncomingState| match state {
            IncomingState::Held { expiry } => super::settle::is_failed_back_by_ldk(*expiry, height),
            _ => false,
        };

        let legs = lock(&self.legs);
        let expired = legs.iter().filter(|(_, leg)| {
            leg.incoming.as_ref().is_some_and(|incoming| is_expired(&incoming.state))
        });
        let expired: Vec<LockHash> = expired.map(|(hash, _)| hash).collect();
        drop(legs);

        for hash in expired {
            // A failed write has already started the shutdown.
            let _ =
                self.update_legs(|legs| legs.set_incoming_state(hash, IncomingState::GivenBack));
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
        *lock(&self.offline_until) = unix_time().saturating_add(duration);
        self.peers.disconnect_all_peers();
    }

    fn is_online(&self) -> bool {
        unix_time() >= *lock(&self.offline_until)
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(RECONNECT_DELAY).await;
                continue;
            };
            // During a simulated outage, the connection is dropped at once.
            if let Some(stream) = prepare_socket(stream).filter(|_| self.is_online()) {
                tokio::spawn(lightning_net_tokio::setup_inbound(Arc::clone(&self.peers), stream));
            }
        }
    }

    /// Reconnects to the stored peers whenever a connection is lost.
    async fn dial(self: Arc<Self>) {
        loop {
            let wanted: Vec<_> =
                lock(&self.addresses).iter().map(|(key, address)| (*key, *address)).collect();
            for (key, address) in wanted {
                if self.is_online()
                    && self.peers.peer_by_node_id(&key).is_none()
                    && let Ok(stream) = TcpStream::connect(address).await
                    && let Some(stream) = prepare_socket(stream)
                {
                    let peers = Arc::clone(&self.peers);
                    tokio::spawn(lightning_net_tokio::setup_outbound(peers, key, stream));
                }
            }
            // A new peer ends the wait early.
            let _ = tokio::time::timeout(RECONNECT_DELAY, self.dial.notified()).await;
        }
    }
}

/// Disables Nagle's algorithm, and converts the socket for LDK.
fn prepare_socket(stream: TcpStream) -> Option<std::net::TcpStream> {
    stream.set_nodelay(true).ok()?;
    stream.into_std().ok()
}
