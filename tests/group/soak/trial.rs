//! A ring at the real clock: a list, the default epoch and thresholds, lnd's default gossip batch,
//! announced limits, customers and outages. `DEBAL_TRIAL_MINUTES` is its length.

use super::channels::{Side, limit_in};
use super::oracle::Oracle;
use super::{BUDGET_SAT, CUSTOMERS, MEMBERS, Soak, network};
use crate::listed::ring_file;
use debal_nodes::lnd::{list, number, text};
use debal_test_support::{needs, wait_for};
use serde_json::Value;
use std::time::{Duration, Instant};

/// The pause between payments. The ring then drains from half to theta in about two spacings.
const PAUSE: Duration = Duration::from_secs(7);
const DEFAULT_GOSSIP: [&str; 2] = ["--trickledelay=90000", "--gossip.sub-batch-delay=5s"];
/// The member that each customer has its channel with.
const GATEWAYS: [usize; 2] = [0, 2];
/// The two routes from the first customer to the second.
const ROUTES: [[usize; 5]; 2] = [[4, 0, 1, 2, 5], [4, 0, 3, 2, 5]];
/// The longest wait for a cycle whose opener can be killed. Any member then takes its place.
const OPENER_WAIT: Duration = Duration::from_secs(240);
/// lnd enables a channel again 19 minutes after its peer has returned, and then gossips that.
const ENABLE_WAIT: Duration = Duration::from_mins(25);
/// A member's larger payment is a cycle, and no rebate.
const REBATE_MAX_SAT: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    KillMember,
    KillLeader,
    /// Kills an agent while the payment of its cycle is in flight.
    KillOpener,
    StopAgent,
    StopNode,
    StopLeadersNodeAndAgent,
}

/// The faults follow in this order, so that a trial of half an hour has them all.
const FAULTS: [Fault; 6] = [
    Fault::KillMember,
    Fault::StopNode,
    Fault::KillOpener,
    Fault::KillLeader,
    Fault::StopAgent,
    Fault::StopLeadersNodeAndAgent,
];

struct Trial {
    soak: Soak,
    oracle: Oracle,
    started: Instant,
    /// The member whose agent or node is down.
    absent: Option<usize>,
    /// The time at which the present outage ends, or else the next one begins.
    changes_at: Instant,
    /// The first customer's payments less its receipts. The one that is behind pays next.
    net_paid_sat: i64,
    payments: usize,
    failed_payments: Vec<String>,
}

impl Trial {
    fn start() -> Self {
        let mut harness = network();

        // Opening channels at the default gossip batch would take many minutes.
        harness.network.ground(|ground| ground.add_options(&DEFAULT_GOSSIP));
        for node in MEMBERS.into_iter().chain(CUSTOMERS) {
            harness.stop_node(node);
            harness.start_node(node);
        }

        let file = ring_file(&harness, &MEMBERS);
        let settings = format!("[rebalancing]\nbudget_day_sat = {BUDGET_SAT}\n");
        for member in MEMBERS {
            if let Some(program) = std::env::var_os("DEBAL_SOAK_BIN") {
                harness.agents[member].program = program.into();
            }
            harness.configure(member, "group fees", &settings);
            harness.text(member, &["ring", "keep", &file, "--write", "--yes", "--announce-limits"]);
            harness.start(member);
            println!("member {member}: {}", harness.data_dir(member).display());
        }
        for member in MEMBERS {
            let agent = &harness.agents[member];
            agent.until("group status", |status| status["verdict"]["state"] == "working");
        }

        let trial = Self {
            soak: Soak::new(harness),
            oracle: Oracle::default(),
            started: Instant::now(),
            absent: None,
            changes_at: Instant::now() + Duration::from_secs(150),
            net_paid_sat: 0,
            payments: 0,
            failed_payments: Vec::new(),
        };
        trial.connect_customers();
        trial
    }

    /// A real sender gets its gossip from more than one peer.
    fn connect_customers(&self) {
        for (customer, gateway) in CUSTOMERS.into_iter().zip(GATEWAYS.into_iter().rev()) {
            self.soak.harness.connect(customer, gateway);
        }
    }

    fn log(&self, event: &str) {
        println!("{:>4} s: {event}", self.started.elapsed().as_secs());
    }

    fn step(&mut self) {
        let harness = &self.soak.harness;
        let sides: Vec<Side> = MEMBERS.into_iter().flat_map(|node| harness.sides(node)).collect();
        let around = sides.iter().filter(|side| side.peer == (side.node + 1) % MEMBERS.len());
        let balances_sat: Vec<u64> = around.map(|side| side.local_sat).collect();
        self.log(&format!("{balances_sat:?} sat"));

        self.oracle.check_ring(harness, &sides, self.absent);
        self.oracle.check_gossip(harness, &sides);
        for member in MEMBERS.into_iter().filter(|member| Some(*member) != self.absent) {
            if let Err(side) = self.soak.check_limits(member) {
                self.oracle.report(format!("a low limit, {:?}", side.limit), format!("{side:?}"));
            }
        }

        self.pay(&sides);

        let next_at = Instant::now() + PAUSE;
        if Instant::now() >= self.changes_at {
            match self.absent {
                Some(member) => self.end_outage(member),
                None => self.begin_outage(next_at),
            }
        }
        std::thread::sleep(next_at.saturating_duration_since(Instant::now()));
    }

    fn pay(&mut self, sides: &[Side]) {
        let is_forward = self.net_paid_sat <= 0;
        let [payer, payee] = if is_forward { CUSTOMERS } else { [CUSTOMERS[1], CUSTOMERS[0]] };
        let amount_sat = 20_000 + self.soak.below(40_000) as u64;

        let harness = &self.soak.harness;
        let rest = |node: usize| &harness.network.members[node].rest;
        let invoice = harness.runtime.block_on(rest(payee).invoice(amount_sat * 1_000)).unwrap();
        let payment = rest(payer).pay(&invoice.request, PAUSE, amount_sat * 10);
        let paid = harness.runtime.block_on(payment).unwrap();

        self.payments += 1;
        if paid.succeeded {
            self.net_paid_sat += amount_sat.cast_signed() * if is_forward { 1 } else { -1 };
            return;
        }

        let causes = ROUTES.map(|mut route| {
            if !is_forward {
                route.reverse();
            }
            self.obstacle(route, amount_sat, sides)
        });
        let failure = format!(
            "{} s, {amount_sat} sat from {payer}: {} after {} HTLCs; {}",
            self.started.elapsed().as_secs(),
            paid.reason.unwrap_or_default(),
            paid.failed_parts,
            causes.join("; ")
        );
        self.log(&format!("failed payment at {failure}"));
        self.failed_payments.push(failure);
    }

    /// The most basic reason that a route could not carry an amount, by the reading before it.
    fn obstacle(&self, route: [usize; 5], amount_sat: u64, sides: &[Side]) -> String {
        let harness = &self.soak.harness;
        let graph = harness.query(route[0], "/v1/graph");
        if let Some(node) = route.into_iter().find(|node| !self.runs(*node)) {
            return format!("node {node} is down");
        }

        let is_on_route = |side: &&Side| route.windows(2).any(|hop| hop == [side.node, side.peer]);
        let find = |cause: &str, applies: &dyn Fn(&Side) -> bool| {
            let side = sides.iter().filter(is_on_route).find(|side| applies(side))?;
            Some(format!("{} to {} {cause} at {} sat", side.node, side.peer, side.spendable_sat))
        };
        let known_limit = |side: &Side| limit_in(&graph, side.channel, harness.key(side.node));

        find("is inactive", &|side| !side.is_active)
            .or_else(|| find("is disabled", &|side| known_limit(side).unwrap().is_disabled))
            .or_else(|| find("lacks the balance", &|side| side.spendable_sat < amount_sat))
            .or_else(|| {
                let is_below = |side: &Side| side.limit.unwrap().msat < amount_sat * 1_000;
                find("has a lower limit", &is_below)
            })
            .or_else(|| {
                let is_below = |side: &Side| known_limit(side).unwrap().msat < amount_sat * 1_000;
                find("has an outdated limit in the payer's graph", &is_below)
            })
            .unwrap_or_else(|| format!("the route over {} was usable, but not chosen", route[2]))
    }

    /// Waits until no member's graph has a disabled channel. lnd disables a channel 20 minutes
    /// after an outage began, even if it works again, and a rebate may then have no route.
    fn await_enabled_channels(&self) {
        let harness = &self.soak.harness;
        let has_disabled_channel = |member: usize| {
            let graph = harness.query(member, "/v1/graph");
            let is_disabled = |edge: &Value| {
                ["node1_policy", "node2_policy"].iter().any(|end| edge[end]["disabled"] == true)
            };
            list(&graph, "edges").any(is_disabled)
        };
        let are_enabled = || !MEMBERS.into_iter().any(has_disabled_channel);

        if !are_enabled() {
            self.log("waiting for lnd to enable its channels again");
            wait_for("the channels to be enabled", ENABLE_WAIT, are_enabled);
        }
    }

    fn runs(&self, node: usize) -> bool {
        self.soak.harness.network.ground(|ground| ground.runs(node))
    }

    /// Begins the next outage, if its victim appears before `deadline`.
    fn begin_outage(&mut self, deadline: Instant) {
        let fault = FAULTS[self.oracle.outages % FAULTS.len()];
        let victim = match fault {
            Fault::KillOpener if self.changes_at.elapsed() < OPENER_WAIT => {
                self.await_opener(deadline)
            }
            _ if self.oracle.awaits_cycle() => None,
            Fault::KillLeader | Fault::StopLeadersNodeAndAgent => {
                let harness = &self.soak.harness;
                harness.node_of(text(&harness.group_status(MEMBERS[0]), "leader"))
            }
            _ => Some(self.soak.below(MEMBERS.len())),
        };
        let Some(member) = victim else { return };

        let harness = &mut self.soak.harness;
        match fault {
            Fault::KillMember | Fault::KillLeader | Fault::KillOpener => harness.kill(member),
            Fault::StopAgent => harness.agents[member].stop(),
            Fault::StopNode => harness.stop_node(member),
            Fault::StopLeadersNodeAndAgent => {
                harness.stop_node(member);
                harness.kill(member);
            }
        }

        // About half of the outages are long enough to block the ring.
        let down = Duration::from_secs(30 + self.soak.below(150) as u64);
        self.log(&format!("{fault:?}: member {member} is down for {down:?}"));
        self.absent = Some(member);
        self.changes_at = Instant::now() + down;
        self.oracle.outages += 1;
    }

    fn await_opener(&self, deadline: Instant) -> Option<usize> {
        let is_paying = |member: &usize| {
            let path = "/v1/payments?include_incomplete=true&reversed=true&max_payments=1";
            list(&self.soak.harness.query(*member, path), "payments").any(|payment| {
                payment["status"] == "IN_FLIGHT" && number(payment, "value_sat") > REBATE_MAX_SAT
            })
        };

        while Instant::now() < deadline {
            if let Some(opener) = MEMBERS.into_iter().find(is_paying) {
                return Some(opener);
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        None
    }

    fn end_outage(&mut self, member: usize) {
        if !self.runs(member) {
            self.soak.harness.start_node(member);
            self.connect_customers();

            // Otherwise the customers would avoid that node for hours, and no longer drain the
            // ring.
            for customer in CUSTOMERS {
                self.soak.harness.lncli(customer, &["resetmc"]);
            }
        }
        if !self.soak.harness.agents[member].is_started() {
            self.soak.harness.start(member);
        }

        self.log(&format!("member {member} is back"));
        self.soak.low_limits[member].clear();
        self.absent = None;
        self.changes_at = Instant::now() + Duration::from_secs(110 + self.soak.below(120) as u64);
    }
}

#[needs(lnd, DEBAL_TRIAL_MINUTES)]
#[test]
fn a_ring_recovers_from_outages_at_the_real_clock() {
    let minutes: u32 = std::env::var("DEBAL_TRIAL_MINUTES").unwrap().parse().unwrap();
    let mut trial = Trial::start();
    while trial.started.elapsed() < Duration::from_secs(60) * minutes || trial.absent.is_some() {
        trial.step();
    }

    trial.await_enabled_channels();

    let Trial { soak, oracle, payments, failed_payments, .. } = trial;
    println!("{} outages, {}", oracle.outages, oracle.summary());
    println!("{} readings of a lowered limit", soak.lowered_readings);
    println!("{} of {payments} payments failed: {failed_payments:#?}", failed_payments.len());

    assert!(oracle.findings.is_empty(), "{:#?}", oracle.findings);
    assert!(oracle.outages > 0 && soak.lowered_readings > 0);
    soak.audit();
}
