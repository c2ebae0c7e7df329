//! Agents form a group from their lists (G29 to G33). They start in any order, restart, lose their
//! data, are partitioned, and get a further key during the roll-out.

use super::await_agreement;
use super::list_agents::Agents;
use super::world::{World, node};
use debal_types::NodeKey;
use rand::RngExt;
use rand::seq::SliceRandom;
use std::collections::BTreeSet;

#[derive(Clone, Copy)]
enum Step {
    /// Starts or restarts an agent, with or without the key that is added later.
    Start {
        agent: usize,
        has_added_key: bool,
    },
    Reinstall,
    Partition,
}

pub(super) fn scenario(world: &mut World) -> Result<u64, String> {
    let size = world.rng.random_range(3..=7);
    // The added key is the lowest in every other run, so that the founder changes.
    let added = if world.rng.random() { 0 } else { world.rng.random_range(0..size) };
    let keys = |has_added_key: bool| -> BTreeSet<NodeKey> {
        (0..size).filter(|agent| has_added_key || *agent != added).map(node).collect()
    };

    let starts =
        |has_added_key: bool| (0..size).map(move |agent| Step::Start { agent, has_added_key });
    let faults = [Step::Reinstall, Step::Reinstall, Step::Partition, Step::Partition];
    let mut steps: Vec<Step> = starts(false).chain(starts(true)).chain(faults).collect();
    let ordered = world.rng.random_range(0..=size);
    steps[..size].shuffle(&mut world.rng);
    steps[ordered..].shuffle(&mut world.rng);

    let mut roll_out = Agents::new(world, size);
    let mut updated = BTreeSet::new();
    for step in steps {
        match step {
            Step::Start { agent, has_added_key } => {
                updated.extend(has_added_key.then_some(agent));
                roll_out.start(agent, keys(updated.contains(&agent)));
            }
            Step::Reinstall => roll_out.reinstall(),
            Step::Partition => roll_out.partition(2),
        }
        let pause_ms = [0, 2_000, 6_000, 40_000][roll_out.world.rng.random_range(0..4)];
        roll_out.run(pause_ms);
    }

    roll_out.partition(1);
    let hosts = roll_out.await_voters()?;
    if roll_out.has_split {
        return Err("there were two groups".to_owned());
    }
    await_agreement(roll_out.world, &hosts)
}
