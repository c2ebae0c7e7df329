//! Everything that serves only the embedded ledger of version 1 networks.
//!
//! An agent beside a Lightning node moves no funds and sets no fees through this module. Its public
//! items are released under `crate::v1::ledger::payments`, `crate::fees` and `crate::api`.

pub(crate) mod api;
pub(crate) mod fees;
pub mod payments;
