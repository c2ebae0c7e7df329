//! A ring of real lnd nodes whose agents have founded a version 1 network.

use crate::common::v1::found;
use crate::common::{Agent, free_address};
use crate::proxy::Proxy;
use debal_lnd_lab::{Lab, programs};
use debal_test_support::wait_for;
use serde_json::{Value, json};
use std::time::Duration;

/// Longest wait for a cycle, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(120);

/// How agents reach each other. Nobody is given an address: they find each other through their
/// nodes.
#[derive(Clone, Copy, PartialEq)]
pub enum Transport {
    Tcp,
    Lightning,
}

/// One node's view of its channels.
#[derive(Debug, PartialEq)]
pub struct Balances {
    /// In ascending order.
    pub local_sat: Vec<u64>,
    pub open_htlcs: usize,
}

pub struct Ring {
    pub agents: Vec<Agent>,
    /// Every call of an agent to its node passes through it.
    pub proxy: Proxy,
    pub lab: Lab,
}

impl Ring {
    /// Starts the nodes and founds the network, but starts no agent.
    pub fn new(nodes: usize, transport: Transport) -> Self {
        let lab = Lab::ring(&programs().unwrap(), nodes);
        let proxy = Proxy::new();
        let agents: Vec<Agent> = (0..nodes).map(|_| Agent::with_limit(LIMIT)).collect();
        let uses_tcp = transport == Transport::Tcp;
        found(&agents, "--epoch-ms 5000 --htlc", |node, _| {
            let listen = format!("\"/ip4/127.0.0.1/tcp/{}\"", free_address().port());
            let listen = if uses_tcp { &listen } else { "" };
            let (lnd_directory, lnd_port) = lab.place(node);
            let port = proxy.listen(node, &lnd_directory, lnd_port);
            format!(
                "listen = [{listen}]\n[deadlines]\nlast_hop_ms = 10000\ngap_ms = 3000\n\
                 [learning]\nwatch_epochs = 1\n[caps]\npair_cooldown_s = 0\n\
                 [lightning]\nsettle = true\nfind_peers = {uses_tcp}\n\
                 grpc = \"127.0.0.1:{port}\"\nlnddir = \"{}\"\n\
                 network = \"regtest\"\nexposure_sat = 2000000\nexposure_share = 1\n",
                lnd_directory.display()
            )
        });
        Self { agents, proxy, lab }
    }

    pub fn start_all(&mut self) {
        self.agents.iter_mut().for_each(Agent::start);
    }

    pub fn kill_all(&mut self) {
        self.agents.iter_mut().for_each(Agent::kill);
    }

    /// Stops or resumes new cycles, which all need node 0. `debal drain` would also wait for legs
    /// that only blocks can end.
    pub fn drain(&self, on: bool) {
        self.agents[0].request(json!({ "op": "drain", "on": on }));
    }

    pub fn count_in_logs(&self, text: &str) -> usize {
        self.agents.iter().map(|agent| agent.log().matches(text).count()).sum()
    }

    #[track_caller]
    pub fn wait_for_log(&self, text: &str, times: usize) {
        wait_for(&format!("{text:?} {times} times"), LIMIT, || self.count_in_logs(text) >= times);
    }

    fn channels(&self, node: usize) -> Vec<Value> {
        self.lab.try_cli(node, &["listchannels"]).unwrap()["channels"].as_array().unwrap().clone()
    }

    pub fn balances(&self) -> Vec<Balances> {
        let of_node = |node| {
            let channels = self.channels(node);
            let mut local_sat: Vec<u64> = channels.iter().map(local_sat).collect();
            local_sat.sort_unstable();
            let htlcs = channels.iter().map(|channel| channel["pending_htlcs"].as_array().unwrap());
            Balances { local_sat, open_htlcs: htlcs.map(Vec::len).sum() }
        };
        (0..self.agents.len()).map(of_node).collect()
    }

    /// The balances once no HTLC is open, because an HTLC's amount is on neither side.
    #[track_caller]
    pub fn balances_at_rest(&self) -> Vec<Balances> {
        wait_for("HTLCs to resolve", LIMIT, || {
            let balances = self.balances();
            let is_at_rest = balances.iter().all(|node| node.open_htlcs == 0);
            if is_at_rest { Ok(balances) } else { Err(format!("{balances:?}")) }
        })
    }

    /// Waits until so many HTLCs are in the commitments of both their nodes.
    #[track_caller]
    pub fn wait_for_open_htlcs(&self, count: usize) {
        wait_for(&format!("{count} open HTLCs"), LIMIT, || {
            self.balances().iter().map(|node| node.open_htlcs).sum::<usize>() == 2 * count
        });
    }

    /// Each node's total balance.
    #[track_caller]
    pub fn owned_at_rest(&self) -> Vec<u64> {
        self.balances_at_rest().iter().map(|node| node.local_sat.iter().sum()).collect()
    }

    pub fn is_even(&self) -> bool {
        let is_half_full = |sat: &u64| (300_000..=700_000).contains(sat);
        let balances = self.balances();
        balances.iter().all(|node| node.open_htlcs == 0 && node.local_sat.iter().all(is_half_full))
    }

    /// Waits until no agent has an open leg. A leg that was journaled but never sent is open
    /// without an HTLC at any node.
    #[track_caller]
    pub fn wait_until_idle(&self) {
        for agent in &self.agents {
            agent.until("status", |status| status["legs"] == json!([]));
        }
    }

    #[track_caller]
    pub fn wait_until_even(&self) {
        wait_for("an even ring", LIMIT, || {
            if self.is_even() { Ok(()) } else { Err(format!("{:?}", self.balances())) }
        });
        self.wait_until_idle();
    }

    /// Each node pays the next one the same amount, nearly all that it can. The ring is left
    /// draining, so that no cycle takes the liquidity that a payment needs.
    pub fn unbalance(&self) {
        self.drain(true);
        self.wait_until_idle();
        self.balances_at_rest();
        let outgoing = self.channels(0).into_iter().find(|channel| channel["initiator"] == true);
        let sat = local_sat(&outgoing.unwrap()) - 100_000;
        for node in 0..self.agents.len() {
            self.lab.pay_next(node, sat);
        }
        self.balances_at_rest();
    }

    pub fn mine_to(&self, height: u64) {
        let now = self.lab.try_cli(0, &["getinfo"]).unwrap()["block_height"].as_u64().unwrap();
        self.lab.mine(u32::try_from(height - now).unwrap());
    }
}

fn local_sat(channel: &Value) -> u64 {
    channel["local_balance"].as_str().unwrap().parse().unwrap()
}
