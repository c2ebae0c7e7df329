//! B12's customers: their choice of routes, and the results of their payments.

use super::demand::{Demand, Payment};
use crate::train::group::announced_limits::{AnnouncedLimits, LateGossip, LimitRule};
use crate::train::group::routes::{Preference, Routes};
use crate::train::group::world::{Arc, Network, World};
use crate::train::group::{DAY_S, EPOCH_S, START_S};
use crate::train::ldk::{self, Arcs, Outcome, PaymentAttempt, PublicChannel};
use crate::train::{Error, failure};
use clap::ValueEnum;
use debal_protocol::cycles::demand::SMALLEST_COUNTED_SAT;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// The customers begin with the second epoch, so that every method has rebalanced once.
pub(super) const FIRST_PAYMENT_S: u64 = START_S + 2 * EPOCH_S;
/// The fee rate that an informed sender pays to save a hop.
const HOP_PPM: u64 = 500;
/// The time for which an informed sender remembers a failure.
const MEMORY_S: u64 = 3_600;
/// LDK's default fee limit is this amount and 1 %.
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
}

impl Senders {
    pub(super) const fn use_ldk(self) -> bool {
        matches!(self, Self::Ldk | Self::Wallets)
    }

    /// The criterion for a route. For LDK this is an approximation, used only for the true demand.
    const fn preference(self) -> Preference {
        match self {
            Self::Blind => Preference::FewestHops,
            Self::Informed | Self::Ldk | Self::Wallets => Preference::Cheapest { hop_ppm: HOP_PPM },
        }
    }
}

/// One kind of traffic.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Workload {
    pub(super) demand: Demand,
    /// The most routes that a payment tries, or the most searches of LDK.
    pub(super) routes: u8,
    pub(super) senders: Senders,
    /// The payments of each node in a day.
    pub(super) payments_per_day: u16,
    pub(super) gossip_minutes: u16,
}

/// The totals of the payments that were sent so far.
#[derive(Clone, Copy, Default)]
pub(super) struct PaymentTotals {
    pub(super) sent: u64,
    /// A payment without any route counts here too.
    pub(super) failed_first_attempts: u64,
    pub(super) failed: u64,
    /// The failed payments that no flow could have carried.
    pub(super) infeasible: u64,
    pub(super) failed_htlcs: u64,
    pub(super) failed_htlcs_at_members: u64,
    /// The failed HTLCs at a channel whose limit was wrong because its updates were used up.
    pub(super) failed_htlcs_without_updates: u64,
    pub(super) offered_msat: u64,
    pub(super) delivered_msat: u64,
    pub(super) fees_msat: u64,
    /// The members' receipts as customers, less their payments and fees as such.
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

        let msat = payment.amount_sat * 1_000;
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

/// The customers, who send their payments at equal intervals.
pub(super) struct Customers {
    payments: Vec<Payment>,
    /// The payments of all nodes in a day.
    per_day: u64,
    workload: Workload,
    /// Indexed by sender and arc.
    failures: Vec<BTreeMap<usize, Failure>>,
    /// `None` for our own models of senders.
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
    /// Draws the payments between the nodes of `piece`, so that a ring or wallets in `start` do
    /// not change the demand. The members announce limits by `rule`.
    pub(super) fn new(
        piece: &Network,
        start: &World<'_>,
        workload: Workload,
        rule: LimitRule,
        epochs: u16,
        seed: u64,
    ) -> Result<Self, Error> {
        if piece.leaving.iter().filter(|arcs| !arcs.is_empty()).count() < 3 {
            return Err(failure("customers need three nodes with channels; use --demands none"));
        }

        let mut limits = AnnouncedLimits::new(rule, start);
        limits.follow_balances(start, FIRST_PAYMENT_S - EPOCH_S);

        let per_day = u64::from(workload.payments_per_day) * piece.leaving.len() as u64;
        let mut payments = workload.demand.payments(piece, payments_in(epochs, per_day), seed);
        if workload.senders == Senders::Wallets {
            // Each payment starts at the wallet behind its sender.
            payments.iter_mut().for_each(|payment| payment.sender += piece.leaving.len());
        }

        Ok(Self {
            payments,
            per_day,
            workload,
            failures: vec![BTreeMap::new(); piece.leaving.len()],
            ldk: workload.senders.use_ldk().then(|| ldk_senders(&start.network)).transpose()?,
            gossip: LateGossip::new(60 * u64::from(workload.gossip_minutes)),
            limits,
            totals: PaymentTotals::default(),
        })
    }

    /// Counts each arc's forwards in `epochs` of further payments with the same demand.
    pub(super) fn forwards_in(&self, network: &Network, epochs: u16, seed: u64) -> Vec<u32> {
        let count = self.payments.len() + payments_in(epochs, self.per_day);
        let all = self.workload.demand.payments(network, count, seed);
        let others = all.into_iter().skip(self.payments.len());
        let preference = self.workload.senders.preference();

        let mut forwards = vec![0; network.arcs.len()];
        for payment in others.filter(|payment| payment.amount_sat >= SMALLEST_COUNTED_SAT) {
            let routes =
                Routes::new(network, payment.sender, payment.amount_sat * 1_000, preference, &[]);
            for arc in routes.to(payment.recipient).into_iter().flatten().skip(1) {
                forwards[arc] += 1;
            }
        }
        forwards
    }

    /// Sends the payments that are due at `now_s`.
    pub(super) fn pay_until(
        &mut self,
        world: &mut World<'_>,
        now_s: u64,
    ) -> Result<Vec<PaymentAttempt>, Error> {
        let due = now_s.saturating_sub(FIRST_PAYMENT_S) * self.per_day / DAY_S;
        let mut attempts = Vec::new();

        for number in self.totals.sent..due.min(self.payments.len() as u64) {
            let payment = self.payments[number as usize];
            let due_s = FIRST_PAYMENT_S + ((number + 1) * DAY_S).div_ceil(self.per_day);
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

        if self.workload.senders == Senders::Wallets {
            senders.reset_scorer(payment.sender);
        }

        let amount_msat = payment.amount_sat * 1_000;
        let payment = ldk::Payment {
            sender: payment.sender,
            recipient: payment.recipient,
            amount_msat,
            max_fee_msat: LDK_BASE_FEE_LIMIT_MSAT + amount_msat / 100,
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

    /// The time from the first payment to the next one, which is the same under every method.
    const fn clock_s(&self) -> u64 {
        self.totals.sent * DAY_S / self.per_day
    }

    /// Sends a payment as a blind or informed sender. A retry avoids the arcs that have failed.
    fn pay_by_model(&mut self, world: &mut World<'_>, payment: Payment) -> Outcome {
        let msat = payment.amount_sat * 1_000;
        let at_s = self.clock_s();
        let mut avoided = Vec::new();
        let mut attempts = Vec::new();

        for _ in 0..self.workload.routes {
            let Some(arcs) = self.route(world, payment, &avoided) else { break };
            let hops = world.network.hops(&arcs, msat);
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
        let msat = payment.amount_sat * 1_000;
        let senders = self.workload.senders;
        let best_without = |arcs: &[usize]| {
            Routes::new(&world.network, payment.sender, msat, senders.preference(), arcs)
                .to(payment.recipient)
        };
        if senders == Senders::Blind {
            return best_without(avoided);
        }

        let mut unusable = world.network.leaving[payment.sender].clone();
        unusable.retain(|arc| world.spendable_msat(*arc) < msat);
        unusable.extend(avoided);

        // An arc that has recently failed this amount or less is used only as a last resort.
        let recent = self.failures[payment.sender].iter().filter(|(_, failure)| {
            failure.msat <= msat && self.clock_s() < failure.at_s + MEMORY_S
        });
        let with_recent_failures: Vec<usize> =
            recent.map(|(arc, _)| arc).chain(&unusable).copied().collect();
        best_without(&with_recent_failures).or_else(|| best_without(&unusable))
    }
}

fn payments_in(epochs: u16, per_day: u64) -> usize {
    (u64::from(epochs) * EPOCH_S * per_day / DAY_S) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::train::b12::{Cut, Start, world};
    use debal_fees::announced::Rounding;

    fn hubs() -> Network {
        world::piece(&world::shipped_graph().unwrap(), Cut::Hubs, 12).unwrap()
    }

    /// Customers that send one payment once in each epoch.
    fn repeating(payment: Payment, routes: u8, senders: Senders) -> Customers {
        let workload = Workload {
            demand: Demand::None,
            routes,
            senders,
            payments_per_day: 1,
            gossip_minutes: 15,
        };
        let network = hubs();
        let start = Start::Balanced.world(&network, 1);
        let idle = Customers::new(&network, &start, workload, LimitRule::Fixed, 0, 1).unwrap();
        Customers { payments: vec![payment; 7], per_day: DAY_S / EPOCH_S, ..idle }
    }

    #[test]
    fn a_second_route_avoids_the_empty_channel() {
        let network = hubs();
        let direct = network.arcs[0];
        let payment = Payment { sender: direct.from, recipient: direct.to, amount_sat: 10_000 };

        for (routes, failed) in [(1, 1), (3, 0)] {
            let mut world = Start::Depleted.world(&network, 1);
            world.local_msat[0] = 0;
            let mut customers = repeating(payment, routes, Senders::Blind);
            assert!(customers.pay_until(&mut world, FIRST_PAYMENT_S).unwrap().is_empty());

            let attempts = customers.pay_until(&mut world, FIRST_PAYMENT_S + EPOCH_S).unwrap();
            assert_eq!(attempts[0].failed_hop, Some(0));
            assert_eq!(customers.totals.failed, failed);
            assert_eq!(customers.totals.failed_first_attempts, 1);
        }
    }

    #[test]
    fn an_informed_sender_avoids_its_own_empty_channel_and_for_an_hour_a_failed_one() {
        let network = hubs();
        let direct = network.arcs[0];
        let payment = Payment { sender: direct.from, recipient: direct.to, amount_sat: 10_000 };
        let mut customers = repeating(payment, 1, Senders::Informed);

        let mut world = Start::Balanced.world(&network, 1);
        world.local_msat[0] = 0;
        let detour = customers.route(&world, payment, &[]).unwrap();
        world.local_msat[detour[1]] = 0;

        let attempts = customers.pay_until(&mut world, FIRST_PAYMENT_S + 7 * EPOCH_S).unwrap();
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

        let mut customers =
            repeating(Payment { sender: 1, recipient, amount_sat: 500_000 }, 6, Senders::Ldk);
        customers.limits = AnnouncedLimits::new(LimitRule::Debal(Rounding::Down), &world);
        customers.limits.follow_balances(&world, FIRST_PAYMENT_S);

        let early = customers.pay_until(&mut world, FIRST_PAYMENT_S + EPOCH_S).unwrap();
        assert!(early.len() > 1 && early.iter().all(|attempt| attempt.failed_hop.is_some()));

        // Another sender, who has learned nothing.
        customers.payments[1].sender = 2;
        assert!(customers.pay_until(&mut world, FIRST_PAYMENT_S + 2 * EPOCH_S).unwrap().is_empty());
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
        let payment = Payment { sender: direct.from, recipient: direct.to, amount_sat: 99_000 };
        let mut customers = repeating(payment, 6, Senders::Ldk);
        customers.limits = AnnouncedLimits::new(LimitRule::Debal(Rounding::Down), &world);
        customers.limits.follow_balances(&world, FIRST_PAYMENT_S);
        assert!(customers.limits.enforced_msat(0) < payment.amount_sat * 1_000);

        customers.pay_until(&mut world, FIRST_PAYMENT_S + EPOCH_S).unwrap();
        assert_eq!([customers.totals.failed, customers.totals.failed_htlcs], [0, 0]);
    }
}
