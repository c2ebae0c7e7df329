//! Measures how the time to solve a minimum-cost flow grows from 1,000 to 1,000,000 arcs, for our
//! solver and for LEMON. The result is a table and a plot.

use plotters::prelude::*;

use super::flows::measure;
use super::peers::Peers;
use super::{Failure, Options, flow_families};
use crate::tools::table::{Column, Table, milliseconds};

const COLUMNS: [Column; 6] = [
    Column::text("family", 9),
    Column::number("arcs", 9),
    Column::number("ours_ms", 10),
    Column::number("lemon_ms", 10),
    Column::number("to_ours", 8),
    Column::text("objective", 9),
];

/// A line of the plot.
struct Line {
    name: String,
    /// The number of arcs and the time in seconds, for each size.
    points: Vec<(f64, f64)>,
}

/// Measures sizes in steps of half a decade, up to `--arcs`.
pub fn run(options: &Options, peers: &Peers) -> Result<(), Failure> {
    let max_arcs = options.arcs.unwrap_or(1_000_000);
    let title = format!("Growth, best of up to {} runs", options.runs);
    let table = Table::start(options.json, "growth", &title, &COLUMNS);

    let mut lines: Vec<Line> = Vec::new();
    for family in flow_families::FAMILIES {
        let mut ours = Vec::new();
        let mut lemon = Vec::new();
        let sizes = [1_000, 3_000, 10_000, 30_000, 100_000, 300_000, 1_000_000];
        for arcs in sizes.into_iter().filter(|arcs| *arcs <= max_arcs) {
            let problem = flow_families::flow(family, (arcs * 3 / 20) as u32, arcs, options.seed);
            // One run of the largest size takes a minute.
            let max_runs = match arcs {
                0..=100_000 => options.runs,
                100_001..=300_000 => 2,
                _ => 1,
            };
            let runs = options.runs.min(max_runs);

            let rows = measure(&problem, peers, &["LEMON"], runs)?;
            let best = rows[0].times.best();
            ours.push((arcs as f64, best));

            let mut cells = vec![family.to_owned(), arcs.to_string(), milliseconds(best)];
            match rows.get(1).filter(|row| row.agrees == Some(true)) {
                Some(row) => {
                    lemon.push((arcs as f64, row.times.best()));
                    let ratio = format!("{:.2}", row.times.best() / best);
                    cells.extend([milliseconds(row.times.best()), ratio, "equal".to_owned()]);
                }
                None => cells.extend(["-", "-", "no answer"].map(str::to_owned)),
            }
            table.row(&cells);
        }

        lines.push(Line { name: format!("{family}, ours"), points: ours });
        lines.push(Line { name: format!("{family}, LEMON"), points: lemon });
        // Draw after each family, so that an interrupted run leaves a plot.
        if let Some(file) = &options.svg {
            draw(file, &lines)?;
        }
    }
    Ok(())
}

fn draw(file: &str, lines: &[Line]) -> Result<(), Failure> {
    let points = || lines.iter().flat_map(|line| &line.points);
    let axis_end = |figure: fn(&(f64, f64)) -> f64| points().map(figure).fold(1e-4, f64::max) * 1.5;
    let x_max = axis_end(|point| point.0);
    let y_max = axis_end(|point| point.1 * 1e3);

    let area = SVGBackend::new(file, (760, 480)).into_drawing_area();
    area.fill(&WHITE)?;
    let mut chart = ChartBuilder::on(&area)
        .caption("Minimum-cost flow: time by size", ("sans-serif", 18))
        .margin(12)
        .x_label_area_size(42)
        .y_label_area_size(64)
        .build_cartesian_2d((800f64..x_max).log_scale(), (0.05f64..y_max).log_scale())?;
    chart.configure_mesh().x_desc("arcs").y_desc("best time, ms").draw()?;

    let colours = [RGBColor(31, 119, 180), RGBColor(214, 90, 20), RGBColor(44, 140, 44)];
    for (number, Line { name, points }) in lines.iter().enumerate() {
        if points.is_empty() {
            continue;
        }

        // Each family has one colour. Our line is thick, and LEMON's is thin.
        let colour = colours[number / 2 % 3];
        let is_ours = number % 2 == 0;
        let style = colour.stroke_width(if is_ours { 3 } else { 1 });
        let scaled: Vec<(f64, f64)> = points.iter().map(|p| (p.0, p.1 * 1e3)).collect();
        chart.draw_series(scaled.iter().map(|&at| Circle::new(at, 3, colour.filled())))?;
        chart
            .draw_series(LineSeries::new(scaled, style))?
            .label(name)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], style));
    }

    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperLeft)
        .background_style(WHITE)
        .border_style(BLACK)
        .draw()?;
    Ok(area.present()?)
}
