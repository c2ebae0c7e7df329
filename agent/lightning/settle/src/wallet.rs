//! The wallets of lnd and Core Lightning behind the port that swaps use.

use crate::{ClnNode, cln, lnd};
use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bitcoin::absolute::LockTime;
use bitcoin::consensus::encode::{deserialize, deserialize_hex, serialize, serialize_hex};
use bitcoin::hex::DisplayHex as _;
use bitcoin::transaction::Version;
use bitcoin::{Address, Block, Network, Psbt, ScriptBuf, Transaction, TxOut, Txid, Witness};
use debal_htlc::{Error, HtlcNode, Result};
use debal_lnd::coins::Leases;
use debal_protocol::htlc::Height;
use debal_swap::{Funding, Wallet};
use std::path::PathBuf;
use tokio::sync::Mutex;

fn refused(error: impl std::fmt::Display) -> Error {
    Error::Refused(error.to_string())
}

/// The node made the address itself, so it is one of its network.
fn script(address: &str) -> Result<ScriptBuf> {
    Ok(address.parse::<Address<_>>().map_err(refused)?.assume_checked().script_pubkey())
}

/// The wallet of one lnd.
pub struct LndWallet {
    coins: debal_lnd::coins::Coins,
    /// Of the newest funding: only that one is ever discarded.
    leased: Mutex<Option<(Txid, Leases)>>,
}

impl LndWallet {
    /// Nothing is dialled yet.
    ///
    /// # Errors
    /// [`debal_lnd::Error::Invalid`] without a usable address.
    pub fn new(config: debal_lnd::Config) -> debal_lnd::Result<Self> {
        let coins = debal_lnd::coins::Coins::new(config)?;
        Ok(Self { coins, leased: Mutex::default() })
    }
}

#[async_trait]
impl Wallet for LndWallet {
    async fn spendable_sat(&self) -> Result<u64> {
        self.coins.spendable_sat().await.map_err(lnd::port_error)
    }

    async fn sat_per_kw(&self) -> Result<u64> {
        self.coins.sat_per_kw().await.map_err(lnd::port_error)
    }

    async fn receive(&self) -> Result<ScriptBuf> {
        script(&self.coins.address().await.map_err(lnd::port_error)?)
    }

    async fn fund(&self, output: TxOut, sat_per_kw: u64) -> Result<Funding> {
        let (version, lock_time) = (Version::TWO, LockTime::ZERO);
        let wanted = Transaction { version, lock_time, input: Vec::new(), output: vec![output] };
        let wanted = Psbt::from_unsigned_tx(wanted).map_err(refused)?.serialize();
        let funded = self.coins.fund(wanted, sat_per_kw.div_ceil(250)).await;
        let (funded, leases) = funded.map_err(lnd::port_error)?;
        let fee = Psbt::deserialize(&funded).and_then(|psbt| psbt.fee()).map_err(refused)?;
        let signed = self.coins.sign(funded).await.map_err(lnd::port_error)?;
        let transaction: Transaction = deserialize(&signed).map_err(refused)?;
        *self.leased.lock().await = Some((transaction.compute_txid(), leases));
        Ok(Funding { transaction, fee_sat: fee.to_sat() })
    }

    async fn discard(&self, transaction: &Transaction) -> Result<()> {
        let leased = self.leased.lock().await.take_if(|(id, _)| *id == transaction.compute_txid());
        let leases = leased.map(|(_, leases)| leases).unwrap_or_default();
        self.coins.release(leases).await.map_err(lnd::port_error)
    }

    async fn publish(&self, transaction: &Transaction) -> Result<()> {
        self.coins.publish(serialize(transaction), "DEBAL swap").await.map_err(lnd::port_error)
    }

    async fn block(&self, height: Height) -> Result<Block> {
        deserialize(&self.coins.block(height.0).await.map_err(lnd::port_error)?).map_err(refused)
    }

    async fn has_confirmed(&self, sat: u64) -> Result<bool> {
        let free = self.coins.above_reserve_sat().await.map_err(lnd::port_error)?;
        Ok(free.is_some_and(|free| free >= sat))
    }

    async fn save_note(&self, id: [u8; 32], text: &str) -> Result<()> {
        self.coins.save_note(id, text).await.map_err(lnd::port_error)
    }

    async fn notes(&self) -> Result<Vec<String>> {
        self.coins.notes().await.map_err(lnd::port_error)
    }

    async fn delete_note(&self, id: [u8; 32]) -> Result<()> {
        self.coins.delete_note(id).await.map_err(lnd::port_error)
    }
}

/// The wallet of one Core Lightning node.
pub struct ClnWallet {
    node: ClnNode,
    coins: debal_cln::coins::Coins,
}

impl ClnWallet {
    /// Nothing is dialled yet.
    #[must_use]
    pub fn new(socket: PathBuf, limits: debal_cln::Limits) -> Self {
        let coins = debal_cln::coins::Coins::new(socket.clone(), limits);
        Self { node: ClnNode::new(socket, limits), coins }
    }
}

/// Core Lightning puts the signatures in place only when it publishes, which is too early for us.
fn finalized(psbt: Psbt) -> Option<Transaction> {
    let mut transaction = psbt.unsigned_tx;
    for (input, signed) in transaction.input.iter_mut().zip(psbt.inputs) {
        let spends = signed.witness_utxo?.script_pubkey;
        input.witness = match (signed.tap_key_sig, signed.partial_sigs.first_key_value()) {
            (Some(signature), _) => Witness::p2tr_key_spend(&signature),
            (_, Some((key, signature))) if spends.is_p2wpkh() => {
                Witness::p2wpkh(signature, &key.inner)
            }
            // Our share of a channel with anchors that the peer closed.
            (_, Some((_, signature))) if spends.is_p2wsh() => {
                Witness::from_slice(&[signature.to_vec(), signed.witness_script?.into()])
            }
            _ => return None,
        };
    }
    Some(transaction)
}

#[async_trait]
impl Wallet for ClnWallet {
    async fn spendable_sat(&self) -> Result<u64> {
        self.coins.spendable_sat().await.map_err(cln::port_error)
    }

    async fn sat_per_kw(&self) -> Result<u64> {
        self.node.fee_rate().await?.ok_or_else(|| refused("no fee estimate is available"))
    }

    async fn receive(&self) -> Result<ScriptBuf> {
        script(&self.coins.address().await.map_err(cln::port_error)?)
    }

    async fn fund(&self, output: TxOut, sat_per_kw: u64) -> Result<Funding> {
        let network = match self.node.info().await?.chain.as_str() {
            "mainnet" => Network::Bitcoin,
            other => other.parse().map_err(refused)?,
        };
        let address = Address::from_script(&output.script_pubkey, network).map_err(refused)?;
        let signed = self.coins.fund(&address.to_string(), output.value.to_sat(), sat_per_kw).await;
        let signed = BASE64_STANDARD.decode(signed.map_err(cln::port_error)?).map_err(refused)?;
        let psbt = Psbt::deserialize(&signed).map_err(refused)?;
        let (fee, unsigned) = (psbt.fee().map_err(refused)?, psbt.unsigned_tx.clone());
        let Some(transaction) = finalized(psbt) else {
            self.discard(&unsigned).await?;
            return Err(refused(
                "it selected a UTXO of an unsupported type; send it to a new address first",
            ));
        };
        Ok(Funding { transaction, fee_sat: fee.to_sat() })
    }

    async fn discard(&self, transaction: &Transaction) -> Result<()> {
        self.coins.discard(&transaction.compute_txid().to_string()).await.map_err(cln::port_error)
    }

    async fn publish(&self, transaction: &Transaction) -> Result<()> {
        let objection = self.coins.publish(&serialize_hex(transaction)).await;
        objection.map_err(cln::port_error)?.map_or(Ok(()), |why| Err(refused(why)))
    }

    async fn block(&self, height: Height) -> Result<Block> {
        let block = self.coins.block(height.0).await.map_err(cln::port_error)?;
        let block = block.ok_or_else(|| {
            refused(format!("block {} is not available from its backend", height.0))
        })?;
        deserialize_hex(&block).map_err(refused)
    }

    async fn save_note(&self, id: [u8; 32], text: &str) -> Result<()> {
        self.coins.save_note(&id.to_lower_hex_string(), text).await.map_err(cln::port_error)
    }

    async fn notes(&self) -> Result<Vec<String>> {
        self.coins.notes().await.map_err(cln::port_error)
    }

    async fn delete_note(&self, id: [u8; 32]) -> Result<()> {
        self.coins.delete_note(&id.to_lower_hex_string()).await.map_err(cln::port_error)
    }
}
