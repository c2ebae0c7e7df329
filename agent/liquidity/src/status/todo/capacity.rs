//! Builds the to-do items for a node that can send or receive too little for its own payments, and
//! the question about the node's role.

use super::{Priority, Remedy, Rules, TodoItem, TodoKind};
use crate::capacity::{CapacityQuestion, Direction, Doubt, Role, RoleProposal};
use crate::status::Shortage;
use debal_types::ChannelId;

impl Rules<'_> {
    pub(super) fn capacity(&self) -> Vec<TodoItem> {
        let mut items = Vec::new();
        for shortage in &self.status.capacity_warnings {
            items.push(self.shortage(shortage));
            items.extend(retry(shortage));
            items.extend(autoloop(shortage));
        }

        let role = self.findings.proposed_role.map(role_question);
        items.extend(match self.status.capacity_questions.first() {
            Some(question) => role.map(|item| urgent_role_question(item, question)),
            None => role,
        });
        items
    }

    fn shortage(&self, shortage: &Shortage) -> TodoItem {
        let amount_sat = shortage.amount_sat;
        let channels = shortage.channels.iter().map(|id| ChannelId(id.0)).collect();
        let peer = shortage.channels.first().and_then(|id| self.peer(*id));

        let mut detail = shortage.remedy.clone();
        if let Some(peer) = &peer {
            detail += &format!(". A swap helps most in the channel with {}", peer.alias);
        }
        if self.findings.payments.has_unlisted_openings {
            detail += ". This ignores a channel that is opening, because the macaroon lacks \
                       PendingChannels";
        }

        let kind =
            if shortage.exhausted { TodoKind::CapacityExhausted } else { TodoKind::LowCapacity };
        TodoItem {
            priority: Priority::Urgent,
            peer,
            remedy: match shortage.direction {
                Direction::Receive => Remedy::AddInbound { amount_sat, channels },
                Direction::Send => Remedy::AddOutbound { amount_sat, channels },
            },
            detail,
            reason: "No rebalance changes the node's total, and the agent makes no swap. If the \
                     node has no such payments, `debal set role` ends this warning; see \
                     docs/guide/payments.md"
                .to_owned(),
            command: command_line(&shortage.commands),
            ..TodoItem::new(kind, &shortage.id, &shortage.state)
        }
    }
}

fn command_line(commands: &[String]) -> Option<String> {
    (!commands.is_empty()).then(|| commands.join(" && "))
}

/// The item that asks the operator to approve another swap, after swaps have failed.
fn retry(shortage: &Shortage) -> Option<TodoItem> {
    let id = format!("retry-{}", shortage.id);
    shortage.awaits_approval.then(|| TodoItem {
        priority: Priority::Urgent,
        remedy: Remedy::ApproveSwapRetry { warning: shortage.id.clone() },
        dismissible: true,
        detail:
            "Two swaps have failed, and another failure can cost 30,000 sat. An approval sends \
                 the warning under a new id, so that your script swaps again"
                .to_owned(),
        command: Some(format!("debal approve {id}")),
        ..TodoItem::new(TodoKind::SwapRetry, id, "Request another swap")
    })
}

/// The item that suggests Autoloop rules, if the warning has any.
fn autoloop(shortage: &Shortage) -> Option<TodoItem> {
    let id = format!("autoloop-{}", shortage.direction.name());
    Some(TodoItem {
        dismissible: true,
        detail: "These rules take effect once you enable Autoloop and give it a budget, with loop \
                 setparams"
            .to_owned(),
        command: Some(command_line(&shortage.autoloop)?),
        ..TodoItem::new(TodoKind::Autoloop, id, "Let Autoloop swap before the next warning")
    })
}

fn role_question(RoleProposal { role, doubt }: RoleProposal) -> TodoItem {
    let title = match role {
        Role::Router => "Does this node only route?",
        Role::Receiver => "Does this node receive payments, and make none?",
        Role::Payer => "Does this node make payments, and receive none?",
        Role::Both => "Does this node both make and receive payments?",
    };
    let evidence = doubt.map_or("Its records suggest so", Doubt::evidence);
    let caveat = if role.includes(Direction::Send) {
        ""
    } else {
        ". With announced limits, this role can make a payment of your own fail"
    };
    TodoItem {
        remedy: Remedy::ChangeSetting {
            key: Role::KEY.to_owned(),
            value: Some(role.name().to_owned()),
        },
        detail: format!(
            "{evidence}. The role decides the warnings and the liquidity that is kept: router, \
             receiver, payer or both{caveat}"
        ),
        command: Some(format!("debal set role {}", role.name())),
        ..TodoItem::new(TodoKind::Role, "role", title)
    }
}

/// Merges the question about a doubtful shortage into the one about the role, because declaring
/// the role answers both.
fn urgent_role_question(role: TodoItem, question: &CapacityQuestion) -> TodoItem {
    TodoItem {
        priority: Priority::Urgent,
        title: question.to_string(),
        detail: question.advice(),
        ..role
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::ByDirection;
    use crate::status::Status;
    use crate::status::todo::Findings;

    #[test]
    fn a_shortage_its_retry_and_a_doubtful_role_each_have_a_command() {
        let status = r#"{ "capacity_warnings": [{ "id": "w", "direction": "receive",
            "available_sat": 1, "amount_sat": 7, "channels": [], "exhausted": false, "state": "",
            "remedy": "", "commands": ["a", "b"], "autoloop": ["c"], "awaits_approval": true }] }"#;
        let mut status: Status = serde_json::from_str(status).unwrap();
        let receives = ByDirection { send: false, receive: true };
        let doubts = ByDirection { send: None, receive: Some(Doubt::ReceiptsMayBeRebalances) };
        let proposed_role = RoleProposal::new(receives, doubts);
        status.build_todo(&Findings { proposed_role, ..Findings::default() });

        let commands: Vec<_> = status.todo.into_iter().filter_map(|item| item.command).collect();
        assert_eq!(commands, ["a && b", "debal approve retry-w", "c", "debal set role router"]);
        let none = ByDirection::default();
        assert_eq!(RoleProposal::new(receives, none).unwrap().role, Role::Receiver);
        assert_eq!(RoleProposal::new(ByDirection::default(), none), None);
    }

    #[test]
    fn a_shop_whose_payments_may_be_swaps_is_asked_and_proposed_as_a_receiver() {
        let doubt = Doubt::PaymentsMayBeSwaps;
        let question = CapacityQuestion { direction: Direction::Send, available_sat: 9, doubt };
        let mut status = Status { capacity_questions: vec![question], ..Status::default() };
        let both = ByDirection { send: true, receive: true };
        let proposed_role =
            RoleProposal::new(both, ByDirection { send: Some(doubt), receive: None });
        status.build_todo(&Findings { proposed_role, ..Findings::default() });

        let [item] = status.todo.as_slice() else { panic!("{:?}", status.todo) };
        assert_eq!(item.title, "Does the node need to send more than 9 sat?");
        assert_eq!((item.kind, item.priority), (TodoKind::Role, Priority::Urgent));
        assert_eq!(item.command.as_deref(), Some("debal set role receiver"));
    }
}
