//! Builds the warning that the node can send or receive too little, with the swap or the new
//! channel that would end it.

use super::episode::Episode;
use super::levels::opposite_least_sat;
use super::supply::Supply;
use super::{Direction, Reading, autoloop, swap};
use crate::amount::{part, thousands};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum number of channels that a warning recommends for a swap.
const CHANNELS_NAMED: usize = 10;

/// One of the node's two *totals*, the amounts that it can send and receive over all channels, is
/// low.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapacityWarning {
    /// The id. A script makes one swap for each id.
    pub id: String,
    /// The total that is low.
    pub direction: Direction,
    /// The amount that the node can move in that direction.
    pub available_sat: u64,
    /// The amount to swap, or to open a channel with, to bring the total back to its target. Zero
    /// if payments in flight or opening channels will end the warning.
    pub amount_sat: u64,
    /// The channels in which a swap makes most room, best first. Without any, no swap helps.
    pub channels: Vec<u64>,
    /// Whether the total is too small for a usual payment.
    pub is_exhausted: bool,
    /// The payments in flight, which `amount_sat` leaves out.
    #[serde(default)]
    pub in_flight_sat: u64,
    /// The capacity of channels that are opening, which `amount_sat` leaves out too.
    #[serde(default)]
    pub opening_sat: u64,
    /// The amount that the total lacks because of long outages.
    #[serde(default)]
    pub offline_sat: u64,
    /// The `loop` commands that together end the warning.
    #[serde(default)]
    pub commands: Vec<String>,
    /// The `loop` commands with which Autoloop swaps before a warning is due.
    #[serde(default)]
    pub autoloop: Vec<String>,
    /// Whether swaps have failed so often that only the operator can allow a new id.
    #[serde(default)]
    pub awaits_approval: bool,
    /// Whether payments in flight, or ones that have only just ended, may still raise the total.
    #[serde(default)]
    pub awaits_payments: bool,
    /// The number of further shortages that got no id of their own, because swaps are failing.
    #[serde(default)]
    pub reminders: u32,
}

impl CapacityWarning {
    pub(super) fn new(
        id: String,
        direction: Direction,
        episode: &Episode,
        supply: &Supply<'_>,
        reading: &Reading,
    ) -> Self {
        let levels = &episode.levels;
        let mut warning = Self {
            id,
            direction,
            available_sat: supply.expected_sat,
            amount_sat: 0,
            channels: Vec::new(),
            is_exhausted: supply.expected_sat < levels.exhausted_sat,
            in_flight_sat: episode.in_flight_sat,
            opening_sat: episode.opening_sat,
            offline_sat: supply.offline_sat,
            commands: Vec::new(),
            autoloop: autoloop::rules(direction, levels, supply, reading),
            awaits_approval: episode.awaits_approval(),
            awaits_payments: episode.awaits_payments,
            reminders: episode.reminders,
        };

        let future_total_sat = supply.expected_sat.saturating_add(episode.pending_sat());
        let missing_sat = levels.all_clear_sat.saturating_sub(future_total_sat);
        if missing_sat == 0 {
            return warning;
        }

        let rounded = |sat: u64| sat / 1_000 * 1_000;
        warning.amount_sat =
            rounded(levels.target_sat.saturating_sub(future_total_sat)).max(missing_sat);

        // A swap lowers the opposite total, so it must leave enough of that. It is recommended only
        // if it can end the warning.
        let room_sat = supply.room_sat().saturating_sub(opposite_least_sat(reading, direction));
        let max_swap_sat = rounded(room_sat.min(part(supply.room_sat(), swap::USED_ROOM_PPM)));
        let swap_sat = warning.amount_sat.max(swap::MIN_SAT).min(max_swap_sat);
        if swap_sat >= missing_sat.max(swap::MIN_SAT) {
            let rooms = supply.rooms.iter().filter(|room| room.sat > 0).take(CHANNELS_NAMED);
            warning.amount_sat = swap_sat;
            warning.channels = rooms.map(|room| room.access.channel.id).collect();
            warning.commands = swap::commands(direction, &supply.rooms, swap_sat, missing_sat);
        }
        warning
    }

    /// The operator's action, as a sentence without its full stop.
    pub fn remedy(&self) -> String {
        let under_way = self.under_way();
        if self.amount_sat == 0 {
            return format!("Wait: {under_way} will be enough");
        }

        let sat = thousands(self.amount_sat);
        let action = match (self.direction, self.channels.is_empty()) {
            (Direction::Receive, false) => format!("Swap out {sat} sat, or get an inbound channel"),
            (Direction::Receive, true) => format!("Get an inbound channel of {sat} sat"),
            (Direction::Send, false) => format!("Open a channel of {sat} sat, or swap that in"),
            (Direction::Send, true) => format!("Open a channel of {sat} sat"),
        };
        if under_way.is_empty() { action } else { format!("{action}, besides {under_way}") }
    }

    /// Names the remedies that `amount_sat` leaves out; empty if there are none.
    fn under_way(&self) -> String {
        let mut parts = Vec::new();
        if self.in_flight_sat > 0 {
            parts.push(format!("the {} sat in flight", thousands(self.in_flight_sat)));
        }
        if self.opening_sat > 0 {
            parts.push(format!("the {} sat in opening channels", thousands(self.opening_sat)));
        }
        parts.join(" and ")
    }
}

impl fmt::Display for CapacityWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sat = thousands(self.available_sat);
        write!(f, "The node can {} only {sat} sat", self.direction.name())?;
        if self.offline_sat > 0 {
            write!(f, " while channels with {} sat are offline", thousands(self.offline_sat))?;
        }
        if self.is_exhausted {
            f.write_str(", so payments may be failing")?;
        }
        Ok(())
    }
}
