//! Tracks the open warning ids as an operator's script would, and checks the messages of each.

use super::webhook::{Closing, Warning};
use super::world::{Direction, World};
use std::collections::{BTreeMap, BTreeSet};

/// A remedy restores at most this percentage of the capacity.
const TARGET_PERCENT: u64 = 85;
/// Loop's smallest swap, to which a command's amount is rounded up.
const SMALLEST_SWAP_SAT: u64 = 250_000;

#[derive(Clone, Default)]
pub struct Ids {
    /// The first message of each open id.
    open: BTreeMap<Direction, Warning>,
    closed: BTreeSet<String>,
}

impl Ids {
    pub fn open_ids(&self) -> impl Iterator<Item = &str> {
        self.open.values().map(|warning| warning.id.as_str())
    }

    pub fn open(&mut self, warning: &Warning) -> Result<(), String> {
        if self.closed.contains(&warning.id) {
            return Err(format!("{warning:?} has been closed"));
        }

        let first = self.open.entry(warning.direction).or_insert_with(|| warning.clone());
        if first.id != warning.id {
            let unclosed = std::mem::replace(first, warning.clone());
            return Err(format!("{warning:?} opens beside {}", unclosed.id));
        }
        if first.amount_sat == 0 {
            return Err(format!("{first:?} opens without an amount"));
        }
        Ok(())
    }

    pub fn close(&mut self, closing: &Closing, world: &World) -> Result<(), String> {
        let first = self.open.remove(&closing.direction).filter(|first| first.id == closing.id);
        let first = first.ok_or_else(|| format!("{closing:?} was not open"))?;
        self.closed.insert(first.id);

        let is_all_clear = closing.message.contains("All clear");
        if is_all_clear != (closing.reason == "risen") {
            return Err(format!("{closing:?} contradicts its reason"));
        }
        let total_sat = world.total_sat(closing.direction, world.now_s);
        if is_all_clear && total_sat <= first.available_sat {
            return Err(format!("{closing:?} at {total_sat} sat, from {}", first.available_sat));
        }
        // The operator changes no setting, and the node's own direction is never in doubt.
        if closing.reason == "withdrawn" {
            return Err(format!("{closing:?} has no cause"));
        }
        Ok(())
    }
}

/// Checks that the node can swap the amount and its commands, and needs no less.
pub fn check_amount(
    warning: &Warning,
    world: &World,
    most_capacity_sat: u64,
) -> Result<(), String> {
    let Warning { direction, available_sat, amount_sat, .. } = *warning;
    if available_sat + amount_sat > most_capacity_sat / 100 * TARGET_PERCENT {
        return Err(format!("{warning:?} exceeds the target of {most_capacity_sat} sat"));
    }

    let amount = |command: &String| command.split(' ').nth(3).unwrap().parse::<u64>().unwrap();
    let commanded_sat: u64 = warning.commands.iter().map(amount).sum();
    if commanded_sat > amount_sat + SMALLEST_SWAP_SAT {
        return Err(format!("{warning:?} has commands for {commanded_sat} sat"));
    }

    let swappable_sat = world.total_sat(direction.opposite(), world.now_s);
    if !warning.channels.is_empty() && amount_sat.max(commanded_sat) > swappable_sat {
        return Err(format!("{warning:?}, but {swappable_sat} sat can be swapped"));
    }
    Ok(())
}
