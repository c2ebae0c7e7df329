//! One pass: from one reading of the node to fees, needs, proposals and offers.
//!
//! [`Pass::open`] records the [`Inputs`] in the book. The caller then decides the fees, and passes
//! them to [`Pass::decide`]. [`Decided::store`] returns what the caller is to execute. The daemon
//! and the benchmarks differ only in how they read and execute.

mod choice;
mod decided;
mod own_records;
mod round;

pub use decided::Decided;
pub use own_records::{Deletion, OwnRecords, SentHtlc};
pub use round::{Round, run_round};

use crate::RoutingHistory;
use crate::engine::node::{HopResult, LocalChannel};
use crate::manager::advice::Advisor;
use crate::manager::book::{BookError, Pending};
use crate::manager::channel_ids::ChannelIds;
use crate::manager::config::Terms;
use crate::manager::lending::Partners;
use crate::manager::limits::ChannelTerms;
use crate::manager::offers::{Bidding, GroupOffers, GroupTerms};
use crate::manager::outages::Outages;
use crate::manager::partner_hops::PartnerHops;
use crate::manager::payback;
use crate::manager::preview::ProspectiveGroup;
use crate::manager::quote::RouteSearch;
use crate::manager::requests::{Decisions, UnfinishedRequests};
use crate::manager::survey::{
    Assessment, Survey, Verdict, VerdictDetails, held_channels, use_confirmed_ids,
};
use crate::manager::{ApprovalQueue, Event, NodeSnapshot, PassError, PassSummary};
use crate::search::estimator::PredictionCache;
use async_trait::async_trait;
use choice::Chooser;
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::learned::{Curves, RefillCosts};
use debal_fees::{NodeState, Rules};
use debal_liquidity::{Need, Policy, Proposal, Quote, Reason, Spending, Spent};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Everything that is read for a pass.
pub struct Inputs<'a> {
    /// The balances, the public graph and the time. Without a graph, no route is searched for.
    pub node: &'a NodeSnapshot,
    /// Whether the node is still syncing gossip, so that its graph may be incomplete.
    pub(crate) is_graph_syncing: bool,
    /// The fee rules.
    pub rules: &'a Rules,
    /// The channels' fee policies, and the recent settled and failed forwards.
    pub state: NodeState,
    /// The demand estimated from the node's history; `None` to estimate it from `state`.
    pub demand: Option<Arc<NodeDemand>>,
    /// The forecast time until each draining channel runs out of local balance.
    pub times_to_depletion: BTreeMap<u64, Duration>,
    /// Each channel's settled outgoing volume, from a longer history than `state` has.
    pub sales_sat: BTreeMap<u64, u64>,
    /// The node's recent fee income for the payback limit; `None` to compute it from `state`.
    pub income_msat: Option<u64>,
    /// The node's own payments.
    pub own_records: OwnRecords,
    /// The recent cost of group cycles.
    pub cycle_fees: Spent,
    /// The terms of the node's group.
    pub group: Option<GroupTerms>,
    /// The terms on which the node would join a group. Used only to preview its offers.
    pub prospective_group: Option<ProspectiveGroup>,
    /// The HTLCs that are stuck.
    pub stuck_htlcs: Vec<Pending>,
    pub(crate) has_open_payments: bool,
    pub(crate) stuck_cycles: Vec<debal_protocol::cycles::Attempt>,
    /// The per-hop liquidity observed by the node's other payments.
    pub hop_results: Vec<HopResult>,
    /// The results of the agent's own payments.
    pub routing_history: RoutingHistory,
    /// The policy as it was before the group's terms were read. The offers store it, so that they
    /// are recognised as outdated if the configuration was reloaded during that read.
    pub(crate) policy_of_terms: Option<Arc<Policy>>,
}

impl<'a> Inputs<'a> {
    /// The inputs of a node outside a group, without history.
    #[must_use]
    pub fn new(node: &'a NodeSnapshot, rules: &'a Rules, state: NodeState) -> Self {
        Self {
            node,
            is_graph_syncing: false,
            rules,
            state,
            demand: None,
            times_to_depletion: BTreeMap::new(),
            sales_sat: BTreeMap::new(),
            income_msat: None,
            own_records: OwnRecords::default(),
            cycle_fees: Spent::default(),
            group: None,
            prospective_group: None,
            stuck_htlcs: Vec::new(),
            has_open_payments: false,
            stuck_cycles: Vec::new(),
            hop_results: Vec::new(),
            routing_history: RoutingHistory::default(),
            policy_of_terms: None,
        }
    }
}

/// New fee policies, by channel.
pub type FeePolicies = BTreeMap<u64, debal_fees::state::Policy>;

/// The forwarding fees that a pass has decided on.
#[derive(Clone, Debug, Default)]
pub struct Fees {
    /// The new fee policy of each channel whose policy changes.
    pub policies: FeePolicies,
    /// Each channel's learned fee rate as a function of its balance.
    pub curves: Curves,
}

/// Quotes from methods other than circular payments. The benchmarks use them in place of a graph.
#[async_trait(?Send)]
pub trait Quoter {
    /// The quotes for a need, or the reasons for having none.
    async fn quotes(&mut self, need: &Need) -> Vec<Result<Quote, Reason>>;
}

/// Leaves all quotes to the route search.
#[derive(Debug)]
pub struct NoQuotes;

#[async_trait(?Send)]
impl Quoter for NoQuotes {
    async fn quotes(&mut self, _: &Need) -> Vec<Result<Quote, Reason>> {
        Vec::new()
    }
}

/// The state that one pass leaves to the next.
#[derive(Debug, Default)]
pub struct Memory {
    /// By channel: the Unix time of the last route search that led to no rebalance by the node
    /// itself.
    misses: BTreeMap<u64, u64>,
    /// The same for the searches that would have made room in a full channel.
    room_misses: BTreeMap<u64, u64>,
    bidding: Bidding,
    /// Separate bidding state for the offer preview, which must not affect a later membership.
    preview_bidding: Bidding,
    pub(crate) outages: Outages,
    /// The amount limits on trusted members' channels, kept so that a payment obeys the same limits
    /// as its quote.
    pub(crate) partner_hops: PartnerHops,
    pub(crate) unfinished_requests: UnfinishedRequests,
    pub(crate) channel_terms: BTreeMap<u64, ChannelTerms>,
    predictions: PredictionCache,
}

/// The result of a pass. Nothing of it has been executed.
pub struct Decision {
    /// The policies to set, under the channel ids of [`Inputs::state`].
    pub fees: FeePolicies,
    /// The chosen rebalances, the most profitable first.
    pub proposals: Vec<Proposal>,
    /// The offers to the group, if there is one.
    pub offers: Option<GroupOffers>,
    /// The events to report.
    pub events: Vec<Event>,
    /// Whether the group's planner lacks the graph of this pass.
    pub is_new_graph: bool,
}

/// A pass that is ready to decide: its inputs, with copies of the operator's settings and of the
/// spending book from when it was opened.
pub struct Pass<'a> {
    inputs: Inputs<'a>,
    terms: Terms,
    policy: Arc<Policy>,
    advisor: Arc<Advisor>,
    book: Spending,
    channel_ids: ChannelIds,
    refill_costs: RefillCosts,
    events: Vec<Event>,
}

/// A channel with its need, and the pass's decision for it.
struct Assessed<'a> {
    channel: &'a LocalChannel,
    assessment: Assessment,
    need: Option<Need>,
}

impl Assessed<'_> {
    /// The channel's entries in [`PassSummary::channels`] and [`Decided::details`].
    fn split(self) -> ((LocalChannel, Verdict), (u64, VerdictDetails)) {
        let Assessment { verdict, details } = self.assessment;
        ((self.channel.clone(), verdict), (self.channel.id, details))
    }
}

impl<'a> Pass<'a> {
    /// Starts a pass, and updates the book's payback accounts from the forwards, payments and
    /// balances in `inputs`.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn open(queue: &ApprovalQueue, inputs: Inputs<'a>) -> Result<Self, BookError> {
        let now_s = inputs.node.now_s;
        let channel_ids = queue.book(|book| book.channel_ids().clone());
        let mut events = Vec::new();
        let book = queue.update(|book| {
            book.limit_times(now_s);
            book.mirror_cycle_fees(inputs.cycle_fees);
            events.extend(payback::reconcile(book, &inputs, &channel_ids));
            book.clone()
        })?;

        Ok(Self {
            inputs,
            terms: *queue.terms(),
            policy: queue.policy(),
            advisor: queue.advisor(),
            book,
            channel_ids,
            refill_costs: queue.refill_costs(now_s),
            events,
        })
    }

    /// The fee policies and the forwards, from which the fees are decided.
    pub const fn state(&self) -> &NodeState {
        &self.inputs.state
    }

    /// See [`ApprovalQueue::refill_costs`].
    pub const fn refill_costs(&self) -> &RefillCosts {
        &self.refill_costs
    }

    /// Decides the valuations, needs, proposals and offers that follow from the new fees.
    ///
    /// It changes nothing but `memory`, and uses neither IO nor a clock. The route search runs on
    /// the snapshot.
    ///
    /// # Errors
    /// The route search has failed.
    pub async fn decide(
        self,
        Fees { policies: fees, mut curves }: Fees,
        memory: &mut Memory,
        quoter: &mut dyn Quoter,
    ) -> Result<Decided, PassError> {
        let Self { mut inputs, terms, policy, advisor, book, channel_ids, events, .. } = self;
        let Inputs { node, rules, .. } = inputs;
        use_new_policies(&mut inputs.state, &fees);
        use_current_ids(&mut inputs, &mut curves, &channel_ids);
        withhold_offers_if_unsafe(&mut inputs, &book, &policy);

        let stuck = held_channels(&node.channels, node.info.height, &inputs.stuck_htlcs);
        let fee_state = (rules, &inputs.state);
        let mut survey = Survey::new(&terms, Arc::clone(&policy), node, fee_state, book, stuck)
            .with_history(inputs.demand, &curves);
        survey.advisor = advisor;
        survey.awaits_records = inputs.own_records.is_pending;
        survey.sales_sat = inputs.sales_sat;
        survey.has_open_payments = inputs.has_open_payments;
        survey.stuck_cycles = inputs.stuck_cycles;
        survey.find_requests(&inputs.times_to_depletion);
        let group = inputs.group.as_ref();
        let Needs { mut assessed, offered, borrowing } = Needs::of(&mut survey, group, memory);

        let prospect = inputs.prospective_group.as_ref().filter(|_| !survey.awaits_records);
        let predictions = memory.predictions.clone();
        let mut chooser = Chooser {
            survey: &survey,
            group,
            prospective_group: prospect.map(|prospect| &prospect.terms),
            quoter,
            routes: RouteSearch::new(inputs.routing_history, inputs.hop_results, predictions),
            memory,
            searches: 0,
            cycles_expected: BTreeSet::new(),
        };
        let mut proposals = chooser.choose_all(&mut assessed).await?;
        proposals.sort_by_key(|proposal| Reverse(proposal.net_msat()));
        let cycles_expected = chooser.finish();
        let mut offers = group.map(|group| memory.bidding.offers(&survey, group, &offered));
        if let Some(offers) = &mut offers {
            offers.set_borrowing(borrowing);
            offers.policy = inputs.policy_of_terms.unwrap_or_else(|| Arc::clone(&offers.policy));
        }

        let (channels, mut details): (Vec<_>, BTreeMap<_, _>) =
            assessed.into_iter().map(Assessed::split).unzip();
        let asks_ppm = offers.as_ref().map(GroupOffers::asks_ppm).unwrap_or_default();
        let decisions =
            Decisions { channels: &channels, details: &details, proposals: &proposals, asks_ppm };
        let requests = survey.answer_requests(&decisions);
        let mut stalls = survey.stalls(&decisions);
        details.iter_mut().for_each(|(id, details)| details.stall = stalls.remove(id));
        let mut capacity =
            survey.read_capacity(&inputs.own_records, inputs.is_graph_syncing, &mut memory.outages);
        capacity.await_loans(offers.as_ref().zip(group));
        let preview =
            prospect.map(|group| group.preview(survey, &mut memory.preview_bidding, &offered));

        let NodeSnapshot { info, now_s, .. } = node;
        let stuck_htlcs = inputs.stuck_htlcs;
        Ok(Decided {
            decision: Decision { fees, proposals, offers, events, is_new_graph: false },
            summary: PassSummary { info: info.clone(), channels, stuck_htlcs, at_s: *now_s },
            policy,
            details,
            requests,
            capacity,
            cycles_expected,
            preview,
        })
    }
}

/// The needs of a pass, before any is quoted.
struct Needs<'a> {
    assessed: Vec<Assessed<'a>>,
    /// The needs that a group may serve, by channel.
    offered: BTreeMap<u64, Need>,
    /// The channels whose needs wait for the loans of trusted members.
    borrowing: BTreeSet<u64>,
}

impl<'a> Needs<'a> {
    fn of(survey: &mut Survey<'a>, group: Option<&GroupTerms>, memory: &mut Memory) -> Self {
        let node = survey.node;
        survey.corrections =
            group.iter().flat_map(|group| group.partners.corrections.clone()).collect();
        survey.unfinished_requests = memory.unfinished_requests.update(survey);
        let assessed = assess_all(survey);
        memory.channel_terms = survey.channel_terms();

        let offered = assessed.iter().filter(|entry| !survey.only_takes_surplus(entry.channel));
        let offered: BTreeMap<u64, Need> =
            offered.filter_map(|entry| Some((entry.channel.id, entry.need.clone()?))).collect();
        let borrowing = borrowing_channels(survey, group, &assessed);
        if let Some(group) = group {
            let bidding = offered.keys().chain(&borrowing).copied().collect();
            memory.bidding.begin(group, &bidding, node.now_s);
        }

        let no_partners = Partners::default();
        memory.partner_hops.update(node, group.map_or(&no_partners, |group| &group.partners));
        survey.partner_hops = memory.partner_hops.clone();
        Self { assessed, offered, borrowing }
    }
}

/// Computes each channel's need, and drops needs that duplicate a parallel channel's.
fn assess_all<'a>(survey: &Survey<'a>) -> Vec<Assessed<'a>> {
    let assess = |channel| {
        let (assessment, need) = survey.assess(channel);
        Assessed { channel, assessment, need }
    };
    let mut assessed: Vec<Assessed<'_>> = survey.node.channels.iter().map(assess).collect();

    let duplicates = survey.duplicate_needs(assessed.iter().flat_map(|entry| &entry.need));
    for entry in assessed.iter_mut().filter(|entry| duplicates.contains(&entry.channel.id)) {
        entry.need = None;
        entry.assessment.verdict.wanted = None;
        entry.assessment.reject(&[Reason::ParallelChannel]);
    }
    assessed
}

/// Withholds all offers while the payback limit is unknown. While rebate fees have overdrawn the
/// limit, only loans are offered, since their rebates have a separate limit.
fn withhold_offers_if_unsafe(inputs: &mut Inputs<'_>, book: &Spending, policy: &Policy) {
    let Some(group) = &mut inputs.group else { return };
    let now_s = inputs.node.now_s;

    group.lends_only = payback::stops_cycles(book, policy, now_s);
    group.opens_only |= book.exceeds_rebate_fees(policy, now_s);
    if inputs.own_records.is_pending || (group.lends_only && group.partners.trusted.is_empty()) {
        // Only channels in `public` may be offered, so this withholds every offer.
        group.public.clear();
    }
}

/// The channels whose needs wait for the loans of trusted members.
fn borrowing_channels(
    survey: &Survey<'_>,
    group: Option<&GroupTerms>,
    assessed: &[Assessed<'_>],
) -> BTreeSet<u64> {
    let needy = assessed.iter().filter(|entry| entry.need.is_some()).map(|entry| entry.channel);
    needy
        .filter(|channel| group.is_some_and(|group| group.lends_for(survey, channel)))
        .map(|channel| channel.id)
        .collect()
}

/// Applies the new fee policies to `state`, because future forwards will pay those rates.
fn use_new_policies(state: &mut NodeState, fees: &FeePolicies) {
    for channel in &mut state.channels {
        if let Some(policy) = fees.get(&channel.chan_id) {
            channel.local_policy = *policy;
        }
        // Drop past fee experiments, or the `revenue_max` strategy would assume an earlier rate.
        channel.fee_trials.clear();
    }
}

/// Replaces aliases and earlier channel ids with the current ids in the forwarding history, and
/// makes the learned fee curves available under confirmed ids.
fn use_current_ids(inputs: &mut Inputs<'_>, curves: &mut Curves, ids: &ChannelIds) {
    let state = &mut inputs.state;
    for channel in &state.channels {
        if let Some(confirmed_id) = channel.switches.confirmed_id
            && let Some(curve) = curves.get(&channel.chan_id)
        {
            curves.insert(confirmed_id, *curve);
        }
    }
    use_confirmed_ids(state, &inputs.node.channels.iter().map(|channel| channel.id).collect());
    for forward in &mut state.node.forwards {
        forward.chan_id_in = ids.current(forward.chan_id_in);
        forward.chan_id_out = ids.current(forward.chan_id_out);
    }
    for failed in &mut state.node.failed_forwards {
        failed.chan_id_out = ids.current(failed.chan_id_out);
    }
    for (id, sat) in std::mem::take(&mut inputs.sales_sat) {
        let sum = inputs.sales_sat.entry(ids.current(id)).or_default();
        *sum = sum.saturating_add(sat);
    }
}
