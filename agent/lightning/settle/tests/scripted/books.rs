//! What an lnd node's own books are good for: legs of a lost journal, and one agent at a time.
//!
//! The scripted lnd and the real one are held to the same.

use debal_htlc::{Hold, HtlcNode, Occupied, PayPeer};
use debal_protocol::htlc::{FoundLegs, OpenHtlc};
use debal_protocol::{Digest, Msat, Secret, TransferId};
use debal_test_support::wait_for_async;
use std::time::Duration;

/// A leg from one node to another is found at both, with its cycle, until it ends.
pub async fn open_legs_are_found_without_a_journal([payer, payee]: [&dyn HtlcNode; 2]) {
    let before = [payer.open_legs().await.unwrap(), payee.open_legs().await.unwrap()];
    assert_eq!(before, [vec![], vec![]]);
    let (secret, cycle) = (Secret::new([0x51; 32]), TransferId(Digest([0x52; 32])));
    let (hash, amount_msat) = (secret.lock_hash(), Msat(5_000_000));
    let height = payee.info().await.unwrap().height;
    let (channel, expiry) = (payee.channels().await.unwrap().channels[0].channel, height.plus(80));
    let hold = Hold { hash, channel, amount_msat, expiry };
    let payment_secret = payee.hold_for(cycle, hold).await.unwrap();
    assert!(payee.open_legs().await.unwrap().is_empty(), "nothing has come");
    let peer = payee.info().await.unwrap().key;
    let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
    payer.pay_peer_for(cycle, pay).await.unwrap();
    let leg = Some(OpenHtlc { channel, amount_msat, expiry });
    let found = FoundLegs { hash, cycle: Some(cycle), incoming: None, held: false, outgoing: leg };
    wait_for(payer, &[found]).await;
    wait_for(payee, &[FoundLegs { incoming: leg, held: true, outgoing: None, ..found }]).await;
    payee.claim(&secret).await.unwrap();
    wait_for(payer, &[]).await;
    wait_for(payee, &[]).await;
}

async fn wait_for(node: &dyn HtlcNode, wanted: &[FoundLegs]) {
    wait_for_async("the open legs", Duration::from_secs(30), async || {
        let found = node.open_legs().await.unwrap();
        if found == wanted { Ok(()) } else { Err(format!("{found:?} for {wanted:?}")) }
    })
    .await;
}

/// Three agents in turn, each with its own client of one node.
pub async fn a_node_takes_one_agent([first, second, third]: [&dyn HtlcNode; 3]) {
    let Occupied::Ours(stands) = first.occupy("first").await.unwrap() else {
        panic!("nobody else")
    };
    let stands = tokio::spawn(stands);
    for _ in 0..2 {
        match second.occupy("second").await.unwrap() {
            Occupied::Taken(other) => assert_eq!(other, "first"),
            Occupied::Ours(_) => panic!("the first one lives"),
        }
    }
    // It crashes: its mark stands, and nobody renews it.
    stands.abort();
    let Occupied::Ours(stands) = second.occupy("second").await.unwrap() else {
        panic!("it is gone")
    };
    let stands = tokio::spawn(stands);
    // It leaves in order. If its mark remained, it would renew it and refuse the third.
    second.vacate().await;
    let Occupied::Ours(_) = third.occupy("third").await.unwrap() else { panic!("it has left") };
    assert!(!stands.is_finished(), "who left is replaced by nobody");
    stands.abort();
}
