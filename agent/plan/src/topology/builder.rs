//! Builds a [`Graph`], and validates it.
//!
//! The readers of all formats use [`GraphBuilder`], so this is the one place that enforces a
//! graph's invariants.

use crate::topology::InputError;
use crate::topology::{Channel, Graph, InboundFee, MAX_CHANNELS, MAX_NODES, Node, Policy};
use debal_types::{ChannelId, Msat};
use std::collections::{HashMap, HashSet};

/// Longer aliases are truncated to this number of characters.
const MAX_ALIAS_LENGTH: usize = 32;

/// A [`Policy`] as a file has it, before the ranges of its numbers are checked.
#[derive(Clone, Copy, Debug)]
pub struct RawPolicy {
    /// The base fee.
    pub base_msat: u64,
    /// The fee rate.
    pub ppm: u64,
    /// The minimum HTLC.
    pub min_msat: u64,
    /// The maximum HTLC, if one is announced.
    pub max_msat: Option<u64>,
    /// The CLTV delta, in blocks.
    pub cltv: u64,
    /// Whether the direction is announced as disabled.
    pub disabled: bool,
}

/// Collects nodes and channels of one file.
#[derive(Default)]
pub struct GraphBuilder {
    file: String,
    nodes: Vec<Node>,
    by_pubkey: HashMap<String, usize>,
    channels: Vec<Channel>,
    ids: HashSet<ChannelId>,
    notes: Vec<String>,
}

impl GraphBuilder {
    /// Starts a graph; `file` is named in every error.
    #[must_use]
    pub fn new(file: &str) -> Self {
        Self { file: file.to_owned(), ..Self::default() }
    }

    /// Adds a warning to the graph's notes.
    pub fn note(&mut self, note: String) {
        self.notes.push(note);
    }

    /// Sets the inbound fees of the channel that was added last.
    pub fn set_inbound_fees(&mut self, inbound: [InboundFee; 2]) {
        if let Some(channel) = self.channels.last_mut() {
            channel.inbound = inbound;
        }
    }

    /// Builds an error for `place`, which is a location in the input file such as a line or a
    /// field.
    pub fn refuse(&self, place: &str, problem: impl Into<String>, fix: &str) -> InputError {
        InputError::new(&self.file, place, problem, fix)
    }

    /// Adds a node and returns its number.
    ///
    /// # Errors
    /// A malformed or repeated public key, or too many nodes.
    pub fn node(
        &mut self,
        place: &str,
        pubkey: &str,
        alias: Option<&str>,
    ) -> Result<usize, InputError> {
        if self.nodes.len() >= MAX_NODES {
            let fix = "extract a smaller subgraph first";
            return Err(self.refuse(place, format!("more than {MAX_NODES} nodes"), fix));
        }
        if !is_public_key(pubkey) {
            let problem = format!("invalid public key {:?}", truncate(pubkey, 70));
            let fix = "expected 66 lower-case hex digits that start with 02 or 03";
            return Err(self.refuse(place, problem, fix));
        }

        let number = self.nodes.len();
        if let Some(first) = self.by_pubkey.insert(pubkey.to_owned(), number) {
            let problem = format!("public key {pubkey} is already used by node {first}");
            return Err(self.refuse(place, problem, "list every node once"));
        }

        let alias = printable(alias.unwrap_or_default());
        let alias = if alias.is_empty() { truncate(pubkey, 12) } else { alias };
        self.nodes.push(Node { pubkey: pubkey.to_owned(), alias });
        Ok(number)
    }

    /// Number of the node with this public key.
    pub(crate) fn find_node(&self, pubkey: &str) -> Option<usize> {
        self.by_pubkey.get(pubkey).copied()
    }

    /// Adds a channel between two known nodes.
    ///
    /// # Errors
    /// Unknown nodes, a channel from a node to itself, capacity 0 or out of range, a repeated id,
    /// fees out of range, too many channels.
    pub fn channel(
        &mut self,
        place: &str,
        id: &str,
        ends: [usize; 2],
        capacity_sat: u64,
        policies: [Option<RawPolicy>; 2],
    ) -> Result<(), InputError> {
        let id: ChannelId = id.parse().map_err(|error| {
            self.refuse(place, format!("{error}"), "give the channel a short channel id")
        })?;
        if self.channels.len() >= MAX_CHANNELS {
            let problem = format!("more than {MAX_CHANNELS} channels");
            return Err(self.refuse(place, problem, "extract a smaller subgraph first"));
        }
        if let Some(end) = ends.into_iter().find(|end| *end >= self.nodes.len()) {
            let problem =
                format!("channel {id} refers to node {end}, which the file does not list");
            return Err(self.refuse(place, problem, "list the node or remove the channel"));
        }
        if ends[0] == ends[1] {
            let problem = format!("channel {id} connects node {} to itself", ends[0]);
            return Err(self.refuse(place, problem, "remove the channel"));
        }
        if capacity_sat == 0 || capacity_sat > Msat::MAX.0 / 1_000 {
            let problem = format!("channel {id} has capacity {capacity_sat} sat");
            let fix = format!(
                "use a capacity of 1 to {} sat, or remove the channel",
                Msat::MAX.0 / 1_000
            );
            return Err(self.refuse(place, problem, &fix));
        }
        if !self.ids.insert(id) {
            let problem = format!("channel id {id} is used twice");
            return Err(self.refuse(place, problem, "list every channel once"));
        }

        let [first, second] = policies;
        let policies =
            [self.policy(place, capacity_sat, first)?, self.policy(place, capacity_sat, second)?];
        let inbound = [InboundFee::default(); 2];
        self.channels.push(Channel { id, ends, capacity_sat, policies, inbound });
        Ok(())
    }

    fn policy(
        &self,
        place: &str,
        capacity_sat: u64,
        raw: Option<RawPolicy>,
    ) -> Result<Policy, InputError> {
        let capacity_msat = capacity_sat.saturating_mul(1_000);
        // A direction without an announced policy is treated as disabled.
        let Some(raw) = raw else {
            return Ok(Policy {
                base_msat: 0,
                ppm: 0,
                min_msat: 0,
                max_msat: capacity_msat,
                cltv: 0,
                disabled: true,
            });
        };

        let out_of_range = |field: &str, value: u64, max: u64| {
            let problem = format!("{field} {value} is out of range");
            self.refuse(place, problem, &format!("BOLT 7 allows at most {max}"))
        };
        let to_u32 = |field: &str, value: u64| {
            u32::try_from(value).map_err(|_| out_of_range(field, value, u64::from(u32::MAX)))
        };
        Ok(Policy {
            base_msat: to_u32("base fee (msat)", raw.base_msat)?,
            ppm: to_u32("fee rate (ppm)", raw.ppm)?,
            min_msat: raw.min_msat,
            max_msat: raw.max_msat.unwrap_or(capacity_msat).min(capacity_msat),
            cltv: u16::try_from(raw.cltv)
                .map_err(|_| out_of_range("cltv delta", raw.cltv, u64::from(u16::MAX)))?,
            disabled: raw.disabled,
        })
    }

    /// Returns the graph, without the nodes that have no channel.
    ///
    /// # Errors
    /// A graph without a channel.
    pub fn finish(self, source: String) -> Result<Graph, InputError> {
        if self.channels.is_empty() {
            return Err(self.refuse("the file", "it has no channels", "use a graph with channels"));
        }

        let graph = Graph { source, nodes: self.nodes, channels: self.channels, notes: self.notes };
        let neighbours = graph.neighbours(|_| true);
        let keep: Vec<usize> =
            (0..graph.nodes.len()).filter(|node| !neighbours[*node].is_empty()).collect();
        Ok(graph.induced(&keep))
    }
}

impl Graph {
    /// The subgraph of the nodes in `keep` and all channels between them. A node's new index is its
    /// position in `keep`.
    #[must_use]
    pub fn induced(&self, keep: &[usize]) -> Self {
        let new_indices: HashMap<usize, usize> =
            keep.iter().enumerate().map(|(new, old)| (*old, new)).collect();
        let renumber = |channel: &Channel| {
            let ends = [*new_indices.get(&channel.ends[0])?, *new_indices.get(&channel.ends[1])?];
            Some(Channel { ends, ..channel.clone() })
        };
        Self {
            source: self.source.clone(),
            notes: self.notes.clone(),
            nodes: keep.iter().map(|old| self.nodes[*old].clone()).collect(),
            channels: self.channels.iter().filter_map(renumber).collect(),
        }
    }
}

pub(crate) fn is_public_key(text: &str) -> bool {
    text.len() == 66
        && (text.starts_with("02") || text.starts_with("03"))
        && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Truncates an alias, and removes its control, bidirectional and zero-width characters.
pub(crate) fn printable(alias: &str) -> String {
    let clean: String = alias.chars().filter(|c| !is_hidden(*c)).collect();
    truncate(clean.trim(), MAX_ALIAS_LENGTH)
}

pub(crate) fn is_hidden(character: char) -> bool {
    debal_text::is_hidden(character) || character == char::REPLACEMENT_CHARACTER
}

fn truncate(text: &str, characters: usize) -> String {
    text.chars().take(characters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_removed_from_an_alias() {
        assert_eq!(printable("a\u{202e}b\u{1b}[31mc\u{200b} "), "ab[31mc");
        assert_eq!(printable(&"x".repeat(100)).len(), MAX_ALIAS_LENGTH);
    }
}
