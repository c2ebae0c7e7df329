//! Turns changes of the group's state into events, each reported once.

use super::link::Role;
use super::status::{list, name_of};
use crate::events::report;
use crate::events::{Entry, Feed, FeedEvent};
use crate::node::NodeClient;
use debal_crypto::NodeId;
use debal_liquidity::status::is_invited_label;
use debal_protocol::group::{Group, MemberStatus};
use debal_types::{NodeKey, Now};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// The kind of the warning that elections fail.
const NO_LEADER: &str = "group_no_leader";
/// The kind of the warning that this node cannot take part.
pub(super) const PROBLEM: &str = "group_problem";
/// The kind of the warning that a proposal awaits the operator's answer.
pub(super) const PROPOSAL: &str = "ring_proposal";
/// The kind of news about members.
pub(super) const NEWS: &str = "group";
/// The kind of the warning that a member has a new identity.
const REPLACED: &str = "group_member_replaced";
/// The number of consecutive epochs without a leader that causes a warning. A single one can be due
/// to a restart or a lost message.
const LEADERLESS_EPOCHS: u32 = 2;

struct KnownMember {
    identity: NodeId,
    /// The member's name; `None` until its alias has arrived.
    name: Option<String>,
}

#[derive(Clone, Copy)]
struct ObservedEpoch {
    epoch: u64,
    has_leader: bool,
}

pub(super) struct Alerts {
    feed: Feed,
    role: watch::Receiver<Role>,
    own_node: Option<NodeClient>,
    last_epoch: Option<ObservedEpoch>,
    /// Whole epochs in a row without a leader.
    pub(super) leaderless: u32,
    members: Option<BTreeMap<NodeKey, KnownMember>>,
    isolated: bool,
    clock_is_off: bool,
}

impl Alerts {
    pub(super) const fn new(
        feed: Feed,
        role: watch::Receiver<Role>,
        own_node: Option<NodeClient>,
    ) -> Self {
        Self {
            feed,
            role,
            own_node,
            last_epoch: None,
            leaderless: 0,
            members: None,
            isolated: false,
            clock_is_off: false,
        }
    }

    pub(super) fn follows_list(&self) -> bool {
        self.role.borrow().ring.is_some()
    }

    /// The name to show for the group: the name of its ring, or for an invited group the name that
    /// its founder chose.
    pub(super) fn group_name(&self, charter_name: &str) -> String {
        let label = self.role.borrow().label.clone();
        let is_invited = label.is_empty() || is_invited_label(&label);
        if is_invited { debal_text::visible(charter_name).into_owned() } else { label }
    }

    pub(super) fn report(&self, kind: &'static str, text: String) {
        let text = self.role.borrow().labelled(text);
        report(&self.feed, kind, text);
    }

    /// Reports an election of the oldest group only, because these events and their metrics have no
    /// field for a group.
    fn report_election(&self, event: FeedEvent) {
        if !self.role.borrow().has_older_group {
            self.feed.push(Entry::now(event));
        }
    }

    /// Whether our own node is offline. No member can be reached then, and the liquidity manager
    /// reports the real cause.
    pub(super) fn is_own_node_offline(&self) -> bool {
        self.own_node.as_ref().is_some_and(NodeClient::is_offline)
    }

    pub(super) fn observe(&mut self, group: &Group, members: &[MemberStatus], now: Now) {
        self.observe_election(group, members, now);
        self.observe_members(group, members);

        // A lapsed member is one for which elections no longer wait. This node is isolated if all
        // the others have lapsed.
        let lapsed = members.iter().filter(|member| member.lapsed).count();
        let isolated = lapsed > 0 && lapsed + 1 == members.len();
        if isolated && !self.isolated && !self.is_own_node_offline() {
            let text = "No other member of the group can be reached; see `debal group status`";
            self.report(PROBLEM, text.to_owned());
        }

        let clock = clock_warning(group);
        if let Some(text) = clock.clone().filter(|_| !self.clock_is_off) {
            self.report(crate::events::CLOCK_SKEW, text);
        }

        self.isolated = isolated;
        self.clock_is_off = clock.is_some();
    }

    fn observe_election(&mut self, group: &Group, members: &[MemberStatus], now: Now) {
        let epoch = group.epoch();
        let leader = group.leader();
        let before = self.last_epoch.replace(ObservedEpoch { epoch, has_leader: leader.is_some() });

        if let Some(ended) = before.filter(|before| before.epoch != epoch && !before.has_leader) {
            self.report_election(FeedEvent::EpochSkipped { epoch: ended.epoch });
            // An epoch in which our own node is offline says nothing about the group.
            let counts = !self.is_own_node_offline();
            self.leaderless = self.leaderless.saturating_add(counts.into());
            if counts && self.leaderless == LEADERLESS_EPOCHS {
                let offline = list(
                    members.iter().filter(|member| member.voter && !member.online).map(name_of),
                );
                let text = format!(
                    "The group has had no leader for {LEADERLESS_EPOCHS} epochs, so no cycles are \
                     planned. Voters offline: {offline}"
                );
                self.report(NO_LEADER, text);
            }
        }

        let was_reported = before.is_some_and(|before| before.epoch == epoch && before.has_leader);
        let leader = members.iter().find(|member| Some(member.node) == leader);
        if let Some(leader) = leader.filter(|_| !was_reported) {
            let elapsed_ms = group.charter().epoch_ms.saturating_sub(group.epoch_remaining_ms(now));
            let round = group.leader_round().unwrap_or(0);
            self.report_election(FeedEvent::LeaderElected {
                epoch,
                identity: leader.identity,
                node: leader.node,
                round,
                elapsed_ms,
            });
            if std::mem::take(&mut self.leaderless) >= LEADERLESS_EPOCHS {
                self.report(NEWS, "The group has a leader again".to_owned());
            }
        }
    }

    fn observe_members(&mut self, group: &Group, members: &[MemberStatus]) {
        let is_first_observation = self.members.is_none();
        let mut before = self.members.take().unwrap_or_default();
        let mut current = BTreeMap::new();
        for member in members {
            let known = before.remove(&member.node);
            if let Some(known) = known.as_ref().filter(|known| known.identity != member.identity) {
                let name = known.name.clone().unwrap_or_else(|| name_of(member));
                let text = format!(
                    "{name} has returned with a new identity, signed by its node. If its operator \
                     has not reinstalled the agent, vote to remove it"
                );
                self.report(REPLACED, text);
            }

            let was_reported =
                is_first_observation || known.is_some_and(|known| known.name.is_some());
            // A new member is reported once its alias has arrived, just after its admission.
            let name = (was_reported || member.has_contact).then(|| name_of(member));
            if let Some(name) = name.as_ref().filter(|_| !was_reported) {
                self.report(NEWS, format!("{name} has joined the group"));
            }
            current.insert(member.node, KnownMember { identity: member.identity, name });
        }

        // The entries that remain in `before` are the members that have left.
        for (node, known) in before {
            let Some(name) = known.name else { continue };
            self.report(NEWS, format!("{name} is no longer a member of the group"));

            let is_listed = self.role.borrow().listed.iter().any(|listed| listed.key == node);
            if is_listed && group.departed_nodes().contains(&node) {
                let text = format!(
                    "{name} left the ring, so corrections now pay routing fees there. If that is \
                     for good, run `debal ring remove {node}{}`",
                    self.role.borrow().option()
                );
                self.report(PROBLEM, text);
            }
        }
        self.members = Some(current);
    }
}

pub(super) fn clock_warning(group: &Group) -> Option<String> {
    if group.clock_dispute_ms() != 0 {
        return Some(format!(
            "This machine's clock differs from that of some voters by about {} min. They are no \
             majority, so the agent keeps its own time; check the clocks (NTP)",
            group.clock_dispute_ms().unsigned_abs() / 60_000
        ));
    }
    let correction_ms = group.clock_correction_ms();
    let direction = if correction_ms > 0 { "behind" } else { "ahead of" };
    (correction_ms != 0).then(|| {
        format!(
            "This machine's clock is about {} s {direction} the other members'. The agent uses the \
             group's time until the clock is synchronised (NTP)",
            correction_ms.unsigned_abs() / 1_000
        )
    })
}
