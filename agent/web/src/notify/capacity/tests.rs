//! The messages that a webhook receives as the status changes.

use super::super::watch::StatusWatcher;
use super::*;

/// A status with a shortage of 7 sat, changed by `fields`.
fn low(id: &str, fields: &Value) -> Value {
    let mut shortage = json!({ "id": id, "direction": "receive", "available_sat": 1,
        "amount_sat": 7, "channels": [], "exhausted": false, "state": "Low", "remedy": "Swap" });
    shortage.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    json!({ "can_receive_msat": 1_000, "role_declared": true, "capacity_warnings": [shortage] })
}

/// Delivers all that is due. Each message has its fields and its `text`.
fn deliver(status: &Value, sent: &mut BTreeSet<String>) -> Vec<Value> {
    let status = serde_json::from_value(status.clone()).unwrap();
    let mut messages = Vec::new();
    while let Some(announcement) = due(&status, Direction::Receive, sent) {
        let mut message = Value::from(announcement.data.clone());
        message["text"] = announcement.notification.text.clone().into();
        messages.push(message);
        announcement.record(sent);
    }
    messages
}

#[test]
fn every_id_is_closed_before_the_next_and_only_a_rise_is_an_all_clear() {
    let usual = json!({});
    let exhausted = json!({ "exhausted": true });
    let withdrawn = |id: &str| json!({ "can_receive_msat": 1_000, "withdrawn_warnings": [id] });

    let mut watch = StatusWatcher::default();
    for (status, expected) in [
        (low("1-receive", &usual), json!([["1-receive", 7, null]])),
        (low("1-receive", &usual), json!([])),
        // Before the first pass, nothing is known.
        (json!({}), json!([])),
        (low("1-receive", &exhausted), json!([["1-receive", 7, null]])),
        (low("1-receive", &exhausted), json!([])),
        (low("1-receive", &usual), json!([])),
        (low("2-receive", &usual), json!([["1-receive", 0, "replaced"], ["2-receive", 7, null]])),
        (withdrawn("3-send"), json!([["2-receive", 0, "risen"]])),
        (low("4-receive", &usual), json!([["4-receive", 7, null]])),
        (withdrawn("4-receive"), json!([["4-receive", 0, "withdrawn"]])),
        (low("5-receive", &usual), json!([["5-receive", 7, null]])),
        (withdrawn("6-receive"), json!([["5-receive", 0, "withdrawn"]])),
        (low("7-receive", &usual), json!([["7-receive", 7, null]])),
        (withdrawn("6-receive"), json!([["7-receive", 0, "risen"]])),
        (withdrawn("6-receive"), json!([])),
    ] {
        assert_eq!(watch.new_conditions(&Ok(status.clone())), []);
        let messages = deliver(&status, &mut watch.announced);

        let fields =
            |message: &Value| json!(["id", "amount_sat", "reason"].map(|key| &message[key]));
        assert_eq!(messages.iter().map(fields).collect::<Value>(), expected);
        for message in messages {
            assert_eq!(message["kind"] == "capacity_restored", message["reason"].is_string());
            let is_all_clear = message["text"].as_str().unwrap().contains("All clear");
            assert_eq!(is_all_clear, message["reason"] == "risen");
        }
    }
}

#[test]
fn a_reminder_is_sent_once_after_a_stored_alarm() {
    let mut sent = BTreeSet::from(["capacity receive alarm a 0 true true true".to_owned()]);
    let texts = [0, 1, 1].map(|count| {
        let status = low("a", &json!({ "exhausted": true, "reminders": count }));
        deliver(&status, &mut sent).pop().map(|message| message["text"].clone())
    });
    let reminder = "Low. Swap. A swap has failed, so this warning keeps its id";
    assert_eq!(texts, [None, Some(reminder.into()), None]);
}

#[test]
fn an_id_opens_only_once_the_payments_in_flight_have_failed() {
    let in_flight = json!({ "amount_sat": 0, "in_flight_sat": 9, "awaits_payments": true });
    let ended = json!({ "awaits_payments": true });
    let failed = json!({});
    let states = [&in_flight, &ended, &failed, &in_flight, &failed];

    // A stored id can have been opened without an amount.
    for stored in [None, Some("capacity receive warning a 0 false true true".to_owned())] {
        let mut sent = stored.into_iter().collect();
        let counts = states.map(|fields| deliver(&low("a", fields), &mut sent).len());
        assert_eq!(counts, [0, 0, 1, 0, 0]);
    }
}

#[test]
fn a_shortage_without_an_amount_is_one_ordinary_notification_and_needs_no_closing() {
    let status = low("a", &json!({ "amount_sat": 0, "exhausted": true, "remedy": "Wait" }));
    let mut watch = StatusWatcher::default();
    let alarm = Notification { weight: Weight::Alarm, text: "Low. Wait".to_owned() };
    assert_eq!(watch.new_conditions(&Ok(status.clone()))[0].1, alarm);
    assert_eq!(watch.new_conditions(&Ok(status.clone())), []);

    assert!(deliver(&status, &mut watch.announced).is_empty());
    assert!(deliver(&json!({ "can_receive_msat": 9_000 }), &mut watch.announced).is_empty());
}

#[test]
fn an_id_is_repeated_once_when_the_role_is_declared_and_when_a_swap_becomes_possible() {
    let mut sent = BTreeSet::new();
    let declared = low("a", &json!({}));
    let mut inferred = declared.clone();
    inferred["role_declared"] = false.into();
    let with_swap = low("a", &json!({ "channels": ["1x2x3"] }));
    let risen = json!({ "can_receive_msat": 9_000, "role_declared": true });

    let states = [&inferred, &inferred, &declared, &with_swap, &declared, &with_swap, &risen];
    let flags =
        states.map(|status| Some(deliver(status, &mut sent).pop()?["role_declared"] == true));
    assert_eq!(flags, [Some(false), None, Some(true), Some(true), None, None, Some(true)]);
}

#[test]
fn a_question_is_one_ordinary_notification_and_opens_no_id() {
    let asking = |available_sat: u64| {
        json!({ "can_receive_msat": 1_000, "capacity_questions": [{ "direction": "receive",
            "available_sat": available_sat, "doubt": "receipts_may_be_rebalances" }] })
    };
    let mut watch = StatusWatcher::default();
    let [(_, first)] = &watch.new_conditions(&Ok(asking(7)))[..] else {
        panic!("no single notification")
    };
    assert!(first.text.starts_with("Does the node need to receive more than 7 sat? Its receipts"));
    assert_eq!(watch.new_conditions(&Ok(asking(6))), []);
    assert!(deliver(&asking(6), &mut watch.announced).is_empty());
}
