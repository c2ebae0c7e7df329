//! Tests that gossip reaches all of twelve nodes, each of which is connected to at least five
//! others.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use debal_net::{NetEvent, NetHandle, Topic, Verdict};
use tokio::{sync::mpsc, time::timeout};

use crate::{
    latency::quantiles,
    node::{Node, TIMEOUT, config, until},
};

const NODES: usize = 12;
const MESSAGES: usize = 120;
const PAYLOAD_BYTES: usize = 512;

struct Delivery {
    message: u64,
    node: usize,
    at: Instant,
}

/// Accepts all gossip of a node and reports each numbered message.
async fn listen(
    node: usize,
    handle: NetHandle,
    mut events: mpsc::Receiver<NetEvent>,
    report: mpsc::UnboundedSender<Delivery>,
) {
    while let Some(event) = events.recv().await {
        let NetEvent::Gossip { bytes, token, .. } = event else { continue };
        handle.verdict(token, Verdict::Accept);
        let message = u64::from_be_bytes(bytes[..8].try_into().unwrap());
        let _ = report.send(Delivery { message, node, at: Instant::now() });
    }
}

fn payload(message: u64) -> Vec<u8> {
    let mut bytes = message.to_be_bytes().to_vec();
    bytes.resize(PAYLOAD_BYTES, 0);
    bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twelve_nodes_deliver_everything_to_everybody() {
    let first = Node::start(config(100)).await;
    let mut nodes = vec![first];
    for seed in 101..112 {
        let node = Node::join(seed, &nodes.iter().rev().take(5).collect::<Vec<_>>()).await;
        nodes.push(node);
    }

    let (report, mut deliveries) = mpsc::unbounded_channel();
    let mut handles = Vec::new();
    for (index, node) in nodes.into_iter().enumerate() {
        let (handle, events) = node.into_events();
        handles.push(handle.clone());
        tokio::spawn(listen(index, handle, events, report.clone()));
    }
    until("every node knows five others", || {
        handles.iter().all(|handle| handle.counters().connected_peers >= 5)
    })
    .await;
    wait_for_mesh(&handles, &mut deliveries).await;

    let mut sent = HashMap::new();
    let mut received = HashSet::new();
    let mut delays = Vec::new();
    for message in 0..MESSAGES as u64 {
        let source = message as usize % NODES;
        sent.insert(message, Instant::now());
        handles[source].publish(Topic::Receipts, payload(message)).unwrap();
        let expected = received.len() + NODES - 1;
        let all = timeout(TIMEOUT, async {
            while received.len() < expected {
                let delivery = deliveries.recv().await.unwrap();
                let Some(at) = sent.get(&delivery.message) else { continue };
                assert!(received.insert((delivery.message, delivery.node)), "delivered twice");
                delays.push(delivery.at.duration_since(*at));
            }
        });
        assert!(
            all.await.is_ok(),
            "message {message}: {} of {expected} deliveries",
            received.len()
        );
    }

    let expected_total = MESSAGES * (NODES - 1);
    println!(
        "12 nodes: {} of {expected_total} deliveries of {PAYLOAD_BYTES} B, {}",
        delays.len(),
        quantiles(&mut delays)
    );
    assert_eq!(received.len(), expected_total);
}

/// Publishes numbered probes until one of each node has reached all others.
async fn wait_for_mesh(handles: &[NetHandle], deliveries: &mut mpsc::UnboundedReceiver<Delivery>) {
    let mut probe = 1_u64 << 32;
    for (source, handle) in handles.iter().enumerate() {
        let settled = timeout(TIMEOUT, async {
            // A probe counts however late it arrives, so a slow machine only sends more of them.
            let mut reached: HashMap<u64, HashSet<usize>> = HashMap::new();
            let mut resend = tokio::time::interval(Duration::from_millis(500));
            while reached.values().all(|nodes| nodes.len() < NODES - 1) {
                tokio::select! {
                    _ = resend.tick() => {
                        probe += 1;
                        reached.insert(probe, HashSet::new());
                        let _ = handle.publish(Topic::Receipts, payload(probe));
                    }
                    Some(delivery) = deliveries.recv() => {
                        if let Some(nodes) = reached.get_mut(&delivery.message) {
                            nodes.insert(delivery.node);
                        }
                    }
                }
            }
        });
        assert!(settled.await.is_ok(), "node {source} never reached everybody");
    }
}
