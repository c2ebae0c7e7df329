//! Carries the core's requests to the Lightning node, and what the node says back.
//!
//! It must never decide: which leg to hold, pay, claim or give back is the core's word, and no fact
//! may be made out of a lost answer. A payment is handed over once; everything else is tried again
//! until the node has an answer.

mod leg;
mod members;
mod smallest;

#[cfg(test)]
mod tests;

use crate::driver::DriverHandle;
use debal_htlc::{Error, HtlcNode, LightningChannel};
use debal_protocol::LockHash;
use debal_protocol::channel::LockKey;
use debal_protocol::htlc::{ChannelEnd, HtlcFact, HtlcRequest};
use debal_protocol::input::Input;
use debal_swap::Hashes;
use futures::StreamExt;
use leg::Leg;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, broadcast, mpsc};
use tokio::time::Instant;

pub use members::{Members, learn};
pub(crate) use smallest::SmallestLeg;

/// A silent node is asked for a leg's state this often: its stream may have lost a change.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Pause before a node that gave no answer is asked again.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The channels are read this often: other payments move their balances too.
const CHANNELS_EVERY: Duration = Duration::from_secs(5);
/// After a leg has ended its channels are read this often, until they show it,
const SETTLED_EVERY: Duration = Duration::from_millis(100);
/// but no longer than this: a busy node always has some HTLC open.
const SETTLED_MAX: Duration = Duration::from_secs(2);
/// The node's own list of open legs is read this often. What the core does not know may have come
/// after the start, to an agent that is gone.
const LEGS_EVERY: Duration = Duration::from_secs(600);
/// Changes that a slow leg may miss; then it looks for itself.
const CHANGES_KEPT: usize = 1_024;

/// Between the driver and one Lightning node.
pub struct Carrier {
    node: Arc<dyn HtlcNode>,
    members: Members,
    driver: DriverHandle,
    /// What arrives under these pays for a swap, and must not count for a cycle too.
    swaps: Hashes,
    /// Facts handed over so far. Locked while one is: channels read before it cannot overtake.
    handed: Mutex<u64>,
    /// A fact was handed over: balances have changed.
    moved: Notify,
    /// Hashes under which something may have changed; `None`: under any.
    changes: broadcast::Sender<Option<LockHash>>,
}

impl Carrier {
    /// Carries between `driver` and `node`, whose peers `members` knows by both their names.
    #[must_use]
    pub fn new(node: Arc<dyn HtlcNode>, members: Members, driver: DriverHandle) -> Arc<Self> {
        Self::beside_swaps(node, members, driver, Hashes::default())
    }

    pub(crate) fn beside_swaps(
        node: Arc<dyn HtlcNode>,
        members: Members,
        driver: DriverHandle,
        swaps: Hashes,
    ) -> Arc<Self> {
        let (changes, _) = broadcast::channel(CHANGES_KEPT);
        let (handed, moved) = (Mutex::new(0), Notify::new());
        Arc::new(Self { node, members, driver, swaps, handed, moved, changes })
    }

    /// Runs until the driver is gone. The queue needs no cap of its own: the core caps open legs,
    /// and a payment that was recorded may not be dropped on the way.
    pub async fn run(self: Arc<Self>, mut requests: mpsc::UnboundedReceiver<HtlcRequest>) {
        let helpers = [
            tokio::spawn(Arc::clone(&self).follow_changes()),
            tokio::spawn(Arc::clone(&self).follow_channels()),
        ];
        let mut legs: BTreeMap<LockKey, mpsc::UnboundedSender<HtlcRequest>> = BTreeMap::new();
        while let Some(request) = requests.recv().await {
            let key = request.key();
            let request = match legs.get(&key) {
                // A leg that ended has closed its queue and gives the request back.
                Some(leg) => match leg.send(request) {
                    Ok(()) => continue,
                    Err(mpsc::error::SendError(request)) => request,
                },
                None => request,
            };
            legs.retain(|_, leg| !leg.is_closed());
            let (leg, asked) = mpsc::unbounded_channel();
            tokio::spawn(Leg::new(Arc::clone(&self), &request).run(request, asked));
            legs.insert(key, leg);
        }
        helpers.iter().for_each(tokio::task::JoinHandle::abort);
    }

    /// Hands a fact to the core; `false` when there is no core any more.
    async fn hand(&self, fact: HtlcFact) -> bool {
        let mut handed = self.handed.lock().await;
        *handed = handed.wrapping_add(1);
        let taken = self.driver.input(Input::Htlc(fact)).await.is_ok();
        drop(handed);
        self.moved.notify_one();
        taken
    }

    async fn follow_changes(self: Arc<Self>) {
        loop {
            let mut changes = self.node.changes();
            // Whatever changed while nobody listened.
            let _ = self.changes.send(None);
            while let Some(hash) = changes.next().await {
                // No leg may be open.
                let _ = self.changes.send(Some(hash));
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }

    /// Tells the core which legs the node has open; `false` if that has to be read again.
    async fn list_legs(&self) -> Result<bool, Error> {
        let before = *self.handed.lock().await;
        let height = self.node.info().await?.height;
        let mut found = match self.node.open_legs().await {
            Ok(found) => found,
            Err(error) if error.is_passing() => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "legs that a lost journal knew cannot be looked for");
                return Ok(true);
            }
        };
        // Core Lightning keeps no label with what it holds.
        found.retain(|it| it.cycle != Some(debal_swap::LABEL) && !self.swaps.contains(it.hash));
        let handed = self.handed.lock().await;
        if *handed != before {
            // One of them may have ended meanwhile.
            return Ok(false);
        }
        if !found.is_empty() {
            // Without a driver nothing is left to be told.
            let _ = self.driver.input(Input::Legs { height, found }).await;
        }
        Ok(true)
    }

    async fn follow_channels(self: Arc<Self>) {
        let (mut known, mut silent) = (None, false);
        let mut listed: Option<Instant> = None;
        loop {
            // No cycle begins before the core knows the channels, and it knows the legs first.
            let due = listed.is_none_or(|at| at.elapsed() >= LEGS_EVERY);
            let legs = if due { self.list_legs().await } else { Ok(false) };
            match legs {
                Ok(true) => listed = Some(Instant::now()),
                Ok(false) if listed.is_none() => continue,
                _ => {}
            }
            let before = *self.handed.lock().await;
            let read = match legs {
                Ok(_) => self.node.channels().await,
                Err(error) => Err(error),
            };
            match read {
                Ok(read) => {
                    if std::mem::take(&mut silent) {
                        tracing::info!("the Lightning node answers again");
                    }
                    let handed = self.handed.lock().await;
                    if *handed != before {
                        // A leg ended while they were read: they may be older than that.
                        drop(handed);
                        self.until_settled().await;
                        continue;
                    }
                    let ends = read.channels.iter().filter_map(|channel| self.end(channel));
                    let fresh = Some((read.height, ends.collect::<Vec<_>>()));
                    if fresh != known {
                        known.clone_from(&fresh);
                        let Some((height, ends)) = fresh else { continue };
                        if self.driver.input(Input::Channels { height, ends }).await.is_err() {
                            return;
                        }
                    }
                }
                Err(error) => {
                    if !std::mem::replace(&mut silent, true) {
                        tracing::warn!(%error, "no channels from the Lightning node");
                    }
                }
            }
            tokio::select! {
                () = self.moved.notified() => self.until_settled().await,
                () = tokio::time::sleep(CHANNELS_EVERY) => {}
            }
        }
    }

    /// A node reports the end of a leg before both commitments have lost its HTLC. Balances read in
    /// between are those from before the cycle, and the same cycle would be planned once more.
    async fn until_settled(&self) {
        let began = Instant::now();
        let busy =
            |channel: &LightningChannel| channel.open_htlcs > 0 && self.end(channel).is_some();
        while began.elapsed() < SETTLED_MAX
            && self.node.channels().await.is_ok_and(|read| read.channels.iter().any(busy))
        {
            tokio::time::sleep(SETTLED_EVERY).await;
        }
    }

    /// A channel with another member; others are none of the core's business.
    fn end(&self, channel: &LightningChannel) -> Option<ChannelEnd> {
        Some(ChannelEnd {
            channel: channel.channel,
            peer: self.members.node(&channel.peer)?,
            capacity_msat: channel.capacity_msat,
            local_msat: channel.local_msat,
            remote_msat: channel.remote_msat,
            can_send_msat: channel.can_send_msat,
            can_receive_msat: channel.can_receive_msat,
            usable: channel.usable,
        })
    }
}
