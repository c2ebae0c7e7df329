//! Reports swaps in `status`, in the audit and as metrics.

use crate::api::{Answers, ApiError, Op, Service};
use async_trait::async_trait;
use debal_htlc::LightningKey;
use debal_protocol::{ChannelId, Msat};
use debal_swap::{Outcome, Row};
use prometheus_client::metrics::gauge::Gauge;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Default)]
struct Seen {
    rows: Vec<Row>,
    error: Option<String>,
}

/// Name, help, and what one swap adds.
type Sum = (&'static str, &'static str, fn(&Row) -> Option<u64>);

const SUMS: [Sum; 4] = [
    ("swaps_open", "Swaps in progress", |row| row.outcome.is_none().then_some(1)),
    ("swaps_at_risk_sat", "Amount paid in swaps and not yet swept", |row| {
        row.back_by.map(|_| row.amount_sat)
    }),
    ("swaps_moved_sat", "Total amount bought and sold in swaps", |row| {
        (row.outcome == Some(Outcome::Done)).then_some(row.amount_sat)
    }),
    ("swaps_fees_sat", "On-chain fees of all swaps", |row| Some(row.fee_sat)),
];

/// The agent's answers, with its swaps.
pub(super) struct Board {
    pub(super) service: Arc<Service>,
    /// Held during a turn. `debal drain` must not miss a swap that is just beginning.
    pub(super) working: tokio::sync::Mutex<()>,
    seen: Mutex<Seen>,
    gauges: [Gauge; SUMS.len()],
    below_ppm: u32,
}

impl Board {
    pub(super) fn new(service: Arc<Service>, rows: Vec<Row>, below_ppm: u32) -> Self {
        let gauges = SUMS.map(|(name, help, _)| {
            let gauge = Gauge::default();
            service.metrics.with_registry(|all| all.register(name, help, gauge.clone()));
            gauge
        });
        let board = Self { service, working: ().into(), seen: Mutex::default(), gauges, below_ppm };
        board.show(rows, None);
        board
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Channels with members that are low enough for a swap, with the manager's verdict on each.
    fn drained(&self) -> Vec<Value> {
        let Some((keeping, members)) =
            self.service.keeping.as_ref().zip(self.service.members.as_ref())
        else {
            return Vec::new();
        };
        let target_ppm = keeping.desk.policy().target_ppm;
        let listed = keeping.desk.picture(|picture| {
            let drained = picture.channels.iter().filter_map(|(channel, verdict)| {
                members.node(&LightningKey(channel.peer))?;
                let share_sat = |ppm| Msat(channel.capacity_sat).ppm(ppm).0;
                let to_target_sat = share_sat(target_ppm).saturating_sub(channel.local_sat);
                (channel.local_sat < share_sat(self.below_ppm)).then(|| {
                    json!({
                        "channel": ChannelId(channel.id).to_string(),
                        "lacks_sat": verdict.wish.map_or(to_target_sat, |wish| wish.sat),
                        "why": debal_text::visible(&verdict.text),
                    })
                })
            });
            drained.collect()
        });
        listed.unwrap_or_default()
    }

    pub(super) fn show(&self, rows: Vec<Row>, error: Option<String>) {
        for (gauge, (_, _, adds)) in self.gauges.iter().zip(SUMS) {
            let sum = rows.iter().filter_map(adds).fold(0, u64::saturating_add);
            gauge.set(i64::try_from(sum).unwrap_or(i64::MAX));
        }
        let mut seen = self.seen();
        if error.is_some() && error != seen.error {
            tracing::warn!(error, "a swap cannot proceed");
        }
        (seen.rows, seen.error) = (rows, error);
    }
}

#[async_trait]
impl Answers for Board {
    fn directory(&self) -> Option<&std::path::Path> {
        self.service.directory()
    }

    async fn answer(&self, op: Op) -> Result<Value, ApiError> {
        let (status, audit) = (op == Op::Status, op == Op::Audit);
        let mut answer = self.service.run(op).await?;
        if status {
            let drained = self.drained();
            let Seen { rows, error } = &*self.seen();
            let open: Vec<_> = rows.iter().filter(|row| row.outcome.is_none()).collect();
            answer["swaps"] = json!({ "open": open, "drained": drained, "error": error });
        } else if audit {
            let _still = self.working.lock().await;
            answer["swaps"] = json!(self.seen().rows);
        }
        Ok(answer)
    }
}
