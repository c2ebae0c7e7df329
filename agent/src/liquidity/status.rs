//! The manager's part of the status, of a channel's explanation and of the to-do list.

use super::warnings::Topic;
use super::{LiquidityService, now_s};
use crate::config::NodeAccess;
use crate::node::Cause;
use debal_liquidity::status::todo::Findings;
use debal_liquidity::status::{ChannelStatus, Explanation, Proposals, Status};
use debal_liquidity::{FeeChangeState, Reason};
use debal_rebalance::manager::Mode;
use debal_types::ChannelId;

impl LiquidityService {
    /// The status without the group, the process and the to-do list.
    pub(crate) fn status(&self) -> Status {
        self.manual().refresh();
        let mut status = self.approvals().status(now_s());
        for channel in &mut status.channels {
            self.add_details(channel);
        }
        let proposals = self.proposals();
        status.waiting = proposals.approvals.len();

        let fault = self.shared.outage.fault();
        // The figures are stale during any fault except a lack of sync, because an unsynced node
        // still reports its channels.
        status.stale = fault.as_ref().is_some_and(|fault| fault.cause != Cause::Unsynced);
        status.trouble = fault.map(|fault| fault.text);
        status.warnings = self.shared.warnings.list();
        let supervisor = &self.shared.context.supervisor;
        let failures = supervisor.failures().into_iter().filter(|failure| !failure.task.is_core());
        status.warnings.extend(failures.map(|failure| supervisor.describe(&failure)));
        status.unhealthy = self.health_problem();
        status.missing_permissions = self.missing_permissions().warnings().collect();

        if let Some(capacity) = self.capacity() {
            status.set_capacity(&capacity);
        }
        let is_lnd = matches!(self.shared.context.node.access, NodeAccess::Lnd(_));
        self.approvals().book(|book| status.set_capacity_warnings(&book.read().capacity, is_lnd));
        status.unread_payments =
            self.unread_payments().filter(|why| !status.warnings.contains(why));
        status.failed_forwards =
            self.shared.failure_counts.borrow().as_ref().map(|counts| counts.sum(|_| true));
        status.force_closes = self.shared.force_closes.borrow().clone().unwrap_or_default();
        status.pending_htlcs = self.shared.htlcs.list();
        status
    }

    /// The proposed rebalances and fee changes.
    pub(crate) fn proposals(&self) -> Proposals {
        let mut proposals = self.approvals().proposals();
        let list = match proposals.mode {
            Mode::Suggest => &mut proposals.approvals,
            Mode::Observe | Mode::Act => &mut proposals.would,
        };
        list.extend(self.fees().listed(FeeChangeState::Waiting, now_s()));
        proposals.approved.extend(self.fees().listed(FeeChangeState::Approved, now_s()));
        proposals
    }

    /// The inputs of [`Status::build_todo`].
    pub(crate) fn findings(&self) -> Findings {
        let reloaded = self.shared.reloaded.borrow().clone();
        Findings {
            proposals: self.proposals(),
            held_back: self.approvals().held_back(),
            stalls: self.approvals().stalls(),
            unequal_fees: self.approvals().unequal_fees(),
            idle: self.idle_channels(),
            needs_setup: reloaded.mode.is_none(),
            proposed_role: self.approvals().capacity().and_then(|report| report.proposed_role),
            has_fee_rules: reloaded.rules.is_some(),
            start_question: self.shared.fee_rates.start_question(),
            limits: self.shared.limits.findings(reloaded.announces_limits),
            payments: self.shared.payment_findings.borrow().clone(),
            loss: self.shared.loss.borrow().clone(),
            setup_errors: self.shared.warnings.of(Topic::NodeSetup),
            offline_peers: self.shared.outage.offline_peers(),
            dismissed: self.shared.context.store.directory.dismissed(now_s()).into_keys().collect(),
        }
    }

    /// The decision for a channel, its reasons, and the forecast.
    pub(crate) fn explain(&self, channel: ChannelId) -> Option<Explanation> {
        let mut explained = self.approvals().explain(channel)?;
        self.add_details(&mut explained.channel);
        explained.own = self.own_flows(channel);
        explained.learned_fee = self.shared.fee_rates.learner_note(channel);

        let Some(forecast) = self.forecast(channel) else { return Some(explained) };
        // "No demand" would seem to contradict a forecast of depletion, so that case is explained.
        if explained.channel.depletion_ms > Some(0)
            && explained.reason == "no_demand"
            && explained.explanation != Reason::ParallelChannel.to_string()
            && explained.own.sent_sat_per_day == 0
        {
            explained.explanation += ". Its traffic will probably deplete it, but is not steady \
                                      enough to pay for a rebalance";
        }
        explained.forecast = Some(forecast);
        Some(explained)
    }

    /// Adds the forecast's medians, both ends' fees, the limit and the failed forwards.
    fn add_details(&self, channel: &mut ChannelStatus) {
        if let Some(forecast) = self.forecast(channel.channel) {
            let median_ms =
                |[_, median_s, _]: [Option<u64>; 3]| Some(median_s?.saturating_mul(1_000));
            channel.depletion_ms = median_ms(forecast.depletion_s);
            channel.saturation_ms = median_ms(forecast.saturation_s);
        }
        self.shared.fee_rates.add_to(channel);
        let rounding = self.shared.limit_basis(channel.channel.0).rounding;
        self.shared.limits.add_to(channel, rounding);
        let counts = self.shared.failure_counts.borrow();
        channel.failed_forwards =
            counts.as_ref().map(|counts| counts.sum(|id| id.0 == channel.channel.0));
    }
}
