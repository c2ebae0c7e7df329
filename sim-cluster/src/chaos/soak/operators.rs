//! Plays the members' operators in a soak test: makes and restores backups, reinstalls agents,
//! leaves and joins groups, and changes whom each member trusts. It also updates `Trust`, the
//! test's own model of who should now trust whom.

use super::calendar::Step;
use super::trust::Trust;
use crate::chaos::GroupPlan;
use crate::error::ClusterError;
use crate::group::{self, Goal, Membership, failed};
use crate::launch::{Agent, Cluster, NodeSpec, Signal};
use crate::random;
use futures::future::try_join_all;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) struct Operators<'a> {
    group: GroupPlan<'a>,
    agents: Vec<Arc<Agent>>,
    /// Indexed by group.
    memberships: Vec<Vec<Membership>>,
    /// Each node's Lightning key.
    keys: Vec<String>,
    pub(super) trust: Trust,
    /// The trust at the time of the backup.
    backed_up: Trust,
    /// Generates the new identity of each reinstalled agent.
    identities: ChaCha8Rng,
}

impl<'a> Operators<'a> {
    pub(super) fn new(group: GroupPlan<'a>, agents: Vec<Arc<Agent>>, keys: Vec<String>) -> Self {
        let mut trust = Trust::new(group.rosters());
        if group.goal == Goal::Balance {
            trust.confirm(group.members);
        }

        let memberships = group.memberships(&agents);
        let identities = random::stream(group.chaos.seed, "reinstalls", 0);
        Self { group, agents, memberships, keys, trust, backed_up: Trust::default(), identities }
    }

    pub(super) fn describe(&self, step: Step) -> String {
        let alias = |node: usize| debal_text::visible(&self.group.chaos.graph.nodes[node].alias);
        let has_lists = self.group.lists.is_some();
        match step {
            Step::Backup(member) => format!("{} makes a backup", alias(member)),
            Step::Restore(member) => format!("{} restores the backup", alias(member)),
            Step::Reinstall(member) if has_lists => format!("{} reinstalls", alias(member)),
            Step::Reinstall(member) => format!("{} reinstalls, and trusts nobody", alias(member)),
            Step::Revoke { member, other } => {
                format!("{} revokes the trust in {}", alias(member), alias(other))
            }
            Step::Leave { member, group } if has_lists => {
                format!("{} leaves ring {}", alias(member), group + 1)
            }
            Step::Leave { member, .. } => format!("{} leaves", alias(member)),
            Step::Join { member, .. } if has_lists || self.group.goal == Goal::Earnings => {
                format!("{} joins", alias(member))
            }
            Step::Join { member, confirms_first: true, .. } => {
                format!("{} joins, and is not trusted yet", alias(member))
            }
            Step::Join { member, .. } => format!("{} joins, and trusts nobody yet", alias(member)),
            Step::Confirm => "all trust each other".to_owned(),
        }
    }

    pub(super) async fn take(
        &mut self,
        step: Step,
        cluster: &mut Cluster,
    ) -> Result<(), ClusterError> {
        match step {
            Step::Backup(member) => self.back_up(member, cluster)?,
            Step::Restore(member) => self.restore(member, cluster).await?,
            Step::Reinstall(member) => self.reinstall(member, cluster).await?,
            Step::Revoke { member, other } => {
                let agent = self.agent(member);
                agent.revoke_trust(&self.keys[other]).await.map_err(failed(agent))?;
                self.trust.revoke(member, other);
            }
            Step::Leave { member, group } => {
                self.membership(member, group)?.leave().await?;
                self.trust.set_absent(group, Some(member));
                // Leaving a group ends the trust, unless it comes from a list.
                if self.group.lists.is_none() {
                    self.trust.forget(member);
                }
            }
            Step::Join { member, group, confirms_first } => {
                self.join(member, group, confirms_first).await?
            }
            Step::Confirm => {
                try_join_all(self.memberships.iter().flatten().map(Membership::trust_members))
                    .await?;
                self.trust.confirm(self.group.members);
            }
        }
        Ok(())
    }

    /// Clears the rebates that a member's loss of data has left disputed or overdue, as the guide
    /// advises. They would use up its credit permanently.
    pub(super) async fn write_off(&self, member: usize) -> Result<(), ClusterError> {
        let settle_now = false;
        for agent in &self.agents {
            for account in agent.rebates(settle_now).await.map_err(failed(agent))?.accounts {
                let is_affected = agent.index() == member || account.member == self.keys[member];
                if is_affected && (account.disputed_msat > 0 || account.overdue) {
                    // The request fails if the account has been paid meanwhile.
                    drop(agent.clear_rebates(&account.member).await);
                }
            }
        }
        Ok(())
    }

    /// The index of a member's agent in the cluster.
    fn position(&self, member: usize) -> usize {
        self.agents.iter().take_while(|agent| agent.index() != member).count()
    }

    fn agent(&self, member: usize) -> &Agent {
        &self.agents[self.position(member)]
    }

    fn membership(&self, member: usize, group: usize) -> Result<&Membership, ClusterError> {
        let found = self.memberships[group].iter().find(|own| own.agent.index() == member);
        found.ok_or_else(|| ClusterError::Failed(format!("node {member} is not in group {group}")))
    }

    async fn readmit(&self, member: usize) -> Result<(), ClusterError> {
        for members in &self.memberships {
            group::readmit(members, self.agent(member), self.group.chaos.epoch_ms).await?;
        }
        Ok(())
    }

    fn backup_directory(&self) -> PathBuf {
        self.group.chaos.directory.join("backup")
    }

    /// Copies an agent's data directory. The agent is paused meanwhile, so the copy is like a
    /// snapshot of its file system.
    fn back_up(&mut self, member: usize, cluster: &mut Cluster) -> Result<(), ClusterError> {
        let position = self.position(member);
        let spec = cluster.spec(position)?;

        cluster.signal(position, Signal::Pause)?;
        copy_files(&spec.directory, &self.backup_directory(), &spec.log)
            .map_err(|error| ClusterError::io("copy", &spec.directory, &error))?;
        self.backed_up = self.trust.clone();
        cluster.signal(position, Signal::Resume)
    }

    async fn restore(&mut self, member: usize, cluster: &mut Cluster) -> Result<(), ClusterError> {
        let position = self.position(member);
        let spec = erase(cluster, position)?;

        let backup = self.backup_directory();
        copy_files(&backup, &spec.directory, &spec.log)
            .and_then(|()| fs::remove_dir_all(&backup))
            .map_err(|error| ClusterError::io("restore", &backup, &error))?;
        *self.trust.of(member) = std::mem::take(self.backed_up.of(member));

        cluster.start_member(position)?;
        cluster.wait_ready(position).await
    }

    async fn reinstall(
        &mut self,
        member: usize,
        cluster: &mut Cluster,
    ) -> Result<(), ClusterError> {
        let position = self.position(member);
        let spec = erase(cluster, position)?;

        debal::init::create(
            &spec.directory,
            Some(&self.identities.random()),
            debal::init::STARTER_CONFIG,
        )
        .map_err(|error| ClusterError::Failed(format!("identity of agent {member}: {error}")))?;
        // The others trust the node, whatever its agent's identity.
        self.trust.of(member).clear();
        if self.group.lists.is_some() && self.group.goal == Goal::Balance {
            self.trust.confirm(&[member]);
        }

        cluster.start_member(position)?;
        cluster.wait_ready(position).await?;
        self.readmit(member).await
    }

    /// Brings a member back into a group. In an invited group with the goal `balance`, trust is
    /// restored in one direction only: the member trusts the others if `confirms_first`, and
    /// otherwise they trust it. `Step::Confirm` adds the other direction.
    async fn join(
        &mut self,
        member: usize,
        group: usize,
        confirms_first: bool,
    ) -> Result<(), ClusterError> {
        let has_lists = self.group.lists.is_some();
        if has_lists {
            self.membership(member, group)?.rejoin().await?;
        }
        self.readmit(member).await?;
        self.trust.set_absent(group, None);
        if has_lists || self.group.goal == Goal::Earnings {
            return Ok(());
        }

        for &other in self.group.members.iter().filter(|other| **other != member) {
            let [lender, borrower] = if confirms_first { [member, other] } else { [other, member] };
            let agent = self.agent(lender);
            agent.trust(&self.keys[borrower]).await.map_err(failed(agent))?;
            self.trust.of(lender).insert(borrower);
        }
        Ok(())
    }
}

/// Kills an agent, and deletes everything but its configuration and its log.
fn erase(cluster: &mut Cluster, position: usize) -> Result<NodeSpec, ClusterError> {
    let spec = cluster.spec(position)?;
    cluster.signal(position, Signal::Kill)?;

    let delete = || {
        for entry in fs::read_dir(&spec.directory)? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else if path != spec.config && path != spec.log {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    };
    delete().map_err(|error| ClusterError::io("empty", &spec.directory, &error))?;
    Ok(spec)
}

/// Copies a directory without its sockets, and without the file `skipped`.
fn copy_files(from: &Path, to: &Path, skipped: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    fs::set_permissions(to, fs::metadata(from)?.permissions())?;

    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let path = entry.path();
        if path.is_dir() {
            copy_files(&path, &to.join(entry.file_name()), skipped)?;
        } else if path.is_file() && path != skipped {
            fs::copy(&path, to.join(entry.file_name()))?;
        }
    }
    Ok(())
}
