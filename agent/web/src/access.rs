//! The credential that each request of the dashboard needs, on every route.

use serde::Serialize;

/// The credential of a request with `web.admin`.
///
/// Without `web.admin`, `api/admin` is closed, and a session is enough for all of `api/ask`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A login.
    Session,
    /// The password, unless the agent finds that the request spends and allows nothing more.
    PasswordToLoosen,
    /// The password.
    Password,
}

const TABLE: &[(&str, Access)] = &[
    // These only read.
    ("activity", Access::Session),
    ("approvals", Access::Session),
    ("certificate", Access::Session),
    ("channel_settings", Access::Session),
    ("channel_timeline", Access::Session),
    ("check_group", Access::Session),
    ("events", Access::Session),
    ("fee_changes", Access::Session),
    ("fee_sources", Access::Session),
    ("group_cycles", Access::Session),
    ("group_plan", Access::Session),
    ("group_statement", Access::Session),
    ("held_back", Access::Session),
    ("money", Access::Session),
    ("place_ring", Access::Session),
    ("preview_departure", Access::Session),
    ("preview_fees", Access::Session),
    ("preview_rings", Access::Session),
    ("read_members", Access::Session),
    ("read_number", Access::Session),
    ("rebates", Access::Session),
    ("returns", Access::Session),
    ("settings", Access::Session),
    ("status", Access::Session),
    ("why", Access::Session),
    // These stay within the limits that the password has set. SECURITY.md lists them.
    ("approve", Access::Session),
    ("decline", Access::Session),
    ("roll_back_fee", Access::Session),
    ("set_rebalancing", Access::Session),
    ("settle_rebates", Access::Session),
    ("test_message", Access::Session),
    // A dry run and a stricter setting are harmless.
    ("run_rebalance", Access::PasswordToLoosen),
    ("save_settings", Access::PasswordToLoosen),
    ("set_channel_settings", Access::PasswordToLoosen),
    ("balance_ring", Access::Password),
    ("bound_learned_fees", Access::Password),
    ("create_group", Access::Password),
    ("end_ring", Access::Password),
    ("group_invite", Access::Password),
    ("group_promote", Access::Password),
    ("group_remove", Access::Password),
    ("group_trust", Access::Password),
    ("join_group", Access::Password),
    ("leave_group", Access::Password),
    ("rejoin_group", Access::Password),
    ("release_fee", Access::Password),
    ("revert_held_fee", Access::Password),
    ("save_notifications", Access::Password),
    ("set_fee", Access::Password),
];

fn is_rebate(id: &str) -> bool {
    id.starts_with("rebate-")
}

impl Access {
    /// The row of a parsed request. One without a row needs the password.
    pub fn of(request: &impl Serialize) -> Self {
        // The parser accepts other spellings than the one that it writes, such as a list.
        let written = serde_json::to_value(request).unwrap_or_default();
        // No budget limits the payment of a debt that the agent cannot verify.
        if written["op"] == "approve" && written["id"].as_str().is_some_and(is_rebate) {
            return Self::Password;
        }

        let row = TABLE.iter().find(|(op, _)| written["op"] == *op);
        row.map_or(Self::Password, |(_, access)| *access)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AdminAction, Request};
    use std::collections::BTreeSet;

    /// serde lists all variants when it refuses an unknown one.
    fn ops<T: serde::de::DeserializeOwned>() -> BTreeSet<String> {
        let error = serde_json::from_str::<T>(r#"{"op":"?"}"#).err().unwrap().to_string();
        error.split('`').skip(3).step_by(2).map(str::to_owned).collect()
    }

    #[test]
    fn only_the_approval_of_a_debt_needs_the_password() {
        let access = |id: &str| Access::of(&Request::Approve { id: id.to_owned() });
        assert_eq!(["r1", "rebate-02ab"].map(access), [Access::Session, Access::Password]);
    }

    #[test]
    fn every_request_of_every_route_has_exactly_one_row() {
        let all = &ops::<Request>() | &ops::<AdminAction>();
        let mut rows: Vec<&str> = TABLE.iter().map(|(op, _)| *op).collect();
        rows.sort_unstable();
        assert_eq!(rows, Vec::from_iter(all));
    }

    #[test]
    fn a_request_that_can_need_the_password_has_a_route_that_takes_it() {
        for (op, _) in TABLE.iter().filter(|(_, access)| *access != Access::Session) {
            assert!(ops::<AdminAction>().contains(*op), "{op}");
        }
    }

    #[test]
    fn naming_a_group_neither_avoids_the_password_nor_opens_another_order() {
        let order = |op: &str| serde_json::json!({ "op": op, "group": "north", "member": "bob" });
        let promotion = serde_json::from_value::<Request>(order("group_promote")).unwrap();
        assert_eq!(serde_json::json!(promotion), order("group_promote"));
        assert_eq!(Access::of(&promotion), Access::Password);
        assert!(promotion.is_order());
        assert!(serde_json::from_value::<Request>(order("group_remove")).is_err());
    }
}
