//! Infers the hub of each place that a network file lists by its name alone.
//!
//! A *place* is a node that holds funds. It is either a *hub*, or a *leaf* that belongs to one hub.
//! By convention, a name such as `@Chain` is a hub, and `Protocol_Chain` is a leaf of that hub.

use std::collections::BTreeSet;

use super::build::nearest;
use super::{InputError, Link, Place};

/// The exceptions to the naming convention: these leaves always belong to `HUB_OF_SEATS`.
const SEATS: [&str; 3] = ["<Cash>", "<Deposit>", "+agoric"];
const HUB_OF_SEATS: &str = "@agoric";
/// The most underscore-separated words in a hub's name. This bounds the work for a leaf's name with
/// many underscores.
const MAX_HUB_WORDS: usize = 8;

/// Sets the hub of each place whose index is in `positions`, choosing the longest candidate name
/// that exists. A hub that occurs only as the end of a link is appended to `places`.
pub(super) fn attach(
    places: &mut Vec<Place>,
    positions: impl Iterator<Item = usize>,
    links: &[Link],
) -> Result<(), InputError> {
    let mut positions = positions.peekable();
    if positions.peek().is_none() {
        return Ok(());
    }

    let mut listed: BTreeSet<String> = places.iter().map(|place| place.id.clone()).collect();
    let linked: BTreeSet<&String> = links.iter().flat_map(|link| [&link.src, &link.dest]).collect();
    for position in positions {
        let id = &places[position].id;
        let candidates = possible_hubs(id);
        let is_known = |hub: &&String| listed.contains(*hub) || linked.contains(hub);

        if let Some(hub) = candidates.iter().rev().find(is_known) {
            places[position].hub = Some(hub.clone());
            if listed.insert(hub.clone()) {
                places.push(Place { id: hub.clone(), hub: None });
            }
        } else if let Some(hub) = candidates.first().filter(|_| !linked.contains(id)) {
            // The name suggests a hub that does not exist, and no link connects the place either.
            let hint = nearest(hub, listed.iter());
            let reason = format!("the hub of {id:?}, {hub:?}, is not among the nodes{hint}");
            return Err(InputError::network(format!("network.nodes[{position}]"), reason));
        }
    }
    Ok(())
}

/// The hub names that `id` could imply, shortest first. There can be several, because a hub's name
/// may contain underscores too: `A_B_C` gives `@C` and `@B_C`.
fn possible_hubs(id: &str) -> Vec<String> {
    if SEATS.contains(&id) {
        return vec![HUB_OF_SEATS.to_owned()];
    }
    if id.starts_with('@') {
        return Vec::new();
    }
    let suffixes = id.rmatch_indices('_').take(MAX_HUB_WORDS).map(|(at, _)| &id[at + 1..]);
    suffixes.map(|suffix| format!("@{suffix}")).collect()
}
