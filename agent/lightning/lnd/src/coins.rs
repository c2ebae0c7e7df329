//! The node's coins and blocks, for swaps. **Its rights are a key to the on-chain wallet**, so it
//! is a client of its own. PSBTs, transactions and blocks pass as bytes.

use crate::client::Lnd;
use crate::config::Config;
use crate::error::{Error, Result};
use crate::permission::Permission::{InvoicesRead, OnchainRead};
use crate::permission::Route::Get;
use crate::permission::{AllowList, MIB, Method, large, read, write};
use crate::proto::{chainrpc, invoicesrpc, lnrpc, walletrpc};

const BALANCE: &str = "/lnrpc.Lightning/WalletBalance";
const ESTIMATE: &str = "/walletrpc.WalletKit/EstimateFee";
const ADDRESS: &str = "/walletrpc.WalletKit/NextAddr";
const FUND: &str = "/walletrpc.WalletKit/FundPsbt";
const SIGN: &str = "/walletrpc.WalletKit/FinalizePsbt";
const RELEASE: &str = "/walletrpc.WalletKit/ReleaseOutput";
const PUBLISH: &str = "/walletrpc.WalletKit/PublishTransaction";
const BLOCK_HASH: &str = "/chainrpc.ChainKit/GetBlockHash";
const BLOCK: &str = "/chainrpc.ChainKit/GetBlock";
const ADD_INVOICE: &str = "/invoicesrpc.Invoices/AddHoldInvoice";
const CANCEL_INVOICE: &str = "/invoicesrpc.Invoices/CancelInvoice";
const LIST_INVOICES: &str = "/lnrpc.Lightning/ListInvoices";

/// The longest expiry that lnd accepts.
const NOTE_EXPIRY_S: i64 = 365 * 86_400;
const INVOICES_PER_PAGE: u64 = 500;
/// Half a million open invoices.
const MAX_PAGES: u32 = 1_000;

static METHODS: [Method; 12] = [
    read(ESTIMATE, Get("/v2/wallet/estimatefee/{conf_target}"), OnchainRead, "fee rate for swaps"),
    read(BALANCE, Get("/v1/balance/blockchain"), OnchainRead, "UTXOs for swaps"),
    write(ADDRESS, "/v2/wallet/address/next", "addresses for sweeps"),
    large(write(FUND, "/v2/wallet/psbt/fund", "select UTXOs for a swap"), 8 * MIB, 2),
    large(write(SIGN, "/v2/wallet/psbt/finalize", "sign a swap's funding"), 8 * MIB, 2),
    write(RELEASE, "/v2/wallet/utxos/release", "release unused UTXOs"),
    write(PUBLISH, "/v2/wallet/tx", "publish fundings and sweeps"),
    read(BLOCK_HASH, Get("/v2/chainkit/blockhash"), OnchainRead, "find a block"),
    large(
        read(BLOCK, Get("/v2/chainkit/block"), OnchainRead, "watch for confirmations"),
        8 * MIB,
        4,
    ),
    write(ADD_INVOICE, "/v2/invoices/hodl", "store a swap's recovery note"),
    write(CANCEL_INVOICE, "/v2/invoices/cancel", "remove a swap's recovery note"),
    large(read(LIST_INVOICES, Get("/v1/invoices"), InvoicesRead, "recover swaps"), 64 * MIB, 2),
];

/// Full names of the methods a [`Coins`] may call, with what each is for.
pub fn allow_list() -> impl Iterator<Item = (&'static str, &'static str)> {
    METHODS.iter().map(|method| (method.name, method.purpose))
}

/// Coins that the wallet keeps for one transaction, for ten minutes.
#[derive(Default)]
pub struct Leases(Vec<walletrpc::UtxoLease>);

/// A client of one node's wallet. Every call fails as those of [`Lnd`] do.
pub struct Coins {
    lnd: Lnd,
}

impl Coins {
    /// Prepares a client; nothing is dialled yet.
    pub fn new(config: Config) -> Result<Self> {
        Lnd::calling(config, AllowList(&METHODS)).map(|lnd| Self { lnd })
    }

    async fn call<A: prost::Message + Default + 'static>(
        &self,
        name: &'static str,
        request: &impl prost::Message,
    ) -> Result<A> {
        self.lnd.call(name, request).await.map_err(|error| match error {
            // The usual advice names a coarse permission, which would not help here.
            Error::Denied { method, .. } => Error::Invalid(format!(
                "the macaroon does not allow {method}; see `debal permissions settle --swaps`"
            )),
            other => other,
        })
    }

    /// Confirmed coins less the reserve for anchor channels.
    pub async fn spendable_sat(&self) -> Result<u64> {
        Ok(self.above_reserve_sat().await?.unwrap_or(0))
    }

    /// The same, or `None` if they do not cover the reserve. Leased coins do not count.
    pub async fn above_reserve_sat(&self) -> Result<Option<u64>> {
        let coins: lnrpc::WalletBalanceResponse =
            self.call(BALANCE, &lnrpc::WalletBalanceRequest {}).await?;
        let free = coins.confirmed_balance.saturating_sub(coins.reserved_balance_anchor_chan);
        Ok(u64::try_from(free).ok())
    }

    /// What confirms within six blocks.
    pub async fn sat_per_kw(&self) -> Result<u64> {
        Ok(self.lnd.estimate_fee(6).await?.sat_per_kw)
    }

    /// A new address.
    pub async fn address(&self) -> Result<String> {
        let made: walletrpc::AddrResponse = self.call(ADDRESS, &walletrpc::AddrRequest {}).await?;
        Ok(made.addr)
    }

    /// Adds confirmed inputs and change to a PSBT.
    pub async fn fund(&self, psbt: Vec<u8>, sat_per_vbyte: u64) -> Result<(Vec<u8>, Leases)> {
        let request = walletrpc::FundPsbtRequest { psbt, sat_per_vbyte, min_confs: 1 };
        let funded: walletrpc::FundPsbtResponse = self.call(FUND, &request).await?;
        Ok((funded.funded_psbt, Leases(funded.locked_utxos)))
    }

    /// The signed transaction of a funded PSBT. It is not published.
    pub async fn sign(&self, funded_psbt: Vec<u8>) -> Result<Vec<u8>> {
        let signed: walletrpc::FinalizePsbtResponse =
            self.call(SIGN, &walletrpc::FinalizePsbtRequest { funded_psbt }).await?;
        Ok(signed.raw_final_tx)
    }

    /// Frees coins before their time.
    pub async fn release(&self, leases: Leases) -> Result<()> {
        for lease in leases.0 {
            let walletrpc::ReleaseOutputResponse {} = self.call(RELEASE, &lease).await?;
        }
        Ok(())
    }

    /// Broadcasts a transaction, under this label in the wallet's list.
    pub async fn publish(&self, transaction: Vec<u8>, label: &str) -> Result<()> {
        let request = walletrpc::Transaction { tx_hex: transaction, label: label.to_owned() };
        let walletrpc::PublishResponse { publish_error } = self.call(PUBLISH, &request).await?;
        if publish_error.is_empty() { Ok(()) } else { Err(Error::Invalid(publish_error)) }
    }

    /// A block of the best chain.
    pub async fn block(&self, height: u32) -> Result<Vec<u8>> {
        let request = chainrpc::GetBlockHashRequest { block_height: height.into() };
        let hash: chainrpc::BlockHash = self.call(BLOCK_HASH, &request).await?;
        let block: chainrpc::GetBlockResponse = self.call(BLOCK, &hash).await?;
        Ok(block.raw_block)
    }

    /// Keeps a text for a year as the memo of an invoice, which nobody can pay as long as `id` is
    /// secret. Unlike payments and cancelled invoices, lnd never deletes an open one. Repeatable.
    pub async fn save_note(&self, id: [u8; 32], text: &str) -> Result<()> {
        let request = invoicesrpc::AddHoldInvoiceRequest {
            memo: text.to_owned(),
            hash: id.to_vec(),
            expiry: NOTE_EXPIRY_S,
            value_msat: 1_000,
            ..Default::default()
        };
        let added = self.call::<invoicesrpc::AddHoldInvoiceResp>(ADD_INVOICE, &request).await;
        unless_refused_as(added.map(drop), "already exists")
    }

    /// The memos of all open invoices.
    pub async fn notes(&self) -> Result<Vec<String>> {
        let (mut memos, mut index_offset) = (Vec::new(), 0);
        for _ in 0..MAX_PAGES {
            let num_max_invoices = INVOICES_PER_PAGE;
            let request =
                lnrpc::ListInvoiceRequest { pending_only: true, index_offset, num_max_invoices };
            let page: lnrpc::ListInvoiceResponse = self.call(LIST_INVOICES, &request).await?;
            if page.invoices.is_empty() {
                return Ok(memos);
            }
            memos.extend(page.invoices.into_iter().map(|invoice| invoice.memo));
            index_offset = page.last_index_offset;
        }
        let limit = u64::from(MAX_PAGES) * INVOICES_PER_PAGE;
        Err(Error::Invalid(format!("the node has more than {limit} open invoices")))
    }

    /// Cancels the invoice of a note, if there is one.
    pub async fn delete_note(&self, id: [u8; 32]) -> Result<()> {
        let request = invoicesrpc::CancelInvoiceMsg { payment_hash: id.to_vec() };
        let cancelled = self.call::<invoicesrpc::CancelInvoiceResp>(CANCEL_INVOICE, &request).await;
        unless_refused_as(cancelled.map(drop), "unable to locate")
    }
}

/// lnd has no codes for these errors.
fn unless_refused_as(answer: Result<()>, harmless: &str) -> Result<()> {
    match answer {
        Err(error) if error.to_string().contains(harmless) => Ok(()),
        other => other,
    }
}
