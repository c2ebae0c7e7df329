//! Forwards that our own channels could not carry, each read from the node once.
//!
//! lightningd answers on its one thread, and a node that is probed refuses far more than it
//! forwards: a pass must never make it list a whole week again.

use super::signed;
use debal_cln::Cln;
use debal_fees::state::FailedForward;
use std::collections::VecDeque;

/// BOLT 4's temporary_channel_failure: what the node says for want of balance or of HTLC slots.
/// What failed further on, or for its fee or its expiry, lacked nothing here.
const NO_BALANCE: u32 = 0x1007;
/// Failures cost their sender nothing; beyond so many (24 MB) the oldest go.
const KEPT_MAX: usize = 1_000_000;
/// Ten million forwards. The next pass goes on from there.
const PAGES_MAX: usize = 5_000;

#[derive(Debug, Default)]
pub(super) struct Missed {
    /// The longest window that was asked for.
    window_s: i64,
    /// The node's number of the last forward that was read.
    last: u64,
    kept: VecDeque<FailedForward>,
}

impl Missed {
    /// Those of the last `window_s` seconds, the oldest first.
    pub(super) async fn within(
        &mut self,
        cln: &Cln,
        window_s: i64,
        now_s: i64,
    ) -> debal_cln::Result<Vec<FailedForward>> {
        let from_s = now_s.saturating_sub(window_s).max(0);
        if window_s > self.window_s {
            let last = cln.refused_before(from_s.unsigned_abs()).await?;
            *self = Self { window_s, last, kept: VecDeque::new() };
        }
        for _ in 0..PAGES_MAX {
            let page = cln.refused_after(self.last).await?;
            let missed = page.forwards.iter().filter(|it| it.fail_code == Some(NO_BALANCE));
            self.kept.extend(missed.map(|forward| FailedForward {
                timestamp: signed(forward.at_ns / 1_000_000_000),
                chan_id_out: forward.channel_out,
                amt_msat: signed(forward.amount_out_msat),
            }));
            self.kept.drain(..self.kept.len().saturating_sub(KEPT_MAX));
            self.last = page.last;
            if !page.more {
                break;
            }
        }
        let oldest_s = now_s.saturating_sub(self.window_s);
        self.kept.retain(|it| it.timestamp >= oldest_s);
        Ok(self
            .kept
            .iter()
            .filter(|it| (from_s..=now_s).contains(&it.timestamp))
            .cloned()
            .collect())
    }
}
