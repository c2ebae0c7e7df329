//! The one question before a preimage is shown: is what came back exactly what was sent?
//!
//! Whoever carries a payment around can pass on less, over another channel or too late, and keeps
//! the difference once the preimage is out. It must never let anything through that differs.

use crate::engine::node::Arrival;

/// An HTLC that expires sooner than this many blocks from now is not taken: the claim must reach
/// the chain in time if the peer does not cooperate. It is also the final CLTV delta of our
/// invoices, for which lnd 0.21 accepts no less than 24.
pub const LEFT_BLOCKS: u32 = 24;

/// What was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    /// The payment's hash.
    pub hash: [u8; 32],
    /// Our invoice's secret.
    pub secret: [u8; 32],
    /// Exactly this much.
    pub msat: u64,
    /// By one of these channels.
    pub channels: Vec<u64>,
}

/// Why a payment is given back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Another payment.
    #[error("payment hash mismatch")]
    Hash,
    /// Not by our invoice.
    #[error("payment secret mismatch")]
    Secret,
    /// Less or more.
    #[error("received {came_msat} msat, expected {sent_msat} msat")]
    Amount {
        /// What came.
        came_msat: u64,
        /// What was due.
        sent_msat: u64,
    },
    /// By another way.
    #[error("it arrived on channel {}, which is not its target", debal_types::ChannelId(*.0))]
    Channel(u64),
    /// Too late.
    #[error("it expires in {0} blocks, too soon to be settled safely")]
    Expiry(u32),
}

/// Whether the preimage may be shown.
///
/// # Errors
/// The first thing that differs.
pub fn check(expected: &Expected, arrival: &Arrival, height: u32) -> Result<(), Refusal> {
    if arrival.hash != expected.hash {
        return Err(Refusal::Hash);
    }
    if arrival.secret != expected.secret {
        return Err(Refusal::Secret);
    }
    if arrival.msat != expected.msat {
        return Err(Refusal::Amount { came_msat: arrival.msat, sent_msat: expected.msat });
    }
    if !expected.channels.contains(&arrival.channel) {
        return Err(Refusal::Channel(arrival.channel));
    }
    let left = arrival.expiry.saturating_sub(height);
    if left < LEFT_BLOCKS { Err(Refusal::Expiry(left)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAME: Arrival =
        Arrival { hash: [1; 32], secret: [2; 32], channel: 7, msat: 1_000_000, expiry: 860 };

    fn checked(arrival: Arrival) -> Result<(), Refusal> {
        let channels = vec![7, 8];
        check(
            &Expected { hash: [1; 32], secret: [2; 32], msat: 1_000_000, channels },
            &arrival,
            800,
        )
    }

    #[test]
    fn what_was_sent_is_taken() {
        assert_eq!(checked(CAME), Ok(()));
        assert_eq!(checked(Arrival { channel: 8, ..CAME }), Ok(()));
    }

    #[test]
    fn another_hash_is_refused() {
        assert_eq!(checked(Arrival { hash: [9; 32], ..CAME }), Err(Refusal::Hash));
    }

    #[test]
    fn a_payer_without_our_secret_is_refused() {
        assert_eq!(checked(Arrival { secret: [9; 32], ..CAME }), Err(Refusal::Secret));
    }

    #[test]
    fn one_millisatoshi_less_or_more_is_refused() {
        for came_msat in [999_999, 1_000_001] {
            let refusal = Refusal::Amount { came_msat, sent_msat: 1_000_000 };
            assert_eq!(checked(Arrival { msat: came_msat, ..CAME }), Err(refusal));
        }
    }

    #[test]
    fn another_channel_is_refused() {
        assert_eq!(checked(Arrival { channel: 9, ..CAME }), Err(Refusal::Channel(9)));
    }

    #[test]
    fn an_expiry_too_near_is_refused() {
        assert_eq!(checked(Arrival { expiry: 824, ..CAME }), Ok(()));
        assert_eq!(checked(Arrival { expiry: 823, ..CAME }), Err(Refusal::Expiry(23)));
        assert_eq!(checked(Arrival { expiry: 700, ..CAME }), Err(Refusal::Expiry(0)));
    }
}
