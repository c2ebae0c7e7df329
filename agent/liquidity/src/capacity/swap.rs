//! Describes the operator's pending swaps, and builds the Lightning Loop commands for new ones.
//!
//! A swap raises one of the node's two *totals*: the amount that it can send, or receive, over all
//! channels. A channel's *room* is the amount that a swap could add through it. A command consists
//! of numbers and keys, and never of text that a peer has chosen.

use super::Direction;
use super::supply::Room;
use crate::amount::part;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// The node that Loop's swaps out are paid to.
pub const LOOP_KEY: NodeKey = NodeKey([
    0x03, 0xfb, 0x2a, 0x0c, 0xa7, 0x9c, 0x00, 0x5f, 0x49, 0x3f, 0x1f, 0xaa, 0x83, 0x07, 0x1d, 0x3a,
    0x93, 0x7c, 0xf2, 0x20, 0xd4, 0x05, 0x1d, 0xc4, 0x8b, 0x8f, 0xe3, 0xa0, 0x87, 0x87, 0x9c, 0xf1,
    0x4a,
]);
/// The assumed limits of one swap. `loop terms` shows those in force.
pub(super) const MIN_SAT: u64 = 250_000;
const MAX_SAT: u64 = 10_000_000;
/// The routing fee limit of a swap out. Loop's own default is 20,000 ppm.
const ROUTING_LIMIT_PPM: u64 = 5_000;
/// The share of a channel's room that a swap may use. The rest is left for the swap's fee and the
/// routing fee.
pub(super) const USED_ROOM_PPM: u64 = 980_000;
/// The room that each channel keeps free for Loop's prepayment. It is half of that payment, which
/// can take either channel if a swap uses two.
const PREPAYMENT_MARGIN_SAT: u64 = 15_000;
pub(super) const MAX_COMMANDS: usize = 10;
/// A transfer that is pending for longer is no longer expected to succeed.
pub(super) const SWAP_WITHIN_S: u64 = 6 * 3_600;
/// The same limit for a transfer that is not recognised as a swap.
const PAYMENT_WITHIN_S: u64 = 2 * 3_600;

/// An own payment in flight, or a swap in that has not been paid yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// `Send` for a payment or a swap out.
    pub direction: Direction,
    /// The pending amount.
    pub amount_sat: u64,
    /// Unix seconds.
    pub started_s: u64,
    /// Whether it is recognised as a swap.
    pub is_swap: bool,
}

/// A recognised swap that has succeeded or failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndedSwap {
    /// `Send` for a swap out.
    pub direction: Direction,
    /// The Unix second of its end.
    pub at_s: u64,
}

/// A channel whose funding has not confirmed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opening {
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// Our balance.
    pub local_sat: u64,
    /// Whether the node funds it.
    pub is_own: bool,
}

impl Opening {
    /// The amount that it will add to a total, after the usual reserve of 1 %.
    pub(super) const fn usable_sat(&self, direction: Direction) -> u64 {
        let balance_sat = match direction {
            Direction::Send => self.local_sat,
            Direction::Receive => self.capacity_sat.saturating_sub(self.local_sat),
        };
        balance_sat.saturating_sub(self.capacity_sat / 100)
    }
}

/// The payments, swaps and channel openings that may be the operator's response to a warning.
#[derive(Clone, Debug, Default)]
pub struct Transfers {
    /// The transfers that have not ended.
    pub in_flight: Vec<Transfer>,
    /// The channels that are opening.
    pub opening: Vec<Opening>,
    /// The recent failures.
    pub failed: Vec<EndedSwap>,
    /// The recent successes.
    pub succeeded: Vec<EndedSwap>,
    /// The amount that was swapped in response to each warning, by its id. It leaves out the last
    /// hour, whose payments the balances may not show yet.
    pub answered_sat: BTreeMap<String, u64>,
}

impl Transfers {
    /// The amount that pending transfers are expected to add to the total of `direction`.
    pub(super) fn arriving_sat(&self, direction: Direction, now_s: u64) -> u64 {
        let arriving = self.in_flight.iter().filter(|transfer| {
            let limit_s = if transfer.is_swap { SWAP_WITHIN_S } else { PAYMENT_WITHIN_S };
            transfer.direction != direction && transfer.started_s.abs_diff(now_s) < limit_s
        });
        arriving.map(|transfer| transfer.amount_sat).fold(0, u64::saturating_add)
    }
}

/// The commands for swaps that raise a total by about `amount_sat`. Empty unless the channels have
/// room for at least `least_sat`.
pub(super) fn commands(
    direction: Direction,
    rooms: &[Room<'_>],
    amount_sat: u64,
    least_sat: u64,
) -> Vec<String> {
    // Reduce each channel's room to the largest swap that it can carry, in whole thousands.
    let mut rooms = rooms.to_vec();
    for room in &mut rooms {
        let limit_sat = room.access.max_htlc_sat.get(direction.opposite()).unwrap_or(u64::MAX);
        let free_sat = part(room.sat.min(limit_sat), USED_ROOM_PPM);
        room.sat = free_sat.saturating_sub(PREPAYMENT_MARGIN_SAT) / 1_000 * 1_000;
    }

    let mut commands = Vec::new();
    let mut swapped_sat = 0;
    while commands.len() < MAX_COMMANDS {
        let left_sat = amount_sat.saturating_sub(swapped_sat);
        if left_sat < MIN_SAT && swapped_sat >= least_sat {
            break;
        }
        let wanted_sat = left_sat.clamp(MIN_SAT, MAX_SAT);

        rooms.sort_by_key(|room| std::cmp::Reverse(room.sat));
        // A swap out that is too large for the best channel may use the best two, but no more. lnd
        // splits a payment by halving it, and Loop allows it five parts. Two halves always fit two
        // channels, while more channels can need more parts.
        let is_pair = direction == Direction::Receive
            && matches!(rooms.as_slice(), [first, second, ..]
                if first.sat < wanted_sat && second.sat > first.sat / 2);
        let Some(used) = rooms.get_mut(..=usize::from(is_pair)) else { break };

        let parts = 1 + u64::from(is_pair);
        let part_sat = used.iter().map(|room| room.sat).fold(wanted_sat.div_ceil(parts), u64::min);
        let swap_sat = part_sat * parts;
        if swap_sat < MIN_SAT {
            break;
        }

        commands.push(command(direction, swap_sat, used));
        swapped_sat += swap_sat;
        for room in used {
            // lnd decides how much each channel of a pair carries, so the room that is left in each
            // is unknown.
            room.sat = if is_pair { 0 } else { room.sat - part_sat };
        }
    }
    if swapped_sat >= least_sat { commands } else { Vec::new() }
}

/// The command for one swap: a swap in to raise the total for sending, and otherwise a swap out.
fn command(direction: Direction, sat: u64, rooms: &[Room<'_>]) -> String {
    if let (Direction::Send, [Room { access, .. }]) = (direction, rooms) {
        let hints = if access.is_private { " --private" } else { "" };
        return format!("loop in --amt {sat} --last_hop {}{hints}", access.channel.peer);
    }

    // loopd finds a zero-conf channel by its listed id, and lnd's router by that of the graph.
    let ids: BTreeSet<u64> =
        rooms.iter().flat_map(|room| [room.access.channel.id, room.access.listed_id]).collect();
    let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
    let limit_sat = part(sat, ROUTING_LIMIT_PPM);
    format!("loop out --amt {sat} --channel {} --max_swap_routing_fee {limit_sat}", ids.join(","))
}
