//! Assigns the configured rings to the memberships, and stores their order (G34).

use super::matching::take_matches;
use crate::config::{Ring, RingName};
use crate::events::report;
use crate::group::alerts::{NEWS, PROBLEM};
use crate::group::link::{GroupLinks, Role};
use crate::group::list_link::member_list;
use crate::group::membership::{Membership, Shared};
use crate::group::settings::Settings;
use crate::store::{DataDir, MAX_GROUPS, StoredGroup, StoredKey};
use debal_liquidity::status::INVITED_GROUP;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug, thiserror::Error)]
pub(super) enum TableError {
    #[error("this node has too many groups without a list; end one with `debal group leave`")]
    Full,
    #[error("the data directory cannot be written: {0}")]
    Io(#[from] std::io::Error),
}

/// The order in which memberships are shown, before their age.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Member,
    Waiting,
    Unused,
}

struct Entry {
    membership: Arc<Membership>,
    stored: StoredGroup,
    /// The configured list that continues `stored.ring`.
    ring: Option<Ring>,
    /// Whether the operator is joining a group that may turn out not to be the ring's.
    is_on_trial: bool,
}

impl Entry {
    fn usage(&self) -> Use {
        if self.membership.files.state.exists() {
            Use::Member
        } else if self.ring.is_some() || self.membership.is_occupied() {
            Use::Waiting
        } else {
            Use::Unused
        }
    }

    /// Whether the node has left a ring. That outlasts a time without the list.
    fn is_withdrawn(&self) -> bool {
        self.stored.ring.is_some()
            && !self.membership.has_membership()
            && self.membership.files.has_followed_list()
    }

    fn set_ring(&mut self, ring: Option<Ring>) {
        self.stored.ring = ring.as_ref().map(Into::into);
        self.ring = ring;
    }

    fn can_be_adopted_by(&self, ring: &Ring) -> bool {
        let group = self.membership.stored_group();
        group.is_some_and(|group| group.can_be_adopted_by(&member_list(&ring.members)))
    }
}

/// Entries are reused and never removed, so each link has one reader for the life of the process.
pub(super) struct Table {
    settings: Settings,
    shared: Arc<Shared>,
    links: GroupLinks,
    directory: DataDir,
    /// Oldest first, and never empty.
    entries: Vec<Entry>,
    /// As of the last review.
    rings: Arc<[Ring]>,
    saved: Vec<StoredGroup>,
    has_failed: bool,
}

impl Table {
    pub(super) fn open(settings: Settings, shared: Arc<Shared>, links: GroupLinks) -> Self {
        let directory = DataDir::new(&settings.directory);
        let mut table = Self {
            settings,
            shared,
            links,
            saved: directory.groups(),
            directory,
            entries: Vec::new(),
            rings: Arc::default(),
            has_failed: false,
        };
        table.entries = table.saved.iter().map(|stored| table.new_entry(stored.clone())).collect();
        table.review();
        table
    }

    fn new_entry(&self, mut stored: StoredGroup) -> Entry {
        let files = self.directory.group_files(stored.number);
        let membership =
            Membership::new(self.settings.clone(), Arc::clone(&self.shared), files, &self.links);
        // If `groups.json` was lost, the state still has the list.
        if let Some(ring) = stored.ring.as_mut().filter(|ring| ring.keys.is_empty())
            && let Some(group) = membership.stored_group()
        {
            ring.keys = group.listed_keys().iter().copied().map(StoredKey).collect();
        }

        self.shared.changed.notify_one();
        Entry { membership, stored, ring: None, is_on_trial: false }
    }

    fn ordered(&self) -> Vec<&Entry> {
        let mut entries: Vec<&Entry> = self.entries.iter().collect();
        entries.sort_by_cached_key(|entry| entry.usage());
        entries
    }

    pub(super) fn memberships(&self) -> Vec<Arc<Membership>> {
        self.entries.iter().map(|entry| Arc::clone(&entry.membership)).collect()
    }

    pub(super) fn in_use(&self) -> Vec<Arc<Membership>> {
        let used = self.ordered().into_iter().filter(|entry| entry.usage() != Use::Unused);
        used.map(|entry| Arc::clone(&entry.membership)).collect()
    }

    pub(super) fn oldest(&self) -> Arc<Membership> {
        Arc::clone(&self.ordered()[0].membership)
    }

    fn entry_of(&mut self, membership: &Arc<Membership>) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| Arc::ptr_eq(&entry.membership, membership))
    }

    pub(super) fn follow_config(&mut self) {
        if self.settings.limits.borrow().rings != self.rings {
            self.review();
        }
    }

    /// Brings the entries, their file and the links in line with the configuration.
    pub(super) fn review(&mut self) {
        self.rings = Arc::clone(&self.settings.limits.borrow().rings);
        let result = self.assign_rings().and(self.save());
        self.publish();

        if let Err(error) = &result
            && !self.has_failed
        {
            report(&self.shared.feed, PROBLEM, format!("A ring is not set up: {error}"));
        }
        self.has_failed = result.is_err();
    }

    fn assign_rings(&mut self) -> Result<(), TableError> {
        let mut digests = BTreeSet::new();
        let mut lists = self.rings.to_vec();
        lists.retain(|ring| digests.insert(member_list(&ring.members).digest()));

        let stored: Vec<_> = self.entries.iter().map(|entry| entry.stored.ring.as_ref()).collect();
        let matches = take_matches(&stored, &mut lists);
        for (entry, ring) in self.entries.iter_mut().zip(matches) {
            if ring.is_some() || !(entry.membership.is_occupied() || entry.is_withdrawn()) {
                entry.set_ring(ring);
            } else if let Some(Ring { name, .. }) = entry.ring.take()
                && entry.membership.has_membership()
            {
                let text = format!("The group no longer follows {}", name.key());
                entry.membership.report(NEWS, text);
            }
        }

        for place in 0..self.entries.len() {
            let entry = &self.entries[place];
            let is_outside = !entry.membership.is_occupied() && !entry.is_withdrawn();
            if entry.ring.clone().is_some_and(|ring| is_outside && self.adopt_for(&ring)) {
                self.entries[place].set_ring(None);
            }
        }
        for ring in lists {
            if !self.adopt_for(&ring) {
                self.unused_entry()?.set_ring(Some(ring));
            }
        }
        Ok(())
    }

    /// Gives the ring a group that has no list and suits it. Returns whether there was one.
    fn adopt_for(&mut self, ring: &Ring) -> bool {
        let mut unlisted = self.entries.iter_mut().filter(|entry| entry.ring.is_none());
        let Some(entry) = unlisted.find(|entry| entry.can_be_adopted_by(ring)) else {
            return false;
        };
        entry.set_ring(Some(ring.clone()));
        let text = format!("The present group now follows {}", ring.name.key());
        entry.membership.report(NEWS, text);
        true
    }

    /// An entry with neither a ring nor a group, which becomes the youngest.
    fn unused_entry(&mut self) -> Result<&mut Entry, TableError> {
        let is_free = |number: &u8| self.entries.iter().all(|entry| entry.stored.number != *number);
        let free_number = (0..MAX_GROUPS).find(is_free);
        let is_reusable = |entry: &Entry| {
            entry.usage() == Use::Unused && (!entry.is_withdrawn() || free_number.is_none())
        };

        let entry = match (self.entries.iter().position(is_reusable), free_number) {
            (Some(place), _) => self.entries.remove(place),
            (None, Some(number)) => self.new_entry(StoredGroup { number, ring: None }),
            (None, None) => return Err(TableError::Full),
        };
        let place = self.entries.len();
        self.entries.push(entry);

        let entry = &mut self.entries[place];
        entry.set_ring(None);
        entry.membership.files.store_list_followed(false)?;
        Ok(entry)
    }

    /// The membership of the group without a list, or an unused one for it.
    pub(super) fn invited(&mut self) -> Result<Arc<Membership>, TableError> {
        match self.in_use().into_iter().find(|membership| membership.ring().is_none()) {
            Some(membership) => Ok(membership),
            None => Ok(Arc::clone(&self.unused_entry()?.membership)),
        }
    }

    /// Keeps a ring's list from the group that its membership joins next.
    pub(super) fn begin_trial(&mut self, membership: &Arc<Membership>) {
        if let Some(entry) = self.entry_of(membership) {
            entry.is_on_trial = true;
        }
    }

    /// A group that does not suit the list becomes the invited one, and the ring goes on as before.
    pub(super) fn end_trial(&mut self, membership: &Arc<Membership>) -> Result<(), TableError> {
        let Some(entry) = self.entry_of(membership).filter(|entry| entry.is_on_trial) else {
            return Ok(());
        };
        entry.is_on_trial = false;
        let is_foreign =
            |ring: &Ring| membership.has_membership() && !entry.can_be_adopted_by(ring);
        let Some(ring) = entry.ring.clone().filter(is_foreign) else { return Ok(()) };

        entry.set_ring(None);
        let successor = self.unused_entry()?;
        successor.set_ring(Some(ring));
        successor.membership.files.store_list_followed(membership.files.has_followed_list())?;
        Ok(membership.files.store_list_followed(false)?)
    }

    /// The membership that last had a ring of this name, if that is no longer configured.
    pub(super) fn former_ring(&self, name: &RingName) -> Option<Arc<Membership>> {
        let had_name = |entry: &&Entry| {
            entry.ring.is_none()
                && entry.stored.ring.as_ref().is_some_and(|ring| ring.name == *name)
        };
        self.entries.iter().rfind(had_name).map(|entry| Arc::clone(&entry.membership))
    }

    fn save(&mut self) -> Result<(), TableError> {
        let groups: Vec<_> = self.entries.iter().map(|entry| entry.stored.clone()).collect();
        if groups != self.saved {
            self.directory.store_groups(&groups)?;
            self.saved = groups;
        }
        Ok(())
    }

    fn publish(&self) {
        let is_one_of_several = self.in_use().len() > 1;
        let mut labels: BTreeSet<_> = self.rings.iter().map(|ring| ring.name.to_string()).collect();
        let mut has_older_group = false;
        let mut roles = Vec::new();

        for entry in self.ordered() {
            let StoredGroup { number, ring: last_ring } = &entry.stored;
            let mut label =
                last_ring.as_ref().map_or(INVITED_GROUP, |ring| ring.name.as_str()).to_owned();
            if entry.ring.is_none() && !labels.insert(label.clone()) {
                // No ring's name has a dot.
                label = format!("{label}.{number}");
            }

            let ring = entry.ring.as_ref().filter(|_| !entry.is_on_trial);
            let last_ring = last_ring.iter().filter(|_| !entry.is_on_trial);
            let role = Role {
                ring: ring.map(|ring| ring.name.clone()),
                listed: ring.map(|ring| Arc::clone(&ring.members)).unwrap_or_default(),
                last_keys: last_ring.flat_map(|ring| &ring.keys).map(|key| key.0).collect(),
                label,
                is_one_of_several,
                has_older_group,
            };
            let is_member = entry.usage() == Use::Member;
            entry.membership.link.set_has_state(is_member);
            has_older_group |= is_member;
            roles.push((entry.membership.link.clone(), role));
        }
        self.links.arrange(roles);
    }
}
