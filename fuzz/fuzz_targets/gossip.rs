//! Gossip and direct messages of the group layer. The resulting state must still load.
#![no_main]

use debal_fuzz::group::{EPOCH_MS, HonestRun, crypto, honest_run, identity, now};
use debal_fuzz::{seed, step, steps};
use debal_protocol::group::Group;
use std::sync::LazyLock;

const IS_GOSSIP: u8 = 4;
static RUN: LazyLock<HonestRun> = LazyLock::new(honest_run);

fn seeds() -> Vec<Vec<u8>> {
    let messages = RUN.received.iter();
    let mut seeds: Vec<Vec<u8>> = messages
        .map(|sent| step(sent.from | if sent.is_gossip { IS_GOSSIP } else { 0 }, &sent.bytes))
        .collect();
    seeds.push(seeds.concat());
    seeds
}

fn run(input: &[u8]) {
    let mut group = Group::restore(crypto(0), &RUN.snapshot).unwrap();
    let mut elapsed_ms = 0;
    (1..4).for_each(|peer| group.connected(identity(peer), now(0)));
    group.tick(now(0));
    for step in steps(input).take(40) {
        let sender = identity((step.choice & 3).max(1));
        if step.choice & IS_GOSSIP == 0 {
            group.receive_direct(sender, step.bytes, now(elapsed_ms));
        } else {
            group.receive_gossip(sender, step.bytes, now(elapsed_ms));
        }
        elapsed_ms += 1_000 + u64::from(step.choice >> 3) * EPOCH_MS / 16;
        group.tick(now(elapsed_ms));
        group.take_effects();
    }
    group.members();
    group.certificate(None);
    Group::restore(crypto(0), &group.snapshot()).unwrap();
}

libfuzzer_sys::fuzz_target!(init: seed("gossip", seeds()), |input: &[u8]| run(input));
