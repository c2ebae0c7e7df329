//! What an end publishes of its balance: between which shares of the capacity it lies.
//!
//! It must never carry more than was published: a bucket, not a balance.

/// One end's word about its balance at one moment.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Report {
    /// The arc that leaves the end which reports.
    pub arc: u32,
    /// The end holds at least this share of the capacity.
    pub low: f64,
    /// And at most this one.
    pub high: f64,
    /// When, in the unit of [`super::Bit::at`].
    pub at: u64,
}

impl Report {
    /// Bucket `number` of the `2^bits` equal ones of a summary. With 0 bits the ratio is not told
    /// and the report says nothing; [`super::Pasts::hear`] leaves it out.
    pub fn bucket(arc: u32, number: u8, bits: u8, at: u64) -> Self {
        let count = f64::from(1_u32 << bits.min(8));
        let number = f64::from(number);
        Self { arc, low: number / count, high: (number + 1.0) / count, at }
    }

    /// The shares, if they say anything: two numbers in order, at least one of them inside the
    /// capacity.
    pub(super) fn shares(&self) -> Option<(f64, f64)> {
        // Nothing compares with what is no number.
        let ordered = 0.0 <= self.low && self.low <= self.high && self.low <= 1.0;
        let high = self.high.min(1.0);
        (ordered && (self.low > 0.0 || high < 1.0)).then_some((self.low, high))
    }
}
