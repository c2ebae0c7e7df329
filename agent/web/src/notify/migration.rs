//! The earlier formats of `notified.json`, as a chain of migrations.
//!
//! The file records what each notification service has been told. A "key" is a string that
//! identifies one condition, such as a capacity warning, so that it is announced only once.

use debal_text::state::Chain;
use serde_json::{Map, Value, from_value, json};
use std::io;
use std::path::Path;

pub(super) const CHAIN: Chain = Chain(&[list_by_service, complete_capacity_keys]);

/// Step 1. Release 0.1.3 kept one list of keys for all services. Releases up to 0.2.0 kept each
/// service's state at the top level.
fn list_by_service(content: Value, _: &Path) -> io::Result<Value> {
    let services: Map<String, Value> = if content.is_array() {
        let state = json!({ "known": content, "waiting": [] });
        let names = ["telegram", "ntfy", "webhook", "mail"];
        names.into_iter().map(|name| (name.to_owned(), state.clone())).collect()
    } else {
        from_value(content)?
    };
    Ok(json!({ "services": services }))
}

/// Step 2. The key of a capacity warning has gained fields after its id, in several releases.
#[allow(clippy::unnecessary_wraps, reason = "all steps have one signature")]
fn complete_capacity_keys(mut content: Value, _: &Path) -> io::Result<Value> {
    let services = content.get_mut("services").and_then(Value::as_object_mut);
    for state in services.into_iter().flat_map(Map::values_mut) {
        let known = state.get_mut("known").and_then(Value::as_array_mut);
        known.into_iter().flatten().for_each(complete_capacity_key);

        let waiting = state.get_mut("waiting").and_then(Value::as_array_mut);
        let keys = waiting.into_iter().flatten().filter_map(|line| line.get_mut("key"));
        keys.for_each(complete_capacity_key);
    }
    Ok(content)
}

/// Appends the fields that an old key lacks, with values that do not make the warning repeat.
fn complete_capacity_key(key: &mut Value) {
    // The fields up to the id are "capacity", the direction, the weight and the id.
    const FIELDS_UP_TO_ID: usize = 4;
    // These are `reminders`, `has_amount`, `has_swap` and `is_role_declared` of `Delivery` in
    // `capacity.rs`.
    const ADDED_FIELDS: [&str; 4] = [" 0", " true", " true", " true"];

    if let Value::String(key) = key
        && key.starts_with("capacity ")
        && let Some(present) = key.split(' ').count().checked_sub(FIELDS_UP_TO_ID)
    {
        key.extend(ADDED_FIELDS.into_iter().skip(present));
    }
}

#[test]
fn every_released_format_becomes_the_same_state() {
    let state = |key: &str| json!({ "known": ["offline", key], "waiting": [] });
    for content in [
        json!(["offline", "capacity receive alarm a"]),
        json!({ "ntfy": state("capacity receive alarm a 0 true") }),
        json!({ "ntfy": state("capacity receive alarm a 0 true true true") }),
    ] {
        let migrated: Value = CHAIN.parse(content.to_string().as_bytes(), Path::new("")).unwrap();
        let expected = state("capacity receive alarm a 0 true true true");
        assert_eq!(migrated["services"]["ntfy"], expected, "{content}");
    }
}
