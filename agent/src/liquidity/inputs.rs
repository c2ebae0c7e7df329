//! The inputs of a pass other than balances: forwards, fee rules and the methods' quotes.

use super::Shared;
use super::fee_rules::{FeeReading, FeeRules, no_rules};
use super::method::Methods;
use super::own_payments::OwnPayments;
use super::preview::prospective_group;
use super::warnings::Topic;
use async_trait::async_trait;
use debal_fees::learned::RefillCosts;
use debal_fees::{NodeState, Rules};
use debal_fees_history::ForwardRow;
use debal_fees_learn::traffic::NodeDemand;
use debal_keeper::pass::{Fees, OwnRecords};
use debal_keeper::preview::ProspectiveGroup;
use debal_keeper::{GroupOffers, GroupTerms, StateSource};
use debal_liquidity::{Mode, Need, Quote, Reason};
use debal_rebalance::node::{Channel, Graph};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub(super) struct Inputs<'a> {
    /// `None` for a node whose fees cannot be read.
    pub(super) fees: Option<FeeRules<'a>>,
    pub(super) fees_optional: bool,
    pub(super) fees_failed: bool,
    /// The fees of this pass, from their reading until [`Inputs::apply_fees`].
    pub(super) fee_reading: Option<FeeReading<'a>>,
    pub(super) own_payments: OwnPayments,
    /// Their records for this pass.
    pub(super) own_records: OwnRecords,
    pub(super) methods: &'a Methods,
    pub(super) shared: &'a Shared,
    /// The forwards that this pass has read.
    pub(super) forwards: Vec<ForwardRow>,
    /// The channels that the group has left to this round's passes.
    pub(super) planned: BTreeSet<u64>,
    /// When the pass began, in Unix milliseconds.
    pub(super) started_ms: u64,
}

/// A node without fees or forwards. Only the operator's targets make needs then.
fn without_fees(now_s: u64) -> Result<(Arc<Rules>, NodeState), String> {
    let node = json!({ "pubkey": "", "version": "", "block_height": 0, "now": now_s });
    let state = serde_json::from_value(json!({ "node": node, "channels": [] }));
    Ok((Arc::new(no_rules()?), state.map_err(|error| error.to_string())?))
}

impl Inputs<'_> {
    async fn read_own_payments(&mut self, now_s: u64) -> Result<(), String> {
        // The legs of version 1 would look like payments and receipts.
        if let Some(reading) = &mut self.fee_reading
            && self.shared.config.watches_requests
        {
            let read = self.own_payments.read(self.shared, &mut reading.demand, now_s).await;
            self.own_records = read.map_err(|error| error.to_string())?;
            reading.note_own_records(&self.own_records)?;
        }
        Ok(())
    }

    fn rejects_forwards(&self) -> bool {
        self.shared.context.node.is_configured_to_reject_forwards()
            || self.fees.as_ref().is_some_and(FeeRules::rejects_forwards)
    }

    /// Only a lender can tell the leader that it must open its cycles. Any other node that cannot
    /// forward offers nothing.
    fn withhold_if_not_forwarding(&self, terms: Option<&mut GroupTerms>) {
        let Some(terms) = terms else {
            return self.shared.warnings.set(Topic::CannotForward, None);
        };
        let policy = self.shared.approvals.policy();
        let now_s = crate::clock::unix_ms() / 1_000;

        let can_open =
            policy.lends() && policy.group_mode != Mode::Observe && !terms.partners.has_old_member;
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
        if let Some((fees, reading)) = self.fees.as_mut().zip(self.fee_reading.take()) {
            fees.apply(reading).await;
        }
    }
}

#[async_trait(?Send)]
impl StateSource for Inputs<'_> {
    async fn state(&mut self, now_s: u64) -> Result<(Arc<Rules>, NodeState), String> {
        // The methods must know their own forwards, to hide them.
        for method in self.methods.iter() {
            method.refresh().await;
        }
        let Some(fees) = &mut self.fees else { return without_fees(now_s) };
        let read = match fees.read(now_s).await {
            Ok(reading) => Ok(self.fee_reading.insert(reading).take_state()),
            Err(error) => {
                self.shared.fee_metrics.pass_failed(error.is_from_node);
                Err(error.text)
            }
        };
        let warned = std::mem::replace(&mut self.fees_failed, read.is_err());
        match read {
            Ok((rules, state)) => {
                self.methods.iter().for_each(|method| method.observe_state(&rules, &state));
                self.read_own_payments(now_s).await?;
                Ok((rules, state))
            }
            Err(why) if self.fees_optional => {
                if !warned {
                    tracing::warn!(
                        why,
                        "earnings and demand are unknown; the macaroon needs `observe`"
                    );
                }
                without_fees(now_s)
            }
            Err(why) => Err(why),
        }
    }

    fn demand(&mut self) -> Option<Arc<NodeDemand>> {
        self.fee_reading.as_ref().map(|reading| Arc::clone(&reading.demand))
    }

    fn times_to_depletion(&mut self, channels: &[Channel]) -> BTreeMap<u64, Duration> {
        self.forwards = self.fees.as_mut().map(FeeRules::forwards).unwrap_or_default();
        self.shared.approvals.note_balances(channels, self.started_ms, crate::clock::unix_ms());
        self.shared.htlcs.update(channels);
        self.shared.limits.note_balances(channels);
        self.shared.outage.observe_channels(channels);
        // The views need not wait for the simulation.
        let mut forecasts = self.shared.forecasts().clone();
        forecasts.update(&self.demand().unwrap_or_default(), channels, super::now_s());
        // Under `earnings`, the policy `thresholds` would buy for an hour's drain.
        let policy = self.shared.approvals.policy();
        let would_buy = |channel: &&Channel| {
            let effects = policy.effects(&channel.peer);
            effects.serves_requests && !effects.finishes_requests
        };
        let only_shown = channels.iter().filter(would_buy).map(|channel| channel.id).collect();
        if policy.lends() {
            forecasts.set_installed(self.shared.context.store.directory.installed_s());
        }
        forecasts.note_drains(&self.forwards, channels, only_shown, super::now_s());
        let times = forecasts.times_to_depletion();
        *self.shared.forecasts() = forecasts;
        times
    }

    fn sales_sat(&mut self) -> BTreeMap<u64, u64> {
        self.fees.as_mut().map(FeeRules::sales_sat).unwrap_or_default()
    }

    fn income_msat(&mut self, _now_s: u64) -> Option<u64> {
        self.fees.as_ref()?.income_msat
    }

    fn own_records(&mut self) -> OwnRecords {
        std::mem::take(&mut self.own_records)
    }

    fn decide_fees(&mut self, _rules: &Rules, state: &NodeState, costs: &RefillCosts) -> Fees {
        let pass = self.fees.as_ref().zip(self.fee_reading.as_mut());
        pass.map(|(fees, reading)| fees.decide(reading, state, costs)).unwrap_or_default()
    }

    async fn quotes(&mut self, need: &Need) -> Vec<Result<Quote, Reason>> {
        let mut quotes = Vec::new();
        for method in self.methods.iter() {
            if let Some(quote) = method.quote(need).await {
                quotes.push(quote);
            }
        }
        quotes
    }

    async fn group(&mut self) -> Option<GroupTerms> {
        for method in self.methods.iter() {
            if let Some(mut terms) = method.terms().await {
                terms.planned.clone_from(&self.planned);
                self.withhold_if_not_forwarding(Some(&mut terms));
                return Some(terms);
            }
        }
        self.withhold_if_not_forwarding(None);
        None
    }

    fn prospective_group(&mut self, state: &NodeState) -> Option<ProspectiveGroup> {
        let mut group = prospective_group(&self.methods.group_config()?, state);
        if self.rejects_forwards() {
            group.terms.public.clear();
        }
        Some(group)
    }

    fn offer(&mut self, offers: GroupOffers, graph: Option<&Graph>) {
        self.methods.iter().for_each(|method| method.offer(&offers, graph, self.started_ms));
    }

    async fn elsewhere(&mut self) -> [u64; 2] {
        self.methods.iter().map(|method| method.spent()).fold([0, 0], |[hour, day], spent| {
            [hour.saturating_add(spent.hour_msat), day.saturating_add(spent.day_msat)]
        })
    }
}
