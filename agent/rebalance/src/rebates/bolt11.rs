//! Parses an invoice's payment secret and final CLTV delta, to pay it over an explicit route.
//!
//! The node has already verified the invoice, but our lnd client lacks these fields.

use crate::engine::node::{Error, Result};

const ALPHABET: &str = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
/// The characters of a BOLT 11 invoice's timestamp, which precedes the tagged fields.
const HEAD: usize = 7;
/// The characters of a BOLT 11 invoice's signature and checksum, which follow the tagged fields.
const TAIL: usize = 104 + 6;
const PAYMENT_SECRET: u8 = 16;
const MIN_FINAL_CLTV_DELTA: u8 = 24;
/// BOLT 11's default for an invoice without `min_final_cltv_expiry_delta`.
const DEFAULT_FINAL_CLTV_DELTA: u32 = 18;

/// The payment secret and final CLTV delta that an invoice requires.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FinalHop {
    pub(super) secret: [u8; 32],
    pub(super) cltv_delta: u32,
}

impl FinalHop {
    pub(super) fn of(invoice: &str) -> Result<Self> {
        Self::read(invoice).ok_or(Error::Refused("the invoice has no payment secret".to_owned()))
    }

    fn read(invoice: &str) -> Option<Self> {
        let (_, data) = invoice.rsplit_once('1')?;
        let digit = |letter| u8::try_from(ALPHABET.find(letter)?).ok();
        let digits: Vec<u8> = data.chars().map(digit).collect::<Option<_>>()?;

        let mut fields = digits.get(HEAD..digits.len().checked_sub(TAIL)?)?;
        let mut secret = None;
        let mut cltv_delta = None;
        while let [kind, high, low, rest @ ..] = fields {
            let value;
            (value, fields) = rest.split_at_checked(usize::from(*high) * 32 + usize::from(*low))?;
            match *kind {
                PAYMENT_SECRET if value.len() == 52 => secret = secret.or(Some(bytes(value))),
                MIN_FINAL_CLTV_DELTA => cltv_delta = cltv_delta.or(Some(number(value))),
                _ => {}
            }
        }
        Some(Self { secret: secret?, cltv_delta: cltv_delta.unwrap_or(DEFAULT_FINAL_CLTV_DELTA) })
    }
}

fn number(digits: &[u8]) -> u32 {
    digits.iter().fold(0_u32, |sum, digit| sum.saturating_mul(32).saturating_add((*digit).into()))
}

fn bytes(digits: &[u8]) -> [u8; 32] {
    let bit = |place: usize| digits.get(place / 5).map_or(0, |digit| digit >> (4 - place % 5) & 1);
    std::array::from_fn(|byte| (0..8).fold(0, |sum, place| sum << 1 | bit(byte * 8 + place)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invoice(fields: &str) -> String {
        format!("lnbcrt10n1{}{fields}{}", "q".repeat(HEAD), "q".repeat(TAIL))
    }

    #[test]
    fn the_secret_and_the_delta_are_read_among_other_fields() {
        // 32 bytes of 0x11, as in the examples of BOLT 11.
        let secret = format!("sp5{}zygs", "zyg3".repeat(12));
        let read = |fields: &str| FinalHop::read(&invoice(fields));

        let expected = |cltv_delta| Some(FinalHop { secret: [0x11; 32], cltv_delta });
        assert_eq!(read(&format!("dqzqq{secret}cqzzs")), expected(80));
        assert_eq!(read(&secret), expected(18));
        assert_eq!([read("cqzzs"), read("sp5zyg3"), FinalHop::read("lnbc1qq")], [None, None, None]);
    }
}
