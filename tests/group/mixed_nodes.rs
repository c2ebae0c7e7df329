//! A group of an lnd member and a Core Lightning member, with an inbound discount on the route.
//!
//! The second agent talks to the scripted Core Lightning and its real hold plugins. That node
//! copies the key, channels and graph of a real lnd, without inbound fees. The real one signs for
//! it, and repeats each of its payments on the same route, so real nodes check every fee.

use crate::common::free_address;
use crate::common::plugins::hold_plugins;
use crate::cycles::{cycles, number, total};
use crate::harness::{Harness, ring};
use debal_test_support::needs;
use debal_tests::cln_fake::{Fake, Network, Node, OpenChannel, sample};
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::mpsc;

const LND: usize = 0;
const NON_MEMBER: usize = 1;
const CLN: usize = 2;
const PPM: u32 = 150;
const DISCOUNT_PPM: i64 = -50;

fn unsigned(value: &Value) -> u64 {
    number(value).unsigned_abs()
}

fn scid(value: &Value) -> String {
    ChannelId(unsigned(value)).to_string()
}

/// One direction of an edge of lnd's graph, as `listchannels` has it.
fn half(edge: &Value, source: &str, destination: &str) -> Value {
    let policy = &edge[format!("{source}_policy")];
    json!({
        "source": edge[format!("{source}_pub")],
        "destination": edge[format!("{destination}_pub")],
        "short_channel_id": scid(&edge["channel_id"]),
        "direction": u8::from(source == "node2"),
        "amount_msat": unsigned(&edge["capacity"]) * 1_000,
        "public": true, "active": true, "channel_flags": 0,
        "base_fee_millisatoshi": unsigned(&policy["fee_base_msat"]),
        "fee_per_millionth": unsigned(&policy["fee_rate_milli_msat"]),
        "delay": policy["time_lock_delta"],
        "htlc_minimum_msat": unsigned(&policy["min_htlc"]),
        "htlc_maximum_msat": unsigned(&policy["max_htlc_msat"]),
    })
}

fn graph(harness: &Harness, node: usize) -> Vec<Value> {
    let halves = |edge: &Value| [half(edge, "node1", "node2"), half(edge, "node2", "node1")];
    harness.list(node, "describegraph", "edges").iter().flat_map(halves).collect()
}

fn copy_of_real_node(harness: &Harness) -> Node {
    let mut node = sample();
    let halves = harness.until("all nodes to have one graph", || {
        let halves = graph(harness, CLN);
        [LND, NON_MEMBER].iter().all(|other| graph(harness, *other) == halves).then_some(halves)
    });
    let channel = |real: &Value| {
        let id = scid(&real["chan_id"]);
        let is_peers = |half: &&Value| {
            half["short_channel_id"] == id && half["source"] == real["remote_pubkey"]
        };
        let peers = halves.iter().find(is_peers).unwrap();
        OpenChannel {
            peer: real["remote_pubkey"].as_str().unwrap().to_owned(),
            funding_txid: real["channel_point"].as_str().unwrap()[..64].to_owned(),
            to_us_msat: unsigned(&real["local_balance"]) * 1_000,
            base_msat: 0,
            ppm: PPM.into(),
            remote: Some(json!({
                "htlc_minimum_msat": peers["htlc_minimum_msat"],
                "htlc_maximum_msat": peers["htlc_maximum_msat"],
                "cltv_expiry_delta": peers["delay"],
                "fee_base_msat": 0, "fee_proportional_millionths": PPM,
            })),
            scid: id,
            ..node.channels[0].clone()
        }
    };
    node.channels = harness.channels(CLN).iter().map(channel).collect();
    node.key = harness.key(CLN).to_owned();
    let own = halves.iter().filter(|half| half["source"] == node.key);
    node.cltv_delta = own.map(|half| number(&half["delay"])).max().unwrap().try_into().unwrap();
    let height = number(&harness.lncli(CLN, &["getinfo"])["block_height"]);
    node.block_height = height.try_into().unwrap();
    node.halves = halves;
    node.forwards.clear();
    node
}

/// Sends the route of a `sendpay` from the real node, which must succeed.
fn pay_on_real_nodes(harness: &Harness, hops: &[Value]) {
    let last_msat = unsigned(&hops.last().unwrap()["amount_msat"]);
    let invoice = harness
        .lncli(CLN, &["addinvoice", &format!("--amt_msat={last_msat}"), "--cltv_expiry_delta=24"]);
    let height = unsigned(&harness.lncli(CLN, &["getinfo"])["block_height"]);
    let expiry = |hop: &Value| height + 1 + unsigned(&hop["delay"]);
    let mut real_hops = Vec::new();
    for (index, hop) in hops.iter().enumerate() {
        let next = hops.get(index + 1).unwrap_or(hop);
        let channel: ChannelId = hop["channel"].as_str().unwrap().parse().unwrap();
        real_hops.push(json!({
            "chan_id": channel.0.to_string(), "pub_key": hop["id"], "expiry": expiry(next),
            "amt_to_forward_msat": next["amount_msat"], "tlv_payload": true,
        }));
    }
    real_hops.last_mut().unwrap()["mpp_record"] =
        json!({ "payment_addr": invoice["payment_addr"], "total_amt_msat": last_msat });
    let route = json!({ "route": { "hops": real_hops,
        "total_amt_msat": hops[0]["amount_msat"], "total_time_lock": expiry(&hops[0]) } });
    let hash = invoice["r_hash"].as_str().unwrap();
    let sent =
        harness.lncli(CLN, &["sendtoroute", "--pay_hash", hash, "--routes", &route.to_string()]);
    assert_eq!(sent["status"], "SUCCEEDED", "{sent}");
}

fn copy_forwards(harness: &Harness, fake: &Fake) {
    let forwards = harness.list(CLN, "fwdinghistory", "forwarding_events");
    let settled = |(index, real): (u64, &Value)| {
        let forward = json!({
            "in_channel": scid(&real["chan_id_in"]), "out_channel": scid(&real["chan_id_out"]),
            "in_msat": unsigned(&real["amt_in_msat"]), "out_msat": unsigned(&real["amt_out_msat"]),
            "fee_msat": unsigned(&real["fee_msat"]), "status": "settled", "updated_index": index,
            "received_time": unsigned(&real["timestamp"]),
        });
        (index, forward)
    };
    fake.with(|node| node.forwards = (1..).zip(&forwards).map(settled).collect());
}

/// A call that the real node has to make, and where its result goes.
struct Call {
    params: Value,
    result: mpsc::Sender<Option<Value>>,
}

/// Gives the non-member a discount on the hop from the lnd member, and starts the scripted node.
fn start_scripted_node(harness: &Harness, calls: mpsc::Sender<Call>) -> Fake {
    let discounted = harness.channel_with(NON_MEMBER, LND);
    let rates = [format!("--fee_rate_ppm={PPM}"), format!("--inbound_fee_rate_ppm={DISCOUNT_PPM}")];
    let point = discounted["channel_point"].as_str().unwrap();
    let update = [
        "updatechanpolicy",
        "--base_fee_msat=0",
        "--time_lock_delta=40",
        "--inbound_base_fee_msat=0",
    ];
    harness
        .lncli(NON_MEMBER, &[&update[..], &[&rates[0], &rates[1], "--chan_point", point]].concat());
    harness.until("the discount in lnd's graph", || {
        let edge = harness.lncli(LND, &["getchaninfo", discounted["chan_id"].as_str().unwrap()]);
        let policies = [&edge["node1_policy"], &edge["node2_policy"]];
        policies.iter().any(|policy| policy["inbound_fee_rate_milli_msat"] == DISCOUNT_PPM)
    });
    let _runtime = harness.runtime.enter();
    let network = Network::default();
    let fake = Fake::start_in(&network, copy_of_real_node(harness));
    network.set_inbound_fee(&scid(&discounted["chan_id"]), harness.key(NON_MEMBER), DISCOUNT_PPM);
    let directory: PathBuf = fake.directory().to_owned();
    network.install(harness.key(CLN), move || hold_plugins(&directory));
    fake.intercept(move |method, params| {
        if !matches!(method, "signmessage" | "sendpay") {
            return None;
        }
        let (result, answered) = mpsc::channel();
        calls.send(Call { params: params.clone(), result }).ok()?;
        answered.recv().ok()?
    });
    fake
}

/// Returns the cycle that `opener` commits while the other member leads.
fn commit_a_cycle(opener: usize) -> Value {
    let leader = if opener == LND { CLN } else { LND };
    let mut harness = Harness::new(3, &ring(3, PPM));
    let (sender, calls) = mpsc::channel();
    let fake = start_scripted_node(&harness, sender);
    harness.configure(LND, "group", &harness.targets(NON_MEMBER, CLN));
    let table = format!("[lightning]\ncln_rpc = \"{}\"\n", fake.socket().display());
    harness.agents[CLN].write("debal.toml", &(table + &harness.targets(LND, NON_MEMBER)));
    for member in [LND, CLN] {
        // The scripted node has no peers, so the agents connect over TCP.
        let listen = format!("listen=/ip4/127.0.0.1/tcp/{}", free_address().port());
        // Without credit to give, the leader opens no cycle.
        let credit =
            format!("group.credit_member_sat={}", if member == leader { 0 } else { 2_000 });
        harness.agents[member].start_with(&[&listen, &credit]);
    }
    let harness = &harness;
    std::thread::scope(|scope| {
        let scenario = scope.spawn(|| {
            // The founder leads the first epoch, which outlasts the test.
            harness.allow_cycles(&[leader, opener]);
            harness.text(leader, "group create mixed");
            let invitation = harness.text(leader, "group invite");
            harness.text(opener, &["group", "join", "--yes", invitation.trim()]);
            harness.until("both members to book a cycle", || {
                copy_forwards(harness, &fake);
                let planned = json!(cycles(harness, opener));
                assert_ne!(planned[0]["outcome"], "refused", "{planned:#}");
                [LND, CLN].iter().all(|member| total(harness, *member, "committed") > 0)
            });
        });
        while !scenario.is_finished() {
            let Ok(call) = calls.recv_timeout(std::time::Duration::from_millis(100)) else {
                continue;
            };
            let result = call.params["message"].as_str().map(|message| {
                json!({ "zbase": harness.lncli(CLN, &["signmessage", message])["signature"] })
            });
            if let Some(hops) = call.params["route"].as_array() {
                pay_on_real_nodes(harness, hops);
            }
            call.result.send(result).unwrap();
        }
    });
    assert_eq!(harness.group_status(opener)["leader"], harness.key(leader));
    let cycle = cycles(harness, opener).remove(0);
    assert_eq!([&cycle["outcome"], &cycle["role"]], ["committed", "opener"], "{cycle:#}");
    cycle
}

/// The non-member's fee rate in a cycle, to the nearest 10 ppm.
fn external_ppm(cycle: &Value) -> i64 {
    (number(&cycle["external_fee_msat"]) * 1_000_000 / number(&cycle["amount_msat"]) + 5) / 10 * 10
}

#[needs(lnd)]
#[test]
fn a_core_lightning_opener_pays_the_discounted_fee_that_an_lnd_leader_plans() {
    assert_eq!(external_ppm(&commit_a_cycle(CLN)), i64::from(PPM) + DISCOUNT_PPM);
}

#[needs(lnd)]
#[test]
fn an_lnd_opener_pays_the_full_fee_that_a_core_lightning_leader_plans() {
    assert_eq!(external_ppm(&commit_a_cycle(LND)), i64::from(PPM));
}
