//! Example data: a member of a group, its books, its settings and manual rebalances.

use super::{Fake, State, node, now_ms, pseudo_random};
use debal_web::{Activity, Answer, ControlRequest, Refusal};
use serde_json::{Value, json};

/// Made-up aliases. The first is the node's own, the next six are its peers.
const ALIASES: [&str; 8] = ["example", "alice", "bob", "carol", "dave", "erin", "frank", "grace"];

impl Fake {
    /// A member of a group of four, with three proposals.
    pub fn member() -> Self {
        let fake = Self::with_channels(6);
        let mut state = fake.state.lock().unwrap();
        let status = state.status.as_object_mut().unwrap();
        let channels = status["channels"].as_array_mut().unwrap();
        let shares = [(9, Some(2)), (86, None), (74, None), (52, None), (14, Some(31)), (45, None)];
        for ((channel, alias), (percent, hours)) in
            channels.iter_mut().zip(&ALIASES[1..]).zip(shares)
        {
            let capacity_msat = channel["capacity_msat"].as_u64().unwrap();
            channel["alias"] = json!(alias);
            channel["local_msat"] = json!(capacity_msat / 100 * percent);
            channel["remote_msat"] = json!(capacity_msat / 100 * (100 - percent));
            channel["locked_msat"] = json!(0);
            channel["target_msat"] = json!(capacity_msat / 2);
            channel["fee_rule"] = json!(if percent < 20 { "depleted" } else { "default" });
            channel["depletion_ms"] = json!(hours.map(|hours: u64| hours * 3_600_000));
        }
        let member = |at: usize| {
            json!({ "key": node(at), "alias": ALIASES[at], "online": at != 6, "me": at == 0,
                "role": if at == 6 { "guest" } else { "voter" } })
        };
        let members = [0, 1, 4, 6].map(member);
        state.status["alias"] = json!("Example data");
        state.status["group"] = json!({ "state": "member", "name": "friends", "epoch": 1_207,
            "leader": node(4), "leader_alias": "dave", "members": members, "problems": [],
            "majority": 2, "epoch_remaining_ms": 7_200_000, "election": election() });
        state.status["cycles"] = json!({ "state": "1 cycle is planned for this epoch", "open": 0,
            "committed": 22, "rolled_back": 3, "moved_msat": 1_980_000_000, "cost_msat": 61_000,
            "saved_msat": 340_000, "owed_to_us_msat": 12_000, "owed_by_us_msat": 4_000,
            "disputed_msat": 2_000,
            "estimator": { "model_in_use": true, "model_loss": 0.42, "bounds_loss": 0.6, "rule_loss": 0.5, "results": 40 } });
        state.status["pending_htlcs"] = json!([{ "channel": "800000x10x0", "side": "outgoing",
            "amount_msat": 21_000_000, "expiry": state.status["height"].as_u64().unwrap_or(0) + 80 }]);
        state.status["requests"] = json!([{ "cause": "outbound", "text": "The channel with alice is \
            nearly empty: a proposal awaits your approval" }]);
        state.approvals = vec![
            json!({ "id": "r1", "what": "Move 250,000 sat from bob to alice", "why": "Demand is high",
                "price": "about 33 sat (130 ppm), at most 96 sat", "cost_msat": 96_000, "gain_msat": 210_000 }),
            json!({ "id": "r2", "what": "Move 150,000 sat from carol to erin", "why": "Below its target",
                "price": "about 14 sat (90 ppm), at most 55 sat", "cost_msat": 54_500, "gain_msat": 0 }),
            json!({ "id": "f1", "kind": "fee", "what": "Set the fee for dave to 250 ppm", "why": "By your rules" }),
        ];
        state.events.truncate(1);
        drop(state);
        fake
    }
}

fn election() -> Value {
    let claim = |(at, rank): (usize, &str)| {
        json!({ "key": node(at), "alias": ALIASES[at], "rank": rank,
            "voted_for": node(4) })
    };
    let claims = [(4, "1f3a0c11"), (0, "7b00e2d4"), (1, "c95d7710")].map(claim);
    json!({ "claims": claims, "quorum": 2, "leader": node(4), "round": 0,
        "certificate": { "valid": true, "votes": 2, "counted": 3 } })
}

fn statement(days: u32) -> Value {
    let purchase = |(alias, price_ppm, own_quote_ppm): (&str, u64, Option<u64>)| {
        json!({ "at_unix_ms": now_ms(), "channel": "800000x10x0", "alias": alias,
            "amount_msat": 120_000_000, "price_msat": 120 * price_ppm, "price_ppm": price_ppm,
            "own_quote_ppm": own_quote_ppm,
            "own_last_price": { "at_unix_ms": 0, "price_ppm": 410 } })
    };
    let purchases = [("alice", 34, Some(259)), (super::HOSTILE, 0, None)].map(purchase);
    json!({ "since_unix_ms": now_ms() - u64::from(days) * 86_400_000,
        "cycles": days.saturating_sub(8), "cycles_without_details": 0,
        "bought": { "amount_msat": 1_200_000_000, "price_msat": 84_000, "price_ppm": 70 },
        "received_free_msat": 780_000_000,
        "sold": { "amount_msat": 878_870_000, "price_msat": 29_000, "price_ppm": 33 },
        "given_free_msat": 1_101_310_000, "rebate_costs_msat": 6_000, "net_msat": -61_000,
        "routing_fees_paid_msat": 300_000, "routing_fees_earned_msat": 120_000,
        "rebates_to_us_msat": 220_000, "rebates_by_us_msat": 95_000, "purchases": purchases })
}

/// The date of a day before today.
pub fn day_name(days_ago: usize) -> String {
    let (year, month, day) = debal_web::date(now_ms() / 86_400_000 - days_ago as u64);
    format!("{year}-{month:02}-{day:02}")
}

fn activity(state: &State, kind: Activity, channel: Option<&str>, limit: usize) -> Value {
    let channels = state.status["channels"].as_array().unwrap();
    let row = |at: usize| {
        let [into, out] = [at, at + 1].map(|at| &channels[at % channels.len()]["channel"]);
        let amount_msat = 20_000_000 + pseudo_random(at, 400_000) as i64 * 1_000;
        let out = if kind == Activity::Swaps { &json!("chain") } else { out };
        json!({ "at_unix_ms": now_ms() - 420_000 * (at as u64 + 1), "channel_in": into,
            "channel_out": out, "amount_msat": amount_msat,
            "reason": (kind == Activity::FailedForwards).then_some("INSUFFICIENT_BALANCE"),
            "net_msat": amount_msat / if kind == Activity::Forwards { 3_000 } else { -9_000 } })
    };
    let ours =
        |row: &Value| channel.is_none_or(|id| row["channel_in"] == id || row["channel_out"] == id);
    let count = if kind == Activity::Forwards { 30 } else { 3 };
    json!({ "rows": (0..count).map(row).filter(ours).take(limit).collect::<Vec<_>>() })
}

fn cycles() -> Value {
    let hop = |at: usize| {
        let is_party = at < 5;
        json!({ "node": node(at), "alias": ALIASES[at], "member": is_party,
            "amount_msat": 120_000_000, "fee_msat": (at > 0).then_some(6_000),
            "probability_ppm": (at == 7).then_some(850_000),
            "price_msat": is_party.then_some(1_200), "share_msat": is_party.then_some(5_200) })
    };
    let route = [0, 1, 7, 5, 4].map(hop);
    json!({ "cycles": [
        { "unix_ms": now_ms() - 900_000, "amount_msat": 250_000_000, "route": route, "hops": 5,
            "probability_ppm": 410_000, "outcome": "rolled_back", "role": "opener",
            "reason": "insufficient liquidity from grace to erin", "cost_msat": null },
        { "unix_ms": now_ms() - 600_000, "amount_msat": 120_000_000, "route": route, "hops": 5,
            "probability_ppm": 830_000, "outcome": "committed", "role": "opener",
            "id": "3f2a1b9c77", "scorer": "model",
            "cost_msat": 4_100, "lone_cost_msat": 31_100 },
    ]})
}

pub(super) fn answer(state: &State, request: ControlRequest) -> Answer {
    Ok(match request {
        ControlRequest::Activity { kind, channel, limit } => {
            activity(state, kind, channel.as_deref(), limit)
        }
        ControlRequest::GroupCycles { .. } => cycles(),
        ControlRequest::GroupStatement { days } => statement(days),
        ControlRequest::GroupPlan { .. } => {
            let loan = json!({ "alias": "alice", "channel": "800000x10x0", "lent_sat": 120_000 });
            json!({ "planned": true, "cycles": cycles()["cycles"], "loans": [loan], "members": [
                { "alias": "alice", "offers": { "bid_sat": 250_000, "highest_bid_ppm": 300 } },
            ]})
        }
        ControlRequest::Returns { .. } => json!({
            "capital_msat": 21_000_000_000_u64, "net_yield_ppm": 3_600, "channels": [],
            "payback": { "bought_msat": 8, "sold_msat": 4, "cost_msat": 400_000, "sold_for_msat": 300_000 },
        }),
        ControlRequest::ChannelTimeline { .. } => {
            let step = |day: u64| {
                json!({ "at_unix_ms": day * 86_400_000, "local_msat": day * 20_000_000,
                    "fee_ppm": (day > 3).then_some(100 + day), "sold_msat": day, "earned_msat": 0,
                    "sent_msat": 0, "received_msat": day * 1_000_000 })
            };
            json!({ "steps": (0..30).map(step).collect::<Value>() })
        }
        ControlRequest::GroupInvite { .. } => {
            json!({ "invitation": "debal1example", "expires_in_s": 86_400 })
        }
        ControlRequest::GroupPromote { .. } => {
            json!({ "role": "guest", "promotion_votes": 1, "majority": 2 })
        }
        ControlRequest::SettleRebates {} => {
            let unsettled = json!({ "reason": "offline", "text": "its agent does not respond" });
            json!({ "accounts": [{ "alias": "alice", "net_msat": 12_000, "unsettled": unsettled }] })
        }
        ControlRequest::Rebates { .. } => json!({ "accounts": [
            { "member": node(1), "alias": "alice", "net_msat": 12_000, "disputed_msat": 2_000 },
            { "member": node(4), "alias": "dave", "net_msat": -4_000, "settling": true },
        ]}),
        ControlRequest::SetChannelSettings { changes, .. } if changes.contains_key("floor") => {
            return Err(Refusal::new("invalid", "floor is set by a --set flag"));
        }
        ControlRequest::ChannelSettings { .. } | ControlRequest::SetChannelSettings { .. } => {
            json!({
                "file": "debal.toml", "own": { "target_sat": "500000" }, "inherited": { "fee_max_ppm": "1000" },
            })
        }
        ControlRequest::RunRebalance { amount_sat, dry_run, .. } => json!({
            "dry_run": dry_run, "moved_sat": amount_sat, "fee_msat": amount_sat / 10, "ppm": 100,
            "channels": [], "limited_by": null,
            "payments": [{ "sat": amount_sat, "via": ["bob", "grace", "alice"], "outcome": "paid" }],
        }),
        _ => return Err(Refusal::absent()),
    })
}
