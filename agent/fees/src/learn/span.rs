//! Time spans, a channel's forwards and balance samples, and the time in which it could forward.

use serde::{Deserialize, Serialize};

/// A half-open interval of Unix seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// First second.
    pub from_s: i64,
    /// The second after the last.
    pub to_s: i64,
}

impl Span {
    /// The length; zero if the span ends before it begins.
    #[must_use]
    pub fn length_s(self) -> i64 {
        self.to_s.saturating_sub(self.from_s).max(0)
    }

    /// The span shifted into the past.
    #[must_use]
    pub fn earlier(self, by_s: i64) -> Self {
        Self { from_s: self.from_s.saturating_sub(by_s), to_s: self.to_s.saturating_sub(by_s) }
    }

    /// Whether the span contains a time.
    #[must_use]
    pub fn holds(self, at_s: i64) -> bool {
        (self.from_s..self.to_s).contains(&at_s)
    }

    pub(crate) fn shared_s(self, other: Self) -> i64 {
        let both = Self { from_s: self.from_s.max(other.from_s), to_s: self.to_s.min(other.to_s) };
        both.length_s()
    }

    /// The seconds that overlap with `others`, which must be sorted and disjoint.
    pub(crate) fn covered_s(self, others: &[Self]) -> i64 {
        let first = others.partition_point(|other| other.to_s <= self.from_s);
        let touching = others.iter().skip(first).take_while(|other| other.from_s < self.to_s);
        touching.map(|other| self.shared_s(*other)).sum::<i64>().min(self.length_s())
    }
}

/// A settled forward out through a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forward {
    /// The time, in Unix seconds.
    pub at_s: i64,
    /// The outgoing amount.
    pub amount_msat: u64,
    /// The fee earned.
    pub fee_msat: u64,
}

/// An observation of a channel's balance, which is valid until the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The time, in Unix seconds.
    pub at_s: i64,
    /// Outbound liquidity.
    pub outbound_msat: u64,
    /// Whether the peer was connected and the channel enabled.
    pub active: bool,
}

/// The seconds of `span` in which the channel was active and could send `least_msat`. The samples
/// must be sorted by time. Time before the first sample counts as usable.
pub fn usable_s(samples: &[Sample], span: Span, least_msat: u64) -> i64 {
    let samples = touching(samples, span);
    let ends = samples.iter().skip(1).map(|next| next.at_s).chain([i64::MAX]);
    let unusable = samples
        .iter()
        .zip(ends)
        .filter(|(sample, _)| !sample.active || sample.outbound_msat < least_msat)
        .map(|(sample, to_s)| span.shared_s(Span { from_s: sample.at_s, to_s }));
    span.length_s() - unusable.sum::<i64>()
}

/// The samples that are valid at some time in a span: those within it, and the one before.
fn touching(samples: &[Sample], span: Span) -> &[Sample] {
    let first = samples.partition_point(|sample| sample.at_s <= span.from_s).saturating_sub(1);
    let end = samples.partition_point(|sample| sample.at_s < span.to_s);
    samples.get(first..end).unwrap_or_default()
}

/// The forwards of a span; `forwards` ascend by time.
pub fn within(forwards: &[Forward], span: Span) -> &[Forward] {
    let first = forwards.partition_point(|forward| forward.at_s < span.from_s);
    let end = forwards.partition_point(|forward| forward.at_s < span.to_s);
    forwards.get(first..end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_s: i64, outbound_msat: u64, active: bool) -> Sample {
        Sample { at_s, outbound_msat, active }
    }

    #[test]
    fn empty_and_inactive_time_is_not_usable_and_unknown_time_is() {
        let samples = [
            sample(100, 0, true),
            sample(200, 50, true),
            sample(300, 50, false),
            sample(400, 9, true),
        ];
        let span = Span { from_s: 50, to_s: 450 };
        // 50..100 unknown, 200..300 with liquidity; 400..450 holds less than ten.
        assert_eq!(usable_s(&samples, span, 10), 50 + 100);
        assert_eq!(usable_s(&samples, span, 9), 50 + 100 + 50);
        assert_eq!(usable_s(&[], span, 10), 400);
        assert_eq!(usable_s(&samples, Span { from_s: 9, to_s: 3 }, 10), 0);
    }

    #[test]
    fn a_span_includes_its_start_and_excludes_its_end() {
        let forward = |at_s| Forward { at_s, amount_msat: 1, fee_msat: 1 };
        let forwards = [forward(1), forward(2), forward(3)];
        assert_eq!(within(&forwards, Span { from_s: 1, to_s: 3 }), &forwards[..2]);
        assert_eq!(within(&forwards, Span { from_s: 4, to_s: 9 }), &[]);
        assert_eq!(within(&forwards, Span { from_s: 3, to_s: 1 }), &[]);
    }
}
