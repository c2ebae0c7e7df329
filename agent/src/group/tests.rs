//! Sessions on real libp2p in one process, over TCP or over a model of the nodes' connections.

mod rings;

use super::alerts::Alerts;
use super::joining::RosterCheck;
use super::link::{GroupLink, GroupLinks, GroupView, Inbound, Topic};
use super::node::Keys;
use super::session::{Parts, Session, SessionHandle};
use super::settings::TransportSettings;
use crate::clock::{self, Clock};
use crate::config::ListedNode;
use crate::events::Feed;
use crate::store::DataDir;
use async_trait::async_trait;
use debal_crypto::{Identity, Signature};
use debal_lightning::node::peers::{OnFrame, PeerLink};
use debal_protocol::group::{Capabilities, Charter, Crypto, Group, Invitation, Profile};
use debal_test_support::wait_for_async;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

/// Longest wait for one condition, on a busy machine.
const LIMIT: Duration = Duration::from_secs(240);
/// The overhead per frame of Lightning's encryption and the message type.
const MESSAGE_OVERHEAD_BYTES: usize = 36;

type Frame = (Instant, u8, Vec<u8>);

/// Lightning nodes, numbered, and the connections between them.
#[derive(Default)]
struct Wires {
    connected: BTreeSet<[u8; 2]>,
    /// Whether nodes have addresses.
    can_connect: bool,
    delay: Duration,
    /// The time that a node takes to connect, as over Tor.
    setup: Duration,
    dials: usize,
    subscriptions: usize,
    subscribers: BTreeMap<u8, mpsc::UnboundedSender<Frame>>,
    bytes_to: BTreeMap<u8, usize>,
}

struct WiredNode(u8, Arc<Mutex<Wires>>);

fn pair(one: u8, other: u8) -> [u8; 2] {
    [one.min(other), one.max(other)]
}

#[async_trait]
impl PeerLink for WiredNode {
    async fn peers(&self) -> debal_lightning::node::Result<BTreeMap<NodeKey, Option<SocketAddr>>> {
        let wires = self.1.lock().unwrap();
        let peers = (0..=u8::MAX).filter(|other| wires.connected.contains(&pair(self.0, *other)));
        Ok(peers.map(|other| (NodeKey([other; 33]), None)).collect())
    }

    async fn send_frame(&self, peer: NodeKey, frame: &[u8]) -> debal_lightning::node::Result<()> {
        let mut wires = self.1.lock().unwrap();
        let to = peer.0[0];
        if !wires.connected.contains(&pair(self.0, to)) {
            return Err(debal_lightning::node::Error::Refused("peer is not connected".into()));
        }
        *wires.bytes_to.entry(to).or_default() += frame.len() + MESSAGE_OVERHEAD_BYTES;
        let frame = (Instant::now() + wires.delay, self.0, frame.to_vec());
        wires.subscribers.get(&to).map(|subscriber| subscriber.send(frame));
        Ok(())
    }

    async fn receive_frames(&self, received: OnFrame<'_>) -> debal_lightning::node::Result<()> {
        let (sender, mut frames) = mpsc::unbounded_channel();
        self.1.lock().unwrap().subscriptions += 1;
        self.1.lock().unwrap().subscribers.insert(self.0, sender);
        while let Some((due, from, frame)) = frames.recv().await {
            sleep_until(due).await;
            received(NodeKey([from; 33]), &frame);
        }
        Ok(())
    }

    async fn addresses_of(&self, _: NodeKey) -> debal_lightning::node::Result<Vec<String>> {
        Ok(self
            .1
            .lock()
            .unwrap()
            .can_connect
            .then(|| "127.0.0.1:9735".to_owned())
            .into_iter()
            .collect())
    }

    async fn connect_to(&self, node: NodeKey, _: &str) -> debal_lightning::node::Result<()> {
        let setup = {
            let mut wires = self.1.lock().unwrap();
            wires.dials += 1;
            wires.setup
        };
        tokio::time::sleep(setup).await;
        let mut wires = self.1.lock().unwrap();
        if !wires.can_connect {
            return Err(debal_lightning::node::Error::Refused("connection reset by peer".into()));
        }
        wires.connected.insert(pair(self.0, node.0[0]));
        Ok(())
    }
}

struct Member {
    session: SessionHandle,
    link: GroupLink,
    inbound: mpsc::Receiver<Inbound>,
    directory: tempfile::TempDir,
}

pub(super) fn node(number: u8) -> NodeKey {
    NodeKey([number; 33])
}

pub(super) fn listed(numbers: &[u8]) -> Arc<[ListedNode]> {
    numbers.iter().map(|number| ListedNode { key: node(*number), address: None }).collect()
}

pub(super) fn unconnected_node() -> Arc<dyn PeerLink> {
    Arc::new(WiredNode(0, Arc::default()))
}

/// A group of these voters, as each of them holds it.
pub(super) fn founders(name: &str, numbers: &[u8]) -> Vec<Group> {
    founders_with(name, numbers, keys)
}

pub(super) fn founders_with(name: &str, numbers: &[u8], keys: impl Fn(u8) -> Keys) -> Vec<Group> {
    let founder = keys(numbers[0]).identity();
    let charter = Charter::new(name, 600_000, clock::unix_ms(), founder).unwrap();
    let members = numbers.iter().map(|number| candidate_with(keys(*number), *number, &charter));
    Group::found_together(&charter, members.collect()).unwrap()
}

pub(super) fn keys(number: u8) -> Keys {
    Keys::of(Identity::from_seed(&[number; 32]).unwrap())
}

fn charter(epoch_ms: u64) -> Charter {
    Charter::new("test", epoch_ms, clock::unix_ms(), keys(0).identity()).unwrap()
}

fn candidate(number: u8, charter: &Charter) -> (Crypto, Profile) {
    candidate_with(keys(number), number, charter)
}

fn candidate_with(keys: Keys, number: u8, charter: &Charter) -> (Crypto, Profile) {
    let crypto = Crypto::new(keys.suite, |_, _| true);
    let signatures = (String::new(), Signature::from_bytes(&[0; 64]));
    let profile = Profile::new(&crypto, &charter.id(), node(number), signatures, 0);
    (crypto, profile)
}

/// The part of an agent that its sessions share.
struct Host {
    number: u8,
    links: GroupLinks,
    peers: Option<Arc<dyn PeerLink>>,
}

impl Host {
    /// A host that connects over the `wires`, or without them over TCP.
    fn new(number: u8, wires: Option<&Arc<Mutex<Wires>>>) -> Self {
        let peers = wires.map(|wires| Arc::new(WiredNode(number, Arc::clone(wires))) as _);
        let host = Self { number, links: GroupLinks::new(), peers: peers.clone() };
        let direct = Arc::clone(&host.links.direct);
        tokio::spawn(async move { direct.listen(|| peers.clone()).await });
        host
    }

    async fn start(
        &self,
        group: Group,
        invitation: Option<Invitation>,
        roster_check: RosterCheck,
    ) -> Member {
        let number = self.number;
        let directory = tempfile::tempdir().unwrap();
        let (link, end) = self.links.add(None);
        let listen = self.peers.is_none().then(|| "/ip4/127.0.0.1/tcp/0".parse().unwrap());
        let listen = listen.into_iter().collect();
        let parts = Parts {
            group,
            keys: keys(number),
            invitation,
            roster_check,
            peers: self.peers.clone(),
            alias: format!("node {number}"),
            node_addresses: Vec::new(),
            transport: TransportSettings {
                listen,
                dials_tcp: self.peers.is_none(),
                loopback: true,
                is_local_group: true,
                announce: Vec::new(),
            },
            file: DataDir::new(directory.path()).group_files(0).state,
            alerts: Alerts::new(Feed::new(64), link.role(), None),
            link: Arc::new(tokio::sync::Mutex::new(end)).lock_owned().await,
            clock: Clock::start(),
            supervisor: crate::supervisor::Supervisor::new(Feed::new(64)),
        };
        let session = Session::start(parts).await.unwrap();
        Member { session, inbound: link.take_inbound().unwrap(), link, directory }
    }
}

impl Member {
    async fn start(
        number: u8,
        (group, invitation): (Group, Option<Invitation>),
        wires: Option<&Arc<Mutex<Wires>>>,
    ) -> Self {
        Host::new(number, wires).start(group, invitation, RosterCheck::Passed).await
    }

    async fn founders(count: u8, epoch_ms: u64, wires: &Arc<Mutex<Wires>>) -> Vec<Self> {
        let charter = charter(epoch_ms);
        let mut members = Vec::new();
        let founders = (0..count).map(|number| candidate(number, &charter)).collect();
        for (number, group) in (0..).zip(Group::found_together(&charter, founders).unwrap()) {
            members.push(Self::start(number, (group, None), Some(wires)).await);
        }
        members
    }

    async fn view_when(&self, holds: impl Fn(&GroupView) -> bool) -> GroupView {
        let mut view = self.link.view();
        let found = timeout(LIMIT, view.wait_for(|view| view.as_ref().is_some_and(&holds))).await;
        found.unwrap().unwrap().clone().unwrap()
    }

    async fn sees_online(&self, count: usize) -> GroupView {
        let online = |view: &GroupView| view.members.iter().filter(|member| member.online).count();
        self.view_when(|view| view.leader.is_some() && online(view) == count).await
    }

    /// Repeats `send`, as the layer above does, until its payload has arrived here.
    async fn receives(&mut self, expected: Inbound, send: impl Fn()) {
        let deadline = Instant::now() + LIMIT;
        loop {
            send();
            while let Ok(inbound) = timeout(Duration::from_millis(500), self.inbound.recv()).await {
                if inbound.as_ref() == Some(&expected) {
                    return;
                }
            }
            assert!(Instant::now() < deadline, "nothing came from {:?}", expected.from);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_join_over_tcp_and_a_node_with_a_used_invitation_hears_no_gossip() {
    let charter = charter(2_000);
    let (crypto, profile) = candidate(0, &charter);
    let group = Group::found(crypto, charter.clone(), profile).unwrap();
    let mut members = vec![Member::start(0, (group, None), None).await];
    let founder = members[0].session.clone();
    let listens = async || !founder.call(|session| session.addresses()).await.unwrap().is_empty();
    wait_for_async("the founder's address", LIMIT, listens).await;
    let invite = |secret| {
        founder.call(move |session| {
            let addresses = session.addresses();
            session.group.invite([secret; 16], 600_000, &addresses, session.clock.now()).unwrap()
        })
    };
    let first = invite(1).await.unwrap();
    let second = invite(2).await.unwrap();
    for (number, invitation) in [(1, first.clone()), (2, second), (3, first)] {
        let (crypto, profile) = candidate(number, &charter);
        let group = Group::join(crypto, &invitation, profile).unwrap();
        members.push(Member::start(number, (group, Some(invitation)), None).await);
        members[1].sees_online(members.len().min(3)).await;
    }
    let outsider = members.pop().unwrap();
    wait_for_async("the outsider's connection", LIMIT, async || {
        !outsider.session.call(|session| session.connected.is_empty()).await.unwrap()
    })
    .await;
    let link = members[0].link.clone();
    let payload = vec![7; 40_000];
    let expected = Inbound { from: node(0), payload: payload.clone() };
    members[2].receives(expected, || link.publish(Topic::Plans, payload.clone())).await;
    let epoch = members[2].sees_online(3).await.epoch;
    members[2].view_when(|view| view.epoch > epoch && view.members[1].alias == "node 1").await;
    members[1].session.set_alias("renamed".to_owned()).await;
    members[2].view_when(|view| view.members[1].alias == "renamed").await;
    knows_all_capabilities(&members[2]).await;
    assert_eq!(outsider.session.call(|session| session.net.counters().gossip_in).await, Some(0));
    assert!(outsider.link.view().borrow().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_join_gives_the_reason_why_the_node_cannot_connect() {
    let charter = charter(2_000);
    let (crypto, profile) = candidate(0, &charter);
    let mut founder = Group::found(crypto, charter.clone(), profile).unwrap();
    let addresses = ["127.0.0.1:9735".to_owned()];
    let invitation = founder.invite([1; 16], 600_000, &addresses, Clock::start().now()).unwrap();
    let (crypto, profile) = candidate(1, &charter);
    let group = Group::join(crypto, &invitation, profile).unwrap();
    let member = Member::start(1, (group, Some(invitation.clone())), Some(&Arc::default())).await;
    let mut last_dial = member.session.call(|session| session.last_dial.clone()).await.unwrap();
    let failed = last_dial.wait_for(|dial| dial.error().is_some());
    let cause = timeout(LIMIT, failed).await.unwrap().unwrap().error();
    let stage = member.session.call(|session| session.join_stage()).await.flatten().unwrap();
    let text = super::joining::unanswered(&invitation, stage, cause).message;
    assert!(text.contains("127.0.0.1:9735") && text.contains("connection reset by peer"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_takes_25_s_to_connect_joins_with_one_dial() {
    let setup = Duration::from_secs(25);
    let wires = Arc::new(Mutex::new(Wires { can_connect: true, setup, ..Wires::default() }));
    let charter = charter(600_000);
    let (crypto, profile) = candidate(0, &charter);
    let mut group = Group::found(crypto, charter.clone(), profile).unwrap();
    let invitation = group.invite([1; 16], 600_000, &[], Clock::start().now()).unwrap();
    let _founder = Member::start(0, (group, None), Some(&wires)).await;
    let (crypto, profile) = candidate(1, &charter);
    let group = Group::join(crypto, &invitation, profile).unwrap();
    let member = Member::start(1, (group, Some(invitation)), Some(&wires)).await;
    member.view_when(|view| view.members.len() == 2).await;
    assert_eq!(wires.lock().unwrap().dials, 1);
}

/// `DEBAL_GROUP_DELAY_MS=1500` runs it with round trips of 3 s.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_line_of_nodes_elects_and_relays_while_a_stranger_floods_it() {
    let delay_ms = std::env::var("DEBAL_GROUP_DELAY_MS").map_or(0, |text| text.parse().unwrap());
    let connected = [[0, 1], [1, 2], [2, 3], [1, 9]].into();
    let delay = Duration::from_millis(delay_ms);
    let wires = Arc::new(Mutex::new(Wires { connected, delay, ..Wires::default() }));
    let mut members = Member::founders(4, 2_000 + 20 * delay_ms, &wires).await;
    members[0].sees_online(4).await;
    let stranger = WiredNode(9, Arc::clone(&wires));
    for number in 0..5_000_u32 {
        let size = if number % 100 == 0 { 65_533 } else { number as usize % 40 };
        let frame: Vec<u8> =
            [0x81].into_iter().chain(number.to_be_bytes()).cycle().take(size).collect();
        stranger.send_frame(NodeKey([1; 33]), &frame).await.unwrap();
    }
    let link = members[0].link.clone();
    let payload = vec![7; 8 << 10];
    let expected = Inbound { from: node(0), payload: payload.clone() };
    members[3].receives(expected, || link.send(node(3), payload.clone())).await;
    let mut epoch = 0;
    loop {
        let first = members[0].view_when(|view| view.epoch > epoch && view.leader.is_some()).await;
        epoch = first.epoch;
        let last = members[3].view_when(|view| view.epoch >= epoch && view.leader.is_some()).await;
        if (last.epoch, last.leader) == (epoch, first.leader) {
            break;
        }
        assert!(epoch < 60, "the two ends never agree");
    }
    assert_eq!(wires.lock().unwrap().bytes_to.get(&9), None, "the stranger gets no answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_see_within_the_epoch_that_a_member_is_gone_and_not_one_that_is_only_unconnected() {
    let connected = [[0, 1], [0, 2], [1, 2], [2, 3]].into();
    let wires = Arc::new(Mutex::new(Wires { connected, ..Wires::default() }));
    let members = Member::founders(4, 86_400_000, &wires).await;
    // A member whose ticket is still under way does not respond either.
    for member in &members {
        member.view_when(|view| view.members.iter().all(|member| member.online)).await;
        knows_all_capabilities(member).await;
    }
    let silent = |view: &GroupView| -> Vec<NodeKey> {
        view.members.iter().filter(|member| !member.responds()).map(|member| member.key).collect()
    };

    wires.lock().unwrap().connected = [[0, 2], [1, 2]].into();
    for member in &members[..3] {
        member.view_when(|view| silent(view) == [node(3)]).await;
    }
    let status = members[0].session.call(|session| session.status()).await.unwrap();
    assert_eq!(status.members.iter().filter(|member| member.online).count(), 3);

    wires.lock().unwrap().connected.insert([2, 3]);
    for member in &members {
        member.view_when(|view| silent(view).is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_plan_reaches_members_whose_only_neighbour_is_a_hub() {
    const COUNT: u8 = 10;
    let connected = (1..COUNT).map(|spoke| pair(0, spoke)).collect();
    let wires = Arc::new(Mutex::new(Wires { connected, ..Wires::default() }));
    let mut spokes = Member::founders(COUNT, 600_000, &wires).await;
    let hub = spokes.remove(0);
    let plan = |number: u8| Inbound { from: node(0), payload: vec![number] };

    // Identical payloads travel only once, so each attempt differs.
    let mut attempt = 0_u32;
    wait_for_async("every spoke's subscription", LIMIT, async || {
        attempt += 1;
        hub.link.publish(Topic::Summaries, attempt.to_be_bytes().to_vec());
        tokio::time::sleep(Duration::from_millis(500)).await;
        spokes.iter().all(|spoke| !spoke.inbound.is_empty())
    })
    .await;

    for number in 0..3 {
        hub.link.publish(Topic::Plans, plan(number).payload);
        for spoke in &mut spokes {
            spoke.receives(plan(number), || {}).await;
        }
    }
}

/// Each epoch: a summary of 600 bytes from everybody, a plan and outcomes of 200 bytes a member,
/// and two direct messages of 600 bytes from everybody. Lightning's own framing is counted.
#[debal_test_support::needs(DEBAL_GROUP_TRAFFIC)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_sends_at_most_20_mb_a_day_among_12_and_60_among_50() {
    let count: u8 = std::env::var("DEBAL_GROUP_TRAFFIC").unwrap().parse().unwrap();
    let connected = (0..count).map(|number| pair(number, (number + 1) % count)).collect();
    let wires = Arc::new(Mutex::new(Wires { connected, can_connect: true, ..Wires::default() }));
    // All members share this process, so an epoch must grow with their number.
    let members = Member::founders(count, 700 * u64::from(count), &wires).await;
    let warm_up = 2;
    let measured = 1;
    let mut view = members[0].sees_online(count.into()).await;
    for passed in 0..warm_up + measured {
        if passed == warm_up {
            wires.lock().unwrap().bytes_to.clear();
        }
        for (number, member) in (0..).zip(&members) {
            member.link.publish(Topic::Summaries, vec![0; 600]);
            if view.leader == Some(node(number)) {
                member.link.publish(Topic::Plans, vec![0; 200 * members.len()]);
            }
            [5, 7]
                .iter()
                .for_each(|offset| member.link.send(node((number + offset) % count), vec![0; 600]));
        }
        let epoch = view.epoch;
        view = members[0].view_when(|view| view.epoch > epoch && view.leader.is_some()).await;
    }
    let sent: usize = wires.lock().unwrap().bytes_to.values().sum();
    let per_day = sent / members.len() / measured * 144;
    let expected = (warm_up + measured) * (members.len() + 2) - 1;
    let received = members.iter().map(|member| member.inbound.len()).min().unwrap();
    println!(
        "{count} members: {per_day} bytes a day; at least {received} of {expected} payloads came"
    );
    assert!(received * 100 >= expected * 95);
    assert!(per_day <= if count <= 12 { 20_000_000 } else { 60_000_000 });
}

async fn knows_all_capabilities(member: &Member) {
    let is_known = |member: &debal_protocol::group::MemberStatus| {
        member.capabilities == Some(Capabilities::supported())
    };
    let are_known = async || {
        member.session.call(move |session| session.group.members().iter().all(is_known)).await
            == Some(true)
    };
    debal_test_support::wait_for_async("the capabilities", Duration::from_secs(60), are_known)
        .await;
}
