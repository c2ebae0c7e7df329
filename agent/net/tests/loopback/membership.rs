//! Tests reconnection, and peers that the consumer has not admitted to gossip.

use debal_net::{NetConfig, PeerKey, Topic};

use crate::node::{Node, config, until, warm_up};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_address_costs_one_dial_and_nothing_else() {
    let mut alice = Node::start(config(80)).await;
    let mut bob = Node::start(config(81)).await;

    bob.handle.dial(PeerKey([4; 32]), vec![alice.address.clone()]);
    until("the dial fails", || bob.handle.counters().dial_failures == 1).await;

    bob.connect(&alice, alice.address.clone());
    bob.peer_up(alice.key).await;
    alice.peer_up(bob.key).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_restarts_on_its_port_is_met_again() {
    let mut alice = Node::start(config(82)).await;
    let mut bob = Node::join(83, &[&alice]).await;
    bob.peer_up(alice.key).await;

    for round in 0..3_u8 {
        alice.handle.shutdown().await;
        bob.peer_down(alice.key).await;
        let listen = vec![alice.address.clone()];
        alice = Node::start(NetConfig { listen, ..config(82) }).await;

        bob.handle.send(alice.key, vec![round]).unwrap();
        assert_eq!(alice.direct(bob.key).await, [round]);
        bob.peer_up(alice.key).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_neither_hears_gossip_nor_is_heard() {
    let mut alice = Node::start(config(90)).await;
    let mut bob = Node::join(91, &[&alice]).await;
    let mut stranger = Node::start(config(92)).await;
    stranger.handle.set_app_score(alice.key, 0.0);
    stranger.handle.dial(alice.key, vec![alice.address.clone()]);
    stranger.peer_up(alice.key).await;

    for topic in Topic::ALL {
        stranger.handle.publish(topic, b"stranger".to_vec()).unwrap();
        warm_up(&mut alice, &mut bob, topic).await;
    }
    assert_eq!(alice.count_gossip(|bytes| bytes == b"stranger"), 0);
    assert_eq!(stranger.count_gossip(|_| true), 0);
}
