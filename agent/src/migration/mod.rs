//! Takes over the data directory of a member of a version 1 network, which 0.1.9 last supported.
//!
//! The member's fees, rebalances, swaps and ledger balances are copied to the budget and the
//! history, and the agent continues alone. (The *ledger* was version 1's embedded stand-in for a
//! Lightning node.) No old file is changed or removed, and a marker is written last, so a migration
//! that is killed runs again.
//!
//! This release cannot claim the HTLC of such a network's cycle, called a leg, or the output of a
//! swap. While one is open, the migration writes nothing and the agent does not start.
//! `packaging/debian/preinst` reads the same journals, to refuse the upgrade beforehand.

mod carry_over;
mod records;
mod replay;
mod swaps;
#[cfg(test)]
mod tests;

use crate::clock;
use crate::config::AgentConfig;
use crate::error::{MigrationError, StartError};
use crate::node::NodeClient;
use crate::store::DataDir;
use crate::supervisor::{Supervisor, Task};
use debal_crypto::SeedFile;
use records::Id;
use replay::Member;
use std::time::Duration;

/// The first line of a version 1 certificate.
pub(crate) const CERTIFICATE_HEADER: &[u8] = b"debal-certificate 1\n";
/// The beginning of the memo of a leg's hold invoice.
const LEG_MEMO: &str = "DEBAL leg by channel ";
/// The longest that a start waits for lnd, and the pause between later attempts.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

type ReadError = Box<dyn std::error::Error + Send + Sync>;

/// A migration that has copied everything, but still has to ask lnd for legs.
pub(crate) struct Migration {
    directory: DataDir,
    node: NodeClient,
}

impl Migration {
    /// Migrates the directory if it needs that. Returns the remaining work if lnd is down.
    pub(crate) async fn run(config: &AgentConfig) -> Result<Option<Self>, StartError> {
        let directory = DataDir::new(&config.data_dir);
        if !directory.was_in_old_network() {
            return Ok(None);
        }

        let _lock = directory.lock()?;
        let node = config.node.clone().map(NodeClient::new);
        let result = migrate(&directory, node, clock::unix_ms()).await;

        // The operator may never see the log, and the funds cannot wait, so an alarm is sent too.
        if let Err(error) = &result
            && let Ok(Some(notifier)) = crate::web::notifier(config.tell.as_deref(), &directory)
        {
            notifier.send_alarm(format!("The agent cannot start: {error}")).await;
        }
        Ok(result?)
    }

    /// Waits for lnd, and then ends the migration, or stops the agent if lnd holds a leg.
    pub(crate) async fn finish(self, supervisor: Supervisor) {
        let held_legs = loop {
            tokio::time::sleep(NODE_TIMEOUT).await;
            if let Some(count) = held_legs(&self.node).await {
                break count;
            }
        };

        if let Err(error) = check_resolved(held_legs, 0).and_then(|()| mark_done(&self.directory)) {
            supervisor.fail(Task::Migration, error);
        }
    }
}

fn failed(error: impl std::fmt::Display) -> MigrationError {
    MigrationError::Failed(error.to_string())
}

async fn migrate(
    directory: &DataDir,
    node: Option<NodeClient>,
    now_ms: u64,
) -> Result<Option<Migration>, MigrationError> {
    let identity = Id(SeedFile::in_directory(directory.path()).open().map_err(failed)?.node().0);
    let is_needed = !directory.has_left_old_network() && !directory.has_group();

    let mut unfinished = None;
    if is_needed {
        let member = Member::read(directory.path(), identity).map_err(failed)?;
        let swaps = swaps::read(&directory.old_swap_journal()).map_err(failed)?;
        check_resolved(member.open_cycles(), swaps.iter().filter(|swap| swap.is_open()).count())?;

        // lnd is asked for open legs too, because a journal that was restored from a backup lacks
        // the newest ones.
        if let Some(node) = node.clone() {
            match held_legs(&node).await {
                Some(count) => check_resolved(count, 0)?,
                None => unfinished = Some(Migration { directory: directory.clone(), node }),
            }
        }

        carry_over::write(directory, &member, &swaps, now_ms).map_err(failed)?;
        if unfinished.is_none() {
            mark_done(directory)?;
        }
        tracing::info!("migrated the data directory of a version 1 network; continuing alone");
    }

    // A fee history accepts only the node that created it. One that the ledger created would refuse
    // the Lightning node, so it is set aside.
    if node.is_some() && directory.fee_history_owner() == Some(identity.to_string()) {
        directory.set_ledger_fees_aside().map_err(failed)?;
    }
    Ok(unfinished)
}

/// The number of incoming legs that lnd holds; `None` if it does not respond.
async fn held_legs(node: &NodeClient) -> Option<usize> {
    let memos = tokio::time::timeout(NODE_TIMEOUT, node.held_invoice_memos()).await.ok()??;
    Some(memos.iter().filter(|memo| memo.starts_with(LEG_MEMO)).count())
}

fn check_resolved(cycles: usize, swaps: usize) -> Result<(), MigrationError> {
    let counted = |(count, noun): (usize, &str)| match count {
        0 => None,
        1 => Some(format!("1 open {noun}")),
        _ => Some(format!("{count} open {noun}s")),
    };
    let open: Vec<String> =
        [(cycles, "cycle"), (swaps, "swap")].into_iter().filter_map(counted).collect();

    if open.is_empty() { Ok(()) } else { Err(MigrationError::Unresolved(open.join(" and "))) }
}

fn mark_done(directory: &DataDir) -> Result<(), MigrationError> {
    directory.mark_old_network_left().map_err(failed)
}
