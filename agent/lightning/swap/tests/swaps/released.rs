//! Journals and messages of the first release keep working.

use crate::pair::{BUYER, CHANNEL, KEYS, Pair, SELLER, journal_options};
use bitcoin::hex::FromHex as _;
use debal_htlc::{Hold, HtlcNode as _};
use debal_protocol::Msat;
use debal_store::{Journal, SimDisk};
use debal_swap::Outcome::Done;
use debal_swap::{Message, Refusal};

fn released(kind: &str) -> Vec<Vec<u8>> {
    let lines = include_str!("../data/released.txt").lines();
    lines.filter_map(|line| Vec::from_hex(line.strip_prefix(kind)?.trim()).ok()).collect()
}

/// Restarts one end on a journal of the first `count` released records.
fn upgrade(pair: &mut Pair, end: usize, count: usize) {
    pair.agents[end] = None;
    pair.disks[end] = SimDisk::new(3);
    let (mut journal, _) = Journal::open(pair.disks[end].clone(), journal_options(end)).unwrap();
    for record in &released(["buyer", "seller"][end])[..count] {
        journal.append(record).unwrap();
    }
    journal.flush().unwrap();
    drop(journal);
    pair.restart(end);
}

#[tokio::test]
async fn a_swap_continues_from_every_stage_of_a_released_journal() {
    let stages = [(0, "agreed"), (0, "confirming"), (3, "paying"), (3, "sweeping"), (9, "done")];
    for (count, (blocks, stage)) in (1..).zip(stages) {
        let mut pair = Pair::new();
        upgrade(&mut pair, BUYER, 1);
        let bought = pair.rows(BUYER).remove(0);
        let (hash, expiry) = (bought.hash.parse().unwrap(), bought.since.plus(144));
        let hold = Hold { hash, channel: CHANNEL, amount_msat: Msat(400_000_000), expiry };
        pair.nodes[BUYER].hold(hold).await.unwrap();
        upgrade(&mut pair, SELLER, 1);
        pair.talk().await;
        pair.blocks(blocks).await;
        upgrade(&mut pair, SELLER, count);
        let sold = pair.rows(SELLER).remove(0);
        assert_eq!((&*sold.stage, sold.amount_sat, sold.peer), (stage, 400_000, KEYS[BUYER]));
        pair.finish_whole(stage).await;
        pair.restart(SELLER);
        upgrade(&mut pair, BUYER, 2);
        assert_eq!(pair.outcomes(), [Some(Done); 2], "{stage}");
    }
}

#[test]
fn released_messages_are_read_and_written_unchanged() {
    use Message::{Agree, Ask, Funded, Refuse, Release};
    let bytes = released("message");
    let read: Vec<_> = bytes.iter().map(|bytes| Message::decode(bytes).unwrap()).collect();
    assert_eq!(read.iter().map(|message| message.encode().unwrap()).collect::<Vec<_>>(), bytes);
    let [Ask(terms), Agree(..), Funded(..), Refuse(_, Refusal::Pause), Release(..)] = read[..]
    else {
        panic!("{read:?}")
    };
    assert_eq!((terms.channel, terms.amount_sat, terms.sweep_sat), (CHANNEL, 400_000, 344));
}
