//! The node that each command uses, compared with the table in `node_matrix.txt`.

use crate::common::now_s;
use crate::node::precedence::Shell;
use debal_tests::lnd_fake::{Fake, PEERS, lopsided};
use std::collections::BTreeMap;

const MATRIX: &str = include_str!("node_matrix.txt");
const COMMANDS: [&str; 7] = [
    "rebalance --dry-run --to-half --max-ppm=5000",
    "ring balance ring.txt --dry-run",
    "profit",
    "advise",
    "fees snapshot",
    "charge-lnd --dry-run -c rules.conf",
    "doctor",
];
const NO_NODE: char = '-';

/// A home directory, and nodes that accept only their own credentials.
pub(crate) struct Situation {
    pub(crate) shell: Shell,
    pub(crate) nodes: BTreeMap<char, Fake>,
    options: String,
}

impl Situation {
    /// Follows steps in the language of `node_matrix.txt`.
    pub(crate) async fn new(steps: &'static str) -> Self {
        let mut nodes = BTreeMap::new();
        for name in ['a', 'b', 'c'] {
            let mut node = lopsided(now_s());
            node.key = format!("02{}", name.to_string().repeat(64));
            node.alias = format!("node-{name}");
            let fake = Fake::start(node).await;
            // Macaroons are numbered, and would otherwise be the same on every node.
            for _ in 0..10 * nodes.len() {
                fake.bake(&[]);
            }
            nodes.insert(name, fake);
        }

        let mut situation = Self { shell: Shell::new(), nodes, options: String::new() };
        situation.append("rules.conf", b"[default]\nstrategy = ignore\n");
        situation.append("ring.txt", PEERS.join("\n").as_bytes());
        steps.split(';').for_each(|step| situation.apply(step));
        situation
    }

    pub(crate) fn apply(&mut self, step: &'static str) {
        let node = |name: &str| &self.nodes[&name.parse().unwrap()];
        match step.split_whitespace().collect::<Vec<_>>()[..] {
            ["lnd", name, directory, network] => {
                let macaroon = format!("{directory}/data/chain/bitcoin/{network}/admin.macaroon");
                self.append(&macaroon, &node(name).admin_macaroon());
                self.append(
                    &format!("{directory}/tls.cert"),
                    node(name).certificate_pem().as_bytes(),
                );
            }
            ["cert", name, file] => self.append(file, node(name).certificate_pem().as_bytes()),
            ["macaroon", name, file] => self.append(file, &node(name).admin_macaroon()),
            ["write", file, ref lines @ ..] => {
                self.append(file, self.expand(&(lines.join("\n") + "\n")).as_bytes())
            }
            ["agent", directory, ref keys @ ..] => {
                let keys: String =
                    keys.iter().map(|key| key.replace('=', " = '") + "'\n").collect();
                let text = format!("[lightning]\n{}", self.expand(&keys));
                self.append(&format!("{directory}/debal.toml"), text.as_bytes());
            }
            ["default", name] => self.shell.export("DEBAL_DEFAULT_GRPC", node(name).grpc()),
            ["export", name, value] => self.shell.export(name, self.expand(value)),
            ["options", ..] => self.options = self.expand(&step.replace("options", "")),
            _ => panic!("unknown step: {step}"),
        }
    }

    fn expand(&self, text: &str) -> String {
        self.nodes.iter().fold(text.to_owned(), |text, (name, node)| {
            text.replace(&format!("@{name}"), &node.grpc())
        })
    }

    fn append(&self, file: &str, content: &[u8]) {
        let path = self.shell.home.path(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let before = std::fs::read(&path).unwrap_or_default();
        std::fs::write(path, [&before, content].concat()).unwrap();
    }

    fn node_of(&self, command: &str) -> char {
        self.nodes.values().for_each(Fake::forget_calls);
        let output = self.shell.run(&format!("{command} {}", self.options));

        let mut used = self.nodes.iter().filter(|(name, node)| {
            node.count("/lnrpc.Lightning/ListChannels") > 0
                || output.contains(&format!("Connected to node-{name}"))
        });
        let name = used.next().map_or(NO_NODE, |(name, _)| *name);
        assert!(used.next().is_none(), "{command} used two nodes: {output}");
        name
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_selects_the_node_that_the_specification_gives() {
    let mut wrong = Vec::new();
    for row in MATRIX.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (expected, steps) = row.split_once(' ').unwrap();
        let situation = Situation::new(steps).await;
        let actual: String = COMMANDS.iter().map(|command| situation.node_of(command)).collect();
        if actual != expected {
            wrong.push(format!("{actual} in {row}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
