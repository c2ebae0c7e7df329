//! Reads a value from text. The file, variables, flags, `debal set` and the dashboard all use it.

use super::raw::{self, ConfigError, Place, Value};
use super::table::{self, Kind, Knob};
use super::variables::WhenEmpty;
use super::{MEMBERS, MODE, rings};
use debal_rebalance::ring::MemberList;
use debal_text::{amount, is_space};
use serde::Deserialize as _;

pub(super) const PASSWORD: &str = "web.password";
/// The keys whose values are converted to lower case, because the code that parses them later
/// accepts nothing else.
const LOWER_CASE_KEYS: [&str; 1] = [MODE];

pub(super) fn parse(knob: &Knob, written: &str, place: Place) -> Result<Value, ConfigError> {
    let text = written.trim_matches(is_space);
    let value = match knob.kind {
        Kind::Text | Kind::Path => Some(Value::Text(text_of(knob, written))),
        Kind::Switch => switch(text).map(Value::Switch),
        Kind::List => Some(Value::List(list(knob, written))),
        Kind::Whole { .. } => match amount::in_unit(text, knob.unit) {
            Ok(number) => raw::checked(knob, &number.to_string()),
            Err(error) => match error.readings() {
                Some(readings) => {
                    let found = format!("{text:?}, which is ambiguous: it can mean {readings}");
                    return Err(raw::wrong(knob, place, found));
                }
                None => raw::checked(knob, text),
            },
        },
        Kind::Share { .. } => share(knob, text),
    };
    value.ok_or_else(|| {
        raw::wrong(knob, place, format!("{:?}", debal_lightning::lnd::redacted(text)))
    })
}

/// Trims only the line ends of a secret. Spaces can be part of it, but nobody can type a line end
/// into a login form.
pub(super) fn secret(written: &str) -> &str {
    written.trim_end_matches(['\r', '\n'])
}

fn text_of(knob: &Knob, written: &str) -> String {
    match written.trim_matches(is_space) {
        _ if knob.key == PASSWORD => secret(written).to_owned(),
        // A value of only spaces is not trimmed, because an empty text would unset the key.
        "" => written.to_owned(),
        text if LOWER_CASE_KEYS.contains(&knob.key) => text.to_ascii_lowercase(),
        text => text.to_owned(),
    }
}

fn switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

fn share(knob: &Knob, text: &str) -> Option<Value> {
    if !text.contains(char::is_numeric) {
        let is_zero = text.is_empty() && WhenEmpty::of(knob) == WhenEmpty::Applies;
        return is_zero.then_some(Value::Share(0));
    }

    raw::checked(knob, text).or_else(|| {
        let ppm: u32 = amount::share_ppm(text).ok()?.try_into().ok()?;
        raw::checked(knob, &table::share_text(ppm))
    })
}

pub(super) fn list(knob: &Knob, text: &str) -> Vec<String> {
    if ![MEMBERS, rings::KNOB.key].contains(&knob.key) {
        return items(text);
    }

    // An invalid member list is passed on as it is, and `ListedNode::read_all` refuses it later.
    // That way, commands that need no list still work.
    MemberList::read(text).map_or_else(|_| vec![text.to_owned()], |list| list.entries())
}

/// Parses a TOML array, or else items that are separated by commas or white space.
fn items(text: &str) -> Vec<String> {
    let array = toml::de::ValueDeserializer::parse(text.trim()).and_then(Vec::deserialize);
    array.unwrap_or_else(|_| {
        let items = text.split(|letter| letter == ',' || is_space(letter));
        let items = items.map(|item| item.trim_matches(['"', '\'']));
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{SettingsFile, Sources};

    #[test]
    fn a_value_means_the_same_in_every_source() {
        let [first, second] = ["02", "03"].map(|byte| byte.repeat(33));
        let pasted = format!("name,key\nada,{first}@host\nbob,{second}\n");
        let hosts = Value::List(vec!["a.example".into(), "[::1]:80".into()]);
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("debal.toml");
        let node = "[lightning]\ncln_rpc = \"rpc\"\n";

        for (key, text, expected) in [
            (MODE, " Observe\n", Value::Text("observe".into())),
            (PASSWORD, " correct horse \r\n", Value::Text(" correct horse ".into())),
            ("fees.rules", "/my rules.conf\n", Value::Text("/my rules.conf".into())),
            ("group.gnn", "False\n", Value::Switch(false)),
            ("group.private_channels", "1", Value::Switch(true)),
            ("caps.fees_day_sat", "20k\n", Value::Whole(20_000)),
            ("policy.theta", " 30% ", Value::Share(300_000)),
            ("web.hosts", "a.example\n[::1]:80\n", hosts.clone()),
            ("web.hosts", r#"["a.example", "[::1]:80"]"#, hosts),
            (MEMBERS, &pasted, Value::List(vec![format!("{first}@host:9735"), second])),
        ] {
            let check = |sources: &Sources| assert_eq!(sources.written().unwrap()[key].0, expected);
            let environment = vec![(table::find(key).unwrap().variable(), text.to_owned())];
            check(&Sources { environment, ..Sources::default() });
            check(&Sources { flags: vec![format!("{key}={text}")], ..Sources::default() });

            let file = Sources { file: Some(path.clone()), ..Sources::default() };
            std::fs::write(&path, format!("{key} = {text:?}\n")).unwrap();
            check(&file);

            std::fs::write(&path, node).unwrap();
            SettingsFile::new(file.clone()).set(&[(key.into(), Some(text.into()))].into()).unwrap();
            check(&file);
        }
    }

    #[test]
    fn a_limit_without_digits_is_not_zero() {
        for text in ["", " ", ".", "%"] {
            assert!(raw::from_flag("rebalancing.floor", text, Place::Flag).is_err(), "{text:?}");
        }
    }
}
