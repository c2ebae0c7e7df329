//! Runs one seeded scenario: customers, events, and an operator who answers warnings.

use super::events::{Event, other_rebalance};
use super::machine::{Backup, Implementation, Machine};
use super::oracle::{Delivery, Knowledge, Oracle};
use super::world::{Business, DAY_S, HOUR_S, Kind, Random, START_S, World};

/// The agent is frozen for this long between two rounds.
const STEP_H: u64 = 11;
/// The local balances of a router's channels.
const BALANCED_ROUTER: [u64; 6] = [60, 40, 70, 30, 50, 50];
const INBOUND_ROUTER: [u64; 6] = [25, 15, 30, 10, 20, 20];
const OUTBOUND_ROUTER: [u64; 6] = [85, 75, 90, 70, 80, 80];

#[derive(Clone, Debug)]
pub struct Scenario {
    pub business: Business,
    pub seed: u64,
    /// Whether the operator declares the role at each installation, or never.
    pub has_role: bool,
    pub days: u64,
    /// Each event occurs once, in a random order, before any is repeated.
    pub events: Vec<Event>,
}

pub struct Run {
    pub implementation: Implementation,
    pub machine: Machine,
    pub oracle: Oracle,
    pub random: Random,
    pub has_role: bool,
    pub backup: Backup,
    /// The oracle's record of that backup.
    pub backed_up: Knowledge,
    /// A copy of the node at the same fee rates, but without the agent's rebalances.
    unmanaged: World,
    swaps: u64,
}

/// A node with its history from before the agent.
pub fn established_node(business: Business, random: Random) -> World {
    with_history(business, BALANCED_ROUTER, random)
}

fn with_history(business: Business, router_percents: [u64; 6], random: Random) -> World {
    let mut world = World::new(business, random);
    let local_percents: &[u64] = match business {
        Business::Router | Business::LosingRouter => &router_percents,
        Business::Shop => &[15; 2],
        Business::Payer => &[85; 2],
    };
    for percent in local_percents {
        let peer = world.new_peer();
        world.open(peer, 5_000_000, *percent);
    }

    while world.now_s < START_S {
        if business.direction().is_none() {
            world.settle(other_rebalance(&world));
        }
        world.trade(48);
    }
    world
}

impl Scenario {
    pub fn run(&self, implementation: Implementation) -> Oracle {
        let Self { business, seed, has_role, days, .. } = *self;
        println!(
            "{business:?} on {implementation:?}: DEBAL_SOAK_SEEDS={seed} DEBAL_SOAK_DAYS={days}"
        );
        let percents = match (business, seed % 3) {
            (Business::Router, 0) => INBOUND_ROUTER,
            (Business::Router, 1) => OUTBOUND_ROUTER,
            _ => BALANCED_ROUTER,
        };
        let world = with_history(business, percents, Random::new(2 * seed));
        let machine = Machine::new(implementation, world.clone());
        if has_role {
            machine.declare_role();
        }
        let mut run = Run {
            implementation,
            has_role,
            backed_up: Knowledge::default(),
            oracle: Oracle::new(has_role),
            random: Random::new(2 * seed + 1),
            backup: machine.backup(),
            unmanaged: world,
            swaps: 0,
            machine,
        };
        run.machine.start();
        run.apply(Event::Restart);

        let mut remaining = Vec::new();
        for step in 1..=2 * days {
            run.step();
            if step % 120 == 0 {
                run.note(&run.machine.resources());
            }
            if remaining.is_empty() {
                remaining.clone_from(&self.events);
            }
            // Without quiet days, no state would grow old.
            if (4..4 + Event::ALL.len() as u64).contains(&(step % 40)) {
                let index = run.random.below(remaining.len() as u64) as usize;
                run.apply(remaining.swap_remove(index));
            }
        }
        run.finish()
    }
}

impl Run {
    /// A little more than the default of `rebalancing.interval_s`.
    pub const INTERVAL_S: u64 = 610;

    pub fn note(&self, text: &str) {
        println!("{}: {text}", debal::clock::date_time(1_000 * self.machine.world.now_s));
    }

    pub fn change(&mut self, change: impl Fn(&mut World)) {
        let world = &mut self.machine.world;
        self.unmanaged.now_s = world.now_s;
        for (twin, channel) in self.unmanaged.channels.iter_mut().zip(&world.channels) {
            twin.fee_ppm = channel.fee_ppm;
        }
        change(world);
        change(&mut self.unmanaged);
    }

    pub fn check(&mut self) {
        self.oracle.check(&self.machine);
    }

    pub fn run_interval(&mut self) {
        self.machine.world.now_s += Self::INTERVAL_S;
        self.machine.run_round();
        self.check();
    }

    /// Simulates half a day.
    fn step(&mut self) {
        // Customers come at the same times, however long the agent's rounds have taken.
        let world = &mut self.machine.world;
        world.now_s = world.now_s.next_multiple_of(HOUR_S);
        self.change(|world| world.trade(STEP_H));
        self.machine.run_round();
        self.check();
        self.oracle.check_shortage(&self.machine);
        self.oracle.check_stalls(&self.machine);

        // The webhook stays down until it has missed a warning and its first repetitions.
        let is_down = self.machine.webhook.inbox().is_down;
        let world = &self.machine.world;
        if is_down
            && (world.business.direction().is_none()
                || self.oracle.undelivered(&self.machine).is_some())
        {
            (0..3).for_each(|_| self.run_interval());
            self.machine.webhook.inbox().is_down = false;
            self.note("the webhook is back");
            // No customer comes now, or the repetition would race with the pass that reads it.
            self.machine.world.now_s += HOUR_S;
            self.run_interval();
            self.oracle.check_shortage(&self.machine);
        }
        self.answer_warning();
    }

    /// Swaps once for each id. Every other swap comes late, and is capped.
    fn answer_warning(&mut self) {
        let is_negligent = self.swaps.is_multiple_of(2);
        let delay_s = if is_negligent { 7 * DAY_S / 4 } else { 0 };
        let now_s = self.machine.world.now_s;
        let Some(Delivery { at_s, warning }) = self.oracle.take_warning(now_s - delay_s) else {
            return;
        };

        let sat = if is_negligent { warning.amount_sat / 3 } else { warning.amount_sat };
        self.note(&format!("a swap of {sat} sat answers {warning:?}"));
        self.swaps += 1;
        self.change(|world| world.swap(warning.direction, 1_000 * sat));
        self.run_interval();
        // No customer has come since such a recent warning.
        if !is_negligent && now_s - at_s < HOUR_S {
            self.oracle.check_remedy(&self.machine, &warning);
        }
    }

    fn finish(mut self) -> Oracle {
        self.run_interval();
        self.oracle.check_books(&self.machine);
        self.oracle.check_result(&self.machine.world, &self.unmanaged);
        self.apply(Event::Reinstall);

        let world = &self.machine.world;
        self.note(&format!(
            "{} rebalances for {} sat; fees of {} sat, or {} without them; {} swaps",
            world.flows_of(Kind::AgentRebalance).count(),
            world.fees_msat(Kind::AgentRebalance, 0) / 1_000,
            world.fees_msat(Kind::Forward, START_S) / 1_000,
            self.unmanaged.fees_msat(Kind::Forward, START_S) / 1_000,
            self.swaps,
        ));
        if !self.oracle.violations.is_empty() {
            println!("{}", self.machine.agent.log());
        }
        self.oracle
    }
}
