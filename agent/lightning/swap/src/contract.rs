//! The output on the chain: its terms, its script, and the three ways to spend it.

use crate::error::{Result, invalid};
use bitcoin::absolute::LockTime;
use bitcoin::opcodes::all::{
    OP_CHECKSIG, OP_CHECKSIGVERIFY, OP_CLTV, OP_ELSE, OP_ENDIF, OP_EQUALVERIFY, OP_IF, OP_SHA256,
    OP_SIZE,
};
use bitcoin::secp256k1::{PublicKey, Secp256k1, SecretKey};
use bitcoin::sighash::{EcdsaSighashType, SighashCache};
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Witness};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, LockHash, Msat, Secret};
use serde::{Deserialize, Serialize};

/// Weight of the heaviest spend, to the longest usual script.
pub(crate) const SPEND_WEIGHT: u64 = 688;

/// The fee of a transaction of this weight.
pub(crate) const fn fee_sat(weight: u64, sat_per_kw: u64) -> u64 {
    weight.saturating_mul(sat_per_kw).div_ceil(1_000)
}

/// A public key that serves one swap. Only points of the curve can be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(u8, [u8; 32])", into = "(u8, [u8; 32])")]
pub struct Key(PublicKey);

impl Key {
    /// The public half of a private key.
    ///
    /// # Errors
    /// The bytes are no private key.
    pub fn of(secret: &Secret) -> Result<Self> {
        Ok(Self(private(secret)?.public_key(&Secp256k1::signing_only())))
    }
}

impl TryFrom<(u8, [u8; 32])> for Key {
    type Error = bitcoin::secp256k1::Error;

    fn try_from((parity, x): (u8, [u8; 32])) -> std::result::Result<Self, Self::Error> {
        PublicKey::from_slice(&[[parity].as_slice(), &x].concat()).map(Self)
    }
}

impl From<Key> for (u8, [u8; 32]) {
    fn from(key: Key) -> Self {
        let [parity, x @ ..] = key.0.serialize();
        (parity, x)
    }
}

fn private(secret: &Secret) -> Result<SecretKey> {
    SecretKey::from_slice(secret.expose()).map_err(invalid)
}

/// A new preimage or private key.
pub(crate) fn random() -> Result<Secret> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(invalid)?;
    Ok(Secret::new(bytes))
}

/// What a buyer asks for. All deadlines follow from one height, so none can be bargained down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// Locks both the coins and the payment, and names the swap.
    pub hash: LockHash,
    /// The channel that is refilled.
    pub channel: ChannelId,
    /// What the seller pays over it.
    pub amount_sat: u64,
    /// What the buyer locks beyond that, for the seller's sweep.
    pub sweep_sat: u64,
    /// The buyer's height when it asked.
    pub since: Height,
    /// The buyer's key.
    pub buyer: Key,
}

impl Terms {
    /// The seller pays until here. Half a day, because lnd keeps the invoice for one.
    pub(crate) const fn pay_by(&self) -> Height {
        self.since.plus(72)
    }

    /// The payment's HTLC expires here: by then the seller has the preimage or its balance.
    pub(crate) const fn expiry(&self) -> Height {
        self.since.plus(144)
    }

    /// From here the buyer can take the coins back alone, so a seller has six days to sweep.
    pub(crate) const fn timeout(&self) -> Height {
        self.since.plus(1_008)
    }

    /// From here nobody waits any longer for a preimage, or for coins that were never seen.
    pub(crate) const fn give_up(&self) -> Height {
        self.timeout().plus(1_008)
    }

    pub(crate) const fn amount_msat(&self) -> Msat {
        Msat(self.amount_sat.saturating_mul(1_000))
    }

    pub(crate) const fn locked_sat(&self) -> u64 {
        self.amount_sat.saturating_add(self.sweep_sat)
    }
}

/// What opens the output, besides the spender's own key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Unlock {
    /// For the seller.
    Preimage(Secret),
    /// For the buyer, at once. It is a branch of its own: were the buyer to use the seller's, its
    /// transaction would show the preimage, and the seller could replace it.
    SellersKey(Secret),
    /// For the buyer, alone.
    Timeout,
}

/// Terms that a seller has agreed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Contract {
    pub(crate) terms: Terms,
    pub(crate) seller: Key,
}

impl Contract {
    #[rustfmt::skip]
    fn script(&self) -> ScriptBuf {
        let (buyer, seller) = (self.terms.buyer.0.serialize(), self.seller.0.serialize());
        ScriptBuf::builder()
            .push_opcode(OP_IF)
                .push_opcode(OP_SIZE).push_int(32).push_opcode(OP_EQUALVERIFY)
                .push_opcode(OP_SHA256).push_slice(self.terms.hash.0).push_opcode(OP_EQUALVERIFY)
                .push_slice(seller).push_opcode(OP_CHECKSIG)
            .push_opcode(OP_ELSE)
                .push_slice(buyer).push_opcode(OP_CHECKSIGVERIFY)
                .push_opcode(OP_IF)
                    .push_slice(seller).push_opcode(OP_CHECKSIG)
                .push_opcode(OP_ELSE)
                    .push_int(self.terms.timeout().0.into()).push_opcode(OP_CLTV)
                .push_opcode(OP_ENDIF)
            .push_opcode(OP_ENDIF)
            .into_script()
    }

    pub(crate) fn output(&self) -> TxOut {
        let value = Amount::from_sat(self.terms.locked_sat());
        TxOut { value, script_pubkey: self.script().to_p2wsh() }
    }

    /// Spends `coin` to one output; the rest is the fee.
    pub(crate) fn spend(
        &self,
        coin: OutPoint,
        to: TxOut,
        own_key: &Secret,
        unlock: &Unlock,
    ) -> Result<Transaction> {
        let lock_time = match unlock {
            Unlock::Timeout => LockTime::from_height(self.terms.timeout().0).map_err(invalid)?,
            _ => LockTime::ZERO,
        };
        let sequence = Sequence::ENABLE_RBF_NO_LOCKTIME;
        let input = TxIn { previous_output: coin, sequence, ..TxIn::default() };
        let (version, output) = (Version::TWO, vec![to]);
        let unsigned = Transaction { version, lock_time, input: vec![input.clone()], output };
        let script = self.script();
        let digest = SighashCache::new(&unsigned)
            .p2wsh_signature_hash(0, &script, self.output().value, EcdsaSighashType::All)
            .map_err(invalid)?;
        let sign = |key: &Secret| -> Result<Vec<u8>> {
            let signature = Secp256k1::signing_only().sign_ecdsa(&digest.into(), &private(key)?);
            Ok(bitcoin::ecdsa::Signature::sighash_all(signature).to_vec())
        };
        let (own, yes, no): (_, &[u8], &[u8]) = (sign(own_key)?, &[1], &[]);
        let mut witness = match unlock {
            Unlock::Preimage(preimage) => Witness::from_slice(&[&*own, preimage.expose(), yes]),
            Unlock::SellersKey(key) => Witness::from_slice(&[&*sign(key)?, yes, &own, no]),
            Unlock::Timeout => Witness::from_slice(&[no, &own, no]),
        };
        witness.push(script);
        Ok(Transaction { input: vec![TxIn { witness, ..input }], ..unsigned })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn contract() -> Contract {
        let [buyer, seller] = [1, 2].map(|byte| Key::of(&Secret::new([byte; 32])).unwrap());
        let (hash, channel, since) = (LockHash([3; 32]), ChannelId(4), Height(900_000));
        let terms = Terms { hash, channel, amount_sat: 400_000, sweep_sat: 650, since, buyer };
        Contract { terms, seller }
    }

    /// Open swaps of a released agent are found and spent by exactly this script.
    #[test]
    fn the_script_is_the_one_of_the_manual() {
        let contract = contract();
        let (buyer, seller, hash) = (contract.terms.buyer.0, contract.seller.0, "03".repeat(32));
        let script = format!(
            "IF SIZE PUSHBYTES_1 20 EQUALVERIFY SHA256 PUSHBYTES_32 {hash} EQUALVERIFY \
             PUSHBYTES_33 {seller} CHECKSIG ELSE PUSHBYTES_33 {buyer} CHECKSIGVERIFY \
             IF PUSHBYTES_33 {seller} CHECKSIG ELSE PUSHBYTES_3 90bf0d CLTV ENDIF ENDIF"
        );
        assert_eq!(contract.script().to_asm_string().replace("OP_", ""), script);
    }

    #[test]
    fn no_spend_is_heavier_than_what_is_paid_for() {
        let (contract, key) = (contract(), Secret::new([1; 32]));
        let all = [Unlock::Preimage(key.clone()), Unlock::SellersKey(key.clone()), Unlock::Timeout];
        for unlock in all {
            let spend = contract.spend(OutPoint::null(), contract.output(), &key, &unlock);
            let weight = spend.unwrap().weight().to_wu();
            assert!(weight <= SPEND_WEIGHT, "{unlock:?}: {weight}");
        }
    }
}
