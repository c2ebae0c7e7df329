//! Changes peers' limits at the circuit breaker. Like a fee change, each is stored before it is
//! sent, and is read back if the response is lost.
//!
//! A circuit breaker that belongs to another node is never changed, and a limit that already
//! matches the rules is not sent again.

use crate::apply::Outcome;
use crate::error::ManagerError;
use crate::history::{ChangeState, PeerLimit, RunId};
use crate::{FeeManager, NodeError};
use debal_fees::BreakerChange;
use debal_fees::state::{CircuitBreaker, Limit};
use debal_lightning::breaker::{Breaker, Error, Limits};
use serde::Serialize;

/// The change of one peer's limit in a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LimitRun {
    /// The peer's key.
    pub peer: String,
    /// The peer's own limit before; `None` if the default applied.
    pub old: Option<PeerLimit>,
    /// The intended limit; `None` returns to the default.
    pub new: Option<PeerLimit>,
    /// The result.
    #[serde(flatten)]
    pub outcome: Outcome,
}

const fn from_service(limit: &debal_lightning::breaker::Limit) -> PeerLimit {
    PeerLimit {
        max_hourly_rate: limit.max_hourly_rate,
        max_pending: limit.max_pending,
        mode: limit.mode as i64,
    }
}

fn to_rules_limit(limit: &debal_lightning::breaker::Limit) -> Limit {
    Limit {
        max_hourly_rate: limit.max_hourly_rate.into(),
        max_pending: limit.max_pending.into(),
        mode: limit.mode.into(),
    }
}

/// Converts a limit of the rules. Values beyond 64 bits saturate, and the service may reject them.
fn from_rules(limit: &Limit) -> PeerLimit {
    let saturate =
        |value: i128| i64::try_from(value).unwrap_or(if value < 0 { -1 } else { i64::MAX });
    PeerLimit {
        max_hourly_rate: saturate(limit.max_hourly_rate),
        max_pending: saturate(limit.max_pending),
        mode: saturate(limit.mode),
    }
}

impl From<Error> for NodeError {
    fn from(error: Error) -> Self {
        let why = error.to_string();
        match error {
            Error::Unavailable { .. } => Self::Unavailable(why),
            Error::Refused { .. } | Error::Invalid(_) => Self::Refused(why),
            Error::Ambiguous { .. } => Self::Unknown(why),
            Error::Protocol(_) => Self::Broken(why),
        }
    }
}

impl<'a> FeeManager<'a> {
    /// Makes runs change the limits of a circuit breaker too.
    #[must_use]
    pub fn with_breaker(self, breaker: Option<Breaker>) -> Self {
        Self { breaker, ..self }
    }

    /// Reads the circuit breaker's state, if there is one. Fails unless it belongs to the node
    /// `own_key`.
    pub(crate) async fn breaker_state(
        &self,
        own_key: &str,
    ) -> Result<Option<CircuitBreaker>, ManagerError> {
        let Some(breaker) = &self.breaker else { return Ok(None) };
        let guarded = breaker.guarded_node().await.map_err(NodeError::from)?;
        if guarded != own_key {
            return Err(ManagerError::OtherNode { guarded });
        }

        let listed = breaker.list_limits().await.map_err(NodeError::from)?;
        let by_peer = listed.own.iter();
        Ok(Some(CircuitBreaker {
            node_key: guarded,
            default_limit: to_rules_limit(&listed.default),
            limits: by_peer.map(|(peer, limit)| (peer.clone(), to_rules_limit(limit))).collect(),
        }))
    }

    /// Resolves the changes of limits that an earlier run left pending, and returns their number.
    pub(crate) async fn recover_limits(&self, now_s: i64) -> Result<usize, ManagerError> {
        let Some(breaker) = &self.breaker else { return Ok(0) };
        let open = self.history.open_limit_changes()?;
        if open.is_empty() {
            return Ok(0);
        }
        let listed = breaker.list_limits().await.map_err(NodeError::from)?;
        for change in &open {
            let (state, why) = resolve_change(&listed, &change.peer, change.new);
            self.history.limit_ended(change.id, state, now_s, why)?;
        }
        Ok(open.len())
    }

    /// The requested limits that differ from the current ones.
    pub(crate) fn limits_to_change(
        change: &BreakerChange,
        service: Option<&CircuitBreaker>,
    ) -> Vec<LimitRun> {
        let Some(service) = service else { return Vec::new() };
        let cleared = change.cleared.iter().map(|peer| (peer, None));
        let updated = change.updated.iter().map(|(peer, limit)| (peer, Some(from_rules(limit))));
        let to_run = |(peer, new): (&String, Option<PeerLimit>)| LimitRun {
            peer: peer.clone(),
            old: service.limits.get(peer).map(from_rules),
            new,
            outcome: Outcome::WouldChange,
        };
        cleared.chain(updated).map(to_run).filter(|limit| limit.old != limit.new).collect()
    }

    /// Stores, sends and completes the change of one peer's limit. An error ends the run.
    pub(crate) async fn change_limit(
        &self,
        run: RunId,
        limit: &LimitRun,
        now_s: i64,
    ) -> Result<Outcome, ManagerError> {
        let Some(breaker) = &self.breaker else { return Ok(Outcome::NotReached) };
        let LimitRun { peer, old, new, .. } = limit;
        let change = self.history.decide_limit(run, peer, (*old, *new), now_s)?;
        let end = |state, why: Option<&str>| self.history.limit_ended(change, state, now_s, why);

        let sent = match new {
            None => breaker.clear_limit(peer).await,
            Some(limit) => {
                let mode = i32::try_from(limit.mode).unwrap_or(-1);
                let max_hourly_rate = limit.max_hourly_rate;
                let max_pending = limit.max_pending;
                let limit = debal_lightning::breaker::Limit { max_hourly_rate, max_pending, mode };
                breaker.update_limit(peer, limit).await
            }
        };

        let Err(error) = sent.map_err(NodeError::from) else {
            end(ChangeState::Confirmed, None)?;
            return Ok(Outcome::Changed);
        };

        let why = error.to_string();
        if error.ends_run() {
            end(ChangeState::Abandoned, Some("the circuit breaker did not apply the limit"))?;
            return Err(error.into());
        }
        if !matches!(error, NodeError::Unknown(_)) {
            end(ChangeState::Refused, Some(&why))?;
            return Ok(Outcome::Refused(why));
        }

        // The response was lost, so the limit is read back.
        let listed = breaker.list_limits().await.map_err(NodeError::from)?;
        let (state, failure) = resolve_change(&listed, peer, *new);
        end(state, failure.or(Some(&why)))?;
        Ok(failure.map_or(Outcome::Changed, |failure| Outcome::NotInForce(failure.to_owned())))
    }
}

/// Determines the result of a change from the limits that the service lists now.
fn resolve_change(
    listed: &Limits,
    peer: &str,
    new: Option<PeerLimit>,
) -> (ChangeState, Option<&'static str>) {
    if listed.own.get(peer).map(from_service) == new {
        (ChangeState::Confirmed, None)
    } else {
        (ChangeState::Abandoned, Some("the circuit breaker does not list that limit"))
    }
}
