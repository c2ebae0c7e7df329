//! Draws SVG bar charts. Each method has a bar for its mean, a 95 % interval, and a dot for each
//! seed.
//!
//! A file has a white background. Within a page, a plot takes the page's colours instead.

use super::{Measured, Provenance, Section, escape};
use crate::error::ClusterError;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use std::ops::Range;

/// A placeholder for the page's text colour, which [`inline`] replaces.
const TEXT_COLOUR: RGBColor = RGBColor(1, 2, 3);
const BACKGROUND: &str = r#"<rect width="100%" height="100%" fill="white"/>"#;
const BAR_COLOUR: RGBColor = RGBColor(0x2a, 0x8f, 0xc4);

// Sizes in SVG units.
const WIDTH: u32 = 720;
const ROW_HEIGHT: u32 = 36;
const MARGIN: u32 = 12;
const AXIS_HEIGHT: u32 = 56;
const LEGEND_HEIGHT: u32 = 22;
const FONT_SIZE: u32 = 18;
/// A generous width of one letter, for estimating the width of the methods' names.
const LETTER_WIDTH: u32 = 8;

/// More dots than this would hide the interval.
const MAX_DOTS: usize = 30;

#[derive(Debug, Clone)]
pub(super) struct Plot {
    /// The file name, without an extension.
    pub(super) name: String,
    pub(super) title: &'static str,
    pub(super) svg: String,
}

struct Bar<'a> {
    method: &'a str,
    metric: &'a Measured,
}

impl Bar<'_> {
    fn interval(&self) -> Option<[f64; 2]> {
        let Measured { mean, ci95, .. } = self.metric;
        self.metric.has_interval().then_some([mean - ci95, mean + ci95])
    }

    fn dots(&self) -> impl Iterator<Item = f64> {
        let is_shown = (2..=MAX_DOTS).contains(&self.metric.by_seed.len());
        self.metric.by_seed.iter().copied().filter(move |value| is_shown && value.is_finite())
    }
}

/// Draws a chart for each plotted metric that any method has.
pub(super) fn plots(section: &Section, origin: &Provenance) -> Result<Vec<Plot>, ClusterError> {
    let mut plots = Vec::new();
    for &(key, title) in &section.plots {
        let rows = section.report.rows.iter();
        let bars =
            rows.filter_map(|row| Some(Bar { method: &row.method, metric: row.figure(key)? }));
        let bars: Vec<Bar<'_>> = bars.filter(|bar| bar.metric.mean.is_finite()).collect();
        if bars.is_empty() {
            continue;
        }

        let drawn = draw(&bars, title, section.report.seeds)
            .map_err(|error| ClusterError::Failed(format!("cannot plot {key}: {error}")))?;
        // Insert the title, the provenance and the background at the end of the opening tag.
        let metadata = format!(
            "><title>{}</title><desc>{}</desc>{BACKGROUND}",
            escape(title),
            escape(&origin.text())
        );
        let svg = drawn.replacen('>', &metadata, 1);
        plots.push(Plot { name: format!("{}-{key}", section.name), title, svg });
    }
    Ok(plots)
}

/// An axis range that includes zero and everything that is drawn, with a small margin.
fn axis_range(bars: &[Bar<'_>]) -> Range<f64> {
    let ends = bars.iter().filter_map(Bar::interval).flatten();
    let values = ends.chain(bars.iter().flat_map(|bar| bar.dots().chain([bar.metric.mean])));
    let (low, high) =
        values.fold((0.0_f64, 0.0_f64), |(low, high), value| (low.min(value), high.max(value)));

    if low < high { 1.04 * low..1.04 * high } else { 0.0..1.0 }
}

fn legend(bars: &[Bar<'_>], seeds: u64) -> String {
    if bars.iter().all(|bar| bar.interval().is_none()) {
        return "One seed, and so no interval".to_owned();
    }
    let dots =
        if bars.iter().any(|bar| bar.dots().next().is_some()) { "; dots are seeds" } else { "" };
    format!("Means of {seeds} seeds with 95 % intervals{dots}")
}

/// A tick's number, without the rounding errors of its position.
fn tick_label(value: &f64) -> String {
    // Adding zero removes the sign of a negative zero.
    ((value * 1e6).round() / 1e6 + 0.0).to_string()
}

fn draw(bars: &[Bar<'_>], title: &str, seeds: u64) -> Result<String, Box<dyn std::error::Error>> {
    let rows = u32::try_from(bars.len())?;
    let letters = bars.iter().map(|bar| bar.method.chars().count()).max().unwrap_or(0);
    let names_width = (LETTER_WIDTH * u32::try_from(letters)? + MARGIN).min(WIDTH / 2);
    let height = 2 * MARGIN + rows * ROW_HEIGHT + AXIS_HEIGHT + LEGEND_HEIGHT;
    let font = |size: u32| ("sans-serif", size).into_font().color(&TEXT_COLOUR);

    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (WIDTH, height)).into_drawing_area();
        let range = axis_range(bars);
        let mut chart = ChartBuilder::on(&area)
            .margin(MARGIN)
            .margin_left(MARGIN + names_width)
            .margin_right(3 * MARGIN)
            .margin_bottom(MARGIN + LEGEND_HEIGHT)
            .x_label_area_size(AXIS_HEIGHT)
            .build_cartesian_2d(range.clone(), 0.0..f64::from(rows))?;
        chart
            .configure_mesh()
            .disable_y_mesh()
            .x_labels(8)
            .x_label_formatter(&tick_label)
            .x_desc(title)
            .label_style(font(FONT_SIZE))
            .axis_style(TEXT_COLOUR)
            .light_line_style(TRANSPARENT)
            .bold_line_style(TEXT_COLOUR.mix(0.12))
            .draw()?;

        let canvas = chart.plotting_area();
        for (row, bar) in (0..rows).rev().zip(bars) {
            let middle = f64::from(row) + 0.5;
            let corners = [(0.0, middle - 0.32), (bar.metric.mean, middle + 0.32)];
            canvas.draw(&Rectangle::new(corners, BAR_COLOUR.mix(0.45).filled()))?;
            for value in bar.dots() {
                canvas.draw(&Circle::new(
                    (value, middle - 0.22),
                    2,
                    TEXT_COLOUR.mix(0.5).filled(),
                ))?;
            }
            if let Some([low, high]) = bar.interval() {
                let stroke = TEXT_COLOUR.stroke_width(2);
                canvas.draw(&PathElement::new([(low, middle), (high, middle)], stroke))?;
                for end in [low, high] {
                    canvas.draw(&PathElement::new(
                        [(end, middle - 0.12), (end, middle + 0.12)],
                        stroke,
                    ))?;
                }
            }

            let (left, y) = chart.backend_coord(&(range.start, middle));
            let style = font(FONT_SIZE).pos(Pos::new(HPos::Right, VPos::Center));
            area.draw_text(bar.method, &style, (left - MARGIN.cast_signed(), y))?;
        }
        canvas.draw(&PathElement::new([(0.0, 0.0), (0.0, f64::from(rows))], TEXT_COLOUR))?;

        let (centre, _) = chart.backend_coord(&(f64::midpoint(range.start, range.end), 0.0));
        let style = font(FONT_SIZE - 3).pos(Pos::new(HPos::Center, VPos::Bottom));
        area.draw_text(&legend(bars, seeds), &style, (centre, (height - MARGIN).cast_signed()))?;
        area.present()?;
    }
    Ok(svg)
}

/// Converts a plot to inline SVG, whose text and axes take the page's colour.
pub(super) fn inline(plot: &Plot) -> String {
    let svg = plot.svg.replace(BACKGROUND, "").replace("#010203", "currentColor");
    svg.replacen("<svg ", "<svg role=\"img\" ", 1)
}
