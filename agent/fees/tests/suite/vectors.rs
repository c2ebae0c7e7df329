//! Runs all test vectors that were recorded from charge-lnd.

use debal_fees::{Flags, NodeState, Options, answer};
use serde_json::Value;

#[test]
fn every_public_vector_passes() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors");
    let files = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut cases = Vec::new();
    for path in files.filter(|path| path.extension().is_some_and(|ending| ending == "json")) {
        let mut file: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        cases.append(file["cases"].as_array_mut().unwrap());
    }

    let failure = |case: &Value| Some(format!("{}: {}", case["name"], run_case(case).err()?));
    assert_eq!(cases.iter().filter_map(failure).collect::<Vec<_>>(), [""; 0]);
    assert_eq!(cases.len(), 199);
}

/// Runs one case, which passes if it matches charge-lnd's result or the `recommended` one. An error
/// lists the differences.
fn run_case(case: &Value) -> Result<(), String> {
    let state = NodeState::from_json(&case.to_string()).map_err(|error| error.to_string())?;
    let none = Vec::new();
    let words = case.get("args").and_then(Value::as_array).unwrap_or(&none);
    let flags = Flags::parse(words.iter().filter_map(Value::as_str));
    let flags = flags.map_err(|error| error.to_string())?;

    let files = case.get("files").unwrap_or(&Value::Null);
    let mut read = |name: &str| {
        let text = files.get(name).and_then(Value::as_str);
        text.map(str::to_owned).ok_or_else(|| "no such file".to_owned())
    };
    let config = case.get("config").and_then(Value::as_str);
    let run = answer(config, "rules", &mut read, &state, &flags, Options::default());
    let found = serde_json::to_value(&run.answer).map_err(|error| error.to_string())?;

    let expect = case.get("expect").ok_or("the case has no expected result")?;
    let original = differences(&found, expect, None);
    let overlay = case.get("recommended");
    let recommended = overlay.map(|overlay| differences(&found, expect, Some(overlay)));
    match recommended {
        _ if original.is_empty() => Ok(()),
        Some(recommended) if recommended.is_empty() => Ok(()),
        Some(recommended) => Err(recommended.join("; ")),
        None => Err(original.join("; ")),
    }
}

/// Compares a result with the expected one, field by field. The fields of `overlay` replace the
/// expected ones, and the fields that derive from a replaced channel are not compared.
fn differences(found: &Value, expected: &Value, overlay: Option<&Value>) -> Vec<String> {
    let null = Value::Null;
    let mut differences = Vec::new();
    for field in ["exit_code", "error", "circuitbreaker"] {
        let replaced = overlay.and_then(|overlay| overlay.get(field));
        let expected = replaced.or(expected.get(field)).unwrap_or(&null);
        let found = found.get(field).unwrap_or(&null);
        if found != expected {
            differences.push(format!("{field} is {found}, expected {expected}"));
        }
    }

    let channels = |value: &Value| value.get("channels").and_then(Value::as_object).cloned();
    let found = channels(found).unwrap_or_default();
    let expected = channels(expected).unwrap_or_default();
    let ids = found.keys().count();
    let expected_ids = expected.keys().count();
    if ids != expected_ids {
        differences.push(format!("{ids} channels, expected {expected_ids}"));
    }
    for (id, expected) in &expected {
        let replaced = overlay.and_then(|overlay| overlay.get("channels")?.get(id));
        let found = found.get(id).unwrap_or(&null);
        let objects = [expected, found].into_iter().filter_map(Value::as_object);
        for name in objects.flat_map(serde_json::Map::keys) {
            let replacement = replaced.and_then(|replaced| replaced.get(name));
            let is_derived = ["target", "update", "warnings"].contains(&name.as_str());
            if replaced.is_some() && replacement.is_none() && is_derived {
                continue;
            }
            let expected = replacement.or(expected.get(name)).unwrap_or(&null);
            let found = found.get(name).unwrap_or(&null);
            if found != expected {
                differences.push(format!("{id}: {name} is {found}, expected {expected}"));
            }
        }
    }
    differences
}
