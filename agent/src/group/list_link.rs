//! Sends and receives the custom messages by which the nodes on a ring's list form their group
//! (G36).
//!
//! Each list has its own queue and rate limit, and accepts messages only from the nodes on it. Two
//! nodes can share several lists, but older agents support only one, the *primary* list. Its frames
//! begin with [`PRIMARY_LIST`], and those of the others with [`OTHER_LIST`].

use super::direct::{Contact, Contacts, DirectLink, Outbound, QUEUE, Subscription};
use super::link::Inbound;
use crate::config::ListedNode;
use crate::sync::lock;
use debal_crypto::Digest;
use debal_protocol::group::list::{MemberList, list_of};
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc;

/// The first byte of a frame of the primary list that we share with a node.
const PRIMARY_LIST: u8 = 0x43;
/// The first byte of the frames of all other lists.
const OTHER_LIST: u8 = 0x44;
/// The minimum time between two dials of a listed node. It is short, because a ring's agents are
/// usually started within minutes of each other.
const DIAL_EVERY: Duration = Duration::from_secs(25);

pub(super) fn member_list(nodes: &[ListedNode]) -> MemberList {
    MemberList::new(nodes.iter().map(|node| node.key).collect())
}

struct Route {
    digest: Digest,
    contacts: Arc<Contacts>,
    /// The nodes that have sent us this list as their primary one.
    primary_for: BTreeSet<NodeKey>,
    inbound: mpsc::Sender<Inbound>,
}

impl Route {
    fn lists(&self, node: NodeKey) -> bool {
        lock(&self.contacts).contains_key(&node)
    }
}

/// The list whose frames to `node` begin with [`PRIMARY_LIST`].
fn primary_list(routes: &[Route], node: NodeKey) -> Option<&Route> {
    let named = routes.iter().find(|route| route.primary_for.contains(&node));
    named.or_else(|| routes.iter().find(|route| route.lists(node)))
}

/// Passes each incoming frame to the list that it is for.
#[derive(Default)]
pub(super) struct ListRouter(Mutex<Vec<Route>>);

impl ListRouter {
    fn routes(&self) -> MutexGuard<'_, Vec<Route>> {
        lock(&self.0)
    }

    /// Routes a custom message. Returns `false` if it is not about a list.
    pub(super) fn receive(&self, from: NodeKey, frame: &[u8]) -> bool {
        let Some((kind @ (&PRIMARY_LIST | &OTHER_LIST), payload)) = frame.split_first() else {
            return false;
        };
        let mut routes = self.routes();
        let Some(digest) = primary_list(&routes, from).and_then(|_| list_of(payload)) else {
            return true;
        };

        let is_equal = |route: &Route| route.digest == digest && route.lists(from);
        // If the sender's primary list equals one of ours, that list becomes our primary list for
        // the sender too.
        if *kind == PRIMARY_LIST && routes.iter().any(is_equal) {
            for route in routes.iter_mut() {
                if is_equal(route) {
                    route.primary_for.insert(from);
                } else {
                    route.primary_for.remove(&from);
                }
            }
        }

        let route = match *kind {
            PRIMARY_LIST => primary_list(&routes, from),
            _ => routes.iter().find(|route| is_equal(route)),
        };
        if let Some(route) = route
            && lock(&route.contacts).get_mut(&from).is_some_and(Contact::admit)
        {
            // If the queue is full, the message is dropped, and the sender retries.
            let _ = route.inbound.try_send(Inbound { from, payload: payload.to_vec() });
        }
        true
    }
}

/// One list's registration with the [`ListRouter`], which ends when the link is dropped.
pub(super) struct ListLink {
    direct: Arc<DirectLink>,
    digest: Digest,
    pub(super) contacts: Arc<Contacts>,
    pub(super) inbound: mpsc::Receiver<Inbound>,
    outbound: mpsc::Sender<Outbound>,
    _subscription: Subscription,
}

impl ListLink {
    /// Registers a list, and returns its link with the queue for [`DirectLink::send_queued`].
    pub(super) fn open(
        direct: &Arc<DirectLink>,
        nodes: &[ListedNode],
    ) -> (Self, mpsc::Receiver<Outbound>) {
        let contact = |node: &ListedNode| (node.key, Contact::at(node.address.clone()));
        let contacts = Arc::new(Contacts::new(nodes.iter().map(contact).collect()));
        let digest = member_list(nodes).digest();
        let (inbound_sender, inbound) = mpsc::channel(QUEUE);
        let (outbound, queue) = mpsc::channel(QUEUE);

        direct.lists.routes().push(Route {
            digest,
            contacts: Arc::clone(&contacts),
            primary_for: BTreeSet::new(),
            inbound: inbound_sender,
        });
        let link = Self {
            direct: Arc::clone(direct),
            digest,
            contacts,
            inbound,
            outbound,
            _subscription: direct.subscribe(),
        };
        (link, queue)
    }

    /// Sends a payload, best effort. The [`Formation`](debal_protocol::group::list::Formation)
    /// retries lost messages.
    pub(super) fn send(&self, to: NodeKey, payload: &[u8], may_dial: bool) {
        let primary = primary_list(&self.direct.lists.routes(), to).map(|route| route.digest);
        let kind = if primary == Some(self.digest) { PRIMARY_LIST } else { OTHER_LIST };
        let frame = [&[kind], payload].concat();
        let dial_every = may_dial.then_some(DIAL_EVERY);
        let _ = self.outbound.try_send(Outbound { to, frame, dial_every });
    }

    /// Why our node cannot reach a listed node, if it cannot.
    pub(super) fn error(&self, node: NodeKey) -> Option<String> {
        lock(&self.contacts).get(&node)?.error.clone()
    }
}

impl Drop for ListLink {
    fn drop(&mut self) {
        self.direct.lists.routes().retain(|route| !Arc::ptr_eq(&route.contacts, &self.contacts));
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{listed, node};
    use super::*;
    use debal_protocol::group::list::{Formation, ListEffect, Situation};

    const LISTS: [&[u8]; 2] = [&[0, 1, 2], &[0, 1, 3]];

    fn report(kind: u8, keys: &[u8]) -> Vec<u8> {
        let mut formation = Formation::new(node(1), member_list(&listed(keys)), 0, 0).unwrap();
        let effects = formation.tick(&Situation::default(), 0);
        let ListEffect::Send { payload, .. } = &effects[0] else { panic!("{effects:?}") };
        [&[kind], payload.as_slice()].concat()
    }

    #[test]
    fn a_message_reaches_one_list_of_its_sender_even_if_another_is_flooded() {
        let direct = DirectLink::new();
        let links = LISTS.map(|keys| ListLink::open(&direct, &listed(keys)).0);
        let received = |from, kind, keys| {
            assert!(direct.lists.receive(node(from), &report(kind, keys)));
            links.each_ref().map(|link| link.inbound.len())
        };

        assert_eq!(received(9, 0x43, LISTS[0]), [0, 0]);
        assert_eq!(received(2, 0x44, LISTS[1]), [0, 0]);
        assert_eq!(received(2, 0x43, LISTS[1]), [1, 0]);
        for _ in 0..300 {
            received(1, 0x43, LISTS[0]);
        }
        assert_eq!(received(1, 0x44, LISTS[1]), [31, 1]);
    }

    #[test]
    fn an_earlier_agent_can_read_only_the_list_that_it_has_named() {
        let direct = DirectLink::new();
        let mut links = LISTS.map(|keys| ListLink::open(&direct, &listed(keys)));
        let mut first_bytes = || {
            links.each_mut().map(|(link, queue)| {
                link.send(node(1), &[], false);
                queue.try_recv().unwrap().frame[0]
            })
        };

        assert_eq!(first_bytes(), [0x43, 0x44]);
        direct.lists.receive(node(1), &report(0x43, LISTS[1]));
        assert_eq!(first_bytes(), [0x44, 0x43]);
    }
}
