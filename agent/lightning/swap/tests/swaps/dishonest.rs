//! A peer that does not follow the protocol gains nothing.

use crate::pair::{BUYER, KEYS, Pair, SELLER};
use debal_protocol::{ChannelId, Msat, Secret};
use debal_swap::Outcome::Done;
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
