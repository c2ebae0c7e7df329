//! Sends the member's messages, each only to the group that it belongs to (M1).

use super::interceptor;
use super::service::Service;
use crate::group::link::Topic;
use debal_crypto::Digest;
use debal_protocol::cycles::Message;
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// The maximum number of messages, such as reports or consents, in one payload. The network limits
/// a payload to 4 KiB.
const PER_PAYLOAD: usize = 24;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Destination {
    group: Digest,
    /// The recipient; `None` for all members.
    member: Option<NodeKey>,
}

/// The messages about cycles that one input has caused.
#[derive(Default)]
pub(super) struct Outbox(BTreeMap<Destination, Vec<Message>>);

impl Outbox {
    /// Queues a message for one member of a group, or for all. Without a group, the message is
    /// dropped.
    pub(super) fn push(
        &mut self,
        group: Option<Digest>,
        member: Option<NodeKey>,
        message: Message,
    ) {
        if let Some(group) = group {
            self.0.entry(Destination { group, member }).or_default().push(message);
        }
    }
}

pub(super) const fn is_billing(message: &Message) -> bool {
    matches!(message, Message::Statement(_) | Message::Unpaid(..) | Message::RequestStatement)
}

impl Service<'_> {
    pub(super) fn send(&self, outbox: Outbox) {
        for (Destination { group, member }, messages) in outbox.0 {
            let Some(service) = self.groups.get(&group) else { continue };
            let intercept = |message| interceptor::outgoing(self.me(), member, message);
            let messages: Vec<Message> = messages.into_iter().flat_map(intercept).collect();

            for payload in messages.chunks(PER_PAYLOAD).flat_map(Message::encode) {
                match member {
                    Some(member) => service.group.link.send(member, payload),
                    None => service.group.link.publish(Topic::Receipts, payload),
                }
            }
        }
    }

    /// Sends a message about rebates. A rebate account belongs to no group, so the message is sent
    /// directly if possible, and otherwise through the shared group in which `to` is best
    /// connected.
    pub(super) fn send_billing(&self, to: NodeKey, message: Message) {
        let Ok(payload) = Message::encode(&interceptor::outgoing(self.me(), Some(to), message))
        else {
            return;
        };

        // The direct link comes first, because a group may still show a node as online after it has
        // left.
        let direct = &self.policy.groups.links.direct;
        if direct.online().contains(&to) {
            return direct.send(to, &payload);
        }

        let groups = self.groups.values().map(|service| &service.group);
        let shared = groups.filter_map(|group| Some((group, group.member(to)?)));
        if let Some((group, _)) = shared.max_by_key(|(_, member)| (member.connected, member.online))
        {
            group.link.send(to, payload);
        }
    }
}
