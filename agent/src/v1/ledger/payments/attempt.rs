//! One attempt of a payment: sent along one route, and what its end says about the next.

use super::PayError;
use super::beliefs::HopOutcome;
use super::graph::Route;
use super::outcome::Outcomes;
use crate::clock;
use crate::v1::driver::feed::Feed;
use crate::v1::names::refusal_name;
use debal_backends::ledger::Ledger;
use debal_backends::{
    ChannelBackend, Cursor, Error as BackendError, PathHop, PaymentState, SendAlong,
};
use debal_learn::arcs::HopResult;
use debal_protocol::Msat;
use debal_protocol::message::Refusal;
use std::sync::Arc;

/// How one attempt ended.
pub enum Attempt {
    Settled {
        fee_msat: Msat,
    },
    /// `hop` refused, if that is known, `short` for want of balance; `again` says whether another
    /// route may be tried.
    Failed {
        reason: String,
        hop: Option<u8>,
        short: bool,
        again: bool,
    },
}

/// How attempts leave, and where their outcomes come from.
pub enum Sender {
    /// The agent's own ledger, whose events are those of the driver's feed.
    Ledger(Arc<Ledger>, Feed),
    /// Any backend, by its own events.
    Backend(Arc<dyn ChannelBackend>, Outcomes),
}

impl Sender {
    pub fn backend(&self) -> &dyn ChannelBackend {
        match self {
            Self::Ledger(ledger, _) => &**ledger,
            Self::Backend(backend, _) => &**backend,
        }
    }

    pub async fn attempt(&self, send: SendAlong) -> Result<Attempt, PayError> {
        let hops = send.hops.len();
        let ended = match self {
            Self::Ledger(ledger, feed) => ledger.send_and_wait(send, Cursor(feed.newest())).await,
            Self::Backend(backend, outcomes) => outcomes.send_and_wait(&**backend, send).await,
        };
        let state = match ended {
            Ok(state) => state,
            Err(BackendError::Ambiguous) => return Err(PayError::Lost),
            Err(error) => return refusal(error),
        };
        match state {
            PaymentState::Settled { fee_msat, .. } => Ok(Attempt::Settled { fee_msat }),
            PaymentState::Failed { reason, hop } => {
                let short = reason == Some(Refusal::Insufficient);
                // Every route ends at the recipient. One that was too late for it may be followed
                // by a faster one.
                let by_recipient = hop.is_some_and(|hop| usize::from(hop) >= hops);
                let again = !by_recipient || reason == Some(Refusal::Deadline);
                let name = reason.map_or_else(|| "unknown".to_owned(), refusal_name);
                Ok(Attempt::Failed { reason: name, hop, short, again })
            }
            PaymentState::Unknown | PaymentState::InFlight => Err(PayError::Lost),
        }
    }
}

/// Nothing was sent: for reasons of the moment that is a failed payment, otherwise an error.
fn refusal(error: BackendError) -> Result<Attempt, PayError> {
    let reason = match &error {
        BackendError::Insufficient { .. } => "insufficient",
        BackendError::ChannelUnusable(_) => "channel_unusable",
        BackendError::TooMuchInFlight | BackendError::NoSlots => "too_much_in_flight",
        BackendError::BelowMinimum { .. } => "amount_out_of_range",
        BackendError::Refused { reason, .. } => {
            let reason = refusal_name(*reason);
            return Ok(Attempt::Failed { reason, hop: None, short: false, again: false });
        }
        _ => return Err(error.into()),
    };
    // It is our own channel that does not carry it now; another may.
    Ok(Attempt::Failed { reason: reason.to_owned(), hop: Some(0), short: false, again: true })
}

/// What an attempt tells of the hops it crossed, except our own, whose balance we know.
pub fn hop_outcomes(route: &Route, ended: &Attempt) -> Vec<HopOutcome> {
    let at_ms = clock::unix_ms();
    let (refused, passed) = match ended {
        Attempt::Settled { .. } => (None, HopResult::Moved),
        Attempt::Failed { hop: Some(hop), short, .. } => {
            (Some((usize::from(*hop), *short)), HopResult::Carried)
        }
        Attempt::Failed { hop: None, .. } => return Vec::new(),
    };
    let reached = refused.map_or(usize::MAX, |(hop, _)| hop);
    let hops = route.hops.iter().enumerate().skip(1);
    let seen = hops.filter_map(|(index, hop)| {
        let seen = match index.cmp(&reached) {
            std::cmp::Ordering::Less => passed,
            std::cmp::Ordering::Equal if refused.is_some_and(|(_, short)| short) => {
                HopResult::Refused
            }
            _ => return None,
        };
        let PathHop { channel, to, amount_msat, .. } = *hop;
        Some(HopOutcome { channel, to, amount_msat, seen, at_ms })
    });
    seen.collect()
}
