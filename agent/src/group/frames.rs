//! Passes the node's custom messages to the transport of the right group, from the nodes that may
//! send them (G35).
//!
//! Other nodes get no response, so they neither learn that this one runs DEBAL nor cost it memory.

use crate::sync::lock;
use debal_crypto::Digest;
use debal_lightning::node::peers::PeerLink;
use debal_net::{LightningLink, LightningPeer, LightningTransport, Opening};
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The maximum number of unknown nodes accepted at once while an invitation is valid.
const MAX_UNKNOWN_NODES: usize = 16;
/// The time that an unknown node has to join.
pub(super) const UNKNOWN_NODE_TIMEOUT: Duration = Duration::from_secs(60);
/// The bytes that an unknown node may send in its time to join; a handshake and a request take
/// about 3 kB.
const UNKNOWN_NODE_BYTES: usize = 64 << 10;

/// A node's relation to a group. A stream that does not say which group it is for goes to the group
/// in which its sender has the greatest `Presence`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Presence {
    /// The node is offline, a former member, or may hold an invitation.
    Absent,
    Online,
    /// The node is about to join, or to admit this node.
    Expected,
}

/// The nodes whose frames one group accepts.
#[derive(Default)]
struct Senders {
    known: BTreeMap<NodeKey, Presence>,
    invitation_open: bool,
    /// For each unknown node, the time of its first frame and the number of bytes received from it.
    unknown: BTreeMap<NodeKey, (Instant, usize)>,
}

impl Senders {
    fn presence(&self, node: NodeKey) -> Option<Presence> {
        self.known.get(&node).copied().or(self.invitation_open.then_some(Presence::Absent))
    }

    fn admits(&mut self, node: NodeKey, bytes: usize, now: Instant) -> bool {
        let Self { known, invitation_open, unknown } = self;
        if known.contains_key(&node) {
            return true;
        }

        unknown.retain(|node, (since, _)| {
            now - *since < UNKNOWN_NODE_TIMEOUT && !known.contains_key(node)
        });
        if !*invitation_open || (unknown.len() >= MAX_UNKNOWN_NODES && !unknown.contains_key(&node))
        {
            return false;
        }
        let (_, sent) = unknown.entry(node).or_insert((now, 0));
        *sent = sent.saturating_add(bytes);
        *sent <= UNKNOWN_NODE_BYTES
    }
}

struct Route {
    link: LightningLink,
    senders: Senders,
}

/// Adds the group's id as a label to a frame that opens a stream. Other frames are unchanged.
fn labelled(group: Digest, frame: Vec<u8>) -> Vec<u8> {
    match Opening::decode(&frame) {
        Some(opening) => Opening { label: &group.0, ..opening }.encode(),
        None => frame,
    }
}

/// The transports of the running sessions, by the id of their group. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct FrameRouter(Arc<Mutex<BTreeMap<Digest, Route>>>);

impl FrameRouter {
    fn routes(&self) -> MutexGuard<'_, BTreeMap<Digest, Route>> {
        lock(&self.0)
    }

    /// The transport of a group. `None` if another session has that group.
    pub(super) fn attach(
        &self,
        group: Digest,
        peers: Arc<dyn PeerLink>,
    ) -> Option<(FrameFilter, LightningTransport)> {
        let (link, transport) = LightningLink::new(move |to, frame| {
            let peers = Arc::clone(&peers);
            Box::pin(async move {
                let frame = labelled(group, frame);
                peers.send_frame(NodeKey(to.key()), &frame).await.map_err(io::Error::other)
            })
        });

        let mut routes = self.routes();
        let Entry::Vacant(entry) = routes.entry(group) else { return None };
        entry.insert(Route { link, senders: Senders::default() });
        Some((FrameFilter { router: self.clone(), group }, transport))
    }

    fn group_of(&self, from: NodeKey, frame: &[u8]) -> Option<Digest> {
        let opening = Opening::decode(frame);
        if let Some(Opening { label: label @ [_, ..], .. }) = opening {
            return label.try_into().ok().map(Digest);
        }

        let routes = self.routes();
        let peer = LightningPeer::new(from.0);
        if let Some((group, _)) =
            routes.iter().find(|(_, route)| route.link.has_stream_of(peer, frame))
        {
            return Some(*group);
        }

        // The frame has no label and belongs to no known stream. If it opens a stream, the stream's
        // id picks one of the most likely groups. Those ids are random, so repeated dials reach
        // each of them in the end. Any other frame goes to the first such group, which resets the
        // stream.
        let best = routes.values().filter_map(|route| route.senders.presence(from)).max()?;
        let mut candidates =
            routes.iter().filter(|(_, route)| route.senders.presence(from) == Some(best));
        let draw = opening.map_or(0, |opening| opening.stream as usize);
        let place = draw.checked_rem(candidates.clone().count())?;
        candidates.nth(place).map(|(group, _)| *group)
    }

    /// Passes a frame to its group. This never waits, so a group that is slow or flooded delays no
    /// other.
    pub(super) fn receive(&self, from: NodeKey, frame: &[u8]) {
        if let Some(group) = self.group_of(from, frame)
            && let Some(route) = self.routes().get_mut(&group)
            && route.senders.admits(from, frame.len(), Instant::now())
        {
            route.link.receive(LightningPeer::new(from.0), frame);
        }
    }

    /// Ends all streams, because frames may have been missed.
    pub(super) fn reset(&self) {
        self.routes().values().for_each(|route| route.link.reset());
    }
}

/// One group's registration in the [`FrameRouter`], through which it sets the accepted senders.
/// Dropping it removes the group.
pub(super) struct FrameFilter {
    router: FrameRouter,
    group: Digest,
}

impl FrameFilter {
    pub(super) fn set(&self, known: BTreeMap<NodeKey, Presence>, invitation_open: bool) {
        if let Some(Route { senders, .. }) = self.router.routes().get_mut(&self.group) {
            senders.known = known;
            senders.invitation_open = invitation_open;
        }
    }
}

impl Drop for FrameFilter {
    fn drop(&mut self) {
        self.router.routes().remove(&self.group);
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{node, unconnected_node};
    use super::*;

    const GROUPS: [Digest; 2] = [Digest([1; 32]), Digest([2; 32])];

    #[test]
    fn strangers_are_heard_only_during_an_invitation_and_within_limits() {
        let now = Instant::now();
        let known = [(node(0), Presence::Absent)].into();
        let mut senders = Senders { known, ..Senders::default() };
        assert!(senders.admits(node(0), 1 << 20, now) && !senders.admits(node(1), 1, now));

        senders.invitation_open = true;
        let admitted = (1..=255).filter(|number| senders.admits(node(*number), 1, now));
        assert_eq!(admitted.count(), MAX_UNKNOWN_NODES);
        assert_eq!((0..100).filter(|_| senders.admits(node(1), 1_024, now)).count(), 63);
        assert!(senders.admits(node(0), 1, now));
        assert!(senders.admits(node(255), 1, now + UNKNOWN_NODE_TIMEOUT));
    }

    #[test]
    fn an_earlier_agent_has_streams_only_with_the_group_in_which_it_is_online() {
        let router = FrameRouter::default();
        let filters = GROUPS.map(|group| router.attach(group, unconnected_node()).unwrap().0);
        assert!(router.attach(GROUPS[0], unconnected_node()).is_none());
        let plain = |stream| Opening { stream, label: &[] }.encode();
        let reached = || [0, 1].map(|stream| router.group_of(node(7), &plain(stream)));
        assert_eq!(reached(), [None; 2]);

        filters[0].set([(node(7), Presence::Absent)].into(), false);
        filters[1].set([].into(), true);
        assert_eq!(reached(), GROUPS.map(Some));

        filters[1].set([(node(7), Presence::Online)].into(), false);
        assert_eq!(reached(), [Some(GROUPS[1]); 2]);
        let sent = labelled(GROUPS[1], plain(0));
        assert_eq!(sent, [plain(0), vec![2; 32]].concat());
    }
}
