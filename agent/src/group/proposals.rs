//! Passes the operator's decisions on a ring's members to its group, and writes the accepted ones
//! into the list (G40, G41).

use super::list_status::{Names, short_key};
use super::membership::Membership;
use super::status::find_named;
use crate::config::{Changes, ListedNode, RingName, SavedRing, SettingsFile, read_members};
use crate::error::ApiError;
use crate::store::DataDir;
use debal_liquidity::status::{ManualEdit, RingAction, RingProposal};
use debal_protocol::group::proposals::{EditKind, ListEdit};
use debal_protocol::group::{Capabilities, Capability, DueEdit, ProposalError};
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a command waits for its edit of the list. An edit is normally written within a second,
/// and in force two seconds later.
const EDIT_TIMEOUT: Duration = Duration::from_secs(10);
const EDIT_POLL: Duration = Duration::from_millis(200);

/// An operator's decision that has been checked, and not yet recorded.
#[derive(Clone)]
pub(crate) struct Decision {
    pub(crate) ring: RingName,
    pub(crate) action: RingAction,
    pub(crate) node: NodeKey,
    /// The node's alias, with the beginning of its key.
    pub(crate) name: String,
    address: Option<String>,
    /// The name of the member whose proposal the decision answers.
    pub(crate) proposer: Option<String>,
    /// Whether the decision only ends this node's vote to remove a present member.
    pub(crate) takes_back: bool,
    /// The names of the members whose release is too old for proposals.
    pub(crate) older: Option<String>,
}

impl From<ProposalError> for ApiError {
    fn from(error: ProposalError) -> Self {
        let remedy = match error {
            ProposalError::OwnNode => "; to leave the ring, run `debal ring end`",
            ProposalError::NotListed => "; a guest is removed by `debal group remove`",
            ProposalError::LastPartner => "; to end the ring, run `debal ring end`",
            ProposalError::OtherAddition(_) => "; wait for it, or run `debal ring decline` for it",
            ProposalError::Applied(EditKind::Add) => "; to undo it, run `debal ring remove`",
            ProposalError::Applied(EditKind::Remove) => "; to undo it, run `debal ring add`",
            _ => "",
        };
        Self::new("refused", format!("{error}{remedy}"))
    }
}

/// A list's entries after an edit.
pub(super) fn edited(entries: &[String], DueEdit { edit, address }: &DueEdit) -> Vec<String> {
    let key = edit.node.to_string();
    let is_node = |entry: &String| entry.to_lowercase().contains(&key);
    let mut entries = entries.to_vec();

    match edit.kind {
        EditKind::Remove => entries.retain(|entry| !is_node(entry)),
        EditKind::Add if entries.iter().any(is_node) => {}
        EditKind::Add => {
            entries.push(ListedNode { key: edit.node, address: address.clone() }.to_string());
        }
    }
    entries
}

/// The entries of a saved list, one for each node.
fn entries_of(saved: &SavedRing) -> Vec<String> {
    let list = read_members(&saved.name.key(), &saved.entries.join("\n"));
    list.map_or_else(|_| saved.entries.clone(), |list| list.entries())
}

impl Decision {
    fn edit(&self) -> Option<ListEdit> {
        let kind = match self.action {
            RingAction::Add => EditKind::Add,
            RingAction::Remove => EditKind::Remove,
            RingAction::Decline => return None,
        };
        Some(ListEdit { node: self.node, kind })
    }

    /// The ring's list once the decision applies; `None` if it leaves the list as it is.
    pub(crate) fn new_list(&self, saved: &[SavedRing]) -> Option<String> {
        let due = DueEdit { edit: self.edit()?, address: self.address.clone() };
        let entries = entries_of(saved.iter().find(|saved| saved.name == self.ring)?);
        let after = edited(&entries, &due);
        (after != entries).then(|| after.join(","))
    }
}

/// Parses the node that is to be added. Anybody can take an alias, so `word` must be a full key, or
/// the short form of a `known` key, which is too long to imitate.
fn read_newcomer(word: &str, known: &BTreeSet<NodeKey>) -> Result<ListedNode, ApiError> {
    if let Some(key) = known.iter().copied().find(|key| short_key(*key) == word) {
        return Ok(ListedNode { key, address: None });
    }

    let list = read_members("a ring", word).ok();
    let node = match list.as_ref().map(|list| list.members.as_slice()) {
        Some([member]) => ListedNode::new(member),
        _ => None,
    };
    node.ok_or_else(|| {
        ApiError::invalid(
            "name one node by its full key of 66 digits, as KEY or KEY@HOST:PORT. Anybody can take \
             an alias, so ask its operator for the key",
        )
    })
}

impl Membership {
    /// Finds the node that `word` names, and checks that `action` is allowed for it. Nothing is
    /// recorded yet.
    pub(crate) async fn prepare(
        &self,
        action: RingAction,
        word: &str,
    ) -> Result<Decision, ApiError> {
        let ring = self.ring().ok_or_else(|| {
            ApiError::new("refused", "this node keeps no such ring; `debal ring join` starts one")
        })?;
        if !self.has_membership() {
            let text = format!(
                "this node is not in the ring {ring} now, so it cannot ask the others; see `debal \
                 status`. Until it is, change its list with `debal ring join`"
            );
            return Err(ApiError::new("refused", text));
        }

        let word = word.to_owned();
        let graph = self.settings.node.graph.clone();
        self.call(move |session| {
            let group = &session.group;
            let roster = group.members();
            let names = Names { roster: &roster, graph: &graph, me: Some(group.profile().node) };
            let proposals = group.proposals(session.clock.now());

            let mut known = group.listed_keys().clone();
            known.extend(roster.iter().map(|member| member.node));
            known.extend(proposals.iter().map(|proposal| proposal.edit.node));

            let newcomer =
                (action == RingAction::Add).then(|| read_newcomer(&word, &known)).transpose()?;
            let named = known.into_iter().map(|node| (node, names.alias(node).unwrap_or_default()));
            let node = match &newcomer {
                Some(newcomer) => newcomer.key,
                None => find_named(named, &word)
                    .map_err(|error| ApiError::new("not_found", error.to_string()))?,
            };

            let older = roster.iter().filter(|member| {
                let is_older = |theirs: Capabilities| !theirs.contains(Capability::Proposals);
                member.node != node && member.capabilities.is_some_and(is_older)
            });
            let mut decision = Decision {
                ring,
                action,
                node,
                name: names.of(node),
                address: newcomer.and_then(|newcomer| newcomer.address),
                proposer: None,
                takes_back: false,
                older: names.all(older.map(|member| member.node)),
            };

            let Some(edit) = decision.edit() else { return Ok(decision) };
            group.check_edit(edit)?;
            let open = proposals.iter().find(|proposal| proposal.edit == edit);
            let proposer = open.map(|open| open.proposer).filter(|it| Some(*it) != names.me);
            decision.proposer = proposer.map(|proposer| names.of(proposer));
            decision.takes_back = group.takes_back(edit);
            Ok(decision)
        })
        .await
    }

    /// Records a decision, and returns the proposal as it stands afterwards. If the decision makes
    /// an edit of the list due, this waits until the edit is written, unless the agent cannot write
    /// it.
    pub(crate) async fn decide(
        &self,
        decision: &Decision,
    ) -> Result<Option<RingProposal>, ApiError> {
        let node = decision.node;
        let edit = decision.edit();
        let address = decision.address.clone();
        self.call(move |session| {
            let now = session.clock.now();
            match edit {
                Some(edit) => Ok(session.group.agree(edit, address, now)?),
                None => Ok(session.group.decline(node, now).map(drop)?),
            }
        })
        .await?;

        let edit_made = async {
            while self.is_due(node).await && self.link.progress().changes.manual_edit.is_none() {
                sleep(EDIT_POLL).await;
            }
        };
        // A timeout is no error: the decision is stored, and the status shows what is still open.
        let _ = timeout(EDIT_TIMEOUT, edit_made).await;

        let graph = self.settings.node.graph.clone();
        let listed = self.link.role().borrow().listed.clone();
        self.call(move |session| {
            let group = &session.group;
            let roster = group.members();
            let names = Names { roster: &roster, graph: &graph, me: Some(group.profile().node) };
            let mut proposals = group.proposals(session.clock.now()).into_iter();
            let open = proposals
                .find(|open| open.edit.node == node && edit.is_none_or(|edit| edit == open.edit));
            Ok(open.map(|open| super::proposal_status::describe(&open, &names, &listed)))
        })
        .await
    }

    /// Whether an accepted edit for `node` has yet to be written into the list.
    async fn is_due(&self, node: NodeKey) -> bool {
        let due = self.call(|session| Ok(session.group.due_edits())).await;
        due.is_ok_and(|due| due.iter().any(|due| due.edit.node == node))
    }

    /// Writes the due edits into the ring's list. Returns the instruction for the operator if that
    /// is impossible.
    pub(super) fn write_edits(&self, ring: &RingName, due: &[DueEdit]) -> Option<ManualEdit> {
        if due.is_empty() {
            return None;
        }

        let file = SettingsFile::new(self.settings.sources.clone());
        // An invalid file is reported elsewhere, and the edit stays due.
        let saved = file.rings().ok()?.into_iter().find(|saved| saved.name == *ring)?;
        let entries = entries_of(&saved);
        let after = due.iter().fold(entries.clone(), |entries, due| edited(&entries, due));
        if after == entries {
            return None;
        }

        let value = after.join(",");
        let changes: Changes = [(ring.key(), Some(value.clone()))].into();
        // A settings file that appears truncated is not edited, because rewriting it would make the
        // loss look intentional.
        let is_intact = DataDir::new(&self.settings.directory).check_config(file.sources());
        let written = is_intact
            .map_err(|error| error.to_string())
            .and_then(|()| file.set(&changes).map_err(|error| error.to_string()));
        let error = written.err()?;

        let text = match saved.fixed_by {
            Some(by) => format!("The list is in {by}. Set that to this, and restart the agent"),
            None => format!("The agent cannot save the list: {error}. Set {} to this", ring.key()),
        };
        Some(ManualEdit { text, value })
    }
}
