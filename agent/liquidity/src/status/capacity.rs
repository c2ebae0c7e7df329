//! The part of the status with the amounts that the node can send and receive, and their warnings.
//! Each amount is summed over all usable channels, and is called a *total*.

use super::Status;
use crate::capacity::{CapacityWarning, CapacityWatch, Direction, NodeCapacity, UnusableCause};
use crate::thousands;
use debal_types::ChannelId;
use serde::{Deserialize, Serialize};

/// Capacity that is left out of a total.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unusable {
    /// The channel that has this capacity.
    #[serde(with = "debal_types::channel_text")]
    pub channel: ChannelId,
    /// The total that lacks it.
    pub direction: Direction,
    /// The amount.
    pub amount_msat: u64,
    /// The reason.
    pub cause: UnusableCause,
    /// A human-readable line with the amount, the direction, the peer's alias and the reason.
    pub text: String,
}

/// A total that is low. A webhook receives these fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shortage {
    /// The id. A script makes one swap for each id.
    pub id: String,
    /// The direction whose total is low.
    pub direction: Direction,
    /// The amount that the node can move in that direction.
    pub available_sat: u64,
    /// The amount to swap, or to open a channel with, to bring the total back to its target. Zero
    /// if payments in flight or opening channels will end the warning.
    pub amount_sat: u64,
    /// The channels for a swap, best first.
    #[serde(with = "debal_types::channel_text")]
    pub channels: Vec<ChannelId>,
    /// Whether the total is too small for a usual payment.
    pub exhausted: bool,
    /// The state, for people.
    pub state: String,
    /// The operator's action, for people.
    pub remedy: String,
    /// The payments in flight, which `amount_sat` leaves out.
    #[serde(default)]
    pub in_flight_sat: u64,
    /// The capacity of channels that are opening, which `amount_sat` leaves out too.
    #[serde(default)]
    pub opening_sat: u64,
    /// On lnd, the `loop` commands that together end the warning.
    #[serde(default)]
    pub commands: Vec<String>,
    /// On lnd, the commands that set Autoloop's rules.
    #[serde(default)]
    pub autoloop: Vec<String>,
    /// Whether a new id needs the operator's approval, because swaps have failed.
    #[serde(default)]
    pub awaits_approval: bool,
    /// Whether payments in flight, or ones that have only just ended, may still raise the total.
    #[serde(default)]
    pub awaits_payments: bool,
    /// The number of further shortages that got no id of their own, because swaps are failing.
    #[serde(default)]
    pub reminders: u32,
}

impl Shortage {
    fn new(warning: &CapacityWarning, is_lnd: bool) -> Self {
        let for_loop = |commands: &[String]| if is_lnd { commands.to_vec() } else { Vec::new() };
        Self {
            id: warning.id.clone(),
            direction: warning.direction,
            available_sat: warning.available_sat,
            amount_sat: warning.amount_sat,
            channels: warning.channels.iter().copied().map(ChannelId).collect(),
            exhausted: warning.is_exhausted,
            state: warning.to_string(),
            remedy: warning.remedy(),
            in_flight_sat: warning.in_flight_sat,
            opening_sat: warning.opening_sat,
            commands: for_loop(&warning.commands),
            autoloop: for_loop(&warning.autoloop),
            awaits_approval: warning.awaits_approval,
            awaits_payments: warning.awaits_payments,
            reminders: warning.reminders,
        }
    }

    /// Replaces the advice to swap with the advice to wait for the ring's free cycles.
    fn without_swap(self) -> Self {
        let remedy = "Do not swap yet: the ring's free cycles can end this within three epochs";
        Self {
            remedy: remedy.to_owned(),
            channels: Vec::new(),
            commands: Vec::new(),
            autoloop: Vec::new(),
            ..self
        }
    }
}

impl Status {
    /// Fills in the warnings. Loop runs only beside lnd, so other nodes get no commands.
    pub fn set_capacity_warnings(&mut self, watch: &CapacityWatch, is_lnd: bool) {
        let shortage = |warning: &CapacityWarning| {
            let shortage = Shortage::new(warning, is_lnd);
            if watch.is_held_back(warning.direction) { shortage.without_swap() } else { shortage }
        };
        self.capacity_warnings = watch.warnings().map(shortage).collect();
        self.withdrawn_warnings = watch.withdrawn().cloned().collect();
        self.capacity_questions = watch.questions().copied().collect();
        self.role_declared = watch.is_role_declared();
    }

    /// Fills in the node's totals.
    pub fn set_capacity(&mut self, capacity: &NodeCapacity) {
        self.can_send_msat = Some(capacity.can_send_sat.saturating_mul(1_000));
        self.can_receive_msat = Some(capacity.can_receive_sat.saturating_mul(1_000));
        self.has_own_payments = capacity.has_own_payments;
        let unusable = capacity.unusable.iter().map(|part| Unusable {
            channel: ChannelId(part.channel),
            direction: part.direction,
            amount_msat: part.amount_sat.saturating_mul(1_000),
            cause: part.cause,
            text: format!(
                "{} sat to {} through {}: {}",
                thousands(part.amount_sat),
                part.direction.name(),
                part.alias,
                part.cause
            ),
        });
        self.unusable = unusable.collect();
    }

    /// One of the node's totals; `None` before the first pass.
    pub const fn available_msat(&self, direction: Direction) -> Option<u64> {
        match direction {
            Direction::Send => self.can_send_msat,
            Direction::Receive => self.can_receive_msat,
        }
    }
}
