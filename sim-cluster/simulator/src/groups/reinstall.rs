//! A scenario in which members lose their identities and join again, on all sides of a partition.
//! Some only pretend to have lost them, and keep their earlier agents running. No node may gain a
//! second seat, or lose its role.

use super::world::{EPOCH_MS, World};
use super::{await_agreement, voters_of};
use debal_protocol::group::Standing;
use debal_types::NodeKey;
use rand::RngExt;
use rand::seq::IndexedRandom;
use std::collections::BTreeSet;

/// A node may need several joins, because messages are lost and the roster decision that admitted
/// it can be rolled back.
const MAX_JOINS: usize = 4;

/// A node, and the newest of its agents.
#[derive(Clone, Copy)]
struct Operator {
    node: NodeKey,
    key_index: usize,
    /// `None` while its join has not succeeded.
    host: Option<usize>,
    /// The host that has admitted it during the partition.
    inviter: Option<usize>,
}

/// The hosts of the operators that are on their own rosters.
fn member_hosts(world: &World, operators: &[Operator]) -> Vec<usize> {
    let hosts = operators.iter().filter_map(|operator| operator.host);
    hosts.filter(|host| world.hosts[*host].group.standing() == Standing::Member).collect()
}

/// Picks a random voter that belongs to another node.
fn choose_inviter(world: &mut World, operators: &[Operator], node: NodeKey) -> Option<usize> {
    let mut voters = member_hosts(world, operators);
    voters.retain(|host| {
        let host = &world.hosts[*host];
        host.node != node && voters_of(&host.group).contains(&host.node)
    });
    voters.choose(&mut world.rng).copied()
}

/// Lets one operator start again with an empty directory. Fails if it regains a voter's seat
/// although no majority of the voters is on its side of the partition.
fn reinstall(world: &mut World, operators: &mut [Operator], index: usize) -> Result<(), String> {
    let Operator { node, host, .. } = operators[index];
    let Some(inviter) = choose_inviter(world, operators, node) else { return Ok(()) };
    let voters = voters_of(&world.hosts[inviter].group);
    let side = world.hosts[inviter].side;

    let keeps_old_agent = world.rng.random_bool(0.3);
    if let Some(host) = host.filter(|_| !keeps_old_agent) {
        world.stop(host);
    }

    let on_side = world.hosts.iter().filter(|host| host.running && host.side == side);
    let present: BTreeSet<_> = on_side.map(|host| host.node).chain([node]).collect();
    let key_index = world.hosts.len();
    let host = world.join(inviter, key_index, node);
    operators[index] = Operator { node, key_index, host, inviter: Some(inviter) };

    let approving = voters.intersection(&present).count();
    if host.is_some() && voters.contains(&node) && 2 * approving <= voters.len() {
        return Err(format!("{approving} of {} voting nodes replaced a seat", voters.len()));
    }
    Ok(())
}

pub(super) fn scenario(world: &mut World) -> Result<u64, String> {
    let hosts: Vec<usize> = (0..world.hosts.len()).collect();
    await_agreement(world, &hosts)?;

    let operator = |host: &usize| Operator {
        node: world.hosts[*host].node,
        key_index: *host,
        host: Some(*host),
        inviter: None,
    };
    let mut operators: Vec<_> = hosts.iter().map(operator).collect();
    let voters = voters_of(&world.hosts[0].group);

    // Choose up to three nodes, but at most half of the voters, so that the others and one
    // returning node are still a majority.
    let mut reinstalling: Vec<usize> = hosts.sample(&mut world.rng, 3).copied().collect();
    let mut lost_seats = 0;
    reinstalling.retain(|host| {
        let is_voter = voters.contains(&operators[*host].node);
        lost_seats += usize::from(is_voter);
        !is_voter || 2 * lost_seats <= voters.len()
    });

    let sides = world.rng.random_range(1..=3);
    for host in &hosts {
        world.hosts[*host].side = world.rng.random_range(0..sides);
    }
    world.partition();

    for _ in 0..world.rng.random_range(1..6) {
        let index = *reinstalling.choose(&mut world.rng).ok_or("nobody may lose its data")?;
        reinstall(world, &mut operators, index)?;
        if let Some(host) = member_hosts(world, &operators).choose(&mut world.rng) {
            world.restart(*host).ok_or("a snapshot does not load")?;
        }
        let pause_ms = *[0, 5_000, EPOCH_MS].choose(&mut world.rng).unwrap_or(&0);
        world.run(pause_ms);
    }

    world.hosts.iter_mut().for_each(|host| host.side = 0);
    let epochs = rejoin_all(world, &mut operators)?;
    audit(world, &operators, &voters).map(|()| epochs)
}

/// Whether a host's admission was lost with its inviter's data. Its agent then reports that it
/// reaches no member.
fn is_forgotten(world: &World, operators: &[Operator], host: usize) -> bool {
    let operator = operators.iter().find(|operator| operator.host == Some(host));
    let Some(inviter) = operator.and_then(|operator| operator.inviter) else { return false };
    let lacks_host = |other: usize| {
        let members = world.hosts[other].group.members();
        members.iter().all(|member| member.identity != world.hosts[host].identity)
    };

    operators.iter().all(|operator| operator.host != Some(inviter))
        && member_hosts(world, operators).into_iter().any(lacks_host)
}

/// Lets each operator that is not on the roster join again, as the agent advises. Returns the
/// epochs that the group then takes to agree.
fn rejoin_all(world: &mut World, operators: &mut [Operator]) -> Result<u64, String> {
    for _ in 0..=MAX_JOINS {
        world.run(2 * EPOCH_MS);
        let mut present = member_hosts(world, operators);
        present.retain(|host| !is_forgotten(world, operators, *host));
        if present.len() == operators.len() {
            return await_agreement(world, &present);
        }

        for index in 0..operators.len() {
            let Operator { node, key_index, host, .. } = operators[index];
            if host.is_some_and(|host| present.contains(&host)) {
                continue;
            }
            if let Some(host) = host {
                world.stop(host);
            }
            let inviter = choose_inviter(world, operators, node).ok_or("no voter is left")?;
            operators[index].host = world.join(inviter, key_index, node);
        }
    }
    Err(format!("a node is not back after {MAX_JOINS} joins"))
}

/// Checks that every member sees the original members and voters, and that each node counts once.
fn audit(world: &World, operators: &[Operator], voters: &BTreeSet<NodeKey>) -> Result<(), String> {
    for host in member_hosts(world, operators) {
        let group = &world.hosts[host].group;
        if voters_of(group) != *voters || group.members().len() != operators.len() {
            return Err("a replacement changed the members or their roles".into());
        }
        if group.majority() != voters.len() / 2 + 1 {
            return Err("a node has two seats".into());
        }
        let counted = world.counted_nodes(host).ok_or("a certificate does not verify")?;
        if BTreeSet::from_iter(&counted).len() != counted.len() {
            return Err("a certificate counts a node twice".into());
        }
    }
    Ok(())
}
