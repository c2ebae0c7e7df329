//! The node's coins and blocks, for swaps. **Its methods are a key to the on-chain wallet**, so it
//! is a client of its own. PSBTs are in base64, transactions and blocks in hex.

use crate::client::Cln;
use crate::error::Result;
use crate::method::{AllowList, Kind, MIB, Method, read};
use crate::socket::Limits;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;

const FUNDS: &str = "listfunds";
const ADDRESS: &str = "newaddr";
const PREPARE: &str = "txprepare";
const SIGN: &str = "signpsbt";
const CONVERT: &str = "setpsbtversion";
const DISCARD: &str = "txdiscard";
const PUBLISH: &str = "sendrawtransaction";
const BLOCK: &str = "getrawblockbyheight";
const SAVE: &str = "datastore";
const LIST: &str = "listdatastore";
const DELETE: &str = "deldatastore";
/// The datastore key under which recovery notes lie.
const NOTES: &str = "debal-swaps";

const fn write(name: &'static str) -> Method {
    Method { kind: Kind::Write, ..read(name, 8 * MIB, 2) }
}

static METHODS: [Method; 11] = [
    read(FUNDS, 64 * MIB, 2),
    write(ADDRESS),
    write(PREPARE),
    write(SIGN),
    read(CONVERT, 8 * MIB, 1),
    write(DISCARD),
    write(PUBLISH),
    read(BLOCK, 16 * MIB, 4),
    write(SAVE),
    read(LIST, 8 * MIB, 1),
    write(DELETE),
];

/// Names of the methods a [`Coins`] may call.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

/// A client of one node's wallet. Every call fails as those of [`Cln`] do.
#[derive(Debug)]
pub struct Coins {
    cln: Cln,
}

#[derive(Deserialize)]
struct Funds {
    outputs: Vec<Output>,
}

#[derive(Deserialize)]
struct Output {
    amount_msat: u64,
    status: String,
    reserved: bool,
}

#[derive(Deserialize)]
struct Address {
    bech32: String,
}

#[derive(Deserialize)]
struct Psbt {
    #[serde(alias = "signed_psbt")]
    psbt: String,
}

#[derive(Deserialize)]
struct Published {
    success: bool,
    #[serde(default)]
    errmsg: String,
}

#[derive(Deserialize)]
struct Block {
    block: Option<String>,
}

#[derive(Deserialize)]
struct Datastore {
    datastore: Vec<Stored>,
}

#[derive(Deserialize)]
struct Stored {
    string: Option<String>,
}

impl Coins {
    /// A client of the node behind a socket; nothing is dialled until something is asked.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Limits) -> Self {
        Self { cln: Cln::new(socket, limits).calling(AllowList(&METHODS)) }
    }

    /// Confirmed coins that are not reserved. The node guards its reserve for anchors itself.
    pub async fn spendable_sat(&self) -> Result<u64> {
        let funds: Funds = self.cln.call(FUNDS, json!({})).await?;
        let free = funds.outputs.iter().filter(|coin| coin.status == "confirmed" && !coin.reserved);
        Ok(free.map(|coin| coin.amount_msat / 1_000).fold(0, u64::saturating_add))
    }

    /// A new address.
    pub async fn address(&self) -> Result<String> {
        Ok(self.cln.call::<Address>(ADDRESS, json!({"addresstype": "bech32"})).await?.bech32)
    }

    /// A signed PSBT, version 0, that pays the address. Coins are reserved, nothing is published.
    pub async fn fund(&self, address: &str, sat: u64, sat_per_kw: u64) -> Result<String> {
        let words = json!({"outputs": [{address: sat}], "feerate": format!("{sat_per_kw}perkw")});
        let Psbt { psbt } = self.cln.call(PREPARE, words).await?;
        let Psbt { psbt } = self.cln.call(SIGN, json!({"psbt": psbt})).await?;
        Ok(self.cln.call::<Psbt>(CONVERT, json!({"psbt": psbt, "version": 0})).await?.psbt)
    }

    /// Frees the coins of such a transaction.
    pub async fn discard(&self, txid: &str) -> Result<()> {
        self.cln.call::<Value>(DISCARD, json!({"txid": txid})).await.map(drop)
    }

    /// Broadcasts a transaction; returns the objection of the chain's backend, if it has one.
    pub async fn publish(&self, transaction: &str) -> Result<Option<String>> {
        let words = json!({"tx": transaction, "allowhighfees": false});
        let Published { success, errmsg } = self.cln.call(PUBLISH, words).await?;
        Ok((!success).then_some(errmsg))
    }

    /// A block of the best chain, if the backend has it.
    pub async fn block(&self, height: u32) -> Result<Option<String>> {
        Ok(self.cln.call::<Block>(BLOCK, json!({"height": height})).await?.block)
    }

    /// Keeps a text in the node's datastore. Repeatable.
    pub async fn save_note(&self, id: &str, text: &str) -> Result<()> {
        let words = json!({"key": [NOTES, id], "string": text, "mode": "create-or-replace"});
        self.cln.call::<Value>(SAVE, words).await.map(drop)
    }

    /// All such texts.
    pub async fn notes(&self) -> Result<Vec<String>> {
        self.stored(&[NOTES]).await
    }

    /// Removes a text, if it exists.
    pub async fn delete_note(&self, id: &str) -> Result<()> {
        if self.stored(&[NOTES, id]).await?.is_empty() {
            return Ok(());
        }
        self.cln.call::<Value>(DELETE, json!({"key": [NOTES, id]})).await.map(drop)
    }

    async fn stored(&self, key: &[&str]) -> Result<Vec<String>> {
        let Datastore { datastore } = self.cln.call(LIST, json!({"key": key})).await?;
        Ok(datastore.into_iter().filter_map(|entry| entry.string).collect())
    }
}
