//! Records which members waste this member's offers, and suspends them (F11).
//!
//! A wasted cycle gives the member at fault *strikes*, and enough strikes suspend it for some
//! epochs. Strikes count only while the wasted amounts exceed the committed ones. The record holds
//! only this member's own results, so nobody can be suspended by a third party's report.

use crate::cycles::limits::{SUSPENSION_EPOCHS, SUSPENSION_EPOCHS_MAX};
use crate::cycles::state::signed;
use debal_types::NodeKey;
use serde::Serialize;
use std::collections::BTreeMap;

/// The strikes at which a member is suspended.
const STRIKES: u8 = 12;
/// Committed cycles build up a reserve that offsets later waste. A cycle raises that reserve to at
/// most this many times its amount.
const RESERVE_CYCLES: i64 = 4;
/// The epochs without an outage after which a member's next one is excused: a day, by default.
const OUTAGE_EPOCHS: u64 = 144;

/// A member's part in a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PartyRole {
    /// The member sends the payment.
    Opener,
    /// The member's node forwards the payment.
    Forwarder,
}

/// A member that we accept in no cycle in one role, for some epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspension {
    /// The member.
    pub member: NodeKey,
    /// The role.
    pub role: PartyRole,
    /// The first epoch in which the member is accepted again.
    pub until_epoch: u64,
}

/// The way in which a cycle held our offers in vain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waste {
    /// The cycle failed quickly, as many honest cycles do.
    Failed,
    /// A forwarder did not respond.
    Silent,
    /// No HTLC reached us in the time in which the opener had to pay.
    Unpaid,
}

impl Waste {
    const fn strikes(self) -> u8 {
        match self {
            Self::Failed => 1,
            Self::Silent => STRIKES / 2,
            Self::Unpaid => STRIKES,
        }
    }
}

/// A cycle that was wasted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incident {
    pub(crate) waste: Waste,
    pub(crate) amount_msat: u64,
    pub(crate) epoch: u64,
    pub(crate) round: u8,
    /// Whether we had no connection to the member at some time during the cycle.
    pub(crate) was_disconnected: bool,
}

/// The last plan in which a member was silent or did not pay.
#[derive(Clone, Copy, Debug)]
struct Outage {
    epoch: u64,
    round: u8,
    is_excused: bool,
}

/// The record of one member in one role.
#[derive(Clone, Debug, Default)]
struct Standing {
    /// The committed amounts minus the wasted ones. Amounts are compared, so that small cycles
    /// cannot make up for large ones.
    balance_msat: i64,
    strikes: u8,
    last: Option<Incident>,
    /// The number of suspensions so far. Each doubles the length of the next.
    suspensions: u32,
    /// The first epoch after the last suspension.
    until_epoch: u64,
    outage: Option<Outage>,
    has_committed: bool,
}

impl Standing {
    /// Notes an outage, and returns whether a single restart of the member's node explains it.
    fn excuses_outage(&mut self, incident: Incident) -> bool {
        let Incident { waste, epoch, round, was_disconnected, .. } = incident;
        // A member that did not pay is excused only if it was disconnected, or has committed a
        // cycle before. Otherwise every new guest could block our offers for one more epoch at no
        // cost.
        let is_plausible = waste == Waste::Silent || was_disconnected || self.has_committed;
        let is_excused = is_plausible
            && self.outage.is_none_or(|last| {
                let is_same_plan = last.epoch == epoch && last.round == round;
                (is_same_plan && last.is_excused)
                    || epoch.saturating_sub(last.epoch) >= OUTAGE_EPOCHS
            });
        self.outage = Some(Outage { epoch, round, is_excused });
        is_excused
    }

    /// Adds strikes. If they begin a suspension, returns its end.
    fn strike(&mut self, strikes: u8, epoch: u64) -> Option<u64> {
        if epoch < self.until_epoch {
            return None;
        }
        if self.balance_msat < 0 {
            self.strikes = self.strikes.saturating_add(strikes);
        }
        if self.strikes < STRIKES {
            return None;
        }

        let epochs = SUSPENSION_EPOCHS.saturating_mul(2_u64.saturating_pow(self.suspensions));
        self.until_epoch =
            epoch.saturating_add(1).saturating_add(epochs.min(SUSPENSION_EPOCHS_MAX));
        self.suspensions = self.suspensions.saturating_add(1);
        self.strikes = 0;
        Some(self.until_epoch)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Conduct(BTreeMap<(NodeKey, PartyRole), Standing>);

impl Conduct {
    /// Credits a committed cycle. If that makes up for all waste, the record is cleared.
    pub(crate) fn committed(&mut self, member: NodeKey, role: PartyRole, amount_msat: u64) {
        let standing = self.0.entry((member, role)).or_default();
        let amount_msat = signed(amount_msat);
        let raised_msat = standing.balance_msat.saturating_add(amount_msat);
        let reserve_msat = amount_msat.saturating_mul(RESERVE_CYCLES);
        standing.balance_msat = standing.balance_msat.max(raised_msat.min(reserve_msat));
        if standing.balance_msat >= 0 {
            *standing = Standing { balance_msat: standing.balance_msat, ..Standing::default() };
        }
        standing.has_committed = true;
    }

    /// Records an incident, and returns the suspension that it begins, if any.
    pub(crate) fn wasted(
        &mut self,
        member: NodeKey,
        role: PartyRole,
        incident: Incident,
    ) -> Option<Suspension> {
        let Incident { waste, amount_msat, epoch, round, .. } = incident;
        let standing = self.0.entry((member, role)).or_default();

        // A repeated failure in one plan counts once, because the leader could fill a plan with
        // hopeless cycles.
        let is_repeated = standing
            .last
            .replace(incident)
            .is_some_and(|last| last.epoch == epoch && last.round == round && last.waste == waste);
        if is_repeated && waste != Waste::Unpaid {
            return None;
        }

        // An incident counts as wasting a fraction of the cycle's amount: its strikes divided by
        // `STRIKES`.
        let wasted_msat = amount_msat.saturating_mul(waste.strikes().into());
        let wasted_msat = wasted_msat.div_ceil(STRIKES.into());
        standing.balance_msat = standing.balance_msat.saturating_sub(signed(wasted_msat));

        // An excused outage gives no strikes. Its amount has still been counted above. Otherwise
        // one small committed cycle could outweigh the large wasted ones of the same plan.
        if waste != Waste::Failed && standing.excuses_outage(incident) {
            return None;
        }
        let until_epoch = standing.strike(waste.strikes(), epoch)?;
        Some(Suspension { member, role, until_epoch })
    }

    pub(crate) fn is_suspended(&self, member: NodeKey, role: PartyRole, epoch: u64) -> bool {
        self.0.get(&(member, role)).is_some_and(|standing| epoch < standing.until_epoch)
    }

    pub(crate) fn suspensions(&self, epoch: u64) -> impl Iterator<Item = Suspension> {
        let all = self.0.iter().map(|(&(member, role), standing)| Suspension {
            member,
            role,
            until_epoch: standing.until_epoch,
        });
        all.filter(move |suspension| epoch < suspension.until_epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_commit_does_not_excuse_a_large_cycle_that_was_wasted_after_a_small_one() {
        let member = NodeKey([2; 33]);
        let unpaid = |sat: u64, epoch| Incident {
            waste: Waste::Unpaid,
            amount_msat: sat * 1_000,
            epoch,
            round: 0,
            was_disconnected: false,
        };
        let mut conduct = Conduct::default();
        conduct.wasted(member, PartyRole::Opener, unpaid(50_000, 1));
        conduct.wasted(member, PartyRole::Opener, unpaid(2_000_000, 1));
        conduct.committed(member, PartyRole::Opener, 50_000_000);
        let second = conduct.wasted(member, PartyRole::Opener, unpaid(50_000, 6));
        assert_eq!(second.map(|suspension| suspension.until_epoch), Some(15));
    }

    #[test]
    fn one_outage_a_day_suspends_nobody_however_many_cycles_it_wastes() {
        let member = NodeKey([2; 33]);
        let mut conduct = Conduct::default();
        let mut suspends = |epoch, round| {
            let incident = Incident {
                waste: Waste::Unpaid,
                amount_msat: 1 << 30,
                epoch,
                round,
                was_disconnected: true,
            };
            conduct.wasted(member, PartyRole::Opener, incident).is_some()
        };
        for epoch in [1, 1, 1, 145, 289] {
            assert!(!suspends(epoch, 0), "epoch {epoch}");
        }
        assert!(suspends(289, 1));
    }
}
