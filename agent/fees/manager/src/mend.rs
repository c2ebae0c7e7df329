//! Adjusts a decision for what the node would reject, undo, or do by itself.
//!
//! An update carries the whole policy, including the fields that no rule sets. These must never
//! cause a fee change to be rejected.

use crate::FeeManager;
use crate::past_changes::PastChanges;
use crate::policy::{opening, restoring};
use debal_fees::state::{Channel, Node, Policy};
use debal_fees::{Decision, ErrorKind, PolicyUpdate, Status};

/// A base fee above this was set to a negative value, which peers read as an unsigned 32-bit
/// number.
const BASE_FEE_MAX_MSAT: i64 = i32::MAX as i64;
/// lnd's default time lock delta.
const DEFAULT_TIME_LOCK_DELTA: i128 = 80;

/// Whether a node is lnd, which is the only implementation that supports every feature.
pub(crate) fn is_lnd(node: &Node) -> bool {
    node.lacks.is_empty()
}

impl FeeManager<'_> {
    pub(crate) fn adjust_to_node(
        &self,
        node: &Node,
        decision: &mut Decision,
        channel: &Channel,
        past: &PastChanges,
    ) {
        if decision.update.as_ref().is_some_and(|update| is_no_op(update, &channel.local_policy)) {
            decision.update = None;
        }
        if !is_lnd(node) {
            return;
        }

        if self.awaited_closes.contains(&channel.chan_id) {
            return leave_until_closed(decision);
        }

        if decision.status == Some(Status::Enable) && !past.is_disabled_by_us {
            // lnd enables the channel by itself, once the peer has been back for a while.
            decision.status = None;
            decision.notes.push("disabled, but not by DEBAL; status left unchanged".to_owned());
        }

        if decision.error.as_ref().is_some_and(|error| error.kind == ErrorKind::NoChannelInfo) {
            if channel.active && self.node.renews(channel.chan_id) {
                // An error of the history can be ignored here: the change then fails when it is
                // stored, before it is sent.
                let recorded_msat =
                    self.history.last_ceiling_msat(channel.chan_id, 0).ok().flatten();
                let largest_msat = crate::announcer::largest_msat(channel);
                renew(decision, recorded_msat.map_or(largest_msat, |msat| msat.min(largest_msat)));
            }
            return;
        }
        fix_unset_fields(node, decision, channel);
    }

    /// The error for a channel whose strategy needs an opening fee that could not be read.
    pub(crate) fn unpriced(&self, decision: &Decision, channel: &Channel) -> Option<String> {
        let strategy = decision.strategy.as_deref()?;
        let needs_cost = ["cost", "cost_recovery"].contains(&strategy) && decision.error.is_none();
        let why = self.unpriced.get(opening(channel)).filter(|_| needs_cost)?;
        Some(format!("its opening cost is not available: {why}"))
    }
}

/// Whether an update leaves a policy unchanged. A maximum HTLC of 0 means "keep".
fn is_no_op(update: &PolicyUpdate, current: &Policy) -> bool {
    let pairs = [
        (update.base_fee_msat, current.base_fee_msat),
        (update.fee_ppm, current.fee_ppm),
        (update.inbound_base_fee_msat, current.inbound_base_fee_msat),
        (update.inbound_fee_ppm, current.inbound_fee_ppm),
        (update.time_lock_delta, current.time_lock_delta),
        (update.min_htlc_msat.unwrap_or(current.min_htlc_msat.into()), current.min_htlc_msat),
    ];
    update.max_htlc_msat == 0
        && pairs.iter().all(|(wanted, current)| *wanted == i128::from(*current))
}

fn leave_until_closed(decision: &mut Decision) {
    decision.update = None;
    decision.status = None;
    decision.error = None;
    decision.notes = vec![
        "left alone: it is not in the node's graph, and may be closed. It is added again if the \
         node still lists it after six blocks"
            .to_owned(),
    ];
}

/// Builds the update that re-creates a channel which the graph has lost, if the rules set both of
/// its fees. lnd needs a maximum HTLC, because it has no old one to keep.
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
        time_lock_delta: target.time_lock_delta.unwrap_or(DEFAULT_TIME_LOCK_DELTA),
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

/// Keeps or corrects the fields that no rule sets, so that lnd accepts the update.
fn fix_unset_fields(node: &Node, decision: &mut Decision, channel: &Channel) {
    let current = &channel.local_policy;
    let target = decision.target.clone().unwrap_or_default();
    let has_negative_base_fee =
        current.base_fee_msat > BASE_FEE_MAX_MSAT && target.base_fee_msat.is_none();
    if has_negative_base_fee
        && target.fee_ppm.is_some()
        && decision.update.is_none()
        && decision.error.is_none()
    {
        // No update is due, so create one in which the base fee can be corrected below.
        decision.update = Some(PolicyUpdate { min_htlc_msat: None, ..restoring(current, current) });
    }

    let Some(update) = &mut decision.update else { return };
    if target.max_htlc_msat.is_none() {
        // Zero keeps the present limit. lnd may refuse that same limit if it is sent again.
        update.max_htlc_msat = 0;
    }
    if has_negative_base_fee {
        update.base_fee_msat = 0;
        let old_value = current.base_fee_msat;
        let note =
            format!("its base fee was negative, which peers read as {old_value} msat; set to 0");
        decision.notes.push(note);
    }

    let min_delta = i128::from(node.time_lock_delta_range.0);
    if target.time_lock_delta.is_none() && update.time_lock_delta < min_delta {
        let old_value = std::mem::replace(&mut update.time_lock_delta, min_delta);
        decision.notes.push(format!(
            "time_lock_delta {old_value} is no longer accepted by this node; set to {min_delta}"
        ));
    }
}
