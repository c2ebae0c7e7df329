//! Detects an outgoing leg that the node lists as in flight, but that can never end.
//!
//! lnd stores a payment before it signs the commitment with the HTLC. If it crashes in between, it
//! neither sends that HTLC nor fails the payment. The leg would stay open for ever, and block
//! cycles with its peer, `debal drain` and leaving the network.

use debal_htlc::Channels;
use debal_protocol::channel::LockKey;
use debal_protocol::htlc::LegSide;
use debal_protocol::status::OpenLeg;

/// A node closes the channel when an HTLC that it has offered expires. This many blocks later, a
/// channel that is still usable proves that there was none.
const BLOCKS_AFTER_EXPIRY: u32 = 6;

/// Whether the outgoing leg `key` has no HTLC and can no longer get one (T4).
///
/// It is never true while the cycle's incoming leg is open, so a wrong result cannot fail an HTLC
/// back.
pub(super) fn is_lost(key: LockKey, open_legs: &[OpenLeg], node: &Channels) -> bool {
    let mut of_cycle = open_legs.iter().filter(|leg| leg.cycle == key.transfer);
    let (Some(leg), None) = (of_cycle.next(), of_cycle.next()) else { return false };
    let is_expired =
        leg.expiry.is_some_and(|expiry| node.height >= expiry.plus(BLOCKS_AFTER_EXPIRY));
    let channel = node.channels.iter().find(|channel| channel.channel == leg.channel);
    leg.side == LegSide::Outgoing
        && is_expired
        && channel.is_some_and(|channel| channel.usable && channel.open_htlcs == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_htlc::{LightningChannel, LightningKey};
    use debal_protocol::htlc::Height;
    use debal_protocol::{ChannelId, Digest, Msat, TransferId};

    const KEY: LockKey = LockKey { transfer: TransferId(Digest([1; 32])), hop: 1 };

    fn leg(side: LegSide) -> OpenLeg {
        OpenLeg {
            cycle: KEY.transfer,
            hop: KEY.hop,
            side,
            channel: ChannelId(7),
            peer: None,
            amount_msat: Msat(5_000_000),
            expiry: Some(Height(100)),
            back_by: None,
        }
    }

    fn node(height: u32, usable: bool, open_htlcs: u32) -> Channels {
        let channel = LightningChannel {
            channel: ChannelId(7),
            peer: LightningKey([2; 33]),
            capacity_msat: Msat::ZERO,
            local_msat: Msat::ZERO,
            remote_msat: Msat::ZERO,
            can_send_msat: Msat::ZERO,
            can_receive_msat: Msat::ZERO,
            usable,
            open_htlcs,
        };
        Channels { height: Height(height), channels: vec![channel] }
    }

    #[test]
    fn a_leg_is_lost_only_after_its_expiry_on_a_usable_channel_without_htlcs() {
        let legs = [leg(LegSide::Outgoing)];
        assert!(is_lost(KEY, &legs, &node(106, true, 0)));
        assert!(!is_lost(KEY, &legs, &node(105, true, 0)));
        assert!(!is_lost(KEY, &legs, &node(106, false, 0)));
        assert!(!is_lost(KEY, &legs, &node(106, true, 1)));
        assert!(!is_lost(KEY, &legs, &Channels { height: Height(106), channels: Vec::new() }));
    }

    #[test]
    fn a_leg_is_not_lost_while_the_incoming_one_is_open() {
        let legs = [leg(LegSide::Outgoing), leg(LegSide::Incoming)];
        assert!(!is_lost(KEY, &legs, &node(500, true, 0)));
        assert!(!is_lost(KEY, &legs[1..], &node(500, true, 0)));
    }
}
