//! The clients that send payments and hold HTLCs.
//!
//! [`crate::cln::Cln`] cannot pay. [`circular`] sends circular payments, and [`rebates`] pays
//! invoices. Core Lightning has no hold invoices, so two plugins hold incoming HTLCs. [`Payments`]
//! calls them; see [`Payments::holders`].

mod channel;
pub mod circular;
mod holder;
mod layers;
mod method;
pub mod rebates;
pub mod splice;
mod update;

pub(crate) use channel::spendable_msat;
pub use channel::{ChannelReading, LastHop, Liquidity, OpenChannel, OpenHtlc};
pub use holder::{Held, HeldState, Holder, Leg};
pub use layers::Constraint;
pub use method::allow_list;
pub use update::ChannelUpdate;

use crate::cln::client::{Cln, Timeouts};
use crate::cln::error::{Error, Result};
use crate::cln::info::Identity;
use debal_text::printable;
use method::{LIST_CONFIGS, PAYMENTS, SIGN_MESSAGE};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The size limit of a message to sign, in bytes.
const MAX_MESSAGE_BYTES: usize = 4_096;

/// A client of one node that holds HTLCs, reads channels and signs messages.
#[derive(Debug)]
pub struct Payments {
    cln: Cln,
}

#[derive(Deserialize)]
struct Signed {
    zbase: String,
}

impl Payments {
    /// Creates a client for the node's socket, without connecting.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Timeouts) -> Self {
        Self { cln: Cln::new(socket, limits).with_allow_list(PAYMENTS) }
    }

    /// The node's key, version and height.
    ///
    /// # Errors
    /// [`Error::TooOld`] before 24.02.
    pub async fn get_info(&self) -> Result<Identity> {
        self.cln.get_info().await
    }

    /// Signs a message with the node's key, as `lightning-cli signmessage` does.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an empty or very long message.
    pub async fn sign_message(&self, message: &str) -> Result<String> {
        if message.is_empty() || message.len() > MAX_MESSAGE_BYTES {
            return Err(Error::Invalid("a message to sign must have 1 to 4,096 bytes".into()));
        }
        let signed: Signed = self.cln.call(SIGN_MESSAGE, json!({"message": message})).await?;
        Ok(printable(&signed.zbase, 200))
    }

    /// The node's `cltv-delta`, in blocks. lightningd force-closes a channel if an incoming HTLC
    /// that we have claimed is still pending `cltv-delta / 2` blocks before its expiry.
    pub async fn cltv_delta(&self) -> Result<u32> {
        let response: Value = self.cln.call(LIST_CONFIGS, json!({"config": "cltv-delta"})).await?;
        let delta = response.pointer("/configs/cltv-delta/value_int").and_then(Value::as_u64);
        delta.and_then(|delta| u32::try_from(delta).ok()).ok_or_else(|| Error::Protocol {
            method: LIST_CONFIGS,
            what: "cltv-delta is missing".to_owned(),
        })
    }

    /// Seconds after which lightningd's autoclean deletes successful payments; `None` if it never
    /// does.
    pub async fn payment_retention_s(&self) -> Result<Option<u64>> {
        let name = "autoclean-succeededpays-age";
        let response: Value = match self.cln.call(LIST_CONFIGS, json!({"config": name})).await {
            Ok(response) => response,
            // The plugin is disabled.
            Err(Error::Refused { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        let age = response.pointer(&format!("/configs/{name}/value_int")).and_then(Value::as_u64);
        Ok(age.filter(|seconds| *seconds > 0))
    }

    /// The paths of the plugins without which lightningd refuses to run.
    pub(crate) async fn important_plugins(&self) -> Result<Vec<String>> {
        let name = "important-plugin";
        let response: Value = match self.cln.call(LIST_CONFIGS, json!({"config": name})).await {
            Ok(response) => response,
            // The option is not set.
            Err(Error::Refused { .. }) => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let config = response.pointer(&format!("/configs/{name}"));
        let values = config.and_then(|config| config.get("values_str")?.as_array());
        let paths = values.into_iter().flatten().filter_map(Value::as_str);
        Ok(paths.map(|path| printable(path, 4_096)).collect())
    }
}
