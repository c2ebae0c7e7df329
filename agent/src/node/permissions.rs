//! The permissions that a configuration needs, and those that lnd's macaroon lacks.
//!
//! `debal permissions`, `doctor`, `status` and `group` all take their advice from one
//! [`Requirements`], so a macaroon that is baked as any of them advises satisfies all of them.

use super::NodeClient;
use crate::config::{AgentConfig, LiquidityConfig};
use crate::store::DataDir;
use debal_lightning::lnd::Grant;
use debal_lightning::node::permission::{Task, group_lnd_methods};
use debal_liquidity::Mode;

/// The parts of a configuration that need permissions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Requirements {
    /// `rebalancing.mode`, if the operator has set it.
    pub(crate) mode: Option<Mode>,
    pub(crate) has_rules: bool,
    pub(crate) announces_limits: bool,
    /// Whether a limit is lowered, so that the macaroon must be able to restore it.
    pub(crate) has_lowered_limits: bool,
    pub(crate) in_group: bool,
}

impl Requirements {
    pub(crate) fn of(config: &AgentConfig, liquidity: &LiquidityConfig) -> Self {
        let directory = DataDir::new(&config.data_dir);
        let mut limits = directory.limit_records().into_iter().flatten();
        Self {
            mode: liquidity.mode(),
            has_rules: config.fee_rules.is_some(),
            announces_limits: liquidity.announces_limits(),
            has_lowered_limits: limits.any(|record| record.needs_restoring()),
            in_group: directory.has_group() || !liquidity.rings.is_empty(),
        }
    }

    fn acts(&self) -> bool {
        matches!(self.mode, Some(Mode::Suggest | Mode::Act))
    }

    /// Drops the requirements of fee changes and announced limits.
    pub(crate) const fn without_policies(self) -> Self {
        Self { has_rules: false, announces_limits: false, has_lowered_limits: false, ..self }
    }

    /// Whether the node pays for a group's cycles and rebates.
    pub(crate) fn joins_cycles(&self) -> bool {
        self.in_group && self.mode != Some(Mode::Observe)
    }

    /// The tasks without which the agent cannot do what is configured.
    pub(crate) fn tasks(&self) -> Vec<Task> {
        let is_needed = |task: &Task| match task {
            Task::Observe => true,
            Task::Fees => {
                self.has_lowered_limits
                    || (self.acts() && (self.has_rules || self.announces_limits))
            }
            Task::Settle => self.acts() || self.joins_cycles(),
            Task::Join => self.in_group,
        };
        Task::ALL.into_iter().filter(is_needed).collect()
    }

    /// The arguments with which `debal permissions` prints the command that bakes a macaroon for
    /// these requirements, even without this agent's data directory.
    pub(crate) fn arguments(&self) -> String {
        let mut tasks = self.tasks();
        tasks.retain(|task| !self.joins_cycles() || *task == Task::Fees);
        let group = self.joins_cycles().then_some("group");
        let words = group.into_iter().chain(tasks.iter().map(|task| task.name()));
        words.collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn advice(&self) -> String {
        let by_hand = format!("the command that `debal permissions {}` prints", self.arguments());
        let group = if self.in_group { " --group" } else { "" };
        format!("Bake a macaroon with `debal permissions --bake{group}`, or with {by_hand}")
    }

    /// The short names of the needed methods that a macaroon does not allow.
    pub(crate) fn missing(&self, grants: &[Grant]) -> Vec<&'static str> {
        let of_tasks = self.tasks().into_iter().flat_map(Task::lnd_methods);
        let of_group = group_lnd_methods().filter(|_| self.joins_cycles());
        // Only joining a group needs the node's signature.
        let unneeded: &[&str] = if self.in_group { &[] } else { &["SignMessage"] };
        missing_lnd_methods(of_tasks.chain(of_group), grants, unneeded)
    }
}

/// The permissions that the configuration requires and lnd's macaroon lacks, each with its remedy.
#[derive(Debug, Default)]
pub(crate) struct MissingPermissions {
    pub(crate) payments: Option<String>,
    pub(crate) fees: Option<String>,
    group: Option<String>,
}

impl MissingPermissions {
    /// Checks the macaroon. It is read anew, so that a replaced one counts at once.
    pub(crate) fn of(node: &NodeClient, requirements: &Requirements) -> Self {
        let Some(grants) = node.grants() else { return Self::default() };
        let missing = requirements.missing(&grants);
        let check = |methods: &[&str], what: &str| {
            let is_missing = methods.iter().any(|method| missing.contains(method));
            let advice = requirements.advice();
            is_missing.then(|| format!("lnd's macaroon does not allow {what}. {advice}"))
        };
        let of_group = ["SubscribeCustomMessages", "SendCustomMessage", "SendPaymentV2"];
        let policies = if requirements.has_rules { "fee changes" } else { "announced limits" };
        Self {
            payments: check(&["SendToRouteV2", "AddHoldInvoice", "SettleInvoice"], "payments"),
            fees: check(&["UpdateChannelPolicy"], policies),
            group: check(&of_group, "the group's messages and rebates")
                .filter(|_| requirements.in_group),
        }
    }

    pub(crate) fn warnings(self) -> impl Iterator<Item = String> {
        [self.payments, self.fees, self.group].into_iter().flatten()
    }
}

/// The short names of the `needed` methods that a macaroon does not allow.
pub(crate) fn missing_lnd_methods(
    needed: impl Iterator<Item = (&'static str, &'static str)>,
    grants: &[Grant],
    unneeded: &[&str],
) -> Vec<&'static str> {
    let missing = needed.filter(|(name, _)| !debal_lightning::lnd::covers(grants, name));
    let short = missing.filter_map(|(name, _)| name.rsplit('/').next());
    // Cleaning up, mission control and the list of invoices are optional.
    let optional = |name: &str| {
        name.starts_with("Delete")
            || ["ListInvoices", "QueryMissionControl"].contains(&name)
            || unneeded.contains(&name)
    };
    let mut missing: Vec<_> = short.filter(|name| !optional(name)).collect();
    missing.sort_unstable();
    missing.dedup();
    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_keeps_every_permission_that_the_configuration_needs() {
        let observer = Requirements { has_rules: true, ..Requirements::default() };
        let acting = Requirements { mode: Some(Mode::Act), ..observer };
        let member = Requirements { in_group: true, ..acting };
        let guest = Requirements { mode: Some(Mode::Observe), ..member };
        let arguments = [observer, acting, member, guest].map(|needs| needs.arguments());
        assert_eq!(arguments, ["observe", "observe fees settle", "group fees", "observe join"]);
    }
}
