//! Where nodes and channels lie in a picture, for the report and the live page alike.
//!
//! The layout depends on the channels alone, so every picture of one run has its nodes in the same
//! places. It must never depend on balances.

use std::collections::HashMap;

/// Side of the square picture.
pub(crate) const SIDE: u32 = 560;
/// Room around the outermost nodes.
const MARGIN: f64 = 66.0;
/// Steps of the layout.
const STEPS: u32 = 500;
/// Least distance of a node from others' channels, as a share of a channel's ideal length.
const CLEARANCE: f64 = 0.5;
/// The push on a node within that distance, per unit that is missing.
const CLEARING_FORCE: f64 = 20.0;
/// Distance between parallel channels, drawing units.
const PARALLEL_GAP: f64 = 12.0;

pub(crate) type Point = (f64, f64);

/// Moves a line sideways, so that parallel channels stay visible.
pub(crate) fn shifted(a: Point, b: Point, offset: f64) -> (Point, Point) {
    // Seen from the lower end always, or two channels listed in opposite order would coincide.
    let (from, to) = if a <= b { (a, b) } else { (b, a) };
    let (dx, dy) = (to.0 - from.0, to.1 - from.1);
    let length = dx.hypot(dy).max(1.0);
    let (sx, sy) = (-dy / length * offset, dx / length * offset);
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
        let place = f64::from(*index) - f64::from(total - 1) / 2.0;
        *index += 1;
        place * PARALLEL_GAP
    };
    channels.iter().map(offset).collect()
}

/// Fruchterman and Reingold: nodes repel, channels pull, the step shrinks; starts from a circle.
#[allow(clippy::cast_precision_loss)]
pub(crate) fn layout(nodes: usize, channels: &[[usize; 2]]) -> Vec<Point> {
    let count = nodes.max(1) as f64;
    let mut places: Vec<Point> = (0..nodes)
        .map(|index| {
            let angle = std::f64::consts::TAU * index as f64 / count;
            (angle.cos(), angle.sin())
        })
        .collect();
    let ideal = 2.0 / count.sqrt();
    for step in 0..STEPS {
        let reach = 0.2 * (1.0 - f64::from(step) / f64::from(STEPS));
        let mut pushes = vec![(0.0, 0.0); nodes];
        for a in 0..nodes {
            for b in 0..nodes {
                let (dx, dy) = (places[a].0 - places[b].0, places[a].1 - places[b].1);
                let distance = dx.hypot(dy).max(1e-3);
                if a != b {
                    let force = ideal * ideal / distance;
                    pushes[a].0 += dx / distance * force;
                    pushes[a].1 += dy / distance * force;
                }
            }
        }
        for channel in channels {
            let [a, b] = *channel;
            if a >= nodes || b >= nodes {
                continue;
            }
            let (dx, dy) = (places[a].0 - places[b].0, places[a].1 - places[b].1);
            let pull = dx.hypot(dy) / ideal;
            pushes[a].0 -= dx * pull;
            pushes[a].1 -= dy * pull;
            pushes[b].0 += dx * pull;
            pushes[b].1 += dy * pull;
        }
        // Earlier, this would keep nodes from crossing channels on the way to their places.
        if step >= STEPS / 2 {
            clear_channels(&places, channels, CLEARANCE * ideal, &mut pushes);
        }
        for (place, push) in places.iter_mut().zip(pushes) {
            let length = push.0.hypot(push.1).max(1e-9);
            place.0 += push.0 / length * length.min(reach);
            place.1 += push.1 / length * length.min(reach);
        }
    }
    fitted(&places)
}

/// Pushes nodes and others' channels apart, so that no route seems to pass a node that it does not.
fn clear_channels(places: &[Point], channels: &[[usize; 2]], clearance: f64, pushes: &mut [Point]) {
    for ends in channels {
        let Some(line) = line(places, *ends) else { continue };
        for (node, place) in places.iter().enumerate().filter(|(node, _)| !ends.contains(node)) {
            let (dx, dy) = offset_from(line, *place);
            let distance = dx.hypot(dy).max(1e-3);
            let force = CLEARING_FORCE * (clearance - distance).max(0.0) / distance;

            for (pushed, share) in [(node, 1.0), (ends[0], -0.5), (ends[1], -0.5)] {
                pushes[pushed].0 += dx * force * share;
                pushes[pushed].1 += dy * force * share;
            }
        }
    }
}

/// The places of a channel's ends.
pub(crate) fn line(places: &[Point], [from, to]: [usize; 2]) -> Option<[Point; 2]> {
    Some([*places.get(from)?, *places.get(to)?])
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

/// Scales a layout into the picture.
fn fitted(places: &[Point]) -> Vec<Point> {
    let range = |values: &mut dyn Iterator<Item = f64>| {
        let (low, high) =
            values.fold((f64::MAX, f64::MIN), |(low, high), v| (low.min(v), high.max(v)));
        (low, (high - low).max(1e-6))
    };
    let (left, width) = range(&mut places.iter().map(|place| place.0));
    let (top, height) = range(&mut places.iter().map(|place| place.1));
    let room = f64::from(SIDE) - 2.0 * MARGIN;
    let scaled =
        |(x, y): &Point| (MARGIN + (x - left) / width * room, MARGIN + (y - top) / height * room);
    places.iter().map(scaled).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_placed_apart_and_inside_the_picture() {
        let channels = [[0, 1], [1, 2], [2, 0], [2, 3]];
        let places = layout(4, &channels);
        assert_eq!(places, layout(4, &channels));
        for (index, a) in places.iter().enumerate() {
            assert!((0.0..=f64::from(SIDE)).contains(&a.0), "{a:?}");
            assert!((0.0..=f64::from(SIDE)).contains(&a.1), "{a:?}");
            for b in places.iter().skip(index + 1) {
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
        let places = layout(13, &channels);

        for ends in channels {
            for node in (0..13).filter(|node| !ends.contains(node)) {
                let distance = distance_from(ends.map(|end| places[end]), places[node]);
                assert!(distance > 30.0, "node {node} is {distance} from {ends:?}");
            }
        }
    }

    #[test]
    fn parallel_channels_lie_beside_each_other() {
        let channels = [[0, 1], [1, 0], [1, 2]];
        assert_eq!(parallel_offsets(&channels), [-PARALLEL_GAP / 2.0, PARALLEL_GAP / 2.0, 0.0]);
        let (a, b) = ((0.0, 0.0), (100.0, 0.0));
        let (first, _) = shifted(a, b, -3.5);
        let (_, second) = shifted(b, a, 3.5);
        assert!((first.1 - second.1).abs() > 6.0);
    }
}
