//! The inputs of a pass other than balances: forwards, fee rules and the groups' terms.

use super::Shared;
use super::fee_rules::{FeeReading, FeeRules};
use super::own_payments::OwnPayments;
use super::preview::prospective_group;
use super::warnings::Topic;
use crate::sync::lock;
use async_trait::async_trait;
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::learned::RefillCosts;
use debal_fees::{NodeState, Rules};
use debal_liquidity::{Mode, Spent};
use debal_rebalance::engine::node::{LocalChannel, PublicGraph};
use debal_rebalance::keeper::pass::{Fees, OwnRecords};
use debal_rebalance::keeper::preview::ProspectiveGroup;
use debal_rebalance::keeper::{GroupOffers, GroupTerms, StateSource};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub(super) struct Inputs<'a> {
    pub(super) fees: FeeRules<'a>,
    /// The fees of this pass, from their reading until [`Inputs::apply_fees`].
    pub(super) fee_reading: Option<FeeReading<'a>>,
    pub(super) own_payments: OwnPayments,
    /// The node's own payments, as read for this pass.
    pub(super) own_records: OwnRecords,
    pub(super) shared: &'a Shared,
    /// The channels that the group has left to this round's passes.
    pub(super) planned: BTreeSet<u64>,
    /// When the pass began, in Unix milliseconds.
    pub(super) started_ms: u64,
}

impl Inputs<'_> {
    async fn read_own_payments(&mut self, now_s: u64) -> Result<(), String> {
        if let Some(reading) = &mut self.fee_reading {
            let read = self.own_payments.read(self.shared, &mut reading.demand, now_s).await;
            self.own_records = read.map_err(|error| error.to_string())?;
            reading.note_own_records(&self.own_records)?;
        }
        Ok(())
    }

    fn rejects_forwards(&self) -> bool {
        self.shared.context.node.is_configured_to_reject_forwards() || self.fees.rejects_forwards()
    }

    /// Restricts the offers of a node that cannot forward. Only a lender can tell the leader that
    /// it must open its cycles itself, so any other such node offers nothing.
    fn withhold_if_not_forwarding(&self, terms: Option<&mut GroupTerms>) {
        let Some(terms) = terms else {
            return self.shared.warnings.set(Topic::CannotForward, None);
        };
        let policy = self.shared.approvals.policy();
        let now_s = crate::clock::unix_ms() / 1_000;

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

    /// Executes the fee changes that the pass has decided.
    pub(super) async fn apply_fees(&mut self) {
        if let Some(reading) = self.fee_reading.take() {
            self.fees.apply(reading).await;
        }
    }
}

#[async_trait(?Send)]
impl StateSource for Inputs<'_> {
    async fn state(&mut self, now_s: u64) -> Result<(Arc<Rules>, NodeState), String> {
        // The cycle service must know its own forwards, to hide them.
        self.shared.cycles.prepare_pass();

        let reading = self.fees.read(now_s).await.map_err(|error| {
            self.shared.fee_metrics.pass_failed(error.is_from_node);
            error.text
        })?;
        let state = self.fee_reading.insert(reading).take_state();

        self.read_own_payments(now_s).await?;
        Ok(state)
    }

    fn demand(&mut self) -> Option<Arc<NodeDemand>> {
        self.fee_reading.as_ref().map(|reading| Arc::clone(&reading.demand))
    }

    fn times_to_depletion(&mut self, channels: &[LocalChannel]) -> BTreeMap<u64, Duration> {
        let forwards = self.fees.take_forwards();
        self.shared.note_channels(channels, self.started_ms);
        // The update works on a copy, so that the views need not wait for its simulation.
        let mut forecasts = lock(&self.shared.forecasts).clone();
        forecasts.update(&self.demand().unwrap_or_default(), channels, super::now_s());

        // Under the goal `earnings`, the policy `thresholds` would buy liquidity for one hour's
        // drain. Such a drain is therefore only shown.
        let policy = self.shared.approvals.policy();
        let would_buy = |channel: &&LocalChannel| {
            let effects = policy.effects(&channel.peer);
            effects.serves_requests && !effects.finishes_requests
        };
        let only_shown = channels.iter().filter(would_buy).map(|channel| channel.id).collect();
        if policy.lends() {
            forecasts.set_installed(self.shared.context.store.directory.installed_s());
        }
        forecasts.note_drains(&forwards, channels, only_shown, super::now_s());

        let times = forecasts.times_to_depletion();
        *lock(&self.shared.forecasts) = forecasts;
        times
    }

    fn sales_sat(&mut self) -> BTreeMap<u64, u64> {
        self.fees.sales_sat()
    }

    fn income_msat(&mut self, _now_s: u64) -> Option<u64> {
        self.fees.income_msat
    }

    fn own_records(&mut self) -> OwnRecords {
        std::mem::take(&mut self.own_records)
    }

    fn decide_fees(&mut self, _rules: &Rules, state: &NodeState, costs: &RefillCosts) -> Fees {
        let reading = self.fee_reading.as_mut();
        reading.map(|reading| self.fees.decide(reading, state, costs)).unwrap_or_default()
    }

    async fn group(&mut self) -> Option<GroupTerms> {
        let mut terms = self.shared.cycles.terms().await;
        if let Some(terms) = &mut terms {
            terms.planned.clone_from(&self.planned);
        }

        self.withhold_if_not_forwarding(terms.as_mut());
        terms
    }

    fn prospective_group(&mut self, state: &NodeState) -> Option<ProspectiveGroup> {
        let mut group = prospective_group(&self.shared.cycles.group_config(), state);
        if self.rejects_forwards() {
            group.terms.public.clear();
        }
        Some(group)
    }

    fn offer(&mut self, offers: GroupOffers, graph: Option<&PublicGraph>) {
        self.shared.cycles.offer(&offers, graph, self.started_ms);
    }

    fn cycle_fees(&mut self) -> Spent {
        self.shared.cycles.spent()
    }
}
