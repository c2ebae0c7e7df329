//! Keeps the agents of a ring that has no group from undoing each other's payments (G37).
//!
//! Without a group, the agents know nothing of each other's balances, modes or budgets. So they
//! take turns in the order of their node keys, and each moves only a little more than its channel
//! lacks. If a channel is short again soon after a payment, its payments are paused, for longer
//! each time.

use super::CyclePolicy;
use crate::group::cycles::groups::List;
use crate::group::link::GroupLink;
use debal_liquidity::{Goal, Method, Origin, Policy, Proposal};
use debal_rebalance::engine::node::LocalChannel;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The wait for each agent with a lower key. It covers that agent's random delay and its payment.
const TURN_S: u64 = 30;
/// The maximum number of turns to wait, because many of the other agents may only observe.
const MAX_TURNS: usize = 10;
/// How long it can take until the node's balances reflect a payment.
const BALANCE_DELAY_S: u64 = 10;
/// A shortage that returns within this time counts as another agent's reversal of our payment. The
/// time covers that agent's polling interval and its turn.
const REVERSAL_S: u64 = 20 * 60;
const FIRST_PAUSE_S: u64 = 3_600;
const PAUSE_FACTOR: u64 = 4;
const MAX_PAUSE_S: u64 = 7 * 86_400;

/// A channel that a payment would relieve.
#[derive(Clone, Copy)]
struct Shortage {
    channel: u64,
    missing_sat: u64,
    /// The number of agents with a lower key.
    rank: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    Pay {
        sat: u64,
    },
    Wait {
        seconds: u64,
    },
    /// The last payment was reversed, so a pause begins.
    Reversed {
        pause_s: u64,
    },
    Paused,
}

/// A time without payments for a channel, because the last one was reversed.
pub(crate) struct Pause {
    pub(crate) ring: GroupLink,
    pub(crate) peer: NodeKey,
    pub(crate) left_s: u64,
}

/// The most that a proposal may move now.
struct Allowance {
    sat: u64,
    /// Why the allowance is not higher, for `debal why`.
    cause: &'static str,
}

impl Allowance {
    /// The largest allowance among the `turns` of the proposal's channels that are short.
    fn of(turns: &[Turn]) -> Self {
        const REDUCED: &str =
            "without a group, the ring's agents move only enough to end a request";
        const WAITING: &str = "the ring's agents pay in turns, and this one awaits its turn";
        const PAUSED: &str = "the last rebalance was reversed, so payments for it are paused; \
                              `debal group status` shows for how long";

        let each = turns.iter().map(|turn| match *turn {
            Turn::Pay { sat } => Self { sat, cause: REDUCED },
            Turn::Wait { .. } => Self { sat: 0, cause: WAITING },
            Turn::Reversed { .. } | Turn::Paused => Self { sat: 0, cause: PAUSED },
        });
        each.max_by_key(|allowance| allowance.sat).unwrap_or(Self { sat: 0, cause: REDUCED })
    }
}

/// The payments for one channel.
#[derive(Default)]
struct Record {
    /// When the present shortage was first seen.
    short_since_s: Option<u64>,
    /// The part of the shortage that our payments have yet to move.
    unpaid_sat: u64,
    paid_s: Option<u64>,
    /// The length of the last pause; zero after a payment that was not reversed.
    pause_s: u64,
    paused_until_s: u64,
}

/// The payments for each channel. All times are seconds since the agent's start.
#[derive(Default)]
pub(super) struct Turns {
    records: BTreeMap<u64, Record>,
}

impl Turns {
    /// Decides whether this agent pays for a shortage now, waits, or pauses.
    fn turn(&mut self, shortage: Shortage, min_payment_sat: u64, now_s: u64) -> Turn {
        let record = self.records.entry(shortage.channel).or_default();
        if now_s < record.paused_until_s {
            return Turn::Paused;
        }

        // A payment that has not been reversed within `REVERSAL_S` resets the backoff.
        if record.paid_s.take_if(|paid_s| now_s.saturating_sub(*paid_s) > REVERSAL_S).is_some() {
            *record = Record::default();
        }

        // Without a recent payment, the channel waits for this agent's turn.
        let Some(paid_s) = record.paid_s else {
            record.unpaid_sat = shortage.missing_sat;
            let wait_s = shortage.rank.min(MAX_TURNS) as u64 * TURN_S;
            let due_s = record.short_since_s.get_or_insert(now_s).saturating_add(wait_s);
            return match due_s.saturating_sub(now_s) {
                0 => Turn::Pay { sat: shortage.missing_sat },
                seconds => Turn::Wait { seconds },
            };
        };

        if now_s.saturating_sub(paid_s) < BALANCE_DELAY_S {
            return Turn::Wait { seconds: BALANCE_DELAY_S };
        }
        if record.unpaid_sat > 0 {
            let sat = record.unpaid_sat.max(min_payment_sat).min(shortage.missing_sat);
            return Turn::Pay { sat };
        }

        // The shortage was paid in full and has returned, so the payment counts as reversed.
        let pause_s = record.pause_s.saturating_mul(PAUSE_FACTOR).clamp(FIRST_PAUSE_S, MAX_PAUSE_S);
        *record =
            Record { pause_s, paused_until_s: now_s.saturating_add(pause_s), ..Record::default() };
        Turn::Reversed { pause_s }
    }

    fn note_payment(&mut self, channel: u64, sat: u64, now_s: u64) {
        if let Some(record) = self.records.get_mut(&channel)
            && record.unpaid_sat > 0
            && sat > 0
        {
            record.unpaid_sat = record.unpaid_sat.saturating_sub(sat);
            record.paid_s = Some(now_s);
        }
    }

    /// Ends the waits of channels that are no longer short, so that a shortage which returns waits
    /// for its turn again.
    fn end_shortages(&mut self, is_short: impl Fn(u64) -> bool) {
        for (_, record) in self.records.iter_mut().filter(|(channel, _)| !is_short(**channel)) {
            record.short_since_s = None;
            if record.paid_s.is_none() {
                record.unpaid_sat = 0;
            }
        }
    }
}

/// The amount to add to a side of a channel that is below theta; `None` if it is not.
///
/// The target lies a third of the way from theta to half the capacity. That takes little from the
/// other agents' channels, and a small forward does not make the side short again.
fn missing_sat(side_sat: u64, capacity_sat: u64, theta_sat: u64) -> Option<u64> {
    let margin_sat = (capacity_sat / 2).saturating_sub(theta_sat) / 3;
    (side_sat < theta_sat).then(|| theta_sat.saturating_add(margin_sat).saturating_sub(side_sat))
}

/// The amount that `channel`, the proposal's source or target, needs to have moved; `None` if it is
/// not short.
fn needed_sat(channel: &LocalChannel, proposal: &Proposal, policy: &Policy) -> Option<u64> {
    let LocalChannel { capacity_sat, local_sat, .. } = *channel;
    let is_target = channel.id == proposal.need.channel;
    let settings = policy.settings.channel(channel.id, &channel.peer);
    // A target that the operator has set is met in full.
    if is_target && (policy.enforce_target || settings.target_sat(capacity_sat).is_some()) {
        return Some(proposal.need.amount_sat);
    }

    let side_sat = if is_target { local_sat } else { capacity_sat.saturating_sub(local_sat) };
    let sat = missing_sat(side_sat, capacity_sat, policy.thresholds.theta_sat(capacity_sat))?;
    Some(sat.max(policy.min_payment_sat()))
}

fn channels_of(proposal: &Proposal) -> [u64; 2] {
    [proposal.need.channel, proposal.quote.source_id()]
}

/// Scales a proposal, with its costs and its gain, down to `sat`.
fn reduce(proposal: &mut Proposal, sat: u64) {
    let quote = &mut proposal.quote;
    let quoted_sat = quote.amount_sat;
    if sat >= quoted_sat {
        return;
    }

    let share = |msat: u64| {
        u64::try_from(u128::from(msat) * u128::from(sat) / u128::from(quoted_sat)).unwrap_or(msat)
    };
    quote.amount_sat = sat;
    quote.cost_msat = share(quote.cost_msat);
    quote.max_cost_msat = share(quote.max_cost_msat);
    if let Some(source) = &mut quote.source {
        source.loss_msat = share(source.loss_msat);
    }
    proposal.gain_msat = share(proposal.gain_msat);
    // The need is reduced too, or the request would stay open for the remainder.
    proposal.need.value_msat = proposal.need.value_ppm().saturating_mul(sat) / 1_000;
    proposal.need.amount_sat = sat;
}

impl CyclePolicy {
    /// Reduces the proposals for rings without a group, and drops those that must wait. Returns the
    /// pauses that begin now.
    pub(crate) fn take_turns(&self, proposals: &mut Vec<Proposal>) -> Vec<Pause> {
        self.state().turns.end_shortages(|channel| {
            proposals.iter().any(|proposal| channels_of(proposal).contains(&channel))
        });
        if self.groups.config().goal != Goal::Balance {
            return Vec::new();
        }

        let mut pauses = Vec::new();
        let mut causes = BTreeMap::new();
        proposals.retain_mut(|proposal| {
            let Some(Allowance { sat, cause }) = self.allowance(proposal, &mut pauses) else {
                return true;
            };
            if sat < proposal.quote.amount_sat {
                causes.insert(proposal.need.channel, cause);
            }
            reduce(proposal, sat);
            sat > 0
        });
        for (channel, cause) in causes {
            self.approvals.revise_decision(channel, proposals, cause);
        }
        pauses
    }

    /// The most that a proposal may move now; `None` if it concerns no ring that takes turns.
    fn allowance(&self, proposal: &Proposal, pauses: &mut Vec<Pause>) -> Option<Allowance> {
        if proposal.quote.method != Method::Circular || proposal.need.origin != Origin::Target {
            return None;
        }
        let channels = self.own_channels(&channels_of(proposal));
        let link = channels.iter().find_map(|channel| self.ring_with_turns(channel.peer))?;
        let rank = link.payment_rank()?;
        let policy = self.approvals.policy();
        let now_s = self.started_at.elapsed().as_secs();

        let mut turns = Vec::new();
        for channel in &channels {
            let Some(missing_sat) = needed_sat(channel, proposal, &policy) else { continue };
            let shortage = Shortage { channel: channel.id, missing_sat, rank };
            let turn = self.state().turns.turn(shortage, policy.min_payment_sat(), now_s);
            match turn {
                Turn::Wait { seconds } => self.wake_after(seconds),
                Turn::Reversed { pause_s } => {
                    let peer = channel.peer;
                    pauses.push(Pause { ring: link.clone(), peer, left_s: pause_s });
                }
                Turn::Pay { .. } | Turn::Paused => {}
            }
            turns.push(turn);
        }
        Some(Allowance::of(&turns))
    }

    pub(crate) fn note_turn(&self, proposal: &Proposal, moved_sat: u64) {
        let now_s = self.started_at.elapsed().as_secs();
        for channel in channels_of(proposal) {
            self.state().turns.note_payment(channel, moved_sat, now_s);
        }
    }

    /// The pauses of a ring's channels that have not ended.
    pub(crate) fn pauses(&self, link: &GroupLink) -> Vec<Pause> {
        let now_s = self.started_at.elapsed().as_secs();
        let left_s: BTreeMap<u64, u64> = (self.state().turns.records.iter())
            .filter(|(_, record)| record.paused_until_s > now_s)
            .map(|(channel, record)| (*channel, record.paused_until_s - now_s))
            .collect();

        let list = List::of(link, &self.groups.rings());
        let mut channels = self.own_channels(&Vec::from_iter(left_s.keys().copied()));
        channels.retain(|channel| link.payment_rank().is_some() && list.contains(channel.peer));
        let pause = |channel: &LocalChannel| Pause {
            ring: link.clone(),
            peer: channel.peer,
            left_s: left_s[&channel.id],
        };
        channels.iter().map(pause).collect()
    }

    /// The ring that lists `peer` and has other agents, unless a group plans for that peer.
    fn ring_with_turns(&self, peer: NodeKey) -> Option<GroupLink> {
        let rings = self.groups.rings();
        let has_turns = |link: &GroupLink| {
            link.payment_rank().is_some() && List::of(link, &rings).contains(peer)
        };
        self.groups
            .links
            .all()
            .into_iter()
            .find(has_turns)
            .filter(|_| self.groups.assignment().home(peer).is_none())
    }

    /// Our channels with these ids, as of the last pass.
    pub(super) fn own_channels(&self, ids: &[u64]) -> Vec<LocalChannel> {
        let found = self.approvals.last_pass(|pass| {
            let channels = pass.channels.iter().map(|(channel, _)| channel);
            channels.filter(|channel| ids.contains(&channel.id)).cloned().collect()
        });
        found.unwrap_or_default()
    }

    fn wake_after(&self, seconds: u64) {
        let approvals = Arc::clone(&self.approvals);
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            approvals.wake();
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two agents on one ring of channels of 100 sat, without fees. Each payment is at most
    /// `part_sat`. With `are_opposed`, it takes from the other's side what it gives to its own.
    struct Ring {
        sides_sat: [u64; 2],
        pays: [bool; 2],
        are_opposed: bool,
        part_sat: u64,
    }

    impl Ring {
        const fn opposed(sides_sat: [u64; 2]) -> Self {
            Self { sides_sat, pays: [true; 2], are_opposed: true, part_sat: 100 }
        }

        /// Returns the time of each payment.
        fn run(&mut self, seconds: u64) -> Vec<u64> {
            let mut agents = [Turns::default(), Turns::default()];
            let mut payments = Vec::new();
            for now_s in (0..seconds).step_by(10) {
                let shortages = self.sides_sat.map(|side_sat| missing_sat(side_sat, 100, 20));
                for (rank, turns) in agents.iter_mut().enumerate() {
                    turns.end_shortages(|_| shortages[rank].is_some());
                    if let Some(missing_sat) = shortages[rank].filter(|_| self.pays[rank])
                        && let Turn::Pay { sat } =
                            turns.turn(Shortage { channel: 1, missing_sat, rank }, 1, now_s)
                    {
                        let sat = sat.min(self.part_sat);
                        self.sides_sat[rank] += sat;
                        let other = &mut self.sides_sat[1 - rank];
                        *other = if self.are_opposed { *other - sat } else { *other + sat };
                        turns.note_payment(1, sat, now_s);
                        payments.push(now_s);
                    }
                }
            }
            payments
        }
    }

    #[test]
    fn one_payment_satisfies_both_agents_whichever_has_the_lower_key() {
        for (sides_sat, paid_s) in [([15, 45], 0), ([45, 15], TURN_S)] {
            let mut ring = Ring::opposed(sides_sat);
            assert_eq!(ring.run(86_400), [paid_s]);
            assert_eq!(ring.sides_sat, [30, 30]);
        }
    }

    #[test]
    fn a_common_shortage_is_paid_once_even_if_the_lower_key_pays_nothing() {
        for (pays, paid_s) in [([true, true], 0), ([false, true], TURN_S)] {
            let mut ring = Ring { pays, are_opposed: false, ..Ring::opposed([5, 5]) };
            assert_eq!(ring.run(86_400), [paid_s]);
            assert_eq!(ring.sides_sat, [30, 30]);
        }
    }

    #[test]
    fn agents_that_cannot_both_be_satisfied_pause_for_ever_longer() {
        let payments = Ring::opposed([10, 25]).run(14 * 86_400);
        let hours: Vec<u64> = payments.iter().map(|paid_s| paid_s / 3_600).collect();
        assert_eq!(hours, [0, 0, 1, 1, 5, 5, 21, 21, 85, 85, 253, 253]);

        let in_parts = Ring { part_sat: 3, ..Ring::opposed([10, 25]) }.run(FIRST_PAUSE_S);
        assert!(in_parts.last().is_some_and(|paid_s| *paid_s < 300), "{in_parts:?}");
    }

    #[test]
    fn a_shortage_that_returns_much_later_is_paid_again() {
        let shortage = Shortage { channel: 1, missing_sat: 15, rank: 0 };
        let mut turns = Turns::default();
        for now_s in [0, REVERSAL_S + 1] {
            assert_eq!(turns.turn(shortage, 1, now_s), Turn::Pay { sat: 15 });
            turns.note_payment(1, 15, now_s);
        }
    }
}
