//! Verifies that the incoming HTLC matches the payment, before the preimage is revealed.
//!
//! A hop can forward a smaller amount, use another channel or delay the HTLC, and still claim its
//! full amount once it learns the preimage. Any mismatch must therefore be rejected.
//!
//! On real nodes, lnd or Core Lightning's hold plugins enforce the payment hash and secret before
//! they hold an HTLC. The [`Arrival`] then repeats our own values, so comparing those two here is
//! not an independent check.

use crate::engine::node::Arrival;

/// The minimum number of blocks until expiry for an HTLC to be settled, so that it can be claimed
/// on chain if the peer does not cooperate. It is also the final CLTV delta of our invoices, for
/// which lnd 0.21 accepts no less than 24.
pub(crate) const LEFT_BLOCKS: u32 = 24;

/// The values that the incoming HTLC must match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    /// The payment's hash.
    pub hash: [u8; 32],
    /// The payment secret of our hold invoice.
    pub secret: [u8; 32],
    /// The exact amount that the incoming HTLC must carry, in msat.
    pub msat: u64,
    /// The short channel ids of the permitted incoming channels.
    pub channels: Vec<u64>,
}

/// The reason for failing an incoming HTLC back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The payment hash differs.
    #[error("payment hash mismatch")]
    Hash,
    /// The payment secret is not that of our invoice.
    #[error("payment secret mismatch")]
    Secret,
    /// The amount is too low or too high.
    #[error("received {came_msat} msat, expected {sent_msat} msat")]
    Amount {
        /// The amount received.
        came_msat: u64,
        /// The amount expected.
        sent_msat: u64,
    },
    /// The HTLC arrived on this channel, which is not a permitted one.
    #[error("it arrived on channel {}, which is not its target", debal_types::ChannelId(*.0))]
    Channel(u64),
    /// The HTLC expires in this many blocks, fewer than [`LEFT_BLOCKS`].
    #[error("it expires in {0} blocks, too soon to be settled safely")]
    Expiry(u32),
}

/// Checks that the held HTLC is safe to settle at block `height`.
///
/// # Errors
/// Returns the first mismatch. The preimage must then stay secret.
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

    const ARRIVAL: Arrival =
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
    fn a_matching_htlc_is_accepted() {
        assert_eq!(checked(ARRIVAL), Ok(()));
        assert_eq!(checked(Arrival { channel: 8, ..ARRIVAL }), Ok(()));
    }

    #[test]
    fn another_hash_is_refused() {
        assert_eq!(checked(Arrival { hash: [9; 32], ..ARRIVAL }), Err(Refusal::Hash));
    }

    #[test]
    fn a_payer_without_our_secret_is_refused() {
        assert_eq!(checked(Arrival { secret: [9; 32], ..ARRIVAL }), Err(Refusal::Secret));
    }

    #[test]
    fn one_millisatoshi_less_or_more_is_refused() {
        for came_msat in [999_999, 1_000_001] {
            let refusal = Refusal::Amount { came_msat, sent_msat: 1_000_000 };
            assert_eq!(checked(Arrival { msat: came_msat, ..ARRIVAL }), Err(refusal));
        }
    }

    #[test]
    fn another_channel_is_refused() {
        assert_eq!(checked(Arrival { channel: 9, ..ARRIVAL }), Err(Refusal::Channel(9)));
    }

    #[test]
    fn an_expiry_too_near_is_refused() {
        assert_eq!(checked(Arrival { expiry: 824, ..ARRIVAL }), Ok(()));
        assert_eq!(checked(Arrival { expiry: 823, ..ARRIVAL }), Err(Refusal::Expiry(23)));
        assert_eq!(checked(Arrival { expiry: 700, ..ARRIVAL }), Err(Refusal::Expiry(0)));
    }
}
