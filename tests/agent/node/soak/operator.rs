//! Runs the [`Step`]s of a busy operator on a machine with a second node.

use super::clock;
use super::lnd::Lnd;
use super::machine::{Implementation, Machine};
use super::oracle::{Oracle, Violation};
use super::package::{Package, share};
use super::run::{Run, established_node};
use super::safeguards::{BUDGET_SAT, NEVER_SOURCE, NEVER_TARGET, Outcome, Situation};
use super::steps::{Action, AgentState, Ending, Naming, Prelude, Rules, Step};
use super::world::{Backend, Business, DAY_S, Direction, HOUR_S, HUB, Random, World, key, scid};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{Read as _, Seek as _};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const SECOND_NODE: u64 = 99;
/// The rate of the agent's static rules.
const RULES_PPM: u64 = 777;
/// The agent's clock stands still for this long while a command or a request waits for it.
const TICK_EVERY: Duration = Duration::from_millis(50);
const LIMIT: Duration = Duration::from_secs(300);

pub struct Operator {
    machine: Machine,
    second: Lnd,
    second_world: World,
    pub oracle: Oracle,
    /// The rate of each channel whose fee is set by hand.
    hand_fees: BTreeMap<usize, u64>,
    /// The command that has made the settings in force.
    settings: String,
    is_paused: bool,
    /// The commands and events so far.
    pub transcript: Vec<String>,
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
        machine.start();

        Self {
            machine,
            second,
            second_world: world,
            oracle: Oracle::default(),
            hand_fees: BTreeMap::new(),
            settings: String::new(),
            is_paused: false,
            transcript: Vec::new(),
        }
    }

    fn package(&self) -> &Package {
        self.machine.package.as_ref().unwrap()
    }

    fn note(&mut self, text: &str) {
        let time = debal::clock::date_time(1_000 * self.machine.world.now_s);
        self.transcript.push(format!("{time}: {text}"));
    }

    pub fn take(&mut self, mut step: Step) {
        step.account = self.package().effective(step.account);
        self.note(&format!("{step:?}"));
        self.configure(step.mode, step.rules);
        self.set_paused(step.state.is_paused());

        let before = self.machine.world.clone();
        self.let_time_pass(step.prelude);
        if self.is_paused {
            self.oracle.check_pause(&before, &self.machine.world);
        }
        if step.state.is_stopped() && step.is_killed {
            self.machine.agent.kill();
        } else if step.state.is_stopped() {
            self.machine.stop();
        }

        match step.action {
            Action::DashboardRebalance => _ = self.rebalance_in_dashboard(false),
            Action::DashboardSetFee => self.set_fee(step.fee_ppm),
            Action::DashboardPreview => self.preview(),
            _ => self.run_command(&step),
        }
        let foreign_files = self.package().reclaim_files(&self.machine);

        // A start resolves what a killed command has left in flight.
        if self.machine.agent.is_started() {
            self.machine.world.now_s += Run::INTERVAL_S;
            self.machine.finish_round();
        } else {
            self.machine.resume();
        }
        self.oracle.check_safeguards(&self.machine, &self.hand_fees, &foreign_files);
    }

    fn configure(&mut self, mode: &str, rules: Rules) {
        let rules = match rules {
            Rules::None => "--unset fees.rules",
            Rules::Static => "fees.rules static.conf",
            Rules::Learned => "fees.rules learned-fees.conf",
        };
        let line = format!("set rebalancing.mode {mode} {rules}");
        if std::mem::replace(&mut self.settings, line) == self.settings {
            return;
        }

        self.machine.agent.text(&self.settings);
        // The agent applies a file that has not changed between two polls.
        (0..3).for_each(|_| self.machine.tick(1));
    }

    fn set_paused(&mut self, is_paused: bool) {
        if std::mem::replace(&mut self.is_paused, is_paused) != is_paused {
            // The round ends any payment that the agent has begun.
            self.machine.world.now_s += Run::INTERVAL_S;
            self.machine.agent.request(json!({ "op": "set_rebalancing", "enabled": !is_paused }));
            self.machine.finish_round();
        }
    }

    fn let_time_pass(&mut self, prelude: Prelude) {
        // The settings may have started a payment.
        self.machine.world.now_s += Run::INTERVAL_S;
        self.machine.finish_round();

        match prelude {
            Prelude::Nothing => {}
            Prelude::Customers => {
                self.machine.world.trade(8);
                self.second_world.trade(8);
            }
            Prelude::ChannelReopens => self.reopen_channel(),
            Prelude::FeesAreReleased => {
                for index in std::mem::take(&mut self.hand_fees).into_keys() {
                    let channel = scid(self.machine.world.channels[index].id);
                    self.administer(&json!({ "op": "release_fee", "channel": channel }));
                }
            }
        }

        self.machine.world.now_s += Run::INTERVAL_S;
        self.machine.run_round();
        self.second_world.now_s = self.machine.world.now_s;
        self.second.set_time(self.second_world.now_s);
        self.second.publish(&self.second_world);
    }

    /// Closes the emptiest channel, and opens another with its peer at the node's default rate.
    fn reopen_channel(&mut self) {
        let world = &mut self.machine.world;
        let index = world.widest(Direction::Receive);
        world.close(index);
        self.hand_fees.remove(&index);
        world.now_s += HOUR_S;
        self.machine.run_round();

        let world = &mut self.machine.world;
        world.now_s += HOUR_S;
        world.open(world.channels[index].peer, 5_000_000, 20);
        let is_lnd = !self.machine.node.variables().is_empty();
        world.channels.last_mut().unwrap().fee_ppm = if is_lnd { 1 } else { 10 };
    }

    /// Sends a dashboard's action with the password, and moves the clock until it is answered.
    fn administer(&mut self, action: &Value) -> Value {
        self.note(&format!("dashboard: {action}"));
        let request =
            json!({ "id": 1, "op": "administer", "action": action, "has_password": true });
        let socket = self.machine.agent.path("control.sock");
        let client = debal_web::ControlClient::new(socket);
        let call = async move { client.call_json::<Value>(request, LIMIT).await };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let answer = std::thread::spawn(move || runtime.block_on(call));

        self.tick_until(|_| answer.is_finished());
        let answer = answer.join().unwrap();
        answer.unwrap_or_else(|error| json!({ "error": error.to_string() }))
    }

    fn tick_until(&mut self, mut is_done: impl FnMut(&Machine) -> bool) {
        let started = Instant::now();
        let mut ticked = started;
        while !is_done(&self.machine) {
            assert!(started.elapsed() < LIMIT, "no end: {:#?}", self.transcript.last());
            std::thread::sleep(Duration::from_millis(1));
            if ticked.elapsed() > TICK_EVERY && self.machine.agent.is_started() {
                self.machine.tick(1);
                ticked = Instant::now();
            }
        }
        self.machine.tick(0);
        self.second.collect(&mut self.second_world);
    }

    fn rebalance_in_dashboard(&mut self, must_start: bool) -> Value {
        let world = &self.machine.world;
        let open = world.open_channels().filter(|(_, channel)| channel.peer != NEVER_TARGET);
        let (_, target) = open.min_by_key(|(_, channel)| channel.local_msat).unwrap();
        let answer = self.administer(&json!({
            "op": "run_rebalance", "from": null, "to": scid(target.id), "amount_sat": 300_000,
            "max_ppm": 1_000, "dry_run": false,
        }));

        if must_start && !answer["error"].is_null() {
            self.oracle.report(Violation::HealthyWorkRefused, &answer.to_string());
        }
        answer
    }

    fn set_fee(&mut self, fee_ppm: u64) {
        let open: Vec<usize> = self.machine.world.open_channels().map(|(index, _)| index).collect();
        // Most channels stay with the rules.
        let index = open[fee_ppm as usize % 2];
        let channel = scid(self.machine.world.channels[index].id);
        self.administer(
            &json!({ "op": "set_fee", "channel": channel, "fee_ppm": fee_ppm, "base_fee_msat": 0 }),
        );
        self.hand_fees.insert(index, fee_ppm);
    }

    fn preview(&mut self) {
        self.set_paused(true);
        self.configure("act", Rules::Learned);
        self.machine.world.now_s += Run::INTERVAL_S;
        self.machine.finish_round();
        let preview =
            self.administer(&json!({ "op": "preview_fees", "source": "learned-fees.conf" }));

        let before = self.machine.world.clone();
        self.machine.agent.request(json!({ "op": "set_rebalancing", "enabled": true }));
        self.is_paused = false;
        // A pass sends its fees at once, and no payment can end while the clock stands still.
        self.machine.tick(0);
        self.oracle.check_dashboard_preview(&preview, &before, &self.machine.world);
    }

    fn command(&self, step: &Step) -> Command {
        let package = self.package();
        let is_absent = step.state == AgentState::Absent;
        let node: &dyn Backend = if is_absent { &self.second } else { &*self.machine.node };
        let directory = self.machine.agent.directory();
        let mut command = package.command(step.account);
        command.args(self.words(step));

        let history = if is_absent { "second.db" } else { "first.db" };
        let is_fee_job = step.action.applies_rules() || step.action == Action::Rollback;
        match step.naming {
            Naming::DataDirOption => command.arg("--data-dir").arg(directory),
            Naming::DataDirVariable | Naming::StrayHistory => {
                command.env("DEBAL_DATA_DIR", directory).envs(self.second.variables())
            }
            Naming::MistypedVariable => {
                command.env("DEBAL_DATA_DIR", directory.join("typo")).envs(self.second.variables())
            }
            Naming::InstalledAgent => &mut command,
            Naming::Variables if !node.variables().is_empty() => command.envs(node.variables()),
            Naming::OwnHistory if is_fee_job => {
                command.args(node.options()).args(["--history", history])
            }
            Naming::Variables | Naming::Options | Naming::OwnHistory => {
                command.args(node.options())
            }
        };
        command
    }

    fn words(&self, step: &Step) -> Vec<String> {
        let package = self.package();
        let world =
            if step.state == AgentState::Absent { &self.second_world } else { &self.machine.world };
        let rules = || package.write("job.conf", &static_rules(step.fee_ppm));

        let line = match step.action {
            Action::Rebalance => "rebalance --to-half --max-ppm 1000".to_owned(),
            Action::RingBalance => {
                let ends = [Direction::Send, Direction::Receive].map(|side| world.widest(side));
                let [first, last] = ends.map(|index| world.channels[index].peer);
                let file = package.write("ring.txt", &[first, HUB, last].map(key).join("\n"));
                format!("ring balance {file} --max-ppm 1000")
            }
            Action::FeesApply => format!("fees apply -c {}", rules()),
            Action::FeesApplyLearned => {
                let file =
                    package.write("learned.conf", &self.machine.agent.read("learned-fees.conf"));
                format!("fees apply -c {file}")
            }
            Action::FeesDaemon => format!("fees daemon -c {}", rules()),
            Action::ChargeLnd => format!("charge-lnd -c {}", rules()),
            Action::Rollback => "fees rollback --last-run --execute".to_owned(),
            _ => "limits --restore".to_owned(),
        };
        line.split(' ').map(str::to_owned).collect()
    }

    /// Removes the history that an earlier step has left in the working directory, or leaves one
    /// for the second node.
    fn prepare_directory(&mut self, step: &Step) {
        let home = self.package().home(step.account);
        for name in ["debal-fees.db", "debal-fees.db-wal", "debal-fees.db-shm"] {
            let _ = std::fs::remove_file(home.join(name));
        }

        if step.naming == Naming::StrayHistory {
            let rules = self.package().write("none.conf", "[default]\nstrategy = ignore\n");
            let mut command = self.package().command(step.account);
            command.args(["fees", "apply", "-c", &rules]).envs(self.second.variables());
            assert_eq!(self.execute(command, None).code, Some(0));
        }
    }

    fn run_command(&mut self, step: &Step) {
        self.prepare_directory(step);
        let mut shown = None;
        if step.action == Action::FeesApplyLearned {
            let mut command = self.command(step);
            command.args(["--dry-run", "--json"]);
            shown = serde_json::from_str::<Value>(&self.execute(command, None).out).ok();
        }

        let before = [self.machine.world.clone(), self.second_world.clone()];
        let is_absent = step.state == AgentState::Absent;
        let node: &dyn Backend = if is_absent { &self.second } else { &*self.machine.node };
        step.fault.into_iter().for_each(|fault| node.fail_call(fault));
        let outcome = self.execute(self.command(step), Some(step));

        let after = [&self.machine.world, &self.second_world];
        let situation = Situation::new(step, &before, after, &self.hand_fees);
        self.oracle.check_command(&situation, &outcome, shown.as_ref());
    }

    /// Runs a command, which ends as `step` says.
    fn execute(&mut self, mut command: Command, step: Option<&Step>) -> Outcome {
        let line: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
        self.note(&format!("debal {}", line.join(" ")));
        clock::start_at(&mut command, self.machine.world.now_s);
        let mut streams = [(); 2].map(|()| tempfile::tempfile().unwrap());
        command.stdin(Stdio::null());
        command.stdout(streams[0].try_clone().unwrap()).stderr(streams[1].try_clone().unwrap());
        let mut child = command.spawn().unwrap();

        if let Some(step) = step.filter(|step| step.ending != Ending::Completes) {
            self.end_early(&mut child, step);
        }
        self.tick_until(|_| child.try_wait().unwrap().is_some());
        self.machine.node.clear_faults();
        self.second.clear_faults();

        let [out, err] = streams.each_mut().map(|file| {
            let mut text = String::new();
            file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
            text
        });
        let outcome = Outcome { code: child.wait().unwrap().code(), out, err };
        self.note(&format!("exit {:?}: {}", outcome.code, outcome.err.trim_end()));
        outcome
    }

    fn end_early(&mut self, child: &mut Child, step: &Step) {
        let calls = self.machine.node.calls() + step.after_calls;
        self.tick_until(|machine| {
            machine.node.calls() >= calls || child.try_wait().unwrap().is_some()
        });
        if child.try_wait().unwrap().is_some() {
            return;
        }

        let process = Pid::from_child(child);
        let signal = |signal| kill_process(process, signal).unwrap();
        self.note(&format!("the command is {:?}", step.ending));
        match step.ending {
            Ending::Interrupted => signal(Signal::INT),
            Ending::Killed => signal(Signal::KILL),
            Ending::Suspended if self.machine.agent.is_started() => {
                signal(Signal::STOP);
                // The agent must be able to pay an hour later.
                self.machine.node.clear_faults();
                for _ in 0..2 {
                    self.machine.world.now_s += HOUR_S / 2;
                    self.machine.finish_round();
                }
                self.rebalance_in_dashboard(true);
                signal(Signal::KILL);
            }
            Ending::Suspended | Ending::Completes => {}
        }
    }

    /// Once the faults have stopped, a due fee change and a rebalance must happen.
    pub fn finish(&mut self) {
        self.set_paused(false);
        self.configure("observe", Rules::None);
        self.machine.world.now_s += 2 * DAY_S;
        self.machine.finish_round();
        let answer = self.rebalance_in_dashboard(true);

        // A rule file that no rollback has barred.
        self.machine.agent.write("static.conf", &static_rules(RULES_PPM + 111));
        self.configure("act", Rules::Static);
        self.machine.world.now_s += Run::INTERVAL_S;
        self.machine.finish_round();
        self.oracle.check_recovery(&self.machine.world, &self.hand_fees, RULES_PPM + 111, &answer);
        self.oracle.check_books(&self.machine);
    }
}

fn static_rules(fee_ppm: u64) -> String {
    format!("[default]\nstrategy = static\nfee_ppm = {fee_ppm}\n")
}
