//! Imports sling's jobs, from `lightning-cli` calls or its JSON files, and its options and
//! exceptions.
//!
//! A sling job runs for ever. Each becomes a command that stops at the job's target, and is run by
//! hand or by cron.

use crate::import::found::{BaseDirs, Found, RawSetting, SharedSettings, channel_or_node, percent};
use crate::import::order::{
    Goal, InheritedOptions, Rebalance, UNKNOWN_CHANNEL, lower_limit, share,
};
use crate::import::shell::Call;
use serde_json::{Map, Value};

pub(crate) const NAME: &str = "sling";

/// The maximum number of hops in DEBAL's routes. sling's `maxhops` counts the nodes along a route
/// instead, so it is one less for the same route.
const MAX_HOPS: u64 = 8;
/// sling's default for `depleteuptopercent`.
const DEFAULT_DEPLETE_PERCENT: u64 = 20;

/// Converts a JSON value into a setting. An array gives several values.
pub(crate) fn raw(name: &str, value: &Value) -> RawSetting {
    let text = |value: &Value| match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let values = match value {
        Value::Array(items) => items.iter().map(text).collect(),
        other => vec![text(other)],
    };
    RawSetting { line: None, name: name.to_owned(), values }
}

/// Whether an object is sling's list of jobs, which maps channel ids to settings.
pub(crate) fn is_jobs(object: &Map<String, Value>) -> bool {
    let job = |(name, value): (&String, &Value)| {
        channel_or_node(name).is_some()
            && (value.get("maxppm").is_some() || value.get("sat_direction").is_some())
    };
    !object.is_empty() && object.iter().all(job)
}

/// Imports the jobs in `jobs.json`, or in the output of `sling-jobsettings`.
pub(crate) fn jobs(object: &Map<String, Value>) -> Found {
    let mut found = Found::of(NAME);
    for (channel, job) in object {
        let settings = job.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
        let mut settings: Vec<RawSetting> =
            settings.map(|(name, value)| raw(name, value)).collect();
        settings.insert(0, RawSetting::new(None, "scid", channel));

        // These amounts are in msat, although older versions' names do not say so.
        for raw in &mut settings {
            let is_msat = matches!(raw.name.as_str(), "amount_msat" | "amount" | "onceamount_msat")
                || raw.name.starts_with("depleteuptoamount");
            if let Some(msat) = raw.whole().filter(|_| is_msat) {
                raw.values = vec![(msat / 1_000).to_string()];
            }
        }
        import_job(&mut found, &settings, Rebalance::default());
    }
    found
}

/// Imports the channels or nodes that no job may use, from `excepts.json` or `excepts_peers.json`.
pub(crate) fn exceptions(items: &[Value]) -> Option<Found> {
    let ids: Option<Vec<String>> =
        items.iter().map(|item| channel_or_node(item.as_str()?)).collect();
    let mut found = Found::of(NAME);
    let avoid = ids.filter(|ids| !ids.is_empty())?;
    found.mark_kept(
        &RawSetting { line: None, name: "exceptions".into(), values: avoid.clone() },
        "--avoid",
    );
    found.shared.avoid = avoid;
    Some(found)
}

/// Imports a `lightning-cli` call. Returns `None` if it is not one of sling's commands.
pub(crate) fn import_call(call: &Call, base: &BaseDirs) -> Option<Found> {
    let index = call.words.iter().position(|word| word.starts_with("sling-"))?;
    let is_cli =
        |word: &String| word.rsplit('/').next().is_some_and(|file| file == "lightning-cli");

    // An alias or a variable that is defined elsewhere may stand for `lightning-cli`.
    let program = call.words.first().filter(|_| index > 0)?;
    let is_exception = call.words.get(index)?.starts_with("sling-except-");
    let is_job = matches!(call.words.get(index)?.as_str(), "sling-job" | "sling-once")
        && !matches!(program.as_str(), "echo" | "printf" | "logger" | "grep");
    let cli_index = call.words.iter().take(index).position(is_cli);
    let program_index = cli_index.or((is_exception || is_job).then_some(0))?;
    let (before, words) = call.words.split_at_checked(index)?;
    let (command, words) = words.split_first()?;

    let mut found = Found::of(NAME);
    found.connection.cln_rpc = socket(before.get(program_index..).unwrap_or_default(), base);

    let line = Some(call.line);
    let parse_argument = |word: &String| {
        let (name, value) = word.split_once('=').unwrap_or(("", word));
        let list = serde_json::from_str::<Vec<Value>>(value).ok();
        let list = list.map(|list| raw(name, &Value::Array(list)));
        RawSetting { line, ..list.unwrap_or_else(|| RawSetting::new(line, name, value)) }
    };
    let words = words.iter().filter(|word| !word.starts_with('-'));
    let settings: Vec<RawSetting> = words.map(parse_argument).collect();

    match command.as_str() {
        "sling-job" | "sling-once" => {
            if call.conditional {
                found.mark_conditional(call.line);
            }
            let lost_settings = found.lost_settings(0);
            import_job(
                &mut found,
                &settings,
                Rebalance {
                    schedule: call.schedule.clone(),
                    lost_settings,
                    ..Rebalance::default()
                },
            );
        }
        "sling-except-chan" | "sling-except-peer" => {
            let texts: Vec<&str> = settings.iter().map(RawSetting::text).collect();
            let avoid: Vec<String> =
                texts.iter().filter_map(|text| channel_or_node(text)).collect();
            let raw = RawSetting::new(line, command, &texts.join(" "));
            if texts.contains(&"add") && !avoid.is_empty() {
                found.mark_kept(&raw, "--avoid");
                found.shared.avoid = avoid;
            } else if texts.contains(&"add") || raw.is_unresolved() {
                found.mark_invalid(&raw, "a channel id or node key");
                found.shared.lost_settings = found.lost_settings(0);
            } else {
                found.mark_replaced(&raw, "nothing to import");
            }
        }
        "sling-go" | "sling-stop" => {
            let text = "a command runs once; schedule it with cron";
            found.mark_replaced(&RawSetting::new(line, command, ""), text);
        }
        _ => found.mark_replaced(&RawSetting::new(line, command, ""), "nothing to import"),
    }
    Some(found)
}

/// The node's socket, if the options of `lightning-cli` determine it.
fn socket(words: &[String], base: &BaseDirs) -> Option<std::path::PathBuf> {
    let value = |name: &str| {
        let mut words = words.iter();
        words.find_map(|word| word.strip_prefix(name)?.strip_prefix('=').map(str::to_owned))
    };
    let network = ["testnet", "signet", "regtest"].into_iter().find(|network| {
        let flag = format!("--{network}");
        words.contains(&flag)
    });
    let network = value("--network").or_else(|| network.map(str::to_owned));
    let directory = value("--lightning-dir").map(|text| base.path(&text));
    if directory.is_none() && network.is_none() && value("--rpc-file").is_none() {
        return None;
    }

    let directory = directory.unwrap_or_else(|| base.path("~/.lightning"));
    let file = value("--rpc-file").unwrap_or_else(|| "lightning-rpc".to_owned());
    Some(directory.join(network.unwrap_or_else(|| "bitcoin".to_owned())).join(file))
}

/// Converts one job into a command. A job that pulls moves balance to its channel, `scid`, and one
/// that pushes moves balance away from it.
fn import_job(found: &mut Found, settings: &[RawSetting], mut rebalance: Rebalance) {
    let value = |name: &str| settings.iter().find(|raw| raw.name == name);
    let direction = value("direction").or_else(|| value("sat_direction"));
    let pulls = match (direction.map(|raw| raw.text().to_lowercase()), value("scid")) {
        (Some(text), Some(_)) if text == "pull" => true,
        (Some(text), Some(_)) if text == "push" => false,
        (_, scid) => {
            let job = scid.cloned().unwrap_or_else(|| RawSetting::new(None, "a job", ""));
            return found.mark_replaced(
                &job,
                "no command was generated: scid= and direction=pull or push are required",
            );
        }
    };

    let first_setting = found.settings.len();
    rebalance.inherits = InheritedOptions { deplete: Some(pulls), hops: true };
    for raw in settings {
        match raw.name.as_str() {
            "scid" | "candidates" | "candidatelist" => {
                import_channels(found, &mut rebalance, raw, pulls)
            }
            "target" | "depleteuptopercent" => {
                import_balance_bound(found, &mut rebalance, raw, pulls)
            }
            "direction" | "sat_direction" => {
                found.mark_kept(raw, if pulls { "--to" } else { "--from" })
            }
            _ => import_job_setting(found, &mut rebalance, raw, pulls),
        }
    }

    if !pulls && !rebalance.to.is_empty() && matches!(rebalance.goal, Some(Goal::Share(_))) {
        // With named targets, `--until` would apply to them. The floor already limits the source.
        rebalance.goal = None;
    }
    found.finish(rebalance, first_setting);
}

fn import_channels(found: &mut Found, rebalance: &mut Rebalance, raw: &RawSetting, pulls: bool) {
    // When pulling, the job's own channel receives. When pushing, the candidates do.
    let receives = pulls == (raw.name == "scid");
    let (list, flag) =
        if receives { (&mut rebalance.to, "--to") } else { (&mut rebalance.from, "--from") };
    list.extend(
        raw.values
            .iter()
            .map(|text| channel_or_node(text).unwrap_or_else(|| UNKNOWN_CHANNEL.to_owned())),
    );
    if list.is_empty() {
        found.mark_replaced(raw, "the list is empty");
    } else if list.iter().any(|id| id == UNKNOWN_CHANNEL) {
        found.mark_invalid(raw, "channel ids");
    } else {
        found.mark_kept(raw, flag);
    }
}

/// Applies `depleteuptopercent`, the share that a job's candidates (the channels at the other end
/// of its rebalances) must keep: local balance when pulling, remote balance when pushing. Returns
/// the equivalent option, or `None` for zero.
fn apply_depletion_limit(rebalance: &mut Rebalance, percent: u64, pulls: bool) -> Option<String> {
    let percent = Some(percent.min(99)).filter(|percent| *percent > 0)?;
    if pulls {
        rebalance.floor = rebalance.floor.max(Some(percent));
        return Some(format!("--floor {}", share(percent)));
    }
    lower_limit(&mut rebalance.ceiling, 100 - percent);
    Some(format!("--ceiling {}", share(100 - percent)))
}

/// Imports `target`, which bounds the balance of the job's own channel, or `depleteuptopercent`,
/// which bounds those of the candidates. Both are rounded so that less is moved.
fn import_balance_bound(
    found: &mut Found,
    rebalance: &mut Rebalance,
    raw: &RawSetting,
    pulls: bool,
) {
    let is_target = raw.name == "target";
    let Some((down, up)) = percent(raw.text()).filter(|(down, _)| *down > 0 || !is_target) else {
        return found.mark_invalid(raw, "a share such as 0.5");
    };
    if !is_target {
        rebalance.inherits.deplete = None;
        return match apply_depletion_limit(rebalance, up, pulls) {
            Some(option) => found.mark_kept(raw, option),
            None => found.mark_replaced(raw, "zero sets no limit"),
        };
    }

    // When pushing, sling's target is the share of the remote balance.
    let local_percent = if pulls { down.min(99) } else { 100 - down.min(99) };
    let (bound, flag) = if pulls {
        (&mut rebalance.ceiling, "--ceiling")
    } else {
        (&mut rebalance.floor, "--floor")
    };
    *bound = Some(local_percent);
    rebalance.goal = rebalance.goal.or(Some(Goal::Share(local_percent)));
    found.mark_kept(raw, format!("{flag} {}", share(local_percent)));
}

fn import_job_setting(found: &mut Found, rebalance: &mut Rebalance, raw: &RawSetting, pulls: bool) {
    let (slot, flag, unit) = match raw.name.as_str() {
        "maxppm" => (&mut rebalance.max_ppm, "--max-ppm", "ppm"),
        "amount" | "amount_msat" => (&mut rebalance.min_payment_sat, "--min-payment", "sat"),
        "outppm" if pulls => (&mut rebalance.max_source_rate, "--max-source-rate", "ppm"),
        "outppm" => (&mut rebalance.min_target_rate, "--min-target-rate", "ppm"),
        "onceamount" | "onceamount_msat" => {
            let Some(sat) = found.number(raw, "sat") else { return };
            rebalance.goal = Some(Goal::Amount(sat));
            return found.mark_kept(raw, format!("--amount {sat}"));
        }
        "maxhops" => {
            rebalance.inherits.hops = false;
            rebalance.max_hops = max_hops(found, raw);
            return;
        }
        name => return import_unsupported(found, raw, name),
    };
    let Some(value) = found.number(raw, unit) else { return };
    *slot = Some(value);
    found.mark_kept(raw, format!("{flag} {value}"));
}

/// Converts sling's `maxhops`. Returns `None` if it is invalid, or not below DEBAL's own maximum.
fn max_hops(found: &mut Found, raw: &RawSetting) -> Option<u64> {
    let hops = found.number(raw, "hops")? + 1;
    if hops >= MAX_HOPS {
        found.mark_replaced(raw, format!("routes have at most {MAX_HOPS} hops"));
        return None;
    }
    found.mark_kept(raw, format!("--max-hops {hops}"));
    Some(hops)
}

fn import_unsupported(found: &mut Found, raw: &RawSetting, name: &str) {
    let text = match name {
        "depleteuptoamount" | "depleteuptoamount_msat" => {
            "the share of depleteuptopercent always applies, which is stricter"
        }
        "paralleljobs" => "up to four payments run in parallel",
        "" => return found.mark_stray(raw),
        _ => return found.mark_unknown(raw),
    };
    found.mark_replaced(raw, text);
}

/// Completes a job with the plugin's global options, or with their defaults.
pub(crate) fn inherit(rebalance: &mut Rebalance, shared: &SharedSettings) {
    if let Some(pulls) = rebalance.inherits.deplete {
        apply_depletion_limit(rebalance, shared.deplete.unwrap_or(DEFAULT_DEPLETE_PERCENT), pulls);
    }
    if rebalance.inherits.hops {
        rebalance.max_hops = shared.max_hops;
    }
    rebalance.min_age_blocks = rebalance.min_age_blocks.max(shared.min_age_blocks);
}

/// Imports the lines such as `sling-maxhops=6` in lightningd's configuration.
pub(crate) fn options(lines: &[RawSetting]) -> Found {
    let mut found = Found::of(NAME);
    for raw in lines {
        let text = match raw.name.trim_start_matches("sling-") {
            "depleteuptopercent" => {
                found.shared.deplete = percent(raw.text()).map(|(_, up)| up);
                if found.shared.deplete.is_none() {
                    found.mark_invalid(raw, "a share such as 0.2");
                    continue;
                }
                "--floor or --ceiling of each job that does not set its own"
            }
            "maxhops" => {
                let Some(hops) = found.number(raw, "hops") else { continue };
                found.shared.max_hops = Some(hops + 1).filter(|hops| *hops < MAX_HOPS);
                "--max-hops of each job that does not set its own"
            }
            "candidates-min-age" => {
                let Some(blocks) = found.number(raw, "blocks") else { continue };
                found.shared.min_age_blocks = Some(blocks).filter(|blocks| *blocks > 0);
                "--min-age of each job"
            }
            "refresh-aliasmap-interval" | "refresh-peers-interval" | "refresh-gossmap-interval" => {
                "each run reads the node again"
            }
            "reset-liquidity-interval" => "liquidity estimates fade within 6 hours",
            "timeoutpay" => "a payment that is stuck for 60 s is cancelled",
            "max-htlc-count" => "a channel with an HTLC stuck for 10 minutes is skipped",
            "inform-layers" => "liquidity estimates are only used by `debal rebalance`",
            "autogo" => "a command runs once; schedule it with cron",
            stats if stats.starts_with("stats-delete") => "`debal profit` lists the payments",
            "utf8" => "nothing to import",
            name => {
                import_unsupported(&mut found, raw, name);
                continue;
            }
        };
        found.mark_replaced(raw, text);
    }
    found.shared.lost_settings = found.lost_settings(0);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::found::Outcome;
    use crate::import::shell::calls;

    fn import_one(text: &str) -> Found {
        let base = BaseDirs { directory: "/data".into(), home: Some("/data/me".into()) };
        let all: Vec<Found> =
            calls(text).unwrap().iter().filter_map(|call| import_call(call, &base)).collect();
        assert_eq!(all.len(), 1, "{text}");
        all.into_iter().next().unwrap()
    }

    #[test]
    fn a_job_pulls_or_pushes_to_the_same_share() {
        let found = import_one(
            "lightning-cli --lightning-dir=/data/cln -k sling-job scid=704776x2087x3 \
             direction=pull amount=100000 maxppm=300 target=0.7 outppm=0 \
             candidates='[\"704776x2087x5\",\"702776x1087x2\"]'",
        );
        let rebalance = &found.rebalances[0];
        assert_eq!((rebalance.to.len(), rebalance.from.len()), (1, 2));
        assert_eq!((rebalance.goal, rebalance.max_ppm), (Some(Goal::Share(70)), Some(300)));
        assert_eq!(found.connection.cln_rpc, Some("/data/cln/bitcoin/lightning-rpc".into()));
        let text =
            "lightning-cli -k sling-job scid=1x1x1 direction=push amount=1 maxppm=3 target=0.7";
        assert_eq!(import_one(text).rebalances[0].goal, Some(Goal::Share(30)));
    }

    #[test]
    fn its_files_say_the_same_in_msat() {
        let text = "{\"704776x2087x3\": {\"sat_direction\": \"Push\", \"amount_msat\": 100000000, \
                    \"maxppm\": 40, \"onceamount_msat\": 500000000, \"what\": 1}}";
        let object: Map<String, Value> = serde_json::from_str(text).unwrap();
        assert!(is_jobs(&object));
        let found = jobs(&object);
        assert_eq!(found.rebalances[0].goal, Some(Goal::Amount(500_000)));
        assert_eq!(found.rebalances[0].from, ["704776x2087x3"]);
        let unknown = found.settings.iter().filter(|setting| setting.outcome == Outcome::Unknown);
        assert_eq!(unknown.map(|setting| setting.name.as_str()).collect::<Vec<_>>(), ["what"]);
    }

    #[test]
    fn exceptions_are_channels_and_keys_or_not_sling() {
        let items = |text: &str| serde_json::from_str::<Vec<Value>>(text).unwrap();
        assert_eq!(exceptions(&items("[\"704776x2087x3\"]")).unwrap().shared.avoid.len(), 1);
        assert_eq!(exceptions(&items("[\"hello\"]")), None);
        assert_eq!(exceptions(&[]), None);
    }
}
