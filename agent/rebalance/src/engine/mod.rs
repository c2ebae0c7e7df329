//! The payment engine: it sends one circular payment atomically. Start at [`pay::pay`].
//!
//! | module | job |
//! | --- | --- |
//! | [`pay`] | holds, sends, verifies, and then settles or fails back |
//! | [`verify`] | decides whether the preimage may be revealed |
//! | [`limits`], [`held`] | the balances and pending HTLCs that rule a payment out |
//! | [`splice`] | a channel while a splice is pending |
//! | [`failures`] | what a failed HTLC shows |
//! | [`journal`], [`recovery`] | record a payment before sending, and resolve it after a crash |
//! | [`moves`] | records the settled payments for accounting |
//! | [`payer`], [`node`] | the interface to a Lightning node, and its data |
//! | [`lnd`], [`cln`], [`simulated`] | implement that interface |

pub(crate) mod chain_sync;
pub mod cln;
pub mod failures;
pub mod held;
pub mod journal;
pub mod limits;
pub mod lnd;
pub mod moves;
pub mod node;
mod outcome;
pub mod pay;
pub mod payer;
pub mod recovery;
#[cfg(feature = "simulated")]
pub mod simulated;
pub mod splice;
pub(crate) mod stop;
pub mod verify;

pub use debal_types::ChannelId;
pub use outcome::{Outcome, Resolution};
pub use payer::{Payer, PayerError, PaymentHash, Preimage};
