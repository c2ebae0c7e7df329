//! The composition root: `Node::handle(input, now) -> Step`.
//!
//! One input in, all its effects out, nothing kept back: the caller cannot break an order of calls.
//! Durable state changes only by records; whatever is volatile can be lost at any moment and is
//! rebuilt by driving every open channel and transfer again.

mod agreement;
mod ceilings;
mod claims;
mod cycle_limits;
mod elections;
mod failures;
mod leading;
mod ledger;
mod legs;
mod market;
mod messages;
mod operator;
mod outbox;
mod pace;
mod promises;
mod proof;
mod rail;
mod summaries;
mod transfers;
mod view;

#[cfg(test)]
mod tests;

pub use cycle_limits::{ChannelLimit, CycleLimits};
pub use legs::NodeProof;
pub use outbox::{Step, Verdict};

use crate::config::Config;
use crate::durable::{ApplyError, Durable};
use crate::effect::{Effect, Position};
use crate::election::{Election, Genesis, Settings};
use crate::flow::FlowBook;
use crate::htlc::Settlement;
use crate::ids::{ChannelId, TransferId};
use crate::input::{Input, Timer};
use crate::journal::{LegSnapshot, Record, Snapshot, WholeSnapshot};
use crate::message::{Message, Travel};
use crate::mutant::{Mutant, active};
use crate::plan::PlanCheck;
use crate::planner::Planner;
use crate::reject::{Blame, Reject};
use crate::roster::RosterError;
use crate::steer::ChannelTarget;
use crate::summary::SummaryBook;
use crate::time::Now;
use crate::wire::{self, Verified};
use debal_crypto::{NodeId, Suite};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A node: the whole protocol of one member as one value.
pub struct Node {
    config: Config,
    suite: Arc<dyn Suite>,
    durable: Durable,
    election: Election,
    offers: Offers,
    plans: Plans,
    rail: Rail,
    admission: Admission,
    /// Transfers to drive before this step ends.
    due: BTreeSet<TransferId>,
    outbox: outbox::Outbox,
}

/// From balances to our summary: what this node offers, and what it has promised.
struct Offers {
    flow: FlowBook,
    /// What the agent has worked out per channel end.
    targets: BTreeMap<ChannelId, ChannelTarget>,
    limits: CycleLimits,
    rounds: market::Exchange,
    publishing: summaries::Publishing,
    promises: promises::Promises,
}

impl Offers {
    fn new(epoch_ms: u64) -> Self {
        Self {
            flow: FlowBook::new(epoch_ms),
            targets: BTreeMap::new(),
            limits: CycleLimits::default(),
            rounds: market::Exchange::default(),
            publishing: summaries::Publishing::default(),
            promises: promises::Promises::default(),
        }
    }
}

/// From everybody's summaries to a Go: the leader's side, and a party's.
#[derive(Default)]
struct Plans {
    planner: Option<Arc<dyn Planner>>,
    /// A check of proofs that was given by itself; it is used in place of the planner's.
    check: Option<PlanCheck>,
    book: SummaryBook,
    leading: leading::Leading,
    agreement: agreement::Agreement,
}

/// From a Go to moved money. `settlement` says which of `ledger` and `legs` is in use.
#[derive(Default)]
struct Rail {
    settlement: Settlement,
    peers_up: BTreeSet<NodeId>,
    ledger: ledger::Ledger,
    legs: legs::Legs,
}

/// Reasons to begin nothing new. What is open is finished all the same.
#[derive(Default)]
struct Admission {
    /// The journal is low on space.
    space_low: bool,
    /// The operator wants to stop.
    draining: bool,
}

impl Node {
    /// A node that has not done anything yet.
    ///
    /// # Errors
    /// [`RosterError`] if the founding roster contradicts itself.
    pub fn new(
        config: Config,
        genesis: Genesis,
        suite: Arc<dyn Suite>,
    ) -> Result<Self, RosterError> {
        Ok(Self {
            durable: Durable::new(config.node, config.rebalancing),
            election: Election::new(genesis, Settings::default())?,
            offers: Offers::new(config.timetable.epoch_ms),
            plans: Plans::default(),
            rail: Rail::default(),
            admission: Admission::default(),
            due: BTreeSet::new(),
            outbox: outbox::Outbox::default(),
            config,
            suite,
        })
    }

    /// Gives the node its planner. Without one it checks only the form of proofs, and runs no
    /// price rounds.
    #[must_use]
    pub fn planning(mut self, planner: Arc<dyn Planner>) -> Self {
        let rule = planner.price_rule();
        self.plans.planner = Some(planner);
        self.plans.check = None;
        self.pricing(rule)
    }

    /// Replays one journal record. Emits nothing.
    ///
    /// # Errors
    /// [`ApplyError`] if the record does not fit: the journal is not this node's or is damaged.
    pub fn restore(&mut self, record: &Record) -> Result<(), ApplyError> {
        self.outbox.count_replayed();
        if active(Mutant::ForgetProposals) && matches!(record, Record::Proposed { .. }) {
            return Ok(());
        }
        self.apply(record)
    }

    fn apply(&mut self, record: &Record) -> Result<(), ApplyError> {
        match record {
            Record::Election(record) => {
                self.election.apply(record);
                Ok(())
            }
            Record::Snapshot(snapshot) => self.on_snapshot(snapshot),
            Record::LegSnapshot(legs) => self.on_leg_snapshot(legs),
            Record::WholeSnapshot(whole) => {
                self.on_leg_snapshot(&whole.legs)?;
                // Kept beside the plain snapshot, whose encoding stored journals have fixed.
                self.durable.closed.clone_from(&whole.closed);
                self.durable.hung.clone_from(&whole.hung);
                Ok(())
            }
            other => self.durable.apply(other),
        }
    }

    /// Everything durable as one record, to begin a new journal segment with (T11). It takes a
    /// position of its own there: see [`Node::resume_at`].
    #[must_use]
    pub fn snapshot(&self) -> Record {
        let (durable, election) = (self.durable.clone(), self.election.durable().clone());
        let (expiries, hung) = (durable.expiries.clone(), durable.hung.clone());
        let closed = durable.closed.clone();
        let snapshot = Snapshot { durable, election };
        // The plainest form that holds everything: older versions read it where they can.
        if expiries.is_empty() && closed.is_empty() && hung.is_empty() {
            return Record::Snapshot(Box::new(snapshot));
        }
        let legs = LegSnapshot { snapshot, expiries };
        if closed.is_empty() && hung.is_empty() {
            return Record::LegSnapshot(Box::new(legs));
        }
        Record::WholeSnapshot(Box::new(WholeSnapshot { legs, closed, hung }))
    }

    /// Tells the node where its journal ends, after a replay or a rotation: the next record takes
    /// the position after this one.
    pub const fn resume_at(&mut self, position: Position) {
        self.outbox.resume_at(position);
    }

    fn on_leg_snapshot(&mut self, legs: &LegSnapshot) -> Result<(), ApplyError> {
        self.on_snapshot(&legs.snapshot)?;
        self.durable.expiries.clone_from(&legs.expiries);
        Ok(())
    }

    fn on_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), ApplyError> {
        if snapshot.durable.node != self.config.node {
            return Err(ApplyError::Order("the snapshot belongs to another node"));
        }
        self.durable = snapshot.durable.clone();
        self.election.restore(snapshot.election.clone());
        Ok(())
    }

    /// Bounds, decodes and verifies bytes that arrived by `travel`.
    ///
    /// # Errors
    /// [`Reject`] names the first check that failed.
    pub fn open(&self, travel: Travel, bytes: &[u8]) -> Result<Verified, Reject> {
        wire::open(self.suite.as_ref(), self.config.network, travel, bytes)
    }

    /// Takes one input and returns everything that follows from it.
    pub fn handle(&mut self, input: Input, now: Now) -> Step {
        if self.outbox.halted() {
            return Step::default();
        }
        let mut verdict = Verdict::Accept;
        match input {
            Input::Start => self.on_start(now),
            Input::Message(message) => verdict = self.on_message(message, now),
            Input::PeerUp(peer) => self.on_peer_up(peer, now),
            Input::PeerDown(peer) => {
                self.rail.peers_up.remove(&peer);
            }
            Input::Wake(timer) => self.on_wake(timer, now),
            Input::PlanMade { epoch, round, made } => self.on_plan_made(epoch, round, made, now),
            Input::JournalSpace { low } => self.admission.space_low = low,
            Input::Htlc(fact) => self.hear(fact, now),
            Input::Channels { height, ends } => self.hear_channels(height, ends, now),
            Input::Legs { height, found } => self.hear_found(height, &found),
            Input::SmallestLeg(amount_msat) => self.set_smallest_leg(amount_msat),
            Input::Operator { ticket, request } => self.on_operator(ticket, request, now),
        }
        self.finish_step(now);
        self.outbox.take(verdict)
    }

    /// Drives what became due, and delivers what we said to ourselves, until nothing is left.
    fn finish_step(&mut self, now: Now) {
        loop {
            if self.outbox.halted() {
                // A broken invariant: driving on would only find it again, for ever.
                self.due.clear();
                return;
            }
            if let Some(id) = self.due.pop_first() {
                self.drive_transfer(id, now);
            } else if let Some(message) = self.outbox.pop_own() {
                let me = self.config.node;
                // As with any sender, a message that comes too late for what we know by now (our
                // clock jumped, a consent lapsed in between) changes nothing; nonsense is a defect.
                match self.dispatch(me, message, now) {
                    Err(reject) if reject.blame() == Blame::Forwarder => {
                        self.outbox.halt(format!("own message rejected: {reject}"));
                    }
                    _ => {}
                }
            } else {
                return;
            }
        }
    }

    fn on_start(&mut self, now: Now) {
        let open: Vec<TransferId> = self.durable.open_transfers().map(|(id, _)| *id).collect();
        self.due.extend(open);
        self.resume(now);
        self.start_election(now);
        self.wake_summaries(now);
        self.wake_rounds(now);
    }

    fn on_peer_up(&mut self, peer: NodeId, now: Now) {
        if peer == self.config.node || !self.rail.peers_up.insert(peer) {
            return;
        }
        self.reach_on_ledger(peer, now);
        self.show_key(peer, now);
        let open: Vec<TransferId> = self.durable.open_transfers().map(|(id, _)| *id).collect();
        // What was sent while the peer was away is lost: repeat it without the back-off.
        for id in open {
            self.rail.ledger.claim_anew(id);
            self.rail.legs.ask_anew(id);
            self.due.insert(id);
        }
    }

    fn on_wake(&mut self, timer: Timer, now: Now) {
        match timer {
            Timer::Election => self.wake_election(now),
            Timer::Summary => {
                self.wake_summaries(now);
                self.show_key_to_all(now);
            }
            Timer::Channel(channel) => self.resume_channel(channel, now),
            Timer::Transfer(id) => {
                self.due.insert(id);
            }
            Timer::Accepts(cycle) => self.on_accepts_over(cycle, now),
            Timer::Quotes => self.wake_rounds(now),
        }
    }

    /// Makes a fact durable. Effects queued after this wait for it (T6). A record that does not fit
    /// is a broken invariant: the node stops before anything more is sent.
    fn record(&mut self, record: Record) {
        if let Err(error) = self.apply(&record) {
            self.outbox.halt(format!("invariant violated: {error}; record {record:?}"));
            return;
        }
        self.outbox.append(record);
    }

    fn send(&mut self, to: NodeId, message: Message, now: Now) {
        self.send_after(to, message, self.outbox.position(), now);
    }

    /// Sends without waiting for records of this step: for messages that promise nothing new.
    fn send_at_once(&mut self, to: NodeId, message: Message, now: Now) {
        self.send_after(to, message, Position(0), now);
    }

    fn send_after(&mut self, to: NodeId, message: Message, after: Position, now: Now) {
        if to == self.config.node {
            // A leader can be a party of its own cycle, and has no connection to itself.
            self.outbox.push_own(message);
            return;
        }
        let name = message.name();
        match self.seal(message, now) {
            Ok(bytes) => self.outbox.push(Effect::Send { to, bytes, name, after }),
            Err(reject) => self.outbox.halt(format!("cannot sign a {name}: {reject}")),
        }
    }

    fn gossip(&mut self, message: Message, now: Now) {
        let (name, travel) = (message.name(), message.travel());
        let after = self.outbox.position();
        match self.seal(message, now) {
            Ok(bytes) => self.outbox.push(Effect::Gossip { travel, bytes, after }),
            Err(reject) => self.outbox.halt(format!("cannot sign a {name}: {reject}")),
        }
    }

    fn seal(&self, message: Message, now: Now) -> Result<Vec<u8>, Reject> {
        let epoch = self.config.timetable.epoch_at(now.wall_ms);
        wire::seal(self.suite.as_ref(), self.config.network, epoch, message)
    }

    fn set_timer_in(&mut self, timer: Timer, delay_ms: u64, now: Now) {
        let at_tick_ms = now.tick_ms.saturating_add(delay_ms);
        self.outbox.push(Effect::SetTimer { timer, at_tick_ms });
    }

    /// Sets a timer for a wall time, translated to the monotonic clock as of now.
    fn set_timer_at_wall(&mut self, timer: Timer, wall_ms: u64, now: Now) {
        self.set_timer_in(timer, wall_ms.saturating_sub(now.wall_ms), now);
    }
}
