//! What operators see of swaps: in `status`, in the audit, in the books, and as metrics.

use crate::api::{Answers, ApiError, Op, Service};
use crate::keeping::books::Books;
use async_trait::async_trait;
use debal_swap::{Error, Outcome, Row};
use prometheus_client::metrics::gauge::Gauge;
use serde::Serialize;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A drained channel, and why no swap has refilled it yet.
#[derive(Serialize)]
pub(super) struct Drained {
    pub(super) channel: String,
    pub(super) lacks_sat: u64,
    pub(super) why: String,
}

#[derive(Default)]
struct Seen {
    rows: Vec<Row>,
    drained: Vec<Drained>,
    error: Option<String>,
}

/// Name, help, and what one swap adds.
type Sum = (&'static str, &'static str, fn(&Row) -> Option<u64>);

const SUMS: [Sum; 4] = [
    ("swaps_open", "Swaps that have not ended", |row| row.outcome.is_none().then_some(1)),
    ("swaps_at_risk_sat", "Paid in swaps and not swept yet", |row| {
        row.back_by.map(|_| row.amount_sat)
    }),
    ("swaps_moved_sat", "Bought and sold in all swaps", |row| {
        (row.outcome == Some(Outcome::Done)).then_some(row.amount_sat)
    }),
    ("swaps_fees_sat", "Paid to miners in all swaps", |row| Some(row.fee_sat)),
];

/// The agent's answers, with its swaps.
pub(super) struct Board {
    pub(super) service: Arc<Service>,
    /// Held during a turn. `debal drain` must not miss a swap that is just beginning.
    pub(super) working: tokio::sync::Mutex<()>,
    seen: Mutex<Seen>,
    gauges: [Gauge; SUMS.len()],
}

impl Board {
    pub(super) fn new(service: Arc<Service>, rows: Vec<Row>) -> Self {
        let gauges = SUMS.map(|(name, help, _)| {
            let gauge = Gauge::default();
            service.metrics.with_registry(|all| all.register(name, help, gauge.clone()));
            gauge
        });
        let board = Self { service, working: ().into(), seen: Mutex::default(), gauges };
        board.show(rows, None);
        board
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn drained(&self, drained: Vec<Drained>) {
        self.seen().drained = drained;
    }

    pub(super) fn show(&self, rows: Vec<Row>, error: Option<Error>) {
        for (gauge, (_, _, adds)) in self.gauges.iter().zip(SUMS) {
            let sum = rows.iter().filter_map(adds).fold(0, u64::saturating_add);
            gauge.set(i64::try_from(sum).unwrap_or(i64::MAX));
        }
        let (mut seen, error) = (self.seen(), error.map(|error| error.to_string()));
        if error.is_some() && error != seen.error {
            tracing::warn!(error, "a swap is held up");
        }
        for open in seen.rows.iter().filter(|row| row.outcome.is_none()) {
            if let Some(ended) = rows.iter().find(|it| it.hash == open.hash && it.outcome.is_some())
            {
                Books::open(&self.service.directory).swap(ended);
            }
        }
        (seen.rows, seen.error) = (rows, error);
    }
}

#[async_trait]
impl Answers for Board {
    async fn answer(&self, op: Op) -> Result<Value, ApiError> {
        let (status, audit) = (op == Op::Status, op == Op::Audit);
        let mut answer = self.service.run(op).await?;
        if status {
            let Seen { rows, drained, error } = &*self.seen();
            let open: Vec<_> = rows.iter().filter(|row| row.outcome.is_none()).collect();
            answer["swaps"] = json!({ "open": open, "drained": drained, "error": error });
        } else if audit {
            let _still = self.working.lock().await;
            answer["swaps"] = json!(self.seen().rows);
        }
        Ok(answer)
    }
}
