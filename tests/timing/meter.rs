//! Reads the CPU time and memory of processes from Linux's `/proc`.

use crate::common::Agent;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Linux reports CPU time in ticks of this length on every architecture.
const TICK_S: f64 = 0.01;
/// An agent has finished its work once it uses at most two ticks in this time.
const QUIET: Duration = Duration::from_millis(1_500);

#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub cpu_s: f64,
    /// The peak of a command, or the resident memory of an agent afterwards.
    pub memory_mb: f64,
}

/// The sum of a user time and the system time after it, by their place after the process's name.
fn cpu_s(process: &str, field: usize) -> f64 {
    let text = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    let fields = text.rsplit_once(") ").unwrap().1.split(' ');
    fields.skip(field).take(2).map(|ticks| ticks.parse::<f64>().unwrap() * TICK_S).sum()
}

fn memory_mb(process: &str, field: &str) -> Option<f64> {
    let text = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(field))?;
    Some(value.trim().strip_suffix(" kB")?.parse::<f64>().ok()? / 1_024.0)
}

fn agent_cpu_s(agent: &Agent) -> f64 {
    cpu_s(&agent.pid().as_raw_nonzero().to_string(), 11)
}

/// The mean usage of some runs of a command. Its exit code must be 0, or report a finding.
pub fn of_command(command: &mut Command, runs: u32) -> Usage {
    let children_s = || cpu_s("self", 13);
    let before_s = children_s();
    let mut peak_mb = 0.0;

    for _ in 0..runs {
        let errors = tempfile::NamedTempFile::new().unwrap();
        let mut child = command.stdout(Stdio::null()).stderr(errors.reopen().unwrap()).spawn();
        let child = child.as_mut().unwrap();
        // The kernel's own peak of an ended child includes the memory of its parent.
        let status = loop {
            std::thread::sleep(Duration::from_millis(2));
            peak_mb = memory_mb(&child.id().to_string(), "VmHWM:").unwrap_or(0.0).max(peak_mb);
            if let Some(status) = child.try_wait().unwrap() {
                break status;
            }
        };

        let errors = std::fs::read_to_string(errors.path()).unwrap();
        let is_partial = status.code() == Some(4);
        let is_finding = is_partial || (status.code() == Some(1) && errors.is_empty());
        assert!(status.success() || is_finding, "{command:?}: {status}: {errors}");
    }
    Usage { cpu_s: (children_s() - before_s) / f64::from(runs), memory_mb: peak_mb }
}

/// The agent's usage since its start, once it has finished its work.
pub fn since_start(agent: &Agent) -> Usage {
    let mut used_s = f64::MIN;
    while agent_cpu_s(agent) - used_s > 2.5 * TICK_S {
        used_s = agent_cpu_s(agent);
        std::thread::sleep(QUIET);
    }

    let process = agent.pid().as_raw_nonzero().to_string();
    Usage { cpu_s: used_s, memory_mb: memory_mb(&process, "VmRSS:").unwrap() }
}

/// The agent's usage for all that `cause` makes it do.
pub fn of_agent(agent: &Agent, cause: impl FnOnce()) -> Usage {
    let before_s = agent_cpu_s(agent);
    cause();
    let after = since_start(agent);
    Usage { cpu_s: after.cpu_s - before_s, ..after }
}
