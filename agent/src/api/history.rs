//! Requests that read the history: earnings, costs and fee changes.

use crate::books::closing::{Closing, Finding};
use crate::books::group::GroupStatement;
use crate::books::payback::Payback;
use crate::books::returns::ChannelReturn;
use crate::books::totals::{Statement, Totals};
use crate::books::{Books, DAY_MS, MAX_AGE_MS, Part};
use crate::error::ApiError;
use crate::store::DataDir;
use crate::store::reader::ReadError;
use crate::{clock, task};
use debal_fees_manager::history::FeeHistory;
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

const MAX_FEE_CHANGES: u32 = 200;
/// The number of purchases in the dashboard's statement.
const MAX_PURCHASES: usize = 50;
/// The number of unexplained changes that the dashboard describes.
const MAX_FINDINGS: usize = 5;
/// The longest period that is listed day by day.
const MAX_PERIOD_DAYS: u32 = 366;

/// The lowest daily budget that the setup suggests.
const BUDGET_MIN_SAT: u64 = 100;

pub(super) type Result<T = Value> = std::result::Result<T, ApiError>;

/// The books of the last days.
pub(crate) struct Period {
    pub(crate) since_ms: u64,
    pub(crate) statement: Statement,
    /// The reconciliation of the books with the node's funds, if those have been checked.
    pub(crate) closing: Option<Closing>,
    /// The names of the costs that are missing from the statement, because they were never read
    /// from the node, or not lately.
    pub(crate) not_counted: Vec<&'static str>,
    /// The peer's alias for each channel, also for a closed one.
    aliases: BTreeMap<String, String>,
}

pub(crate) async fn last_days(directory: &Path, days: u64) -> Result<Period> {
    let directory = directory.to_owned();
    blocking(move || {
        let books = Books::open(&directory)?;
        let period = books.last_days(days, clock::unix_ms())?;

        // Passes keep adding earnings even if the updates of the costs fail, so stale costs are
        // reported as missing.
        let stale_ms = clock::unix_ms().saturating_sub(MAX_AGE_MS);
        let missing = Part::COSTS.into_iter().filter_map(|part| match books.read_ms(part) {
            None => Some(part.name()),
            Some(read_ms) if read_ms >= stale_ms => None,
            Some(_) if part == Part::Chain => Some("recent on-chain fees"),
            Some(_) => Some("recent rebalances by other tools"),
        });
        let missing = missing.filter(|_| books.reader().fee_history().is_some());

        let statement = books.statement(&period)?;
        Ok(Period {
            since_ms: period.start,
            closing: books.closing(&period, &statement)?,
            statement,
            not_counted: missing.collect(),
            aliases: books.reader().peers().into_iter().map(|(id, row)| (id, row.alias)).collect(),
        })
    })
    .await
}

/// The earnings and costs of the last days, as `debal profit --days` has them: in total, by channel
/// and by UTC day.
pub(super) async fn money(directory: &Path, days: u32) -> Result {
    let days = u64::from(days.clamp(1, MAX_PERIOD_DAYS));
    let Period { since_ms, statement, closing, not_counted, aliases } =
        last_days(directory, days).await?;

    let today = clock::unix_ms() / DAY_MS;
    let day = |day: u64| {
        let totals = statement.days.get(&day).copied().unwrap_or_default();
        with_totals(&totals, json!({ "day": clock::date(day * DAY_MS) }))
    };
    let channel =
        |(id, totals)| with_totals(totals, json!({ "channel": id, "alias": aliases.get(id) }));

    let first_day = today.saturating_sub(days - 1).min(since_ms / DAY_MS);
    let answer = json!({
        "span_days": days,
        "since_unix_ms": since_ms,
        "days": (first_day..=today).map(day).collect::<Value>(),
        "channels": statement.channels.iter().map(channel).collect::<Value>(),
        "not_counted": not_counted,
        "budget_advice": budget_advice(statement.node.earned, since_ms),
        "onchain_msat": statement.node.onchain(),
        "closing": closing.map(closing_with_texts),
    });
    Ok(with_totals(&statement.node, answer))
}

/// Converts a reconciliation to JSON. It adds a sentence on whether the books match the node, and
/// describes the newest unexplained changes (`findings`) in words.
fn closing_with_texts(mut closing: Closing) -> Value {
    let verdict = closing.verdict();
    let findings = std::mem::take(&mut closing.findings);
    let mut object = json!(closing);
    object["verdict"] = json!(verdict);
    object["findings"] = findings.iter().rev().take(MAX_FINDINGS).map(Finding::sentence).collect();
    object
}

/// Suggests a daily budget: half of an average day's fees, rounded down to two significant digits.
fn budget_advice(earned_msat: i64, since_ms: u64) -> Value {
    let days = (clock::unix_ms().saturating_sub(since_ms) / DAY_MS).max(1);
    let daily_sat = u64::try_from(earned_msat).unwrap_or(0) / 1_000 / days;
    let half_sat = daily_sat / 2;
    if half_sat <= BUDGET_MIN_SAT {
        let text = "a small start, because your node has recently earned little";
        return json!({ "sat": BUDGET_MIN_SAT, "text": text });
    }

    let daily = debal_liquidity::thousands(daily_sat);
    let text = format!("half of the {daily} sat that your node has recently earned per day");
    let rounding_step = 10_u64.pow(half_sat.ilog10() - 1);
    json!({ "sat": half_sat - half_sat % rounding_step, "text": text })
}

/// The yield of the last days, and how much of the liquidity that DEBAL's rebalances bought has
/// been sold.
pub(super) async fn returns(directory: &Path, days: u32) -> Result {
    let directory = directory.to_owned();
    blocking(move || {
        let now_ms = clock::unix_ms();
        let books = Books::open(&directory)?;
        let period = books.last_days(days.clamp(1, MAX_PERIOD_DAYS).into(), now_ms)?;
        let returns = books.returns(&period, now_ms)?;
        let net_yield_ppm = returns.capital.yield_ppm(books.statement(&period)?.node.net());
        let channel = |(id, channel): (&u64, &ChannelReturn)| {
            json!({
                "channel": ChannelId(*id).to_string(),
                "yield_ppm": channel.yield_ppm(),
                "incoming_fees_msat": channel.incoming_fees_msat,
            })
        };
        Ok(json!({
            "capital_msat": returns.capital.mean_msat(),
            "net_yield_ppm": net_yield_ppm.filter(|_| returns.start_ms == period.start),
            "payback": payback(&returns.paybacks.debal),
            "channels": returns.channels.iter().map(channel).collect::<Value>(),
        }))
    })
    .await
}

/// The statement of the cycles in the books of the agent in `directory`.
pub(crate) fn group_statement(directory: &Path, period: &Range<u64>) -> Result<GroupStatement> {
    Ok(Books::open(directory)?.group_statement(period)?)
}

/// The statement of the last days' cycles, with only the newest purchases.
pub(super) async fn recent_group_statement(directory: &Path, days: u32) -> Result {
    let directory = directory.to_owned();
    let start_ms = clock::unix_ms().saturating_sub(u64::from(days) * DAY_MS);
    let mut statement =
        blocking(move || group_statement(&directory, &(start_ms..u64::MAX))).await?;
    statement.purchases.truncate(MAX_PURCHASES);
    Ok(json!(statement))
}

fn payback(payback: &Payback) -> Value {
    json!({
        "bought_msat": payback.bought,
        "cost_msat": payback.cost,
        "sold_msat": payback.sold,
        "sold_for_msat": payback.sold_for,
    })
}

pub(super) async fn timeline(
    directory: &Path,
    channel: ChannelId,
    local_msat: u64,
    days: u32,
) -> Result {
    let directory = directory.to_owned();
    let days = days.clamp(1, MAX_PERIOD_DAYS).into();
    blocking(move || {
        let books = Books::open(&directory)?;
        Ok(json!({ "steps": books.timeline(channel, local_msat, days, clock::unix_ms())? }))
    })
    .await
}

/// Adds the totals to a JSON object. `earned_msat` and `spent_msat` count only forwards and DEBAL's
/// own rebalances.
fn with_totals(totals: &Totals, mut object: Value) -> Value {
    object["earned_msat"] = json!(totals.earned);
    object["spent_msat"] = json!(totals.spent);
    object["income_msat"] = json!(totals.income());
    object["costs_msat"] = json!(totals.costs());
    object["net_after_costs_msat"] = json!(totals.net());
    object
}

/// The fee changes, the newest first. The request is unsupported if no fee rules have ever run.
pub(super) async fn fee_changes(directory: &Path) -> Result {
    let path = DataDir::new(directory).fee_history();
    if !path.exists() {
        return Err(ApiError::new("unsupported", "no fee rules are set (fees.rules)"));
    }
    blocking(move || {
        let mut changes = FeeHistory::open_read_only(&path)
            .and_then(|history| history.confirmed_since(0, MAX_FEE_CHANGES))
            .map_err(ReadError::from)?;
        changes.sort_by_key(|change| std::cmp::Reverse(change.decided_s));
        let mut shown: Vec<Value> = changes.iter().map(|change| json!(change)).collect();
        for (value, change) in shown.iter_mut().zip(&changes) {
            value["channel"] = json!(ChannelId(change.channel).to_string());
        }
        Ok(json!({ "changes": shown }))
    })
    .await
}

/// Runs file or database work on a thread that may block.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    task::spawn_blocking(work).await.map_err(ApiError::failed)?
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        Self::failed(error)
    }
}
