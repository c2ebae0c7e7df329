//! The `channel_update` in a BOLT 4 failure message, which lightningd passes on undecoded.

use crate::cln::channel::Policy;

/// The message type of a `channel_update`. Some nodes leave it out.
const MESSAGE_TYPE: [u8; 2] = [0x01, 0x02];
/// The signature, chain hash, short channel id, timestamp and message flags.
const HEADER_BYTES: usize = 64 + 32 + 8 + 4 + 1;
/// The bit of the channel flags that disables the channel.
const DISABLED: u8 = 0b10;

/// The policy that a node sent with its failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelUpdate {
    /// The fees and limits.
    pub policy: Policy,
    /// Whether the channel is enabled.
    pub active: bool,
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

impl ChannelUpdate {
    /// Reads the hex of a failure that is about a policy. `None` for other failures, and without
    /// a complete update: BOLT 4 makes it optional.
    pub(super) fn from_failure(hex: &str) -> Option<Self> {
        let message = hex::decode(hex).ok()?;
        let mut rest = message.as_slice();
        let details_bytes = match u16::from_be_bytes(take(&mut rest)?) {
            // Before the update, `amount_below_minimum` and `fee_insufficient` repeat the HTLC's
            // amount.
            0x100b | 0x100c => 8,
            // `incorrect_cltv_expiry` repeats its expiry.
            0x100d => 4,
            // `expiry_too_soon` has nothing before the update.
            0x100e => 0,
            _ => return None,
        };

        rest = rest.get(details_bytes..)?;
        let length = u16::from_be_bytes(take(&mut rest)?);
        let update = rest.get(..length.into())?;
        rest = update.strip_prefix(&MESSAGE_TYPE).unwrap_or(update).get(HEADER_BYTES..)?;

        let [flags] = take(&mut rest)?;
        let policy = Policy {
            time_lock_delta: u16::from_be_bytes(take(&mut rest)?).into(),
            min_htlc_msat: u64::from_be_bytes(take(&mut rest)?),
            base_fee_msat: u32::from_be_bytes(take(&mut rest)?).into(),
            fee_rate_ppm: u32::from_be_bytes(take(&mut rest)?),
            max_htlc_msat: u64::from_be_bytes(take(&mut rest)?),
        };
        Some(Self { policy, active: flags & DISABLED == 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_read_with_or_without_its_type_and_never_in_part() {
        let header = "ab".repeat(HEADER_BYTES);
        let update = format!("{header}01{:04x}{:016x}{:08x}{:08x}{:016x}", 80, 5, 1_000, 250, 900);
        let policy = Policy {
            base_fee_msat: 1_000,
            fee_rate_ppm: 250,
            time_lock_delta: 80,
            min_htlc_msat: 5,
            max_htlc_msat: 900,
        };
        for head in ["100b0000000000000001", "100c0000000000000001", "100d00000001", "100e"] {
            for update in [update.clone(), format!("0102{update}")] {
                let message = format!("{head}{:04x}{update}", update.len() / 2);
                let read = ChannelUpdate::from_failure(&message);
                assert_eq!(read, Some(ChannelUpdate { policy, active: true }));
                for length in 0..message.len() {
                    assert_eq!(ChannelUpdate::from_failure(&message[..length]), None);
                }
            }
            assert_eq!(ChannelUpdate::from_failure(&format!("{head}0000")), None);
        }
        assert_eq!(ChannelUpdate::from_failure("10\u{e9}0"), None);
    }
}
