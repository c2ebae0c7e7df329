//! The effect of a pending splice on a channel.
//!
//! A *funding* is a funding output of the channel: the current one, or that of a pending splice.
//! Until a splice is locked, every HTLC must be valid in all fundings (BOLT 2). lightningd reports
//! `to_us_msat`, `spendable_msat` and `receivable_msat` for the current funding alone, and will
//! offer an HTLC that is too large for the pending ones. The peer then rejects the update, and the
//! channel can stay down until it is force-closed.

/// A splice transaction that is not locked yet. Fee bumps add further ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingFunding {
    /// The channel's capacity if it confirms.
    pub capacity_msat: u64,
    /// The amount that it adds to our balance; negative for a splice-out.
    pub local_change_msat: i64,
}

/// The combined effect of a channel's pending fundings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpliceEffect {
    /// The capacity of the newest funding.
    pub capacity_msat: u64,
    /// The most by which any funding lowers our balance.
    pub local_loss_msat: u64,
    /// The most by which any funding lowers the peer's balance.
    pub remote_loss_msat: u64,
    /// Our highest balance in any pending funding, minus our lowest balance in any funding,
    /// including the current one.
    pub local_gain_msat: u64,
    /// The rise of each side's reserve, if the peer requires 1 % of each funding.
    pub reserve_rise_msat: u64,
}

impl SpliceEffect {
    /// The effect on a channel whose current funding has `capacity_msat`; `None` without a splice.
    pub fn of(capacity_msat: u64, fundings: &[PendingFunding]) -> Option<Self> {
        let growth = |funding: &PendingFunding| {
            i128::from(funding.capacity_msat) - i128::from(capacity_msat)
        };
        let local_changes = fundings.iter().map(|funding| i128::from(funding.local_change_msat));
        let remote_changes =
            fundings.iter().map(|funding| growth(funding) - i128::from(funding.local_change_msat));
        let positive = |msat: i128| u64::try_from(msat.max(0)).unwrap_or(u64::MAX);

        let local_loss_msat = positive(-local_changes.clone().min()?);
        Some(Self {
            capacity_msat: fundings.last()?.capacity_msat,
            local_loss_msat,
            remote_loss_msat: positive(-remote_changes.min()?),
            local_gain_msat: positive(local_changes.max()? + i128::from(local_loss_msat)),
            reserve_rise_msat: positive(fundings.iter().map(growth).max()?) / 100,
        })
    }

    /// The part of the current funding's outbound liquidity that every funding has.
    pub const fn sendable_msat(&self, current_msat: u64) -> u64 {
        current_msat.saturating_sub(self.local_loss_msat).saturating_sub(self.reserve_rise_msat)
    }

    /// The part of the current funding's inbound liquidity that every funding has.
    pub const fn receivable_msat(&self, current_msat: u64) -> u64 {
        current_msat.saturating_sub(self.remote_loss_msat).saturating_sub(self.reserve_rise_msat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The effect on a channel of 5,000 msat. Each funding is given as both sides' changes.
    fn effect(changes: &[[i64; 2]]) -> Option<SpliceEffect> {
        let funding = |[local, remote]: &[i64; 2]| PendingFunding {
            capacity_msat: 5_000_u64.saturating_add_signed(local + remote),
            local_change_msat: *local,
        };
        SpliceEffect::of(5_000, &changes.iter().map(funding).collect::<Vec<_>>())
    }

    #[test]
    fn each_side_has_its_lowest_balance_over_all_fundings() {
        let room = |changes: &[[i64; 2]]| {
            let effect = effect(changes).unwrap();
            [effect.sendable_msat(3_000), effect.receivable_msat(1_900), effect.local_gain_msat]
        };

        assert_eq!(effect(&[]), None);
        assert_eq!(room(&[[-2_000, 0]]), [1_000, 1_900, 0]);
        assert_eq!(room(&[[0, -1_500]]), [3_000, 400, 0]);
        assert_eq!(room(&[[0, 4_000]]), [2_960, 1_860, 0]);
        assert_eq!(room(&[[1_000, -1_000]]), [3_000, 900, 1_000]);
        assert_eq!(room(&[[-2_500, 0], [-2_000, -100]]), [500, 1_800, 500]);
    }

    #[test]
    fn the_newest_funding_gives_the_capacity() {
        assert_eq!(effect(&[[-2_500, 0], [-2_000, 0]]).unwrap().capacity_msat, 3_000);
    }
}
