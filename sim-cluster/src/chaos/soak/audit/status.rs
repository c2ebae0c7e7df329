//! Compares an agent's status, which all its views present, with the nodes at rest.

use super::{Audit, MARGIN, THETA};
use crate::chaos::soak::liquidity::{Direction, Liquidity};
use crate::group::Goal;
use crate::measure::ratio;
use debal_liquidity::status::{GroupState, GroupStatus, RingCause, RingState, Status};

/// One agent's status, and the truth.
pub(crate) struct Screen<'a> {
    pub(crate) member: usize,
    pub(crate) status: &'a Status,
    /// The keys of all nodes.
    pub(crate) keys: &'a [String],
    pub(crate) liquidity: &'a Liquidity,
    pub(crate) is_paused: bool,
}

impl Audit<'_> {
    /// Describes a stale balance or a false verdict.
    pub(crate) fn wrong_screen(&self, screen: &Screen<'_>) -> Option<String> {
        let mut groups = screen.status.groups.iter();
        let fault = self.stale_balance(screen).or_else(|| {
            groups
                .find_map(|group| false_verdict(screen, group))
                .filter(|_| self.goal == Goal::Balance)
        })?;
        Some(format!("{} shows {fault}", self.alias(screen.member)))
    }

    fn stale_balance(&self, screen: &Screen<'_>) -> Option<String> {
        let Screen { member, status, keys, liquidity, .. } = *screen;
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

fn false_verdict(screen: &Screen<'_>, group: &GroupStatus) -> Option<String> {
    let Some(verdict) = &group.verdict else {
        return Some(format!("no verdict for {}", group.label));
    };
    let nodes = group.network().into_iter().flat_map(|network| &network.nodes);
    let members = group.members.iter().map(|member| &member.key);
    let keys: Vec<&String> = nodes.map(|node| &node.key).chain(members).collect();

    let is_inside =
        |end: &Direction| [end.from, end.to].iter().all(|node| keys.contains(&&screen.keys[*node]));
    let below = |share| {
        let ends = screen.liquidity.directions().filter(is_inside);
        ends.filter(move |end| screen.liquidity.share(*end) < share)
    };
    // Only its own channels are certain to be known to an agent.
    let is_short = below(THETA - MARGIN).any(|end| [end.from, end.to].contains(&screen.member));
    let is_balanced = below(THETA + MARGIN).next().is_none();
    let is_complete = group.state == GroupState::Member
        && keys.iter().all(|key| group.members.iter().any(|member| member.key == **key));

    let truth = match verdict.state {
        state if screen.is_paused => (state != RingState::Blocked).then_some("it is paused"),
        _ if verdict.cause == RingCause::Paused => Some("it is not paused"),
        RingState::Working => is_short.then_some("one of its channels stays short"),
        RingState::Forming => is_complete.then_some("all have joined"),
        // A member of every loop may be offline.
        _ if verdict.cause == RingCause::Offline
            && group.members.iter().any(|member| !member.online) =>
        {
            None
        }
        _ => (is_balanced && is_complete).then_some("all channels are within their thresholds"),
    };
    Some(format!("\"{}. {}\", although {}", verdict.title, verdict.reason, truth?))
}
