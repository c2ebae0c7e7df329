//! Invoices, payments and circular payments on the ledger.
//!
//! A circular payment stays within the budgets of `[caps]`, however often cron repeats it.

use crate::api::{ApiError, Op, Service, channel_id};
use crate::v1::ledger::payments::{Limits, Paid, PayError, REBALANCE_FEE_MAX_PPM};
use debal_backends::Error as BackendError;
use debal_protocol::{ChannelId, Msat};
use serde_json::{Value, json};

impl Service {
    pub(crate) async fn pay(&self, op: Op) -> Result<Value, ApiError> {
        let (paid, budget) = match op {
            Op::Invoice { amount_msat, expiry_ms } => {
                let invoice = self.payer.invoice(Msat(amount_msat), expiry_ms).await;
                return Ok(json!(invoice.map_err(pay_error)?));
            }
            Op::Pay { invoice, attempts, max_fee_msat, min_success_ppm } => {
                let max_fee_msat = max_fee_msat.map(Msat);
                let limits = Limits { attempts, max_fee_msat, min_success_ppm };
                (self.payer.pay(&invoice, limits).await.map_err(pay_error)?, None)
            }
            Op::Rebalance { from, to, amount_msat, max_fee_ppm, min_success_ppm } => {
                let (from, to) = (channel_id(&from)?, channel_id(&to)?);
                let max_fee_msat = max_fee_ppm.map(|ppm| Msat(amount_msat).ppm(ppm));
                let limits = Limits { attempts: None, max_fee_msat, min_success_ppm };
                self.rebalance((from, to), Msat(amount_msat), limits).await?
            }
            _ => return Err(ApiError::new("bad_request", "no such operation")),
        };
        let mut paid = json!(paid);
        if let Some(short) = budget {
            paid["budget"] = json!(short);
        }
        // Others publish their channels when an epoch begins: a node that just started knows none.
        if paid["reason"] == "no_route" && self.knows_nobody().await? {
            paid["waits_for"] = json!("summaries");
        }
        Ok(paid)
    }

    async fn knows_nobody(&self) -> Result<bool, ApiError> {
        let own = self.node;
        self.look(move |node, _| node.summaries().iter().all(|(node, _)| *node == own)).await
    }

    /// Pays around for no more than the budgets have left. Where no route is that cheap, the second
    /// value says which budget is short.
    async fn rebalance(
        &self,
        (from, to): (ChannelId, ChannelId),
        amount_msat: Msat,
        limits: Limits,
    ) -> Result<(Paid, Option<String>), ApiError> {
        let spent = self.look(|node, now| node.status(now)).await?;
        let hour = (self.caps.fees_hour_msat.minus_or_zero(spent.fees_hour_msat), "hour");
        let day = (self.caps.fees_day_msat.minus_or_zero(spent.fees_day_msat), "day");
        let (left, window) = hour.min(day);
        let allowed = limits.max_fee_msat.unwrap_or(amount_msat.ppm(REBALANCE_FEE_MAX_PPM));
        let limits = Limits { max_fee_msat: Some(allowed.min(left)), ..limits };
        let paid = self.payer.rebalance(from, to, amount_msat, limits).await.map_err(pay_error)?;
        if left >= allowed || paid.reason.as_deref() != Some("no_route") {
            return Ok((paid, None));
        }
        let short = format!(
            "this {window}'s budget has {} sat left; raise caps.fees_{window}_sat, or wait",
            left.0 / 1_000
        );
        tracing::info!(%from, %to, "not rebalanced: {short}");
        Ok((paid, Some(short)))
    }
}

pub(crate) fn pay_error(error: PayError) -> ApiError {
    let kind = match &error {
        PayError::Invalid(_) => "invalid",
        PayError::Lost | PayError::Backend(BackendError::Ambiguous) => "ambiguous",
        PayError::Backend(BackendError::Unavailable(_)) => "stopped",
        PayError::Backend(BackendError::UnknownChannel(channel)) => {
            return ApiError::unknown_channel(*channel);
        }
        PayError::Backend(BackendError::Invalid(_)) => "invalid",
        PayError::Backend(_) => "refused",
    };
    ApiError::new(kind, error.to_string())
}
