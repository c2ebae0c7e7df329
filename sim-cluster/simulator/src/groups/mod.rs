//! Simulates a group's membership and elections. Each seed runs all `SCENARIOS`, among them the
//! loss of half the members, a partition, lost identities, cheating, and formation from a list.
//!
//! A *host* is one running agent. Every run has message delays of up to 1.5 s per hop, lost
//! messages, and one member whose clock is 5 minutes off. In every other seed, about half of the
//! members are old agents, which announce none of the protocol's newer capabilities. The scenarios
//! for reinstalls and lists have no old agents.

mod list_agents;
mod list_life;
mod listed;
mod proposals;
mod reinstall;
mod world;

use crate::outcome::{Outcome, Violation};
use crate::streams::stream;
use debal_protocol::cycles::mutant::Mutant;
use debal_protocol::group::{Capability, Group, Standing};
use debal_types::NodeKey;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use std::collections::BTreeSet;
use world::{EPOCH_MS, World, node};

/// Epochs within which a group must have one roster and one leader again.
const RECOVERY_EPOCHS: u64 = 6;
const SUMMARY_BYTES: usize = 600;
/// Each member's contribution to the plan and to the outcomes of an epoch.
const PLAN_BYTES_PER_MEMBER: usize = 200;

/// Returns the epochs that the group took to agree, or the violated rule.
type Scenario = fn(&mut World) -> Result<u64, String>;

/// Builds a group from a seed.
type Setup = fn(u64) -> Option<World>;

const SCENARIOS: [(&str, Setup, Scenario); 12] = [
    ("absence", all_voters, absence),
    ("absence in a new group", newly_founded, absence),
    ("partition", all_voters, partition),
    ("cheating", all_voters, cheating),
    ("a cheating founder", newly_founded, cheating_founder),
    ("promotion of all guests", newly_founded, promotion),
    ("upgrade", founded_with_old_agents, upgrade),
    ("reinstall", upgraded, reinstall::scenario),
    ("formation from a list", without_group, listed::scenario),
    ("the life of a list", without_group, list_life::edits_and_faults),
    ("a listed node seeks a majority", without_group, list_life::majority_attack),
    ("proposals", without_group, proposals::scenario),
];

/// The planted bugs, by name.
pub(crate) const MUTANTS: &[(&str, Mutant)] = &[("double-vote", Mutant::ReplacedIdentityVotes)];

/// The first seed that breaks a rule with the bug, and none without it. A planted bug has an effect
/// only with the feature `mutants`.
pub fn hunt(planted: Mutant, max_seeds: u64, threads: usize) -> Option<(u64, Violation)> {
    crate::outcome::find_exposing_seed(run, planted, max_seeds, threads, None)
}

/// Runs each scenario on a group of 4 to 12 members.
pub fn run(seed: u64, planted: Option<Mutant>) -> Outcome {
    debal_protocol::cycles::mutant::plant(planted);

    let mut outcome = Outcome::default();
    for (rule, setup, scenario) in SCENARIOS {
        let world = setup(seed).ok_or("no group was created".into());
        match world.and_then(|mut world| scenario(&mut world)) {
            Ok(epochs) => {
                let summary = format!("{rule}: one roster and one leader after {epochs} epochs");
                outcome.story.push(summary.clone());
                outcome.counts.insert(summary, 1);
            }
            Err(detail) => outcome.violations.push(Violation { rule, detail }),
        }
    }

    debal_protocol::cycles::mutant::plant(None);
    outcome
}

/// The number of members of a seed's group.
const fn size(seed: u64) -> usize {
    4 + (seed % 9) as usize
}

/// More than the hosts of any run.
const MAX_KEYS: usize = 64;

/// The key indexes of the agents without capabilities: about half with an odd seed, and otherwise
/// none.
fn old_agents(seed: u64) -> BTreeSet<usize> {
    let mut rng = stream(seed, "old agents");
    (0..MAX_KEYS).filter(|_| seed % 2 == 1 && rng.random()).collect()
}

fn without_group(seed: u64) -> Option<World> {
    World::without_group(seed, BTreeSet::new())
}

fn all_voters(seed: u64) -> Option<World> {
    World::new(seed, size(seed), old_agents(seed)).map(degrade)
}

fn newly_founded(seed: u64) -> Option<World> {
    invite_all(World::new(seed, 1, old_agents(seed))?, seed)
}

/// A group without old agents. With an even seed all members are voters, and otherwise only the
/// first two.
fn upgraded(seed: u64) -> Option<World> {
    if seed.is_multiple_of(2) {
        return World::new(seed, size(seed), BTreeSet::new()).map(degrade);
    }
    invite_all(World::new(seed, 1, BTreeSet::new())?, seed)
}

fn founded_with_old_agents(seed: u64) -> Option<World> {
    invite_all(World::new(seed, 1, (0..MAX_KEYS).collect())?, seed)
}

/// Lets the founder invite everybody. No operator runs any other command.
fn invite_all(mut world: World, seed: u64) -> Option<World> {
    (1..size(seed)).try_for_each(|_| world.admit(0).map(drop))?;
    Some(degrade(world))
}

/// Adds delays, losses and a wrong clock.
fn degrade(mut world: World) -> World {
    world.delay_ms = world.rng.random_range(20..=1_500);
    world.loss = 0.01;
    let wrong_clock = world.rng.random_range(0..world.hosts.len());
    world.hosts[wrong_clock].skew_ms = if world.rng.random() { 300_000 } else { -300_000 };
    let percent = world.rng.random_range(0..100);
    world.run_into_next_epoch(percent);
    world
}

fn members_of(group: &Group) -> BTreeSet<NodeKey> {
    group.members().into_iter().map(|member| member.node).collect()
}

fn voters_of(group: &Group) -> BTreeSet<NodeKey> {
    let voters = group.members().into_iter().filter(|member| member.voter);
    voters.map(|member| member.node).collect()
}

/// Runs until `hosts` have one roster and one leader; returns how many epochs began until then.
fn await_agreement(world: &mut World, hosts: &[usize]) -> Result<u64, String> {
    let mut seen = BTreeSet::new();
    for epochs in 1..=RECOVERY_EPOCHS {
        let percent_of_epoch = 45;
        world.run_into_next_epoch(percent_of_epoch);
        let groups = hosts.iter().map(|host| &world.hosts[*host].group);
        seen = groups.map(|group| (group.roster_digest(), group.epoch(), group.leader())).collect();
        if seen.len() == 1 && seen.iter().all(|(.., leader)| leader.is_some()) {
            return Ok(epochs);
        }
    }
    Err(format!("rosters, epochs and leaders after {RECOVERY_EPOCHS} epochs: {seen:?}"))
}

/// Half of the members are gone for good, the founder among them.
fn absence(world: &mut World) -> Result<u64, String> {
    let mut hosts: Vec<usize> = (0..world.hosts.len()).collect();
    hosts[1..].shuffle(&mut world.rng);
    let (absent, remaining) = hosts.split_at(hosts.len().div_ceil(2));

    let voters = voters_of(&world.hosts[remaining[0]].group);
    absent.iter().for_each(|host| world.stop(*host));
    for host in remaining.iter().filter(|host| voters.contains(&node(**host))) {
        world
            .call_group(*host, |group, now| group.remove(node(0), now))
            .map_err(|error| error.to_string())?;
    }

    let epochs = await_agreement(world, remaining)?;
    let group = &world.hosts[remaining[0]].group;
    if !remaining.iter().any(|host| group.leader() == Some(node(*host))) {
        return Err("a former member is the leader".into());
    }
    (voters_of(group) == voters).then_some(epochs).ok_or("a minority changed the voters".into())
}

/// The founder has admitted one honest voter, and controls every later member. It must not be able
/// to remove that voter or to promote its own nodes.
fn cheating_founder(world: &mut World) -> Result<u64, String> {
    for host in [0].into_iter().chain(2..world.hosts.len()) {
        // The calls fail for hosts that have no vote.
        let _ = world.call_group(host, |group, now| group.remove(node(1), now));
        for guest in 2..world.hosts.len() {
            let _ = world.call_group(host, |group, now| group.promote(node(guest), now));
        }
    }

    let epochs = await_agreement(world, &[0, 1])?;
    let voters = voters_of(&world.hosts[1].group);
    (voters == [node(0), node(1)].into())
        .then_some(epochs)
        .ok_or(format!("the founder alone changed the voters to {voters:?}"))
}

/// Each voter votes for all guests at once, so that many decisions compete.
fn promotion(world: &mut World) -> Result<u64, String> {
    let hosts: Vec<usize> = (0..world.hosts.len()).collect();
    for _ in 0..RECOVERY_EPOCHS {
        for host in &hosts {
            for guest in &hosts {
                // The call fails if the host has no vote, or the guest is a voter already.
                let _ = world.call_group(*host, |group, now| group.promote(node(*guest), now));
            }
        }
        world.run(EPOCH_MS);
    }

    let epochs = await_agreement(world, &hosts)?;
    let voters = voters_of(&world.hosts[0].group).len();
    (voters == hosts.len()).then_some(epochs).ok_or(format!("only {voters} members are voters"))
}

/// Old agents upgrade in two waves. The revised election rules must start only after the second
/// wave, and in the same epoch for all members.
fn upgrade(world: &mut World) -> Result<u64, String> {
    let mut hosts: Vec<usize> = (0..world.hosts.len()).collect();
    hosts.shuffle(&mut world.rng);
    let start_epochs = |world: &World| -> BTreeSet<Option<u64>> {
        world.hosts.iter().map(|host| host.group.start_epoch(Capability::Elections)).collect()
    };

    let (first, second) = hosts.split_at(world.rng.random_range(1..hosts.len()));
    let mut max_epochs = 0;

    for wave in [first, second] {
        if start_epochs(world) != [None].into() {
            return Err("rules started before all members had them".into());
        }
        for host in wave {
            world.old.remove(host);
            world.restart(*host).ok_or("a snapshot does not load")?;
        }
        for _ in 0..2 {
            max_epochs = await_agreement(world, &hosts)?.max(max_epochs);
        }
    }

    for _ in 0..RECOVERY_EPOCHS {
        let epoch = world.hosts[0].group.epoch();
        // All members must agree on one start epoch, which has begun.
        if matches!(Vec::from_iter(start_epochs(world))[..], [Some(start)] if start <= epoch) {
            return Ok(max_epochs);
        }
        max_epochs = await_agreement(world, &hosts)?.max(max_epochs);
    }
    Err(format!("the members' start epochs are {:?}", start_epochs(world)))
}

/// Members join, leave, restart and vote on all sides of a partition, which then heals.
fn partition(world: &mut World) -> Result<u64, String> {
    let mut hosts: Vec<usize> = (0..world.hosts.len()).collect();
    hosts.shuffle(&mut world.rng);
    let leaver = hosts[0];
    let targets = [hosts[1], hosts[2]];
    let others = &hosts[3..];

    let sides = world.rng.random_range(2..=3);
    hosts.iter().for_each(|host| world.hosts[*host].side = world.rng.random_range(0..sides));
    world.partition();

    let mut joined = Vec::new();
    let mut removal_votes = BTreeSet::new();
    let mut has_left = false;
    for _ in 0..world.rng.random_range(5..40) {
        let host = others[world.rng.random_range(0..others.len())];
        let target = targets[world.rng.random_range(0..2)];
        match world.rng.random_range(0..10) {
            0 => joined.extend(world.admit(host)),
            1 => world.restart(host).ok_or("a snapshot does not load")?,
            // The departure is announced only if a remaining member can receive it.
            2 if !has_left
                && others.iter().any(|other| world.hosts[leaver].links.contains(other)) =>
            {
                has_left = world.hosts[leaver].group.standing() == Standing::Member;
                let loss = std::mem::take(&mut world.loss);
                world.call_group(leaver, Group::leave);
                world.loss = loss;
                world.run(2_000);
            }
            3 => {
                world.hosts[host].side = world.rng.random_range(0..sides);
                world.partition();
            }
            _ if world.call_group(host, |group, now| group.remove(node(target), now)).is_ok() => {
                removal_votes.insert((target, host));
            }
            _ => {}
        }
        let pause_ms = *[0, 500, 5_000, EPOCH_MS].choose(&mut world.rng).unwrap_or(&0);
        world.run(pause_ms);
    }

    world.hosts.iter_mut().for_each(|host| host.side = 0);
    let staying = [others, &joined].concat();
    let epochs = await_agreement(world, &staying)?;
    // Motions left open by the partition have time to be decided.
    await_agreement(world, &staying)?;

    let group = &world.hosts[others[0]].group;
    let members = members_of(group);
    let seats = voters_of(group).len();
    if let Some(lost) = staying.iter().find(|host| !members.contains(&node(**host))) {
        return Err(format!("member {lost} is lost"));
    }
    if has_left && members.contains(&node(leaver)) {
        return Err("a member's departure was not recorded".into());
    }

    for target in targets {
        let votes = removal_votes.iter().filter(|(subject, _)| *subject == target).count();
        match members.contains(&node(target)) {
            true if 2 * votes > seats => {
                return Err("a removal by the majority was not applied".into());
            }
            // The leaver and the other target may be gone, so the majority can be that of two seats
            // fewer.
            false if 2 * votes <= hosts.len() - 2 => {
                return Err("a minority removed a member".into());
            }
            _ => {}
        }
    }
    Ok(epochs)
}

/// An inviter brings nodes of its own, which vote twice, withhold gossip and lie about the time.
fn cheating(world: &mut World) -> Result<u64, String> {
    let founders = world.hosts.len();
    let inviter = world.rng.random_range(0..founders);
    let honest: Vec<usize> = (0..founders).filter(|host| *host != inviter).collect();
    let mut cheats = vec![inviter];
    for _ in 0..world.rng.random_range(founders..founders + 3) {
        let inviter = cheats[world.rng.random_range(0..cheats.len())];
        cheats.extend(world.admit(inviter));
    }

    for host in cheats.clone() {
        for other in honest.iter().take(2).chain(cheats.iter().rev().take(2)).copied() {
            let cast = if honest.contains(&other) { Group::remove } else { Group::promote };
            // The call fails if the host has no vote, or no vote on the other member is needed.
            let _ = world.call_group(host, |group, now| cast(group, node(other), now));
        }
        world.hosts[host].sabotages = world.rng.random();
    }

    // Two hosts with one key receive different messages, and so vote differently.
    let twin = world.clone_host(inviter).ok_or("a snapshot does not load")?;
    world.hosts[twin].skew_ms = 86_400_000;
    world.clone_host(inviter);
    world.run_into_next_epoch(0);

    let epochs = await_agreement(world, &honest)?;
    let voters = voters_of(&world.hosts[honest[0]].group);
    if !honest.iter().all(|host| voters.contains(&node(*host))) {
        return Err("the dishonest voters removed a member".into());
    }
    let has_honest_majority = voters.len() < 2 * honest.len();
    has_honest_majority.then_some(epochs).ok_or(format!(
        "{} of {} voters are honest",
        honest.len(),
        voters.len()
    ))
}

/// The bytes that the average member of a group sends in a day. This is extrapolated from one
/// epoch, with its election, a summary from each member, and a plan with its outcomes. `None` if no
/// such group can be founded, or if it elects no leader.
pub fn traffic_per_day(members: usize) -> Option<u64> {
    let mut world = World::new(0, members, BTreeSet::new())?;
    world.run(EPOCH_MS - 1);
    world.hosts.iter_mut().for_each(|host| host.bytes_sent = 0);
    world.run(EPOCH_MS / 10);

    let leader = (0..members).find(|host| world.hosts[0].group.leader() == Some(node(*host)))?;
    let summaries = (0..members).map(|host| (host, SUMMARY_BYTES));
    for (host, size) in summaries.chain([(leader, PLAN_BYTES_PER_MEMBER * members)]) {
        let bytes = world.call_group(host, |group, now| group.wrap(vec![0; size], now));
        world.publish(host, bytes);
    }

    world.run(EPOCH_MS / 10 * 9);
    let sent: u64 = world.hosts.iter().map(|host| host.bytes_sent).sum();
    Some(sent / members as u64 * (86_400_000 / EPOCH_MS))
}
