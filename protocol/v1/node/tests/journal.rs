//! Journals of released versions open, and mean what they meant.

use super::world::World;
use crate::ids::ChannelId;
use crate::journal::Record;
use crate::message::Outcome;
use crate::node::Node;
use crate::transfer::Stage;
use crate::wire;

/// One member's journal as the release before legs over Lightning wrote it, a record a line, and
/// its snapshot last: two channels, a cycle that moved 200,000 msat, a payment of 50,000 msat held.
const BEFORE_LEGS: &str = include_str!("journal-before-legs.hex");

fn records(text: &str) -> Vec<Record> {
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    let bytes = |line: &str| line.as_bytes().chunks(2).map(byte).collect::<Vec<u8>>();
    text.lines().map(|line| wire::decode(&bytes(line), 1 << 20).unwrap()).collect()
}

fn replay(world: &World, records: &[Record]) -> Node {
    let mut node = world.build(0);
    records.iter().for_each(|record| node.restore(record).unwrap());
    node
}

#[test]
fn a_journal_from_before_legs_over_lightning_replays() {
    let world = World::new(2);
    let records = records(BEFORE_LEGS);
    let (snapshot, steps) = records.split_last().unwrap();
    let node = replay(&world, steps);
    let durable = node.durable();
    let free = |channel| durable.channels[&ChannelId(channel)].local_msat().0;
    assert_eq!((free(1), free(2)), (650_000, 300_000));
    let done = durable.transfers.values().filter(|transfer| {
        matches!(transfer.stage, Stage::Done { outcome: Outcome::Committed, .. })
    });
    assert_eq!((done.count(), durable.open_transfers().count()), (1, 1));
    assert!(matches!(snapshot, Record::Snapshot(_)));
    let folded = replay(&world, std::slice::from_ref(snapshot));
    assert_eq!(folded.durable(), durable);
    // And what is written today is written the same way.
    assert_eq!(wire::encode(&node.snapshot()), wire::encode(snapshot));
}
