//! A group under `sim-cluster up`, and what the tests do with several of its members.

use crate::cluster::{Cluster, sim_cluster};
use crate::member::{Cycle, Member, Outcome};
use debal_lightning::ldk::wire::Hop;
use debal_test_support::{Polled, wait_for};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

/// The members have the goal `balance`, and trust each other. They have no budget for circular
/// payments of their own, so only cycles rebalance. The duration ends an orphaned group.
const COMMAND: &str = "up --topology network.csv --goal balance --set rebalancing.fees_peer_sat=0 \
                       --set policy.announce_limits=true \
                       --trace payments.csv --senders fixed --duration 600";
/// The launcher needs a customer. This one's payment fits no channel.
const NO_TRAFFIC: &str = "sender,recipient,amount_sat\nalice,bob,100000000\n";
/// A wait fails after this many epochs, which the launcher stretches on a busy machine.
const TIMEOUT_EPOCHS: u32 = 24;

pub struct Group {
    pub members: Vec<Member>,
    timeout: Duration,
    cluster: Cluster,
}

impl Group {
    /// Opens the channels of a table, and returns once its members have formed a group.
    pub fn start(network: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("network.csv"), network).unwrap();
        fs::write(directory.path().join("payments.csv"), NO_TRAFFIC).unwrap();

        let arguments: Vec<&str> = COMMAND.split(' ').collect();
        let cluster = Cluster::start_in(directory, &arguments, "Ctrl-C audits");
        let members: Vec<Member> =
            cluster.data_directories().into_iter().map(Member::new).collect();

        let epoch = Duration::from_millis(members[0].group_status().epoch_ms);
        Self { members, timeout: epoch * TIMEOUT_EPOCHS, cluster }
    }

    /// Members with a balanced channel of 4,000,000 sat between every two of them.
    pub fn fully_connected(aliases: &[&str]) -> Self {
        let mut network =
            "node1,node2,capacity_sat,balance1_sat,fee_ppm,member1,member2\n".to_owned();
        for (index, alias) in aliases.iter().enumerate() {
            for peer in &aliases[..index] {
                network += &format!("{alias},{peer},4000000,2000000,100,yes,yes\n");
            }
        }
        Self::start(&network)
    }

    pub fn member(&self, alias: &str) -> &Member {
        self.members.iter().find(|member| member.alias == alias).unwrap()
    }

    #[track_caller]
    pub fn wait_for<P: Polled>(&self, what: &str, poll: impl FnMut() -> P) -> P::Output {
        wait_for(what, self.timeout, poll)
    }

    /// Runs `sim-cluster fault`.
    pub fn inject(&self, fault: &str) {
        self.cluster.command(&["fault", fault]);
    }

    /// While this is enabled, the payment of a cycle waits at its opener's node.
    pub fn hold_cycles(&self, enabled: bool) {
        for member in &self.members {
            member.hold_cycles(enabled);
        }
    }

    /// Each member's balance in each of its channels, in msat, once no HTLC is pending.
    pub fn balances(&self) -> BTreeMap<String, u64> {
        self.wait_for("all HTLCs to resolve", || {
            let mut balances = BTreeMap::new();
            for member in &self.members {
                for channel in member.channels() {
                    if channel.open_htlcs > 0 {
                        return None;
                    }
                    let name = format!("{} in {}", member.alias, channel.channel);
                    balances.insert(name, channel.local_msat.0);
                }
            }
            Some(balances)
        })
    }
}

/// Has the first node pay the last, through those between them.
pub fn pay(route: &[&Member], amount_sat: u64) {
    // Both are more than any node of these networks requires.
    let fee_msat = 1_000_000;
    let cltv = 144;

    let hops = route.windows(2).map(|pair| {
        let channel = pair[0].channel_with(pair[1]).channel;
        Hop { channel, to: pair[1].key, fee_msat, cltv }
    });
    route[0].pay(route[route.len() - 1], amount_sat * 1_000, hops.collect());
}

/// The distance from half of the channels between these members: 100 % if all are one-sided.
pub fn imbalance_percent(members: &[&Member]) -> u64 {
    let mut difference_msat = 0;
    let mut capacity_msat = 0;
    for channel in members.iter().flat_map(|member| member.channels()) {
        if members.iter().any(|member| member.key == channel.peer) {
            difference_msat += (2 * channel.local_msat.0).abs_diff(channel.capacity_msat.0);
            capacity_msat += channel.capacity_msat.0;
        }
    }
    100 * difference_msat / capacity_msat
}

/// The cycles that these members report as committed, and that their own nodes have paid.
pub fn settled_cycles<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<Cycle> {
    let mut settled = Vec::new();
    for member in members {
        let payments = member.payments().succeeded;
        settled.extend(member.cycles().into_iter().filter(|cycle| {
            cycle.outcome == Outcome::Committed
                && payments.iter().any(|htlcs| cycle.is_paid_by(htlcs))
        }));
    }
    settled
}

#[derive(PartialEq)]
pub struct Election {
    pub epoch: u64,
    /// The key of the leader's node.
    pub leader: String,
}

/// This epoch's election, if all these members have counted the same result.
pub fn agreed_election<'a>(members: impl IntoIterator<Item = &'a Member>) -> Option<Election> {
    let mut elections = members.into_iter().map(|member| {
        let status = member.group_status();
        Some(Election { epoch: status.epoch, leader: status.leader? })
    });
    let first = elections.next()??;
    elections.all(|election| election.as_ref() == Some(&first)).then_some(first)
}

/// The output of `debal verify`.
#[derive(Debug, Deserialize)]
pub struct Verified {
    pub group: String,
    pub leader: String,
    pub voted: Vec<String>,
    pub counted: Vec<String>,
}

/// Runs `debal verify` with nothing but the file: no agent, no node and no data directory.
pub fn verify_offline(certificate: &str) -> Option<Verified> {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("leader.cert"), certificate).unwrap();

    let output = sim_cluster(directory.path(), &["debal", "verify", "leader.cert", "--json"]);
    output.status.success().then(|| serde_json::from_slice(&output.stdout).unwrap())
}

/// Changes a digit near the end of a certificate, where its signatures are.
pub fn with_one_character_changed(certificate: &str) -> String {
    let (before, after) = certificate.rsplit_once('1').unwrap();
    format!("{before}2{after}")
}
