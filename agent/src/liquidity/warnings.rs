//! The warnings about lasting conditions. Each is reported as an event when it appears or changes,
//! and stays in the status until the condition ends.

use crate::events::{Feed, report};
use crate::sync::lock;
use std::collections::BTreeMap;
use std::sync::Mutex;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    OtherAgent,
    /// The configuration file is not, or not fully, in force.
    ConfigFile,
    IgnoredSettings,
    UnknownChannels,
    /// This node is in a group but has no mode, or applies the limits of `--one-owner` to every
    /// group.
    GroupSettings,
    /// Keys of the fee rules that have no effect.
    FeeKeys,
    /// The rule file cannot be read, or a rule fails.
    FeeErrors,
    /// Another program keeps changing the fees that the rules set.
    FeeRival,
    /// A rebalance that the operator has approved has failed.
    FailedApproval,
    /// The fee rules learn the rates of private channels.
    PrivateRates,
    /// The node keeps refusing a fee change.
    FeeRefused,
    /// The node keeps refusing to send rebalances.
    PaymentsRefused,
    /// The history cannot be written.
    History,
    /// The node's records cannot be copied into the books.
    Books,
    /// The graph has lost a channel of the node.
    LostChannels,
    /// An announced limit could not be sent.
    Limits,
    /// The node's own payments cannot be read.
    OwnPayments,
    /// An estimate is infinite or not a number.
    NotFinite,
    /// This node cannot forward its group's cycles: it rejects all forwards, or has spent its limit
    /// on routing rebates.
    CannotForward,
    /// Missing permissions, for which the status has a separate field.
    Permissions,
    /// The errors of `debal doctor`. The to-do list has an item of its own for these.
    NodeSetup,
}

impl Topic {
    const fn event_kind(self) -> &'static str {
        match self {
            Self::OtherAgent => "other_agent",
            Self::ConfigFile
            | Self::IgnoredSettings
            | Self::UnknownChannels
            | Self::GroupSettings => "settings_problem",
            Self::FeeKeys | Self::PrivateRates | Self::Limits | Self::NotFinite => "fee_fault",
            Self::FeeErrors | Self::FeeRival | Self::FeeRefused | Self::History | Self::Books => {
                "settings_problem"
            }
            Self::PaymentsRefused => "node_refused",
            Self::FailedApproval => "approval_failed",
            Self::OwnPayments => "payments_unknown",
            Self::CannotForward => "cannot_forward",
            Self::LostChannels => "channel_unannounced",
            Self::Permissions => "permission_missing",
            Self::NodeSetup => "node_setup",
        }
    }
}

pub(super) struct Warnings {
    feed: Feed,
    current: Mutex<BTreeMap<Topic, Vec<String>>>,
}

impl Warnings {
    pub(super) fn new(feed: Feed) -> Self {
        Self { feed, current: Mutex::default() }
    }

    /// Replaces the warnings of a topic, and reports those that are new.
    pub(super) fn set(&self, topic: Topic, texts: impl IntoIterator<Item = String>) {
        let texts: Vec<String> = texts.into_iter().collect();
        let before = lock(&self.current).insert(topic, texts.clone()).unwrap_or_default();
        for text in texts.into_iter().filter(|text| !before.contains(text)) {
            report(&self.feed, topic.event_kind(), text);
        }
    }

    pub(super) fn of(&self, topic: Topic) -> Vec<String> {
        lock(&self.current).get(&topic).cloned().unwrap_or_default()
    }

    pub(super) fn list(&self) -> Vec<String> {
        let current = lock(&self.current);
        let listed = current
            .iter()
            .filter(|(topic, _)| !matches!(topic, Topic::Permissions | Topic::NodeSetup));
        listed.flat_map(|(_, texts)| texts.clone()).collect()
    }
}
