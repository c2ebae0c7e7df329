//! Swaps end well although the journal, the node's records or old blocks are gone.

use crate::pair::{BUYER, KEYS, Pair, SELLER};
use crate::{FEES, paid_and_gone, released};
use debal_htlc::{HtlcNode as _, Outgoing};
use debal_protocol::Secret;
use debal_swap::Outcome::{Done, Lost, RolledBack};
use debal_swap::{AlertCause, Message};

/// The seller's payment succeeded while its agent was offline, and was deleted. Returns the
/// preimage.
async fn paid_and_deleted() -> (Pair, Secret) {
    let mut pair = paid_and_gone().await;
    let hash = pair.rows(BUYER)[0].hash.parse().unwrap();
    let Ok(Outgoing::Paid { secret }) = pair.nodes[SELLER].outgoing(hash).await else { panic!() };
    pair.delete_records(SELLER);
    pair.restart(SELLER);
    (pair, secret)
}

#[tokio::test]
async fn a_seller_whose_payment_was_deleted_gets_the_preimage_from_an_honest_buyer() {
    let (mut pair, _) = paid_and_deleted().await;
    pair.restart(BUYER);
    pair.finish_whole("deleted").await;
    assert_eq!((pair.outcomes(), pair.alerts(SELLER)), ([Some(Done); 2], vec![]));
}

#[tokio::test]
async fn a_seller_whose_payment_was_deleted_keeps_its_key_and_can_sweep_by_hand() {
    for (blocks, outcome, alert) in
        [(200, None, AlertCause::PaymentMissing), (2_020, Some(Lost), AlertCause::PreimageLost)]
    {
        let (mut pair, preimage) = paid_and_deleted().await;
        let funded = pair.said.iter().find(|it| matches!(it, Message::Funded(..))).cloned();
        pair.agents[BUYER] = None;
        pair.mine(blocks);
        pair.blocks(20).await;
        pair.agent(SELLER).hear(KEYS[BUYER], funded.unwrap()).await.unwrap();
        pair.talk().await;
        assert!(!released(&pair));
        assert_eq!((pair.outcomes()[SELLER], pair.alerts(SELLER)), (outcome, vec![alert]));

        assert!(!pair.agent(SELLER).supply_preimage(Secret::new([9; 32])).await.unwrap());
        assert!(pair.agent(SELLER).supply_preimage(preimage).await.unwrap());
        pair.blocks(5).await;
        assert_eq!((pair.outcomes()[SELLER], pair.alerts(SELLER)), (Some(Done), vec![]));
        assert_eq!(pair.gained(SELLER), (-400_000, 400_000));
    }
}

#[tokio::test]
async fn a_seller_started_from_a_backup_does_not_repeat_a_deleted_payment() {
    let mut pair = Pair::funded().await;
    let backup = pair.disks[SELLER].snapshot();
    pair.mine(3);
    pair.turn(SELLER, 1).await;
    pair.turn(BUYER, 1).await;
    pair.agents = [None, None];
    pair.delete_records(SELLER);
    pair.disks[SELLER].restore(&backup);
    pair.restart(SELLER);
    pair.blocks(80).await;
    let hash = pair.rows(SELLER)[0].hash.parse().unwrap();
    assert_eq!(pair.nodes[SELLER].outgoing(hash).await, Ok(Outgoing::Unknown));
    pair.restart(BUYER);
    pair.finish_whole("backup").await;
    assert_eq!(pair.outcomes(), [Some(Done); 2]);
}

#[tokio::test]
async fn a_seller_without_its_journal_sweeps() {
    let mut pair = paid_and_gone().await;
    pair.mine(500);
    pair.lose_journal(SELLER);
    assert_eq!(pair.agent(SELLER).recover().await.unwrap(), 1);
    assert_eq!(pair.agent(SELLER).recover().await.unwrap(), 0);
    pair.finish_whole("lost journal").await;
    assert_eq!(pair.gained(SELLER), (-400_000, 400_000));
    assert!(pair.ground().notes.iter().all(|notes| notes.is_empty()));
}

#[tokio::test]
async fn a_buyer_without_its_journal_claims_or_refunds() {
    let mut pair = Pair::funded().await;
    pair.lose_journal(BUYER);
    pair.blocks(7).await;
    assert_eq!(pair.outcomes(), [Some(Done); 2]);

    let mut pair = Pair::funded().await;
    pair.agents[SELLER] = None;
    pair.lose_journal(BUYER);
    pair.blocks(1_012).await;
    assert_eq!((pair.outcomes()[BUYER], pair.gained(BUYER)), (Some(RolledBack), (0, -FEES)));
}

#[tokio::test]
async fn a_sale_under_the_hash_of_a_forgotten_purchase_does_not_block_its_recovery() {
    let mut pair = Pair::funded().await;
    let Message::Ask(terms) = pair.said[0] else { panic!() };
    pair.agents[SELLER] = None;
    pair.shift(SELLER, 800_000);
    pair.nodes[BUYER].give_back(terms.hash).await.unwrap();
    pair.delete_records(BUYER);
    pair.lose_journal(BUYER);
    pair.agent(BUYER).hear(KEYS[SELLER], Message::Ask(terms)).await.unwrap();
    assert_eq!(pair.rows(BUYER)[0].stage, "agreed");
    pair.blocks(1_012).await;
    assert_eq!(pair.gained(BUYER), (800_000, -FEES));
}

#[tokio::test]
async fn a_buyer_on_a_pruned_node_gets_its_refund() {
    // Restarted; offline until the funding's block is pruned; the same without a journal.
    for (watched, away, lost) in [(700, 0, false), (0, 700, false), (0, 700, true)] {
        let mut pair = Pair::funded().await;
        pair.ground().keeps = 288;
        pair.agents[SELLER] = None;
        pair.blocks(watched).await;
        pair.mine(away);
        if lost {
            pair.lose_journal(BUYER);
        }
        pair.restart(BUYER);
        pair.blocks(312).await;
        assert_eq!((pair.outcomes()[BUYER], pair.gained(BUYER)), (Some(RolledBack), (0, -FEES)));
    }
}

#[tokio::test]
async fn a_seller_on_a_pruned_node_sweeps_and_sees_it_confirm() {
    let mut pair = paid_and_gone().await;
    pair.ground().keeps = 288;
    pair.mine(600);
    pair.restart(SELLER);
    pair.finish_whole("pruned").await;
    assert_eq!(pair.outcomes(), [Some(Done); 2]);
}
