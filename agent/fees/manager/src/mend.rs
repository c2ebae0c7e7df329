//! Between the rules and the node: what the node would refuse, undo or do by itself.
//!
//! An update carries the whole policy, also what no rule asks for. That part must never be the
//! reason why a fee is refused.

use crate::FeeManager;
use crate::past_changes::PastChanges;
use crate::policy::{opening, restoring};
use debal_fees::state::{Channel, Node, Policy};
use debal_fees::{Decision, ErrorKind, PolicyUpdate, Status};

/// A base fee above this was set below zero: its 32 bits are what others see.
const BASE_FEE_MAX_MSAT: i64 = i32::MAX as i64;
/// What LND takes for a channel whose time lock nobody named.
const USUAL_TIME_LOCK: i128 = 80;

/// Whether a node has all that LND has, and its ways.
pub(crate) fn is_lnd(node: &Node) -> bool {
    node.lacks.is_empty()
}

impl FeeManager<'_> {
    /// Puts a decision right for its node.
    pub(crate) fn mend(
        &self,
        node: &Node,
        decision: &mut Decision,
        channel: &Channel,
        past: &PastChanges,
    ) {
        if decision.update.as_ref().is_some_and(|it| says_nothing(it, &channel.local_policy)) {
            decision.update = None;
        }
        if !is_lnd(node) {
            return;
        }
        if decision.status == Some(Status::Enable) && !past.is_disabled_by_us {
            // LND waits until a peer that came back has stayed for a while, and then does it.
            decision.status = None;
            decision.notes.push("disabled, but not by DEBAL; status left unchanged".to_owned());
        }
        if decision.error.as_ref().is_some_and(|error| error.kind == ErrorKind::NoChannelInfo) {
            if channel.active && self.node.renews(channel.chan_id) {
                // A history that cannot be read fails the change when that is recorded.
                let recorded_msat =
                    self.history.last_ceiling_msat(channel.chan_id, 0).ok().flatten();
                let largest_msat = crate::announcer::largest_msat(channel);
                renew(decision, recorded_msat.map_or(largest_msat, |msat| msat.min(largest_msat)));
            }
            return;
        }
        keep(node, decision, channel);
    }

    /// Why the cost of an opening cannot be known now, for a rule that goes by it.
    pub(crate) fn unpriced(&self, decision: &Decision, channel: &Channel) -> Option<String> {
        let strategy = decision.strategy.as_deref()?;
        let by_cost = ["cost", "cost_recovery"].contains(&strategy) && decision.error.is_none();
        let why = self.unpriced.get(opening(channel)).filter(|_| by_cost)?;
        Some(format!("its opening cost is not available: {why}"))
    }
}

/// Whether an update leaves a policy as it is; a largest HTLC of 0 does.
fn says_nothing(update: &PolicyUpdate, now: &Policy) -> bool {
    let pairs = [
        (update.base_fee_msat, now.base_fee_msat),
        (update.fee_ppm, now.fee_ppm),
        (update.inbound_base_fee_msat, now.inbound_base_fee_msat),
        (update.inbound_fee_ppm, now.inbound_fee_ppm),
        (update.time_lock_delta, now.time_lock_delta),
        (update.min_htlc_msat.unwrap_or(now.min_htlc_msat.into()), now.min_htlc_msat),
    ];
    update.max_htlc_msat == 0 && pairs.iter().all(|(wanted, now)| *wanted == i128::from(*now))
}

/// Sets a channel anew that the graph has lost, where the rules say all that matters of it.
/// lnd needs a largest HTLC, because it has none to keep.
fn renew(decision: &mut Decision, max_htlc_msat: u64) {
    let Some(target) = &decision.target else { return };
    let (Some(base_fee_msat), Some(fee_ppm)) = (target.base_fee_msat, target.fee_ppm) else {
        return;
    };
    decision.update = Some(PolicyUpdate {
        base_fee_msat,
        fee_ppm,
        inbound_base_fee_msat: target.inbound_base_fee_msat.unwrap_or(0),
        inbound_fee_ppm: target.inbound_fee_ppm.unwrap_or(0),
        time_lock_delta: target.time_lock_delta.unwrap_or(USUAL_TIME_LOCK),
        min_htlc_msat: target.min_htlc_msat,
        max_htlc_msat: target
            .max_htlc_msat
            .filter(|msat| *msat > 0)
            .unwrap_or(max_htlc_msat.into()),
    });
    decision.error = None;
    decision
        .notes
        .push("the channel was missing from the node's graph and is added again; senders see it only if you reopen it".to_owned());
}

/// Leaves alone, or puts right, what no rule asks for.
fn keep(node: &Node, decision: &mut Decision, channel: &Channel) {
    let now = &channel.local_policy;
    let asked = decision.target.clone().unwrap_or_default();
    let broken = now.base_fee_msat > BASE_FEE_MAX_MSAT && asked.base_fee_msat.is_none();
    if broken && asked.fee_ppm.is_some() && decision.update.is_none() && decision.error.is_none() {
        decision.update = Some(PolicyUpdate { min_htlc_msat: None, ..restoring(now, now) });
    }
    let Some(update) = &mut decision.update else { return };
    if asked.max_htlc_msat.is_none() {
        // LND keeps an old limit that it would refuse to set again.
        update.max_htlc_msat = 0;
    }
    if broken {
        update.base_fee_msat = 0;
        let was = now.base_fee_msat;
        let note = format!("its base fee was negative, which peers read as {was} msat; set to 0");
        decision.notes.push(note);
    }
    let least = i128::from(node.time_lock_delta_range.0);
    if asked.time_lock_delta.is_none() && update.time_lock_delta < least {
        let was = std::mem::replace(&mut update.time_lock_delta, least);
        decision.notes.push(format!(
            "time_lock_delta {was} is no longer accepted by this node; set to {least}"
        ));
    }
}
