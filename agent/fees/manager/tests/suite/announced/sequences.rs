//! Random sequences of payments, failing HTLCs, other tools' writes, crashes and restarts.
//!
//! `DEBAL_LIMIT_SEEDS` sets the number of sequences.

use super::{LND_CEILING_MSAT, NOW_S, Node, UPDATE, World};
use debal_fees::announced::{Rounding, is_marked};
use debal_fees_manager::{Announcer, ChannelLimit, Following, Treatment};
use debal_tests::lnd_fake::proto::lnrpc::Htlc;
use debal_tests::lnd_fake::{Fake, Fault, chan_id};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

const EVENTS: usize = 150;
const THETA_SAT: u64 = 1_000_000;
const RESERVE_SAT: u64 = 50_000;
const GOSSIP_BATCH_S: i64 = 90;
/// Limits that people type, most of which are also steps.
const TYPED_SAT: [u64; 8] = [1, 5_000, 10_000, 11_000, 80_000, 640_000, 3_000_000, 4_950_000];

/// A limit that the node has had, and the last time at which it had it.
struct PastLimit {
    msat: u64,
    until_s: i64,
}

struct Sequence<'a> {
    world: &'a World,
    fake: &'a Fake,
    announcer: Announcer,
    rng: ChaCha8Rng,
    rounding: Rounding,
    now_s: i64,
    balance_sat: u64,
    /// The limit that the operator last chose.
    ceiling_msat: u64,
    past: Vec<PastLimit>,
}

impl Sequence<'_> {
    fn limit_msat(&self) -> u64 {
        self.fake.with(|node| node.policy(chan_id(2)).max_htlc_msat)
    }

    fn remember_limit(&mut self) {
        self.past.push(PastLimit { msat: self.limit_msat(), until_s: self.now_s });
    }

    fn past_msat(&self, within_s: i64) -> Vec<u64> {
        let recent = self.past.iter().filter(|limit| self.now_s - limit.until_s < within_s);
        recent.map(|limit| limit.msat).collect()
    }

    fn follow(&self) -> Treatment {
        Treatment::Follow(Following {
            theta_sat: THETA_SAT,
            rounding: self.rounding,
            withheld: None,
        })
    }

    async fn run(&mut self, treatment: Treatment, has_failed_forward: bool) -> ChannelLimit {
        self.remember_limit();
        let failed = BTreeSet::from_iter(has_failed_forward.then(|| chan_id(2)));
        let only_ours = |channel: &debal_fees::state::Channel| {
            if channel.chan_id == chan_id(2) { treatment } else { Treatment::Skip }
        };
        let limit = self.announcer.update(only_ours, &failed, self.now_s).await.unwrap().remove(0);

        let msat = self.limit_msat();
        if msat > limit.previous_msat() && treatment != Treatment::Release {
            assert!(!self.past_msat(GOSSIP_BATCH_S).contains(&msat), "a duplicate: {msat}");
        }
        limit
    }

    async fn restart(&mut self) {
        self.announcer = Announcer::new(self.world.client().await, self.world.history());
    }

    fn pay(&mut self) {
        let most_sat = 2_000_000 >> self.rng.random_range(0..8_u32);
        self.balance_sat = RESERVE_SAT + self.rng.random_range(0..most_sat);
        self.world.set_balance(self.balance_sat, None);
    }

    /// Adds an HTLC that fails, with a failed forward that would make any fall due.
    async fn add_failing_htlc(&mut self) {
        let before_msat = self.run(self.follow(), true).await.announced_msat;
        let incoming = self.rng.random();
        let most_sat = if incoming { 2_000_000 } else { self.balance_sat - RESERVE_SAT };
        let amount = self.rng.random_range(0..=most_sat).cast_signed();

        self.world
            .set_balance(self.balance_sat, Some(Htlc { incoming, amount, ..Htlc::default() }));
        assert_eq!(self.run(self.follow(), true).await.announced_msat, before_msat);
        self.world.set_balance(self.balance_sat, None);
    }

    fn write_limit(&mut self, msat: u64) {
        self.remember_limit();
        self.world.set_limit(msat);
    }

    fn set_own_limit(&mut self) {
        self.remember_limit();
        let msat = TYPED_SAT.choose(&mut self.rng).unwrap() * 1_000;
        let is_resent =
            |past_msat: &u64| is_marked(*past_msat) && past_msat / 1_000 == msat / 1_000;
        let is_ours = msat == self.limit_msat() || self.past_msat(3_600).iter().any(is_resent);
        if msat >= self.ceiling_msat || !is_ours {
            self.ceiling_msat = msat;
        }
        self.write_limit(msat);
    }

    /// Resends a lowered limit that a tool has read, exactly or in whole sat.
    fn resend_limit(&mut self) {
        let mut past_msat = self.past_msat(3_000);
        past_msat.retain(|msat| is_marked(*msat) && *msat < self.ceiling_msat);
        let Some(&msat) = past_msat.choose(&mut self.rng) else { return };
        let is_exact = self.rng.random();
        self.write_limit(if is_exact { msat } else { msat / 1_000 * 1_000 });
    }

    /// Kills the agent before or after the node has applied its next update.
    async fn crash(&mut self) {
        self.pay();
        let fault = if self.rng.random() { Fault::CutBefore } else { Fault::CutAfter };
        self.fake.fail(UPDATE, 1, fault);
        while self.run(self.follow(), true).await.error.is_none() {
            // Every change of the limit meets the fault, so this only waits for one.
            self.now_s += 3_600;
            self.write_limit(LND_CEILING_MSAT);
            self.ceiling_msat = LND_CEILING_MSAT;
            self.pay();
        }
        self.restart().await;
        self.assert_not_stranded().await;

        // For a minute, the lost update may still take effect.
        self.now_s += 60;
    }

    async fn stop(&mut self) {
        self.run(Treatment::Release, false).await;
        assert_eq!(self.limit_msat(), self.ceiling_msat, "a stop restores exactly");
        self.restart().await;
    }

    async fn assert_not_stranded(&mut self) {
        let has_failed_forward = self.rng.random();
        let limit = self.run(self.follow(), has_failed_forward).await;
        assert_eq!(limit.error, None);
        assert_eq!(limit.ceiling_msat, self.ceiling_msat);

        let spendable_msat = (self.balance_sat - RESERVE_SAT) * 1_000;
        let step_msat = match self.rounding {
            _ if self.balance_sat >= THETA_SAT * 5 / 4 => u64::MAX,
            Rounding::Up => spendable_msat,
            Rounding::Down => Rounding::Down.step_msat(spendable_msat * 100 / 115, 0),
        };
        let allowed = step_msat.min(self.ceiling_msat - 1_000)..=self.ceiling_msat;
        assert!(allowed.contains(&self.limit_msat()), "{allowed:?}: {limit:?}");
    }
}

async fn run_sequence(seed: u64) {
    let world = World::lnd().await;
    let Node::Lnd(fake) = &world.node else { unreachable!() };
    let mut sequence = Sequence {
        world: &world,
        fake,
        announcer: Announcer::new(world.client().await, world.history()),
        rng: ChaCha8Rng::seed_from_u64(seed),
        rounding: if seed.is_multiple_of(2) { Rounding::Down } else { Rounding::Up },
        now_s: NOW_S,
        balance_sat: 100_000,
        ceiling_msat: LND_CEILING_MSAT,
        past: Vec::new(),
    };

    for _ in 0..EVENTS {
        sequence.now_s += [1, 20, 45, 300, 700, 5_000, 30_000].choose(&mut sequence.rng).unwrap();
        match sequence.rng.random_range(0..20) {
            0..=1 => sequence.set_own_limit(),
            2 => sequence.resend_limit(),
            3..=6 => sequence.add_failing_htlc().await,
            7 => sequence.crash().await,
            8 => sequence.stop().await,
            _ => sequence.pay(),
        }
        sequence.assert_not_stranded().await;
    }
}

#[tokio::test]
async fn no_limit_stays_below_its_step_and_anothers_limit_is_the_ceiling() {
    let count = std::env::var("DEBAL_LIMIT_SEEDS").map_or(4, |count| count.parse().unwrap());
    let first = debal_test_support::seed();
    for seed in (0..count).map(|index| first.wrapping_add(index)) {
        println!("sequence {seed}");
        run_sequence(seed).await;
    }
}
