//! Reaching peers: through Lightning nodes, by relay, by host name, and after a restart.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use debal_net::{LightningLink, LightningPeer, NetConfig, NetEvent, SendFailure, Topic, limits};

use crate::node::{Node, config, until, warm_up};

/// The kind of a frame that ends a stream, as its listening and its dialling side send it.
const RESET_KINDS: [u8; 2] = [0x03, 0x83];

/// Lightning nodes in a line, each connected to its neighbours only.
#[derive(Clone, Default)]
struct Line {
    links: Arc<Mutex<[Option<LightningLink>; 3]>>,
    /// The agent whose messages are lost.
    killed: Arc<Mutex<Option<usize>>>,
    loses_resets: Arc<AtomicBool>,
}

const fn peer(index: usize) -> LightningPeer {
    LightningPeer::new([index as u8; 33])
}

impl Line {
    /// An agent that neither listens on TCP nor dials it.
    async fn agent(&self, own: usize) -> Node {
        self.agent_with(own, NetConfig { listen: vec![], ..config(200 + own as u8) }).await
    }

    async fn agent_with(&self, own: usize, config: NetConfig) -> Node {
        let line = self.clone();
        let (link, transport) = LightningLink::new(move |to, message| {
            let line = line.clone();
            let to = usize::from(to.key()[0]);
            Box::pin(async move {
                let is_lost = line.loses_resets.load(SeqCst) && RESET_KINDS.contains(&message[0]);
                if is_lost || *line.killed.lock().unwrap() == Some(own) {
                    return Ok(());
                }
                let link = line.links.lock().unwrap()[to].clone().filter(|_| to.abs_diff(own) == 1);
                link.ok_or(io::ErrorKind::NotConnected)?.receive(peer(own), &message);
                Ok(())
            })
        });
        self.links.lock().unwrap()[own] = Some(link);
        Node::start(NetConfig { lightning: Some(transport), dial_ip: false, ..config }).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_without_a_port_talk_through_their_nodes_and_relay_for_each_other() {
    let line = Line::default();
    let mut alice = line.agent(0).await;
    let mut bob = line.agent(1).await;
    let mut carol = line.agent(2).await;
    for (index, other) in [(0, &mut alice), (2, &mut carol)] {
        bob.connect(other, peer(index).address());
        other.peer_up(bob.key).await;
    }
    let largest = vec![7; limits::DIRECT_MAX_BYTES];
    alice.handle.send(bob.key, largest.clone()).unwrap();
    assert_eq!(bob.direct(alice.key).await, largest);

    // Bob and Carol accept gossip of Alice, and so know her for a member.
    tokio::select! {
        () = warm_up(&mut alice, &mut carol, Topic::Summaries) => {}
        () = bob.wait("nothing", |_| None) => {}
    }
    alice.handle.send(carol.key, b"private".to_vec()).unwrap();
    alice.handle.send_public(carol.key, b"consent".to_vec()).unwrap();
    assert_eq!(carol.direct(alice.key).await, b"consent");

    // Alice's node restarts; Bob's next message dials again.
    line.links.lock().unwrap()[0].as_ref().unwrap().reset();
    alice.peer_down(bob.key).await;
    bob.peer_down(alice.key).await;
    bob.handle.send(alice.key, vec![1]).unwrap();
    alice.peer_up(bob.key).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_was_killed_on_lightning_and_returns_over_tcp_can_publish() {
    let line = Line::default();
    let mut alice = line.agent(0).await;
    let mut bob = line.agent_with(1, config(201)).await;
    alice.connect(&bob, peer(1).address());
    warm_up(&mut alice, &mut bob, Topic::Summaries).await;
    bob.peer_up(alice.key).await;

    // Her node stays connected, so Bob is not notified.
    *line.killed.lock().unwrap() = Some(0);
    let mut alice = Node::join(200, &[&bob]).await;

    // Bob ends both connections, so that their subscriptions start over.
    bob.peer_down(alice.key).await;
    until("the second connection", || {
        alice.connect(&bob, bob.address.clone());
        bob.handle.counters().connected_peers == 1
    })
    .await;
    warm_up(&mut alice, &mut bob, Topic::Receipts).await;
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn an_agent_that_returns_before_its_old_connection_has_ended_can_publish() {
    let line = Line::default();
    let mut alice = line.agent(0).await;
    let mut bob = line.agent(1).await;
    bob.connect(&alice, peer(0).address());
    warm_up(&mut alice, &mut bob, Topic::Summaries).await;

    line.loses_resets.store(true, SeqCst);
    *line.killed.lock().unwrap() = Some(0);
    alice.handle.shutdown().await;
    let mut alice = line.agent(0).await;
    *line.killed.lock().unwrap() = None;
    alice.connect(&bob, peer(1).address());
    alice.peer_up(bob.key).await;
    line.loses_resets.store(false, SeqCst);

    // Alice keeps dialling, as a group's member does. A single dial could reach Bob before he has
    // seen her disconnect, and would then bring no subscriptions either.
    let handle = alice.handle.clone();
    let bob_key = bob.key;
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            handle.dial(bob_key, vec![peer(1).address()]);
        }
    });

    // Bob's old connection ends when he uses it. Alice notices that she lacks his subscriptions.
    warm_up(&mut bob, &mut alice, Topic::Plans).await;
    alice.peer_down(bob.key).await;
    warm_up(&mut alice, &mut bob, Topic::Receipts).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_is_dialled_by_host_name() {
    let alice = Node::start(config(210)).await;
    let by_name = alice.address.to_string().replace("/ip4/127.0.0.1", "/dns4/localhost");
    let mut bob = Node::start(config(211)).await;
    bob.connect(&alice, by_name.parse().unwrap());
    bob.peer_up(alice.key).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_may_not_dial_ip_does_not() {
    let alice = Node::start(config(220)).await;
    let mut bob = Node::start(NetConfig { dial_ip: false, ..config(221) }).await;
    bob.connect(&alice, alice.address.clone());
    bob.handle.send(alice.key, vec![1]).unwrap();
    let failed = |event: &NetEvent| match event {
        NetEvent::SendFailed { reason, .. } => Some(*reason),
        _ => None,
    };
    assert_eq!(bob.wait("failure", failed).await, SendFailure::Unreachable);
    assert_eq!(alice.handle.counters().bytes_in, 0);
}
