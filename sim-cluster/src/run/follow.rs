//! Fills a run's timeline of elections, requests and cycles from the agents' control sockets. The
//! state of the group is read from a *witness*, which is one running agent on each side of a
//! partition.
//!
//! An agent may be killed at any moment, so a query that fails is skipped. The audit queries again.

use super::testbed::Testbed;
use super::timeline::{LearnedNeed, RequestRecord, Side};
use crate::group::{CycleRow, Goal};
use crate::launch::Agent;
use debal_liquidity::status::PolicyRequest;
use debal_types::ChannelId;
use futures::future::join_all;

/// Records the current epoch in the timeline, and returns the cycles that the agents have reported.
pub(super) async fn poll(testbed: &Testbed<'_>) -> Vec<CycleRow> {
    let timeline = &testbed.session.timeline;
    let last_epoch = timeline.borrow().current_epoch();
    let mut cycles = Vec::new();
    for witness in testbed.witnesses() {
        record_election(testbed, witness).await;
        let Ok(plan) = witness.group_plan().await else {
            testbed.replace_witness(witness.index());
            continue;
        };
        record_summaries(testbed, plan.epoch, plan.summaries());

        // Ignore an empty plan in the first epoch, which began while the members were still paused
        // and did not trust each other yet.
        let is_first =
            timeline.borrow().epochs.first().is_none_or(|first| first.epoch >= plan.epoch);
        if let Some(reason) = plan.empty_reason.filter(|_| !is_first) {
            timeline.borrow_mut().epoch_mut(plan.epoch).empty_reason.get_or_insert(reason);
        }
        cycles.extend(plan.cycles);
    }

    // Each member's requests are read once, when a new epoch has begun.
    let epoch = timeline.borrow().current_epoch();
    if let Some(epoch) = epoch.filter(|_| epoch != last_epoch) {
        let agents = testbed.running_agents().into_iter();
        let readings = join_all(agents.map(|agent| read_member(testbed, agent))).await;
        for MemberReading { requests, lowered_limits } in readings {
            let mut timeline = timeline.borrow_mut();
            let record = timeline.epoch_mut(epoch);
            record.requests.extend(requests);
            record.lowered_limits += lowered_limits;
        }

        // Fetch the recent cycles too, because a cycle may end after the epoch of its plan.
        cycles.extend(testbed.recent_cycles().await);
    }
    for cycle in &cycles {
        timeline.borrow_mut().record_cycle(cycle, &testbed.keys);
    }
    cycles
}

/// Records the highest number of summaries that a witness has held in an epoch.
fn record_summaries(testbed: &Testbed<'_>, epoch: u64, summaries: usize) {
    let mut timeline = testbed.session.timeline.borrow_mut();
    if let Some(record) = timeline.epochs.iter_mut().rfind(|record| record.epoch == epoch) {
        record.summaries = record.summaries.max(summaries);
    }
}

/// Records the current election as a witness sees it, and fetches its certificate once.
async fn record_election(testbed: &Testbed<'_>, witness: &Agent) {
    let Ok(status) = witness.group_status().await else { return };
    let Some(election) = status.election else { return };
    let is_cut_off = testbed.faults.borrow().minority.contains(&witness.index());
    let side = if is_cut_off { Side::Minority } else { Side::Majority };
    let is_certified = election.certificate.is_some();

    let timeline = &testbed.session.timeline;
    let needs_certificate = {
        let mut timeline = timeline.borrow_mut();
        let record = timeline.epoch_mut(status.epoch);
        let is_recorded = record.record_election(side, election);
        is_recorded && is_certified && !record.certificates.contains_key(&side)
    };

    // Fetch the certificate now, because an agent keeps only its last few, and loses them when it
    // restarts.
    if needs_certificate && let Ok(certificate) = witness.certificate(status.epoch).await {
        timeline.borrow_mut().epoch_mut(status.epoch).certificates.insert(side, certificate);
    }
}

#[derive(Default)]
struct MemberReading {
    requests: Vec<RequestRecord>,
    lowered_limits: usize,
}

async fn read_member(testbed: &Testbed<'_>, agent: &Agent) -> MemberReading {
    let node = agent.index();
    let peer_in = |id: u64| {
        let channel = testbed.graph.channels.iter().find(|channel| channel.id.0 == id)?;
        channel.ends.into_iter().find(|end| *end != node)
    };
    let Ok(status) = agent.lone_status().await else { return MemberReading::default() };
    let lowered_limits = status.lowered_limits();
    let has_policy = testbed.session.experiment.agents.recorded.goal == Goal::Earnings;

    let mut records = Vec::new();
    for request in status.requests {
        let learned_need = match request.channel {
            Some(channel) if has_policy => learned_need(agent, channel).await,
            _ => None,
        };
        let peer = request.channel.and_then(|channel| peer_in(channel.0));
        records.push(RequestRecord { node, peer, cause: request.cause, learned_need });
    }
    MemberReading { requests: records, lowered_limits }
}

/// The amounts that the learned policy and the agent's fixed rule would rebalance in a channel.
/// `None` unless the channel is below its target, and the learned policy decides.
async fn learned_need(agent: &Agent, channel: ChannelId) -> Option<LearnedNeed> {
    let advice = agent.explain(channel).await.ok()?.advice?;
    let amount_msat = |need: Option<PolicyRequest>| need.map_or(0, |need| need.amount_msat);

    (advice.decided_by == "learned").then(|| LearnedNeed {
        amount_msat: amount_msat(advice.learned),
        rule_amount_msat: amount_msat(advice.rule),
    })
}
