//! Checks each action with the code that will apply it, before the password is asked for.

use super::manual_fees::FeeOrder;
use super::settings::RULES;
use super::{Admin, on_thread};
use crate::api::channel_id;
use crate::api::history::Result;
use crate::config::{Changes, MODE};
use crate::error::ApiError;
use crate::liquidity::manual::Order;
use crate::node::MissingPermissions;
use debal_liquidity::Mode;
use debal_protocol::group::Charter;
use debal_web::{AdminAction, Shown};
use std::sync::Arc;

/// Refuses a change if a value that the dashboard showed to the operator is no longer in force.
pub(super) fn check_shown(shown: &Shown, in_force: impl Fn(&str) -> Option<String>) -> Result<()> {
    for (key, value) in shown {
        let present = in_force(key);
        if present != *value {
            let text = "it has been changed elsewhere since it was shown; check it again";
            return Err(ApiError::new("outdated", text).in_field(key));
        }
    }
    Ok(())
}

/// Fails with the message about a missing macaroon permission, if there is one.
fn refuse(missing: Option<String>) -> Result<()> {
    missing.map_or(Ok(()), |text| Err(ApiError::new("refused", text)))
}

impl Admin {
    pub(super) async fn check(self: &Arc<Self>, action: &AdminAction) -> Result<()> {
        match action.clone() {
            AdminAction::CheckSettings { changes } => self.check_changes(&changes),
            AdminAction::SaveSettings { changes, fees, previewed, shown } => {
                self.check_changes(&changes)?;
                self.check_shown_settings(&shown)?;
                // `fees` is the id of the chosen fee rule file, and `previewed` the file's digest
                // at the time of its preview.
                let Some(id) = fees else { return self.check_permissions(&changes, None) };

                let has_rules = self.fee_source(&id).map_err(|it| it.in_field(RULES))?.is_some();
                self.check_permissions(&changes, Some(has_rules))?;
                if has_rules {
                    let this = Arc::clone(self);
                    let check = async move || this.check_rules(&id, previewed.as_deref()).await;
                    on_thread(check).await.map_err(|error| error.in_field(RULES))?;
                }
                Ok(())
            }
            AdminAction::SaveNotifications { service, fields } => {
                Ok(self.file().rehearse(&super::settings::service_changes(&service, fields)?)?)
            }
            AdminAction::SetChannelSettings { channel, changes, shown } => {
                self.check_channel_settings(&channel, &changes, &shown)
            }
            AdminAction::SetFee { channel, fee_ppm, base_fee_msat, shown } => {
                let order = FeeOrder::new(channel_id(&channel)?, fee_ppm, base_fee_msat, shown)?;
                refuse(self.missing_to_act().fees)?;
                self.check_shown_fee(&order).await
            }
            AdminAction::RevertHeldFee { .. } => refuse(self.missing_to_act().fees),
            AdminAction::BoundLearnedFees { min_ppm, max_ppm, shown } => {
                self.new_bounds(min_ppm, max_ppm, &shown).map(drop)
            }
            AdminAction::RunRebalance { from, to, amount_sat, max_ppm, dry_run } => {
                Order { from, to, amount_sat, max_ppm, dry_run }.check()?;
                refuse(self.missing_to_act().payments.filter(|_| !dry_run))
            }
            AdminAction::BalanceRing { .. } => refuse(self.missing_to_act().payments),
            AdminAction::CreateGroup { name } => Charter::check_name(name.trim())
                .map_err(|error| ApiError::invalid(error).in_field("name")),
            _ => Ok(()),
        }
    }

    fn check_changes(&self, changes: &Changes) -> Result<()> {
        self.check_settings(changes)?;
        Ok(self.file().rehearse(changes)?)
    }

    /// The permissions that the macaroon lacks for a manual payment or fee change. These actions
    /// work in every mode, so they are checked as if the mode were `act`, with fee rules.
    fn missing_to_act(&self) -> MissingPermissions {
        self.manager.missing_permissions_if(|needs| {
            needs.mode = Some(Mode::Act);
            needs.has_rules = true;
        })
    }

    /// Refuses a mode or fee rules that need a permission which the macaroon lacks. A permission
    /// that is missing already must not keep the operator from changing anything else.
    fn check_permissions(&self, changes: &Changes, has_rules: Option<bool>) -> Result<()> {
        let mode = changes.get(MODE).and_then(|mode| Mode::named(mode.as_deref()?));
        let before = self.manager.missing_permissions();
        let after = self.manager.missing_permissions_if(|needs| {
            needs.mode = mode.or(needs.mode);
            needs.has_rules = has_rules.unwrap_or(needs.has_rules);
        });

        let payments = after.payments.filter(|_| before.payments.is_none());
        let fees = after.fees.filter(|_| before.fees.is_none());
        refuse(payments.or(fees))
    }
}
