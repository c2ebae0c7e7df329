//! The node's on-chain wallet, which has one key and funds each channel from a single UTXO.

use bitcoin::absolute::LockTime;
use bitcoin::hashes::Hash as _;
use bitcoin::secp256k1::{All, Message, Secp256k1, SecretKey};
use bitcoin::sighash::{EcdsaSighashType, SighashCache};
use bitcoin::transaction::Version;
use bitcoin::{
    Amount, CompressedPublicKey, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Witness,
};
use debal_lightning::ldk::wire::{Coin, FUNDING_FEE_SAT};
use std::collections::HashSet;
use std::str::FromStr as _;
use std::sync::{Mutex, PoisonError};

/// Change up to this amount is added to the fee instead.
const DUST_SAT: u64 = 294;

pub(super) struct Wallet {
    key: SecretKey,
    secp: Secp256k1<All>,
    /// The UTXOs that a funding transaction already spends.
    reserved: Mutex<HashSet<OutPoint>>,
}

/// A signed transaction and its fee.
pub(super) struct Payment {
    pub(super) transaction: Transaction,
    pub(super) fee_sat: u64,
}

impl Wallet {
    pub(super) fn new(key: SecretKey) -> Self {
        Self { key, secp: Secp256k1::new(), reserved: Mutex::default() }
    }

    /// The script of the wallet's only address.
    pub(super) fn script(&self) -> ScriptBuf {
        let key = CompressedPublicKey(self.key.public_key(&self.secp));
        ScriptBuf::new_p2wpkh(&key.wpubkey_hash())
    }

    /// Pays `sat` to a script from the smallest unreserved coin that is large enough, or fails if
    /// there is none.
    pub(super) fn pay(
        &self,
        coins: &[Coin],
        script: ScriptBuf,
        sat: u64,
    ) -> Result<Payment, String> {
        let needed = sat.saturating_add(FUNDING_FEE_SAT);
        let mut reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        let parsed = coins
            .iter()
            .filter_map(|coin| Some((OutPoint::from_str(&coin.output).ok()?, coin.sat)));
        let candidates = parsed
            .filter(|(outpoint, value_sat)| *value_sat >= needed && !reserved.contains(outpoint));
        let Some((from, value_sat)) = candidates.min_by_key(|(_, value_sat)| *value_sat) else {
            return Err(format!(
                "no available UTXO of at least {needed} sat among the node's {} UTXOs; fund its \
                 wallet",
                coins.len()
            ));
        };

        let change_sat = value_sat.saturating_sub(needed);
        let mut output = vec![TxOut { value: Amount::from_sat(sat), script_pubkey: script }];
        if change_sat > DUST_SAT {
            output
                .push(TxOut { value: Amount::from_sat(change_sat), script_pubkey: self.script() });
        }
        let fee_sat =
            if change_sat > DUST_SAT { FUNDING_FEE_SAT } else { value_sat.saturating_sub(sat) };
        let transaction = self.sign(from, value_sat, output)?;
        reserved.insert(from);
        Ok(Payment { transaction, fee_sat })
    }

    fn sign(&self, from: OutPoint, sat: u64, output: Vec<TxOut>) -> Result<Transaction, String> {
        let input = TxIn {
            previous_output: from,
            script_sig: ScriptBuf::new(),
            sequence: Sequence::ENABLE_RBF_NO_LOCKTIME,
            witness: Witness::new(),
        };
        let version = Version::TWO;
        let lock_time = LockTime::ZERO;
        let mut transaction = Transaction { version, lock_time, input: vec![input], output };

        let hash = SighashCache::new(&transaction)
            .p2wpkh_signature_hash(0, &self.script(), Amount::from_sat(sat), EcdsaSighashType::All)
            .map_err(|error| error.to_string())?;
        let message = Message::from_digest(hash.to_byte_array());
        let signature = self.secp.sign_ecdsa(&message, &self.key);
        let signature = bitcoin::ecdsa::Signature::sighash_all(signature);
        let witness = Witness::p2wpkh(&signature, &self.key.public_key(&self.secp));
        if let Some(input) = transaction.input.first_mut() {
            input.witness = witness;
        }
        Ok(transaction)
    }

    /// The secp256k1 context, which sweeps use too.
    pub(super) const fn secp(&self) -> &Secp256k1<All> {
        &self.secp
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn coin(number: u32, sat: u64) -> Coin {
        Coin { output: format!("{}:{number}", "ab".repeat(32)), sat }
    }

    #[test]
    fn the_smallest_sufficient_coin_is_spent_and_then_reserved() {
        let wallet = Wallet::new(SecretKey::from_slice(&[7; 32]).unwrap());
        let coins = [coin(0, 9_000), coin(1, 5_400), coin(2, 5_399)];
        let first = wallet.pay(&coins, ScriptBuf::new(), 5_000).unwrap();
        assert_eq!((first.transaction.input[0].previous_output.vout, first.fee_sat), (1, 400));
        assert_eq!(first.transaction.output.len(), 1, "no change");
        let second = wallet.pay(&coins, ScriptBuf::new(), 5_000).unwrap();
        assert_eq!(second.transaction.output[1].value.to_sat(), 3_600);
        let refused = wallet.pay(&coins, ScriptBuf::new(), 5_000).err().unwrap();
        assert!(refused.contains("fund it"), "{refused}");
    }
}
