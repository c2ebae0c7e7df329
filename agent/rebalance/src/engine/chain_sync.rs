//! Waiting for a node to catch up with the chain.
//!
//! A node that is behind judges expiries by an old height, so an HTLC can look safe and be expired.

use super::payer::{PayerError, Result};
use std::time::Duration;

/// The interval between polls of the node's chain sync. lnd is briefly unsynced after every block.
const PAUSE: Duration = Duration::from_millis(if cfg!(test) { 5 } else { 250 });
const POLLS: u32 = 20;

/// Returns once `synced` is true, or fails after a few seconds.
pub(crate) async fn wait<F: Future<Output = Result<bool>>>(synced: impl Fn() -> F) -> Result<()> {
    for _ in 0..POLLS {
        if synced().await? {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(PayerError::NotSynced)
}
