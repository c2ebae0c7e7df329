//! Builds the to-do item that asks a group with only two voters to promote a third.

use super::{Remedy, TodoItem, TodoKind};
use crate::status::{GroupMember, GroupStatus};

/// The item without its command, which depends on the roster.
pub fn third_voter_item() -> TodoItem {
    TodoItem {
        remedy: Remedy::PromoteGuest,
        dismissible: true,
        detail: "If one of the two voters is lost or refuses, nobody can be promoted or removed. \
                 Both must vote for a guest that they trust"
            .to_owned(),
        ..TodoItem::new(TodoKind::ThirdVoter, "third-voter", "The group needs a third voter")
    }
}

impl GroupStatus {
    /// The item, if this node is one of two voters and there is a guest to promote.
    pub fn third_voter_todo(&self) -> Option<TodoItem> {
        let (voters, guests): (Vec<&GroupMember>, Vec<&GroupMember>) =
            self.members.iter().partition(|member| member.role == "voter");
        if voters.len() != 2 || !voters.iter().any(|voter| voter.me) {
            return None;
        }
        let command = match guests.as_slice() {
            [] => return None,
            [guest] => format!("debal group promote {}", guest.key),
            _ => "debal group status".to_owned(),
        };
        Some(TodoItem { command: Some(command), ..third_voter_item() })
    }
}
