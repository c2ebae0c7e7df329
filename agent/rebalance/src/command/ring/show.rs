//! Formats a ring for the terminal: one line per member, then the next step.

use super::around::RingOutcome;
use super::circle::Circle;
use super::step::{DEFENSIVE_PPM, Member};
use crate::command::output::splice;
pub(super) use crate::command::output::wrapped;
use crate::engine::node::LocalChannel;
use crate::manager::survey::percent;
use crate::search::report::SplicingChannel;
use crate::search::targets::IndexedSnapshot;
use debal_liquidity::thousands;

/// The width of the alias column, in characters.
const NAME_WIDTH: usize = 14;

/// Truncates an alias to the width of its column.
pub(super) fn short_name(name: &str) -> String {
    name.chars().take(NAME_WIDTH).collect::<String>().trim().to_owned()
}

/// Formats the table of members.
pub(super) fn members(members: &[Member]) -> String {
    let mut text = format!(
        "{:<NAME_WIDTH$} {:<15} {:>9}  {}\n",
        "member", "channel to next", "fee ppm", "next step"
    );
    for member in members {
        let channel = member.channel.as_deref().unwrap_or("-");
        let step = member.step.as_ref().map_or("ready", |step| &step.text);
        let ppm = if member.channel.is_some() { thousands(member.ppm) } else { "-".to_owned() };
        text +=
            &format!("{:<NAME_WIDTH$} {channel:<15} {ppm:>9}  {step}\n", short_name(&member.name));
    }
    text
}

/// The local balance as a percentage of the capacity, rounded down.
pub(super) fn share(channel: &LocalChannel) -> u64 {
    percent(channel.local_sat, channel.capacity_sat)
}

/// Names the pending splices of our two channels.
pub(super) fn splices(snapshot: &IndexedSnapshot, circle: &Circle) -> String {
    let own = circle.ends(snapshot).into_iter().flat_map(|(out, back)| [out, back]);
    own.filter_map(|channel| SplicingChannel::of(snapshot, channel))
        .map(|own| splice(&own))
        .collect()
}

/// Notes for the operator: a splice is pending, our node was added to the list, the smallest
/// channel limits the amount, or our own fee is still set high to deter forwards.
pub(super) fn notes(snapshot: &IndexedSnapshot, circle: &Circle, members: &[Member]) -> String {
    let mut text = splices(snapshot, circle);
    if circle.added {
        text += "Your own node is not in the list; it was added to close the ring.\n";
    }
    if circle.limited {
        let arcs =
            circle.links.iter().filter_map(|link| Some((link, snapshot.graph.arc(link.arc?)?)));
        if let Some((link, arc)) = arcs.min_by_key(|(_, arc)| arc.capacity_sat) {
            let from = Circle::name(snapshot, &link.from);
            let to = Circle::name(snapshot, &link.to);
            text += &format!(
                "The smallest channel limits the amount: {} to {}, {} sat.\n",
                short_name(&from),
                short_name(&to),
                thousands(arc.capacity_sat)
            );
        }
    }
    if let Some(own) = members.first().filter(|own| own.ppm >= DEFENSIVE_PPM) {
        text += &format!(
            "You charge {} ppm on {}: set your usual fee afterwards.\n",
            thousands(own.ppm),
            own.channel.as_deref().unwrap_or_default()
        );
    }
    text
}

/// Describes where and why an HTLC of `sat` failed in the ring.
pub(super) fn describe_failure(
    snapshot: &IndexedSnapshot,
    circle: &Circle,
    outcome: &RingOutcome,
    sat: u64,
) -> String {
    let index = match outcome {
        RingOutcome::Completed => return String::new(),
        RingOutcome::NoLiquidity(index) | RingOutcome::Failed(index, _) => *index,
    };
    let link = circle.links.get(index).or(circle.links.last());
    let name = |key| short_name(&Circle::name(snapshot, key));
    let (sender, receiver) =
        link.map(|link| (name(&link.from), name(&link.to))).unwrap_or_default();
    match outcome {
        RingOutcome::Failed(_, text) => format!("{sender} {text}.\n"),
        _ => {
            let verb = if sender == "you" { "have" } else { "has" };
            format!("{sender} {verb} less than {} sat towards {receiver}.\n", thousands(sat))
        }
    }
}
