//! The operator's limits.

/// What swaps may lock and cost. They bound new swaps; open ones are finished whatever they say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Whether new swaps begin, in either role.
    pub enabled: bool,
    /// Most that is open with one peer.
    pub max_sat: u64,
    /// Most that both transactions of a swap pay the miners, millionths of its amount.
    pub max_fee_ppm: u64,
    /// Most that the swaps of 144 blocks cost this member.
    pub fees_day_sat: u64,
    /// Coins that stay in the wallet.
    pub keep_sat: u64,
}

impl Policy {
    pub(crate) const fn worth(&self, fee_sat: u64, amount_sat: u64) -> bool {
        fee_sat <= amount_sat.saturating_mul(self.max_fee_ppm) / 1_000_000
    }
}
