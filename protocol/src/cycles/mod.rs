//! Forwarded cycles and their rebates. `protocol/spec` is normative.
//!
//! A cycle is one ordinary circular payment. One member, the opener, sends it and pays every
//! public fee; the other members' nodes and non-members only forward it. Lightning makes it atomic,
//! so this crate never handles the amount. It decides who consents to which cycle, and keeps the
//! accounts of the rebates by which the members share the cost.
//!
//! Each member runs two state machines. [`Epoch`] decides when to publish, plan and accept a plan;
//! [`Member`] decides on each cycle and rebate. Neither reads a clock, draws randomness or does IO.
//! The module [`participant`] connects the two, and is the place to start reading.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects
    )
)]

mod account;
mod announcements;
mod conduct;
mod cycle_limit;
pub mod demand;
mod epoch;
mod extension;
mod leader;
pub mod lending;
pub mod limits;
mod member;
mod message;
pub mod mutant;
mod node;
mod observation;
mod offers;
pub mod participant;
pub mod participation;
mod payload;
mod plan;
pub mod private;
pub mod refresh;
mod report;
mod state;
mod summary;
mod tag;
mod urgency;

#[cfg(test)]
mod tests;

pub use account::Balance;
pub use account::{SMALLEST_DUE_MSAT, rebate_fee_cap_msat};
pub use conduct::{PartyRole, Suspension};
pub use cycle_limit::CycleLimit;
pub use epoch::{Epoch, EpochEffect, EpochInput, EpochView, PlanRequest};
pub use extension::{Capabilities, Capability, Extension};
pub use leader::Leader;
pub use member::{
    Conditions, CreditLimits, Effect, Event, Input, InvoiceTerms, Member, OwnCycle, Step, Task,
};
pub use member::{PaybackRoom, RebatePayment};
pub use message::{Consent, Message, Statement};
pub use node::{ChannelState, Forward, NodeState};
pub use observation::Observation;
pub use offers::{LoneQuote, Offer, Offers};
pub use plan::{Cycle, CycleError, CycleId, Hop, Party, Plan, Scorer};
pub use report::{FeePolicy, HopFailure, Outcome, Refusal, RefusedChannels};
pub use state::{Attempt, Record};
pub use summary::{ChannelSummary, Credit, Summary, Tier, Tiers};
pub use tag::AmountTag;
pub use urgency::Urgency;

/// A payment hash.
pub type PaymentHash = [u8; 32];
