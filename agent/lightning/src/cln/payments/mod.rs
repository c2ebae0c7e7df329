//! The calls that move money, in a client of their own.
//!
//! [`crate::cln::Cln`] cannot pay; a [`Payments`] can, and cannot set a fee. It pays a direct peer
//! over one given channel and never twice under one hash: lightningd itself refuses that for
//! payments of one group. Core Lightning holds nothing by itself, so incoming HTLCs are held by two
//! programs inside it ([`Payments::holders`]).

pub mod around;
mod channel;
mod holder;
mod layers;
mod method;
mod outgoing;
pub mod rebates;
pub mod splice;
mod update;

pub(crate) use channel::spendable_msat;
pub use channel::{ChannelReading, Liquidity};
pub use channel::{LastHop, OpenChannel, OpenHtlc};
pub use holder::{Held, HeldState, Holder, Leg};
pub use layers::Constraint;
pub use method::allow_list;
pub use outgoing::{PaymentState, SendPay};
pub use update::ChannelUpdate;

use crate::cln::client::{Cln, Identity};
use crate::cln::error::{Error, Result};
use crate::cln::number::text;
use crate::cln::socket::Timeouts;
use method::{LIST_CONFIGS, PAYMENTS, SIGN_MESSAGE};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;

/// Longest message to sign.
const MAX_MESSAGE: usize = 4_096;

/// A client of one node that may pay.
#[derive(Debug)]
pub struct Payments {
    cln: Cln,
}

#[derive(Deserialize)]
struct Signed {
    zbase: String,
}

impl Payments {
    /// A client of the node behind a socket; nothing is dialled until something is asked.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Timeouts) -> Self {
        Self { cln: Cln::new(socket, limits).calling(PAYMENTS) }
    }

    /// Who the node is.
    ///
    /// # Errors
    /// [`Error::TooOld`] before 24.02; those of any read.
    pub async fn get_info(&self) -> Result<Identity> {
        self.cln.get_info().await
    }

    /// Sat per 1,000 weight units, by the blocks within which a transaction is to confirm.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn fee_rates(&self) -> Result<std::collections::BTreeMap<u32, u32>> {
        self.cln.fee_rates().await
    }

    /// Signs a message with the node's key, as `lightning-cli signmessage` does.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an empty or very long message; those of any read.
    pub async fn sign_message(&self, message: &str) -> Result<String> {
        if message.is_empty() || message.len() > MAX_MESSAGE {
            return Err(Error::Invalid("a message to sign must have 1 to 4,096 bytes".into()));
        }
        let signed: Signed = self.cln.call(SIGN_MESSAGE, json!({"message": message})).await?;
        Ok(text(&signed.zbase, 200))
    }

    /// The node's `cltv-delta`, in blocks. lightningd force-closes a channel when a claimed
    /// incoming HTLC is still in it half this many blocks before its expiry.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn cltv_delta(&self) -> Result<u32> {
        let answer: Value = self.cln.call(LIST_CONFIGS, json!({"config": "cltv-delta"})).await?;
        let delta = answer.pointer("/configs/cltv-delta/value_int").and_then(Value::as_u64);
        delta.and_then(|delta| u32::try_from(delta).ok()).ok_or_else(|| Error::Protocol {
            method: LIST_CONFIGS,
            what: "cltv-delta is missing".to_owned(),
        })
    }

    /// Seconds after which lightningd's autoclean deletes successful payments; `None` if it never
    /// does.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn payment_retention_s(&self) -> Result<Option<u64>> {
        let name = "autoclean-succeededpays-age";
        let answer: Value = match self.cln.call(LIST_CONFIGS, json!({"config": name})).await {
            Ok(answer) => answer,
            // The plugin is disabled.
            Err(Error::Refused { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        let age = answer.pointer(&format!("/configs/{name}/value_int")).and_then(Value::as_u64);
        Ok(age.filter(|seconds| *seconds > 0))
    }

    /// Files that lightningd cannot run without, by its configuration.
    ///
    /// # Errors
    /// Those of any read.
    pub(crate) async fn important_plugins(&self) -> Result<Vec<String>> {
        let name = "important-plugin";
        let answer: Value = match self.cln.call(LIST_CONFIGS, json!({"config": name})).await {
            Ok(answer) => answer,
            // It is not configured at all.
            Err(Error::Refused { .. }) => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let config = answer.pointer(&format!("/configs/{name}"));
        let values = config.and_then(|config| config.get("values_str")?.as_array());
        let paths = values.into_iter().flatten().filter_map(Value::as_str);
        Ok(paths.map(|path| text(path, 4_096)).collect())
    }
}
