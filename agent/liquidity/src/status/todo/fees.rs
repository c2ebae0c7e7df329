//! Builds the to-do items about the node's own fee rates.

use super::{Rules, TodoItem, TodoKind};

impl Rules<'_> {
    /// The fee learner's question whether the rates that it starts from are the operator's own, or
    /// were set by an earlier installation.
    pub(super) fn learning_start(&self) -> Option<TodoItem> {
        let title = "Did an earlier installation of DEBAL set your fee rates?";
        Some(TodoItem {
            dismissible: true,
            detail: self.findings.start_question.clone()?,
            ..TodoItem::new(TodoKind::LearningStart, "learning-start", title)
        })
    }

    /// One item for each peer whose parallel channels have different fees.
    pub(super) fn unequal_fees(&self) -> impl Iterator<Item = TodoItem> {
        let peers = self.findings.unequal_fees.iter().filter_map(|channel| self.peer(*channel));

        peers.map(|peer| {
            let id = format!("equal-fees-{}", peer.channel);
            let title = format!("Set equal fees on the channels with {}", peer.alias);
            TodoItem {
                dismissible: true,
                detail:
                    "Core Lightning uses one in place of another only at the same fee rate and \
                         base fee, so payments can fail beside a full channel"
                        .to_owned(),
                peer: Some(peer),
                ..TodoItem::new(TodoKind::Warning, &id, title)
            }
        })
    }
}
