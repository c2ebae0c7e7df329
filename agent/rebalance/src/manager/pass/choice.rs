//! Collects the quotes for each need of a pass, and chooses the rebalances to propose.

use super::{Assessed, Memory, Quoter};
use crate::engine::node::LocalChannel;
use crate::manager::offers::GroupTerms;
use crate::manager::quote::RouteSearch;
use crate::manager::room::RoomRefusal;
use crate::manager::runner::PassError;
use crate::manager::survey::{Assessment, Survey};
use debal_liquidity::status::Obstacle;
use debal_liquidity::{Method, Need, Proposal, Quote, Reason};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The maximum number of route searches in one pass. Further channels wait for later passes.
const SEARCHES_MAX: usize = 8;
/// The maximum number of additional route searches in one pass for making room: moving balance out
/// of channels that are too full to receive, into another channel.
const ROOM_SEARCHES_MAX: usize = 4;

/// The quotes of each rebalancing method, or its reason for having none.
type QuoteResults = Vec<Result<Quote, Reason>>;

/// The state of one pass while it chooses rebalances.
pub(super) struct Chooser<'a, 's, 'q> {
    pub(super) survey: &'a Survey<'s>,
    pub(super) group: Option<&'a GroupTerms>,
    pub(super) prospective_group: Option<&'a GroupTerms>,
    pub(super) quoter: &'a mut (dyn Quoter + 'q),
    pub(super) routes: RouteSearch,
    pub(super) memory: &'a mut Memory,
    /// The number of needs for which a route has been searched so far.
    pub(super) searches: usize,
    /// The channels that the group's cycles are expected to serve.
    pub(super) cycles_expected: BTreeSet<u64>,
}

impl Chooser<'_, '_, '_> {
    /// Chooses rebalances for all needs, and then one that makes room in the full channels.
    pub(super) async fn choose_all(
        &mut self,
        assessed: &mut [Assessed<'_>],
    ) -> Result<Vec<Proposal>, PassError> {
        let needy = assessed.iter_mut().filter_map(|entry| Some((entry.need.take()?, entry)));
        let mut needy: Vec<(Need, &mut Assessed<'_>)> = needy.collect();

        // `misses` has the time of each channel's last route search that led to no rebalance by the
        // node itself. Removing an entry moves its channel to the front of the order below.
        let Memory { misses, bidding, .. } = &mut *self.memory;
        // Needs that the group has left unserved, and that have a route, go first.
        let falls_back = |id: &u64| self.group.is_some_and(|group| group.planned.contains(id));
        misses.retain(|id, _| !(falls_back(id) && bidding.has_route(*id)));
        misses.retain(|id, _| needy.iter().any(|(need, _)| need.channel == *id));
        // Channels whose last route search failed go last, so that they cannot use up the pass's
        // limited searches.
        needy.sort_by_key(|(need, _)| {
            (misses.get(&need.channel).copied(), Reverse(need.value_msat))
        });

        let mut proposals = Vec::new();
        for (need, Assessed { channel, assessment, .. }) in needy {
            if let Some(results) = self.solo_quotes(&need, assessment).await? {
                proposals.extend(self.choose(channel, &need, results, assessment));
            }
        }

        let room = self.make_room(assessed, &proposals).await?;
        proposals.extend(room);
        Ok(proposals)
    }

    /// Chooses a rebalance that moves balance out of the full channels. A full channel is skipped
    /// if a proposal in `chosen` already uses it as a source.
    async fn make_room(
        &mut self,
        assessed: &mut [Assessed<'_>],
        chosen: &[Proposal],
    ) -> Result<Vec<Proposal>, PassError> {
        let survey = self.survey;
        let now_s = survey.node.now_s;
        let mut full = survey.full_channels();
        full.retain(|id, _| chosen.iter().all(|proposal| proposal.quote.source_id() != *id));
        let misses = &mut self.memory.room_misses;
        if full.is_empty() || survey.node.graph.edges.is_empty() {
            misses.clear();
            return Ok(Vec::new());
        }

        // Only a channel that no other rebalance is filling can be the target.
        let is_unserved = |entry: &&mut Assessed<'_>| {
            let id = entry.channel.id;
            chosen.iter().all(|proposal| proposal.need.channel != id)
                && survey.book.serving(id, now_s).is_none()
        };
        let mut targets: Vec<_> = (assessed.iter_mut().filter(is_unserved))
            .filter_map(|entry| Some((survey.room_need(entry.channel, &full)?, entry)))
            .collect();
        misses.retain(|id, _| targets.iter().any(|(need, _)| need.channel == *id));
        // Among targets without a failed search, the one that will be depleted first is tried
        // first, because it would be refilled next anyway.
        targets.sort_by_key(|(need, entry)| {
            (misses.get(&need.channel).copied(), survey.stock_permille(entry.channel))
        });

        // Take the first target with an acceptable quote, and keep the reason to report if none
        // has.
        let mut refusal = RoomRefusal { reason: Reason::NoTarget, need: None };
        let mut proposals = Vec::new();
        for (need, entry) in targets.into_iter().take(ROOM_SEARCHES_MAX) {
            let quotes = survey.circular_quotes(&need, &mut self.routes).await;
            match survey.choose(
                entry.channel,
                &need,
                quotes.map_err(PassError::Node)?,
                &entry.assessment,
            ) {
                Ok(accepted) => {
                    misses.remove(&need.channel);
                    entry.assessment.accept_for_room(&accepted, &survey.policy);
                    proposals = accepted;
                    break;
                }
                Err(reasons) => {
                    misses.insert(need.channel, now_s);
                    // A setting that stands in the way matters more than a missing route.
                    let is_setting = |reason: &Reason| {
                        matches!(reason, Reason::Payback(_)) || Obstacle::of(reason, 0).is_some()
                    };
                    let reason = reasons.into_iter().next();
                    if let Some(reason) =
                        reason.filter(|reason| refusal.need.is_none() || is_setting(reason))
                    {
                        refusal = RoomRefusal { reason, need: Some(need) };
                    }
                }
            }
        }

        // Record in the verdict of each channel that stays full why it does.
        if !proposals.is_empty() {
            refusal = RoomRefusal { reason: Reason::Deferred, need: None };
            full.retain(|id, _| proposals.iter().all(|proposal| proposal.quote.source_id() != *id));
        }
        for entry in assessed.iter_mut().filter(|entry| full.contains_key(&entry.channel.id)) {
            entry.assessment.refuse_room(refusal.clone());
        }
        Ok(proposals)
    }

    /// Frees the route search's memory, and returns the channels that cycles are expected to serve.
    pub(super) fn finish(self) -> BTreeSet<u64> {
        self.cycles_expected
    }

    /// The quotes of all methods except the group's plans; `None` if the need has to wait.
    async fn solo_quotes(
        &mut self,
        need: &Need,
        assessment: &mut Assessment,
    ) -> Result<Option<QuoteResults>, PassError> {
        let node = self.survey.node;
        let running_method =
            self.survey.book.serving(need.channel, node.now_s).map(|held| held.method);
        if let Some(method) = running_method.filter(|method| *method != Method::Cycle) {
            assessment.reject(&[Reason::InProgress(method)]);
            return Ok(None);
        }

        let mut results = self.quoter.quotes(need).await;
        if !node.graph.edges.is_empty() {
            if self.searches == SEARCHES_MAX {
                self.cycles_expected.extend(self.group.map(|_| need.channel));
                assessment.reject(&[Reason::Deferred]);
                return Ok(None);
            }
            self.searches += 1;
            let routes = self.survey.circular_quotes(need, &mut self.routes);
            results.splice(0..0, routes.await.map_err(PassError::Node)?);
        }

        if results.is_empty() {
            let text = "the node has no public graph".to_owned();
            results.push(Err(Reason::NoRoute { code: "no_way", text }));
        }
        Ok(Some(results))
    }

    /// Leaves a need to the group's cycles while they have priority, or else chooses among quotes.
    fn choose(
        &mut self,
        channel: &LocalChannel,
        need: &Need,
        mut results: QuoteResults,
        assessment: &mut Assessment,
    ) -> Vec<Proposal> {
        let survey = self.survey;
        let now_s = survey.node.now_s;
        let Memory { misses, bidding, preview_bidding, .. } = &mut *self.memory;

        // The cost of rebalancing alone caps the need's bid, so store the quotes: for the actual
        // group, and for the preview of the offers that the node would make after joining one.
        if self.prospective_group.is_some_and(|group| group.takes_need(survey, channel)) {
            preview_bidding.record_search(need.channel, &results, now_s);
        }
        if let Some(group) = self.group.filter(|group| group.takes_need(survey, channel)) {
            bidding.record_search(need.channel, &results, now_s);
            let Some(quotes) =
                bidding.quotes_to_choose_from((survey, group), (channel, need), results)
            else {
                self.cycles_expected.insert(need.channel);
                misses.insert(need.channel, now_s);
                assessment.left_to_cycles();
                return Vec::new();
            };
            results = quotes;
        }

        // A need that loans can serve gets no circular payment until the group's plans release it.
        if let Some(group) = self.group.filter(|group| group.lends_for(survey, channel))
            && !bidding.is_released(group, survey.policy.mode, need.channel)
            && results.iter().flatten().any(|quote| quote.method == Method::Circular)
        {
            misses.insert(need.channel, now_s);
            assessment.left_to_cycles();
            return Vec::new();
        }

        let chosen = survey.decide(channel, need, results, assessment);
        let is_offered = self.group.is_some()
            && chosen.iter().all(|proposal| proposal.quote.method == Method::Cycle);
        if chosen.is_empty() || is_offered {
            misses.insert(need.channel, now_s);
        } else {
            misses.remove(&need.channel);
        }
        chosen
    }
}
