//! Serialises 32-byte hashes and secrets as hex, for use with `#[serde(with = "hex32")]`.

use debal_crypto::bytes::{decode_hex, encode_hex};
use debal_crypto::{LockHash, Secret};
use debal_types::PaymentSecret;
use serde::{Deserialize, Deserializer, Serializer, de::Error};

/// A type of 32 bytes.
pub trait Bytes32: Sized {
    /// Returns the bytes.
    fn bytes(&self) -> &[u8; 32];
    /// Wraps the bytes.
    fn from_bytes(bytes: [u8; 32]) -> Self;
}

impl Bytes32 for LockHash {
    fn bytes(&self) -> &[u8; 32] {
        self.as_bytes()
    }
    fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }
}

impl Bytes32 for Secret {
    fn bytes(&self) -> &[u8; 32] {
        self.expose()
    }
    fn from_bytes(bytes: [u8; 32]) -> Self {
        Self::new(bytes)
    }
}

impl Bytes32 for PaymentSecret {
    fn bytes(&self) -> &[u8; 32] {
        self.expose()
    }
    fn from_bytes(bytes: [u8; 32]) -> Self {
        Self::new(bytes)
    }
}

/// Writes the value as 64 hex digits.
pub fn serialize<T: Bytes32, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&encode_hex(value.bytes()))
}

/// Reads 64 hex digits. The error does not quote the text, which may be a secret.
pub fn deserialize<'de, T: Bytes32, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    let text = String::deserialize(from)?;
    decode_hex(&text).map(T::from_bytes).map_err(|_| D::Error::custom("not 64 hex digits"))
}
