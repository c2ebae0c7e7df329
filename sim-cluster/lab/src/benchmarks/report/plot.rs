//! Draws SVG bar charts, with one bar and its interval for each method.
//!
//! A plot has no background, so that it is readable on light and dark pages.

use super::Report;
use crate::benchmarks::BenchError;
use plotters::prelude::*;

/// A placeholder for the page's text colour, which [`inline`] replaces.
const TEXT_COLOUR: RGBColor = RGBColor(1, 2, 3);
const BAR_COLOUR: RGBColor = RGBColor(0x2a, 0x8f, 0xc4);

#[derive(Debug, Clone)]
pub struct Plot {
    /// The file name, without an extension.
    pub name: String,
    pub title: String,
    pub svg: String,
}

/// Draws a bar chart for each pair of a metric and a title.
pub fn plots(report: &Report, metrics: &[(&str, &str)]) -> Result<Vec<Plot>, BenchError> {
    metrics.iter().map(|(metric, title)| bars(report, metric, title)).collect()
}

/// Draws a bar for each method, with its interval as a line.
pub(crate) fn bars(report: &Report, metric: &str, title: &str) -> Result<Plot, BenchError> {
    let figures: Vec<_> = report.rows.iter().map(|row| row.figure(metric)).collect();
    let x_max = figures.iter().flatten().map(|figure| figure.mean + figure.ci95);
    let x_max = x_max.fold(f64::MIN_POSITIVE, f64::max) * 1.05;
    let methods: Vec<String> = report.rows.iter().map(|row| row.method.clone()).collect();

    let mut svg = String::new();
    let height = 80 + 24 * u32::try_from(methods.len()).unwrap_or(100);
    let write_error = |error: String| BenchError::Write(format!("plot {metric}: {error}"));
    {
        let area = SVGBackend::with_string(&mut svg, (760, height)).into_drawing_area();
        let count = i32::try_from(methods.len()).unwrap_or(i32::MAX);
        let mut chart = ChartBuilder::on(&area)
            .margin(10)
            .x_label_area_size(30)
            .y_label_area_size(190)
            .build_cartesian_2d(0.0..x_max, (0..count - 1).into_segmented())
            .map_err(|e| write_error(e.to_string()))?;

        let method_name = |position: &SegmentValue<i32>| match position {
            SegmentValue::CenterOf(index) => usize::try_from(count - 1 - index)
                .ok()
                .and_then(|index| methods.get(index).cloned())
                .unwrap_or_default(),
            _ => String::new(),
        };
        chart
            .configure_mesh()
            .disable_y_mesh()
            .y_labels(methods.len())
            .y_label_formatter(&method_name)
            .label_style(("sans-serif", 13).into_font().color(&TEXT_COLOUR))
            .axis_style(TEXT_COLOUR)
            .light_line_style(TRANSPARENT)
            .bold_line_style(TEXT_COLOUR.mix(0.15))
            .draw()
            .map_err(|e| write_error(e.to_string()))?;

        let shapes = (0..count).zip(&figures).filter_map(|(index, figure)| {
            let figure = (*figure)?;
            let row = count - 1 - index;
            Some((figure, SegmentValue::Exact(row), SegmentValue::Exact(row + 1), row))
        });
        for (figure, low, high, row) in shapes {
            let mut bar = Rectangle::new([(0.0, low), (figure.mean, high)], BAR_COLOUR.filled());
            bar.set_margin(4, 4, 0, 0);
            chart.draw_series([bar]).map_err(|e| write_error(e.to_string()))?;
            let ends = [figure.mean - figure.ci95, figure.mean + figure.ci95];
            let line = ends.map(|x| (x.max(0.0), SegmentValue::CenterOf(row)));
            let series = LineSeries::new(line, TEXT_COLOUR.stroke_width(2));
            chart.draw_series(series).map_err(|e| write_error(e.to_string()))?;
        }
        area.present().map_err(|e| write_error(e.to_string()))?;
    }

    let name = format!("{}-{}-{}-{metric}", report.experiment, report.graph, report.state);
    Ok(Plot { name, title: title.to_owned(), svg })
}

/// Converts a plot to inline SVG, whose text and axes take the page's colour.
pub(super) fn inline(plot: &Plot) -> String {
    let start = plot.svg.find("<svg").unwrap_or(0);
    let body = plot.svg.get(start..).unwrap_or_default();
    body.replace("#010203", "currentColor").replacen("<svg ", "<svg role=\"img\" ", 1)
}
