//! Example data: a group of listed nodes under the goal `balance`.

use super::{Fake, HOSTILE, NAMES, node, now_ms, pseudo_random};
use serde_json::{Value, json};

const CAPACITY_SAT: usize = 2_000_000;

impl Fake {
    /// A member of a ring of three or more. The third has a hostile alias; the fifth is offline.
    pub fn ring(size: usize) -> Self {
        let fake = Self::member();
        let member = |index: usize| {
            json!({ "key": node(index), "alias": alias(index), "role": "voter", "me": index == 0,
                "online": index != 4 })
        };

        let mut state = fake.state.lock().unwrap();
        let status = &mut state.status;
        status["cycles"]["network"] = network(size);
        status["cycles"]["trust"] = (1..size).map(trust).collect();
        status["group"]["members"] = (0..size).map(member).collect();
        status["group"]["cycles"] = status["cycles"].clone();
        drop(state);
        fake
    }

    /// A member of rings of three, four, five and more nodes. The third has no group yet.
    pub fn rings(count: usize) -> Self {
        let group = |index: usize| {
            let mut group = match index {
                2 => {
                    json!({ "state": "waiting", "members": [], "problems": ["No report from bob"] })
                }
                _ => Self::ring(index + 3).state.lock().unwrap().status["group"].take(),
            };
            let label = if index == 3 { "w".repeat(32) } else { format!("ring-{}", index + 1) };
            group["label"] = json!(label);
            group["ring"] = json!(label);
            group
        };

        let fake = Self::ring(3);
        fake.set("group", group(0));
        fake.set("groups", (0..count).map(group).collect());
        fake
    }
}

fn alias(index: usize) -> String {
    match index {
        2 => HOSTILE.to_owned(),
        _ if index < NAMES.len() => NAMES[index].to_owned(),
        _ => format!("{} {index}", NAMES[index % NAMES.len()]),
    }
}

fn trust(index: usize) -> Value {
    let (has_goal, trusts_us) = match index {
        2 => (Some(false), None),
        3 => (Some(true), Some(false)),
        4 => (None, None),
        _ => (Some(true), Some(true)),
    };
    json!({ "key": node(index), "alias": alias(index), "listed": index != 2, "trusted": index != 2,
        "revoked": false, "has_goal": has_goal, "trusts_us": trusts_us })
}

/// The balance of a member in its channel with the next one.
fn forward_sat(index: usize) -> usize {
    let percent = match index {
        0 => 94,
        1 | 2 => 60,
        _ => 48 + pseudo_random(index, 9),
    };
    CAPACITY_SAT / 100 * percent
}

fn network(size: usize) -> Value {
    let member = |index: usize| {
        let local_sat = forward_sat(index) + CAPACITY_SAT - forward_sat((index + size - 1) % size);
        json!({ "key": node(index), "alias": alias(index), "me": index == 0, "online": index != 4,
            "capacity_sat": 2 * CAPACITY_SAT, "local_sat": local_sat, "outside_channels": 0,
            "causes_imbalance": local_sat.abs_diff(CAPACITY_SAT) > CAPACITY_SAT / 10 })
    };
    let channel = |index: usize| {
        json!({ "from": node(index), "to": node((index + 1) % size), "capacity_sat": CAPACITY_SAT,
            "local_sat": forward_sat(index), "age_s": 40 + 100 * (index % 6) })
    };
    let sample = |(minutes_ago, percent): (u64, u32)| {
        json!({ "unix_ms": now_ms() - minutes_ago * 60_000, "imbalance_ppm": percent * 10_000,
            "irreducible_ppm": 120_000 })
    };

    // The agent's order is that of the keys, not that of the ring.
    let mut nodes: Vec<Value> = (0..size).map(member).collect();
    nodes.sort_by_key(|member| member["key"].to_string());

    let history = [(40, 86), (38, 41), (36, 14), (20, 33), (19, 18)].map(sample);
    json!({ "nodes": nodes, "channels": (0..size).map(channel).collect::<Value>(),
        "imbalance_ppm": 180_000, "irreducible_ppm": 120_000, "history": history,
        "next_plan_s": 240 })
}
