//! The items about announced limits.

use super::{Priority, Remedy, Rules, TodoItem, TodoKind, counted};
use crate::status::Scid;

const KEY: &str = "policy.announce_limits";
/// From this many failed forwards in a week, announced limits are offered.
const MANY_FAILURES: u64 = 10;
const CHANNELS_NAMED: usize = 3;

/// The state of announced limits.
#[derive(Clone, Debug, Default)]
pub struct LimitFindings {
    /// Whether the operator has enabled them.
    pub is_enabled: bool,
    /// The channels whose limit looks lowered, and has no record.
    pub unrecorded: Vec<Scid>,
    /// The channels whose limit another tool keeps rewriting.
    pub contested: Vec<Scid>,
}

impl Rules<'_> {
    pub(super) fn announced_limits(&self) -> impl Iterator<Item = TodoItem> {
        [self.unrecorded_limits(), self.contested_limits(), self.offer_limits()]
            .into_iter()
            .flatten()
    }

    /// The first few channels, each with its peer; `None` without any.
    fn name_channels(&self, channels: &[Scid]) -> Option<String> {
        let name = |channel: &Scid| match self.peer(*channel) {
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
        let title =
            format!("{} may have kept a lowered max_htlc", counted(channels.len(), "channel"));

        // Without the key, the limit is more likely the operator's own round number.
        let is_enabled = self.findings.limits.is_enabled;

        Some(TodoItem {
            priority: if is_enabled { Priority::Urgent } else { Priority::Normal },
            dismissible: true,
            detail: format!(
                "The limit of {} looks like one that DEBAL announces, but the data directory has no \
                 record of it. Unless you chose it, raise it to the channel's maximum",
                self.name_channels(channels)?
            ),
            command: Some("debal limits --restore --unrecorded".to_owned()),
            ..TodoItem::new(TodoKind::Warning, "unrecorded-limits", title)
        })
    }

    fn contested_limits(&self) -> Option<TodoItem> {
        let title = "Another tool keeps rewriting max_htlc";

        Some(TodoItem {
            dismissible: true,
            detail: format!(
                "For a day, the agent leaves the limit of {} alone. To have it follow the balance, \
                 remove the max_htlc setting from that tool",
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
