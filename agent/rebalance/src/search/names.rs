//! Resolves what an operator types for a channel or a node, for every command.
//!
//! Channels go by short id in any spelling, by alias id or by channel point; nodes by public key,
//! `key@host`, alias, or the beginning of a key or alias. It never chooses between two matches.

use crate::engine::node::{ChannelAliases, LocalChannel};
use debal_text::Failure;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// The minimum number of hex digits in a key prefix; shorter input matches only aliases.
const MIN_KEY_DIGITS: usize = 6;
/// The maximum number of nodes listed in an error message.
const MAX_LISTED: usize = 12;

/// The channel or node that a name resolves to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Named {
    /// One channel.
    Channel(u64),
    /// A node, with all its channels.
    Node(NodeKey),
}

/// The error for a name that matches no channel or node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    /// The name identifies a channel or node that cannot be selected, such as a closed channel.
    Gone,
    /// Nothing is known by that name: a typo, or a node that has changed its alias.
    Unknown,
    /// Several nodes match the name.
    Ambiguous,
}

/// A failure to resolve a name, with the message for the operator.
#[derive(Clone, Debug)]
pub(crate) struct Unresolved {
    pub(crate) miss: Miss,
    pub(crate) message: String,
}

impl From<Unresolved> for Failure {
    fn from(unresolved: Unresolved) -> Self {
        Self::invalid(unresolved.message)
    }
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether `word` has the form `txid:index`.
pub(crate) fn is_channel_point(word: &str) -> bool {
    let parts = word.trim().split_once(':');
    parts.is_some_and(|(txid, index)| is_hex(txid, 64) && index.parse::<u32>().is_ok())
}

/// The names of nodes and channels.
#[derive(Clone, Debug, Default)]
pub struct Names {
    nodes: BTreeMap<NodeKey, String>,
    /// Channel ids by alias id.
    aliases: BTreeMap<u64, u64>,
    /// Channel ids by channel point.
    points: BTreeMap<String, u64>,
}

impl Names {
    /// Collects node aliases from the graph, falling back to the peer names of our channels.
    #[must_use]
    pub fn new(graph: &[(NodeKey, String)], channels: &[LocalChannel]) -> Self {
        let peers = channels.iter().map(|channel| (channel.peer, channel.name.clone()));
        let all = peers.chain(graph.iter().cloned()).filter(|(_, name)| !name.trim().is_empty());
        // Aliases are untrusted input, and are written to terminals and logs.
        let nodes = all.map(|(key, name)| (key, debal_text::visible(&name).into_owned())).collect();
        Self { nodes, ..Self::default() }
    }

    /// Adds the alias ids and channel points of these channels.
    #[must_use]
    pub fn with_aliases(mut self, channels: &[ChannelAliases]) -> Self {
        for channel in channels {
            self.aliases.extend(channel.ids.iter().map(|alias| (*alias, channel.id)));
            if let Some(point) = &channel.point {
                self.points.entry(point.to_lowercase()).or_insert(channel.id);
            }
        }
        self
    }

    /// The alias ids of a channel.
    pub(crate) fn aliases_of(&self, id: u64) -> impl Iterator<Item = u64> {
        self.aliases.iter().filter(move |(_, of)| **of == id).map(|(alias, _)| *alias)
    }

    /// A node's name, or the beginning of its key.
    pub fn of(&self, key: &NodeKey) -> String {
        self.nodes.get(key).cloned().unwrap_or_else(|| key.to_string().chars().take(10).collect())
    }

    /// Resolves the name `word` among these nodes and channel ids.
    ///
    /// # Errors
    /// The name is unknown or ambiguous.
    pub fn find(
        &self,
        word: &str,
        nodes: &BTreeSet<NodeKey>,
        ids: &[u64],
    ) -> Result<Named, Failure> {
        Ok(self.resolve(word, nodes, ids)?)
    }

    /// The ids of our channels that `word` names: one channel, or all channels with one peer.
    ///
    /// # Errors
    /// The name is unknown or ambiguous.
    pub fn channels(&self, word: &str, own: &[LocalChannel]) -> Result<Vec<u64>, Failure> {
        Ok(self.resolve_own(word, own)?)
    }

    pub(crate) fn resolve_own(
        &self,
        word: &str,
        own: &[LocalChannel],
    ) -> Result<Vec<u64>, Unresolved> {
        let peers: BTreeSet<NodeKey> = own.iter().map(|channel| channel.peer).collect();
        let ids: Vec<u64> = own.iter().map(|channel| channel.id).collect();
        Ok(match self.resolve(word, &peers, &ids)? {
            Named::Channel(id) => vec![id],
            Named::Node(key) => {
                own.iter().filter(|channel| channel.peer == key).map(|channel| channel.id).collect()
            }
        })
    }

    pub(crate) fn resolve(
        &self,
        word: &str,
        nodes: &BTreeSet<NodeKey>,
        ids: &[u64],
    ) -> Result<Named, Unresolved> {
        let word = word.trim_matches(debal_text::is_space);
        let lower = debal_text::visible(word).to_lowercase();
        let gone = |message| Unresolved { miss: Miss::Gone, message };
        let closed = || gone(format!("{word} is not an open channel of this node"));

        // An id or key is never looked up as an alias, which any peer could adopt.
        if is_channel_point(&lower) {
            let id = self.points.get(&lower).filter(|id| ids.contains(id));
            return id.map(|id| Named::Channel(*id)).ok_or_else(closed);
        }

        if let Ok(ChannelId(id)) = lower.parse() {
            let known = [Some(&id), self.aliases.get(&id)].into_iter().flatten();
            match known.into_iter().find(|id| ids.contains(id)) {
                Some(id) => return Ok(Named::Channel(*id)),
                // The top 24 bits of a channel id are its block height. If they are zero, the
                // number may be a node's alias instead.
                None if id >> 40 > 0 => return Err(closed()),
                None => {}
            }
        }

        let key = lower.split_once('@').map_or(lower.as_str(), |(key, _)| key);
        if is_hex(key, 66) {
            let found =
                nodes.iter().find(|node| node.to_string() == key).map(|node| Named::Node(*node));
            return found.ok_or_else(|| gone(format!("no open channel with node {key}")));
        }
        self.by_name(word, &lower, nodes).map(Named::Node)
    }

    /// Resolves an alias or the beginning of a key, or else the beginning of an alias. `lower` is
    /// `word` in lower case.
    fn by_name(
        &self,
        word: &str,
        lower: &str,
        nodes: &BTreeSet<NodeKey>,
    ) -> Result<NodeKey, Unresolved> {
        let name = |key: &NodeKey| self.nodes.get(key).map(|name| name.trim().to_lowercase());
        let matching = |test: &dyn Fn(&NodeKey) -> bool| -> Vec<&NodeKey> {
            nodes.iter().filter(|key| !lower.is_empty() && test(key)).take(MAX_LISTED).collect()
        };

        let may_be_key = lower.len() >= MIN_KEY_DIGITS && is_hex(lower, lower.len());
        let has_alias = |key: &NodeKey| name(key).is_some_and(|name| name == lower);
        let mut found =
            matching(&|key| has_alias(key) || (may_be_key && key.to_string().starts_with(lower)));
        if found.is_empty() {
            // A name that equals any node's full alias is not tried as a prefix of a peer's alias.
            if self.nodes.keys().any(has_alias) {
                let message = format!("no open channel with {word:?}");
                return Err(Unresolved { miss: Miss::Gone, message });
            }
            found = matching(&|key| name(key).is_some_and(|name| name.starts_with(lower)));
        }

        let listed = |keys: &[&NodeKey]| keys.iter().map(|key| self.of(key)).collect::<Vec<_>>();
        let (miss, message) = match found.as_slice() {
            [only] => return Ok(**only),
            [] => {
                let similar = matching(&|key| name(key).is_some_and(|name| name.contains(lower)));
                let hint = if similar.is_empty() {
                    let known: Vec<&NodeKey> = nodes.iter().take(MAX_LISTED).collect();
                    format!("known nodes include {}", listed(&known).join(", "))
                } else {
                    format!("did you mean {}?", listed(&similar).join(" or "))
                };
                (Miss::Unknown, format!("no channel or node matches {word:?}; {hint}"))
            }
            several => {
                let lines = several.iter().map(|key| format!("\n  {} {}", key, self.of(key)));
                let lines: String = lines.collect();
                (Miss::Ambiguous, format!("{word:?} matches several nodes; use a key:{lines}"))
            }
        };
        Err(Unresolved { miss, message })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: u64 = 800_000 << 40 | 1 << 16;
    const ALIAS: u64 = 16_000_000 << 40 | 4;

    /// Resolves `word` among the test nodes 2 to 7. Node 9 is in the graph, but not selectable.
    fn resolve(word: &str) -> Result<Named, Unresolved> {
        let graph = [
            (2, "Ada's node"),
            (3, "ada"),
            (5, "SLOOPY"),
            (6, "700000x1x0"),
            (7, "02020202"),
            (9, "Sloop"),
        ];
        let graph = graph.map(|(key, name)| (NodeKey([key; 33]), name.to_owned()));
        let point = Some(format!("{}:1", "ab".repeat(32)));
        let aliases = [ChannelAliases { id: ID, ids: vec![ALIAS], point, permanent_id: None }];
        let nodes = (2..=7).map(|key| NodeKey([key; 33])).collect();
        Names::new(&graph, &[]).with_aliases(&aliases).resolve(word, &nodes, &[ID])
    }

    #[test]
    fn channels_and_nodes_are_found_as_operators_write_them() {
        let point = format!("{}:1", "AB".repeat(32));
        for word in ["800000x1x0", " 800000X1X0", "800000:1:0", &ID.to_string(), &point] {
            assert_eq!(resolve(word).unwrap(), Named::Channel(ID), "{word}");
        }
        assert_eq!(resolve(&ALIAS.to_string()).unwrap(), Named::Channel(ID));
        let uri = format!("{}@node.example:9735", "04".repeat(33));
        for (word, key) in [("ADA", 3), ("ada's", 2), ("040404", 4), (&uri, 4)] {
            assert_eq!(resolve(word).unwrap(), Named::Node(NodeKey([key; 33])), "{word}");
        }
    }

    #[test]
    fn no_name_selects_an_unintended_node() {
        let closed_point = format!("{}:0", "ab".repeat(32));
        for (word, miss) in [
            ("LOOP", Miss::Unknown),
            ("", Miss::Unknown),
            ("ad", Miss::Ambiguous),
            // One node's alias is the beginning of another's key.
            ("02020202", Miss::Ambiguous),
            // A peer has adopted the id of a closed channel as its alias.
            ("700000x1x0", Miss::Gone),
            ("sloop", Miss::Gone),
            (&"09".repeat(33), Miss::Gone),
            (&closed_point, Miss::Gone),
        ] {
            assert_eq!(resolve(word).unwrap_err().miss, miss, "{word}");
        }
        assert!(resolve("LOOP").unwrap_err().message.ends_with("did you mean SLOOPY?"));
        assert!(resolve("bob").unwrap_err().message.contains("Ada's node, ada, 0404040404"));
    }
}
