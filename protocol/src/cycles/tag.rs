//! The digits by which a forwarder tells a cycle from a customer's payment (F9).

use std::fmt;

const MSAT_PER_SAT: u64 = 1_000;
/// A summary carries its tag in the last three digits of its sequence number, if that number is at
/// least this. Older releases have no tag, and their sequence numbers are Unix seconds.
const TAGGED_SEQUENCE: u64 = 1_000_000_000_000_000_000;

/// The last three digits of every amount that a member forwards in cycles, in msat.
///
/// The member draws them for each summary. A leader therefore cannot copy the amount of a
/// customer's HTLC into a cycle, and collect that customer's fee as a rebate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AmountTag(u64);

impl AmountTag {
    /// The tag for a random number. It is never 000, the digits of most customers' payments.
    #[must_use]
    pub const fn draw(entropy: u64) -> Self {
        Self((entropy % (MSAT_PER_SAT - 1)).saturating_add(1))
    }

    /// The least that must be added to an amount for it to end in these digits.
    #[must_use]
    pub const fn shortfall_msat(self, amount_msat: u64) -> u64 {
        self.0.saturating_add(MSAT_PER_SAT).saturating_sub(amount_msat % MSAT_PER_SAT)
            % MSAT_PER_SAT
    }

    /// Whether an amount ends in these digits.
    #[must_use]
    pub const fn matches(self, amount_msat: u64) -> bool {
        self.shortfall_msat(amount_msat) == 0
    }

    /// A summary's sequence that carries this tag, and keeps the order of `sequence`.
    pub(crate) const fn append_to(self, sequence: u64) -> u64 {
        let shifted = (sequence % (TAGGED_SEQUENCE / MSAT_PER_SAT)).saturating_mul(MSAT_PER_SAT);
        TAGGED_SEQUENCE.saturating_add(shifted).saturating_add(self.0)
    }

    pub(crate) fn in_sequence(sequence: u64) -> Option<Self> {
        (sequence >= TAGGED_SEQUENCE).then_some(Self(sequence % MSAT_PER_SAT))
    }
}

impl fmt::Display for AmountTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:03}", self.0)
    }
}
