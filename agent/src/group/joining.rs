//! Waits until an inviter has admitted this node. Each stage of the join has a deadline, and an
//! error message that says what to check.

use super::connections::LastDial;
use super::node::{Keys, Node, NodeError};
use super::session::{Session, SessionHandle};
use crate::error::ApiError;
use debal_crypto::Digest;
use debal_protocol::group::list::MemberList;
use debal_protocol::group::{Group, Invitation, JoinRefusal, ReplacementRefusal, Standing};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The timeout of each stage. Over Tor, each takes a few round trips of several seconds.
const STAGE_DEADLINE: Duration = Duration::from_secs(90);
/// The timeout of the whole join, which applies even while a dial is running. It must stay below
/// the 300 s for which a command waits for the agent.
const TOTAL_DEADLINE: Duration = Duration::from_secs(280);
/// How long to keep waiting after the refusal `AlreadyMember`. An inviter sends that first, because
/// older agents understand nothing else, and may follow it with a request to replace the node's
/// earlier identity.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

/// The cause of a failed join, which decides whether a ring retries it.
pub(crate) enum JoinError {
    /// The node has replaced its identity as often as the group allows (G24).
    SeatUsedUp(ApiError),
    /// Too few voters have confirmed the node's new identity.
    NoMajority(ApiError),
    /// At least half of the online voters of the group with this id are not on the ring's list, so
    /// the node has left it again.
    Strangers(Digest),
    Other(ApiError),
}

impl From<ApiError> for JoinError {
    fn from(error: ApiError) -> Self {
        Self::Other(error)
    }
}

impl From<NodeError> for JoinError {
    fn from(error: NodeError) -> Self {
        Self::Other(error.into())
    }
}

impl From<JoinError> for ApiError {
    fn from(error: JoinError) -> Self {
        match error {
            JoinError::SeatUsedUp(error) | JoinError::NoMajority(error) => error,
            JoinError::Other(error) => error,
            JoinError::Strangers(_) => Self::new(
                "refused",
                "half of that group's online voters or more are not on the ring's list",
            ),
        }
    }
}

/// Checks that a group which the node joins for a ring consists mainly of listed nodes (G31). Until
/// the check has passed, the membership is neither stored nor shown to the rest of the agent.
pub(super) enum RosterCheck {
    Pending { list: MemberList, admitted_at: Option<Instant> },
    Passed,
    Failed,
}

impl RosterCheck {
    pub(super) const fn against(list: MemberList) -> Self {
        Self::Pending { list, admitted_at: None }
    }

    /// Checks the roster of the group that has admitted this node. Returns `false` if the check has
    /// failed, or cannot be decided yet.
    pub(super) fn passes(&mut self, group: &Group) -> bool {
        if let Self::Pending { list, admitted_at } = self {
            let waited = admitted_at.get_or_insert_with(Instant::now).elapsed();
            match group.suits_newcomer(list, waited.as_millis().try_into().unwrap_or(u64::MAX)) {
                Some(true) => *self = Self::Passed,
                Some(false) => *self = Self::Failed,
                None => {}
            }
        }
        self.has_passed()
    }

    pub(super) const fn has_passed(&self) -> bool {
        matches!(self, Self::Passed)
    }
}

/// The step that a joining node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    InvitersNode,
    InvitersAgent,
    Admission,
    Replacement,
}

impl Stage {
    pub(super) const fn progress(self) -> &'static str {
        match self {
            Self::InvitersNode => {
                "connecting to the inviter's node, which can take a minute over Tor"
            }
            Self::InvitersAgent => "waiting for the inviter's agent",
            Self::Admission => "waiting for the admission and the roster",
            Self::Replacement => "replacing this node's earlier identity",
        }
    }
}

/// A session's state while it joins.
struct Progress {
    standing: Standing,
    has_joined: bool,
    has_strangers: bool,
    stage: Stage,
    is_dialling: bool,
    dial_error: Option<String>,
    receive_error: Option<String>,
    replacement_to_sign: Option<Digest>,
    replacement_refusal: Option<ReplacementRefusal>,
}

impl Session {
    /// The stage of this node's join; `None` once it is admitted.
    pub(super) fn join_stage(&self) -> Option<Stage> {
        let invitation = self.invitation.as_ref()?;
        Some(if self.group.is_replacing() {
            Stage::Replacement
        } else if self.connected.contains_key(&invitation.inviter) {
            Stage::Admission
        } else if *self.last_dial.borrow() == LastDial::Reached {
            Stage::InvitersAgent
        } else {
            Stage::InvitersNode
        })
    }

    fn join_progress(&self) -> Progress {
        let inviter = self.invitation.as_ref().map(|invitation| invitation.inviter_node);
        Progress {
            standing: self.group.standing(),
            has_joined: self.invitation.is_none(),
            has_strangers: matches!(self.roster_check, RosterCheck::Failed),
            stage: self.join_stage().unwrap_or(Stage::Admission),
            is_dialling: inviter.is_some_and(|node| self.is_dialling(node)),
            dial_error: self.last_dial.borrow().error(),
            // With a port of its own, the agent does not depend on custom messages.
            receive_error: self.receive_error().filter(|_| !self.listens()),
            replacement_to_sign: self.group.replacement_to_sign(),
            replacement_refusal: self.group.replacement_refusal().cloned(),
        }
    }
}

/// Waits until the session's node is a member. `node` and `keys` sign a replacement if necessary.
pub(super) async fn await_admission(
    session: &SessionHandle,
    invitation: &Invitation,
    node: &Node,
    keys: &Keys,
) -> Result<(), JoinError> {
    let started = Instant::now();
    let mut furthest_stage = Stage::InvitersNode;
    let mut stage_started = started;
    let mut refused_at = None;
    loop {
        let progress = session.call(|session| session.join_progress()).await;
        let progress = progress.ok_or_else(|| ApiError::failed("the agent has stopped joining"))?;
        if progress.stage > furthest_stage {
            furthest_stage = progress.stage;
            stage_started = Instant::now();
        }

        if let Some(refusal) = &progress.replacement_refusal {
            return Err(refused_replacement(refusal));
        }
        match progress.standing {
            Standing::Member if progress.has_joined => return Ok(()),
            Standing::Member if progress.has_strangers => {
                session.call(|session| session.group.leave(session.clock.now())).await;
                return Err(JoinError::Strangers(invitation.charter.id()));
            }
            Standing::Refused(JoinRefusal::AlreadyMember) => {
                let since = *refused_at.get_or_insert_with(Instant::now);
                if since.elapsed() >= REPLACEMENT_WAIT {
                    return Err(ApiError::new("refused", INVITER_CANNOT_REPLACE).into());
                }
            }
            Standing::Refused(refusal) => {
                return Err(ApiError::new("refused", refusal.to_string()).into());
            }
            _ => {}
        }

        if let Some(subject) = progress.replacement_to_sign {
            let proof = node.profile(keys, &subject).await?;
            // The result is ignored: this fails only if the inviter has named another profile
            // meanwhile, and the next iteration signs that one.
            session
                .call(|session| session.group.sign_replacement(proof, session.clock.now()))
                .await;
        }

        if let Some(error) = &progress.receive_error {
            let text = format!("custom messages cannot be received: {error}");
            return Err(ApiError::failed(text).into());
        }

        let is_late = stage_started.elapsed() >= STAGE_DEADLINE && !progress.is_dialling;
        if is_late || started.elapsed() >= TOTAL_DEADLINE {
            let error = unanswered(invitation, progress.stage, progress.dial_error);
            let is_replacing = progress.stage == Stage::Replacement;
            return Err(if is_replacing { JoinError::NoMajority(error) } else { error.into() });
        }
        sleep(POLL).await;
    }
}

fn refused_replacement(refusal: &ReplacementRefusal) -> JoinError {
    let reason = refusal.to_string();
    let text = format!(
        "this node's earlier identity cannot be replaced: {}",
        debal_text::visible(&reason)
    );
    let error = ApiError::new("refused", text);
    if matches!(refusal, ReplacementRefusal::TooMany) {
        JoinError::SeatUsedUp(error)
    } else {
        error.into()
    }
}

const INVITER_CANNOT_REPLACE: &str = "this node is still on the roster. Its inviter must upgrade \
    to replace the earlier identity, or the voters must remove it first";

/// The error for a join that has timed out in `stage`.
pub(super) fn unanswered(
    invitation: &Invitation,
    stage: Stage,
    dial_error: Option<String>,
) -> ApiError {
    let node = invitation.inviter_node;
    let text = match stage {
        Stage::InvitersNode => format!(
            "the inviter did not respond: {}. Its agent must be running. If its node has no \
             address that yours can reach, connect the two nodes manually (`lncli connect \
             {node}@HOST:PORT`, or the other way round) and try again",
            dial_error.as_deref().unwrap_or("no connection was made in time")
        ),
        Stage::InvitersAgent | Stage::Admission => "the inviter did not respond, although the two \
            nodes are connected. Its agent must be running and the invitation still valid"
            .to_owned(),
        Stage::Replacement => "the voters have not confirmed this node's new identity. More than \
            half of them must be online, counting this node; then join again with this invitation"
            .to_owned(),
    };
    ApiError::new("unavailable", text)
}
