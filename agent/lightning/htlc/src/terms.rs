//! Whether the HTLCs that a node has accepted for an invoice are the payment that was agreed.
//!
//! lnd accepts any amount above the invoice's, on any channel and in several parts, so the check
//! is ours. It has no side effects: a mismatch is never a reason to cancel while reading.

use crate::{Hold, Incoming};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, Msat};

/// An HTLC that a node has accepted for an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcceptedHtlc {
    /// The channel id as the node recorded it: the alias, for a zero-conf channel.
    pub channel: ChannelId,
    /// Its amount.
    pub amount_msat: Msat,
    /// Its expiry height.
    pub expiry: Height,
    /// Whether it carries an MPP record; a keysend does not.
    pub mpp: bool,
}

impl AcceptedHtlc {
    /// An HTLC as the node lists it.
    #[must_use]
    pub const fn new(channel: ChannelId, amount_msat: Msat, expiry: Height, mpp: bool) -> Self {
        Self { channel, amount_msat, expiry, mpp }
    }
}

/// The one HTLC that an invoice waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpectedHtlc {
    hold: Hold,
    alias: Option<ChannelId>,
}

impl ExpectedHtlc {
    /// `alias` is the channel's other id, resolved when the invoice was created: it cannot be
    /// looked up once the channel has closed.
    #[must_use]
    pub const fn new(hold: Hold, alias: Option<ChannelId>) -> Self {
        Self { hold, alias }
    }

    /// [`Incoming::Held`] if `accepted` is exactly the expected HTLC, else [`Incoming::Waiting`].
    ///
    /// The MPP record is required because lnd then refuses further HTLCs for the invoice. Without
    /// it the payer could add one that expires early, and lnd would cancel them all.
    #[must_use]
    pub fn state(&self, accepted: &[AcceptedHtlc]) -> Incoming {
        let Hold { channel, amount_msat, expiry, .. } = self.hold;
        match accepted {
            [htlc]
                if htlc.mpp
                    && (htlc.channel == channel || Some(htlc.channel) == self.alias)
                    && htlc.amount_msat == amount_msat
                    && htlc.expiry >= expiry =>
            {
                Incoming::Held { channel, amount_msat, expiry: htlc.expiry }
            }
            _ => Incoming::Waiting,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_protocol::LockHash;

    #[test]
    fn only_one_matching_htlc_with_an_mpp_record_is_held() {
        let (channel, alias, amount_msat, expiry) =
            (ChannelId(7), ChannelId(9), Msat(5_000), Height(160));
        let hold = Hold { hash: LockHash([1; 32]), channel, amount_msat, expiry };
        let expected = ExpectedHtlc::new(hold, Some(alias));
        let right = AcceptedHtlc::new(channel, amount_msat, expiry, true);
        let held = Incoming::Held { channel, amount_msat, expiry };
        assert_eq!(expected.state(&[right]), held);
        assert_eq!(expected.state(&[AcceptedHtlc { channel: alias, ..right }]), held);
        for wrong in [
            &[][..],
            &[right, right],
            &[AcceptedHtlc { mpp: false, ..right }],
            &[AcceptedHtlc { channel: ChannelId(8), ..right }],
            &[AcceptedHtlc { amount_msat: Msat(5_001), ..right }],
            &[AcceptedHtlc { expiry: Height(159), ..right }],
        ] {
            assert_eq!(expected.state(wrong), Incoming::Waiting, "{wrong:?}");
        }
    }
}
