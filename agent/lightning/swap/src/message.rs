//! What the two ends of a swap say to each other.
//!
//! They speak over their authenticated connection, and nobody relays, so nothing is signed.

use crate::contract::{Key, Terms};
use crate::error::{Refusal, Result, invalid};
use debal_protocol::htlc::PaymentSecret;
use debal_protocol::wire::codec;
use debal_protocol::{LockHash, Secret};
use serde::{Deserialize, Serialize};

/// No envelope of the core begins like this; an agent without swaps refuses it and goes on.
const PREFIX: &[u8] = b"swap1";
const MAX_BYTES: usize = 128;

/// One message. Any may be lost or come twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Message {
    /// From the buyer. It replaces an earlier one for the channel that was never funded.
    Ask(Terms),
    /// From the seller, with its key.
    Agree(LockHash, Key),
    /// From the seller.
    Refuse(LockHash, Refusal),
    /// From the buyer, with every block: the coins are on their way, and the invoice waits.
    Funded(LockHash, PaymentSecret),
    /// From a seller that has not paid and never will: its private key.
    Release(LockHash, Secret),
    /// From a seller whose node has no record of the payment, with every block.
    Missing(LockHash),
    /// The answer of a buyer that has claimed the payment: the preimage.
    Claimed(Secret),
}

impl Message {
    /// The bytes that travel.
    ///
    /// # Errors
    /// None for these types; the codec cannot know that.
    pub fn encode(&self) -> Result<Vec<u8>> {
        Ok([PREFIX, &codec::encode(self).map_err(invalid)?].concat())
    }

    /// The message, if the bytes are exactly one.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes.strip_prefix(PREFIX)?, MAX_BYTES).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_messages_with_real_keys_are_read() {
        let terms = crate::contract::tests::contract().terms;
        let (amount_sat, sweep_sat) = (u64::MAX, u64::MAX);
        let ask = Message::Ask(Terms { amount_sat, sweep_sat, ..terms });
        let mut bytes = ask.encode().unwrap();
        assert_eq!(Message::decode(&bytes), Some(ask));
        assert_eq!(Message::decode(&[&*bytes, &[0]].concat()), None);
        while bytes.pop().is_some() {
            assert_eq!(Message::decode(&bytes), None);
        }
        assert_eq!(Message::decode(&[PREFIX, &[1], &[3; 32], &[2], &[0; 32]].concat()), None);
        let refuse = Message::Refuse(terms.hash, Refusal::Pause).encode().unwrap();
        assert_eq!(refuse, [b"swap1\x02".as_slice(), &[3; 32], &[9]].concat());
    }
}
