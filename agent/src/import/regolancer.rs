//! Imports regolancer's settings, which are the same in its TOML, its JSON and its command line.
//!
//! regolancer starts a payment when a channel is beyond `pfrom` or `pto`, and may then overshoot.
//! These thresholds become a floor and a ceiling, which is stricter.

use crate::config::table::share_text;
use crate::import::found::{
    BaseDirs, Found, Outcome, RawSetting, channel_or_node, millionths, percent,
};
use crate::import::options::{OptionSpec, read, switch, with_value};
use crate::import::order::{Goal, Rebalance, UNKNOWN_CHANNEL, lower_limit, share};
use crate::import::shell::Call;

pub(crate) const NAME: &str = "regolancer";

/// regolancer's options. In files, their names have `_` instead of `-`, and some are plural.
const OPTIONS: [OptionSpec; 45] = [
    with_value("config", Some('f')),
    with_value("connect", Some('c')),
    with_value("tlscert", Some('t')),
    with_value("macaroon-dir", None),
    with_value("macaroon-filename", None),
    with_value("network", Some('n')),
    with_value("pfrom", None),
    with_value("pto", None),
    with_value("perc", Some('p')),
    with_value("amount", Some('a')),
    with_value("rel-amount-to", None),
    with_value("rel-amount-from", None),
    with_value("probe-steps", Some('b')),
    switch("allow-rapid-rebalance", None),
    with_value("min-amount", None),
    with_value("exclude-channel-in", Some('i')),
    with_value("exclude-channel-out", Some('o')),
    with_value("exclude-from", None),
    with_value("exclude-to", None),
    with_value("exclude-channel", Some('e')),
    with_value("exclude-node", Some('d')),
    with_value("exclude", None),
    with_value("exclude-channel-age", None),
    with_value("to", None),
    with_value("from", None),
    with_value("fail-tolerance", None),
    switch("allow-unbalance-from", None),
    switch("allow-unbalance-to", None),
    with_value("econ-ratio", Some('r')),
    with_value("econ-ratio-max-ppm", None),
    with_value("fee-limit-ppm", Some('F')),
    switch("lost-profit", Some('l')),
    with_value("node-cache-filename", None),
    with_value("node-cache-lifetime", None),
    switch("node-cache-info", None),
    with_value("timeout-rebalance", None),
    with_value("timeout-attempt", None),
    with_value("timeout-info", None),
    with_value("timeout-route", None),
    with_value("stat", Some('s')),
    switch("version", Some('v')),
    switch("info", None),
    switch("help", Some('h')),
    // JSON files have these two names for the relative amounts.
    with_value("rem-amount-to", None),
    with_value("rem-amount-from", None),
];

/// Converts a setting's name to its spelling on the command line.
fn canonical_name(name: &str) -> String {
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

/// Whether these are the names of regolancer's settings. It is enough that half of them are known,
/// because some may be misspelt.
pub(crate) fn recognises(names: &[&str]) -> bool {
    let known = |name: &&&str| OPTIONS.iter().any(|option| option.long == canonical_name(name));
    let count = names.iter().filter(known).count();
    count > 0 && count * 2 >= names.len()
}

/// The index of the first argument after the program's name.
pub(crate) fn first_argument(call: &Call) -> Option<usize> {
    let is_program = |word: &String| {
        let file = word.rsplit('/').next().unwrap_or(word);
        file.split(':').next().unwrap_or(file) == "regolancer"
    };
    call.arguments_of(is_program)
}

fn is_list(name: &str) -> bool {
    let excludes = name.starts_with("exclude") && name != "exclude-channel-age";
    excludes || matches!(name, "to" | "from")
}

fn is_option(raw: &RawSetting) -> bool {
    OPTIONS.iter().any(|option| option.long == canonical_name(&raw.name))
}

/// Imports a call, with the file in its `--config`. Returns `None` if it does not run regolancer.
pub(crate) fn import_call(call: &Call, base: &BaseDirs) -> Option<Found> {
    let index = first_argument(call)?;
    let (before, words) = call.words.split_at_checked(index)?;
    let mut found = Found::of(NAME);

    let (given, strays): (Vec<RawSetting>, Vec<RawSetting>) =
        read(&OPTIONS, call.line, words).into_iter().partition(is_option);
    let mut settings = found.drop_overridden(given, is_list);
    if let Some(index) = settings.iter().position(|raw| raw.name == "config") {
        let config = settings.remove(index);
        add_config_file(&mut found, &mut settings, &config, base);
    }
    if settings.is_empty() && strays.is_empty() && found.settings.is_empty() {
        return Some(found);
    }

    strays.iter().for_each(|raw| found.mark_stray(raw));
    if call.conditional {
        found.mark_conditional(call.line);
    }
    found.connection.lnddir = crate::import::rebalance_lnd::mounted_lnd_dir(before, base);
    let rebalance = Rebalance { schedule: call.schedule.clone(), ..Rebalance::default() };
    Some(translate(found, rebalance, &settings, base))
}

/// Adds the settings of the file that `--config` names to those of the command line.
fn add_config_file(
    found: &mut Found,
    settings: &mut Vec<RawSetting>,
    config: &RawSetting,
    base: &BaseDirs,
) {
    let Some(from_file) = crate::import::source::regolancer_file(&base.path(config.text())) else {
        let reason = "the file cannot be read; use its absolute path in the command line";
        return found.mark_lost(config, reason);
    };
    found.mark_replaced(config, "imported together with this command line");

    // The command line overrides the file, but the exclusions of both apply.
    let given: Vec<String> = settings.iter().map(|raw| canonical_name(&raw.name)).collect();
    settings.extend(from_file.into_iter().filter(|raw| {
        let name = canonical_name(&raw.name);
        (is_list(&name) && name.starts_with("exclude")) || !given.contains(&name)
    }));
}

pub(crate) fn import_file(settings: &[RawSetting], base: &BaseDirs) -> Found {
    translate(Found::of(NAME), Rebalance::default(), settings, base)
}

/// To regolancer, zero means that a setting is absent.
fn is_set(raw: &RawSetting) -> bool {
    is_list(&canonical_name(&raw.name)) || millionths(raw.text()) != Some(0)
}

fn find<'a>(settings: &'a [RawSetting], name: &str) -> Option<&'a RawSetting> {
    settings.iter().find(|raw| is_set(raw) && canonical_name(&raw.name) == name)
}

fn translate(
    mut found: Found,
    mut rebalance: Rebalance,
    settings: &[RawSetting],
    base: &BaseDirs,
) -> Found {
    let value = |name: &str| find(settings, name);

    let directory = value("macaroon-dir").filter(|raw| !raw.is_unresolved_path());
    let directory = directory.map(|raw| base.path(raw.text()));
    let file = value("macaroon-filename").map_or("admin.macaroon", RawSetting::text);
    found.connection.macaroon_path = directory.map(|directory| directory.join(file));

    let fixed_fee_limit = value("fee-limit-ppm");
    let rapid_rebalance = value("allow-rapid-rebalance");
    for raw in settings {
        let name = canonical_name(&raw.name);
        match name.as_str() {
            _ if !is_set(raw) => found.mark_replaced(raw, "zero means unset"),
            "connect" | "tlscert" | "macaroon-dir" | "macaroon-filename" | "network" => {
                import_connection(&mut found, raw, &name, base);
            }
            list if is_list(list) => import_channels(&mut found, &mut rebalance, raw, list),
            "econ-ratio" | "lost-profit" if fixed_fee_limit.is_some() => {
                found.mark_replaced(raw, "regolancer ignores it when fee-limit-ppm is set");
            }
            "pfrom" | "pto" if value("perc").is_some() => {
                found.mark_replaced(raw, "perc overrides it");
            }
            "amount" if rapid_rebalance.is_some_and(RawSetting::is_on) => {
                found.mark_replaced(
                    raw,
                    "amounts are chosen automatically; the run ends at --ceiling",
                );
            }
            "pfrom" | "pto" | "perc" | "rel-amount-to" | "rel-amount-from" => {
                import_balance_bound(&mut found, &mut rebalance, raw, &name);
            }
            other => import_limit(&mut found, &mut rebalance, raw, other),
        }
    }

    let is_on = |name| value(name).is_some_and(RawSetting::is_on);
    if is_on("version") || is_on("info") || is_on("help") {
        for setting in &mut found.settings {
            if matches!(&setting.outcome, Outcome::Kept(option) if option.starts_with("--")) {
                setting.outcome = Outcome::Replaced("this call makes no payment".to_owned());
            }
        }
        return found;
    }

    apply_defaults(&mut found, &mut rebalance, settings);
    found.finish(rebalance, 0);
    found
}

/// Applies regolancer's defaults for the fee limit, the thresholds and the amount.
fn apply_defaults(found: &mut Found, rebalance: &mut Rebalance, settings: &[RawSetting]) {
    let has = |name| find(settings, name).is_some();
    if !has("fee-limit-ppm") && !has("econ-ratio") {
        let default = RawSetting::new(None, "econ_ratio (default)", "1");
        import_limit(found, rebalance, &default, "econ-ratio");
    }
    if !has("pfrom") && !has("perc") {
        rebalance.floor = rebalance.floor.max(Some(50));
    }
    if !has("pto") && !has("perc") {
        lower_limit(&mut rebalance.ceiling, 50);
    }

    let drains_sources = !rebalance.from.is_empty() && rebalance.to.is_empty();
    let bound = if drains_sources { rebalance.floor } else { rebalance.ceiling };
    rebalance.goal = rebalance.goal.or(bound.map(Goal::Share));
}

fn import_connection(found: &mut Found, raw: &RawSetting, name: &str, base: &BaseDirs) {
    if raw.is_unresolved_path() {
        return found.mark_invalid(raw, "it in [lightning]");
    }
    match name {
        "connect" => {
            found.connection.grpc = Some(raw.text().to_owned());
            found.mark_kept(raw, "lightning.grpc");
        }
        "tlscert" => {
            found.connection.cert_path = Some(base.path(raw.text()));
            found.mark_kept(raw, "lightning.cert_path");
        }
        "network" => {
            found.connection.network = Some(raw.text().to_owned());
            found.mark_kept(raw, "lightning.network");
        }
        _ if found.connection.macaroon_path.is_none() => {
            // Without a directory, regolancer derives the file's path from the network.
            found.mark_replaced(raw, "macaroon_dir is not set; add --macaroon-path");
        }
        _ => found.mark_kept(raw, "lightning.macaroon_path"),
    }
}

fn import_channels(found: &mut Found, rebalance: &mut Rebalance, raw: &RawSetting, name: &str) {
    let (list, flag) = match name {
        "to" => (&mut rebalance.to, "--to"),
        "from" => (&mut rebalance.from, "--from"),
        "exclude-from" | "exclude-channel-out" => (&mut rebalance.not_from, "--not-from"),
        "exclude-to" | "exclude-channel-in" => (&mut rebalance.not_to, "--not-to"),
        "exclude" | "exclude-channel" | "exclude-node" => (&mut rebalance.avoid, "--avoid"),
        _ => return found.mark_unknown(raw),
    };

    let (valid, invalid): (Vec<&String>, Vec<&String>) =
        raw.values.iter().partition(|text| channel_or_node(text).is_some());
    list.extend(valid.iter().filter_map(|text| channel_or_node(text)));
    let with_values = |values: Vec<&String>| RawSetting {
        values: values.into_iter().cloned().collect(),
        ..raw.clone()
    };

    if raw.values.is_empty() {
        found.mark_replaced(raw, "the list is empty");
    }
    if !valid.is_empty() {
        found.mark_kept(&with_values(valid), flag);
    }
    if !invalid.is_empty() {
        list.push(UNKNOWN_CHANNEL.to_owned());
        found.mark_invalid(&with_values(invalid), "channel ids or node keys");
    }
}

/// Imports a bound on the local balance of the sources, of the targets, or of both.
fn import_balance_bound(
    found: &mut Found,
    rebalance: &mut Rebalance,
    raw: &RawSetting,
    name: &str,
) {
    let relative = name.starts_with("rel");
    let value = if relative { percent(raw.text()).map(|(down, _)| down) } else { raw.whole() };
    let Some(value) = value.filter(|value| (1..=100).contains(value)).map(|it| it.min(99)) else {
        return found
            .mark_invalid(raw, if relative { "a share such as 0.5" } else { "a percentage" });
    };

    let mut equivalent = Vec::new();
    // Options that end in `from` bound the sources, those that end in `to` the targets, and `perc`
    // both. For a source, regolancer's value is a share of remote balance.
    if !name.ends_with("to") {
        rebalance.floor = rebalance.floor.max(Some(100 - value));
        equivalent.push(format!("--floor {}", share(100 - value)));
    }
    if !name.ends_with("from") {
        lower_limit(&mut rebalance.ceiling, value);
        equivalent.push(format!("--ceiling {}", share(value)));
    }
    found.mark_kept(raw, equivalent.join(" "));
}

fn import_limit(found: &mut Found, rebalance: &mut Rebalance, raw: &RawSetting, name: &str) {
    match name {
        "fee-limit-ppm" | "econ-ratio-max-ppm" => {
            let Some(ppm) = found.number(raw, "ppm") else { return };
            lower_limit(&mut rebalance.max_ppm, ppm);
            found.mark_kept(raw, format!("--max-ppm {ppm}"));
        }
        "econ-ratio" => match millionths(raw.text()).filter(|ppm| *ppm <= 10_000_000) {
            Some(ratio) => {
                rebalance.fee_ratio = Some(ratio);
                found.mark_kept(raw, format!("--fee-ratio {}", share_text(ratio)));
            }
            None => found.mark_invalid(raw, "a number such as 0.5"),
        },
        "lost-profit" if raw.is_on() || raw.is_unresolved() => {
            rebalance.lost_profit = true;
            found.mark_kept(raw, "--lost-profit");
        }
        "amount" => {
            let Some(sat) = found.number(raw, "sat") else { return };
            rebalance.goal = Some(Goal::Amount(sat));
            found.mark_kept(raw, format!("--amount {sat}"));
        }
        "min-amount" => {
            let Some(sat) = found.number(raw, "sat") else { return };
            rebalance.min_payment_sat = Some(sat);
            found.mark_kept(raw, format!("--min-payment {sat}"));
        }
        "exclude-channel-age" => {
            let Some(blocks) = found.number(raw, "blocks") else { return };
            rebalance.min_age_blocks = Some(blocks);
            found.mark_kept(raw, format!("--min-age {blocks}"));
        }
        other => import_unsupported(found, raw, other),
    }
}

fn import_unsupported(found: &mut Found, raw: &RawSetting, name: &str) {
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
        _ => return found.mark_unknown(raw),
    };
    found.mark_replaced(raw, what);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw(name: &str, values: &[&str]) -> RawSetting {
        let values = values.iter().map(|text| (*text).to_owned()).collect();
        RawSetting { line: None, name: name.to_owned(), values }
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
        let found = import_file(&settings, &BaseDirs { directory: "/data".into(), home: None });
        assert_eq!(found.connection.macaroon_path, Some("/data/re.macaroon".into()));
        let rebalance = &found.rebalances[0];
        assert_eq!((rebalance.goal, rebalance.max_ppm), (Some(Goal::Share(40)), Some(350)));
        assert_eq!(
            (rebalance.not_from.len(), rebalance.avoid.len(), rebalance.to.len()),
            (2, 1, 0)
        );
        let outcome = |name: &str| -> Vec<&Outcome> {
            found
                .settings
                .iter()
                .filter(|setting| setting.name == name)
                .map(|setting| &setting.outcome)
                .collect()
        };
        assert!(matches!(
            outcome("exclude_channels_out")[..],
            [Outcome::Kept(_), Outcome::Lost(_)]
        ));
        assert_eq!((rebalance.fee_ratio, rebalance.lost_profit), (Some(400_000), true));
        assert_eq!(rebalance.lost_settings, ["exclude_channels_out"]);
        assert_eq!(outcome("amuont"), [&Outcome::Unknown]);
    }

    #[test]
    fn a_limit_that_nobody_chose_is_not_made_up() {
        let found = import_file(&[raw("amount", &["100000"])], &BaseDirs::default());
        assert_eq!(found.rebalances[0].max_ppm, None);
        assert_eq!(found.rebalances[0].fee_ratio, Some(1_000_000));
    }

    #[test]
    fn its_files_are_recognised_by_the_names_of_their_settings() {
        assert!(recognises(&["pfrom", "pto", "slip"]));
        assert!(!recognises(&["data_dir", "genesis", "network"]));
        assert!(!recognises(&[]));
    }
}
