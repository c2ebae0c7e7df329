//! Keeps the recent cycles and their totals in memory, for the status and the notifications. No
//! decision on a cycle depends on this log.

use super::log_entry::{Entry, Role, Route, SHORT_ID, Stage};
use super::sentences::{member_name, name, rebate_news, sat, suspended};
use crate::clock;
use crate::group::link::GroupView;
use debal_crypto::Digest;
use debal_liquidity::status::CycleTotals;
use debal_liquidity::thousands;
use debal_protocol::cycles::demand::PlanScores;
use debal_protocol::cycles::{Attempt, CycleId, Event, Member, Outcome, Plan};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const MAX_ENTRIES: usize = 2_000;

/// Returns the view of a group that has the node as a member, from which its alias can be read.
type ViewOf<'a, 'view> = &'a dyn Fn(NodeKey) -> Option<&'view GroupView>;

#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(super) entries: VecDeque<Entry>,
    pub(super) totals: CycleTotals,
    /// When this process last read the node's forwards.
    pub(super) polled_ms: Option<u64>,
}

/// A cycle that was refused or has failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Setback {
    pub(super) reason: String,
    /// The command that shows the cycle. It includes the id, because `debal cycles` without one
    /// omits cycles to which this node never consented.
    pub(super) command: String,
}

/// The history entry and notifications that result from an event.
#[derive(Default)]
pub(crate) struct Noted {
    pub(crate) ended: Option<Entry>,
    pub(crate) news: Option<(&'static str, String)>,
}

fn add_to_totals(totals: &mut CycleTotals, entry: &Entry) {
    totals.rolled_back += u64::from(entry.outcome == Stage::RolledBack);
    let Some(cost_msat) = entry.cost_msat else { return };

    totals.committed += 1;
    totals.since_unix_ms.get_or_insert(entry.unix_ms);
    totals.moved_msat = totals.moved_msat.saturating_add(entry.amount_msat);
    totals.cost_msat = totals.cost_msat.saturating_add(cost_msat);
    totals.without_quote += u64::from(entry.lone_cost_msat.is_none());

    // The saving is the quote for rebalancing alone, less the cost of the cycle.
    let saved = |quote_msat| (-cost_msat).saturating_add_unsigned(quote_msat);
    totals.saved_msat = totals.saved_msat.saturating_add(entry.lone_cost_msat.map_or(0, saved));
}

impl Log {
    /// Adds an entry from the history, of a cycle that ended before the agent started.
    pub(super) fn restore(&mut self, entry: Entry) {
        // A stuck cycle is stored a second time when it ends, and that entry replaces the first.
        self.entries.retain(|known| known.outcome != Stage::Stuck || known.id != entry.id);
        add_to_totals(&mut self.totals, &entry);
        self.push(entry);
    }

    /// Adds the journal's committed cycles that the history lacks, unless they are older than
    /// `since_ms`. Returns their entries.
    pub(super) fn restore_commits<'a>(
        &mut self,
        commits: impl Iterator<Item = (u64, &'a Attempt)>,
        since_ms: u64,
    ) -> Vec<Entry> {
        // The journal drops old commits only when a new one is added, so on a quiet node it can
        // have commits of any age.
        commits
            .filter(|(committed_ms, _)| *committed_ms >= since_ms)
            .filter_map(|(committed_ms, attempt)| self.restore_commit(attempt, committed_ms))
            .collect()
    }

    fn restore_commit(&mut self, attempt: &Attempt, committed_ms: u64) -> Option<Entry> {
        let entry = self.own_entry(attempt)?;
        entry.unix_ms = attempt.started_ms;
        entry.duration_ms = Some(committed_ms.saturating_sub(attempt.started_ms));
        self.committed(attempt).ended
    }

    fn push(&mut self, entry: Entry) {
        if self.entries.len() >= MAX_ENTRIES {
            self.entries.pop_front();
        }
        self.entries.push_back(entry);
    }

    fn find(&mut self, id: CycleId) -> Option<&mut Entry> {
        let id = id.to_string();
        self.entries.iter_mut().rfind(|entry| entry.id == id)
    }

    /// Adds an entry for each valid cycle of a plan.
    pub(super) fn planned(
        &mut self,
        group: Digest,
        plan: &Plan,
        routes: &BTreeMap<CycleId, Route>,
        me: NodeKey,
        height: u32,
    ) {
        for (id, cycle) in plan.identified().filter(|(_, cycle)| cycle.check().is_ok()) {
            if self.find(id).is_none() {
                let mut entry = Entry::new(id, plan.epoch, cycle, me);
                entry.group = Some(group.to_string());
                entry.round = Some(plan.round);
                self.push(entry.with_route(cycle, routes.get(&id), height));
            }
        }
    }

    /// Adds the leader's scores to the cycles of a logged plan.
    pub(super) fn scored(&mut self, plan: &Plan, scores: &PlanScores) {
        for ((id, cycle), score) in plan.identified().zip(scores.scores.iter()) {
            if let Some((entry, score)) = self.find(id).zip(*score) {
                entry.set_score(cycle, score, scores.forecaster);
            }
        }
    }

    /// A member's name. A former member keeps the alias that it had in its last cycle.
    pub(crate) fn name_of(&self, view: Option<&GroupView>, node: NodeKey) -> String {
        if view.is_some_and(|view| view.members.iter().any(|member| member.key == node)) {
            return member_name(view, node);
        }
        let key = node.to_string();
        name(&self.last_alias(&key).unwrap_or_default(), &key)
    }

    /// The alias that a node had in its last logged cycle.
    pub(super) fn last_alias(&self, key: &str) -> Option<String> {
        self.entries.iter().rev().find_map(|entry| entry.alias_of(key)).map(str::to_owned)
    }

    /// Lists the cycles that an earlier process has left open.
    pub(crate) fn resume(&mut self, member: &Member) {
        for attempt in member.in_flight() {
            if let Some(entry) = self.own_entry(attempt) {
                entry.unix_ms = attempt.started_ms;
                entry.group = member.group_of(attempt.id).map(|group| group.to_string());
                entry.is_resumed = true;
            }
        }
    }

    /// The entries of the cycles that are in flight at this node.
    pub(super) fn open<'a>(&'a self, member: &Member) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let open: Vec<String> = member.in_flight().map(|attempt| attempt.id.to_string()).collect();
        self.entries.iter().filter(move |entry| open.contains(&entry.id))
    }

    /// The last time at which the node showed an open cycle as pending. `None` until this process
    /// has queried the node, because the cycle may have ended while the agent was stopped.
    pub(super) fn last_pending_ms(&self, open: &Entry, now_ms: u64) -> Option<u64> {
        if open.role != Some(Role::Opener) {
            return self.polled_ms;
        }
        // If this process has sent the payment or has looked it up, we would have heard of its end,
        // so it is still pending now.
        (!open.is_resumed || open.is_looked_up).then_some(now_ms)
    }

    pub(super) fn looked_up(&mut self, id: CycleId) {
        if let Some(entry) = self.find(id) {
            entry.is_looked_up = true;
        }
    }

    /// This node's cycles whose payments failed, newest first.
    pub(super) fn failures(&self) -> impl Iterator<Item = &Entry> {
        let newest_first = self.entries.iter().rev();
        newest_first.filter(|entry| entry.outcome == Stage::RolledBack && entry.role.is_some())
    }

    /// A group's last cycle since `since_ms`, if that was refused or has failed.
    pub(super) fn last_setback(&self, group: Digest, since_ms: u64) -> Option<Setback> {
        let group = group.to_string();
        let has_ended = |entry: &&Entry| entry.is_in(&group) && entry.outcome != Stage::Pending;
        let last = self.entries.iter().rfind(has_ended)?;
        let reason = last.reason.clone().filter(|_| last.unix_ms >= since_ms)?;
        Some(Setback { reason, command: format!("debal cycles {:.SHORT_ID$}", last.id) })
    }

    /// The keys of the peers whose channels with us were rebalanced by a committed cycle since
    /// `since_ms`.
    pub(super) fn cycled_peers(&self, since_ms: u64) -> BTreeSet<String> {
        let recent = self.entries.iter().filter(|entry| entry.unix_ms >= since_ms);
        let committed = recent.filter(|entry| entry.cost_msat.is_some());
        let peers: BTreeSet<&str> = committed.filter_map(Entry::own_peers).flatten().collect();
        peers.into_iter().map(str::to_owned).collect()
    }

    /// The entry of one of our cycles. It is created if it is missing, as after a restart.
    fn own_entry(&mut self, attempt: &Attempt) -> Option<&mut Entry> {
        if self.find(attempt.id).is_none() {
            self.push(Entry::new(attempt.id, attempt.epoch, &attempt.cycle, attempt.party.node));
        }
        let entry = self.find(attempt.id)?;
        entry.own_channels = Some(attempt.channels);
        Some(entry)
    }

    /// Marks as refused the cycles that were never sent: those that are older than the previous
    /// epoch, have no report from their opener, and are not open here. Returns the rolled-back
    /// cycles that still await their opener's report, so that the caller stores them without it.
    pub(crate) fn expire(&mut self, view: &GroupView, member: &Member) -> Vec<Entry> {
        let group = view.id.to_string();
        let open: Vec<String> = member.in_flight().map(|attempt| attempt.id.to_string()).collect();
        let is_expired = |entry: &Entry| {
            entry.is_in(&group)
                && entry.epoch.saturating_add(1) < view.epoch
                && !open.contains(&entry.id)
        };
        let pending = self.entries.iter_mut().filter(|entry| entry.outcome == Stage::Pending);
        for entry in pending.filter(|entry| is_expired(entry)) {
            entry.outcome = Stage::Refused;
            entry.reason = Some("no report from the member that sends the cycle".to_owned());
        }

        let take =
            |entry: &mut Entry| std::mem::take(&mut entry.awaits_report).then(|| entry.clone());
        let unreported: Vec<Entry> = self.entries.iter_mut().filter_map(take).collect();
        unreported.iter().for_each(|entry| add_to_totals(&mut self.totals, entry));
        unreported
    }

    fn count_ended(&mut self, entry: Option<Entry>) -> Option<Entry> {
        entry.inspect(|entry| add_to_totals(&mut self.totals, entry))
    }

    /// Records an opener's report. A leader can name this node in any number of cycles, so an entry
    /// is returned for the history only if this node had consented to the cycle.
    fn reported(
        &mut self,
        id: CycleId,
        outcome: Outcome,
        is_open: bool,
        view_of: ViewOf<'_, '_>,
    ) -> Noted {
        // An entry has a cost once our own node has seen the cycle commit, and no report overrides
        // that.
        let Some(entry) = self.find(id).filter(|entry| entry.cost_msat.is_none()) else {
            return Noted::default();
        };

        (entry.outcome, entry.reason) = match outcome {
            Outcome::Committed => (Stage::Committed, None),
            Outcome::RolledBack { hop, failure } => {
                entry.failed_hop = Some(hop).filter(|hop| usize::from(*hop) < entry.hops);
                (Stage::RolledBack, Some(entry.failure(hop, failure)))
            }
            Outcome::Refused { node, reason } => {
                (Stage::Refused, Some(format!("{}: {reason}", member_name(view_of(node), node))))
            }
            _ => (Stage::Stuck, None),
        };
        entry.duration_ms = Some(clock::unix_ms().saturating_sub(entry.unix_ms));
        if entry.outcome == Stage::Committed || entry.role.is_none() {
            return Noted::default();
        }

        let was_binding = std::mem::take(&mut entry.awaits_report) || is_open;
        let ended = was_binding.then(|| entry.clone());
        self.totals.unconsented += u64::from(!was_binding);
        let news = ended.as_ref().map(Entry::failure_news);
        Noted { ended: self.count_ended(ended), news }
    }

    fn committed(&mut self, attempt: &Attempt) -> Noted {
        let Some(entry) = self.own_entry(attempt) else { return Noted::default() };
        let cost_msat = attempt.cost_msat();
        entry.outcome = Stage::Committed;
        entry.reason = None;
        entry.cost_msat = Some(cost_msat);
        entry.lone_cost_msat = attempt.lone_cost_msat;
        entry.duration_ms.get_or_insert(clock::unix_ms().saturating_sub(attempt.started_ms));

        let hop = usize::from(attempt.party.hop);
        let peer = |hop, channel: &Option<String>| {
            entry.sender(hop).or(channel.clone()).unwrap_or_default()
        };
        let text = format!(
            "A group cycle moved {} sat from {} to {}, and {} {} sat",
            thousands(entry.amount_msat / 1_000),
            peer(hop + 1, &entry.from),
            peer(hop + entry.hops - 1, &entry.to),
            if cost_msat < 0 { "earned" } else { "cost" },
            sat(cost_msat.unsigned_abs()),
        );

        let entry = entry.clone();
        Noted { ended: self.count_ended(Some(entry)), news: Some(("cycle_committed", text)) }
    }

    /// Marks a cycle as rolled back. The opener's report follows, unless the consent has lapsed or
    /// the agent has restarted.
    fn released(&mut self, attempt: &Attempt) -> Noted {
        if let Some(entry) = self.own_entry(attempt) {
            entry.outcome = Stage::RolledBack;
            entry.awaits_report = true;
            let reason = if entry.is_resumed && attempt.is_opener() {
                "cancelled after a restart"
            } else {
                "this node has no record of the payment"
            };
            entry.reason = Some(reason.to_owned());
        }
        Noted::default()
    }

    /// Updates the log with an event of the member.
    pub(crate) fn note(
        &mut self,
        event: &Event,
        member: &Member,
        view_of: ViewOf<'_, '_>,
    ) -> Noted {
        match event {
            Event::Reported(id, _, outcome) => {
                let open = member.in_flight().find(|attempt| attempt.id == *id);
                if let Some((entry, attempt)) = self.find(*id).zip(open) {
                    entry.own_channels = Some(attempt.channels);
                }
                self.reported(*id, *outcome, open.is_some(), view_of)
            }
            Event::Suspended(suspension) => {
                let text = suspended(suspension, view_of(suspension.member));
                Noted { ended: None, news: Some(("group_problem", text)) }
            }
            Event::Committed(attempt) => self.committed(attempt),
            Event::Released(attempt) => self.released(attempt),
            _ => Noted {
                ended: None,
                news: rebate_news(event, |node| self.name_of(view_of(*node), *node)),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_protocol::cycles::{Cycle, Hop, HopFailure, Party, Scorer};
    use debal_types::ChannelId;

    const ME: NodeKey = NodeKey([2; 33]);

    fn log_of_one_cycle() -> (Log, CycleId) {
        let hops = [1, 2].map(|id| Hop::new(ChannelId(id), 1_000_000, 80)).to_vec();
        let cycle = Cycle::new(hops, vec![Party::new(ME, 0, 0, 0)], 900_000, Scorer::Model);
        let plan = Plan::new(7, 0, [cycle.unwrap()]);
        let mut log = Log::default();
        log.planned(Digest([1; 32]), &plan, &BTreeMap::new(), ME, 800_000);
        (log, plan.identified().next().unwrap().0)
    }

    #[test]
    fn a_cycle_that_fails_without_our_consent_is_counted_and_not_stored() {
        let refused = Outcome::Refused { node: ME, reason: debal_protocol::cycles::Refusal::Price };
        let failed = Outcome::RolledBack { hop: 1, failure: HopFailure::Offline };
        for outcome in [refused, failed, Outcome::Stuck] {
            let (mut log, id) = log_of_one_cycle();
            assert!(log.reported(id, outcome, false, &|_| None).ended.is_none());
            assert_eq!((log.totals.unconsented, log.totals.rolled_back), (1, 0));
        }
    }

    #[test]
    fn a_refused_cycle_that_is_not_stored_is_named_by_its_id() {
        let (mut log, id) = log_of_one_cycle();
        let refused = Outcome::Refused { node: ME, reason: debal_protocol::cycles::Refusal::Price };
        log.reported(id, refused, false, &|_| None);

        let setback = log.last_setback(Digest([1; 32]), 0).unwrap();
        assert_eq!(setback.command, format!("debal cycles {}", &id.to_string()[..SHORT_ID]));
    }

    #[test]
    fn a_resumed_cycle_is_pending_only_as_far_as_the_node_has_shown_that() {
        let (mut log, id) = log_of_one_cycle();
        log.entries[0].is_resumed = true;
        let last_pending_ms = |log: &Log| {
            [Role::Opener, Role::Forwarder].map(|role| {
                let mut open = log.entries[0].clone();
                open.role = Some(role);
                log.last_pending_ms(&open, 900)
            })
        };

        assert_eq!(last_pending_ms(&log), [None, None]);
        log.polled_ms = Some(700);
        assert_eq!(last_pending_ms(&log), [None, Some(700)]);
        log.looked_up(id);
        assert_eq!(last_pending_ms(&log), [Some(900), Some(700)]);
    }

    #[test]
    fn a_cycle_that_bound_this_node_reports_its_failure() {
        let (mut log, id) = log_of_one_cycle();
        let cycle = format!("Cycle {} of 1,000 sat", &id.to_string()[..SHORT_ID]);
        let stuck = format!("{cycle} is stuck; it expires at about block 800080");
        assert_eq!(
            log.reported(id, Outcome::Stuck, true, &|_| None).news,
            Some(("cycle_stuck", stuck))
        );
        let failed = Outcome::RolledBack { hop: 1, failure: HopFailure::Other };
        let text = format!("{cycle} failed: the payment failed");
        assert_eq!(log.reported(id, failed, true, &|_| None).news, Some(("cycle_failed", text)));
        assert_eq!((log.entries[0].round, log.entries[0].failed_hop), (Some(0), Some(1)));
    }

    /// Our part in a cycle that began at 5 s and cost 700 msat.
    fn attempt() -> Attempt {
        let hops =
            vec![Hop::new(ChannelId(1), 1_000_700, 80), Hop::new(ChannelId(2), 1_000_000, 80)];
        let mut party = Party::new(ME, 0, 0, 0);
        party.share_msat = 700;
        let cycle = Cycle::new(hops, vec![party], 900_000, Scorer::Model).unwrap();
        let stored = serde_json::json!({
            "id": log_of_one_cycle().1, "epoch": 7, "party": cycle.parties[0], "cycle": cycle,
            "channels": [ChannelId(2), ChannelId(1)], "peers": ([NodeKey([3; 33]); 2]),
            "amounts_msat": [1_000_000, 1_000_700], "lone_cost_msat": null, "started_ms": 5_000,
            "role": { "Forwarder": { "max_expiry": 900_000 } },
        });
        serde_json::from_value(stored).unwrap()
    }

    #[test]
    fn a_commit_that_a_crash_kept_from_the_history_is_restored_with_its_times() {
        let mut log = Log::default();
        let entries = log.restore_commits([(7_000, &attempt())].into_iter(), 7_000);
        let [entry] = &entries[..] else { panic!("{} entries", entries.len()) };
        assert_eq!(entry.outcome, Stage::Committed);
        assert_eq!((entry.unix_ms, entry.duration_ms), (5_000, Some(2_000)));
        assert_eq!((log.totals.committed, log.totals.cost_msat), (1, 700));
    }

    #[test]
    fn a_commit_from_before_the_totals_began_is_not_counted_again() {
        let mut log = Log::default();
        assert!(log.restore_commits([(7_000, &attempt())].into_iter(), 7_001).is_empty());
        assert_eq!(log.totals.committed, 0);
    }

    #[test]
    fn an_earlier_leader_cannot_name_the_gnn_for_a_cycle_without_a_hidden_hop() {
        let shown = serde_json::json!(log_of_one_cycle().0.entries[0]);
        assert_eq!(shown["scorer"], "bounds");
        assert_eq!(shown["hidden_hops"], 0);
    }

    #[test]
    fn an_entry_without_its_optional_fields_is_restored() {
        let hop =
            serde_json::json!({ "node": "02", "alias": "ada", "member": true, "channel": "1x1x1" });
        let mut stored = serde_json::json!(log_of_one_cycle().0.entries[0]);
        stored["route"] = serde_json::json!([hop]);
        stored.as_object_mut().unwrap().remove("expiry_height");
        let entry: Entry = serde_json::from_value(stored).unwrap();
        assert_eq!(entry.sender(0).as_deref(), Some("ada"));
    }

    #[test]
    fn a_stuck_cycle_is_stored_and_later_replaced_by_its_outcome() {
        let (mut running, id) = log_of_one_cycle();
        let mut restarted = Log::default();

        let failed = Outcome::RolledBack { hop: 1, failure: HopFailure::Offline };
        for (outcome, stage, rolled_back) in
            [(Outcome::Stuck, Stage::Stuck, 0), (failed, Stage::RolledBack, 1)]
        {
            let stored = running.reported(id, outcome, true, &|_| None).ended;
            restarted.restore(serde_json::from_value(serde_json::json!(stored)).unwrap());
            let stages: Vec<Stage> = restarted.entries.iter().map(|entry| entry.outcome).collect();
            assert_eq!((stages, restarted.totals.rolled_back), (vec![stage], rolled_back));
        }
    }
}
