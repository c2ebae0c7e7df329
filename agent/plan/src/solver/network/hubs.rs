//! Finds the hubs of places that are listed by name only.
//!
//! `@Chain` is a hub, and `Protocol_Chain` a leaf of it.

use std::collections::BTreeSet;

use super::build::nearest;
use super::{InputError, Link, Place};

/// The leaves whose names do not end in that of their hub.
const SEATS: [&str; 3] = ["<Cash>", "<Deposit>", "+agoric"];
const HUB_OF_SEATS: &str = "@agoric";
/// Bounds the work for a name with many underscores.
const MAX_HUB_WORDS: usize = 8;

/// Gives the places at `positions` their hubs, and appends the hubs that only links name.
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
            let hint = nearest(hub, listed.iter());
            let reason = format!("the hub of {id:?}, {hub:?}, is not among the nodes{hint}");
            return Err(InputError::network(format!("network.nodes[{position}]"), reason));
        }
    }
    Ok(())
}

/// The shortest first: the name of a hub may have an underscore too.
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
