//! Draws a network, its customers, a faulty node and a splice, and checks what must always hold.
//!
//! `DEBAL_BUSY_SEEDS` sets the number of seeds.

use super::*;
use debal_rebalance::search::targets::DEFAULT_MIN_PAYMENT_SAT;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// Above this floor, the sources hold enough for every target.
const LOW_FLOOR_PERCENT: u32 = 50;

#[derive(Debug)]
struct Scenario {
    seed: u64,
    shape: Shape,
    is_agent: bool,
    has_customers: bool,
    floor_percent: u32,
    faulty: &'static str,
    fault: PeerFault,
    /// The peer of the channel that is spliced.
    spliced: Option<&'static str>,
}

impl Scenario {
    fn draw(seed: u64, random: &mut ChaCha8Rng) -> Self {
        let mut faults = vec![
            ("target0", PeerFault::RefusesOnce),
            ("target0", PeerFault::RefusesFrom("hub0".to_owned())),
            ("target0", PeerFault::RefusesAbove(random.random_range(100_000..400_000))),
        ];
        for alias in ["source0", "hub0", "target0"] {
            let total = [PeerFault::RefusesAbove(0), PeerFault::Holds, PeerFault::Unreadable];
            faults.extend(total.map(|fault| (alias, fault)));
        }

        // 48 seeds cover every fault, for the command and the agent, with customers or not.
        let (faulty, fault) = faults.swap_remove(seed as usize / 4 % faults.len());
        let has_customers = seed & 2 != 0;
        Self {
            seed,
            shape: Shape {
                sources: random.random_range(2..=4),
                targets: random.random_range(1..=3),
                hubs: random.random_range(3..=4),
                part_sat: random.random_range(150_000..1_200_000),
            },
            is_agent: seed & 1 != 0,
            has_customers,
            floor_percent: if has_customers {
                random.random_range(80..=90)
            } else {
                LOW_FLOOR_PERCENT
            },
            faulty,
            fault,
            spliced: None,
        }
    }

    /// The command's reason for `target0`, if its peer lets no payment through.
    fn blocking_cause(&self) -> Option<&'static str> {
        match (self.faulty, &self.fault) {
            ("target0", PeerFault::RefusesAbove(0)) => Some("refused"),
            ("target0", PeerFault::Holds) => Some("hangs"),
            ("target0", PeerFault::Unreadable) => Some("unreadable"),
            _ => None,
        }
    }

    async fn add_customers(&self, node: &BusyNode, random: &mut ChaCha8Rng) {
        for _ in 0..8 {
            let kinds = [("target", self.shape.targets), ("source", self.shape.sources)];
            let [from, to] = [0.5, 0.9].map(|chance_of_source| {
                let (kind, count) = kinds[usize::from(random.random_bool(chance_of_source))];
                format!("{kind}{}", random.random_range(0..count))
            });

            let payment = CustomerPayment {
                pending_for: Duration::from_millis(random.random_range(0..1_500)),
                settles: random.random_bool(0.8),
                ..node.customer(&from, &to, random.random_range(10_000..600_000)).await
            };
            node.forward_after(random.random_range(0..4_000), payment);
        }
    }

    /// Has either end splice in or out, before the first run or during it.
    async fn add_splice(&mut self, node: &BusyNode, random: &mut ChaCha8Rng) {
        let peer = if random.random() { "source0" } else { "target0" };
        let channel = node.world.channel_with(peer).await;
        let is_ours: bool = random.random();

        let spendable_sat = if is_ours { channel.can_send_sat } else { channel.can_receive_sat };
        let sat = if random.random_bool(0.6) {
            -spendable_sat.cast_signed() * random.random_range(60..100) / 100
        } else {
            channel.capacity_sat.cast_signed() * random.random_range(10..60) / 100
        };
        let splice = Splice {
            local_sat: if is_ours { sat } else { 0 },
            remote_sat: if is_ours { 0 } else { sat },
        };

        self.spliced = Some(peer);
        let network = node.world.network.clone();
        if random.random() {
            assert!(network.begin_splice(channel.id, splice));
            return;
        }
        let delay = Duration::from_millis(random.random_range(0..2_000));
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            network.begin_splice(channel.id, splice);
        });
    }

    /// Runs twice, as new processes, and returns the last explanation for `target0`.
    async fn run(&self, node: &BusyNode, first_minute: u64) -> String {
        let mut explanation = String::new();
        for minute in [first_minute, first_minute + 15] {
            explanation = if self.is_agent {
                let mut agent = node.agent(self.floor_percent);
                node.round(&mut agent, minute).await;
                let why = crate::manager::why(&agent, &node.world, "target0").await;
                format!("{} {}", why["reason"], why["explanation"])
            } else {
                let report = node.command(self.floor_percent.into()).await;
                reason_of(&report, "target0").unwrap_or_default().to_owned()
            };
        }
        explanation
    }

    fn check_limits(&self, sent: &[SentHtlc]) {
        for htlc in sent {
            assert!(!htlc.exceeds_splice, "beyond a pending funding: {htlc:?} in {self:?}");
            let Some(channels) = &htlc.channels_at_settlement else { continue };
            let [source, target] = [htlc.payment.hops.first(), htlc.payment.hops.last()]
                .map(|hop| channels.iter().find(|channel| channel.id == hop.unwrap().id).unwrap());

            let floor_sat = source.capacity_sat / 100 * u64::from(self.floor_percent);
            assert!(source.local_sat >= floor_sat, "below the floor: {source:?} in {self:?}");

            let pending_sat: u64 = target.pending_sat();
            let ceiling_sat = target.capacity_sat / 100 * 55;
            assert!(
                target.local_sat + pending_sat <= ceiling_sat,
                "above the ceiling: {target:?} in {self:?}"
            );
        }
    }

    fn check_bounds(&self, node: &BusyNode) {
        let stuck = node.stuck();
        let locked_sat: u64 = stuck.iter().map(|htlc| htlc.sat).sum();
        assert!(stuck.len() <= 2, "{} stuck payments in {self:?}", stuck.len());
        assert!(locked_sat <= TARGET_SAT, "{locked_sat} sat are locked in {self:?}");

        let mut failed = node.sent();
        failed.retain(|htlc| htlc.channels_at_settlement.is_none());
        let bound = 30 * self.shape.targets;
        assert!(failed.len() <= bound, "{} failed HTLCs in {self:?}", failed.len());

        if self.blocking_cause().is_some() && !self.has_customers {
            failed.retain(|htlc| htlc.via.last().is_some_and(|peer| peer == "target0"));
            assert!(failed.len() <= 16, "{} HTLCs to the peer in {self:?}", failed.len());
            assert!(
                failed.iter().all(|htlc| htlc.sat >= DEFAULT_MIN_PAYMENT_SAT),
                "a tiny retry in {self:?}"
            );
        }
    }

    async fn check_progress(&self, node: &BusyNode, explanation: &str) {
        // The command picks only channels below 40 %, and customers can leave one just above.
        let enough_percent = if self.has_customers && !self.is_agent { 40 } else { 44 };

        // A splice can leave a target with a need below the smallest payment.
        let first = usize::from(self.spliced == Some("target0"));

        for index in first..self.shape.targets {
            let peer = format!("target{index}");
            let percent = node.percent(&peer).await;
            let is_filled_by_customers = self.has_customers && percent >= enough_percent;

            // While customers drain the other sources, one that holds can get a second payment.
            if self.has_customers && count_through(&node.stuck(), &peer) == 2 {
                assert!(index > 0 || is_filled_by_customers || explanation.contains("hangs"));
                continue;
            }

            match self.blocking_cause().filter(|_| index == 0 && !is_filled_by_customers) {
                Some(cause) => assert!(explanation.contains(cause), "{explanation} in {self:?}"),
                None => {
                    let routes: Vec<_> = node
                        .sent()
                        .into_iter()
                        .map(|htlc| (htlc.sat, htlc.via.join(">")))
                        .collect();
                    assert!(
                        percent >= enough_percent,
                        "{peer} has {percent} % in {self:?} after {routes:?}: {explanation}"
                    );
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn limits_bounds_and_reasons_hold_on_every_seed() {
    let seeds = std::env::var("DEBAL_BUSY_SEEDS").map_or(96, |count| count.parse().unwrap());

    // These two once repeated a stuck payment's source, and blamed a cooldown for one.
    let plain = (0..seeds).chain([209, 377]).map(|seed| (seed, false));

    for (seed, has_splice) in plain.chain((0..seeds / 2).map(|seed| (seed, true))) {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut scenario = Scenario::draw(seed, &mut random);
        println!("seed {}", scenario.seed);

        let node =
            BusyNode::new(scenario.shape).with_fault(scenario.faulty, scenario.fault.clone());
        if scenario.has_customers {
            scenario.add_customers(&node, &mut random).await;
        }
        if has_splice {
            scenario.add_splice(&node, &mut random).await;
        }
        let mut explanation = scenario.run(&node, 0).await;

        scenario.check_limits(&node.sent());
        scenario.check_bounds(&node);

        // Customers can leave no source above a high floor, and their pending HTLCs hide a need.
        if scenario.has_customers {
            tokio::time::sleep(Duration::from_secs(10)).await;
            scenario.floor_percent = LOW_FLOOR_PERCENT;
            explanation = scenario.run(&node, 120).await;
        }
        scenario.check_progress(&node, &explanation).await;
    }
}
