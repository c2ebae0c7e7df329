//! Decides which of our private channels a group may know of.

use super::CyclePolicy;
use crate::group::assignment::Access;
use crate::group::cycles::groups::JoinedGroup;
use debal_liquidity::{Goal, Mode};
use debal_protocol::cycles::FeePolicy;
use debal_protocol::cycles::private::{Description, Forwarding, PrivateView, private_name};
use debal_rebalance::rebates::PrivateChannel;
use debal_rebalance::search::graph::{Edge, Policy};
use debal_types::{ChannelId, NodeKey};

/// Stands for a channel that does not exist yet. No channel has this id, so looking up its settings
/// gives those of the peer.
const FUTURE_CHANNEL: ChannelId = ChannelId(0);

/// One of our private channels. Its peer may join the group at any time.
#[derive(Clone, Copy)]
pub(crate) struct OwnChannel {
    pub(crate) id: ChannelId,
    /// The id under which the group knows the channel, derived from its funding outpoint (U1).
    pub(crate) name: ChannelId,
    peer: NodeKey,
    /// The channel as the members would see it; `None` until our policy for it has been read.
    description: Option<Description>,
}

impl OwnChannel {
    pub(crate) fn new(channel: &PrivateChannel, edge: Option<&Edge>) -> Self {
        let name = private_name(&channel.outpoint);
        let peer = channel.peer;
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
    policy.settings.channel(id.0, &peer).share == Some(false)
}

fn forwarding(channel: &PrivateChannel, own: Policy) -> Forwarding {
    // The forwarding limit shrinks with each pending HTLC. Rounding it down to two significant
    // digits hides those HTLCs from the members.
    let max_msat = own.max_msat.min(channel.max_forward_msat);
    let unit_msat = 10_u64.pow(max_msat.checked_ilog10().unwrap_or(0).saturating_sub(1));

    let policy = FeePolicy {
        base_msat: own.base_msat,
        ppm: own.ppm,
        cltv_delta: own.delta,
        min_msat: own.min_msat,
        max_msat: max_msat / unit_msat * unit_msat,
        disabled: own.disabled,
    };
    Forwarding {
        id: channel.forward_id,
        policy,
        inbound_msat: own.inbound_msat.try_into().unwrap_or(0),
        inbound_ppm: own.inbound_ppm.try_into().unwrap_or(0),
    }
}

impl CyclePolicy {
    pub(crate) fn shares_private_channels(&self) -> bool {
        let config = self.groups.config();
        config.shares_private_channels
            && config.goal == Goal::Balance
            && config.cycle_mode() != Mode::Observe
    }

    pub(crate) fn private_view(&self, group: &JoinedGroup, own: &[OwnChannel]) -> PrivateView {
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
        // Withhold by peer as well, or the peer could publish a new channel before we know of it.
        let peers = view.members.iter().filter(|peer| is_withheld(&policy, FUTURE_CHANNEL, **peer));
        view.withheld.extend(peers);

        let assignment = self.groups.assignment();
        let is_for_group = |channel: &&OwnChannel| {
            view.members.contains(&channel.peer)
                && assignment.access(group.link.slot(), channel.peer) != Access::None
        };
        view.own =
            own.iter().filter(is_for_group).filter_map(|channel| channel.description).collect();

        // A loan covers the sum of all channels with a peer. If a public one of them is withheld,
        // sharing a private one would reveal its balance too, so none is described.
        self.approvals.last_pass(|pass| {
            for (channel, _) in &pass.channels {
                let peer = channel.peer;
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
