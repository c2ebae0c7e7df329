//! Each kind of item, and their order.

use super::*;
use crate::payback::Level;
use crate::{Limit, Remaining};
use debal_types::ChannelId;
use serde_json::{Value, json};

const PEERS: [&str; 6] = ["ada", "bob", "cy", "dee", "eve", "flo"];

/// Channel `0x0xN` has the peer `PEERS[N]`, a rate of 500 ppm and N + 1 million sat.
fn list(fields: Value, findings: &Findings) -> Vec<TodoItem> {
    let mut status: Status = serde_json::from_value(fields).unwrap();
    let channel = |(index, alias): (u64, &str)| ChannelStatus {
        channel: ChannelId(index),
        peer: format!("02{index}"),
        alias: Some(alias.to_owned()),
        local_msat: (index + 1) * 1_000_000_000,
        fee_ppm: Some(500),
        peer_up: alias != "flo",
        ..ChannelStatus::default()
    };
    status.channels = (0..).zip(PEERS).map(channel).collect();
    status.build_todo(findings);
    let read_back: Status = serde_json::from_value(json!(status)).unwrap();
    assert_eq!(read_back.todo, status.todo);
    for item in &status.todo {
        assert!(!item.title.contains("0x0x") && !item.title.contains('_'), "{}", item.title);
    }
    status.todo
}

fn only(fields: Value, findings: &Findings) -> TodoItem {
    let [item] = list(fields, findings).try_into().unwrap();
    item
}

fn proposing(proposals: Value) -> Findings {
    Findings { proposals: serde_json::from_value(proposals).unwrap(), ..Findings::default() }
}

fn rebalance(id: &str, to: &str, gain_sat: u64) -> Value {
    json!({ "id": id, "what": "Move 50,000 sat", "to": to, "amount_msat": 50_000_000,
        "price": "from 2 sat (40 ppm), at most 9 sat", "cost_msat": 9_000,
        "gain_msat": gain_sat * 1_000 })
}

/// Each rebalance would earn 400 ppm.
fn holding(obstacles: &[Obstacle]) -> Findings {
    let held = |(index, obstacle): (u64, &Obstacle)| HeldBack {
        channel: ChannelId(index),
        obstacle: obstacle.clone(),
        amount_sat: 1_000_000,
        gain_msat: 400_000,
    };
    Findings { held_back: (0..).zip(obstacles).map(held).collect(), ..Findings::default() }
}

fn idle(channel: u64, close_command: Option<&str>) -> IdleChannel {
    IdleChannel {
        channel: ChannelId(channel),
        close_command: close_command.map(str::to_owned),
        evidence: "No forward".to_owned(),
        gain_msat: channel * 1_000,
    }
}

fn ids(items: &[TodoItem]) -> Vec<&str> {
    items.iter().map(|item| item.id.as_str()).collect()
}

#[test]
fn one_cause_gives_one_alert() {
    let group = json!({ "problems": ["No messages"], "no_leader": "None" });
    let cycles = json!({ "failure": "No node" });
    let htlc = json!({ "channel": "0x0x1", "side": "outgoing", "amount_msat": 1, "expiry": 9,
        "since_unix_ms": 0 });
    let outage = json!({ "trouble": "down", "stale": true, "group": group, "cycles": cycles });
    for (fields, kind) in [
        (json!({ "unhealthy": "overdue" }), TodoKind::Unhealthy),
        (outage, TodoKind::Outage),
        (json!({ "group": group, "cycles": cycles }), TodoKind::GroupProblem),
        (json!({ "cycles": { "disputed_msat": 5 } }), TodoKind::GroupProblem),
        (json!({ "missing_permissions": ["payments", "fees"] }), TodoKind::MissingPermission),
        (json!({ "warnings": ["caps.fee_max_ppm is invalid"] }), TodoKind::Warning),
        (json!({ "hanging": [htlc, htlc] }), TodoKind::StuckHtlc),
    ] {
        let item = only(fields, &Findings::default());
        assert_eq!((item.kind, item.priority), (kind, Priority::Alert));
    }
}

#[test]
fn a_pause_and_overdue_rebates_have_their_remedies() {
    let paused = only(json!({ "rebalancing": false }), &Findings::default());
    assert_eq!((paused.kind, paused.remedy), (TodoKind::Paused, Remedy::Resume));
    let overdue = only(json!({ "cycles": { "overdue_msat": 7_000 } }), &Findings::default());
    assert_eq!((overdue.kind, overdue.stake_msat), (TodoKind::OverdueRebates, 7_000));
    assert_eq!(overdue.remedy, Remedy::SettleRebates);
}

#[test]
fn a_low_total_comes_before_any_gain_with_its_amount_and_channels() {
    let findings = proposing(json!({ "approvals": [rebalance("r1", "0x0x1", 90_000)] }));
    let channels = || vec![debal_types::ChannelId(2)];
    let inbound = Remedy::AddInbound { amount_sat: 7, channels: channels() };
    let outbound = Remedy::AddOutbound { amount_sat: 7, channels: channels() };
    for (direction, kind, remedy) in [
        ("receive", TodoKind::LowCapacity, inbound),
        ("send", TodoKind::CapacityExhausted, outbound),
    ] {
        let shortage = json!({ "id": "w", "direction": direction, "available_sat": 1,
            "amount_sat": 7, "channels": ["0x0x2"], "exhausted": direction == "send",
            "state": "Low", "remedy": "Swap" });
        let item = list(json!({ "capacity_warnings": [shortage] }), &findings).remove(0);
        assert_eq!((item.kind, item.remedy), (kind, remedy));
        assert!(item.detail.ends_with("the channel with cy"), "{}", item.detail);
    }
}

#[test]
fn a_rebalance_states_bounds_and_a_time() {
    let item = only(json!({}), &proposing(json!({ "approvals": [rebalance("r1", "0x0x1", 30)] })));
    assert_eq!(item.remedy, Remedy::ApproveRebalance { amount_sat: 50_000, max_cost_msat: 9_000 });
    let detail = "Costs from 2 sat (40 ppm), at most 9 sat; earns up to 30 sat within 90 days";
    assert_eq!((item.kind, item.detail.as_str()), (TodoKind::Rebalance, detail));
    assert_eq!(item.peer.unwrap().alias, "bob");
}

#[test]
fn a_fee_change_names_its_peer_and_every_changed_value() {
    let change = json!({ "id": "f1", "kind": "fee", "what": "", "channel": "0x0x0",
        "stake_msat": 9_000,
        "old": { "fee_ppm": 1_983, "base_fee_msat": 1_000, "disabled": false },
        "new": { "fee_ppm": 2_780, "base_fee_msat": 0, "disabled": false } });
    let item = only(json!({}), &proposing(json!({ "approvals": [change] })));
    assert_eq!(item.title, "Raise the fee for ada from 1,983 to 2,780 ppm");
    assert_eq!(item.detail, "Up to 9 sat at stake in 90 days; base fee msat from 1000 to 0");
    assert_eq!(item.remedy, Remedy::ApproveFee { old_ppm: Some(1_983), new_ppm: 2_780 });
}

#[test]
fn a_fee_change_without_an_old_policy_names_the_values_that_it_sets() {
    let change = json!({ "id": "f1", "kind": "fee", "what": "", "channel": "0x0x0", "old": null,
        "new": { "fee_ppm": 650, "base_fee_msat": 7, "inbound_fee_ppm": 0, "disabled": false } });
    let item = only(json!({}), &proposing(json!({ "approvals": [change] })));
    assert_eq!(item.title, "Restore the channel with ada to the graph, at 650 ppm");
    assert_eq!(item.detail, "base fee msat 7");
}

#[test]
fn observed_proposals_ask_for_a_mode_once() {
    let would = [rebalance("", "0x0x1", 30), rebalance("", "0x0x2", 20)];
    let mut findings = proposing(json!({ "would": would }));
    let item = only(json!({}), &findings);
    assert_eq!((item.kind, item.stake_msat), (TodoKind::Mode, 50_000));
    findings.needs_setup = true;
    assert_eq!(only(json!({}), &findings).kind, TodoKind::Setup);
}

#[test]
fn a_limit_is_one_item_with_its_key() {
    let budget = Obstacle::Budget(Remaining { msat: 0, limit: Limit::Total, limit_msat: 5_000 });
    let payback = Obstacle::PaybackLimit(Level::Peer);
    for (obstacle, kind, key, value) in [
        (budget, TodoKind::Budget, "rebalancing.budget_day_sat", None),
        (payback, TodoKind::PaybackLimit, "rebalancing.payback_peer_sat", None),
        (Obstacle::FeeLimit { cost_ppm: 350 }, TodoKind::FeeLimit, "caps.fee_max_ppm", Some("350")),
    ] {
        let item = only(json!({}), &holding(&std::array::from_fn::<_, 2, _>(|_| obstacle.clone())));
        assert_eq!((item.kind, item.stake_msat), (kind, 800_000));
        let value = value.map(str::to_owned);
        assert_eq!(item.remedy, Remedy::ChangeSetting { key: key.to_owned(), value });
    }
}

#[test]
fn a_limit_that_prevents_a_loss_is_no_item() {
    assert_eq!(list(json!({}), &holding(&[Obstacle::FeeLimit { cost_ppm: 401 }])), []);
}

#[test]
fn a_higher_fee_is_advised_only_within_reach_and_without_rules() {
    let mut findings = holding(&[900, 1_001].map(|needed_ppm| Obstacle::LowFee { needed_ppm }));
    assert_eq!(only(json!({}), &findings).remedy, Remedy::SetFee { fee_ppm: 900 });
    findings.has_fee_rules = true;
    assert_eq!(list(json!({}), &findings), []);
}

#[test]
fn closes_and_the_largest_reviews_are_listed_until_they_are_dismissed() {
    let idle = (0..5).map(|channel| idle(channel, (channel == 0).then_some("close"))).collect();
    let mut findings = Findings { idle, ..Findings::default() };
    let items = list(json!({}), &findings);
    assert_eq!(ids(&items), ["idle-0x0x4", "idle-0x0x3", "idle-0x0x2", "idle-0x0x0"]);
    let close = items.last().unwrap();
    assert_eq!((close.kind, close.command.as_deref()), (TodoKind::Close, Some("close")));
    findings.dismissed = ["idle-0x0x4", "idle-0x0x0", "paused"].map(str::to_owned).into();
    let items = list(json!({ "rebalancing": false }), &findings);
    assert_eq!(ids(&items), ["paused", "idle-0x0x3", "idle-0x0x2"]);
}

#[test]
fn a_close_becomes_a_review_while_the_peer_is_offline() {
    let findings = Findings { idle: vec![idle(5, Some("close"))], ..Findings::default() };
    let item = only(json!({}), &findings);
    assert_eq!((item.kind, item.command), (TodoKind::Review, None));
}

#[test]
fn a_peers_items_follow_its_most_valuable_one() {
    let approvals = [("r1", "0x0x1", 10), ("r2", "0x0x2", 50), ("r3", "0x0x1", 90)]
        .map(|(id, to, gain_sat)| rebalance(id, to, gain_sat));
    let fields = json!({ "rebalancing": false, "trouble": "down" });
    let items = list(fields, &proposing(json!({ "approvals": approvals })));
    assert_eq!(ids(&items), ["outage", "paused", "r3", "r1", "r2"]);
}

#[test]
fn one_of_two_voters_is_asked_for_a_third_if_there_is_a_guest() {
    let group = |roles: &[&str], me: usize| {
        let member =
            |(index, role)| json!({ "key": format!("0{index}"), "role": role, "me": index == me });
        let members: Value = roles.iter().enumerate().map(member).collect();
        json!({ "groups": [{ "members": members }] })
    };
    let item = only(group(&["voter", "voter", "guest"], 0), &Findings::default());
    assert_eq!((item.kind, item.remedy), (TodoKind::ThirdVoter, Remedy::PromoteGuest));
    assert_eq!(item.command.as_deref(), Some("debal group promote 02"));
    let dismissed = Findings { dismissed: [item.id].into(), ..Findings::default() };
    assert_eq!(list(group(&["voter", "voter", "guest"], 0), &dismissed), []);
    for fields in [
        group(&["voter", "voter"], 0),
        group(&["voter", "voter", "guest"], 2),
        group(&["voter", "voter", "voter", "guest"], 0),
    ] {
        assert_eq!(list(fields, &Findings::default()), []);
    }
}

#[test]
fn the_doctors_errors_precede_proposals_and_another_tools_rebalances_follow_them() {
    let mut findings = proposing(json!({ "approvals": [rebalance("r1", "0x0x1", 30)] }));
    findings.setup_errors = vec!["debal-hold-1 is not running".to_owned()];
    findings.offline_peers = Some("All channels are offline".to_owned());
    findings.payments.uncounted_fees_msat = 37_000;
    assert_eq!(ids(&list(json!({}), &findings)), ["peers", "doctor", "r1", "other-rebalances"]);

    findings.dismissed.insert("other-rebalances".to_owned());
    assert_eq!(ids(&list(json!({ "trouble": "down" }), &findings)), ["outage", "r1"]);
}

#[test]
fn each_ring_has_its_items_and_nobody_is_asked_to_trust_a_deleted_key() {
    let ring = |name: &str, is_delisted: bool| {
        let trust = json!([{ "key": "ada", "delisted": is_delisted }, { "key": "bob" }]);
        json!({ "label": name, "problems": ["split"], "cycles": { "trust": trust } })
    };
    let groups = json!({ "groups": [ring("north", false), ring("south", true)] });
    let mut status: Status = serde_json::from_value(groups).unwrap();
    status.build_todo(&Findings::default());

    let ids: Vec<&str> = status.todo.iter().map(|item| item.id.as_str()).collect();
    assert_eq!(ids, ["group", "group-south", "trust-bob"]);
    assert_eq!(status.todo.get(1).unwrap().title, "The group needs attention (south)");
    assert_eq!(
        status.todo.get(2).unwrap().command.as_deref(),
        Some("debal group trust bob --group north")
    );
}
