//! Imports calls of rebalance-lnd, which is configured only by its command line.
//!
//! Without `--reckless`, it pays at most what the target channel would earn, minus what the source
//! would have earned. Without an amount, it moves what `--min-local` and `--min-remote` require.

use crate::config::table::share_text;
use crate::import::found::{BaseDirs, Found, RawSetting, channel_or_node, millionths};
use crate::import::options::{OptionSpec, read, switch, with_value};
use crate::import::order::{Goal, Rebalance, UNKNOWN_CHANNEL, lower_limit};
use crate::import::shell::Call;

pub(crate) const NAME: &str = "rebalance-lnd";

/// rebalance-lnd's default for `--min-local` and `--min-remote`.
const DEFAULT_MIN_BALANCE_SAT: u64 = 1_000_000;
/// rebalance-lnd caps a channel's fee rate at this value when it estimates future income.
const MAX_RATE_PPM: u64 = 2_000;

const CONNECTION_OPTIONS: [&str; 3] = ["lnddir", "network", "grpc"];

const OPTIONS: [OptionSpec; 25] = [
    with_value("lnddir", None),
    with_value("network", None),
    with_value("grpc", None),
    switch("list-candidates", Some('l')),
    switch("show-all", None),
    with_value("show-only", None),
    switch("compact", Some('c')),
    switch("outgoing", Some('o')),
    switch("incoming", Some('i')),
    with_value("from", Some('f')),
    with_value("to", Some('t')),
    switch("adjust-amount-to-limits", Some('A')),
    with_value("amount", Some('a')),
    with_value("percentage", Some('p')),
    with_value("min-amount", None),
    with_value("min-local", None),
    with_value("min-remote", None),
    with_value("exclude", Some('e')),
    switch("exclude-private", None),
    switch("reckless", None),
    with_value("fee-factor", None),
    switch("ignore-missed-fee", None),
    with_value("fee-limit", None),
    with_value("fee-ppm-limit", None),
    switch("help", Some('h')),
];

/// The index of the first argument after the script's name, or after the container's image.
pub(crate) fn first_argument(call: &Call) -> Option<usize> {
    let is_program = |word: &String| {
        let file = word.rsplit('/').next().unwrap_or(word);
        let file = file.split(':').next().unwrap_or(file);
        matches!(file, "rebalance.py" | "rebalance-lnd" | "rebalance_lnd")
    };
    call.arguments_of(is_program)
}

/// The options that are translated together, after all have been read.
#[derive(Default)]
struct CombinedOptions {
    amount_sat: Option<u64>,
    percentage: Option<u64>,
    min_local_sat: Option<u64>,
    min_remote_sat: Option<u64>,
    fee_factor: Option<u64>,
    /// Whether `--adjust-amount-to-limits` was given.
    adjusts: bool,
    reckless: bool,
    ignores_missed_fee: bool,
    /// Whether rebalance-lnd chooses a channel at random.
    random: bool,
}

/// Imports a call, or returns `None` if it does not run rebalance-lnd.
pub(crate) fn import_call(call: &Call, base: &BaseDirs) -> Option<Found> {
    let index = first_argument(call)?;
    let (before, words) = call.words.split_at_checked(index)?;
    let mut found = Found::of(NAME);
    found.connection.lnddir = mounted_lnd_dir(before, base);
    let settings =
        found.drop_overridden(read(&OPTIONS, call.line, words), |name| name == "exclude");

    let has = |names: &[&str]| settings.iter().any(|raw| names.contains(&raw.name.as_str()));
    // Without `--from` or `--to`, rebalance-lnd only lists candidates. But a value that is only
    // known when the script runs, such as `$1`, may supply one of them.
    let may_name_channel =
        |raw: &RawSetting| raw.is_unresolved() && !CONNECTION_OPTIONS.contains(&raw.name.as_str());
    let names_channel = has(&["from", "to"]) || settings.iter().any(may_name_channel);
    let pays = names_channel && !has(&["list-candidates", "compact", "help"]);

    let mut rebalance = Rebalance { schedule: call.schedule.clone(), ..Rebalance::default() };
    let mut combined = CombinedOptions::default();
    for raw in &settings {
        match raw.name.as_str() {
            name if CONNECTION_OPTIONS.contains(&name) => import_connection(&mut found, raw, base),
            _ if !pays => found.mark_replaced(raw, "this call makes no payment"),
            "from" | "to" | "exclude" => {
                import_channel(&mut found, &mut rebalance, &mut combined, raw);
            }
            _ => import_option(&mut found, &mut rebalance, &mut combined, raw),
        }
    }
    if !pays {
        return Some(found);
    }

    if call.conditional {
        found.mark_conditional(call.line);
    }
    set_amount(&mut found, &mut rebalance, &combined, call.line);
    set_fee_limits(&mut found, &mut rebalance, &combined, call.line);
    found.finish(rebalance, 0);
    Some(found)
}

/// The host's path of lnd's directory, from `docker run -v DIRECTORY:/.../.lnd`.
pub(crate) fn mounted_lnd_dir(words: &[String], base: &BaseDirs) -> Option<std::path::PathBuf> {
    let mount = |word: &String| {
        let text = word.strip_prefix("--volume=").unwrap_or(word);
        let (outside, inside) = text.split_once(':')?;
        let inside = inside.split(':').next()?.trim_end_matches('/');
        inside.ends_with("/.lnd").then(|| base.path(outside))
    };
    words.iter().find_map(mount)
}

fn import_connection(found: &mut Found, raw: &RawSetting, base: &BaseDirs) {
    if raw.is_unresolved_path() {
        return found.mark_invalid(raw, "it in [lightning]");
    }
    match raw.name.as_str() {
        "lnddir" => found.connection.lnddir = Some(base.path(raw.text())),
        "network" => found.connection.network = Some(raw.text().to_owned()),
        _ => found.connection.grpc = Some(raw.text().to_owned()),
    }
    found.mark_kept(raw, format!("lightning.{}", raw.name));
}

fn import_channel(
    found: &mut Found,
    rebalance: &mut Rebalance,
    combined: &mut CombinedOptions,
    raw: &RawSetting,
) {
    let (list, flag) = match raw.name.as_str() {
        "from" => (&mut rebalance.from, "--from"),
        "to" => (&mut rebalance.to, "--to"),
        _ => (&mut rebalance.avoid, "--avoid"),
    };
    // To rebalance-lnd, `-1` means a random channel.
    if raw.text() == "-1" && raw.name != "exclude" {
        combined.random = true;
        return found
            .mark_replaced(raw, format!("without {flag}, every channel that qualifies is used"));
    }

    let id = channel_or_node(raw.text());
    match id {
        Some(_) => found.mark_kept(raw, flag),
        None => found.mark_invalid(raw, "a channel id"),
    }
    list.push(id.unwrap_or_else(|| UNKNOWN_CHANNEL.to_owned()));
}

fn import_option(
    found: &mut Found,
    rebalance: &mut Rebalance,
    combined: &mut CombinedOptions,
    raw: &RawSetting,
) {
    let (switch, what) = match raw.name.as_str() {
        "adjust-amount-to-limits" => (&mut combined.adjusts, "--floor and --ceiling end the run"),
        "reckless" => (&mut combined.reckless, "no --fee-ratio is set"),
        "ignore-missed-fee" => (&mut combined.ignores_missed_fee, "no --lost-profit is set"),
        "exclude-private" => return found.mark_lost(raw, "add --avoid for each private channel"),
        "fee-factor" => {
            combined.fee_factor = millionths(raw.text()).filter(|ppm| *ppm <= 10_000_000);
            return match combined.fee_factor {
                Some(ratio) => found.mark_kept(raw, format!("--fee-ratio {}", share_text(ratio))),
                None => found.mark_invalid(raw, "a number such as 1.5"),
            };
        }
        "show-all" | "show-only" | "outgoing" | "incoming" => {
            return found.mark_replaced(raw, "it only affects the channel list");
        }
        name if OPTIONS.iter().any(|known| known.long == name) => {
            return import_number(found, rebalance, combined, raw);
        }
        _ => return found.mark_stray(raw),
    };

    *switch = true;
    found.mark_replaced(raw, what);
}

fn import_number(
    found: &mut Found,
    rebalance: &mut Rebalance,
    combined: &mut CombinedOptions,
    raw: &RawSetting,
) {
    let unit = match raw.name.as_str() {
        "fee-ppm-limit" => "ppm",
        "percentage" => "percent",
        _ => "sat",
    };
    let Some(value) = found.number(raw, unit) else { return };

    let (slot, flag) = match raw.name.as_str() {
        "min-local" => {
            combined.min_local_sat = Some(value);
            return found.mark_replaced(raw, "it sets --floor and --ceiling");
        }
        "min-remote" => {
            combined.min_remote_sat = Some(value);
            return found.mark_replaced(raw, "it sets --min-inbound and --ceiling");
        }
        "percentage" => {
            combined.percentage = Some(value);
            return found.mark_replaced(raw, "--amount is reduced by it");
        }
        _ if value == 0 => return found.mark_replaced(raw, "zero means unset"),
        "amount" => (&mut combined.amount_sat, "--amount"),
        "min-amount" => (&mut rebalance.min_payment_sat, "--min-payment"),
        "fee-limit" => (&mut rebalance.max_fee_sat, "--max-fee"),
        _ => (&mut rebalance.max_ppm, "--max-ppm"),
    };
    *slot = Some(value);
    found.mark_kept(raw, format!("{flag} {value}"));
}

/// Sets the amount to move, and the balances that the channels must keep.
fn set_amount(
    found: &mut Found,
    rebalance: &mut Rebalance,
    combined: &CombinedOptions,
    line: usize,
) {
    let local = combined.min_local_sat.unwrap_or(DEFAULT_MIN_BALANCE_SAT);
    let remote = combined.min_remote_sat.unwrap_or(DEFAULT_MIN_BALANCE_SAT);
    let percentage = combined.percentage.unwrap_or(100).clamp(1, 100);
    rebalance.goal = combined.amount_sat.map(|sat| Goal::Amount((sat * percentage / 100).max(1)));

    // rebalance-lnd applies these minimums to the channels that it chooses itself. `debal
    // rebalance` accepts a floor or ceiling in sat only above 100.
    rebalance.floor_sat = Some(local).filter(|sat| rebalance.from.is_empty() && *sat > 100);
    rebalance.min_inbound_sat = Some(remote).filter(|sat| rebalance.to.is_empty() && *sat > 0);

    let computes_amount = combined.amount_sat.is_none() || combined.adjusts;
    if !computes_amount && !combined.random {
        return;
    }

    // A channel that is too small for both balances splits its capacity in their proportion.
    let total_sat = (local + remote).max(1);
    rebalance.floor = Some((local * 100).div_ceil(total_sat).clamp(1, 99));
    rebalance.ceiling = Some((local * 100 / total_sat).clamp(1, 99));
    rebalance.ceiling_sat = Some(local.max(101));
    rebalance.goal = rebalance.goal.or(rebalance.ceiling.map(Goal::Share));

    // The amount that rebalance-lnd computes cannot be reproduced in two cases: the call has no
    // `--amount` and uses a random channel or a percentage, or it has no target.
    let unbounded = combined.amount_sat.is_none() && (combined.random || percentage < 100);
    if unbounded || (computes_amount && rebalance.to.is_empty() && !combined.random) {
        let raw = RawSetting::new(Some(line), "(its computed amount)", "");
        found.mark_lost(&raw, "it cannot be computed the same way; set --amount");
    }
}

/// Translates rebalance-lnd's absolute fee limit into a rate, and adds its profit rule unless the
/// call is `--reckless`.
fn set_fee_limits(
    found: &mut Found,
    rebalance: &mut Rebalance,
    combined: &CombinedOptions,
    line: usize,
) {
    if let (Some(fee), Some(Goal::Amount(sat))) = (rebalance.max_fee_sat, rebalance.goal) {
        let ppm = u128::from(fee) * 1_000_000 / u128::from(sat);
        lower_limit(&mut rebalance.max_ppm, u64::try_from(ppm).unwrap_or(u64::MAX));
    }
    if combined.reckless {
        return;
    }

    let ratio = combined.fee_factor.unwrap_or(1_000_000);
    lower_limit(&mut rebalance.max_ppm, MAX_RATE_PPM * ratio / 1_000_000);
    rebalance.fee_ratio = Some(ratio);
    rebalance.lost_profit = !combined.ignores_missed_fee;

    let missed = if rebalance.lost_profit { " --lost-profit" } else { "" };
    let text = format!(
        "--fee-ratio {}{missed} limits the fee to what the target earns; base fees are not counted",
        share_text(ratio)
    );
    found.mark_replaced(&RawSetting::new(Some(line), "(its profit rule)", ""), text);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::found::Outcome;
    use crate::import::shell::calls;

    fn import_one(text: &str) -> Found {
        let base = BaseDirs { directory: "/data".into(), home: Some("/data/me".into()) };
        let mut all: Vec<Found> =
            calls(text).unwrap().iter().filter_map(|call| import_call(call, &base)).collect();
        assert_eq!(all.len(), 1, "{text}");
        all.remove(0)
    }

    #[test]
    fn a_cron_line_becomes_one_command() {
        let text = "0 * * * * /opt/rebalance.py -f 757806x673x1 -t 821913529170526209 -a 200000 \
                    --fee-limit 50 --reckless --lnddir ~/.lnd";
        let found = import_one(text);
        let rebalance = &found.rebalances[0];
        assert_eq!(
            (rebalance.goal, rebalance.max_ppm, rebalance.max_fee_sat),
            (Some(Goal::Amount(200_000)), Some(250), Some(50))
        );
        assert_eq!(
            (rebalance.from[0].as_str(), rebalance.to[0].as_str()),
            ("757806x673x1", "747526x1612x1")
        );
        assert_eq!(rebalance.schedule.as_deref(), Some("0 * * * *"));
        assert_eq!(found.connection.lnddir, Some("/data/me/.lnd".into()));
        assert_eq!(
            (rebalance.fee_ratio, rebalance.floor, rebalance.lost_settings.len()),
            (None, None, 0)
        );
    }

    #[test]
    fn the_container_of_an_umbrel_names_the_node() {
        let inside = concat!("/ro", "ot/.lnd");
        let text = format!(
            "alias r=\"x\"\ndocker run --rm -v /data/lnd:{inside} rebalancelnd/rebalance-lnd:latest \
             --grpc 10.21.21.9:10009 -t -1 --fee-ppm-limit 300"
        );
        let found = import_one(&text);
        assert_eq!(found.connection.lnddir, Some("/data/lnd".into()));
        assert_eq!(found.connection.grpc.as_deref(), Some("10.21.21.9:10009"));
        assert_eq!((found.rebalances[0].max_ppm, found.rebalances[0].to.len()), (Some(300), 0));
    }

    #[test]
    fn an_unknown_argument_disables_the_command() {
        let found = import_one("./rebalance.py -t $1 --fee-factor 1.5 --turbo 3");
        let outcome = |name: &str| {
            &found.settings.iter().find(|setting| setting.name == name).unwrap().outcome
        };
        assert!(
            matches!(outcome("to"), Outcome::Lost(text) if text.contains("when the script runs"))
        );
        assert_eq!(outcome("fee-factor"), &Outcome::Kept("--fee-ratio 1.5".to_owned()));
        assert!(matches!(outcome("(its profit rule)"), Outcome::Replaced(_)));
        assert_eq!(found.rebalances[0].lost_settings, ["to", "turbo", "3"]);
    }

    #[test]
    fn a_list_of_candidates_is_no_rebalancing() {
        assert_eq!(import_one("rebalance.py -l -o").rebalances, []);
    }
}
