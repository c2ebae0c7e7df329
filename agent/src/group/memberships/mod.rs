//! All memberships of the node: one for each ring, and one for the invited group (G34).

mod commands;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use commands::WHICH_GROUP;

use super::link::GroupLinks;
use super::membership::{Membership, Shared};
use super::settings::Settings;
use crate::events::Feed;
use crate::supervisor::Task;
use crate::sync::lock;
use debal_liquidity::status::GroupStatus;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use table::Table;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, JoinSet};

/// The interval at which `review` runs without any other cause. That also retries a write that has
/// failed.
const REVIEW_EVERY: Duration = Duration::from_secs(10);

pub(crate) struct Memberships {
    pub(super) settings: Settings,
    shared: Arc<Shared>,
    table: Mutex<Table>,
}

impl Memberships {
    /// Opens the memberships. Every stored group and configured ring has its link when this
    /// returns.
    pub(crate) fn new(settings: Settings, links: GroupLinks, feed: Feed) -> Arc<Self> {
        let shared = Arc::new(Shared {
            feed,
            port: Arc::default(),
            identity: Mutex::default(),
            changed: Notify::new(),
        });
        let table = Table::open(settings.clone(), Arc::clone(&shared), links);
        Arc::new(Self { settings, shared, table: Mutex::new(table) })
    }

    /// Locks the table and applies any reload, so that a request which follows one finds the new
    /// rings.
    fn table(&self) -> MutexGuard<'_, Table> {
        let mut table = lock(&self.table);
        table.follow_config();
        table
    }

    /// Brings the links in line with the stored memberships.
    pub(super) fn review(&self) {
        self.table().review();
    }

    /// Every ring and group, oldest first. Rings that have no group come last.
    pub(crate) fn all(&self) -> Vec<Arc<Membership>> {
        self.table().in_use()
    }

    /// The oldest membership. If the node has no ring or group, this returns an unused membership.
    pub(crate) fn oldest(&self) -> Arc<Membership> {
        self.table().oldest()
    }

    /// The memberships' statuses, in the order of [`Self::all`].
    pub(crate) async fn statuses(&self) -> Vec<GroupStatus> {
        let all = self.all();
        let statuses = join_all(all.iter().map(|membership| membership.status())).await;
        statuses.into_iter().flatten().collect()
    }

    /// Resumes the stored groups, follows the lists, and carries the node's custom messages.
    pub(crate) fn start(self: &Arc<Self>) -> JoinHandle<()> {
        self.settings.supervisor.spawn(Task::Membership, Arc::clone(self).run())
    }

    async fn run(self: Arc<Self>) {
        let supervisor = &self.settings.supervisor;
        let mut tasks = self.serve_custom_messages();
        let mut started = BTreeSet::new();
        let mut limits = self.settings.limits.clone();

        loop {
            self.review();
            let memberships = self.table().memberships();
            for membership in memberships {
                if started.insert(membership.link.slot()) {
                    let resume = Arc::clone(&membership).resume();
                    tasks.spawn(supervisor.supervised(Task::Membership, resume));
                    tasks.spawn(supervisor.supervised(Task::MemberList, membership.follow_list()));
                }
            }
            tokio::select! {
                Ok(()) = limits.changed() => {}
                () = self.shared.changed.notified() => {}
                () = tokio::time::sleep(REVIEW_EVERY) => {}
            }
        }
    }

    fn serve_custom_messages(&self) -> JoinSet<()> {
        let direct = Arc::clone(&self.oldest().link.direct);
        let receiver = Arc::clone(&direct);
        let node = self.settings.node.clone();
        let settings = self.settings.clone();
        let receive = async move { receiver.listen(|| node.peers().ok()).await };
        let send = async move { direct.run(&settings).await };

        let supervisor = &self.settings.supervisor;
        JoinSet::from_iter([
            supervisor.supervised(Task::GroupMessages, receive),
            supervisor.supervised(Task::DirectLink, send),
        ])
    }

    /// Ends all sessions; the memberships stay.
    pub(crate) async fn stop(&self) {
        let memberships = self.table().memberships();
        join_all(memberships.iter().map(|membership| membership.stop())).await;
    }
}
