//! Tracks how long a task that is retried has kept failing. Once that exceeds a time limit, which
//! each caller chooses, the operator is told the last error.

/// The failures of one kind of work since it last succeeded.
#[derive(Clone, Debug)]
pub struct FailureStreak<E>(Option<Streak<E>>);

#[derive(Clone, Debug)]
struct Streak<E> {
    first_s: u64,
    last_s: u64,
    last_error: E,
}

impl<E> Default for FailureStreak<E> {
    fn default() -> Self {
        Self(None)
    }
}

impl<E> FailureStreak<E> {
    /// Records a failed attempt at the Unix time `now_s`.
    pub fn fail(&mut self, error: E, now_s: u64) {
        // The clock may have been set back.
        let first_s = self.0.as_ref().map_or(now_s, |streak| streak.first_s.min(now_s));
        self.0 = Some(Streak { first_s, last_s: now_s, last_error: error });
    }

    /// Records a success, which ends the streak.
    pub fn succeed(&mut self) {
        self.0 = None;
    }

    /// The seconds since the last attempt, if that has failed.
    pub fn age_s(&self, now_s: u64) -> Option<u64> {
        self.0.as_ref().map(|streak| streak.last_s.abs_diff(now_s))
    }

    /// The last error, if attempts have failed for `limit_s`. The time is measured from the first
    /// failed attempt to the last, and not until now, so a single failure does not reach the limit
    /// by waiting.
    pub fn lasting(&self, limit_s: u64) -> Option<&E> {
        let streak = self.0.as_ref()?;
        (streak.last_s - streak.first_s >= limit_s).then_some(&streak.last_error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_lasts_from_its_limit_until_a_success() {
        let mut streak = FailureStreak::default();
        streak.fail("locked", 1_000);
        streak.fail("full", 1_599);
        assert_eq!((streak.lasting(600), streak.age_s(9_999)), (None, Some(8_400)));

        streak.fail("read-only", 1_600);
        assert_eq!(streak.lasting(600), Some(&"read-only"));

        streak.succeed();
        streak.fail("full", 5_000);
        streak.fail("full", 10);
        assert_eq!(streak.lasting(600), None);
    }
}
