//! Imports LNDg's global and per-channel settings, from an export of its database or its API.
//!
//! LNDg refills the channels that have auto-rebalancing enabled from the other public channels, and
//! limits the fee to a share of the target's own rate. Settings and channels can come in separate
//! files, so [`resolve`] builds the commands after all files have been read.

use crate::config::table::share_text;
use crate::import::found::{BaseDirs, Found, RawSetting, channel_or_node, millionths};
use crate::import::limits::{Key, PERCENT_PPM};
use crate::import::order::{Goal, Rebalance, share};
use crate::import::sling::raw;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

pub(crate) const NAME: &str = "LNDg";

/// LNDg's defaults for `AR-MaxFeeRate`, `AR-MaxCost%`, `AR-Outbound%` and `AR-Target%`.
const DEFAULT_MAX_PPM: u64 = 500;
const DEFAULT_MAX_COST: u64 = 65;
const DEFAULT_OUT_TARGET: u64 = 75;
const DEFAULT_PAYMENT_PPM: u64 = 30_000;
/// The inbound target, in percent, if neither the channel nor `AR-Inbound%` has one.
const DEFAULT_IN_TARGET: u64 = 90;

/// The global settings and the open channels that one of LNDg's files contains.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Export {
    settings: Vec<RawSetting>,
    channels: Vec<Channel>,
}

/// An open channel. Shares are in percent.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Channel {
    id: String,
    alias: String,
    private: bool,
    /// Whether the channel is a target. Otherwise it is a source.
    auto_rebalance: bool,
    in_target: Option<u64>,
    out_target: Option<u64>,
    max_cost: Option<u64>,
    fee_rate: Option<u64>,
    /// The amount of each payment, in ppm of the capacity.
    payment_ppm: Option<u64>,
    peer: Option<String>,
}

/// One record of an export. `kind` is the name of its Django model.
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

/// Parses a record of `manage.py dumpdata`, or an item of one of the API's lists.
fn parse_record(item: &Value) -> Option<Record<'_>> {
    let object = item.as_object()?;
    if let Some(model) = object.get("model").and_then(Value::as_str) {
        let kind = model.strip_prefix("gui.")?;
        let fields = object.get("fields")?.as_object()?;
        return Some(Record { kind, key: text(object.get("pk"))?, fields });
    }

    // An item of the API does not name its model, so that is inferred from its fields.
    let record = |kind, key_field: &str| {
        text(object.get(key_field)).map(|key| Record { kind, key, fields: object })
    };
    if object.contains_key("value") {
        return record("localsettings", "key");
    }
    if object.contains_key("ar_in_target") { record("channels", "chan_id") } else { None }
}

/// Reads an export. Returns `None` if the JSON is not one of LNDg's.
pub(crate) fn exported(value: &Value) -> Option<Found> {
    let items = value.get("results").unwrap_or(value).as_array()?;
    let records: Vec<Record<'_>> = items.iter().filter_map(parse_record).collect();
    if records.is_empty() {
        return None;
    }

    let settings: Vec<RawSetting> = records
        .iter()
        .filter(|record| record.kind == "localsettings")
        .map(|record| raw(&record.key, record.fields.get("value").unwrap_or(&Value::Null)))
        .collect();
    let mut found = settings_of(&settings);

    let of_kind = |kind: &'static str| records.iter().filter(move |record| record.kind == kind);
    let values: Vec<String> = of_kind("avoidnodes").map(|record| record.key.clone()).collect();
    if !values.is_empty() {
        let what = "not related to rebalancing: it only hides suggested peers";
        found.mark_replaced(&RawSetting { line: None, name: "avoid list".into(), values }, what);
    }
    found.export.channels = of_kind("channels").filter_map(parse_channel).collect();
    if value.get("next").is_some_and(Value::is_string) {
        let raw = RawSetting::new(None, "(further pages)", "");
        found.mark_replaced(&raw, "this is one page of a longer list; import the others with it");
    }
    Some(found)
}

fn parse_channel(record: &Record<'_>) -> Option<Channel> {
    let flag = |name: &str| match record.fields.get(name)? {
        Value::Bool(on) => Some(*on),
        other => text(Some(other)).map(|text| text == "1" || text.eq_ignore_ascii_case("true")),
    };
    let number = |name: &str| text(record.fields.get(name))?.parse().ok();
    flag("is_open").unwrap_or(true).then_some(Channel {
        id: channel_or_node(&record.key)?,
        alias: debal_text::visible(&text(record.fields.get("alias")).unwrap_or_default()).into(),
        private: flag("private").unwrap_or(false),
        auto_rebalance: flag("auto_rebalance").unwrap_or(false),
        in_target: number("ar_in_target"),
        out_target: number("ar_out_target"),
        max_cost: number("ar_max_cost"),
        fee_rate: number("local_fee_rate"),
        payment_ppm: (number("ar_amt_target").zip(number("capacity"))).and_then(
            |(sat, capacity): (u64, u64)| sat.saturating_mul(1_000_000).checked_div(capacity),
        ),
        peer: text(record.fields.get("remote_pubkey")).and_then(|key| channel_or_node(&key)),
    })
}

/// Stores global settings, which [`resolve`] translates later.
pub(crate) fn settings_of(settings: &[RawSetting]) -> Found {
    let export = Export { settings: settings.to_vec(), channels: Vec::new() };
    Found { export, ..Found::of(NAME) }
}

/// Builds the commands from all of LNDg's files together.
pub(crate) fn resolve(all: &mut [&mut Found]) {
    let settings: Vec<RawSetting> =
        all.iter().flat_map(|found| found.export.settings.clone()).collect();
    let channels = all.iter().flat_map(|found| &found.export.channels);
    let channels: BTreeMap<&String, &Channel> =
        channels.map(|channel| (&channel.id, channel)).collect();
    let channels: Vec<Channel> = channels.into_values().cloned().collect();

    let number = |name: &str| {
        settings.iter().filter(|raw| raw.name == name).filter_map(RawSetting::whole).min()
    };
    let has_rebalancing_settings = settings.iter().any(|raw| raw.name.starts_with("AR-"));

    // The report lists the commands under the last file that has channels, or else under the last
    // that has settings.
    let last = all.iter().rposition(|found| !found.export.channels.is_empty());
    let last = last.or_else(|| all.iter().rposition(|found| !found.export.settings.is_empty()));
    let max_ppm = number("AR-MaxFeeRate");

    let mut combined = Found::of(NAME);
    if !channels.is_empty() {
        let defaults = Defaults {
            in_target: number("AR-Inbound%"),
            out_target: number("AR-Outbound%"),
            max_cost: number("AR-MaxCost%"),
            payment_ppm: (settings.iter().filter(|raw| raw.name == "AR-Target%"))
                .filter_map(|raw| Some(millionths(raw.text())? / 100))
                .min(),
        };
        if max_ppm.is_none() {
            let what = "LNDg's default is assumed; import its settings too";
            combined.mark_replaced(
                &RawSetting::new(None, "AR-MaxFeeRate", &DEFAULT_MAX_PPM.to_string()),
                what,
            );
        }
        import_channels(&mut combined, &channels, max_ppm.unwrap_or(DEFAULT_MAX_PPM), defaults);
    } else if has_rebalancing_settings {
        let reason =
            "LNDg only rebalances channels with auto-rebalancing enabled; import its channels too";
        combined.mark_lost(&RawSetting::new(None, "(its channels)", ""), reason);
        let fee_ratio =
            Some(number("AR-MaxCost%").unwrap_or(DEFAULT_MAX_COST).min(1_000) * PERCENT_PPM);
        let max_ppm = Some(max_ppm.unwrap_or(DEFAULT_MAX_PPM));
        combined.finish(Rebalance { max_ppm, fee_ratio, ..Rebalance::default() }, 0);
    }

    for found in all.iter_mut() {
        for raw in std::mem::take(&mut found.export.settings) {
            import_setting(found, &raw, &combined.rebalances);
        }
        found.shared.lost_settings = found.lost_settings(0);
    }
    if let Some(found) = last.and_then(|index| all.get_mut(index)) {
        found.settings.extend(combined.settings);
        found.rebalances = combined.rebalances;
        found.shared.merge(combined.shared);
    }
}

/// The global values of the settings that a channel can override, in percent.
struct Defaults {
    in_target: Option<u64>,
    out_target: Option<u64>,
    max_cost: Option<u64>,
    /// In ppm of the capacity.
    payment_ppm: Option<u64>,
}

/// The limits of a target. Targets with the same limits share a command.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TargetLimits {
    /// The local balance at which refilling ends, in percent.
    until: u64,
    ppm: u64,
    /// The fee limit in millionths of the target's own rate.
    ratio: u64,
    /// `AR-MaxFeeRate`.
    general_ppm: u64,
    /// The amount of one payment, in ppm of the capacity. LNDg starts a whole payment while the
    /// balance is below `until`, so it can end this much above.
    payment_ppm: u64,
}

/// Groups the targets by their limits and the sources by their floor, and adds their commands.
fn import_channels(found: &mut Found, channels: &[Channel], max_ppm: u64, defaults: Defaults) {
    let Defaults { in_target, out_target, max_cost, payment_ppm } = defaults;
    let out_target = out_target.unwrap_or(DEFAULT_OUT_TARGET);
    let max_cost = max_cost.unwrap_or(DEFAULT_MAX_COST);
    let general = &mut found.shared.general;
    general.restrict(Key::FeeMaxPpm, Some(max_ppm));
    general.restrict(Key::FeeRatio, Some(max_cost.min(1_000) * PERCENT_PPM));
    general.restrict(Key::Floor, Some(out_target.min(100) * PERCENT_PPM));

    let mut targets: BTreeMap<TargetLimits, Vec<String>> = BTreeMap::new();
    let mut sources: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    let mut protected = Vec::new();
    let mut rows = Vec::new();
    for channel in channels {
        let floor = channel.out_target.unwrap_or(out_target).max(1);
        let inbound_percent = channel.in_target.or(in_target).unwrap_or(DEFAULT_IN_TARGET);
        // LNDg's inbound target is a share of remote balance; `until` is the local share.
        let until = 100_u64.saturating_sub(inbound_percent).min(99);
        let ratio = channel.max_cost.unwrap_or(max_cost).min(1_000) * PERCENT_PPM;
        let own_limit_ppm = channel.fee_rate.map(|rate| rate.saturating_mul(ratio) / 1_000_000);
        let ppm = own_limit_ppm.unwrap_or(max_ppm).min(max_ppm);
        let is_target = channel.auto_rebalance && !channel.private && until > 0 && ppm > 0;
        let is_source = !channel.auto_rebalance && !channel.private && floor < 100;

        let (value, equivalent) = if is_target {
            let payment_ppm = channel.payment_ppm.or(payment_ppm).unwrap_or(DEFAULT_PAYMENT_PPM);
            // Whole percents keep targets with about the same payment in one command.
            let payment_ppm = payment_ppm.saturating_add(1) / PERCENT_PPM * PERCENT_PPM;
            let limits = TargetLimits { until, ppm, ratio, general_ppm: max_ppm, payment_ppm };
            targets.entry(limits).or_default().push(channel.id.clone());
            let limits = format!("--max-ppm {ppm} --fee-ratio {}", share_text(ratio));
            ("target".to_owned(), Some(format!("--to {limits} --ceiling {}", share(until))))
        } else if is_source {
            sources.entry(floor).or_default().push(channel.id.clone());
            (format!("out {floor} %"), Some(format!("--from --floor {}", share(floor))))
        } else if !channel.auto_rebalance && floor >= 100 {
            protected.push(channel.id.clone());
            (format!("out {floor} %"), Some("--not-from".to_owned()))
        } else {
            (if channel.private { "private" } else { "no budget" }.to_owned(), None)
        };

        found.shared.peers.extend(channel.peer.clone().map(|peer| (channel.id.clone(), peer)));
        found.shared.never_source.extend((!is_source).then(|| channel.id.clone()));
        found.shared.never_target.extend((!is_target).then(|| channel.id.clone()));
        rows.push((
            RawSetting::new(None, format!("{} {}", channel.id, channel.alias).trim(), &value),
            equivalent,
        ));
    }

    // Without any target no command is generated, so every channel is reported as unused.
    for (raw, equivalent) in rows {
        match equivalent.filter(|_| !targets.is_empty()) {
            Some(equivalent) => found.mark_kept(&raw, equivalent),
            None => found.mark_replaced(&raw, "no command uses this channel"),
        }
    }
    add_rebalances(found, targets, sources, &protected);
}

/// Adds one command for each pair of a group of targets and a group of sources.
fn add_rebalances(
    found: &mut Found,
    targets: BTreeMap<TargetLimits, Vec<String>>,
    sources: BTreeMap<u64, Vec<String>>,
    protected: &[String],
) {
    let mut sources: Vec<_> = sources.into_iter().map(|(floor, ids)| (Some(floor), ids)).collect();
    if sources.is_empty() && !targets.is_empty() {
        found.mark_lost(
            &RawSetting::new(None, "(its sources)", ""),
            "no exported channel qualifies as a source; add --from",
        );
        sources.push((None, Vec::new()));
    }
    for (TargetLimits { until, ppm, ratio, general_ppm, payment_ppm }, to) in targets {
        for (floor, from) in &sources {
            found.rebalances.push(Rebalance {
                from: from.clone(),
                not_from: protected.to_vec(),
                to: to.clone(),
                goal: Some(Goal::Share(until)),
                max_ppm: Some(ppm),
                tool_max_ppm: Some(general_ppm),
                overshoot_ppm: payment_ppm,
                fee_ratio: Some(ratio),
                floor: *floor,
                ceiling: Some(until),
                lost_settings: found.lost_settings(0),
                ..Rebalance::default()
            });
        }
    }
}

/// Records how one of LNDg's global settings is imported.
fn import_setting(found: &mut Found, raw: &RawSetting, rebalances: &[Rebalance]) {
    let text = match raw.name.as_str() {
        "AR-MaxFeeRate" => match found.number(raw, "ppm") {
            Some(ppm) if rebalances.iter().any(|rebalance| rebalance.max_ppm == Some(ppm)) => {
                return found.mark_kept(raw, format!("--max-ppm {ppm}"));
            }
            Some(_) => "the agent's limit; each command has its channel's lower one",
            None => return,
        },
        "AR-Enabled" if raw.is_on() => "a command runs once; schedule it with cron",
        "AR-Enabled" => return found.mark_lost(raw, "rebalancing was disabled"),
        "AR-Target%" => "the agent refills a channel by this much beyond its target",
        "AR-Variance" => "the amount of each payment is chosen automatically",
        "AR-Time" => "a run ends when no usable route is left",
        "AR-Outbound%" | "AR-Inbound%" | "AR-MaxCost%" => {
            "each exported channel's own value applies"
        }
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
        _ => return found.mark_unknown(raw),
    };
    found.mark_replaced(raw, text);
}

/// Reads the node's connection from LNDg's `settings.py`.
pub(crate) fn python(text: &str, base: &BaseDirs) -> Option<Found> {
    let mut found = Found::of(NAME);
    for (line, row) in (1..).zip(text.lines()) {
        let Some((name, value)) = row.split_once('=').filter(|_| row.starts_with("LND_")) else {
            continue;
        };
        let value = value.trim().trim_matches(['\'', '"']);
        let raw = RawSetting::new(Some(line), name.trim(), value);
        match raw.name.as_str() {
            "LND_TLS_PATH" => {
                found.connection.cert_path = Some(base.path(value));
                found.mark_kept(&raw, "lightning.cert_path");
            }
            "LND_MACAROON_PATH" => {
                found.connection.macaroon_path = Some(base.path(value));
                found.mark_kept(&raw, "lightning.macaroon_path");
            }
            "LND_RPC_SERVER" => {
                found.connection.grpc = Some(value.to_owned());
                found.mark_kept(&raw, "lightning.grpc");
            }
            "LND_NETWORK" => {
                found.connection.network = Some(value.to_owned());
                found.mark_kept(&raw, "lightning.network");
            }
            _ => found.mark_replaced(&raw, "not needed"),
        }
    }
    (!found.settings.is_empty()).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_gets_the_lower_of_its_own_and_the_global_fee_limit() {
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
        let limits: Vec<_> =
            found.rebalances.iter().map(|rebalance| (rebalance.goal, rebalance.max_ppm)).collect();
        let share = Some(Goal::Share(40));
        assert_eq!(limits, [(share, Some(150)), (share, Some(400))]);
        assert!(
            found
                .rebalances
                .iter()
                .all(|rebalance| rebalance.from.len() == 1 && rebalance.lost_settings.is_empty())
        );
        assert_eq!(found.shared.avoid.len(), 0);
    }

    #[test]
    fn the_api_and_a_table_say_the_same() {
        let api =
            serde_json::json!({"count": 1, "results": [{"key": "AR-MaxFeeRate", "value": "250"}]});
        let mut found = exported(&api).unwrap();
        assert_eq!(settings_of(&[RawSetting::new(None, "AR-MaxFeeRate", "250")]), found);
        resolve(&mut [&mut found]);
        assert_eq!(
            (found.rebalances[0].max_ppm, found.rebalances[0].lost_settings.len()),
            (Some(250), 1)
        );
        assert_eq!(exported(&serde_json::json!([{"a": 1}])), None);
    }
}
