//! Maps the aliases and earlier ids of our channels to their current ids.
//!
//! A channel's short id changes when a zero-conf channel confirms and with every splice, and a node
//! may report forwards under an alias. Rules, settings, demand and the books all use this map.

use debal_types::ChannelId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The bits of a short id that hold the transaction's index in its block. For a spent funding
/// output, the node's records give only the block and the output index. Its short id is therefore
/// stored with all of these bits set, and is called a *partial* id.
const ANY_TRANSACTION: u64 = 0xff_ffff << 16;

/// A channel as the node lists it now.
#[derive(Clone, Debug, Default)]
pub struct ListedChannel {
    /// The confirmed id, if the channel has one.
    pub id: u64,
    /// The id that a splice keeps, on a node that splices.
    pub permanent_id: Option<String>,
    /// The alias ids. The peer may have chosen them.
    pub aliases: Vec<u64>,
}

/// One funding output of a channel. Each splice makes a new one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Funding {
    /// `txid:index`.
    pub point: String,
    /// The block that confirmed it.
    pub block: u32,
    /// Unix seconds; 0 if it is unknown.
    pub at_s: u64,
    /// The amount that a splice has added to our balance.
    pub added_msat: i64,
}

impl Funding {
    /// The funding of a listed channel.
    #[must_use]
    pub fn of_channel(id: u64, point: String) -> Self {
        Self { point, block: ChannelId(id).block() as u32, ..Self::default() }
    }

    fn partial_id(&self) -> Option<u64> {
        let output: u16 = self.point.split_once(':')?.1.parse().ok()?;
        Some(u64::from(self.block) << 40 | ANY_TRANSACTION | u64::from(output))
    }
}

/// Each channel's fundings, oldest first, by its permanent id.
pub type Fundings = BTreeMap<String, Vec<Funding>>;

/// Maps aliases and earlier ids to the id that a channel has now, or had when it closed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IdMap {
    /// Includes partial ids, whose transaction index is [`ANY_TRANSACTION`].
    by_former_id: BTreeMap<u64, u64>,
    by_permanent_id: BTreeMap<String, u64>,
    /// The ids that a splice or a confirmation has replaced. Unlike aliases, a peer cannot choose
    /// these.
    replaced: BTreeSet<u64>,
    fundings: Fundings,
    /// The channels whose funding records have been read from the node, by their id at that time.
    traced: BTreeSet<u64>,
}

impl IdMap {
    /// The empty map.
    pub const EMPTY: Self = Self {
        by_former_id: BTreeMap::new(),
        by_permanent_id: BTreeMap::new(),
        replaced: BTreeSet::new(),
        fundings: BTreeMap::new(),
        traced: BTreeSet::new(),
    };

    /// The current id of the channel that has or had `id`.
    pub fn current(&self, id: u64) -> u64 {
        if let Some(current) = self.by_former_id.get(&id) {
            return *current;
        }
        match self.by_former_id.get(&(id | ANY_TRANSACTION)) {
            // Another of our channels can have the same block and output, so a partial id does not
            // match an id that is a channel's current one.
            Some(current) if !self.by_permanent_id.values().any(|other| *other == id) => *current,
            _ => id,
        }
    }

    /// The current id of each alias and earlier id that is known in full.
    pub fn by_former_id(&self) -> BTreeMap<u64, u64> {
        let mut ids = self.by_former_id.clone();
        ids.retain(|former, _| !self.is_partial(*former));
        ids
    }

    fn is_partial(&self, id: u64) -> bool {
        id & ANY_TRANSACTION == ANY_TRANSACTION && self.replaced.contains(&id)
    }

    /// The blocks in which a channel had an id that is not known in full.
    pub fn partial_blocks(&self) -> impl Iterator<Item = u64> {
        self.replaced.iter().filter(|id| self.is_partial(**id)).map(|id| ChannelId(*id).block())
    }

    /// Whether `channel` had `id` before a splice or its confirmation.
    pub(crate) fn was_named(&self, channel: u64, id: u64) -> bool {
        (self.replaced.contains(&id) || self.replaced.contains(&(id | ANY_TRANSACTION)))
            && self.current(id) == channel
    }

    /// The current ids of the channels that had another id before a splice or their confirmation.
    pub fn renamed(&self) -> BTreeSet<u64> {
        self.replaced.iter().map(|id| self.current(*id)).collect()
    }

    /// The fundings of each spliced channel, by its current id.
    pub fn splices(&self) -> BTreeMap<u64, &[Funding]> {
        let mut splices = BTreeMap::new();
        for (permanent_id, fundings) in &self.fundings {
            // A channel with only one funding has never been spliced.
            if let Some(id) = self.by_permanent_id.get(permanent_id).filter(|_| fundings.len() > 1)
            {
                splices.insert(*id, fundings.as_slice());
            }
        }
        splices
    }

    /// Updates the map from the node's list of channels.
    pub fn observe(&mut self, channels: &[ListedChannel]) {
        let listed: BTreeSet<u64> = channels.iter().map(|channel| channel.id).collect();
        self.by_former_id.retain(|former, _| !listed.contains(former));

        // Splices come first, so that a peer's alias cannot claim an id that a splice has replaced.
        for channel in channels {
            if let Some(permanent_id) = channel.permanent_id.clone()
                && let Some(before) = self.by_permanent_id.insert(permanent_id, channel.id)
                && !listed.contains(&before)
            {
                self.link(before, channel.id);
                self.replaced.insert(before);
            }
        }

        for channel in channels {
            for alias in channel.aliases.iter().filter(|alias| !listed.contains(alias)) {
                self.add_alias(*alias, channel.id);
            }
        }
    }

    /// Maps an alias to a channel, unless that id already belongs to another channel.
    pub fn add_alias(&mut self, alias: u64, channel: u64) {
        let is_free = self.current(alias) == alias && alias & ANY_TRANSACTION != ANY_TRANSACTION;
        if is_free && alias != 0 && !self.by_permanent_id.values().any(|id| *id == alias) {
            self.link(alias, self.current(channel));
        }
    }

    /// Maps `former` to `current`, along with all ids that were mapped to `former`.
    fn link(&mut self, former: u64, current: u64) {
        if former == current {
            return;
        }
        for id in self.by_former_id.values_mut().filter(|id| **id == former) {
            *id = current;
        }
        self.by_former_id.insert(former, current);
    }

    /// Adds the entries of `other`. The next [`Self::observe`] settles which id is current.
    pub fn merge(&mut self, other: &Self) {
        for (permanent_id, id) in &other.by_permanent_id {
            let current = *self.by_permanent_id.entry(permanent_id.clone()).or_insert(*id);
            if current != *id {
                self.link(*id, current);
                self.replaced.insert(*id);
            }
        }

        for (former, current) in &other.by_former_id {
            self.add_alias(*former, *current);
        }
        self.replaced.extend(&other.replaced);
    }

    /// Remembers a channel's present funding, for a node that has no record of earlier ones.
    pub fn add_funding(&mut self, permanent_id: &str, funding: Funding) {
        let known = self.fundings.entry(permanent_id.to_owned()).or_default();
        match known.iter_mut().find(|known| known.point == funding.point) {
            // Until a channel confirms, its block is the made-up one of its alias, so update it.
            Some(known) => known.block = funding.block,
            None => known.push(funding),
        }
    }

    /// Whether this channel's funding records have been read from the node; see
    /// [`Self::set_traced`].
    pub fn is_traced(&self, channel: u64) -> bool {
        self.traced.contains(&channel)
    }

    /// Notes that these channels' funding records have been read, so that they are not read again.
    pub fn set_traced(&mut self, channels: impl Iterator<Item = u64>) {
        self.traced.extend(channels);
    }

    /// Adds the earlier ids that the node's funding records reveal. Call [`Self::observe`] first.
    pub fn trace(&mut self, recorded: &Fundings) {
        // The channels that have had each partial id. `None` stands for one whose id is unknown.
        let mut owners = BTreeMap::<u64, BTreeSet<Option<u64>>>::new();
        for (permanent_id, fundings) in recorded {
            let current = self.by_permanent_id.get(permanent_id).copied();
            for partial_id in fundings.iter().filter_map(Funding::partial_id) {
                if current.is_none_or(|id| id | ANY_TRANSACTION != partial_id) {
                    owners.entry(partial_id).or_default().insert(current);
                }
            }
            if current.is_none() {
                continue;
            }

            let known = self.fundings.entry(permanent_id.clone()).or_default();
            known.retain(|known| fundings.iter().all(|funding| funding.point != known.point));
            known.extend_from_slice(fundings);
            known.sort_by_key(|funding| funding.block);
        }

        // A partial id is used only if it belongs to exactly one channel, whose id is known.
        for (partial_id, owners) in owners {
            if let Some(Some(current)) = owners.first().filter(|_| owners.len() == 1) {
                self.by_former_id.insert(partial_id, *current);
                self.replaced.insert(partial_id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn channel(permanent_id: &str, id: u64, aliases: &[u64]) -> ListedChannel {
        ListedChannel { id, permanent_id: Some(permanent_id.to_owned()), aliases: aliases.to_vec() }
    }

    const fn scid(block: u64, transaction: u64) -> u64 {
        block << 40 | transaction << 16 | 1
    }

    #[test]
    fn a_channel_is_followed_through_confirmation_splices_and_closing() {
        let mut ids = IdMap::default();
        for id in [900, 1, 2, 3] {
            ids.observe(&[channel("a", id, &[900])]);
        }
        ids.observe(&[]);
        assert_eq!([900, 1, 2, 3, 4].map(|id| ids.current(id)), [3, 3, 3, 3, 4]);
    }

    #[test]
    fn an_alias_that_a_peer_chose_takes_no_id_and_no_rule_from_another_channel() {
        let mut ids = IdMap::default();
        ids.observe(&[channel("a", 1, &[]), channel("closed", 5, &[])]);
        ids.observe(&[channel("b", 7, &[1, 2, 5, 6]), channel("a", 2, &[])]);
        assert_eq!([1, 2, 5, 6].map(|id| ids.current(id)), [2, 2, 5, 7]);
        assert!(ids.was_named(2, 1) && !ids.was_named(7, 6));
    }

    #[test]
    fn an_unseen_splice_is_linked_by_block_and_output_unless_that_is_ambiguous() {
        let mut ids = IdMap::default();
        ids.observe(&[channel("a", scid(30, 1), &[]), channel("b", scid(10, 8), &[])]);
        let funding = |block| Funding::of_channel(scid(block, 0), format!("{block}:1"));
        ids.trace(&Fundings::from([
            ("a".to_owned(), vec![funding(10), funding(20), funding(30)]),
            ("b".to_owned(), vec![funding(10)]),
            ("unknown".to_owned(), vec![funding(20)]),
        ]));
        ids.observe(&[channel("a", scid(40, 1), &[])]);
        let current = [scid(10, 5), scid(10, 8), scid(20, 3)].map(|id| ids.current(id));
        assert_eq!(current, [scid(40, 1), scid(10, 8), scid(20, 3)]);
        assert_eq!(ids.splices()[&scid(40, 1)][0].block, 10);
    }

    #[test]
    fn two_maps_merge_in_either_order() {
        let maps = [1, 2].map(|id| {
            let mut ids = IdMap::default();
            ids.observe(&[channel("a", id, &[900 + id])]);
            ids
        });
        for [first, second] in [[0, 1], [1, 0]] {
            let mut ids = maps[first].clone();
            ids.merge(&maps[second]);
            ids.observe(&[channel("a", 2, &[])]);
            assert_eq!([1, 2, 901, 902].map(|id| ids.current(id)), [2; 4]);
        }
    }
}
