//! The items for members that have joined since the operator chose the goal `balance`.

use super::{Remedy, Rules, TodoItem, TodoKind};
use crate::status::MemberTrust;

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
    pub(super) fn untrusted_members(&self) -> impl Iterator<Item = TodoItem> {
        let members = self.status.cycles.iter().flat_map(|cycles| &cycles.trust);
        members.filter(|member| !member.trusted && !member.revoked).map(item)
    }
}
