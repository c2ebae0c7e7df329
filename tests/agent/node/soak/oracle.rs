//! Judges the agent by the node's records alone. `docs/dev/testing.md` explains each tolerance.

use super::ids::{self, Ids};
use super::machine::Machine;
use super::payback::{Account, PAYBACK_PERIOD_S, open_accounts};
use super::webhook::{Message, Warning};
use super::world::{Channel, DAY_S, Direction, Kind, START_S, World, key, scid};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::Range;

/// The limits of SECURITY.md and of `debal init`.
const PAYBACK_LIMIT_MSAT: u64 = 1_500_000;
const DAILY_BUDGET_MSAT: u64 = 5_000_000;
const PAYBACK_TOLERANCE_MSAT: u64 = 5_000;
/// The agent ignores an outage for this long.
const GRACE_S: u64 = 600;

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
    WrongAmount,
    WrongId,
    UndeliveredWarning,
    UnreportedShortage,
    UnreportedStall,
    ImplementationsDiffer,
    BudgetExceeded,
    ExclusionBroken,
    ChangedInPause,
    RulesOverridden,
    HandFeeLost,
    OtherNodeChanged,
    PreviewDiffers,
    RefusalChangedNode,
    HealthyWorkRefused,
    ForeignFile,
    WrongStatus,
    WrongBudget,
    WrongHistory,
    WrongAnswer,
    FalseBlame,
    SilentFailure,
    StaleComplaint,
    LostNotification,
    HtlcLeftHeld,
    /// The agent has ended, hangs, or has done something that the node's model cannot take.
    Breakdown,
}

/// The first delivery of a warning.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub at_s: u64,
    pub warning: Warning,
}

/// The contents of a data directory, as far as the checks depend on them.
#[derive(Clone, Default)]
pub struct Knowledge {
    /// The number of flows that the agent has read.
    flows: usize,
    /// The indices of the payments among those flows of which the agent has no record.
    lost: BTreeSet<usize>,
    ids: Ids,
}

#[derive(Default)]
pub struct Oracle {
    pub violations: BTreeSet<Violation>,
    pub deliveries: Vec<Delivery>,
    pub rebalances: usize,
    /// The violations so far, among the commands and events of the busy operator.
    pub transcript: Vec<String>,
    has_role: bool,
    unanswered: Option<Delivery>,
    ids: Ids,
    /// The highest capacity so far, because a warning keeps its target when channels close.
    most_capacity_sat: u64,
    /// When the last peer enables its side after a power cut.
    pub peers_return_s: u64,
    /// Until this time, the budget may count the fee of a payment that was stuck and then failed.
    pub precaution_until_s: u64,
    /// The last time in which the disk was full. The agent books its payments when it ends.
    pub full_disk_s: Range<u64>,
    /// Up to this time, lnd's payments have been deleted.
    pub deleted_until_s: u64,
    /// Up to this time, the agent may have lost its records of them too.
    lost_until_s: u64,
    /// The indices of the payments of which the agent has no record.
    lost: BTreeSet<usize>,
    /// The peers whose accounts were rebuilt without some sales.
    lacks_sales: BTreeSet<u64>,
    /// The last loss of data. The agent does not know when earlier closes took their balance.
    rebuilt_s: u64,
    /// The number of times that purchases were lost. Each loss can renew the payback limit once.
    renewals: u64,
}

impl Oracle {
    pub fn new(has_role: bool) -> Self {
        Self { has_role, ..Self::default() }
    }

    pub fn report(&mut self, violation: Violation, text: &str) {
        let line = format!("  VIOLATION {violation:?}: {text}");
        println!("{line}");
        self.transcript.push(line);
        self.violations.insert(violation);
    }

    /// Reports a wrong state that outlasts the step which has caused it.
    pub fn report_once(&mut self, violation: Violation, text: &str) {
        if !self.transcript.iter().any(|line| line.ends_with(text)) {
            self.report(violation, text);
        }
    }

    pub fn knowledge(&self, world: &World) -> Knowledge {
        Knowledge { flows: world.flows.len(), lost: self.lost.clone(), ids: self.ids.clone() }
    }

    /// Notes the exceptions of `docs/spec/data-loss.md` for a restored or new data directory.
    pub fn data_was_lost(&mut self, world: &World, left: Knowledge) {
        self.rebuilt_s = world.now_s;
        self.lost_until_s = self.deleted_until_s;
        self.ids = left.ids;

        let before = std::mem::replace(&mut self.lost, left.lost);
        let mut is_renewed = false;
        for (index, flow) in world.flows.iter().enumerate().skip(left.flows) {
            let is_purchase = flow.kind == Kind::AgentRebalance;
            let is_payment = !matches!(flow.kind, Kind::Forward | Kind::Close);
            if (is_payment && flow.at_s <= self.deleted_until_s)
                || (is_purchase && flow.at_s + PAYBACK_PERIOD_S <= world.now_s)
            {
                self.lost.insert(index);
                is_renewed |= is_purchase && !before.contains(&index);
            }
        }
        self.renewals += u64::from(is_renewed);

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

        let world = &machine.world;
        self.most_capacity_sat = self.most_capacity_sat.max(world.capacity_sat());
        for message in std::mem::take(&mut machine.webhook.inbox().unread) {
            let result = match &message {
                Message::CapacityLow(warning) => {
                    self.receive(world, warning.clone());
                    self.ids.open(warning)
                }
                Message::CapacityRestored(closing) => self.ids.close(closing, world),
            };
            if let Err(text) = result {
                self.report(Violation::WrongId, &text);
            }
        }
    }

    /// A channel that sold well, and has been empty and without a flow for two days, must be on the
    /// to-do list.
    pub fn check_stalls(&mut self, machine: &Machine) {
        let world = &machine.world;
        let status = machine.status();
        let is_listed = |peer: u64| {
            let mut items = status["todo"].as_array().into_iter().flatten();
            items.any(|item| item["kind"] == "stalled" && item["peer"]["key"] == key(peer))
        };

        for (index, channel) in world.open_channels().filter(|(_, channel)| channel.is_sink()) {
            let is_alone =
                world.open_channels().filter(|(_, it)| it.peer == channel.peer).count() == 1;
            let is_empty = channel.is_usable(Direction::Send, world.now_s)
                && channel.local_msat < channel.reserve_msat() + 20_000_000;

            let within = |days: u64| {
                world.flows.iter().filter(move |flow| flow.at_s + days * DAY_S > world.now_s)
            };
            let is_idle =
                within(2).all(|flow| ![flow.incoming, flow.outgoing].contains(&Some(index)));
            let forwards = || within(14).filter(|flow| flow.kind == Kind::Forward);
            let sales = forwards().filter(|flow| flow.outgoing == Some(index)).count();
            let arrivals = forwards().filter(|flow| flow.incoming == Some(index)).count();

            if is_alone
                && is_empty
                && is_idle
                && sales > 2 * arrivals + 10
                && !is_listed(channel.peer)
            {
                self.report(
                    Violation::UnreportedStall,
                    &format!("channel {index}: {}", status["todo"]),
                );
            }
        }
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
        let accounts = open_accounts(world, &self.lost);
        let earlier = world.flows.iter().take_while(|flow| flow.at_s <= self.rebuilt_s);
        let closes = earlier.enumerate().filter(|(_, flow)| flow.kind == Kind::Close);
        let unknown = closes.map(|(index, _)| index).chain(self.lost.iter().copied()).collect();
        let without_closes = open_accounts(world, &unknown);

        let least_msat: u64 = without_closes.values().map(|account| account.unrecovered_msat).sum();
        let most = |(peer, account): (&u64, &Account)| {
            if self.lacks_sales.contains(peer) {
                account.cost_msat
            } else {
                account.unrecovered_msat
            }
        };
        let most_msat: u64 = accounts.iter().map(most).sum();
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
        let at_s = self.peers_return_s.max(world.now_s + GRACE_S);
        let true_sat = world.total_sat(warning.direction, at_s);
        if world.business.direction() != Some(warning.direction)
            || warning.available_sat + world.capacity_sat() / 100 < true_sat
            || true_sat > world.capacity_sat() / 100 * 51
            || warning.role_declared != self.has_role
        {
            return self.report(Violation::FalseWarning, &format!("{warning:?} at {true_sat} sat"));
        }
        if let Err(text) = ids::check_amount(&warning, world, self.most_capacity_sat) {
            self.report(Violation::WrongAmount, &text);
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
        machine.warning_ids().into_iter().find(|id| !self.is_delivered(id))
    }

    /// The newest warning, if it had arrived by then and has not been answered.
    pub fn take_warning(&mut self, until_s: u64) -> Option<Delivery> {
        self.unanswered.take_if(|delivery| delivery.at_s <= until_s)
    }

    /// A rise by the named amount must end its warning.
    pub fn check_remedy(&mut self, machine: &Machine, warning: &Warning) {
        let world = &machine.world;
        let total_sat = world.total_sat(warning.direction, world.now_s);
        let has_risen =
            total_sat + world.capacity_sat() / 100 >= warning.available_sat + warning.amount_sat;
        if has_risen && !machine.warning_ids().is_empty() {
            self.report(Violation::WrongAmount, &format!("{warning:?} lasts at {total_sat} sat"));
        }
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
        let lasting = machine.warning_ids();
        let ended = self.ids.open_ids().find(|id| !lasting.iter().any(|other| other == id));
        if let Some(text) = ended.map(|id| format!("{id} has ended, and was not closed")) {
            self.report(Violation::WrongId, &text);
        }

        let left_sat = world.total_sat(direction, u64::MAX) + world.held_sat();
        if left_sat < world.capacity_sat() / 20 && self.unanswered.is_none() {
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
        self.check_closing(world, &books);
    }

    /// The books must explain every change of the funds, unless lnd has deleted its record. It
    /// does so for a push when the channel closes.
    fn check_closing(&mut self, world: &World, books: &Value) {
        let Some(findings) = books["unexplained"].as_array() else {
            return self.report(Violation::WrongBooks, &format!("they were not checked: {books}"));
        };
        let deleted_until_ms = 1_000 * self.deleted_until_s;
        let is_forgotten_push = |finding: &Value| {
            world.channels.iter().filter(|channel| channel.was_never_listed()).any(|channel| {
                finding["channel"] == scid(channel.id)
                    && finding["amount_msat"] == channel.pushed_msat
            })
        };
        for finding in findings.iter().filter(|finding| !is_forgotten_push(finding)) {
            if finding["since_unix_ms"].as_u64() > Some(deleted_until_ms) {
                self.report_once(Violation::WrongBooks, &format!("unexplained: {finding}"));
            }
        }

        // lnd lists each channel in whole sat.
        let funds_msat = world.funds_msat();
        let rounding_msat = 1_000 * world.channels.len() as u64;
        let shown_msat = books["closing_funds_msat"].as_u64().unwrap_or(0);
        if shown_msat.abs_diff(funds_msat) >= rounding_msat {
            let text = format!("the funds are {funds_msat} msat, not {shown_msat}");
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

    /// Compares the warnings with those of the same scenario on the other implementation.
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
