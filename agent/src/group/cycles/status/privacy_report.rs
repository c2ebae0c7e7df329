//! Builds the report of `debal privacy`, which lists everything that this node publishes to a
//! group.

use super::Status;
use super::sentences::member_name;
use crate::group::link::{GroupSlot, GroupView};
use debal_protocol::cycles::demand::{Demand, ForwardCount};
use debal_protocol::cycles::lending::{Lending, Loan};
use debal_protocol::cycles::limits::BUCKETS;
use debal_protocol::cycles::participation::{OpenRequest, Participation};
use debal_protocol::cycles::{ChannelSummary, Credit};
use debal_rebalance::engine::node::LocalChannel;
use debal_types::ChannelId;
use serde_json::{Value, json};

fn loan_rows(lending: &Lending) -> Vec<Value> {
    let row = |loan: &Loan| {
        let mut row = json!(loan);
        row["channel"] = json!(loan.channel.to_string());
        row
    };
    lending.loans().iter().map(row).collect()
}

fn count_rows(published: &Demand) -> Option<Vec<Value>> {
    let Demand::Counts(published) = published else { return None };
    let row = |forward: &ForwardCount| {
        let channel = forward.channel.to_string();
        json!({ "channel": channel, "payments": forward.count.payments() })
    };
    Some(published.counts.iter().map(row).collect())
}

fn participation_rows(participation: Participation) -> Value {
    let row = |request: &OpenRequest| {
        let mut row = json!(request);
        row["channel"] = json!(request.channel.to_string());
        row
    };
    let requests: Vec<Value> = participation.requests().iter().map(row).collect();
    json!({ "opens_only": participation.opens_only(), "requests": requests })
}

fn observation_row(observation: &debal_protocol::cycles::Observation) -> Value {
    let mut row = json!(observation);
    row["channel"] = json!(observation.channel.to_string());
    row
}

fn credit_row(credit: &Credit, view: &GroupView) -> Value {
    let reduced: Vec<Value> = credit
        .reduced
        .iter()
        .map(|(key, sat)| json!({ "alias": member_name(Some(view), *key), "sat": sat }))
        .collect();
    json!({
        "total_sat": credit.total_sat,
        "per_member_sat": credit.per_member_sat,
        "reduced": reduced,
    })
}

impl Status {
    /// The privacy report of the oldest group.
    pub(crate) fn privacy(&self) -> Option<Value> {
        self.privacy_of(self.groups.oldest_slot()?)
    }

    /// The last summary, its extensions and the described private channels; `None` outside a group.
    pub(crate) fn privacy_of(&self, slot: GroupSlot) -> Option<Value> {
        let view = self.groups.get(slot)?.view;
        let state = self.policy.group_state(view.id);
        let channels = self
            .policy
            .approvals
            .last_pass(|pass| pass.channels.iter().map(|(own, _)| own.clone()).collect());
        let channels: Vec<LocalChannel> = channels.unwrap_or_default();

        let summary = state.lock().published.clone().unwrap_or_default();
        let urgency = state.lock().participant.own_urgency(summary.epoch).cloned();
        let urgent = urgency.as_ref().map_or(&[][..], |urgency| urgency.channels());
        let participation = state.lock().latest().participation.get(&view.me).cloned();
        let participation = participation.filter(|own| own.epoch() == summary.epoch);
        let demand = state.lock().participant.own_demand().to_vec();
        let has_partial_loans = state.lock().latest().has_partial_loans(view.me);

        // A private channel is published under a different id than the node's own. The ids of all
        // private channels are used here, and not only those of the shared ones, because the last
        // summary can still have a channel whose sharing has ended.
        let private_names = self.records().known_names.clone();
        let disclosures = state.lock().private().disclosures.clone();
        let published_id = |own: &LocalChannel| {
            private_names.get(&ChannelId(own.id)).map_or(own.id, |name| name.0)
        };

        // A balance is published as a bucket, which is shown as a range of percentages.
        let step = 100 / u64::from(BUCKETS);
        let shared = |offer: &ChannelSummary| {
            let alias = channels
                .iter()
                .find(|own| published_id(own) == offer.channel.0)
                .map(|own| &own.name);
            let percent = [0, 1].map(|end| (u64::from(offer.bucket) + end) * step);
            json!({
                "channel": offer.channel.to_string(),
                "alias": alias,
                "local_percent": percent,
                "receive": offer.receive,
                "send": offer.send,
            })
        };

        let unshared = channels.iter().filter(|own| {
            summary.channels.iter().all(|offer| offer.channel.0 != published_id(own))
                && !disclosures
                    .iter()
                    .any(|described| described.is_ours && described.name.0 == published_id(own))
        });
        let unshared = unshared
            .map(|own| json!({ "channel": ChannelId(own.id).to_string(), "alias": own.name }));

        let described = disclosures.iter().map(|disclosure| {
            json!({
                "channel": disclosure.name.to_string(),
                "alias": member_name(Some(&view), disclosure.peer),
                "by": if disclosure.is_ours { "you" } else { "peer" },
            })
        });
        let credit = summary.credit.as_ref().map(|credit| credit_row(credit, &view));

        Some(json!({
            "group": view.name,
            "ring": self.groups.link(slot).and_then(|link| link.ring()),
            "epoch": summary.epoch,
            "shared": summary.channels.iter().map(shared).collect::<Vec<_>>(),
            "not_shared": unshared.collect::<Vec<_>>(),
            "private_channels": described.collect::<Vec<_>>(),
            "observations": summary.observations.iter().map(observation_row).collect::<Vec<_>>(),
            "tag": summary.tag().map(|tag| tag.to_string()),
            "urgent": urgent.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "loans": state.lock().own_lending(&view).map(loan_rows),
            "forward_counts": demand.iter().find_map(count_rows),
            "partial_loans": has_partial_loans,
            "participation": participation.map(participation_rows),
            "budget_sat": summary.budget_sat,
            "cycle_sat": [summary.min_amount_sat, summary.max_amount_sat],
            "credit": credit,
        }))
    }
}
