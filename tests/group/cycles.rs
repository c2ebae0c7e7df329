//! Forwarded cycles and their rebates on real lnd nodes.

use crate::common::assert_fits_80_columns;
use crate::harness::{Harness, channel};
use crate::statement::check_against_lnd;
use debal_nodes::lnd::{NewChannel, Policy};
use debal_test_support::needs;
use debal_types::ChannelId;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

const EPOCH_MS: u64 = 4_000;
const DEFAULT_EPOCH_MS: u64 = 600_000;
/// The two members, which share no channel.
const PAIR: [usize; 2] = [0, 3];

pub fn cycles(harness: &Harness, node: usize) -> Vec<Value> {
    let result = harness.agents[node].request(json!({ "op": "group_cycles" }));
    result["cycles"].as_array().unwrap().clone()
}

fn first(cycles: &[Value], outcome: &str) -> usize {
    cycles.iter().position(|it| it["outcome"] == outcome).expect(outcome)
}

pub fn total(harness: &Harness, node: usize, field: &str) -> u64 {
    harness.status(node)["cycles"][field].as_u64().unwrap_or(0)
}

pub fn number(value: &Value) -> i64 {
    value.as_i64().or_else(|| value.as_str()?.parse().ok()).unwrap()
}

pub fn owned_msat(harness: &Harness, node: usize) -> i64 {
    number(&harness.get(node, "/v1/balance/channels")["local_balance"]["msat"])
}

/// Waits until `profit` explains every msat of the change in the node's balance, and returns that
/// change. The history is written after the journal, by another thread.
#[track_caller]
pub fn wait_for_books(harness: &Harness, node: usize, before_msat: i64) -> i64 {
    harness.until("the books to match the node", || {
        let profit = harness.json(node, "profit");
        let rows = profit.as_array().unwrap().iter();
        let net_msat: i64 = rows.map(|row| number(&row["net_msat"])).sum();
        let change_msat = owned_msat(harness, node) - before_msat;
        let is_equal = change_msat == net_msat && !harness.has_htlcs(node);
        if is_equal { Ok(net_msat) } else { Err(format!("{change_msat} msat, but {profit}")) }
    })
}

/// Sets the target of both members' empty channels. Their full ones may fall to a fifth.
fn set_targets(harness: &Harness, target: f64) {
    for (member, peer, source) in [(0, 4, 1), (3, 2, 4)] {
        let path = harness.data_dir(member).join("debal.toml");
        let text = std::fs::read_to_string(&path).unwrap();
        // `debal set` has appended the mode after the peers' tables.
        let mode = text.rfind("[rebalancing]").filter(|at| Some(*at) > text.find("[peers."));
        let mode = mode.filter(|_| text.contains("[peers.")).map_or("", |at| &text[at..]);
        let text = text.split("[peers.").next().unwrap().to_owned() + mode;
        let table =
            |peer, target| format!("[peers.\"{}\"]\ntarget = {target}\n", harness.key(peer));
        std::fs::write(path, format!("{text}{}{}", table(peer, target), table(source, 0.2)))
            .unwrap();
    }
}

fn signal(harness: &Harness, node: usize, signal: Signal) {
    let pid = harness.network.ground(|ground| ground.pids().nth(node)).unwrap();
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), signal).unwrap();
}

fn until_committed(harness: &Harness, more_than: u64) -> u64 {
    let mut count = 0;
    harness.until("both members to book a cycle", || {
        count = total(harness, PAIR[0], "committed");
        let booked = |it: &usize| total(harness, *it, "committed") == count;
        count > more_than && PAIR.iter().all(|it| booked(it) && total(harness, *it, "open") == 0)
    });
    count
}

/// Stops a non-member's node, and waits until a cycle is held up there. Returns its opener.
fn hold_a_cycle(harness: &Harness, target: f64) -> usize {
    signal(harness, 2, Signal::STOP);
    set_targets(harness, target);
    let opens = |node: &usize| {
        let is_ours = |cycle: &Value| cycle["outcome"] == "pending" && cycle["role"] == "opener";
        cycles(harness, *node).iter().any(is_ours)
    };
    // A smaller HTLC is the rebate for the previous cycle.
    let is_cycle = |htlc: &Value| htlc["incoming"] == false && number(&htlc["amount"]) > 10_000;
    let has_sent = |node: &usize| {
        let channels = harness.channels(*node);
        channels
            .iter()
            .flat_map(|channel| channel["pending_htlcs"].as_array().unwrap())
            .any(is_cycle)
    };
    // A cycle can be refused while a member reloads its settings, and the other open the next one.
    harness.until("the HTLC of a cycle of both members to leave", || {
        PAIR.into_iter().find(|node| opens(node) && has_sent(node))
    })
}

/// Holds the next cycle at a non-member, kills the agent that has `role` in it, and lets it go on.
fn kill_during_a_cycle(harness: &mut Harness, target: f64, role: &str) {
    hold_a_cycle(harness, target);
    harness.until("the HTLC in the status", || {
        harness.status(0)["pending_htlcs"][0]["amount_msat"].is_u64()
    });
    let has_role = |node: &usize| {
        cycles(harness, *node).iter().any(|it| it["outcome"] == "pending" && it["role"] == role)
    };
    let victim = PAIR.into_iter().find(has_role).expect("a cycle of both members");
    let status = harness.status(victim);
    let open = &status["cycles"]["open_cycles"][0];
    assert!(open["expiry_height"].as_u64() > status["height"].as_u64(), "{status}");
    assert!(harness.text(victim, "cycles").contains("pending for "));
    assert!(harness.text(victim, "cycles --all --csv").contains(",pending,"));
    harness.kill(victim);
    signal(harness, 2, Signal::CONT);
    if role == "forwarder" {
        // The nodes settle it without that agent.
        harness.until("the HTLC to settle", || PAIR.iter().all(|it| !harness.has_htlcs(*it)));
    }
    harness.start(victim);
}

/// Stops the opener's node while it holds the cycle's returning HTLC. Its agent keeps running.
fn restart_node_during_a_cycle(harness: &Harness, target: f64) {
    let opener = hold_a_cycle(harness, target);
    let agent = &harness.agents[opener];
    let holds = || {
        let invoices = harness.lncli(opener, &["listinvoices", "--pending_only"]);
        invoices["invoices"].as_array().unwrap().iter().any(|one| one["state"] == "ACCEPTED")
    };
    agent.signal(Signal::STOP);
    signal(harness, 2, Signal::CONT);
    harness.until("the HTLC to return", holds);
    harness.stop_node(opener);
    agent.signal(Signal::CONT);
    agent.until("status", |status| status["stale"] == true);
    harness.start_node(opener);
    harness.connect(PAIR[0], PAIR[1]);
    harness.until("the held HTLC to be resolved", || !holds());
    agent.wait_for_rows("events --kind node_back");
}

/// The ring 0 > 1 > 2 > 3 > 4 > 0. The cheaper of the two channels from 1 to 2 is empty.
fn ring_with_an_empty_channel() -> Harness {
    let mut network =
        [(0, 1), (2, 3), (3, 4), (4, 0)].map(|(a, b)| channel(a, b, 900_000, 100)).to_vec();
    network.extend([channel(2, 1, 970_000, 1), channel(1, 2, 900_000, 60)]);
    [0, 2].into_iter().for_each(|of_member| network[of_member].policies[0].ppm = 600);
    Harness::new(5, &network)
}

#[needs(lnd)]
#[test]
fn a_failed_cycle_is_replanned_within_the_first_epoch() {
    let mut harness = ring_with_an_empty_channel();
    PAIR.iter().for_each(|it| harness.configure(*it, "group", ""));
    set_targets(&harness, 0.3);
    PAIR.into_iter().for_each(|member| harness.start(member));
    // The epoch outlasts the test, so that the result does not depend on the machine's speed.
    harness.form_group(&PAIR, DEFAULT_EPOCH_MS);

    until_committed(&harness, 0);
    let all = cycles(&harness, 0);
    let failed = &all[first(&all, "rolled_back")];
    let done = &all[first(&all, "committed")];
    assert!(failed["reason"].as_str().unwrap().starts_with("insufficient liquidity"));
    assert_eq!([&failed["epoch"], &done["epoch"]], [0, 0], "{all:#?}");

    let id = &done["id"].as_str().unwrap()[..8];
    let hops = harness.json(0, &["cycles", id])["route"].as_array().unwrap().clone();
    let sum = |field: &str| hops.iter().filter_map(|hop| hop[field].as_i64()).sum::<i64>();
    assert_eq!(sum("share_msat") - sum("price_msat"), done["external_fee_msat"]);
    assert_eq!(hops.iter().filter(|hop| hop["probability_ppm"].is_u64()).count(), 1);
    for words in [&["cycles", id][..], &["group", "plan"], &["cycles"]] {
        let shown = harness.text(0, words);
        println!("{shown}");
        assert!(shown.contains(id), "{shown}");
        assert_fits_80_columns(&shown);
    }
    let listed = |words: &[&str]| harness.json(0, words).as_array().unwrap().clone();
    assert!(listed(&["cycles"]).iter().all(|row| row["in_msat"] != 0));
    harness.until("the failure in the full list", || {
        listed(&["cycles", "--all"]).iter().any(|row| {
            row["id"] == failed["id"] && row["outcome"] == "rolled_back" && row["net_msat"] == 0
        })
    });
    assert!(harness.text(0, "cycles --all --csv").contains(",rolled_back,"));
    assert_eq!(harness.run(0, "cycles zz").status.code(), Some(3));
    harness.until("the failure's event", || {
        harness.text(0, "events --kind cycle_failed").contains("insufficient")
    });
}

#[needs(lnd)]
#[test]
fn two_members_rebalance_through_non_members_whichever_agent_is_killed() {
    let mut harness = ring_with_an_empty_channel();
    let before_msat = PAIR.map(|member| owned_msat(&harness, member));
    PAIR.iter()
        .for_each(|it| harness.configure(*it, "group", "[group]\ncredit_member_sat = 200\n"));
    set_targets(&harness, 0.3);
    PAIR.into_iter().for_each(|member| harness.start(member));
    harness.form_group(&PAIR, EPOCH_MS);

    let mut committed = until_committed(&harness, 0);
    let all = cycles(&harness, 0);
    println!("{}{}", harness.text(0, "cycles"), harness.text(0, "privacy"));
    let failed = &all[first(&all, "rolled_back")];
    let done = &all[first(&all, "committed")];
    assert!(failed["reason"].as_str().unwrap().starts_with("insufficient liquidity"));
    assert!(first(&all, "rolled_back") < first(&all, "committed"), "{all:#?}");
    let facts = ["members", "hops", "through_non_members", "scorer"].map(|field| &done[field]);
    assert_eq!(facts, [&json!(2), &json!(5), &json!(true), &json!("model")]);
    // The rebate is over half the credit, so it is due at once.
    let paid = |it: &usize| harness.json(*it, "events --kind rebate_paid") != json!([]);
    harness.until("the rebate", || PAIR.iter().any(paid));

    harness.until("the group in the metrics", || {
        let names =
            ["gossip_peers", "rebalance_moved_msat_total", "rounds_total{outcome=\"certified\"}"];
        names.iter().all(|name| harness.agents[0].metric(&format!("debal_{name}")) > Some(0))
    });
    harness
        .until("the estimator's scores", || harness.text(0, "status -v").contains("\nestimator "));

    for (target, role) in [(0.42, "forwarder"), (0.54, "opener")] {
        kill_during_a_cycle(&mut harness, target, role);
        committed = until_committed(&harness, committed);
    }
    restart_node_during_a_cycle(&harness, 0.62);
    until_committed(&harness, committed);

    PAIR.iter().for_each(|it| _ = harness.text(*it, "drain"));
    println!("{}", harness.text(0, "rebates"));
    harness.until("empty accounts", || {
        PAIR.iter().for_each(|member| _ = harness.run(*member, "rebates --settle"));
        PAIR.iter().all(|member| harness.json(*member, "rebates")["accounts"] == json!([]))
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let audit = runtime.block_on(harness.network.settle(Duration::from_secs(30))).unwrap();
    assert!(audit.is_clean(), "{audit:?}");
    for (member, before_msat) in PAIR.into_iter().zip(before_msat) {
        // The books explain every msat, and count no cycle as a customer's payment.
        let net_msat = wait_for_books(&harness, member, before_msat);
        assert_eq!(harness.json(member, "forwards"), json!([]));
        let status = harness.status(member);
        assert!(status["cycles"]["saved_msat"].as_i64() > Some(0));
        assert!(number(&status["fees_day_msat"]) >= (-net_msat).max(1), "{status}");
        check_against_lnd(&harness, member, net_msat);
    }
    println!("{}", harness.text(0, "cycles"));
}

/// One member's view of a channel with another.
#[derive(Debug)]
struct OwnChannel {
    owner: String,
    id: String,
    local_sat: i64,
    capacity_sat: i64,
}

impl OwnChannel {
    fn is_balanced(&self) -> bool {
        (20..=80).contains(&(100 * self.local_sat / self.capacity_sat))
    }

    fn apply(&mut self, cycle: &Value) {
        for hop in cycle["route"].as_array().unwrap() {
            if hop["channel"] == self.id {
                let sat = number(&hop["amount_msat"]) / 1_000;
                self.local_sat += if hop["node"] == self.owner { -sat } else { sat };
            }
        }
    }
}

fn member_channels(harness: &Harness, members: &[usize]) -> Vec<OwnChannel> {
    let mut all = Vec::new();
    for member in members {
        for channel in harness.channels(*member) {
            if members.iter().any(|peer| channel["remote_pubkey"] == harness.key(*peer)) {
                all.push(OwnChannel {
                    owner: harness.key(*member).to_owned(),
                    id: ChannelId(number(&channel["chan_id"]).unsigned_abs()).to_string(),
                    local_sat: number(&channel["local_balance"]),
                    capacity_sat: number(&channel["capacity"]),
                });
            }
        }
    }
    all
}

fn online_members(harness: &Harness, node: usize) -> usize {
    let status = harness.group_status(node);
    let members = status["members"].as_array().into_iter().flatten();
    members.filter(|member| member["online"] == true).count()
}

#[needs(lnd)]
#[test]
fn four_members_with_targets_and_no_fees_to_spend_are_balanced_after_two_epochs() {
    // Opener, peer, capacity, the peer's part and the fee rate. Node 4 is no member.
    let network = [
        (0, 1, 5_000_000, 250_000, 60),
        (1, 2, 4_000_000, 200_000, 800),
        (2, 3, 6_000_000, 300_000, 250),
        (3, 0, 5_000_000, 250_000, 400),
        (0, 4, 10_000_000, 1_000_000, 150),
        (4, 2, 3_000_000, 300_000, 500),
        (2, 0, 2_000_000, 200_000, 100),
    ];
    let new = |(from, to, capacity_sat, pushed_sat, ppm)| NewChannel {
        ends: [from, to],
        capacity_sat,
        first_sat: capacity_sat - pushed_sat,
        policies: [Policy { base_msat: 1_000, ppm, cltv: 80 }; 2],
    };
    let mut harness = Harness::new(5, &network.map(new));
    let members = [0, 1, 2, 3];
    let mut targets = "[caps]\nfee_max_ppm = 0\n".to_owned();
    for peer in members {
        targets += &format!("[peers.\"{}\"]\ntarget = 0.5\n", harness.key(peer));
    }
    for member in members {
        harness.start_member(member, &targets);
    }
    let opening = member_channels(&harness, &members);
    // Every cycle passes node 0, so no epoch is spent on the part of the group that joins first.
    harness.agents[0].request(json!({ "op": "drain", "on": true }));
    harness.form_group(&members, 2 * EPOCH_MS);
    harness.until("all members in every view", || {
        members.iter().all(|member| online_members(&harness, *member) == members.len())
    });
    harness.agents[0].request(json!({ "op": "drain", "on": false }));
    harness.until("balanced channels between the members", || {
        let is_balanced = member_channels(&harness, &members).iter().all(OwnChannel::is_balanced);
        is_balanced && members.iter().all(|member| total(&harness, *member, "open") == 0)
    });

    // Further epochs may have passed before the poll, so the first two are replayed.
    let mut committed = cycles(&harness, 0);
    committed.retain(|cycle| cycle["outcome"] == "committed");
    let epochs: BTreeSet<i64> = committed.iter().map(|cycle| number(&cycle["epoch"])).collect();
    let first_two: Vec<i64> = epochs.into_iter().take(2).collect();
    committed.retain(|cycle| first_two.contains(&number(&cycle["epoch"])));
    println!("{}", harness.text(0, "cycles"));
    for mut channel in opening {
        committed.iter().for_each(|cycle| channel.apply(cycle));
        assert!(channel.is_balanced(), "{channel:?} after epochs {first_two:?}");
    }
    assert_eq!(members.map(|member| total(&harness, member, "cost_msat")), [0; 4]);
    let statement = &harness.group_status(0)["statement"];
    assert!(number(&statement["received_free_msat"]) > 0, "{statement}");
    assert_eq!([&statement["bought"]["amount_msat"], &statement["sold"]["amount_msat"]], [0, 0]);
}
