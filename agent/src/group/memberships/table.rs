//! The table of the node's memberships, which `groups.json` stores (G34).
//!
//! [`Table::review`] matches the memberships with the configured rings, saves the result, and tells
//! each membership's link its role.
//!
//! If the operator joins a group through a node that a ring lists, the group may or may not belong
//! to that ring. The join is then a *trial*: the ring's list is applied only after the group's
//! roster has been checked against it.

use crate::config::{Ring, RingName};
use crate::events::report;
use crate::group::alerts::{NEWS, PROBLEM};
use crate::group::change::{Arranged, Presence, Snapshot, arrange};
use crate::group::link::{GroupLinks, Role};
use crate::group::list_link::member_list;
use crate::group::membership::{Membership, Shared};
use crate::group::settings::Settings;
use crate::store::{DataDir, MAX_GROUPS, StoredGroup};
use debal_liquidity::status::is_invited_label;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

#[derive(Debug, thiserror::Error)]
pub(super) enum TableError {
    #[error("this node has too many groups without a list; end one with `debal group leave`")]
    Full,
    #[error("the data directory cannot be written: {0}")]
    Io(#[from] std::io::Error),
}

/// Whether a membership is in use. Memberships are shown in this order, and then by age.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    Member,
    Waiting,
    Unused,
}

/// The kind of a trial, which decides how strictly the roster is checked.
#[derive(Clone, Copy)]
pub(super) enum Trial {
    /// Listed nodes report the group as the ring's, so it may have unlisted members.
    RingsGroup,
    UnknownGroup,
}

struct Entry {
    membership: Arc<Membership>,
    stored: StoredGroup,
    /// The configured list that matches `stored.ring`.
    ring: Option<Ring>,
    /// Set while the operator is joining a group that may not belong to the ring.
    trial: Option<Trial>,
}

impl Entry {
    fn usage(&self) -> Usage {
        if self.membership.files.state.exists() {
            Usage::Member
        } else if self.ring.is_some() || self.membership.is_occupied() {
            Usage::Waiting
        } else {
            Usage::Unused
        }
    }

    /// Whether the node has left the ring's group. This stays true while the list is missing from
    /// the configuration.
    fn is_withdrawn(&self) -> bool {
        self.stored.ring.is_some()
            && !self.membership.has_membership()
            && self.membership.files.has_followed_list()
    }

    fn set_ring(&mut self, ring: Option<Ring>) {
        self.stored.ring = ring.as_ref().map(Into::into);
        self.ring = ring;
    }

    fn roster_suits_ring(&self, trial: Trial, ring: &Ring) -> bool {
        let list = member_list(&ring.members);
        self.membership.stored_group().is_some_and(|group| match trial {
            Trial::RingsGroup => group.can_follow(&list),
            Trial::UnknownGroup => group.can_be_adopted_by(&list),
        })
    }

    /// The input of [`arrange`] for this entry. Reading the group's state is slow, and only a
    /// changed list can adopt a group, so the state is read only if `has_new_lists`.
    fn snapshot(&self, has_new_lists: bool) -> Snapshot {
        let presence = if self.usage() == Usage::Member {
            Presence::Member
        } else if self.membership.is_occupied() {
            Presence::Entering
        } else if self.is_withdrawn() {
            Presence::Withdrawn
        } else {
            Presence::Outside
        };
        let group = has_new_lists.then(|| self.membership.stored_group()).flatten();
        Snapshot { stored: self.stored.clone(), presence, group: group.map(Rc::new) }
    }

    /// Applies the result of [`arrange`] to this entry. A member whose list has vanished keeps
    /// `stored.ring`.
    fn apply(&mut self, Arranged { ring, presence, is_adopted, takes_unlisted }: Arranged) {
        self.stored.takes_unlisted = takes_unlisted;
        if let Some(ring) = ring.as_ref().filter(|_| is_adopted) {
            let text = format!("The present group now follows {}", ring.name.key());
            self.membership.report(NEWS, text);
        }

        if ring.is_some() || presence == Presence::Outside {
            self.set_ring(ring);
        } else if let Some(Ring { name, .. }) = self.ring.take()
            && self.membership.has_membership()
        {
            self.membership.report(NEWS, format!("The group no longer follows {}", name.key()));
        }
    }
}

/// The node's memberships. Entries are reused and never removed, so each link has one reader for
/// the life of the process.
pub(super) struct Table {
    settings: Settings,
    shared: Arc<Shared>,
    links: GroupLinks,
    directory: DataDir,
    /// The memberships, oldest first, and never empty.
    entries: Vec<Entry>,
    /// The configured rings, as of the last review.
    rings: Arc<[Ring]>,
    /// The content of `groups.json`, so that it is written only when it changes.
    saved: Vec<StoredGroup>,
    last_review_failed: bool,
    /// The number of the group that, at the last review, saw our channels with the peers that are
    /// on no list.
    home_of_unlisted: Option<u8>,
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
            last_review_failed: false,
            home_of_unlisted: None,
        };
        table.entries = table.saved.iter().map(|stored| table.new_entry(stored.clone())).collect();

        // The *home* of the unlisted peers is the group that sees our channels with them. If none
        // is stored, it is the oldest group.
        let members = table.entries.iter().filter(|entry| entry.usage() == Usage::Member);
        let is_stored = table.saved.iter().any(|stored| stored.takes_unlisted);
        let home =
            members.map(|entry| &entry.stored).find(|stored| stored.takes_unlisted || !is_stored);
        table.home_of_unlisted = home.map(|stored| stored.number);

        table.review();
        table
    }

    fn new_entry(&self, mut stored: StoredGroup) -> Entry {
        let files = self.directory.group_files(stored.number);
        let membership =
            Membership::new(self.settings.clone(), Arc::clone(&self.shared), files, &self.links);
        stored.recover_keys(membership.stored_group().as_ref());

        self.shared.changed.notify_one();
        Entry { membership, stored, ring: None, trial: None }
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
        let used = self.ordered().into_iter().filter(|entry| entry.usage() != Usage::Unused);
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
        let rings = Arc::clone(&self.settings.limits.borrow().rings);
        let has_new_lists = std::mem::replace(&mut self.rings, rings) != self.rings;
        let result = self.assign_rings(has_new_lists).and(self.save());
        self.publish_roles();
        self.report_home_of_unlisted();

        if let Err(error) = &result
            && !self.last_review_failed
        {
            report(&self.shared.feed, PROBLEM, format!("A ring is not set up: {error}"));
        }
        self.last_review_failed = result.is_err();
    }

    fn assign_rings(&mut self, has_new_lists: bool) -> Result<(), TableError> {
        let snapshots: Vec<_> =
            self.entries.iter().map(|entry| entry.snapshot(has_new_lists)).collect();
        let mut present = arrange(&snapshots, &self.rings);
        let added = present.split_off(snapshots.len());

        for (entry, arranged) in self.entries.iter_mut().zip(present) {
            entry.apply(arranged);
        }
        for arranged in added {
            self.unused_entry()?.apply(arranged);
        }
        Ok(())
    }

    /// Tells the operator when another group begins to see the channels with unlisted peers.
    fn report_home_of_unlisted(&mut self) {
        let mut members = self.entries.iter().filter(|entry| entry.usage() == Usage::Member);
        let home = members.find(|entry| entry.stored.takes_unlisted);
        let number = home.map(|entry| entry.stored.number);
        let earlier = std::mem::replace(&mut self.home_of_unlisted, number);

        // Entering or leaving the node's only group is not reported here, because it has an event
        // of its own.
        let is_inherited = earlier.is_some() && number.is_some();
        if earlier != number && (is_inherited || self.in_use().len() > 1) {
            let group = home.map_or_else(
                || "No group".to_owned(),
                |entry| format!("The group {}", entry.membership.link.role().borrow().name),
            );
            let text = format!("{group} now sees the public channels with unlisted nodes");
            report(&self.shared.feed, NEWS, text);
        }
    }

    /// If a newly entered invited group is the node's only group, lets it see our channels with the
    /// peers that are on no list. The operator has accepted that before entering it.
    pub(super) fn note_entered(&mut self, membership: &Arc<Membership>) {
        let is_entered = |entry: &Entry| {
            Arc::ptr_eq(&entry.membership, membership) && entry.stored.ring.is_none()
        };
        let mut members = self.entries.iter().filter(|entry| entry.usage() == Usage::Member);
        if members.next().is_some_and(is_entered) && members.next().is_none() {
            for entry in &mut self.entries {
                entry.stored.takes_unlisted = is_entered(entry);
            }
        }
    }

    /// Reuses or adds an entry that has neither a ring nor a group, and moves it to the end.
    fn unused_entry(&mut self) -> Result<&mut Entry, TableError> {
        let is_free = |number: &u8| self.entries.iter().all(|entry| entry.stored.number != *number);
        let free_number = (0..MAX_GROUPS).find(is_free);
        // An entry that records that the node has left its ring is reused only if no number is
        // free, because reusing it erases that record.
        let is_reusable = |entry: &Entry| {
            entry.usage() == Usage::Unused && (!entry.is_withdrawn() || free_number.is_none())
        };

        let entry = match (self.entries.iter().position(is_reusable), free_number) {
            (Some(place), _) => self.entries.remove(place),
            (None, Some(number)) => {
                self.new_entry(StoredGroup { number, ring: None, takes_unlisted: false })
            }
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

    /// Begins a trial: until it ends, the ring's list does not apply to the group being joined.
    pub(super) fn begin_trial(&mut self, membership: &Arc<Membership>, trial: Trial) {
        if let Some(entry) = self.entry_of(membership) {
            entry.trial = Some(trial);
        }
    }

    /// Ends a trial. If the joined group does not suit the list, it becomes the invited group, and
    /// the ring moves to another entry.
    pub(super) fn end_trial(&mut self, membership: &Arc<Membership>) -> Result<(), TableError> {
        let Some(entry) = self.entry_of(membership) else { return Ok(()) };
        let Some(trial) = entry.trial.take() else { return Ok(()) };
        let is_foreign =
            |ring: &Ring| membership.has_membership() && !entry.roster_suits_ring(trial, ring);
        let Some(ring) = entry.ring.clone().filter(is_foreign) else { return Ok(()) };

        entry.set_ring(None);
        let takes_unlisted = std::mem::take(&mut entry.stored.takes_unlisted);
        let successor = self.unused_entry()?;
        successor.stored.takes_unlisted = takes_unlisted;
        successor.set_ring(Some(ring));
        successor.membership.files.store_list_followed(membership.files.has_followed_list())?;
        Ok(membership.files.store_list_followed(false)?)
    }

    /// Whether a membership last had a ring of this name, and has no list now.
    pub(super) fn had_ring(&mut self, membership: &Arc<Membership>, name: &RingName) -> bool {
        self.entry_of(membership).is_some_and(|entry| {
            entry.ring.is_none()
                && entry.stored.ring.as_ref().is_some_and(|ring| ring.name == *name)
        })
    }

    fn save(&mut self) -> Result<(), TableError> {
        let groups: Vec<_> = self.entries.iter().map(|entry| entry.stored.clone()).collect();
        if groups != self.saved {
            self.directory.store_groups(&groups)?;
            self.saved = groups;
        }
        Ok(())
    }

    /// Gives each membership's link its role, and orders the links.
    fn publish_roles(&self) {
        let is_one_of_several = self.in_use().len() > 1;
        let mut labels: BTreeSet<_> = self.rings.iter().map(|ring| ring.name.to_string()).collect();
        let has_home = self.entries.iter().any(|entry| entry.stored.takes_unlisted);
        let mut has_older_group = false;
        let mut roles = Vec::new();

        for entry in self.ordered() {
            let label = match &entry.ring {
                Some(ring) => ring.name.to_string(),
                None => entry.stored.unique_label(&mut labels),
            };

            let view = entry.membership.link.view();
            let founders_name = view.borrow().as_ref().map(|view| view.name.clone());
            let name = founders_name.filter(|_| is_invited_label(&label));

            // During a trial, the link shows no ring.
            let ring = entry.ring.as_ref().filter(|_| entry.trial.is_none());
            let last_ring = entry.stored.ring.iter().filter(|_| entry.trial.is_none());
            let role = Role {
                ring: ring.map(|ring| ring.name.clone()),
                listed: ring.map(|ring| Arc::clone(&ring.members)).unwrap_or_default(),
                last_keys: last_ring.flat_map(|ring| &ring.keys).copied().collect(),
                name: name.unwrap_or_else(|| label.clone()),
                label,
                is_one_of_several,
                has_older_group,
                yields_unlisted: has_home && !entry.stored.takes_unlisted,
                is_withdrawn: entry.is_withdrawn(),
                was_removed: entry.is_withdrawn() && entry.membership.files.removed.is_set(),
            };

            let is_member = entry.usage() == Usage::Member;
            entry.membership.link.set_has_state(is_member);
            has_older_group |= is_member;
            roles.push((entry.membership.link.clone(), role));
        }
        self.links.arrange(roles);
    }
}
