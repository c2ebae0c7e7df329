//! What people look at beyond the node itself: the network around it, and whether a certificate
//! holds.

use super::ops::Service;
use crate::api::ApiError;
use crate::v1::driver::feed::{Entry, Happening};
use debal_protocol::election::{VerifiedCertificate, verify_file};
use debal_protocol::event::Event;
use debal_protocol::summary::Summary;
use debal_protocol::{Epoch, NodeId};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

type Result<T = Value> = std::result::Result<T, ApiError>;

/// A verified certificate, for people to compare with what they trust.
#[must_use]
pub fn certificate(verified: &VerifiedCertificate) -> Value {
    json!({
        "valid": true,
        "network": verified.network.to_string(),
        "epoch": verified.epoch.0,
        "round": verified.round,
        "leader": verified.leader.to_string(),
        "weight": verified.weight,
        "total_weight": verified.total,
        "votes": verified.votes,
        "seed": verified.seed.to_string(),
        "roster": verified.roster_digest.to_string(),
        "crash_faults_only": verified.crash_faults_only,
    })
}

impl Service {
    /// Checks a certificate that this node keeps, as anybody can.
    pub(super) async fn verify(&self, epoch: Option<u64>) -> Result {
        let epoch = epoch.map(Epoch);
        let file = self.look(move |node, _| node.certificate_file(epoch)).await?;
        let file = file.ok_or_else(|| ApiError::new("not_found", "no certificate is available"))?;
        let verified = verify_file(file.as_bytes());
        verified.map(|it| certificate(&it)).map_err(|error| ApiError::invalid(error.to_string()))
    }

    /// Adds `path`, the nodes in order, to cycles that ended and that the core still remembers.
    pub(super) async fn add_paths(&self, entries: &[(u64, Entry)], events: &mut [Value]) {
        let ended = entries.iter().zip(events).filter_map(|((_, entry), shown)| match entry.what {
            Happening::Core(Event::CycleEnded { cycle, .. } | Event::CyclePassed { cycle, .. }) => {
                Some((cycle, shown))
            }
            _ => None,
        });
        let (cycles, shown): (Vec<_>, Vec<_>) = ended.unzip();
        if cycles.is_empty() {
            return;
        }
        let paths = self.look(move |node, _| {
            let path = |cycle| {
                let hops = node.durable().transfers.get(cycle)?.hops.iter();
                Some(hops.map(|hop| hop.payer.to_string()).collect::<Vec<_>>())
            };
            cycles.iter().map(path).collect::<Vec<_>>()
        });
        for (event, path) in shown.into_iter().zip(paths.await.unwrap_or_default()) {
            event["path"] = json!(path);
        }
    }

    /// Members and their channels, as they publish them.
    pub(super) async fn network(&self) -> Result {
        let summaries = self.look(|node, _| node.summaries()).await?;
        let mut nodes = BTreeSet::new();
        let mut channels = BTreeMap::new();
        let balances: Vec<Value> = summaries.iter().flat_map(balances).collect();
        for (node, summary) in summaries {
            nodes.insert(node);
            for channel in &summary.channels {
                nodes.insert(channel.peer);
                let ends = (node.min(channel.peer), node.max(channel.peer));
                channels.insert(channel.channel, ends);
            }
        }
        let nodes = nodes.iter().map(|node| json!({ "node": node.to_string() }));
        let channels = channels.iter().map(|(channel, (a, b))| {
            json!({ "channel": channel.to_string(), "a": a.to_string(), "b": b.to_string() })
        });
        let (nodes, channels): (Vec<_>, Vec<_>) = (nodes.collect(), channels.collect());
        Ok(json!({ "nodes": nodes, "channels": channels, "balances": balances }))
    }
}

/// The range in which a member says each of its balances lies, for payers.
fn balances((node, summary): &(NodeId, Summary)) -> impl Iterator<Item = Value> {
    summary.channels.iter().filter(|_| summary.bits > 0).map(|end| {
        let bucket = end.capacity_msat.0.checked_shr(summary.bits.into()).unwrap_or(0);
        let least = bucket.saturating_mul(end.ratio_bucket.into());
        json!({
            "channel": end.channel.to_string(),
            "from": node.to_string(),
            "to": end.peer.to_string(),
            "seq": summary.seq,
            "least_msat": least,
            "most_msat": least.saturating_add(bucket),
        })
    })
}
