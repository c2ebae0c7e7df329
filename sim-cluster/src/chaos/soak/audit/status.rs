//! Compares an agent's status, on which all its views are based, with the real balances of idle
//! nodes.

use super::{Audit, MARGIN, THETA};
use crate::chaos::soak::liquidity::{Direction, Liquidity};
use crate::group::Goal;
use crate::measure::ratio;
use debal_liquidity::status::{GroupState, GroupStatus, RingCause, RingState, Status};

/// One agent's status, and the real state at the same time.
pub(crate) struct StatusSample<'a> {
    pub(crate) member: usize,
    pub(crate) status: &'a Status,
    /// The keys of all nodes.
    pub(crate) keys: &'a [String],
    pub(crate) liquidity: &'a Liquidity,
    pub(crate) is_paused: bool,
}

impl Audit<'_> {
    /// Describes what is wrong in a status, if anything: a stale balance or, under the goal
    /// `balance`, a false verdict. A verdict is the status's assessment of how a group is doing.
    pub(crate) fn status_error(&self, sample: &StatusSample<'_>) -> Option<String> {
        let mut groups = sample.status.groups.iter();
        let fault = self.stale_balance(sample).or_else(|| {
            groups
                .find_map(|group| false_verdict(sample, group))
                .filter(|_| self.goal == Goal::Balance)
        })?;
        Some(format!("{} shows {fault}", self.alias(sample.member)))
    }

    fn stale_balance(&self, sample: &StatusSample<'_>) -> Option<String> {
        let StatusSample { member, status, keys, liquidity, .. } = *sample;
        liquidity.directions().filter(|end| end.from == member).find_map(|end| {
            let channels = status.channels.iter().filter(|channel| channel.peer == keys[end.to]);
            let shown_msat = channels.map(|channel| channel.local_msat).sum();
            let shown = ratio(shown_msat, liquidity.capacity_msat(end));
            let actual = liquidity.share(end);

            ((shown - actual).abs() > MARGIN).then(|| {
                let peer = self.alias(end.to);
                format!(
                    "{:.0} % with {peer}, and its node has {:.0} %",
                    100.0 * shown,
                    100.0 * actual
                )
            })
        })
    }
}

fn false_verdict(sample: &StatusSample<'_>, group: &GroupStatus) -> Option<String> {
    let Some(verdict) = &group.verdict else {
        return Some(format!("no verdict for {}", group.label));
    };
    let nodes = group.network().into_iter().flat_map(|network| &network.nodes);
    let members = group.members.iter().map(|member| &member.key);
    let keys: Vec<&String> = nodes.map(|node| &node.key).chain(members).collect();

    let is_inside =
        |end: &Direction| [end.from, end.to].iter().all(|node| keys.contains(&&sample.keys[*node]));
    let below = |share| {
        let ends = sample.liquidity.directions().filter(is_inside);
        ends.filter(move |end| sample.liquidity.share(*end) < share)
    };
    // An agent is only certain to know its own channels.
    let is_short = below(THETA - MARGIN).any(|end| [end.from, end.to].contains(&sample.member));
    let is_balanced = below(THETA + MARGIN).next().is_none();
    let is_complete = group.state == GroupState::Member
        && keys.iter().all(|key| group.members.iter().any(|member| member.key == **key));

    // The fact that contradicts the verdict, if there is one.
    let truth = match verdict.state {
        state if sample.is_paused => (state != RingState::Blocked).then_some("it is paused"),
        _ if verdict.cause == RingCause::Paused => Some("it is not paused"),
        RingState::Working => is_short.then_some("one of its channels stays short"),
        RingState::Forming => is_complete.then_some("all have joined"),
        // Accept this cause whenever a member is offline, because every cycle might need that
        // member.
        _ if verdict.cause == RingCause::Offline
            && group.members.iter().any(|member| !member.online) =>
        {
            None
        }
        _ => (is_balanced && is_complete).then_some("all channels are within their thresholds"),
    };
    Some(format!("\"{}. {}\", although {}", verdict.title, verdict.reason, truth?))
}
