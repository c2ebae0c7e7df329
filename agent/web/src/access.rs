//! Classifies the requests that a browser may send, and the credential that each needs.
//!
//! `Access::of` and `Permission::of` match exhaustively, so a new request does not compile until it
//! is classified.

use crate::control::{AdminAction, ControlRequest};

/// The credential that an [`AdminAction`] needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A login.
    Session,
    /// The password if the action spends money or loosens a limit, which the agent decides.
    /// Otherwise a login is enough.
    PasswordToLoosen,
    /// The password.
    Password,
}

impl Access {
    /// The credential for `action`.
    #[must_use]
    pub fn of(action: &AdminAction) -> Self {
        use AdminAction::*;
        match action {
            Approve { id } if is_debt(id) => Self::Password,
            Approve { .. } => Self::Session,

            // These only read.
            ChangeRing { dry_run: true, .. }
            | CheckGroup { .. }
            | CheckSettings { .. }
            | FeeSources {}
            | JoinRing { dry_run: true, .. }
            | PlaceRing { .. }
            | PreviewDeparture { .. }
            | PreviewFees { .. }
            | PreviewRings { .. }
            | ReadFee { .. }
            | ReadMembers { .. } => Self::Session,

            // These need no password if they are a dry run, or make a setting stricter.
            RunRebalance { .. } | SaveSettings { .. } | SetChannelSettings { .. } => {
                Self::PasswordToLoosen
            }

            BalanceRing { .. }
            | BoundLearnedFees { .. }
            | ChangeRing { .. }
            | CreateGroup { .. }
            | EndRing { .. }
            | GroupInvite { .. }
            | GroupPromote { .. }
            | GroupRemove { .. }
            | GroupTrust { .. }
            | JoinGroup { .. }
            | JoinRing { .. }
            | LeaveGroup { .. }
            | RejoinGroup { .. }
            | ReleaseFee { .. }
            | RevertHeldFee { .. }
            | SaveNotifications { .. }
            | SetFee { .. } => Self::Password,
        }
    }
}

/// Whether a proposal is the payment of a rebate that the agent cannot verify. No budget limits
/// such a payment, so approving it needs the password.
fn is_debt(proposal_id: &str) -> bool {
    proposal_id.starts_with("rebate-")
}

/// How `api/ask` treats a request from a browser that is logged in.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    /// The request only reads, and its answer can be cached.
    Read,
    /// The request changes something, but only within limits that take the password to raise.
    /// SECURITY.md lists these requests.
    Write,
    /// If the setting `web.admin` is off, a login is enough. If it is on, the request is converted
    /// to this action, for which the agent may demand the password.
    Admin(AdminAction),
    /// The request is only for the owner of the control socket.
    Denied,
}

impl Permission {
    pub(crate) fn of(request: &ControlRequest) -> Self {
        use ControlRequest::*;
        match request.clone() {
            Activity { .. }
            | Approvals
            | Certificate { .. }
            | ChannelSettings { .. }
            | ChannelTimeline { .. }
            | Events { .. }
            | FeeChanges
            | GroupCycles { .. }
            | GroupPlan { .. }
            | GroupStatement { .. }
            | HeldBack {}
            | Money { .. }
            | ReadNumber { .. }
            | Rebates { settle: false, clear: None }
            | Returns { .. }
            | Settings {}
            | Status
            | StatusMark {}
            | Why { .. } => Self::Read,

            Decline { .. }
            | RollBackFee { .. }
            | SetRebalancing { .. }
            | SettleRebates {}
            | TestMessage => Self::Write,

            Approve { id } if is_debt(&id) => Self::Admin(AdminAction::Approve { id }),
            Approve { .. } => Self::Write,
            BalanceRing { ring, amount_sat, max_fee_sat } => {
                Self::Admin(AdminAction::BalanceRing { ring, amount_sat, max_fee_sat })
            }
            GroupInvite { group, expires_in_s: None, addresses } if addresses.is_empty() => {
                Self::Admin(AdminAction::GroupInvite { group })
            }
            GroupPromote { group, member } => {
                Self::Admin(AdminAction::GroupPromote { group, member })
            }
            RunRebalance { from, to, amount_sat, max_ppm, dry_run } => {
                Self::Admin(AdminAction::RunRebalance { from, to, amount_sat, max_ppm, dry_run })
            }
            SetChannelSettings { channel, changes, shown } => {
                Self::Admin(AdminAction::SetChannelSettings { channel, changes, shown })
            }

            Administer { .. }
            | Audit
            | ChangeRing { .. }
            | NodeOptions
            | Drain { .. }
            | EndRing { .. }
            | GroupCheck { .. }
            | GroupCreate { .. }
            | GroupInvite { .. }
            | GroupJoin { .. }
            | GroupLeave { .. }
            | GroupRejoin { .. }
            | GroupRemove { .. }
            | GroupStatus { .. }
            | GroupTrust { .. }
            | PreviewDeparture { .. }
            | Privacy
            | Rebates { .. }
            | Stop
            | WebLink { .. } => Self::Denied,
        }
    }
}

impl ControlRequest {
    /// Whether the request is anything but one of the dashboard's reads. Such a request is never
    /// answered from a cache.
    pub fn is_write(&self) -> bool {
        Permission::of(self) != Permission::Read
    }

    /// Whether the request changes the node or the settings before it is answered. The agent's
    /// passes carry out the other decisions, such as an approval.
    #[must_use]
    pub fn takes_effect_at_once(&self) -> bool {
        let changes = |action: &AdminAction| match action {
            AdminAction::RunRebalance { dry_run, .. } => !dry_run,
            action => Access::of(action) != Access::Session,
        };
        match (self, Permission::of(self)) {
            (Self::Administer { action, .. }, _) => changes(action),
            (_, Permission::Admin(action)) => changes(&action),
            _ => matches!(self, Self::RollBackFee { .. } | Self::SettleRebates {}),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn permission(request: Value) -> Permission {
        Permission::of(&serde_json::from_value(request).unwrap())
    }

    #[test]
    fn only_the_approval_of_a_debt_needs_the_password() {
        assert_eq!(permission(json!({ "op": "approve", "id": "r1" })), Permission::Write);

        let debt = AdminAction::Approve { id: "rebate-02ab".to_owned() };
        assert_eq!(Access::of(&debt), Access::Password);
        for field in ["id", "which"] {
            let request = json!({ "op": "approve", field: "rebate-02ab" });
            assert_eq!(permission(request), Permission::Admin(debt.clone()));
        }
    }

    #[test]
    fn a_browser_cannot_use_the_socket_owners_fields_of_a_permitted_request() {
        assert_eq!(permission(json!({ "op": "rebates" })), Permission::Read);
        for request in [
            json!({ "op": "rebates", "settle": true }),
            json!({ "op": "rebates", "clear": "bob" }),
            json!({ "op": "group_invite", "expires_in_s": 9 }),
            json!({ "op": "group_invite", "addresses": ["a:1"] }),
        ] {
            assert_eq!(permission(request), Permission::Denied);
        }
    }

    #[test]
    fn naming_a_group_neither_avoids_the_password_nor_permits_another_request() {
        let vote = |op: &str| json!({ "op": op, "group": "north", "member": "bob" });
        let Permission::Admin(action) = permission(vote("group_promote")) else { panic!() };
        assert_eq!(json!(action), vote("group_promote"));
        assert_eq!(Access::of(&action), Access::Password);

        assert_eq!(permission(vote("group_remove")), Permission::Denied);
    }
}
