//! Draws a plan for Graphviz or as SVG. A *place* is a node of the flow network. Names come from
//! the problem file, so they are always escaped.

use std::collections::BTreeMap;

use crate::solver::network::Network;
use crate::solver::plan::{Plan, Step};

/// The plan in the language of Graphviz.
pub fn dot(plan: &Plan, network: &Network) -> String {
    let quote = |text: &str| {
        let inner: String = text.chars().flat_map(char::escape_default).collect();
        format!("\"{inner}\"")
    };

    let mut text = "digraph plan {\n  rankdir=LR;\n  node [shape=box];\n".to_owned();
    for (number, step) in plan.steps.iter().enumerate() {
        let src = network.name(step.src);
        let dest = network.name(step.dest);
        let label = format!("{}: {} (e{})", number + 1, step.amount, step.edge);
        text += &format!("  {} -> {} [label={}];\n", quote(src), quote(dest), quote(&label));
    }
    text + "}\n"
}

// Sizes in pixels.
const COLUMN_WIDTH: usize = 300;
const ROW_HEIGHT: usize = 70;
const BOX_WIDTH: usize = 130;
/// Leaves room for the curves above the first row.
const TOP_MARGIN: usize = 60;
const SIDE_MARGIN: usize = 20;
/// The additional bend of an arrow for each earlier one between the same boxes.
const PARALLEL_BEND: usize = 44;
/// The additional bend of an arrow that passes over a column of boxes.
const SKIP_BEND: usize = 70;

/// The number of characters that fit into a box.
const MAX_NAME_LENGTH: usize = 18;

/// The top left corner of a place's box.
#[derive(Clone, Copy)]
struct Point {
    x: usize,
    y: usize,
}

/// All steps over one edge.
struct Arrow {
    src: u32,
    dest: u32,
    label: String,
}

/// Draws places as boxes in columns, from the sources on the left, and edges as arrows.
pub fn svg(plan: &Plan, network: &Network) -> String {
    let arrows = arrows(plan);
    let columns = columns(&arrows);
    let mut rows_by_column: BTreeMap<usize, usize> = BTreeMap::new();
    let mut positions = BTreeMap::new();
    for (&place, &column) in &columns {
        let row = rows_by_column.entry(column).or_insert(0);
        let x = column * COLUMN_WIDTH + SIDE_MARGIN;
        let y = *row * ROW_HEIGHT + TOP_MARGIN;
        positions.insert(place, Point { x, y });
        *row += 1;
    }

    let last_column = rows_by_column.keys().max().copied().unwrap_or(0);
    let width = last_column * COLUMN_WIDTH + BOX_WIDTH + 2 * SIDE_MARGIN;
    let height = rows_by_column.values().max().copied().unwrap_or(0) * ROW_HEIGHT + TOP_MARGIN;
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         font-family=\"sans-serif\" font-size=\"11\">\n<defs><marker id=\"a\" orient=\"auto\" \
         markerWidth=\"8\" markerHeight=\"8\" refX=\"7\" refY=\"4\"><path d=\"M0,0 L8,4 L0,8 z\"/>\
         </marker></defs>\n<rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n"
    );

    let mut parallel_counts: BTreeMap<(u32, u32), usize> = BTreeMap::new();
    for arrow in &arrows {
        let (Some(&from), Some(&to)) = (positions.get(&arrow.src), positions.get(&arrow.dest))
        else {
            continue;
        };
        // Parallel edges are stacked, and an edge that skips a column bends over its boxes.
        let earlier = parallel_counts.entry((arrow.src, arrow.dest)).or_insert(0);
        let skips_column = columns[&arrow.dest] > columns[&arrow.src] + 1;
        let bend = *earlier * PARALLEL_BEND + usize::from(skips_column) * SKIP_BEND;
        text += &curve(from, to, bend, &arrow.label);
        *earlier += 1;
    }

    for (&place, &Point { x, y }) in &positions {
        let name = network.name(place);
        let ellipsis = if name.chars().count() > MAX_NAME_LENGTH { "\u{2026}" } else { "" };
        let short: String = name.chars().take(MAX_NAME_LENGTH).collect();
        text += &format!(
            "<g><title>{}</title><rect x=\"{x}\" y=\"{y}\" width=\"{BOX_WIDTH}\" height=\"24\" \
             fill=\"#eef\" stroke=\"#557\"/><text x=\"{}\" y=\"{}\">{}{ellipsis}</text></g>\n",
            escape(name),
            x + 6,
            y + 16,
            escape(&short)
        );
    }
    text + "</svg>\n"
}

/// One arrow per edge, in the order of first use.
fn arrows(plan: &Plan) -> Vec<Arrow> {
    let mut steps_by_edge: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    for (index, step) in plan.steps.iter().enumerate() {
        steps_by_edge.entry(step.edge).or_default().push(index);
    }
    let mut groups: Vec<Vec<usize>> = steps_by_edge.into_values().collect();
    groups.sort_by_key(|steps| steps[0]);

    let arrow = |steps: Vec<usize>| {
        let Step { edge, src, dest, .. } = plan.steps[steps[0]];
        let amount: u128 = steps.iter().map(|&step| u128::from(plan.steps[step].amount)).sum();
        let label = match steps.len() {
            1 => format!("{}: {amount} (e{edge})", steps[0] + 1),
            count => format!("{}...: {amount} in {count} steps (e{edge})", steps[0] + 1),
        };
        Arrow { src, dest, label }
    };
    groups.into_iter().map(arrow).collect()
}

/// Each place's column, which is the length of the longest path to it. A plan is acyclic, so the
/// columns settle within as many passes over the edges as there are places.
fn columns(arrows: &[Arrow]) -> BTreeMap<u32, usize> {
    let mut column: BTreeMap<u32, usize> = BTreeMap::new();
    for arrow in arrows {
        column.insert(arrow.src, 0);
        column.insert(arrow.dest, 0);
    }

    for _ in 0..column.len() {
        let mut changed = false;
        for arrow in arrows {
            let minimum = column[&arrow.src] + 1;
            if column[&arrow.dest] < minimum {
                column.insert(arrow.dest, minimum);
                changed = true;
            }
        }
        if !changed {
            break;
        }
    }
    column
}

/// An arrow between two boxes that rises by half of `bend`, with its label on top.
fn curve(from: Point, to: Point, bend: usize, label: &str) -> String {
    let start = Point { x: from.x + BOX_WIDTH, y: from.y + 12 };
    let end = Point { x: to.x, y: to.y + 12 };
    let middle_x = (start.x + end.x) / 2;
    let middle_y = ((start.y + end.y) / 2) as i64;
    let control_y = middle_y - bend as i64;
    let label_y = middle_y - bend as i64 / 2 - 4;

    format!(
        "<path d=\"M{},{} Q{middle_x},{control_y} {},{}\" fill=\"none\" stroke=\"#557\" \
         marker-end=\"url(#a)\"/>\n<text x=\"{middle_x}\" y=\"{label_y}\" fill=\"#335\" \
         text-anchor=\"middle\" stroke=\"#fff\" stroke-width=\"3\" \
         paint-order=\"stroke\">{label}</text>\n",
        start.x, start.y, end.x, end.y
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
