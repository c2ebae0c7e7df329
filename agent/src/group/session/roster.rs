//! Passes the roster on to the network, the frame filter, the dialer and the rest of the agent.

use super::{Session, TICK};
use crate::group::connections::Peer;
use crate::group::frames::Presence;
use crate::group::link::{GroupView, MemberView};
use crate::group::node_dial::KnownAddresses;
use crate::group::status::name_of;
use debal_net::PeerKey;
use debal_protocol::group::MemberStatus;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The score that excludes a peer from gossip.
const EXCLUDED: f64 = -1_000.0;
const NEUTRAL: f64 = 0.0;

impl Session {
    /// Tells the network, the frame filter and the dialer who the members are.
    pub(super) fn update_network(&mut self, members: &[MemberStatus]) {
        let current: BTreeMap<_, _> =
            members.iter().map(|member| (member.node, member.identity)).collect();

        // Former members are excluded from gossip, and new ones start with a neutral score.
        for (node, identity) in &self.members {
            if current.get(node) != Some(identity) {
                self.net.set_app_score(PeerKey(identity.0), EXCLUDED);
            }
        }
        for (node, identity) in &current {
            if self.members.get(node) != Some(identity) {
                self.net.set_app_score(PeerKey(identity.0), NEUTRAL);
            }
        }
        self.members = current;

        let listed = self.link.role.borrow().listed.clone();
        let from_operator = |node| {
            let entries = listed.iter().filter(|entry| entry.key == node);
            let in_list = entries.filter_map(|entry| entry.address.as_ref());
            in_list.chain(self.group.invitation_addresses(node)).cloned().collect()
        };
        let peer = |identity, node, addresses: &[String], online| Peer {
            identity,
            node,
            addresses: KnownAddresses {
                invited: from_operator(node),
                announced: addresses.to_vec(),
            },
            online,
            connected: self.connected.contains_key(&identity),
        };

        // A node that is joining dials only its inviter.
        let others = members.iter().filter(|member| member.node != self.group.profile().node);
        let peers: Vec<_> = match &self.invitation {
            Some(invitation) => vec![peer(invitation.inviter, invitation.inviter_node, &[], true)],
            None => others
                .map(|member| peer(member.identity, member.node, &member.addresses, member.online))
                .collect(),
        };

        self.update_filter(members);
        self.peers.send_if_modified(|known| std::mem::replace(known, peers) != *known);
    }

    /// Tells the frame filter which nodes are online, absent or expected to join.
    fn update_filter(&mut self, members: &[MemberStatus]) {
        let Some(filter) = &self.filter else { return };
        let presence = |member: &MemberStatus| {
            if member.online { Presence::Online } else { Presence::Absent }
        };
        let invitations = self.group.open_invitations(self.clock.now());
        let inviter = self.invitation.as_ref().map(|invitation| invitation.inviter_node);
        let expected = invitations.nodes.into_iter().chain(inviter);

        let mut known = BTreeMap::new();
        known.extend(self.group.former_nodes().into_iter().map(|node| (node, Presence::Absent)));
        if inviter.is_none() {
            known.extend(members.iter().map(|member| (member.node, presence(member))));
        }
        known.extend(expected.map(|node| (node, Presence::Expected)));
        filter.set(known, invitations.is_for_anybody);
    }

    /// Builds the view of the group that the rest of the agent sees.
    pub(super) fn view(&self, members: &[MemberStatus]) -> GroupView {
        let group = &self.group;
        let epoch = group.epoch();

        let ends =
            Instant::now() + Duration::from_millis(group.epoch_remaining_ms(self.clock.now()));
        // The last view's end of the epoch is kept if it is close. Otherwise rounding would make
        // every view differ from the last.
        let shown = self
            .link
            .view
            .borrow()
            .as_ref()
            .filter(|view| view.epoch == epoch)
            .map(|view| view.epoch_ends);
        let shown = shown.filter(|shown| ends.max(*shown) - ends.min(*shown) < TICK);

        let member = |member: &MemberStatus| MemberView {
            key: member.node,
            alias: name_of(member),
            online: member.online,
            silent_since: self.silent_since(member),
            connected: self.connected.contains_key(&member.identity),
            is_older: member.is_older(),
            profile: member.profile,
            replaced_profile: member.replaced_profile,
        };
        GroupView {
            id: group.group_id(),
            name: debal_text::visible(&group.charter().name).into_owned(),
            epoch,
            epoch_ms: group.charter().epoch_ms,
            epoch_ends: shown.unwrap_or(ends),
            me: group.profile().node,
            leader: group.acting_leader(),
            members: members.iter().map(member).collect(),
            replaced_at_ms: group.replaced_at_ms(),
        }
    }
}
