//! rebalance-lnd, which has no settings but its command line.
//!
//! Unless it is `--reckless`, it pays no more than the target channel would earn, less what the
//! source would have earned. Without an amount it moves what `--min-local` and `--min-remote` need.

use crate::import::found::{Base, Found, Raw, end, millionths};
use crate::import::options::{Known, read, switch, valued};
use crate::import::order::{Aim, CHANNEL, Order, decimal, lower};
use crate::import::shell::Call;

pub(crate) const NAME: &str = "rebalance-lnd";

/// Its default for `--min-local` and `--min-remote`.
const KEEPS_SAT: u64 = 1_000_000;
/// It counts no higher fee rate as future income.
const MAX_RATE_PPM: u64 = 2_000;

const PLACES: [&str; 3] = ["lnddir", "network", "grpc"];

const OPTIONS: [Known; 25] = [
    valued("lnddir", None),
    valued("network", None),
    valued("grpc", None),
    switch("list-candidates", Some('l')),
    switch("show-all", None),
    valued("show-only", None),
    switch("compact", Some('c')),
    switch("outgoing", Some('o')),
    switch("incoming", Some('i')),
    valued("from", Some('f')),
    valued("to", Some('t')),
    switch("adjust-amount-to-limits", Some('A')),
    valued("amount", Some('a')),
    valued("percentage", Some('p')),
    valued("min-amount", None),
    valued("min-local", None),
    valued("min-remote", None),
    valued("exclude", Some('e')),
    switch("exclude-private", None),
    switch("reckless", None),
    valued("fee-factor", None),
    switch("ignore-missed-fee", None),
    valued("fee-limit", None),
    valued("fee-ppm-limit", None),
    switch("help", Some('h')),
];

/// Where its words begin in a call: behind the script, or behind the container's image.
pub(crate) fn begins(call: &Call) -> Option<usize> {
    let is = |word: &String| {
        let file = word.rsplit('/').next().unwrap_or(word);
        let file = file.split(':').next().unwrap_or(file);
        matches!(file, "rebalance.py" | "rebalance-lnd" | "rebalance_lnd")
    };
    call.arguments_of(is)
}

/// The values that several settings decide together.
#[derive(Default)]
struct Given {
    amount_sat: Option<u64>,
    percentage: Option<u64>,
    min_local_sat: Option<u64>,
    min_remote_sat: Option<u64>,
    fee_factor: Option<u64>,
    adjusts: bool,
    reckless: bool,
    ignores_missed_fee: bool,
    /// A channel is chosen at random.
    random: bool,
}

/// What one call did.
pub(crate) fn found(call: &Call, base: &Base) -> Option<Found> {
    let at = begins(call)?;
    let (before, words) = call.words.split_at_checked(at)?;
    let mut found = Found::of(NAME);
    found.place.lnddir = mounted(before, base);
    let settings = found.last_of(read(&OPTIONS, call.line, words), |name| name == "exclude");
    let has = |names: &[&str]| settings.iter().any(|raw| names.contains(&raw.name.as_str()));
    // Without a channel it only lists, but a value that the script computes may name one.
    let may_name_channel = |raw: &Raw| raw.is_open() && !PLACES.contains(&raw.name.as_str());
    let names_channel = has(&["from", "to"]) || settings.iter().any(may_name_channel);
    let pays = names_channel && !has(&["list-candidates", "compact", "help"]);
    let mut order = Order { when: call.when.clone(), ..Order::default() };
    let mut given = Given::default();
    for raw in &settings {
        match raw.name.as_str() {
            name if PLACES.contains(&name) => place(&mut found, raw, base),
            _ if !pays => found.instead(raw, "this call makes no payment"),
            "from" | "to" | "exclude" => channel(&mut found, (&mut order, &mut given), raw),
            _ => one(&mut found, (&mut order, &mut given), raw),
        }
    }
    if !pays {
        return Some(found);
    }
    if call.conditional {
        found.condition(call.line);
    }
    amount(&mut found, &mut order, &given, call.line);
    fees(&mut found, &mut order, &given, call.line);
    found.finish(order, 0);
    Some(found)
}

/// `docker run -v DIRECTORY:/.../.lnd`: where lnd's files are outside of the container.
pub(crate) fn mounted(words: &[String], base: &Base) -> Option<std::path::PathBuf> {
    let mount = |word: &String| {
        let text = word.strip_prefix("--volume=").unwrap_or(word);
        let (outside, inside) = text.split_once(':')?;
        let inside = inside.split(':').next()?.trim_end_matches('/');
        inside.ends_with("/.lnd").then(|| base.path(outside))
    };
    words.iter().find_map(mount)
}

fn place(found: &mut Found, raw: &Raw, base: &Base) {
    if raw.is_open_path() {
        return found.wrong(raw, "it in [lightning]");
    }
    match raw.name.as_str() {
        "lnddir" => found.place.lnddir = Some(base.path(raw.text())),
        "network" => found.place.network = Some(raw.text().to_owned()),
        _ => found.place.grpc = Some(raw.text().to_owned()),
    }
    found.kept(raw, format!("lightning.{}", raw.name));
}

fn channel(found: &mut Found, (order, given): (&mut Order, &mut Given), raw: &Raw) {
    let (list, flag) = match raw.name.as_str() {
        "from" => (&mut order.from, "--from"),
        "to" => (&mut order.to, "--to"),
        _ => (&mut order.avoid, "--avoid"),
    };
    if raw.text() == "-1" && raw.name != "exclude" {
        given.random = true;
        return found.instead(raw, format!("without {flag}, every channel that qualifies is used"));
    }
    let id = end(raw.text());
    match id {
        Some(_) => found.kept(raw, flag),
        None => found.wrong(raw, "a channel id"),
    }
    list.push(id.unwrap_or_else(|| CHANNEL.to_owned()));
}

fn one(found: &mut Found, (order, given): (&mut Order, &mut Given), raw: &Raw) {
    let (switch, what) = match raw.name.as_str() {
        "adjust-amount-to-limits" => (&mut given.adjusts, "--floor and --ceiling end the run"),
        "reckless" => (&mut given.reckless, "no --fee-ratio is set"),
        "ignore-missed-fee" => (&mut given.ignores_missed_fee, "no --lost-profit is set"),
        "exclude-private" => return found.lost(raw, "add --avoid for each private channel"),
        "fee-factor" => {
            given.fee_factor = millionths(raw.text()).filter(|ppm| *ppm <= 10_000_000);
            return match given.fee_factor {
                Some(ratio) => found.kept(raw, format!("--fee-ratio {}", decimal(ratio))),
                None => found.wrong(raw, "a number such as 1.5"),
            };
        }
        "show-all" | "show-only" | "outgoing" | "incoming" => {
            return found.instead(raw, "it only affects the channel list");
        }
        name if OPTIONS.iter().any(|known| known.long == name) => {
            return number(found, (order, given), raw);
        }
        _ => return found.stray(raw),
    };
    *switch = true;
    found.instead(raw, what);
}

fn number(found: &mut Found, (order, given): (&mut Order, &mut Given), raw: &Raw) {
    let unit = match raw.name.as_str() {
        "fee-ppm-limit" => "ppm",
        "percentage" => "percent",
        _ => "sat",
    };
    let Some(value) = found.number(raw, unit) else { return };
    let (slot, flag) = match raw.name.as_str() {
        "min-local" | "min-remote" | "percentage" => {
            let (slot, what) = match raw.name.as_str() {
                "min-local" => (&mut given.min_local_sat, "it sets --floor and --ceiling"),
                "min-remote" => (&mut given.min_remote_sat, "it sets --min-inbound and --ceiling"),
                _ => (&mut given.percentage, "--amount is reduced by it"),
            };
            *slot = Some(value);
            return found.instead(raw, what);
        }
        _ if value == 0 => return found.instead(raw, "zero means unset"),
        "amount" => (&mut given.amount_sat, "--amount"),
        "min-amount" => (&mut order.min_payment_sat, "--min-payment"),
        "fee-limit" => (&mut order.max_fee_sat, "--max-fee"),
        _ => (&mut order.max_ppm, "--max-ppm"),
    };
    *slot = Some(value);
    found.kept(raw, format!("{flag} {value}"));
}

/// The amount to move, and the balances that the channels keep.
fn amount(found: &mut Found, order: &mut Order, given: &Given, line: usize) {
    let local = given.min_local_sat.unwrap_or(KEEPS_SAT);
    let remote = given.min_remote_sat.unwrap_or(KEEPS_SAT);
    let part = given.percentage.unwrap_or(100).clamp(1, 100);
    order.aim = given.amount_sat.map(|sat| Aim::Amount((sat * part / 100).max(1)));
    // Channels that it chooses itself keep these balances.
    order.floor_sat = Some(local).filter(|sat| order.from.is_empty() && *sat > 100);
    order.min_inbound_sat = Some(remote).filter(|sat| order.to.is_empty() && *sat > 0);
    let computes = given.amount_sat.is_none() || given.adjusts;
    if !computes && !given.random {
        return;
    }
    // A channel that is too small for both balances splits its capacity in their proportion.
    let whole = (local + remote).max(1);
    order.floor = Some((local * 100).div_ceil(whole).clamp(1, 99));
    order.ceiling = Some((local * 100 / whole).clamp(1, 99));
    order.ceiling_sat = Some(local.max(101));
    order.aim = order.aim.or(order.ceiling.map(Aim::Share));
    let unbounded = given.amount_sat.is_none() && (given.random || part < 100);
    if unbounded || (computes && order.to.is_empty() && !given.random) {
        let raw = Raw::new(Some(line), "(its computed amount)", "");
        found.lost(&raw, "it cannot be computed the same way; set --amount");
    }
}

fn fees(found: &mut Found, order: &mut Order, given: &Given, line: usize) {
    if let (Some(fee), Some(Aim::Amount(sat))) = (order.max_fee_sat, order.aim) {
        let ppm = u128::from(fee) * 1_000_000 / u128::from(sat);
        lower(&mut order.max_ppm, u64::try_from(ppm).unwrap_or(u64::MAX));
    }
    if given.reckless {
        return;
    }
    let ratio = given.fee_factor.unwrap_or(1_000_000);
    lower(&mut order.max_ppm, MAX_RATE_PPM * ratio / 1_000_000);
    (order.fee_ratio, order.lost_profit) = (Some(ratio), !given.ignores_missed_fee);
    let missed = if order.lost_profit { " --lost-profit" } else { "" };
    let text = format!(
        "--fee-ratio {}{missed} limits the fee to what the target earns; base fees are not counted",
        decimal(ratio)
    );
    found.instead(&Raw::new(Some(line), "(its profit rule)", ""), text);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::found::Fate;
    use crate::import::shell::calls;

    fn only(text: &str) -> Found {
        let base = Base { directory: "/data".into(), home: Some("/data/me".into()) };
        let mut all: Vec<Found> =
            calls(text).unwrap().iter().filter_map(|call| found(call, &base)).collect();
        assert_eq!(all.len(), 1, "{text}");
        all.remove(0)
    }

    #[test]
    fn a_cron_line_becomes_one_command() {
        let text = "0 * * * * /opt/rebalance.py -f 757806x673x1 -t 821913529170526209 -a 200000 \
                    --fee-limit 50 --reckless --lnddir ~/.lnd";
        let found = only(text);
        let order = &found.orders[0];
        assert_eq!(
            (order.aim, order.max_ppm, order.max_fee_sat),
            (Some(Aim::Amount(200_000)), Some(250), Some(50))
        );
        assert_eq!(
            (order.from[0].as_str(), order.to[0].as_str()),
            ("757806x673x1", "747526x1612x1")
        );
        assert_eq!(order.when.as_deref(), Some("0 * * * *"));
        assert_eq!(found.place.lnddir, Some("/data/me/.lnd".into()));
        assert_eq!((order.fee_ratio, order.floor, order.lacks.len()), (None, None, 0));
    }

    #[test]
    fn the_container_of_an_umbrel_names_the_node() {
        let inside = concat!("/ro", "ot/.lnd");
        let text = format!(
            "alias r=\"x\"\ndocker run --rm -v /data/lnd:{inside} rebalancelnd/rebalance-lnd:latest \
             --grpc 10.21.21.9:10009 -t -1 --fee-ppm-limit 300"
        );
        let found = only(&text);
        assert_eq!(found.place.lnddir, Some("/data/lnd".into()));
        assert_eq!(found.place.grpc.as_deref(), Some("10.21.21.9:10009"));
        assert_eq!((found.orders[0].max_ppm, found.orders[0].to.len()), (Some(300), 0));
    }

    #[test]
    fn what_is_not_known_holds_the_command() {
        let found = only("./rebalance.py -t $1 --fee-factor 1.5 --turbo 3");
        let fate = |name: &str| &found.settings.iter().find(|one| one.name == name).unwrap().fate;
        assert!(matches!(fate("to"), Fate::Lost(text) if text.contains("when the script runs")));
        assert_eq!(fate("fee-factor"), &Fate::Kept("--fee-ratio 1.5".to_owned()));
        assert!(matches!(fate("(its profit rule)"), Fate::Instead(_)));
        assert_eq!(found.orders[0].lacks, ["to", "turbo", "3"]);
    }

    #[test]
    fn a_list_of_candidates_is_no_rebalancing() {
        assert_eq!(only("rebalance.py -l -o").orders, []);
    }
}
