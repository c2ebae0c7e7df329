//! Forwarded cycles of the node's groups: [`debal_protocol::cycles`] connected to the node, the
//! journal, the planner and the other members.
//!
//! - `driver` gives the state machines their inputs, and executes their actions and effects. It
//!   calls the policy, and reports to the status only through `driver/reports.rs`.
//! - `status` records those reports, reads the policy, and describes both to the operator.
//! - `policy` decides what the node offers, lends and spends, and whom it trusts. It imports
//!   neither of the others.
//!
//! All three read the node's `groups`. [`Handle`] joins them for the liquidity manager (`method`)
//! and for the operator's commands (`operator`). The driver calls the policy synchronously, because
//! a snapshot could reserve a budget twice, or use trust that has been revoked.
//!
//! # Lock order
//!
//! A thread that holds one of these locks takes only later ones:
//! 1. the book of the `ApprovalQueue`, which is the node's one budget
//! 2. the policy's `State`, with the `Member`
//! 3. a group's `GroupState`, with its `Participant`
//! 4. the status's `Records`, with the log
//! 5. a group's `GroupRecord`
//!
//! None of these is taken under the lock of `TrustStore`, `Monitor` or `RebateChannels`.

mod driver;
mod groups;
mod method;
mod operator;
mod policy;
mod status;
mod stored;
#[cfg(test)]
mod tests;

pub use driver::intercept_messages;
pub(crate) use stored::replay;

use crate::config::{ConfigError, GroupConfig};
use crate::group::link::GroupLinks;
use crate::liquidity::Context;
use debal_rebalance::manager::ApprovalQueue;
use debal_types::{DAY_MS, HOUR_MS};
use driver::{CycleJournal, Driver, Reports};
use groups::NodeGroups;
use policy::CyclePolicy;
use status::{Books, Status};
use std::sync::Arc;
use tokio::sync::watch;

/// The cycle service as the manager and the control socket see it.
pub(crate) struct Handle {
    pub(crate) groups: NodeGroups,
    pub(crate) policy: Arc<CyclePolicy>,
    pub(crate) status: Arc<Status>,
    driver: Driver,
}

impl Handle {
    /// Reads the journal and starts the driver's thread, which idles outside a group.
    pub(crate) fn start(
        context: &Context,
        links: GroupLinks,
        config: watch::Sender<GroupConfig>,
        approvals: Arc<ApprovalQueue>,
    ) -> Result<Arc<Self>, ConfigError> {
        let groups = NodeGroups::new(links, config);
        let path = context.store.directory.cycle_journal();
        let (journal, member) =
            CycleJournal::open(path, groups.config().credit).map_err(ConfigError::invalid)?;
        let books = Books::open(context.store.history.clone(), &member);
        let mut log = books.read(&member);
        log.resume(&member);

        let policy = Arc::new(CyclePolicy::open(context, groups.clone(), approvals, member)?);
        let status = Arc::new(Status::new(context, Arc::clone(&policy), log));
        let reports = Reports::new(context, Arc::clone(&status), books);
        let driver = Driver::start(context, Arc::clone(&policy), reports, journal)?;

        let handle = Arc::new(Self { groups, policy, status, driver });
        handle.serve_links();
        Ok(handle)
    }

    /// Registers the callbacks through which a membership reads its cycles' status and verdict, and
    /// settles the rebates before it leaves its group.
    fn serve_links(self: &Arc<Self>) {
        let links = &self.groups.links;
        let status = Arc::downgrade(&self.status);
        links.provide_cycles_status(move |slot| status.upgrade()?.overview_of(slot));

        let judge = Arc::downgrade(&self.status);
        links.provide_verdict(move |link| judge.upgrade()?.verdict(link));

        let debtor = Arc::downgrade(self);
        links.provide_settlement(move |_| {
            let debtor = debtor.upgrade();
            Box::pin(async move {
                if let Some(debtor) = debtor {
                    debtor.settle().await;
                }
            })
        });
    }
}
