//! Draws the network with a force-directed layout. A channel's colour shows how balanced it is.

use super::data::Report;
use super::figures::DrawingError;
use super::svg::{BALANCED, INK, ON, ONE_SIDED, between, inline};
use crate::layout::{Point, SIDE, distance_from, layout, line, parallel_offsets, shifted};
use crate::measure::ratio;
use plotters::coord::Shift;
use plotters::element::{Circle, PathElement, Polygon, Text};
use plotters::prelude::{DrawingArea, IntoDrawingArea, SVGBackend};
use plotters::style::text_anchor::{HPos, Pos, VPos};
use plotters::style::{Color, IntoFont};

/// Networks larger than this are drawn without names.
const MAX_NAMED: usize = 24;
const MAX_ALIAS_CHARS: usize = 13;

/// Draws the network with these balances of its channels' first ends.
pub fn network(report: &Report, label: &str, first_msat: &[u64]) -> Result<String, DrawingError> {
    let detail = &report.detail;
    let ends: Vec<[usize; 2]> = detail.channels.iter().map(|channel| channel.ends).collect();
    let positions = layout(detail.nodes.len(), &ends);
    let max_capacity_msat =
        detail.channels.iter().map(|channel| channel.capacity_msat).max().unwrap_or(1);

    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (SIDE, SIDE)).into_drawing_area();
        let channels = detail.channels.iter().zip(first_msat);
        for ((channel, first_msat), offset) in channels.zip(parallel_offsets(&ends)) {
            let [Some(a), Some(b)] = channel.ends.map(|end| positions.get(end).copied()) else {
                continue;
            };
            let (a, b) = shifted(a, b, offset);

            let share = ratio(*first_msat, channel.capacity_msat);
            let skew = (2.0 * share - 1.0).abs();
            let colour = between(BALANCED, ONE_SIDED, skew);
            let width = 3.0 + 6.0 * ratio(channel.capacity_msat, max_capacity_msat).sqrt();
            let style = colour.stroke_width(width as u32);
            area.draw(&PathElement::new(vec![pixel(a), pixel(b)], style))?;

            let dot = (a.0 + (b.0 - a.0) * share, a.1 + (b.1 - a.1) * share);
            area.draw(&Circle::new(pixel(dot), 6, INK.filled()))?;
        }
        draw_nodes(&area, report, &positions)?;
        area.present()?;
    }
    Ok(inline(&svg, label))
}

/// Draws the network with arrows along a circular route, and a ring around the leader.
pub(super) fn route(
    report: &Report,
    senders: &[usize],
    leader: usize,
) -> Result<String, DrawingError> {
    let ends: Vec<[usize; 2]> = report.detail.channels.iter().map(|channel| channel.ends).collect();
    let positions = layout(report.detail.nodes.len(), &ends);
    let line = |ends| line(&positions, ends);
    let recipients = senders.iter().cycle().skip(1);
    let hops = senders.iter().zip(recipients).map(|(from, to)| [*from, *to]);

    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (SIDE, SIDE)).into_drawing_area();
        for channel in ends.iter().copied().filter_map(line) {
            area.draw(&PathElement::new(channel.map(pixel), INK.mix(0.2).stroke_width(2)))?;
        }
        for hop in hops.filter_map(line) {
            area.draw(&PathElement::new(hop.map(pixel), ON.stroke_width(5)))?;
            area.draw(&Polygon::new(arrowhead(hop).map(pixel), ON.filled()))?;
        }
        if let Some(position) = positions.get(leader) {
            area.draw(&Circle::new(pixel(*position), 16, BALANCED.stroke_width(4)))?;
        }
        draw_nodes(&area, report, &positions)?;
        area.present()?;
    }
    Ok(inline(&svg, "The route of one cycle"))
}

/// A triangle in the middle of a line, which points to its end.
fn arrowhead([from, to]: [Point; 2]) -> [Point; 3] {
    const SIZE: f64 = 12.0;
    let length = (to.0 - from.0).hypot(to.1 - from.1).max(1.0);
    let dx = (to.0 - from.0) / length * SIZE;
    let dy = (to.1 - from.1) / length * SIZE;
    let x = f64::midpoint(from.0, to.0);
    let y = f64::midpoint(from.1, to.1);
    [(x + dx, y + dy), (x - dx - dy, y - dy + dx), (x - dx + dy, y - dy - dx)]
}

pub(super) fn draw_nodes(
    area: &DrawingArea<SVGBackend<'_>, Shift>,
    report: &Report,
    positions: &[Point],
) -> Result<(), DrawingError> {
    let nodes = &report.detail.nodes;
    let name = ("sans-serif", 19).into_font().color(&INK);
    let name = name.pos(Pos::new(HPos::Center, VPos::Center));
    let channels = report.detail.channels.iter();
    let lines: Vec<_> = channels.filter_map(|channel| line(positions, channel.ends)).collect();

    for (node, position) in nodes.iter().zip(positions) {
        area.draw(&Circle::new(pixel(*position), 11, INK.mix(0.85).filled()))?;
        if nodes.len() <= MAX_NAMED {
            let alias: String = node.alias.chars().take(MAX_ALIAS_CHARS).collect();
            let centre = label_centre(*position, &alias, &lines);
            area.draw(&Text::new(alias, pixel(centre), name.clone()))?;
        }
    }
    Ok(())
}

/// The position beside a node in which its label is furthest from the channels.
fn label_centre(node: Point, label: &str, lines: &[[Point; 2]]) -> Point {
    const LETTER_WIDTH: f64 = 10.5;
    /// The vertical distance from the node's centre, with room for the leader's ring.
    const GAP: f64 = 30.0;
    /// A label that is this far from every channel gains nothing by moving.
    const SUFFICIENT_CLEARANCE: f64 = 14.0;

    let half_width = label.chars().map(|_| LETTER_WIDTH).sum::<f64>() / 2.0;
    // The least distance from any channel, at nine points along the label.
    let clearance = |centre: &Point| {
        let samples =
            (-4..=4).map(|step| (centre.0 + half_width * f64::from(step) / 4.0, centre.1));
        let distances = |sample| lines.iter().map(move |line| distance_from(*line, sample));
        samples.flat_map(distances).fold(SUFFICIENT_CLEARANCE, f64::min)
    };

    // Of equally good positions, the last is taken: centred above the node.
    let shifts = [half_width + 8.0, -half_width - 8.0, 0.0];
    let centres =
        shifts.into_iter().flat_map(|dx| [GAP, -GAP].map(|dy| (node.0 + dx, node.1 + dy)));
    centres
        .filter(|centre| (half_width..f64::from(SIDE) - half_width).contains(&centre.0))
        .max_by(|first, second| clearance(first).total_cmp(&clearance(second)))
        .unwrap_or((node.0, node.1 - GAP))
}

pub(super) fn pixel((x, y): Point) -> (i32, i32) {
    (x.round() as i32, y.round() as i32)
}
