//! The four gossip topics, and the names of topics and protocols on the wire.
//!
//! Every name contains the network id, so two networks never share a mesh or a request.

use std::fmt;

use libp2p::gossipsub::{IdentTopic, TopicHash};

/// The subject of a gossip message. Each topic has its own size and rate limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Topic {
    /// Balance summaries.
    Summaries,
    /// Members' claims to lead (tickets), their votes, and the records that change the roster.
    Election,
    /// Plans of certified leaders.
    Plans,
    /// Outcomes of cycles.
    Receipts,
}

impl Topic {
    /// Every topic, in declaration order.
    pub const ALL: [Self; 4] = [Self::Summaries, Self::Election, Self::Plans, Self::Receipts];

    /// The topic's short name, as in logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Summaries => "summaries",
            Self::Election => "election",
            Self::Plans => "plans",
            Self::Receipts => "receipts",
        }
    }

    /// The position in [`Topic::ALL`].
    pub(crate) fn index(self) -> usize {
        self as usize
    }
}

impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The wire names of one network.
#[derive(Clone, Debug)]
pub(crate) struct ProtocolNames {
    network_hex: String,
    /// In the order of [`Topic::ALL`], then the relay topic.
    topics: [String; 5],
}

impl ProtocolNames {
    pub(crate) fn new(network: &[u8; 32]) -> Self {
        let network_hex = hex::encode(network);
        // Topic names are short, because every copy of a message has one. 128 bits of the id are
        // enough to bind a signed message to its network.
        let topics = std::array::from_fn(|index| format!("{index}{network_hex:.32}"));
        Self { network_hex, topics }
    }

    /// The identify protocol version; a peer that states another belongs to a different network.
    pub(crate) fn identify(&self) -> String {
        format!("/debal/1/{}", self.network_hex)
    }

    /// The request-response protocol of direct messages.
    pub(crate) fn direct(&self) -> String {
        format!("/debal/direct/1/{}", self.network_hex)
    }

    pub(crate) fn gossip(&self, topic: Topic) -> IdentTopic {
        IdentTopic::new(&self.topics[topic.index()])
    }

    /// The gossipsub topic of direct messages between peers that have no connection.
    pub(crate) fn relay(&self) -> IdentTopic {
        IdentTopic::new(&self.topics[Topic::ALL.len()])
    }

    /// The topic with this hash. `None` for the relay topic, and for unknown ones.
    pub(crate) fn topic_of(&self, hash: &TopicHash) -> Option<Topic> {
        Topic::ALL.into_iter().find(|topic| self.topics[topic.index()] == hash.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_found_by_its_own_name_and_by_no_other_networks() {
        let names = ProtocolNames::new(&[7; 32]);
        let foreign = ProtocolNames::new(&[8; 32]);
        for (index, topic) in Topic::ALL.into_iter().enumerate() {
            assert_eq!(topic.index(), index);
            assert_eq!(names.topic_of(&names.gossip(topic).hash()), Some(topic));
            assert_eq!(names.topic_of(&foreign.gossip(topic).hash()), None);
        }
        assert_eq!(names.topic_of(&names.relay().hash()), None);
        assert_eq!(names.gossip(Topic::Election).to_string(), format!("1{}", "07".repeat(16)));
    }
}
