//! Tests of the chain's spending rules, and that only blocks create coins.

use super::*;
use crate::ldk::serve::{Reply, Service as _};
use bitcoin::transaction::Version;
use bitcoin::{Amount, ScriptBuf, TxIn, Witness, absolute, opcodes::OP_TRUE};
use serde_json::{Value, json};

fn anyone_can_spend() -> ScriptBuf {
    bitcoin::script::Builder::new().push_opcode(OP_TRUE).into_script()
}

/// A chain on which the first reward can be spent.
fn chain() -> Chain {
    let mut chain = Chain::new();
    (0..100).for_each(|_| chain.mine(&anyone_can_spend()));
    chain
}

fn first_coin(chain: &Chain) -> (OutPoint, u64) {
    chain.coins_of(&anyone_can_spend()).into_iter().next().unwrap()
}

fn spend(from: OutPoint, sat: u64, sequence: Sequence) -> Transaction {
    let script_sig = ScriptBuf::new();
    let witness = Witness::new();
    Transaction {
        version: Version::TWO,
        lock_time: absolute::LockTime::ZERO,
        input: vec![TxIn { previous_output: from, script_sig, sequence, witness }],
        output: vec![TxOut { value: Amount::from_sat(sat), script_pubkey: anyone_can_spend() }],
    }
}

fn broken_rule(chain: &mut Chain, transaction: Transaction) -> String {
    chain.submit(transaction).unwrap_err().0
}

#[test]
fn a_reward_can_be_spent_a_hundred_blocks_later() {
    let chain = chain();
    assert_eq!(chain.coins_of(&anyone_can_spend()).len(), 1);
    let [minted, unspent, fees] = chain.sums_sat();
    assert_eq!((minted, unspent, fees), (100 * 5_000_000_000, minted, 0));
}

#[test]
fn a_coin_is_spent_once_and_its_fee_goes_to_the_miner() {
    let mut chain = chain();
    let (coin, sat) = first_coin(&chain);
    let sent = spend(coin, sat - 700, Sequence::MAX);
    let id = chain.submit(sent.clone()).unwrap();
    assert_eq!(chain.submit(sent.clone()), Ok(id), "handing it in again changes nothing");
    assert_eq!(
        broken_rule(&mut chain, spend(coin, sat - 600, Sequence::MAX)),
        "txn-mempool-conflict"
    );
    chain.mine(&anyone_can_spend());
    let [minted, unspent, fees] = chain.sums_sat();
    assert_eq!((unspent, fees), (minted, 700));
    assert!(broken_rule(&mut chain, spend(coin, 1, Sequence::MAX)).contains("missingorspent"));
    assert_eq!(chain.unspent_sat(&OutPoint::new(id, 0)), Some(sat - 700));
}

#[test]
fn a_higher_fee_replaces_a_transaction_and_its_children() {
    let mut chain = chain();
    let (coin, sat) = first_coin(&chain);
    let parent = chain.submit(spend(coin, sat - 300, Sequence::MAX)).unwrap();
    let child = spend(OutPoint::new(parent, 0), sat - 600, Sequence::MAX);
    chain.submit(child).unwrap();
    let cheap = spend(coin, sat - 600, Sequence::MAX);
    assert_eq!(
        broken_rule(&mut chain, cheap),
        "txn-mempool-conflict",
        "parent and child pay as much"
    );
    let better = chain.submit(spend(coin, sat - 601, Sequence::MAX)).unwrap();
    assert_eq!(chain.mempool().collect::<Vec<_>>(), [better]);
}

#[test]
fn locks_hold_until_their_height() {
    let mut chain = chain();
    let (coin, sat) = first_coin(&chain);
    // The coin is in block 1, so that it is a hundred blocks old in the next block.
    let early = spend(coin, sat, Sequence::from_height(101));
    assert_eq!(broken_rule(&mut chain, early.clone()), "non-BIP68-final");
    let mut later = spend(coin, sat, Sequence::ENABLE_LOCKTIME_NO_RBF);
    later.lock_time = absolute::LockTime::from_height(101).unwrap();
    assert_eq!(broken_rule(&mut chain, later.clone()), "bad-txns-nonfinal");
    chain.mine(&anyone_can_spend());
    assert_eq!(chain.submit(later.clone()), Ok(later.compute_txid()));
}

#[test]
fn invalid_amounts_and_inputs_are_refused() {
    let mut chain = chain();
    let (coin, sat) = first_coin(&chain);
    assert_eq!(
        broken_rule(&mut chain, spend(coin, sat + 1, Sequence::MAX)),
        "bad-txns-in-belowout"
    );
    let mut twice = spend(coin, sat + 1, Sequence::MAX);
    twice.input.push(twice.input[0].clone());
    assert_eq!(broken_rule(&mut chain, twice), "bad-txns-inputs-duplicate");
    let mut empty = spend(coin, 0, Sequence::MAX);
    empty.input.clear();
    assert_eq!(broken_rule(&mut chain, empty), "bad-txns-vin-empty");
}

/// Scripts are verified only with the feature `consensus`.
#[test]
fn a_script_decides_where_scripts_are_verified() {
    let mut chain = chain();
    let (coin, sat) = first_coin(&chain);
    let mut locked = spend(coin, sat, Sequence::MAX);
    locked.output[0].script_pubkey =
        bitcoin::script::Builder::new().push_opcode(bitcoin::opcodes::OP_FALSE).into_script();
    let id = chain.submit(locked).unwrap();
    let submitted = chain.submit(spend(OutPoint::new(id, 0), sat, Sequence::MAX));
    assert_eq!(submitted.is_err(), cfg!(feature = "consensus"), "{submitted:?}");
}

async fn request(service: &ChainService, line: Value) -> Result<Value, String> {
    match service.handle(&line.to_string()).await {
        Reply::Once(answer) => answer.map_err(|refusal| format!("{refusal:?}")),
        Reply::Lines(_) => panic!("a chain gives one answer"),
    }
}

#[tokio::test]
async fn the_miner_funds_outputs_and_refuses_excessive_requests() {
    let service = ChainService::new();
    let pay = |sat: u64| json!({"op": "fund", "outputs": [{"script": "00", "sat": sat}]});
    let fee = request(&service, pay(6_000_000_000)).await.unwrap();
    assert_eq!(fee, 4 * 200, "two coins in, one output and the change out");
    request(&service, json!({"op": "mine", "blocks": 1})).await.unwrap();
    let coins = request(&service, json!({"op": "coins", "script": "00"})).await.unwrap();
    assert_eq!(coins[0]["sat"], 6_000_000_000_u64);
    let audit = request(&service, json!({"op": "audit"})).await.unwrap();
    assert_eq!((&audit["minted_sat"], &audit["fees_sat"]), (&audit["unspent_sat"], &fee));
    let refused = request(&service, pay(u64::MAX)).await.unwrap_err();
    assert!(refused.contains("mine more blocks"), "{refused}");
    let refused = request(&service, json!({"op": "mine", "blocks": 5_000})).await.unwrap_err();
    assert!(refused.contains("the limit is 2016"), "{refused}");
}
