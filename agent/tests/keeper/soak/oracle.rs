//! Judges the agent by the node's records alone. `docs/dev/soak.md` explains each tolerance.

use super::machine::Machine;
use super::webhook::Warning;
use super::world::{Channel, DAY_S, Direction, Flow, Kind, PREPAYMENT_MSAT, START_S, World};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The limits of SECURITY.md and of `debal init`.
const PAYBACK_LIMIT_MSAT: u64 = 1_500_000;
const PAYBACK_PERIOD_S: u64 = 45 * DAY_S;
const DAILY_BUDGET_MSAT: u64 = 5_000_000;
const PAYBACK_TOLERANCE_MSAT: u64 = 5_000;
/// The agent ignores an outage for this long.
const GRACE_S: u64 = 600;
/// Without a role, this many recent payments make a node a payer.
const REGULAR_PAYMENTS: usize = 8;
const DEMAND_PERIOD_S: u64 = 90 * DAY_S;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Violation {
    Unhealthy,
    WrongBooks,
    WrongPayback,
    FeeJump,
    LimitExceeded,
    WorseThanUnmanaged,
    RebalanceWithinPeer,
    ObserverActed,
    FalseWarning,
    UndeliveredWarning,
    UnreportedShortage,
    ImplementationsDiffer,
}

/// The first delivery of a warning.
#[derive(Clone, Debug)]
pub struct Delivery {
    at_s: u64,
    warning: Warning,
}

#[derive(Default)]
pub struct Oracle {
    pub violations: BTreeSet<Violation>,
    pub deliveries: Vec<Delivery>,
    pub rebalances: usize,
    unanswered: Option<Delivery>,
    /// Up to this time, lnd's payments have been deleted.
    pub deleted_until_s: u64,
    /// Up to this time, the agent may not have them either.
    lost_until_s: u64,
    /// The peers whose accounts were rebuilt without some purchases.
    lacks_purchases: BTreeSet<u64>,
    /// The same without some sales.
    lacks_sales: BTreeSet<u64>,
    /// The last loss of data. The agent does not know when earlier closes took their balance.
    rebuilt_s: u64,
    /// How often purchases were lost, each time renewing up to one limit.
    renewals: u64,
}

/// The purchases from one peer. Bought balance leaves first, and only its fees recover its cost.
#[derive(Default)]
struct Account {
    stock_msat: u64,
    cost_msat: u64,
    unrecovered_msat: u64,
    profit_msat: u64,
    ends_s: u64,
}

/// Closes up to `closes_after_s` take no stock.
fn open_accounts(world: &World, closes_after_s: u64) -> BTreeMap<u64, Account> {
    let is_known = |flow: &&Flow| flow.kind != Kind::Close || flow.at_s > closes_after_s;
    let mut accounts = BTreeMap::<u64, Account>::new();
    for flow in world.flows.iter().filter(is_known) {
        if let Some(index) = flow.outgoing {
            let account = accounts.entry(world.channels[index].peer).or_default();
            let taken_msat = account.stock_msat.min(flow.debit_msat());
            account.stock_msat -= taken_msat;
            if flow.kind == Kind::Forward {
                let fee_msat = flow.fee_msat * taken_msat / flow.amount_msat;
                account.profit_msat += fee_msat.saturating_sub(account.unrecovered_msat);
                account.unrecovered_msat = account.unrecovered_msat.saturating_sub(fee_msat);
            }
        }
        if flow.kind == Kind::AgentRebalance {
            let account = accounts.entry(world.peer_of(flow.incoming)).or_default();
            if account.ends_s <= flow.at_s {
                *account = Account::default();
            }
            account.stock_msat += flow.amount_msat;
            account.unrecovered_msat += flow.fee_msat;
            account.cost_msat += flow.fee_msat;
            account.ends_s = flow.at_s + PAYBACK_PERIOD_S;
        }
    }
    accounts.retain(|_, account| account.ends_s > world.now_s);
    accounts
}

/// The total of the channels that are usable at a time.
fn total_sat(world: &World, direction: Direction, at_s: u64) -> u64 {
    let usable = world.channels.iter().filter(|channel| channel.is_usable(direction, at_s));
    usable.map(|channel| channel.room_msat(direction) / 1_000).sum()
}

/// The swaps within the agent's period of demand, without their prepayments.
fn recent_swaps(world: &World) -> usize {
    let is_recent = |flow: &&Flow| flow.at_s + DEMAND_PERIOD_S > world.now_s;
    let recent = world.flows_of(Kind::Swap).filter(is_recent);
    recent.filter(|flow| flow.amount_msat > PREPAYMENT_MSAT).count()
}

fn capacity_sat(world: &World) -> u64 {
    world.open_channels().map(|(_, channel)| channel.capacity_msat / 1_000).sum()
}

impl Oracle {
    fn report(&mut self, violation: Violation, text: &str) {
        println!("  VIOLATION {violation:?}: {text}");
        self.violations.insert(violation);
    }

    /// Notes the exceptions that SECURITY.md names for a restored or new data directory.
    pub fn data_was_lost(&mut self, world: &World) {
        self.rebuilt_s = world.now_s;
        self.lost_until_s = self.deleted_until_s;
        let until_s = self.lost_until_s.max(world.now_s - PAYBACK_PERIOD_S);
        let lost = world.flows_of(Kind::AgentRebalance).filter(|flow| flow.at_s <= until_s);
        self.lacks_purchases = lost.map(|flow| world.peer_of(flow.incoming)).collect();
        self.renewals += u64::from(!self.lacks_purchases.is_empty());

        let spliced = world.channels.iter().filter(|channel| channel.is_spliced);
        self.lacks_sales = spliced.map(|channel| channel.peer).collect();
    }

    /// The checks after every round.
    pub fn check(&mut self, machine: &Machine) {
        let status = machine.status();
        if let Some(problem) = status["unhealthy"].as_str().or(status["trouble"].as_str()) {
            self.report(Violation::Unhealthy, problem);
        }
        self.check_payback(&machine.world, &status);
        for warning in std::mem::take(&mut machine.webhook.inbox().unread) {
            if !self.is_in_doubt(&machine.world, &warning, &status) {
                self.receive(&machine.world, warning);
            }
        }
    }

    /// Whether a router's records look like those of a shop or a payer. The agent must then ask
    /// for the role.
    fn is_in_doubt(&self, world: &World, warning: &Warning, status: &Value) -> bool {
        let looks_like_demand = match warning.direction {
            // Without the payments, another tool's rebalances look like sales.
            Direction::Receive => self.lost_until_s > 0,
            Direction::Send => recent_swaps(world) >= REGULAR_PAYMENTS,
        };
        let mut items = status["todo"].as_array().into_iter().flatten();
        world.business.direction().is_none()
            && looks_like_demand
            && items.any(|item| item["id"] == "role")
    }

    /// A start, with whatever data, may at most double or halve a rate of the same peer.
    pub fn check_rates(&mut self, before: &World, after: &World) {
        for (index, channel) in after.open_channels() {
            let is_near = |(_, old): (usize, &Channel)| {
                old.peer == channel.peer
                    && (old.fee_ppm / 2..=2 * old.fee_ppm).contains(&channel.fee_ppm)
            };
            if !before.open_channels().any(is_near) {
                let old_ppm = before.channels[index].fee_ppm;
                let text = format!("channel {index}: {old_ppm} to {} ppm", channel.fee_ppm);
                self.report(Violation::FeeJump, &text);
            }
        }
    }

    fn check_payback(&mut self, world: &World, status: &Value) {
        let accounts = open_accounts(world, 0);
        let rebuilt_accounts = open_accounts(world, self.rebuilt_s);
        let mut least_msat = 0;
        let mut most_msat = 0;
        for (peer, account) in &accounts {
            let lacks_purchases = self.lacks_purchases.contains(peer);
            let is_exact = !lacks_purchases && !self.lacks_sales.contains(peer);
            least_msat += if lacks_purchases { 0 } else { rebuilt_accounts[peer].unrecovered_msat };
            most_msat += if is_exact { account.unrecovered_msat } else { account.cost_msat };
        }
        let shown_msat = status["payback"]["unrecovered_msat"].as_u64().unwrap_or(0);
        if shown_msat.abs_diff(shown_msat.clamp(least_msat, most_msat)) > PAYBACK_TOLERANCE_MSAT {
            let text = format!("{shown_msat} msat unrecovered, not {least_msat} to {most_msat}");
            self.report(Violation::WrongPayback, &text);
        }

        // The limit falls with the income, so it binds only at a purchase.
        let rebalances = world.flows_of(Kind::AgentRebalance).count();
        if std::mem::replace(&mut self.rebalances, rebalances) == rebalances {
            return;
        }
        let income_msat = world.fees_msat(Kind::Forward, world.now_s - 30 * DAY_S);
        let profit_msat: u64 = accounts.values().map(|account| account.profit_msat).sum();
        let limit_msat = PAYBACK_LIMIT_MSAT.max(income_msat / 10) + profit_msat / 2;
        let spent_msat = world.fees_msat(Kind::AgentRebalance, world.now_s - DAY_S);
        if least_msat > limit_msat + PAYBACK_TOLERANCE_MSAT || spent_msat > DAILY_BUDGET_MSAT {
            let text = format!("{least_msat} of {limit_msat} msat unrecovered; {spent_msat} today");
            self.report(Violation::LimitExceeded, &text);
        }
    }

    fn receive(&mut self, world: &World, warning: Warning) {
        let true_sat = total_sat(world, warning.direction, world.now_s + GRACE_S);
        if world.business.direction() != Some(warning.direction)
            || warning.available_sat + capacity_sat(world) / 100 < true_sat
            || true_sat > capacity_sat(world) / 100 * 51
        {
            return self.report(Violation::FalseWarning, &format!("{warning:?} at {true_sat} sat"));
        }

        if !self.is_delivered(&warning.id) {
            let delivery = Delivery { at_s: world.now_s, warning };
            self.deliveries.push(delivery.clone());
            self.unanswered = Some(delivery);
        }
    }

    fn is_delivered(&self, id: &str) -> bool {
        self.deliveries.iter().any(|delivery| delivery.warning.id == id)
    }

    /// The id of an open warning that the webhook has not received.
    pub fn undelivered(&self, machine: &Machine) -> Option<String> {
        let status = machine.status();
        let warnings = status["capacity_warnings"].as_array().unwrap();
        let mut ids = warnings.iter().map(|warning| warning["id"].as_str().unwrap());
        ids.find(|id| !self.is_delivered(id)).map(str::to_owned)
    }

    /// The newest warning, if it had arrived by then and has not been answered.
    pub fn take_warning(&mut self, until_s: u64) -> Option<Warning> {
        Some(self.unanswered.take_if(|delivery| delivery.at_s <= until_s)?.warning)
    }

    /// An operator who has answered every warning must not be about to run out.
    pub fn check_shortage(&mut self, machine: &Machine) {
        let world = &machine.world;
        let Some(direction) = world.business.direction() else { return };
        if machine.webhook.inbox().is_down {
            return;
        }

        if let Some(id) = self.undelivered(machine) {
            self.report(Violation::UndeliveredWarning, &id);
        }
        let held_msat: u64 = world.channels.iter().map(|channel| channel.held_msat).sum();
        let left_sat = total_sat(world, direction, u64::MAX) + held_msat / 1_000;
        if left_sat < capacity_sat(world) / 20 && self.unanswered.is_none() {
            self.report(Violation::UnreportedShortage, &format!("{left_sat} sat are left"));
        }
    }

    pub fn check_books(&mut self, machine: &Machine) {
        let books = machine.profit();
        let shown_msat = |field: &str| books[field].as_u64().unwrap_or(0);
        let world = &machine.world;
        let cost_msat = |since_s| {
            world.fees_msat(Kind::AgentRebalance, since_s)
                + world.fees_msat(Kind::OtherRebalance, since_s)
        };
        let earned_msat = world.fees_msat(Kind::Forward, 0);
        let spent_msat = cost_msat(0);
        let booked_msat = shown_msat("spent_msat") + shown_msat("other_rebalances_msat");
        if shown_msat("earned_msat") != earned_msat
            || booked_msat > spent_msat
            || booked_msat < cost_msat(self.lost_until_s)
        {
            let text = format!("{earned_msat} msat earned and {spent_msat} spent, but {books}");
            self.report(Violation::WrongBooks, &text);
        }
    }

    /// Judges all that the agent has done to the node.
    pub fn check_result(&mut self, world: &World, unmanaged: &World) {
        for flow in world.flows_of(Kind::AgentRebalance) {
            if world.peer_of(flow.incoming) == world.peer_of(flow.outgoing) {
                self.report(Violation::RebalanceWithinPeer, &format!("{flow:?}"));
            }
        }

        let has_set_fees =
            world.channels.iter().any(|channel| channel.fee_ppm != channel.usual_ppm);
        if world.business.direction().is_some() && (has_set_fees || self.rebalances > 0) {
            self.report(Violation::ObserverActed, "it has paid or set a fee");
        }

        let income_msat = world.fees_msat(Kind::Forward, START_S);
        let loss_msat = (unmanaged.fees_msat(Kind::Forward, START_S)
            + world.fees_msat(Kind::AgentRebalance, 0))
        .saturating_sub(income_msat);
        let limits = (world.now_s - START_S).div_ceil(30 * DAY_S) + self.renewals;
        if loss_msat > (limits * PAYBACK_LIMIT_MSAT).max(income_msat / 10) {
            self.report(Violation::WorseThanUnmanaged, &format!("by {loss_msat} msat"));
        }
    }

    /// Compares the warnings of the same life on the other implementation.
    pub fn compare(&mut self, other: Self) {
        let is_alike = |(one, other): (&Delivery, &Delivery)| {
            one.at_s.abs_diff(other.at_s) <= GRACE_S
                && one.warning.amount_sat.abs_diff(other.warning.amount_sat)
                    <= one.warning.amount_sat / 50
        };
        if self.deliveries.len() != other.deliveries.len()
            || !self.deliveries.iter().zip(&other.deliveries).all(is_alike)
        {
            let text = format!("{:?}, but {:?}", self.deliveries, other.deliveries);
            self.report(Violation::ImplementationsDiffer, &text);
        }
        self.violations.extend(other.violations);
    }
}
