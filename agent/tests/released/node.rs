//! One operator's directory and agent, driven only through the command line and the sockets.

use super::snapshot::{Facts, Snapshot, TIMEOUT, add_fields, output_facts};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub struct Node {
    pub program: PathBuf,
    directory: tempfile::TempDir,
    agent: Option<Child>,
    metrics: Option<SocketAddr>,
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(agent) = &mut self.agent {
            // It may have exited already.
            let _ = agent.kill();
            let _ = agent.wait();
        }
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.path("log")).unwrap_or_default();
            println!("log of {}:\n{log}", self.program.display());
        }
    }
}

pub fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

pub fn free_address() -> SocketAddr {
    ([127, 0, 0, 1], debal_ports::reserve().unwrap()).into()
}

pub fn current_program() -> PathBuf {
    env!("CARGO_BIN_EXE_debal").into()
}

impl Node {
    pub fn new() -> Self {
        Self::running(current_program())
    }

    pub fn running(program: PathBuf) -> Self {
        Self { program, directory: tempfile::tempdir().unwrap(), agent: None, metrics: None }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    /// `debal`, cut off from the user's own agent, node and settings.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(self.directory.path()).stdin(Stdio::null()).env_clear();
        command.env("HOME", self.directory.path()).env("DEBAL_DATA_DIR", self.directory.path());
        command
    }

    pub fn run(&self, line: &str) -> Output {
        self.command().arg("--json").args(line.split_whitespace()).output().unwrap()
    }

    pub fn json(&self, line: &str) -> Value {
        let output = self.run(line);
        assert!(output.status.success(), "debal {line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Repeats a command until its output is as wanted.
    pub fn until(&self, line: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let started = Instant::now();
        loop {
            let output = self.run(line);
            let json = serde_json::from_slice(&output.stdout).unwrap_or_default();
            if output.status.success() && wanted(&json) {
                return json;
            }
            assert!(started.elapsed() < TIMEOUT, "debal {line}: {output:?}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Starts the agent with `debal.toml` and waits until it answers.
    pub fn start(&mut self) {
        let metrics = format!("metrics_listen={}", self.metrics.insert(free_address()));
        let log = std::fs::File::options().create(true).append(true).open(self.path("log"));
        let mut command = self.command();
        command.args(["agent", "--config", "debal.toml", "--set", &metrics]);
        self.agent = Some(command.stdout(Stdio::null()).stderr(log.unwrap()).spawn().unwrap());
        self.until("status", |_| true);
    }

    pub fn stop(&mut self) {
        self.json("stop");
        assert!(self.agent.take().unwrap().wait().unwrap().success());
    }

    /// Runs a command once and checks its output.
    pub fn check(&self, snapshot: &mut Snapshot, line: &str) -> Value {
        self.check_as(snapshot, line, line)
    }

    /// The same for a command line with parts that differ from run to run.
    pub fn check_as(&self, snapshot: &mut Snapshot, subject: &str, line: &str) -> Value {
        let output = self.run(line);
        snapshot.check(subject, output_facts(&output));
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// Checks the output of commands that only read.
    pub fn poll(&self, snapshot: &mut Snapshot, lines: &[&str]) {
        for line in lines {
            snapshot.poll(line, || output_facts(&self.run(line)));
        }
    }

    /// Checks that each CSV column keeps its name and position.
    pub fn check_columns(&self, snapshot: &mut Snapshot, commands: &[&str]) {
        for name in commands {
            let output = self.command().args([name, "--csv"]).output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            let columns = text.lines().next().unwrap_or_default().split(',').zip(1..);
            let facts = columns.map(|(column, at)| format!("{at:02}={}", column.replace(' ', "+")));
            snapshot.check(&format!("{name} --csv"), facts.collect());
        }
    }

    /// Checks the answer to a request on the control socket, given as its JSON fields.
    pub fn poll_socket(&self, snapshot: &mut Snapshot, op: &str, fields: &str) {
        snapshot.poll(&format!("socket {op}"), || {
            let mut socket = UnixStream::connect(self.path("control.sock")).unwrap();
            writeln!(socket, r#"{{"id":1,"op":"{op}"{fields}}}"#).unwrap();
            let answer = BufReader::new(socket).lines().next().unwrap().unwrap();
            let mut facts = Facts::new();
            add_fields("", &serde_json::from_str(&answer).unwrap(), &mut facts);
            facts
        });
    }

    pub fn poll_metrics(&self, snapshot: &mut Snapshot) {
        snapshot.poll("metrics", || {
            let mut stream = TcpStream::connect(self.metrics.unwrap()).unwrap();
            stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").unwrap();
            std::io::read_to_string(stream).unwrap().lines().flat_map(metric_facts).collect()
        });
    }
}

/// `name:type` for a metric, and `name{label}` or `name{label=value}` for each of its labels.
fn metric_facts(line: &str) -> Vec<String> {
    /// Labels whose values do not depend on timing or on the node.
    const FIXED: [&str; 6] = ["end", "kind", "origin", "way", "what", "window"];
    if let Some(declared) = line.strip_prefix("# TYPE ") {
        return vec![declared.replace(' ', ":")];
    }
    let Some((name, rest)) = line.split_once('{').filter(|_| !line.starts_with('#')) else {
        return Vec::new();
    };
    let labels = rest.split_once('}').unwrap().0.split(',').filter_map(|pair| pair.split_once('='));
    let fact = |(label, value): (&str, &str)| match FIXED.contains(&label) {
        true => format!("{name}{{{label}={}}}", value.trim_matches('"')),
        false => format!("{name}{{{label}}}"),
    };
    labels.map(fact).collect()
}

/// Makes the nodes the founding members of a network and returns their identities. Each has the
/// `debal.toml` that `settings` gives for its index, and connects to those before it.
pub fn found(nodes: &[Node], options: &str, settings: impl Fn(usize) -> String) -> Vec<String> {
    let network = format!("--network test --genesis-unix-ms {} {options}", now().as_millis());
    let (mut identities, mut peers, mut members) = (Vec::new(), String::new(), String::new());
    for (index, node) in nodes.iter().enumerate() {
        let identity = node.json("init")["node"].as_str().unwrap().to_owned();
        let address = format!("/ip4/127.0.0.1/tcp/{}", free_address().port());
        let head = format!("listen = [\"{address}\"]\nbootstrap = [{peers}]\n");
        node.write("debal.toml", &(head + &settings(index)));
        peers += &format!("{{ node = \"{identity}\", address = \"{address}\" }}, ");
        let signer = if options.contains("--htlc") { "--config debal.toml" } else { "" };
        members += &format!("{}\n", node.json(&format!("member {network} {signer}")));
        identities.push(identity);
    }
    for node in nodes {
        node.write("members", &members);
        node.json(&format!("genesis members {network}"));
    }
    identities
}
