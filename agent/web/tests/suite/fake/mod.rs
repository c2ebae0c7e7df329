//! A fake agent, which answers like the control socket and records the write requests.

mod books;
mod ring;

use debal_liquidity::status::Status;
use debal_liquidity::status::todo::Findings;
use debal_web::{Answer, ControlRequest, Refusal, Source};
use serde_json::{Value, json};
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};

/// An alias with markup, which the page must show as text.
pub const HOSTILE: &str = "<img src=x onerror=document.title='hit'><b>bold</b>";

const NAMES: [&str; 12] = [
    "ACINQ",
    "Boltz",
    "Kraken",
    "River",
    "Voltage",
    "LNBig Hub 3",
    "Megalithic",
    "WalletOfSatoshi",
    "CoinGate",
    "Blixt",
    "Olympus",
    "Aperitif",
];

/// A fake agent with its state in memory.
pub struct Fake {
    state: Mutex<State>,
}

struct State {
    status: Value,
    events: Vec<Value>,
    approvals: Vec<Value>,
    changes: Vec<Value>,
    write_requests: Vec<ControlRequest>,
    /// Whether it supports earnings, approvals and fee changes.
    full: bool,
}

pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// A deterministic, arbitrary number below `below`.
fn pseudo_random(seed: usize, below: usize) -> usize {
    seed.wrapping_mul(2_654_435_761).rotate_right(7) % below.max(1)
}

pub fn node(index: usize) -> String {
    format!("{:08x}{}", pseudo_random(index + 1, 1 << 31), format!("{index:04x}").repeat(14))
}

fn channel(index: usize) -> Value {
    let capacity = [1, 2, 5, 10, 16][pseudo_random(index, 5)] * 1_000_000_000usize;
    let local = capacity / 1_000 * [40, 120, 310, 480, 520, 700, 930][pseudo_random(index + 3, 7)];
    let name = NAMES[index % NAMES.len()];
    let alias = if index < NAMES.len() { name.to_owned() } else { format!("{name} {index}") };
    json!({
        "channel": format!("{}x{}x{}", 800_000 + index * 37, 10 + index, index % 3),
        "peer": node(index + 1), "alias": if index == 2 { HOSTILE.to_owned() } else { alias },
        "capacity_msat": capacity, "local_msat": local, "remote_msat": capacity - local,
        "locked_msat": if index == 1 { 50_000_000 } else { 0 },
        "fee_ppm": 40 + pseudo_random(index + 11, 900), "base_fee_msat": 0,
        "peer_fee_ppm": 1 + pseudo_random(index + 17, 600), "peer_base_fee_msat": 1_000,
        "peer_up": index != 5,
        "depletion_ms": if index.is_multiple_of(4) { json!(7_200_000 + index * 6_000_000) } else { Value::Null },
    })
}

impl Fake {
    /// An agent that has just started, without channels or events.
    pub fn first_start() -> Self {
        let fake = Self::bare(0);
        let mut state = fake.state.lock().unwrap();
        state.events.clear();
        drop(state);
        fake
    }

    /// An agent that supports only the basic requests, and omits the optional fields.
    pub fn bare(channels: usize) -> Self {
        let fake = Self::with_channels(channels);
        let mut state = fake.state.lock().unwrap();
        state.full = false;
        let status = &mut state.status;
        for field in [
            "mode",
            "alias",
            "fee_max_ppm",
            "height",
            "budget_hour_msat",
            "budget_day_msat",
            "messages",
        ] {
            status.as_object_mut().unwrap().remove(field);
        }
        for channel in status["channels"].as_array_mut().unwrap() {
            channel.as_object_mut().unwrap().remove("alias");
        }
        drop(state);
        fake
    }

    /// An agent with `count` channels that supports all requests.
    pub fn with_channels(count: usize) -> Self {
        let now_ms = now_ms();
        let status = json!({
            "node": node(0), "alias": "Corner Shop", "mode": "suggest", "rebalancing": true,
            "fee_max_ppm": 1_000, "fees_hour_msat": 12_000, "fees_day_msat": 82_400,
            "budget_hour_msat": 100_000, "budget_day_msat": 1_000_000, "messages": ["telegram", "mail"],
            "height": 812_900,
            "channels": (0..count).map(channel).collect::<Vec<_>>(), "pid": 1, "rss_bytes": 1,
        });
        let event = |seq: u64, minutes: u64, mut event: Value| {
            event["seq"] = json!(seq);
            event["at_unix_ms"] = json!(now_ms - minutes * 60_000);
            event
        };
        let events = vec![
            event(1, 90, json!({ "kind": "group", "text": "Boltz has joined the group" })),
            event(2, 14, json!({ "kind": "epoch_certified", "epoch": 1_207, "leader": node(2) })),
            event(3, 9, json!({ "kind": "cycle_committed", "text": "Moved 250,000 sat" })),
        ];
        let policy = |ppm: u32| {
            json!({ "base_fee_msat": 1_000, "fee_ppm": ppm, "disabled": false,
            "inbound_base_fee_msat": 0, "inbound_fee_ppm": 0 })
        };
        let change = |id: u32, index: usize, old: u32, new: u32| {
            let block = u64::try_from(800_000 + index * 37).unwrap();
            let tx = 10 + index as u64;
            let out = index as u64 % 3;
            json!({ "id": id, "channel": block << 40 | tx << 16 | out, "origin": "rules",
                "state": "confirmed", "decided_s": now_ms / 1_000 - u64::from(4 - id) * 900, "undoes": null,
                "reason": "empties within a day", "old": policy(old), "new": policy(new) })
        };
        let approvals = vec![json!({
            "id": "r-17", "what": "Move 400,000 sat from River to ACINQ",
            "why": "ACINQ will be depleted in about 2 h", "amount_msat": 400_000_000,
            "cost_msat": 96_000, "about_ppm": 130, "gain_msat": 410_000, "expires_unix_ms": now_ms + 3_600_000,
        })];
        let changes = vec![change(3, 0, 500, 620), change(2, 2, 120, 90), change(1, 0, 450, 500)];
        let write_requests = Vec::new();
        let state = State { status, events, approvals, changes, write_requests, full: true };
        Self { state: Mutex::new(state) }
    }

    /// Sets a field of the status.
    pub fn set(&self, field: &str, value: Value) {
        self.state.lock().unwrap().status[field] = value;
    }

    pub fn set_in_channel(&self, index: usize, field: &str, value: Value) {
        self.state.lock().unwrap().status["channels"][index][field] = value;
    }

    /// Moves an amount between two channels, and reports that as an event.
    pub fn move_between(&self, from: usize, to: usize, amount_msat: u64) {
        let mut state = self.state.lock().unwrap();
        for (index, more) in [(from, false), (to, true)] {
            let channel = &mut state.status["channels"][index];
            let local = channel["local_msat"].as_u64().unwrap();
            let local = if more { local + amount_msat } else { local.saturating_sub(amount_msat) };
            channel["local_msat"] = json!(local);
            channel["remote_msat"] = json!(channel["capacity_msat"].as_u64().unwrap() - local);
        }
        let text = format!("Moved {} sat", amount_msat / 1_000);
        let mut event = json!({ "kind": "cycle_committed", "text": text });
        event["seq"] = json!(state.events.len() + 1);
        event["at_unix_ms"] = json!(now_ms());
        state.events.push(event);
    }

    /// Adds an event of the given kind.
    pub fn report(&self, kind: &str, text: &str) {
        let events = &mut self.state.lock().unwrap().events;
        let seq = events.len() + 1;
        events.push(json!({ "seq": seq, "at_unix_ms": now_ms(), "kind": kind, "text": text }));
    }

    /// The write requests that it has received.
    pub fn write_requests(&self) -> Vec<ControlRequest> {
        self.state.lock().unwrap().write_requests.clone()
    }
}

/// The status, with the to-do list that the agent would build from it.
fn status_with_todo(state: &State) -> Value {
    let list = if state.status["mode"] == "observe" { "would" } else { "approvals" };
    let approvals = if state.full { state.approvals.as_slice() } else { &[] };
    let proposals = serde_json::from_value(json!({ list: approvals })).unwrap();

    let mut typed: Status = serde_json::from_value(state.status.clone()).unwrap();
    typed.groups = Vec::from_iter(typed.group.clone());
    typed.build_todo(&Findings { proposals, ..Findings::default() });
    typed.todo.retain(|item| !item.dismissible);

    let mut status = state.status.clone();
    status["todo"] = json!(typed.todo);
    status["observed"] = json!(typed.observed);
    status
}

fn why(state: &State, id: &str) -> Answer {
    let channels = state.status["channels"].as_array().unwrap();
    let index = channels.iter().position(|channel| channel["channel"] == id);
    let index = index.ok_or_else(|| Refusal::new("not_found", format!("no channel {id}")))?;
    let channel = &channels[index];
    let amount = |field: &str| channel[field].as_u64().unwrap();
    let percent = amount("local_msat") * 100 / amount("capacity_msat");
    let (want, explanation) = match percent {
        0..=20 => (
            "receive",
            "Outbound is below 20 % and payments go on leaving; a refill earns its cost.",
        ),
        80..=100 => {
            ("send", "Nearly all of it is outbound, so nobody can pay through it towards you.")
        }
        _ => ("nothing", "The channel is near its target."),
    };
    if !state.full {
        return Ok(json!({ "channel": channel, "want": want, "send_msat": 0, "receive_msat": 0,
            "blocked_by": "no_leader", "explanation": explanation, "forecast": null, "fees": null }));
    }
    let needed = if want == "nothing" { 0 } else { amount("capacity_msat") / 4 };
    let dry = (percent < 50).then(|| json!([1_800 * percent, 5_400 * percent, 21_600 * percent]));
    Ok(json!({
        "channel": channel, "want": want, "explanation": explanation,
        "send_msat": if want == "send" { needed } else { 0 },
        "receive_msat": if want == "receive" { needed } else { 0 },
        "blocked_by": "none",
        "forecast": { "depletion_s": dry.unwrap_or(json!([null, null, null])),
            "saturation_s": [null, null, null], "by": "learned" },
        "fees": { "fee_before_ppm": 620, "fee_after_ppm": 480, "worth_ppm": 310,
            "demand_out_msat_per_day": 91_000_000, "demand_in_msat_per_day": 40_000_000 },
    }))
}

fn money(state: &State) -> Value {
    let days: Vec<Value> = (0..30usize)
        .map(|day| {
            json!({ "day": books::day_name(29 - day),
                "income_msat": 90_000 + pseudo_random(day, 400_000),
            "costs_msat": pseudo_random(day + 7, 150_000) })
        })
        .collect();
    let sum = |field: &str| days.iter().filter_map(|day| day[field].as_u64()).sum::<u64>();
    let channels = state.status["channels"].as_array().unwrap().iter().enumerate();
    let channels = channels.map(|(index, channel)| {
        json!({ "channel": channel["channel"], "income_msat": pseudo_random(index, 900_000),
            "costs_msat": pseudo_random(index + 5, 200_000) })
    });
    let opening_msat = 18_250_000_000_i64;
    let net_msat = sum("income_msat").cast_signed() - sum("costs_msat").cast_signed();
    let closing = json!({ "since_unix_ms": now_ms() - 30 * 86_400_000, "checked_unix_ms": now_ms(),
        "opening_msat": opening_msat, "came_in_msat": 90_000_000, "went_out_msat": 55_000_000,
        "net_msat": net_msat, "unpaid_rebates_msat": -8_000, "unlisted_rebalances_msat": 0,
        "rounding_msat": 0, "unexplained_msat": -12_000_000,
        "closing_msat": opening_msat + 22_992_000 + net_msat, "pending_closes": [],
        "verdict": "The books do not match the node: 12,000 sat are missing",
        "findings": ["Unexplained: 12,000 sat left 800000x10x0"], "lacks_permissions": false });
    json!({ "span_days": 30, "income_msat": sum("income_msat"), "costs_msat": sum("costs_msat"),
        "channels": channels.collect::<Vec<_>>(), "days": days, "closing": closing })
}

#[async_trait::async_trait]
impl Source for Fake {
    async fn ask(&self, ask: ControlRequest) -> Answer {
        if let ControlRequest::Administer { has_password, .. } = ask {
            return Ok(json!({ "has_password": has_password }));
        }

        let mut state = self.state.lock().unwrap();
        if ask.is_write() {
            state.write_requests.push(ask.clone());
        }
        let full = state.full;
        Ok(match ask {
            ControlRequest::Status => status_with_todo(&state),
            ControlRequest::Why { channel } => return why(&state, &channel),
            ControlRequest::Events { after } => {
                let new: Vec<&Value> = state.events.iter().skip(after as usize).collect();
                json!({ "cursor": state.events.len(), "missed": 0, "events": new })
            }
            ControlRequest::Certificate { .. } if full => json!({ "file": "DEBAL certificate\n" }),
            ControlRequest::Certificate { .. } => {
                return Err(Refusal::new("not_found", "no certificate is known here yet"));
            }
            ControlRequest::SetRebalancing { enabled } => {
                state.status["rebalancing"] = json!(enabled);
                json!({})
            }
            _ if !full => return Err(Refusal::new("bad_request", "unknown variant")),
            ControlRequest::Money { .. } => money(&state),
            ControlRequest::FeeChanges => json!({ "changes": state.changes }),

            ControlRequest::Approve { id } | ControlRequest::Decline { id } => {
                let before = state.approvals.len();
                state.approvals.retain(|waits| waits["id"] != id.as_str());
                if state.approvals.len() == before {
                    return Err(Refusal::new("not_found", "that is no longer open"));
                }
                json!({})
            }
            ControlRequest::RollBackFee { id } => {
                let change = state.changes.iter().find(|change| change["id"] == id).cloned();
                let mut change =
                    change.ok_or_else(|| Refusal::new("not_found", "no such change"))?;
                let old = change["old"].take();
                let new = change["new"].take();
                (change["old"], change["new"]) = (new, old);
                (change["undoes"], change["id"]) = (json!(id), json!(state.changes.len() + 1));
                change["origin"] = json!("rollback");
                state.changes.insert(0, change);
                json!({})
            }
            ControlRequest::TestMessage => json!({ "sent": ["telegram", "mail"] }),
            other => return books::answer(&state, other),
        })
    }
}
