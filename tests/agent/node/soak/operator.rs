//! Runs the [`Step`]s of a busy operator on a machine with a second node.

use super::incidents::Struck;
use super::lnd::Lnd;
use super::machine::{Implementation, Machine, TICK_S};
use super::oracle::{Oracle, Violation};
use super::package::{Package, share};
use super::payback::PAYBACK_PERIOD_S;
use super::run::{Run, established_node};
use super::safeguards::{BUDGET_SAT, NEVER_SOURCE, NEVER_TARGET, payments};
use super::steps::{Action, AgentState, Rules, Step};
use super::views::foreign_changes;
use super::world::{Backend, Business, DAY_S, HOUR_S, Random, World, key};
use rustix::process::Pid;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const SECOND_NODE: u64 = 99;
/// The first rate of the agent's static rules.
const RULES_PPM: u64 = 777;
/// The agent's clock stands still for this long while a command or a request waits for it.
const TICK_EVERY: Duration = Duration::from_millis(50);
pub const LIMIT: Duration = Duration::from_secs(300);

pub struct Operator {
    pub machine: Machine,
    pub second: Lnd,
    pub second_world: World,
    pub oracle: Oracle,
    /// The rate of each channel whose fee is set by hand.
    pub hand_fees: BTreeMap<usize, u64>,
    /// The step whose incident waits for its call.
    pub armed: Option<Step>,
    /// The incident that has occurred in this step.
    pub struck: Option<Struck>,
    /// The command that has made the settings in force.
    settings: String,
    pub is_paused: bool,
    /// The kinds of the steps and incidents so far.
    pub reached: Vec<String>,
}

impl Operator {
    pub fn new(implementation: Implementation, seed: u64) -> Self {
        let world = established_node(Business::Router, Random::new(seed));
        let mut machine = Machine::new(implementation, world.clone());
        let mut second = machine.clock.runtime.block_on(Lnd::start(SECOND_NODE));
        second.publish(&world);
        share(second.directory());

        let [source, target] = [NEVER_SOURCE, NEVER_TARGET].map(key);
        machine.agent.text(&format!(
            "set rebalancing.budget_day_sat {BUDGET_SAT} web.admin true \
             peers.\"{source}\".never_source true peers.\"{target}\".never_target true"
        ));
        machine.agent.write("static.conf", &static_rules(RULES_PPM));
        machine.package = Some(Package::install(&mut machine));
        machine.awaits_notifier = false;
        machine.start();

        Self {
            machine,
            second,
            second_world: world,
            oracle: Oracle::default(),
            hand_fees: BTreeMap::new(),
            armed: None,
            struck: None,
            settings: String::new(),
            is_paused: false,
            reached: Vec::new(),
        }
    }

    pub fn package(&self) -> &Package {
        self.machine.package.as_ref().unwrap()
    }

    /// The node that a step in this state is meant for.
    pub fn node(&self, state: AgentState) -> &dyn Backend {
        if state == AgentState::Absent { &self.second } else { &*self.machine.node }
    }

    pub fn note(&mut self, text: &str) {
        let time = debal::clock::date_time(1_000 * self.machine.world.now_s);
        self.oracle.transcript.push(format!("{time}: {text}"));
    }

    pub fn take(&mut self, mut step: Step) {
        step.account = self.package().effective(step.account);
        self.reached.extend(step.kinds());
        self.note(&format!("{step:?}"));
        self.prepare(&step);

        let before = self.machine.world.clone();
        let blamed = foreign_changes(&self.machine);
        match step.action {
            Action::DashboardRebalance => self.rebalance_in_dashboard(&step),
            Action::DashboardSetFee => self.set_fee(&step),
            Action::DashboardPreview => self.preview(),
            Action::DashboardRevert => self.revert_fee(&step),
            Action::AgentPays | Action::AgentSetsFees => _ = self.let_agent_work(&step),
            Action::Recovery => self.recover(&step),
            _ => self.run_command(&step),
        }
        let foreign_files = self.package().reclaim_files(&self.machine);
        self.end_incident();

        self.oracle.check_safeguards(&self.machine, &self.hand_fees, &foreign_files);
        self.oracle.check_views(&self.machine);
        // A command may have a history of its own.
        if !step.action.is_command() {
            self.oracle.check_blame(&self.machine, &before, &blamed);
        }
    }

    /// Brings about the situation in which the step's action begins.
    fn prepare(&mut self, step: &Step) {
        self.configure(step.mode, step.rules);
        if self.is_paused != step.state.is_paused() {
            self.request_pause(step.state.is_paused());
        }
        // The settings may have started a payment.
        self.finish_interval();
        self.precede(step);

        if step.state.is_stopped() && step.is_killed {
            self.note("the agent is killed");
            self.machine.agent.kill();
        } else if step.state.is_stopped() {
            self.note("the agent is stopped");
            self.machine.stop();
        }
    }

    pub fn configure(&mut self, mode: &str, rules: Rules) {
        let rules = match rules {
            Rules::None => "--unset fees.rules",
            Rules::Static => "fees.rules static.conf",
            Rules::Learned => "fees.rules learned-fees.conf",
        };
        let line = format!("set rebalancing.mode {mode} {rules}");
        if line == self.settings {
            return;
        }

        self.note(&format!("debal {line}"));
        self.machine.agent.text(&line);
        self.settings = line;
        // The agent applies a file that has not changed between two polls.
        (0..3).for_each(|_| self.machine.tick(1));
    }

    /// Pauses or resumes the agent, without waiting for a pass.
    pub fn request_pause(&mut self, is_paused: bool) {
        self.note(if is_paused { "debal pause" } else { "debal resume" });
        self.machine.agent.request(json!({ "op": "set_rebalancing", "enabled": !is_paused }));
        self.is_paused = is_paused;
    }

    pub fn set_paused(&mut self, is_paused: bool) {
        if self.is_paused != is_paused {
            self.request_pause(is_paused);
            // The round ends any payment that the agent has begun.
            self.finish_interval();
        }
    }

    /// Gives the agent's payments the seconds that they need on Core Lightning. A jump of the clock
    /// would make them stuck, and the budget counts their maximum price until they end.
    fn finish_payments(&mut self) {
        for _ in 0..20 {
            if !self.machine.agent.is_started() {
                return;
            }
            self.machine.tick(0);
            if !self.machine.is_paying() {
                return;
            }
            self.machine.tick(TICK_S);
        }
    }

    /// Runs the agent's next round on the node as it is.
    pub fn finish_interval(&mut self) {
        self.finish_payments();
        self.machine.world.now_s += Run::INTERVAL_S;
        self.machine.finish_round();
    }

    /// Moves the clock until an action has ended. `command` is the action's process.
    pub fn tick_until(&mut self, command: Option<Pid>, mut is_done: impl FnMut() -> bool) {
        let started = Instant::now();
        let mut ticked = started;
        while !is_done() {
            assert!(started.elapsed() < LIMIT, "the action does not end");
            std::thread::sleep(Duration::from_millis(1));
            self.strike_if_due(command);
            if ticked.elapsed() > TICK_EVERY && self.machine.agent.is_started() {
                self.machine.tick(1);
                ticked = Instant::now();
            }
        }

        self.disarm();
        self.machine.tick(0);
        self.second.collect(&mut self.second_world);
    }

    /// Makes a payment or a fee change due during a pause, and then resumes. Returns the number of
    /// payments that have followed.
    fn let_agent_work(&mut self, step: &Step) -> usize {
        self.set_paused(true);
        let sets_fees = step.action != Action::AgentPays;
        if sets_fees {
            self.machine.agent.write("static.conf", &static_rules(step.fee_ppm()));
        }
        self.configure("act", step.rules_in_force());

        // A day renews the budget, and the number of fee changes.
        if step.action == Action::AgentSetsFees {
            self.machine.world.now_s += DAY_S;
        } else {
            self.sell_out();
        }
        self.machine.world.now_s += HOUR_S;
        self.machine.run_round();

        let before = payments(&self.machine.world);
        self.arm(step);
        self.request_pause(false);
        for _ in 0..10 {
            self.machine.tick(if self.struck.is_some() { 1 } else { TICK_S });
            self.strike_if_due(None);
        }
        self.disarm();

        if self.struck.is_none() {
            self.finish_interval();
            if sets_fees {
                self.oracle.check_rules_applied(
                    &self.machine.world,
                    &self.hand_fees,
                    step.fee_ppm(),
                );
            }
        }
        payments(&self.machine.world) - before
    }

    /// Customers empty the fullest of the channels that sell well and may be refilled.
    fn sell_out(&mut self) {
        let world = &mut self.machine.world;
        let sinks =
            world.working_channels().filter(|(_, it)| it.is_sink() && it.peer != NEVER_TARGET);
        let (index, _) = sinks.max_by_key(|(_, channel)| channel.local_msat).unwrap();
        world.sell_out(index);
        self.note(&format!("customers have emptied channel {index}"));
    }

    /// Once the faults have stopped, a due fee change and a worthwhile rebalance must happen.
    fn recover(&mut self, step: &Step) {
        self.configure("observe", Rules::None);
        // A depleted route or an unrecovered cost would be a good reason not to rebalance.
        let world = &mut self.machine.world;
        world.hub_channels.iter_mut().for_each(|channel| channel.is_depleted = false);
        world.now_s += PAYBACK_PERIOD_S + DAY_S;
        self.machine.run_round();
        self.expect_manual_rebalance();

        if self.let_agent_work(step) == 0 {
            let requests = self.machine.status()["requests"].to_string();
            self.oracle.report(Violation::HealthyWorkRefused, &format!("no rebalance: {requests}"));
        }
        self.finish_interval();
        self.oracle.check_books(&self.machine);
        self.oracle.check_exports(&self.machine);
    }
}

pub fn static_rules(fee_ppm: u64) -> String {
    format!("[default]\nstrategy = static\nfee_ppm = {fee_ppm}\n")
}
