//! The operator's daily work: the to-do list, its approvals, and the node's earnings.

use super::{Daemon, Error, TodoItem};
use crate::api;
use std::time::{Duration, SystemTime};

/// The result of [`Daemon::earnings`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Earnings {
    /// The start of the period. It is later than requested if the records begin later.
    pub since: SystemTime,
    /// Forwarding fees, the gains of cycles, and leases.
    pub income_msat: i64,
    /// Rebalancing by any tool, on-chain fees, and leases.
    pub costs_msat: i64,
    /// The income less the costs.
    pub net_msat: i64,
    /// The parts of the node's records that have not been read yet, for people.
    pub not_counted: Vec<String>,
}

impl Daemon {
    /// Everything that needs the operator, as the dashboard and `debal status` list it.
    ///
    /// ```no_run
    /// use debal::daemon::Remedy;
    ///
    /// # async fn example(daemon: debal::Daemon) -> Result<(), debal::daemon::Error> {
    /// for item in daemon.todo().await {
    ///     match item.remedy {
    ///         Remedy::ApproveRebalance { max_cost_msat, .. } if max_cost_msat <= 100_000 => {
    ///             daemon.approve(&item.id)?;
    ///         }
    ///         _ => println!("{}", item.title),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn todo(&self) -> Vec<TodoItem> {
        self.api.status().await.todo
    }

    /// Approves a proposal. It is executed in the background; [`Daemon::events`] has the outcome.
    ///
    /// # Errors
    /// [`Error::InvalidInput`] if no item with this id awaits approval; [`Error::Refused`] if the
    /// macaroon does not allow it.
    pub fn approve(&self, id: &str) -> Result<(), Error> {
        self.api.decide(id, true)?;
        Ok(())
    }

    /// Declines a proposal for a day, or hides a dismissible item for 30 days.
    ///
    /// # Errors
    /// [`Error::InvalidInput`] if the list has no such item.
    pub fn decline(&self, id: &str) -> Result<(), Error> {
        self.api.decide(id, false)?;
        Ok(())
    }

    /// The earnings and costs of the last days, as `debal profit --days` has them.
    ///
    /// # Errors
    /// [`Error::Failed`] if the books cannot be read.
    pub async fn earnings(&self, days: u32) -> Result<Earnings, Error> {
        let period = api::last_days(&self.api.directory, days.into()).await?;
        let totals = period.statement.node;
        Ok(Earnings {
            since: SystemTime::UNIX_EPOCH + Duration::from_millis(period.since_ms),
            income_msat: totals.income(),
            costs_msat: totals.costs(),
            net_msat: totals.net(),
            not_counted: period.not_counted.into_iter().map(str::to_owned).collect(),
        })
    }
}
