//! A scenario in which agents form a group from their lists (G29 to G33). They start in any order,
//! restart, lose their data and are partitioned, while one more key is added to their lists. There
//! must never be two groups.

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
    // The node with the lowest key founds the group. In about half of the runs the added key is the
    // lowest, so that the founder changes.
    let added = if world.rng.random() { 0 } else { world.rng.random_range(0..size) };
    let keys = |has_added_key: bool| -> BTreeSet<NodeKey> {
        (0..size).filter(|agent| has_added_key || *agent != added).map(node).collect()
    };

    let starts =
        |has_added_key: bool| (0..size).map(move |agent| Step::Start { agent, has_added_key });
    let faults = [Step::Reinstall, Step::Reinstall, Step::Partition, Step::Partition];
    let (old_list_starts, new_list_starts) = (starts(false), starts(true));
    let mut steps: Vec<Step> = old_list_starts.chain(new_list_starts).chain(faults).collect();

    // Some of the starts with the old list come first. All other steps follow in any order.
    let early_starts = world.rng.random_range(0..=size);
    steps[..size].shuffle(&mut world.rng);
    steps[early_starts..].shuffle(&mut world.rng);

    let mut agents = Agents::new(world, size);
    let mut updated = BTreeSet::new();
    for step in steps {
        match step {
            Step::Start { agent, has_added_key } => {
                // An agent that has got the added key keeps it at later restarts.
                updated.extend(has_added_key.then_some(agent));
                agents.start(agent, keys(updated.contains(&agent)));
            }
            Step::Reinstall => agents.reinstall(),
            Step::Partition => agents.partition(2),
        }
        let pause_ms = [0, 2_000, 6_000, 40_000][agents.world.rng.random_range(0..4)];
        agents.run(pause_ms);
    }

    agents.heal_partition();
    let hosts = agents.await_voters()?;
    if agents.has_split {
        return Err("there were two groups".to_owned());
    }
    await_agreement(agents.world, &hosts)
}
