//! Measurements on real lnd nodes: slow links, a wrong clock, and a peer that floods.
//!
//! These tests take minutes and depend on timing, so they run only with `DEBAL_MEASURE=1`. They
//! need Linux, and the wrong clock needs libfaketime.

use crate::common::{Agent, faketime_library};
use crate::cycles::cycles;
use crate::harness::{Harness, channel, ring};
use crate::proxy::Proxy;
use data_encoding::{BASE64, HEXLOWER};
use debal_test_support::{needs, wait_for};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// The type of the custom messages that carry the agents' frames.
const FRAME_TYPE: u16 = 0xdebd;

fn peak_memory_kb(agent: &Agent) -> u64 {
    let pid = agent.pid().as_raw_nonzero();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

/// Reconnects a channel's opener to its peer through a proxy.
fn through_proxy(harness: &Harness, opener: usize, peer: usize) -> Proxy {
    let proxy = Proxy::to(harness.peer_port(peer));
    let key = harness.key(peer);
    let address = format!("127.0.0.1:{}", proxy.port);
    let has = |command: &str, list: &str, field: &str, value: &str| {
        let listed =
            harness.network.ground(|it| it.cli(opener, &command.split(' ').collect::<Vec<_>>()));
        listed.unwrap()[list].as_array().unwrap().iter().any(|it| it[field] == value)
    };
    harness.until("a connection through the proxy", || {
        // lnd refuses the disconnection or the connection while it is still busy with the other.
        let _ = harness.network.ground(|it| it.cli(opener, &["disconnect", key]));
        let _ =
            harness.network.ground(|it| it.cli(opener, &["connect", &format!("{key}@{address}")]));
        has("listpeers", "peers", "address", &address)
    });
    harness.until("an active channel", || {
        has("listchannels --active_only", "channels", "remote_pubkey", key)
    });
    proxy
}

fn join(harness: &Harness, inviter: usize, node: usize) {
    let invitation = harness.text(inviter, "group invite");
    harness.text(node, &["group", "join", "--yes", invitation.trim()]);
}

fn count_members(harness: &Harness, node: usize, flag: &str) -> usize {
    let status = harness.group_status(node);
    status["members"].as_array().unwrap().iter().filter(|it| it[flag] == true).count()
}

#[needs(lnd, DEBAL_MEASURE)]
#[test]
fn cycles_commit_between_neighbours_with_round_trips_of_3_s_and_a_clock_5_minutes_off() {
    let mut harness = Harness::new(4, &ring(4, 100));
    let library = faketime_library();
    assert!(std::fs::exists(&library).unwrap(), "{library} is missing; install faketime");
    let proxies = [0, 1, 2, 3].map(|node| through_proxy(&harness, node, (node + 1) % 4));
    let slow_clock = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME", "-300"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
    ];
    harness.agents[2].environment = slow_clock.map(|(name, value)| (name, value.to_owned())).into();
    for node in 0..4 {
        let settings = "[rebalancing]\nenabled = false\n[caps]\ncycle_max_sat = 100000\n";
        harness.start_member(node, settings);
    }
    proxies.iter().for_each(|proxy| proxy.slow_down(Duration::from_secs(3), None));
    // The nodes announce no address, so only channel peers can connect.
    harness.text(0, "group create ring --epoch-ms 60000");
    for (inviter, node) in [(0, 1), (0, 3), (1, 2)] {
        join(&harness, inviter, node);
    }
    harness.until("all members", || (0..4).all(|it| count_members(&harness, it, "online") == 4));
    for agent in &harness.agents {
        agent.request(json!({ "op": "set_rebalancing", "enabled": true }));
    }

    // The member with the wrong clock is a party to every cycle of the ring.
    let outcomes = wait_for("three finished cycles", Duration::from_secs(300), || {
        let cycles = cycles(&harness, 2);
        let outcomes: Vec<Value> = cycles.iter().map(|cycle| cycle["outcome"].clone()).collect();
        let is_done = outcomes.len() >= 3 && !outcomes.contains(&json!("pending"));
        if is_done { Ok(outcomes) } else { Err(format!("{outcomes:?}")) }
    });
    let committed = outcomes.iter().filter(|outcome| **outcome == "committed").count();
    println!("{}{}", harness.text(2, "group status"), harness.text(2, "events"));
    println!("{committed} of {} cycles committed", outcomes.len());
    assert_eq!(committed, outcomes.len(), "{outcomes:?}");
    for node in 0..4 {
        assert!(count_members(&harness, node, "connected") <= 2);
        assert_eq!(harness.group_status(node)["clock_correction_ms"] != 0, node == 2);
    }
}

/// The median time of payments from node 0 to node 1.
fn payment_time(harness: &Harness, runtime: &Runtime) -> Duration {
    let [payer, payee] = [0, 1].map(|node| &harness.network.members[node].rest);
    let mut times = [(); 7].map(|()| {
        let invoice = runtime.block_on(payee.invoice(1_000_000)).unwrap();
        let started = Instant::now();
        let paid = runtime.block_on(payer.pay(&invoice.request, Duration::from_secs(60), 0));
        let time = started.elapsed();
        assert!(paid.unwrap().succeeded);
        harness.until("the HTLC to be removed", || !harness.has_htlcs(0) && !harness.has_htlcs(1));
        time
    });
    times.sort();
    times[times.len() / 2]
}

#[needs(lnd, DEBAL_MEASURE)]
#[test]
fn payments_succeed_beside_agent_traffic_at_100_kb_per_s() {
    let mut harness = Harness::new(4, &ring(4, 100));
    let proxy = through_proxy(&harness, 0, 1);
    let runtime = Runtime::new().unwrap();
    proxy.slow_down(Duration::from_millis(600), Some(100_000));
    let alone = payment_time(&harness, &runtime);
    for node in 0..4 {
        harness.start_member(node, "[rebalancing]\nmode = \"observe\"\n");
    }
    // The shortest epoch: 600 times the default rate of messages.
    harness.form_group(&[0, 1, 2, 3], 1_000);
    let started = Instant::now();
    let bytes_before = proxy.link().bytes;
    let beside = payment_time(&harness, &runtime);
    let rate = (proxy.link().bytes - bytes_before) as f64 / started.elapsed().as_secs_f64();
    let factor = beside.as_secs_f64() / alone.as_secs_f64();
    println!("{alone:.2?} alone, {beside:.2?} with {rate:.0} B/s on the link: {factor:.2} times");
}

#[needs(lnd, DEBAL_MEASURE)]
#[test]
fn a_flood_from_a_non_member_needs_little_memory_and_ends_no_connection() {
    const MESSAGES: usize = 3_000;
    let channels = [channel(0, 1, 900_000, 100), channel(2, 0, 900_000, 100)];
    let mut harness = Harness::new(3, &channels);
    let proxy = through_proxy(&harness, 2, 0);
    let runtime = Runtime::new().unwrap();
    for node in [0, 1] {
        harness.start_member(node, "");
    }
    // The invitation has not expired, so non-members are heard at all.
    harness.form_group(&[0, 1], 2_000);
    let memory_kb = peak_memory_kb(&harness.agents[0]);
    let before = proxy.link();
    let peer = BASE64.encode(&HEXLOWER.decode(harness.key(0).as_bytes()).unwrap());
    for number in 0..MESSAGES {
        // Truncated, well-formed, and larger than a frame may be.
        let size = [number % 13, 13 + number % 100, 16_397, 65_533][number % 4];
        let kind = [0x81, 0x82, 0x02][number % 3];
        let frame: Vec<u8> =
            [kind].into_iter().chain(number.to_le_bytes()).cycle().take(size).collect();
        let message = json!({ "peer": peer, "type": FRAME_TYPE, "data": BASE64.encode(&frame) });
        runtime
            .block_on(harness.network.members[2].rest.post("/v1/custommessage", &message))
            .unwrap();
    }
    let epoch = harness.group_status(0)["epoch"].as_u64();
    harness.until("the next leader", || {
        let status = harness.group_status(0);
        status["epoch"].as_u64() > epoch && !status["leader"].is_null()
    });
    let growth_kb = peak_memory_kb(&harness.agents[0]) - memory_kb;
    let after = proxy.link();
    let sent_kb = (after.bytes - before.bytes) as u64 / 1_024;
    println!("{MESSAGES} messages, {sent_kb} kB: peak memory grew by {growth_kb} kB");
    assert!(growth_kb < sent_kb / 4);
    assert_eq!((after.connections, count_members(&harness, 0, "online")), (before.connections, 2));
    assert!(harness.lncli(2, &["listchannels"])["channels"][0]["active"] == true);
}
