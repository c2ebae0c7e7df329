//! The swap contract as `docs/v1/swaps.md` gives it, written independently of `debal-swap`.
//!
//! Dishonest peers build their transactions from it, and the chain checks every spend against it.

use bitcoin::absolute::LockTime;
use bitcoin::opcodes::all::{
    OP_CHECKSIG, OP_CHECKSIGVERIFY, OP_CLTV, OP_ELSE, OP_ENDIF, OP_EQUALVERIFY, OP_IF, OP_SHA256,
    OP_SIZE,
};
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, SecretKey};
use bitcoin::sighash::{EcdsaSighashType, SighashCache};
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, Script, ScriptBuf, Transaction, TxIn, TxOut, Witness, ecdsa};
use debal_protocol::Secret;
use debal_swap::{Key, Terms};

pub(super) const TIMEOUT_BLOCKS: u32 = 1_008;
pub(super) const EXPIRY_BLOCKS: u32 = 144;

/// The three ways to spend a contract, each beside the spender's own key.
pub(super) enum Path<'a> {
    Preimage(&'a Secret),
    SellersKey(&'a Secret),
    Timeout,
}

#[derive(Clone, Copy)]
pub(super) struct Contract {
    pub(super) terms: Terms,
    pub(super) seller: Key,
}

fn key_bytes(key: Key) -> [u8; 33] {
    let (parity, x): (u8, [u8; 32]) = key.into();
    let mut bytes = [parity; 33];
    bytes[1..].copy_from_slice(&x);
    bytes
}

impl Contract {
    pub(super) const fn timeout(&self) -> u32 {
        self.terms.since.0 + TIMEOUT_BLOCKS
    }

    #[rustfmt::skip]
    fn script(&self) -> ScriptBuf {
        let (buyer, seller) = (key_bytes(self.terms.buyer), key_bytes(self.seller));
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
                    .push_int(self.timeout().into()).push_opcode(OP_CLTV)
                .push_opcode(OP_ENDIF)
            .push_opcode(OP_ENDIF)
            .into_script()
    }

    pub(super) fn output(&self) -> TxOut {
        let value = Amount::from_sat(self.terms.amount_sat + self.terms.sweep_sat);
        TxOut { value, script_pubkey: self.script().to_p2wsh() }
    }

    /// Spends `coin`, which holds `value`, to one output.
    pub(super) fn spend(
        &self,
        (coin, value): (OutPoint, Amount),
        to: TxOut,
        own_key: &Secret,
        path: &Path,
    ) -> Option<Transaction> {
        let lock_time = if matches!(path, Path::Timeout) { self.timeout() } else { 0 };
        let sequence = bitcoin::Sequence::ENABLE_RBF_NO_LOCKTIME;
        let mut spend = Transaction {
            version: Version::TWO,
            lock_time: LockTime::from_consensus(lock_time),
            input: vec![TxIn { previous_output: coin, sequence, ..TxIn::default() }],
            output: vec![to],
        };
        let script = self.script();
        let digest = sighash(&spend, &script, value)?;
        let sign = |key: &Secret| {
            let key = SecretKey::from_slice(key.expose()).ok()?;
            let signature = Secp256k1::signing_only().sign_ecdsa(&digest, &key);
            Some(ecdsa::Signature::sighash_all(signature).to_vec())
        };
        let mut items = match path {
            Path::Preimage(preimage) => vec![sign(own_key)?, preimage.expose().to_vec(), vec![1]],
            Path::SellersKey(key) => vec![sign(key)?, vec![1], sign(own_key)?, vec![]],
            Path::Timeout => vec![vec![], sign(own_key)?, vec![]],
        };
        items.push(script.into_bytes());
        spend.input[0].witness = Witness::from_slice(&items);
        Some(spend)
    }
}

fn sighash(spend: &Transaction, script: &Script, value: Amount) -> Option<Message> {
    let mut cache = SighashCache::new(spend);
    cache.p2wsh_signature_hash(0, script, value, EcdsaSighashType::All).ok().map(Message::from)
}

/// `Some` if the first input of `spend` satisfies the contract of `output`.
pub(super) fn verify(spend: &Transaction, output: &TxOut) -> Option<()> {
    let items: Vec<&[u8]> = spend.input.first()?.witness.iter().collect();
    let (script, items) = items.split_last()?;
    let script = Script::from_bytes(script);
    let steps: Vec<_> = script.instructions().flatten().collect();
    let pushes: Vec<&[u8]> =
        steps.iter().filter_map(|step| Some(step.push_bytes()?.as_bytes())).collect();
    let [_, hash, seller, buyer, _, timeout] = pushes[..] else { return None };
    let digest = sighash(spend, script, output.value)?;
    let signed = |signature: &[u8], key: &[u8]| {
        let signature = ecdsa::Signature::from_slice(signature).ok()?.signature;
        let key = PublicKey::from_slice(key).ok()?;
        Secp256k1::verification_only().verify_ecdsa(&digest, &signature, &key).ok()
    };
    let opens = match *items {
        [signature, preimage, [1]] => {
            signed(signature, seller)?;
            Secret::new(preimage.try_into().ok()?).lock_hash().0 == hash
        }
        [sellers, [1], buyers, []] => signed(sellers, seller).and(signed(buyers, buyer)).is_some(),
        [[], signature, []] => {
            signed(signature, buyer)?;
            let timeout = bitcoin::script::read_scriptint(timeout).ok()?;
            i64::from(spend.lock_time.to_consensus_u32()) >= timeout
        }
        _ => false,
    };
    (opens && script.to_p2wsh() == output.script_pubkey).then_some(())
}
