//! One agent beside one lnd: the mark that all see, and that nobody leaves behind for ever.
//!
//! The mark is an invoice that nobody can pay, under a hash that follows from the node's key and a
//! number: lnd itself lets only one agent add each. Who comes later cancels the newest mark. An
//! agent that lives sets the next one at once; from one that crashed nothing comes, and the
//! newcomer sets it.
//!
//! It must never touch an invoice that is no mark.

use super::{port_error, wire};
use debal_htlc::{Error, Occupied, Result};
use debal_lnd::payments::{HoldInvoice, InvoiceState, PaymentHash, Payments};
use debal_protocol::Secret;
use futures::StreamExt as _;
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

/// The derivation of marker invoices' hashes from their seeds.
#[derive(Clone, Copy)]
enum Series {
    /// The seed is the hash, so nobody knows a preimage.
    Current,
    /// The seed is the preimage. Earlier releases set these; they are only looked for.
    Legacy,
}

/// All marks there ever were.
struct Marks {
    /// The first number that nobody has used.
    free: u32,
    /// Marks that stand, with the agents that set them.
    open: Vec<(PaymentHash, String)>,
}

/// What became of an attempt to set a mark.
enum Set {
    Ours(PaymentHash),
    /// Another agent was faster.
    Taken(String),
}

/// What one agent needs to stand its post.
struct Watchman {
    calls: Arc<Payments>,
    /// The node's key.
    node: [u8; 33],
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

impl Post {
    pub(super) async fn take(&self, calls: Arc<Payments>, agent: &str) -> Result<Occupied> {
        let node = calls.get_info().await.map_err(port_error)?.node.0;
        let (agent, mark) = (agent.to_owned(), Arc::clone(&self.0));
        let watchman = Watchman { calls, node, agent, mark };
        let open = watchman.open_marks().await?;
        for (hash, _) in &open {
            watchman.calls.cancel_invoice(*hash).await.map_err(port_error)?;
        }
        let until = Instant::now() + ANSWER_WITHIN;
        let mut pause = PAUSE;
        while !open.is_empty() && Instant::now() < until {
            tokio::time::sleep_until(until.min(Instant::now() + pause)).await;
            pause *= 2;
            if let Some((_, other)) = watchman.open_marks().await?.pop() {
                return Ok(Occupied::Taken(other));
            }
        }
        Ok(match watchman.set().await? {
            Set::Ours(hash) => Occupied::Ours(Box::pin(watchman.stand(hash))),
            Set::Taken(other) => Occupied::Taken(other),
        })
    }

    pub(super) async fn leave(&self, calls: &Payments) {
        if let Some(hash) = keep(&self.0, None)
            && let Err(error) = calls.cancel_invoice(hash).await
        {
            tracing::debug!(%error, "the next agent's start will be delayed by a few seconds");
        }
    }
}

impl Watchman {
    fn hash(&self, series: Series, number: u32) -> PaymentHash {
        let mut seed = *SALT;
        let number = number.to_be_bytes();
        // The first byte of a key is its form only.
        let bytes = self.node.iter().skip(1);
        seed.iter_mut().zip(bytes).for_each(|(byte, key)| *byte ^= key);
        seed.iter_mut().zip(number).for_each(|(byte, part)| *byte ^= part);
        match series {
            Series::Current => PaymentHash(seed),
            Series::Legacy => wire(Secret::new(seed).lock_hash()),
        }
    }

    /// Marks that stand, also those of an agent of an earlier release.
    async fn open_marks(&self) -> Result<Vec<(PaymentHash, String)>> {
        let mut open = self.marks(Series::Legacy).await?.open;
        open.extend(self.marks(Series::Current).await?.open);
        Ok(open)
    }

    /// Looks at every mark. Where lnd removes old invoices numbers are free again.
    async fn marks(&self, series: Series) -> Result<Marks> {
        let mut marks = Marks { free: 0, open: Vec::new() };
        while marks.free < MARKS_MAX {
            // lnd logs an error for each lookup past the last mark, so batches start small.
            let batch = (marks.free / 8).clamp(1, AT_ONCE);
            let numbers = (marks.free..marks.free + batch).map(|number| self.hash(series, number));
            let asked = numbers.map(|hash| async move {
                self.calls.lookup_invoice(hash).await.map(|invoice| (hash, invoice))
            });
            let answers: Vec<_> = futures::future::join_all(asked).await;
            for answer in answers {
                let found = match answer {
                    Ok((hash, Some(invoice))) => Some((hash, invoice)),
                    Ok((_, None)) => return Ok(marks),
                    // A stranger's keysends under a legacy hash must not keep the agent out.
                    Err(debal_lnd::Error::TooLarge { .. }) => None,
                    Err(error) => return Err(port_error(error)),
                };
                marks.free = marks.free.saturating_add(1);
                let stands = [InvoiceState::Open, InvoiceState::Accepted];
                if let Some((hash, invoice)) = found.filter(|(_, it)| stands.contains(&it.state)) {
                    let agent = named(&invoice.memo).unwrap_or("of another release");
                    marks.open.push((hash, agent.to_owned()));
                }
            }
        }
        Err(Error::Refused("the node has too many marker invoices of this agent".to_owned()))
    }

    /// Sets the next mark, unless one stands: then that agent was faster.
    async fn set(&self) -> Result<Set> {
        loop {
            let mut marks = self.marks(Series::Current).await?;
            if let Some((_, other)) = marks.open.pop() {
                return Ok(Set::Taken(other));
            }
            let hash = self.hash(Series::Current, marks.free);
            let mark = HoldInvoice {
                hash,
                value_msat: VALUE_MSAT,
                cltv_expiry: 24,
                expiry_s: LASTS_S,
                memo: format!("{NOTE}{}{REST}", self.agent),
            };
            match self.calls.add_hold_invoice(&mark).await {
                Ok(_) => {
                    keep(&self.mark, Some(hash));
                    return Ok(Set::Ours(hash));
                }
                // Somebody used this number in between: the next look shows who.
                Err(debal_lnd::Error::Refused { reason, .. }) if reason.contains("exists") => {}
                Err(error) => return Err(port_error(error)),
            }
        }
    }

    /// Sets the next mark whenever the present one is cancelled; ends when another agent stands
    /// there instead.
    async fn stand(self, mut hash: PaymentHash) -> String {
        loop {
            self.cancelled(hash).await;
            if keep(&self.mark, None).is_none() {
                // This agent has left.
                return std::future::pending().await;
            }
            hash = loop {
                match self.set().await {
                    Ok(Set::Ours(hash)) => break hash,
                    Ok(Set::Taken(other)) => return other,
                    Err(error) => {
                        tracing::debug!(%error, "failed to renew the marker invoice; will retry");
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            };
        }
    }

    /// Waits until a mark stands no more, or stands where nobody looks for it.
    async fn cancelled(&self, hash: PaymentHash) {
        loop {
            if let Ok(mut updates) = self.calls.subscribe_invoice(hash).await {
                while let Some(Ok(invoice)) = updates.next().await {
                    match invoice.state {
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
            // At a start lnd may remove cancelled invoices, and with them the marks before this
            // one.
            if let Ok(marks) = self.marks(Series::Current).await
                && !marks.open.iter().any(|(open, _)| *open == hash)
            {
                // It may be cancelled already.
                let _ = self.calls.cancel_invoice(hash).await;
                return;
            }
        }
    }
}

/// A mark's hash and a leg's are of one kind for lnd; nothing else may take one for the other.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_no_leg_and_names_its_agent() {
        let note = format!("{NOTE}1a2b3c4d{REST}");
        assert_eq!(named(&note), Some("1a2b3c4d"));
        assert!(note.parse::<crate::terms::Terms>().is_err());
        assert_eq!(named("DEBAL leg by channel 1x1x1, not to expire before block 1"), None);
    }
}
