//! sling: its jobs from `lightning-cli` lines or from its JSON, its options, its exceptions.
//!
//! Its jobs never end. Here each is a command that ends at the same share, by hand or from cron.

use crate::import::found::{Base, Found, Raw, Shared, end, percent};
use crate::import::order::{Aim, CHANNEL, InheritedOptions, Order, lower, share};
use crate::import::shell::Call;
use serde_json::{Map, Value};

pub(crate) const NAME: &str = "sling";

/// The most channels of a route here. sling counts the nodes between, which is one less.
const HOPS: u64 = 8;
/// Its default for `depleteuptopercent`.
const DEPLETE_PERCENT: u64 = 20;

/// What a JSON value says, as text; lists as several.
pub(crate) fn raw(name: &str, value: &Value) -> Raw {
    let text = |value: &Value| match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let values = match value {
        Value::Array(items) => items.iter().map(text).collect(),
        other => vec![text(other)],
    };
    Raw { line: None, name: name.to_owned(), values }
}

/// Whether an object is sling's list of jobs: settings by channel.
pub(crate) fn is_jobs(object: &Map<String, Value>) -> bool {
    let job = |(name, value): (&String, &Value)| {
        end(name).is_some()
            && (value.get("maxppm").is_some() || value.get("sat_direction").is_some())
    };
    !object.is_empty() && object.iter().all(job)
}

/// The jobs in its `jobs.json`, or as `sling-jobsettings` prints them.
pub(crate) fn jobs(object: &Map<String, Value>) -> Found {
    let mut found = Found::of(NAME);
    for (channel, job) in object {
        let settings = job.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
        let mut settings: Vec<Raw> = settings.map(|(name, value)| raw(name, value)).collect();
        settings.insert(0, Raw::new(None, "scid", channel));
        // These amounts are in msat, whatever older versions call them.
        for raw in &mut settings {
            let sat = matches!(raw.name.as_str(), "amount_msat" | "amount" | "onceamount_msat")
                || raw.name.starts_with("depleteuptoamount");
            if let Some(msat) = raw.whole().filter(|_| sat) {
                raw.values = vec![(msat / 1_000).to_string()];
            }
        }
        job_of(&mut found, &settings, Order::default());
    }
    found
}

/// Channels or keys that no job uses: `excepts.json`, `excepts_peers.json`.
pub(crate) fn exceptions(items: &[Value]) -> Option<Found> {
    let ids: Option<Vec<String>> = items.iter().map(|item| end(item.as_str()?)).collect();
    let mut found = Found::of(NAME);
    let avoid = ids.filter(|ids| !ids.is_empty())?;
    found.kept(&Raw { line: None, name: "exceptions".into(), values: avoid.clone() }, "--avoid");
    found.shared.avoid = avoid;
    Some(found)
}

/// What one `lightning-cli` call did.
pub(crate) fn called(call: &Call, base: &Base) -> Option<Found> {
    let at = call.words.iter().position(|word| word.starts_with("sling-"))?;
    let cli = |word: &String| word.rsplit('/').next().is_some_and(|file| file == "lightning-cli");
    // An alias or a variable that is defined elsewhere may stand for `lightning-cli`.
    let program = call.words.first().filter(|_| at > 0)?;
    let excludes = call.words.get(at)?.starts_with("sling-except-");
    let is_job = matches!(call.words.get(at)?.as_str(), "sling-job" | "sling-once")
        && !matches!(program.as_str(), "echo" | "printf" | "logger" | "grep");
    let first = call.words.iter().take(at).position(cli).or((excludes || is_job).then_some(0))?;
    let (before, words) = call.words.split_at_checked(at)?;
    let (command, words) = words.split_first()?;
    let mut found = Found::of(NAME);
    found.place.cln_rpc = socket(before.get(first..).unwrap_or_default(), base);
    let line = Some(call.line);
    let given = |word: &String| {
        let (name, value) = word.split_once('=').unwrap_or(("", word));
        let list = serde_json::from_str::<Vec<Value>>(value).ok();
        let list = list.map(|list| raw(name, &Value::Array(list)));
        Raw { line, ..list.unwrap_or_else(|| Raw::new(line, name, value)) }
    };
    let words = words.iter().filter(|word| !word.starts_with('-'));
    let settings: Vec<Raw> = words.map(given).collect();
    match command.as_str() {
        "sling-job" | "sling-once" => {
            let lacks =
                call.conditional.then(|| found.condition(call.line)).map(|()| found.lacks(0));
            let lacks = lacks.unwrap_or_default();
            job_of(
                &mut found,
                &settings,
                Order { when: call.when.clone(), lacks, ..Order::default() },
            );
        }
        "sling-except-chan" | "sling-except-peer" => {
            let texts: Vec<&str> = settings.iter().map(Raw::text).collect();
            let avoid: Vec<String> = texts.iter().filter_map(|text| end(text)).collect();
            let raw = Raw::new(line, command, &texts.join(" "));
            if texts.contains(&"add") && !avoid.is_empty() {
                found.kept(&raw, "--avoid");
                found.shared.avoid = avoid;
            } else if texts.contains(&"add") || raw.is_open() {
                found.wrong(&raw, "a channel id or node key");
                found.shared.lacks = found.lacks(0);
            } else {
                found.instead(&raw, "nothing to import");
            }
        }
        "sling-go" | "sling-stop" => {
            let text = "a command runs once; schedule it with cron";
            found.instead(&Raw::new(line, command, ""), text);
        }
        _ => found.instead(&Raw::new(line, command, ""), "nothing to import"),
    }
    Some(found)
}

/// The node's socket, if the words of `lightning-cli` say where it is.
fn socket(words: &[String], base: &Base) -> Option<std::path::PathBuf> {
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

fn job_of(found: &mut Found, settings: &[Raw], mut order: Order) {
    let value = |name: &str| settings.iter().find(|raw| raw.name == name);
    let direction = value("direction").or_else(|| value("sat_direction"));
    let pulls = match (direction.map(|raw| raw.text().to_lowercase()), value("scid")) {
        (Some(text), Some(_)) if text == "pull" => true,
        (Some(text), Some(_)) if text == "push" => false,
        (_, scid) => {
            let job = scid.cloned().unwrap_or_else(|| Raw::new(None, "a job", ""));
            return found.instead(
                &job,
                "no command was generated: scid= and direction=pull or push are required",
            );
        }
    };
    let first = found.settings.len();
    order.inherits = InheritedOptions { deplete: Some(pulls), hops: true };
    for raw in settings {
        match raw.name.as_str() {
            "scid" | "candidates" | "candidatelist" => channels(found, &mut order, raw, pulls),
            "target" | "depleteuptopercent" => level(found, &mut order, raw, pulls),
            "direction" | "sat_direction" => found.kept(raw, if pulls { "--to" } else { "--from" }),
            _ => one(found, &mut order, raw, pulls),
        }
    }
    if !pulls && !order.to.is_empty() && matches!(order.aim, Some(Aim::Share(_))) {
        // Beside named targets `--until` would be their share; the source has its floor.
        order.aim = None;
    }
    found.finish(order, first);
}

fn channels(found: &mut Found, order: &mut Order, raw: &Raw, pulls: bool) {
    let receives = pulls == (raw.name == "scid");
    let (list, flag) = if receives { (&mut order.to, "--to") } else { (&mut order.from, "--from") };
    list.extend(raw.values.iter().map(|text| end(text).unwrap_or_else(|| CHANNEL.to_owned())));
    if list.is_empty() {
        found.instead(raw, "the list is empty");
    } else if list.iter().any(|id| id == CHANNEL) {
        found.wrong(raw, "channel ids");
    } else {
        found.kept(raw, flag);
    }
}

/// Leaves this share on the candidates: local balance when pulling, remote balance when pushing.
fn deplete(order: &mut Order, percent: u64, pulls: bool) -> Option<String> {
    let percent = Some(percent.min(99)).filter(|percent| *percent > 0)?;
    if pulls {
        order.floor = order.floor.max(Some(percent));
        return Some(format!("--floor {}", share(percent)));
    }
    lower(&mut order.ceiling, 100 - percent);
    Some(format!("--ceiling {}", share(100 - percent)))
}

fn level(found: &mut Found, order: &mut Order, raw: &Raw, pulls: bool) {
    let is_target = raw.name == "target";
    let Some((down, up)) = percent(raw.text()).filter(|(down, _)| *down > 0 || !is_target) else {
        return found.wrong(raw, "a share such as 0.5");
    };
    if !is_target {
        order.inherits.deplete = None;
        return match deplete(order, up, pulls) {
            Some(option) => found.kept(raw, option),
            None => found.instead(raw, "zero sets no limit"),
        };
    }
    let local = if pulls { down.min(99) } else { 100 - down.min(99) };
    let (bound, flag) =
        if pulls { (&mut order.ceiling, "--ceiling") } else { (&mut order.floor, "--floor") };
    *bound = Some(local);
    order.aim = order.aim.or(Some(Aim::Share(local)));
    found.kept(raw, format!("{flag} {}", share(local)));
}

fn one(found: &mut Found, order: &mut Order, raw: &Raw, pulls: bool) {
    let (slot, flag, unit) = match raw.name.as_str() {
        "maxppm" => (&mut order.max_ppm, "--max-ppm", "ppm"),
        "amount" | "amount_msat" => (&mut order.min_payment_sat, "--min-payment", "sat"),
        "outppm" if pulls => (&mut order.max_source_rate, "--max-source-rate", "ppm"),
        "outppm" => (&mut order.min_target_rate, "--min-target-rate", "ppm"),
        "onceamount" | "onceamount_msat" => {
            let Some(sat) = found.number(raw, "sat") else { return };
            order.aim = Some(Aim::Amount(sat));
            return found.kept(raw, format!("--amount {sat}"));
        }
        "maxhops" => {
            order.inherits.hops = false;
            return order.max_hops = max_hops(found, raw);
        }
        name => return rest(found, raw, name),
    };
    let Some(value) = found.number(raw, unit) else { return };
    *slot = Some(value);
    found.kept(raw, format!("{flag} {value}"));
}

fn max_hops(found: &mut Found, raw: &Raw) -> Option<u64> {
    let hops = found.number(raw, "hops")? + 1;
    if hops >= HOPS {
        found.instead(raw, format!("routes have at most {HOPS} hops"));
        return None;
    }
    found.kept(raw, format!("--max-hops {hops}"));
    Some(hops)
}

fn rest(found: &mut Found, raw: &Raw, name: &str) {
    let text = match name {
        "depleteuptoamount" | "depleteuptoamount_msat" => {
            "the share of depleteuptopercent always applies, which is stricter"
        }
        "paralleljobs" => "up to four payments run in parallel",
        "" => return found.stray(raw),
        _ => return found.unknown(raw),
    };
    found.instead(raw, text);
}

/// Gives a job what it takes from the plugin's options, or from their defaults.
pub(crate) fn inherit(order: &mut Order, shared: &Shared) {
    if let Some(pulls) = order.inherits.deplete {
        deplete(order, shared.deplete.unwrap_or(DEPLETE_PERCENT), pulls);
    }
    if order.inherits.hops {
        order.max_hops = shared.max_hops;
    }
    order.min_age_blocks = order.min_age_blocks.max(shared.min_age_blocks);
}

/// Lines such as `sling-maxhops=6` of lightningd's configuration.
pub(crate) fn options(lines: &[Raw]) -> Found {
    let mut found = Found::of(NAME);
    for raw in lines {
        let text = match raw.name.trim_start_matches("sling-") {
            "depleteuptopercent" => {
                found.shared.deplete = percent(raw.text()).map(|(_, up)| up);
                if found.shared.deplete.is_none() {
                    found.wrong(raw, "a share such as 0.2");
                    continue;
                }
                "--floor or --ceiling of each job that does not set its own"
            }
            "maxhops" => {
                let Some(hops) = found.number(raw, "hops") else { continue };
                found.shared.max_hops = Some(hops + 1).filter(|hops| *hops < HOPS);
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
                rest(&mut found, raw, name);
                continue;
            }
        };
        found.instead(raw, text);
    }
    found.shared.lacks = found.lacks(0);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::found::Fate;
    use crate::import::shell::calls;

    fn only(text: &str) -> Found {
        let base = Base { directory: "/data".into(), home: Some("/data/me".into()) };
        let all: Vec<Found> =
            calls(text).unwrap().iter().filter_map(|call| called(call, &base)).collect();
        assert_eq!(all.len(), 1, "{text}");
        all.into_iter().next().unwrap()
    }

    #[test]
    fn a_job_pulls_or_pushes_to_the_same_share() {
        let found = only(
            "lightning-cli --lightning-dir=/data/cln -k sling-job scid=704776x2087x3 \
             direction=pull amount=100000 maxppm=300 target=0.7 outppm=0 \
             candidates='[\"704776x2087x5\",\"702776x1087x2\"]'",
        );
        let order = &found.orders[0];
        assert_eq!((order.to.len(), order.from.len()), (1, 2));
        assert_eq!((order.aim, order.max_ppm), (Some(Aim::Share(70)), Some(300)));
        assert_eq!(found.place.cln_rpc, Some("/data/cln/bitcoin/lightning-rpc".into()));
        let text =
            "lightning-cli -k sling-job scid=1x1x1 direction=push amount=1 maxppm=3 target=0.7";
        assert_eq!(only(text).orders[0].aim, Some(Aim::Share(30)));
    }

    #[test]
    fn its_files_say_the_same_in_msat() {
        let text = "{\"704776x2087x3\": {\"sat_direction\": \"Push\", \"amount_msat\": 100000000, \
                    \"maxppm\": 40, \"onceamount_msat\": 500000000, \"what\": 1}}";
        let object: Map<String, Value> = serde_json::from_str(text).unwrap();
        assert!(is_jobs(&object));
        let found = jobs(&object);
        assert_eq!(found.orders[0].aim, Some(Aim::Amount(500_000)));
        assert_eq!(found.orders[0].from, ["704776x2087x3"]);
        let unknown = found.settings.iter().filter(|one| one.fate == Fate::Unknown);
        assert_eq!(unknown.map(|one| one.name.as_str()).collect::<Vec<_>>(), ["what"]);
    }

    #[test]
    fn exceptions_are_channels_and_keys_or_not_sling() {
        let items = |text: &str| serde_json::from_str::<Vec<Value>>(text).unwrap();
        assert_eq!(exceptions(&items("[\"704776x2087x3\"]")).unwrap().shared.avoid.len(), 1);
        assert_eq!(exceptions(&items("[\"hello\"]")), None);
        assert_eq!(exceptions(&[]), None);
    }
}
