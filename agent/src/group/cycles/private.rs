//! The sharing of private channels: ours as the node has them, and the members' as they agree.

use super::Handle;
use super::group_service::GroupService;
use super::groups::JoinedGroup;
use super::service::{Done, Service};
use super::status::sentences::member_name;
use crate::clock;
use crate::group::assignment::Access;
use crate::group::link::GroupView;
use debal_cycles::private::{Description, Forwarding, Obstacle, PrivateView, private_name};
use debal_cycles::{FeePolicy, NodeKey};
use debal_joint::PrivateGraph;
use debal_liquidity::{Goal, Mode};
use debal_rebalance::map::{Edge, Policy};
use debal_rebalance::rebates::PrivateChannel;
use debal_types::ChannelId;
use std::collections::BTreeSet;

/// No channel has this id, so its settings are those of the peer.
const FUTURE_CHANNEL: ChannelId = ChannelId(0);

/// One of our private channels. Its peer may join the group at any time.
#[derive(Clone, Copy)]
pub(super) struct OwnChannel {
    pub(super) id: ChannelId,
    pub(super) name: ChannelId,
    peer: NodeKey,
    /// `None` until our policy for it has been read.
    description: Option<Description>,
}

impl OwnChannel {
    pub(super) fn new(channel: &PrivateChannel, edge: Option<&Edge>) -> Self {
        let name = private_name(&channel.outpoint);
        let peer = channel.peer.into();
        let description = edge.and_then(|edge| {
            let own_end = edge.ends.iter().position(|end| *end != channel.peer)?;
            let forwarding = forwarding(channel, (*edge.policies.get(own_end)?)?);
            Some(Description { name, peer, capacity_sat: edge.capacity_sat, forwarding })
        });
        Self { id: ChannelId(channel.id), name, peer, description }
    }
}

/// Whether the operator has set `share = false` for a channel.
pub(super) fn is_withheld(policy: &debal_liquidity::Policy, id: ChannelId, peer: NodeKey) -> bool {
    policy.settings.channel(id.0, &peer.into()).share == Some(false)
}

fn forwarding(channel: &PrivateChannel, own: Policy) -> Forwarding {
    // The limit shrinks with each pending HTLC, which is nobody's business.
    let max_msat = own.max_msat.min(channel.max_forward_msat);
    let unit_msat = 10_u64.pow(max_msat.checked_ilog10().unwrap_or(0).saturating_sub(1));

    let mut policy = FeePolicy::default();
    policy.base_msat = own.base_msat;
    policy.ppm = own.ppm;
    policy.cltv_delta = own.delta;
    policy.min_msat = own.min_msat;
    policy.max_msat = max_msat / unit_msat * unit_msat;
    policy.disabled = own.disabled;
    Forwarding {
        id: channel.forward_id,
        policy,
        inbound_msat: own.inbound_msat.try_into().unwrap_or(0),
        inbound_ppm: own.inbound_ppm.try_into().unwrap_or(0),
    }
}

/// The service's state for one membership.
#[derive(Default)]
pub(super) struct Sharing {
    pub(super) own: Vec<OwnChannel>,
    /// Whether the channels that count have changed since they were stored for rebates.
    pub(super) is_unsaved: bool,
}

impl Handle {
    pub(super) fn shares_private_channels(&self) -> bool {
        let config = self.config();
        config.shares_private_channels
            && config.goal == Goal::Balance
            && config.cycle_mode() != Mode::Observe
    }

    fn private_view(&self, group: &JoinedGroup, own: &[OwnChannel]) -> PrivateView {
        let mut view = PrivateView {
            epoch: group.view.epoch,
            members: group.roster(),
            trusted: self.trust.trusted_members(group),
            is_isolated: !group.other_members().any(|member| member.connected),
            ..PrivateView::default()
        };
        if !self.shares_private_channels() {
            return view;
        }

        let policy = self.approvals.policy();
        let withheld = own.iter().filter(|channel| is_withheld(&policy, channel.id, channel.peer));
        view.withheld = withheld.map(|channel| channel.peer).collect();
        // Such a peer would describe a new channel before our next pass has found it.
        let peers = view.members.iter().filter(|peer| is_withheld(&policy, FUTURE_CHANNEL, **peer));
        view.withheld.extend(peers);

        let assignment = self.assignment();
        let is_for_group = |channel: &&OwnChannel| {
            view.members.contains(&channel.peer)
                && assignment.access(group.link.slot(), channel.peer) != Access::None
        };
        view.own =
            own.iter().filter(is_for_group).filter_map(|channel| channel.description).collect();

        // A peer's loan sums its parallel channels, so it would show a withheld public one too.
        self.approvals.picture(|pass| {
            for (channel, _) in &pass.channels {
                let peer = channel.peer.into();
                if is_withheld(&policy, ChannelId(channel.id), peer)
                    && !view.withheld.contains(&peer)
                {
                    view.own.retain(|description| description.peer != peer);
                }
            }
        });
        view
    }
}

impl Service<'_> {
    /// Reads our private channels, if the operator has agreed to share them.
    pub(super) fn read_private_channels(&self) {
        if self.groups.is_empty() || !self.handle.shares_private_channels() {
            return;
        }

        let read = self.node.private_channels(self.handle.members_where(|_| true));
        self.spawn(async move {
            let warn = |error| tracing::debug!(%error, "cannot read the private channels");
            read.await.map_err(warn).map_or(Done::Nothing, Done::PrivateChannels)
        });
    }

    /// Stores the channels that count in any group, and lets the others expire.
    pub(super) fn store_private_channels(&mut self) {
        let mut graph = PrivateGraph::default();
        for group in self.groups.values_mut() {
            let PrivateGraph { channels, own_ids } = group.private_graph();
            graph.channels.extend(channels);
            graph.own_ids.extend(own_ids);
            group.sharing.is_unsaved = false;
        }
        self.handle.rebate_channels.remember(&graph, clock::unix_ms());
    }
}

impl GroupService<'_> {
    /// Publishes our descriptions when they are due, and follows the channels that count. It must
    /// precede everything that could name one, and so takes the newest roster itself (U4).
    pub(super) fn update_private_channels(&mut self) {
        let handle = self.handle;
        let newest = handle.group(self.group.link.slot());
        let Some(group) = newest.filter(|group| group.view.id == self.id()) else { return };
        let sharing = &mut self.sharing;
        if !handle.shares_private_channels() {
            // The list is not read meanwhile, and would lack a new channel that is withheld.
            sharing.own.clear();
        }

        let view = handle.private_view(&group, &sharing.own);
        let ids = sharing.own.iter().map(|channel| (channel.name, channel.id)).collect();
        self.drive(|participant, member, now| {
            participant.share_private_channels(member, &view, &ids, now)
        });
    }

    /// The private channels that count now.
    pub(super) fn private_graph(&self) -> PrivateGraph {
        let state = self.state.lock();
        let shared = state.private();
        let own_ids = shared.own_names.iter().map(|(own, name)| (*name, *own)).collect();
        PrivateGraph { channels: shared.agreed.clone(), own_ids }
    }
}

/// The status's lines on our private channels with members.
pub(super) fn status_lines(
    shared: usize,
    obstacles: &BTreeSet<Obstacle>,
    delisted: &BTreeSet<NodeKey>,
    view: &GroupView,
) -> impl Iterator<Item = String> {
    let obstacle = move |obstacle: &Obstacle| match *obstacle {
        Obstacle::Untrusted(member) if delisted.contains(&member) => format!(
            "Private channels are not shared until the voters have removed {}, whose key you deleted",
            member_name(Some(view), member)
        ),
        Obstacle::Untrusted(member) => format!(
            "Private channels are not shared while you do not trust {}; see `debal group trust`",
            member_name(Some(view), member)
        ),
        Obstacle::Withheld(peer) => format!(
            "No private channel is shared while share = false covers a private channel with {}, or \
             that peer, because its agent would describe the channel",
            member_name(Some(view), peer)
        ),
        Obstacle::NotAgreed(peer) => format!(
            "A private channel is not shared until {} sets group.private_channels, has the goal \
             balance and trusts every member",
            member_name(Some(view), peer)
        ),
    };
    let shared =
        (shared > 0).then(|| format!("Private channels shared with the members: {shared}"));
    shared.into_iter().chain(obstacles.iter().map(obstacle))
}
