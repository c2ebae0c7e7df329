//! Positions the nodes and channels in the pictures of the report and the live page.
//!
//! The layout depends only on the channels and not on their balances, so a node has the same
//! position in every picture of a run.

use std::collections::HashMap;

/// The side of the square picture, in SVG units.
pub(crate) const SIDE: u32 = 560;
/// The space around the outermost nodes.
const MARGIN: f64 = 66.0;
const ITERATIONS: u32 = 500;
/// The least distance of a node from other nodes' channels, as a share of a channel's ideal length.
const CLEARANCE: f64 = 0.5;
/// The force on a node within that distance, for each unit by which it is too close.
const CLEARING_FORCE: f64 = 20.0;
/// The distance between parallel channels, in SVG units.
const PARALLEL_GAP: f64 = 12.0;

pub(crate) type Point = (f64, f64);

/// Moves a line sideways, so that parallel channels stay visible.
pub(crate) fn shifted(a: Point, b: Point, offset: f64) -> (Point, Point) {
    // Start from the lower end, or two channels with opposite orders of ends would coincide.
    let (from, to) = if a <= b { (a, b) } else { (b, a) };
    let dx = to.0 - from.0;
    let dy = to.1 - from.1;
    let length = dx.hypot(dy).max(1.0);
    let sx = -dy / length * offset;
    let sy = dx / length * offset;
    ((a.0 + sx, a.1 + sy), (b.0 + sx, b.1 + sy))
}

/// How far each channel is moved sideways: 0 for a single one, symmetric for parallel ones.
pub(crate) fn parallel_offsets(channels: &[[usize; 2]]) -> Vec<f64> {
    let pair = |channel: &[usize; 2]| {
        let [a, b] = *channel;
        (a.min(b), a.max(b))
    };
    let mut totals: HashMap<(usize, usize), u32> = HashMap::new();
    for channel in channels {
        *totals.entry(pair(channel)).or_default() += 1;
    }

    let mut drawn: HashMap<(usize, usize), u32> = HashMap::new();
    let offset = |channel: &[usize; 2]| {
        let total = totals.get(&pair(channel)).copied().unwrap_or(1);
        let index = drawn.entry(pair(channel)).or_default();
        let position = f64::from(*index) - f64::from(total - 1) / 2.0;
        *index += 1;
        position * PARALLEL_GAP
    };
    channels.iter().map(offset).collect()
}

/// The force-directed layout of Fruchterman and Reingold. The nodes start on a circle and repel
/// each other, channels pull their ends together, and the step size shrinks to zero.
pub(crate) fn layout(nodes: usize, channels: &[[usize; 2]]) -> Vec<Point> {
    let count = nodes.max(1) as f64;
    let mut positions: Vec<Point> = (0..nodes)
        .map(|index| {
            let angle = std::f64::consts::TAU * index as f64 / count;
            (angle.cos(), angle.sin())
        })
        .collect();
    let ideal_length = 2.0 / count.sqrt();

    for step in 0..ITERATIONS {
        let max_step = 0.2 * (1.0 - f64::from(step) / f64::from(ITERATIONS));
        let mut forces = vec![(0.0, 0.0); nodes];
        repel_nodes(&positions, ideal_length, &mut forces);
        attract_ends(&positions, channels, ideal_length, &mut forces);
        // Push nodes away from channels only in the second half. Before that, nodes must be free to
        // cross channels on the way to their positions.
        if step >= ITERATIONS / 2 {
            clear_channels(&positions, channels, CLEARANCE * ideal_length, &mut forces);
        }

        for (position, force) in positions.iter_mut().zip(forces) {
            // Move in the direction of the force, by at most `max_step`.
            let length = force.0.hypot(force.1).max(1e-9);
            position.0 += force.0 / length * length.min(max_step);
            position.1 += force.1 / length * length.min(max_step);
        }
    }
    scale_to_picture(&positions)
}

fn repel_nodes(positions: &[Point], ideal_length: f64, forces: &mut [Point]) {
    for (node, position) in positions.iter().enumerate() {
        for (_, other) in positions.iter().enumerate().filter(|(other, _)| *other != node) {
            let dx = position.0 - other.0;
            let dy = position.1 - other.1;
            let distance = dx.hypot(dy).max(1e-3);
            let force = ideal_length * ideal_length / distance;

            forces[node].0 += dx / distance * force;
            forces[node].1 += dy / distance * force;
        }
    }
}

fn attract_ends(
    positions: &[Point],
    channels: &[[usize; 2]],
    ideal_length: f64,
    forces: &mut [Point],
) {
    for &[a, b] in channels {
        let Some([from, to]) = line(positions, [a, b]) else { continue };
        let dx = from.0 - to.0;
        let dy = from.1 - to.1;
        let pull = dx.hypot(dy) / ideal_length;

        forces[a].0 -= dx * pull;
        forces[a].1 -= dy * pull;
        forces[b].0 += dx * pull;
        forces[b].1 += dy * pull;
    }
}

/// Pushes each node away from the channels of other nodes, so that no line seems to connect to a
/// node that it only passes.
fn clear_channels(
    positions: &[Point],
    channels: &[[usize; 2]],
    clearance: f64,
    forces: &mut [Point],
) {
    for ends in channels {
        let Some(line) = line(positions, *ends) else { continue };
        for (node, position) in
            positions.iter().enumerate().filter(|(node, _)| !ends.contains(node))
        {
            let (dx, dy) = offset_from(line, *position);
            let distance = dx.hypot(dy).max(1e-3);
            let force = CLEARING_FORCE * (clearance - distance).max(0.0) / distance;

            // The channel's ends share the opposite force.
            for (pushed, share) in [(node, 1.0), (ends[0], -0.5), (ends[1], -0.5)] {
                forces[pushed].0 += dx * force * share;
                forces[pushed].1 += dy * force * share;
            }
        }
    }
}

/// The positions of a channel's ends.
pub(crate) fn line(positions: &[Point], [from, to]: [usize; 2]) -> Option<[Point; 2]> {
    Some([*positions.get(from)?, *positions.get(to)?])
}

/// The vector from the nearest point of a line to `point`.
fn offset_from([from, to]: [Point; 2], point: Point) -> Point {
    let dx = to.0 - from.0;
    let dy = to.1 - from.1;
    let along = ((point.0 - from.0) * dx + (point.1 - from.1) * dy) / (dx * dx + dy * dy).max(1e-9);
    let along = along.clamp(0.0, 1.0);
    (point.0 - from.0 - along * dx, point.1 - from.1 - along * dy)
}

pub(crate) fn distance_from(line: [Point; 2], point: Point) -> f64 {
    let (dx, dy) = offset_from(line, point);
    dx.hypot(dy)
}

/// Scales a layout so that it fills the picture within the margins.
fn scale_to_picture(positions: &[Point]) -> Vec<Point> {
    let start_and_extent = |values: &mut dyn Iterator<Item = f64>| {
        let (low, high) = values
            .fold((f64::MAX, f64::MIN), |(low, high), value| (low.min(value), high.max(value)));
        (low, (high - low).max(1e-6))
    };
    let (left, width) = start_and_extent(&mut positions.iter().map(|position| position.0));
    let (top, height) = start_and_extent(&mut positions.iter().map(|position| position.1));
    let inner_side = f64::from(SIDE) - 2.0 * MARGIN;
    let scaled = |(x, y): &Point| {
        (MARGIN + (x - left) / width * inner_side, MARGIN + (y - top) / height * inner_side)
    };
    positions.iter().map(scaled).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_placed_apart_and_inside_the_picture() {
        let channels = [[0, 1], [1, 2], [2, 0], [2, 3]];
        let positions = layout(4, &channels);
        assert_eq!(positions, layout(4, &channels));
        for (index, a) in positions.iter().enumerate() {
            assert!((0.0..=f64::from(SIDE)).contains(&a.0), "{a:?}");
            assert!((0.0..=f64::from(SIDE)).contains(&a.1), "{a:?}");
            for b in positions.iter().skip(index + 1) {
                assert!((a.0 - b.0).hypot(a.1 - b.1) > 30.0, "{a:?} {b:?}");
            }
        }
    }

    #[test]
    fn no_channel_passes_over_a_node() {
        // The first run's channels: those of the hub 9, and two paths on each of the four legs.
        let mut channels = vec![[0, 9], [1, 9], [2, 9], [10, 9], [10, 2]];
        for [payer, recipient, first, second] in
            [[0, 1, 3, 6], [1, 2, 4, 7], [10, 0, 5, 8], [10, 2, 11, 12]]
        {
            channels.extend([first, second].map(|middle| [payer, middle]));
            channels.extend([first, second].map(|middle| [middle, recipient]));
        }
        let positions = layout(13, &channels);

        for ends in channels {
            for node in (0..13).filter(|node| !ends.contains(node)) {
                let distance = distance_from(ends.map(|end| positions[end]), positions[node]);
                assert!(distance > 30.0, "node {node} is {distance} from {ends:?}");
            }
        }
    }

    #[test]
    fn parallel_channels_lie_beside_each_other() {
        let channels = [[0, 1], [1, 0], [1, 2]];
        assert_eq!(parallel_offsets(&channels), [-PARALLEL_GAP / 2.0, PARALLEL_GAP / 2.0, 0.0]);
        let a = (0.0, 0.0);
        let b = (100.0, 0.0);
        let (first, _) = shifted(a, b, -3.5);
        let (_, second) = shifted(b, a, 3.5);
        assert!((first.1 - second.1).abs() > 6.0);
    }
}
