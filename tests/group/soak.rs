//! Four members with customers, while agents and nodes restart, macaroons are revoked, and a
//! channel opens and closes. `DEBAL_SOAK_MINUTES` is its length.
//!
//! The `trial` has the same network, with the timers of real life.

mod channels;
mod oracle;
mod trial;

use crate::cycles::{number, total};
use crate::harness::{CAPACITY_SAT, Harness, channel};
use channels::Side;
use debal_test_support::{needs, seed};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const MEMBERS: [usize; 4] = [0, 1, 2, 3];
const CUSTOMERS: [usize; 2] = [4, 5];
const EPOCH_MS: u64 = 5_000;
const BUDGET_SAT: i64 = 1_000;
/// Customers' payments between two disturbances.
const PAYMENTS_PER_STEP: usize = 5;
/// The longest that an announced limit may stay too low while agent and node run.
const LOW_LIMIT_MAX: Duration = Duration::from_secs(120);
/// A router's limit rises once the balance is 15 % above the next step, which is up to 43 % higher.
const ROUNDED_DOWN_PERCENT: u64 = 170;
/// lnd's own limit is 99 % of the capacity.
const LOWERED_BELOW_MSAT: u64 = CAPACITY_SAT * 900;
/// A smaller sum of rebates is never billed (D3).
const MIN_INVOICE_MSAT: i64 = 1_000;

struct Soak {
    harness: Harness,
    /// The state of a linear congruential generator.
    random: u64,
    /// The root key of each member's macaroon; 0 is lnd's own, and cannot be deleted.
    root_keys: [u64; 4],
    /// The point of the additional channel, while it is open.
    extra_channel: Option<String>,
    /// The time since which a limit has been too low, by member and channel.
    low_limits: [BTreeMap<u64, Instant>; 4],
    /// How often a channel was seen with a lowered limit.
    lowered_readings: usize,
}

/// The resources that an agent's process uses.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    /// Excludes the pages of the program, which the kernel drops and reloads at any time.
    heap_kb: u64,
    files: usize,
}

/// The members' ring, and a customer on either side of it.
fn network() -> Harness {
    let mut ring = MEMBERS.map(|from| channel(from, (from + 1) % 4, 500_000, 100));
    // Customers take the cheaper direction both ways, so the ring keeps draining.
    ring.iter_mut().for_each(|channel| channel.policies[1].ppm = 600);

    let customers = [channel(4, 0, 600_000, 300), channel(2, 5, 600_000, 300)];
    Harness::new(6, &[&ring[..], &customers].concat())
}

impl Soak {
    fn start() -> Self {
        let mut harness = network();
        // Rebalancing keeps the channels above the default theta, where no limit would be lowered.
        let settings = format!(
            "[rebalancing]\nmode = \"act\"\nenforce_target = true\nbudget_day_sat = {BUDGET_SAT}\n\
             cooldown_h = 0\n[policy]\nannounce_limits = true\ntheta = 0.45\n"
        );
        for member in MEMBERS {
            harness.configure(member, "group fees", &settings);
            harness.start(member);
        }
        harness.form_group(&MEMBERS, EPOCH_MS);
        Self::new(harness)
    }

    fn new(harness: Harness) -> Self {
        Self {
            harness,
            random: seed(),
            root_keys: [0; 4],
            extra_channel: None,
            low_limits: Default::default(),
            lowered_readings: 0,
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.random >> 33).unwrap() % limit
    }

    /// A payment that finds no route is part of the load.
    fn pay(&mut self, payer: usize, payee: usize) {
        let amount = format!("--amt={}", 20_000 + self.below(40_000));
        let to = format!("--dest={}", self.harness.key(payee));
        let words = ["sendpayment", "--keysend", "--force", "--json", "--timeout=5s", &to, &amount];
        let _ = self.harness.network.ground(|ground| ground.cli(payer, &words));
    }

    /// The first member's agent is never restarted, so that its growth can be measured.
    fn disturb(&mut self) {
        let member = self.below(MEMBERS.len());
        let kind = self.below(5);
        println!("disturbance {kind} at member {member}");
        match kind {
            0 | 1 if member > 0 => {
                let agent = &mut self.harness.agents[member];
                if kind == 0 {
                    agent.stop()
                } else {
                    agent.kill()
                }
                agent.start();
                self.low_limits[member].clear();
            }
            0..=2 => {
                self.harness.stop_node(member);
                self.harness.start_node(member);
                self.low_limits[member].clear();
            }
            3 => self.revoke_macaroon(member),
            _ => self.open_or_close_channel(),
        }
    }

    fn revoke_macaroon(&mut self, member: usize) {
        let old_key = self.root_keys[member];
        self.root_keys[member] += 1;
        let printed = self.harness.json(member, "permissions");
        let uris = printed["bake_macaroon"].as_str().unwrap().split(' ');
        let file = self.harness.data_dir(member).join("debal.macaroon");
        let save = format!("--save_to={}", file.display());
        let key = format!("--root_key_id={}", old_key + 1);
        let bake = ["bakemacaroon", &save, &key].into_iter();
        let words: Vec<&str> = bake.chain(uris.filter(|word| word.starts_with("uri:"))).collect();
        self.harness.lncli(member, &words);
        if old_key > 0 {
            self.harness.lncli(member, &["deletemacaroonid", &old_key.to_string()]);
        }
    }

    fn open_or_close_channel(&mut self) {
        let Some(point) = self.extra_channel.take() else {
            let Harness { runtime, network, .. } = &mut self.harness;
            let opened = runtime.block_on(network.open(&[channel(1, 3, 500_000, 100)])).unwrap();
            self.extra_channel = Some(opened[0].point.clone());
            return;
        };
        let close = ["closechannel", "--sat_per_vbyte=2", "--chan_point", &point];
        let Harness { runtime, network, .. } = &self.harness;
        self.harness.until("the close", || network.ground(|ground| ground.cli(1, &close)).is_ok());
        runtime.block_on(network.mine(6)).unwrap();
    }

    /// Fails with a channel whose limit has stayed too far below its balance.
    fn check_limits(&mut self, member: usize) -> Result<(), Side> {
        let mut earlier = std::mem::take(&mut self.low_limits[member]);
        let mut result = Ok(());

        for side in self.harness.sides(member) {
            let Some(limit) = side.limit else { continue };
            self.lowered_readings += usize::from(limit.msat < LOWERED_BELOW_MSAT);

            if limit.msat * ROUNDED_DOWN_PERCENT / 100 < side.spendable_sat * 1_000 {
                let since = earlier.remove(&side.channel).unwrap_or_else(Instant::now);
                self.low_limits[member].insert(side.channel, since);
                if since.elapsed() >= LOW_LIMIT_MAX {
                    result = Err(side);
                }
            }
        }
        result
    }

    fn usage(&self) -> Usage {
        let process = format!("/proc/{}", self.harness.agents[0].pid().as_raw_nonzero());
        let status = std::fs::read_to_string(format!("{process}/status")).unwrap();
        let heap = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        Usage {
            heap_kb: heap.trim_end_matches("kB").trim().parse().unwrap(),
            files: std::fs::read_dir(format!("{process}/fd")).unwrap().count(),
        }
    }

    /// Forwarding fees and received rebates, less the cost of all payments, by lnd's own records.
    fn lnd_net_msat(&self, member: usize) -> i64 {
        let sum = |words: &[&str], list: &str, value: &dyn Fn(&Value) -> i64| -> i64 {
            self.harness.lncli(member, words)[list].as_array().unwrap().iter().map(value).sum()
        };
        let forwards = ["fwdinghistory", "--start_time=1", "--max_events=50000"];
        let earned = sum(&forwards, "forwarding_events", &|forward| number(&forward["fee_msat"]));
        let invoices = ["listinvoices", "--max_invoices=100000"];
        let received = sum(&invoices, "invoices", &|invoice| {
            if invoice["state"] == "SETTLED" { number(&invoice["amt_paid_msat"]) } else { 0 }
        });
        let paid = sum(&["listpayments", "--max_payments=100000"], "payments", &|payment| {
            number(&payment["value_msat"]) + number(&payment["fee_msat"])
        });
        earned + received - paid
    }

    fn audit(&self) {
        let harness = &self.harness;
        MEMBERS.iter().for_each(|member| _ = harness.text(*member, "drain"));
        for member in MEMBERS {
            let agent = &harness.agents[member];
            agent.until("rebates --settle", |rebates| {
                open_rebates_msat(rebates).all(|msat| msat.abs() < MIN_INVOICE_MSAT)
            });
        }
        for member in MEMBERS {
            harness.until("the last HTLC", || !harness.has_htlcs(member));
            let agent = &harness.agents[member];
            let status = agent.until("status", |status| status["trouble"].is_null());
            assert!(number(&status["fees_day_msat"]) <= BUDGET_SAT * 1_000, "{status}");
            harness.until("the books to equal lnd's", || {
                let profit = agent.json("profit");
                let rows = profit.as_array().unwrap().iter();
                let books_msat: i64 = rows.map(|row| number(&row["net_msat"])).sum();
                let unbilled_msat: i64 = open_rebates_msat(&agent.json("rebates")).sum();
                let lnd_msat = self.lnd_net_msat(member) + unbilled_msat;
                let text = format!("member {member}: books {books_msat} msat, lnd {lnd_msat} msat");
                if books_msat == lnd_msat { Ok(()) } else { Err(text) }
            });
        }
    }
}

/// Each other member's debt; negative if we owe.
fn open_rebates_msat(rebates: &Value) -> impl Iterator<Item = i64> {
    let accounts = rebates["accounts"].as_array().unwrap();
    accounts.iter().map(|account| number(&account["net_msat"]))
}

#[needs(lnd, DEBAL_SOAK_MINUTES)]
#[test]
fn a_group_keeps_exact_books_through_restarts_and_changes() {
    let minutes: u32 = std::env::var("DEBAL_SOAK_MINUTES").unwrap().parse().unwrap();
    let length = Duration::from_secs(60) * minutes;
    let mut soak = Soak::start();
    let started = Instant::now();
    // The peaks of each third of the run.
    let mut peaks = [Usage::default(); 3];
    for step in 0.. {
        // Customers change direction now and then, or their own channels would run dry.
        let payer = step / 2 % 2;
        for _ in 0..PAYMENTS_PER_STEP {
            soak.pay(CUSTOMERS[payer], CUSTOMERS[1 - payer]);
            std::thread::sleep(Duration::from_secs(2));
            MEMBERS.into_iter().for_each(|member| soak.check_limits(member).unwrap());
        }
        let third = usize::try_from(3 * started.elapsed().as_secs() / length.as_secs()).unwrap();
        let Some(peak) = peaks.get_mut(third) else { break };
        let usage = soak.usage();
        peak.heap_kb = peak.heap_kb.max(usage.heap_kb);
        peak.files = peak.files.max(usage.files);
        let cycles = total(&soak.harness, 0, "committed");
        println!("{} s: {cycles} cycles, {usage:?}", started.elapsed().as_secs());
        soak.disturb();
    }
    soak.audit();
    let cycles = MEMBERS.map(|member| total(&soak.harness, member, "committed"));
    let epoch = &soak.harness.group_status(0)["epoch"];
    println!("epoch {epoch}, cycles {cycles:?}, peaks {peaks:?}");
    println!("{} readings of a lowered limit", soak.lowered_readings);
    assert!(soak.lowered_readings > 0);
    assert!(cycles.iter().any(|count| *count > 0));
    let [_, middle, last] = peaks;
    assert!(last.heap_kb <= middle.heap_kb * 11 / 10 && last.files <= middle.files + 4);
}
