//! Builds the to-do items that would raise the node's income: proposals to approve, settings that
//! hold rebalances back, and channels with idle capital.

use super::{HeldBack, IdleChannel, MODE_KEY, Remedy, Rules, TodoItem, TodoKind, TodoPeer};
use super::{STAKE_DAYS, counted, gain_text, sat};
use crate::amount::{rate_ppm, sat_up};
use crate::payback::Level;
use crate::status::{Change, FeeProposal, Obstacle, Proposed, RebalanceProposal};
use crate::{Limit, Reason, fee_text, thousands};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The maximum number of channels to review. A node can have so many that they would bury the other
/// items.
const REVIEWS_MAX: usize = 3;
const FEE_LIMIT_KEY: &str = "caps.fee_max_ppm";

impl HeldBack {
    /// The key of the setting to change; `None` if no setting would let the rebalance pay.
    fn setting(&self) -> Option<&str> {
        match &self.obstacle {
            Obstacle::Floor(floor) => Some(&floor.key),
            Obstacle::Budget(remaining) => Some(remaining.limit.key()),
            Obstacle::PaybackLimit(Level::Peer) => Some("rebalancing.payback_peer_sat"),
            Obstacle::PaybackLimit(Level::Node) => Some("rebalancing.payback_node_sat"),
            Obstacle::FeeLimit { cost_ppm } => {
                (*cost_ppm < rate_ppm(self.gain_msat, self.amount_sat)).then_some(FEE_LIMIT_KEY)
            }
            Obstacle::LowFee { .. } => None,
        }
    }
}

impl Rules<'_> {
    pub(super) fn approvals(&self) -> Vec<TodoItem> {
        let approval = |proposed: &Proposed| TodoItem {
            command: Some(format!("debal approve {}", proposed.id)),
            ..self.proposal(proposed)
        };
        self.findings.proposals.approvals.iter().map(approval).collect()
    }

    /// The approved proposals, while the agent cannot carry them out.
    pub(super) fn waiting_approvals(&self) -> Vec<TodoItem> {
        let Some(obstacle) = self.status.obstacle() else { return Vec::new() };
        let waiting = |proposed: &Proposed| TodoItem {
            kind: TodoKind::Approved,
            remedy: Remedy::Withdraw,
            detail: format!("Approved, and waits because {obstacle}"),
            command: Some(format!("debal decline {}", proposed.id)),
            ..self.proposal(proposed)
        };
        self.findings.proposals.approved.iter().map(waiting).collect()
    }

    /// The proposals that are only shown, because the mode does not allow them.
    pub(super) fn observed(&self) -> Vec<TodoItem> {
        let observed = |proposed| TodoItem { remedy: Remedy::Inspect, ..self.proposal(proposed) };
        self.findings.proposals.would.iter().map(observed).collect()
    }

    fn proposal(&self, proposed: &Proposed) -> TodoItem {
        let item = match &proposed.change {
            Change::Rebalance(rebalance) => self.rebalance(proposed, rebalance),
            Change::Fee(change) => self.fee_change(proposed, change),
        };
        TodoItem { reason: proposed.why.clone(), ..item }
    }

    fn rebalance(&self, proposed: &Proposed, rebalance: &RebalanceProposal) -> TodoItem {
        let RebalanceProposal { cost_msat, gain_msat, about_ppm, .. } = *rebalance;
        let price_from_figures = || format!("from {about_ppm} ppm, at most {}", sat_up(cost_msat));
        let price = rebalance.price.clone().unwrap_or_else(price_from_figures);
        let purpose = match gain_msat {
            0 if rebalance.loss_msat > 0 => "earns nothing".to_owned(),
            0 => "meets your target".to_owned(),
            _ => format!("earns {}", gain_text(gain_msat)),
        };
        TodoItem {
            peer: self.peer(rebalance.to),
            stake_msat: gain_msat.max(cost_msat),
            remedy: Remedy::ApproveRebalance {
                amount_sat: rebalance.amount_msat / 1_000,
                max_cost_msat: cost_msat,
            },
            detail: format!("Costs {price}; {purpose}"),
            ..TodoItem::new(TodoKind::Rebalance, &proposed.id, &proposed.what)
        }
    }

    fn fee_change(&self, proposed: &Proposed, change: &FeeProposal) -> TodoItem {
        let peer = self.peer(change.channel);
        let old_ppm = change.old.as_ref().map(|old| old.fee_ppm.unsigned_abs());
        let new_ppm = change.new.fee_ppm.unsigned_abs();
        let name = self.channels.get(&change.channel).map(|channel| channel.label());

        let title = match (name, old_ppm) {
            (None, _) => proposed.what.clone(),
            (Some(name), None) => {
                format!(
                    "Restore the channel with {name} to the graph, at {} ppm",
                    thousands(new_ppm)
                )
            }
            (Some(name), Some(old_ppm)) if old_ppm == new_ppm => {
                format!("Change the fee policy for {name}")
            }
            (Some(name), Some(old_ppm)) => format!(
                "{} the fee for {name} from {} to {} ppm",
                if new_ppm > old_ppm { "Raise" } else { "Lower" },
                thousands(old_ppm),
                thousands(new_ppm)
            ),
        };

        // An approval covers the whole policy, so no changed value may stay hidden.
        let others = change.new.others.iter().filter_map(|(name, new)| {
            let label = name.replace('_', " ");
            let Some(old) = &change.old else {
                // Without an old policy, every value that is set counts as changed.
                return (new != 0 && new != false).then(|| format!("{label} {new}"));
            };
            let old = old.others.get(name).filter(|old| *old != new)?;
            Some(format!("{label} from {old} to {new}"))
        });
        let mut details: Vec<String> = others.collect();
        if change.stake_msat >= 1_000 {
            let stake = format!("Up to {} at stake in {STAKE_DAYS} days", sat(change.stake_msat));
            details.insert(0, stake);
        }

        TodoItem {
            peer,
            stake_msat: change.stake_msat,
            remedy: Remedy::ApproveFee { old_ppm, new_ppm },
            detail: details.join("; "),
            ..TodoItem::new(TodoKind::FeeChange, &proposed.id, title)
        }
    }

    /// The item that suggests the mode `suggest`, if the present mode holds proposals back.
    pub(super) fn mode(&self, observed: &[TodoItem]) -> Option<TodoItem> {
        // The item for a missing setup already asks for a mode.
        if observed.is_empty() || self.findings.needs_setup {
            return None;
        }
        let title = format!("The mode holds back {}", counted(observed.len(), "proposal"));
        Some(TodoItem {
            stake_msat: observed.iter().map(|item| item.stake_msat).fold(0, u64::saturating_add),
            remedy: Remedy::ChangeSetting {
                key: MODE_KEY.to_owned(),
                value: Some("suggest".to_owned()),
            },
            dismissible: true,
            detail: "In suggest mode you approve or decline each one".to_owned(),
            command: Some("debal set mode suggest".to_owned()),
            ..TodoItem::new(TodoKind::Mode, "mode", title)
        })
    }

    /// One item for each setting, however many rebalances it holds back.
    pub(super) fn limits(&self) -> Vec<TodoItem> {
        let mut items = Vec::new();
        let mut by_key: BTreeMap<&str, Vec<&HeldBack>> = BTreeMap::new();
        // Skip a stalled (long depleted or full) channel, whose own item names the setting.
        let is_listed = |held: &&HeldBack| held.gain_msat > 0 && !self.is_stalled(held.channel);
        for held in self.findings.held_back.iter().filter(is_listed) {
            match held.obstacle {
                Obstacle::LowFee { needed_ppm } => items.extend(self.low_fee(held, needed_ppm)),
                _ => {
                    if let Some(key) = held.setting() {
                        by_key.entry(key).or_default().push(held);
                    }
                }
            }
        }
        items.extend(by_key.iter().filter_map(|(key, held)| self.limit(key, held)));
        items
    }

    /// The item for the obstacle of a single rebalance, not merged with others as in `limits`.
    pub(super) fn own_limit(&self, held: &HeldBack) -> Option<TodoItem> {
        match held.obstacle {
            Obstacle::LowFee { needed_ppm } => self.low_fee(held, needed_ppm),
            _ => self.limit(held.setting()?, &[held]),
        }
    }

    /// The item for the setting `key`, which holds these rebalances back. It describes the obstacle
    /// of the most valuable one.
    fn limit(&self, key: &str, held: &[&HeldBack]) -> Option<TodoItem> {
        let best = held.iter().max_by_key(|held| held.gain_msat)?;
        let peer = self.peer(best.channel).filter(|_| held.len() == 1);
        let subject = match &peer {
            Some(peer) => format!("a rebalance of {}", peer.alias),
            None => counted(held.len(), "rebalance"),
        };
        let stake_msat = held.iter().map(|held| held.gain_msat).fold(0, u64::saturating_add);

        let item = |kind, id: &str, name: &str, state: String, value: Option<String>| TodoItem {
            peer: peer.clone(),
            stake_msat,
            dismissible: true,
            detail: format!("That would earn {}; {state}", gain_text(stake_msat)),
            command: Some(format!("debal set {key} {}", value.as_deref().unwrap_or("SAT"))),
            remedy: Remedy::ChangeSetting { key: key.to_owned(), value },
            ..TodoItem::new(kind, id, format!("The {name} holds back {subject}"))
        };

        match best.obstacle {
            Obstacle::Floor(ref floor) => {
                let state = format!("a lower one would make {} a source", floor.alias);
                let mut item = item(TodoKind::Floor, key, "floor", state, floor.value());
                if floor.percent.is_none() {
                    item.command = Some(format!("debal set --unset {key}"));
                }
                Some(item)
            }
            Obstacle::Budget(remaining) => {
                let state = Reason::Budget(remaining).to_string();
                let mut item =
                    item(TodoKind::Budget, remaining.limit.code(), "budget", state, None);
                if matches!(remaining.limit, Limit::Total | Limit::RoutingDay) {
                    item.command = Some("debal set budget SAT".to_owned());
                }
                Some(item)
            }
            Obstacle::FeeLimit { cost_ppm } => {
                let limit_ppm = self.status.fee_max_ppm;
                let state = format!("routes cost from {cost_ppm} ppm, and you allow {limit_ppm}");
                let value = Some(cost_ppm.to_string());
                Some(item(TodoKind::FeeLimit, "fee_limit", "fee limit", state, value))
            }
            Obstacle::PaybackLimit(level) => {
                let id = if level == Level::Peer { "payback_peer" } else { "payback_node" };
                let state = "you can lose as much as the limit allows".to_owned();
                Some(item(TodoKind::PaybackLimit, id, "payback limit", state, None))
            }
            Obstacle::LowFee { .. } => None,
        }
    }

    /// The item that suggests a higher fee rate, at which a rebalance would pay.
    fn low_fee(&self, held: &HeldBack, needed_ppm: u64) -> Option<TodoItem> {
        let channel = self.channels.get(&held.channel)?;
        let fee_ppm = channel.fee_ppm?.unsigned_abs();
        // A far higher rate would hardly find customers, and a fee that is set by hand would
        // override the fee rules.
        if self.findings.has_fee_rules || needed_ppm > fee_ppm.saturating_mul(2) {
            return None;
        }
        let title = format!("Your fee for {} does not pay for a rebalance", channel.label());
        Some(TodoItem {
            peer: Some(TodoPeer::of(channel)),
            stake_msat: held.gain_msat,
            remedy: Remedy::SetFee { fee_ppm: needed_ppm },
            dismissible: true,
            detail: format!("It is {fee_ppm} ppm; {needed_ppm} ppm would cover the cheapest route"),
            ..TodoItem::new(TodoKind::LowFee, format!("fee-{}", held.channel), title)
        })
    }

    /// The items for all channels to close, and for those to review that have the most local
    /// balance. Dismissing a review does not bring up the next one.
    pub(super) fn idle_capital(&self) -> Vec<TodoItem> {
        let (closes, mut reviews): (Vec<_>, Vec<_>) =
            self.findings.idle.iter().partition(|idle| idle.close_command.is_some());
        reviews.sort_by_key(|idle| {
            Reverse(self.channels.get(&idle.channel).map(|channel| channel.local_msat))
        });
        reviews.truncate(REVIEWS_MAX);
        closes.into_iter().chain(reviews).filter_map(|idle| self.idle_channel(idle)).collect()
    }

    fn idle_channel(&self, idle: &IdleChannel) -> Option<TodoItem> {
        let channel = self.channels.get(&idle.channel)?;
        let name = channel.label();
        let balance = sat(channel.local_msat);
        let id = format!("idle-{}", idle.channel);
        let is_quiet = channel.peer_up && channel.locked_msat == 0 && channel.splice.is_none();
        let item = match &idle.close_command {
            // Recommend a close only if it can complete at once. The advice can be minutes old, and
            // a close that has to wait invites a force close.
            Some(command) if is_quiet => {
                let title = format!("Close the idle channel with {name} to free {balance}");
                TodoItem {
                    remedy: Remedy::CloseChannel,
                    command: Some(command.clone()),
                    ..TodoItem::new(TodoKind::Close, id, title)
                }
            }
            _ => {
                let title = format!("Review the channel with {name}, where {balance} earn little");
                TodoItem::new(TodoKind::Review, id, title)
            }
        };
        Some(TodoItem {
            peer: Some(TodoPeer::of(channel)),
            stake_msat: idle.gain_msat,
            dismissible: true,
            detail: format!(
                "{}. Elsewhere it could earn up to {} more in {STAKE_DAYS} days, before on-chain \
                 fees",
                idle.evidence,
                fee_text(idle.gain_msat)
            ),
            reason:
                "This advice is uncertain; `debal advise` has its evidence, and peers to open to"
                    .to_owned(),
            ..item
        })
    }
}
