//! Rebalances that the operator orders, within the agent's budget and settings.
//!
//! The holder of the data directory's lock makes them: the agent, or a command while the agent is
//! stopped. Their costs are read back from the payment log.

use super::now_s;
use crate::config::{SettingsFile, Sources};
use crate::error::ApiError;
use crate::node::NodeClient;
use crate::store::{self, DataDir};
use crate::sync::lock;
use crate::task;
use debal_liquidity::{Method, Outcome, Spending, thousands};
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::journal::{JournalError, PaymentJournal};
use debal_rebalance::engine::moves::{self, Move};
use debal_rebalance::engine::node::ChannelAliases;
use debal_rebalance::manager::ApprovalQueue;
use debal_rebalance::ring::{AcceptedQuote, OVER_BUDGET, RingPaid, RingQuote};
use debal_rebalance::search::RunNode;
use debal_rebalance::search::report::Report;
use debal_rebalance::search::run::{self, default_state_directory};
use debal_rebalance::search::session::FeeAllowance;
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};
use debal_rebalance::{Options, Progress, Rebalance, Safeguards, Stop};
use debal_text::Failure;
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// The timeout for reading the channels' aliases. It is short, because `debal why` must still find
/// a peer by name while the node is offline.
const ALIASES_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of days for which the budget remembers a purchase of liquidity.
const PURCHASE_DAYS: u64 = 31;
/// The largest amount, as in the configuration. Its product with a fee rate fits in 64 bits.
const MAX_AMOUNT_SAT: u64 = 1_000_000_000_000;

/// The part of the budget that a manual payment may spend. No other payment is started until it is
/// dropped.
pub(super) struct Allowance<'a> {
    manual: &'a Manual,
    /// `None` for a dry run.
    reservation: Option<u64>,
    pub(super) safeguards: Safeguards,
    pub(super) msat: u64,
    /// The configuration key of the budget, if that is tighter than the operator's own limit.
    pub(super) limited_by: Option<&'static str>,
}

impl Allowance<'_> {
    /// If the budget has caused a failure, adds to its message how much of the budget is left.
    pub(super) fn explain(&self, mut failure: Failure) -> Failure {
        if let Some(key) = self.limited_by.filter(|_| failure.kind == OVER_BUDGET) {
            failure.message +=
                &format!(". It has {} sat left ({key})", thousands(self.msat / 1_000));
        }
        failure
    }
}

impl Drop for Allowance<'_> {
    /// Replaces the reservation by what was paid.
    fn drop(&mut self) {
        let Some(id) = self.reservation else { return };
        let Manual { approvals, reservations, .. } = self.manual;
        lock(reservations).remove(&id);

        self.manual.refresh();
        approvals.wake();
    }
}

/// A rebalance that the agent pays itself, in as many parts as it takes.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Order {
    /// The source channel; without one, any that has local balance to spare.
    pub(crate) from: Option<String>,
    pub(crate) to: String,
    pub(crate) amount_sat: u64,
    pub(crate) max_ppm: u64,
    pub(crate) dry_run: bool,
}

impl Order {
    pub(crate) fn check(&self) -> Result<(), ApiError> {
        if !(1..=MAX_AMOUNT_SAT).contains(&self.amount_sat) {
            let text = "the amount must be 1 to 1,000,000,000,000 sat";
            return Err(ApiError::invalid(text).in_field("amount_sat"));
        }
        if self.max_ppm > 1_000_000 {
            let text = "the fee limit may be at most 1,000,000 ppm";
            return Err(ApiError::invalid(text).in_field("max_ppm"));
        }
        Ok(())
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct OrderReport {
    #[serde(flatten)]
    pub(crate) report: Report,
    /// The most that the order was allowed to cost.
    max_fee_msat: u64,
    /// The configuration key of the budget, if that was tighter than the order's own limit.
    limited_by: Option<&'static str>,
}

/// A failure to read the node's key or to create its state directory.
#[derive(Debug, thiserror::Error)]
pub(super) enum IdentifyError {
    #[error(transparent)]
    Node(#[from] debal_rebalance::engine::PayerError),
    #[error("{}: {source}", .path.display())]
    Directory { path: PathBuf, source: std::io::Error },
}

/// Runs manual rebalances and accounts for them in the budget.
pub(crate) struct Manual {
    pub(super) approvals: Arc<ApprovalQueue>,
    pub(super) node: NodeClient,
    pub(super) directory: PathBuf,
    settings_file: SettingsFile,
    pub(super) key: OnceLock<NodeKey>,
    /// The sizes of the payment logs when they were last read, so that they are only read again
    /// after a change. One log is in the agent's data directory, and one in the default state
    /// directory.
    read_bytes: Mutex<[u64; 2]>,
    /// The reservations of the payments that this process is making.
    reservations: Mutex<BTreeSet<u64>>,
}

/// Copies the costs of manual payments into the budget, and into the prices of their channels.
fn copy_costs(book: &mut Spending, payments: &[Move]) {
    let since = |days: u64| {
        let since_ms = now_s().saturating_sub(days * 86_400).saturating_mul(1_000);
        payments.iter().filter(move |paid| paid.at_ms >= since_ms)
    };
    let fee_msat = |paid: &Move| paid.out_msat.saturating_sub(paid.in_msat);

    let manual = since(1).filter(|paid| !paid.is_automatic);
    book.mirror_manual_fees(manual.map(|paid| (paid.at_ms / 1_000, fee_msat(paid))).collect());
    for paid in since(PURCHASE_DAYS) {
        if let Ok(channel) = paid.to.parse::<ChannelId>() {
            book.note_purchase(channel.0, paid.in_msat / 1_000, fee_msat(paid), paid.at_ms / 1_000);
        }
    }
}

impl Manual {
    pub(super) fn new(
        approvals: Arc<ApprovalQueue>,
        node: NodeClient,
        directory: &DataDir,
        sources: Sources,
    ) -> Self {
        let directory = directory.path();
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        let settings_file = SettingsFile::new(sources);
        Self {
            approvals,
            node,
            directory,
            settings_file,
            key: OnceLock::new(),
            read_bytes: Mutex::default(),
            reservations: Mutex::default(),
        }
    }

    pub(crate) const fn settings_file(&self) -> &SettingsFile {
        &self.settings_file
    }

    pub(crate) fn peer_of(&self, id: ChannelId) -> Option<NodeKey> {
        self.approvals.current_channels(|own| own.id == id.0).first().map(|own| own.peer)
    }

    /// Reads the node's key, and creates its state directory. That directory tells `debal profit`
    /// whose payments are ours.
    pub(super) async fn identify(&self, node: &dyn Payer) -> Result<(), IdentifyError> {
        if self.key.get().is_none() {
            let key = node.info().await?.key;
            let path = moves::node_directory(&self.directory, &key);
            // Only the data directory's owner creates it, because the agent could not write to a
            // directory that root has created.
            if DataDir::new(&self.directory).is_owned_by_us() {
                let created = std::fs::create_dir_all(&path);
                created.map_err(|source| IdentifyError::Directory { path, source })?;
            }
            self.key.get_or_init(|| key);
        }
        Ok(())
    }

    /// The number of payments in the node's journal whose outcome is not known.
    pub(super) fn open_payments(&self) -> usize {
        self.key.get().map_or(0, |key| run::count_open(&self.directory, key))
    }

    /// Whether a manual rebalance holds the node's payment journal.
    pub(super) fn is_journal_locked(&self) -> bool {
        self.key.get().is_some_and(|key| {
            let directory = moves::node_directory(&self.directory, key);
            matches!(PaymentJournal::open(&directory, now_s()), Err(JournalError::Busy))
        })
    }

    /// The alias ids and channel points of our channels; none if the node does not answer soon.
    pub(crate) async fn channel_aliases(&self) -> Vec<ChannelAliases> {
        let Ok(node) = self.node.payer() else { return Vec::new() };
        let answer = tokio::time::timeout(ALIASES_TIMEOUT, node.channel_aliases()).await;
        answer.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Copies new manual payments into the budget, and frees the reservations of those that have
    /// ended, or whose process was killed.
    pub(crate) fn refresh(&self) {
        let Some(key) = self.key.get() else { return };
        // The lock is taken before the log is read. A payment that ends after that is not in the
        // log as read, so it must keep its reservation.
        let running = lock(&self.reservations);
        let mut read_bytes = lock(&self.read_bytes);
        let bytes = [&self.directory, &default_state_directory()]
            .map(|state| store::manual::log_bytes(state, key));
        let payments = (bytes != *read_bytes)
            .then(|| store::manual::logged(Some(&self.directory), &default_state_directory()));

        let updated = self.approvals.update(|book| {
            if let Some(payments) = &payments {
                copy_costs(book, payments);
            }
            let manual = book.reservations().filter(|held| held.method == Method::Manual);
            let ended: Vec<u64> =
                manual.map(|held| held.id).filter(|id| !running.contains(id)).collect();
            ended.into_iter().for_each(|id| book.finish(id, Outcome::Released, now_s()));
        });
        if updated.is_ok() {
            *read_bytes = bytes;
        }
    }

    /// Reserves up to `max_fee_msat`, and returns the safeguards that every manual payment needs.
    pub(super) async fn allow(
        &self,
        node: &dyn Payer,
        max_fee_msat: Option<u64>,
        dry_run: bool,
        stop: Stop,
    ) -> Result<Allowance<'_>, Failure> {
        self.identify(node).await.map_err(|error| Failure::failed(error).with_kind("node"))?;
        self.refresh();

        let max_fee_msat = max_fee_msat.unwrap_or(u64::MAX);
        let policy = self.approvals.policy();
        let mut running = lock(&self.reservations);
        let reserved = self.approvals.update(|book| {
            let no_peer = "";
            let remaining = book.remaining(&policy.limits, Method::Manual, no_peer, now_s());
            let attempt =
                (!dry_run).then(|| book.reserve_manual(max_fee_msat, &policy.limits, now_s()));
            attempt.transpose().map(|reservation| (remaining, reservation.map(|held| held.id)))
        });
        let busy = |reason| {
            Failure::failed(format!("{reason}; try again when it has finished")).with_kind("busy")
        };
        let (remaining, reservation) = reserved.map_err(Failure::failed)?.map_err(busy)?;
        running.extend(reservation);

        let msat = remaining.msat.min(max_fee_msat);
        let safeguards = Safeguards {
            state: self.directory.clone(),
            stop,
            settings: policy.settings.clone(),
            budget_msat: Some(msat),
            default_max_ppm: Some(policy.fee_max_ppm.into()),
            stuck_cycles: self.approvals.stuck_cycles(),
        };
        let limited_by = (msat < max_fee_msat).then(|| remaining.limit.key());
        Ok(Allowance { manual: self, reservation, safeguards, msat, limited_by })
    }

    /// Moves as much of an order as its fee limit and the budget allow, or only plans it. It runs
    /// to its end even if the caller goes away.
    pub(crate) async fn order(self: &Arc<Self>, order: Order) -> Result<OrderReport, ApiError> {
        order.check()?;

        let Order { from, to, amount_sat, max_ppm, dry_run } = order;
        let request = NamedRequest {
            from: from.into_iter().collect(),
            to: vec![to],
            avoid: Vec::new(),
            aim: RequestedAmount::Amount(amount_sat),
            max_ppm,
        };
        let rebalance = Rebalance {
            request,
            options: Options::default(),
            budget: FeeAllowance::default(),
            dry_run,
        };
        let allowed_msat = amount_sat.saturating_mul(max_ppm) / 1_000;

        let this = Arc::clone(self);
        let work = async move || {
            let node = this.node.payer()?;
            let stop = this.approvals.stop_signal();
            let allowance = this.allow(&*node, Some(allowed_msat), dry_run, stop).await?;

            let node = RunNode::new(&*node).with_graph(&this.node.graph);
            let silent = Progress { print: &|_| {}, lists_payments: false };
            let report = allowance.safeguards.rebalance(node, rebalance, silent).await?.report;
            let Allowance { msat: max_fee_msat, limited_by, .. } = allowance;
            Ok::<_, Failure>(OrderReport { report, max_fee_msat, limited_by })
        };
        Ok(task::on_thread(work).await.map_err(ApiError::failed)??)
    }

    /// Sends one payment around a ring, within the accepted limits and the budget.
    pub(crate) async fn balance_ring(
        self: &Arc<Self>,
        quote: RingQuote,
        accepted: AcceptedQuote,
    ) -> Result<RingPaid, ApiError> {
        let accepted_msat = accepted.max_fee_sat.saturating_mul(1_000);
        let this = Arc::clone(self);
        let work = async move || {
            let node = this.node.payer()?;
            let stop = this.approvals.stop_signal();
            let dry_run = false;
            let allowance = this.allow(&*node, Some(accepted_msat), dry_run, stop).await?;

            let paid = quote.pay(&*node, accepted, &allowance.safeguards).await;
            paid.map_err(|failure| allowance.explain(failure))
        };
        Ok(task::on_thread(work).await.map_err(ApiError::failed)??)
    }
}
