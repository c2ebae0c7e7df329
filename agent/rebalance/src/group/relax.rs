//! Finds the limits that prevent a cycle on a route between lenders, to explain them to the
//! operator. No decision depends on the result.
//!
//! All limits of the route are lifted, and then put back one at a time. If the planner finds no
//! cycle with a limit put back, that limit is lifted again. The limits that stay lifted are the
//! answer, so removing them really does let a cycle through.

use crate::group::CyclePlanner;
use crate::group::circle::{Circle, assumed_lending};
use crate::group::cut::CycleFlow;
use crate::group::limit::{Limit, LimitKind};
use crate::group::market::{Market, NO_ENTROPY};
use crate::group::network::{Network, missing_policy};
use crate::group::terms;
use crate::search::graph::{Arc, Policy};
use debal_protocol::cycles::lending::{Lending, Loan};
use debal_protocol::cycles::limits::HOP_MSAT;
use debal_protocol::cycles::participation::Participation;
use debal_protocol::cycles::{Credit, PlanRequest, rebate_fee_cap_msat};
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// A rebate may spend 1 % on routing fees in total. So if one channel charges more than this, its
/// fee is named as the cause, rather than the opener's credit.
const USUAL_FEE_PPM: u64 = 10_000;
/// The smallest CLTV delta that lnd lets its operator set.
const LEAST_DELTA: u32 = 18;

/// A route, and a copy of the graph in which its policies can be changed.
pub(crate) struct Relaxation<'a> {
    planner: &'a CyclePlanner,
    request: &'a PlanRequest,
    /// The loans with which the route was found. They may be hypothetical, and larger than the
    /// published ones.
    wide: &'a Circle<'a>,
    cycle: &'a CycleFlow,
    network: Network,
    now_s: u64,
}

/// The sort key by which lifted limits are put back: a rank, and then the limit's value. Usual
/// values come first, so that of two limits that bind together the unusual one is named.
fn restore_order(limit: &Limit) -> (u8, u64) {
    match limit.kind {
        LimitKind::Fee { base_sat, ppm, .. } => {
            let is_usual = ppm <= USUAL_FEE_PPM && base_sat * 1_000 <= rebate_fee_cap_msat(0);
            (if is_usual { 0 } else { 3 }, ppm.saturating_add(base_sat.saturating_mul(1_000)))
        }
        LimitKind::MinHtlc { sat, .. } => (if sat <= 1 { 0 } else { 3 }, sat),
        LimitKind::TimeLock { blocks, .. } => (1, blocks.into()),
        LimitKind::Credit { .. } => (2, 0),
        LimitKind::MinAmount { sat } => (2, sat),
        _ => (4, 0),
    }
}

/// The parts of an arc's policy that could limit a cycle.
fn policy_limits(&Arc { id, capacity_sat, policy, .. }: &Arc) -> Vec<Option<LimitKind>> {
    let channel = ChannelId(id);
    if policy == missing_policy(capacity_sat) {
        return vec![Some(LimitKind::MissingPolicy { channel, capacity_sat })];
    }

    let base_sat = policy.base_msat / 1_000;
    vec![
        policy.disabled.then_some(LimitKind::Disabled { channel }),
        Some(LimitKind::MaxHtlc { channel, sat: policy.max_msat / 1_000 }),
        Some(LimitKind::MinHtlc { channel, sat: policy.min_msat.div_ceil(1_000) }),
        Some(LimitKind::Fee { channel, base_sat, ppm: policy.ppm }),
        Some(LimitKind::TimeLock { channel, blocks: policy.delta }),
    ]
}

impl LimitKind {
    /// Lifts this limit, if it is a part of the policy of `id`.
    pub fn lift(self, id: ChannelId, policy: &mut Policy) {
        match self {
            Self::Disabled { channel } if channel == id => policy.disabled = false,
            Self::MissingPolicy { channel, .. } if channel == id => {
                policy.disabled = false;
                policy.delta = LEAST_DELTA;
            }
            Self::MaxHtlc { channel, .. } if channel == id => policy.max_msat = HOP_MSAT,
            Self::MinHtlc { channel, .. } if channel == id => policy.min_msat = 0,
            Self::TimeLock { channel, .. } if channel == id => {
                policy.delta = policy.delta.min(LEAST_DELTA)
            }
            Self::Fee { channel, .. } if channel == id => {
                policy.base_msat = 0;
                policy.ppm = 0;
            }
            _ => {}
        }
    }
}

impl<'a> Relaxation<'a> {
    pub(crate) fn new(
        planner: &'a CyclePlanner,
        request: &'a PlanRequest,
        wide: &'a Circle<'a>,
        cycle: &'a CycleFlow,
        now_s: u64,
    ) -> Self {
        Self { planner, request, wide, cycle, network: Network::clone(&planner.network), now_s }
    }

    /// A smallest set of limits without which the route carries `min_sat`. It is empty if the
    /// route does so already, and `None` if something else prevents it.
    pub(crate) fn binding_limits(mut self, min_sat: u64) -> Option<Vec<Limit>> {
        let mut lifted = self.limits();
        if self.carries(min_sat, &[]) {
            return Some(Vec::new());
        }
        if !self.carries(min_sat, &lifted) {
            return None;
        }

        lifted.sort_by_key(restore_order);
        for limit in lifted.clone() {
            let others: Vec<Limit> =
                lifted.iter().copied().filter(|other| *other != limit).collect();
            if self.carries(min_sat, &others) {
                lifted = others;
            }
        }
        lifted.reverse();
        Some(lifted)
    }

    /// Both directions of the route's channels: rebates may take the way back.
    fn directions(&self) -> Vec<u32> {
        self.cycle.arcs.iter().flat_map(|arc| [*arc, arc ^ 1]).collect()
    }

    /// The loan of an arc's sender with its receiver.
    fn loan<'l>(&self, lending: Option<&'l Lending>, arc: u32) -> Option<&'l Loan> {
        let mut parallel =
            self.network.graph.interchangeable(arc).map(|other| self.network.arc(other).id);
        let loans = lending?.loans();
        parallel.find_map(|id| loans.iter().find(|loan| loan.channel.0 == id))
    }

    /// Every limit on the route that could prevent its cycle.
    fn limits(&self) -> Vec<Limit> {
        let failures = self.planner.failures.limits_sat(self.now_s);
        let mut limits = Vec::new();
        for arc in self.directions() {
            let member = self.network.sender(arc);
            let channel = ChannelId(self.network.arc(arc).id);
            let mut kinds = policy_limits(self.network.arc(arc));

            let sends = self.cycle.arcs.contains(&arc);
            let loan = self.loan(self.request.lending.get(&member), arc);
            let sat = loan.map_or(0, |loan| if sends { loan.send_sat } else { loan.receive_sat });
            kinds.push((sat < self.cycle.sat).then_some(LimitKind::Band { channel, sat }));

            if sends {
                let has_failed = failures.contains_key(&self.network.side(arc));
                let participation = self.request.participation.get(&member);
                let summary = self.request.offers.get(&member);
                kinds.extend([
                    has_failed.then_some(LimitKind::Failure { channel }),
                    participation.filter(|own| own.opens_only()).map(|_| LimitKind::OpensOnly),
                    summary.map(|summary| LimitKind::MinAmount { sat: summary.min_amount_sat }),
                ]);
            }
            limits.extend(kinds.into_iter().flatten().map(|kind| Limit { member, kind }));
        }
        limits.extend(self.credit_limit());
        limits
    }

    /// The credit limit of the party that has the most credit left for all others. A debtor's own
    /// limit counts too, so lifting this one lifts all credits.
    fn credit_limit(&self) -> Option<Limit> {
        let parties: Vec<NodeKey> =
            self.cycle.arcs.iter().map(|arc| self.network.sender(*arc)).collect();
        let left = |member: &NodeKey| {
            let credit = self.request.offers.get(member)?.credit.as_ref()?;
            let left_sat = parties.iter().map(|debtor| credit.for_member_sat(*debtor)).min()?;
            Some((left_sat, credit.per_member_sat, *member))
        };
        let (left_sat, limit_sat, member) = parties.iter().filter_map(left).max()?;
        Some(Limit { member, kind: LimitKind::Credit { left_sat, limit_sat } })
    }

    /// The planner's input, reduced to the route's parties, and with the `lifted` limits removed.
    fn relaxed_request(&self, lifted: &[Limit]) -> PlanRequest {
        let has_credit = lifted.iter().any(|limit| matches!(limit.kind, LimitKind::Credit { .. }));
        let mut relaxed = PlanRequest::default();
        let mut loans = BTreeMap::<NodeKey, Vec<Loan>>::new();
        for arc in self.directions() {
            let member = self.network.sender(arc);
            let id = ChannelId(self.network.arc(arc).id);
            let own = || lifted.iter().filter(|limit| limit.member == member).map(|own| own.kind);

            let is_wide =
                own().any(|kind| matches!(kind, LimitKind::Band { channel, .. } if channel == id));
            let lending = match is_wide {
                true => self.wide.members.get(&member).copied(),
                false => self.request.lending.get(&member),
            };
            loans.entry(member).or_default().extend(self.loan(lending, arc));

            let Some(mut summary) = self.request.offers.get(&member).cloned() else { continue };
            if own().any(|kind| matches!(kind, LimitKind::MinAmount { .. })) {
                summary.min_amount_sat = 1;
            }
            if let Some(credit) = summary.credit.as_mut().filter(|_| has_credit) {
                *credit = Credit::default();
                credit.per_member_sat = HOP_MSAT / 1_000;
                credit.total_sat = HOP_MSAT / 1_000;
            }
            relaxed.offers.insert(member, summary);

            if let Some(published) = self.request.participation.get(&member) {
                let forwards = own().any(|kind| kind == LimitKind::OpensOnly);
                let opens_only = published.opens_only() && !forwards;
                let epoch = 0;
                let requests = published.requests().iter().copied();
                let kept = Participation::new(epoch, opens_only, requests);
                relaxed.participation.extend(kept.map(|kept| (member, kept)));
            }
        }

        for (member, loans) in loans {
            relaxed.lending.insert(member, assumed_lending(loans));
        }
        relaxed
    }

    /// Whether the planner finds a cycle of at least `min_sat` on the route, with these limits
    /// lifted.
    fn carries(&mut self, min_sat: u64, lifted: &[Limit]) -> bool {
        for arc in self.directions() {
            let member = self.network.sender(arc);
            let published = self.planner.network.arc(arc);
            let mut policy = published.policy;
            for limit in lifted.iter().filter(|limit| limit.member == member) {
                limit.kind.lift(ChannelId(published.id), &mut policy);
            }
            if self.network.arc(arc).policy != policy {
                self.network.correct(self.network.side(arc), policy);
            }
        }

        let request = self.relaxed_request(lifted);
        let circle = Circle::of(&request.lending);
        let offers = circle.offers(&request.offers);
        let avoid = BTreeSet::new();
        let mut market =
            Market::new(self.planner, &self.network, &offers, &avoid, NO_ENTROPY, self.now_s);
        market.limits_sat.retain(|arc, _| {
            let kind = LimitKind::Failure { channel: ChannelId(self.network.arc(*arc).id) };
            !lifted.contains(&Limit { member: self.network.sender(*arc), kind })
        });
        market.follow_lenders(&request);
        market.lend_within(&circle);

        // A member whose loans are empty would be paid like a non-member.
        let are_parties = self.cycle.arcs.iter().all(|arc| market.is_between_members(*arc));
        let best = terms::best(&market, self.cycle);
        are_parties && best.is_ok_and(|priced| priced.cycle.amount_msat() / 1_000 >= min_sat)
    }
}
