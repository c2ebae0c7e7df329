//! Runs the real planner for each member in each of its groups, on the channels that the member may
//! know. Only the ring scenario has planners, so in the market scenario these methods return `None`
//! or do nothing.

use super::channels::{CAPACITY_SAT, Channel, Channels};
use crate::forwarded::group::Seat;
use crate::forwarded::world::{World, key};
use debal_protocol::cycles::participant::{CheckedRoutes, Participant, Update};
use debal_protocol::cycles::private::{AgreedChannel, Forwarding};
use debal_protocol::cycles::{Cycle, FeePolicy, Plan, PlanRequest};
use debal_rebalance::engine::node::PublicGraph;
use debal_rebalance::group::{CyclePlanner, PrivateGraph};
use rand::RngExt;

/// The forwarding policy of a channel, which is the same for both ends.
pub(super) fn forwarding(channel: &Channel) -> Forwarding {
    let policy = FeePolicy {
        ppm: channel.fee_ppm,
        cltv_delta: 80,
        max_msat: CAPACITY_SAT * 1_000,
        ..FeePolicy::default()
    };
    Forwarding { id: channel.id.0, policy, ..Forwarding::default() }
}

/// The public channels, and the private ones that are shared with a participant's group.
fn graph(channels: &Channels, participant: &Participant) -> PublicGraph {
    let mut known = participant.private_channels().agreed.clone();
    for channel in channels.all.iter().filter(|channel| channel.name.is_none()) {
        let public = AgreedChannel {
            name: channel.id,
            capacity_sat: CAPACITY_SAT,
            ends: channel.ends.map(key),
            forwarding: [forwarding(channel); 2],
        };
        known.insert(channel.id, public);
    }

    let edges = PrivateGraph { channels: known, ..PrivateGraph::default() }.edges().collect();
    PublicGraph { edges, ..PublicGraph::default() }
}

impl World {
    /// A member's planner for one group, which is created on first use. `None` in the market.
    fn planner(&mut self, seat: Seat) -> Option<&mut CyclePlanner> {
        let now_ms = self.clock_ms(seat.member);
        let rings = self.rings.as_mut()?;
        let planner = rings.planners.entry(seat).or_insert_with(|| {
            let mut planner = CyclePlanner::new(key(seat.member), None);
            let graph = graph(&rings.channels, &self.memberships[&seat].participant);
            planner.set_graph(&graph, now_ms / 1_000);
            planner
        });

        planner.set_stuck_cycles(self.agents[seat.member].member.stuck_cycles(now_ms));
        Some(planner)
    }

    pub(in crate::forwarded) fn learn(&mut self, seat: Seat, update: Update) {
        let now_s = self.clock_ms(seat.member) / 1_000;
        let Some(planner) = self.planner(seat) else { return };

        match update {
            Update::Summary { member, summary } => planner.learn_summary(member, &summary, now_s),
            Update::Refresh { member, summary } => planner.learn_balances(member, &summary, now_s),
            Update::Outcome { cycle, outcome } => planner.learn_outcome(&cycle, &outcome, now_s),
            Update::RefusedChannels { opener, refused } => {
                for channel in refused.channels() {
                    planner.learn_refused_channel(opener, *channel, now_s);
                }
            }
            Update::PrivateChannels => {
                let Some(rings) = &mut self.rings else { return };
                let graph = graph(&rings.channels, &self.memberships[&seat].participant);
                rings.planners.entry(seat).and_modify(|planner| planner.set_graph(&graph, now_s));
            }
            // This update only feeds the status.
            Update::Loans { .. } => {}
        }
    }

    pub(in crate::forwarded) fn plan_with_planner(
        &mut self,
        seat: Seat,
        request: &PlanRequest,
    ) -> Option<Vec<Cycle>> {
        let now_s = self.clock_ms(seat.member) / 1_000;
        let entropy = self.rng.random();
        let cycles = self.planner(seat)?.plan_request(request, entropy, now_s);

        let PlanRequest { epoch, round, lending, .. } = request;
        self.narrate(
            seat.member,
            &format!(
                "group {}, epoch {epoch}, round {round}: {} cycles for {} lenders",
                seat.group,
                cycles.len(),
                lending.len()
            ),
        );
        Some(cycles)
    }

    pub(in crate::forwarded) fn check_with_planner(
        &mut self,
        seat: Seat,
        plan: &Plan,
    ) -> Option<CheckedRoutes> {
        let mut routes = CheckedRoutes::default();
        for (id, cycle) in plan.identified() {
            if cycle.parties[0].node != key(seat.member) {
                continue;
            }

            let hash = self.rng.random();
            // The result can be ignored: a refusal is also recorded in `routes`, and the simulated
            // payment does not need the returned hops.
            let _ = self.planner(seat)?.check_own_cycle(id, cycle, hash, &mut routes);
        }
        Some(routes)
    }
}
