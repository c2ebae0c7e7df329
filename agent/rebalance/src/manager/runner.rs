//! Reads the node for a pass, and reports the pass's events.

use crate::RoutingHistory;
use crate::engine::Payer;
use crate::manager::approvals::ApprovalQueue;
use crate::manager::book::{BookError, Pending};
use crate::manager::graph::{GraphCache, GraphVersion};
use crate::manager::pass::{Decided, Decision, Fees, Inputs, Memory, NoQuotes, OwnRecords, Pass};
use crate::manager::snapshot::{NodeSnapshot, STUCK_AFTER_S};
use crate::manager::survey::display_name;
use crate::search::run::count_open;
use debal_fees::{NodeState, Rules};
use debal_liquidity::thousands;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

/// An error that aborted a pass or a rebalance.
#[derive(Debug, thiserror::Error)]
pub enum PassError {
    /// A call to the node, a route search or a payment failed.
    #[error("{0}")]
    Node(String),
    /// The fee rules, the forwards or the node's own payments could not be read.
    #[error("{0}")]
    State(String),
    /// The file of budgets and proposals could not be read or written.
    #[error(transparent)]
    Book(#[from] BookError),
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
    /// Whether that reason is an error of our own node, which no other route would avoid.
    pub is_refused_by_node: bool,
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
    /// The version of the graph that was last read.
    read_graph: Option<GraphVersion>,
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

impl<'a> LiquidityManager<'a> {
    pub(crate) fn report(&mut self, kind: &'static str, text: String) {
        (self.on_event)(Event { kind, text });
    }

    /// Reads the balances and the graph.
    ///
    /// # Errors
    /// [`PassError`]; the previous snapshot stays in the queue.
    pub async fn read(&mut self, now_s: u64) -> Result<NodeSnapshot, PassError> {
        self.last.graph.set_max_age(self.graph_s);
        let node = NodeSnapshot::with_cache(self.node, &self.last.graph, now_s).await;
        self.last.read_graph = Some(self.last.graph.version(now_s));
        if node.is_err() {
            self.last.memory.outages.note_node_down();
        }
        let node = node.map_err(|error| PassError::Node(error.to_string()))?;

        self.close_interrupted(&node.info.key, now_s)?;
        self.follow_channels(&node.channels.iter().map(|channel| channel.id).collect()).await?;
        Ok(node)
    }

    /// Builds a pass's inputs from the snapshot of [`Self::read`], the fee rules, the fee state and
    /// the manager's own records. The caller fills in the remaining fields, and must read the
    /// group's terms last.
    ///
    /// # Errors
    /// The book cannot be written.
    pub async fn inputs<'n>(
        &mut self,
        node: &'n mut NodeSnapshot,
        rules: &'n Rules,
        state: NodeState,
        own_records: OwnRecords,
    ) -> Result<Inputs<'n>, PassError> {
        node.mark_closing(&state);
        let node = &*node;
        let directory = self.state.clone();

        Ok(Inputs {
            is_graph_syncing: self.last.graph.is_syncing(),
            stuck_htlcs: self.track_stuck_htlcs(node, &own_records)?,
            own_records,
            policy_of_terms: Some(self.approvals.policy()),
            has_open_payments: (directory.as_deref())
                .is_some_and(|directory| count_open(directory, &node.info.key) > 0),
            stuck_cycles: self.approvals.stuck_cycles(),
            hop_results: self.node.hop_results().await,
            routing_history: RoutingHistory::read(directory.as_deref(), &node.info),
            ..Inputs::new(node, rules, state)
        })
    }

    /// Decides the rebalances and offers that follow from `fees`, without IO.
    ///
    /// # Errors
    /// The route search has failed.
    pub async fn decide(&mut self, pass: Pass<'_>, fees: Fees) -> Result<Decided, PassError> {
        pass.decide(fees, &mut self.last.memory, &mut NoQuotes).await
    }

    /// Stores a pass's result for the operator, and reports its events.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn store(&mut self, decided: Decided) -> Result<Decision, PassError> {
        let mut decision = decided.store(&self.approvals)?;
        decision.events.drain(..).for_each(&mut self.on_event);

        // The graph is sent to the planner only along with offers. A pass without offers forgets
        // the version that was sent, so that the next offers bring the graph again.
        let graph = self.last.read_graph.filter(|_| decision.offers.is_some());
        decision.is_new_graph = std::mem::replace(&mut self.last.shared_graph, graph) != graph;
        Ok(decision)
    }

    /// Detects channels whose ids have changed, and moves their settings to the new ids.
    async fn follow_channels(&mut self, open_ids: &BTreeSet<u64>) -> Result<(), PassError> {
        if self.last.identified == *open_ids {
            return Ok(());
        }
        let aliases = self.node.channel_aliases().await;
        let mut aliases = aliases.map_err(|error| PassError::Node(error.to_string()))?;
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
