//! Infers our part of a closing fee that lnd does not record, from the channel's last balance.

use debal_fees_manager::history::books::ChannelRow;
use debal_lightning::lnd::records::{ClosedRecord, Fee};

/// Both outputs of a close are rounded down to a sat.
const ROUNDING_MSAT: u128 = 2_000;
/// People push round amounts when they open a channel, so a multiple of this is plausible.
const ROUND_PUSH_MSAT: i128 = 1_000_000;

/// The evidence about a closed channel's last balance.
pub(super) struct LastBalance<'a> {
    pub(super) closed: &'a ClosedRecord,
    /// The channel's row from before its close was read.
    pub(super) seen: Option<&'a ChannelRow>,
    /// The sum of all its forwards and payments; positive if they have raised our balance.
    pub(super) inflow_msat: i128,
}

const fn is_near_zero(msat: i128) -> bool {
    msat.unsigned_abs() <= ROUNDING_MSAT
}

impl LastBalance<'_> {
    /// Our part of the closing fee, or `None` if the evidence is inconclusive.
    pub(super) fn our_fee_msat(&self, fee: Fee) -> Option<i64> {
        let output_msat = i128::from(self.closed.settled_sat) * 1_000;
        let seen = self.seen.and_then(|row| Some((row.local_msat, row.commitment_msat?)));
        match fee {
            Fee::Paid { msat } => Some(msat),
            Fee::Unknown => None,
            // The commitment fee that we last saw still holds if our output is the last seen
            // balance less that fee.
            Fee::Commitment => {
                let (local_msat, commitment_msat) = seen?;
                let rest_msat = i128::from(local_msat) - i128::from(commitment_msat);
                commitment_msat.try_into().ok().filter(|_| is_near_zero(rest_msat - output_msat))
            }
            Fee::EitherSide { msat } => {
                let seen_msat = seen.map(|(local_msat, _)| local_msat);
                let have_we_paid = self.have_we_paid(msat.into(), output_msat, seen_msat)?;
                if have_we_paid { msat.try_into().ok() } else { Some(0) }
            }
        }
    }

    /// Whether we paid the closing fee. Our last balance was our output plus the fee if we did, and
    /// otherwise just our output. Three tests are tried in turn, and the first that accepts exactly
    /// one of these two balances decides.
    fn have_we_paid(
        &self,
        fee_msat: i128,
        output_msat: i128,
        seen_msat: Option<u64>,
    ) -> Option<bool> {
        let was_seen = |balance_msat: i128| {
            seen_msat.is_some_and(|seen_msat| is_near_zero(balance_msat - i128::from(seen_msat)))
        };
        let has_no_push = |balance_msat| is_near_zero(self.push_msat(balance_msat));
        let has_round_push = |balance_msat| {
            let push_msat = self.push_msat(balance_msat);
            let rounded = (push_msat + ROUND_PUSH_MSAT / 2) / ROUND_PUSH_MSAT;
            rounded > 0 && is_near_zero(push_msat - rounded * ROUND_PUSH_MSAT)
        };

        let tests: [&dyn Fn(i128) -> bool; 3] = [&was_seen, &has_no_push, &has_round_push];
        tests.into_iter().find_map(|fits| {
            let fits_with_fee = fits(output_msat + fee_msat);
            (fits_with_fee != fits(output_msat)).then_some(fits_with_fee)
        })
    }

    /// The amount that the opener has pushed, if `balance_msat` was our last balance. lnd forgets
    /// the push at the close.
    fn push_msat(&self, balance_msat: i128) -> i128 {
        let first_msat = balance_msat - self.inflow_msat;
        let capacity_msat = i128::from(self.closed.capacity_sat) * 1_000;
        if self.closed.is_opener { capacity_msat - first_msat } else { first_msat }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::NodeKey;

    const FEE: Fee = Fee::EitherSide { msat: 7_720_000 };

    fn closed(is_opener: bool, settled_sat: u64) -> ClosedRecord {
        let peer = NodeKey([2; 33]);
        let capacity_sat = 1_000_000;
        ClosedRecord {
            id: 1,
            aliases: vec![],
            peer,
            capacity_sat,
            settled_sat,
            height: 9,
            is_opener,
            point: String::new(),
            txid: String::new(),
            is_forced: false,
            htlcs_sat: Vec::new(),
        }
    }

    #[test]
    fn a_replaceable_close_costs_the_side_whose_balance_paid_it() {
        let fee = |closed: ClosedRecord, inflow_msat| {
            LastBalance { closed: &closed, seen: None, inflow_msat }.our_fee_msat(FEE)
        };
        assert_eq!(fee(closed(false, 400_000 - 7_720), 0), Some(7_720_000));
        assert_eq!(fee(closed(false, 400_000), 0), Some(0));
        assert_eq!(fee(closed(true, 876_543), -123_456_500), Some(0));
        assert_eq!(fee(closed(true, 876_543 - 7_720), -123_456_500), Some(7_720_000));
        assert_eq!(fee(closed(true, 876_543), 0), None, "payments are missing");
    }

    #[test]
    fn a_balance_that_was_seen_decides_without_the_payments() {
        let row = ChannelRow {
            local_msat: 876_543_000,
            commitment_msat: Some(3_470_000),
            ..ChannelRow::default()
        };
        let fee = |settled_sat, fee| {
            let closed = &closed(true, settled_sat);
            LastBalance { closed, seen: Some(&row), inflow_msat: 0 }.our_fee_msat(fee)
        };
        assert_eq!(fee(876_543 - 7_720, FEE), Some(7_720_000));
        assert_eq!(fee(876_543 - 3_470, Fee::Commitment), Some(3_470_000));
        assert_eq!(fee(800_000, Fee::Commitment), None);
    }
}
