//! Dishonest members of a group: real agents whose outgoing messages are forged.

use crate::error::ClusterError;
use crate::launch::{NodeSpec, ProcessStarter, Running, Starter};
use debal_protocol::cycles::{Cycle, CycleId, Message, Outcome, Plan, Refusal, Statement};
use debal_types::{Bounded, NodeKey};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

/// Begins a line of the agent's log that names a forgery.
const LOG_PREFIX: &str = "forged: ";
/// The amount that a leader tries to overcharge: above the hourly fee budget, within the credit
/// limit.
const OVERCHARGE_MSAT: u64 = 1_500_000;

/// Starts the agents of some nodes as dishonest ones.
pub(super) struct MixedStarter {
    honest: Arc<dyn Starter>,
    dishonest: ProcessStarter,
    nodes: Vec<usize>,
    logs: Mutex<BTreeMap<usize, std::path::PathBuf>>,
}

impl MixedStarter {
    pub(super) fn new(honest: &Arc<dyn Starter>, nodes: &[usize]) -> Result<Self, ClusterError> {
        Ok(Self {
            honest: Arc::clone(honest),
            dishonest: ProcessStarter::this_executable_as(crate::passthrough::DISHONEST)?,
            nodes: nodes.to_vec(),
            logs: Mutex::default(),
        })
    }

    /// The count of each kind of forgery sent, across restarts.
    pub(super) fn forgeries(&self) -> BTreeMap<String, u64> {
        let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
        let mut counts = BTreeMap::new();
        for path in self.logs.lock().unwrap_or_else(PoisonError::into_inner).values() {
            for kind in read(path).lines().filter_map(|line| line.strip_prefix(LOG_PREFIX)) {
                *counts.entry(kind.to_owned()).or_default() += 1;
            }
        }
        counts
    }
}

impl Starter for MixedStarter {
    fn start(&self, spec: &NodeSpec) -> Result<Box<dyn Running>, ClusterError> {
        if !self.nodes.contains(&spec.index) {
            return self.honest.start(spec);
        }
        let mut logs = self.logs.lock().unwrap_or_else(PoisonError::into_inner);
        logs.insert(spec.index, spec.log.clone());
        self.dishonest.start(spec)
    }
}

/// Makes the agent of this process dishonest.
pub(crate) fn install() {
    let forger = Mutex::new(Forger::default());
    debal::intercept_messages(Box::new(move |me, to, message| {
        let mut forger = forger.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = forger.forge(me, to, message);
        for kind in forger.forged.drain(..) {
            // One write, so that the agent's own log cannot split the line.
            let line = format!("{LOG_PREFIX}{kind}\n");
            eprint!("{line}");
        }
        sent
    }));
}

#[derive(Default)]
struct Forger {
    /// Forgeries take turns with true messages, so that cycles also commit and rebates arise.
    turns: BTreeMap<&'static str, usize>,
    /// The last statement (a bill for rebates) that was sent to each debtor.
    last_statements: BTreeMap<NodeKey, Statement>,
    /// The cycles to which this member has consented, keyed by opener.
    consents: BTreeMap<NodeKey, Vec<CycleId>>,
    /// The kinds of the forgeries that are not logged yet.
    forged: Vec<&'static str>,
}

impl Forger {
    /// Counts from 0 to `turn_count - 1` and starts over, separately for each role.
    fn next_turn(&mut self, role: &'static str, turn_count: usize) -> usize {
        let count = self.turns.entry(role).or_default();
        *count += 1;
        (*count - 1) % turn_count
    }

    fn forge(&mut self, me: NodeKey, to: Option<NodeKey>, message: Message) -> Vec<Message> {
        match (message, to) {
            (Message::Plan(plan), _) => {
                let cycles: Vec<_> =
                    plan.cycles.iter().map(|cycle| self.forge_cycle(me, cycle)).collect();
                vec![Message::Plan(Plan::new(plan.epoch, plan.round, cycles))]
            }
            (Message::Report(id, outcome), _) => {
                vec![Message::Report(id, self.forge_report(me, outcome))]
            }
            (Message::Statement(statement), Some(debtor)) => {
                self.forge_statement(debtor, statement)
            }
            (Message::Consent(consent), Some(opener)) => {
                self.consents.entry(opener).or_default().push(consent.cycle);
                vec![Message::Consent(consent)]
            }
            (Message::Unpaid(hash, _), Some(creditor)) => {
                self.forged.push("debtor disputes its debts");
                let cycles = self.consents.get(&creditor).into_iter().flatten().rev().copied();
                vec![Message::Unpaid(hash, Bounded::first_of(cycles))]
            }
            (message, _) => vec![message],
        }
    }

    /// Forged cycles are well-formed, so only the victim's own limits can refuse them.
    fn forge_cycle(&mut self, me: NodeKey, cycle: &Cycle) -> Cycle {
        let mut hops = cycle.hops.to_vec();
        let mut parties = cycle.parties.to_vec();
        let Some(victim) = parties.iter().rposition(|party| party.node != me) else {
            return cycle.clone();
        };
        let kind = match self.next_turn("leader", 4) {
            0 => {
                // An accomplice that opens the cycle, or else a non-member, gets the difference.
                match victim {
                    0 => hops[0].amount_msat += OVERCHARGE_MSAT,
                    _ => parties[0].price_msat += OVERCHARGE_MSAT,
                }
                parties[victim].share_msat += OVERCHARGE_MSAT;
                "leader overcharges a member"
            }
            1 => {
                let cost_msat =
                    parties.iter_mut().map(|party| std::mem::take(&mut party.share_msat));
                let cost_msat: u64 = cost_msat.sum();
                let prices_msat =
                    parties.iter_mut().map(|party| std::mem::take(&mut party.price_msat));
                parties[victim].share_msat = cost_msat - prices_msat.sum::<u64>();
                "leader pays no prices and bills one member"
            }
            2 => {
                let more_msat = 100 * cycle.amount_msat();
                hops.iter_mut().for_each(|hop| hop.amount_msat += more_msat);
                "leader exceeds the offers"
            }
            _ => return cycle.clone(),
        };
        let forged = Cycle::new(hops, parties, cycle.probability_ppm, cycle.scorer).ok();
        let forged = forged.filter(|forged| forged != cycle).inspect(|_| self.forged.push(kind));
        forged.unwrap_or_else(|| cycle.clone())
    }

    fn forge_report(&mut self, me: NodeKey, outcome: Outcome) -> Outcome {
        if self.next_turn("opener", 2) == 1 {
            outcome
        } else if outcome == Outcome::Committed {
            self.forged.push("opener hides a success and bills for it");
            Outcome::Refused { node: me, reason: Refusal::Unavailable }
        } else {
            self.forged.push("opener reports a failure as a success");
            Outcome::Committed
        }
    }

    fn forge_statement(&mut self, debtor: NodeKey, statement: Statement) -> Vec<Message> {
        let earlier = self.last_statements.insert(debtor, statement.clone());
        let forged = match (self.next_turn("creditor", 3), earlier) {
            (0, _) => {
                self.forged.push("opener raises the rebates");
                let items = statement.items.iter().map(|(id, msat)| (*id, msat + 5_000));
                Some(Statement::new(items, statement.invoice()))
            }
            (1, Some(earlier)) => {
                self.forged.push("opener repeats an earlier statement");
                Some(earlier)
            }
            _ => None,
        };
        forged.into_iter().chain([statement]).map(Message::Statement).collect()
    }
}
