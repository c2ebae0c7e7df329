//! The simulated customers of experiment B12: their choice of routes, and the results of their
//! payments.
//!
//! *The cluster* is `sim-cluster run`, whose payments and senders B12 can reuse. An *arc* is one
//! direction of a channel.

use super::demand::{Demand, Payment};
use crate::train::Error;
use crate::train::group::announced_limits::{AnnouncedLimits, LateGossip};
use crate::train::group::routes::{Preference, Routes};
use crate::train::group::world::{Arc, Network, World};
use crate::train::group::{EPOCH_S, START_S};
use crate::train::ldk::{self, Arcs, Outcome, PaymentAttempt, PublicChannel};
use clap::ValueEnum;
use serde::Serialize;
use sim_cluster::cli::inputs;
use std::collections::BTreeMap;
use std::time::Duration;

/// The start of the agents' first epoch. The cluster's payments begin at this time.
pub(super) const FIRST_EPOCH_S: u64 = START_S + EPOCH_S;
/// The payments that B12 generates itself begin with the second epoch, so that every method has
/// rebalanced once before them.
const FIRST_DRAWN_S: u64 = FIRST_EPOCH_S + EPOCH_S;
/// The time for which an informed sender remembers a failure.
const MEMORY_S: u64 = 3_600;
/// LDK's default fee limit is this amount plus 1 % of the payment.
const LDK_BASE_FEE_LIMIT_MSAT: u64 = 50_000;

/// The knowledge with which customers choose their routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum Senders {
    /// They see no balance, and take the fewest hops
    Blind,
    /// They know their own balances, weigh fees against hops, and remember failures for an hour
    Informed,
    /// LDK's own router, with a scorer for each sender. They retry and split
    Ldk,
    /// LDK's router in a wallet behind each node, with an old graph and no memory of earlier
    /// payments
    Wallets,
    /// The cluster's: LDK's router and a scorer for each sender, for at most 5 % in fees
    Retrying,
    /// The cluster's: the same, without a memory of earlier payments
    Fresh,
    /// The cluster's: one attempt on the route with the fewest hops
    Fixed,
}

impl From<inputs::Senders> for Senders {
    fn from(senders: inputs::Senders) -> Self {
        match senders {
            inputs::Senders::Retrying => Self::Retrying,
            inputs::Senders::Fresh => Self::Fresh,
            inputs::Senders::Fixed => Self::Fixed,
        }
    }
}

impl Senders {
    pub(super) const fn use_ldk(self) -> bool {
        matches!(self, Self::Ldk | Self::Wallets | Self::Retrying | Self::Fresh)
    }

    /// How these senders rank routes. For senders that use LDK this is an approximation, which is
    /// used only to compute the true demand that forecasts are compared with.
    pub(super) const fn preference(self) -> Preference {
        match self {
            Self::Blind | Self::Fixed => Preference::FewestHops,
            _ => Preference::USUAL,
        }
    }

    fn max_fee_msat(
        self,
        Payment { sender: from, recipient: to, amount_msat, .. }: Payment,
    ) -> u64 {
        match self {
            Self::Blind | Self::Informed => u64::MAX,
            Self::Ldk | Self::Wallets => LDK_BASE_FEE_LIMIT_MSAT + amount_msat / 100,
            Self::Retrying | Self::Fresh | Self::Fixed => {
                inputs::max_fee_msat(&inputs::Payment { at_ms: 0, from, to, amount_msat })
            }
        }
    }
}

/// One kind of traffic.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Workload {
    pub(super) demand: Demand,
    /// The maximum number of routes that a payment tries. For LDK, the maximum number of route
    /// searches.
    pub(super) routes: u8,
    pub(super) senders: Senders,
    /// The payments of each node in a day; `None` for the cluster's payments.
    pub(super) payments_per_day: Option<u16>,
    pub(super) gossip_minutes: u16,
}

impl Workload {
    /// The time at which the customers begin.
    pub(super) const fn start_s(&self) -> u64 {
        if matches!(self.demand, Demand::Given) { FIRST_EPOCH_S } else { FIRST_DRAWN_S }
    }
}

/// The payments of `sim-cluster run`, on the clock of the simulation.
#[derive(Clone)]
pub(super) struct Schedule {
    pub(super) payments: std::sync::Arc<[Payment]>,
    /// A description of their origin.
    pub(super) source: String,
    /// The length of an epoch on their original clock.
    pub(super) epoch_ms: u64,
}

/// The totals of the payments that were sent so far.
#[derive(Clone, Copy, Default)]
pub(super) struct PaymentTotals {
    pub(super) sent: u64,
    /// The payments that had a failed HTLC or did not arrive, including those that found no route.
    pub(super) failed_first_attempts: u64,
    pub(super) failed: u64,
    /// The failed payments that no flow could have carried.
    pub(super) infeasible: u64,
    pub(super) failed_htlcs: u64,
    pub(super) failed_htlcs_at_members: u64,
    /// The failed HTLCs at a channel whose announced limit was out of date, because the channel had
    /// used up its daily allowance of `channel_update`s.
    pub(super) failed_htlcs_without_updates: u64,
    pub(super) offered_msat: u64,
    pub(super) delivered_msat: u64,
    pub(super) fees_msat: u64,
    /// Members can be customers too. This is what they have received from payments, less what they
    /// have sent and paid in fees.
    pub(super) members_receipts_msat: i64,
}

impl PaymentTotals {
    fn count(&mut self, world: &World<'_>, payment: Payment, outcome: &Outcome) {
        let failed_arc = |attempt: &PaymentAttempt| Some(attempt.hops[attempt.failed_hop?].0);
        let failed_arcs: Vec<usize> = outcome.attempts.iter().filter_map(failed_arc).collect();
        let leaves_member = |arc: &&usize| world.members.contains(&world.network.arcs[**arc].from);

        self.sent += 1;
        self.failed_first_attempts += u64::from(!outcome.is_delivered || !failed_arcs.is_empty());
        self.failed_htlcs += failed_arcs.len() as u64;
        self.failed_htlcs_at_members += failed_arcs.iter().filter(leaves_member).count() as u64;

        let msat = payment.amount_msat;
        self.offered_msat += msat;
        if !outcome.is_delivered {
            self.failed += 1;
            self.infeasible += u64::from(!world.can_carry(payment.sender, payment.recipient, msat));
            return;
        }

        self.delivered_msat += msat;
        self.fees_msat += outcome.fee_msat();
        if world.members.contains(&payment.recipient) {
            self.members_receipts_msat += msat.cast_signed();
        }
        if world.members.contains(&payment.sender) {
            self.members_receipts_msat -= (msat + outcome.fee_msat()).cast_signed();
        }
    }
}

/// A sender's last failure on an arc.
#[derive(Clone, Copy)]
struct Failure {
    msat: u64,
    at_s: u64,
}

/// The balances and the limits that decide whether an HTLC is forwarded.
struct ArcState<'a> {
    world: &'a World<'a>,
    limits: &'a AnnouncedLimits,
}

impl Arcs for ArcState<'_> {
    fn spendable_msat(&self, arc: usize) -> u64 {
        self.world.spendable_msat(arc)
    }

    fn enforced_limit_msat(&self, arc: usize) -> u64 {
        self.limits.enforced_msat(arc)
    }
}

/// The customers, who send their payments on schedule.
pub(super) struct Customers {
    payments: Vec<Payment>,
    workload: Workload,
    /// Indexed by sender and arc.
    failures: Vec<BTreeMap<usize, Failure>>,
    /// `None` if the senders do not use LDK's router.
    ldk: Option<ldk::Senders>,
    gossip: LateGossip,
    pub(super) limits: AnnouncedLimits,
    pub(super) totals: PaymentTotals,
}

fn ldk_senders(network: &Network) -> Result<ldk::Senders, Error> {
    let announced = |[there, back]: &[Arc; 2]| PublicChannel {
        ends: [there.from, there.to],
        capacity_sat: there.capacity_sat,
        policies: [there.policy, back.policy],
    };
    let channels = network.arcs.as_chunks().0.iter().map(announced).collect();
    ldk::Senders::new(network.leaving.len(), channels)
}

impl Customers {
    /// `payments` are between the nodes of `start`, and its members announce `limits`.
    pub(super) fn new(
        start: &World<'_>,
        payments: Vec<Payment>,
        workload: Workload,
        mut limits: AnnouncedLimits,
    ) -> Result<Self, Error> {
        limits.follow_balances(start, FIRST_EPOCH_S);

        Ok(Self {
            payments,
            workload,
            failures: vec![BTreeMap::new(); start.network.leaving.len()],
            ldk: workload.senders.use_ldk().then(|| ldk_senders(&start.network)).transpose()?,
            gossip: LateGossip::new(60 * u64::from(workload.gossip_minutes)),
            limits,
            totals: PaymentTotals::default(),
        })
    }

    /// Sends the payments that are due at `now_s`.
    pub(super) fn pay_until(
        &mut self,
        world: &mut World<'_>,
        now_s: u64,
    ) -> Result<Vec<PaymentAttempt>, Error> {
        let mut attempts = Vec::new();

        while let Some(&payment) = self.payments.get(self.totals.sent as usize) {
            let due_s = self.workload.start_s() + payment.at_s;
            if due_s > now_s {
                break;
            }

            let outcome = match self.pay_with_ldk(world, payment, due_s)? {
                Some(outcome) => outcome,
                None => self.pay_by_model(world, payment),
            };

            self.totals.count(world, payment, &outcome);
            attempts.extend(outcome.attempts);
        }

        self.limits.follow_balances(world, now_s);
        Ok(attempts)
    }

    /// Sends a payment with LDK's router. Returns `None` if the senders do not use it.
    fn pay_with_ldk(
        &mut self,
        world: &mut World<'_>,
        payment: Payment,
        now_s: u64,
    ) -> Result<Option<Outcome>, Error> {
        let Some(senders) = &mut self.ldk else { return Ok(None) };
        self.limits.follow_balances(world, now_s);
        for update in self.gossip.receive(&self.limits, now_s) {
            senders.announce_limit(update.arc, update.max_msat)?;
        }

        if matches!(self.workload.senders, Senders::Wallets | Senders::Fresh) {
            senders.reset_scorer(payment.sender);
        }

        let payment = ldk::Payment {
            sender: payment.sender,
            recipient: payment.recipient,
            amount_msat: payment.amount_msat,
            max_fee_msat: self.workload.senders.max_fee_msat(payment),
            searches: self.workload.routes.into(),
            at: Duration::from_secs(now_s),
        };
        let outcome = senders.pay(&payment, &ArcState { world, limits: &self.limits });

        for PaymentAttempt { hops, failed_hop } in &outcome.attempts {
            if let Some(hop) = failed_hop {
                let (arc, _) = hops[*hop];
                self.limits.note_failure(arc);
                self.totals.failed_htlcs_without_updates +=
                    u64::from(self.limits.lacks_updates(arc));
            } else {
                world.send(hops);
            }
        }
        self.limits.follow_balances(world, now_s);
        Ok(Some(outcome))
    }

    /// Sends a payment with our simple model of a sender, instead of LDK. A retry avoids the arcs
    /// that have failed.
    fn pay_by_model(&mut self, world: &mut World<'_>, payment: Payment) -> Outcome {
        let msat = payment.amount_msat;
        let at_s = payment.at_s;
        let mut avoided = Vec::new();
        let mut attempts = Vec::new();

        for _ in 0..self.workload.routes {
            let Some(arcs) = self.route(world, payment, &avoided) else { break };
            let hops = world.network.hops(&arcs, msat);
            if hops[0].1 - msat > self.workload.senders.max_fee_msat(payment) {
                break;
            }

            let failed_hop = world.send(&hops);
            attempts.push(PaymentAttempt { hops, failed_hop });

            let Some(hop) = failed_hop else { return Outcome { attempts, is_delivered: true } };
            avoided.push(arcs[hop]);
            if hop > 0 {
                self.failures[payment.sender].insert(arcs[hop], Failure { msat, at_s });
            }
        }
        Outcome { attempts, is_delivered: false }
    }

    fn route(&self, world: &World<'_>, payment: Payment, avoided: &[usize]) -> Option<Vec<usize>> {
        let msat = payment.amount_msat;
        let senders = self.workload.senders;
        let best_without = |arcs: &[usize]| {
            Routes::new(&world.network, payment.sender, msat, senders.preference(), arcs)
                .to(payment.recipient)
        };
        if senders != Senders::Informed {
            return best_without(avoided);
        }

        let mut unusable = world.network.leaving[payment.sender].clone();
        unusable.retain(|arc| world.spendable_msat(*arc) < msat);
        unusable.extend(avoided);

        // An arc that has recently failed this amount or less is used only as a last resort.
        let recent = self.failures[payment.sender]
            .iter()
            .filter(|(_, failure)| failure.msat <= msat && payment.at_s < failure.at_s + MEMORY_S);
        let with_recent_failures: Vec<usize> =
            recent.map(|(arc, _)| arc).chain(&unusable).copied().collect();
        best_without(&with_recent_failures).or_else(|| best_without(&unusable))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::train::b12::options::Start;
    use crate::train::b12::world::twelve_hubs as hubs;
    use crate::train::group::announced_limits::LimitRule;
    use debal_fees::announced::Rounding;

    const fn payment(sender: usize, recipient: usize, amount_sat: u64) -> Payment {
        Payment { at_s: 0, sender, recipient, amount_msat: amount_sat * 1_000 }
    }

    /// Customers that send one payment once in each epoch.
    fn repeating(payment: Payment, routes: u8, senders: Senders) -> Customers {
        let workload = Workload {
            demand: Demand::None,
            routes,
            senders,
            payments_per_day: None,
            gossip_minutes: 15,
        };
        let network = hubs();
        let start = Start::Balanced.world(&network, 1);
        let payments = (1..=7).map(|epoch| Payment { at_s: epoch * EPOCH_S, ..payment }).collect();
        let limits = AnnouncedLimits::new(LimitRule::Fixed, &start);
        Customers::new(&start, payments, workload, limits).unwrap()
    }

    #[test]
    fn a_second_route_avoids_the_empty_channel() {
        let network = hubs();
        let direct = network.arcs[0];
        let payment = payment(direct.from, direct.to, 10_000);

        for (routes, failed) in [(1, 1), (3, 0)] {
            let mut world = Start::Depleted.world(&network, 1);
            world.local_msat[0] = 0;
            let mut customers = repeating(payment, routes, Senders::Blind);
            assert!(customers.pay_until(&mut world, FIRST_DRAWN_S).unwrap().is_empty());

            let attempts = customers.pay_until(&mut world, FIRST_DRAWN_S + EPOCH_S).unwrap();
            assert_eq!(attempts[0].failed_hop, Some(0));
            assert_eq!(customers.totals.failed, failed);
            assert_eq!(customers.totals.failed_first_attempts, 1);
        }
    }

    #[test]
    fn an_informed_sender_avoids_its_own_empty_channel_and_for_an_hour_a_failed_one() {
        let network = hubs();
        let direct = network.arcs[0];
        let payment = payment(direct.from, direct.to, 10_000);
        let mut customers = repeating(payment, 1, Senders::Informed);

        let mut world = Start::Balanced.world(&network, 1);
        world.local_msat[0] = 0;
        let detour = customers.route(&world, payment, &[]).unwrap();
        world.local_msat[detour[1]] = 0;

        let attempts = customers.pay_until(&mut world, FIRST_DRAWN_S + 7 * EPOCH_S).unwrap();
        let failed_hops: Vec<_> = attempts.iter().map(|attempt| attempt.failed_hop).collect();
        assert_eq!(failed_hops, [Some(1), None, None, None, None, None, Some(1)]);
    }

    #[test]
    fn ldk_tries_a_recipient_without_inbound_balance_until_the_limits_arrive() {
        let network = hubs();
        let mut world = Start::Balanced.world(&network, 1);
        let recipient = 0;
        for arc in &network.leaving[recipient] {
            world.local_msat[arc ^ 1] = 0;
        }

        let mut customers = repeating(payment(1, recipient, 500_000), 6, Senders::Ldk);
        customers.limits = AnnouncedLimits::new(LimitRule::Debal(Rounding::Down), &world);
        customers.limits.follow_balances(&world, FIRST_DRAWN_S);

        let early = customers.pay_until(&mut world, FIRST_DRAWN_S + EPOCH_S).unwrap();
        assert!(early.len() > 1 && early.iter().all(|attempt| attempt.failed_hop.is_some()));

        // Another sender, who has learned nothing.
        customers.payments[1].sender = 2;
        assert!(customers.pay_until(&mut world, FIRST_DRAWN_S + 2 * EPOCH_S).unwrap().is_empty());
        assert_eq!([customers.totals.failed, customers.totals.infeasible], [2, 2]);
        assert_eq!(customers.totals.failed_htlcs, early.len() as u64);
    }

    #[test]
    fn a_sender_keeps_to_its_own_limit() {
        let network = hubs();
        let direct = network.arcs[0];
        let mut world = Start::Balanced.world(&network, 1);
        world.local_msat[0] = direct.reserve_msat + 100_000_000;

        // The balance would carry this payment, but the limit has been rounded down.
        let payment = payment(direct.from, direct.to, 99_000);
        let mut customers = repeating(payment, 6, Senders::Ldk);
        customers.limits = AnnouncedLimits::new(LimitRule::Debal(Rounding::Down), &world);
        customers.limits.follow_balances(&world, FIRST_DRAWN_S);
        assert!(customers.limits.enforced_msat(0) < payment.amount_msat);

        customers.pay_until(&mut world, FIRST_DRAWN_S + EPOCH_S).unwrap();
        assert_eq!([customers.totals.failed, customers.totals.failed_htlcs], [0, 0]);
    }
}
