//! `sim-cluster rings`: prints what [`crate::rings`] measured.
//!
//! Figures stand beside the flush time of the same disk in the same run; they must never be quoted
//! without it.

use crate::cli::options::RingsOptions;
use crate::error::ClusterError;
use crate::launch::{Backend, ProcessStarter, Starter};
use crate::rings::ldk::LightningRings;
use crate::rings::{Figures, ldk, lnd, measure};
use comfy_table::{Table, presets};
use std::sync::Arc;

/// Measures and prints.
///
/// # Errors
/// The first thing that fails, and a ring that did not commit.
pub async fn run(options: &RingsOptions) -> Result<(), ClusterError> {
    match Backend::named(&options.backend)? {
        Backend::Ledger => {}
        Backend::Ldk => return tell("LDK", &ldk::measure(options).await?, options.json),
        Backend::Lnd => return tell("lnd", &lnd::measure(options).await?, options.json),
    }
    let starter: Arc<dyn Starter> = Arc::new(ProcessStarter::this_executable()?);
    let figures = measure(options, &starter).await?;
    if options.json {
        let text = serde_json::to_string_pretty(&figures);
        println!("{}", text.map_err(|e| ClusterError::Failed(e.to_string()))?);
    } else {
        println!("{}", table(&figures));
    }
    if figures.lost_msat == 0 && figures.violations == 0 {
        Ok(())
    } else {
        Err(ClusterError::Failed("the audit after the rings failed".to_owned()))
    }
}

fn tell(nodes: &str, figures: &LightningRings, json: bool) -> Result<(), ClusterError> {
    if json {
        let text = serde_json::to_string_pretty(figures);
        println!("{}", text.map_err(|e| ClusterError::Failed(e.to_string()))?);
    } else {
        println!("{}", lightning_table(nodes, figures));
    }
    if figures.lost_msat == 0 && figures.violations.is_empty() {
        return Ok(());
    }
    let text = format!("the audit failed:\n  {}", figures.violations.join("\n  "));
    Err(ClusterError::Failed(text))
}

fn lightning_table(nodes: &str, figures: &LightningRings) -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    let first = format!("rings over {nodes} nodes, sequentially");
    table.set_header([&first, "legs", "circular", "legs / circular"]);
    let mut row = |what: &str, [legs, circular]: [f64; 2], ratio: f64| {
        let ms = |value: f64| format!("{value:.1} ms");
        table.add_row([what.to_owned(), ms(legs), ms(circular), format!("{ratio:.2}")]);
    };
    let LightningRings { size, rounds, .. } = figures;
    let (p50, p99) = (
        [figures.legs_p50_ms, figures.circular_p50_ms],
        [figures.legs_p99_ms, figures.circular_p99_ms],
    );
    row(&format!("median of {rounds}, {size} members"), p50, figures.ratio_p50);
    row("p99", p99, figures.ratio_p99);
    let LightningRings { at_once, at_once_committed, at_once_s, lost_msat, .. } = figures;
    let all = format!("{at_once_committed} of {at_once} in {at_once_s:.1} s");
    table.add_row(["concurrent, committed", &all, "", ""]);
    table.add_row(["lost, msat", &lost_msat.to_string(), "", ""]);
    table
}

fn table(figures: &Figures) -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table.set_header(["atomic rings over loopback, durable journals", "figure", "unit"]);
    let mut row = |what: &str, figure: String, unit: &str| {
        table.add_row([what.to_owned(), figure, unit.to_owned()]);
    };
    row("members of a ring", figures.size.to_string(), "");
    row("sequential: committed", format!("{} of {}", figures.committed, figures.rounds), "");
    row("sequential: median", format!("{:.1}", figures.commit_p50_ms), "ms");
    row("sequential: p99", format!("{:.1}", figures.commit_p99_ms), "ms");
    row("concurrent", figures.at_once.to_string(), "rings");
    row("concurrent: committed", figures.batch_committed.to_string(), "rings");
    row("concurrent: settled", format!("{:.0}", figures.settled_per_second), "per second");
    row("disk flush: median", format!("{:.2}", figures.flush_p50_ms), "ms");
    row("median ring time in flushes", format!("{:.1}", figures.flushes_per_ring), "");
    row("lost", figures.lost_msat.to_string(), "msat");
    row("audit violations", figures.violations.to_string(), "");
    table
}
