//! Schedules the payments of a trace for a replay, with their own senders, recipients and times.

use super::Payment;
use super::trace::TracePayment;
use debal_text::RowNotes;

/// If the earliest time is later than this, the times are taken as clock readings, and the run
/// starts at the earliest. Otherwise they are offsets from the start.
const MAX_LEAD_MS: f64 = 60_000.0;
/// If the trace has times, the run continues this long after the last payment. This is also the
/// shortest default duration of any replay.
const TAIL_MS: u64 = 1_000;
/// 21 million bitcoin, which keeps the report's sums in range.
const MAX_TOTAL_MSAT: u128 = 2_100_000_000_000_000_000;

pub(crate) struct ReplayOptions {
    pub(crate) load: f64,
    /// The rate for a trace without times.
    pub(crate) payments_per_second: f64,
    pub(crate) speed: f64,
    /// `None` for the length of the trace.
    pub(crate) duration_ms: Option<u64>,
    /// A replay that would take longer than this is refused.
    pub(crate) max_hours: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    #[error("no payment is left to replay")]
    Empty,
    #[error(
        "the trace lasts {hours} hours, and a run at most {max_hours}; compress it with \
         --trace-speed, cut it with --duration, or pass --trace-mode amounts"
    )]
    TooLong { hours: u64, max_hours: u64 },
    #[error("the payments add up to more than 21 million bitcoin; check their unit and --load")]
    TooLarge,
}

pub(crate) struct Replay {
    pub(crate) payments: Vec<Payment>,
    pub(crate) duration_ms: u64,
}

/// Scales the rows' times and amounts, and sorts them by time. Rows without times are spaced
/// evenly. Rows that are skipped or reordered are added to `notes`.
pub(crate) fn replay(
    rows: &[TracePayment],
    options: &ReplayOptions,
    notes: &mut RowNotes,
) -> Result<Replay, ReplayError> {
    let earliest_ms = rows.iter().filter_map(|row| row.time_ms).min_by(f64::total_cmp);
    let origin_ms = earliest_ms.filter(|ms| !(0.0..=MAX_LEAD_MS).contains(ms)).unwrap_or(0.0);
    let start_ms = |index: usize, time_ms: Option<f64>| {
        let even_ms = index as f64 * 1_000.0 / options.payments_per_second;
        (time_ms.map_or(even_ms, |ms| ms - origin_ms) / options.speed).round() as u64
    };

    let mut payments = Vec::new();
    let mut latest_ms = 0;
    for (index, row) in rows.iter().enumerate() {
        let at_ms = start_ms(index, row.time_ms);
        let amount_msat = (row.amount_msat as f64 * options.load).round() as u64;
        if options.duration_ms.is_some_and(|end_ms| at_ms >= end_ms) {
            notes.add(row.line, "skipped, because --duration ends the run earlier");
        } else if amount_msat == 0 {
            notes.add(row.line, "skipped, because --load makes the amount 0");
        } else {
            if at_ms < latest_ms {
                notes.add(row.line, "sent before an earlier row, because of its time");
            }
            latest_ms = latest_ms.max(at_ms);
            payments.push(Payment { at_ms, from: row.from, to: row.to, amount_msat });
        }
    }
    payments.sort_by_key(|payment| payment.at_ms);

    let duration_ms = options.duration_ms.unwrap_or(match earliest_ms {
        Some(_) => latest_ms.saturating_add(TAIL_MS),
        None => start_ms(rows.len(), None).max(TAIL_MS),
    });

    if payments.is_empty() {
        return Err(ReplayError::Empty);
    }
    let hours = duration_ms.div_ceil(3_600_000);
    if hours > options.max_hours {
        return Err(ReplayError::TooLong { hours, max_hours: options.max_hours });
    }
    let total_msat: u128 = payments.iter().map(|payment| u128::from(payment.amount_msat)).sum();
    if total_msat > MAX_TOTAL_MSAT {
        return Err(ReplayError::TooLarge);
    }
    Ok(Replay { payments, duration_ms })
}
