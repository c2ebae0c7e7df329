//! One operator's directory and agent process, driven through the command line and the sockets.

// Each test program uses a part of this module.
#![allow(dead_code)]

pub mod plugins;
pub mod released;

use debal_test_support::wait_for;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub const CURRENT_PROGRAM: &str = env!("CARGO_BIN_EXE_debal");

/// The released `debal` that `DEBAL_OLD_BIN` names.
pub fn old_program() -> PathBuf {
    let path = std::env::var_os("DEBAL_OLD_BIN").expect("DEBAL_OLD_BIN is set");
    std::fs::canonicalize(path).expect("DEBAL_OLD_BIN is the absolute path of a file")
}

pub fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

pub fn now_s() -> u64 {
    unix_time().as_secs()
}

/// The path of libfaketime, for `LD_PRELOAD`.
pub fn faketime_library() -> String {
    format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH)
}

/// Joins wrapped text, so that a phrase is found wherever its lines were broken.
pub fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
pub fn assert_fits_80_columns(text: &str) {
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
}

/// Posts JSON to the dashboard's API, and returns the whole response.
pub fn post(address: SocketAddr, route: &str, cookie: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    let request = format!(
        "POST /api/{route} HTTP/1.1\r\nHost: {address}\r\nOrigin: http://{address}\r\n\
         Cookie: {cookie}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).unwrap();

    let mut response = Vec::new();
    // The server may reset a connection whose body it has not read.
    let _ = stream.read_to_end(&mut response);
    String::from_utf8(response).unwrap()
}

/// Logs in to the dashboard, and returns the session's cookie.
pub fn log_in(address: SocketAddr, password: &str) -> String {
    let response = post(address, "enter", "", &json!({ "password": password }).to_string());
    let header = response.lines().find_map(|line| line.strip_prefix("set-cookie: "));
    header.expect(&response).split(';').next().unwrap().to_owned()
}

pub fn free_address() -> SocketAddr {
    ([127, 0, 0, 1], debal_lightning::ports::reserve().unwrap()).into()
}

/// The arguments of a command: a list, or one line that is split at spaces.
pub trait Arguments {
    fn to_list(&self) -> Vec<&str>;
}

impl Arguments for str {
    fn to_list(&self) -> Vec<&str> {
        self.split_whitespace().collect()
    }
}

impl Arguments for String {
    fn to_list(&self) -> Vec<&str> {
        self.as_str().to_list()
    }
}

impl Arguments for [&str] {
    fn to_list(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl<const N: usize> Arguments for [&str; N] {
    fn to_list(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl Arguments for Vec<&str> {
    fn to_list(&self) -> Vec<&str> {
        self.clone()
    }
}

/// An agent's directory and process. Dropping it kills the process, and prints the log if the test
/// has failed.
pub struct Agent {
    pub program: PathBuf,
    /// Variables for the agent process, but not for commands.
    pub environment: Vec<(&'static str, String)>,
    /// The longest wait for one condition, on a busy machine.
    pub limit: Duration,
    pub metrics_address: SocketAddr,
    process: Option<Child>,
    directory: tempfile::TempDir,
}

impl Drop for Agent {
    fn drop(&mut self) {
        let exit = self.process.as_mut().and_then(|process| process.try_wait().ok()?);
        self.kill();
        if std::thread::panicking() {
            let program = self.program.display();
            println!("--- {program} in {}\n{}", self.directory().display(), self.log());
            // A signal leaves nothing in the log.
            exit.inspect(|status| println!("--- it had ended with {status}"));
        }
    }
}

impl Agent {
    /// Creates an empty directory, without starting the agent.
    pub fn new() -> Self {
        Self::with_limit(Duration::from_secs(90))
    }

    pub fn with_limit(limit: Duration) -> Self {
        Self {
            program: CURRENT_PROGRAM.into(),
            environment: Vec::new(),
            limit,
            metrics_address: free_address(),
            process: None,
            directory: tempfile::tempdir().unwrap(),
        }
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory().join(name)
    }

    /// Locks the node's payment journal, as a running `debal rebalance` does.
    pub fn lock_payment_journal(&self) -> File {
        let key = self.until("status", |status| status["node"].is_string())["node"].take();
        let directory = self.path("rebalance").join(&key.as_str().unwrap()[..16]);
        std::fs::create_dir_all(&directory).unwrap();

        let lock = File::create(directory.join("lock")).unwrap();
        lock.lock().unwrap();
        lock
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    /// Replaces a text that `debal.toml` must contain.
    #[track_caller]
    pub fn edit_config(&self, old: &str, new: &str) {
        let text = self.read("debal.toml");
        assert!(text.contains(old), "{text}");
        self.write("debal.toml", &text.replace(old, new));
    }

    /// The log of all runs.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    /// `debal`, isolated from the user's own agent, node and settings.
    pub fn command(&self) -> Command {
        let mut command = debal_test_support::command(&self.program, self.directory());
        command.stdin(Stdio::null()).env("DEBAL_DATA_DIR", self.directory());
        command
    }

    /// Starts the agent with `debal.toml`, and waits until it responds.
    pub fn start(&mut self) {
        self.start_with(&[]);
    }

    /// Like [`Self::start`], with `KEY=VALUE` settings.
    pub fn start_with(&mut self, settings: &[&str]) {
        self.spawn_agent(settings);
        self.until("status", |_| true);
    }

    /// Starts the agent without waiting for it.
    pub fn spawn_agent(&mut self, settings: &[&str]) {
        let mut command = self.command();
        // The data directory defaults to that of the configuration file.
        command.env_remove("DEBAL_DATA_DIR").envs(self.environment.clone());
        command.env("DEBAL_METRICS_LISTEN", self.metrics_address.to_string());
        command.arg("agent").arg("--config").arg(self.path("debal.toml"));
        command.args(settings.iter().flat_map(|setting| ["--set", setting]));
        self.spawn(command);
    }

    /// Runs `command` as the agent process.
    pub fn spawn(&mut self, mut command: Command) {
        assert!(self.process.is_none(), "the agent is already running");
        let log = File::options().create(true).append(true).open(self.path("log")).unwrap();
        self.process = Some(command.stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// The exit status of a process that has ended by itself. It then counts as stopped.
    pub fn take_exit(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.try_wait().unwrap()?;
        self.process = None;
        Some(status)
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(self.process.as_ref().unwrap())
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let process = self.process.as_mut().unwrap();
        let status = wait_for("the agent to exit", self.limit, || process.try_wait().unwrap());
        self.process = None;
        status
    }

    /// Stops the agent with `debal stop`.
    pub fn stop(&mut self) {
        self.text("stop");
        assert!(self.wait_for_exit().success());
    }

    /// Kills the agent with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    pub fn run(&self, arguments: &(impl Arguments + ?Sized)) -> Output {
        self.command().args(arguments.to_list()).output().unwrap()
    }

    pub fn run_json(&self, arguments: &(impl Arguments + ?Sized)) -> Output {
        self.command().arg("--json").args(arguments.to_list()).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn text(&self, arguments: &(impl Arguments + ?Sized)) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{:?}: {output:?}", arguments.to_list());
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    pub fn json(&self, arguments: &(impl Arguments + ?Sized)) -> Value {
        let output = self.run_json(arguments);
        assert!(output.status.success(), "{:?}: {output:?}", arguments.to_list());
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Runs a command that must fail, and returns its error message.
    #[track_caller]
    pub fn refusal(&self, arguments: &(impl Arguments + ?Sized)) -> String {
        let output = self.run(arguments);
        assert!(!output.status.success(), "{:?} succeeded", arguments.to_list());
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    /// Repeats a command until it succeeds and its JSON meets the condition.
    #[track_caller]
    pub fn until(
        &self,
        arguments: &(impl Arguments + ?Sized),
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Value {
        let arguments = arguments.to_list();
        wait_for(&format!("debal {}", arguments.join(" ")), self.limit, || {
            let json = self.try_json(&arguments)?;
            if is_wanted(&json) { Ok(json) } else { Err(json.to_string()) }
        })
    }

    /// Repeats a command until it lists at least one row.
    #[track_caller]
    pub fn wait_for_rows(&self, arguments: &(impl Arguments + ?Sized)) -> Value {
        self.until(arguments, |rows| !rows[0].is_null())
    }

    /// A command's JSON. If that is just a response of the agent, the control socket is asked
    /// directly, which costs far less than starting a process.
    fn try_json(&self, arguments: &[&str]) -> Result<Value, String> {
        let request = match arguments {
            [op @ ("status" | "approvals")] => json!({ "op": op }),
            ["why", channel] => json!({ "op": "why", "channel": channel }),
            _ => {
                let output = self.run_json(arguments);
                let json = serde_json::from_slice(&output.stdout).unwrap_or_default();
                return if output.status.success() { Ok(json) } else { Err(format!("{output:?}")) };
            }
        };

        let mut response =
            self.try_exchange(request, self.limit).map_err(|error| error.to_string())?;
        response.get_mut("ok").map(Value::take).ok_or_else(|| response.to_string())
    }

    /// Sends a request on the control socket, and returns the whole response.
    pub fn exchange(&self, request: Value) -> Value {
        self.try_exchange(request, self.limit).unwrap()
    }

    pub fn try_exchange(&self, mut request: Value, limit: Duration) -> std::io::Result<Value> {
        request["id"] = json!(1);
        let mut socket = UnixStream::connect(self.path("control.sock"))?;
        socket.set_read_timeout(Some(limit))?;
        socket.write_all(format!("{request}\n").as_bytes())?;

        let mut line = String::new();
        BufReader::new(socket).read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }

    /// The result of a request that must succeed.
    #[track_caller]
    pub fn request(&self, request: Value) -> Value {
        let response = self.exchange(request);
        assert!(response.get("ok").is_some(), "{response}");
        response["ok"].clone()
    }

    /// The JSON of `debal status`, without the cost of starting that command.
    #[track_caller]
    pub fn status(&self) -> Value {
        self.request(json!({ "op": "status" }))
    }

    pub fn metrics(&self) -> String {
        let mut stream = TcpStream::connect(self.metrics_address).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").unwrap();
        std::io::read_to_string(stream).unwrap()
    }

    /// The value of a series, which is named with its labels.
    pub fn metric(&self, series: &str) -> Option<u64> {
        let prefix = format!("{series} ");
        Some(self.metrics().lines().find_map(|line| line.strip_prefix(&prefix))?.parse().unwrap())
    }
}
