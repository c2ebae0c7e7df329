//! A peer that does not follow the protocol gains nothing.

use crate::FEES;
use crate::pair::{BUYER, CHANNEL, KEYS, Pair, SELLER};
use debal_htlc::{HtlcNode as _, Outgoing, PayPeer};
use debal_protocol::{ChannelId, Msat, Secret};
use debal_swap::Outcome::{Done, RolledBack};
use debal_swap::{Key, Message, Refusal, Terms};

#[tokio::test]
async fn a_request_under_the_hash_of_our_own_request_is_refused() {
    let (mut pair, second, peer) = (Pair::new(), ChannelId(8), KEYS[SELLER]);
    let ends = [(KEYS[BUYER], Msat(900_000_000)), (peer, Msat(100_000_000))];
    pair.nodes[0].with(|model| model.open(second, ends, Msat(0)));
    pair.ask().await.unwrap();
    let Message::Ask(ours) = pair.agent(BUYER).outgoing().remove(0).1 else { panic!() };
    let buyer = Key::of(&Secret::new([5; 32])).unwrap();
    let mirror = Terms { channel: second, amount_sat: 350_000, buyer, ..ours };
    pair.agent(BUYER).hear(peer, Message::Ask(mirror)).await.unwrap();
    assert_eq!(pair.agent(BUYER).outgoing(), [(peer, Message::Refuse(ours.hash, Refusal::Busy))]);
    assert!(pair.rows(BUYER).is_empty());
}

#[tokio::test]
async fn a_seller_sweeps_although_the_buyer_made_an_invoice_under_the_hash_unreadable() {
    let mut pair = Pair::funded().await;
    let hash = pair.rows(SELLER)[0].hash.parse().unwrap();
    pair.nodes[0].with(|model| model.bloat_invoice(KEYS[SELLER], hash));
    pair.blocks(6).await;
    assert_eq!(pair.outcomes(), [Some(Done); 2]);
    assert_eq!(pair.gained(SELLER), (-400_000, 400_000));
}

#[tokio::test]
async fn a_buyer_gets_its_refund_although_the_seller_made_the_invoice_unreadable() {
    let mut pair = Pair::funded().await;
    let hash = pair.rows(BUYER)[0].hash.parse().unwrap();
    pair.agents[SELLER] = None;
    pair.nodes[0].with(|model| model.bloat_invoice(KEYS[BUYER], hash));
    pair.blocks(1_012).await;
    assert_eq!((pair.outcomes()[BUYER], pair.gained(BUYER)), (Some(RolledBack), (0, -FEES)));
}

#[tokio::test]
async fn a_seller_that_pays_too_little_or_only_asks_never_gets_the_preimage() {
    let mut pair = Pair::funded().await;
    pair.agents[SELLER] = None;
    pair.nodes[0].with(|model| model.trust_payers());
    let Some(Message::Funded(hash, payment_secret)) = pair.said.pop() else { panic!() };
    let (amount_msat, expiry) = (Msat(399_999_999), pair.rows(BUYER)[0].since.plus(144));
    let (channel, peer) = (CHANNEL, KEYS[BUYER]);
    let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
    pair.nodes[SELLER].pay_peer(pay).await.unwrap();
    pair.blocks(3).await;
    pair.agent(BUYER).hear(KEYS[SELLER], Message::Missing(hash)).await.unwrap();
    assert_eq!(pair.agent(BUYER).outgoing(), []);
    assert_eq!(pair.nodes[SELLER].outgoing(hash).await, Ok(Outgoing::InFlight));
}
