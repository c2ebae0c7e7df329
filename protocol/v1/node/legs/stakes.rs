//! What legs put at stake: caps per peer, peers that let legs hang, and open legs in the status.
//!
//! A cap is checked before a consent, never after: a leg that is open is finished.

use super::super::Node;
use super::super::leading::choose_opener;
use super::SLACK_BLOCKS;
use crate::amount::Msat;
use crate::durable::Hung;
use crate::htlc::{Height, HtlcCaps, LegSide};
use crate::ids::TransferId;
use crate::journal::Record;
use crate::limits::CYCLE_HOPS_MAX;
use crate::message::Refusal;
use crate::plan::{CyclePlan, Hop};
use crate::status::OpenLeg;
use crate::time::Now;
use crate::transfer::{Decision, Leg, LegStatus, Transfer};
use debal_crypto::NodeId;

/// The longest a peer is left alone after it let legs hang. Not for ever, because the fault may
/// have been further on.
const ALONE_MAX_MS: u64 = 86_400_000;

impl Node {
    /// Our own limits for a cycle's two legs (L6), beside those of every network.
    pub(in crate::node) fn check_legs(
        &self,
        cycle: &CyclePlan,
        caps: &HtlcCaps,
        now: Now,
    ) -> Result<(), Refusal> {
        let timelocks = self.timelocks().ok_or(Refusal::Deadline)?;
        let hops = u8::try_from(cycle.hops.len()).unwrap_or(u8::MAX);
        if usize::from(hops) > CYCLE_HOPS_MAX {
            return Err(Refusal::Malformed);
        }
        // L7: the opener picks the hash and the time of the claim, so a leader may not pick itself.
        if choose_opener(cycle.clone()) != *cycle {
            return Err(Refusal::Malformed);
        }
        if cycle.hops.iter().any(|hop| self.is_banned(&hop.payer)) {
            return Err(Refusal::HungLeg);
        }
        self.check_asked_fee(cycle)?;
        let me = self.config.node;
        let ours =
            cycle.hops.iter().zip(0u8..).filter(|(hop, _)| [hop.payer, hop.payee].contains(&me));
        let ours: Vec<(NodeId, Hop, u32)> = ours
            .map(|(hop, index)| {
                let peer = if hop.payer == me { hop.payee } else { hop.payer };
                (peer, *hop, timelocks.blocks(hops, index))
            })
            .collect();
        for (peer, hop, blocks) in &ours {
            // L6: our node must have time to claim before its own deadline for the HTLC.
            let needed = caps.gives_back_before.saturating_add(SLACK_BLOCKS);
            if hop.payee == me && *blocks <= needed {
                return Err(Refusal::Deadline);
            }
            if hop.amount_msat < caps.leg_min_msat {
                return Err(Refusal::AmountOutOfRange);
            }
            if self.left_alone(peer, now) {
                return Err(Refusal::HungLeg);
            }
            let (mut msat, mut sat_blocks) = self.at_stake(peer);
            for (_, hop, blocks) in ours.iter().filter(|(other, _, _)| other == peer) {
                msat = msat.plus_capped(hop.amount_msat);
                sat_blocks = sat_blocks.saturating_add(stake(hop.amount_msat, *blocks));
            }
            if msat > caps.exposure_msat || sat_blocks > caps.sat_blocks {
                return Err(Refusal::Exposure);
            }
        }
        Ok(())
    }

    /// L8: a cycle costs us no more than the other parties' published prices add up to. A plan
    /// whose proof we cannot recompute could otherwise pay its leader by unequal legs.
    fn check_asked_fee(&self, cycle: &CyclePlan) -> Result<(), Refusal> {
        let me = self.config.node;
        let amount = |ours: fn(&Hop) -> NodeId| {
            cycle.hops.iter().find(|hop| ours(hop) == me).map_or(Msat::ZERO, |hop| hop.amount_msat)
        };
        let cost = amount(|hop| hop.payer).minus_or_zero(amount(|hop| hop.payee));
        let largest = cycle.hops.iter().map(|hop| hop.amount_msat).max().unwrap_or_default();
        let ends = cycle.hops.iter().flat_map(|hop| [(hop.payer, hop), (hop.payee, hop)]);
        let prices = ends.filter(|(party, _)| *party != me).filter_map(|(party, hop)| {
            let mut channels = self.plans.book.of(&party)?.channels.iter();
            channels.find(|end| end.channel == hop.channel).map(|end| end.price_ppm)
        });
        // The planner rounds each lender's fee up.
        let fees = prices.filter(|ppm| *ppm > 0).map(|ppm| largest.ppm(ppm).plus_capped(Msat(1)));
        if cost > fees.fold(Msat::ZERO, Msat::plus_capped) {
            return Err(Refusal::Fee);
        }
        Ok(())
    }

    /// Open legs with a peer: their amounts, and each times the blocks it may still be locked.
    fn at_stake(&self, peer: &NodeId) -> (Msat, u64) {
        let height = self.rail.legs.height.unwrap_or_default();
        let mut sum = (Msat::ZERO, 0u64);
        for (id, transfer) in self.durable.open_transfers() {
            for leg in [transfer.incoming, transfer.outgoing].iter().flatten() {
                if leg.ended() || self.peer_of(transfer, leg) != Some(*peer) {
                    continue;
                }
                let expiry = self.durable.expiries.get(&Transfer::key(*id, leg)).copied();
                let expiry = expiry.or_else(|| self.expiry_from_now(transfer, leg.hop));
                let blocks = expiry.map_or(0, |expiry| height.until(expiry));
                sum.0 = sum.0.plus_capped(leg.amount_msat);
                sum.1 = sum.1.saturating_add(stake(leg.amount_msat, blocks));
            }
        }
        sum
    }

    fn peer_of(&self, transfer: &Transfer, leg: &Leg) -> Option<NodeId> {
        let hop = transfer.hops.get(usize::from(leg.hop))?;
        Some(if hop.payer == self.config.node { hop.payee } else { hop.payer })
    }

    /// Whether no cycle goes over our channels with this peer: it is banned, or a leg to it is
    /// stuck or was a short while ago.
    pub(in crate::node) fn left_alone(&self, peer: &NodeId, now: Now) -> bool {
        let left_ms = |hung: &Hung| hung.until_ms.saturating_sub(now.wall_ms);
        // A time further off than the longest one was written by a clock that was wrong.
        self.durable.hung.get(peer).is_some_and(|hung| (1..=ALONE_MAX_MS).contains(&left_ms(hung)))
            || self.is_banned(peer)
            || self.durable.open_transfers().any(|(_, transfer)| {
                let out = transfer.outgoing.filter(|leg| leg.status == LegStatus::Locked);
                let to_peer = out.is_some_and(|leg| self.peer_of(transfer, &leg) == Some(*peer));
                to_peer && now.wall_ms >= self.patience_ms(transfer)
            })
    }

    /// A leg we paid has ended: whoever let it hang is left alone for a while, twice as long each
    /// time. The fault may lie further on; a payer cannot tell.
    pub(super) fn judge_end(&mut self, transfer: &Transfer, leg: &Leg, now: Now) {
        let peer = self.peer_of(transfer, leg).filter(|peer| !self.is_banned(peer));
        let Some(peer) = peer else { return };
        let before = self.durable.hung.get(&peer).map(|hung| hung.times);
        if now.wall_ms < self.patience_ms(transfer) {
            // One leg that ends in time resets the doubling.
            if before.is_some() {
                self.record(Record::PeerHung { peer, times: 0, until_ms: 0 });
            }
            return;
        }
        let times = before.unwrap_or_default().saturating_add(1).min(32);
        let alone_ms = alone_ms(self.config.caps.pair_cooldown_ms, times);
        let until_ms = now.wall_ms.saturating_add(alone_ms);
        self.record(Record::PeerHung { peer, times, until_ms });
    }

    /// Legs that are open here, those first that need us soonest.
    pub(in crate::node) fn open_legs(&self) -> Vec<OpenLeg> {
        let Some((_, caps)) = self.over_lightning() else { return Vec::new() };
        let margin = caps.gives_back_before.saturating_add(SLACK_BLOCKS);
        let mut legs: Vec<OpenLeg> = Vec::new();
        for (id, transfer) in self.durable.open_transfers() {
            let sides =
                [(LegSide::Incoming, transfer.incoming), (LegSide::Outgoing, transfer.outgoing)];
            for (side, leg) in sides {
                let open = |leg: &Leg| matches!(leg.status, LegStatus::Asked | LegStatus::Locked);
                if let Some(leg) = leg.filter(open) {
                    legs.push(self.open_leg(*id, transfer, &leg, side, margin));
                }
            }
        }
        legs.extend(self.stray_legs(margin));
        legs.sort_by_key(|leg| {
            (leg.back_by.is_none(), leg.back_by, leg.expiry, leg.cycle, leg.hop)
        });
        legs
    }

    fn open_leg(
        &self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        side: LegSide,
        margin: u32,
    ) -> OpenLeg {
        let expiry: Option<Height> = self.durable.expiries.get(&Transfer::key(id, leg)).copied();
        // We must be there to claim once our own leg can have been claimed, or our secret is out.
        let paid_on = transfer.outgoing.is_some_and(|out| {
            matches!(out.status, LegStatus::Locked | LegStatus::Settled) && out.hop > leg.hop
        });
        let owed = paid_on || transfer.revealed || transfer.decision == Decision::Commit;
        let held = side == LegSide::Incoming && leg.status == LegStatus::Locked;
        OpenLeg {
            cycle: id,
            hop: leg.hop,
            side,
            channel: leg.channel,
            peer: self.peer_of(transfer, leg),
            amount_msat: leg.amount_msat,
            expiry: expiry.filter(|_| leg.status == LegStatus::Locked),
            back_by: expiry.filter(|_| held && owed).map(|expiry| expiry.minus(margin)),
        }
    }
}

/// How long a peer is left alone after it let legs hang so many times in a row.
fn alone_ms(first_ms: u64, times: u32) -> u64 {
    let doubled = 1u64.checked_shl(times.saturating_sub(1)).unwrap_or(u64::MAX);
    first_ms.saturating_mul(doubled).min(ALONE_MAX_MS)
}

/// Satoshi times blocks, rounded up.
fn stake(amount: Msat, blocks: u32) -> u64 {
    amount.0.div_ceil(1_000).saturating_mul(u64::from(blocks))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leg_that_hangs_doubles_the_time_up_to_a_day() {
        let minutes = [1, 2, 3, 8, 9, 32].map(|times| alone_ms(600_000, times) / 60_000);
        assert_eq!(minutes, [10, 20, 40, 1_280, 1_440, 1_440]);
    }
}
