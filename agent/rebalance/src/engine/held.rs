//! Decides whether a channel's pending HTLCs rule it out as a rebalance's source and target.
//!
//! An HTLC is called held here if it has been pending for a long time. Hold invoices and escrows
//! keep HTLCs pending for hours, and anyone can route such a payment through us. So the age of an
//! HTLC alone excludes no channel.

use super::node::{LocalChannel, OpenHtlc};

/// Any HTLC this close to its expiry threatens a force close. The margin is small because a normal
/// HTLC can have as few as 18 blocks left.
const IMMINENT_BLOCKS: u32 = 12;
/// Replaces [`IMMINENT_BLOCKS`] for an HTLC that has already been held for a long time.
const HELD_BLOCKS: u32 = 24;
/// Held HTLCs of this share of the capacity leave the balance too uncertain to pay for.
const HELD_PERCENT: u64 = 10;
/// This many held HTLCs exclude a channel. They fill a third of Core Lightning's default HTLC
/// slots, and the remaining slots are left for customers' payments.
const HELD_COUNT: usize = 10;

/// The reason that pending HTLCs exclude a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeldHtlcs {
    /// An HTLC expires at this height.
    #[error("an HTLC expires at block {0}, so the channel may soon be force-closed")]
    Expiring(u32),
    /// Stuck HTLCs lock this many sat.
    #[error("HTLCs of {} sat are stuck in this channel", debal_liquidity::thousands(*.0))]
    Amount(u64),
    /// This many HTLCs are stuck.
    #[error("{0} HTLCs are stuck in this channel")]
    Count(usize),
}

impl HeldHtlcs {
    /// Judges a channel at block `height`. `is_held` selects the long-pending HTLCs.
    pub fn find(
        channel: &LocalChannel,
        height: u32,
        is_held: impl Fn(&OpenHtlc) -> bool,
    ) -> Option<Self> {
        let is_expiring = |htlc: &&OpenHtlc| {
            let margin = if is_held(htlc) { HELD_BLOCKS } else { IMMINENT_BLOCKS };
            // Zero stands for an expiry that the node did not report.
            htlc.expiry != 0 && htlc.expiry.saturating_sub(height) <= margin
        };
        if let Some(expiry) = channel.htlcs.iter().filter(is_expiring).map(|htlc| htlc.expiry).min()
        {
            return Some(Self::Expiring(expiry));
        }

        let held: Vec<&OpenHtlc> = channel.htlcs.iter().filter(|htlc| is_held(htlc)).collect();
        let held_sat = held.iter().map(|htlc| htlc.sat).fold(0, u64::saturating_add);
        if held_sat >= (channel.capacity_sat / 100 * HELD_PERCENT).max(1) {
            return Some(Self::Amount(held_sat));
        }
        (held.len() >= HELD_COUNT).then_some(Self::Count(held.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::NodeKey;

    fn judge(count: usize, sat: u64, blocks_left: u32, is_held: bool) -> Option<HeldHtlcs> {
        let channel = LocalChannel {
            id: 1,
            peer: NodeKey([2; 33]),
            name: String::new(),
            capacity_sat: 1_000_000,
            local_sat: 500_000,
            commitment_sat: 0,
            can_send_sat: 490_000,
            can_receive_sat: 390_000,
            usable: true,
            closing: false,
            splice: None,
            htlcs: vec![OpenHtlc { incoming: false, sat, expiry: 800 + blocks_left }; count],
        };
        HeldHtlcs::find(&channel, 800, |_| is_held)
    }

    #[test]
    fn a_fresh_htlc_counts_only_just_before_its_expiry() {
        assert_eq!(judge(20, 20_000, 18, false), None);
        assert_eq!(judge(1, 1, 12, false), Some(HeldHtlcs::Expiring(812)));
    }

    #[test]
    fn held_htlcs_count_by_amount_number_and_expiry() {
        assert_eq!(judge(9, 11_000, 25, true), None);
        assert_eq!(judge(2, 50_000, 25, true), Some(HeldHtlcs::Amount(100_000)));
        assert_eq!(judge(10, 1, 25, true), Some(HeldHtlcs::Count(10)));
        assert_eq!(judge(1, 1, 24, true), Some(HeldHtlcs::Expiring(824)));
    }
}
