//! A test helper that checks the members' explanations of an empty plan. An explanation is correct
//! if a cycle is planned once the limits that it names are lifted.

use super::{Lenders, Settings};
use crate::train::group::world::{World, channel, key};
use debal_protocol::cycles::lending::{Lending, Loan};
use debal_protocol::cycles::{Credit, PlanRequest, Tier};
use debal_rebalance::group::{CyclePlanner, EmptyPlan, Limit, LimitKind, Prior};
use debal_types::{Bounded, NodeKey};

/// More than any cycle needs.
const PLENTY_SAT: u64 = 1_000_000_000;

/// The inputs of a plan, in which limits can be lifted.
#[derive(Clone)]
struct Inputs<'a> {
    world: World<'a>,
    request: PlanRequest,
    now_s: u64,
}

impl Inputs<'_> {
    /// Changes each of a member's loans, and marks the member as having an open request.
    fn change_lending(&mut self, member: NodeKey, change: impl Fn(Loan) -> Loan) {
        let loans = self.request.lending[&member].loans().iter().copied().map(change);
        let has_request = true;
        let lending = Lending::new(self.request.epoch, has_request, &self.request.members, loans);
        self.request.lending.insert(member, lending);
    }

    /// Gives every lender an open request, as a higher threshold would.
    fn open_requests(&mut self) {
        for member in self.request.lending.clone().into_keys() {
            self.change_lending(member, |loan| loan);
        }
    }

    /// Adds the summary and the loans that a member without an agent would publish if it ran one.
    fn start_agent(&mut self, member: NodeKey) {
        let members = (0..self.world.network.leaving.len()).collect();
        let world = World { members, ..self.world.clone() };
        let mut everyone = Lenders::new(world, &Settings::default()).unwrap();
        everyone.step().unwrap();

        let published = &everyone.run.first_request;
        self.request.offers.insert(member, published.offers[&member].clone());
        self.request.lending.insert(member, published.lending[&member].clone());
    }

    /// Removes a limit, and returns the name of its kind.
    fn lift(&mut self, Limit { member, kind }: Limit) -> &'static str {
        for arc in 0..self.world.local_msat.len() {
            let mut policy = self.world.network.arcs[arc].policy;
            if key(self.world.network.arcs[arc].from) == member {
                kind.lift(channel(arc), &mut policy);
                self.world.set_policy(arc, policy);
            }
        }

        match kind {
            LimitKind::Disabled { .. } => "disabled",
            LimitKind::MaxHtlc { .. } => "max_htlc",
            LimitKind::MinHtlc { .. } => "min_htlc",
            LimitKind::Fee { .. } => "fee",
            LimitKind::TimeLock { .. } => "time lock",
            LimitKind::MinAmount { .. } => {
                self.request.offers.get_mut(&member).unwrap().min_amount_sat = 1;
                "smallest cycle"
            }
            LimitKind::Credit { .. } => {
                let credit = Credit {
                    total_sat: PLENTY_SAT,
                    per_member_sat: PLENTY_SAT,
                    ..Credit::default()
                };
                self.request.offers.values_mut().for_each(|own| own.credit = Some(credit.clone()));
                "credit"
            }
            LimitKind::Band { channel, .. } => {
                self.change_lending(member, |loan| match loan.channel == channel {
                    true => Loan {
                        send_sat: loan.local_sat,
                        receive_sat: loan.capacity_sat.saturating_sub(loan.highest_local_sat()),
                        ..loan
                    },
                    false => loan,
                });
                "band"
            }
            LimitKind::Bid { channel, needed_ppm, .. } => {
                let summary = self.request.offers.get_mut(&member).unwrap();
                let mut channels = summary.channels.to_vec();
                for own in channels.iter_mut().filter(|own| own.channel == channel) {
                    let price_ppm = needed_ppm + needed_ppm / 8 + 1;
                    let tier = Tier { amount_sat: PLENTY_SAT, price_ppm, wanted: true };
                    own.receive = [tier].into_iter().collect();
                }
                summary.channels = Bounded::first_of(channels);
                summary.budget_sat = PLENTY_SAT;
                "bid"
            }
            LimitKind::UnpaidBystander => "bystander",
            _ => "other",
        }
    }

    /// A planner that knows the members' balances.
    fn planner(&self, member: NodeKey) -> CyclePlanner {
        let mut planner = CyclePlanner::new(member, None).with_prior(Prior::Fixed);
        planner.set_graph(&self.world.network.graph, self.now_s);
        for (member, summary) in &self.request.offers {
            planner.learn_summary(*member, summary, self.now_s);
        }
        planner
    }

    /// Lifts all limits that `reason` names, and plans again. If that gives a cycle, returns the
    /// kind of the first limit.
    fn verify(mut self, member: NodeKey, reason: &EmptyPlan) -> Option<&'static str> {
        let kind = match reason {
            EmptyPlan::Blocked(limits) => {
                for limit in limits.iter().filter(|own| own.kind == LimitKind::UnpaidBystander) {
                    self.start_agent(limit.member);
                }
                let kinds: Vec<_> = limits.iter().map(|limit| self.lift(*limit)).collect();
                *kinds.first()?
            }
            EmptyPlan::NoRequest => {
                self.open_requests();
                "threshold"
            }
            _ => return None,
        };

        let entropy = 0;
        let cycles = self.planner(member).plan_request(&self.request, entropy, self.now_s);
        (!cycles.is_empty()).then_some(kind)
    }
}

/// Asks each member why the plan is empty. For the first explanation that proves correct, returns
/// the kind of its first limit. If none does, the error has all members' explanations.
pub(super) fn verified_limit(lenders: &Lenders<'_>) -> Result<&'static str, Vec<EmptyPlan>> {
    let run = &lenders.run;
    let inputs =
        Inputs { world: run.world.clone(), request: run.first_request.clone(), now_s: run.now_s };

    let mut reasons = Vec::new();
    for agent in &run.agents {
        let member = key(agent.manager.node);
        let reason = agent.planner.explain_request(&inputs.request, member, inputs.now_s);
        if let Some(kind) = inputs.clone().verify(member, &reason) {
            return Ok(kind);
        }
        reasons.push(reason);
    }
    reasons.dedup();
    Err(reasons)
}
