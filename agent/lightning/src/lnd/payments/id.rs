//! Payment hashes, preimages and payment addresses.
//!
//! The last two are secrets with which a payment can be claimed or an invoice used up, so their
//! `Debug` output hides them.

use crate::lnd::convert::read_hex;
use crate::lnd::error::{Error, Result};
use crate::lnd::proto::lnrpc;
use debal_text::printable;
use std::fmt;
use std::str::FromStr;

/// A payment's hash; prints as 64 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PaymentHash(pub [u8; 32]);

impl PaymentHash {
    /// The request that looks up the invoice with this hash. `r_hash_str` is deprecated, but is set
    /// because the REST path contains it.
    pub(crate) fn lookup_request(self) -> lnrpc::PaymentHash {
        lnrpc::PaymentHash { r_hash_str: self.to_string(), r_hash: self.0.to_vec() }
    }
}

impl fmt::Display for PaymentHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for PaymentHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl FromStr for PaymentHash {
    type Err = Error;

    fn from_str(value: &str) -> Result<Self> {
        let wrong = || format!("{:?} is not a payment hash of 64 hex digits", printable(value, 80));
        read_hex(value).map(Self).ok_or_else(|| Error::Invalid(wrong()))
    }
}

macro_rules! secret {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq)]
        pub struct $name([u8; 32]);

        impl $name {
            /// Wraps the bytes.
            pub const fn new(bytes: [u8; 32]) -> Self {
                Self(bytes)
            }

            /// Returns the secret bytes.
            pub const fn expose(&self) -> &[u8; 32] {
                &self.0
            }

            /// Converts a field of a response; `None` unless it has 32 bytes.
            pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().map(Self).ok()
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(concat!(stringify!($name), "(..)"))
            }
        }
    };
}

secret! {
    /// The preimage of a payment hash.
    Preimage
}

secret! {
    /// The payment secret of BOLT 11, which the payer must include in the last hop.
    PaymentAddress
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_do_not_print_and_hashes_do() {
        assert_eq!(format!("{:?}", Preimage::new([7; 32])), "Preimage(..)");
        assert_eq!(format!("{:?}", PaymentAddress::new([7; 32])), "PaymentAddress(..)");
        let hash = "0b".repeat(32);
        assert_eq!(hash.parse::<PaymentHash>().unwrap().to_string(), hash);
        assert!("0b".parse::<PaymentHash>().is_err());
    }
}
