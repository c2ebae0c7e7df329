//! Typed reports on the last pass, the budgets and the proposals.

use crate::engine::node::LocalChannel;
use crate::manager::PassSummary;
use crate::manager::approvals::{ApprovalQueue, State};
use crate::manager::balances::CurrentChannel;
use crate::manager::book::Pending;
use crate::manager::config::Mode;
use crate::manager::requests::{AnsweredRequest, PAUSED};
use crate::manager::survey::{Verdict, percent};
use debal_liquidity::payback::{Account, Scope};
use debal_liquidity::status::todo::{HeldBack, Stall};
use debal_liquidity::status::{
    ChannelStatus, Explanation, FeeValue, Htlc, PaybackStatus, Proposals, Proposed, RequestStatus,
    Side, Status, StuckHtlc,
};
use debal_liquidity::{Policy, Proposal, Reason, part};
use debal_types::ChannelId;
use std::collections::BTreeMap;

const fn msat(sat: u64) -> u64 {
    sat.saturating_mul(1_000)
}

impl ApprovalQueue {
    /// The status fields that describe spending, proposals and the last pass.
    pub fn status(&self, now_s: u64) -> Status {
        let requests = self.requests().iter().map(request_status).collect();
        let state = self.state();
        let policy = &state.policy;
        let spent = state.book.read().spent(now_s);
        let fees_hour_msat = spent.hour_msat;
        let fees_day_msat = spent.day_msat;
        let ceiling = policy.limits.ceiling();
        let account = state.book.read().node_payback(&policy.payback, now_s);

        let mut status = Status {
            mode: Some(policy.mode),
            rebalancing: Some(!self.is_paused()),
            waiting: state.waiting().count(),
            fees_hour_msat,
            fees_day_msat,
            budget_hour_msat: ceiling.hour_msat,
            budget_day_msat: ceiling.day_msat,
            fee_max_ppm: policy.fee_max_ppm,
            trouble: state.last_error.clone(),
            payback: payback_status(&account, policy),
            channels: state.channel_statuses(),
            requests,
            ..Status::default()
        };

        if let Some(pass) = &state.last_pass {
            status.node = Some(pass.info.key.to_string());
            status.alias = Some(pass.info.name.clone());
            status.height = Some(pass.info.height);
            status.looked_unix_ms = Some(pass.at_s.saturating_mul(1_000));
            status.balances_unix_ms = state.balances.read_ms;
            status.hanging = pass
                .stuck_htlcs
                .iter()
                .filter(|htlc| state.is_open(htlc.channel))
                .map(|htlc| stuck_htlc(pass, htlc))
                .collect();
        }
        status
    }

    /// The rebalances that await approval, and those that only `observe` mode prevents.
    pub fn proposals(&self) -> Proposals {
        let state = self.state();
        let policy = &state.policy;
        Proposals {
            mode: policy.mode,
            approvals: state.waiting().map(Proposed::from).collect(),
            approved: state.book.read().approved().map(Proposed::from).collect(),
            would: state
                .chosen
                .iter()
                .filter(|proposal| policy.mode == Mode::Observe && state.is_feasible(proposal))
                .map(Proposed::from)
                .collect(),
        }
    }

    /// The rebalances that a setting held back in the last pass.
    pub fn held_back(&self) -> Vec<HeldBack> {
        let state = self.state();
        let current = state.current(|_| !self.is_paused());
        let held = current.iter().filter_map(|CurrentChannel { channel, verdict }| {
            state.details.get(&channel.id)?.held_back(ChannelId(channel.id), verdict)
        });
        held.collect()
    }

    /// The *stalls*: the channels that had stopped earning in the last pass, and are still online.
    pub fn stalls(&self) -> Vec<Stall> {
        let state = self.state();
        let current = state.current(|channel| channel.usable);
        let stalls = current.iter().filter_map(|CurrentChannel { channel, verdict }| {
            let details = state.details.get(&channel.id)?;
            let mut stall = details.stall.as_ref()?.report(channel.id, verdict, details);
            if self.is_paused() {
                PAUSED.clone_into(&mut stall.reason);
            }

            // A stall is not reported if the rebalance that ends it is about to be paid.
            let helps = |proposal: &Proposal| {
                [proposal.need.channel, proposal.quote.source_id()].contains(&channel.id)
            };
            let is_acting = state.policy.mode == Mode::Act && !self.is_paused();
            let is_ending = is_acting && state.chosen.iter().any(helps);
            (!is_ending).then_some(stall)
        });
        stalls.collect()
    }

    /// For each peer whose parallel channels cannot be managed as one because their fees differ,
    /// the oldest of those channels.
    pub fn unequal_fees(&self) -> Vec<ChannelId> {
        let state = self.state();
        let mut oldest = BTreeMap::new();

        for CurrentChannel { channel, .. } in state.current(|_| true) {
            if state.details.get(&channel.id).is_some_and(|details| details.has_unequal_fees) {
                let id = oldest.entry(channel.peer).or_insert(channel.id);
                *id = channel.id.min(*id);
            }
        }
        oldest.into_values().map(ChannelId).collect()
    }

    /// Corrects the last pass's report on `channel` after some of its planned payments were dropped
    /// or reduced. `remaining` has the proposals that are left, and `cause` says why.
    pub fn revise_decision(&self, channel: u64, remaining: &[Proposal], cause: &str) {
        let state = &mut *self.state();
        let remaining = remaining.iter().filter(|proposal| proposal.need.channel == channel);
        state.chosen.retain(|proposal| proposal.need.channel != channel);
        state.chosen.extend(remaining.clone().cloned());

        let mut channels = state.last_pass.iter_mut().flat_map(|pass| &mut pass.channels);
        let Some((_, verdict)) = channels.find(|(own, _)| own.id == channel) else { return };
        let mut parts: Vec<String> = remaining.map(Proposal::summary).collect();
        if parts.is_empty() {
            verdict.code = Reason::Deferred.code();
        }
        parts.push(cause.to_owned());
        verdict.text = parts.join("; ");

        for request in &mut state.requests {
            request.follow(ChannelId(channel), verdict);
        }
    }

    /// The last pass's decision for a channel, and its reasons.
    pub fn explain(&self, id: ChannelId) -> Option<Explanation> {
        let requests = self.requests();
        let request = requests.iter().find(|answered| answered.request.channel() == Some(id));
        let state = self.state();
        let policy = &state.policy;
        let pass = state.last_pass.as_ref()?;
        let CurrentChannel { channel, verdict } = &state.current(|own| own.id == id.0).pop()?;
        let details = state.details.get(&id.0);
        let code = if self.is_paused() { "paused" } else { verdict.code };

        let serves = |proposal: &&Proposal| proposal.need.channel == id.0;
        let chosen: Vec<&Proposal> =
            state.chosen.iter().filter(serves).filter(|chosen| state.is_feasible(chosen)).collect();
        // An approval applies to the proposal in the queue, which may be older than this pass.
        let waiting: Vec<&Proposal> =
            state.waiting().filter(serves).filter(|_| code == "approval").collect();
        let planned = if waiting.is_empty() { &chosen } else { &waiting };
        let planned_sat = planned.iter().map(|proposal| proposal.quote.amount_sat);

        let account =
            state.book.read().peer_payback(&channel.peer.to_string(), &policy.payback, pass.at_s);

        let mut explained = Explanation {
            channel: channel_status(channel, verdict, policy),
            looked_unix_ms: Some(pass.at_s.saturating_mul(1_000)),
            balances_unix_ms: state.balances.read_ms,
            lends: policy.lends(),
            want: if verdict.wanted.is_some() { "receive" } else { "nothing" }.to_owned(),
            send_msat: msat(verdict.spare_sat),
            receive_msat: msat(planned_sat.fold(0, u64::saturating_add)),
            needs_msat: verdict.wanted.map(|wanted| msat(wanted.sat)),
            method: chosen.first().map(|proposal| proposal.quote.method),
            reason: code.to_owned(),
            blocked_by: if self.is_paused() || details.is_some_and(|details| details.blocked) {
                code
            } else {
                "none"
            }
            .to_owned(),
            explanation: verdict.text.clone(),
            next: verdict.next.clone(),
            request: request.map(request_status),
            advice: details
                .and_then(|details| details.advice)
                .map(|advice| advice.report(&state.advisor)),
            value_ppm: details.and_then(|details| details.prices).map(|prices| prices.value_ppm),
            ask_ppm: details.and_then(|details| details.prices).map(|prices| prices.ask_ppm),
            payback: payback_status(&account, policy),
            fees: Some(fee_value(verdict, policy)),
            ..Explanation::default()
        };

        if self.is_paused() {
            explained.explanation = PAUSED.to_owned();
            explained.next = Some("resume rebalancing".to_owned());
        } else if let Some(first) = waiting.first() {
            explained.explanation = format!("{} is pending: {}", first.id, first.summary());
            explained.next = Some(format!("approve or decline {}", first.id));
        }
        Some(explained)
    }
}

impl State {
    pub(crate) fn channel_statuses(&self) -> Vec<ChannelStatus> {
        let current = self.current(|_| true);
        let mut counts = BTreeMap::<_, usize>::new();
        for CurrentChannel { channel, .. } in &current {
            *counts.entry(channel.peer).or_default() += 1;
        }

        let status = |CurrentChannel { channel, verdict }: &CurrentChannel| ChannelStatus {
            has_parallel: counts.get(&channel.peer).is_some_and(|count| *count > 1),
            ..channel_status(channel, verdict, &self.policy)
        };
        current.iter().map(status).collect()
    }
}

fn fee_value(verdict: &Verdict, policy: &Policy) -> FeeValue {
    let [fee_before_ppm, fee_after_ppm] = verdict.fee_ppm;
    FeeValue {
        fee_before_ppm,
        fee_after_ppm,
        worth_ppm: verdict
            .wanted
            .map_or(0, |wanted| crate::manager::survey::signed(wanted.worth_ppm())),
        demand_out_msat_per_day: verdict.demand.out_msat_per_day,
        demand_in_msat_per_day: verdict.demand.in_msat_per_day,
        fee_max_ppm: policy.fee_max_ppm,
    }
}

fn payback_status(account: &Account, policy: &Policy) -> PaybackStatus {
    PaybackStatus {
        scope: policy.payback.scope.name().to_owned(),
        in_force: policy.payback.scope == Scope::All,
        unrecovered_msat: account.unrecovered_msat,
        reserved_msat: account.reserved_msat,
        limit_msat: account.limit_msat,
        unsold_msat: msat(account.unsold_sat),
        new_trial_in_s: account.new_trial_in_s,
    }
}

fn request_status(answered: &AnsweredRequest) -> RequestStatus {
    RequestStatus {
        cause: answered.request.name().to_owned(),
        channel: answered.request.channel(),
        text: answered.text(),
        stake_msat: answered.stake_msat,
        needs_action: answered.needs_action,
    }
}

fn stuck_htlc(pass: &PassSummary, stuck: &Pending) -> StuckHtlc {
    let found = pass.channels.iter().find(|(channel, _)| channel.id == stuck.channel);
    StuckHtlc {
        htlc: Htlc {
            channel: ChannelId(stuck.channel),
            side: if stuck.incoming { Side::Incoming } else { Side::Outgoing },
            amount_msat: msat(stuck.sat),
            expiry: stuck.expiry,
        },
        peer: found.map(|(channel, _)| channel.peer.to_string()),
        since_unix_ms: stuck.since_s.saturating_mul(1_000),
    }
}

fn channel_status(channel: &LocalChannel, verdict: &Verdict, policy: &Policy) -> ChannelStatus {
    let settings = policy.settings.channel(channel.id, &channel.peer);
    let default_sat = part(channel.capacity_sat, policy.target_ppm);
    let remote_sat = channel
        .capacity_sat
        .saturating_sub(channel.highest_local_sat())
        .saturating_sub(channel.commitment_sat);

    let demand = verdict.demand;
    let drain_msat = demand.out_msat_per_day.saturating_sub(demand.in_msat_per_day);
    let depletion_ms =
        (u128::from(msat(channel.local_sat)) * 86_400_000).checked_div(drain_msat.into());

    ChannelStatus {
        channel: ChannelId(channel.id),
        peer: channel.peer.to_string(),
        alias: Some(channel.name.clone()),
        capacity_msat: msat(channel.capacity_sat),
        local_msat: msat(channel.local_sat),
        remote_msat: msat(remote_sat),
        locked_msat: msat(channel.htlcs_sat()),
        splice: channel.splice,
        target_msat: msat(settings.target_sat(channel.capacity_sat).unwrap_or(default_sat)),
        outbound_percent: percent(channel.local_sat, channel.capacity_sat),
        left_alone: matches!(
            verdict.code,
            "no_demand" | "no_request" | "unmanaged" | "never_target"
        ),
        peer_up: channel.usable,
        closing: channel.closing,
        depletion_ms: depletion_ms.and_then(|ms| u64::try_from(ms).ok()),
        ..ChannelStatus::default()
    }
}
