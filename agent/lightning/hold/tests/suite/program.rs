//! Tests the plugin's state machine with lightningd's messages, also across restarts.

use debal_hold::{Fatal, GIVES_BACK_BEFORE, Program};
use serde_json::{Value, json};
use std::path::Path;

/// A preimage of 32 bytes with the value 7, and its hash.
const PREIMAGE: &str = "0707070707070707070707070707070707070707070707070707070707070707";
const HASH: &str = "4bb06f8e4e3a7715d201d573d0aa423762e55dabd61a2c02278fa56cc6d294e0";
const SECRET: &str = "5555555555555555555555555555555555555555555555555555555555555555";
const HEIGHT: u32 = 850_000;

fn start(directory: &Path) -> Program {
    let mut program = Program::new(1);
    let configuration = json!({"lightning-dir": directory});
    let params = json!({"options": {}, "configuration": configuration});
    program.handle(&json!({"id": 0, "method": "init", "params": params})).unwrap();
    program
}

fn ask(program: &mut Program, method: &str, params: Value) -> Vec<Value> {
    let message = json!({"jsonrpc": "2.0", "id": method, "method": method, "params": params});
    program.handle(&message).unwrap()
}

/// Calls a method, and returns only the response to that call.
fn call(program: &mut Program, method: &str, params: Value) -> Value {
    let answers = ask(program, method, params);
    let own = answers.iter().find(|answer| answer["id"] == method).unwrap();
    own.get("result").or_else(|| own["error"].get("code")).unwrap().clone()
}

fn terms() -> Value {
    json!({"payment_hash": HASH, "channel": "800000x1x0", "amount_msat": 20_000_001,
           "expiry": HEIGHT + 80, "payment_secret": SECRET})
}

/// The parameters of `htlc_accepted` for an HTLC that meets the leg's terms.
fn htlc() -> Value {
    json!({
        "peer_id": "02aa",
        "onion": {"type": "tlv", "forward_msat": 20_000_001, "total_msat": 20_000_001,
                  "outgoing_cltv_value": HEIGHT + 80, "payment_secret": SECRET},
        "htlc": {"short_channel_id": "800000x1x0", "id": 7, "amount_msat": 20_000_001,
                 "cltv_expiry": HEIGHT + 80, "cltv_expiry_relative": 80, "payment_hash": HASH},
    })
}

fn state(program: &mut Program) -> String {
    let leg = call(program, "debal1-leg", json!({"payment_hash": HASH}));
    leg["state"].as_str().unwrap().to_owned()
}

fn resolved(answers: &[Value]) -> Vec<&str> {
    let hooks = answers.iter().filter(|answer| answer["id"] == "htlc_accepted");
    hooks.map(|answer| answer["result"]["result"].as_str().unwrap()).collect()
}

#[test]
fn a_fitting_htlc_is_held_until_it_is_claimed() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    assert_eq!(state(&mut program), "unknown");
    let secret = json!({"payment_secret": SECRET});
    assert_eq!(call(&mut program, "debal1-hold", terms()), secret);
    let mut again = terms();
    again["payment_secret"] = "66".repeat(32).into();
    assert_eq!(call(&mut program, "debal1-hold", again.clone()), secret, "the first secret stays");
    again["amount_msat"] = 1.into();
    assert_eq!(call(&mut program, "debal1-hold", again), 1, "another leg");
    assert_eq!(ask(&mut program, "htlc_accepted", htlc()), Vec::<Value>::new());
    let held = call(&mut program, "debal1-leg", json!({"payment_hash": HASH}));
    let shown = json!({"state": "held", "channel": "800000x1x0", "amount_msat": 20_000_001,
                       "expiry": HEIGHT + 80});
    assert_eq!(held, shown);
    assert_eq!(call(&mut program, "debal1-leg", json!([HASH])), shown, "as lightning-cli asks");
    let answers = ask(&mut program, "debal1-claim", json!({"preimage": PREIMAGE}));
    assert_eq!(answers[0]["result"], json!({"result": "resolve", "payment_key": PREIMAGE}));
    assert_eq!(state(&mut program), "claimed");
    assert_eq!(call(&mut program, "debal1-claim", json!({"preimage": PREIMAGE})), json!({}));
    assert_eq!(call(&mut program, "debal1-giveback", json!({"payment_hash": HASH})), 3);
}

#[test]
fn an_htlc_on_a_listed_parallel_channel_is_held_and_reported_with_that_channel() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    let mut terms = terms();
    terms["other_channels"] = vec!["800000x2x0"; 65].into();
    assert_eq!(call(&mut program, "debal1-hold", terms.clone()), -32_602);
    terms["other_channels"] = json!(["800000x2x0"]);
    call(&mut program, "debal1-hold", terms);
    let mut program = start(directory.path());
    for (channel, answers) in [("800000x3x0", &["fail"][..]), ("800000x2x0", &[])] {
        let mut htlc = htlc();
        htlc["htlc"]["short_channel_id"] = channel.into();
        assert_eq!(resolved(&ask(&mut program, "htlc_accepted", htlc)), answers);
    }
    assert_eq!(call(&mut program, "debal1-leg", json!([HASH]))["channel"], "800000x2x0");
}

#[test]
fn an_htlc_that_breaks_the_terms_is_failed_back_at_once() {
    let changes: [(&str, Value); 8] = [
        ("/onion/forward_msat", 20_000_000.into()),
        ("/onion/total_msat", 40_000_002.into()),
        ("/onion/outgoing_cltv_value", (HEIGHT + 81).into()),
        ("/htlc/short_channel_id", "800000x2x0".into()),
        ("/htlc/amount_msat", 20_000_000.into()),
        ("/htlc/amount_msat", 20_000_002.into()),
        ("/htlc/cltv_expiry", (HEIGHT + 79).into()),
        ("/htlc/cltv_expiry_relative", GIVES_BACK_BEFORE.into()),
    ];
    for (place, value) in changes {
        let directory = tempfile::tempdir().unwrap();
        let mut program = start(directory.path());
        call(&mut program, "debal1-hold", terms());
        let mut wrong = htlc();
        *wrong.pointer_mut(place).unwrap() = value.clone();
        assert_eq!(
            resolved(&ask(&mut program, "htlc_accepted", wrong)),
            ["fail"],
            "{place} {value}"
        );
        assert_eq!(state(&mut program), "waiting", "the right one may still come");
        assert!(resolved(&ask(&mut program, "htlc_accepted", htlc())).is_empty());
        assert_eq!(resolved(&ask(&mut program, "htlc_accepted", htlc())), ["fail"], "a second one");
    }
}

#[test]
fn other_payments_pass() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", htlc())), ["continue"]);
    call(&mut program, "debal1-hold", terms());
    let mut through = htlc();
    through["onion"]["short_channel_id"] = "1x2x3".into();
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", through)), ["continue"]);
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", json!({"odd": 1}))), ["continue"]);
}

#[test]
fn a_payment_of_the_operator_passes_even_under_the_hash_of_a_leg() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    call(&mut program, "debal1-hold", terms());
    for decision in ["debal1-leg", "debal1-giveback", "debal1-leg"] {
        call(&mut program, decision, json!([HASH]));
        for secret in ["66".repeat(32).into(), Value::Null] {
            let mut theirs = htlc();
            theirs["onion"]["payment_secret"] = secret;
            assert_eq!(resolved(&ask(&mut program, "htlc_accepted", theirs)), ["continue"]);
        }
    }
}

#[test]
fn decisions_outlive_a_restart_and_lightningd_asks_again() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    call(&mut program, "debal1-hold", terms());
    ask(&mut program, "htlc_accepted", htlc());
    let mut program = start(directory.path());
    assert_eq!(state(&mut program), "waiting");
    ask(&mut program, "htlc_accepted", htlc());
    assert_eq!(state(&mut program), "held");
    call(&mut program, "debal1-claim", json!({"preimage": PREIMAGE}));
    let mut program = start(directory.path());
    let mut late = htlc();
    late["htlc"]["cltv_expiry_relative"] = 1.into();
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", late)), ["resolve"]);
    let mut other = htlc();
    other["htlc"]["id"] = 8.into();
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", other)), ["fail"], "paid twice");
}

#[test]
fn the_second_program_claims_what_the_first_one_held() {
    // The plugin is told to claim while the other plugin holds the HTLC, and then that plugin dies.
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    call(&mut program, "debal1-hold", terms());
    assert_eq!(call(&mut program, "debal1-claim", json!({"preimage": PREIMAGE})), json!({}));
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", htlc())), ["resolve"]);
}

#[test]
fn a_leg_goes_back_when_it_is_told_to_and_before_it_expires() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    call(&mut program, "debal1-hold", terms());
    ask(&mut program, "htlc_accepted", htlc());
    let mut mine = |height: u32| {
        let params = json!({"block_added": {"hash": "00", "height": height}});
        program.handle(&json!({"method": "block_added", "params": params})).unwrap()
    };
    let last = HEIGHT + 80 - GIVES_BACK_BEFORE;
    assert!(resolved(&mine(last - 1)).is_empty());
    assert_eq!(resolved(&mine(last)), ["fail"]);
    assert_eq!(state(&mut program), "given back");
    assert_eq!(call(&mut program, "debal1-claim", json!({"preimage": PREIMAGE})), 2);
    assert_eq!(call(&mut program, "debal1-hold", terms()), 1, "a hash serves once");

    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    assert_eq!(call(&mut program, "debal1-giveback", json!({"payment_hash": HASH})), json!({}));
    call(&mut program, "debal1-hold", terms());
    call(&mut program, "debal1-giveback", json!({"payment_hash": HASH}));
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", htlc())), ["fail"], "in advance");
}

fn own_leg_paid(program: &mut Program) -> Vec<Value> {
    let params = json!({"status": "complete", "payment_hash": HASH, "payment_preimage": PREIMAGE});
    let message = json!({"method": "sendpay_success", "params": {"sendpay_success": params}});
    program.handle(&message).unwrap()
}

fn spliced() -> Value {
    let mut replayed = htlc();
    replayed["htlc"]["short_channel_id"] = "850003x9x0".into();
    replayed
}

#[test]
fn a_held_leg_is_claimed_as_soon_as_our_own_is_paid() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    call(&mut program, "debal1-hold", terms());
    ask(&mut program, "htlc_accepted", htlc());
    assert_eq!(resolved(&own_leg_paid(&mut program)), ["resolve"]);
    assert_eq!(state(&mut program), "claimed");
    let mut program = start(directory.path());
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", spliced())), ["resolve"]);
}

#[test]
fn the_standby_plugin_claims_a_leg_that_was_paid_for_however_late_it_comes() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    call(&mut program, "debal1-hold", terms());
    assert!(own_leg_paid(&mut program).is_empty());
    assert_eq!(state(&mut program), "waiting", "only the holder knows that there is an HTLC");
    assert_eq!(call(&mut program, "debal1-giveback", json!({"payment_hash": HASH})), 6);
    let mut program = start(directory.path());
    let mut late = spliced();
    late["htlc"]["cltv_expiry_relative"] = 3.into();
    assert_eq!(resolved(&ask(&mut program, "htlc_accepted", late)), ["resolve"]);
}

#[test]
fn an_accepted_htlc_is_held_again_after_a_splice_and_a_restart() {
    for standby in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let mut program = start(directory.path());
        call(&mut program, "debal1-hold", terms());
        if standby {
            call(&mut program, "debal1-leg", json!({"payment_hash": HASH, "taken": true}));
        } else {
            ask(&mut program, "htlc_accepted", htlc());
        }
        let mut program = start(directory.path());
        let mut smaller = spliced();
        smaller["htlc"]["amount_msat"] = 1.into();
        assert_eq!(resolved(&ask(&mut program, "htlc_accepted", smaller)), ["fail"]);
        assert!(resolved(&ask(&mut program, "htlc_accepted", spliced())).is_empty());
        let held = call(&mut program, "debal1-leg", json!([HASH]));
        assert_eq!((&held["state"], &held["channel"]), (&json!("held"), &json!("800000x1x0")));
    }
}

#[test]
fn failed_attempts_neither_fill_the_file_nor_block_new_legs() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("debal-hold-1.json");
    let mut failed = terms();
    failed["give_back"] = true.into();
    let legs = (0..10_000).map(|number| (format!("{number:064x}"), failed.clone()));
    let legs: serde_json::Map<String, Value> = legs.collect();
    std::fs::write(&file, json!({"legs": legs}).to_string()).unwrap();
    let stored = || {
        let stored: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        stored["legs"].as_object().unwrap().len()
    };
    let mut program = start(directory.path());
    assert_eq!(call(&mut program, "debal1-hold", terms()), json!({"payment_secret": SECRET}));
    assert_eq!(stored(), 257);
    call(&mut program, "debal1-claim", json!({"preimage": PREIMAGE}));
    let params = json!({"block_added": {"height": HEIGHT + 80}});
    program.handle(&json!({"method": "block_added", "params": params})).unwrap();
    assert_eq!((stored(), state(&mut program)), (1, "claimed".to_owned()));
}

#[test]
fn changes_are_reported_to_waiting_calls() {
    let directory = tempfile::tempdir().unwrap();
    let mut program = start(directory.path());
    call(&mut program, "debal1-hold", terms());
    assert!(ask(&mut program, "debal1-changes", json!({"after": 0})).is_empty(), "nothing yet");
    let answers = ask(&mut program, "htlc_accepted", htlc());
    let told = json!({"newest": 1, "payment_hashes": [HASH]});
    assert_eq!((&answers[0]["id"], &answers[0]["result"]), (&json!("debal1-changes"), &told));
    assert_eq!(call(&mut program, "debal1-changes", json!({"after": 0})), told);
    // A sequence number from before a restart is meaningless, so any leg may have changed.
    assert_eq!(call(&mut program, "debal1-changes", json!({"after": 99})), told);
}

#[test]
fn legs_that_cannot_be_read_stop_lightningd() {
    let directory = tempfile::tempdir().unwrap();
    start(directory.path());
    let file = directory.path().join("debal-hold-1.json");
    for wrong in ["", "{}", r#"{"legs": {"00": {}}}"#] {
        std::fs::write(&file, wrong).unwrap();
        let configuration = json!({"lightning-dir": directory.path()});
        let params = json!({"configuration": configuration});
        let ended = Program::new(1).handle(&json!({"id": 0, "method": "init", "params": params}));
        let Err(Fatal(why)) = ended else { panic!("{wrong}: {ended:?}") };
        assert!(why.contains("debal-hold-1.json"), "{why}");
    }
}

#[test]
fn a_leg_in_the_first_stored_form_keeps_its_decision() {
    for (decision, expected) in [
        (json!({}), vec![]),
        (json!({"give_back": true}), vec!["fail"]),
        (json!({"claim": PREIMAGE, "claimed_htlc": ["800000x1x0", 7]}), vec!["resolve"]),
        (json!({"bought": PREIMAGE}), vec!["resolve"]),
    ] {
        let mut leg = json!({"channel": "800000x1x0", "amount_msat": 20_000_001,
                             "expiry": HEIGHT + 80, "payment_secret": SECRET});
        leg.as_object_mut().unwrap().extend(decision.as_object().unwrap().clone());
        let directory = tempfile::tempdir().unwrap();
        let file = json!({"legs": {HASH: leg}}).to_string();
        std::fs::write(directory.path().join("debal-hold-1.json"), file).unwrap();

        let answers = ask(&mut start(directory.path()), "htlc_accepted", htlc());
        assert_eq!(resolved(&answers), expected, "{decision}");
    }
}
