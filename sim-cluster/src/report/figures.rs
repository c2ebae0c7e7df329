//! Draws the report's line charts over time. They show the report's numbers as they are, without
//! smoothing.
//!
//! An *arm* is one run of the same payments: without rebalancing (`off`), with each member
//! rebalancing by itself (`alone`), or with the members in a group (`on`, also called `together`).

use super::data::{ArmReport, Report};
use super::group::MemberFigures;
use super::svg::{ALONE, INK, OFF, ON, inline};
use crate::run::experiment::Arm;
use crate::run::imbalance::Imbalance;
use plotters::chart::ChartBuilder;
use plotters::prelude::{IntoDrawingArea, SVGBackend};
use plotters::series::LineSeries;
use plotters::style::{Color, IntoFont};

/// The size of a chart, in SVG units.
const WIDTH: u32 = 760;
const NARROW_WIDTH: u32 = 340;
const HEIGHT: u32 = 300;

/// An error of the plotting library.
pub type DrawingError = Box<dyn std::error::Error + Send + Sync>;

/// A line chart with one curve for each arm.
struct Curves<'a> {
    label: &'a str,
    axis: &'a str,
    y_max: f64,
    format: fn(&f64) -> String,
    off: &'a [(f64, f64)],
    /// Empty unless the run has such an arm.
    alone: &'a [(f64, f64)],
    on: &'a [(f64, f64)],
    /// A lower bound, drawn as a thin line.
    floor: &'a [(f64, f64)],
}

fn as_percent(share: &f64) -> String {
    format!("{:.0} %", share * 100.0)
}

/// The customers' failed HTLCs so far, in each arm.
pub(super) fn failed_htlcs_so_far(group: &Report) -> Result<String, DrawingError> {
    let [off, alone, on] = Arm::ALL.map(|arm| -> Vec<(f64, f64)> {
        let points = group.figures(arm).into_iter().flat_map(|arm| &arm.failed_htlcs_over_time);
        points.map(|(at_s, count)| (*at_s, *count as f64)).collect()
    });
    let counts = off.iter().chain(&alone).chain(&on).map(|(_, count)| *count);

    curves(&Curves {
        label: "Failed HTLCs so far, in each arm",
        axis: "failed HTLCs so far",
        y_max: counts.fold(5.0, f64::max) * 1.1,
        format: |count| format!("{count:.0}"),
        off: &off,
        alone: &alone,
        on: &on,
        floor: &[],
    })
}

/// The share of payments delivered over time, in each arm.
pub fn success(report: &Report, alone: Option<&ArmReport>) -> Result<String, DrawingError> {
    curves(&Curves {
        label: "Share of payments delivered over time, rebalancing off and on",
        axis: "payments delivered",
        y_max: 1.0,
        format: as_percent,
        off: &report.arms.off.success_over_time,
        alone: alone.map_or(&[], |arm| &arm.success_over_time),
        on: &report.arms.on.success_over_time,
        floor: &[],
    })
}

/// The Gini coefficient over time, in each arm.
pub fn imbalance(report: &Report, alone: Option<&ArmReport>) -> Result<String, DrawingError> {
    let off = &report.arms.off.imbalance_over_time;
    let on = &report.arms.on.imbalance_over_time;
    let alone: &[_] = alone.map_or(&[], |arm| &arm.imbalance_over_time);
    let highest = off.iter().chain(on).chain(alone).map(|(_, value)| *value).fold(0.1, f64::max);
    curves(&Curves {
        label: "Imbalance over time, rebalancing off and on",
        axis: "imbalance (Gini)",
        y_max: (highest * 1.15).min(1.0),
        format: |gini| format!("{gini:.2}"),
        off,
        alone,
        on,
        floor: &[],
    })
}

/// Charts the imbalance of the channels between members over time. A thin line shows the part that
/// no cycle could remove in the arm `floor_of`. If no two members share a channel, the chart covers
/// all channels of members instead.
pub(super) fn members_imbalance(group: &Report, floor_of: Arm) -> Result<String, DrawingError> {
    fn charted(arm: &MemberFigures) -> &[Imbalance] {
        arm.between_members().unwrap_or(&arm.imbalance_over_time)
    }

    let points = |arm, ratio: fn(&Imbalance) -> f64| -> Vec<(f64, f64)> {
        let samples = group.figures(arm).into_iter().flat_map(charted);
        samples.map(|sample| (sample.at_ms as f64 / 1e3, ratio(sample))).collect()
    };
    curves(&Curves {
        label: "Imbalance of the members' channels over time, in each arm",
        axis: "imbalance",
        y_max: 1.0,
        format: as_percent,
        off: &points(Arm::Off, Imbalance::ratio),
        alone: &points(Arm::Alone, Imbalance::ratio),
        on: &points(Arm::Together, Imbalance::ratio),
        floor: &points(floor_of, Imbalance::irreducible_ratio),
    })
}

/// The chart in two widths, of which the page shows one. A wide chart that shrinks to a phone's
/// screen would have unreadable labels.
fn curves(chart: &Curves<'_>) -> Result<String, DrawingError> {
    let wide = draw_curves(chart, WIDTH)?;
    let narrow = draw_curves(chart, NARROW_WIDTH)?;
    Ok(format!("<div class=\"for-wide\">{wide}</div><div class=\"for-narrow\">{narrow}</div>"))
}

fn draw_curves(chart: &Curves<'_>, width: u32) -> Result<String, DrawingError> {
    let x_max =
        chart.off.iter().chain(chart.alone).chain(chart.on).map(|(at, _)| *at).fold(1.0, f64::max);
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (width, HEIGHT)).into_drawing_area();
        let mut plot = ChartBuilder::on(&area)
            .margin(8)
            .x_label_area_size(42)
            .y_label_area_size(64)
            .build_cartesian_2d(0.0..x_max, 0.0..chart.y_max)?;
        let text = ("sans-serif", 14).into_font().color(&INK);
        plot.configure_mesh()
            .axis_style(INK.mix(0.5))
            .bold_line_style(INK.mix(0.14))
            .light_line_style(INK.mix(0.0))
            .x_labels(if width == WIDTH { 8 } else { 5 })
            .y_labels(6)
            .label_style(text.clone())
            .axis_desc_style(text)
            .x_desc("seconds since payments started")
            .y_desc(chart.axis)
            .x_label_formatter(&|seconds| format!("{seconds:.0}"))
            .y_label_formatter(&chart.format)
            .draw()?;
        if !chart.floor.is_empty() {
            plot.draw_series(LineSeries::new(chart.floor.iter().copied(), INK.stroke_width(1)))?;
        }
        for (points, colour) in [(chart.off, OFF), (chart.alone, ALONE), (chart.on, ON)] {
            if points.is_empty() {
                continue;
            }
            plot.draw_series(LineSeries::new(points.iter().copied(), colour.stroke_width(3)))?;
        }
        area.present()?;
    }
    Ok(inline(&svg, chart.label))
}
