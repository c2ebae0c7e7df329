//! The value of the next sat of a channel, as a function of its local balance.

/// A lower bound on value: each of the first `up_to_sat` of a balance is worth at least `ppm`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) up_to_sat: u64,
    pub(crate) ppm: u64,
}

/// The lower bounds on the value of a channel's local and remote balance.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims {
    /// Expected earnings of the local balance.
    pub(crate) outbound: Vec<Claim>,
    /// Expected earnings of inbound capacity; the amounts refer to the remote balance.
    pub(crate) inbound: Vec<Claim>,
    /// Rebalancing rates that were or would be paid for the local balance. The value of inbound
    /// capacity is not deducted from them.
    pub(crate) paid: Vec<Claim>,
}

#[derive(Clone, Copy, Debug)]
struct Step {
    end_sat: u64,
    ppm: i64,
}

/// The value of the next sat at each local balance: a step function that never rises. It is
/// negative where inbound capacity is worth more than local balance.
#[derive(Clone, Debug)]
pub(crate) struct Curve {
    steps: Vec<Step>,
}

/// The highest of the lower bounds in `claims` on the value of the next sat at `balance_sat`.
fn highest(claims: &[Claim], balance_sat: u64) -> Option<i64> {
    let covering = claims.iter().filter(|claim| claim.up_to_sat > balance_sat);
    covering.map(|claim| i64::try_from(claim.ppm).unwrap_or(i64::MAX)).max()
}

impl Curve {
    pub(crate) fn new(capacity_sat: u64, claims: &Claims) -> Self {
        let local_ends = claims.outbound.iter().chain(&claims.paid).map(|claim| claim.up_to_sat);
        let remote_ends =
            claims.inbound.iter().map(|claim| capacity_sat.saturating_sub(claim.up_to_sat));
        let mut ends: Vec<u64> = local_ends.chain(remote_ends).chain([capacity_sat]).collect();
        ends.retain(|end_sat| (1..=capacity_sat).contains(end_sat));
        ends.sort_unstable();
        ends.dedup();
        let step = |end_sat: u64| {
            let outbound = highest(&claims.outbound, end_sat - 1).unwrap_or(0);
            let inbound = highest(&claims.inbound, capacity_sat - end_sat).unwrap_or(0);
            let paid = highest(&claims.paid, end_sat - 1).unwrap_or(i64::MIN);
            Step { end_sat, ppm: (outbound - inbound).max(paid) }
        };
        Self { steps: ends.into_iter().map(step).collect() }
    }

    /// The value of the sat above `balance_sat`.
    pub(crate) fn ppm_at(&self, balance_sat: u64) -> i64 {
        let step = self.steps.iter().find(|step| step.end_sat > balance_sat);
        step.or(self.steps.last()).map_or(0, |step| step.ppm)
    }

    /// The balance up to which every sat is worth at least `ppm`.
    pub(crate) fn worth_at_least(&self, ppm: i64) -> u64 {
        self.steps.iter().take_while(|step| step.ppm >= ppm).last().map_or(0, |step| step.end_sat)
    }

    /// The value of the balance between two levels, with each sat counted at no less than
    /// `least_ppm`; zero if that is negative. Rounded up.
    pub(crate) fn value_msat(&self, from_sat: u64, to_sat: u64, least_ppm: i64) -> u64 {
        let sum = u128::try_from(self.sum(from_sat, to_sat, least_ppm)).unwrap_or(0);
        u64::try_from(sum.div_ceil(1_000)).unwrap_or(u64::MAX)
    }

    /// The gain from giving up the balance between two levels; zero if its value is positive.
    /// Rounded down.
    pub(crate) fn negated_value_msat(&self, from_sat: u64, to_sat: u64) -> u64 {
        let gain_msat = -self.sum(from_sat, to_sat, i64::MIN) / 1_000;
        u64::try_from(gain_msat.max(0)).unwrap_or(u64::MAX)
    }

    /// The mean value in ppm of the balance between two levels, with each sat counted at no less
    /// than `least_ppm`. Rounded up.
    pub(crate) fn mean_ppm(&self, from_sat: u64, to_sat: u64, least_ppm: i64) -> u64 {
        let amount_sat = u128::from(to_sat.saturating_sub(from_sat).max(1));
        let sum = u128::try_from(self.sum(from_sat, to_sat, least_ppm)).unwrap_or(0);
        u64::try_from(sum.div_ceil(amount_sat)).unwrap_or(u64::MAX)
    }

    /// The integral of the curve between two balances, in sat × ppm.
    fn sum(&self, from_sat: u64, to_sat: u64, least_ppm: i64) -> i128 {
        let mut start_sat = from_sat;
        let mut sum = 0_i128;
        for step in &self.steps {
            let end_sat = step.end_sat.min(to_sat);
            let amount_sat = i128::from(end_sat.saturating_sub(start_sat));
            sum = sum.saturating_add(amount_sat * i128::from(step.ppm.max(least_ppm)));
            start_sat = start_sat.max(end_sat);
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn curve(paid: Vec<Claim>) -> Curve {
        let outbound =
            vec![Claim { up_to_sat: 200_000, ppm: 1_000 }, Claim { up_to_sat: u64::MAX, ppm: 150 }];
        let inbound = vec![Claim { up_to_sat: 300_000, ppm: 400 }];
        Curve::new(1_000_000, &Claims { outbound, inbound, paid })
    }

    #[test]
    fn the_highest_outbound_claim_counts_less_the_inbound_one() {
        let curve = curve(Vec::new());
        let balances = [0, 199_999, 200_000, 699_999, 700_000, 1_000_000];
        assert_eq!(balances.map(|sat| curve.ppm_at(sat)), [1_000, 1_000, 150, 150, -250, -250]);
        assert_eq!(curve.worth_at_least(0), 700_000);
        assert_eq!(curve.value_msat(100_000, 800_000, 0), 100_000 + 75_000);
        assert_eq!(curve.value_msat(100_000, 800_000, i64::MIN), 100_000 + 75_000 - 25_000);
        assert_eq!(curve.mean_ppm(100_000, 300_000, 200), 600);
    }

    #[test]
    fn inbound_value_does_not_lower_a_price_that_was_paid() {
        let curve = curve(vec![Claim { up_to_sat: u64::MAX, ppm: 500 }]);
        assert_eq!([0, 500_000, 900_000].map(|sat| curve.ppm_at(sat)), [1_000, 500, 500]);
    }
}
