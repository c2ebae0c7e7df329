//! Creates version 1 networks, and mines the blocks for their swaps.

use super::{Agent, free_address, unix_time};
use debal_lnd_lab::Lab;
use std::cell::Cell;
use std::time::{Duration, Instant};

/// Makes the agents the founding members of a network, and returns their identities. Each has the
/// `debal.toml` that `settings` returns for its index and identity.
pub fn found(
    agents: &[Agent],
    options: &str,
    mut settings: impl FnMut(usize, &str) -> String,
) -> Vec<String> {
    let network = format!("--network test --genesis-unix-ms {} {options}", unix_time().as_millis());
    let signer = if options.contains("--htlc") { "--config debal.toml" } else { "" };
    let mut identities = Vec::new();
    let mut members = String::new();
    for (index, agent) in agents.iter().enumerate() {
        let identity = agent.json("init")["node"].as_str().unwrap().to_owned();
        agent.write("debal.toml", &settings(index, &identity));
        members += &format!("{}\n", agent.json(&format!("member {network} {signer}")));
        identities.push(identity);
    }
    for agent in agents {
        agent.write("members", &members);
        agent.json(&format!("genesis members {network}"));
    }
    identities
}

/// The same for agents that connect over TCP to those before them.
pub fn found_over_tcp(
    agents: &[Agent],
    options: &str,
    settings: impl Fn(usize) -> String,
) -> Vec<String> {
    let mut peers = String::new();
    found(agents, options, |index, identity| {
        let address = format!("/ip4/127.0.0.1/tcp/{}", free_address().port());
        let head = format!("listen = [\"{address}\"]\nbootstrap = [{peers}]\n");
        peers += &format!("{{ node = \"{identity}\", address = \"{address}\" }}, ");
        head + &settings(index)
    })
}

/// Mines while a test polls. A swap's deadlines are block heights, so the chain must not advance
/// faster than the agents follow it.
pub struct Miner<'a> {
    lab: &'a Lab,
    next_block: Cell<Instant>,
}

impl<'a> Miner<'a> {
    const BLOCK_INTERVAL: Duration = Duration::from_secs(1);

    pub fn new(lab: &'a Lab) -> Self {
        Self { lab, next_block: Cell::new(Instant::now()) }
    }

    /// Mines a block if one is due.
    pub fn tick(&self) {
        if Instant::now() >= self.next_block.get() {
            self.lab.mine(1);
            self.next_block.set(Instant::now() + Self::BLOCK_INTERVAL);
        }
    }
}
