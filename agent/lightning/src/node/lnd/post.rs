//! One agent beside one lnd: the mark that all see, and that nobody leaves behind for ever.
//!
//! The mark is an invoice that nobody can pay, under a hash that follows from the node's key and a
//! number: lnd itself lets only one agent add each. Who comes later cancels the newest mark. An
//! agent that lives sets the next one at once; from one that crashed nothing comes, and the
//! newcomer sets it.
//!
//! lnd can delete cancelled invoices, which leaves gaps in the numbers. Two agents could then each
//! add a different one, or the same one in turn. A newcomer therefore looks past short gaps, and
//! looks again after it has set its mark. The holder keeps checking its own number and the lower
//! ones: it moves its mark into a gap, and yields to another agent's mark.
//!
//! It must never touch an invoice that is no mark.

use super::port_error;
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

/// An agent that lives sets its next mark within milliseconds.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Pause between two looks for it, and before a lost stream is opened again.
const PAUSE: Duration = Duration::from_millis(200);
/// lnd forgets a mark after this time; who lives sets the next one then.
const LASTS_S: u32 = 30 * 86_400;
/// Most marks looked for at a time.
const AT_ONCE: u32 = 32;
/// The search for marks ends after this many unused numbers in a row.
/// `gc-canceled-invoices-on-the-fly` leaves at most two below an open mark.
const GAP_MAX: u32 = 3;
/// The first check of a new mark: after lnd has deleted the previous one.
const FIRST_CHECK: Duration = Duration::from_secs(1);
/// Between further checks, for up to [`AT_ONCE`] marks. It grows with their number.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// More starts than any node sees.
const MARKS_MAX: u32 = 1 << 20;
/// 10 BTC. Some lnd versions accept any keysend record in place of the payment secret, so the
/// amount is what keeps strangers from parking HTLCs on a mark.
const VALUE_MSAT: u64 = 1_000_000_000_000;
/// Makes hashes that no cycle has.
const SALT: &[u8; 32] = b"one DEBAL agent beside each lnd:";
const NOTE: &str = "DEBAL agent ";
const REST: &str = " holds legs here; cancel this if it is gone for good";

/// The mark that this process has set.
#[derive(Debug, Default)]
pub(super) struct Post(Arc<Mutex<Option<PaymentHash>>>);

/// All marks there ever were.
struct Marks {
    /// The lowest number without an invoice.
    free: u32,
    /// Marks that stand, with the agents that set them.
    open: Vec<(PaymentHash, String)>,
}

/// The invoice under one number.
enum Slot {
    Unused,
    Closed,
    /// With the agent that has set it.
    Open(String),
}

/// A mark that this agent has set.
struct OwnMark {
    number: u32,
    hash: PaymentHash,
    /// Tells it from another agent's invoice under the same hash, after lnd has deleted ours.
    address: PaymentAddress,
}

/// What became of an attempt to set a mark.
enum Set {
    Ours(OwnMark),
    /// Another agent was faster.
    Taken(String),
}

/// What one agent needs to stand its post.
struct Watchman {
    calls: Arc<Payments>,
    /// The node's key.
    node: NodeKey,
    agent: String,
    mark: Arc<Mutex<Option<PaymentHash>>>,
}

fn keep(mark: &Mutex<Option<PaymentHash>>, hash: Option<PaymentHash>) -> Option<PaymentHash> {
    // Every change under this lock is complete in itself.
    std::mem::replace(&mut *mark.lock().unwrap_or_else(PoisonError::into_inner), hash)
}

/// The agent that a mark's note names.
fn named(note: &str) -> Option<&str> {
    note.strip_prefix(NOTE)?.strip_suffix(REST)
}

fn is_open(invoice: &Invoice) -> bool {
    matches!(invoice.state, InvoiceState::Open | InvoiceState::Accepted)
}

impl Post {
    pub(super) async fn take(&self, calls: Arc<Payments>, agent: &str) -> Result<Occupied> {
        let node = calls.get_info().await.map_err(port_error)?.node.0;
        let (agent, mark) = (agent.to_owned(), Arc::clone(&self.0));
        let watchman = Watchman { calls, node: NodeKey(node), agent, mark };
        let open = watchman.marks().await?.open;
        for (hash, _) in &open {
            watchman.cancel(*hash).await?;
        }
        let until = Instant::now() + ANSWER_WITHIN;
        let mut pause = PAUSE;
        while !open.is_empty() && Instant::now() < until {
            tokio::time::sleep_until(until.min(Instant::now() + pause)).await;
            pause *= 2;
            if let Some((_, other)) = watchman.marks().await?.open.pop() {
                return Ok(Occupied::Taken(other));
            }
        }
        let own = match watchman.set().await? {
            Set::Ours(own) => own,
            Set::Taken(other) => return Ok(Occupied::Taken(other)),
        };
        // Of two agents that set different numbers at once, at least one sees the other here.
        let other = watchman.marks().await.map(|marks| {
            marks.open.into_iter().find(|(hash, _)| *hash != own.hash).map(|(_, other)| other)
        });
        let Some(refusal) = other.transpose() else {
            return Ok(Occupied::Ours(Box::pin(watchman.stand(own))));
        };
        self.withdraw(&watchman.calls).await;
        refusal.map(Occupied::Taken)
    }

    /// Frees the node, and deletes the ended marks, which shop software may show as sales.
    pub(super) async fn leave(&self, calls: &Arc<Payments>) {
        self.withdraw(calls).await;
        if let Err(error) = delete_ended_marks(Arc::clone(calls)).await {
            tracing::debug!(%error, "ended marker invoices stay in lnd's list");
        }
    }

    async fn withdraw(&self, calls: &Payments) {
        if let Some(hash) = keep(&self.0, None)
            && let Err(error) = calls.cancel_invoice(hash).await
        {
            tracing::debug!(%error, "the next agent's start will be delayed by a few seconds");
        }
    }
}

/// The highest goes first, so that no gap can hide a mark.
async fn delete_ended_marks(calls: Arc<Payments>) -> Result<()> {
    let node = calls.get_info().await.map_err(port_error)?.node.0;
    let watchman =
        Watchman { calls, node: NodeKey(node), agent: String::new(), mark: Arc::default() };
    let Marks { free, open } = watchman.marks().await?;
    if open.is_empty() {
        for number in (0..free).rev() {
            let hash = watchman.hash(number);
            watchman.calls.delete_cancelled_invoice(hash).await.map_err(port_error)?;
        }
    }
    Ok(())
}

impl Watchman {
    /// Nobody knows the preimage of such a hash.
    fn hash(&self, number: u32) -> PaymentHash {
        let mut seed = *SALT;
        let number = number.to_be_bytes();
        // The first byte of a key is its form only.
        let bytes = self.node.0.iter().skip(1);
        seed.iter_mut().zip(bytes).for_each(|(byte, key)| *byte ^= key);
        seed.iter_mut().zip(number).for_each(|(byte, part)| *byte ^= part);
        PaymentHash(seed)
    }

    /// Succeeds also if lnd has deleted the mark meanwhile.
    async fn cancel(&self, hash: PaymentHash) -> Result<()> {
        let Err(error) = self.calls.cancel_invoice(hash).await else { return Ok(()) };
        match self.calls.lookup_invoice(hash).await {
            Ok(None) => Ok(()),
            _ => Err(port_error(error)),
        }
    }

    async fn slot(&self, number: u32) -> Result<Slot> {
        match self.calls.lookup_invoice(self.hash(number)).await {
            Ok(None) => Ok(Slot::Unused),
            Ok(Some(invoice)) if is_open(&invoice) => {
                Ok(Slot::Open(named(&invoice.memo).unwrap_or("of another release").to_owned()))
            }
            // An invoice that is too large to read must not keep the agent out.
            Ok(Some(_)) | Err(crate::lnd::Error::TooLarge { .. }) => Ok(Slot::Closed),
            Err(error) => Err(port_error(error)),
        }
    }

    async fn slots(&self, numbers: Range<u32>) -> Result<Vec<Slot>> {
        futures::future::try_join_all(numbers.map(|number| self.slot(number))).await
    }

    /// Looks at every mark. Where lnd removes old invoices numbers are free again.
    async fn marks(&self) -> Result<Marks> {
        let mut open = Vec::new();
        let mut free = None;
        let mut gap = 0;
        let mut next = 0;
        while next < MARKS_MAX {
            // lnd logs an error for each lookup past the last mark, so batches start small.
            let numbers = next..next + (next / 8).clamp(1, AT_ONCE);
            next = numbers.end;
            for (number, slot) in numbers.clone().zip(self.slots(numbers).await?) {
                gap = if matches!(slot, Slot::Unused) { gap + 1 } else { 0 };
                match slot {
                    Slot::Unused if gap == GAP_MAX => {
                        return Ok(Marks { free: free.unwrap_or(number), open });
                    }
                    Slot::Unused => free = free.or(Some(number)),
                    Slot::Closed => {}
                    Slot::Open(agent) => open.push((self.hash(number), agent)),
                }
            }
        }
        Err(Error::Refused("the node has too many marker invoices of this agent".to_owned()))
    }

    /// Sets the next mark, unless one stands: then that agent was faster.
    async fn set(&self) -> Result<Set> {
        loop {
            let mut marks = self.marks().await?;
            if let Some((_, other)) = marks.open.pop() {
                return Ok(Set::Taken(other));
            }
            let hash = self.hash(marks.free);
            let mark = HoldInvoice {
                hash,
                value_msat: VALUE_MSAT,
                cltv_expiry: 24,
                expiry_s: LASTS_S,
                memo: format!("{NOTE}{}{REST}", self.agent),
            };
            match self.calls.add_hold_invoice(&mark).await {
                Ok(address) => {
                    keep(&self.mark, Some(hash));
                    return Ok(Set::Ours(OwnMark { number: marks.free, hash, address }));
                }
                // Somebody used this number in between: the next look shows who.
                Err(crate::lnd::Error::Refused { reason, .. }) if reason.contains("exists") => {}
                Err(error) => return Err(port_error(error)),
            }
        }
    }

    /// Sets the next mark whenever the present one is cancelled; ends when another agent stands
    /// there instead.
    async fn stand(self, mut own: OwnMark) -> String {
        loop {
            tokio::select! {
                () = self.cancelled(&own) => {}
                () = self.displaced(&own) => {}
            }
            if keep(&self.mark, None).is_none() {
                // This agent has left.
                return std::future::pending().await;
            }
            own = loop {
                match self.set().await {
                    Ok(Set::Ours(own)) => break own,
                    Ok(Set::Taken(other)) => return other,
                    Err(error) => {
                        tracing::debug!(%error, "failed to renew the marker invoice; will retry");
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            };
        }
    }

    /// Waits until a check finds that the mark must be set anew.
    async fn displaced(&self, own: &OwnMark) {
        tokio::time::sleep(FIRST_CHECK).await;
        while self.check(own).await.unwrap_or(true) {
            tokio::time::sleep(CHECK_EVERY * (1 + own.number / AT_ONCE)).await;
        }
    }

    /// Whether the mark still stands. It is cancelled if a gap or another open mark precedes it.
    ///
    /// No higher number is looked up, so a healthy node logs no errors for this.
    async fn check(&self, own: &OwnMark) -> Result<bool> {
        let invoice = self.calls.lookup_invoice(own.hash).await.map_err(port_error)?;
        if !invoice.is_some_and(|invoice| is_open(&invoice) && self.is_own(own, &invoice)) {
            return Ok(false);
        }
        for first in (0..own.number).step_by(AT_ONCE as usize) {
            let slots = self.slots(first..own.number.min(first + AT_ONCE)).await?;
            if !slots.iter().all(|slot| matches!(slot, Slot::Closed)) {
                self.cancel(own.hash).await?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn is_own(&self, own: &OwnMark, invoice: &Invoice) -> bool {
        invoice.payment_address == own.address && named(&invoice.memo) == Some(&self.agent)
    }

    /// Waits until a mark stands no more.
    async fn cancelled(&self, own: &OwnMark) {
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
                // Somebody paid it: the HTLC is failed back at once.
                return;
            }
            tokio::time::sleep(PAUSE).await;
            // At a start lnd may remove cancelled invoices. That cannot wait for the next check.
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
    fn a_mark_names_its_agent() {
        let note = format!("{NOTE}1a2b3c4d{REST}");
        assert_eq!(named(&note), Some("1a2b3c4d"));
        assert_eq!(named("DEBAL leg by channel 1x1x1, not to expire before block 1"), None);
    }
}
