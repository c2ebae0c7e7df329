//! Finds the payee of a BOLT 11 invoice, without a call to the node or a permission for one.

use bitcoin::bech32::{Fe32, Fe32IterExt};
use bitcoin::hashes::{Hash, sha256};
use bitcoin::secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use bitcoin::secp256k1::{Message, Secp256k1};
use debal_types::NodeKey;

const CHECKSUM_CHARS: usize = 6;
const SIGNATURE_CHARS: usize = 104;

/// Pads the last byte with zero bits.
fn bytes(groups: &[Fe32]) -> Vec<u8> {
    let padded = groups.iter().copied().chain([Fe32::Q; 2]);
    padded.fes_to_bytes().take((groups.len() * 5).div_ceil(8)).collect()
}

/// The key that has signed an invoice. It does not validate the invoice.
#[must_use]
pub fn payee(invoice: &str) -> Option<NodeKey> {
    let (prefix, data) = invoice.rsplit_once('1')?;
    let groups: Vec<Fe32> = data.chars().map(Fe32::from_char).collect::<Result<_, _>>().ok()?;
    let (groups, _) = groups.split_last_chunk::<CHECKSUM_CHARS>()?;
    let (fields, signature) = groups.split_last_chunk::<SIGNATURE_CHARS>()?;

    let signature = bytes(signature);
    let (recovery_id, compact) = signature.split_last()?;
    let recovery_id = RecoveryId::from_i32((*recovery_id).into()).ok()?;
    let signature = RecoverableSignature::from_compact(compact, recovery_id).ok()?;

    let signed = [prefix.to_ascii_lowercase().into_bytes(), bytes(fields)].concat();
    let message = Message::from_digest(sha256::Hash::hash(&signed).to_byte_array());
    Some(NodeKey(
        Secp256k1::verification_only().recover_ecdsa(&message, &signature).ok()?.serialize(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_bolt_11_has_its_payee_in_either_case() {
        let invoice = "\
            lnbc2500u1pvjluezsp5zyg3zyg3zyg3zyg3zyg3zyg3zyg3zyg3zyg3zyg3zyg3zyg3zygspp5qqqsy\
            qcyq5rqwzqfqqqsyqcyq5rqwzqfqqqsyqcyq5rqwzqfqypqdq5xysxxatsyp3k7enxv4jsxqzpu9qrsg\
            quk0rl77nj30yxdy8j9vdx85fkpmdla2087ne0xh8nhedh8w27kyke0lp53ut353s06fv3qfegext0eh\
            0ymjpf39tuven09sam30g4vgpfna3rh";
        let key = "03e7156ae33b0a208d0744199163177e909e80176e55d97a2f221ede0f934dd9ad";
        for text in [invoice, &invoice.to_uppercase()] {
            assert_eq!(NodeKey(payee(text).unwrap().0).to_string(), key);
        }
        assert_eq!(["", "lnbc1qq", "lnbc1\u{e9}"].map(payee), [None; 3]);
    }
}
