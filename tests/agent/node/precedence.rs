//! Checks which agent, configuration and node a command chooses, as `docs/spec/precedence.md`
//! specifies.

use crate::common::{Agent, free_address, now_s, one_line};
use crate::node::scripted::write_credentials;
use debal_lightning::node::permission::Task;
use debal_test_support::system_directory;
use debal_tests::lnd_fake::{Fake, Fault, PEERS, lopsided};
use std::collections::BTreeMap;
use std::path::Path;

/// Commands that use a running agent or its history.
const AGENT_COMMANDS: &[&str] = &[
    "status",
    "why 1x2x3",
    "approvals",
    "approve r1",
    "decline r1",
    "web-link",
    "pause",
    "resume",
    "drain",
    "stop",
    "group status",
    "group promote --all",
    "group plan",
    "rebates",
    "privacy",
    "certificate",
    "test-message",
    "forwards",
    "cycles",
    "payments",
    "events",
    "profit",
    "statement",
    "rebalance --to-half",
];
const CONFIG_COMMANDS: &[&str] =
    &["agent --check", "doctor", "permissions", "permissions --bake", "set", "limits"];
/// Commands that use an agent's node, or one that is named.
const NODE_COMMANDS: &[&str] = &[REBALANCE, "profit", "advise", "fees snapshot"];
/// Commands that never use an agent.
const STANDALONE_COMMANDS: &[&str] = &["charge-lnd --dry-run -c rules.conf", "ring check ring.txt"];
/// Commands that only read and write what their arguments name; and `top`, which needs a terminal.
const OTHER_COMMANDS: &[&str] =
    &["init", "verify", "import", "completions", "manual", "plan", "learn", "top"];
const REBALANCE: &str = "rebalance --dry-run --to-half --max-ppm=5000";

/// A user's home directory, which is also the working directory, and exported variables.
pub(crate) struct Shell {
    pub(crate) home: Agent,
    variables: BTreeMap<&'static str, String>,
}

impl Shell {
    pub(crate) fn new() -> Self {
        Self { home: Agent::new(), variables: BTreeMap::new() }
    }

    pub(crate) fn export(&mut self, name: &'static str, value: impl ToString) {
        self.variables.insert(name, value.to_string());
    }

    pub(crate) fn create(&self, directory: &str, name: &str, text: &str) {
        std::fs::create_dir_all(self.home.path(directory)).unwrap();
        self.home.write(&format!("{directory}/{name}"), text);
    }

    /// Both outputs of a command, on one line.
    pub(crate) fn run(&self, line: &str) -> String {
        let mut command = self.home.command();
        command.env_remove("DEBAL_DATA_DIR").envs(&self.variables).args(line.split_whitespace());
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        one_line(&text)
    }

    #[track_caller]
    pub(crate) fn assert_all_print(&self, commands: &[&str], options: &str, expected: &str) {
        let outputs = commands.iter().map(|line| (line, self.run(&format!("{line} {options}"))));
        let wrong: Vec<_> = outputs.filter(|(_, output)| !output.contains(expected)).collect();
        assert!(wrong.is_empty(), "expected {expected}: {wrong:#?}");
    }

    /// Whether the command reads the channels of `node`, beyond asking for its identity.
    fn reads(&self, line: &str, node: &Fake) -> bool {
        let before = node.calls().len();
        println!("{line}: {}", self.run(line));
        node.calls()[before..].iter().any(|call| call.method.ends_with("ListChannels"))
    }

    /// Only a rebalance through an agent has a default fee limit.
    fn rebalances_through_agent(&self) -> bool {
        self.run("rebalance --dry-run --to-half").contains("alias-peer2")
    }

    async fn start_node(&self, directory: &str, key: Option<String>) -> Fake {
        let mut node = lopsided(now_s());
        node.key = key.unwrap_or(node.key);
        let fake = Fake::start(node).await;
        std::fs::create_dir(self.home.path(directory)).unwrap();
        write_credentials(&fake, &self.home.path(directory), &Task::ALL);
        fake
    }

    /// Starts a node in `~/lnd` and its agent in `~/debal`.
    async fn install(&mut self) -> Fake {
        let node = self.start_node("lnd", None).await;
        let config = format!("[lightning]\nlnddir = \"~/lnd\"\ngrpc = \"{}\"\n", node.grpc());
        self.create("debal", "debal.toml", &config);

        let mut command = self.home.command();
        command.env_remove("DEBAL_DATA_DIR").args(["agent", "--config=~/debal/debal.toml"]);
        self.home.spawn(command);
        self.home.until("status --data-dir debal", |status| status["looked_unix_ms"].is_u64());
        node
    }
}

#[test]
fn every_command_is_in_one_of_the_lists() {
    let lists =
        [AGENT_COMMANDS, CONFIG_COMMANDS, NODE_COMMANDS, STANDALONE_COMMANDS, OTHER_COMMANDS]
            .concat();
    let help = Agent::new().text("--help");
    let (commands, _) = help.split_once("Options:").unwrap();
    for row in commands.lines().filter_map(|line| line.strip_prefix("  ")) {
        assert!(lists.iter().any(|line| line.split(' ').next() == row.split(' ').next()), "{row}");
    }
}

#[test]
fn an_option_precedes_the_variable_the_working_directory_and_the_installed_agent() {
    let mut shell = Shell::new();
    // Every command fails on these files, and names the one that it has chosen.
    let assert_chosen = |shell: &Shell, directory: &str, options: &str| {
        shell.create(directory, "control.sock", "");
        shell.create(directory, "history.sqlite", "not a database");
        shell.assert_all_print(AGENT_COMMANDS, options, &format!("{directory}/"));
    };

    assert_chosen(&shell, "debal", "");
    assert_chosen(&shell, system_directory(Path::new("")).to_str().unwrap(), "");
    assert_chosen(&shell, "debal-data", "");
    shell.export("DEBAL_DATA_DIR", "variable");
    assert_chosen(&shell, "variable", "");
    assert_chosen(&shell, "option", "--data-dir option");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_test_that_names_no_address_does_not_reach_lnds_default_port() {
    let mut shell = Shell::new();
    let node = shell.start_node("lnd", None).await;
    shell.assert_all_print(&["fees snapshot", "profit"], "--lnddir lnd", "127.0.0.1:0");

    shell.export("DEBAL_DEFAULT_GRPC", node.grpc());
    assert!(shell.reads("fees snapshot --lnddir lnd", &node));
}

#[test]
fn a_named_or_nearby_configuration_precedes_the_installed_one() {
    let mut shell = Shell::new();
    for directory in ["debal", "variable", "option"] {
        shell.create(directory, "debal.toml", "not TOML");
    }
    shell.assert_all_print(CONFIG_COMMANDS, "", "debal/debal.toml");
    shell.export("DEBAL_DATA_DIR", "variable");
    shell.assert_all_print(CONFIG_COMMANDS, "", "variable/debal.toml");

    shell.create("debal-data", "debal.toml", "not TOML");
    shell.assert_all_print(
        &["agent", "agent --check", "doctor", "permissions"],
        "",
        "debal-data/debal.toml",
    );
    shell.assert_all_print(&["set", "permissions --bake"], "", "variable/debal.toml");
    shell.assert_all_print(CONFIG_COMMANDS, "--config option/debal.toml", "option/debal.toml");
}

#[test]
fn variables_that_describe_another_agent_precede_the_installed_configuration() {
    let mut shell = Shell::new();
    let config = "[lightning]\ncln_rpc = \"~/installed\"\n[rebalancing]\nmode = \"act\"\n";
    shell.create("debal", "debal.toml", config);
    shell.assert_all_print(&["agent --check"], "", "act mode");
    shell.assert_all_print(&["agent"], "", "no Lightning node is configured");

    shell.export("DEBAL_LIGHTNING_CLN_RPC", "~/installed");
    shell.assert_all_print(&["agent --check"], "", "observe mode");
    shell.assert_all_print(&["permissions"], "", "observe settle");

    shell.variables.clear();
    shell.export("DEBAL_LIGHTNING_LIGHTNING_DIR", "other");
    shell.assert_all_print(&["agent --check"], "", "observe mode");
    shell.assert_all_print(&["doctor"], "", "other/bitcoin/lightning-rpc");
    shell.assert_all_print(&["set", "permissions", "permissions --bake"], "", "pass --config");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn variables_that_name_another_node_precede_the_installed_agent() {
    let mut shell = Shell::new();
    let own = shell.install().await;
    let key = format!("02{}", "7".repeat(64));
    let other = shell.start_node("other", Some(key.clone())).await;
    shell.home.write("rules.conf", "[default]\nstrategy = ignore\n");
    shell.home.write("ring.txt", &format!("{}\n{key}\n", PEERS[..2].join("\n")));
    shell.export("LND_DIR", "other");
    shell.export("LND_GRPC_HOST", other.grpc());

    for line in [NODE_COMMANDS, STANDALONE_COMMANDS].concat() {
        assert!(shell.reads(line, &other));
        assert!(!shell.reads(&format!("{line} --lnddir lnd --grpc {}", own.grpc()), &other));
    }
    for line in NODE_COMMANDS {
        assert!(!shell.reads(&format!("{line} --data-dir debal"), &other));
    }
    shell.assert_all_print(&["status --json"], "", "\"alias\":\"home\"");

    shell.export("DEBAL_DATA_DIR", "debal");
    for line in NODE_COMMANDS {
        assert!(!shell.reads(line, &other), "{line}");
    }
    shell.variables.remove("DEBAL_DATA_DIR");

    // Neither a dead agent's socket nor its damaged file concerns the other node.
    shell.home.kill();
    shell.create("debal", "debal.toml", "not TOML");
    assert!(NODE_COMMANDS.iter().all(|line| shell.reads(line, &other)));

    // The agent's books are not used in place of another node that is offline.
    let offline = free_address().to_string();
    shell.export("LND_GRPC_HOST", &offline);
    shell.assert_all_print(&["profit", "advise"], "--json", "{\"error\":");
    shell.assert_all_print(&[REBALANCE, "profit", "advise"], "", &offline);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_does_not_silently_replace_that_of_a_named_agent() {
    let mut shell = Shell::new();
    let key = format!("02{}", "7".repeat(64));
    let other = shell.start_node("other", Some(key.clone())).await;
    shell.export("LND_DIR", "other");
    shell.export("LND_GRPC_HOST", other.grpc());
    shell.home.write("ring.txt", &format!("{}\n{key}\n", PEERS.join("\n")));
    shell.create("damaged", "debal.toml", "not TOML");

    for directory in ["mistyped", "damaged"] {
        let option = format!("--data-dir {directory}");
        let message = format!("cannot find the node of the agent in {directory}");

        other.forget_calls();
        shell.assert_all_print(
            &["ring check ring.txt", "ring balance ring.txt"],
            &option,
            &message,
        );
        assert!(other.calls().is_empty());
        shell.assert_all_print(&["ring balance --help"], &option, "Usage:");

        shell.assert_all_print(&["fees snapshot"], &option, &message);
        assert!(other.calls().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn variables_that_name_the_installed_agents_node_keep_its_budget() {
    let mut shell = Shell::new();
    let node = shell.install().await;
    assert!(shell.rebalances_through_agent());

    shell.export("LND_DIR", "~/lnd");
    shell.export("LND_GRPC_HOST", node.grpc());
    assert!(shell.rebalances_through_agent());

    shell.export("LND_GRPC_HOST", format!("https://{}", node.grpc()));
    assert!(shell.rebalances_through_agent());

    // Only the node's key shows that this is the same one, and only the agent has credentials.
    shell.variables.clear();
    shell.export("LND_REST_URL", node.rest());
    assert!(shell.rebalances_through_agent());
    assert!(!shell.run("profit --json").contains("\"error\""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_paid_on_a_node_that_cannot_be_identified() {
    let mut shell = Shell::new();
    let node = shell.install().await;
    // The agent's own calls would use up the fault.
    shell.home.kill();
    shell.export("LND_DIR", "~/lnd");
    shell.export("LND_REST_URL", node.rest());

    node.forget_calls();
    node.fail("/lnrpc.Lightning/GetInfo", 1, Fault::Refuse("not now"));
    let output = shell.run("rebalance --to-half --max-ppm=5000");
    assert!(output.contains("cannot tell whether") && output.contains("not now"), "{output}");
    assert!(node.calls().iter().all(|call| call.method.ends_with("GetInfo")));

    // While the node is down, its certificate identifies the stored books.
    shell.export("LND_REST_URL", free_address());
    let output = shell.run("profit --json");
    assert!(output.contains("Using that agent") && !output.contains("\"error\""), "{output}");
}
