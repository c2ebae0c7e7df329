//! Reads the node's identity, on-chain fee rates and opening costs.
//!
//! [`Cln::get_info`] refuses a node that is older than [`Version::OLDEST_SUPPORTED`].

use crate::cln::client::Cln;
use crate::cln::error::{Error, Result};
use crate::cln::method::{FEE_RATES, GET_INFO, LIST_INCOME, LIST_PEER_CHANNELS};
use crate::cln::number::{Msat, is_key};
use crate::cln::version::Version;
use debal_text::printable;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(crate) const MAX_ALIAS_CHARS: usize = 64;

/// The node's identity and status, from `getinfo`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node's public key.
    pub node: String,
    /// The node's alias.
    pub alias: String,
    /// The node's version.
    pub version: Version,
    /// The version as the node writes it.
    pub version_text: String,
    /// The node's block height.
    pub block_height: u32,
    /// `bitcoin`, `testnet`, `signet` or `regtest`.
    pub network: String,
    /// Whether the node is synced to the chain.
    pub synced_to_chain: bool,
}

/// The on-chain fee that our wallet paid for one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opening {
    /// The transaction.
    pub txid: String,
    /// The total fee.
    pub fee_msat: u64,
}

#[derive(Deserialize)]
struct Info {
    id: String,
    #[serde(default)]
    alias: String,
    version: String,
    blockheight: u32,
    #[serde(default)]
    network: String,
    warning_bitcoind_sync: Option<String>,
    warning_lightningd_sync: Option<String>,
}

#[derive(Deserialize)]
struct Rates {
    perkw: PerKw,
}

#[derive(Deserialize)]
struct PerKw {
    #[serde(default)]
    estimates: Vec<Estimate>,
}

#[derive(Deserialize)]
struct Estimate {
    blockcount: u32,
    feerate: u32,
}

#[derive(Deserialize)]
struct Income {
    income_events: Vec<Event>,
}

#[derive(Deserialize)]
struct Event {
    tag: String,
    txid: Option<String>,
    debit_msat: Msat,
}

#[derive(Deserialize)]
struct ChannelKeys {
    channels: Vec<BTreeMap<String, serde::de::IgnoredAny>>,
}

impl Cln {
    /// The node's key, version and height.
    ///
    /// # Errors
    /// [`Error::TooOld`] before 24.02.
    pub async fn get_info(&self) -> Result<Identity> {
        let info: Info = self.call(GET_INFO, json!({})).await?;
        let version_text = printable(&info.version, 100);
        let since = Version::OLDEST_SUPPORTED;
        let version = match Version::parse(&info.version) {
            // A build from a shallow clone has no version number. It is treated as the oldest
            // supported version if it has the feature that we need from that version.
            None if self.reports_policies().await? => since,
            Some(version) if version >= since => version,
            _ => return Err(Error::TooOld { found: version_text, since }),
        };

        if !is_key(&info.id) {
            let what = "the node's public key is invalid".to_owned();
            return Err(Error::Protocol { method: GET_INFO, what });
        }
        let is_syncing = info.warning_bitcoind_sync.or(info.warning_lightningd_sync).is_some();
        Ok(Identity {
            node: info.id,
            alias: printable(&info.alias, MAX_ALIAS_CHARS),
            version,
            version_text,
            block_height: info.blockheight,
            network: printable(&info.network, 20),
            synced_to_chain: !is_syncing,
        })
    }

    /// Whether the node reports both policies of each channel. True if it has no channels.
    async fn reports_policies(&self) -> Result<bool> {
        let listed: ChannelKeys = self.call(LIST_PEER_CHANNELS, json!({})).await?;
        Ok(listed.channels.iter().all(|channel| channel.contains_key("updates")))
    }

    /// On-chain fee estimates by target in blocks, sat per 1,000 weight.
    pub async fn fee_rates(&self) -> Result<BTreeMap<u32, u32>> {
        let rates: Rates = self.call(FEE_RATES, json!({"style": "perkw"})).await?;
        Ok(rates
            .perkw
            .estimates
            .iter()
            .map(|estimate| (estimate.blockcount, estimate.feerate))
            .collect())
    }

    /// The on-chain fees of all our transactions. The response has an entry for every forward, and
    /// blocks a busy node while it is built, so prefer [`Cln::openings_between`].
    ///
    /// # Errors
    /// [`Error::Unimplemented`] if the bookkeeper plugin is off.
    pub async fn openings(&self) -> Result<Vec<Opening>> {
        self.onchain_fees(json!({"consolidate_fees": true})).await
    }

    /// The on-chain fees of our transactions between two Unix seconds.
    ///
    /// # Errors
    /// The errors of [`Cln::openings`].
    pub async fn openings_between(&self, from_s: u64, to_s: u64) -> Result<Vec<Opening>> {
        let span = json!({"consolidate_fees": true, "start_time": from_s, "end_time": to_s});
        self.onchain_fees(span).await
    }

    async fn onchain_fees(&self, params: Value) -> Result<Vec<Opening>> {
        let income: Income = self.call(LIST_INCOME, params).await?;
        let mut paid: BTreeMap<String, u64> = BTreeMap::new();
        for event in income.income_events.iter().filter(|event| event.tag == "onchain_fee") {
            let Some(txid) = event.txid.as_deref().filter(|txid| txid.len() == 64) else {
                continue;
            };
            let sum = paid.entry(printable(txid, 64)).or_default();
            *sum = sum.saturating_add(event.debit_msat.0);
        }
        Ok(paid.into_iter().map(|(txid, fee_msat)| Opening { txid, fee_msat }).collect())
    }
}
