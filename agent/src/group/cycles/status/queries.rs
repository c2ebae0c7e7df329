//! The service's answers on the control socket.

use super::log_entry::Entry;
use super::sentences::{member_name, sat, suspended};
use super::situation::NO_NEED;
use crate::clock;
use crate::group::cycles::groups::{JoinedGroup, List};
use crate::group::cycles::{Handle, private};
use crate::group::link::GroupSlot;
use debal_cycles::{Balance, Suspension};
use debal_liquidity::Goal;
use debal_liquidity::status::{CycleStatus, EstimatorScores, MemberTrust, NetworkStatus};
use serde_json::{Value, json};

fn sum(balances: &[Balance], of: impl Fn(&Balance) -> u64) -> u64 {
    balances.iter().map(of).fold(0, u64::saturating_add)
}

fn trust_line(members: &[MemberTrust]) -> Option<String> {
    let trusted = members.iter().filter(|member| member.trusted).count();
    let others = members.len();
    (others > 0).then(|| format!("Goal: balance; {trusted} of {others} other members trusted"))
}

const fn scores(calibration: debal_joint::Calibration) -> EstimatorScores {
    EstimatorScores {
        results: calibration.results,
        model_loss: Some(calibration.model_loss),
        bounds_loss: Some(calibration.bounds_loss),
        rule_loss: Some(calibration.rule_loss),
        model_in_use: calibration.model_in_use,
        rule_in_use: calibration.rule_in_use,
    }
}

impl Handle {
    /// That of the oldest group.
    pub(crate) fn status(&self) -> Option<CycleStatus> {
        self.status_of(self.oldest_slot()?)
    }

    /// `None` outside a group, unless there is anything to tell. The totals and the rebates are
    /// those of the whole node.
    pub(crate) fn status_of(&self, slot: GroupSlot) -> Option<CycleStatus> {
        let group = self.group(slot);
        let link = self.link(slot)?;
        let mut limits = self.pause_lines(&link);
        limits.extend(self.payback_line(&List::of(&link, &self.rings())));
        let is_oldest = self.oldest_slot() == Some(slot);
        let has_accounts = (is_oldest || group.is_some()) && !self.balances().is_empty();
        let has_history = is_oldest && !self.state().log.entries.is_empty();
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

        // The dashboard has a place for everything that the advice names a command for. And this
        // node bids only for what is approved, which would contradict a waiting proposal.
        let awaits_approval = self.approvals.book(|book| book.read().waiting().next().is_some());
        let summary = situation.split("; see `debal ").next().map(str::to_owned);
        status.summary = summary.filter(|text| !(awaits_approval && text == NO_NEED));
        status.state = Some(situation);
        Some(status)
    }

    /// The node's accounts and its cycles, except those that another running group shows.
    fn node_status(&self, group: Option<&JoinedGroup>) -> CycleStatus {
        let unverified = self.unverified_rebates();
        let balances = self.balances();
        let claim_msat = |balance: &Balance| balance.net_msat.max(0).unsigned_abs();

        let state = self.state();
        let others = state.groups.keys().filter(|id| group.is_none_or(|own| own.view.id != **id));
        let others: Vec<Option<String>> = others.map(|id| Some(id.to_string())).collect();
        let is_shown = |entry: &&Entry| !others.contains(&entry.group);
        let elsewhere = state.log.open(&state.member).filter(|entry| !is_shown(entry)).count();
        let summarize = |entry: &Entry| serde_json::from_value(entry.with_age()).ok();

        CycleStatus {
            totals: state.log.totals,
            open: state.member.in_flight().count().saturating_sub(elsewhere),
            open_cycles: state
                .log
                .open(&state.member)
                .filter(is_shown)
                .filter_map(summarize)
                .collect(),
            last_failure: state.log.failures().find(is_shown).and_then(summarize),
            owed_to_us_msat: sum(&balances, claim_msat),
            owed_by_us_msat: sum(&balances, |balance| balance.net_msat.min(0).unsigned_abs()),
            disputed_msat: sum(&balances, |balance| balance.disputed_msat),
            overdue_msat: sum(
                &balances,
                |balance| if balance.overdue { claim_msat(balance) } else { 0 },
            ),
            unverified,
            failure: state.failure.clone(),
            estimator: state.calibration.map(scores),
            ..CycleStatus::default()
        }
    }

    /// Adds the members' trust, private channels and suspensions.
    fn add_members(&self, status: &mut CycleStatus, group: &JoinedGroup) {
        let view = &group.view;
        status.trust = self.member_trust(group);
        status.lines.extend(trust_line(&status.trust));

        let suspensions: Vec<Suspension> = self
            .state()
            .member
            .in_group(view.id, |member| member.suspensions(view.epoch).collect());
        let delisted = self.trust.delisted(group);
        let state = self.group_state(view.id);
        let state = state.lock();
        let shared = state.private().own_names.len();
        status.lines.extend(private::status_lines(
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

    /// That of the oldest group.
    pub(crate) fn network(&self) -> Option<NetworkStatus> {
        self.network_of(self.oldest_slot()?)
    }

    /// The channels among a group's members and listed nodes, under the goal `balance`.
    pub(crate) fn network_of(&self, slot: GroupSlot) -> Option<NetworkStatus> {
        let group = self.group(slot).filter(|_| self.config().goal == Goal::Balance)?;
        let nodes = group.nodes();
        let own = self.own_balances(|peer| nodes.contains(&peer));

        let alias = |node| match group.member(node) {
            Some(_) => member_name(Some(&group.view), node),
            None => self.alias(node),
        };
        let aliases = nodes.iter().map(|node| (*node, alias(*node))).collect();
        self.group_state(group.view.id).lock().network.status(
            &group,
            &aliases,
            &own,
            clock::unix_ms(),
        )
    }

    /// Whether any member pays for this node's liquidity under the goal `balance`.
    pub(crate) fn has_untrusted_members(&self) -> bool {
        let groups = self.groups();
        groups.iter().flat_map(|group| self.member_trust(group)).any(|member| !member.trusted)
    }

    /// The newest cycles of all groups, oldest first.
    pub(crate) fn cycles(&self, last: usize) -> Value {
        let state = self.state();
        let entries = &state.log.entries;
        json!({ "cycles": entries.iter().skip(entries.len().saturating_sub(last)).collect::<Vec<_>>() })
    }
}
