//! The log for an operator: what happened to money, channels and the leader, one line each.
//!
//! Nothing here may come every minute of a quiet network; everything else is at `debug`, and the
//! history keeps it all.

use crate::metrics::outcome_name;
use crate::v1::names::refusal_name;
use debal_protocol::event::Event;
use debal_protocol::message::Outcome;
use debal_protocol::{Msat, NodeId};

/// What was said last, so that it is not said again.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    /// Elections find nobody at the moment.
    leaderless: bool,
    /// An epoch has had a leader since the start.
    led: bool,
}

impl EventLog {
    /// Logs `event` for its operator, `own` node's.
    pub(super) fn event(&mut self, own: NodeId, event: &Event) {
        match event {
            Event::EpochCertified { epoch, leader, .. } => {
                let news = !self.led || self.leaderless;
                (self.led, self.leaderless) = (true, false);
                if *leader == own {
                    tracing::info!(%epoch, "this node is the leader");
                } else if news {
                    tracing::info!(%epoch, leader = %leader.short(), "leader elections have resumed");
                }
            }
            Event::EpochSkipped { epoch } => {
                if !std::mem::replace(&mut self.leaderless, true) {
                    tracing::info!(%epoch, "no leader: too few members are online; no cycles are planned");
                }
            }
            Event::PlanMade { epoch, cycles, amount_msat } if *cycles > 0 => {
                tracing::info!(%epoch, cycles, sat = sat(*amount_msat), "plan published");
            }
            Event::CycleRefused { cycle, node, reason } => {
                let (by, reason) = (node.map(|node| node.short()), refusal_name(*reason));
                tracing::info!(cycle = %cycle.short(), by, reason, "cycle refused");
            }
            Event::CycleEnded { cycle, outcome, amount_msat, fee_msat, hops, .. } => {
                tracing::info!(
                    cycle = %cycle.short(), hops, sat = sat(*amount_msat), fee_msat = fee_msat.0,
                    "cycle {}", outcome_name(*outcome)
                );
            }
            Event::PaymentEnded { amount_msat, fee_msat, outcome, reason, .. } => {
                let (sat, fee_msat) = (sat(*amount_msat), fee_msat.0);
                if *outcome == Outcome::Committed {
                    tracing::info!(sat, fee_msat, "payment succeeded");
                } else {
                    let reason = reason.map(refusal_name);
                    tracing::info!(sat, reason, "payment failed");
                }
            }
            Event::PaymentReceived { amount_msat, .. } => {
                tracing::info!(sat = sat(*amount_msat), "payment received");
            }
            Event::HopLost { transfer, channel, amount_msat } => {
                tracing::error!(
                    transfer = %transfer.short(), %channel, sat = sat(*amount_msat),
                    "funds lost: the outgoing HTLC was claimed and the incoming one was not; \
                     see `debal bans`"
                );
            }
            Event::StrayLeg { transfer, channel, amount_msat, what } => {
                let (cycle, sat) = (transfer.short(), sat(*amount_msat));
                match *what {
                    "found" => tracing::warn!(
                        %cycle, %channel, sat,
                        "the node has an open leg that is not in the journal; it is held until \
                         it resolves; `debal status` shows it"
                    ),
                    "unverified" => tracing::error!(
                        %cycle, %channel, sat,
                        "the node has no record of this expired leg: it was never sent, or its \
                         payment was deleted and the amount may be lost"
                    ),
                    _ => {
                        tracing::info!(%cycle, %channel, sat, what, "a leg that is not in the journal has resolved")
                    }
                }
            }
            other => peers(other),
        }
    }
}

/// Channels, and what their peers did.
fn peers(event: &Event) {
    match event {
        Event::CyclePassed { cycle, hops, amount_msat, fee_msat } => {
            let (sat, fee_msat) = (sat(*amount_msat), fee_msat.0);
            tracing::info!(cycle = %cycle.short(), hops, sat, fee_msat, "cycle committed");
        }
        Event::ChannelOpened { channel, peer } => {
            tracing::info!(%channel, peer = %peer.short(), "channel open");
        }
        Event::ChannelClosed { channel, peer, local_msat, remote_msat } => {
            tracing::info!(
                %channel, peer = %peer.short(), ours_sat = sat(*local_msat),
                theirs_sat = sat(*remote_msat), "channel closed"
            );
        }
        Event::ChannelFrozen { channel, reason } => {
            tracing::warn!(%channel, reason, "channel frozen: its peer violated the protocol");
        }
        Event::Accused { node, what } => {
            tracing::warn!(node = %node.short(), what, "a member signed two conflicting messages");
        }
        _ => tracing::debug!(?event, "event"),
    }
}

const fn sat(amount: Msat) -> u64 {
    amount.0 / 1_000
}
