//! One pass of the liquidity manager. [`Passes::run`] has all of its steps.

use super::fee_rules::{FeeReading, FeeRules};
use super::own_payments::OwnPayments;
use super::preview::prospective_group;
use super::warnings::Topic;
use super::{Shared, now_s};
use crate::clock;
use crate::sync::lock;
use debal_fees::Rules;
use debal_fees::learn::traffic::NodeDemand;
use debal_liquidity::{Mode, Proposal};
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::pass::{Decision, Inputs, Pass};
use debal_rebalance::manager::{GroupTerms, LiquidityManager, NodeSnapshot, PassError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The parts that a pass reads from, which keep their state from one pass to the next.
pub(super) struct Passes<'a> {
    pub(super) manager: LiquidityManager<'a>,
    pub(super) fee_rules: FeeRules<'a>,
    pub(super) own_payments: OwnPayments,
    pub(super) shared: &'a Shared,
    /// The channels whose bids the group's last plans did not serve. This round's passes may
    /// rebalance them alone.
    pub(super) planned: BTreeSet<u64>,
}

impl Passes<'_> {
    /// Reads the node, decides, and executes the fees and offers. Returns the proposed rebalances,
    /// the best first, which the round then pays.
    pub(super) async fn run(&mut self) -> Result<Vec<Proposal>, PassError> {
        let started_ms = clock::unix_ms();
        let now_s = started_ms / 1_000;

        // Read. Nothing changes on the node.
        let mut node = self.manager.read(now_s).await?;
        self.shared.cycles.prepare_pass();
        let mut fees = self.fee_rules.read(now_s).await?;
        let rules = Arc::clone(&fees.rules);
        let inputs = self.read_inputs(&mut node, &rules, &mut fees, started_ms).await?;
        let pass = Pass::open(&self.shared.approvals, inputs)?;

        // Decide. These calls use neither IO nor a clock.
        let fee_plan = fees.decide(pass.state(), pass.refill_costs());
        let decided = self.manager.decide(pass, fees.in_force_after(fee_plan.as_ref())).await;

        // Execute. A failed route search must not hold up the fees.
        self.fee_rules.show(&fees, fee_plan.as_ref());
        let decision = decided.and_then(|decided| self.manager.store(decided));
        if let Ok(Decision { offers: Some(offers), is_new_graph, .. }) = &decision {
            self.shared.cycles.offer(offers, is_new_graph.then_some(&node.graph), started_ms);
        }
        self.shared.limits.wake();
        self.fee_rules.execute(fees, fee_plan).await;
        Ok(decision?.proposals)
    }

    /// Reads the node's own payments, its forecasts and the groups' terms.
    async fn read_inputs<'n>(
        &mut self,
        node: &'n mut NodeSnapshot,
        rules: &'n Rules,
        fees: &mut FeeReading<'_>,
        started_ms: u64,
    ) -> Result<Inputs<'n>, PassError> {
        let state = fees.take_state();
        let own_records = self.own_payments.read(self.shared, &mut fees.demand, node.now_s).await;
        let own_records = own_records.map_err(|error| PassError::State(error.to_string()))?;
        fees.note_own_records(&own_records).map_err(PassError::State)?;

        let mut inputs = self.manager.inputs(node, rules, state, own_records).await?;
        let channels = &inputs.node.channels;
        self.shared.note_channels(channels, started_ms);
        inputs.times_to_depletion = self.times_to_depletion(channels, &fees.demand);
        inputs.demand = Some(Arc::clone(&fees.demand));
        inputs.sales_sat = std::mem::take(&mut fees.sales.by_channel_sat);
        inputs.income_msat = fees.sales.income_msat;
        inputs.cycle_fees = self.shared.cycles.spent();

        inputs.group = self.shared.cycles.terms().await;
        self.withhold_if_not_forwarding(inputs.group.as_mut());
        if let Some(terms) = &mut inputs.group {
            terms.planned.clone_from(&self.planned);
        } else {
            let mut group = prospective_group(&self.shared.cycles.group_config(), &inputs.state);
            if self.rejects_forwards() {
                group.terms.public.clear();
            }
            inputs.prospective_group = Some(group);
        }
        Ok(inputs)
    }

    fn rejects_forwards(&self) -> bool {
        self.shared.context.node.is_configured_to_reject_forwards()
            || self.fee_rules.rejects_forwards()
    }

    /// Restricts the offers of a node that cannot forward, and sets the warning about it. Such a
    /// node can only be the opener of a cycle. It can tell the leader so only if it lends (under
    /// the goal `balance`); otherwise it offers nothing.
    fn withhold_if_not_forwarding(&self, terms: Option<&mut GroupTerms>) {
        let Some(terms) = terms else {
            return self.shared.warnings.set(Topic::CannotForward, None);
        };
        let policy = self.shared.approvals.policy();
        let now_s = now_s();

        let can_open = policy.lends() && policy.mode != Mode::Observe;
        let warning = if self.rejects_forwards() && can_open {
            terms.opens_only = true;
            Some(
                "lnd runs with rejecthtlc, so this node takes part only in the cycles that it opens",
            )
        } else if self.rejects_forwards() {
            terms.public.clear();
            Some(
                "lnd runs with rejecthtlc and cannot forward cycles, so nothing is offered to the \
                 group. The node's own circular payments continue",
            )
        } else {
            let book = &self.shared.approvals;
            book.book(|book| book.read().exceeds_rebate_fees(&policy, now_s)).then_some(
                "Routing rebates to trusted members has cost more than group.rebate_fees_sat in 30 \
                 days, so this node takes part only in the cycles that it opens. `debal set \
                 group.rebate_fees_sat` raises the limit",
            )
        };
        self.shared.warnings.set(Topic::CannotForward, warning.map(str::to_owned));
    }

    fn times_to_depletion(
        &mut self,
        channels: &[LocalChannel],
        demand: &NodeDemand,
    ) -> BTreeMap<u64, Duration> {
        let forwards = self.fee_rules.take_forwards();
        // The update works on a copy, so that the views need not wait for its simulation.
        let mut forecasts = lock(&self.shared.forecasts).clone();
        forecasts.update(demand, channels, now_s());

        // Under the goal `earnings`, the policy `thresholds` buys liquidity for any request, and so
        // would pay because of a single hour's outflow. For such channels the last hour's drain is
        // shown to the operator, but raises no request.
        let policy = self.shared.approvals.policy();
        let would_buy = |channel: &&LocalChannel| {
            let effects = policy.effects(&channel.peer);
            effects.serves_requests && !effects.finishes_requests
        };
        let only_shown = channels.iter().filter(would_buy).map(|channel| channel.id).collect();
        if policy.lends() {
            forecasts.set_installed(self.shared.context.store.directory.installed_s());
        }
        forecasts.note_drains(&forwards, channels, only_shown, now_s());

        let times = forecasts.times_to_depletion();
        *lock(&self.shared.forecasts) = forecasts;
        times
    }
}
