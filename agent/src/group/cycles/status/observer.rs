//! Takes the driver's reports on cycles, and passes them to the log, the history and the operator.

use super::{Books, Route, SharedGroupRecord, Status};
use crate::events::{report, report_cycle};
use crate::group::cycles::groups::JoinedGroup;
use crate::group::cycles::policy::OwnChannel;
use crate::group::link::GroupView;
use debal_crypto::Digest;
use debal_protocol::cycles::demand::PlanScores;
use debal_protocol::cycles::{CycleId, Event, Plan};
use debal_rebalance::group::Calibration;
use std::collections::BTreeMap;

impl Status {
    /// Begins the record of a group that the driver starts to run.
    pub(crate) fn add_group(&self, id: Digest) -> SharedGroupRecord {
        let record = SharedGroupRecord::default();
        self.records().groups.insert(id, record.clone());
        record
    }

    pub(crate) fn remove_group(&self, id: Digest) {
        self.records().groups.remove(&id);
    }

    /// Logs the cycles of a plan that has been checked.
    pub(crate) fn note_routes(
        &self,
        group: &JoinedGroup,
        plan: &Plan,
        mut routes: BTreeMap<CycleId, Route>,
        scores: Option<PlanScores>,
        height: u32,
    ) {
        // The graph has no alias for a member without a public channel.
        let senders = routes.values_mut().flat_map(|route| &mut route.senders);
        for (key, alias) in senders.filter(|(_, alias)| alias.is_empty()) {
            alias.extend(group.member(*key).map(|member| &*member.alias));
        }

        let log = &mut self.records().log;
        log.planned(group.view.id, plan, &routes, group.view.me, height);
        if let Some(scores) = scores {
            log.scored(plan, &scores);
        }
    }

    /// Logs and stores an event of the member. `groups` supply the members' aliases.
    pub(crate) fn note_event(&self, event: &Event, groups: &[&JoinedGroup], books: &Books) {
        let view_of = |node| {
            groups.iter().find(|group| group.member(node).is_some()).map(|group| &group.view)
        };
        let entry = {
            let state = self.policy.state();
            self.records().log.note(event, &state.member, &view_of)
        };

        entry.ended.iter().for_each(|ended| books.write_entry(ended));
        books.write(event);
        if let Some((kind, text)) = entry.news {
            report_cycle(&self.feed, kind, text, entry.ended.and_then(|ended| ended.report()));
        }
    }

    /// Ends the logged cycles of earlier epochs that their openers have not reported.
    pub(crate) fn expire_cycles(&self, view: &GroupView, books: &Books) {
        let unreported = {
            let state = self.policy.state();
            self.records().log.expire(view, &state.member)
        };

        for entry in &unreported {
            books.write_entry(entry);
            let (kind, text) = entry.failure_news();
            report_cycle(&self.feed, kind, text, entry.report());
        }
    }

    /// Records that the node's forwards have just been read.
    pub(crate) fn note_poll(&self) {
        self.records().log.polled_ms = Some(crate::clock::unix_ms());
    }

    /// Records that the payment of a cycle has been looked up on the node.
    pub(crate) fn note_lookup(&self, id: CycleId) {
        self.records().log.looked_up(id);
    }

    pub(crate) fn note_private_channels(&self, own: &[OwnChannel]) {
        self.records().known_names = own.iter().map(|channel| (channel.id, channel.name)).collect();
    }

    pub(crate) fn note_calibration(&self, calibration: Option<Calibration>) {
        self.records().calibration = calibration;
    }

    pub(crate) fn report_failure(&self, text: String) {
        report(&self.feed, "cycles_stopped", text);
    }
}
