//! Claims on the ledger: the secret goes to the payer, who settles the lock in the next state.

use super::super::Node;
use crate::channel::LockKey;
use crate::ids::{ChannelId, TransferId};
use crate::input::Timer;
use crate::message::Message;
use crate::mutant::{Mutant, active};
use crate::reject::Reject;
use crate::time::Now;
use crate::transfer::{Decision, Transfer};
use debal_crypto::{NodeId, Secret};

/// Claims that wait for their lock's counter-signature (T10); more are dropped and shown again.
const EARLY_CLAIMS_MAX: usize = 1_024;

impl Node {
    /// Locks became complete: claims that came before them are taken up now.
    pub(in crate::node) fn take_early_claims(
        &mut self,
        from: NodeId,
        channel: ChannelId,
        now: Now,
    ) {
        let Some(entry) = self.durable.channels.get(&channel) else { return };
        let complete = |key: &LockKey| entry.state().lock(*key).is_some();
        let ready: Vec<LockKey> =
            self.rail.ledger.early_claims.keys().copied().filter(complete).collect();
        for key in ready {
            if let Some(secret) = self.rail.ledger.early_claims.remove(&key) {
                // A claim that does not fit is refused like any other; its payee shows it again.
                let _ = self.on_claim_hop(from, channel, key, &secret, now);
            }
        }
    }

    /// Shows the payer of our incoming hop the secret, again and again until it has paid.
    pub(in crate::node) fn claim_on_ledger(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        secret: Secret,
        now: Now,
    ) {
        let Some(leg) = transfer.incoming else { return };
        let paid = transfer.outgoing.filter(|_| active(Mutant::SecretToPayee)).unwrap_or(leg);
        let Some(payer) = self.durable.channels.get(&paid.channel).map(|c| c.peer()) else {
            return;
        };
        let sent = self.rail.ledger.claims_sent.get(&id).copied().unwrap_or_default();
        let retry_ms = self.config.deadlines.retry_ms;
        if let Some(left_ms) = sent.wait_ms(retry_ms, now) {
            return self.set_timer_in(Timer::Transfer(id), left_ms, now);
        }
        let sent = sent.again(now);
        self.set_timer_in(Timer::Transfer(id), sent.pause_ms(retry_ms), now);
        self.rail.ledger.claims_sent.insert(id, sent);
        let claim =
            Message::ClaimHop { channel: leg.channel, key: Transfer::key(id, &leg), secret };
        // In the middle of a path the secret may run ahead of our disk: our payee will show it
        // again if we forget. The last payer's decision and the recipient's reveal must be durable
        // first.
        let waits = transfer.is_decider() || transfer.is_recipient();
        if waits && !active(Mutant::ClaimBeforeFlush) {
            self.send(payer, claim, now);
        } else {
            self.send_at_once(payer, claim, now);
        }
    }

    pub(in crate::node) fn on_claim_hop(
        &mut self,
        from: NodeId,
        channel: ChannelId,
        key: LockKey,
        secret: &Secret,
        now: Now,
    ) -> Result<(), Reject> {
        let entry = self.channel_with(from, channel, "claim_hop")?;
        let proposed = entry.proposal.as_ref().and_then(|proposal| proposal.state.lock(key));
        let ours = proposed.is_some_and(|lock| lock.payer == entry.side);
        if ours && entry.state().lock(key).is_none() {
            // The claim overtook the counter-signature that completes its lock: it waits for it.
            if self.rail.ledger.early_claims.len() < EARLY_CLAIMS_MAX {
                self.rail.ledger.early_claims.insert(key, secret.clone());
            }
            return Ok(());
        }
        let Some(lock) = entry.state().lock(key).filter(|lock| lock.payer == entry.side) else {
            // Settled or released already; our newest state tells the payee.
            let newest = entry.newest.clone();
            self.send(from, Message::Sync { channel, newest }, now);
            return Ok(());
        };
        if !lock.hash.opens_with(secret) {
            return Err(Reject::malformed(
                "claim_hop",
                "the preimage does not match the payment hash",
            ));
        }
        let id = key.transfer;
        let Some(transfer) = self.durable.transfers.get(&id) else {
            return Err(Reject::unfitting("claim_hop", "unknown transfer"));
        };
        // Only the last payer goes by its clock (T4); any other pays whenever the secret comes.
        let too_late = transfer.is_decider() && now.wall_ms >= lock.deadline_ms;
        let open = transfer.decision == Decision::Open || active(Mutant::CommitTwice);
        if open && !transfer.is_done() && !too_late {
            self.commit(id, secret.clone());
        }
        self.due.insert(id);
        Ok(())
    }
}
