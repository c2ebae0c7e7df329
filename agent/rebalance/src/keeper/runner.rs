//! Reads the node for a pass, and reports the pass's events.

use crate::RoutingHistory;
use crate::engine::Payer;
use crate::engine::node::{LocalChannel, PublicGraph};
use crate::keeper::approvals::ApprovalQueue;
use crate::keeper::book::{BookError, Pending};
use crate::keeper::graph::{GraphCache, GraphVersion};
use crate::keeper::offers::{GroupOffers, GroupTerms};
use crate::keeper::pass::{Advisers, Decision, Fees, Inputs, Memory, OwnRecords};
use crate::keeper::preview::ProspectiveGroup;
use crate::keeper::snapshot::{NodeSnapshot, STUCK_AFTER_S};
use crate::keeper::survey::display_name;
use crate::search::run::count_open;
use async_trait::async_trait;
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::learned::RefillCosts;
use debal_fees::{NodeState, Rules};
use debal_liquidity::{Proposal, Spent, thousands};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// An error that aborted a pass or a rebalance.
#[derive(Debug, thiserror::Error)]
pub enum KeeperError {
    /// A call to the node, a route search or a payment failed.
    #[error("{0}")]
    Node(String),
    /// The [`StateSource`] failed.
    #[error("{0}")]
    State(String),
    /// The file of budgets and proposals could not be read or written.
    #[error(transparent)]
    Book(#[from] BookError),
}

/// The inputs of a pass other than balances and the graph: fee rules, forwards, and the group's
/// terms.
#[async_trait(?Send)]
pub trait StateSource {
    /// The fee rules and the node's state, with recent settled and failed forwards.
    ///
    /// # Errors
    /// A human-readable message.
    async fn state(&mut self, now_s: u64) -> Result<(Arc<Rules>, NodeState), String>;

    /// The demand estimated from the node's history; `None` to estimate it from the forwards of
    /// [`Self::state`], which is called first.
    fn demand(&mut self) -> Option<Arc<NodeDemand>> {
        None
    }

    /// The time until depletion, for each channel with a forecast. Called after [`Self::state`].
    fn times_to_depletion(&mut self, _channels: &[LocalChannel]) -> BTreeMap<u64, Duration> {
        BTreeMap::new()
    }

    /// Each channel's settled outgoing volume in the last [`SALES_DAYS`], if more history is
    /// available than [`Self::state`] returns. Called after that method.
    fn sales_sat(&mut self) -> BTreeMap<u64, u64> {
        BTreeMap::new()
    }

    /// The node's fee income in the last [`debal_liquidity::payback::INCOME_DAYS`], if more history
    /// is available than [`Self::state`] returns. Called after that method.
    fn income_msat(&mut self, _now_s: u64) -> Option<u64> {
        None
    }

    /// The node's own payments and invoices. Called after [`Self::state`].
    fn own_records(&mut self) -> OwnRecords {
        OwnRecords::default()
    }

    /// Decides the fee policies to set after this pass, and stores them for the agent to apply.
    fn decide_fees(&mut self, _rules: &Rules, _state: &NodeState, _costs: &RefillCosts) -> Fees {
        Fees::default()
    }

    /// The cost of group cycles in the last hour and day.
    fn cycle_fees(&mut self) -> Spent {
        Spent::default()
    }

    /// The terms of the node's group, if it has one.
    async fn group(&mut self) -> Option<GroupTerms> {
        None
    }

    /// The terms on which a node outside a group would join one, for the offer preview.
    fn prospective_group(&mut self, _state: &NodeState) -> Option<ProspectiveGroup> {
        None
    }

    /// Hands a pass's offers to the node's group, with the channel graph if it has changed.
    fn offer(&mut self, _offers: GroupOffers, _graph: Option<&PublicGraph>) {}
}

/// The days over which a channel's settled outgoing volume is summed. That volume limits how much
/// of its failed forwards counts as demand.
pub const SALES_DAYS: u32 = 90;

/// An event to report to the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The stable, machine-readable event type.
    pub kind: &'static str,
    /// A human-readable message.
    pub text: String,
}

/// The result of a circular payment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PaymentResult {
    /// The amount that arrived.
    pub moved_msat: u64,
    /// The routing fee paid.
    pub fee_msat: u64,
    /// The reason, if nothing moved.
    pub why: Option<String>,
}

/// Runs the liquidity manager's passes on one node.
pub struct LiquidityManager<'a> {
    /// The proposals, policy and last pass's result, shared with the operator.
    pub approvals: Arc<ApprovalQueue>,
    /// The node; in `observe` it is only read.
    pub node: &'a dyn Payer,
    /// The directory for routing history and open payments.
    pub state: Option<PathBuf>,
    /// Receives events.
    pub on_event: Box<dyn FnMut(Event) + 'a>,
    /// The maximum age of the cached public graph, in seconds.
    pub graph_s: u64,
    /// State from the previous pass.
    pub last: PassState,
}

/// State carried from one pass to the next.
#[derive(Debug, Default)]
pub struct PassState {
    /// The public graph as it was last read.
    pub graph: GraphCache,
    pub(crate) memory: Memory,
    /// The version of the graph that was last sent to the group's planner.
    shared_graph: Option<GraphVersion>,
    /// The channels that were open when channel aliases were last queried.
    identified: BTreeSet<u64>,
}

impl PassState {
    /// Notes that the agent has restarted. The node may have been down too, as in a power cut.
    pub const fn note_restart(&mut self) {
        self.memory.outages.note_node_down();
    }
}

struct SourceAdvisers<'a>(&'a mut dyn StateSource);

#[async_trait(?Send)]
impl Advisers for SourceAdvisers<'_> {
    fn fees(&mut self, rules: &Rules, state: &NodeState, costs: &RefillCosts) -> Fees {
        self.0.decide_fees(rules, state, costs)
    }
}

impl<'a> LiquidityManager<'a> {
    pub(crate) fn report(&mut self, kind: &'static str, text: String) {
        (self.on_event)(Event { kind, text });
    }

    /// Reads the node and chooses a method for each need. The most profitable proposal comes first.
    ///
    /// # Errors
    /// [`KeeperError`]; the previous snapshot stays in the queue.
    pub async fn plan(
        &mut self,
        source: &mut dyn StateSource,
        now_s: u64,
    ) -> Result<Vec<Proposal>, KeeperError> {
        self.last.graph.set_max_age(self.graph_s);
        let node = NodeSnapshot::with_cache(self.node, &self.last.graph, now_s).await;
        let version = self.last.graph.version(now_s);
        if node.is_err() {
            self.last.memory.outages.note_node_down();
        }
        let mut node = node.map_err(|error| KeeperError::Node(error.to_string()))?;
        self.close_interrupted(&node.info.key, now_s)?;
        self.follow_channels(&node.channels.iter().map(|channel| channel.id).collect()).await?;

        let (rules, state) = source.state(now_s).await.map_err(KeeperError::State)?;
        node.mark_closing(&state);
        let own_records = source.own_records();
        let stuck_htlcs = self.track_stuck_htlcs(&node, &own_records)?;

        // Read the policy before the group's terms, so that a configuration reload in between marks
        // the offers as outdated.
        let policy = self.approvals.policy();
        let mut inputs = Inputs {
            node: &node,
            is_graph_syncing: self.last.graph.is_syncing(),
            rules: &rules,
            state,
            demand: source.demand(),
            times_to_depletion: source.times_to_depletion(&node.channels),
            sales_sat: source.sales_sat(),
            income_msat: source.income_msat(now_s),
            own_records,
            cycle_fees: source.cycle_fees(),
            group: source.group().await,
            prospective_group: None,
            stuck_htlcs,
            has_open_payments: (self.state.as_deref())
                .is_some_and(|state| count_open(state, &node.info.key) > 0),
            stuck_cycles: self.approvals.stuck_cycles(),
            hop_results: self.node.hop_results().await,
            routing_history: RoutingHistory::read(self.state.as_deref(), &node.info),
        };
        if inputs.group.is_none() {
            inputs.prospective_group = source.prospective_group(&inputs.state);
        }

        let advisers = &mut SourceAdvisers(&mut *source);
        let Decision { proposals, offers, events, .. } =
            self.approvals.run_pass(inputs, &mut self.last.memory, advisers).await?;

        events.into_iter().for_each(&mut self.on_event);
        let version = offers.as_ref().map(|_| version);
        let is_new_graph = std::mem::replace(&mut self.last.shared_graph, version) != version;
        if let Some(offers) = offers {
            source.offer(GroupOffers { policy, ..offers }, is_new_graph.then_some(&node.graph));
        }
        Ok(proposals)
    }

    /// Detects channels whose ids have changed, and moves their settings to the new ids.
    async fn follow_channels(&mut self, open_ids: &BTreeSet<u64>) -> Result<(), KeeperError> {
        if self.last.identified == *open_ids {
            return Ok(());
        }
        let aliases = self.node.channel_aliases().await;
        let mut aliases = aliases.map_err(|error| KeeperError::Node(error.to_string()))?;
        // A channel whose id has changed since `open_ids` was read is left to the next pass.
        aliases.retain(|channel| open_ids.contains(&channel.id));
        self.approvals.book(|book| book.observe_channels(&aliases))?;
        self.approvals.move_settings();
        self.last.identified.clone_from(open_ids);
        Ok(())
    }

    /// Returns the stuck HTLCs, and notifies the operator of each once.
    fn track_stuck_htlcs(
        &mut self,
        node: &NodeSnapshot,
        own: &OwnRecords,
    ) -> Result<Vec<Pending>, BookError> {
        let open = node.channels.iter().flat_map(|channel| {
            channel.htlcs.iter().filter_map(move |htlc| {
                Some(Pending {
                    channel: channel.id,
                    incoming: htlc.incoming,
                    sat: htlc.sat,
                    expiry: htlc.expiry,
                    since_s: own.pending_since_s(channel.id, htlc, node.info.height, node.now_s)?,
                    is_reported: false,
                })
            })
        });
        let open = open.collect();
        let (new, stuck) = self.approvals.book(|book| {
            book.set_pending_htlcs(open)?;
            let new = book.take_newly_stuck(STUCK_AFTER_S, node.now_s);
            Ok::<_, BookError>((
                new,
                book.stuck_htlcs(STUCK_AFTER_S, node.now_s).copied().collect(),
            ))
        })?;

        for htlc in new {
            let name = node.channel(htlc.channel).map_or("", |channel| channel.name.as_str());
            let hours = u64::from(htlc.expiry.saturating_sub(node.info.height)) / 6;
            // Only the last node that the HTLC has reached can fail it back.
            let holder = if htlc.incoming {
                "it is held by this node or further downstream".to_owned()
            } else {
                format!("it is held by {} or further downstream", display_name(name))
            };
            let text = format!(
                "An HTLC of {} sat has been stuck in the channel with {} for over {} minutes: \
                 {holder}. The channel would be force-closed in about {hours} h, at block {}",
                thousands(htlc.sat),
                display_name(name),
                STUCK_AFTER_S / 60,
                htlc.expiry
            );
            self.report("htlc_hangs", text);
        }
        Ok(stuck)
    }
}
