//! The earlier public API, for circular payments only, implemented on [`debal_liquidity`].

pub mod look;

/// The approval queue and the result of the last pass.
pub mod desk {
    pub use crate::approvals::*;
}

/// The verdict on each channel's need.
pub mod judge {
    pub use crate::survey::*;
}

/// Runs the liquidity manager's passes on a node.
pub mod keeper {
    pub use crate::runner::*;
}

/// The mode and limits of automatic rebalancing.
pub mod terms {
    pub use crate::config::*;
}

use crate::approvals::{ApprovalQueue, NotOpen, Picture};
use crate::book::{Book, BookError};
use crate::config::{Mode, Terms, part};
use crate::quote::RouteSearch;
use crate::runner::{Done, Keeper, KeeperError, StateSource};
use crate::snapshot::NodeSnapshot;
use crate::survey::{Assessment, Survey, Verdict, VerdictDetails};
use debal_fees::worth::Worth;
use debal_fees::{NodeState, Rules};
use debal_liquidity::{Method, Need, Origin, Policy, Proposal, Quote, Source, Spent};
use debal_rebalance::RoutingHistory;
use debal_rebalance::engine::node::Channel;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// A circular rebalance that would earn more than it costs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refill {
    /// The id in the approval queue.
    pub id: String,
    /// The source channel.
    pub from: u64,
    /// The destination channel, which gains local balance.
    pub to: u64,
    /// The aliases of the source and destination peers.
    pub names: [String; 2],
    /// The destination peer's public key, in hex.
    pub peer: String,
    /// The amount, in sat.
    pub sat: u64,
    /// The maximum fee rate, in ppm.
    pub max_ppm: u64,
    /// The fee rate of the cheapest known route, in ppm.
    pub about_ppm: u64,
    /// The expected additional fee income of the source and destination channels together.
    pub gain_msat: u64,
    /// The human-readable justification.
    pub why: String,
    /// When the rebalance was proposed, in Unix seconds.
    pub made_s: u64,
    /// Whether the operator approved it.
    pub approved: bool,
}

impl Refill {
    /// The maximum routing fee.
    #[must_use]
    pub fn cost_msat(&self) -> u64 {
        part(self.sat.saturating_mul(1_000), u32::try_from(self.max_ppm).unwrap_or(u32::MAX))
    }

    /// A human-readable description.
    #[must_use]
    pub fn what(&self) -> String {
        let sat = debal_rebalance::show::thousands(self.sat);
        let [from, to] = &self.names;
        format!("Move {sat} sat from {from} to {to}")
    }

    pub(crate) fn queue(book: &debal_liquidity::Book) -> Vec<Self> {
        Self::circular(book.waiting().chain(book.approved()))
    }

    fn circular<'a>(proposals: impl IntoIterator<Item = &'a Proposal>) -> Vec<Self> {
        let all = proposals.into_iter();
        all.filter(|it| it.quote.method == Method::Circular).map(Self::from).collect()
    }
}

impl From<&Proposal> for Refill {
    fn from(proposal: &Proposal) -> Self {
        let Proposal { need, quote, .. } = proposal;
        let source = quote.source.as_ref().map(|source| source.alias.clone());
        Self {
            id: proposal.id.clone(),
            from: quote.source_id(),
            to: need.channel,
            names: [source.unwrap_or_default(), need.alias.clone()],
            peer: need.peer.clone(),
            sat: quote.amount_sat,
            max_ppm: quote.max_ppm(),
            about_ppm: quote.cost_ppm(),
            gain_msat: proposal.gain_msat,
            why: proposal.why.clone(),
            made_s: proposal.made_s,
            approved: proposal.approved,
        }
    }
}

impl From<&Refill> for Proposal {
    fn from(refill: &Refill) -> Self {
        let Refill { id, names: [source, target], why, .. } = refill.clone();
        let mut need = Need::new(refill.to, refill.sat, refill.gain_msat);
        (need.peer, need.alias, need.fee_limit_ppm) = (refill.peer.clone(), target, refill.max_ppm);
        let cost_msat = refill.sat.saturating_mul(refill.about_ppm).div_ceil(1_000);
        let quote = Quote::new(Method::Circular, refill.sat, cost_msat, refill.cost_msat());
        let quote = quote.with_source(Source::new(refill.from, source, 0));
        let mut proposal = Self::new(need, quote, refill.gain_msat, refill.made_s);
        (proposal.id, proposal.why, proposal.approved) = (id, why, refill.approved);
        proposal
    }
}

/// The remaining amount of the tightest budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Left {
    /// The unspent amount of the tightest fee budget.
    pub msat: u64,
    /// Which fee budget is the tightest: `budget_hour`, `budget_day` or `budget_peer`.
    pub code: &'static str,
    /// The full size of the tightest fee budget.
    pub of_msat: u64,
}

impl Book {
    /// Fees of the last hour and the last day, including reservations.
    #[must_use]
    pub fn spent_msat(&self, now_s: u64) -> [u64; 2] {
        let spent = self.read().spent(now_s);
        [spent.hour_msat, spent.day_msat]
    }

    fn with_cycle_fees(&self, [hour_msat, day_msat]: [u64; 2]) -> debal_liquidity::Book {
        let mut book = self.read().clone();
        book.mirror_cycle_fees(Spent::new(hour_msat, day_msat));
        book
    }

    /// The remaining budget for a peer's channels. `elsewhere` are fees of the last hour and day
    /// that other methods paid from the same budget.
    #[must_use]
    pub fn left(&self, terms: &Terms, peer: &str, elsewhere: [u64; 2], now_s: u64) -> Left {
        let (book, limits) = (self.with_cycle_fees(elsewhere), Policy::from(terms).limits);
        let left = book.remaining(&limits, Method::Circular, peer, now_s);
        Left { msat: left.msat, code: left.limit.code(), of_msat: left.limit_msat }
    }

    /// Reserves a fee. The payment must not be sent before this returns.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn set_aside(&mut self, peer: &str, msat: u64, now_s: u64) -> Result<u64, BookError> {
        self.update(|book| book.record(Method::Circular, peer, msat, now_s))
    }

    /// Replaces a reservation with the payment's actual cost.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn paid(&mut self, id: u64, msat: u64) -> Result<(), BookError> {
        self.update(|book| book.set_cost(id, msat))
    }

    /// Records the outcome of a rebalance between two channels.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn ended(&mut self, refill: &Refill, moved: bool, now_s: u64) -> Result<(), BookError> {
        self.update(|book| {
            book.note_attempt(Method::Circular, (refill.from, refill.to), moved, now_s);
            book.withdraw(&refill.id);
        })
    }

    /// Seconds until a circular payment may go from one channel to another.
    #[must_use]
    pub fn rests_s(&self, from: u64, to: u64, cooldown_s: u64, now_s: u64) -> u64 {
        self.read().cooldown_left_s(Method::Circular, (from, to), cooldown_s, now_s)
    }

    /// Updates the approval queue with the proposals of a pass.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn propose(&mut self, found: &[Refill], mode: Mode, now_s: u64) -> Result<(), BookError> {
        let mut policy = Policy::default();
        policy.mode = mode;
        let found: Vec<Proposal> = found.iter().map(Proposal::from).collect();
        self.update(|book| book.propose(&found, &policy, now_s))
    }

    /// Circular rebalances that await approval.
    pub fn waiting(&self) -> impl Iterator<Item = &Refill> {
        self.circular_proposals.iter().filter(|refill| !refill.approved)
    }

    /// Approved circular rebalances, oldest first.
    pub fn approved(&self) -> impl Iterator<Item = &Refill> {
        self.circular_proposals.iter().filter(|refill| refill.approved)
    }

    /// Approves or declines a rebalance; `None` if no pending one has that id.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn decide(&mut self, id: &str, yes: bool, now_s: u64) -> Result<Option<Refill>, BookError> {
        self.update(|book| book.decide(id, yes, now_s).as_ref().map(Refill::from))
    }
}

impl ApprovalQueue {
    /// Stores the snapshot and the proposals of a pass.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn seen(&self, picture: Picture, found: Vec<Refill>) -> Result<(), BookError> {
        // `picture` does not say whether a channel's rebalance is held up, so infer that from the
        // channel's status code.
        let details = picture.channels.iter().map(|(channel, verdict)| {
            let idle = ["balanced", "no_demand", "members", "in_progress"].contains(&verdict.code);
            (channel.id, VerdictDetails { blocked: !idle, ..VerdictDetails::default() })
        });
        let details = details.collect();
        self.publish(picture, found.iter().map(Proposal::from).collect(), details, Vec::new())
    }

    /// Approves or declines a proposed circular payment.
    ///
    /// # Errors
    /// [`NotOpen`].
    pub fn decide(&self, id: &str, yes: bool, now_s: u64) -> Result<Refill, NotOpen> {
        self.resolve(id, yes, now_s).map(|proposal| Refill::from(&proposal))
    }
}

impl Keeper<'_> {
    /// Runs a pass, and returns the circular payments that it proposes.
    ///
    /// # Errors
    /// [`KeeperError`]; the previous snapshot stays in the queue.
    pub async fn pass(
        &mut self,
        source: &mut dyn StateSource,
        now_s: u64,
    ) -> Result<Vec<Refill>, KeeperError> {
        Ok(Refill::circular(&self.plan(source, now_s).await?))
    }

    /// Pays a proposed circular rebalance.
    ///
    /// # Errors
    /// [`KeeperError`]; any amount that may have been spent stays reserved.
    pub async fn refill(&mut self, refill: &Refill, now_s: u64) -> Result<Done, KeeperError> {
        self.pay_circular(&Proposal::from(refill), now_s).await
    }
}

/// The inputs for evaluating a channel.
pub struct Sight<'a> {
    /// The configured limits.
    pub terms: &'a Terms,
    /// The snapshot of the node.
    pub look: &'a NodeSnapshot,
    /// The node's state for the fee rules, with settled and failed forwards.
    pub state: &'a NodeState,
    /// The node's fee rules.
    pub rules: &'a Rules,
    /// Earlier rebalances and their costs.
    pub book: &'a Book,
    /// Channels with a stuck HTLC.
    pub stuck: &'a BTreeSet<u64>,
    /// Channels that group cycles can rebalance at no cost.
    pub provided: &'a BTreeSet<u64>,
    /// Fees that other methods paid from the same budget in the last hour and day, in msat.
    pub elsewhere: [u64; 2],
}

impl Sight<'_> {
    fn survey(&self) -> Survey<'_> {
        let Self { terms, look, state, rules, stuck, .. } = *self;
        let book = self.book.with_cycle_fees(self.elsewhere);
        Survey::new(terms, Policy::from(terms).into(), look, (rules, state), book, stuck.clone())
    }

    /// The amount that a channel may provide as a source.
    #[must_use]
    pub fn spare_sat(&self, channel: &Channel) -> u64 {
        let survey = self.survey();
        survey.policy.spare_sat(&survey.state_of(channel))
    }

    /// The value of moving `sat` into a channel, or out of it if negative.
    ///
    /// # Errors
    /// A message if the value cannot be computed.
    pub fn worth(&self, chan_id: u64, sat: i64) -> Result<Worth, String> {
        self.survey().worth(chan_id, sat)
    }

    /// Decides whether a channel needs a rebalance, without regard to its cost.
    #[must_use]
    pub fn judge(&self, channel: &Channel) -> Verdict {
        let (mut assessment, need) = self.survey().assess(channel);
        if need.is_some() && self.provided.contains(&channel.id) {
            assessment.verdict.wish = None;
            assessment.left_to_cycles();
        }
        assessment.verdict
    }

    /// Finds profitable rebalances into `to`, and records any obstacle in the verdict. `state` is
    /// the directory of the routing history.
    ///
    /// # Errors
    /// A message if the route search fails.
    pub async fn quote(
        &self,
        to: &Channel,
        verdict: &mut Verdict,
        state: Option<PathBuf>,
    ) -> Result<Vec<Refill>, String> {
        let (survey, Some(wish)) = (self.survey(), verdict.wish) else { return Ok(Vec::new()) };
        let need =
            survey.policy.need(&survey.state_of(to), Origin::Demand, wish.sat, wish.gain_msat);
        let history = RoutingHistory::read(state.as_deref(), &survey.node.info);
        let quotes =
            survey.circular_quotes(&need, &mut RouteSearch::new(history, Vec::new())).await?;
        let mut assessment = Assessment { verdict: verdict.clone(), ..Assessment::default() };
        let proposals = survey.decide(to, &need, quotes, &mut assessment);
        *verdict = assessment.verdict;
        Ok(Refill::circular(&proposals))
    }
}

/// Reports on proposals, budgets and the last pass.
impl crate::ApprovalQueue {
    /// The proposals that await approval, and those that only the mode `observe` holds back.
    #[must_use]
    pub fn approvals(&self) -> Value {
        json!(self.proposals())
    }

    /// Adds the mode, budgets, fees paid and results of the last pass to a JSON status.
    pub fn tell(&self, status: &mut Value, now_s: u64) {
        let own = self.status(now_s);
        status["mode"] = json!(own.mode);
        status["waiting"] = json!(own.waiting);
        status["budget_hour_msat"] = json!(own.budget_hour_msat);
        status["budget_day_msat"] = json!(own.budget_day_msat);
        status["trouble"] = json!(own.trouble);
        status["payback"] = json!(own.payback);
        for (field, msat) in
            [("fees_hour_msat", own.fees_hour_msat), ("fees_day_msat", own.fees_day_msat)]
        {
            status[field] = json!(status[field].as_u64().unwrap_or(0).saturating_add(msat));
        }
        if own.looked_unix_ms.is_some() {
            status["alias"] = json!(own.alias);
            status["height"] = json!(own.height);
            status["looked_unix_ms"] = json!(own.looked_unix_ms);
            status["hanging"] = json!(own.hanging);
        }
    }

    /// The status of each channel, as JSON.
    #[must_use]
    pub fn channels(&self) -> Vec<Value> {
        self.state().channel_statuses().iter().map(|channel| json!(channel)).collect()
    }

    /// The last pass's decision for a channel and any obstacle to it, as JSON.
    #[must_use]
    pub fn why(&self, id: debal_types::ChannelId) -> Option<Value> {
        self.explain(id).map(|explained| json!(explained))
    }
}
