//! Payments over the embedded ledger, which the agents make themselves.

use crate::demand::Payment;
use crate::launch::Agent;
use crate::run::{PaymentResult, Tally, drive_by};
use std::sync::Arc;
use std::time::Duration;

/// Time a payment has, above the longest deadline ladder.
const PAY_LIMIT: Duration = Duration::from_secs(60);

/// Sends all payments from now on and returns their results in the order of the schedule.
pub async fn drive(
    agents: &[Arc<Agent>],
    payments: &[Payment],
    attempts: u32,
    tally: &Arc<Tally>,
) -> Vec<PaymentResult> {
    let by_agents = |payment: Payment| {
        let payer = Arc::clone(agents.get(payment.from)?);
        let recipient = Arc::clone(agents.get(payment.to)?);
        Some(async move { pay(&payer, &recipient, payment, attempts).await })
    };
    drive_by(payments, tally, by_agents).await
}

/// Asks the recipient for an invoice and the payer to pay it.
pub async fn pay(
    payer: &Agent,
    recipient: &Agent,
    payment: Payment,
    attempts: u32,
) -> PaymentResult {
    let paid = match recipient.invoice(payment.amount_msat).await {
        Ok(invoice) => payer.pay(&invoice, attempts, PAY_LIMIT).await,
        Err(error) => Err(error),
    };
    match paid {
        Ok(paid) => PaymentResult {
            payment,
            succeeded: paid.outcome == "succeeded",
            reason: paid.reason,
            fee_msat: paid.fee_msat,
            hops: paid.hops,
            in_vain: paid.attempts.saturating_sub(u64::from(paid.outcome == "succeeded")),
            chance_ppm: paid.chance_ppm,
            duration_ms: paid.duration_ms,
        },
        Err(error) => {
            let reason = Some(error.to_string());
            PaymentResult {
                payment,
                succeeded: false,
                reason,
                fee_msat: 0,
                hops: 0,
                in_vain: 0,
                chance_ppm: 0,
                duration_ms: 0,
            }
        }
    }
}
