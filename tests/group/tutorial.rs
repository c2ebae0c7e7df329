//! Runs every `sh` block of docs/tutorial.md, in order, beside a real lnd.

use crate::harness::{Harness, channel};
use debal_test_support::needs;
use serde_json::Value;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

static TUTORIAL: LazyLock<String> =
    LazyLock::new(|| debal_test_support::manual_page("tutorial.md"));
const EXAMPLE_CHANNEL: &str = "800000x4x0";

/// The reader's shell. The environment stands in for what is the default on a real machine.
struct Reader {
    home: PathBuf,
    environment: Vec<(&'static str, String)>,
    blocks: std::vec::IntoIter<&'static str>,
    /// The tutorial's placeholders, and what the reader types instead.
    replacements: Vec<(&'static str, String)>,
}

impl Reader {
    fn new(harness: &Harness) -> Self {
        let home = harness.data_dir(0);
        let debal = Path::new(env!("CARGO_BIN_EXE_debal"));
        let (lnd, ports) = harness.network.ground(|it| (it.node_directory(0), it.node_ports(0)));
        let grpc = format!("127.0.0.1:{}", ports[0]);
        std::fs::create_dir_all(home.join("bin")).unwrap();
        symlink(lnd, home.join(".lnd")).unwrap();
        symlink(debal, home.join("bin/debal")).unwrap();
        let environment = vec![
            ("PATH", format!("{}/bin:{}", home.display(), std::env::var("PATH").unwrap())),
            ("DEBAL_STATE_DIR", home.join("state").display().to_string()),
            ("DEBAL_LIGHTNING_GRPC", grpc),
            ("DEBAL_WEB_LISTEN", "127.0.0.1:0".to_owned()),
        ];
        let blocks = TUTORIAL.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        let blocks = blocks.collect::<Vec<_>>().into_iter();
        let invite = format!("group invite --address 127.0.0.1:{}", ports[2]);
        Self { home, environment, blocks, replacements: vec![("group invite", invite)] }
    }

    fn shell(&self, script: &str) -> Command {
        let directory = Some(self.home.join("debal")).filter(|it| it.exists());
        let mut shell = debal_test_support::command("sh", &self.home);
        shell.args(["-ec", script]).envs(self.environment.clone()).stdin(Stdio::null());
        shell.current_dir(directory.as_ref().unwrap_or(&self.home));
        shell
    }

    fn next_block(&mut self) -> String {
        let block = self.blocks.next().expect("the tutorial has another block");
        self.as_typed(block)
    }

    fn as_typed(&self, text: &str) -> String {
        self.replacements.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new))
    }

    /// Runs the next block, which must succeed and print `expected`.
    fn step(&mut self, expected: &str) -> String {
        let block = self.next_block();
        self.run(&block, expected)
    }

    /// Runs a command that the text mentions.
    fn look(&self, command: &str, expected: &str) {
        assert!(TUTORIAL.contains(&format!("`{command}`")), "{command}");
        self.run(&self.as_typed(command), expected);
    }

    fn run(&self, script: &str, expected: &str) -> String {
        let output = self.shell(script).output().unwrap();
        let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        println!("{script}{out}{err}");
        assert!(output.status.success() && out.contains(expected), "expected {expected:?}");
        out
    }

    /// Runs the next block in the background, until the agent has read its node.
    fn start_agent(&mut self, harness: &mut Harness) {
        let agent = &mut harness.agents[0];
        let block = self.next_block();
        assert!(block.starts_with("debal agent"), "{block}");
        agent.spawn(self.shell(&format!("exec {block}")));
        self.until(harness, "status", |status| status["channels"][1].is_object());
    }

    fn until(&self, harness: &Harness, command: &str, done: impl Fn(&Value) -> bool) -> Value {
        let mut answer = Value::Null;
        harness.until(command, || {
            let output = self.shell(&format!("debal {command} --json")).output().unwrap();
            answer = serde_json::from_slice(&output.stdout).unwrap_or_default();
            done(&answer)
        });
        answer
    }
}

/// The channel with the least local balance.
fn lowest(status: &Value) -> &Value {
    let channels = status["channels"].as_array().unwrap().iter();
    channels.min_by_key(|channel| channel["local_msat"].as_u64()).unwrap()
}

/// A ring in which customers have emptied the reader's channel to the next node, at 1,000 ppm.
pub fn used_ring() -> Harness {
    let mut channels =
        [channel(0, 1, 900_000, 10), channel(1, 2, 300_000, 10), channel(2, 0, 900_000, 10)];
    channels[0].policies[0].ppm = 1_000;
    let harness = Harness::new(3, &channels);
    pay_through_node_0(&harness, 10);
    harness.until("all forwards in lnd's history", || {
        harness.lncli(0, &["fwdinghistory"])["forwarding_events"][9].is_object()
    });
    harness
}

/// Payments of 80,000 sat from node 2 to node 1.
pub fn pay_through_node_0(harness: &Harness, count: usize) {
    pay_through_node_0_within(harness, count, 100);
}

/// Like [`pay_through_node_0`], with another fee limit for each payment.
pub fn pay_through_node_0_within(harness: &Harness, count: usize, fee_limit_sat: u64) {
    let fee_limit = format!("--fee_limit={fee_limit_sat}");
    let via = harness.via(2, 0);
    let to = format!("--dest={}", harness.key(1));
    let pay = ["sendpayment", "--keysend", "--force", "--json", "--amt=80000", &fee_limit];
    for _ in 0..count {
        assert_eq!(harness.lncli(2, &[&pay[..], &[&to, &via]].concat())["status"], "SUCCEEDED");
    }
}

fn first_rebalance(approvals: &Value) -> Option<&Value> {
    approvals["approvals"].as_array()?.iter().find(|proposal| proposal["kind"] != "fee")
}

#[needs(lnd)]
#[test]
fn the_tutorial_leads_from_observe_to_a_group() {
    let mut harness = used_ring();
    let mut reader = Reader::new(&harness);
    let holds =
        |sat: u64| move |status: &Value| lowest(status)["local_msat"].as_u64() > Some(sat * 1_000);
    reader.step("identity");
    reader.step("Baked");
    reader.start_agent(&mut harness);
    let low = lowest(&reader.until(&harness, "status", |_| true)).clone();
    reader.replacements.push((EXAMPLE_CHANNEL, low["channel"].as_str().unwrap().to_owned()));
    reader.look("debal doctor", "observe");
    reader.look("debal why 800000x4x0", "reason");
    reader.look("debal web-link", "/#key=");
    reader.until(&harness, "approvals", |answer| answer["would"][0].is_object());
    reader.look("debal approvals", "nothing is executed");

    reader.step("");
    reader.until(&harness, "approvals", |answer| {
        answer["would"].as_array().is_some_and(|all| all.iter().any(|one| one["kind"] == "fee"))
    });

    reader.step("");
    let approvals = reader.until(&harness, "approvals", |answer| first_rebalance(answer).is_some());
    let proposal = first_rebalance(&approvals).unwrap();
    assert_eq!((&proposal["id"], &proposal["loss_msat"]), (&"r1".into(), &0.into()), "{proposal}");
    assert_eq!(harness.lncli(0, &["listpayments"])["payments"], Value::Array(Vec::new()));
    reader.step("approved:");
    reader.until(&harness, "status", holds(140_000));
    reader.look("debal profit", "In sat, over 30 days");

    reader.step("");
    let status = reader.until(&harness, "status", |status| status["mode"] == "act");
    assert!(status["fees_day_msat"].as_u64() <= Some(1_000_000), "{status}");
    reader.until(&harness, "events --kind fee_changed", |events| events[0].is_object());

    reader.step("");
    reader.look("debal doctor", "ok");
    let printed = reader.step("debal1");
    let invitation = printed.split_whitespace().rfind(|word| word.starts_with("debal1")).unwrap();
    harness.start_member(1, "");
    assert!(printed.contains("1,000"), "the notice must state the budget in force");
    let directory = harness.data_dir(1);
    let as_guest =
        format!("'Welcome: {invitation} See you.' --yes --data-dir '{}'", directory.display());
    reader.replacements.push(("debal1...", as_guest));
    reader.step("");
    reader.until(&harness, "group status", |group| group["members"][1].is_object());
    reader.look("debal group status", "this node");
    reader.look("debal rebates", "Credit limits");
    let config = std::fs::read_to_string(reader.home.join("debal/debal.toml")).unwrap();
    assert!(config.contains("\nbudget_day_sat = 1000\n"), "{config}");
    assert_eq!(reader.blocks.next(), None, "a block of the tutorial was not run");
}
