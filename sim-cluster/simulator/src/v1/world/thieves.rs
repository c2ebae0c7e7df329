//! Dishonest members on Lightning: they choose hashes, amounts and timing to take others' funds.
//!
//! Every Byzantine member of a scenario is one. As opener it may reuse a hash and delay its claim,
//! as payer send a keysend, add an HTLC or close the channel, as leader plan unequal legs.

use super::queue::Event;
use super::{Phase, World};
use crate::streams::{happens, stream};
use crate::v1::scenario::{FaultKind, Scenario};
use debal_protocol::htlc::HtlcRequest;
use debal_protocol::plan::{CyclePlan, Hop};
use debal_protocol::{Bounded, ChannelId, LockHash, Msat};
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};

/// A payer's attack on a leg that it has paid.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Attack {
    ExtraHtlc { payee: usize, hash: LockHash },
    ForceClose { channel: ChannelId, payee: usize, hash: LockHash },
}

pub(crate) struct Thieves {
    hosts: BTreeSet<usize>,
    /// Those that open all their cycles under one hash.
    one_hash: BTreeSet<usize>,
    rng: ChaCha8Rng,
    /// Until when each claim is withheld.
    claims: BTreeMap<(usize, LockHash), u64>,
}

impl Thieves {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let liars = scenario.faults.iter().filter_map(|fault| match fault.kind {
            FaultKind::Byzantine { node, .. } if scenario.lightning => Some(node),
            _ => None,
        });
        let (hosts, mut rng): (BTreeSet<_>, _) =
            (liars.collect(), stream(scenario.seed, "thieves"));
        let one_hash = hosts.iter().copied().filter(|_| happens(&mut rng, 500)).collect();
        Self { hosts, one_hash, rng, claims: BTreeMap::new() }
    }

    pub(super) fn reuses_hash(&self, host: usize) -> bool {
        self.one_hash.contains(&host)
    }
}

impl World {
    fn steals(&self, host: usize) -> bool {
        self.phase <= Phase::Chaos && self.thieves.hosts.contains(&host)
    }

    /// Applies a thief's attack to a request of its honest core; `false` if it drops the request.
    pub(super) fn thief_lets_pass(&mut self, host: usize, request: &HtlcRequest) -> bool {
        if !self.steals(host) {
            return true;
        }
        match request {
            HtlcRequest::Claim { secret, .. } => {
                let until_ms = self.now_ms + self.thieves.rng.random_range(0..=60_000);
                let claim = self.thieves.claims.entry((host, secret.lock_hash()));
                let withheld = *claim.or_insert(until_ms) > self.now_ms;
                if withheld {
                    self.marks.hit("theft", "late_claim");
                }
                !withheld
            }
            HtlcRequest::Pay { channel, peer, hash, .. } => {
                if let Some(payee) = self.founding.index.get(peer).copied() {
                    self.plan_attack(*channel, payee, *hash);
                }
                true
            }
            _ => true,
        }
    }

    fn plan_attack(&mut self, channel: ChannelId, payee: usize, hash: LockHash) {
        let Some(lightning) = &mut self.lightning else { return };
        let attack = match self.thieves.rng.random_range(0..8) {
            0 | 1 => {
                lightning.invoices.pay_as_keysend(payee, hash);
                Attack::ExtraHtlc { payee, hash }
            }
            2 => Attack::ExtraHtlc { payee, hash },
            3 | 4 => Attack::ForceClose { channel, payee, hash },
            _ => return,
        };
        let delay_ms = self.thieves.rng.random_range(50..=8_000);
        self.push_in(delay_ms, Event::Attack(attack));
    }

    pub(super) fn attack(&mut self, attack: Attack) {
        let Some(lightning) = &mut self.lightning else { return };
        let (name, payee, hash) = match attack {
            Attack::ExtraHtlc { payee, hash } => {
                let accepted = lightning.invoices.add_htlc(payee, hash);
                (if accepted { "extra_htlc" } else { "extra_htlc_refused" }, payee, hash)
            }
            Attack::ForceClose { channel, payee, hash } => {
                lightning.model.close(channel);
                ("force_close", payee, hash)
            }
        };
        self.marks.hit("theft", name);
        self.note(10, payee, name.as_bytes(), || format!("node {payee} is attacked: {name}"));
        let life = self.hosts[payee].life;
        self.push_in(1, Event::Changed { host: payee, life, hash });
    }

    /// Splits the cycles of a member that reuses its hash in two, as any leader may: it then has
    /// two at once with the same parties. Without fees the plan's value and proof stay the same.
    pub(super) fn split_for_thieves(&self, cycles: &mut Vec<CyclePlan>) {
        let reuses = |hop: &Hop| self.thieves.reuses_hash(self.founding.index[&hop.payer]);
        let small = Msat(self.scenario.wishes.cycle_min_msat.max(1_000));
        let splits = |cycle: &&mut CyclePlan| {
            let large = cycle.hops.iter().all(|hop| hop.amount_msat.0 >= 3 * small.0);
            self.scenario.wishes.price_ppm == 0 && large && cycle.hops.iter().any(reuses)
        };
        let mut parts = Vec::new();
        for cycle in cycles.iter_mut().filter(splits) {
            let with = |amount: &dyn Fn(Msat) -> Msat| {
                let hops = cycle.hops.iter();
                Bounded::first_of(
                    hops.map(|hop| Hop { amount_msat: amount(hop.amount_msat), ..*hop }),
                )
            };
            parts.push(CyclePlan { hops: with(&|_| small) });
            cycle.hops = with(&|amount| amount.minus_or_zero(small));
        }
        cycles.extend(parts);
    }

    /// A dishonest leader pays less on its own leg than it receives.
    pub(super) fn skim(&mut self, host: usize, cycle: &mut CyclePlan) {
        if !self.steals(host) {
            return;
        }
        let thief = self.founding.ids[host];
        let party = cycle.hops.iter().any(|hop| hop.payer == thief);
        if !(party && happens(&mut self.thieves.rng, 300)) {
            return;
        }
        let ppm = self.thieves.rng.random_range(1..=1_500);
        let hops = cycle.hops.iter().copied().map(|mut hop| {
            let cut = if hop.payer == thief { hop.amount_msat.ppm(ppm) } else { Msat::ZERO };
            hop.amount_msat = hop.amount_msat.minus_or_zero(cut);
            hop
        });
        cycle.hops = Bounded::first_of(hops);
        self.marks.hit("theft", "unequal_legs");
    }
}
