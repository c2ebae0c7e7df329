//! Deleting failed payments and cancelled invoices, which otherwise stay in lnd's database.
//!
//! Both methods are optional: they are not in [`super::allow_list`].

use super::method::{DELETE_INVOICE, DELETE_PAYMENT};
use super::{PaymentHash, PaymentState, Payments};
use crate::lnd::error::Result;
use crate::lnd::proto::lnrpc;

impl Payments {
    /// Deletes a payment if it has failed, and otherwise does nothing.
    ///
    /// # Errors
    /// [`crate::lnd::Error::Denied`] if the macaroon lacks `DeletePayment`.
    pub async fn delete_failed_payment(&self, hash: PaymentHash) -> Result<()> {
        // lnd would also delete a payment that succeeded, and with it the proof of payment.
        let state = self.payment(hash).await?.map(|payment| payment.state);
        if matches!(state, Some(PaymentState::Failed(_))) {
            let request = lnrpc::DeletePaymentRequest { payment_hash: hash.0.to_vec() };
            let lnrpc::DeletePaymentResponse {} = self.lnd.call(DELETE_PAYMENT, &request).await?;
        }
        Ok(())
    }

    /// Deletes a cancelled invoice. lnd refuses to delete any other.
    ///
    /// # Errors
    /// [`crate::lnd::Error::Unimplemented`] before 0.20; [`crate::lnd::Error::Denied`] if the
    /// macaroon lacks `DeleteCanceledInvoice`.
    pub async fn delete_cancelled_invoice(&self, hash: PaymentHash) -> Result<()> {
        let request = lnrpc::DelCanceledInvoiceReq { invoice_hash: hash.to_string() };
        let lnrpc::DelCanceledInvoiceResp {} = self.lnd.call(DELETE_INVOICE, &request).await?;
        Ok(())
    }
}
