//! The liquidity manager's settings: goal, rings, roles and the tables of channels.
//!
//! They are read apart from [`AgentConfig`], so that a command can still find the agent, and
//! `debal set` can repair the file, while one of them is invalid.

use super::keeping::{self, KeepingConfig};
use super::raw::ConfigError;
use super::reader::Reader;
use super::{AgentConfig, BUDGET, FeeOptions, GOAL, OWN_NODES, Ring, Sources, rings};
use debal_liquidity::capacity::Role;
use debal_liquidity::payback::{PaybackLimits, Scope};
use debal_liquidity::{Goal, GoalScope, Mode, Policy, Settings, Thresholds};
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The value of `rebalancing.policy` under which every crossed threshold causes a rebalance.
const THRESHOLDS: &str = "thresholds";

#[derive(Clone)]
pub(crate) struct LiquidityConfig {
    pub(crate) settings: Settings,
    /// Whether the learned policy decides the channels' needs, instead of the fixed rule
    /// (`rebalancing.policy`).
    pub(crate) learned: bool,
    pub(crate) fee_options: FeeOptions,
    pub(crate) goal: Goal,
    goal_scope: GoalScope,
    pub(crate) rings: Arc<[Ring]>,
    own_nodes: Arc<BTreeSet<NodeKey>>,
    role: Option<Role>,
    pub(crate) swap_providers: Vec<NodeKey>,
    payback: Scope,
    pub(crate) sources: Sources,
    read: Reader,
}

fn role(read: &Reader) -> Result<Option<Role>, ConfigError> {
    let name = read.text(Role::KEY);
    match Role::named(&name) {
        None if !name.is_empty() => Err(read.wrong(Role::KEY, "router, receiver, payer or both")),
        role => Ok(role),
    }
}

fn node_keys(read: &Reader, key: &str) -> Result<Vec<NodeKey>, ConfigError> {
    let parse = |text: &String| match text.trim().parse() {
        Ok(key) => Ok(key),
        Err(_) => Err(ConfigError::Invalid(format!(
            "{key} must list node keys of 66 hex digits, found {:?}",
            debal_lightning::lnd::redacted(text)
        ))),
    };
    read.list(key).iter().map(parse).collect()
}

impl LiquidityConfig {
    pub(crate) fn load(sources: &Sources) -> Result<Self, ConfigError> {
        let read = Reader::of(sources)?;
        let mut settings = super::channels::read(sources)?;

        let if_set = |key: &'static str| Some(key).filter(|key| read.is_set(key));
        settings.min_payment_sat = if_set("rebalancing.min_payment_sat").map(|key| read.whole(key));
        settings.defaults.fee_ratio_ppm =
            if_set("rebalancing.fee_ratio").map(|key| read.share(key));
        settings.defaults.min_age_blocks =
            if_set("rebalancing.min_age_blocks").map(|key| read.whole32(key));

        let learned = match read.text("rebalancing.policy").to_ascii_lowercase().as_str() {
            "rule" | THRESHOLDS => false,
            "learned" => true,
            _ => return Err(read.wrong("rebalancing.policy", "rule, learned or thresholds")),
        };
        let Some(payback) = Scope::named(&read.text("rebalancing.payback")) else {
            return Err(read.wrong("rebalancing.payback", "all or off"));
        };
        let Some(goal) = Goal::named(&read.text(GOAL)) else {
            return Err(read.wrong(GOAL, "earnings or balance"));
        };
        let Some(goal_scope) = GoalScope::named(&read.text(GoalScope::KEY)) else {
            return Err(read.wrong(GoalScope::KEY, "all or members"));
        };
        let fee_options = FeeOptions::read(&read)?;

        Ok(Self {
            settings,
            // The learned policy decides nothing if the goal `balance` covers all channels.
            learned: learned && (goal == Goal::Earnings || goal_scope == GoalScope::Members),
            goal,
            goal_scope,
            rings: Ring::read_all(sources)?,
            role: role(&read)?,
            swap_providers: node_keys(&read, "policy.swap_providers")?,
            own_nodes: Arc::new(node_keys(&read, OWN_NODES)?.into_iter().collect()),
            fee_options,
            payback,
            sources: sources.clone(),
            read,
        })
    }

    /// `rebalancing.mode`, if the operator has set it.
    pub(crate) fn mode(&self) -> Option<Mode> {
        Mode::named(&self.read.text("rebalancing.mode"))
    }

    /// Whether a Lightning node is configured.
    pub(crate) fn names_node(&self) -> bool {
        matches!(super::lightning::node_access(&self.read), Ok(Some(_)))
    }

    /// The settings with which the agent bakes its own macaroon, if it does.
    pub(crate) fn baking(&self) -> Option<super::Baking> {
        super::lightning::baking(&self.read)
    }

    pub(crate) fn has_web_admin(&self) -> bool {
        self.read.switch("web.admin")
    }

    pub(crate) fn announces_limits(&self) -> bool {
        self.read.switch(super::ANNOUNCE_LIMITS)
    }

    /// The keys that `other` sets differently. The tables of channels and peers are not compared.
    pub(crate) fn differences(&self, other: &Self) -> Vec<&'static str> {
        let is_named = |ring: &&Ring| !ring.name.is_default();
        let rings_differ =
            self.rings.iter().filter(is_named).ne(other.rings.iter().filter(is_named));
        self.read.differences(&other.read).chain(rings_differ.then_some(rings::TABLE)).collect()
    }

    pub(crate) fn model_files(&self) -> super::ModelFiles {
        super::ModelFiles::read(&self.read)
    }

    /// The number of days for which the history is kept, or `None` if it is never deleted.
    pub(crate) fn history_days(&self) -> Option<u64> {
        self.read.is_set("history.keep_days").then(|| self.read.whole("history.keep_days"))
    }

    /// The liquidity manager's mode, targets and budgets, and the interval between its passes. If
    /// `config` has none, they are read with the mode `observe`.
    pub(crate) fn keeping(&self, config: &AgentConfig) -> KeepingConfig {
        config.keeping.unwrap_or_else(|| keeping::in_mode(&self.read, Mode::Observe, config))
    }

    /// The node's settings as a member of groups, such as its limits for cycles.
    pub(crate) fn group(&self, config: &AgentConfig) -> super::GroupConfig {
        super::GroupConfig::read(
            &self.read,
            config,
            self.goal,
            Arc::clone(&self.rings),
            Arc::clone(&self.own_nodes),
        )
    }

    pub(crate) fn policy(&self, keeping: &KeepingConfig) -> Policy {
        let mut policy = Policy::from(&keeping.terms);
        policy.is_target_set = self.read.is_set("policy.target");
        policy.enforce_target = self.read.switch("rebalancing.enforce_target");
        policy.thresholds = Thresholds::new(
            self.read.share("policy.kappa"),
            self.read.share("policy.theta"),
            Duration::from_secs(self.read.whole("policy.tau_s")),
        );
        policy.serves_requests =
            self.read.text("rebalancing.policy").eq_ignore_ascii_case(THRESHOLDS);
        policy.settings = self.settings.clone();

        policy.payback = PaybackLimits::new(
            self.payback,
            self.read.sat("rebalancing.payback_peer_sat").0,
            self.read.sat("rebalancing.payback_node_sat").0,
        );

        policy.goal = self.goal;
        policy.goal_scope = self.goal_scope;
        policy.rebate_fees_msat = self.read.sat("group.rebate_fees_sat").0;
        policy.role = self.role;
        policy.swap_providers.clone_from(&self.swap_providers);

        let least_sat = |key| self.read.is_set(key).then(|| self.read.sat(key).0 / 1_000);
        policy.least_capacity_sat.send = least_sat("policy.min_send_sat");
        policy.least_capacity_sat.receive = least_sat("policy.min_receive_sat");

        let limits = &mut policy.limits;
        limits.total_day_msat = if self.read.is_set(BUDGET) {
            self.read.sat(BUDGET).0
        } else {
            limits.routing_day_msat
        };
        policy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(flag: &str) -> Result<LiquidityConfig, ConfigError> {
        LiquidityConfig::load(&Sources { flags: vec![flag.to_owned()], ..Sources::default() })
    }

    #[test]
    fn the_role_and_the_providers_are_checked_and_loop_is_the_default() {
        let config = load("policy.role=Receiver").unwrap();
        assert_eq!(config.role, Some(Role::Receiver));
        assert_eq!(config.swap_providers, [debal_liquidity::capacity::LOOP_KEY]);
        assert!(load("policy.role=shop").is_err());
        assert!(load("policy.swap_providers=03fb").is_err());
    }
}
