//! Decides whether a new member list is an edit of an earlier one, and so continues its ring (G34).
//! Commands and the agent both use this rule. A *partner* is any listed node except this one.

use std::collections::BTreeSet;

/// The relation of a new list to an earlier one.
#[derive(Clone, Copy)]
pub(crate) struct Overlap {
    earlier_partners: usize,
    pub(super) shared_partners: usize,
    /// Whether the new list only adds keys, or only drops keys.
    pub(super) is_nested: bool,
}

impl Overlap {
    /// Compares two lists. If `own_key` is unknown, both lists are assumed to contain this node, as
    /// every usable list does.
    pub(crate) fn of<K: Ord + Clone>(
        earlier: &BTreeSet<K>,
        new: &BTreeSet<K>,
        own_key: Option<&K>,
    ) -> Self {
        let partners = |keys: &BTreeSet<K>| {
            let has_own = own_key.is_none_or(|own| keys.contains(own));
            keys.len().saturating_sub(has_own.into())
        };

        Self {
            earlier_partners: partners(earlier),
            shared_partners: partners(&(earlier & new)),
            is_nested: earlier.is_subset(new) || new.is_subset(earlier),
        }
    }

    /// Whether the list continues a ring of the same name. If fewer than half of the partners
    /// remained, they could not vote the dropped ones out, and those would see the new partners'
    /// balances.
    pub(crate) const fn is_edit(self) -> bool {
        self.is_nested || self.shared_partners >= self.earlier_partners.div_ceil(2)
    }

    /// Whether the list continues the ring even under another name.
    pub(crate) const fn keeps_most(self) -> bool {
        self.shared_partners > self.earlier_partners / 2
    }
}
