//! Version 1: passes the core's requests to the Lightning node, and returns the results.
//!
//! It must never decide: which leg to hold, pay, claim or give back is the core's word, and no fact
//! may be made out of a lost answer. A payment is handed over once; everything else is tried again
//! until the node has an answer.

pub(crate) mod expiry;
mod invoice;
mod leg;
mod lost;
mod members;
mod smallest;

#[cfg(test)]
mod faulty_node;
#[cfg(test)]
mod tests;

use crate::task;
use crate::v1::driver::DriverHandle;
use debal_htlc::{Channels, Error, HtlcNode, LightningChannel};
use debal_protocol::channel::LockKey;
use debal_protocol::htlc::{ChannelEnd, Height, HtlcFact, HtlcRequest};
use debal_protocol::input::Input;
use debal_protocol::{ChannelId, LockHash};
use debal_swap::Hashes;
use futures::StreamExt;
use leg::Leg;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, broadcast, mpsc, watch};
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
/// lnd reports itself as not synced for a moment after each block; only this long counts.
const SYNC_GRACE: Duration = Duration::from_secs(2);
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
    /// The node's open channels, once they have been read.
    open_channels: watch::Sender<Option<BTreeSet<ChannelId>>>,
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
        let open_channels = watch::Sender::new(None);
        Arc::new(Self { node, members, driver, swaps, handed, moved, open_channels, changes })
    }

    /// Runs until the driver is gone. The queue needs no cap of its own: the core caps open legs,
    /// and a payment that was recorded may not be dropped on the way.
    pub async fn run(self: Arc<Self>, mut requests: mpsc::UnboundedReceiver<HtlcRequest>) {
        let helpers = [
            task::spawn(Arc::clone(&self).follow_changes()),
            task::spawn(Arc::clone(&self).follow_channels()),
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
            task::spawn(Leg::new(Arc::clone(&self), &request).run(request, asked));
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
                tracing::warn!(%error, "cannot check for HTLCs that are missing from the journal");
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

    /// Whether the node is at the chain tip. Judged by an old height, an expired HTLC looks safe.
    async fn is_synced(&self) -> Result<bool, Error> {
        if self.node.info().await?.synced {
            return Ok(true);
        }
        tokio::time::sleep(SYNC_GRACE).await;
        Ok(self.node.info().await?.synced)
    }

    async fn follow_channels(self: Arc<Self>) {
        let (mut known, mut problem) = (None::<(Height, Vec<ChannelEnd>)>, None);
        let mut listed: Option<Instant> = None;
        loop {
            let polled = self.poll(&mut listed).await;
            log_change(&mut problem, &polled);
            let handed = self.handed.lock().await;
            let fresh = match polled {
                Ok(Poll::Read(read, before)) if *handed == before => {
                    let ids = read.channels.iter().map(|channel| channel.channel);
                    self.open_channels.send_replace(Some(ids.collect()));
                    let ends = read.channels.iter().filter_map(|channel| self.end(channel));
                    Some((read.height, ends.collect()))
                }
                // A leg ended while they were read: they may be older than that.
                Ok(Poll::Read(..)) => {
                    drop(handed);
                    self.until_settled().await;
                    continue;
                }
                Ok(Poll::Again) => continue,
                // On an unusable channel the core starts nothing, but it still claims.
                Ok(Poll::Behind) => known.clone().map(|(height, mut ends)| {
                    ends.iter_mut().for_each(|end| end.usable = false);
                    (height, ends)
                }),
                Err(_) => None,
            };
            if let Some((height, ends)) = fresh.filter(|fresh| known.as_ref() != Some(fresh)) {
                known = Some((height, ends.clone()));
                if self.driver.input(Input::Channels { height, ends }).await.is_err() {
                    return;
                }
            }
            drop(handed);
            tokio::select! {
                () = self.moved.notified() => self.until_settled().await,
                () = tokio::time::sleep(CHANNELS_EVERY) => {}
            }
        }
    }

    /// `listed` is when the core was last told the node's open legs.
    async fn poll(&self, listed: &mut Option<Instant>) -> Result<Poll, Error> {
        if !self.is_synced().await? {
            return Ok(Poll::Behind);
        }
        // No cycle begins before the core knows the channels, and it knows the legs first.
        if listed.is_none_or(|at| at.elapsed() >= LEGS_EVERY) {
            if self.list_legs().await? {
                *listed = Some(Instant::now());
            } else if listed.is_none() {
                return Ok(Poll::Again);
            }
        }
        let before = *self.handed.lock().await;
        Ok(Poll::Read(self.node.channels().await?, before))
    }

    fn is_closed(&self, channel: ChannelId) -> bool {
        self.open_channels.borrow().as_ref().is_some_and(|open| !open.contains(&channel))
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

/// The result of one poll of the node.
enum Poll {
    /// Its channels, and the number of facts that had been handed over before they were read.
    Read(Channels, u64),
    /// It is not synced to the chain.
    Behind,
    /// A leg changed during the poll.
    Again,
}

/// Logs when the node stops being usable, and when it recovers.
fn log_change(problem: &mut Option<String>, polled: &Result<Poll, Error>) {
    let now = match polled {
        Ok(Poll::Behind) => Some("the Lightning node is not synced to the chain".to_owned()),
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    };
    match (&problem, &now) {
        (None, Some(problem)) => tracing::warn!("no new cycles: {problem}"),
        (Some(_), None) => tracing::info!("the Lightning node is usable again"),
        _ => {}
    }
    *problem = now;
}
