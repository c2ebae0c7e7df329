//! The operator's machine: the `debal` process, its data directory, its node and its clock.

use super::cln::Cln;
use super::clock::{self, Clock};
use super::lnd::Lnd;
use super::package::{Package, share};
use super::webhook::Webhook;
use super::world::{Backend, Business, OWN_NODE, World};
use crate::common::{Agent, CURRENT_PROGRAM};
use debal_test_support::wait_for;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Longer than each pause within a round, and shorter than each timeout.
pub const TICK_S: u64 = 4;
/// The notifier polls the status within this time.
const NOTIFIED_WITHIN_S: u64 = 31;
const TICKS_MAX: usize = 400;
/// The most ticks in a row that may each start a pass, while no funds move.
const IDLE_PASSES_MAX: usize = 15;
const REPEAT_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Implementation {
    Lnd,
    Cln,
}

/// The space on the agent's disk. A limit on the size of its files stands for it, because mounting
/// a small disk would need root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disk {
    Free,
    /// Only small files can be written.
    AlmostFull,
    Full,
}

pub type Backup = BTreeMap<PathBuf, Vec<u8>>;

pub struct Machine {
    pub implementation: Implementation,
    pub agent: Agent,
    pub world: World,
    pub node: Box<dyn Backend>,
    pub webhook: Webhook,
    /// Set if the agent runs as a package's does.
    pub package: Option<Package>,
    pub clock: Clock,
    /// Whether a round lasts until its notifications are sent, which doubles its cost.
    pub awaits_notifier: bool,
}

impl Machine {
    pub fn new(implementation: Implementation, world: World) -> Self {
        let clock = Clock::new();
        let node = clock.runtime.block_on(async {
            match implementation {
                Implementation::Lnd => Box::new(Lnd::start(OWN_NODE).await) as Box<dyn Backend>,
                Implementation::Cln => Box::new(Cln::start()),
            }
        });
        let webhook = clock.runtime.block_on(Webhook::start());
        let mut agent = Agent::new();
        if let Some(program) = std::env::var_os("DEBAL_SOAK_BIN") {
            agent.program = program.into();
        }

        let machine = Self {
            implementation,
            agent,
            world,
            node,
            webhook,
            package: None,
            clock,
            awaits_notifier: true,
        };
        machine.install();
        machine
    }

    /// The files of the data directory, without the test's log.
    pub fn files(&self) -> Vec<PathBuf> {
        let mut files = Vec::new();
        let mut directories = vec![self.agent.directory().to_owned()];
        while let Some(directory) = directories.pop() {
            for path in directory.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    directories.push(path);
                } else if path.is_file() && !path.ends_with("log") {
                    files.push(path);
                }
            }
        }
        files
    }

    fn erase(&self) {
        self.files().iter().for_each(|path| std::fs::remove_file(path).unwrap());
    }

    /// Replaces the data directory with that of `debal init`.
    pub fn install(&self) {
        self.erase();
        self.agent.text("init --data-dir .");
        let settings = match self.world.business {
            Business::Router => "set rebalancing.mode act fees.rules learned-fees.conf",
            Business::LosingRouter => "set rebalancing.mode act rebalancing.enforce_target true",
            Business::Shop | Business::Payer => "set rebalancing.mode observe",
        };
        let node = self.node.settings();
        let arguments: Vec<&str> =
            settings.split(' ').chain(node.iter().map(String::as_str)).collect();
        self.agent.text(&arguments);

        let webhook = format!("\n[tell.webhook]\nurl = {:?}\n", self.webhook.url);
        self.agent.write("debal.toml", &(self.agent.read("debal.toml") + &webhook));
    }

    pub fn declare_role(&self) {
        let output = self.agent.run(match self.world.business {
            Business::Shop => "set policy.role receiver",
            Business::Payer => "set policy.role payer",
            Business::Router | Business::LosingRouter => "set policy.role router",
        });
        // An earlier release lacks this setting.
        assert!(output.status.success() || self.agent.program != Path::new(CURRENT_PROGRAM));
    }

    pub fn backup(&self) -> Backup {
        let with_content = |path: PathBuf| (path.clone(), std::fs::read(path).unwrap());
        self.files().into_iter().map(with_content).collect()
    }

    pub fn restore(&self, backup: &Backup) {
        self.erase();
        for (path, content) in backup {
            std::fs::write(path, content).unwrap();
            std::fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
        }
    }

    pub fn start(&mut self) {
        self.node.publish(&self.world);
        self.resume();
    }

    /// Starts the agent on the node as it is, which may have a payment in flight.
    pub fn resume(&mut self) {
        self.launch(Disk::Free);
        self.finish_round();
    }

    /// Starts the agent's process, and returns when it waits or has ended.
    pub fn launch(&mut self, disk: Disk) {
        self.tick(0);
        let mut command = self.limit_command(disk);
        // A write beyond the limit then fails, instead of ending the process.
        command.args(["env", "--ignore-signal=XFSZ"]);
        self.clock.control(&mut command, &self.agent.program);
        command.arg("agent").stdin(Stdio::null()).env("DEBAL_DATA_DIR", self.agent.directory());
        command.env("DEBAL_METRICS_LISTEN", self.agent.metrics_address.to_string());

        self.agent.spawn(command);
        self.clock.wait_until_idle(self.agent.pid());
    }

    fn limit_command(&self, disk: Disk) -> Command {
        let mut command = debal_test_support::command("prlimit", self.agent.directory());
        self.package.iter().for_each(|package| package.as_agent(&mut command));
        command.arg(match disk {
            Disk::Free => "--fsize=unlimited:",
            Disk::AlmostFull => "--fsize=4096:",
            Disk::Full => "--fsize=0:",
        });
        command
    }

    /// Changes the space that the running agent has.
    pub fn set_disk(&self, disk: Disk) {
        let process = self.agent.pid().as_raw_nonzero();
        let output = self.limit_command(disk).arg(format!("--pid={process}")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    pub fn stop(&mut self) {
        self.agent.signal(Signal::TERM);
        (0..4).for_each(|_| self.tick(TICK_S));
        assert!(self.agent.wait_for_exit().success());
    }

    /// The node is down for a minute.
    pub fn restart_node(&mut self) {
        let runtime = self.clock.runtime.handle().clone();
        let _context = runtime.enter();
        self.node.set_running(false);
        (0..3).for_each(|_| self.tick(20));
        self.node.set_running(true);
        self.package.iter().for_each(|_| share(self.node.directory()));
    }

    pub fn tick(&mut self, seconds: u64) {
        self.world.now_s += seconds;
        self.node.set_time(self.world.now_s);
        self.clock.set(self.world.now_s, self.agent.is_started().then(|| self.agent.pid()));
        self.node.collect(&mut self.world);
    }

    /// Publishes the world to the node, and runs the agent. The world's time must have advanced by
    /// at least the agent's interval.
    pub fn run_round(&mut self) {
        self.node.publish(&self.world);
        self.finish_round();
    }

    /// Moves the clock until a pass has read the world, and neither a pass nor a payment follows.
    pub fn finish_round(&mut self) {
        let since_ms = 1_000 * self.world.now_s;
        let mut is_notified = !self.awaits_notifier;
        let mut idle_passes = 0;
        self.tick(0);
        for _ in 0..TICKS_MAX {
            let before_ms = 1_000 * self.world.now_s;
            let flows = self.world.flows.len();
            self.tick(TICK_S);
            let passed_ms = self.status()["looked_unix_ms"].as_u64().unwrap_or(0);
            let is_paying = self.is_paying();

            let is_idle = passed_ms > before_ms && !is_paying && flows == self.world.flows.len();
            idle_passes = if is_idle { idle_passes + 1 } else { 0 };
            assert!(idle_passes <= IDLE_PASSES_MAX, "passes repeat although nothing changes");

            if is_paying || !(since_ms..=before_ms).contains(&passed_ms) {
                continue;
            }
            if std::mem::replace(&mut is_notified, true) {
                return;
            }
            self.tick(NOTIFIED_WITHIN_S);
        }
        panic!("the round does not end: {}", self.status());
    }

    /// The result of a request that only reads; null for a refusal. A request that finds the queue
    /// locked pauses on the agent's clock, which stands still, so it is sent again.
    pub fn query(&self, request: Value) -> Value {
        let answer = || self.agent.try_exchange(request.clone(), REPEAT_AFTER).ok();
        wait_for(&request.to_string(), self.agent.limit, answer)["ok"].take()
    }

    pub fn is_paying(&self) -> bool {
        self.query(json!({ "op": "audit" }))["open_transfers"] != json!([])
    }

    pub fn status(&self) -> Value {
        self.query(json!({ "op": "status" }))
    }

    pub fn warning_ids(&self) -> Vec<String> {
        let status = self.status();
        let warnings = status["capacity_warnings"].as_array().unwrap().iter();
        warnings.map(|warning| warning["id"].as_str().unwrap().to_owned()).collect()
    }

    /// The JSON of a command that reads the data directory.
    pub fn export(&self, line: &str) -> Value {
        let mut command = self.agent.command();
        self.package.iter().for_each(|package| package.as_agent(&mut command));
        clock::start_at(&mut command, self.world.now_s);
        let output = command.args(line.split(' ')).arg("--json").output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The output of `debal profit` for the node's whole history.
    pub fn profit(&self) -> Value {
        self.export("profit --days 1000 --by node")[0].take()
    }

    /// The agent's memory, its CPU time since its start, and the size of its directory.
    pub fn resources(&self) -> String {
        let process = self.agent.pid().as_raw_nonzero();
        let read = |name| std::fs::read_to_string(format!("/proc/{process}/{name}")).unwrap();
        let status = read("status");
        let memory = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap().trim();
        // The times in user and in kernel mode, in hundredths of a second.
        let cpu: u64 = read("stat").split(' ').skip(13).take(2).flat_map(str::parse::<u64>).sum();
        let bytes: u64 =
            self.files().iter().flat_map(std::fs::metadata).map(|file| file.len()).sum();
        format!("{memory} of memory, {} ms of CPU, {} kB of files", 10 * cpu, bytes / 1_024)
    }
}
