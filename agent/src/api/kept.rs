//! What both kinds of agent do alike: the operator's word on refills and fees, messages, the page.
//!
//! It must never answer for a decision before that is on disk.

use super::looks;
use super::op::{ApiError, Op};
use crate::config::NodeAccess;
use crate::fees::undo::{UndoError, take_back};
use crate::fees::{FILE_NAME, OwnNode};
use crate::keeping::Keeping;
use crate::v1::steering::DepletionForecast;
use crate::{clock, keeping, task};
use debal_fees_manager::FeeNode;
use debal_keeper::{ApprovalQueue, Mode, NotOpen};
use debal_protocol::ChannelId;
use debal_rebalance::names::Names;
use debal_web::Door;
use debal_web::tell::Teller;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Whose fees are changed.
pub enum FeesOf {
    /// The embedded ledger's.
    Ledger(OwnNode),
    /// A Lightning node's.
    Lightning(NodeAccess),
}

/// The agent looks after no Lightning node.
pub fn nobody() -> ApiError {
    let text = "this agent has no Lightning node; set lightning.lnddir or lightning.cln_rpc";
    ApiError::new("unsupported", text)
}

/// Lists, approves or declines refills.
pub fn decide(desk: &ApprovalQueue, op: &Op) -> Result<Value, ApiError> {
    let (id, yes) = match op {
        Op::Approve { which } => (which, true),
        Op::Decline { which } => (which, false),
        _ => return Ok(desk.approvals()),
    };
    let decided = desk.resolve(id, yes, clock::unix_ms() / 1_000);
    let proposal = decided.map_err(|error| match error {
        NotOpen::Gone(_) => ApiError::new("not_found", error.to_string()),
        NotOpen::Book(_) => ApiError::new("failed", error.to_string()),
    })?;
    Ok(
        json!({ "id": proposal.id, "what": proposal.what(), "price": proposal.price(), "approved": yes }),
    )
}

/// Lists, approves or declines refills and changes of fees.
fn decide_any(keeping: &Keeping, op: &Op) -> Result<Value, ApiError> {
    let now_s = clock::unix_ms() / 1_000;
    if let Op::Approve { which } | Op::Decline { which } = op {
        let yes = matches!(op, Op::Approve { .. });
        if let Some(missing) = missing_permission(keeping, which, now_s).filter(|_| yes) {
            return Err(ApiError::new("refused", missing));
        }
        return match keeping.fees().decide(which, yes, now_s) {
            Ok(Some(what)) => {
                Ok(json!({ "id": which, "kind": "fee", "what": what, "approved": yes }))
            }
            Ok(None) => decide(&keeping.desk, op),
            Err(why) => Err(ApiError::new("failed", why)),
        };
    }
    let mut answer = keeping.desk.approvals();
    let policy = keeping.desk.policy();
    answer["cycles_run"] = json!(policy.mode != policy.group_mode);
    let list = if keeping.desk.terms().mode == Mode::Suggest { "approvals" } else { "would" };
    if let Some(listed) = answer[list].as_array_mut() {
        listed.extend(keeping.fees().listed(now_s));
    }
    Ok(answer)
}

/// The permission that approving `id` would need and the macaroon lacks.
fn missing_permission<'a>(keeping: &'a Keeping, id: &str, now_s: u64) -> Option<&'a String> {
    if keeping.fees().listed(now_s).iter().any(|change| change["id"] == id) {
        return keeping.missing.fees.as_ref();
    }
    let waits = keeping.desk.book(|book| book.read().waiting().any(|proposal| proposal.id == id));
    keeping.missing.payments.as_ref().filter(|_| waits)
}

/// Adds the liquidity manager's part to a status, of a member or of a lone agent.
pub(super) fn add_to_status(keeping: &Keeping, status: &mut Value) {
    keeping.manual().refresh();
    add(&keeping.desk, status);
    for channel in status["channels"].as_array_mut().into_iter().flatten() {
        keeping.forecast(channel);
        keeping.add_fee_rates(channel);
    }
    let policy = keeping.desk.policy();
    status["fee_max_ppm"] = json!(policy.fee_max_ppm);
    if policy.mode == Mode::Suggest {
        let fees = keeping.fees().listed(clock::unix_ms() / 1_000).len() as u64;
        status["waiting"] = json!(status["waiting"].as_u64().unwrap_or(0).saturating_add(fees));
    }
    // A member that chose no mode runs its cycles, so `observe` would be false.
    if policy.mode != policy.group_mode {
        status["mode"] = Value::Null;
    }
    status["missing_permissions"] = json!(keeping.missing.warnings().collect::<Vec<_>>());
}

/// Gives a channel of a status the median times of a forecast. Every view shows these two.
pub(crate) fn set_forecast(channel: &mut Value, forecast: &DepletionForecast) {
    let median_ms = |[_, median_s, _]: [Option<u64>; 3]| median_s.map(|s| s.saturating_mul(1_000));
    channel["depletion_ms"] = json!(median_ms(forecast.depletion_s));
    channel["saturation_ms"] = json!(median_ms(forecast.saturation_s));
}

/// Resolves a channel argument: its id, alias id or channel point, or a peer with one channel.
pub(super) async fn channel_named(
    keeping: Option<&Keeping>,
    word: &str,
) -> Result<ChannelId, ApiError> {
    let id = super::ops::channel_id(word);
    let Some(keeping) = keeping else { return id };
    let channels: Option<Vec<_>> =
        keeping.desk.picture(|picture| picture.channels.iter().map(|(it, _)| it.clone()).collect());
    let Some(channels) = channels else { return id };
    if id.as_ref().is_ok_and(|id| channels.iter().any(|channel| channel.id == id.0)) {
        return id;
    }
    let names = Names::new(&[], &channels).with_aliases(&keeping.manual().channel_aliases().await);
    let found = match names.channels(word, &channels) {
        Ok(found) => found,
        // The caller says that there is no such channel, or finds it on the ledger.
        Err(_) if id.is_ok() => return id,
        Err(failure) => return Err(ApiError::invalid(failure.message)),
    };
    match found.as_slice() {
        [] => id,
        [one] => Ok(ChannelId(*one)),
        several => {
            let ids: Vec<String> = several.iter().map(|id| ChannelId(*id).to_string()).collect();
            Err(ApiError::invalid(format!("{word:?} has several channels: {}", ids.join(", "))))
        }
    }
}

/// The parts that every agent has, in a group or not.
pub(super) struct Common<'a> {
    pub(super) directory: &'a Path,
    pub(super) keeping: Option<&'a Keeping>,
    pub(super) door: &'a OnceLock<Door>,
    pub(super) teller: &'a OnceLock<Teller>,
}

impl Common<'_> {
    /// Answers the operations that do not depend on membership.
    pub(super) async fn answer(&self, op: Op) -> Result<Value, ApiError> {
        let keeping = || self.keeping.ok_or_else(nobody);
        match op {
            Op::Money { days } => looks::money(self.directory, days).await,
            Op::FeeChanges => looks::fee_changes(self.directory).await,
            Op::RollBackFee { which } => {
                let fees = FeesOf::Lightning(keeping()?.node.clone());
                roll_back(fees, self.directory.to_owned(), which).await
            }
            Op::Approvals | Op::Approve { .. } | Op::Decline { .. } => decide_any(keeping()?, &op),
            Op::TestMessage => test_message(self.teller).await,
            Op::WebLink { at } => web_link(self.door, at.as_deref()),
            Op::Rebalance { min_success_ppm: Some(_), .. } => Err(ApiError::invalid(
                "a minimum success probability is supported only on the embedded ledger",
            )),
            Op::Rebalance { from, to, amount_msat, max_fee_ppm, .. } => {
                let from = channel_named(self.keeping, &from).await?;
                let pair = (from, channel_named(self.keeping, &to).await?);
                Ok(json!(keeping()?.manual().pay(pair, amount_msat, max_fee_ppm).await?))
            }
            _ => {
                let text = "this command requires a version 1 network; for groups, see `debal \
                     group --help`";
                Err(ApiError::new("unsupported", text))
            }
        }
    }
}

/// Adds what is known of the Lightning node to a status that has the core's channels.
pub fn add(desk: &ApprovalQueue, status: &mut Value) {
    // The core follows the chain more closely than the last pass.
    let height = status["height"].as_u64();
    desk.tell(status, clock::unix_ms() / 1_000);
    status["height"] = json!(height.max(status["height"].as_u64()));
    let seen = desk.channels();
    let Some(channels) = status["channels"].as_array_mut() else { return };
    let in_group = channels.len();
    for channel in seen {
        match channels
            .iter_mut()
            .take(in_group)
            .find(|known| known["channel"] == channel["channel"])
        {
            // The core's `peer_up` is about the peer's agent.
            Some(known) => {
                known["alias"] = channel["alias"].clone();
                known["active"] = channel["peer_up"].clone();
            }
            None => channels.push(channel),
        }
    }
}

/// Takes a change of fees back.
pub async fn roll_back(fees: FeesOf, directory: PathBuf, id: i64) -> Result<Value, ApiError> {
    let failed = |text: String| ApiError::new("failed", text);
    // The history's connection belongs to one thread, which also waits for the node.
    let work = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| failed(error.to_string()))?;
        runtime.block_on(async {
            let node: Box<dyn FeeNode> = match fees {
                FeesOf::Ledger(node) => Box::new(node),
                FeesOf::Lightning(node) => keeping::clients::fees(&node).await.map_err(failed)?,
            };
            take_back(node.as_ref(), &directory.join(FILE_NAME), id).await.map_err(|error| {
                let kind = match error {
                    UndoError::NotOpen(_) => "not_found",
                    UndoError::Manager(_) => "failed",
                    UndoError::Refused(_) => "refused",
                };
                ApiError::new(kind, error.to_string())
            })
        })
    };
    let done = task::spawn_blocking(work).await;
    let change = done.map_err(|error| ApiError::new("failed", error.to_string()))??;
    let channel = ChannelId(change.channel).to_string();
    Ok(json!({ "channel": channel, "fee_ppm": change.old.fee_ppm }))
}

/// Sends a test message everywhere.
pub async fn test_message(teller: &OnceLock<Teller>) -> Result<Value, ApiError> {
    let Some(teller) = teller.get() else {
        let text = "no notification service is configured; see docs/guide/notifications.md";
        return Err(ApiError::new("unsupported", text));
    };
    teller.tested().await.map_err(|refusal| ApiError::new("failed", refusal.message))
}

/// A link that lets a browser in.
pub fn web_link(door: &OnceLock<Door>, at: Option<&str>) -> Result<Value, ApiError> {
    let Some(door) = door.get() else {
        let text = "the dashboard is disabled; start the agent with --web, or set web.listen";
        return Err(ApiError::new("unsupported", text));
    };
    let link = door.link(at).map_err(|error| ApiError::new("failed", error.to_string()))?;
    Ok(json!({ "link": link }))
}
