//! Answers the control socket's queries about cycles: their status, the group's network, and the
//! log.

use super::Status;
use super::log_entry::Entry;
use super::sentences::{member_name, private_channel_lines, sat, suspended};
use super::situation::NO_NEED;
use crate::clock;
use crate::group::alerts::PROBLEM;
use crate::group::cycles::groups::{JoinedGroup, List};
use crate::group::cycles::policy::{Pause, approval_id};
use crate::group::link::GroupSlot;
use debal_liquidity::Goal;
use debal_liquidity::status::{
    CycleStatus, EstimatorScores, MemberTrust, NetworkStatus, UnverifiedRebate,
};
use debal_protocol::cycles::{Balance, Suspension};
use serde_json::{Value, json};

fn sum(balances: &[Balance], of: impl Fn(&Balance) -> u64) -> u64 {
    balances.iter().map(of).fold(0, u64::saturating_add)
}

fn trust_line(members: &[MemberTrust]) -> Option<String> {
    let trusted = members.iter().filter(|member| member.trusted).count();
    let others = members.len();
    (others > 0).then(|| format!("Goal: balance; {trusted} of {others} other members trusted"))
}

const fn scores(calibration: debal_rebalance::group::Calibration) -> EstimatorScores {
    EstimatorScores {
        results: calibration.results,
        model_loss: Some(calibration.model_loss),
        bounds_loss: Some(calibration.bounds_loss),
        rule_loss: Some(calibration.rule_loss),
        model_in_use: calibration.model_in_use,
        rule_in_use: calibration.rule_in_use,
    }
}

impl Status {
    /// The cycles' status for the oldest group.
    pub(crate) fn overview(&self) -> Option<CycleStatus> {
        self.overview_of(self.groups.oldest_slot()?)
    }

    /// The cycles' status for one membership; `None` outside a group, unless there is anything to
    /// report. The totals and the rebates are those of the whole node.
    pub(crate) fn overview_of(&self, slot: GroupSlot) -> Option<CycleStatus> {
        let group = self.groups.get(slot);
        let link = self.groups.link(slot)?;
        let pauses = self.policy.pauses(&link);
        let mut limits: Vec<String> = pauses.iter().map(|pause| self.pause_text(pause)).collect();
        limits.extend(self.payback_line(&List::of(&link, &self.groups.rings())));

        let is_oldest = self.groups.oldest_slot() == Some(slot);
        let has_accounts = (is_oldest || group.is_some()) && !self.policy.balances().is_empty();
        let has_history = is_oldest && !self.records().log.entries.is_empty();
        if group.is_none() && limits.is_empty() && !has_accounts && !has_history {
            return None;
        }

        let mut status = self.node_status(group.as_ref());
        status.network = self.network_of(slot);
        let situation = self.situation(group.as_ref(), &status);
        status.lines.push(format!("Cycles: {situation}"));
        status.lines.extend(limits);
        if let Some(group) = &group {
            self.add_members(&mut status, group);
        }
        if has_accounts {
            status.lines.push(format!(
                "Open rebates: {} sat owed to you, {} sat by you, {} sat disputed",
                sat(status.owed_to_us_msat),
                sat(status.owed_by_us_msat),
                sat(status.disputed_msat)
            ));
        }

        // The dashboard's summary leaves out the suggested command, as it has its own views. It
        // also leaves out `NO_NEED` while a proposal waits: the node bids only for approved needs,
        // so that sentence would contradict the proposal.
        let awaits_approval =
            self.policy.approvals.book(|book| book.read().waiting().next().is_some());
        let summary = situation.split("; see `debal ").next().map(str::to_owned);
        status.summary = summary.filter(|text| !(awaits_approval && text == NO_NEED));
        status.state = Some(situation);
        Some(status)
    }

    /// The node's accounts and its cycles, except those that another running group shows.
    fn node_status(&self, group: Option<&JoinedGroup>) -> CycleStatus {
        let unverified = self.unverified_rebates();
        let balances = self.policy.balances();
        let claim_msat = |balance: &Balance| balance.net_msat.max(0).unsigned_abs();

        let state = self.policy.state();
        let records = self.records();
        let other_ids =
            state.groups.keys().filter(|id| group.is_none_or(|own| own.view.id != **id));
        let other_groups: Vec<Option<String>> = other_ids.map(|id| Some(id.to_string())).collect();
        let is_shown = |entry: &&Entry| !other_groups.contains(&entry.group);
        let shown_elsewhere =
            records.log.open(&state.member).filter(|entry| !is_shown(entry)).count();
        let summarize = |entry: &Entry| serde_json::from_value(entry.with_age()).ok();

        CycleStatus {
            totals: records.log.totals,
            open: state.member.in_flight().count().saturating_sub(shown_elsewhere),
            open_cycles: records
                .log
                .open(&state.member)
                .filter(is_shown)
                .filter_map(summarize)
                .collect(),
            last_failure: records.log.failures().find(is_shown).and_then(summarize),
            owed_to_us_msat: sum(&balances, claim_msat),
            owed_by_us_msat: sum(&balances, |balance| balance.net_msat.min(0).unsigned_abs()),
            disputed_msat: sum(&balances, |balance| balance.disputed_msat),
            overdue_msat: sum(
                &balances,
                |balance| if balance.overdue { claim_msat(balance) } else { 0 },
            ),
            unverified,
            failure: state.failure.clone(),
            estimator: records.calibration.map(scores),
            ..CycleStatus::default()
        }
    }

    /// The debts from before this node lost its data, which await the operator's decision.
    pub(crate) fn unverified_rebates(&self) -> Vec<UnverifiedRebate> {
        let debts: Vec<_> = self.policy.state().member.unverified_debts().collect();
        let describe = |(creditor, amount_msat)| UnverifiedRebate {
            id: approval_id(creditor),
            alias: self.alias(creditor),
            amount_msat,
        };
        debts.into_iter().map(describe).collect()
    }

    /// Warns the operator that the node's own payments for a channel have just been paused, because
    /// the last one was reversed.
    pub(crate) fn report_pause(&self, pause: &Pause) {
        pause.ring.report(&self.feed, PROBLEM, self.pause_text(pause));
    }

    fn pause_text(&self, Pause { ring, peer, left_s }: &Pause) -> String {
        format!(
            "A rebalance of the channel with {} was reversed, perhaps by another agent of the ring, \
             and is not repeated for {} h. In a group the agents plan together: run {} on one host",
            self.alias(*peer),
            left_s.div_ceil(3_600),
            ring.role().borrow().command("create ring")
        )
    }

    /// Adds the members' trust, private channels and suspensions.
    fn add_members(&self, status: &mut CycleStatus, group: &JoinedGroup) {
        let view = &group.view;
        status.trust = self.member_trust(group);
        status.lines.extend(trust_line(&status.trust));

        let suspensions: Vec<Suspension> = self
            .policy
            .state()
            .member
            .in_group(view.id, |member| member.suspensions(view.epoch).collect());
        let delisted = self.policy.trust.delisted(group);
        let state = self.policy.group_state(view.id);
        let state = state.lock();
        let shared = state.private().own_names.len();
        status.lines.extend(private_channel_lines(
            shared,
            &state.private().obstacles,
            &delisted,
            view,
        ));

        for suspension in suspensions {
            status.lines.push(suspended(&suspension, Some(view)));
            status.suspended.push(json!({
                "member": suspension.member.to_string(),
                "alias": member_name(Some(view), suspension.member),
                "role": suspension.role,
                "until_epoch": suspension.until_epoch,
            }));
        }
    }

    /// The network of the oldest group.
    pub(crate) fn network(&self) -> Option<NetworkStatus> {
        self.network_of(self.groups.oldest_slot()?)
    }

    /// The channels among a group's members and listed nodes, under the goal `balance`.
    pub(crate) fn network_of(&self, slot: GroupSlot) -> Option<NetworkStatus> {
        let group = self.groups.get(slot).filter(|_| self.groups.config().goal == Goal::Balance)?;
        let nodes = group.nodes();
        let own = self.own_balances(|peer| nodes.contains(&peer));

        let alias = |node| match group.member(node) {
            Some(_) => member_name(Some(&group.view), node),
            None => self.alias(node),
        };
        let aliases = nodes.iter().map(|node| (*node, alias(*node))).collect();
        self.group_record(group.view.id).lock().network.status(
            &group,
            &aliases,
            &own,
            clock::unix_ms(),
        )
    }

    /// Whether, under the goal `balance`, any member is not trusted and so has to pay for this
    /// node's liquidity.
    pub(crate) fn has_untrusted_members(&self) -> bool {
        let groups = self.groups.running();
        groups.iter().flat_map(|group| self.member_trust(group)).any(|member| !member.trusted)
    }

    /// The newest cycles of all groups, oldest first.
    pub(crate) fn cycles(&self, last: usize) -> Value {
        let records = self.records();
        let entries = &records.log.entries;
        let newest: Vec<_> = entries.iter().skip(entries.len().saturating_sub(last)).collect();
        json!({ "cycles": newest })
    }
}
