//! Fees that the operator sets, releases or reverts by hand.

use super::checks::check_shown;
use super::{Admin, on_thread};
use crate::api::history::Result;
use crate::error::ApiError;
use crate::fees::undo::{UndoError, revert_change};
use crate::liquidity::now_s;
use debal_fees::state::Policy;
use debal_fees::{Needs, Options, Rules};
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{FeeManager, Outcome, Pace};
use debal_liquidity::thousands;
use debal_types::ChannelId;
use debal_web::Shown;
use serde_json::json;

const FEE_MAX_PPM: u32 = 1_000_000;
const BASE_FEE_MAX_MSAT: u32 = 1_000_000_000;

/// Checks an optional value of a request against `max`. The error names `field`.
fn at_most(value: Option<u64>, max: u32, unit: &str, field: &str) -> Result<Option<u32>> {
    let checked = |value| {
        let text = format!("it may be at most {} {unit}", thousands(max.into()));
        let fitting = u32::try_from(value).ok().filter(|value| *value <= max);
        fitting.ok_or_else(|| ApiError::invalid(text).in_field(field))
    };
    value.map(checked).transpose()
}

/// Checks the range of a request's fee rate.
pub(super) fn fee_rate(ppm: Option<u64>, field: &str) -> Result<Option<u32>> {
    at_most(ppm, FEE_MAX_PPM, "ppm", field)
}

/// A fee to set by hand. A value that is `None` stays as the node has it.
pub(super) struct FeeOrder {
    channel: ChannelId,
    fee_ppm: Option<u32>,
    base_fee_msat: Option<u32>,
    shown: Shown,
}

impl FeeOrder {
    pub(super) fn new(
        channel: ChannelId,
        fee_ppm: Option<u64>,
        base_fee_msat: Option<u64>,
        shown: Shown,
    ) -> Result<Self> {
        Ok(Self {
            channel,
            fee_ppm: fee_rate(fee_ppm, "fee_ppm")?,
            base_fee_msat: at_most(base_fee_msat, BASE_FEE_MAX_MSAT, "msat", "base_fee_msat")?,
            shown,
        })
    }

    /// Refuses the order if the fees that the operator saw differ from the fields of `in_force`.
    fn check_shown(&self, in_force: &serde_json::Value) -> Result<()> {
        check_shown(&self.shown, |key| Some(in_force.get(key)?.as_i64()?.to_string()))
    }

    /// Expresses the order as one static fee rule, so that the change is journaled and verified
    /// like any other.
    fn rules(&self, chan_id: u64) -> Result<Rules> {
        let mut text = format!("[set by hand]\nchan.id = {chan_id}\nstrategy = static\n");
        text.extend(self.fee_ppm.map(|ppm| format!("fee_ppm = {ppm}\n")));
        text.extend(self.base_fee_msat.map(|msat| format!("base_fee_msat = {msat}\n")));

        let mut no_files = |name: &str| Err(format!("no file {name}"));
        Rules::compile(&text, "the dashboard", &mut no_files, Options::default())
            .map_err(ApiError::failed)
    }
}

impl Admin {
    pub(super) async fn read_fee(&self, channel: ChannelId) -> Result {
        self.manager.read_node().await?;

        let explanation =
            self.manager.explain(channel).ok_or_else(|| ApiError::unknown_channel(channel))?;
        let status = &explanation.channel;
        Ok(json!({ "fee_ppm": status.fee_ppm, "base_fee_msat": status.base_fee_msat }))
    }

    pub(super) async fn check_shown_fee(&self, order: &FeeOrder) -> Result<()> {
        if order.shown.is_empty() {
            return Ok(());
        }
        order.check_shown(&self.read_fee(order.channel).await?)
    }

    /// Sets a channel's fee, and puts a hold on it so that the fee rules leave it alone.
    pub(super) async fn set_fee(&self, order: &FeeOrder) -> Result {
        let now_s = now_s().cast_signed();
        let node = self.manager.node().fees().await.map_err(ApiError::failed)?;
        let history = FeeHistory::open(&self.store.directory.fee_history());
        let mut manager = FeeManager::new(
            node.as_ref(),
            history.map_err(ApiError::failed)?,
            Pace::MANUAL,
            self.manager.forwarded_cycles(),
        );

        let held_fees = &self.store.held_fees;
        let _sending = held_fees.lock().await;
        let state = manager.snapshot(now_s, &Needs::default()).await.map_err(ApiError::failed)?;
        let listed = state.channels.iter().find(|known| known.is_named(order.channel.0));
        let listed = listed.ok_or_else(|| ApiError::unknown_channel(order.channel))?;
        if !listed.switches.absent_from_graph {
            order.check_shown(&json!(listed.local_policy))?;
        }
        let rules = order.rules(listed.chan_id)?;

        // The hold comes first, so that a crash cannot leave the new fee to the rules.
        let channel = ChannelId(listed.switches.confirmed_id.unwrap_or(listed.chan_id));
        let was_held = held_fees.set(channel, true).map_err(ApiError::failed)?;

        let dry_run = false;
        let applied =
            manager.apply(&rules, &format!("{}{now_s}", Pace::BY_HAND), dry_run, now_s).await;
        let new = applied.map_err(|error| error.to_string()).and_then(|applied| {
            let run = applied.channels.into_iter().find(|run| run.chan_id == listed.chan_id);
            match run.map(|run| (run.outcome, run.new)) {
                Some((Outcome::Changed | Outcome::Unchanged, new)) => Ok(new),
                Some((
                    Outcome::Refused(why) | Outcome::NotInForce(why) | Outcome::Error(why),
                    _,
                )) => Err(why),
                _ => Err(applied.stopped.unwrap_or_default()),
            }
        });

        let why = match new {
            Ok(Policy { fee_ppm, base_fee_msat, .. }) => {
                let old_ppm = listed.local_policy.fee_ppm;
                self.log(&format!(
                    "the fee of {channel} was set from {old_ppm} to {fee_ppm} ppm + \
                     {base_fee_msat} msat"
                ));
                return Ok(json!({}));
            }
            Err(why) => why,
        };

        // A change that is still open in the history may yet take effect, so its hold stays.
        let open = manager.history().open_changes().map_err(ApiError::failed)?;
        if open.iter().any(|change| change.channel == listed.chan_id) {
            return Err(ApiError::new("unknown", format!("the node has not confirmed it: {why}")));
        }
        held_fees.set(channel, was_held).map_err(ApiError::failed)?;
        Err(ApiError::new("refused", format!("the fee was not set: {why}")))
    }

    pub(super) async fn release_fee(&self, channel: ChannelId) -> Result {
        let _sending = self.store.held_fees.lock().await;
        if self.store.held_fees.set(channel, false).map_err(ApiError::failed)? {
            self.log(&format!("the fee of {channel} was released to the fee rules"));
        }
        Ok(self.done_or_waiting())
    }

    /// Reverts a fee change for a client that has not given the password. `change` is its id in the
    /// fee history.
    pub(in crate::api) async fn roll_back_fee(&self, change: i64) -> Result {
        self.check_revert(change)?;
        self.revert(change).await
    }

    /// Reverts a fee that is set by hand. The hold remains, so the rules cannot replace the result.
    pub(super) async fn revert_held_fee(&self, change: i64) -> Result {
        let reverted = self.revert(change).await?;

        let channel = reverted["channel"].as_str().unwrap_or_default();
        self.log(&format!("the fee of {channel} was reverted to {} ppm", reverted["fee_ppm"]));
        Ok(reverted)
    }

    async fn revert(&self, change: i64) -> Result {
        let node = self.manager.node().clone();
        let history = self.store.directory.fee_history();
        let cycles = self.manager.forwarded_cycles();
        let _sending = self.manager.lock_policies().await;
        on_thread(async move || {
            let node = node.fees().await.map_err(ApiError::failed)?;
            let reverted = revert_change(node.as_ref(), cycles, &history, change).await?;
            Ok(json!({ "channel": reverted.channel.to_string(), "fee_ppm": reverted.fee_ppm }))
        })
        .await
    }

    /// A revert without the password must not change a fee that was set with it.
    fn check_revert(&self, change: i64) -> Result<()> {
        let held = self.store.held_fees.channels().map_err(ApiError::failed)?;
        for channel in held {
            let history = FeeHistory::open_read_only(&self.store.directory.fee_history());
            let newest = history.and_then(|history| history.confirmed(channel, 1));
            if newest.map_err(ApiError::failed)?.iter().any(|newest| newest.id.0 == change) {
                return Err(ApiError::new("refused", "this fee is set by hand; release it first"));
            }
        }
        Ok(())
    }
}

impl From<UndoError> for ApiError {
    fn from(error: UndoError) -> Self {
        let kind = match error {
            UndoError::NotOpen(_) => "not_found",
            UndoError::Manager(_) => "failed",
            UndoError::Refused(_) => "refused",
        };
        Self::new(kind, error.to_string())
    }
}
