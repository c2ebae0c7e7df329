//! LNDg: its settings by name, and those of each channel, as its database or its API exports them.
//!
//! It refills the channels that are marked for it, from the other public ones, while the fee stays
//! under a share of the target's own rate. Settings and channels may come in separate files.

use crate::import::found::{Base, Found, Raw, end};
use crate::import::order::{Aim, Order, decimal, share};
use crate::import::sling::raw;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

pub(crate) const NAME: &str = "LNDg";

/// What LNDg does without being told, ppm.
const USUAL_PPM: u64 = 500;

/// The content of LNDg's exports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Export {
    settings: Vec<Raw>,
    channels: Vec<Channel>,
}

/// An open channel. Shares are in percent.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Channel {
    id: String,
    alias: String,
    private: bool,
    /// It is a target; otherwise a source.
    auto_rebalance: bool,
    in_target: Option<u64>,
    out_target: Option<u64>,
    max_cost: Option<u64>,
    fee_rate: Option<u64>,
}

/// One record of an export: what it is, its key, its fields.
struct Record<'a> {
    kind: &'a str,
    key: String,
    fields: &'a Map<String, Value>,
}

fn text(value: Option<&Value>) -> Option<String> {
    match value? {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// A record of `dumpdata`, or one of the API's lists.
fn record(item: &Value) -> Option<Record<'_>> {
    let object = item.as_object()?;
    if let Some(model) = object.get("model").and_then(Value::as_str) {
        let kind = model.strip_prefix("gui.")?;
        let fields = object.get("fields")?.as_object()?;
        return Some(Record { kind, key: text(object.get("pk"))?, fields });
    }
    let of =
        |kind, name: &str| text(object.get(name)).map(|key| Record { kind, key, fields: object });
    if object.contains_key("value") {
        return of("localsettings", "key");
    }
    if object.contains_key("ar_in_target") { of("channels", "chan_id") } else { None }
}

/// The items of an export, if it is one of LNDg's.
pub(crate) fn exported(value: &Value) -> Option<Found> {
    let items = value.get("results").unwrap_or(value).as_array()?;
    let records: Vec<Record<'_>> = items.iter().filter_map(record).collect();
    if records.is_empty() {
        return None;
    }
    let settings: Vec<Raw> = records
        .iter()
        .filter(|record| record.kind == "localsettings")
        .map(|record| raw(&record.key, record.fields.get("value").unwrap_or(&Value::Null)))
        .collect();
    let mut found = settings_of(&settings);
    let of = |kind: &'static str| records.iter().filter(move |record| record.kind == kind);
    let values: Vec<String> = of("avoidnodes").map(|record| record.key.clone()).collect();
    if !values.is_empty() {
        let what = "not related to rebalancing: it only hides suggested peers";
        found.instead(&Raw { line: None, name: "avoid list".into(), values }, what);
    }
    found.export.channels = of("channels").filter_map(channel).collect();
    if value.get("next").is_some_and(Value::is_string) {
        let raw = Raw::new(None, "(further pages)", "");
        found.instead(&raw, "this is one page of a longer list; import the others with it");
    }
    Some(found)
}

fn channel(record: &Record<'_>) -> Option<Channel> {
    let flag = |name: &str| match record.fields.get(name)? {
        Value::Bool(on) => Some(*on),
        other => text(Some(other)).map(|text| text == "1" || text.eq_ignore_ascii_case("true")),
    };
    let number = |name: &str| text(record.fields.get(name))?.parse().ok();
    flag("is_open").unwrap_or(true).then_some(Channel {
        id: end(&record.key)?,
        alias: debal_text::visible(&text(record.fields.get("alias")).unwrap_or_default()).into(),
        private: flag("private").unwrap_or(false),
        auto_rebalance: flag("auto_rebalance").unwrap_or(false),
        in_target: number("ar_in_target"),
        out_target: number("ar_out_target"),
        max_cost: number("ar_max_cost"),
        fee_rate: number("local_fee_rate"),
    })
}

/// Settings by name. They are listed by [`resolve`].
pub(crate) fn settings_of(settings: &[Raw]) -> Found {
    let export = Export { settings: settings.to_vec(), channels: Vec::new() };
    Found { export, ..Found::of(NAME) }
}

/// Makes commands of all of LNDg's files together.
pub(crate) fn resolve(all: &mut [&mut Found]) {
    let settings: Vec<Raw> = all.iter().flat_map(|found| found.export.settings.clone()).collect();
    let channels = all.iter().flat_map(|found| &found.export.channels);
    let channels: BTreeMap<&String, &Channel> = channels.map(|one| (&one.id, one)).collect();
    let channels: Vec<Channel> = channels.into_values().cloned().collect();
    let number =
        |name: &str| settings.iter().filter(|raw| raw.name == name).filter_map(Raw::whole).min();
    let rebalances = settings.iter().any(|raw| raw.name.starts_with("AR-"));
    let last = all.iter().rposition(|found| !found.export.channels.is_empty());
    let last = last.or_else(|| all.iter().rposition(|found| !found.export.settings.is_empty()));
    let max_ppm = number("AR-MaxFeeRate");
    let mut listed = Found::of(NAME);
    if !channels.is_empty() {
        let defaults = ["AR-Inbound%", "AR-Outbound%", "AR-MaxCost%"].map(number);
        if max_ppm.is_none() {
            let what = "LNDg's default is assumed; import its settings too";
            listed.instead(&Raw::new(None, "AR-MaxFeeRate", &USUAL_PPM.to_string()), what);
        }
        orders(&mut listed, &channels, max_ppm.unwrap_or(USUAL_PPM), defaults);
    } else if rebalances {
        let why =
            "LNDg only rebalances channels with auto-rebalancing enabled; import its channels too";
        listed.lost(&Raw::new(None, "(its channels)", ""), why);
        let fee_ratio = Some(number("AR-MaxCost%").unwrap_or(65).min(1_000) * 10_000);
        let max_ppm = Some(max_ppm.unwrap_or(USUAL_PPM));
        listed.finish(Order { max_ppm, fee_ratio, ..Order::default() }, 0);
    }
    for found in all.iter_mut() {
        for raw in std::mem::take(&mut found.export.settings) {
            setting(found, &raw, &listed.orders);
        }
        found.shared.lacks = found.lacks(0);
    }
    if let Some(found) = last.and_then(|at| all.get_mut(at)) {
        found.settings.extend(listed.settings);
        found.orders = listed.orders;
        found.shared.merge(listed.shared);
    }
}

/// One command for each group of targets with the same limits, and of sources with the same floor.
fn orders(found: &mut Found, channels: &[Channel], most_ppm: u64, defaults: [Option<u64>; 3]) {
    let [in_target, out_target, max_cost] = defaults;
    let mut targets: BTreeMap<(u64, u64, u64), Vec<String>> = BTreeMap::new();
    let mut sources: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    let (mut protected, mut rows) = (Vec::new(), Vec::new());
    for one in channels {
        let floor = one.out_target.or(out_target).unwrap_or(75).max(1);
        let until = 100_u64.saturating_sub(one.in_target.or(in_target).unwrap_or(90)).min(99);
        let ratio = one.max_cost.or(max_cost).unwrap_or(65).min(1_000) * 10_000;
        let own = one.fee_rate.map(|rate| rate.saturating_mul(ratio) / 1_000_000);
        let ppm = own.unwrap_or(most_ppm).min(most_ppm);
        let is_target = one.auto_rebalance && !one.private && until > 0 && ppm > 0;
        let is_source = !one.auto_rebalance && !one.private && floor < 100;
        let (value, becomes) = if is_target {
            targets.entry((until, ppm, ratio)).or_default().push(one.id.clone());
            let limits = format!("--max-ppm {ppm} --fee-ratio {}", decimal(ratio));
            ("target".to_owned(), Some(format!("--to {limits} --ceiling {}", share(until))))
        } else if is_source {
            sources.entry(floor).or_default().push(one.id.clone());
            (format!("out {floor} %"), Some(format!("--from --floor {}", share(floor))))
        } else if !one.auto_rebalance && floor >= 100 {
            protected.push(one.id.clone());
            (format!("out {floor} %"), Some("--not-from".to_owned()))
        } else {
            (if one.private { "private" } else { "no budget" }.to_owned(), None)
        };
        let never = found.shared.never.iter_mut().zip([is_source, is_target]);
        never.filter(|(_, is)| !is).for_each(|(list, _)| list.push(one.id.clone()));
        rows.push((Raw::new(None, format!("{} {}", one.id, one.alias).trim(), &value), becomes));
    }
    for (raw, becomes) in rows {
        match becomes.filter(|_| !targets.is_empty()) {
            Some(becomes) => found.kept(&raw, becomes),
            None => found.instead(&raw, "no command uses this channel"),
        }
    }
    let mut sources: Vec<_> = sources.into_iter().map(|(floor, ids)| (Some(floor), ids)).collect();
    if sources.is_empty() && !targets.is_empty() {
        found.lost(
            &Raw::new(None, "(its sources)", ""),
            "no exported channel qualifies as a source; add --from",
        );
        sources.push((None, Vec::new()));
    }
    for ((until, ppm, ratio), to) in targets {
        for (floor, from) in &sources {
            found.orders.push(Order {
                from: from.clone(),
                not_from: protected.clone(),
                to: to.clone(),
                aim: Some(Aim::Share(until)),
                max_ppm: Some(ppm),
                fee_ratio: Some(ratio),
                floor: *floor,
                ceiling: Some(until),
                lacks: found.lacks(0),
                ..Order::default()
            });
        }
    }
}

fn setting(found: &mut Found, raw: &Raw, orders: &[Order]) {
    let text = match raw.name.as_str() {
        "AR-MaxFeeRate" => match found.number(raw, "ppm") {
            Some(ppm) if orders.iter().any(|order| order.max_ppm == Some(ppm)) => {
                return found.kept(raw, format!("--max-ppm {ppm}"));
            }
            Some(_) => "each channel's own limit is lower",
            None => return,
        },
        "AR-Enabled" if raw.on() => "a command runs once; schedule it with cron",
        "AR-Enabled" => return found.lost(raw, "rebalancing was disabled"),
        "AR-Target%" | "AR-Variance" => "the amount of each payment is chosen automatically",
        "AR-Time" => "a run ends when no usable route is left",
        "AR-Outbound%" | "AR-Inbound%" | "AR-MaxCost%" => "each channel's own value applies",
        "AR-WaitPeriod" => "liquidity estimates fade within 6 hours",
        "AR-Autopilot" | "AR-APDays" => "channels are not enabled or disabled automatically",
        "AR-Workers" => "up to four payments run in parallel",
        "LND-CleanPayments" | "LND-RetentionDays" => "DEBAL deletes its own failed payments",
        name if name.starts_with("AF-") => {
            "fees are set by rules: `debal fees`, docs/guide/fees.md"
        }
        name if ["GUI-", "LND-"].iter().any(|start| name.starts_with(start)) => {
            "not related to rebalancing"
        }
        _ => return found.unknown(raw),
    };
    found.instead(raw, text);
}

/// LNDg's own `settings.py`: only where the node is.
pub(crate) fn python(text: &str, base: &Base) -> Option<Found> {
    let mut found = Found::of(NAME);
    for (line, row) in (1..).zip(text.lines()) {
        let Some((name, value)) = row.split_once('=').filter(|_| row.starts_with("LND_")) else {
            continue;
        };
        let value = value.trim().trim_matches(['\'', '"']);
        let raw = Raw::new(Some(line), name.trim(), value);
        match raw.name.as_str() {
            "LND_TLS_PATH" => {
                found.place.cert_path = Some(base.path(value));
                found.kept(&raw, "lightning.cert_path");
            }
            "LND_MACAROON_PATH" => {
                found.place.macaroon_path = Some(base.path(value));
                found.kept(&raw, "lightning.macaroon_path");
            }
            "LND_RPC_SERVER" => {
                found.place.grpc = Some(value.to_owned());
                found.kept(&raw, "lightning.grpc");
            }
            "LND_NETWORK" => {
                found.place.network = Some(value.to_owned());
                found.kept(&raw, "lightning.network");
            }
            _ => found.instead(&raw, "not needed"),
        }
    }
    (!found.settings.is_empty()).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channels_are_refilled_at_the_price_that_held() {
        let channel = |id: &str, rate: u64, on: bool| {
            serde_json::json!({"model": "gui.channels", "pk": id, "fields": {
                "alias": "ada", "auto_rebalance": on, "is_open": true, "ar_in_target": 60,
                "ar_max_cost": 50, "local_fee_rate": rate}})
        };
        let export = serde_json::json!([
            {"model": "gui.localsettings", "pk": "AR-MaxFeeRate", "fields": {"value": "400"}},
            {"model": "gui.localsettings", "pk": "AR-Magic", "fields": {"value": "1"}},
            {"model": "gui.avoidnodes", "pk": "02".repeat(33), "fields": {"notes": null}},
            channel("821913529170526209", 300, true), channel("821280210377179136", 5_000, true),
            channel("802741344926629888", 300, false),
        ]);
        let mut found = exported(&export).unwrap();
        resolve(&mut [&mut found]);
        let limits: Vec<_> = found.orders.iter().map(|order| (order.aim, order.max_ppm)).collect();
        let share = Some(Aim::Share(40));
        assert_eq!(limits, [(share, Some(150)), (share, Some(400))]);
        assert!(found.orders.iter().all(|order| order.from.len() == 1 && order.lacks.is_empty()));
        assert_eq!(found.shared.avoid.len(), 0);
    }

    #[test]
    fn the_api_and_a_table_say_the_same() {
        let api =
            serde_json::json!({"count": 1, "results": [{"key": "AR-MaxFeeRate", "value": "250"}]});
        let mut found = exported(&api).unwrap();
        assert_eq!(settings_of(&[Raw::new(None, "AR-MaxFeeRate", "250")]), found);
        resolve(&mut [&mut found]);
        assert_eq!((found.orders[0].max_ppm, found.orders[0].lacks.len()), (Some(250), 1));
        assert_eq!(exported(&serde_json::json!([{"a": 1}])), None);
    }
}
