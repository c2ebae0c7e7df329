//! Token buckets, and a table of them with a bounded size.
//!
//! The current time is an argument, so that tests need no clock.

use std::{collections::HashMap, hash::Hash, time::Instant};

use crate::limits::MAX_TRACKED_KEYS;

/// A bucket's level is counted in millionths of a token.
const TOKEN: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    /// The number of tokens that are added per second.
    pub(crate) per_second: u32,
    /// The capacity of a bucket.
    pub(crate) burst: u32,
}

impl Rate {
    /// Multiplies both the rate and the burst.
    pub(crate) fn times(self, factor: u32) -> Self {
        Self {
            per_second: self.per_second.saturating_mul(factor),
            burst: self.burst.saturating_mul(factor),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TokenBucket {
    level: u64,
    filled_at: Instant,
}

impl TokenBucket {
    pub(crate) fn new(rate: Rate, now: Instant) -> Self {
        Self { level: u64::from(rate.burst) * TOKEN, filled_at: now }
    }

    /// Takes a token. Returns false if there is none.
    pub(crate) fn take(&mut self, rate: Rate, now: Instant) -> bool {
        self.fill(rate, now);
        match self.level.checked_sub(TOKEN) {
            Some(rest) => {
                self.level = rest;
                true
            }
            None => false,
        }
    }

    fn fill(&mut self, rate: Rate, now: Instant) {
        let elapsed = now.saturating_duration_since(self.filled_at);
        let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        // One token is a million units and a second a million microseconds.
        let added = micros.saturating_mul(u64::from(rate.per_second));
        self.level = self.level.saturating_add(added).min(u64::from(rate.burst) * TOKEN);
        self.filled_at = now.max(self.filled_at);
    }

    fn is_full(&mut self, rate: Rate, now: Instant) -> bool {
        self.fill(rate, now);
        self.level >= u64::from(rate.burst) * TOKEN
    }
}

/// A bucket for each key. Once [`MAX_TRACKED_KEYS`] keys are active, all further ones share a
/// bucket.
#[derive(Debug)]
pub(crate) struct RateTable<K> {
    rate: Rate,
    buckets: HashMap<K, TokenBucket>,
    overflow: TokenBucket,
    swept_at: Instant,
}

impl<K: Eq + Hash> RateTable<K> {
    pub(crate) fn new(rate: Rate, now: Instant) -> Self {
        let overflow = TokenBucket::new(rate, now);
        Self { rate, buckets: HashMap::new(), overflow, swept_at: now }
    }

    /// Takes a token from the bucket of `key`. Returns false if there is none.
    pub(crate) fn take(&mut self, key: K, now: Instant) -> bool {
        let rate = self.rate;
        if let Some(bucket) = self.buckets.get_mut(&key) {
            return bucket.take(rate, now);
        }

        // A full bucket is the same as a new one, and can be evicted. Finding those takes a pass
        // over the table, so it is done at most once a second.
        let is_sweep_due = now.saturating_duration_since(self.swept_at).as_secs() >= 1;
        if self.buckets.len() >= MAX_TRACKED_KEYS && is_sweep_due {
            self.buckets.retain(|_, bucket| !bucket.is_full(rate, now));
            self.swept_at = now;
        }

        if self.buckets.len() >= MAX_TRACKED_KEYS {
            return self.overflow.take(rate, now);
        }
        self.buckets.entry(key).or_insert_with(|| TokenBucket::new(rate, now)).take(rate, now)
    }

    /// Whether [`RateTable::take`] would find a token for a key with a bucket of its own.
    pub(crate) fn has_token(&self, key: &K, now: Instant) -> bool {
        self.buckets.get(key).copied().is_none_or(|mut copy| copy.take(self.rate, now))
    }

    /// How many keys have a bucket of their own.
    #[cfg(test)]
    pub(crate) fn tracked(&self) -> usize {
        self.buckets.len()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const RATE: Rate = Rate { per_second: 10, burst: 3 };

    #[test]
    fn a_bucket_gives_its_burst_then_its_rate() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(RATE, start);
        assert_eq!((0..10).filter(|_| bucket.take(RATE, start)).count(), 3);
        let second = start + Duration::from_secs(1);
        assert_eq!((0..10).filter(|_| bucket.take(RATE, second)).count(), 3);
        let later = (1..=100).map(|step| second + Duration::from_millis(10 * step));
        assert_eq!(later.filter(|now| bucket.take(RATE, *now)).count(), 10);
    }

    #[test]
    fn a_clock_that_goes_back_adds_nothing() {
        let start = Instant::now();
        let mut bucket = TokenBucket::new(RATE, start + Duration::from_secs(5));
        assert_eq!((0..10).filter(|_| bucket.take(RATE, start)).count(), 3);
        assert!(!bucket.take(RATE, start + Duration::from_secs(5)));
    }

    #[test]
    fn one_key_cannot_spend_anothers_tokens() {
        let now = Instant::now();
        let mut table = RateTable::new(RATE, now);
        assert_eq!((0..10).filter(|_| table.take("flooder", now)).count(), 3);
        assert!(table.take("honest", now));
    }

    #[test]
    fn a_million_keys_do_not_grow_the_table_past_its_limit() {
        let start = Instant::now();
        let mut table = RateTable::new(RATE, start);
        let taken = (0..1_000_000_u32).filter(|key| table.take(*key, start)).count();
        assert_eq!(table.tracked(), MAX_TRACKED_KEYS);
        assert_eq!(taken, MAX_TRACKED_KEYS + 3, "strangers past the cap share one burst");
        let later = start + Duration::from_secs(60);
        assert!(table.take(2_000_000, later), "idle keys make room");
        assert_eq!(table.tracked(), 1);
    }
}
