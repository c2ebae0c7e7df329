//! Reads fields of a BOLT 11 invoice, without a call to the node or a permission for one.
//!
//! Only the checksum and the syntax are checked here. The node that pays an invoice decides whether
//! it is valid.

use debal_types::NodeKey;
use lightning_invoice::{DEFAULT_MIN_FINAL_CLTV_EXPIRY_DELTA, SignedRawBolt11Invoice};

/// The values that an invoice requires in the last hop of an explicit route.
#[derive(PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub struct FinalHop {
    /// The payment secret.
    pub secret: [u8; 32],
    /// The minimum CLTV delta, in blocks.
    pub cltv_delta: u32,
}

/// Recovers the key that signed an invoice. `None` if the invoice is malformed.
pub fn payee(invoice: &str) -> Option<NodeKey> {
    let signed: SignedRawBolt11Invoice = invoice.parse().ok()?;
    Some(NodeKey(signed.recover_payee_pub_key().ok()?.serialize()))
}

/// Reads the requirements on the last hop. `None` if the invoice is malformed or has no payment
/// secret.
pub fn final_hop(invoice: &str) -> Option<FinalHop> {
    let signed: SignedRawBolt11Invoice = invoice.parse().ok()?;
    let cltv_delta = signed
        .min_final_cltv_expiry_delta()
        .map_or(DEFAULT_MIN_FINAL_CLTV_EXPIRY_DELTA, |delta| delta.0);

    Some(FinalHop {
        secret: signed.payment_secret()?.0,
        cltv_delta: u32::try_from(cltv_delta).unwrap_or(u32::MAX),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bitcoin::bech32::{Bech32, Fe32, Fe32IterExt as _, Hrp};

    /// An invoice with these tagged fields and a valid checksum. Its timestamp and its signature
    /// are zero.
    fn with_fields(fields: &str) -> String {
        let data = format!("{}{fields}{}", "q".repeat(7), "q".repeat(104));
        let prefix = Hrp::parse("lnbcrt10n").unwrap();
        let digits = data.chars().map(|letter| Fe32::from_char(letter).unwrap());
        digits.with_checksum::<Bech32>(&prefix).chars().collect()
    }

    #[test]
    fn the_secret_and_the_delta_are_read_among_other_fields() {
        // 32 bytes of 0x11, as in the examples of BOLT 11.
        let secret = format!("sp5{}zygs", "zyg3".repeat(12));
        let read = |fields: &str| final_hop(&with_fields(fields));

        let expected = |cltv_delta| Some(FinalHop { secret: [0x11; 32], cltv_delta });
        assert_eq!(read(&format!("dqzqq{secret}cqzzs")), expected(80));
        assert_eq!(read(&secret), expected(18));
        assert_eq!(read(&format!("{secret}cqgllllllll")), expected(u32::MAX));
        assert_eq!([read("cqzzs"), read("sp5zyg3"), final_hop("lnbc1qq")], [None, None, None]);
    }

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
        assert_eq!(payee(&invoice.replace("2500u", "2501u")), None, "the checksum is wrong");
        assert_eq!(["", "lnbc1qq", "lnbc1\u{e9}"].map(payee), [None; 3]);
    }
}
