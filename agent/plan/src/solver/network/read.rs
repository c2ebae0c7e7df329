//! Reads a network's definition from a document.
//!
//! Unknown keys are errors, because a misspelt limit would otherwise be ignored.

use super::build::nearest;
use super::hubs;
use super::{InputError, Link, NetworkDefinition, Place};
use crate::solver::document::Value;
use crate::solver::exact::Decimal;

const NETWORK_KEYS: [&str; 3] = ["nodes", "edges", "auto_intra"];
const NODE_KEYS: [&str; 2] = ["id", "hub"];
const EDGE_KEYS: [&str; 14] = [
    "src",
    "dest",
    "variable_fee",
    "fixed_fee",
    "time_sec",
    "capacity",
    "min_amount",
    "transfer_limit",
    "tags",
    "off",
    "variableFee",
    "fixedFee",
    "timeSec",
    "timeFixed",
];

/// Reads `{nodes, edges, auto_intra}`. A node may be a name that implies its hub, and the keys of
/// an edge may be in camel case.
///
/// # Errors
/// [`InputError::Network`] that names the field.
pub fn read_network(value: &Value) -> Result<NetworkDefinition, InputError> {
    known_keys(value, "network", &NETWORK_KEYS)?;
    let auto_intra = boolean(value, "network", "auto_intra")?.unwrap_or(true);
    let nodes = list(value, "network", "nodes")?;
    let places = nodes.iter().enumerate().map(|(n, node)| read_place(node, n));
    let mut places = places.collect::<Result<_, _>>()?;

    let edges = list(value, "network", "edges")?;
    let links = edges.iter().enumerate().map(|(n, edge)| read_link(edge, n));
    let links: Vec<Link> = links.collect::<Result<_, _>>()?;

    let bare_names = (0..nodes.len()).filter(|number| nodes[*number].as_text().is_some());
    hubs::attach(&mut places, bare_names, &links)?;
    Ok(NetworkDefinition { places, links, auto_intra })
}

fn read_place(value: &Value, number: usize) -> Result<Place, InputError> {
    if let Some(id) = value.as_text() {
        return Ok(Place { id: id.to_owned(), hub: None });
    }

    let at = format!("network.nodes[{number}]");
    known_keys(value, &at, &NODE_KEYS)?;
    let id = required_text(value, &at, "id")?;
    let hub = match present(value, "hub") {
        Some(_) => Some(required_text(value, &at, "hub")?),
        None => None,
    };
    Ok(Place { id, hub })
}

fn read_link(value: &Value, number: usize) -> Result<Link, InputError> {
    let at = format!("network.edges[{number}]");
    known_keys(value, &at, &EDGE_KEYS)?;
    let read_decimal = |names: &[&str]| decimal(value, &at, given_spelling(value, &at, names)?);
    let variable_fee = read_decimal(&["variable_fee", "variableFee"])?.ok_or_else(|| {
        InputError::network(format!("{at}.variable_fee"), "it is missing; use 0 for no fee")
    })?;

    let read_limit = |name: &str| match present(value, name) {
        Some(given) => amount(given, &format!("{at}.{name}"))
            .map(Some)
            .map_err(|error| InputError::network(format!("{at}.{name}"), reason_of(&error))),
        None => Ok(None),
    };
    let tags = match present(value, "tags") {
        Some(tags) => text_list(tags).ok_or_else(|| {
            InputError::network(format!("{at}.tags"), "expected a list of strings")
        })?,
        None => Vec::new(),
    };

    // An edge with the key `variableFee` is in the camel-case format, whose capacity may have a
    // fraction and is rounded down. Any other edge must give a whole number.
    let rounded = value.get("variableFee").and_then(|_| rounded_capacity(value.get("capacity")?));
    let capacity = match rounded {
        Some(capacity) => Some(capacity),
        None => read_limit("capacity")?,
    };

    Ok(Link {
        src: required_text(value, &at, "src")?,
        dest: required_text(value, &at, "dest")?,
        variable_fee,
        fixed_fee: read_decimal(&["fixed_fee", "fixedFee"])?.unwrap_or_default(),
        time_sec: read_decimal(&["time_sec", "timeSec", "timeFixed"])?.unwrap_or_default(),
        capacity,
        min_amount: read_limit("min_amount")?.unwrap_or(0),
        transfer_limit: read_limit("transfer_limit")?,
        tags,
        off: boolean(value, &at, "off")?.unwrap_or(false),
    })
}

/// Returns the one of a key's alternative `names` that the table uses, or the first if it uses
/// none. Using two of them is an error.
fn given_spelling<'a>(value: &Value, at: &str, names: &[&'a str]) -> Result<&'a str, InputError> {
    let mut given = names.iter().copied().filter(|name| present(value, name).is_some());
    match (given.next(), given.next()) {
        (Some(one), Some(other)) => {
            Err(InputError::network(format!("{at}.{other}"), format!("it repeats {one}")))
        }
        (found, _) => Ok(found.unwrap_or(names[0])),
    }
}

/// Reads a capacity and rounds it down. The camel-case format comes from JavaScript, where a
/// capacity may be `1e9` or have a fraction.
fn rounded_capacity(value: &Value) -> Option<u64> {
    let Value::Number(text) = value else { return None };
    let number = Decimal::parse(text).filter(|number| !number.is_negative())?;
    let whole = number.scaled(number.places())? / 10_i128.pow(number.places());
    i64::try_from(whole).ok().map(i64::unsigned_abs)
}

/// The message of an amount's error, without the field.
fn reason_of(error: &InputError) -> String {
    match error {
        InputError::Amount { reason, .. } => reason.clone(),
        other => other.to_string(),
    }
}

/// A whole number of base units, as a number or a string. It may be written `100.0` or `1e9`, and
/// is read from its digits, because a float would round it.
///
/// # Errors
/// [`InputError::Amount`] for anything else, and above 2^63 - 1.
pub fn amount(value: &Value, field: &str) -> Result<u64, InputError> {
    let (Value::Text(text) | Value::Number(text)) = value else {
        return Err(InputError::amount(field, "expected an amount as a string of digits"));
    };
    if text.is_empty() {
        return Err(InputError::amount(field, "the amount is empty"));
    }

    let shown: String = text.chars().take(40).collect();
    let refuse = |reason: &str| InputError::amount(field, format!("{shown:?} {reason}"));
    let too_large = || InputError::amount(field, format!("{shown} is above 2^63 - 1"));
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse::<i64>().map(i64::unsigned_abs).map_err(|_| too_large());
    }

    let number = Decimal::parse(text).and_then(|number| number.scaled(0));
    let number = number.ok_or_else(|| refuse("is not a whole number of base units"))?;
    if number < 0 {
        return Err(refuse("is negative"));
    }

    // The string "1.000" means a thousand in many countries, so it is too ambiguous to read as 1.
    let looks_like_thousands = |(whole, rest): (&str, &str)| whole.len() <= 3 && rest == "000";
    if value.as_text().and_then(|text| text.split_once('.')).is_some_and(looks_like_thousands) {
        return Err(refuse("may have a thousands separator; write it without the point"));
    }
    i64::try_from(number).map(i64::unsigned_abs).map_err(|_| too_large())
}

/// Rejects a table with a key that is not in `known`.
pub(crate) fn known_keys(value: &Value, at: &str, known: &[&str]) -> Result<(), InputError> {
    let Some(entries) = value.as_table() else {
        return Err(InputError::network(at, "expected a table"));
    };
    for (key, _) in entries {
        if !known.contains(&key.as_str()) {
            let names: Vec<String> = known.iter().map(|k| (*k).to_owned()).collect();
            let hint = nearest(key, names.iter());
            return Err(InputError::network(format!("{at}.{key}"), format!("unknown key{hint}")));
        }
    }
    Ok(())
}

/// The value under `key` unless it is absent or null.
pub(crate) fn present<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    value.get(key).filter(|found| **found != Value::Null)
}

/// A list of strings, or `None`.
pub(crate) fn text_list(value: &Value) -> Option<Vec<String>> {
    value.as_list()?.iter().map(|item| item.as_text().map(str::to_owned)).collect()
}

fn list<'a>(value: &'a Value, at: &str, key: &str) -> Result<&'a [Value], InputError> {
    let found = value.get(key).and_then(Value::as_list);
    found.ok_or_else(|| InputError::network(format!("{at}.{key}"), "expected a list"))
}

fn boolean(value: &Value, at: &str, key: &str) -> Result<Option<bool>, InputError> {
    match present(value, key) {
        None => Ok(None),
        Some(Value::Bool(boolean)) => Ok(Some(*boolean)),
        Some(_) => Err(InputError::network(format!("{at}.{key}"), "expected true or false")),
    }
}

fn required_text(value: &Value, at: &str, key: &str) -> Result<String, InputError> {
    let found = value.get(key).and_then(Value::as_text).map(str::to_owned);
    found.ok_or_else(|| InputError::network(format!("{at}.{key}"), "expected a name"))
}

fn decimal(value: &Value, at: &str, key: &str) -> Result<Option<Decimal>, InputError> {
    let Some(found) = present(value, key) else { return Ok(None) };
    let field = || format!("{at}.{key}");
    let (Value::Number(text) | Value::Text(text)) = found else {
        return Err(InputError::network(field(), "expected a number"));
    };
    let shown: String = text.chars().take(40).collect();
    let number = Decimal::parse(text);
    let reason = || format!("{shown:?} is not a number with at most 18 decimal places");
    Ok(Some(number.ok_or_else(|| InputError::network(field(), reason()))?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::solver::document::parse_json;

    fn read(nodes: &str, edge: &str) -> Result<NetworkDefinition, InputError> {
        let text = format!(r#"{{"nodes": [{nodes}], "edges": [{edge}]}}"#);
        read_network(&parse_json(&text).unwrap())
    }

    fn link(keys: &str) -> Result<Link, InputError> {
        let edge = format!(r#"{{"src": "@a", "dest": "@b", {keys}}}"#);
        Ok(read(r#""@a", "@b""#, &edge)?.links.remove(0))
    }

    #[test]
    fn a_name_implies_its_hub() {
        let nodes = r#""Fund_x_Test_net", "@net", "@Test_net", "<Cash>", "+agoric", "bank_1",
            "solo", {"id": "Own_net"}"#;
        let edge = r#"{"src": "bank_1", "dest": "@agoric", "variableFee": 0}"#;
        let places = read(nodes, edge).unwrap().places;

        let hubs = places.iter().map(|place| place.hub.as_deref().unwrap_or("-"));
        assert!(hubs.eq(["@Test_net", "-", "-", "@agoric", "@agoric", "-", "-", "-", "-"]));
        assert_eq!(places[8].id, "@agoric");
    }

    #[test]
    fn a_leaf_without_a_hub_or_a_link_is_refused() {
        let error = read(r#""@North", "Fund_north""#, "").unwrap_err();
        assert_eq!(error.field(), Some("network.nodes[1]"));
        assert!(error.to_string().ends_with("did you mean \"@North\"?"), "{error}");
    }

    #[test]
    fn keys_in_camel_case_mean_the_same() {
        let expected =
            link(r#""variable_fee": 0.5, "fixed_fee": 3, "time_sec": 7, "capacity": 2000"#)
                .unwrap();
        for rest in [r#""timeSec": 7, "capacity": 2e3"#, r#""timeFixed": 7, "capacity": 2000.75"#] {
            let keys = format!(r#""variableFee": 0.5, "fixedFee": 3, {rest}"#);
            assert_eq!(link(&keys).unwrap(), expected);
        }
    }

    #[test]
    fn a_whole_number_may_have_a_zero_fraction_or_an_exponent() {
        let read = |text: &str| amount(&parse_json(text).unwrap(), "field").ok();
        for text in ["100.0", "100.00", r#""100.0""#, "1e2", "1.0E+2"] {
            assert_eq!(read(text), Some(100), "{text}");
        }
        assert_eq!(read("9007199254740993.0"), Some((1 << 53) + 1));
        for text in ["100.5", "9007199254740993.1", "-1.0", "1e19", r#""100.000""#] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn a_repeated_key_or_a_wrong_capacity_is_named() {
        for (keys, field) in [
            (r#""variable_fee": 0, "variableFee": 1"#, "variableFee"),
            (r#""variableFee": 0, "capacity": -0.5"#, "capacity"),
            (r#""variableFee": 0, "capacity": 1e19"#, "capacity"),
            (r#""variable_fee": 0, "capacity": 1.5"#, "capacity"),
        ] {
            let error = link(keys).unwrap_err();
            assert_eq!(error.field().unwrap(), format!("network.edges[0].{field}"));
        }
    }
}
