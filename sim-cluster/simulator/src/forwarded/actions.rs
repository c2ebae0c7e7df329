//! Drives each member's `Participant`, the protocol's state machine for one group: gives it inputs,
//! and executes the actions that it returns. A `Seat` identifies one member in one group.

use super::group::Seat;
use super::world::{World, index};
use crate::streams::happens;
use debal_protocol::cycles::participant::{Action, Participant, PassReading, Payload, Terms};
use debal_protocol::cycles::{AmountTag, Member, Plan, PlanRequest};
use debal_types::{NodeKey, Now};
use rand::RngExt;

impl World {
    /// Gives a participant an input, and returns its actions. An agent that is down misses it.
    fn call_participant(
        &mut self,
        seat: Seat,
        input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>,
    ) -> Vec<Action> {
        let now = self.now(seat.member);
        let is_up = self.is_up(seat.member);
        let Some(membership) = self.memberships.get_mut(&seat).filter(|_| is_up) else {
            return Vec::new();
        };
        input(&mut membership.participant, &mut self.agents[seat.member].member, now)
    }

    /// Gives a participant an input, and executes the resulting actions.
    pub(super) fn drive_participant(
        &mut self,
        seat: Seat,
        input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>,
    ) {
        let actions = self.call_participant(seat, input);
        self.run_actions(seat, actions);
    }

    pub(super) fn tick_participant(&mut self, seat: Seat) {
        let Some(group) = self.memberships[&seat].reading.clone() else { return };
        self.share_private_channels(seat, &group);
        self.report_offline_peers(seat);

        let terms = self.terms(seat);
        let pass = terms.as_ref().map(|terms| PassReading {
            made_ms: terms.offers.made_ms,
            peers: &terms.offers.peers,
            lending: terms.lending.as_ref(),
        });
        self.drive_participant(seat, |participant, member, now| {
            participant.tick(member, group, pass, now)
        });
    }

    pub(super) fn deliver(&mut self, from: NodeKey, seat: Seat, payload: Payload) {
        self.count(match payload {
            Payload::Messages(_) => "payload: messages",
            Payload::RefusedChannels(_) => "payload: refused channels",
            Payload::Urgency(_) => "payload: urgency",
            Payload::CycleLimit(_) => "payload: cycle limit",
            Payload::Lending(_) => "payload: lending",
            Payload::Participation(_) => "payload: participation",
            Payload::Refresh(_) => "payload: refresh",
            Payload::PrivateChannels(_) => "payload: private channels",
            Payload::PartialLoans(_) => "payload: partial loans",
            Payload::Demand(_) => "payload: demand",
        });
        self.drive_participant(seat, |participant, member, now| {
            participant.receive(member, from, payload, now)
        });
    }

    fn run_actions(&mut self, seat: Seat, actions: Vec<Action>) {
        for action in actions {
            // An action can crash the agent, which loses the remaining actions.
            if !self.is_up(seat.member) {
                return;
            }

            match action {
                Action::PrepareOffers | Action::EndTurn => self.wake_manager(seat.member),
                Action::Announce => self.announce(seat),
                Action::Refresh { asks_circle } => self.refresh(seat, asks_circle),
                // The simulated managers do not store their published offers.
                Action::ForgetOffers => {}
                Action::Publish(payload) => self.send_payload(seat, None, &payload),
                Action::Learn(update) => self.learn(seat, update),
                Action::Plan(request) => self.plan(seat, &request),
                Action::CheckPlan(plan) => self.check_plan(seat, &plan),
                Action::Apply(input) => self.apply_input_from(seat.member, Some(seat), input),
                Action::CheckStatement { from, statement } => {
                    if let Some(creditor) = index(from) {
                        self.statement_arrived(creditor, seat.member, statement);
                    }
                }
                Action::ReadForwards => self.read_node(seat.member),
            }
        }
    }

    /// The offers and lending limits that a member's simulated liquidity manager has for one group,
    /// or `None` if it has none now.
    fn terms(&self, seat: Seat) -> Option<Terms> {
        match &self.rings {
            Some(rings) => rings.terms(seat, self.memberships[&seat].reading.as_ref()?),
            None => self.market_terms(seat.member),
        }
    }

    /// Reads the node, and returns the terms to publish in a summary, or in a refresh (an update of
    /// balances and loans between two summaries).
    fn prepare_publication(&mut self, seat: Seat) -> Option<Terms> {
        self.read_node(seat.member);
        self.set_conditions(seat.member);
        self.record_publication(seat);
        self.terms(seat)
    }

    fn announce(&mut self, seat: Seat) {
        self.draw_request(seat.member);
        let Some(terms) = self.prepare_publication(seat) else { return };
        let tag = AmountTag::draw(self.rng.random());
        self.truth.tags[seat.member].push(tag);

        self.drive_participant(seat, |participant, member, now| {
            participant.announce(member, terms, tag, Vec::new(), now)
        });
    }

    fn refresh(&mut self, seat: Seat, asks_circle: bool) {
        let Some(terms) = self.prepare_publication(seat) else { return };
        self.log_event(seat.member, "refreshes its loans");
        self.record_activity();

        self.drive_participant(seat, |participant, member, now| {
            participant.refresh(member, terms, asks_circle, now)
        });
    }

    fn plan(&mut self, seat: Seat, request: &PlanRequest) {
        if happens(&mut self.rng, self.faults.plan_dropped) {
            self.log_event(seat.member, "planning job dropped");
            return self.drive_participant(seat, |participant, _, now| {
                participant.planning_failed(request.epoch, now);
                Vec::new()
            });
        }
        if request.round == 0 {
            self.log_event(seat.member, "leads an epoch");
        }

        // The ring scenario uses the real planner. The market scenario draws random cycles.
        let planned = self.plan_with_planner(seat, request);
        let cycles = planned.unwrap_or_else(|| self.draw_cycles(seat.member, request));
        let plan = Plan::new(request.epoch, request.round, cycles);
        for (id, cycle) in plan.identified() {
            self.cycles.insert(id, cycle.clone());
            self.planned_by.insert(id, seat);
        }

        self.drive_participant(seat, |participant, member, now| {
            participant.planned(member, plan, now)
        });
    }

    fn check_plan(&mut self, seat: Seat, plan: &Plan) {
        let checked = self.check_with_planner(seat, plan);
        let routes = checked.unwrap_or_else(|| self.drawn_routes(seat.member, plan));
        self.read_node(seat.member);

        // The audits need to tell the cycles that were already in flight from this plan's.
        let open = self.agents[seat.member].member.in_flight().map(|attempt| attempt.id).collect();
        let actions = self.call_participant(seat, |participant, member, now| {
            participant.accept(member, plan.clone(), routes, now)
        });
        self.record_reception(seat, plan, &open);
        self.run_actions(seat, actions);
        self.audit_reservations(seat, &open);
    }
}
