//! Finds the rebalancing requests of a pass, limits the needs that they justify under the
//! `thresholds` policy, and tells the operator what is being done about each.

use crate::engine::node::LocalChannel;
use crate::manager::survey::{Survey, Verdict, VerdictDetails, percent};
use debal_fees::learn::traffic::OwnDemand;
use debal_fees::worth::Demand;
use debal_liquidity::{ChannelState, GoalEffects, Method, Need, Origin, Proposal, Reason, Request};
use debal_types::ChannelId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) const PAUSED: &str = "rebalancing is paused";

/// A request, and the last pass's decision on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnsweredRequest {
    /// The threshold that was crossed.
    pub request: Request,
    /// The forwarding fees that are expected to be lost in a week at the current balance.
    pub stake_msat: u64,
    /// Whether a rebalance or an action by the operator is needed. If not, the channel's balance
    /// leaves no demand unserved.
    pub needs_action: bool,
    statement: String,
    answer: String,
}

impl AnsweredRequest {
    /// The request and the pass's decision on it, in one sentence.
    pub fn text(&self) -> String {
        format!("{}: {}", self.statement, self.answer)
    }

    /// Updates the answer from a revised verdict, if this is `channel`'s request for local balance.
    pub(crate) fn follow(&mut self, channel: ChannelId, verdict: &Verdict) {
        if [Request::Outbound(channel), Request::Depletion(channel)].contains(&self.request) {
            self.answer = outcome(verdict);
        }
    }

    /// The request as it is reported while rebalancing is paused.
    pub(crate) fn paused(&self) -> Self {
        match self.request {
            Request::NodeOutbound => self.clone(),
            _ => Self { answer: PAUSED.to_owned(), ..self.clone() },
        }
    }
}

/// The channels that an own payment or a group's cycles have filled only in part.
///
/// A partial rebalance can lift a channel just above theta, which would otherwise end its request
/// far below half of its capacity.
#[derive(Debug, Default)]
pub(crate) struct UnfinishedRequests {
    /// By channel: the Unix time of the last payment that served its need only in part.
    paid_s: BTreeMap<u64, u64>,
    /// The channels that were below theta in the last pass.
    requesting: BTreeSet<u64>,
    /// The channels that request outbound liquidity now, and those that requested it earlier and
    /// that the group's cycles are still filling.
    correcting: BTreeSet<u64>,
}

impl UnfinishedRequests {
    /// How long a partial payment keeps a request open.
    const LIFETIME_S: u64 = 600;

    /// Keeps a channel's request open after a partial payment, and closes it after a full one.
    pub(crate) fn note_payment(&mut self, need: &Need, moved_sat: u64, now_s: u64) {
        if moved_sat >= need.amount_sat {
            self.paid_s.remove(&need.channel);
        } else if moved_sat > 0 && self.requesting.contains(&need.channel) {
            self.paid_s.insert(need.channel, now_s);
        }
    }

    /// Records a pass's outbound requests, and returns the channels whose requests stay open even
    /// if their balance is back above theta.
    pub(crate) fn update(&mut self, survey: &Survey<'_>) -> BTreeSet<u64> {
        let requests = survey.requests.iter();
        let outbound = requests.filter(|request| matches!(request, Request::Outbound(_)));
        self.requesting = outbound.filter_map(|request| Some(request.channel()?.0)).collect();
        self.paid_s.retain(|_, paid_s| survey.node.now_s.abs_diff(*paid_s) < Self::LIFETIME_S);

        let is_correcting = |channel: &&LocalChannel| {
            let is_progressing = survey.correction(channel.peer).is_progressing;
            survey.crosses_outbound(channel.id)
                || (is_progressing && self.correcting.contains(&channel.id))
        };
        let correcting = survey.node.channels.iter().filter(is_correcting);
        self.correcting = correcting.map(|channel| channel.id).collect();

        self.paid_s.keys().chain(&self.correcting).copied().collect()
    }
}

/// A pass's decisions, used to tell the operator what is being done about each request.
pub(crate) struct Decisions<'a> {
    pub(crate) channels: &'a [(LocalChannel, Verdict)],
    pub(crate) details: &'a BTreeMap<u64, VerdictDetails>,
    pub(crate) proposals: &'a [Proposal],
    /// The lowest ask of each channel that is offered to the group as a source.
    pub(crate) asks_ppm: BTreeMap<u64, u32>,
}

impl Decisions<'_> {
    /// A proposal whose source is this channel.
    pub(crate) fn drains(&self, id: u64) -> Option<&Proposal> {
        self.proposals.iter().find(|proposal| {
            proposal.quote.source.as_ref().is_some_and(|source| source.channel == id)
        })
    }

    fn verdict(&self, id: u64) -> Option<&Verdict> {
        self.channels.iter().find(|(channel, _)| channel.id == id).map(|(_, verdict)| verdict)
    }
}

fn no_rebalance_helps(cause: &str, remedies: &str) -> String {
    format!("no rebalance can help, because {cause}; {remedies} would")
}

/// Formats the decision for a channel that needs local balance, as the end of a sentence.
pub(crate) fn outcome(verdict: &Verdict) -> String {
    let action = || {
        let mut letters = verdict.text.chars();
        letters.next().into_iter().flat_map(char::to_lowercase).chain(letters).collect::<String>()
    };
    match (verdict.code, &verdict.next) {
        ("none", _) => format!("the agent will {}", action()),
        // Name no amount: the proposal awaiting approval may be from an earlier pass, and differ.
        ("approval", _) => "a proposal awaits your approval".to_owned(),
        ("observe", _) => format!("outside observe mode the agent would {}", action()),
        ("balanced", _) => no_rebalance_helps(
            "it is near its target",
            "a higher target, a larger channel or a higher fee",
        ),
        (_, Some(next)) => format!("{} (next: {next})", verdict.text),
        (_, None) => verdict.text.clone(),
    }
}

impl Survey<'_> {
    /// Finds the crossed thresholds. Must be called before any channel is valued.
    pub(crate) fn find_requests(&mut self, depletion: &BTreeMap<u64, Duration>) {
        let channels: Vec<ChannelState> =
            self.node.channels.iter().map(|channel| self.state_of(channel)).collect();
        let thresholds = self.policy.thresholds;
        let requests =
            thresholds.requests(&channels, |channel| depletion.get(&channel.id).copied());
        let is_own = |request: &Request| {
            request.channel().is_some_and(|id| !self.effects(id.0).serves_own_payments)
                && self.is_caused_by_own_payments(*request)
        };
        (self.own_requests, self.requests) = requests.into_iter().partition(is_own);
        self.times_to_depletion = depletion.clone();
    }

    /// Whether a channel makes this request only because of the node's own payments and receipts.
    fn is_caused_by_own_payments(&self, request: Request) -> bool {
        let channel = request.channel().and_then(|id| self.node.channel(id.0));
        let Some(channel) = channel else { return false };
        let Some(demand) = self.demand().channel(channel.id) else { return false };
        if !demand.own.has_traffic() {
            return false;
        }

        // Reconstruct the channel's balance and demand without the node's own traffic.
        let OwnDemand { sent, received } = demand.own;
        let mut adjusted = self.state_of(channel);
        let local_sat = channel.local_sat as f64 + sent.volume_sat - received.volume_sat;
        adjusted.local_sat = (local_sat as u64).min(channel.capacity_sat);
        let mut forward_demand = demand.clone();
        forward_demand.own = OwnDemand::default();
        let time_to_depletion = |adjusted: &ChannelState| {
            let remote_sat = adjusted.capacity_sat - adjusted.local_sat;
            let spendable_sat = adjusted.local_sat.saturating_sub(demand.state.reserve_sat);
            let outlook = self.demand().outlook(&forward_demand, spendable_sat, remote_sat);
            let median_s = outlook.depletion.quantile_s(0.5);
            median_s.map(Duration::from_secs)
        };

        // Check whether that channel would still make a request in the same direction.
        let is_inbound = |request: &Request| matches!(request, Request::Inbound(_));
        let remaining = self.policy.thresholds.requests(&[adjusted], time_to_depletion);
        let mut channel_requests = remaining.iter().filter(|other| other.channel().is_some());
        !channel_requests.any(|other| is_inbound(other) == is_inbound(&request))
    }

    fn effects(&self, channel: u64) -> GoalEffects {
        self.node.channel(channel).map(|own| self.policy.effects(&own.peer)).unwrap_or_default()
    }

    /// Whether a channel is below theta or within tau of depletion now.
    pub(crate) fn crosses_outbound(&self, channel: u64) -> bool {
        let id = ChannelId(channel);
        (self.requests.contains(&Request::Outbound(id)) && !self.has_pooled_outbound(channel))
            || self.requests.contains(&Request::Depletion(id))
    }

    /// Whether a channel requests local balance now, or has an earlier request that is unfinished.
    pub(crate) fn requests_outbound(&self, channel: u64) -> bool {
        self.crosses_outbound(channel)
            || (self.unfinished_requests.contains(&channel)
                && self.effects(channel).finishes_requests)
    }

    /// Whether the policy pays for inbound capacity in this channel.
    pub(crate) fn sheds_surplus(&self, channel: u64) -> bool {
        self.requests.contains(&Request::Inbound(ChannelId(channel)))
            && self.effects(channel).serves_requests
            && !self.has_pooled_inbound(channel)
    }

    /// Whether local balance above the target is offered to all members for only its expected
    /// earnings, with no minimum ask. Under the goal `balance`, a full channel's surplus goes only
    /// to trusted members.
    pub(crate) fn gives_surplus_away(&self, channel: &ChannelState) -> bool {
        let keeps_surplus = self.policy.effects(&channel.peer).keeps_surplus;
        self.has_target(channel) || (self.sheds_surplus(channel.id) && !keeps_surplus)
    }

    /// Whether a channel's need exists only to absorb the surplus of our full channels. Such a need
    /// is not offered to the group, whose cycles could use other source channels.
    pub(crate) fn only_takes_surplus(&self, channel: &LocalChannel) -> bool {
        self.policy.effects(&channel.peer).serves_requests
            && !self.requests_outbound(channel.id)
            && !self.has_target(&self.state_of(channel))
    }

    /// The part of a channel's deficit that requests justify rebalancing: all of it if the channel
    /// has a request, otherwise up to the surplus of the full channels.
    pub(crate) fn requested_sat(
        &self,
        channel: &ChannelState,
        mut deficit_sat: u64,
    ) -> Result<u64, Reason> {
        // Loans balance a peer's channels as a whole, so they would undo a rebalance that exceeds
        // the channels' combined deficit.
        if self.pools(&channel.peer) {
            deficit_sat = deficit_sat.min(self.pool_deficit_sat(channel));
            if deficit_sat < self.policy.min_payment_sat().max(1) {
                let text = "another channel with this peer has the balance".to_owned();
                return Err(Reason::Unavailable { method: Method::Circular, text });
            }
        }
        if self.requests_outbound(channel.id) {
            return Ok(deficit_sat);
        }

        let full = self.node.channels.iter().filter(|other| self.sheds_surplus(other.id));
        let surplus_sat = |other: &LocalChannel| {
            let other = self.state_of(other);
            let above_target_sat = other.local_sat.saturating_sub(self.target_sat(&other));
            self.policy.spare_sat(&other, Origin::Target).min(above_target_sat)
        };
        let amount_sat = full.map(surplus_sat).fold(0, u64::saturating_add).min(deficit_sat);
        if amount_sat < self.policy.min_payment_sat().max(1) {
            return Err(Reason::NoRequest { local_percent: channel.local_percent() });
        }
        Ok(amount_sat)
    }

    /// Answers all requests. Those that need action come first, ordered by the fees at stake.
    pub(crate) fn answer_requests(&self, decisions: &Decisions<'_>) -> Vec<AnsweredRequest> {
        let answer = |request: &Request| match request.channel() {
            Some(id) => self.answer_channel(*request, self.node.channel(id.0)?, decisions),
            None => Some(self.answer_node()),
        };
        let requests = self.requests.union(&self.own_requests);
        let mut answered: Vec<AnsweredRequest> = requests.filter_map(answer).collect();
        answered.sort_by_key(|request| Reverse((request.needs_action, request.stake_msat)));
        answered
    }

    /// The forwarding fees that a channel is expected to lose next week for lack of liquidity.
    fn stake_msat(&self, request: Request, channel: &LocalChannel) -> u64 {
        let demand = self.expected_demand(channel.id);
        let unserved_sat = |daily_demand_msat: u64, daily_reverse_msat: u64, balance_sat: u64| {
            let week_sat =
                daily_demand_msat.saturating_sub(daily_reverse_msat).saturating_mul(7) / 1_000;
            week_sat.saturating_sub(balance_sat)
        };
        let Demand { out_msat_per_day: outflow, in_msat_per_day: inflow } = demand;
        let (sat, ppm) = match request {
            Request::Inbound(_) => {
                (unserved_sat(inflow, outflow, channel.can_receive_sat), self.room_ppm(channel.id))
            }
            _ => (
                unserved_sat(outflow, inflow, channel.can_send_sat),
                self.proven_rate_ppm(channel.id).unwrap_or(0),
            ),
        };
        sat.saturating_mul(ppm) / 1_000
    }

    fn answer_node(&self) -> AnsweredRequest {
        let sum = |amount: fn(&LocalChannel) -> u64| {
            self.node.channels.iter().map(amount).fold(0, u64::saturating_add)
        };
        let share = percent(sum(|channel| channel.local_sat), sum(|channel| channel.capacity_sat));
        AnsweredRequest {
            request: Request::NodeOutbound,
            stake_msat: (self.node.channels.iter())
                .map(|channel| self.stake_msat(Request::NodeOutbound, channel))
                .fold(0, u64::saturating_add),
            needs_action: true,
            statement: format!("The node is low on outbound liquidity ({share} %)"),
            answer: no_rebalance_helps(
                "it only moves balance between channels",
                "a swap in or a new channel (see `debal advise`)",
            ),
        }
    }

    fn answer_channel(
        &self,
        request: Request,
        channel: &LocalChannel,
        decisions: &Decisions<'_>,
    ) -> Option<AnsweredRequest> {
        let state = self.state_of(channel);
        let verdict = decisions.verdict(channel.id)?;
        let is_near_target =
            verdict.code == "balanced" && self.effects(channel.id).finishes_requests;
        let (condition, mut answer) = match request {
            Request::Inbound(_) => ("is nearly full", self.answer_full(&state, decisions)),
            Request::Depletion(_) if is_near_target => {
                ("is draining", "it is still too near its target for a rebalance".to_owned())
            }
            Request::Depletion(_) => ("will soon be depleted", outcome(verdict)),
            _ => ("is nearly empty", outcome(verdict)),
        };

        let statement = format!("The channel with {} {condition}", state.alias);
        let stake_msat = self.stake_msat(request, channel);

        let is_own = self.own_requests.contains(&request) && verdict.wanted.is_none();
        if is_own && decisions.drains(channel.id).is_none() && !self.has_target(&state) {
            answer = "the node's own payments use it, and they pay for no rebalance; a swap or a \
                      target would restore it"
                .to_owned();
        }

        // An offline channel's demand is not assessed, so it counts as idle unless it has a target.
        let is_idle = verdict.code == "no_demand" || !(state.online || self.has_target(&state));
        let needs_action = stake_msat > 0
            || is_own
            || match request {
                Request::Inbound(_) => decisions.drains(channel.id).is_some(),
                _ => !is_idle,
            };
        Some(AnsweredRequest { request, stake_msat, needs_action, statement, answer })
    }

    /// Tells the operator what is being done about a channel that lacks inbound capacity, or why
    /// nothing is.
    pub(crate) fn answer_full(&self, channel: &ChannelState, decisions: &Decisions<'_>) -> String {
        const REMEDIES: &str = "a swap out, a new inbound channel or a lower fee";
        if let Some(proposal) = decisions.drains(channel.id) {
            return format!("it is the source of a rebalance to {}", proposal.need.alias);
        }

        let settings = self.policy.settings.channel(channel.id, &channel.peer);
        if let Err(exclusion) = settings.check_source(channel.id, channel.height) {
            return exclusion.to_string();
        }
        if channel.closing {
            return Reason::Closing.to_string();
        }
        if !channel.online {
            return Reason::PeerOffline.to_string();
        }

        if decisions.details.get(&channel.id).is_some_and(|details| details.room.is_some())
            && let Some(verdict) = decisions.verdict(channel.id)
        {
            return outcome(verdict);
        }

        let has_room = |(other, _): &(LocalChannel, Verdict)| {
            other.id != channel.id && other.local_sat < self.target_sat(&self.state_of(other))
        };
        if !decisions.channels.iter().any(has_room) {
            return no_rebalance_helps("no other channel is below its target", REMEDIES);
        }
        match decisions.asks_ppm.get(&channel.id) {
            Some(_) if self.effects(channel.id).keeps_surplus => {
                "its surplus is offered to the group, free of charge for trusted members".to_owned()
            }
            Some(ask_ppm) => format!("its surplus is offered to the group at {ask_ppm} ppm"),
            None => format!("no rebalance uses it as a source now; {REMEDIES} would help"),
        }
    }
}
