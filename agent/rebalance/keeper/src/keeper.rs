//! One pass over the node: needs, quotes of every method, and the choice among them.

use crate::book::{BookError, Pending};
use crate::desk::{ApprovalQueue, Picture};
use crate::group::{Bidding, GroupOffers, GroupTerms};
use crate::judge::{Assessment, Survey, plain, rename};
use crate::look::{GraphCache, LONG_S, Look};
use crate::payback::{self, ChannelPayback};
use crate::quote::RouteSearch;
use crate::requests::Decisions;
use async_trait::async_trait;
use debal_fees::{NodeState, Rules};
use debal_liquidity::{
    Method, Need, Outcome, PROPOSAL_TTL_S, Proposal, Quote, Reason, Spent, thousands,
};
use debal_rebalance::node::{Channel, Graph, Node};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Route searches in one pass; other channels come in the next ones.
const SEARCHES_MAX: usize = 8;

/// An error that aborted a pass or a rebalance.
#[derive(Debug, thiserror::Error)]
pub enum KeeperError {
    /// The node.
    #[error("{0}")]
    Node(String),
    /// The [`StateSource`] failed.
    #[error("{0}")]
    Eyes(String),
    /// The book.
    #[error(transparent)]
    Book(#[from] BookError),
}

/// The former name of [`KeeperError`].
pub use KeeperError as Trouble;

/// The inputs of a pass other than balances and the graph: fee rules, forwards, and the quotes of
/// cycles and swaps.
#[async_trait(?Send)]
pub trait StateSource {
    /// The fee rules and the node's state, with recent settled and failed forwards.
    ///
    /// # Errors
    /// A human-readable message.
    async fn state(&mut self, now_s: u64) -> Result<(Arc<Rules>, NodeState), String>;

    /// The forecast time until each channel is depleted, where there is one. It follows
    /// [`Self::state`].
    fn times_to_depletion(&mut self, _channels: &[Channel]) -> BTreeMap<u64, Duration> {
        BTreeMap::new()
    }

    /// By channel: the amount that settled forwards have taken from it in the last [`SALES_DAYS`],
    /// as far as that is known beyond the state's forwards. It follows [`Self::state`].
    fn sales_sat(&mut self) -> BTreeMap<u64, u64> {
        BTreeMap::new()
    }

    /// The node's fees in the last [`debal_liquidity::payback::INCOME_DAYS`], if they are known
    /// beyond the state's forwards. It follows [`Self::state`].
    #[doc(hidden)]
    fn income_msat(&mut self, _now_s: u64) -> Option<u64> {
        None
    }

    /// The quotes of methods other than circular payments, or their reasons for not quoting.
    async fn quotes(&mut self, _need: &Need) -> Vec<Result<Quote, Reason>> {
        Vec::new()
    }

    /// Channels that group cycles will rebalance at no cost. Each counts as a free quote.
    async fn provided(&mut self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    /// The cost of group cycles in the last hour and day.
    async fn elsewhere(&mut self) -> [u64; 2] {
        [0, 0]
    }

    /// The terms of the node's group, if its cycles are forwarded ones.
    async fn group(&mut self) -> Option<GroupTerms> {
        None
    }

    /// Takes the offers for that group, and the graph if this pass has read it anew.
    fn offer(&mut self, _offers: GroupOffers, _graph: Option<&Graph>) {}
}

/// The period in which a channel's settled forwards make its failed ones credible.
pub const SALES_DAYS: u32 = 90;

/// The former name of [`StateSource`].
pub use StateSource as Eyes;

/// An event to report to the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct News {
    /// Stable name.
    pub kind: &'static str,
    /// A human-readable message.
    pub text: String,
}

/// The result of a circular payment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Done {
    /// The amount that arrived.
    pub moved_msat: u64,
    /// The fee.
    pub fee_msat: u64,
    /// The reason, if nothing moved.
    pub why: Option<String>,
}

/// Runs the liquidity manager's passes on one node.
pub struct Keeper<'a> {
    /// The state shared with the operator.
    pub desk: Arc<ApprovalQueue>,
    /// The node; in `observe` it is only read.
    pub node: &'a dyn Node,
    /// The directory for routing history and open payments.
    pub state: Option<PathBuf>,
    /// Receives events.
    pub tell: Box<dyn FnMut(News) + 'a>,
    /// The maximum age of the cached public graph, in seconds.
    pub graph_s: u64,
    /// State from the previous pass.
    pub last: Last,
}

/// State carried from one pass to the next.
#[derive(Debug, Default)]
pub struct Last {
    graph: GraphCache,
    /// When a channel was last priced and no rebalance was found.
    misses: BTreeMap<u64, u64>,
    bidding: Bidding,
    /// The size and the time of the graph that the group was last given.
    shared_graph: Option<(usize, u64)>,
    /// The open channels when their other ids were last read.
    identified: BTreeSet<u64>,
}

/// A channel during a pass.
struct Assessed<'a> {
    channel: &'a Channel,
    assessment: Assessment,
    need: Option<Need>,
}

impl Keeper<'_> {
    pub(crate) fn report(&mut self, kind: &'static str, text: String) {
        (self.tell)(News { kind, text });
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
        let look = self.last.graph.look(self.node, self.graph_s, now_s).await;
        let look = look.map_err(|error| KeeperError::Node(error.to_string()))?;
        self.close_interrupted(&look.info.key, now_s)?;
        let open_ids = look.channels.iter().map(|channel| channel.id).collect();
        self.follow_channels(&open_ids).await?;
        let (rules, mut state) = source.state(now_s).await.map_err(KeeperError::Eyes)?;
        rename(&mut state, &open_ids);
        self.follow_forwards(&mut state);
        let [hour_msat, day_msat] = source.elsewhere().await;
        let hanging = self.watch(&look)?;
        let desk = Arc::clone(&self.desk);
        let income_msat = source.income_msat(now_s);
        let book = desk.update(|book| {
            book.limit_times(now_s);
            payback::credit_sales(book, &look.channels, &state, income_msat, now_s);
            book.mirror_cycle_fees(Spent::new(hour_msat, day_msat));
            book.clone()
        })?;
        let stuck = hanging.iter().map(|one| one.channel).collect();
        let mut survey =
            Survey::new(desk.terms(), desk.policy(), &look, (&rules, &state), book, stuck);
        survey.advisor = desk.advisor();
        survey.sales_sat = self.follow_sales(source.sales_sat());
        survey.find_requests(&source.times_to_depletion(&look.channels));
        let assess = |channel| {
            let (assessment, need) = survey.assess(channel);
            Assessed { channel, assessment, need }
        };
        let mut assessed: Vec<Assessed<'_>> = look.channels.iter().map(assess).collect();
        let offered = assessed.iter().filter(|one| !survey.only_takes_surplus(one.channel));
        let needs: BTreeMap<u64, Need> =
            offered.filter_map(|entry| Some((entry.channel.id, entry.need.clone()?))).collect();
        let group = source.group().await;
        if let Some(terms) = &group {
            self.last.bidding.begin(terms, &needs.keys().copied().collect(), now_s);
        }
        let mut proposals = self.choose_all(&survey, source, group.as_ref(), &mut assessed).await?;
        proposals.sort_by_key(|proposal| Reverse(proposal.net_msat()));
        let version = group.as_ref().map(|_| (look.graph.edges.len(), self.last.graph.read_s));
        let fresh = std::mem::replace(&mut self.last.shared_graph, version) != version;
        let mut asks_ppm = BTreeMap::new();
        if let Some(terms) = &group {
            let offers = self.last.bidding.offers(&survey, terms, &needs);
            asks_ppm = offers.asks_ppm();
            source.offer(offers, fresh.then_some(&look.graph));
        }
        self.report_payback(&survey, &assessed)?;
        let mut channels = Vec::new();
        let mut grounds = BTreeMap::new();
        for Assessed { channel, assessment, .. } in assessed {
            channels.push((channel.clone(), assessment.verdict));
            grounds.insert(channel.id, assessment.grounds);
        }
        let decisions = Decisions { channels: &channels, proposals: &proposals, asks_ppm };
        let requests = survey.answer_requests(&decisions);
        let picture = Picture { info: look.info.clone(), channels, hanging, at_s: now_s };
        desk.publish(picture, proposals.clone(), grounds, requests)?;
        self.last.graph.keep(look);
        Ok(proposals)
    }

    fn report_payback(
        &mut self,
        survey: &Survey<'_>,
        assessed: &[Assessed<'_>],
    ) -> Result<(), BookError> {
        let channels: Vec<ChannelPayback<'_>> = (assessed.iter())
            .map(|Assessed { channel, assessment, .. }| ChannelPayback {
                channel,
                blocked_by: assessment.grounds.payback,
            })
            .collect();
        let now_s = survey.look.now_s;
        let events = self
            .desk
            .update(|book| payback::take_events(book, &survey.policy, &channels, now_s))?;
        events.into_iter().for_each(&mut self.tell);
        Ok(())
    }

    /// Applies the settings to channels whose ids have changed, before anything is decided on them.
    async fn follow_channels(&mut self, open_ids: &BTreeSet<u64>) -> Result<(), KeeperError> {
        if self.last.identified == *open_ids {
            return Ok(());
        }
        let aliases = self.node.channel_aliases().await;
        let mut aliases = aliases.map_err(|error| KeeperError::Node(error.to_string()))?;
        // An id that has changed since the channels were listed belongs to the next pass.
        aliases.retain(|channel| open_ids.contains(&channel.id));
        self.desk.book(|book| book.observe_channels(&aliases))?;
        let policy = self.desk.policy();
        let has_moved = |id| self.desk.book(|book| book.channel_ids().current(id) != id);
        if policy.settings.channel_ids().any(has_moved) {
            self.desk.update_policy(|_| {});
        }
        self.last.identified.clone_from(open_ids);
        Ok(())
    }

    /// Counts forwards under an alias or an earlier id as demand of the channel's current id.
    fn follow_forwards(&self, state: &mut NodeState) {
        let ids = self.desk.book(|book| book.channel_ids().clone());
        for forward in &mut state.node.forwards {
            forward.chan_id_in = ids.current(forward.chan_id_in);
            forward.chan_id_out = ids.current(forward.chan_id_out);
        }
        for failed in &mut state.node.failed_forwards {
            failed.chan_id_out = ids.current(failed.chan_id_out);
        }
    }

    /// Sums the sales under each channel's current id.
    fn follow_sales(&self, sales_sat: BTreeMap<u64, u64>) -> BTreeMap<u64, u64> {
        let mut current: BTreeMap<u64, u64> = BTreeMap::new();
        self.desk.book(|book| {
            for (id, sat) in sales_sat {
                let sum = current.entry(book.channel_ids().current(id)).or_default();
                *sum = sum.saturating_add(sat);
            }
        });
        current
    }

    async fn choose_all(
        &mut self,
        survey: &Survey<'_>,
        source: &mut dyn StateSource,
        group: Option<&GroupTerms>,
        assessed: &mut [Assessed<'_>],
    ) -> Result<Vec<Proposal>, KeeperError> {
        let (now_s, provided) = (survey.look.now_s, source.provided().await);
        let search = &mut RouteSearch::new(self.node.hop_results().await);
        let needy = assessed.iter_mut().filter_map(|it| Some((it.need.take()?, it)));
        let mut needy: Vec<(Need, &mut Assessed<'_>)> = needy.collect();
        // Channels whose last search failed go last, so that they cannot starve the others.
        let Last { misses, bidding, .. } = &mut self.last;
        // Those that the group has left unserved, and that have a route, go first.
        let falls_back = |id: &u64| group.is_some_and(|it| it.planned.contains(id));
        misses.retain(|id, _| !(falls_back(id) && bidding.has_route(*id)));
        misses.retain(|id, _| needy.iter().any(|(need, _)| need.channel == *id));
        needy.sort_by_key(|(need, _)| {
            (misses.get(&need.channel).copied(), Reverse(need.value_msat))
        });
        let (mut proposals, mut searches, mut cycles_expected) = (Vec::new(), 0, BTreeSet::new());
        for (need, Assessed { channel, assessment, .. }) in needy {
            let serving = survey.book.serving(need.channel, now_s).map(|it| it.method);
            if let Some(method) = serving.filter(|method| *method != Method::Cycle) {
                assessment.reject(&[Reason::InProgress(method)]);
                continue;
            }
            let mut answers = source.quotes(&need).await;
            let free = Quote::new(Method::Cycle, need.amount_sat, 0, 0);
            answers.extend(provided.contains(&need.channel).then(|| Ok(free.clone())));
            if serving.is_some() && answers.iter().flatten().any(|it| it.method == Method::Cycle) {
                cycles_expected.insert(need.channel);
                assessment.left_to_cycles();
                continue;
            }
            // No route beats a free cycle for the whole amount, and without a graph there is none.
            if !answers.contains(&Ok(free)) && !survey.look.graph.edges.is_empty() {
                if searches == SEARCHES_MAX {
                    cycles_expected.extend(group.map(|_| need.channel));
                    assessment.reject(&[Reason::Deferred]);
                    continue;
                }
                searches += 1;
                let routes = survey.circular_quotes(&need, search, self.state.as_deref()).await;
                answers.splice(0..0, routes.map_err(KeeperError::Node)?);
            }
            if answers.is_empty() {
                let text = "the node has no public graph".to_owned();
                answers.push(Err(Reason::NoRoute { code: "no_way", text }));
            }
            if let Some(terms) = group.filter(|terms| terms.takes_need(survey, channel)) {
                bidding.searched(need.channel, &answers, now_s);
                let Some(turn) = bidding.answers((survey, terms), (channel, &need), answers) else {
                    cycles_expected.insert(need.channel);
                    misses.insert(need.channel, now_s);
                    assessment.left_to_cycles();
                    continue;
                };
                answers = turn;
            }
            let chosen = survey.decide(channel, &need, answers, assessment);
            let offered =
                group.is_some() && chosen.iter().all(|it| it.quote.method == Method::Cycle);
            misses.remove(&need.channel);
            misses.extend((chosen.is_empty() || offered).then_some((need.channel, now_s)));
            proposals.extend(chosen);
        }
        self.release_cycles(&cycles_expected, now_s)?;
        Ok(proposals)
    }

    /// Withdraws approved prices for cycles that have expired or are no longer expected.
    fn release_cycles(&self, expected: &BTreeSet<u64>, now_s: u64) -> Result<(), BookError> {
        self.desk.update(|book| {
            let cycles: Vec<_> =
                book.reservations().filter(|it| it.method == Method::Cycle).collect();
            for held in cycles {
                let expired = held.at_s.saturating_add(PROPOSAL_TTL_S) <= now_s;
                if expired || !expected.contains(&held.channel) {
                    book.finish(held.id, Outcome::Released, now_s);
                }
            }
        })
    }

    /// Finds HTLCs that hang, and says each once.
    fn watch(&mut self, look: &Look) -> Result<Vec<Pending>, BookError> {
        let since_s = look.now_s;
        let open = look.channels.iter().flat_map(|channel| {
            let pending = move |htlc: &debal_rebalance::node::OpenHtlc| Pending {
                channel: channel.id,
                incoming: htlc.incoming,
                sat: htlc.sat,
                expiry: htlc.expiry,
                since_s,
                told: false,
            };
            channel.open.iter().map(pending)
        });
        let open = open.collect();
        let (new, all) = self.desk.book(|book| {
            book.see(open)?;
            let new = book.news_of_hanging(LONG_S, look.now_s);
            Ok::<_, BookError>((new, book.hanging(LONG_S, look.now_s).copied().collect()))
        })?;
        for one in new {
            let name = look.channel(one.channel).map_or("", |channel| channel.name.as_str());
            let hours = u64::from(one.expiry.saturating_sub(look.info.height)) / 6;
            // Who has the HTLC last has to give it back.
            let who = if one.incoming {
                "it is held by this node or further downstream".to_owned()
            } else {
                format!("it is held by {} or further downstream", plain(name))
            };
            let text = format!(
                "An HTLC of {} sat has been stuck in the channel with {} for over {} minutes: \
                 {who}. The channel would be force-closed in about {hours} h, at block {}",
                thousands(one.sat),
                plain(name),
                LONG_S / 60,
                one.expiry
            );
            self.report("htlc_hangs", text);
        }
        Ok(all)
    }
}
