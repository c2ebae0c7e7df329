//! regolancer: its TOML, its JSON and its command line have the same settings.
//!
//! It starts a payment when a channel is beyond `pfrom` or `pto`, and may then overshoot. Here
//! these become a floor and a ceiling, which is stricter.

use crate::import::found::{Base, Fate, Found, Raw, Setting, end, millionths, percent};
use crate::import::options::{Known, read, switch, valued};
use crate::import::order::{Aim, CHANNEL, Order, decimal, lower, share};
use crate::import::shell::Call;

pub(crate) const NAME: &str = "regolancer";

/// Its options; in files they have `_` for `-`, and some are plural.
const OPTIONS: [Known; 45] = [
    valued("config", Some('f')),
    valued("connect", Some('c')),
    valued("tlscert", Some('t')),
    valued("macaroon-dir", None),
    valued("macaroon-filename", None),
    valued("network", Some('n')),
    valued("pfrom", None),
    valued("pto", None),
    valued("perc", Some('p')),
    valued("amount", Some('a')),
    valued("rel-amount-to", None),
    valued("rel-amount-from", None),
    valued("probe-steps", Some('b')),
    switch("allow-rapid-rebalance", None),
    valued("min-amount", None),
    valued("exclude-channel-in", Some('i')),
    valued("exclude-channel-out", Some('o')),
    valued("exclude-from", None),
    valued("exclude-to", None),
    valued("exclude-channel", Some('e')),
    valued("exclude-node", Some('d')),
    valued("exclude", None),
    valued("exclude-channel-age", None),
    valued("to", None),
    valued("from", None),
    valued("fail-tolerance", None),
    switch("allow-unbalance-from", None),
    switch("allow-unbalance-to", None),
    valued("econ-ratio", Some('r')),
    valued("econ-ratio-max-ppm", None),
    valued("fee-limit-ppm", Some('F')),
    switch("lost-profit", Some('l')),
    valued("node-cache-filename", None),
    valued("node-cache-lifetime", None),
    switch("node-cache-info", None),
    valued("timeout-rebalance", None),
    valued("timeout-attempt", None),
    valued("timeout-info", None),
    valued("timeout-route", None),
    valued("stat", Some('s')),
    switch("version", Some('v')),
    switch("info", None),
    switch("help", Some('h')),
    // JSON files have these two names for the relative amounts.
    valued("rem-amount-to", None),
    valued("rem-amount-from", None),
];

/// A setting's name as on the command line.
fn plain(name: &str) -> String {
    let name = name.to_lowercase().replace('_', "-");
    match name.as_str() {
        "exclude-channels-in" => "exclude-channel-in".to_owned(),
        "exclude-channels-out" => "exclude-channel-out".to_owned(),
        "exclude-channels" => "exclude-channel".to_owned(),
        "exclude-nodes" => "exclude-node".to_owned(),
        "rem-amount-to" => "rel-amount-to".to_owned(),
        "rem-amount-from" => "rel-amount-from".to_owned(),
        _ => name,
    }
}

/// Whether these are names of regolancer's settings; one may be a slip.
pub(crate) fn knows(names: &[&str]) -> bool {
    let known = |name: &&&str| OPTIONS.iter().any(|option| option.long == plain(name));
    let count = names.iter().filter(known).count();
    count > 0 && count * 2 >= names.len()
}

/// Where its words begin in a call.
pub(crate) fn begins(call: &Call) -> Option<usize> {
    let is = |word: &String| {
        let file = word.rsplit('/').next().unwrap_or(word);
        file.split(':').next().unwrap_or(file) == "regolancer"
    };
    call.arguments_of(is)
}

fn is_list(name: &str) -> bool {
    let excludes = name.starts_with("exclude") && name != "exclude-channel-age";
    excludes || matches!(name, "to" | "from")
}

fn is_option(raw: &Raw) -> bool {
    OPTIONS.iter().any(|option| option.long == plain(&raw.name))
}

/// What one call did.
pub(crate) fn called(call: &Call, base: &Base) -> Option<Found> {
    let at = begins(call)?;
    let (before, words) = call.words.split_at_checked(at)?;
    let mut found = Found::of(NAME);
    let (given, strays): (Vec<Raw>, Vec<Raw>) =
        read(&OPTIONS, call.line, words).into_iter().partition(is_option);
    let mut settings = found.last_of(given, is_list);
    if let Some(at) = settings.iter().position(|raw| raw.name == "config") {
        let config = settings.remove(at);
        match crate::import::source::regolancer_file(&base.path(config.text())) {
            Some(held) => {
                found.instead(&config, "imported together with this command line");
                // The line overrides the file; the exclusions of both apply.
                let given: Vec<String> = settings.iter().map(|raw| plain(&raw.name)).collect();
                let stays = |name: &str| {
                    (is_list(name) && name.starts_with("exclude"))
                        || !given.iter().any(|it| it == name)
                };
                settings.extend(held.into_iter().filter(|raw| stays(&plain(&raw.name))));
            }
            None => found.lost(
                &config,
                "the file cannot be read; use its absolute path in the command line",
            ),
        }
    }
    if settings.is_empty() && strays.is_empty() && found.settings.is_empty() {
        return Some(found);
    }
    strays.iter().for_each(|raw| found.stray(raw));
    if call.conditional {
        found.condition(call.line);
    }
    found.place.lnddir = crate::import::rebalance_lnd::mounted(before, base);
    let order = Order { when: call.when.clone(), ..Order::default() };
    Some(translate(found, order, &settings, base))
}

/// The effect of a file's settings.
pub(crate) fn found(settings: &[Raw], base: &Base) -> Found {
    translate(Found::of(NAME), Order::default(), settings, base)
}

fn translate(mut found: Found, mut order: Order, settings: &[Raw], base: &Base) -> Found {
    // To regolancer, zero means that a setting is absent.
    let is_set = |raw: &&Raw| is_list(&plain(&raw.name)) || millionths(raw.text()) != Some(0);
    let value = |name: &str| settings.iter().filter(is_set).find(|raw| plain(&raw.name) == name);
    let directory = value("macaroon-dir").filter(|raw| !raw.is_open_path());
    let directory = directory.map(|raw| base.path(raw.text()));
    let file = value("macaroon-filename").map_or("admin.macaroon", Raw::text);
    found.place.macaroon_path = directory.map(|directory| directory.join(file));
    let (fixed, repeats) = (value("fee-limit-ppm"), value("allow-rapid-rebalance"));
    for raw in settings {
        let name = plain(&raw.name);
        match name.as_str() {
            _ if !is_set(&raw) => found.instead(raw, "zero means unset"),
            "connect" | "tlscert" | "macaroon-dir" | "macaroon-filename" | "network" => {
                place(&mut found, raw, &name, base);
            }
            list if is_list(list) => ends(&mut found, &mut order, raw, list),
            "econ-ratio" | "lost-profit" if fixed.is_some() => {
                found.instead(raw, "regolancer ignores it when fee-limit-ppm is set");
            }
            "pfrom" | "pto" if value("perc").is_some() => found.instead(raw, "perc overrides it"),
            "amount" if repeats.is_some_and(Raw::on) => {
                found.instead(raw, "amounts are chosen automatically; the run ends at --ceiling");
            }
            "pfrom" | "pto" | "perc" | "rel-amount-to" | "rel-amount-from" => {
                level(&mut found, &mut order, raw, &name);
            }
            other => limit(&mut found, &mut order, raw, other),
        }
    }
    if ["version", "info", "help"].into_iter().any(|name| value(name).is_some_and(Raw::on)) {
        let pays =
            |one: &Setting| matches!(&one.fate, Fate::Kept(becomes) if becomes.starts_with("--"));
        for setting in found.settings.iter_mut().filter(|one| pays(one)) {
            setting.fate = Fate::Instead("this call makes no payment".to_owned());
        }
        return found;
    }
    if fixed.is_none() && value("econ-ratio").is_none() {
        limit(&mut found, &mut order, &Raw::new(None, "econ_ratio (default)", "1"), "econ-ratio");
    }
    // `pfrom` and `pto` are 50 unless they are set.
    if value("pfrom").or(value("perc")).is_none() {
        order.floor = order.floor.max(Some(50));
    }
    if value("pto").or(value("perc")).is_none() {
        lower(&mut order.ceiling, 50);
    }
    let drains = !order.from.is_empty() && order.to.is_empty();
    order.aim = order.aim.or(if drains { order.floor } else { order.ceiling }.map(Aim::Share));
    found.finish(order, 0);
    found
}

fn place(found: &mut Found, raw: &Raw, name: &str, base: &Base) {
    if raw.is_open_path() {
        return found.wrong(raw, "it in [lightning]");
    }
    match name {
        "connect" => {
            found.place.grpc = Some(raw.text().to_owned());
            found.kept(raw, "lightning.grpc");
        }
        "tlscert" => {
            found.place.cert_path = Some(base.path(raw.text()));
            found.kept(raw, "lightning.cert_path");
        }
        "network" => {
            found.place.network = Some(raw.text().to_owned());
            found.kept(raw, "lightning.network");
        }
        _ if found.place.macaroon_path.is_none() => {
            // Without a directory the file lies where it usually does, by the network's name.
            found.instead(raw, "macaroon_dir is not set; add --macaroon-path");
        }
        _ => found.kept(raw, "lightning.macaroon_path"),
    }
}

fn ends(found: &mut Found, order: &mut Order, raw: &Raw, name: &str) {
    let (list, flag) = match name {
        "to" => (&mut order.to, "--to"),
        "from" => (&mut order.from, "--from"),
        "exclude-from" | "exclude-channel-out" => (&mut order.not_from, "--not-from"),
        "exclude-to" | "exclude-channel-in" => (&mut order.not_to, "--not-to"),
        "exclude" | "exclude-channel" | "exclude-node" => (&mut order.avoid, "--avoid"),
        _ => return found.unknown(raw),
    };
    let (good, bad): (Vec<&String>, Vec<&String>) =
        raw.values.iter().partition(|text| end(text).is_some());
    list.extend(good.iter().filter_map(|text| end(text)));
    let of =
        |values: Vec<&String>| Raw { values: values.into_iter().cloned().collect(), ..raw.clone() };
    if raw.values.is_empty() {
        found.instead(raw, "the list is empty");
    }
    if !good.is_empty() {
        found.kept(&of(good), flag);
    }
    if !bad.is_empty() {
        list.push(CHANNEL.to_owned());
        found.wrong(&of(bad), "channel ids or node keys");
    }
}

/// A bound on the local balance of sources, of targets, or of both.
fn level(found: &mut Found, order: &mut Order, raw: &Raw, name: &str) {
    let relative = name.starts_with("rel");
    let value = if relative { percent(raw.text()).map(|(down, _)| down) } else { raw.whole() };
    let Some(value) = value.filter(|value| (1..=100).contains(value)).map(|it| it.min(99)) else {
        return found.wrong(raw, if relative { "a share such as 0.5" } else { "a percentage" });
    };
    let mut becomes = Vec::new();
    if !name.ends_with("to") {
        order.floor = order.floor.max(Some(100 - value));
        becomes.push(format!("--floor {}", share(100 - value)));
    }
    if !name.ends_with("from") {
        lower(&mut order.ceiling, value);
        becomes.push(format!("--ceiling {}", share(value)));
    }
    found.kept(raw, becomes.join(" "));
}

fn limit(found: &mut Found, order: &mut Order, raw: &Raw, name: &str) {
    match name {
        "fee-limit-ppm" | "econ-ratio-max-ppm" => {
            let Some(ppm) = found.number(raw, "ppm") else { return };
            lower(&mut order.max_ppm, ppm);
            found.kept(raw, format!("--max-ppm {ppm}"));
        }
        "econ-ratio" => match millionths(raw.text()).filter(|ppm| *ppm <= 10_000_000) {
            Some(ratio) => {
                order.fee_ratio = Some(ratio);
                found.kept(raw, format!("--fee-ratio {}", decimal(ratio)));
            }
            None => found.wrong(raw, "a number such as 0.5"),
        },
        "lost-profit" if raw.on() || raw.is_open() => {
            order.lost_profit = true;
            found.kept(raw, "--lost-profit");
        }
        "amount" => {
            let Some(sat) = found.number(raw, "sat") else { return };
            order.aim = Some(Aim::Amount(sat));
            found.kept(raw, format!("--amount {sat}"));
        }
        "min-amount" => {
            let Some(sat) = found.number(raw, "sat") else { return };
            order.min_payment_sat = Some(sat);
            found.kept(raw, format!("--min-payment {sat}"));
        }
        "exclude-channel-age" => {
            let Some(blocks) = found.number(raw, "blocks") else { return };
            order.min_age_blocks = Some(blocks);
            found.kept(raw, format!("--min-age {blocks}"));
        }
        other => rest(found, raw, other),
    }
}

fn rest(found: &mut Found, raw: &Raw, name: &str) {
    let what = match name {
        "probe-steps" => "each failed payment narrows the search for the amount",
        "allow-rapid-rebalance" => "a run makes as many payments as it needs",
        "fail-tolerance" => "a payment never costs more than --max-ppm",
        "allow-unbalance-from" | "allow-unbalance-to" => "regolancer itself ignores it",
        "lost-profit" => "it is disabled",
        "node-cache-filename" | "node-cache-lifetime" | "node-cache-info" => "no cache is needed",
        "timeout-rebalance" => "a run ends when no usable route is left",
        "timeout-attempt" => "a payment that is stuck for 60 s is cancelled",
        "timeout-info" | "timeout-route" => "each call has its own timeout",
        "stat" => "`debal profit --csv` lists the payments",
        "version" | "info" | "help" => "nothing to import",
        _ => return found.unknown(raw),
    };
    found.instead(raw, what);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw(name: &str, values: &[&str]) -> Raw {
        let values = values.iter().map(|text| (*text).to_owned()).collect();
        Raw { line: None, name: name.to_owned(), values }
    }

    #[test]
    fn its_settings_become_one_command() {
        let settings = [
            raw("connect", &["10.0.0.2:10009"]),
            raw("macaroon_dir", &["."]),
            raw("macaroon_filename", &["re.macaroon"]),
            raw("rel_amount_to", &["0.4"]),
            raw("exclude_channels_out", &["722924x1760x0", "oops"]),
            raw("exclude", &["830099393243185153"]),
            raw("econ_ratio", &["0.4"]),
            raw("econ_ratio_max_ppm", &["350"]),
            raw("Lost_Profit", &["true"]),
            raw("amuont", &["5"]),
        ];
        let found = found(&settings, &Base { directory: "/data".into(), home: None });
        assert_eq!(found.place.macaroon_path, Some("/data/re.macaroon".into()));
        let order = &found.orders[0];
        assert_eq!((order.aim, order.max_ppm), (Some(Aim::Share(40)), Some(350)));
        assert_eq!((order.not_from.len(), order.avoid.len(), order.to.len()), (2, 1, 0));
        let fate = |name: &str| -> Vec<&Fate> {
            found.settings.iter().filter(|one| one.name == name).map(|one| &one.fate).collect()
        };
        assert!(matches!(fate("exclude_channels_out")[..], [Fate::Kept(_), Fate::Lost(_)]));
        assert_eq!((order.fee_ratio, order.lost_profit), (Some(400_000), true));
        assert_eq!(order.lacks, ["exclude_channels_out"]);
        assert_eq!(fate("amuont"), [&Fate::Unknown]);
    }

    #[test]
    fn a_limit_that_nobody_chose_is_not_made_up() {
        let found = found(&[raw("amount", &["100000"])], &Base::default());
        assert_eq!(found.orders[0].max_ppm, None);
        assert_eq!(found.orders[0].fee_ratio, Some(1_000_000));
    }

    #[test]
    fn its_names_tell_its_files() {
        assert!(knows(&["pfrom", "pto", "slip"]));
        assert!(!knows(&["data_dir", "genesis", "network"]));
        assert!(!knows(&[]));
    }
}
