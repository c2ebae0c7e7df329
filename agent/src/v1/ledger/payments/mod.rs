//! Version 1: routes and sends payments and circular payments over the backend.
//!
//! On the ledger a payment waits for the driver twice: for the graph, and to send. It must never
//! send again while an outcome is unknown.

mod attempt;
mod beliefs;
mod graph;
mod outcome;

#[cfg(test)]
mod tests;

pub use crate::v1::names::refusal_name;
pub use beliefs::Beliefs;

use crate::clock::{self, Stopwatch};
use crate::metrics::Metrics;
use crate::v1::driver::DriverHandle;
use attempt::{Attempt, Sender, hop_outcomes};
use beliefs::View;
use debal_backends::ledger::{Ledger, channels_of};
use debal_backends::{
    Channel, ChannelBackend, Cursor, Error as BackendError, OperationId, Receive, SendAlong,
};
use debal_protocol::{ChannelId, LockHash, Msat, Node, NodeId};
use graph::{RouteRequest, Routes, chance_ppm};
use outcome::Outcomes;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Highest fee of a payment whose caller names none: five percent, as lnd has it.
pub const FEE_MAX_PPM: u32 = 50_000;
/// The least that limit ever is: small payments cross hops with fixed fees.
pub const FEE_MAX_FLOOR_MSAT: Msat = Msat(10_000);
pub use crate::liquidity::manual::{Paid, REBALANCE_FEE_MAX_PPM};

/// How long a circular payment may wait for its own locks before it is refused, milliseconds. One
/// receive has to outlast all its attempts.
const OWN_RECEIVE_MS: u64 = 600_000;

/// What the payer needs to know. It travels outside the protocol, like an invoice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Invoice {
    /// Who is paid, hex.
    pub recipient: String,
    /// The lock hash, hex.
    pub hash: String,
    /// Exact amount.
    pub amount_msat: u64,
    /// Unix milliseconds after which it is refused.
    pub expires_unix_ms: u64,
}

/// What payers believe of a channel of ours, by what we publish.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ArcProbabilities {
    /// Who scores.
    pub by: String,
    /// Share of the capacity, ppm, and how likely it goes out and in, ppm.
    pub chances_ppm: Vec<[u32; 3]>,
}

/// What payers believe of a channel of ours.
#[deprecated(note = "renamed to `ArcProbabilities`")]
pub type Carries = ArcProbabilities;

/// Shares of a channel's capacity that [`ArcProbabilities`] tells of, ppm.
const SHARES_PPM: [u32; 3] = [10_000, 100_000, 250_000];

/// Why a payment was not even tried, or its outcome is not known.
#[derive(Debug, thiserror::Error)]
pub enum PayError {
    /// The request contradicts itself.
    #[error("{0}")]
    Invalid(String),
    /// The backend refused or is not there.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// The agent stopped while the payment was under way.
    #[error("the agent stopped before the outcome was known; check again after it restarts")]
    Lost,
}

/// What the payer allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Routes to try; the configuration's number if absent.
    pub attempts: Option<u32>,
    /// Most that the route may cost; the defaults above if absent.
    pub max_fee_msat: Option<Msat>,
    /// Least probability of a route's success, millionths: then the cheapest such route is taken,
    /// and none if there is none. If absent, the best compromise of fee and probability.
    pub min_success_ppm: Option<u32>,
}

/// Pays.
pub struct Payer {
    sender: Sender,
    driver: DriverHandle,
    metrics: Arc<Metrics>,
    beliefs: Beliefs,
    own: NodeId,
    attempts: u32,
    operations: AtomicU64,
}

/// What a payment looks at.
struct Map {
    view: View,
    own: Vec<Channel>,
    routes: Routes,
}

impl Payer {
    /// A payer over `backend`; it reads the public graph from `driver`. Call it in a tokio runtime.
    #[must_use]
    pub fn new(
        backend: Arc<dyn ChannelBackend>,
        driver: DriverHandle,
        metrics: Arc<Metrics>,
        beliefs: Beliefs,
        own: NodeId,
        attempts: u32,
    ) -> Self {
        let cursor = Cursor(driver.feed().newest());
        let outcomes = Outcomes::follow(Arc::clone(&backend), cursor);
        let operations = AtomicU64::new(0);
        let sender = Sender::Backend(backend, outcomes);
        Self { sender, driver, metrics, beliefs, own, attempts, operations }
    }

    /// A payer over the ledger of the node that `driver` runs.
    #[must_use]
    pub fn on_ledger(
        ledger: Arc<Ledger>,
        driver: DriverHandle,
        metrics: Arc<Metrics>,
        beliefs: Beliefs,
        own: NodeId,
        attempts: u32,
    ) -> Self {
        let sender = Sender::Ledger(ledger, driver.feed().clone());
        Self { sender, driver, metrics, beliefs, own, attempts, operations: AtomicU64::new(0) }
    }

    /// Prepares to be paid.
    ///
    /// # Errors
    /// [`PayError`] by name.
    pub async fn invoice(&self, amount_msat: Msat, expiry_ms: u64) -> Result<Invoice, PayError> {
        let expires_ms = clock::unix_ms().saturating_add(expiry_ms);
        let receive = Receive { hash: None, amount_msat, expires_ms, hold_blocks: None };
        let ticket = self.sender.backend().prepare_receive(receive).await?;
        Ok(Invoice {
            recipient: self.own.to_string(),
            hash: ticket.hash.to_string(),
            amount_msat: amount_msat.0,
            expires_unix_ms: expires_ms,
        })
    }

    /// Pays an invoice along at most `attempts` routes.
    ///
    /// # Errors
    /// [`PayError`] if nothing was tried, or the outcome is not known.
    pub async fn pay(&self, invoice: &Invoice, limits: Limits) -> Result<Paid, PayError> {
        let watch = Stopwatch::start();
        let bad = |what: &str, why: String| PayError::Invalid(format!("invoice {what}: {why}"));
        let target: NodeId =
            invoice.recipient.parse().map_err(|e| bad("recipient", format!("{e}")))?;
        let hash: LockHash = invoice.hash.parse().map_err(|e| bad("hash", format!("{e}")))?;
        let amount_msat = Msat(invoice.amount_msat);
        if target == self.own {
            let text = "this node is the recipient; use rebalance for a circular payment";
            return Err(PayError::Invalid(text.to_owned()));
        }
        if amount_msat == Msat::ZERO || amount_msat > Msat::MAX {
            return Err(bad("amount_msat", "zero or out of range".to_owned()));
        }
        if clock::unix_ms() >= invoice.expires_unix_ms {
            return Ok(failed("expired", &watch));
        }
        let limit = amount_msat.ppm(FEE_MAX_PPM).max(FEE_MAX_FLOOR_MSAT);
        let request = RouteRequest {
            target,
            amount_msat,
            max_fee_msat: limits.max_fee_msat.unwrap_or(limit),
            min_success_ppm: limits.min_success_ppm,
            max_hops: self.sender.backend().caps().max_hops,
            around: None,
        };
        self.send(request, hash, limits.attempts.unwrap_or(self.attempts), &watch).await
    }

    /// Moves `amount_msat` out of channel `from` and back in over channel `to`.
    ///
    /// # Errors
    /// As [`Payer::pay`].
    pub async fn rebalance(
        &self,
        from: ChannelId,
        to: ChannelId,
        amount_msat: Msat,
        limits: Limits,
    ) -> Result<Paid, PayError> {
        let watch = Stopwatch::start();
        if from == to {
            let text = "--from and --to must be different channels";
            return Err(PayError::Invalid(text.to_owned()));
        }
        let channels = self.sender.backend().channels().await?;
        for channel in [from, to] {
            if !channels.iter().any(|entry| entry.channel == channel) {
                return Err(BackendError::UnknownChannel(channel).into());
            }
        }
        let expires_ms = clock::unix_ms().saturating_add(OWN_RECEIVE_MS);
        let receive = Receive { hash: None, amount_msat, expires_ms, hold_blocks: None };
        let hash = self.sender.backend().prepare_receive(receive).await?.hash;
        let request = RouteRequest {
            target: self.own,
            amount_msat,
            max_fee_msat: limits.max_fee_msat.unwrap_or(amount_msat.ppm(REBALANCE_FEE_MAX_PPM)),
            min_success_ppm: limits.min_success_ppm,
            max_hops: self.sender.backend().caps().max_hops,
            around: Some((from, to)),
        };
        let attempts = limits.attempts.unwrap_or(self.attempts);
        let paid = self.send(request, hash, attempts, &watch).await;
        match &paid {
            Ok(paid) if paid.outcome == "succeeded" => {
                self.metrics.circular(true, amount_msat.0, paid.fee_msat);
            }
            Ok(_) => {
                self.metrics.circular(false, 0, 0);
                // Nothing was locked any more; the receive need not wait for its expiry.
                if let Err(error) = self.sender.backend().cancel(hash).await {
                    tracing::warn!(%error, "failed to cancel our own invoice; it will expire");
                }
            }
            Err(_) => {}
        }
        paid
    }

    async fn send(
        &self,
        request: RouteRequest,
        hash: LockHash,
        attempts: u32,
        watch: &Stopwatch,
    ) -> Result<Paid, PayError> {
        let map = self.map().await?;
        let mut excluded: Vec<u32> = Vec::new();
        let mut last = failed("no_route", watch);
        for attempt in 1..=attempts.max(1) {
            let micronats = self.beliefs.micronats(&map.routes, &map.view, request.amount_msat);
            let found = map.routes.best(request, &excluded, &micronats);
            let found = found.map_err(|error| PayError::Invalid(error.to_string()))?;
            let Some(route) = found else { break };
            last.hops = u64::try_from(route.hops.len()).unwrap_or(u64::MAX);
            (last.attempts, last.chance_ppm) = (attempt, route.chance_ppm);
            let send = SendAlong {
                operation: OperationId(self.operations.fetch_add(1, Ordering::Relaxed)),
                hash,
                hops: route.hops.clone(),
                max_fee_msat: request.max_fee_msat,
            };
            let ended = self.sender.attempt(send).await?;
            self.beliefs.meet(hop_outcomes(&route, &ended));
            match ended {
                Attempt::Settled { fee_msat } => {
                    let outcome = "succeeded".to_owned();
                    last = Paid {
                        outcome,
                        reason: None,
                        refused_channel: None,
                        fee_msat: fee_msat.0,
                        ..last
                    };
                    break;
                }
                Attempt::Failed { reason, hop, again, .. } => {
                    last.reason = Some(reason);
                    let refused = hop.and_then(|hop| route.hops.get(usize::from(hop)));
                    last.refused_channel = refused.map(|hop| hop.channel.to_string());
                    // The hop that refused, or else the likeliest one, is not asked again.
                    let named = hop.and_then(|hop| route.arcs.get(usize::from(hop)).copied());
                    match named.or(route.tightest).filter(|_| again) {
                        Some(arc) => excluded.push(arc),
                        None => break,
                    }
                }
            }
        }
        last.duration_ms = watch.us() / 1_000;
        Ok(last)
    }

    async fn map(&self) -> Result<Map, PayError> {
        let (own, view) = match &self.sender {
            Sender::Ledger(..) => {
                let both = |node: &Node, now| (channels_of(node, now), View::of(node, now));
                let looked = self.driver.look(both).await;
                looked.map_err(|error| BackendError::Unavailable(error.to_string()))?
            }
            Sender::Backend(backend, _) => {
                let own = backend.channels().await?;
                (own, self.driver.look(View::of).await.map_err(|_| PayError::Lost)?)
            }
        };
        let routes = Routes::new(self.own, &own, &view.summaries)
            .map_err(|error| PayError::Invalid(error.to_string()))?;
        Ok(Map { view, own, routes })
    }

    /// What payers believe that a channel of ours carries, by what we publish; nothing for a
    /// channel that is not there.
    ///
    /// # Errors
    /// [`PayError`] if the node is gone.
    pub async fn carries(&self, channel: ChannelId) -> Result<Option<ArcProbabilities>, PayError> {
        let Map { view, own, routes } = self.map().await?;
        let Some(channel) = own.iter().find(|entry| entry.channel == channel) else {
            return Ok(None);
        };
        let mut chances_ppm = Vec::new();
        for share_ppm in SHARES_PPM {
            let amount_msat = channel.capacity_msat.ppm(share_ppm);
            let micronats = self.beliefs.micronats(&routes, &view, amount_msat);
            let [out, into] = routes.ways(channel.channel).map(|arc| {
                let doubt = arc.and_then(|arc| micronats.get(usize::try_from(arc).ok()?));
                doubt.map_or(0, |doubt| chance_ppm(*doubt))
            });
            chances_ppm.push([share_ppm, out, into]);
        }
        Ok(Some(ArcProbabilities { by: self.beliefs.says(), chances_ppm }))
    }

    /// Who says what arcs carry.
    #[must_use]
    pub fn scored_by(&self) -> String {
        self.beliefs.says()
    }
}

fn failed(reason: &str, watch: &Stopwatch) -> Paid {
    Paid {
        outcome: "failed".to_owned(),
        reason: Some(reason.to_owned()),
        refused_channel: None,
        fee_msat: 0,
        hops: 0,
        attempts: 0,
        chance_ppm: 0,
        duration_ms: watch.us() / 1_000,
    }
}
