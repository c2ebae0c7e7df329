//! Prepares a network: its genesis file, configurations, ledger channels and lnd nodes.

mod beside;
mod channels;
mod files;
pub(super) mod lnd;

pub use beside::{Beside, LightningTable, bind_keys, lightning_table};
pub use channels::open_channels;
pub use files::{Layout, Settings, links, prepare, prepare_beside};
pub use lnd::{LndNodes, start_lnd};
