//! Builds the to-do items about announced limits: the `max_htlc` that the agent lowers on a
//! depleted channel. A channel's *ceiling* is the operator's own `max_htlc`, which the agent
//! records in its data directory so that it can restore it.

use super::{Priority, Remedy, Rules, TodoItem, TodoKind, counted};
use debal_types::ChannelId;

const KEY: &str = "policy.announce_limits";
/// From this many failed forwards in a week, the operator is advised to enable announced limits.
const MANY_FAILURES: u64 = 10;
const CHANNELS_NAMED: usize = 3;

/// The state of announced limits.
#[derive(Clone, Debug, Default)]
pub struct LimitFindings {
    /// Whether the operator has enabled them.
    pub is_enabled: bool,
    /// The channels whose limit an agent has lowered, but of which the data directory has no
    /// record.
    pub unrecorded: Vec<ChannelId>,
    /// The channels without a record that the agent manages again. Their ceiling is unknown, so the
    /// channel's maximum is assumed.
    pub assumed: Vec<ChannelId>,
    /// The channels whose limit another tool keeps rewriting.
    pub contested: Vec<ChannelId>,
    /// The operator's own limits that keep refusing forwards.
    pub refusing: Vec<RefusingLimit>,
}

/// A limit of the operator's that has refused forwards which the balance could carry.
#[derive(Clone, Debug)]
pub struct RefusingLimit {
    /// The outgoing channel.
    pub channel: ChannelId,
    /// The operator's limit.
    pub ceiling_msat: u64,
    /// The number of those forwards.
    pub refusals: u64,
    /// The node's command that raises the limit to the channel's maximum.
    pub command: Option<String>,
}

impl Rules<'_> {
    pub(super) fn announced_limits(&self) -> impl Iterator<Item = TodoItem> {
        let items = [
            self.unrecorded_limits(),
            self.assumed_limits(),
            self.contested_limits(),
            self.offer_limits(),
        ];
        let refusing = self.findings.limits.refusing.iter().map(|limit| self.refusing_limit(limit));
        items.into_iter().chain(refusing).flatten()
    }

    /// The first few channels, each with its peer; `None` without any.
    fn name_channels(&self, channels: &[ChannelId]) -> Option<String> {
        let name = |channel: &ChannelId| match self.peer(*channel) {
            Some(peer) => format!("{channel} ({})", peer.alias),
            None => channel.to_string(),
        };
        let names: Vec<String> = channels.iter().take(CHANNELS_NAMED).map(name).collect();

        match channels.len() {
            0 => None,
            1..=CHANNELS_NAMED => Some(names.join(", ")),
            count => Some(format!("{} and {} more", names.join(", "), count - CHANNELS_NAMED)),
        }
    }

    fn unrecorded_limits(&self) -> Option<TodoItem> {
        let channels = &self.findings.limits.unrecorded;
        let title = format!("{} kept a lowered max_htlc", counted(channels.len(), "channel"));

        // If this agent does not announce limits, another agent on the same node may have set them
        // on purpose, so the item is not urgent.
        let is_enabled = self.findings.limits.is_enabled;

        Some(TodoItem {
            priority: if is_enabled { Priority::Urgent } else { Priority::Normal },
            dismissible: true,
            detail: format!(
                "An agent has lowered the limit of {}, but the data directory has no record of it. \
                 Unless that agent still runs, raise it to the channel's maximum",
                self.name_channels(channels)?
            ),
            command: Some("debal limits --restore".to_owned()),
            ..TodoItem::new(TodoKind::Warning, "unrecorded-limits", title)
        })
    }

    fn assumed_limits(&self) -> Option<TodoItem> {
        Some(TodoItem {
            dismissible: true,
            detail: format!(
                "The limit of {} was lowered, and the data directory had no record of it. It \
                 follows the balance again, up to the channel's maximum. If you had a lower \
                 max_htlc there, set it again",
                self.name_channels(&self.findings.limits.assumed)?
            ),
            ..TodoItem::new(TodoKind::Warning, "assumed-limits", "Your own max_htlc is unknown")
        })
    }

    fn refusing_limit(&self, limit: &RefusingLimit) -> Option<TodoItem> {
        let id = format!("own-limit-{}", limit.channel);
        let ceiling_sat = crate::thousands(limit.ceiling_msat / 1_000);
        let title = format!("Your max_htlc of {ceiling_sat} sat refuses forwards");

        Some(TodoItem {
            dismissible: true,
            detail: format!(
                "The balance of {} could have carried {}. Unless you want that limit, raise it, \
                 also in any fee rule or tool that sets it",
                self.name_channels(&[limit.channel])?,
                counted(usize::try_from(limit.refusals).unwrap_or(usize::MAX), "refused forward")
            ),
            command: limit.command.clone(),
            ..TodoItem::new(TodoKind::Warning, id, title)
        })
    }

    fn contested_limits(&self) -> Option<TodoItem> {
        let title = "Another tool keeps rewriting max_htlc";

        Some(TodoItem {
            dismissible: true,
            detail: format!(
                "For a day, the agent leaves the limit of {} alone. To have it follow the balance, \
                 remove the max_htlc setting from that tool, and set the highest limit that you want",
                self.name_channels(&self.findings.limits.contested)?
            ),
            ..TodoItem::new(TodoKind::Warning, "contested-limits", title)
        })
    }

    fn offer_limits(&self) -> Option<TodoItem> {
        let failed = self.status.failed_forwards?.week;
        if self.findings.limits.is_enabled || failed < MANY_FAILURES {
            return None;
        }

        let title =
            format!("{} forwards failed for lack of balance in 7 days", crate::thousands(failed));
        Some(TodoItem {
            dismissible: true,
            detail:
                "In mode suggest or act, the agent can lower the max_htlc of a depleted channel, \
                     so that senders avoid it. Everyone then sees roughly how much it holds"
                    .to_owned(),
            remedy: Remedy::ChangeSetting { key: KEY.to_owned(), value: Some("true".to_owned()) },
            command: Some(format!("debal set {KEY} true")),
            ..TodoItem::new(TodoKind::Warning, "announce-limits", title)
        })
    }
}
