//! A rebalance request in typed values, as obtained by resolving the names in a [`NamedRequest`].

use crate::search::names::{Miss, Named};
use crate::search::options::Options;
use crate::search::targets::{
    ChannelAssignment, IndexedSnapshot, NamedRequest, RequestedAmount, Role,
};
use debal_text::Failure;
use debal_types::NodeKey;
use std::collections::BTreeSet;

/// The channels and the amount of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub(crate) sources: Selection,
    pub(crate) targets: Selection,
    pub(crate) avoid: BTreeSet<Named>,
    pub(crate) goal: Goal,
    pub(crate) max_ppm: u64,
}

impl Request {
    /// A request to move `amount_sat` into the channel `target`. If `sources` is empty, any channel
    /// with surplus local balance may send.
    #[must_use]
    pub fn new(sources: BTreeSet<u64>, target: u64, amount_sat: u64, max_ppm: u64) -> Self {
        Self {
            sources: Selection { named: sources, ..Selection::default() },
            targets: Selection { named: [target].into(), ..Selection::default() },
            avoid: BTreeSet::new(),
            goal: Goal::Amount(amount_sat),
            max_ppm,
        }
    }
}

/// The source or the target channels of a rebalance. If the operator specifies none, they are
/// chosen by their balances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Selection {
    pub(crate) named: BTreeSet<u64>,
    pub(crate) excluded: BTreeSet<u64>,
}

/// The condition under which a rebalance is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// This many sat have moved.
    Amount(u64),
    /// The target channels' local balances have risen to this percentage of capacity.
    Fill(u64),
    /// The source channels' local balances have fallen to this percentage of capacity.
    Drain(u64),
}

impl Goal {
    /// The amount that would complete the run.
    pub(crate) fn requested_sat(self, assignments: &[ChannelAssignment], options: &Options) -> u64 {
        let total = |role| {
            assignments
                .iter()
                .filter(|assignment| assignment.role == role)
                .map(|assignment| assignment.wanted_sat)
                .sum()
        };
        match self {
            // With a ceiling, no more is requested than fits into the target channels. This only
            // tests whether a ceiling is set, so the capacity of zero does not matter.
            Self::Amount(sat) if options.ceiling(0).is_some() => sat.min(total(Role::To)),
            Self::Amount(sat) => sat,
            Self::Fill(_) => total(Role::To),
            Self::Drain(_) => total(Role::From),
        }
    }
}

/// Receives a message for each name or channel that is skipped.
pub(crate) type Note<'a> = &'a mut dyn FnMut(&str);

impl NamedRequest {
    /// The condition that completes the rebalance. A percentage applies to the target channels,
    /// unless the operator specified only source channels.
    pub(crate) fn goal(&self) -> Goal {
        // A name with a leading `!` excludes a channel instead of selecting it.
        let named = |words: &[String]| words.iter().any(|word| !word.starts_with('!'));
        match self.aim {
            RequestedAmount::Amount(sat) => Goal::Amount(sat),
            RequestedAmount::Share(percent) if named(&self.from) && !named(&self.to) => {
                Goal::Drain(percent)
            }
            RequestedAmount::Share(percent) => Goal::Fill(percent),
        }
    }

    pub(crate) fn resolve(
        &self,
        snapshot: &IndexedSnapshot,
        note: Note<'_>,
    ) -> Result<Request, Failure> {
        Ok(Request {
            sources: snapshot.resolve_own(&self.from, note)?,
            targets: snapshot.resolve_own(&self.to, note)?,
            avoid: snapshot.resolve_any(&self.avoid, note)?,
            goal: self.goal(),
            max_ppm: self.max_ppm,
        })
    }
}

impl IndexedSnapshot {
    /// Resolves the channel and peer names in `words` to our channels, skipping closed ones. Fails
    /// if all selected channels are closed, because an empty selection would allow any channel.
    fn resolve_own(&self, words: &[String], note: Note<'_>) -> Result<Selection, Failure> {
        let mut selection = Selection::default();
        let mut skipped = Vec::new();
        for word in words {
            let excluded = word.strip_prefix('!');
            match (self.names.resolve_own(excluded.unwrap_or(word), &self.channels), excluded) {
                (Ok(ids), Some(_)) => selection.excluded.extend(ids),
                (Ok(ids), None) => selection.named.extend(ids),
                (Err(gone), Some(_)) if gone.miss == Miss::Gone => note(&gone.message),
                (Err(gone), None) if gone.miss == Miss::Gone => skipped.push(gone.message),
                (Err(unresolved), _) => return Err(unresolved.into()),
            }
        }
        selection.after_skipping(&skipped, note)
    }

    /// Resolves names among all nodes and channels of the graph.
    fn resolve_any(&self, words: &[String], note: Note<'_>) -> Result<BTreeSet<Named>, Failure> {
        let mut named = BTreeSet::new();
        if words.is_empty() {
            return Ok(named);
        }
        let ids: Vec<u64> = self.graph.arcs().iter().map(|arc| arc.id).collect();
        let nodes: BTreeSet<NodeKey> =
            self.graph.arcs().iter().map(|arc| self.graph.key(arc.from)).collect();
        for word in words {
            match self.names.resolve(word, &nodes, &ids) {
                Ok(found) => drop(named.insert(found)),
                Err(gone) if gone.miss == Miss::Gone => note(&gone.message),
                Err(unresolved) => return Err(unresolved.into()),
            }
        }
        Ok(named)
    }
}

impl Selection {
    /// Passes the reasons for skipping channels to `note`. Fails instead if all channels that the
    /// operator specified were skipped.
    pub(crate) fn after_skipping(
        self,
        reasons: &[String],
        note: Note<'_>,
    ) -> Result<Self, Failure> {
        if self.named.is_empty() && !reasons.is_empty() {
            return Err(Failure::invalid(reasons.join("; ")));
        }
        reasons.iter().for_each(|reason| note(reason));
        Ok(self)
    }
}
