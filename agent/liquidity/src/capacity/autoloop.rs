//! Builds the `loop setrule` commands that a capacity warning suggests. With these rules, Lightning
//! Loop's Autoloop swaps before the node's *total* in a direction (the amount that it can send, or
//! receive, over all channels) is low enough for another warning.
//!
//! Loop keeps one rule for each peer, and a rule swaps in one direction. If a node needs both
//! directions, its peers are therefore divided into one part for each, and every warning lists the
//! rules of both parts.

use super::levels::Levels;
use super::supply::Supply;
use super::swap::{MAX_COMMANDS, MIN_SAT};
use super::{Access, ByDirection, Direction, Reading};
use crate::amount::scale;
use debal_types::NodeKey;
use std::cmp::Reverse;
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
struct Peer {
    key: NodeKey,
    capacity_sat: u64,
}

/// The peers of these channels, the largest first.
fn peers<'a>(channels: impl Iterator<Item = &'a Access>) -> Vec<Peer> {
    let mut by_key = BTreeMap::<NodeKey, u64>::new();
    for access in channels {
        let sat = by_key.entry(access.channel.peer).or_default();
        *sat = sat.saturating_add(access.channel.capacity_sat);
    }

    let mut peers: Vec<Peer> =
        by_key.into_iter().map(|(key, capacity_sat)| Peer { key, capacity_sat }).collect();
    peers.sort_by_key(|peer| Reverse(peer.capacity_sat));
    peers
}

/// Gives each direction about half of the capacity. Balances, outages and policies play no part, so
/// that a peer keeps its direction from one warning to the next.
fn divide(reading: &Reading) -> BTreeMap<NodeKey, Direction> {
    let mut assigned_sat = ByDirection::<u64>::default();
    let mut directions = BTreeMap::new();
    for Peer { key, capacity_sat: sat } in peers(reading.channels.iter()) {
        if assigned_sat.receive <= assigned_sat.send {
            assigned_sat.receive = assigned_sat.receive.saturating_add(sat);
            directions.insert(key, Direction::Receive);
        } else {
            assigned_sat.send = assigned_sat.send.saturating_add(sat);
            directions.insert(key, Direction::Send);
        }
    }
    directions
}

/// The rules that keep these percentages of each peer's capacity, by swaps that raise `direction`.
fn commands(direction: Direction, peers: &[Peer], percent: ByDirection<u64>) -> Vec<String> {
    let ByDirection { send, receive } = percent;
    // Loop refuses thresholds that leave no room between them.
    if send.saturating_add(receive) >= 100 {
        return Vec::new();
    }

    // A swap aims at the middle between the thresholds, and is not made below Loop's minimum.
    let aim_percent = percent.get(direction).midpoint(100 - percent.get(direction.opposite()));
    let can_swap = |peer: &&Peer| scale(peer.capacity_sat, aim_percent, 100) >= MIN_SAT;
    let kind = match direction {
        Direction::Send => "in",
        Direction::Receive => "out",
    };
    let command = |peer: &Peer| {
        format!(
            "loop setrule --type={kind} --incoming_threshold={receive} \
             --outgoing_threshold={send} {}",
            peer.key
        )
    };
    peers.iter().filter(can_swap).take(MAX_COMMANDS).map(command).collect()
}

/// The threshold of a rule, as a percentage of `total_sat`. It lies just above the level at which a
/// warning ends, so that the swap is done before the total falls to where a warning begins.
fn percent(levels: &Levels, total_sat: u64) -> u64 {
    scale(levels.all_clear_sat, 100, total_sat).saturating_add(1)
}

/// The rules that a warning with these levels suggests; empty if no rule can keep its total up.
pub(super) fn rules(
    direction: Direction,
    levels: &Levels,
    supply: &Supply<'_>,
    reading: &Reading,
) -> Vec<String> {
    let opposite = direction.opposite();
    let opposite_supply = Supply::new(reading, opposite);
    let opposite_levels = Levels::new(reading, opposite, &opposite_supply);
    let usable_peers = |supply: &Supply<'_>| peers(supply.rooms.iter().map(|room| room.access));

    // The opposite direction gets no rules if it is not watched, or if its payments may not be real
    // demand. All peers then swap for `direction`. In the second case, their thresholds still leave
    // the opposite direction the share that it would need.
    let Some(opposite_levels) = opposite_levels.filter(|_| reading.doubt(opposite).is_none())
    else {
        let thresholds = ByDirection::from_fn(|side| {
            let kept = if side == direction { Some(*levels) } else { opposite_levels };
            kept.map_or(0, |kept| percent(&kept, supply.total_sat))
        });
        return commands(direction, &usable_peers(supply), thresholds);
    };

    let directions = divide(reading);
    let rules_of_part = |side: Direction, levels: &Levels, supply: &Supply<'_>| {
        let mut part = usable_peers(supply);
        part.retain(|peer| directions.get(&peer.key) == Some(&side));
        let part_sat = part.iter().map(|peer| peer.capacity_sat).fold(0, u64::saturating_add);
        let kept = percent(levels, part_sat);
        commands(side, &part, ByDirection::from_fn(|other| if other == side { kept } else { 0 }))
    };

    let mut rules = rules_of_part(direction, levels, supply);
    if !rules.is_empty() {
        rules.extend(rules_of_part(opposite, &opposite_levels, &opposite_supply));
    }
    rules
}
