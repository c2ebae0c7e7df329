//! One cycle as the log shows it and the history stores it.

use super::sentences::{name, sat};
use crate::clock;
use crate::events::CycleReport;
use debal_protocol::cycles::demand::{CycleScore, Forecaster};
use debal_protocol::cycles::{Cycle, CycleId, HopFailure, Scorer};
use debal_rebalance::group::HopSource;
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};

/// The number of digits of a cycle's id that messages show.
pub(super) const SHORT_ID: usize = 8;

/// The hops of a planned cycle, as our own graph and estimator see them.
pub(crate) struct Route {
    /// The sender of each hop with its alias; empty if the graph lacks a channel.
    pub(crate) senders: Vec<(NodeKey, String)>,
    /// Our own estimate of each hop's probability of success; `None` for a hop that a party has
    /// offered.
    pub(crate) probabilities_ppm: Vec<Option<u32>>,
    pub(crate) sources: Vec<HopSource>,
}

/// A hop and the node that sends it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Sender {
    /// The sender's key in hex; empty if it is not known.
    node: String,
    alias: String,
    member: bool,
    channel: String,
    amount_msat: Option<u64>,
    /// The routing fee that the sender earns; none for the opener.
    fee_msat: Option<u64>,
    /// This node's own estimate of the hop's probability of success.
    probability_ppm: Option<u32>,
    source: Option<HopSource>,
    price_msat: Option<u64>,
    share_msat: Option<u64>,
}

/// The hops of a cycle. Without `route`, only the parties are named.
fn senders(cycle: &Cycle, route: Option<&Route>) -> Vec<Sender> {
    let sender = |(index, hop): (usize, &debal_protocol::cycles::Hop)| {
        let party = cycle.parties.iter().find(|party| usize::from(party.hop) == index);
        let named = route.and_then(|route| route.senders.get(index));
        let node = named.map(|(key, _)| *key).or(party.map(|party| party.node));
        let incoming = index.checked_sub(1).and_then(|before| cycle.hops.get(before));
        Sender {
            node: node.map(|key| key.to_string()).unwrap_or_default(),
            alias: named.map(|(_, alias)| alias.clone()).unwrap_or_default(),
            member: party.is_some(),
            channel: hop.channel.to_string(),
            amount_msat: Some(hop.amount_msat),
            fee_msat: incoming.map(|into| into.amount_msat.saturating_sub(hop.amount_msat)),
            probability_ppm: route.and_then(|route| *route.probabilities_ppm.get(index)?),
            source: route.and_then(|route| route.sources.get(index).copied()),
            price_msat: party.map(|party| party.price_msat),
            share_msat: party.map(|party| party.share_msat),
        }
    };
    cycle.hops.iter().enumerate().map(sender).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    Pending,
    Committed,
    RolledBack,
    Refused,
    Stuck,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Role {
    Opener,
    Forwarder,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct LoanScore {
    /// The score, in percent of the price of the cycle's HTLCs.
    percent: u32,
    forecast: Forecaster,
    /// The index in the route of the hop that gains most, and its channel.
    best_hop: u8,
    best_channel: String,
}

/// A planned cycle and its outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(super) id: String,
    /// The id of the group that planned the cycle, if it was stored.
    #[serde(default)]
    pub(super) group: Option<String>,
    pub(super) epoch: u64,
    /// The round of the cycle's plan, from 0; unknown for a cycle of an earlier process.
    #[serde(default)]
    pub(super) round: Option<u8>,
    pub(super) unix_ms: u64,
    pub(super) amount_msat: u64,
    route: Vec<Sender>,
    pub(super) hops: usize,
    members: usize,
    through_non_members: bool,
    /// The number of hops between two nodes that are not parties. Only such a hop has a balance
    /// that no party knows, and that has to be estimated.
    #[serde(default)]
    hidden_hops: usize,
    probability_ppm: u32,
    scorer: Scorer,
    #[serde(default)]
    loan_score: Option<LoanScore>,
    pub(super) outcome: Stage,
    pub(super) reason: Option<String>,
    /// The index in `route` of the hop that could not be sent.
    #[serde(default)]
    pub(super) failed_hop: Option<u8>,
    /// This node's role; `None` if it is no party.
    pub(super) role: Option<Role>,
    external_fee_msat: u64,
    /// Our cost after rebates, which is known once the cycle has committed.
    pub(super) cost_msat: Option<i64>,
    /// The quoted cost of the same rebalance without the group.
    pub(super) lone_cost_msat: Option<u64>,
    /// The time from the plan to the outcome.
    pub(super) duration_ms: Option<u64>,
    /// Our outgoing channel, if this node is a party.
    pub(super) from: Option<String>,
    /// Our incoming channel, if this node is a party.
    pub(super) to: Option<String>,
    /// The approximate block at which the cycle's first HTLC expires.
    #[serde(default)]
    pub(super) expiry_height: Option<u32>,
    /// Whether the cycle was open when the agent started.
    #[serde(skip)]
    pub(super) is_resumed: bool,
    /// Whether the node has been queried for the payment of a resumed cycle that we have opened.
    #[serde(skip)]
    pub(super) is_looked_up: bool,
    /// The node's own ids of the incoming and outgoing channel, once it has consented to the cycle.
    #[serde(skip)]
    pub(super) own_channels: Option<[ChannelId; 2]>,
    /// Whether the cycle has been rolled back here, and is not stored in the history yet because
    /// its opener's report is still expected.
    #[serde(skip)]
    pub(super) awaits_report: bool,
}

impl Entry {
    pub(super) fn new(id: CycleId, epoch: u64, cycle: &Cycle, me: NodeKey) -> Self {
        let party = cycle.party(me);
        let hops = party.and_then(|party| cycle.hops_of(party));
        Self {
            id: id.to_string(),
            group: None,
            epoch,
            round: None,
            unix_ms: clock::unix_ms(),
            amount_msat: cycle.amount_msat(),
            route: senders(cycle, None),
            hops: cycle.hops.len(),
            members: cycle.parties.len(),
            through_non_members: cycle.passes_non_members(),
            hidden_hops: 0,
            probability_ppm: cycle.probability_ppm.min(1_000_000),
            scorer: cycle.scorer,
            loan_score: None,
            outcome: Stage::Pending,
            reason: None,
            failed_hop: None,
            role: party.map(|party| if party.hop == 0 { Role::Opener } else { Role::Forwarder }),
            external_fee_msat: cycle.external_fee_msat(),
            cost_msat: None,
            lone_cost_msat: None,
            duration_ms: None,
            from: hops.map(|(_, out)| out.channel.to_string()),
            to: hops.map(|(into, _)| into.channel.to_string()),
            expiry_height: None,
            is_resumed: false,
            is_looked_up: false,
            own_channels: None,
            awaits_report: false,
        }
        .with_hidden_hops()
    }

    /// Adds the leader's score, unless its `best_hop` is not a hop of the cycle.
    pub(super) fn set_score(&mut self, cycle: &Cycle, score: CycleScore, forecast: Forecaster) {
        let CycleScore { percent, best_hop } = score;
        self.loan_score = cycle.hops.get(usize::from(best_hop)).map(|hop| LoanScore {
            percent,
            forecast,
            best_hop,
            best_channel: hop.channel.to_string(),
        });
    }

    /// Whether a group shows this cycle. An entry that names no group is shown in every one.
    pub(super) fn is_in(&self, group: &str) -> bool {
        self.group.as_deref().is_none_or(|own| own == group)
    }

    /// Sets `hidden_hops`. If there is none, no balance had to be estimated, so the scorer that the
    /// leader has named is replaced by `Scorer::Bounds`.
    fn with_hidden_hops(mut self) -> Self {
        let hops = self.route.iter().zip(self.route.iter().cycle().skip(1));
        self.hidden_hops = hops.filter(|(from, to)| !from.member && !to.member).count();
        if self.hidden_hops == 0 {
            self.scorer = Scorer::Bounds;
        }
        self
    }

    /// Adds the route and the expiry of a planned cycle, from our own graph and node.
    pub(super) fn with_route(self, cycle: &Cycle, route: Option<&Route>, height: u32) -> Self {
        let expiry_height = cycle.hops.first().map(|hop| height.saturating_add(hop.cltv_delta));
        Self { route: senders(cycle, route), expiry_height, ..self }
    }

    /// The alias of a node on the route, by its key in hex.
    pub(super) fn alias_of(&self, key: &str) -> Option<&str> {
        let sender = self.route.iter().find(|sender| sender.node == key)?;
        Some(sender.alias.as_str()).filter(|alias| !alias.is_empty())
    }

    /// The keys of the two nodes next to ours.
    pub(super) fn own_peers(&self) -> Option<[&str; 2]> {
        let own = self.route.iter().position(|hop| Some(&hop.channel) == self.from.as_ref())?;
        let hops = self.route.len();
        Some([own + 1, own + hops - 1].map(|hop| self.route[hop % hops].node.as_str()))
    }

    /// The entry as JSON, with its age in seconds.
    pub(super) fn with_age(&self) -> serde_json::Value {
        let mut shown = serde_json::json!(self);
        shown["age_s"] = (clock::unix_ms().saturating_sub(self.unix_ms) / 1_000).into();
        shown
    }

    pub(crate) fn report(&self) -> Option<CycleReport> {
        let [target, source] = self.own_channels?;
        Some(CycleReport {
            id: self.id.clone(),
            epoch: self.epoch,
            amount_msat: self.amount_msat,
            source,
            target,
            cost_msat: self.cost_msat,
        })
    }

    /// The kind and text of the event for a cycle that has failed or is stuck.
    pub(crate) fn failure_news(&self) -> (&'static str, String) {
        let id = self.id.get(..SHORT_ID).unwrap_or(&self.id);
        let cycle = format!("Cycle {id} of {} sat", sat(self.amount_msat));
        if self.outcome != Stage::Stuck {
            let reason = self.reason.as_deref().unwrap_or("no reason was reported");
            return ("cycle_failed", format!("{cycle} failed: {reason}"));
        }
        let expiry =
            self.expiry_height.map(|height| format!("; it expires at about block {height}"));
        ("cycle_stuck", format!("{cycle} is stuck{}", expiry.unwrap_or_default()))
    }

    /// The name of the node that sends a hop.
    pub(super) fn sender(&self, hop: usize) -> Option<String> {
        let sender = self.route.get(hop.checked_rem(self.hops)?)?;
        (!sender.node.is_empty()).then(|| name(&sender.alias, &sender.node))
    }

    /// Describes the failure of a hop in words.
    pub(crate) fn failure(&self, hop: u8, failure: HopFailure) -> String {
        if debal_rebalance::group::UNREADABLE_FAILURE
            == (debal_protocol::cycles::Outcome::RolledBack { hop, failure })
        {
            return "an unknown node on the route sent an unreadable failure".to_owned();
        }

        let hop = usize::from(hop);
        let Some((from, to)) = self.sender(hop).zip(self.sender(hop + 1)) else {
            return "the payment failed".to_owned();
        };
        match failure {
            HopFailure::Liquidity => {
                format!("insufficient liquidity from {from} to {to}, or another temporary failure")
            }
            HopFailure::Policy(_) => format!("{from} has changed its policy towards {to}"),
            HopFailure::Offline => format!("the channel from {from} to {to} is offline"),
            _ => "the payment failed".to_owned(),
        }
    }
}
