//! Builds the to-do items that ask whether to trust the members that have joined since the operator
//! chose the goal `balance`.

use super::{Remedy, Rules, TodoItem, TodoKind};
use crate::status::{GroupStatus, MemberTrust};
use std::collections::BTreeSet;

fn item(MemberTrust { key, alias, .. }: &MemberTrust) -> TodoItem {
    let title = format!("Decide whether to lend to {alias}");
    TodoItem {
        remedy: Remedy::TrustMember { key: key.clone() },
        dismissible: true,
        detail: "It pays your usual prices until you trust it. Any node can take that alias, so \
                 check its key"
            .to_owned(),
        command: Some(format!("debal group trust {key}")),
        ..TodoItem::new(TodoKind::UntrustedMember, format!("trust-{key}"), title)
    }
}

impl Rules<'_> {
    /// One item for each node, however many groups it shares with this one.
    pub(super) fn untrusted_members(&self) -> Vec<TodoItem> {
        let groups = &self.status.groups;
        let of_groups =
            groups.iter().filter_map(|group| Some((Some(group), group.cycles.as_ref()?)));
        let all = of_groups.chain(self.status.cycles.iter().map(|cycles| (None, cycles)));
        let members: Vec<(Option<&GroupStatus>, &MemberTrust)> = all
            .flat_map(|(group, cycles)| cycles.trust.iter().map(move |member| (group, member)))
            .collect();

        // The operator has already decided against these members, so they get no item.
        let decided = members.iter().filter(|(_, member)| member.revoked || member.delisted);
        let mut handled: BTreeSet<&str> = decided.map(|(_, member)| member.key.as_str()).collect();

        let mut items = Vec::new();
        for (group, member) in members {
            if !member.trusted && handled.insert(&member.key) {
                items.push(self.in_group(group, item(member)));
            }
        }
        items
    }
}
