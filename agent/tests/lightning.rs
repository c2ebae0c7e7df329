//! A ring of three real lnd nodes with an agent beside each: a cycle that cannot be paid goes back
//! whole, one commits, and killing every agent and one lnd in the middle of another loses nothing.
//!
//! `tests/lnd/build.sh` makes lnd; without it this says in one line that it was left out. It must
//! never end a process that it did not start.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "lightning/spending.rs"]
mod spending;

use debal_lnd_lab as lab;
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const EPOCH_MS: &str = "5000";
const NODES: usize = 3;
/// Longest wait for a cycle, on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
/// More than any leg's CLTV delta here, with time for lnd to remove the HTLC.
const STUCK_BLOCKS_MAX: u32 = 500;

struct Agents {
    running: Vec<Option<Child>>,
    directory: tempfile::TempDir,
    /// The port of each one's metrics.
    metrics: Vec<u16>,
}

impl Drop for Agents {
    fn drop(&mut self) {
        (0..self.running.len()).for_each(|node| self.kill(node));
    }
}

fn debal(arguments: &[&str]) -> String {
    let done = Command::new(env!("CARGO_BIN_EXE_debal")).args(arguments).output().unwrap();
    let said = String::from_utf8(done.stderr).unwrap();
    assert!(done.status.success(), "debal {}: {said}", arguments.join(" "));
    String::from_utf8(done.stdout).unwrap()
}

fn free_port() -> u16 {
    debal_ports::reserve().unwrap()
}

impl Agents {
    /// Founds the network as its operators would: each line signed by identity and node. Nobody
    /// is given an address: the agents find each other through their nodes.
    fn found(lab: &lab::Lab) -> Self {
        Self::found_with(lab, NODES, true)
    }

    fn found_with(lab: &lab::Lab, nodes: usize, tcp: bool) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let metrics = (0..nodes).map(|_| free_port()).collect();
        let agents = Self { running: (0..nodes).map(|_| None).collect(), directory, metrics };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let genesis = (now.as_millis() + 5_000).to_string();
        let network =
            ["--network", "ring", "--genesis-unix-ms", &genesis, "--epoch-ms", EPOCH_MS, "--htlc"];
        let mut lines = String::new();
        for node in 0..nodes {
            let place = agents.place(node);
            let data = place.to_str().unwrap();
            debal(&["init", "--data-dir", data]);
            let listen = tcp.then(|| format!("\"/ip4/127.0.0.1/tcp/{}\"", free_port()));
            let listen = listen.unwrap_or_default();
            let (lnd, rpc) = lab.place(node);
            let text = format!(
                "listen = [{listen}]\n[deadlines]\nlast_hop_ms = 10000\ngap_ms = 3000\n\
                 [learning]\nwatch_epochs = 1\n[caps]\npair_cooldown_s = 0\n\
                 [lightning]\nsettle = true\nfind_peers = {tcp}\n\
                 grpc = \"127.0.0.1:{rpc}\"\nlnddir = \"{}\"\n\
                 network = \"regtest\"\nexposure_sat = 2000000\nexposure_share = 1\n",
                lnd.display()
            );
            let config = place.join("debal.toml");
            std::fs::write(&config, text).unwrap();
            let mut member =
                vec!["member", "--data-dir", data, "--config", config.to_str().unwrap()];
            member.extend(network);
            lines += &debal(&member);
        }
        let (from, out) =
            (agents.directory.path().join("lines"), agents.directory.path().join("g"));
        std::fs::write(&from, lines).unwrap();
        let mut genesis = vec!["genesis", from.to_str().unwrap(), "--out", out.to_str().unwrap()];
        genesis.extend(network);
        debal(&genesis);
        for node in 0..nodes {
            std::fs::copy(&out, agents.place(node).join("genesis.json")).unwrap();
        }
        agents
    }

    fn place(&self, node: usize) -> PathBuf {
        self.directory.path().join(node.to_string())
    }

    fn start(&mut self, node: usize, macaroon: Option<&Path>) {
        let place = self.place(node);
        let log = std::fs::File::options().create(true).append(true).open(place.join("log"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_debal"));
        command.env("DEBAL_METRICS_LISTEN", format!("127.0.0.1:{}", self.metrics[node]));
        command.arg("agent").arg("--config").arg(place.join("debal.toml"));
        if let Some(macaroon) = macaroon {
            let set = format!("lightning.macaroon_path={}", macaroon.display());
            command.args(["--set", &set]);
        }
        let log = log.unwrap();
        let child = command.stdout(Stdio::null()).stderr(log).stdin(Stdio::null()).spawn();
        self.running[node] = Some(child.unwrap());
    }

    fn kill(&mut self, node: usize) {
        if let Some(mut child) = self.running[node].take() {
            // It may have ended by itself.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Not by `debal drain`: that would wait for a leg which only blocks can end.
    fn drain(&self, on: bool) {
        let mut socket = UnixStream::connect(self.place(0).join("control.sock")).unwrap();
        writeln!(socket, r#"{{"id":1,"op":"drain","on":{on}}}"#).unwrap();
        let answer = BufReader::new(socket).lines().next().unwrap().unwrap();
        assert!(answer.contains("\"ok\""), "{answer}");
    }

    /// Whether every agent responds and has no open leg. A leg that was journaled but never sent
    /// is open without an HTLC at any node.
    fn are_idle(&self) -> bool {
        (0..self.running.len()).all(|node| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_debal"));
            let output = command.args(["status", "--json", "--data-dir"]).arg(self.place(node));
            let status = serde_json::from_slice::<Value>(&output.output().unwrap().stdout);
            status.is_ok_and(|status| status["legs"].as_array().is_some_and(Vec::is_empty))
        })
    }

    fn logs(&self) -> String {
        let log = |node| std::fs::read_to_string(self.place(node).join("log")).unwrap_or_default();
        (0..self.running.len()).map(|node| format!("agent {node}:\n{}", log(node))).collect()
    }

    /// How often the agents logged `words`.
    fn said(&self, words: &str) -> usize {
        self.logs().matches(words).count()
    }

    fn wait_for(&self, words: &str, times: usize) {
        let started = Instant::now();
        while self.said(words) < times {
            assert!(started.elapsed() < LIMIT, "{words:?} not {times} times in\n{}", self.logs());
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// What the nodes own when no HTLC is open: a payment on its way is on neither side.
fn owned_at_rest(lab: &lab::Lab) -> Vec<u64> {
    let started = Instant::now();
    loop {
        let seen: Vec<_> = (0..NODES).map(|node| balances(lab, node)).collect();
        if seen.iter().all(|(_, open)| *open == 0) {
            return seen.iter().map(|(sides, _)| sides.iter().sum()).collect();
        }
        assert!(started.elapsed() < LIMIT, "HTLCs stay open: {seen:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A node's own side of its channels, satoshis, and how many HTLCs are open in them.
fn balances(lab: &lab::Lab, node: usize) -> (Vec<u64>, usize) {
    let answer = lab.try_cli(node, &["listchannels"]).unwrap();
    let channels = answer["channels"].as_array().unwrap();
    let local = |channel: &Value| channel["local_balance"].as_str().unwrap().parse().unwrap();
    let open = channels.iter().map(|channel| channel["pending_htlcs"].as_array().unwrap().len());
    let mut sides: Vec<u64> = channels.iter().map(local).collect();
    sides.sort_unstable();
    (sides, open.sum())
}

fn owned(lab: &lab::Lab) -> Vec<u64> {
    (0..NODES).map(|node| balances(lab, node).0.iter().sum()).collect()
}

fn is_even(lab: &lab::Lab) -> bool {
    (0..NODES).all(|node| {
        let (sides, open) = balances(lab, node);
        open == 0 && sides.iter().all(|side| (300_000..=700_000).contains(side))
    })
}

fn until_even(lab: &lab::Lab, agents: &Agents) {
    let (mut started, mut at_rest, mut mined) = (Instant::now(), Instant::now(), 0);
    while !is_even(lab) || !agents.are_idle() {
        let seen: Vec<_> = (0..NODES).map(|node| balances(lab, node)).collect();
        assert!(started.elapsed() < LIMIT, "the ring is not even: {seen:?}");
        if seen.iter().all(|(_, open)| *open == 0) && agents.are_idle() {
            at_rest = Instant::now();
        } else if at_rest.elapsed() > Duration::from_secs(15) {
            // An agent killed between its journal and its node cannot know whether its leg left.
            // It keeps what it holds until that leg would have expired.
            println!("a leg waits for blocks: {seen:?}");
            assert!(mined < STUCK_BLOCKS_MAX, "a leg has outlived its expiry: {seen:?}");
            lab.mine(20);
            std::thread::sleep(Duration::from_secs(4));
            // No cycle can start while a leg is stuck, so the wait for one begins afterwards.
            (started, mined) = (Instant::now(), mined + 20);
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Everybody pays the next one the same, nearly all it has there; returns when a cycle is planned.
fn tilt_until_planned(lab: &lab::Lab, agents: &Agents) {
    // No cycle may take what a payment is about to need.
    agents.drain(true);
    owned_at_rest(lab);
    let listed = lab.try_cli(0, &["listchannels"]).unwrap();
    let next = listed["channels"].as_array().unwrap().iter().find(|it| it["initiator"] == true);
    let sat: u64 = next.unwrap()["local_balance"].as_str().unwrap().parse().unwrap();
    (0..NODES).for_each(|node| lab.pay_next(node, sat - 100_000));
    let planned = agents.said("plan published");
    agents.drain(false);
    agents.wait_for("plan published", planned + 1);
}

#[test]
fn a_ring_of_real_nodes_settles_all_or_nothing_whatever_is_killed() {
    let Some(programs) = lab::programs() else {
        println!("skipped: no lnd here; tests/lnd/build.sh makes one, if there is Go");
        return;
    };
    let mut lab = lab::Lab::ring(&programs, NODES);
    let before = owned(&lab);
    let mut agents = Agents::found(&lab);

    // One member may hold but not pay: whatever the others have paid comes back.
    let unable = agents.directory.path().join("unable.macaroon");
    let save = format!("--save_to={}", unable.display());
    let greet = "uri:/lnrpc.Lightning/SendCustomMessage";
    let rights =
        ["info:read", "offchain:read", "invoices:read", "invoices:write", "peers:read", greet];
    lab.try_cli(1, &[&["bakemacaroon", &save][..], &rights].concat()).expect("lnd bakes it");
    (0..NODES).for_each(|node| agents.start(node, (node == 1).then_some(unable.as_path())));
    agents.wait_for("runs DEBAL in this network", 2 * NODES);
    agents.wait_for("cycle rolled_back", 1);
    assert_eq!((owned_at_rest(&lab), is_even(&lab)), (before.clone(), false));

    agents.kill(1);
    agents.start(1, None);
    agents.wait_for("cycle committed", 1);
    until_even(&lab, &agents);
    assert_eq!(owned(&lab), before, "a cycle costs nobody anything");
    every_channel_has_a_forecast(&agents);

    // Lopsided again; as soon as the next cycle is planned, everything that can die does.
    tilt_until_planned(&lab, &agents);
    std::thread::sleep(Duration::from_millis(150));
    (0..NODES).for_each(|node| agents.kill(node));
    lab.restart(2);
    let started = agents.said("agent started");
    (0..NODES).for_each(|node| agents.start(node, None));
    agents.wait_for("agent started", started + NODES);
    until_even(&lab, &agents);
    assert_eq!(owned(&lab), before, "nothing was lost");

    a_second_agent_is_refused(&agents);
    an_old_copy_loses_nothing(&lab, &mut agents);

    assert_eq!(lnd_is_up(&agents), "1");
    lab.without(0, || assert_eq!(lnd_is_up(&agents), "0"));
}

#[test]
fn four_agents_without_a_port_commit_a_cycle_over_their_nodes_connections() {
    let Some(programs) = lab::programs() else {
        println!("skipped: no lnd here; tests/lnd/build.sh makes one, if there is Go");
        return;
    };
    // Opposite nodes of the ring are not connected, so one consent and one Go are relayed.
    let lab = lab::Lab::ring(&programs, 4);
    let mut agents = Agents::found_with(&lab, 4, false);
    (0..4).for_each(|node| agents.start(node, None));
    agents.wait_for("cycle committed", 4);
    assert_eq!(agents.said("listening"), 0);
    let config = agents.place(0).join("debal.toml");
    let doctor = debal(&["doctor", "--json", "--config", config.to_str().unwrap()]);
    let doctor: Value = serde_json::from_str(&doctor).unwrap();
    assert_eq!(doctor["findings"][1]["severity"], "ok", "the version is a tested one: {doctor}");
    a_member_moves_to_a_group_with_its_books(&agents);
}

fn a_member_moves_to_a_group_with_its_books(agents: &Agents) {
    let place = agents.place(0);
    let ask = |words: &[&str]| debal(&[words, &["--data-dir", place.to_str().unwrap()]].concat());
    ask(&["drain"]);
    // Another thread writes the history.
    let (started, mut cycles) = (Instant::now(), String::new());
    while !cycles.contains(",cycle,") {
        assert!(started.elapsed() < LIMIT, "no cycle in the history: {cycles}");
        std::thread::sleep(Duration::from_millis(50));
        cycles = ask(&["cycles", "--csv"]);
    }
    ask(&["group", "create", "next", "--leave-network"]);
    assert!(ask(&["group", "status"]).contains("this node"));
    assert!(ask(&["cycles", "--csv"]).contains(cycles.lines().nth(1).unwrap()));
}

/// What the alert for a node that is away looks at.
fn lnd_is_up(agents: &Agents) -> String {
    metric(agents, "debal_backend_up{kind=\"lnd\"} ")
}

fn metric(agents: &Agents, name: &str) -> String {
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", agents.metrics[0])).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").unwrap();
    let text = std::io::read_to_string(stream).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)).expect(&text).to_owned()
}

fn every_channel_has_a_forecast(agents: &Agents) {
    let place = agents.place(0);
    let ask = |words: &[&str]| -> Value {
        let all = [words, &["--json", "--data-dir", place.to_str().unwrap()]].concat();
        serde_json::from_str(&debal(&all)).unwrap()
    };
    for channel in ask(&["status"])["channels"].as_array().unwrap() {
        let why = ask(&["why", channel["channel"].as_str().unwrap()]);
        assert_eq!(why["forecast"]["by"], "learned", "{why}");
    }
}

/// All files of a data directory but the socket and the log.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_file() && entry.file_name() != "log" {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

fn a_second_agent_is_refused(agents: &Agents) {
    let second = agents.directory.path().join("second");
    copy(&agents.place(0), &second);
    let config = second.join("debal.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    let listen = text.lines().find(|line| line.starts_with("listen")).unwrap();
    let other = format!("listen = [\"/ip4/127.0.0.1/tcp/{}\"]", free_port());
    std::fs::write(&config, text.replace(listen, &other)).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_debal"));
    let ended = command.arg("agent").arg("--config").arg(&config).output().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert!(!ended.status.success() && said.contains("another DEBAL agent"), "{said}");
}

/// A cycle is under way when an agent is replaced by a copy that has never heard of it.
fn an_old_copy_loses_nothing(lab: &lab::Lab, agents: &mut Agents) {
    let (place, old) = (agents.place(1), agents.directory.path().join("old"));
    copy(&place, &old);
    // Everybody pays the next one the same, so that nobody's sum changes.
    let before = owned_at_rest(lab);
    tilt_until_planned(lab, agents);
    std::thread::sleep(Duration::from_millis(250));
    agents.kill(1);
    let open: usize = (0..NODES).map(|node| balances(lab, node).1).sum();
    println!("{open} ends of legs are open when the old copy starts");
    copy(&old, &place);
    agents.start(1, None);
    // What is unclear is kept until the chain has passed its expiry.
    for _ in 0..12 {
        std::thread::sleep(Duration::from_secs(4));
        if (0..NODES).all(|node| balances(lab, node).1 == 0) {
            break;
        }
        lab.mine(20);
    }
    assert_eq!(owned_at_rest(lab), before, "the copy has lost nothing");
}

#[test]
fn a_node_that_has_spent_its_balance_buys_more_whatever_is_killed() {
    let Some(programs) = lab::programs() else {
        println!("skipped: no lnd here; tests/lnd/build.sh makes one, if there is Go");
        return;
    };
    let mut lab = lab::Lab::ring(&programs, NODES);
    // Node 0 is left with a tenth of each channel, which no cycle can change.
    lab.pay_next(0, 800_000);
    let (before, mut agents) = (owned_at_rest(&lab), Agents::found(&lab));
    for node in 0..NODES {
        // Node 2 knows nothing of swaps. No cycle is large enough to get in the way.
        if node < 2 {
            let config = agents.place(node).join("debal.toml");
            let swaps = "leg_min_sat = 990000\n\
                         [rebalancing]\nmode = \"suggest\"\nenforce_target = true\nfloor = 0.06\n\
                         [swaps]\nenabled = true\nmax_fee_ppm = 90000\nfees_day_sat = 90000\n";
            std::fs::write(&config, std::fs::read_to_string(&config).unwrap() + swaps).unwrap();
        }
        agents.start(node, None);
    }
    let place = agents.place(0);
    let ask = |words: &[&str]| debal(&[words, &["--data-dir", place.to_str().unwrap()]].concat());
    let mine_until = |lab: &lab::Lab, agents: &Agents, words: &str, times: usize| {
        let started = Instant::now();
        while agents.said(words) < times {
            assert!(started.elapsed() < LIMIT, "no {words:?}: {}", ask(&["swaps"]));
            lab.mine(1);
            std::thread::sleep(Duration::from_secs(1));
        }
    };
    agents.wait_for("agent started", NODES);
    // A swap with node 2 is proposed too, and is never answered.
    spending::approve_until(&ask, "swap", || {
        // A request that came to nothing is repeated after some blocks.
        lab.mine(1);
        agents.said("swap confirming") > 0
    });
    mine_until(&lab, &agents, "swap confirming", 2);
    assert!(ask(&["status"]).contains(", confirming"));
    for (next, times) in [("swap sweeping", 1), ("swap done", 2)] {
        (0..2).for_each(|node| agents.kill(node));
        lab.restart(1);
        let started = agents.said("agent started");
        (0..2).for_each(|node| agents.start(node, None));
        agents.wait_for("agent started", started + 2);
        mine_until(&lab, &agents, next, times);
    }
    assert!(ask(&["drain"]).contains("nothing is pending"));
    let listed: Value = serde_json::from_str(&ask(&["swaps", "--json"])).unwrap();
    let sat = listed["swaps"][0]["amount_sat"].as_u64().unwrap();
    assert!(sat > 300_000, "{listed}");
    assert_eq!(owned_at_rest(&lab), [before[0] + sat, before[1] - sat, before[2]]);
    assert_eq!(metric(&agents, "debal_swaps_moved_sat "), sat.to_string());
    assert!(ask(&["swaps", "--csv"]).contains(&format!(",buyer,{sat},")));
    let profit: Value = serde_json::from_str(&ask(&["profit", "--json"])).unwrap();
    let fee_sat = listed["swaps"][0]["fee_sat"].as_u64().unwrap();
    assert_eq!(profit[0]["spent_msat"], fee_sat * 1_000, "{profit}");
    assert!(ask(&["swaps"]).lines().all(|line| line.len() <= 80));
    assert!(ask(&["events", "--kind", "swap_onchain"]).contains("Sent "));
    spending::every_view_counts_every_method(&lab, &mut agents, &ask, fee_sat * 1_000);
    spending::the_library_manager_takes_over(&lab, &mut agents, &ask);
}
