//! The approval queue and the latest snapshot, shared between the operator and the passes.
//!
//! Answers come from the last pass, so a question never costs the node anything. It must never
//! wait for a payment.

use crate::advice::Advisor;
use crate::book::{Book, BookError, Pending};
use crate::judge::{Grounds, Verdict, percent};
use crate::payback::AccountReport;
use crate::requests::AnsweredRequest;
use crate::terms::{Mode, Terms, part};
use debal_liquidity::{Method, Policy, Proposal, Remaining};
use debal_rebalance::Stop;
use debal_rebalance::names::hex;
use debal_rebalance::node::{Channel, Info};
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// A failure to approve or decline a proposal.
#[derive(Debug, thiserror::Error)]
pub enum NotOpen {
    /// It was decided before, is too old, or never was.
    #[error("{0:?} is not awaiting approval; see `debal approvals`")]
    Gone(String),
    /// The book.
    #[error(transparent)]
    Book(#[from] BookError),
}

/// The snapshot of the last pass.
#[derive(Clone, Debug)]
pub struct Picture {
    /// The node.
    pub info: Info,
    /// Its channels, each with its verdict.
    pub channels: Vec<(Channel, Verdict)>,
    /// Stuck HTLCs.
    pub hanging: Vec<Pending>,
    /// When, Unix seconds.
    pub at_s: u64,
}

#[derive(Default)]
struct State {
    book: Book,
    picture: Option<Picture>,
    policy: Arc<Policy>,
    chosen: Vec<Proposal>,
    advisor: Arc<Advisor>,
    grounds: BTreeMap<u64, Grounds>,
    requests: Vec<AnsweredRequest>,
    paused: bool,
    trouble: Option<String>,
}

/// The proposals, policy and latest snapshot, shared between the operator and the passes.
pub struct ApprovalQueue {
    terms: Terms,
    state: Mutex<State>,
    wake: Notify,
    stop: Stop,
}

/// The former name of [`ApprovalQueue`].
pub use ApprovalQueue as Desk;

impl std::fmt::Debug for ApprovalQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApprovalQueue").field("terms", &self.terms).finish_non_exhaustive()
    }
}

fn msat(sat: u64) -> u64 {
    sat.saturating_mul(1_000)
}

impl ApprovalQueue {
    /// Creates a queue backed by `book`.
    #[must_use]
    pub fn new(terms: Terms, book: Book) -> Self {
        let state = State { book, policy: Arc::new(Policy::from(&terms)), ..State::default() };
        Self { terms, state: Mutex::new(state), wake: Notify::new(), stop: Stop::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Every change under this lock is complete in itself.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The limits that it was created with. [`Self::policy`] has those in force.
    #[must_use]
    pub const fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Reads or changes the book.
    pub fn book<T>(&self, act: impl FnOnce(&mut Book) -> T) -> T {
        act(&mut self.state().book)
    }

    /// Changes the book, and persists the change atomically.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn update<T>(
        &self,
        change: impl FnOnce(&mut debal_liquidity::Book) -> T,
    ) -> Result<T, BookError> {
        self.state().book.update(change)
    }

    /// The policy in force. Until another is set, it is that of [`Self::terms`].
    #[must_use]
    pub fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.state().policy)
    }

    /// Replaces the policy for everything that has not begun.
    pub fn set_policy(&self, policy: Policy) {
        self.update_policy(|current| *current = policy);
    }

    /// Changes the policy in one step, so that no other change is lost. `change` must not use this
    /// queue. Settings that name a channel by an earlier id move to its current one.
    pub fn update_policy(&self, change: impl FnOnce(&mut Policy)) {
        let mut state = self.state();
        let mut policy = Policy::clone(&state.policy);
        change(&mut policy);
        policy.settings.follow_channels(|id| state.book.channel_ids().current(id));
        state.policy = Arc::new(policy);
    }

    pub(crate) fn advisor(&self) -> Arc<Advisor> {
        Arc::clone(&self.state().advisor)
    }

    /// Sets the learned policy for the next passes. Until then the rule decides alone.
    pub fn set_advisor(&self, advisor: Advisor) {
        self.state().advisor = Arc::new(advisor);
    }

    /// The signal that ends a circular payment early, in an orderly way.
    #[must_use]
    pub fn stop_signal(&self) -> Stop {
        self.stop.clone()
    }

    /// Stores the result of a pass.
    pub(crate) fn publish(
        &self,
        picture: Picture,
        chosen: Vec<Proposal>,
        grounds: BTreeMap<u64, Grounds>,
        requests: Vec<AnsweredRequest>,
    ) -> Result<(), BookError> {
        let mut state = self.state();
        let policy = Arc::clone(&state.policy);
        state.book.update(|book| book.propose(&chosen, &policy, picture.at_s))?;
        (state.picture, state.chosen, state.trouble) = (Some(picture), chosen, None);
        state.grounds = grounds;
        state.requests = requests;
        Ok(())
    }

    /// The requests of the last pass, the node's own first.
    #[must_use]
    pub fn requests(&self) -> Vec<AnsweredRequest> {
        let state = self.state();
        if state.paused {
            return state.requests.iter().map(AnsweredRequest::paused).collect();
        }
        state.requests.clone()
    }

    /// Reads the snapshot of the last pass, if one has finished.
    pub fn picture<T>(&self, read: impl FnOnce(&Picture) -> T) -> Option<T> {
        self.state().picture.as_ref().map(read)
    }

    /// The budget that held up a rebalance in the last pass, if one did.
    /// [`debal_liquidity::Reason::Budget`] describes it.
    #[must_use]
    pub fn exhausted_budget(&self) -> Option<Remaining> {
        self.state().grounds.values().find_map(|grounds| grounds.exhausted)
    }

    /// Triggers the next pass immediately.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// The last pass failed; whether that is news.
    pub fn failed(&self, why: &str) -> bool {
        self.state().trouble.replace(why.to_owned()).is_none()
    }

    /// Waits until somebody decided something.
    pub async fn decided(&self) {
        self.wake.notified().await;
    }

    /// Whether nothing new is begun.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.state().paused
    }

    /// Begins nothing new, or goes on.
    pub fn pause(&self, paused: bool) {
        self.state().paused = paused;
        self.wake.notify_one();
    }

    /// Whether a payment is under way.
    #[must_use]
    pub fn is_paying(&self) -> bool {
        let paying = |method| matches!(method, Method::Circular | Method::Manual);
        self.state().book.read().reservations().any(|held| paying(held.method))
    }

    /// Approves or declines a proposal.
    ///
    /// # Errors
    /// [`NotOpen`].
    pub fn resolve(&self, id: &str, approve: bool, now_s: u64) -> Result<Proposal, NotOpen> {
        let decided = self.update(|book| book.decide(id, approve, now_s))?;
        let proposal = decided.ok_or_else(|| NotOpen::Gone(id.chars().take(40).collect()))?;
        self.wake();
        Ok(proposal)
    }

    /// The proposals that await approval, and those that only the mode `observe` holds back.
    #[must_use]
    pub fn approvals(&self) -> Value {
        let state = self.state();
        let waiting: Vec<Value> = state.book.read().waiting().map(proposal).collect();
        let observed = |it: &&Proposal| state.policy.mode_of(it.quote.method) == Mode::Observe;
        let would: Vec<Value> = state.chosen.iter().filter(observed).map(proposal).collect();
        json!({ "mode": state.policy.mode, "approvals": waiting, "would": would })
    }

    /// Adds what is known here to a status.
    pub fn tell(&self, status: &mut Value, now_s: u64) {
        let state = self.state();
        let [hour, day] = state.book.spent_msat(now_s);
        status["mode"] = json!(state.policy.mode);
        status["waiting"] = json!(state.book.read().waiting().count());
        let ceiling = state.policy.limits.ceiling();
        status["budget_hour_msat"] = json!(ceiling.hour_msat);
        status["budget_day_msat"] = json!(ceiling.day_msat);
        status["trouble"] = json!(state.trouble);
        status["payback"] = json!(AccountReport::of_node(state.book.read(), &state.policy, now_s));
        let more = |status: &Value, field: &str| status[field].as_u64().unwrap_or(0);
        status["fees_hour_msat"] = json!(more(status, "fees_hour_msat").saturating_add(hour));
        status["fees_day_msat"] = json!(more(status, "fees_day_msat").saturating_add(day));
        let Some(picture) = &state.picture else { return };
        status["alias"] = json!(picture.info.name);
        status["height"] = json!(picture.info.height);
        status["looked_unix_ms"] = json!(msat(picture.at_s));
        let hanging = picture.hanging.iter().map(|one| hanging(picture, one));
        status["hanging"] = json!(hanging.collect::<Vec<_>>());
    }

    /// The node's key, once it was seen.
    #[must_use]
    pub fn node(&self) -> Option<String> {
        self.state().picture.as_ref().map(|picture| hex(&picture.info.key))
    }

    /// The node's channels, as a status has them.
    #[must_use]
    pub fn channels(&self) -> Vec<Value> {
        let state = self.state();
        let all = state.picture.iter().flat_map(|picture| &picture.channels);
        all.map(|(channel, verdict)| shown(channel, verdict, &state.policy)).collect()
    }

    /// What would be done with a channel, and what stands in the way.
    #[must_use]
    pub fn why(&self, id: ChannelId) -> Option<Value> {
        let state = self.state();
        let Picture { channels, at_s, .. } = state.picture.as_ref()?;
        let (channel, verdict) = channels.iter().find(|(channel, _)| channel.id == id.0)?;
        let grounds = state.grounds.get(&id.0)?;
        let code = if state.paused { "paused" } else { verdict.code };
        let chosen = state.chosen.iter().filter(|it| it.need.channel == id.0);
        // An approval applies to the proposal in the queue, which may be older than this pass.
        let waiting = state.book.read().waiting().filter(|waiting| waiting.need.channel == id.0);
        let waiting: Vec<&Proposal> = waiting.filter(|_| code == "approval").collect();
        let planned = if waiting.is_empty() { chosen.clone().collect() } else { waiting.clone() };
        let planned = planned.iter().map(|it| it.quote.amount_sat).fold(0, u64::saturating_add);
        let (explanation, next) = match waiting.first() {
            _ if state.paused => {
                ("rebalancing is paused".to_owned(), Some("resume rebalancing".to_owned()))
            }
            Some(first) => (
                format!(
                    "{} is pending: {} for {}",
                    first.id,
                    first.what(),
                    first.price_with_loss()
                ),
                Some(format!("approve or decline {}", first.id)),
            ),
            None => (verdict.text.clone(), verdict.next.clone()),
        };
        let (wish, [before, after]) = (verdict.wish, verdict.fee_ppm);
        Some(json!({
            "channel": shown(channel, verdict, &state.policy),
            "want": if wish.is_some() { "receive" } else { "nothing" },
            "send_msat": msat(verdict.spare_sat),
            "receive_msat": msat(planned),
            "method": chosen.map(|it| it.quote.method).next(),
            "urgency": 0,
            "priced": false,
            "reason": code,
            "blocked_by": if state.paused || grounds.blocked { code } else { "none" },
            "explanation": explanation,
            "next": next,
            "needs_msat": wish.map(|wish| msat(wish.sat)),
            "forecast": null,
            "decision": null,
            "advice": grounds.advice.as_ref().map(|advice| advice.to_json(&state.advisor)),
            "value_ppm": grounds.prices.map(|prices| prices.value_ppm),
            "ask_ppm": grounds.prices.map(|prices| prices.ask_ppm),
            "payback": AccountReport::of_channel(state.book.read(), &state.policy, channel, *at_s),
            "carries": null,
            "fees": {
                "fee_before_ppm": before,
                "fee_after_ppm": after,
                "worth_ppm": wish.map_or(0, |wish| wish.worth_ppm()),
                "demand_out_msat_per_day": verdict.demand.out_msat_per_day,
                "demand_in_msat_per_day": verdict.demand.in_msat_per_day,
                "fee_max_ppm": state.policy.fee_max_ppm,
                "price_ppm": 0,
                "fault": null,
            },
        }))
    }
}

fn proposal(proposal: &Proposal) -> Value {
    let quote = &proposal.quote;
    json!({
        "id": proposal.id,
        "method": quote.method,
        "what": proposal.what(),
        "price": proposal.price_with_loss(),
        "why": proposal.why,
        "from": quote.source.as_ref().map(|source| ChannelId(source.channel).to_string()),
        "to": ChannelId(proposal.need.channel).to_string(),
        "amount_msat": msat(quote.amount_sat),
        "cost_msat": quote.max_cost_msat,
        "max_ppm": quote.max_ppm(),
        "about_ppm": quote.cost_ppm(),
        "gain_msat": proposal.gain_msat,
        "loss_msat": proposal.loss_msat(),
        "loss_setting": proposal.need.setting.filter(|_| proposal.loss_msat() > 0),
        "expires_unix_ms": msat(proposal.expires_s()),
    })
}

fn hanging(picture: &Picture, one: &Pending) -> Value {
    let found = picture.channels.iter().find(|(channel, _)| channel.id == one.channel);
    json!({
        "channel": ChannelId(one.channel).to_string(),
        "peer": found.map(|(channel, _)| hex(&channel.peer)),
        "side": if one.incoming { "incoming" } else { "outgoing" },
        "amount_msat": msat(one.sat),
        "expiry": one.expiry,
        "since_unix_ms": msat(one.since_s),
    })
}

/// A channel as a status has it.
fn shown(channel: &Channel, verdict: &Verdict, policy: &Policy) -> Value {
    let settings = policy.settings.channel(channel.id, &channel.peer);
    let default_sat = part(channel.capacity_sat, policy.target_ppm);
    let target_sat = settings.target_sat(channel.capacity_sat).unwrap_or(default_sat);
    let open: u64 = channel.open.iter().map(|htlc| htlc.sat).fold(0, u64::saturating_add);
    let remote = channel.capacity_sat.saturating_sub(channel.local_sat).saturating_sub(open);
    let demand = verdict.demand;
    let drain = demand.out_msat_per_day.saturating_sub(demand.in_msat_per_day);
    let depletion_ms = u128::from(msat(channel.local_sat)) * 86_400_000;
    let depletion_ms = depletion_ms.checked_div(u128::from(drain));
    json!({
        "channel": ChannelId(channel.id).to_string(),
        "peer": hex(&channel.peer),
        "alias": channel.name,
        "capacity_msat": msat(channel.capacity_sat),
        "local_msat": msat(channel.local_sat),
        "remote_msat": msat(remote),
        "locked_msat": msat(open),
        "target_msat": msat(target_sat),
        "reserved_msat": 0,
        "outbound_percent": percent(channel.local_sat, channel.capacity_sat),
        "frozen": false,
        "left_alone": matches!(verdict.code, "no_demand" | "no_request" | "unmanaged" | "never_target"),
        "peer_up": channel.usable,
        "depletion_ms": depletion_ms.and_then(|ms| u64::try_from(ms).ok()),
    })
}
