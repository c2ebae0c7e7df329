//! The node's coins and blocks, for swaps. **Its rights are a key to the on-chain wallet**, so it
//! is a client of its own. PSBTs, transactions and blocks pass as bytes.

use crate::client::Lnd;
use crate::config::Config;
use crate::error::{Error, Result};
use crate::permission::Permission::OnchainRead;
use crate::permission::Route::Get;
use crate::permission::{AllowList, MIB, Method, large, read, write};
use crate::proto::{chainrpc, lnrpc, walletrpc};

const BALANCE: &str = "/lnrpc.Lightning/WalletBalance";
const ESTIMATE: &str = "/walletrpc.WalletKit/EstimateFee";
const ADDRESS: &str = "/walletrpc.WalletKit/NextAddr";
const FUND: &str = "/walletrpc.WalletKit/FundPsbt";
const SIGN: &str = "/walletrpc.WalletKit/FinalizePsbt";
const RELEASE: &str = "/walletrpc.WalletKit/ReleaseOutput";
const PUBLISH: &str = "/walletrpc.WalletKit/PublishTransaction";
const BLOCK_HASH: &str = "/chainrpc.ChainKit/GetBlockHash";
const BLOCK: &str = "/chainrpc.ChainKit/GetBlock";

static METHODS: [Method; 9] = [
    read(ESTIMATE, Get("/v2/wallet/estimatefee/{conf_target}"), OnchainRead, "price of a swap"),
    read(BALANCE, Get("/v1/balance/blockchain"), OnchainRead, "coins for swaps"),
    write(ADDRESS, "/v2/wallet/address/next", "where swept coins go"),
    large(write(FUND, "/v2/wallet/psbt/fund", "pick coins for a swap"), 8 * MIB, 2),
    large(write(SIGN, "/v2/wallet/psbt/finalize", "sign its funding"), 8 * MIB, 2),
    write(RELEASE, "/v2/wallet/utxos/release", "free coins that were picked in vain"),
    write(PUBLISH, "/v2/wallet/tx", "publish fundings and sweeps"),
    read(BLOCK_HASH, Get("/v2/chainkit/blockhash"), OnchainRead, "find a block"),
    large(read(BLOCK, Get("/v2/chainkit/block"), OnchainRead, "see coins confirm"), 8 * MIB, 4),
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

    async fn call<A: prost::Message + Default>(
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
        let coins: lnrpc::WalletBalanceResponse =
            self.call(BALANCE, &lnrpc::WalletBalanceRequest {}).await?;
        let free = coins.confirmed_balance.saturating_sub(coins.reserved_balance_anchor_chan);
        Ok(u64::try_from(free).unwrap_or(0))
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
}
