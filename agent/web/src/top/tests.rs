//! Tests the keys and the screen without a terminal.

use super::super::draw::draw;
use super::*;
use debal_liquidity::status::todo::Findings;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use serde_json::json;

fn channel(id: &str, alias: &str, local_sat: u64, capacity_sat: u64) -> Value {
    json!({ "channel": id, "peer": format!("{alias}{}", "0".repeat(60)), "alias": alias,
        "local_msat": local_sat * 1_000, "capacity_msat": capacity_sat * 1_000,
        "peer_up": true, "fee_ppm": 620, "peer_fee_ppm": 75,
        "depletion_ms": (local_sat == 10).then_some(10_800_000) })
}

fn model() -> Model {
    let mut model = Model::default();
    let status = json!({ "node": "ab".repeat(32), "alias": "mine", "mode": "suggest",
            "rebalancing": true, "height": 900, "fees_day_msat": 82_000,
            "can_send_msat": 5_000, "can_receive_msat": 7_000,
            "channels": [channel("1x1x1", "carol", 10, 100), channel("2x2x2", "alice", 90, 100),
                channel("3x3x3", "bob\u{1b}[31m", 1_234_567, 5_000_000)] });
    let change = json!({ "id": "7", "kind": "fee", "what": "Raise a fee", "why": "it sells out" });
    let mut status = Status::deserialize(status).unwrap();
    let proposals = Deserialize::deserialize(json!({ "approvals": [change] })).unwrap();
    status.build_todo(&Findings { proposals, ..Findings::default() });
    status.todo.retain(|item| !item.dismissible);
    model.apply(Update {
        status: Ok(json!(status)),
        changes: json!({ "changes": [{ "id": 3, "channel": "1x1x1", "state": "confirmed",
            "old": { "fee_ppm": 500 }, "new": { "fee_ppm": 620 }, "reason": "flow" }] }),
        ..Update::default()
    });
    model
}

fn screen(model: &mut Model) -> String {
    let mut terminal = Terminal::new(TestBackend::new(80, 16)).unwrap();
    terminal.draw(|frame| draw(frame, model)).unwrap();
    let buffer = terminal.backend().buffer().clone();
    let lines = buffer.content.chunks(80);
    lines.map(|cells| cells.iter().map(|cell| cell.symbol()).collect::<String>() + "\n").collect()
}

fn type_keys(model: &mut Model, keys: &str) -> Action {
    keys.chars().map(|key| model.press(Key::Char(key))).last().unwrap()
}

#[test]
fn channels_show_bars_names_and_when_they_run_dry_in_eighty_columns() {
    let mut model = model();
    let shown = screen(&mut model);
    assert!(shown.contains("DEBAL mine  suggest"), "{shown}");
    assert!(shown.contains("1 to do (m)   spent 82 sat"), "{shown}");
    assert!(
        shown.contains(
            "active  carol       [|         ]  10%          10   620    75 Depleted in 3 h"
        ),
        "{shown}"
    );
    assert!(shown.contains("can receive 7 sat   can send 5 sat"), "{shown}");
    assert!(shown.contains("1,234,567"), "{shown}");
    assert!(!shown.contains('\u{1b}') && shown.contains("bob[31m"), "{shown}");
    model.press(Key::Char('\n'));
    let why = json!({ "want": "receive", "receive_msat": 40_000,
        "forecast": { "depletion_s": [3_600, 10_800, null] } });
    model.apply(Update { explanations: vec![("1x1x1".to_owned(), why)], ..model.update.clone() });
    let opened = screen(&mut model);
    for line in ["Plan  rebalance up to 40 sat in", "Depleted in 3 h", "in 60 min to over a week"] {
        assert!(opened.contains(line), "{opened}");
    }
}

#[test]
fn lntops_keys_move_sort_and_leave() {
    let mut model = model();
    model.press(Key::Right);
    type_keys(&mut model, "a");
    assert_eq!(model.rows.iter().map(|row| row.alias.as_str()).next(), Some("alice"));
    type_keys(&mut model, "d");
    assert_eq!(model.rows[0].alias, "carol");
    type_keys(&mut model, "jjjj");
    assert_eq!(model.cursor, 2);
    type_keys(&mut model, "g");
    assert_eq!(model.cursor, 0);
    type_keys(&mut model, "G");
    assert_eq!(model.cursor, 2);
    model.press(Key::F(2));
    assert!(screen(&mut model).contains("Leader and members"));
    assert_eq!(type_keys(&mut model, "q"), Action::Quit);
    assert_eq!(model.press(Key::F(10)), Action::Quit);
}

#[test]
fn every_action_needs_a_confirmation() {
    let mut model = model();
    type_keys(&mut model, "mj\n");
    assert_eq!(model.view, View::Todo);
    assert_eq!(type_keys(&mut model, "y"), Action::Continue);
    assert!(screen(&mut model).contains("[y/N] Approve: Raise a fee?"));
    assert_eq!(type_keys(&mut model, "x"), Action::Continue);
    assert_eq!(
        type_keys(&mut model, "yy"),
        Action::Send(ControlRequest::Approve { id: "7".to_owned() })
    );
    assert_eq!(
        type_keys(&mut model, "ny"),
        Action::Send(ControlRequest::Decline { id: "7".to_owned() })
    );
    type_keys(&mut model, "mjj\n");
    assert!(screen(&mut model).contains("500 -> 620 ppm"));
    assert_eq!(type_keys(&mut model, "ry"), Action::Send(ControlRequest::RollBackFee { id: 3 }));
    assert_eq!(
        type_keys(&mut model, "py"),
        Action::Send(ControlRequest::SetRebalancing { enabled: false })
    );
}

#[test]
fn an_unreachable_agent_is_reported_beside_its_last_status() {
    let mut model = model();
    let status = Err(Refusal::new("no_agent", "no agent answers"));
    model.apply(Update { status, ..Update::default() });
    let shown = screen(&mut model);
    assert!(shown.contains("no agent answers") && shown.contains("carol"), "{shown}");
}
