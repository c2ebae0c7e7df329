//! The items about a ring's members: proposals to answer, and lists to change.

use super::{Priority, Remedy, Rules, TodoItem, TodoKind};
use crate::status::{
    ADDITION_PERMITS, DepartedNode, GroupStatus, ManualEdit, OwnAnswer, REMOVAL_MEANS, RingAction,
    RingProposal,
};

fn change(ring: &str, action: RingAction, key: &str, kind: TodoKind, title: String) -> TodoItem {
    let verb = action.name();
    TodoItem {
        remedy: Remedy::ChangeRing { ring: ring.to_owned(), change: action, key: key.to_owned() },
        command: Some(format!("debal ring {verb} {key}")),
        ..TodoItem::new(kind, format!("{verb}-{key:.20}-{ring}"), title)
    }
}

fn proposal(ring: &str, proposal: &RingProposal) -> TodoItem {
    let RingProposal { action, key, name, proposer, .. } = proposal;
    let verb = action.name();
    let detail = if *action == RingAction::Add {
        format!(
            "If all accept, {name} {ADDITION_PERMITS}. Any node can take that alias, so check the \
             key with its operator"
        )
    } else {
        format!("If you accept, {name} {REMOVAL_MEANS}")
    };

    let title = format!("{proposer} proposes to {verb} {name}");
    TodoItem {
        priority: Priority::Urgent,
        detail,
        ..change(ring, *action, key, TodoKind::RingProposal, title)
    }
}

fn departure(ring: &str, DepartedNode { key, name }: &DepartedNode) -> TodoItem {
    let title = format!("{name} has left the ring");
    TodoItem {
        dismissible: true,
        detail: "While it is on your list, it can return, and your agent may pay to balance your \
                 channels with it"
            .to_owned(),
        ..change(ring, RingAction::Remove, key, TodoKind::MemberLeft, title)
    }
}

fn manual_edit(ring: &str, edit: &ManualEdit) -> TodoItem {
    let title = format!("Change the list of the ring {ring} by hand");
    TodoItem {
        priority: Priority::Urgent,
        detail: format!("{}: {}", edit.text, edit.value),
        ..TodoItem::new(TodoKind::GroupProblem, format!("list-{ring}"), title)
    }
}

impl Rules<'_> {
    pub(super) fn ring_changes(&self, group: &GroupStatus) -> Vec<TodoItem> {
        let ring = &group.label;
        let changes = &group.changes;
        let unanswered = changes.proposals.iter().filter(|it| it.answer == OwnAnswer::Missing);

        let proposals = unanswered.map(|unanswered| proposal(ring, unanswered));
        let departures = changes.departed.iter().map(|node| departure(ring, node));
        let items = proposals.chain(departures).map(|item| self.in_group(Some(group), item));
        items.chain(changes.manual_edit.iter().map(|edit| manual_edit(ring, edit))).collect()
    }
}
