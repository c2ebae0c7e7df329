//! Migrates `keeper.json`, the file of the spending book, from its earlier formats.
//!
//! A file without a format number can be of any release up to 0.2.0, so each of the first three
//! steps leaves a file alone that does not need it.

#[cfg(test)]
mod tests;

use debal_liquidity::{Method, Need, Proposal, Quote, Source, part};
use debal_text::state::Chain;
use serde::Deserialize;
use serde_json::{Map, Value, from_value, json};
use std::io;
use std::path::Path;

pub(super) const CHAIN: Chain = Chain(&[convert_refills, import_fee_queue, add_episodes]);

const FEE_QUEUE_NAME: &str = "fee-approvals.json";

type Object = Map<String, Value>;

/// Step 1. The list `waiting` had only circular payments. They become proposals.
fn convert_refills(content: Value, _: &Path) -> io::Result<Value> {
    let mut book: Object = from_value(content)?;
    if let Some(waiting) = book.remove("waiting") {
        let refills: Vec<Refill> = from_value(waiting)?;
        let mut proposals: Vec<Value> = from_value(book.remove("proposals").unwrap_or(json!([])))?;
        proposals.extend(refills.iter().map(|refill| json!(Proposal::from(refill))));
        book.insert("proposals".to_owned(), proposals.into());
    }
    Ok(book.into())
}

/// Step 2. Fee changes were queued in a file of their own. That file stays, and is ignored once
/// the book has been written.
fn import_fee_queue(content: Value, directory: &Path) -> io::Result<Value> {
    let queue = match FeeQueue::read(&directory.join(FEE_QUEUE_NAME)) {
        Ok(queue) => queue,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(content),
        Err(error) => {
            return Err(io::Error::other(format!(
                "cannot import {FEE_QUEUE_NAME} beside it: {error}; remove {FEE_QUEUE_NAME} to \
                 have the fee changes proposed again"
            )));
        }
    };

    // A release that was killed while it imported the queue has left it in both files.
    let mut book: Object = from_value(content)?;
    if queue.count > book.get("fee_changes_made").and_then(Value::as_u64).unwrap_or(0) {
        book.insert("fee_changes".to_owned(), json!(queue.open));
        book.insert("fee_changes_made".to_owned(), queue.count.into());
    }
    Ok(book.into())
}

/// Step 3. Release 0.1.3 stored each warning of low capacity without its episode: the thresholds
/// and the progress that are now kept while a warning is open.
fn add_episodes(mut content: Value, _: &Path) -> io::Result<Value> {
    if let Some(Value::Object(watch)) = content.get_mut("capacity")
        && !watch.contains_key("episodes")
        && let Some(Value::Object(warnings)) = watch.get("warnings")
    {
        let mut episodes = Object::new();
        for (direction, warning) in warnings {
            episodes.insert(direction.clone(), Warning::deserialize(warning)?.episode());
        }
        watch.insert("episodes".to_owned(), episodes.into());
    }
    Ok(content)
}

#[derive(Deserialize)]
struct FeeQueue {
    /// The number of changes that were ever proposed.
    count: u64,
    open: Vec<Object>,
}

impl FeeQueue {
    /// Reads the queue, and adds each change's channel, which only its proposal had.
    fn read(path: &Path) -> io::Result<Self> {
        let mut queue: Self = serde_json::from_slice(&std::fs::read(path)?)?;
        for change in &mut queue.open {
            let channel = change.get("proposal").map(|proposal| proposal["chan_id"].clone());
            change.insert("channel".to_owned(), channel.unwrap_or_default());
        }
        Ok(queue)
    }
}

#[derive(Deserialize)]
struct Warning {
    /// The Unix second of the warning's start, a hyphen, and its direction.
    id: String,
    available_sat: u64,
    amount_sat: u64,
    is_exhausted: bool,
}

impl Warning {
    /// Builds the episode, assuming that the warning has asked for the whole amount up to its
    /// target. The levels are those of a node without a configured threshold; the next pass applies
    /// a threshold that is configured.
    fn episode(&self) -> Value {
        let target_sat = self.available_sat.saturating_add(self.amount_sat);
        let threshold_sat = (target_sat / 2).max(self.available_sat);
        let all_clear_sat =
            threshold_sat.saturating_add(threshold_sat / 5).min(threshold_sat.midpoint(target_sat));
        let exhausted_sat =
            if self.is_exhausted { self.available_sat.saturating_add(1) } else { 0 };
        let start_s: u64 = self.id.split('-').next().and_then(|at| at.parse().ok()).unwrap_or(0);

        json!({
            "levels": {
                "exhausted_sat": exhausted_sat.clamp(threshold_sat / 50, threshold_sat),
                "threshold_sat": threshold_sat,
                "all_clear_sat": all_clear_sat,
                "target_sat": target_sat,
            },
            "in_flight_sat": 0,
            "phase": "reported",
            "lowest_sat": u64::MAX,
            "reported_s": start_s,
            "was_whole": true,
            "has_swap_failed": false,
            "failures": 0,
            "failed_s": start_s,
        })
    }
}

/// A proposed circular payment from the channel `from` to the channel `to`.
#[derive(Clone, Deserialize)]
struct Refill {
    id: String,
    from: u64,
    to: u64,
    /// The aliases of the source and destination peers.
    names: [String; 2],
    /// The destination peer's public key, in hex.
    peer: String,
    sat: u64,
    max_ppm: u64,
    /// The fee rate of the cheapest known route, in ppm.
    about_ppm: u64,
    /// The expected additional fee income of the source and destination channels together.
    gain_msat: u64,
    why: String,
    /// When the rebalance was proposed, in Unix seconds.
    made_s: u64,
    approved: bool,
}

impl From<&Refill> for Proposal {
    fn from(refill: &Refill) -> Self {
        let Refill { id, names: [source, target], why, .. } = refill.clone();
        let mut need = Need::new(refill.to, refill.sat, refill.gain_msat);
        need.peer.clone_from(&refill.peer);
        need.alias = target;
        need.fee_limit_ppm = refill.max_ppm;

        let cost_msat = refill.sat.saturating_mul(refill.about_ppm).div_ceil(1_000);
        let max_ppm = u32::try_from(refill.max_ppm).unwrap_or(u32::MAX);
        let max_cost_msat = part(refill.sat.saturating_mul(1_000), max_ppm);
        let quote = Quote::new(Method::Circular, refill.sat, cost_msat, max_cost_msat);
        // The old format has no separate figure for the source's lost fee income, so that is zero.
        let quote = quote.with_source(Source::new(refill.from, source, 0));
        let proposal = Self::new(need, quote, refill.gain_msat, refill.made_s);
        Self { id, why, approved: refill.approved, ..proposal }
    }
}
