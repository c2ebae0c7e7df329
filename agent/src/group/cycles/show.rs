//! The service's answers on the control socket.

use super::entry::Entry;
use super::news::{empty_plan, member_name, sat, slow_correction, suspended};
use super::{Handle, State, private};
use crate::clock;
use crate::group::link::GroupView;
use debal_cycles::lending::{Lending, Loan};
use debal_cycles::limits::BUCKETS;
use debal_cycles::participation::{OpenRequest, Participation};
use debal_cycles::{Balance, ChannelSummary, Tiers};
use debal_liquidity::status::{CycleStatus, EstimatorScores, MemberTrust, NetworkStatus};
use debal_liquidity::{Goal, Mode};
use serde_json::{Value, json};

const NO_NEED: &str = "no public channel needs a rebalance";

fn sum(balances: &[Balance], of: fn(&Balance) -> u64) -> u64 {
    balances.iter().map(of).fold(0, u64::saturating_add)
}

/// The state of cycles, or the reason why there are none.
fn situation(
    state: &State,
    view: Option<&GroupView>,
    mode: Mode,
    paused: bool,
    lends: bool,
) -> String {
    let open = state.member.in_flight().count();
    let offers = |of: fn(&ChannelSummary) -> &Tiers| {
        let channels = state.published.iter().flat_map(|summary| summary.channels.iter());
        channels.flat_map(|channel| of(channel).iter()).copied().collect::<Vec<_>>()
    };
    let (bids, asks) = (offers(|it| &it.receive), offers(|it| &it.send));
    let text = match (view, &state.failure) {
        (_, Some(failure)) => return failure.clone(),
        _ if open > 0 => return format!("{open} in progress"),
        (None, _) => "not in a group",
        _ if paused => "rebalancing is paused",
        _ if mode == Mode::Observe => "nothing is offered in observe mode",
        (Some(view), _) if view.members.len() < 2 => {
            "no other member yet; see `debal group invite`"
        }
        (Some(view), _) if view.members.iter().all(|it| !it.online || it.key == view.me) => {
            "all other members are offline"
        }
        _ if state.published.is_none() => "waiting for the first poll of the node",
        (Some(view), _) if lends && (state.awaits_plan || state.own_lending(view).is_none()) => {
            "waiting for a plan with the members' new loans"
        }
        (Some(view), _) if state.own_lending(view).is_some() => match &state.empty_reason {
            _ if view.leader.is_none() => "waiting for a leader",
            Some(reason) => return empty_plan(reason, view),
            None => match slow_correction(&state.slowing_limits, view) {
                Some(text) => return text,
                None => "waiting for the next epoch",
            },
        },
        _ if asks.is_empty() => "no public channel has surplus local balance",
        _ if !bids.iter().any(|tier| tier.wanted) => NO_NEED,
        (Some(view), _) if view.leader.is_none() => "waiting for a leader",
        _ if bids.iter().any(|tier| tier.price_ppm > 0) && state.plan_was_empty => {
            "the leader found no cycle within the members' prices"
        }
        _ if state.plan_was_empty && mode == Mode::Suggest => {
            "paid cycles need approval; see `debal approvals`"
        }
        _ if state.plan_was_empty => "no demand or target justifies a paid cycle; see `debal why`",
        _ => "waiting for the next epoch",
    };
    text.to_owned()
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

fn loan_rows(lending: &Lending) -> Vec<Value> {
    let row = |loan: &Loan| {
        let mut row = json!(loan);
        row["channel"] = json!(loan.channel.to_string());
        row
    };
    lending.loans().iter().map(row).collect()
}

fn participation_rows(participation: Participation) -> Value {
    let row = |request: &OpenRequest| {
        let mut row = json!(request);
        row["channel"] = json!(request.channel.to_string());
        row
    };
    let requests: Vec<Value> = participation.requests().iter().map(row).collect();
    json!({ "opens_only": participation.opens_only(), "requests": requests })
}

impl State {
    /// The loans that were published with the last summary.
    pub(super) fn own_lending(&self, view: &GroupView) -> Option<&Lending> {
        let epoch = self.published.as_ref()?.epoch;
        self.lending.get(&view.me).filter(|lending| lending.epoch() == epoch)
    }
}

impl Handle {
    /// `None` for an agent that has never had a cycle and is in no group.
    pub(crate) fn status(&self) -> Option<CycleStatus> {
        let (view, mode, paused) =
            (self.view(), self.desk.policy().group_mode, self.desk.is_paused());
        let awaits_approval = self.desk.book(|book| book.read().waiting().next().is_some());
        let trust = self.member_trust();
        let unverified = self.unverified_rebates();
        let network = self.network();
        let lends = self.config().goal == Goal::Balance;
        let state = self.state();
        let (balances, totals) = (state.member.balances(clock::unix_ms()), state.log.totals);
        if view.is_none() && balances.is_empty() && state.log.entries.is_empty() {
            return None;
        }
        let to_us = sum(&balances, |it| it.net_msat.max(0).unsigned_abs());
        let by_us = sum(&balances, |it| it.net_msat.min(0).unsigned_abs());
        let disputed = sum(&balances, |it| it.disputed_msat);
        let situation = situation(&state, view.as_ref(), mode, paused, lends);
        let mut lines = vec![format!("Cycles: {situation}")];
        lines.extend(trust_line(&trust));
        if let Some(view) = &view {
            let shared = state.private_names.len();
            lines.extend(private::status_lines(shared, &state.private_obstacles, view));
        }
        if !balances.is_empty() {
            let (to_us, by_us, disputed) = (sat(to_us), sat(by_us), sat(disputed));
            lines.push(format!(
                "Open rebates: {to_us} sat owed to you, {by_us} sat by you, {disputed} sat disputed"
            ));
        }
        let epoch = view.as_ref().map_or(u64::MAX, |view| view.epoch);
        let mut suspensions = Vec::new();
        for suspension in state.member.suspensions(epoch) {
            lines.push(suspended(&suspension, view.as_ref()));
            suspensions.push(json!({
                "member": suspension.member.to_string(),
                "alias": member_name(view.as_ref(), suspension.member),
                "role": suspension.role,
                "until_epoch": suspension.until_epoch,
            }));
        }
        // The dashboard has a place for everything that the advice names a command for. And this
        // node bids only for what is approved, which would contradict a waiting proposal.
        let summary = situation.split("; see `debal ").next().map(str::to_owned);
        let overdue = |it: &Balance| if it.overdue { it.net_msat.max(0).unsigned_abs() } else { 0 };
        let summarize = |entry: &Entry| serde_json::from_value(entry.with_age()).ok();
        Some(CycleStatus {
            summary: summary.filter(|text| !(awaits_approval && text == NO_NEED)),
            state: Some(situation),
            lines,
            totals,
            open: state.member.in_flight().count(),
            open_cycles: state.log.open(&state.member).filter_map(summarize).collect(),
            last_failure: state.log.last_failure().and_then(summarize),
            suspended: suspensions,
            owed_to_us_msat: to_us,
            owed_by_us_msat: by_us,
            disputed_msat: disputed,
            overdue_msat: sum(&balances, overdue),
            unverified,
            trust,
            network,
            failure: state.failure.clone(),
            estimator: state.calibration.map(scores),
        })
    }

    /// The members' channels, under the goal `balance`.
    pub(crate) fn network(&self) -> Option<NetworkStatus> {
        let view = self.view().filter(|_| self.config().goal == Goal::Balance)?;
        self.state().network.status(&view, clock::unix_ms())
    }

    /// The newest cycles of the group, oldest first.
    pub(crate) fn cycles(&self, last: usize) -> Value {
        let state = self.state();
        let entries = &state.log.entries;
        json!({ "cycles": entries.iter().skip(entries.len().saturating_sub(last)).collect::<Vec<_>>() })
    }

    /// The last summary, its extensions and the described private channels; `None` outside a group.
    pub(crate) fn privacy(&self) -> Option<Value> {
        let view = self.view()?;
        let channels = self.desk.picture(|it| it.channels.iter().map(|it| it.0.clone()).collect());
        let channels: Vec<debal_rebalance::node::Channel> = channels.unwrap_or_default();
        let summary = self.state().published.clone().unwrap_or_default();
        let urgency = self.state().urgency.clone();
        let urgent = urgency.as_ref().map_or(&[][..], |urgency| urgency.channels());
        let participation = self.state().participation.get(&view.me).cloned();
        let participation = participation.filter(|own| own.epoch() == summary.epoch);
        // The summary can still name a channel whose sharing has ended.
        let private_names = self.state().known_names.clone();
        let disclosures = self.state().disclosures.clone();
        let published_id = |own: &debal_rebalance::node::Channel| {
            private_names.get(&debal_types::ChannelId(own.id)).map_or(own.id, |name| name.0)
        };
        let step = 100 / u64::from(BUCKETS);
        let shared = |it: &ChannelSummary| {
            let alias =
                channels.iter().find(|own| published_id(own) == it.channel.0).map(|own| &own.name);
            let percent = [0, 1].map(|end| (u64::from(it.bucket) + end) * step);
            json!({ "channel": it.channel.to_string(), "alias": alias, "local_percent": percent,
                "receive": it.receive, "send": it.send })
        };
        let kept = channels.iter().filter(|own| {
            summary.channels.iter().all(|offer| offer.channel.0 != published_id(own))
                && !disclosures
                    .iter()
                    .any(|described| described.is_ours && described.name.0 == published_id(own))
        });
        let kept = kept.map(|own| json!({ "channel": debal_types::ChannelId(own.id).to_string(), "alias": own.name }));
        let described = disclosures.iter().map(|disclosure| {
            json!({
                "channel": disclosure.name.to_string(),
                "alias": member_name(Some(&view), disclosure.peer),
                "by": if disclosure.is_ours { "you" } else { "peer" },
            })
        });
        let observed = |it: &debal_cycles::Observation| {
            let mut shown = json!(it);
            shown["channel"] = json!(it.channel.to_string());
            shown
        };
        let credit = summary.credit.as_ref().map(|credit| {
            let reduced = credit.reduced.iter().map(|(key, sat)| json!({ "alias": member_name(Some(&view), *key), "sat": sat }));
            json!({ "total_sat": credit.total_sat, "per_member_sat": credit.per_member_sat, "reduced": reduced.collect::<Vec<_>>() })
        });
        Some(json!({
            "group": view.name,
            "epoch": summary.epoch,
            "shared": summary.channels.iter().map(shared).collect::<Vec<_>>(),
            "not_shared": kept.collect::<Vec<_>>(),
            "private_channels": described.collect::<Vec<_>>(),
            "observations": summary.observations.iter().map(observed).collect::<Vec<_>>(),
            "tag": summary.tag().map(|tag| tag.to_string()),
            "urgent": urgent.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "loans": self.state().own_lending(&view).map(loan_rows),
            "participation": participation.map(participation_rows),
            "budget_sat": summary.budget_sat,
            "cycle_sat": [summary.min_amount_sat, summary.max_amount_sat],
            "credit": credit,
        }))
    }
}
