//! Read-only views of a node: status, why, audit.
//!
//! A view must never change the node, and never show another node's private figures.

use super::Node;
use super::ceilings::Withheld;
use crate::amount::Msat;
use crate::durable::Durable;
use crate::ids::{ChannelId, Epoch};
use crate::invariants;
use crate::roster::Roster;
use crate::status::{Audit, ChannelStatus, Status, Why};
use crate::summary::{ChannelSummary, ChannelView, Offer, Summary, Want};
use crate::time::Now;
use debal_crypto::{Digest, NodeId};

impl Node {
    /// The node at a glance.
    #[must_use]
    pub fn status(&self, now: Now) -> Status {
        let epoch = self.epoch(now);
        let since = |window_ms: u64| now.wall_ms.saturating_sub(window_ms);
        Status {
            node: self.config.node,
            epoch,
            leader: self.newest_leader(),
            members: self.election.roster(epoch).members().len(),
            peers: self.rail.peers_up.len(),
            rebalancing: self.durable.rebalancing,
            plan_mode: self.config.market.mode.name(),
            prices: self.prices(),
            request: self.request_reason(now),
            fees_hour_msat: self.durable.fees_since(since(3_600_000)),
            fees_day_msat: self.durable.fees_since(since(86_400_000)),
            channels: self.channel_statuses(now),
            draining: self.admission.draining,
            height: self.rail.legs.height,
            legs: self.open_legs(),
        }
    }

    /// The newest certified leader of the chain, with its epoch.
    #[must_use]
    pub fn newest_leader(&self) -> Option<(Epoch, NodeId)> {
        self.election.tip().recent.last().copied()
    }

    /// The roster at the end of the chain, waiting changes included, and the epoch it is now.
    #[must_use]
    pub fn roster(&self, now: Now) -> (Epoch, Roster) {
        (self.epoch(now), self.election.tip().roster.clone())
    }

    fn channel_statuses(&self, now: Now) -> Vec<ChannelStatus> {
        self.channels().map(|channel| self.channel_status(&channel, now)).collect()
    }

    fn channel_status(&self, channel: &ChannelView, now: Now) -> ChannelStatus {
        let id = channel.channel;
        let state = self.durable.channels.get(&id).map(|entry| entry.state());
        let locks = state.iter().flat_map(|state| state.locks.iter());
        let locked = locks.map(|lock| lock.amount_msat);
        ChannelStatus {
            channel: id,
            peer: channel.peer,
            capacity_msat: channel.capacity_msat,
            local_msat: channel.local_msat,
            remote_msat: channel.remote_msat,
            locked_msat: locked.fold(Msat::ZERO, Msat::plus_capped),
            reserved_msat: self.reserved_msat(id),
            seq: state.map_or(0, |state| state.seq),
            digest: state.and_then(|state| state.digest().ok()).unwrap_or(Digest([0; 32])),
            frozen: channel.frozen,
            peer_up: channel.up,
            depletion_ms: self.depletion_ms(channel, now),
        }
    }

    /// What the node would do with a channel and what stands in the way.
    #[must_use]
    pub fn why(&self, channel: ChannelId, now: Now) -> Option<Why> {
        let entry = self.channel(channel)?;
        let offer = self.offer(&entry, now);
        let ceilings = self.ceilings(now);
        let shown = ceilings.over(self.shown(&entry, &offer, now));
        let withheld = ceilings.withheld(channel);
        let (blocked_by, explanation) = self.explain(&entry, &offer, &shown, withheld, now);
        Some(Why {
            channel: self.channel_status(&entry, now),
            want: match offer.want {
                Want::Nothing => "nothing",
                Want::Send => "send",
                Want::Receive => "receive",
            },
            send_msat: shown.send_msat,
            receive_msat: shown.receive_msat,
            urgency: offer.urgency,
            priced: self.is_priced(channel, now),
            blocked_by,
            explanation,
        })
    }

    fn explain(
        &self,
        entry: &ChannelView,
        offer: &Offer,
        shown: &ChannelSummary,
        withheld: Option<Withheld>,
        now: Now,
    ) -> (&'static str, String) {
        if !self.durable.rebalancing {
            let text = "rebalancing is disabled; set rebalancing.enabled = true";
            return ("disabled", text.into());
        }
        if self.admission.draining {
            let text = "no new cycles until the drain is cancelled or the agent restarts";
            return ("draining", text.into());
        }
        if let Some((reason, text)) = self.why_avoided(&entry.peer, now) {
            return (reason, text.into());
        }
        if entry.frozen {
            let text = "the channel is frozen because its peer violated the protocol; see the log";
            return ("frozen", text.into());
        }
        if !entry.up {
            return ("peer_down", format!("peer {} is not connected", entry.peer.short()));
        }
        if offer.want == Want::Nothing {
            let text = "near its target; it is only offered to other members' cycles";
            return ("none", text.into());
        }
        match withheld {
            Some(Withheld::CoolDown) => {
                let text = "a cycle has just moved liquidity the other way; see \
                            caps.pair_cooldown_s";
                return ("cool_down", text.into());
            }
            Some(Withheld::Exposure) if self.cycle_legs().all(|(peer, _)| peer != entry.peer) => {
                let text = "the limit per peer is below the smallest cycle; raise \
                            caps.exposure_sat, lightning.exposure_sat or lightning.exposure_share";
                return ("exposure", text.into());
            }
            Some(Withheld::Exposure) => {
                let text = "the exposure limit with this peer is reached; waiting for open cycles to resolve";
                return ("exposure", text.into());
            }
            None => {}
        }
        let shown = if offer.want == Want::Send { shown.send_msat } else { shown.receive_msat };
        if shown == Msat::ZERO && self.is_priced(entry.channel, now) {
            let text = "no cycle uses this channel at the latest prices";
            return ("priced_out", text.into());
        }
        if shown == Msat::ZERO {
            let text = "the amount is less than one summary bucket; raise summary_bits";
            return ("below_bucket", text.into());
        }
        if shown < self.config.caps.cycle_min_msat {
            let text = format!("it would move {shown}, below caps.cycle_min");
            return ("below_minimum", text);
        }
        match self.newest_leader() {
            Some((epoch, _)) if epoch.plus(2) > self.epoch(now) => {
                ("none", "offered to the leader; waiting for a cycle through this channel".into())
            }
            _ => ("no_leader", "no leader was elected recently; see status".into()),
        }
    }

    fn why_avoided(&self, peer: &NodeId, now: Now) -> Option<(&'static str, &'static str)> {
        if self.is_banned(peer) {
            return Some(("banned", "this peer is banned after a loss; see `debal bans`"));
        }
        let text = "a leg to this peer is or was recently stuck; the peer is tried again later";
        self.shuns(peer, now).then_some(("hung_leg", text))
    }

    /// Checks every invariant a node can check by itself.
    #[must_use]
    pub fn audit(&self, now: Now) -> Audit {
        let channels = self.channel_statuses(now);
        let report = invariants::check_local(&self.durable);
        let own_locks = self.durable.channels.values().fold(Msat::ZERO, |sum, channel| {
            sum.plus_capped(channel.state().locked_by(channel.side))
        });
        let free = channels.iter().fold(Msat::ZERO, |sum, c| sum.plus_capped(c.local_msat));
        let locks = self.durable.channels.values().map(|channel| channel.state().locks.len());
        let open = self.durable.open_transfers();
        Audit {
            balance_total_msat: free.plus_capped(own_locks),
            open_locks: u64::try_from(locks.sum::<usize>()).unwrap_or(u64::MAX),
            open_transfers: open.map(|(id, _)| *id).chain(self.stray_names()).collect(),
            invariants_checked: report.checked,
            violations: report.violations,
            channels,
        }
    }

    /// The newest summary of every node, for routing payments.
    #[must_use]
    pub fn summaries(&self) -> Vec<(NodeId, Summary)> {
        self.plans.book.all()
    }

    /// The durable state, for audits by simulator and tests.
    #[must_use]
    pub const fn durable(&self) -> &Durable {
        &self.durable
    }
}
