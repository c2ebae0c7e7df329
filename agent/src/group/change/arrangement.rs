//! Finds the stored ring that a configured list continues (G34).

use crate::config::Ring;
use crate::store::{StoredKey, StoredRing};

impl From<&Ring> for StoredRing {
    fn from(ring: &Ring) -> Self {
        let keys = ring.members.iter().map(|node| StoredKey(node.key)).collect();
        Self { name: ring.name.clone(), keys }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Likeness {
    SameKeys,
    SameName,
    MostPartners,
}

fn likeness(stored: &StoredRing, list: &StoredRing) -> Option<Likeness> {
    // The node's own key is on every usable list.
    let partners = stored.keys.len().saturating_sub(1);
    let common_partners = stored.keys.intersection(&list.keys).count().saturating_sub(1);
    // If fewer remain, they cannot remove the others, who would see the new partners' balances.
    let is_edit = common_partners >= partners.div_ceil(2) || list.keys.is_subset(&stored.keys);

    if stored.keys == list.keys {
        Some(Likeness::SameKeys)
    } else if stored.name == list.name && is_edit {
        Some(Likeness::SameName)
    } else {
        (common_partners > partners / 2).then_some(Likeness::MostPartners)
    }
}

/// For each of the `stored` rings, takes the list that continues it out of `lists`.
pub(super) fn take_matches(
    stored: &[Option<&StoredRing>],
    lists: &mut Vec<Ring>,
) -> Vec<Option<Ring>> {
    let mut matches = vec![None; stored.len()];
    for wanted in [Likeness::SameKeys, Likeness::SameName, Likeness::MostPartners] {
        for (stored, matched) in stored.iter().zip(&mut matches) {
            if let Some(stored) = stored.filter(|_| matched.is_none()) {
                let continues = |list: &Ring| likeness(stored, &list.into()) == Some(wanted);
                *matched = lists.iter().position(continues).map(|place| lists.remove(place));
            }
        }
    }
    matches
}
