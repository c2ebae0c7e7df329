//! Rebalances that the operator orders, within the agent's budget and settings.
//!
//! `debal rebalance` pays in its own process, so that it behaves the same with and without an
//! agent. The agent gives it the connection options and a reservation. Payments are read back from
//! the journal that the command writes, also those that were made without asking the agent.

use super::{Context, now_s};
use crate::config::{LiquidityConfig, SettingsFile};
use crate::error::ApiError;
use crate::node::NodeClient;
use crate::store;
use crate::store::history::MoveRow;
use crate::sync::lock;
use crate::task;
use debal_liquidity::{Method, Outcome, Reservation, Settings, Spending};
use debal_rebalance::Options;
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::journal::{JournalError, PaymentJournal};
use debal_rebalance::engine::moves;
use debal_rebalance::engine::node::ChannelAliases;
use debal_rebalance::keeper::ApprovalQueue;
use debal_rebalance::ring::{AcceptedQuote, RingPaid, RingQuote};
use debal_rebalance::search::RunNode;
use debal_rebalance::search::graph::RoutingGraph;
use debal_rebalance::search::names::Names;
use debal_rebalance::search::report::Report;
use debal_rebalance::search::run::{self, default_state_directory, execute_named};
use debal_rebalance::search::session::{FeeAllowance, PaymentAttempt};
use debal_rebalance::search::targets::{NamedRequest, RequestedAmount};
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// A command has this long to lock the payment journal. After that, an unlocked journal means that
/// the command was killed.
const START_TIMEOUT_S: u64 = 60;
/// The timeout is short, because `debal why` must still find a peer by name while the node is
/// offline.
const ALIASES_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of days for which the budget remembers a purchase of liquidity.
const PURCHASE_DAYS: u64 = 31;
/// The largest amount, as in the configuration. Its product with a fee rate fits in 64 bits.
const MAX_AMOUNT_SAT: u64 = 1_000_000_000_000;

/// The reservation and options with which `debal rebalance` runs on the agent's node.
///
/// It has no `Debug` form, because the options can contain the macaroon.
#[derive(Serialize, Deserialize)]
pub(crate) struct Grant {
    /// The reservation to finish afterwards; none for a dry run.
    pub(crate) reservation: Option<u64>,
    pub(crate) max_fee_msat: u64,
    /// The configuration key of the tightest budget.
    pub(crate) limited_by: String,
    pub(crate) max_ppm: u32,
    pub(crate) options: Vec<String>,
    pub(crate) state_dir: PathBuf,
    pub(crate) settings: Settings,
}

/// A rebalance that the agent pays itself, in as many parts as it takes.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Order {
    /// The source channel; without one, any that has local balance to spare.
    pub(crate) from: Option<String>,
    pub(crate) to: String,
    pub(crate) amount_sat: u64,
    pub(crate) max_ppm: u32,
    pub(crate) dry_run: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct OrderReport {
    #[serde(flatten)]
    pub(crate) report: Report,
    /// The most that the order was allowed to cost.
    max_fee_msat: u64,
    /// The configuration key of the budget, if that was tighter than the order's own limit.
    limited_by: Option<String>,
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
    approvals: Arc<ApprovalQueue>,
    node: NodeClient,
    directory: PathBuf,
    settings_file: SettingsFile,
    key: OnceLock<NodeKey>,
    /// The sizes of the two payment logs when they were last read.
    read_bytes: Mutex<[u64; 2]>,
}

/// Copies the costs of manual payments into the budget, and into the prices of their channels.
fn mirror(book: &mut Spending, payments: &[MoveRow]) {
    let since = |days: u64| {
        let since_ms = now_s().saturating_sub(days * 86_400).saturating_mul(1_000);
        payments.iter().filter(move |row| row.done_ms >= since_ms)
    };
    let fee_msat = |row: &MoveRow| row.out_msat.saturating_sub(row.in_msat);
    book.mirror_manual_fees(since(1).map(|row| (row.done_ms / 1_000, fee_msat(row))).collect());
    for row in since(PURCHASE_DAYS) {
        if let Ok(channel) = row.channel_in.parse::<ChannelId>() {
            book.note_purchase(channel.0, row.in_msat / 1_000, fee_msat(row), row.done_ms / 1_000);
        }
    }
}

impl Manual {
    pub(super) fn new(
        approvals: Arc<ApprovalQueue>,
        context: &Context,
        config: &LiquidityConfig,
    ) -> Self {
        let node = context.node.clone();
        let directory = context.store.directory.path();
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        let settings_file = SettingsFile::new(config.sources.clone());
        Self {
            approvals,
            node,
            directory,
            settings_file,
            key: OnceLock::new(),
            read_bytes: Mutex::default(),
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
            let created = std::fs::create_dir_all(&path);
            created.map_err(|source| IdentifyError::Directory { path, source })?;
            self.key.get_or_init(|| key);
        }
        Ok(())
    }

    /// The number of payments in the node's journal whose outcome is not known.
    pub(super) fn open_payments(&self) -> usize {
        self.key.get().map_or(0, |key| run::count_open(&self.directory, key))
    }

    /// Whether a command holds the node's payment journal.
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

    /// Copies new manual payments into the budget, and frees the reservation of a killed command.
    pub(crate) fn refresh(&self) {
        let Some(key) = self.key.get() else { return };
        let is_old = |held: &Reservation| {
            held.method == Method::Manual && held.at_s + START_TIMEOUT_S < now_s()
        };
        let abandoned = self.approvals.book(|book| book.read().reservations().find(is_old));
        let is_unlocked = |_: &Reservation| {
            PaymentJournal::open(&moves::node_directory(&self.directory, key), now_s()).is_ok()
        };
        let abandoned = abandoned.filter(is_unlocked);

        let mut read_bytes = lock(&self.read_bytes);
        let bytes = [&self.directory, &default_state_directory()]
            .map(|state| store::manual::log_bytes(state, key));
        let payments = (bytes != *read_bytes)
            .then(|| store::manual::payments(Some(&self.directory), &default_state_directory()));

        let updated = self.approvals.update(|book| {
            if let Some(payments) = &payments {
                mirror(book, payments);
            }
            abandoned.into_iter().for_each(|held| book.finish(held.id, Outcome::Released, now_s()));
        });
        if updated.is_ok() {
            *read_bytes = bytes;
        }
    }

    /// Reserves up to `max_fee_msat`. Nothing else is started until [`Self::finish`].
    pub(crate) async fn begin(&self, max_fee_msat: u64, dry_run: bool) -> Result<Grant, ApiError> {
        let no_node = "this agent has no Lightning node; set lightning.lnddir or lightning.cln_rpc";
        let options = self.node.options().ok_or_else(|| ApiError::new("unsupported", no_node))?;
        self.identify(&*self.node.payer().map_err(ApiError::failed)?)
            .await
            .map_err(ApiError::failed)?;
        self.refresh();

        let policy = self.approvals.policy();
        let reserved = self.approvals.update(|book| {
            let remaining = book.remaining(&policy.limits, Method::Manual, "", now_s());
            let held =
                (!dry_run).then(|| book.reserve_manual(max_fee_msat, &policy.limits, now_s()));
            held.transpose().map(|held| (remaining, held))
        });
        let busy =
            |reason| ApiError::new("busy", format!("{reason}; try again when it has finished"));
        let (remaining, held) = reserved.map_err(ApiError::failed)?.map_err(busy)?;
        Ok(Grant {
            reservation: held.map(|held| held.id),
            max_fee_msat: remaining.msat.min(max_fee_msat),
            limited_by: remaining.limit.key().to_owned(),
            max_ppm: policy.fee_max_ppm,
            options,
            state_dir: self.directory.clone(),
            settings: policy.settings.clone(),
        })
    }

    /// Replaces a reservation by what was paid.
    pub(crate) fn finish(&self, reservation: u64) -> Result<(), ApiError> {
        self.refresh();
        let released = self.approvals.update(|book| {
            if book
                .reservations()
                .any(|held| held.id == reservation && held.method == Method::Manual)
            {
                book.finish(reservation, Outcome::Released, now_s());
            }
        });
        self.approvals.wake();
        released.map_err(ApiError::failed)
    }

    /// Moves as much of an order as its fee limit and the budget allow, or only plans it.
    pub(crate) async fn order(self: &Arc<Self>, order: Order) -> Result<OrderReport, ApiError> {
        let Order { from, to, amount_sat, max_ppm, dry_run } = order;
        if !(1..=MAX_AMOUNT_SAT).contains(&amount_sat) || max_ppm > 1_000_000 {
            let text = "the amount must be 1 sat to 10,000 BTC, and the fee at most 1,000,000 ppm";
            return Err(ApiError::invalid(text));
        }

        let allowed_msat = amount_sat.saturating_mul(max_ppm.into()) / 1_000;
        let grant = self.begin(allowed_msat, dry_run).await?;
        let max_fee_msat = grant.max_fee_msat;
        let limited_by = (max_fee_msat < allowed_msat).then(|| grant.limited_by.clone());

        let request = NamedRequest {
            from: from.into_iter().collect(),
            to: vec![to],
            avoid: Vec::new(),
            aim: RequestedAmount::Amount(amount_sat),
            max_ppm: max_ppm.into(),
        };
        let work = async move |this: &Self, grant: &Grant| {
            this.run(grant, &request, grant.settings.min_payment_sat, dry_run).await
        };
        Ok(OrderReport {
            report: self.run_with_grant(grant, work).await?,
            max_fee_msat,
            limited_by,
        })
    }

    /// Sends one payment around a ring, within the accepted limits and the budget.
    pub(crate) async fn balance_ring(
        self: &Arc<Self>,
        quote: RingQuote,
        accepted: AcceptedQuote,
    ) -> Result<RingPaid, ApiError> {
        let accepted_msat = accepted.max_fee_sat.saturating_mul(1_000);
        let grant = self.begin(accepted_msat, false).await?;
        let work = async move |this: &Self, grant: &Grant| {
            let allowed_sat = grant.max_fee_msat / 1_000;
            if grant.max_fee_msat < accepted_msat.min(quote.fee_msat) {
                let text = format!(
                    "nothing was sent: the budget has {allowed_sat} sat left ({}). Raise it, or \
                     run the command that `debal status` shows",
                    grant.limited_by
                );
                return Err(ApiError::new("refused", text));
            }

            let node = this.node.payer().map_err(ApiError::failed)?;
            let stop = this.approvals.stop_signal();
            let allowed = AcceptedQuote { max_fee_sat: allowed_sat, ..accepted };
            let paid = quote.pay(&*node, allowed, this.directory.clone(), stop).await;
            paid.map_err(|failure| ApiError::failed(failure.message))
        };
        self.run_with_grant(grant, work).await
    }

    /// Runs `work` and frees the reservation. The search's future is not `Send`, and must run to
    /// its end even if the caller goes away, so it gets a thread.
    async fn run_with_grant<T: Send + 'static>(
        self: &Arc<Self>,
        grant: Grant,
        work: impl AsyncFnOnce(&Self, &Grant) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let this = Arc::clone(self);
        let work = move || {
            let done = task::block_on(work(&this, &grant)).map_err(ApiError::failed).flatten();
            grant.reservation.map_or(Ok(()), |id| this.finish(id)).and(done)
        };
        task::spawn_blocking(work).await.map_err(ApiError::failed)?
    }

    /// Runs the rebalancer once within a grant, and records its payments.
    async fn run(
        &self,
        grant: &Grant,
        request: &NamedRequest,
        min_payment_sat: Option<u64>,
        dry_run: bool,
    ) -> Result<Report, ApiError> {
        let node = self.node.payer().map_err(ApiError::failed)?;
        let budget = FeeAllowance { run_msat: Some(grant.max_fee_msat), day_msat: None };
        let state = Some(self.directory.clone());
        let terms = run::Terms { budget, state, dry_run, ..run::Terms::default() };
        let mut options = Options {
            settings: grant.settings.clone(),
            stop: Some(self.approvals.stop_signal()),
            records_moves: true,
            stuck_cycles: self.approvals.stuck_cycles(),
            ..Options::default()
        };
        options.settings.min_payment_sat = min_payment_sat;

        let key = self.key.get().filter(|_| !dry_run);
        let place = key.map(|key| moves::node_directory(&self.directory, key));
        let mut log = |graph: &RoutingGraph, _: &Names, attempt: &PaymentAttempt| {
            let paid = place.as_ref().zip(moves::of_attempt(graph, attempt));
            if let Some(Err(error)) = paid.map(|(place, paid)| moves::write(place, &paid)) {
                tracing::warn!(%error, "failed to record a manual payment");
            }
        };

        let node = RunNode::new(&*node).with_graph(&self.node.graph);
        let ended =
            execute_named(node, (request, &terms, &options), now_s(), &mut log, &mut |_| {}).await;
        ended.map(|(result, _)| result.report).map_err(|failure| match failure.code {
            1 => ApiError::failed(failure.message),
            _ => ApiError::invalid(failure.message),
        })
    }
}
