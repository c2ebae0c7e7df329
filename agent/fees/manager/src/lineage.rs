//! The earlier ids of the open channels. A splice or a confirmation gives a channel a new short id,
//! and its history must follow it.

use crate::Manager;
use debal_fees::state::{Channel, NodeState};
use debal_fees_history::{Funding, HistoryError};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// By open channel, oldest first.
    former_ids: BTreeMap<u64, Vec<u64>>,
    /// The funding that opened each spliced channel.
    openings: BTreeMap<u64, Funding>,
}

impl Lineage {
    pub(crate) const EMPTY: Self = Self { former_ids: BTreeMap::new(), openings: BTreeMap::new() };

    /// Every id of a channel, oldest first. The last is its own.
    pub(crate) fn ids(&self, channel: u64) -> impl DoubleEndedIterator<Item = u64> {
        self.former_ids.get(&channel).into_iter().flatten().copied().chain([channel])
    }

    /// The funding output whose transaction opened a channel.
    pub(crate) fn opening_point<'a>(&'a self, channel: &'a Channel) -> &'a str {
        self.openings.get(&channel.chan_id).map_or(&channel.channel_point, |first| &first.point)
    }

    /// The block in which a channel was opened.
    pub(crate) fn opening_block(&self, channel: &Channel) -> i64 {
        let first = self.openings.get(&channel.chan_id);
        first.map_or(channel.opening_block(), |first| (first.channel >> 40).cast_signed())
    }

    /// Counts a state's forwards for the channels as they are named now.
    pub(crate) fn rename_forwards(&self, state: &mut NodeState) {
        let mut current = BTreeMap::new();
        for (channel, former_ids) in &self.former_ids {
            current.extend(former_ids.iter().map(|former| (*former, *channel)));
        }
        if current.is_empty() {
            return;
        }
        let rename = |id: &mut u64| *id = current.get(id).copied().unwrap_or(*id);
        for forward in &mut state.node.forwards {
            rename(&mut forward.chan_id_in);
            rename(&mut forward.chan_id_out);
        }
        state.node.failed_forwards.iter_mut().for_each(|failure| rename(&mut failure.chan_id_out));
    }

    fn link(&mut self, channel: u64, former: u64, open: &BTreeSet<u64>) {
        if open.contains(&former) {
            return;
        }
        let former_ids = self.former_ids.entry(channel).or_default();
        if !former_ids.contains(&former) {
            former_ids.push(former);
        }
    }
}

impl Manager<'_> {
    /// Names further ids under which the node may report forwards: each with the channel's id in
    /// the graph.
    #[doc(hidden)]
    pub fn set_aliases(&mut self, aliases: BTreeMap<u64, u64>) {
        self.aliases = aliases;
    }

    /// Records the fundings of the open channels, and finds their earlier ids.
    pub(crate) fn trace_lineage(&mut self, state: &NodeState) -> Result<(), HistoryError> {
        let permanent_ids = self.node.permanent_ids();
        let known = self.history.fundings()?;
        let known_ids: BTreeSet<u64> = known.iter().map(|funding| funding.channel).collect();
        let mut by_permanent_id: BTreeMap<&str, Vec<&Funding>> = BTreeMap::new();
        for funding in &known {
            by_permanent_id.entry(&funding.permanent_id).or_default().push(funding);
        }
        let mut aliases: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        self.aliases.iter().for_each(|(alias, id)| aliases.entry(*id).or_default().push(*alias));
        let open: BTreeSet<u64> = state.channels.iter().map(|channel| channel.chan_id).collect();
        let mut lineage = Lineage::default();
        let mut new = Vec::new();
        for channel in &state.channels {
            let id = channel.chan_id;
            let point = &channel.channel_point;
            if let Some(permanent_id) = permanent_ids.get(&id) {
                let earlier = by_permanent_id.get(permanent_id.as_str());
                let earlier = earlier.map(Vec::as_slice).unwrap_or_default();
                earlier.iter().for_each(|funding| lineage.link(id, funding.channel, &open));
                if let Some(first) = earlier.first().filter(|first| first.point != *point) {
                    lineage.openings.insert(id, Funding::clone(first));
                }
                if !known_ids.contains(&id) {
                    let permanent_id = permanent_id.clone();
                    new.push(Funding { channel: id, permanent_id, point: point.clone() });
                }
            }
            let graph_id = channel.switches.confirmed_id.unwrap_or(id);
            for other in aliases.get(&graph_id).into_iter().flatten().chain([&graph_id]) {
                lineage.link(id, *other, &open);
            }
        }
        if !new.is_empty() {
            self.history.add_fundings(&new, state.node.now)?;
        }
        self.lineage = lineage;
        Ok(())
    }
}
