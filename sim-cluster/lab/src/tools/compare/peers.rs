//! Finds the other solvers (peers), and runs each as a process on an instance file.
//!
//! A missing peer is reported with the command that installs it.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use debal_plan::solver::charge::ChargeProblem;
use debal_plan::solver::simplex::Problem;

use super::Failure;

/// The driver programs for the peers, which are written next to the instances.
const SOURCES: [(&str, &str); 5] = [
    ("lemon.cpp", include_str!("peers/lemon.cpp")),
    ("shared.py", include_str!("peers/shared.py")),
    ("highs.py", include_str!("peers/highs.py")),
    ("or_tools.py", include_str!("peers/or_tools.py")),
    ("javascript.js", include_str!("peers/javascript.js")),
];

/// One other solver.
#[derive(Debug)]
pub struct Peer {
    /// The solver's name.
    pub name: &'static str,
    /// The installed version.
    pub version: String,
    /// The command that starts the driver.
    command: Vec<OsString>,
}

/// The installed peers, and their temporary directory.
#[derive(Debug)]
pub struct Peers {
    /// The installed peers.
    pub found: Vec<Peer>,
    /// The name and the installation command of each missing peer.
    pub missing: Vec<(&'static str, &'static str)>,
    directory: PathBuf,
}

/// A solver's result.
#[derive(Debug, Clone, Default)]
pub struct Answer {
    /// The time for solving, without reading and building the instance.
    pub seconds: f64,
    /// The best objective, in the integer costs of the instance file (see `write_charged`).
    pub objective: Option<f64>,
    /// The proven lower bound, in the same unit.
    pub bound: Option<f64>,
    /// Whether the solver reports its result as optimal.
    pub is_optimal: bool,
    /// Whether the solver's flow runs around a cycle in order to reach a link's minimum amount.
    /// Such a flow is not a valid plan.
    pub has_cycle: bool,
}

impl Answer {
    /// The objective, or `None` if the solver found no valid plan.
    pub fn plan_cost(&self) -> Option<f64> {
        self.objective.filter(|_| !self.has_cycle)
    }
}

impl Peers {
    /// Looks for every peer, and compiles LEMON's driver.
    pub fn find() -> Result<Peers, Failure> {
        let directory = std::env::temp_dir().join(format!("debal-compare-{}", std::process::id()));
        std::fs::create_dir_all(&directory)?;
        for (name, text) in SOURCES {
            std::fs::write(directory.join(name), text)?;
        }

        let mut peers = Peers { found: Vec::new(), missing: Vec::new(), directory };
        let lemon = peers.directory.join("lemon");
        let compile = Command::new("c++")
            .args(["-O3", "-DNDEBUG", "-o"])
            .arg(&lemon)
            .arg(peers.directory.join("lemon.cpp"))
            .stderr(Stdio::null())
            .status();
        let command = match compile {
            Ok(status) if status.success() => vec![lemon.into_os_string()],
            _ => Vec::new(),
        };
        peers.probe("LEMON", command, "apt install g++ liblemon-dev");
        for (name, program, file, hint) in [
            ("HiGHS", "python3", "highs.py", "pip install highspy"),
            ("OR-tools", "python3", "or_tools.py", "pip install ortools numpy"),
            ("javascript", "node", "javascript.js", "npm install -g javascript-lp-solver"),
        ] {
            let script = peers.directory.join(file).into_os_string();
            peers.probe(name, vec![program.into(), script], hint);
        }
        Ok(peers)
    }

    /// The path of an instance file in the temporary directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Asks a peer for its version, and lists it as found or as missing.
    fn probe(&mut self, name: &'static str, command: Vec<OsString>, hint: &'static str) {
        let peer = Peer { name, version: String::new(), command };
        let output = peer.run(&["version".as_ref()], Duration::from_secs(60));
        let version = output.as_deref().and_then(|text| text.trim().strip_prefix("version "));
        match version {
            Some(version) => {
                self.found.push(Peer { version: version.to_owned(), ..peer });
            }
            None => self.missing.push((name, hint)),
        }
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        // If this fails, the system cleans its temporary directory later.
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

impl Peer {
    /// Solves the instance in `file`; `kind` is `flow` or `charge`. Returns `None` if the peer
    /// gives no answer within the limit, plus some time for reading and building the instance.
    pub fn solve(&self, kind: &str, file: &Path, limit_seconds: u64) -> Option<Answer> {
        let limit = limit_seconds.to_string();
        let timeout = Duration::from_secs(limit_seconds * 10 + 60);
        let args: Vec<&std::ffi::OsStr> = match self.name {
            "LEMON" => vec![file.as_os_str()],
            _ => vec![kind.as_ref(), file.as_os_str(), limit.as_ref()],
        };
        let text = self.run(&args, timeout)?;

        let words: Vec<&str> = text.split_whitespace().collect();
        let value_after = |key: &str| {
            let position = words.iter().position(|word| *word == key)?;
            words.get(position + 1).copied()
        };
        let number = |key: &str| value_after(key)?.parse::<f64>().ok();

        let status = value_after("status").unwrap_or("ok");
        Some(Answer {
            seconds: number("seconds")?,
            objective: number("objective"),
            bound: number("bound"),
            is_optimal: status == "ok",
            has_cycle: status == "cycle",
        })
    }

    /// The peer's output. `None` if it cannot be started, fails, or exceeds `limit`.
    fn run(&self, args: &[&std::ffi::OsStr], limit: Duration) -> Option<String> {
        let (program, driver_args) = self.command.split_first()?;
        let mut command = Command::new(program);
        command.args(driver_args).args(args).stdin(Stdio::null());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().ok()?;

        if !ends_within(&mut child, limit) {
            return None;
        }
        let output = child.wait_with_output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Waits for the process to exit. At the limit, kills it and returns `false`.
fn ends_within(child: &mut Child, limit: Duration) -> bool {
    let start = Instant::now();
    while start.elapsed() < limit {
        match child.try_wait() {
            Ok(Some(_)) => return true,
            // A peer prints only one line, so it cannot block on the pipe.
            Ok(None) => std::thread::sleep(Duration::from_millis(5)),
            Err(_) => return false,
        }
    }
    let _ = child.kill();
    let _ = child.wait();
    false
}

/// Writes a flow problem as DIMACS `min`.
pub fn write_flow(path: &Path, problem: &Problem) -> Result<(), Failure> {
    let mut file = std::io::BufWriter::new(std::fs::File::create(path)?);
    writeln!(file, "p min {} {}", problem.nodes, problem.arcs.len())?;
    for (node, supply) in problem.supplies.iter().enumerate().filter(|(_, s)| **s != 0) {
        writeln!(file, "n {} {supply}", node + 1)?;
    }
    for arc in &problem.arcs {
        let tail = arc.tail + 1;
        let head = arc.head + 1;
        writeln!(file, "a {tail} {head} 0 {} {}", arc.capacity, arc.cost)?;
    }
    Ok(file.flush()?)
}

/// Writes a fixed-charge problem in the same format, with each arc's fixed charge and minimum as
/// two more columns. Costs are scaled by `10^places`.
pub fn write_charged(path: &Path, problem: &ChargeProblem, places: u32) -> Result<(), Failure> {
    let mut file = std::io::BufWriter::new(std::fs::File::create(path)?);
    writeln!(file, "c scale {}", 10u64.pow(places))?;
    writeln!(file, "p charge {} {}", problem.supplies.len(), problem.links.len())?;
    for (node, supply) in problem.supplies.iter().enumerate().filter(|(_, s)| **s != 0) {
        writeln!(file, "n {} {supply}", node + 1)?;
    }

    for link in &problem.links {
        let tail = link.tail + 1;
        let head = link.head + 1;
        let unit = link.unit_cost;
        let fixed = link.fixed_cost;
        let minimum = link.minimum;
        writeln!(file, "a {tail} {head} 0 {} {unit} {fixed} {minimum}", link.capacity)?;
    }
    Ok(file.flush()?)
}
