//! Detects periods in which the node was not running, so that they do not count as a lack of
//! demand.

use crate::FeeManager;
use crate::history::{HistoryError, SampleRow};
use debal_fees::NodeState;
use debal_fees::learn::HOUR_S;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

const SECOND_NS: i64 = 1_000_000_000;
/// The history's key for the time between the last two recorded states.
const PASS_GAP: &str = "pass_gap_s";
/// A time without forwards counts as an outage if it is this many times as long as the previous gap
/// between passes, clamped to the two limits below. So the gaps of a daily cron job are never taken
/// for outages, while a daemon notices one of a few hours.
const OUTAGE_GAPS: i64 = 3;
const SHORTEST_OUTAGE_S: i64 = 7 * HOUR_S;
const LONGEST_GAP_S: i64 = 36 * HOUR_S;

impl FeeManager<'_> {
    /// If there was an outage since the last pass, stores balance samples that mark the channels as
    /// inactive from its start. A sample is valid until the next one, so the outage would otherwise
    /// count as time without customers.
    pub(crate) fn note_outage(
        &mut self,
        state: &NodeState,
        now_s: i64,
    ) -> Result<(), HistoryError> {
        let Some(seen_s) = self.history.state_stored_s()? else { return Ok(()) };
        let gap_s = now_s.saturating_sub(seen_s);
        if gap_s < HOUR_S {
            return Ok(());
        }

        let usual_s = self.history.mark(PASS_GAP)?.unwrap_or(LONGEST_GAP_S);
        self.history.set_mark(PASS_GAP, gap_s)?;
        let outage_s = usual_s.saturating_mul(OUTAGE_GAPS).clamp(SHORTEST_OUTAGE_S, LONGEST_GAP_S);
        let Some(began_s) = self.first_silence_s(seen_s, now_s, outage_s)? else { return Ok(()) };

        let open: BTreeSet<u64> = state.channels.iter().map(|channel| channel.chan_id).collect();
        let mut samples = self.history.newest_samples()?;
        samples.retain(|sample| sample.active && open.contains(&sample.channel));
        let unusable = |sample: SampleRow| SampleRow {
            at_s: began_s.max(sample.at_s).saturating_add(1),
            active: false,
            ..sample
        };
        self.history.add_samples(&samples.into_iter().map(unusable).collect::<Vec<_>>())
    }

    /// The start of the first time without any forward that is longer than `outage_s`.
    fn first_silence_s(
        &self,
        from_s: i64,
        to_s: i64,
        outage_s: i64,
    ) -> Result<Option<i64>, HistoryError> {
        if to_s.saturating_sub(from_s) <= outage_s {
            return Ok(None);
        }

        // The forwards are visited newest first, so the last silence that is found is the earliest.
        let mut later_s = to_s;
        let mut began_s = None;
        let mut seen_running = |at_s: i64| {
            if later_s.saturating_sub(at_s) > outage_s {
                began_s = Some(at_s);
            }
            later_s = at_s;
        };

        let time_ns = from_s.saturating_mul(SECOND_NS)..to_s.saturating_mul(SECOND_NS);
        self.history.visit_forwards(time_ns, &mut |forward| {
            seen_running(forward.timestamp_ns / SECOND_NS);
            ControlFlow::Continue(())
        })?;
        seen_running(from_s);
        Ok(began_s)
    }
}
