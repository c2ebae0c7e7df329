//! Ensures that only one agent uses an lnd node, with a marker invoice as the lock.
//!
//! A marker is a hold invoice whose preimage nobody knows. Its hash is derived from the node's key
//! and a sequence number, and lnd accepts only one invoice for each hash. A starting agent cancels
//! the open marker. A running holder then adds the next one at once. If none appears, the holder
//! has crashed, and the new agent adds it.
//!
//! lnd can delete cancelled invoices, which leaves gaps in the numbers. Two agents could then add
//! different markers, or the same one in turn. A starting agent therefore scans past short gaps,
//! and scans again after it has added its marker. The holder keeps checking its own number and the
//! lower ones: it moves its marker into a gap, and yields to another agent's marker.
//!
//! Invoices under other hashes are never touched.

use super::to_node_error;
use crate::lnd::payments::{
    HoldInvoice, Invoice, InvoiceState, PaymentAddress, PaymentHash, Payments,
};
use crate::node::{Error, Occupied, Result};
use debal_types::NodeKey;
use futures::StreamExt as _;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The time for which a starting agent waits for a running one to add its next marker. That usually
/// takes milliseconds.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The first interval between scans during that wait, and the delay before any retry.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The expiry of a marker, after which its holder adds the next one.
const EXPIRY_S: u32 = 30 * 86_400;
/// The maximum number of concurrent lookups.
const MAX_CONCURRENT_LOOKUPS: u32 = 32;
/// The search for markers ends after this many unused numbers in a row. lnd's option
/// `gc-canceled-invoices-on-the-fly`, which deletes cancelled invoices, leaves at most two unused
/// numbers below an open marker.
const MAX_GAP: u32 = 3;
/// The delay before a new marker is first checked, in which lnd can delete the previous one.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(1);
/// The interval of later checks. A check looks up all lower numbers, so this much is added again
/// for every [`MAX_CONCURRENT_LOOKUPS`] of them.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A limit on the scan, far above the number of starts that any node sees.
const MAX_MARKERS: u32 = 1 << 20;
/// The amount of a marker, 10 BTC. Some lnd versions accept any keysend record in place of the
/// payment secret, so this large amount is what keeps strangers from parking HTLCs on a marker.
const VALUE_MSAT: u64 = 1_000_000_000_000;
/// Keeps the markers' hashes apart from those of payments.
const SALT: &[u8; 32] = b"one DEBAL agent beside each lnd:";
const MEMO_PREFIX: &str = "DEBAL agent ";
const MEMO_SUFFIX: &str = " holds legs here; cancel this if it is gone for good";

/// The lock on a node. It has the hash of this process's marker, if there is one.
#[derive(Debug, Default)]
pub(super) struct MarkerLock(Arc<Mutex<Option<PaymentHash>>>);

/// The result of a scan over all marker numbers.
struct Scan {
    /// The lowest number without an invoice.
    free: u32,
    /// The markers that are open, in the order of their numbers.
    open: Vec<OpenMarker>,
}

struct OpenMarker {
    hash: PaymentHash,
    /// The name of the agent that added it.
    agent: String,
}

/// The invoice under one number.
enum Slot {
    Unused,
    Closed,
    /// An open marker, with the name of the agent that added it.
    Open(String),
}

/// A marker that this agent has set.
struct OwnMarker {
    number: u32,
    hash: PaymentHash,
    /// The invoice's payment secret. It distinguishes our marker from one that another agent adds
    /// under the same hash after lnd has deleted ours.
    address: PaymentAddress,
}

enum AddResult {
    Ours(OwnMarker),
    /// Another agent was faster.
    Taken(String),
}

/// Scans, adds and renews the markers of one node, for one agent.
struct Markers {
    calls: Arc<Payments>,
    node: NodeKey,
    agent: String,
    own_hash: Arc<Mutex<Option<PaymentHash>>>,
}

/// Replaces the hash of this process's marker, and returns the previous one.
fn replace_hash(
    own_hash: &Mutex<Option<PaymentHash>>,
    hash: Option<PaymentHash>,
) -> Option<PaymentHash> {
    // Each update under this lock is atomic, so the value is valid even if the lock is poisoned.
    std::mem::replace(&mut *own_hash.lock().unwrap_or_else(PoisonError::into_inner), hash)
}

fn agent_in_memo(memo: &str) -> Option<&str> {
    memo.strip_prefix(MEMO_PREFIX)?.strip_suffix(MEMO_SUFFIX)
}

fn is_open(invoice: &Invoice) -> bool {
    matches!(invoice.state, InvoiceState::Open | InvoiceState::Accepted)
}

impl MarkerLock {
    /// Acquires the lock for `agent`, unless another agent is running.
    pub(super) async fn acquire(&self, calls: Arc<Payments>, agent: &str) -> Result<Occupied> {
        let node = calls.get_info().await.map_err(to_node_error)?.node;
        let markers =
            Markers { calls, node, agent: agent.to_owned(), own_hash: Arc::clone(&self.0) };
        if let Some(holder) = markers.probe_holder().await? {
            return Ok(Occupied::Taken(holder));
        }

        let own = match markers.add().await? {
            AddResult::Ours(own) => own,
            AddResult::Taken(other) => return Ok(Occupied::Taken(other)),
        };

        // Of two agents that add different numbers at once, at least one sees the other here.
        let scan = markers.scan().await;
        let rival = scan.map(|scan| scan.open.into_iter().find(|open| open.hash != own.hash));
        let result = match rival {
            Ok(None) => return Ok(Occupied::Ours(Box::pin(markers.maintain(own)))),
            Ok(Some(rival)) => Ok(Occupied::Taken(rival.agent)),
            Err(error) => Err(error),
        };
        self.withdraw(&markers.calls).await;
        result
    }

    /// Releases the lock, and deletes the closed markers, which shop software may show as sales.
    pub(super) async fn release(&self, calls: &Arc<Payments>) {
        self.withdraw(calls).await;
        if let Err(error) = delete_closed_markers(Arc::clone(calls)).await {
            tracing::debug!(%error, "ended marker invoices stay in lnd's list");
        }
    }

    /// Cancels this process's marker, if it has one.
    async fn withdraw(&self, calls: &Payments) {
        if let Some(hash) = replace_hash(&self.0, None)
            && let Err(error) = calls.cancel_invoice(hash).await
        {
            tracing::debug!(%error, "the next agent's start will be delayed by a few seconds");
        }
    }
}

/// Deletes all markers unless one is open. The highest number goes first, so that an interruption
/// leaves no gap that would hide the remaining markers from a scan.
async fn delete_closed_markers(calls: Arc<Payments>) -> Result<()> {
    let node = calls.get_info().await.map_err(to_node_error)?.node;
    let markers = Markers { calls, node, agent: String::new(), own_hash: Arc::default() };
    let Scan { free, open } = markers.scan().await?;
    if open.is_empty() {
        for number in (0..free).rev() {
            let hash = markers.hash(number);
            markers.calls.delete_cancelled_invoice(hash).await.map_err(to_node_error)?;
        }
    }
    Ok(())
}

impl Markers {
    /// Tests whether another agent is running, by cancelling the open markers. Returns that agent's
    /// name if it adds a new marker in time.
    async fn probe_holder(&self) -> Result<Option<String>> {
        let open = self.scan().await?.open;
        for marker in &open {
            self.cancel(marker.hash).await?;
        }

        let deadline = Instant::now() + RENEWAL_TIMEOUT;
        let mut pause = RETRY_DELAY;
        while !open.is_empty() && Instant::now() < deadline {
            tokio::time::sleep_until(deadline.min(Instant::now() + pause)).await;
            pause *= 2;
            if let Some(renewed) = self.scan().await?.open.pop() {
                return Ok(Some(renewed.agent));
            }
        }
        Ok(None)
    }

    /// The payment hash of a marker. It is not the output of a hash function, so nobody knows a
    /// preimage.
    fn hash(&self, number: u32) -> PaymentHash {
        let mut seed = *SALT;
        let number = number.to_be_bytes();
        // Skip the key's parity byte, which leaves 32 bytes.
        let bytes = self.node.0.iter().skip(1);
        seed.iter_mut().zip(bytes).for_each(|(byte, key)| *byte ^= key);
        seed.iter_mut().zip(number).for_each(|(byte, part)| *byte ^= part);
        PaymentHash(seed)
    }

    /// Cancels a marker. Succeeds also if lnd has deleted it meanwhile.
    async fn cancel(&self, hash: PaymentHash) -> Result<()> {
        let Err(error) = self.calls.cancel_invoice(hash).await else { return Ok(()) };
        match self.calls.lookup_invoice(hash).await {
            Ok(None) => Ok(()),
            _ => Err(to_node_error(error)),
        }
    }

    async fn slot(&self, number: u32) -> Result<Slot> {
        match self.calls.lookup_invoice(self.hash(number)).await {
            Ok(None) => Ok(Slot::Unused),
            Ok(Some(invoice)) if is_open(&invoice) => Ok(Slot::Open(
                agent_in_memo(&invoice.memo).unwrap_or("of another release").to_owned(),
            )),
            // An invoice that is too large to read must not keep the agent out.
            Ok(Some(_)) | Err(crate::lnd::Error::TooLarge { .. }) => Ok(Slot::Closed),
            Err(error) => Err(to_node_error(error)),
        }
    }

    async fn slots(&self, numbers: Range<u32>) -> Result<Vec<Slot>> {
        futures::future::try_join_all(numbers.map(|number| self.slot(number))).await
    }

    /// Looks up all markers, until [`MAX_GAP`] consecutive numbers are unused.
    async fn scan(&self) -> Result<Scan> {
        let mut open = Vec::new();
        let mut free = None;
        let mut gap = 0;
        let mut next = 0;
        while next < MAX_MARKERS {
            // lnd logs an error for each lookup past the last marker, so batches start small.
            let numbers = next..next + (next / 8).clamp(1, MAX_CONCURRENT_LOOKUPS);
            next = numbers.end;
            for (number, slot) in numbers.clone().zip(self.slots(numbers).await?) {
                gap = if matches!(slot, Slot::Unused) { gap + 1 } else { 0 };
                match slot {
                    Slot::Unused if gap == MAX_GAP => {
                        return Ok(Scan { free: free.unwrap_or(number), open });
                    }
                    Slot::Unused => free = free.or(Some(number)),
                    Slot::Closed => {}
                    Slot::Open(agent) => open.push(OpenMarker { hash: self.hash(number), agent }),
                }
            }
        }
        Err(Error::Refused("the node has too many marker invoices of this agent".to_owned()))
    }

    /// Adds a marker under the lowest free number, unless another agent has an open one.
    async fn add(&self) -> Result<AddResult> {
        loop {
            let mut scan = self.scan().await?;
            if let Some(other) = scan.open.pop() {
                return Ok(AddResult::Taken(other.agent));
            }

            let hash = self.hash(scan.free);
            let invoice = HoldInvoice {
                hash,
                value_msat: VALUE_MSAT,
                // The smallest value that all lnd versions accept.
                cltv_expiry: 24,
                expiry_s: EXPIRY_S,
                memo: format!("{MEMO_PREFIX}{}{MEMO_SUFFIX}", self.agent),
            };
            match self.calls.add_hold_invoice(&invoice).await {
                Ok(address) => {
                    replace_hash(&self.own_hash, Some(hash));
                    return Ok(AddResult::Ours(OwnMarker { number: scan.free, hash, address }));
                }
                // Another agent has just used this number, and the next scan finds its marker.
                Err(crate::lnd::Error::Refused { reason, .. }) if reason.contains("exists") => {}
                Err(error) => return Err(to_node_error(error)),
            }
        }
    }

    /// Adds a new marker whenever ours is cancelled. Returns the name of another agent once that
    /// has taken the lock.
    async fn maintain(self, mut own: OwnMarker) -> String {
        loop {
            tokio::select! {
                () = self.wait_until_closed(&own) => {}
                () = self.wait_until_displaced(&own) => {}
            }
            if replace_hash(&self.own_hash, None).is_none() {
                // This agent has released the lock.
                return std::future::pending().await;
            }

            own = loop {
                match self.add().await {
                    Ok(AddResult::Ours(own)) => break own,
                    Ok(AddResult::Taken(other)) => return other,
                    Err(error) => {
                        tracing::debug!(%error, "failed to renew the marker invoice; will retry");
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            };
        }
    }

    /// Waits until a periodic check finds that the marker must be added again.
    async fn wait_until_displaced(&self, own: &OwnMarker) {
        tokio::time::sleep(FIRST_CHECK_DELAY).await;
        // If a check fails, the marker is assumed to be still open.
        while self.check(own).await.unwrap_or(true) {
            tokio::time::sleep(CHECK_INTERVAL * (1 + own.number / MAX_CONCURRENT_LOOKUPS)).await;
        }
    }

    /// Whether our marker is still open. Cancels it if a gap or another open marker precedes it.
    ///
    /// No higher number is looked up, so a healthy node logs no errors for this.
    async fn check(&self, own: &OwnMarker) -> Result<bool> {
        let invoice = self.calls.lookup_invoice(own.hash).await.map_err(to_node_error)?;
        if !invoice.is_some_and(|invoice| is_open(&invoice) && self.is_own(own, &invoice)) {
            return Ok(false);
        }

        for first in (0..own.number).step_by(MAX_CONCURRENT_LOOKUPS as usize) {
            let slots = self.slots(first..own.number.min(first + MAX_CONCURRENT_LOOKUPS)).await?;
            if !slots.iter().all(|slot| matches!(slot, Slot::Closed)) {
                self.cancel(own.hash).await?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether an invoice is our marker, and not another agent's under the same hash.
    fn is_own(&self, own: &OwnMarker, invoice: &Invoice) -> bool {
        invoice.payment_address == own.address && agent_in_memo(&invoice.memo) == Some(&self.agent)
    }

    /// Waits until our marker is no longer open.
    async fn wait_until_closed(&self, own: &OwnMarker) {
        let hash = own.hash;
        loop {
            if let Ok(mut updates) = self.calls.subscribe_invoice(hash).await {
                while let Some(Ok(invoice)) = updates.next().await {
                    match invoice.state {
                        _ if !self.is_own(own, &invoice) => return,
                        InvoiceState::Open => {}
                        InvoiceState::Accepted => break,
                        InvoiceState::Settled | InvoiceState::Cancelled => return,
                    }
                }
            }

            if let Ok(Some(invoice)) = self.calls.lookup_invoice(hash).await
                && invoice.state == InvoiceState::Accepted
                && self.calls.cancel_invoice(hash).await.is_ok()
            {
                // Someone has paid the marker, and its cancellation has failed the HTLC back.
                return;
            }

            tokio::time::sleep(RETRY_DELAY).await;
            // lnd may have restarted and deleted cancelled invoices, so check without delay.
            if !self.check(own).await.unwrap_or(true) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_names_its_agent() {
        let memo = format!("{MEMO_PREFIX}1a2b3c4d{MEMO_SUFFIX}");
        assert_eq!(agent_in_memo(&memo), Some("1a2b3c4d"));
        assert_eq!(agent_in_memo("DEBAL leg by channel 1x1x1, not to expire before block 1"), None);
    }
}
