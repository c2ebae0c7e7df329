//! Real processes on a real chain: payments of many hops, and crashes.

use debal_crypto::{LockHash, Secret};
use debal_lightning::ldk::wire::peers::Frame;
use debal_lightning::ldk::wire::routing::{FailureCause, InvoiceStatus, PaymentStatus, RouteHtlc};
use debal_lightning::ldk::wire::{ChannelFields, Hop, Paid};
use debal_nodes::ldk::cluster::{Fee, LdkNetwork, NewChannel, Program};
use debal_test_support::wait_for_async;
use debal_types::PaymentSecret;
use rustix::process::{Pid, Signal, kill_process};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

async fn network(nodes: usize, channels: &[NewChannel]) -> (tempfile::TempDir, LdkNetwork) {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::new(env!("CARGO_BIN_EXE_debal-ldk").into());
    let names: Vec<String> = (0..nodes).map(|number| format!("node {number}")).collect();
    let mut network = LdkNetwork::start(program, directory.path(), &names).await.unwrap();
    network.open(channels).await.unwrap();
    (directory, network)
}

/// Half of a million satoshi at each end.
const fn even(a: usize, b: usize) -> NewChannel {
    let free = Fee { base_msat: 0, ppm: 0, cltv: 48 };
    NewChannel { ends: [a, b], capacity_sat: 1_000_000, first_msat: 500_000_000, fees: [free; 2] }
}

async fn pay(network: &LdkNetwork, from: usize, to: usize, msat: u64) -> Paid {
    let invoice = network.members[to].node.invoice(msat).await.unwrap();
    network.members[from].node.pay(invoice, LIMIT, msat).await.unwrap()
}

#[tokio::test]
async fn payments_cross_nodes_for_their_public_fees() {
    let fee = |base_msat, ppm| Fee { base_msat, ppm, cltv: 48 };
    let fees = [fee(1_000, 100), fee(0, 0)];
    let toll = NewChannel { first_msat: 350_000_000, fees, ..even(1, 2) };
    let (_directory, network) = network(3, &[even(0, 1), toll, even(2, 0)]).await;
    let ids: Vec<_> = network.members[0].node.network().await.unwrap().channels;
    assert_eq!(ids.len(), 3);

    // Around by a given route: 0 to 1 to 2 to 0.
    let own = network.members[0].node.invoice(50_000_000).await.unwrap();
    let key = |node: usize| network.members[node].key;
    let between = |a: usize, b: usize| {
        let both = |ends: [_; 2]| ends.contains(&key(a)) && ends.contains(&key(b));
        ids.iter().find(|known| both(known.ends)).unwrap().channel
    };
    let hop = |a: usize, b: usize, fee_msat: u64| Hop {
        channel: between(a, b),
        to: key(b),
        fee_msat,
        cltv: 60,
    };
    let route = vec![hop(0, 1, 6_000), hop(1, 2, 0), hop(2, 0, 0)];
    let paid = network.members[0].node.pay_route(own, route).await.unwrap();
    assert!(paid.succeeded && paid.fee_msat == 6_000 && paid.hops == 3, "{paid:?}");

    // Node 1 has 300,000 sat left towards 2: more is refused there, and that is told.
    let invoice = network.members[2].node.invoice(400_000_000).await.unwrap();
    let route = vec![hop(0, 1, 41_000), hop(1, 2, 0)];
    let refused = network.members[0].node.pay_route(invoice, route).await.unwrap();
    assert!(!refused.succeeded && refused.failures.len() == 1, "{refused:?}");
    let failure = &refused.failures[0];
    assert_eq!((failure.hop, failure.channel), (Some(1), Some(between(1, 2))));

    // What one channel cannot carry goes in parts: 0 has 550,000 sat towards 2. LDK sends a quarter
    // of the toll channel's capacity through node 1.
    let split = pay(&network, 0, 2, 700_000_000).await;
    assert!(split.succeeded && split.parts > 1 && split.chance_ppm > 0, "{split:?}");
    let too_much = pay(&network, 0, 2, 900_000_000).await;
    assert!(!too_much.succeeded && too_much.reason.is_some(), "{too_much:?}");
    let audit = network.settle(LIMIT).await.unwrap();
    assert!(audit.is_clean(), "{audit:?}");
    assert_eq!(audit.fees_msat, 6_000 + split.fee_msat);
}

#[tokio::test]
async fn a_limit_reaches_senders_and_outlasts_a_new_fee_and_a_restart() {
    let (_directory, mut network) = network(3, &[even(0, 1), even(1, 2)]).await;
    let channels = network.members[2].node.list().await.unwrap();
    let channel = channels[0].channel;
    let forwarder = network.members[1].node.clone();

    let sender = network.members[0].node.clone();
    let forwarders_key = network.members[1].key;
    let sender_knows = async |ppm: u32, max_msat: u64| {
        let has_arrived = async || {
            let edges = sender.graph().await.unwrap().edges;
            let edge = edges.iter().find(|edge| edge.channel == channel).unwrap();
            assert_eq!(edge.capacity_sat * 1_000, channels[0].capacity_msat.0);

            let policy = edge.policies[usize::from(edge.ends[1] == forwarders_key)].unwrap();
            policy.ppm == ppm && policy.max_msat == max_msat
        };
        wait_for_async("the update", LIMIT, has_arrived).await;
    };

    assert!(forwarder.set_max_htlc(channel, u64::MAX).await.is_err());
    forwarder.set_max_htlc(channel, 40_000_000).await.unwrap();
    forwarder.set_policy(channel, (0, 77), 48).await.unwrap();
    sender_knows(77, 40_000_000).await;
    let above = pay(&network, 0, 2, 50_000_000).await;
    assert!(!above.succeeded && above.attempts == 0, "{above:?}");

    network.restart(1).await.unwrap();
    let details = forwarder.channel_details().await.unwrap();
    assert!(details.iter().any(|details| details.policy.max_msat == 40_000_000));

    forwarder.set_max_htlc(channel, 80_000_000).await.unwrap();
    sender_knows(77, 80_000_000).await;
    assert!(pay(&network, 0, 2, 50_000_000).await.succeeded);
}

/// How far a payment from node 0 to node 2 has come when node 1 is killed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum KillPoint {
    /// Node 1 has not read the HTLC.
    Offered,
    /// Node 2 has not read the HTLC.
    Forwarded,
    /// Node 1 has paid node 2, and node 0 has not read the preimage.
    Claimed,
}

fn signal(network: &LdkNetwork, node: usize, signal: Signal) {
    let pid = network.pids().nth(node).unwrap();
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), signal).unwrap();
}

async fn channel_to_next(network: &LdkNetwork, node: usize) -> ChannelFields {
    let channels = network.members[node].node.list().await.unwrap();
    channels.into_iter().find(|channel| channel.peer == network.members[node + 1].key).unwrap()
}

async fn wait_for_htlcs_to_next(network: &LdkNetwork, node: usize, count: u32) {
    wait_for_async(&format!("{count} HTLCs at node {node}"), LIMIT, async || {
        channel_to_next(network, node).await.open_htlcs == count
    })
    .await;
}

/// Paused nodes keep the payment at `point`.
async fn pay_and_kill_at(network: &mut LdkNetwork, point: KillPoint, msat: u64) -> Paid {
    let mut route = Vec::new();
    for node in [0, 1] {
        network.ready(node).await.unwrap();
        let ChannelFields { channel, peer, .. } = channel_to_next(network, node).await;
        route.push(Hop { channel, to: peer, fee_msat: 0, cltv: 60 });
    }
    let invoice = network.members[2].node.invoice(msat).await.unwrap();
    let last_sender = usize::from(point != KillPoint::Offered);
    signal(network, last_sender + 1, Signal::STOP);
    let payer = network.members[0].node.clone();
    let payment = tokio::spawn(async move { payer.pay_route(invoice, route).await.unwrap() });
    wait_for_htlcs_to_next(network, last_sender, 1).await;
    if point == KillPoint::Claimed {
        signal(network, 0, Signal::STOP);
        signal(network, 2, Signal::CONT);
        wait_for_htlcs_to_next(network, 1, 0).await;
    }
    network.kill(1).unwrap();
    signal(network, 0, Signal::CONT);
    signal(network, 2, Signal::CONT);
    network.start_again(1).unwrap();
    network.ready(1).await.unwrap();
    payment.await.unwrap()
}

#[tokio::test]
async fn a_node_killed_under_payments_loses_nothing_and_no_channel() {
    const AMOUNT_MSAT: u64 = 5_000_000;
    let (_directory, mut network) = network(3, &[even(0, 1), even(1, 2)]).await;
    let mut moved = 0;
    for point in [KillPoint::Offered, KillPoint::Forwarded, KillPoint::Claimed] {
        let paid = pay_and_kill_at(&mut network, point, AMOUNT_MSAT).await;
        assert!(paid.succeeded || point != KillPoint::Claimed, "{paid:?}");
        moved += u64::from(paid.succeeded) * AMOUNT_MSAT;
        let audit = network.settle(LIMIT).await.unwrap();
        assert!(audit.is_clean() && audit.forced == 0, "{point:?}: {audit:?}");
        let expected = [500_000_000 - moved, 1_000_000_000, 500_000_000 + moved];
        assert_eq!(audit.owned_msat, expected, "{point:?}");
    }
}

/// Nodes 0, 1 and 2 in a line. Node 1 has 300,000 sat towards 2, and charges 1 sat.
async fn line() -> (tempfile::TempDir, LdkNetwork) {
    let fees = [Fee { base_msat: 1_000, ppm: 0, cltv: 48 }; 2];
    network(3, &[even(0, 1), NewChannel { first_msat: 300_000_000, fees, ..even(1, 2) }]).await
}

#[tokio::test]
async fn an_invoice_is_paid_once_across_restarts_and_never_after_it_is_cancelled() {
    let (_directory, mut network) = line().await;
    let [payer, forwarder, payee] = [0, 1, 2].map(|node| network.members[node].node.clone());
    let create = async |seed| {
        let preimage = Secret::new([seed; 32]);
        let hash = preimage.lock_hash();
        (hash, payee.create_invoice(preimage, 900_000, "rebate".into(), 600).await.unwrap())
    };
    let pay = async |(hash, text): &(LockHash, String), max_fee_msat| {
        payer.pay_invoice(text.clone(), max_fee_msat, 1_008, 5).await.unwrap();
        let ended = |state: &PaymentStatus| *state != PaymentStatus::Pending;
        wait_for_async("the payment", LIMIT, async || {
            payer.payment_state(*hash).await.unwrap().filter(ended)
        })
        .await
    };
    let open = create(1).await;
    let cancelled = create(2).await;
    let terms = payer.decode_invoice(open.1.clone()).await.unwrap();
    assert_eq!((terms.payee, terms.amount_msat), (network.members[2].key, 900_000));
    assert_eq!(payee.cancel_invoice(cancelled.0).await, Ok(Some(InvoiceStatus::Cancelled)));
    assert!(matches!(pay(&cancelled, 1_000).await, PaymentStatus::Failed { .. }));
    assert!(matches!(pay(&open, 999).await, PaymentStatus::Failed { .. }));
    let paid = PaymentStatus::Succeeded { fee_msat: 1_000 };
    assert_eq!(pay(&open, 1_000).await, paid);
    assert!(network.settle(LIMIT).await.unwrap().is_clean());
    for node in 0..3 {
        network.restart(node).await.unwrap();
    }
    assert_eq!((create(1).await, pay(&open, 1_000).await), (open.clone(), paid));
    assert_eq!(payee.cancel_invoice(open.0).await, Ok(Some(InvoiceStatus::Paid)));
    let forward = forwarder.forwards(0).await.unwrap()[0];
    assert_eq!((forward.amount_out_msat, forward.fee_msat), (900_000, 1_000));
    assert_eq!(network.settle(LIMIT).await.unwrap().owned_msat[0], 500_000_000 - 901_000);
}

#[tokio::test]
async fn a_failed_route_names_its_hop_and_cause() {
    let (_directory, network) = line().await;
    let payer = &network.members[0].node;
    let edges = payer.graph().await.unwrap().edges;
    assert!(edges.iter().all(|edge| edge.capacity_sat == 1_000_000), "{edges:?}");
    let htlc = |from: usize, amount_msat, cltv_delta| {
        let [from, to] = [from, from + 1].map(|node| network.members[node].key);
        let edge = edges.iter().find(|edge| edge.ends.contains(&from) && edge.ends.contains(&to));
        RouteHtlc { channel: edge.unwrap().channel, to, amount_msat, cltv_delta }
    };
    let fail = async |seed, amount_msat, fee_msat| {
        let htlcs = vec![htlc(0, amount_msat + fee_msat, 120), htlc(1, amount_msat, 60)];
        let hash = LockHash([seed; 32]);
        payer.send_to_route(hash, PaymentSecret::new([0; 32]), htlcs).await.unwrap();
        let failure =
            wait_for_async("the failure", LIMIT, async || payer.route_failure(hash).await.unwrap())
                .await;
        (failure.hop, failure.cause)
    };
    assert_eq!(fail(1, 600_000_000, 1_000).await, (0, FailureCause::Liquidity));
    assert_eq!(fail(2, 400_000_000, 1_000).await, (1, FailureCause::Liquidity));
    let underpaid = fail(3, 100_000_000, 999).await;
    assert!(matches!(underpaid, (1, FailureCause::Policy(it)) if it.base_msat == 1_000));
    assert_eq!(fail(4, 100_000_000, 1_000).await, (2, FailureCause::Payee));

    // Only the second lacked the forwarder's balance.
    let reported = network.members[1].node.failed_forwards(0).await.unwrap();
    let [forward] = reported[..] else { panic!("{reported:?}") };
    assert_eq!(forward.channel_out, htlc(1, 0, 0).channel);
    assert_eq!([forward.amount_out_msat, forward.fee_msat], [400_000_000, 1_000]);
}

#[tokio::test]
async fn cancelling_the_invoice_of_an_abandoned_payment_frees_its_parts() {
    let empty = NewChannel { first_msat: 20_000_000, ..even(1, 2) };
    let (_directory, network) = network(3, &[even(0, 1), empty, even(0, 2)]).await;
    let [payer, _, payee] = [0, 1, 2].map(|node| network.members[node].node.clone());
    let invoice = payee.invoice(700_000_000).await.unwrap();
    let hash = invoice.hash;

    // One part reaches the payee, and the other fails at the empty channel.
    let cancel = async {
        let is_abandoned = async || payer.is_abandoned(hash).await.unwrap();
        wait_for_async("the sender to give up", LIMIT, is_abandoned).await;
        while is_abandoned().await {
            payee.cancel_invoice(hash).await.unwrap();
        }
    };
    let (paid, ()) = tokio::join!(payer.pay(invoice, LIMIT, 0), cancel);

    // A part that had timed out would not count as refused.
    let paid = paid.unwrap();
    assert_eq!(paid.reason.as_deref(), Some("no_more_routes"));
    assert!(paid.failures.iter().any(|failure| failure.reason == "payee_refused"), "{paid:?}");
}

#[tokio::test]
async fn a_frame_of_the_largest_size_reaches_a_connected_peer() {
    let (_directory, network) = network(2, &[even(0, 1)]).await;
    let [alice, bob] = [0, 1].map(|number| &network.members[number]);
    let frame = |peer, bytes| Frame { peer, payload: vec![7; bytes] };
    assert_eq!(alice.node.connected_peers().await.unwrap(), [bob.key]);
    assert!(alice.node.send_frame(frame(alice.key, 1)).await.is_err());
    assert!(alice.node.send_frame(frame(bob.key, 65_534)).await.is_err());

    // Frames that precede the subscription are dropped.
    let sending = async { while alice.node.send_frame(frame(bob.key, 65_533)).await.is_ok() {} };
    let (sender, mut received) = tokio::sync::mpsc::channel(1);
    let first = tokio::select! {
        () = sending => None,
        _ = bob.node.receive_frames(|frame| drop(sender.try_send(frame))) => None,
        first = tokio::time::timeout(LIMIT, received.recv()) => first.unwrap(),
    };
    assert_eq!(first, Some(frame(alice.key, 65_533)));
}
