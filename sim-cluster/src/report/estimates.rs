//! Renders the leaders' estimates of the hidden balances beside the true ones, as HTML. A balance
//! is hidden if its channel connects two non-members.

use super::data::Report;
use super::figures::DrawingError;
use super::network::{draw_nodes, pixel};
use super::svg::{INK, OFF, ON, escape, inline};
use crate::layout::{SIDE, layout, parallel_offsets, shifted};
use crate::measure::ratio;
use crate::run::estimates::{HiddenBalance, Losses};
use crate::run::timeline::{EpochRecord, Timeline};
use plotters::element::{Circle, PathElement};
use plotters::prelude::{IntoDrawingArea, SVGBackend};
use plotters::style::Color;
use std::collections::BTreeSet;
use std::fmt::{self, Write as _};

/// The page draws a map for only this many of the newest epochs. The log losses cover all epochs.
const MAX_MAPS: usize = 12;
/// A score on fewer channels is marked as a small sample.
const FEW_CHANNELS: usize = 30;
/// The share of a channel's line that a node covers at each end, and on which no mark is drawn.
const NODE_COVER: f64 = 0.18;

/// Writes nothing if no balance was hidden.
pub(super) fn write(
    page: &mut String,
    report: &Report,
    timeline: &Timeline,
) -> Result<(), DrawingError> {
    let epochs: Vec<&EpochRecord> =
        timeline.epochs.iter().filter(|record| !record.hidden_balances.is_empty()).collect();
    if epochs.is_empty() {
        return Ok(());
    }

    page.push_str(
        "<h2>Hidden balances</h2><p>Nobody publishes the balance of a channel between two \
         non-members. The leader estimates it from fees, the members' balances and earlier cycles. \
         Only the launcher knows the true one.</p>",
    );
    write_scores(page, &epochs)?;

    let shown = &epochs[epochs.len().saturating_sub(MAX_MAPS)..];
    let first_open = shown.iter().position(|record| !record.cycles.is_empty()).unwrap_or(0);
    for (position, record) in shown.iter().enumerate() {
        let hidden = &record.hidden_balances;
        let is_by_gnn = hidden.iter().any(|balance| balance.is_by_gnn);
        write!(
            page,
            "<details{open}><summary>Before the first plan of epoch {epoch}, estimated by {source}\
             </summary><div class=\"epoch\"><figure>{map}<figcaption>Each end holds the part of \
             the line up to the <span class=\"off\">dot</span>. The <span class=\"on\">ring</span> \
             is the leader's median estimate.</figcaption></figure>",
            open = if position == first_open { " open" } else { "" },
            epoch = record.epoch,
            source = if is_by_gnn { "the GNN" } else { "a fallback" },
            map = map(report, hidden)?,
        )?;
        write_balances(page, report, hidden)?;
        page.push_str("</div></details>");
    }
    Ok(())
}

/// The hidden balances on which the estimates are scored. Balances that the scenario has set by
/// design, instead of at random, are left out.
fn scored_balances<'a>(epochs: &[&'a EpochRecord]) -> Vec<&'a HiddenBalance> {
    let balances = epochs.iter().flat_map(|record| &record.hidden_balances);
    balances.filter(|balance| !balance.is_constructed).collect()
}

/// Describes the number of channels on which the scores rest, as in "just 5 channels".
pub(super) fn sample_size(epochs: &[&EpochRecord]) -> String {
    let channels: BTreeSet<usize> =
        scored_balances(epochs).iter().map(|balance| balance.position).collect();
    match channels.len() {
        1 => "just one channel".to_owned(),
        count if count < FEW_CHANNELS => format!("just {count} channels"),
        count => format!("{count} channels"),
    }
}

/// The mean log loss of one method, in nats. It is `None` unless the method has estimated every
/// channel, so that all means cover the same ones.
pub(super) fn mean_loss(
    epochs: &[&EpochRecord],
    of_prior: impl Fn(&Losses) -> Option<u32>,
) -> Option<f64> {
    let balances = scored_balances(epochs);
    let losses = balances.iter().map(|balance| of_prior(&balance.loss_millinats).map(f64::from));
    let total = losses.sum::<Option<f64>>()?;
    (!balances.is_empty()).then(|| total / balances.len() as f64 / 1e3)
}

fn write_scores(page: &mut String, epochs: &[&EpochRecord]) -> fmt::Result {
    page.push_str("<table><thead><tr><th></th><th>log loss</th></tr></thead><tbody>");
    for (prior, loss) in [
        ("graph neural network (GNN)", mean_loss(epochs, |losses| losses.gnn)),
        ("rule: the dearer side is empty", mean_loss(epochs, |losses| Some(losses.rule))),
        ("fixed prior", mean_loss(epochs, |losses| Some(losses.fixed))),
    ] {
        if let Some(loss) = loss {
            write!(page, "<tr><th>{prior}</th><td>{loss:.3}</td></tr>")?;
        }
    }
    write!(
        page,
        "</tbody></table><p>Lower is better, and a coin toss scores 0.693. Each method has the \
         leader's bounds, and predicts whether each end holds 5, 10, 25 and 50 % of its channel. \
         The scores cover {}, without those whose balances the scenario constructs. All epochs \
         score the same ones, so on a small network the winner varies with the seed.</p>",
        sample_size(epochs),
    )
}

fn write_balances(page: &mut String, report: &Report, hidden: &[HiddenBalance]) -> fmt::Result {
    let detail = &report.detail;
    let alias = |node: usize| detail.nodes.get(node).map(|node| escape(&node.alias));
    page.push_str(
        "<table><thead><tr><th>outbound, %</th><th>true</th><th>estimate</th>\
         <th>80 % interval</th></tr></thead><tbody>",
    );
    for balance in hidden {
        let Some(channel) = detail.channels.get(balance.position) else { continue };
        let [Some(from), Some(to)] = channel.ends.map(alias) else { continue };
        let percent = |sat| 100.0 * ratio(sat, channel.capacity_msat / 1_000);
        let [low, median, high] = balance.quantiles_sat.map(percent);
        write!(
            page,
            "<tr><th>{from} → {to}</th><td>{:.0}</td><td>{median:.0}</td>\
             <td>{low:.0}–{high:.0}</td></tr>",
            percent(balance.true_sat),
        )?;
    }
    page.write_str("</tbody></table>")
}

/// Draws the network, with a dot for each true hidden balance and a ring for its estimate.
fn map(report: &Report, hidden: &[HiddenBalance]) -> Result<String, DrawingError> {
    let channels = &report.detail.channels;
    let ends: Vec<[usize; 2]> = channels.iter().map(|channel| channel.ends).collect();
    let positions = layout(report.detail.nodes.len(), &ends);

    let mut svg = String::new();
    let area = SVGBackend::with_string(&mut svg, (SIDE, SIDE)).into_drawing_area();
    for (position, (channel, offset)) in channels.iter().zip(parallel_offsets(&ends)).enumerate() {
        let [Some(from), Some(to)] = channel.ends.map(|end| positions.get(end)) else { continue };
        let (from, to) = shifted(*from, *to, offset);
        let balance = hidden.iter().find(|balance| balance.position == position);
        let ink = INK.mix(if balance.is_some() { 0.5 } else { 0.12 });
        area.draw(&PathElement::new([from, to].map(pixel), ink.stroke_width(2)))?;

        let Some(balance) = balance else { continue };
        let point = |sat| {
            let share = ratio(sat, channel.capacity_msat / 1_000);
            let part = NODE_COVER + (1.0 - 2.0 * NODE_COVER) * share;
            pixel((from.0 + (to.0 - from.0) * part, from.1 + (to.1 - from.1) * part))
        };
        let [_, median_sat, _] = balance.quantiles_sat;
        area.draw(&Circle::new(point(median_sat), 8, ON.stroke_width(3)))?;
        area.draw(&Circle::new(point(balance.true_sat), 5, OFF.filled()))?;
    }
    draw_nodes(&area, report, &positions)?;
    area.present()?;
    drop(area);

    Ok(inline(&svg, "Estimated and true balances; the table has the same data"))
}
