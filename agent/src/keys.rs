//! A Lightning node's key, in the form that the configuration and the data directory store.

pub(crate) use debal_htlc::{KeyBinding, LightningKey};
