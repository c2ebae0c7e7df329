//! Tells an open dashboard whether the status has changed, without listing the node's channels.

use super::DaemonApi;
use serde_json::{Value, json};

/// The fields of a group's status that change although nothing has happened.
const CLOCKS: [&str; 7] = [
    "age_s",
    "bytes_received",
    "bytes_sent",
    "clock_correction_ms",
    "epoch_remaining_ms",
    "expires_in_s",
    "next_plan_s",
];

impl DaemonApi {
    /// Answers [`debal_web::ControlRequest::StatusMark`]. The dashboard compares `mark` with the
    /// previous one. While it is the same, only the status fields in `fields` can have changed.
    pub(super) async fn status_mark(&self) -> Value {
        let services = self.notifier.borrow().as_ref().map(|notifier| {
            json!([notifier.services(), notifier.refusing_services(), notifier.failing_services()])
        });
        let groups = self.group.statuses().await;
        let cycles = self.cycles.status.overview();

        let mut membership = json!([groups, cycles]);
        remove_clocks(&mut membership);
        json!({
            "mark": [self.manager.status_mark(), services, membership],
            "fields": {
                "balances_unix_ms": self.manager.approvals().balances_read_ms(),
                "group": groups.first(),
                "groups": groups,
                "cycles": cycles,
            },
        })
    }
}

fn remove_clocks(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_clocks),
        Value::Object(fields) => {
            fields.retain(|name, _| !CLOCKS.contains(&name.as_str()));
            fields.values_mut().for_each(remove_clocks);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_liquidity::status::GroupStatus;

    fn mark(group: GroupStatus) -> Value {
        let mut mark = json!([group]);
        remove_clocks(&mut mark);
        mark
    }

    #[test]
    fn a_groups_mark_follows_its_epoch_but_not_its_clocks() {
        let group = GroupStatus::default;
        let later = GroupStatus { epoch_remaining_ms: 7, bytes_sent: 9, ..group() };
        assert_eq!(mark(later), mark(group()));
        assert_ne!(mark(GroupStatus { epoch: 1, ..group() }), mark(group()));
    }
}
