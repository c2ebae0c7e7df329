//! The operator's commands, in each way to name the node.

use super::clock;
use super::operator::{Operator, static_rules};
use super::package::Account;
use super::safeguards::{Outcome, Situation};
use super::steps::{Action, AgentState, Naming, Step};
use super::world::{Backend as _, Direction, HUB, key};
use rustix::process::Pid;
use serde_json::Value;
use std::io::{Read as _, Seek as _};
use std::process::{Child, Command, Stdio};

/// Kills a command that a failed step leaves behind.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Operator {
    fn command(&self, step: &Step) -> Command {
        let package = self.package();
        let is_absent = step.state == AgentState::Absent;
        let node = self.node(step.state);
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
        let rules = || package.write("job.conf", &static_rules(step.fee_ppm()));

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

    /// Another account's command works by itself, and the agent learns of it only at a pass.
    fn uses_agent(&self, step: &Step) -> bool {
        self.package().effective(step.account) != Account::Other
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
            assert_eq!(self.execute(command).code, Some(0));
        }
    }

    pub fn run_command(&mut self, step: &Step) {
        self.prepare_directory(step);
        let mut shown = None;
        if step.action == Action::FeesApplyLearned {
            let mut command = self.command(step);
            command.args(["--dry-run", "--json"]);
            shown = serde_json::from_str::<Value>(&self.execute(command).out).ok();
        }

        let before = [self.machine.world.clone(), self.second_world.clone()];
        self.arm(step);
        let outcome = self.execute(self.command(step));

        let after = [&self.machine.world, &self.second_world];
        let situation = Situation::new(step, &before, after, &self.hand_fees);
        self.oracle.check_command(&situation, &outcome, shown.as_ref());
        if step.state.is_started() && !outcome.was_disturbed && self.uses_agent(step) {
            self.check_views_at_once(&before[0]);
        }
    }

    fn execute(&mut self, mut command: Command) -> Outcome {
        let line: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
        self.note(&format!("debal {}", line.join(" ")));
        clock::start_at(&mut command, self.machine.world.now_s);
        let mut streams = [(); 2].map(|()| tempfile::tempfile().unwrap());
        command.stdin(Stdio::null());
        command.stdout(streams[0].try_clone().unwrap()).stderr(streams[1].try_clone().unwrap());
        let mut child = Running(command.spawn().unwrap());

        let process = Pid::from_child(&child.0);
        self.tick_until(Some(process), || child.0.try_wait().unwrap().is_some());

        let [out, err] = streams.each_mut().map(|file| {
            let mut text = String::new();
            file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
            text
        });
        let code = child.0.wait().unwrap().code();
        let outcome = Outcome { code, out, err, was_disturbed: self.struck.is_some() };
        self.note(&format!("exit {:?}: {}", outcome.code, outcome.err.trim_end()));
        outcome
    }
}
