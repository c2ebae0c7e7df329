//! The operations of the control socket on the ledger's channels and payments.

mod channels;
mod payments;

pub use channels::{Commands, reserve_msat};
pub(crate) use payments::pay_error;
