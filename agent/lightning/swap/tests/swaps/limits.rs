//! What each end refuses, and by which name.

use crate::chain::script;
use crate::pair::{BUYER, CHANNEL, KEYS, POLICY, Pair, SELLER};
use bitcoin::{Amount, TxOut};
use debal_htlc::{Hold, HtlcNode, LightningKey, PayPeer};
use debal_protocol::{ChannelId, LockHash, Msat};
use debal_swap::{Error, Message, Outcome, Policy, Refusal, Terms};

async fn terms(pair: &mut Pair) -> Terms {
    pair.ask().await.unwrap();
    let Some((_, Message::Ask(terms))) = pair.agent(BUYER).outgoing().pop() else { panic!() };
    terms
}

async fn refusal(pair: &mut Pair, from: LightningKey, terms: Terms) -> Option<Refusal> {
    pair.agent(SELLER).hear(from, Message::Ask(terms)).await.unwrap();
    match pair.agent(SELLER).outgoing().pop().unwrap().1 {
        Message::Refuse(_, why) => Some(why),
        _ => None,
    }
}

#[tokio::test]
async fn a_buyer_keeps_to_each_of_its_limits() {
    for (policy, why) in [
        (Policy { enabled: false, ..POLICY }, Refusal::Off),
        (Policy { max_sat: 0, ..POLICY }, Refusal::Exposure),
        (Policy { max_fee_ppm: 1_000, ..POLICY }, Refusal::Price),
        (Policy { fees_day_sat: 600, ..POLICY }, Refusal::Budget),
        (Policy { keep_sat: 4_999_900_000, ..POLICY }, Refusal::Coins),
    ] {
        let mut pair = Pair::new();
        pair.agent(BUYER).policy = policy;
        assert!(matches!(pair.ask().await, Err(Error::Refused(said)) if said == why), "{why}");
    }
    let mut pair = Pair::new();
    pair.agent(BUYER).policy.max_sat = 300_000;
    assert_eq!(terms(&mut pair).await.amount_sat, 300_000);
}

#[tokio::test]
async fn a_funding_that_costs_more_than_estimated_is_not_published() {
    let mut pair = Pair::new();
    pair.ground().funding_fee_sat = 657;
    pair.ask().await.unwrap();
    pair.blocks(1).await;
    assert!(pair.ground().published.is_empty());
    assert!(pair.agent(BUYER).answer(CHANNEL).unwrap().contains("swaps.max_fee_ppm"));
}

#[tokio::test]
async fn the_budget_outlives_a_restart_and_is_new_after_a_day() {
    let mut pair = Pair::funded().await;
    pair.blocks(6).await;
    pair.restart(BUYER);
    pair.agent(BUYER).policy.fees_day_sat = 1_000;
    assert!(matches!(pair.ask().await, Err(Error::Refused(Refusal::Budget))));
    pair.mine(138);
    pair.ask().await.unwrap();
}

#[tokio::test]
async fn a_peer_that_does_not_pay_is_asked_ever_more_seldom() {
    let mut pair = Pair::funded().await;
    for pause in [6, 12, 24] {
        pair.shift(SELLER, 800_000);
        while pair.outcomes()[BUYER] != Some(Outcome::RolledBack) {
            pair.blocks(1).await;
        }
        pair.shift(BUYER, 800_000);
        pair.mine(pause - 1);
        assert!(matches!(pair.ask().await, Err(Error::Refused(Refusal::Pause))));
        pair.mine(1);
        pair.ask().await.unwrap();
        pair.talk().await;
    }
}

#[tokio::test]
async fn a_seller_names_what_is_wrong_with_a_question() {
    let mut pair = Pair::new();
    let good = terms(&mut pair).await;
    for (terms, why) in [
        (Terms { since: good.since.minus(4), ..good }, Refusal::Chain),
        (Terms { since: good.since.plus(u32::MAX), ..good }, Refusal::Chain),
        (Terms { channel: ChannelId(8), ..good }, Refusal::Channel),
        (Terms { amount_sat: 570_001, ..good }, Refusal::Balance),
        (Terms { amount_sat: u64::MAX, ..good }, Refusal::Balance),
        (Terms { amount_sat: 500_001, ..good }, Refusal::Exposure),
        (Terms { amount_sat: 0, ..good }, Refusal::Price),
        (Terms { sweep_sat: 200, ..good }, Refusal::Chain),
        (Terms { sweep_sat: u64::MAX, ..good }, Refusal::Price),
    ] {
        assert_eq!(refusal(&mut pair, KEYS[BUYER], terms).await, Some(why), "{terms:?}");
    }
    assert_eq!(refusal(&mut pair, LightningKey([9; 33]), good).await, Some(Refusal::Channel));
    assert!(pair.rows(SELLER).is_empty());
}

#[tokio::test]
async fn questions_without_coins_do_not_pile_up() {
    let mut pair = Pair::new();
    let (good, mut agreed) = (terms(&mut pair).await, 0);
    for number in 0..200_u8 {
        let since = good.since.plus(u32::from(number % 4));
        let terms = Terms { hash: LockHash([number; 32]), since, ..good };
        agreed += usize::from(refusal(&mut pair, KEYS[BUYER], terms).await.is_none());
    }
    assert_eq!((agreed, pair.rows(SELLER).len()), (4, 1));
}

#[tokio::test]
async fn a_hash_is_kept_from_cycles_before_the_seller_learns_it_and_after_a_restart() {
    let mut pair = Pair::new();
    let hashes = pair.agent(BUYER).hashes();
    let terms = terms(&mut pair).await;
    assert!(hashes.contains(terms.hash));
    pair.agent(SELLER).hear(KEYS[BUYER], Message::Ask(terms)).await.unwrap();
    pair.talk().await;
    for end in [BUYER, SELLER] {
        assert!(!pair.agent(end).hashes().reserve_for_leg(terms.hash));
        pair.restart(end);
        assert!(!pair.agent(end).hashes().reserve_for_leg(terms.hash));
    }
}

#[tokio::test]
async fn a_seller_refuses_a_hash_that_a_leg_or_its_node_already_uses() {
    let mut pair = Pair::new();
    let (good, hashes) = (terms(&mut pair).await, pair.agent(SELLER).hashes());
    let [leg, invoice, payment] = [1, 2, 3].map(|byte| LockHash([byte; 32]));
    assert!(hashes.reserve_for_leg(leg));
    let (channel, amount_msat, expiry) = (CHANNEL, Msat(1_000), good.since.plus(100));
    let hold = Hold { hash: invoice, channel, amount_msat, expiry };
    let payment_secret = pair.nodes[SELLER].hold(hold).await.unwrap();
    let peer = KEYS[BUYER];
    let pay = PayPeer { hash: payment, channel, peer, amount_msat, expiry, payment_secret };
    pair.nodes[SELLER].pay_peer(pay).await.unwrap();
    for hash in [leg, invoice, payment] {
        assert_eq!(refusal(&mut pair, peer, Terms { hash, ..good }).await, Some(Refusal::Busy));
        assert!(!hashes.contains(hash));
    }
}

#[tokio::test]
async fn a_purchase_stays_within_its_cost_limit_and_can_be_withdrawn() {
    // The estimate is 652 sat; the wallet's funding makes it 744.
    for (max_cost_sat, withdrawn, funded) in [(743, false, 0), (744, true, 0), (744, false, 1)] {
        let mut pair = Pair::new();
        let channel = pair.nodes[BUYER].channels().await.unwrap().channels.remove(0);
        let buyer = pair.agent(BUYER);
        let quote = buyer.quote(&channel, 600_000).await.unwrap();
        assert_eq!((quote.amount_sat, quote.cost_sat), (500_000, 652));
        let refused = buyer.buy_within(&channel, 600_000, 651).await;
        assert!(matches!(refused, Err(Error::Refused(Refusal::Cost))));
        assert!(buyer.outgoing().is_empty());
        let hash = buyer.buy_within(&channel, 600_000, max_cost_sat).await.unwrap().unwrap();
        assert!(buyer.is_pending(hash));
        if withdrawn {
            buyer.withdraw(hash);
        }
        pair.talk().await;
        assert!(!pair.agent(BUYER).is_pending(hash));
        assert_eq!((pair.rows(BUYER).len(), pair.ground().published.len()), (funded, funded));
    }
}

#[tokio::test]
async fn change_does_not_count_towards_the_coins_to_keep() {
    let mut pair = Pair::new();
    pair.agent(BUYER).policy.keep_sat = 200_000;
    pair.ask().await.unwrap();
    pair.blocks(1).await;
    assert!(pair.ground().published.is_empty());
    assert!(pair.agent(BUYER).answer(CHANNEL).unwrap().contains("split the wallet's funds"));

    let second = TxOut { value: Amount::from_sat(200_000), script_pubkey: script(BUYER) };
    let split = pair.ground().pay(&script(BUYER), second);
    pair.ground().chain.submit(split).unwrap();
    pair.blocks(1).await;
    pair.ask().await.unwrap();
    pair.blocks(7).await;
    assert_eq!(pair.outcomes(), [Some(Outcome::Done); 2]);
}

#[tokio::test]
async fn no_swap_begins_on_a_node_that_is_behind_or_with_a_banned_peer() {
    let good = terms(&mut Pair::new()).await;
    let mut pair = Pair::new();
    pair.nodes[0].with(|model| KEYS.map(|key| model.set_synced(key, false)));
    assert!(matches!(pair.ask().await, Err(Error::Refused(Refusal::Syncing))));
    assert_eq!(refusal(&mut pair, KEYS[BUYER], good).await, Some(Refusal::Chain));

    let mut pair = Pair::new();
    pair.agent(BUYER).set_banned([KEYS[SELLER]]);
    pair.agent(SELLER).set_banned([KEYS[BUYER]]);
    assert!(matches!(pair.ask().await, Err(Error::Refused(Refusal::Banned))));
    assert_eq!(refusal(&mut pair, KEYS[BUYER], good).await, Some(Refusal::Off));
    pair.agent(SELLER).set_banned([]);
    assert_eq!(refusal(&mut pair, KEYS[BUYER], good).await, None);
}
