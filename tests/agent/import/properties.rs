//! Property tests on random calls of each tool, with some unreadable values. The result is never
//! more permissive than its source, and contains every setting that is listed as kept.

use crate::import::{commands, config, imported};
use serde_json::{Value, json};

const SEEDS: u64 = 400;

/// The constraint that a setting puts on a runnable command.
#[derive(Debug)]
enum Constraint {
    /// The command has the option, with at most this value.
    AtMost(&'static str, f64),
    AtLeast(&'static str, f64),
    /// The command has the option, with exactly this value.
    Has(&'static str, String),
    /// No command may run.
    Held,
}

/// A random call of a tool, and the constraints that its import must meet.
struct Case {
    state: u64,
    words: Vec<String>,
    constraints: Vec<Constraint>,
}

impl Case {
    fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) % bound
    }

    /// Adds a setting, now and then with a value that cannot be read.
    fn add(&mut self, name: &str, value: &str, constraint: Constraint) {
        let unreadable = ["$LATER", "2,50", "`cat x`", "lots"].get(self.below(60) as usize);
        self.words.push(format!("{name}='{}'", unreadable.unwrap_or(&value)));
        self.constraints.push(if unreadable.is_some() { Constraint::Held } else { constraint });
    }

    fn maybe(&mut self, name: &str, bound: u64, constraint: fn(f64) -> Constraint) {
        if self.below(2) == 0 {
            let value = 1 + self.below(bound);
            self.add(name, &value.to_string(), constraint(value as f64));
        }
    }

    fn maybe_share(&mut self, name: &str, constraint: fn(f64) -> Constraint) {
        if self.below(2) == 0 {
            let value = (10 + self.below(980)) as f64 / 1_000.0;
            self.add(name, &value.to_string(), constraint(value));
        }
    }

    fn channel(&mut self, name: &str, flag: &'static str) {
        let id = format!("800000x{}x0", self.below(1 << 20));
        self.add(name, &id, Constraint::Has(flag, id.clone()));
    }

    fn channels(&mut self, names: &[(&str, &'static str)]) {
        for (name, flag) in names {
            (0..self.below(3)).for_each(|_| self.channel(name, flag));
        }
    }

    fn regolancer(&mut self) -> String {
        self.channels(&[("--from", "--from"), ("--to", "--to"), ("--exclude", "--avoid")]);
        self.channels(&[("--exclude-from", "--not-from"), ("--exclude-to", "--not-to")]);
        if self.below(2) == 0 {
            self.add("--fee-limit-ppm", "700", Constraint::AtMost("--max-ppm", 700.0));
        } else {
            self.maybe_share("--econ-ratio", |ratio| Constraint::AtMost("--fee-ratio", ratio));
            self.maybe("--econ-ratio-max-ppm", 3_000, |ppm| Constraint::AtMost("--max-ppm", ppm));
            self.constraints.push(Constraint::AtMost("--fee-ratio", 1.0));
        }
        self.add("--pto", "45", Constraint::AtMost("--ceiling", 0.45));
        self.maybe("--pfrom", 99, |part| Constraint::AtLeast("--floor", 1.0 - part / 100.0));
        self.maybe_share("--rel-amount-to", |part| Constraint::AtMost("--ceiling", part));
        self.maybe_share("--rel-amount-from", |part| Constraint::AtLeast("--floor", 1.0 - part));
        self.maybe("--amount", 900_000, |sat| Constraint::AtMost("--amount", sat));
        self.maybe("--exclude-channel-age", 9_000, |blocks| {
            Constraint::AtLeast("--min-age", blocks)
        });
        format!("0 * * * * regolancer -c node.invalid:1 {}", self.words.join(" "))
    }

    fn rebalance_lnd(&mut self) -> String {
        self.channel("--to", "--to");
        self.channels(&[("--exclude", "--avoid")]);
        self.maybe("--amount", 900_000, |sat| Constraint::AtMost("--amount", sat));
        self.maybe("--fee-limit", 500, |sat| Constraint::AtMost("--max-fee", sat));
        self.maybe("--fee-ppm-limit", 3_000, |ppm| Constraint::AtMost("--max-ppm", ppm));
        self.maybe_share("--fee-factor", |ratio| Constraint::AtMost("--fee-ratio", ratio));
        self.add("--min-local", "700000", Constraint::AtLeast("--floor", 700_000.0));
        self.constraints
            .extend([Constraint::AtMost("--fee-ratio", 1.0), Constraint::AtMost("--max-ppm", 2e3)]);
        if self.below(8) == 0 {
            self.words.push("--exclude-private".to_owned());
            self.constraints.push(Constraint::Held);
        }
        format!("0 * * * * rebalance.py --grpc node.invalid:1 {}", self.words.join(" "))
    }

    fn sling(&mut self) -> String {
        if self.below(2) == 0 {
            self.words.push("direction=pull".to_owned());
            self.channel("scid", "--to");
            self.maybe_share("target", |part| Constraint::AtMost("--ceiling", part));
            self.maybe_share("depleteuptopercent", |part| Constraint::AtLeast("--floor", part));
            self.maybe("outppm", 500, |ppm| Constraint::AtMost("--max-source-rate", ppm));
        } else {
            self.words.push("direction=push".to_owned());
            self.channel("scid", "--from");
            self.maybe_share("target", |part| Constraint::AtLeast("--floor", 1.0 - part));
            self.maybe_share("depleteuptopercent", |part| {
                Constraint::AtMost("--ceiling", 1.0 - part)
            });
            self.maybe("outppm", 500, |ppm| Constraint::AtLeast("--min-target-rate", ppm));
        }
        self.add("maxppm", "300", Constraint::AtMost("--max-ppm", 300.0));
        self.maybe("maxhops", 6, |nodes| Constraint::AtMost("--max-hops", nodes + 1.0));
        self.maybe("onceamount", 900_000, |sat| Constraint::AtMost("--amount", sat));
        format!("0 * * * * lightning-cli --testnet -k sling-job {}", self.words.join(" "))
    }

    fn lndg(&mut self) -> String {
        let [most, rate, cost, inbound, outbound] =
            [900, 900, 99, 99, 100].map(|it| 1 + self.below(it));
        let channel = |pk: u64, marked: bool| {
            json!({"model": "gui.channels", "pk": pk << 40, "fields": {"auto_rebalance": marked,
                "ar_in_target": inbound, "ar_out_target": outbound, "ar_max_cost": cost,
                "local_fee_rate": rate}})
        };
        self.constraints.extend([
            Constraint::AtMost("--max-ppm", most.min(rate * cost / 100) as f64),
            Constraint::AtMost("--ceiling", 1.0 - inbound as f64 / 100.0),
            Constraint::AtLeast("--floor", outbound as f64 / 100.0),
            Constraint::Has("--to", "1x0x0".to_owned()),
            Constraint::Has("--from", "2x0x0".to_owned()),
        ]);
        let fields = json!({"value": most.to_string()});
        let limit = json!({"model": "gui.localsettings", "pk": "AR-MaxFeeRate", "fields": fields});
        json!([limit, channel(1, true), channel(2, false)]).to_string()
    }
}

/// Each seed's source text, its constraints and its import.
fn cases() -> impl Iterator<Item = (String, Vec<Constraint>, Value)> {
    (0..SEEDS).map(|seed| {
        let mut case = Case { state: seed, words: Vec::new(), constraints: Vec::new() };
        let tools = [Case::regolancer, Case::rebalance_lnd, Case::sling, Case::lndg];
        let text = tools[seed as usize % tools.len()](&mut case);
        let result = imported(&[&text]);
        (text, case.constraints, result)
    })
}

fn values<'a>(command: &'a str, flag: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = command.split(' ').zip(command.split(' ').skip(1));
    pairs.filter(move |(word, _)| *word == flag).map(|(_, value)| value)
}

#[test]
fn no_import_is_more_permissive_than_its_source() {
    let mut running = 0;
    let mut held = 0;
    for (text, constraints, result) in cases() {
        let config = config(&result);
        let suggests = config.get("rebalancing").is_some_and(|table| table.get("mode").is_some());
        for command in commands(&result) {
            let parsed = <debal_rebalance::cli::CommandLine as clap::CommandFactory>::command()
                .try_get_matches_from(command.split(' ').skip(1));
            let marked = command.contains("REVIEW_FIRST") || command.contains(" PPM ");
            assert_eq!(parsed.is_err(), marked, "{command}");
            if marked {
                assert!(!suggests, "{text}");
                held += 1;
                continue;
            }
            running += 1;
            let numbers = |flag| values(command, flag).map(|value| value.parse::<f64>().unwrap());
            for constraint in &constraints {
                let met = match constraint {
                    Constraint::AtMost(flag, most) => numbers(flag).any(|it| it <= most + 1e-9),
                    Constraint::AtLeast(flag, least) => numbers(flag).any(|it| it >= least - 1e-9),
                    Constraint::Has(flag, id) => values(command, flag).any(|it| it == id),
                    Constraint::Held => false,
                };
                assert!(met, "{constraint:?}\n{text}\n{command}");
                if suggests {
                    assert!(agent_meets(&config, constraint), "{constraint:?}\n{text}\n{config}");
                }
            }
        }
    }
    assert!(running > SEEDS / 2 && held > SEEDS / 20, "{running} run, {held} are held");
}

fn agent_meets(config: &toml::Table, constraint: &Constraint) -> bool {
    let number = |table: &str, key: &str| {
        let value = config.get(table).and_then(|table| table.get(key));
        value.and_then(|value| value.to_string().parse::<f64>().ok())
    };
    let is_on = |id: &str, key: &str| config["channels"][id][key].as_bool() == Some(true);
    match constraint {
        Constraint::AtMost("--max-ppm", most) => number("caps", "fee_max_ppm").unwrap() <= *most,
        Constraint::AtMost("--fee-ratio", most) => {
            number("rebalancing", "fee_ratio").unwrap() <= *most
        }
        Constraint::AtMost("--ceiling", most) => {
            number("policy", "target").unwrap_or(0.5) <= most + 1e-9
        }
        Constraint::AtLeast("--floor", least) => {
            number("rebalancing", "floor").unwrap() >= least - 1e-9
        }
        Constraint::AtLeast("--min-age", least) => {
            number("rebalancing", "min_age_blocks") >= Some(*least)
        }
        Constraint::Has("--not-from", id) => is_on(id, "never_source"),
        Constraint::Has("--not-to", id) => is_on(id, "never_target"),
        // The operator approves each amount.
        Constraint::AtMost("--amount", _) => true,
        _ => false,
    }
}

#[test]
fn what_is_listed_as_kept_is_in_the_result() {
    let mut kept = 0;
    for (text, _, result) in cases() {
        let all = commands(&result).join(" ") + " ";
        let settings = result["found"][0]["settings"].as_array().unwrap();
        for setting in settings.iter().filter(|setting| setting["fate"] == "kept") {
            let what = setting["what"].as_str().unwrap();
            let value = setting["value"].as_str().unwrap();
            let there = match what.strip_prefix("lightning.") {
                Some(key) => {
                    config(&result)["lightning"][key].as_str() == Some(value) && all.contains(value)
                }
                None if value.starts_with("800000x") => all.contains(&format!("{what} {value} ")),
                None => {
                    what.split("--").all(|option| all.contains(&format!("--{}", option.trim())))
                }
            };
            assert!(there, "{setting}\n{text}\n{all}");
            kept += 1;
        }
    }
    assert!(kept > SEEDS * 3, "{kept}");
}
