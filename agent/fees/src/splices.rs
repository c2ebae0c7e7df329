//! Lets rules recognise a channel after a splice.
//!
//! A [`Channel`] is read from the node, which does not list its earlier ids, so the rules keep
//! them.

use crate::ids::IdMap;
use crate::rules::Rules;
use crate::state::Channel;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

#[derive(Debug, Default)]
pub(crate) struct Splices {
    ids: IdMap,
    /// The current ids of the channels that once had another.
    renamed: BTreeSet<u64>,
    /// The block of each spliced channel's first funding, by its current id.
    opening_blocks: BTreeMap<u64, u32>,
}

impl Splices {
    /// Whether the channel had one of `ids` before a splice or its confirmation.
    pub(crate) fn had_any<'a>(
        &self,
        channel: &Channel,
        ids: impl IntoIterator<Item = &'a u64>,
    ) -> bool {
        self.renamed.contains(&channel.chan_id)
            && ids.into_iter().any(|id| self.ids.was_named(channel.chan_id, *id))
    }

    pub(crate) fn opening_block(&self, channel: &Channel) -> i64 {
        let first = self.opening_blocks.get(&channel.chan_id);
        first.map_or(channel.opening_block(), |block| i64::from(*block))
    }
}

impl Rules {
    /// Stores the splices in `ids`. A `chan.id` criterion or [`Self::hold`] then still matches a
    /// channel by an earlier id, and its age counts from its first funding.
    pub fn follow_splices(&self, ids: &IdMap) {
        let fundings = ids.splices().into_iter();
        let opening_blocks =
            fundings.filter_map(|(id, fundings)| Some((id, fundings.first()?.block))).collect();
        let splices = Splices { ids: ids.clone(), renamed: ids.renamed(), opening_blocks };
        *self.splices.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(splices);
    }

    pub(crate) fn splices(&self) -> Arc<Splices> {
        Arc::clone(&self.splices.read().unwrap_or_else(PoisonError::into_inner))
    }
}
