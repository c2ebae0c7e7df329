//! Forecasts the demand for payments in each direction between two members. The forecast weights a
//! cycle's score (L12).
//!
//! It depends only on the graph's capacities, and on the counts of forwarded payments that members
//! publish each epoch. So no cycle changes it.

use crate::group::network::Network;
use crate::group::{CyclePlanner, Prior};
use debal_learn::gnn::demand::{DemandGnn, from_counts};
use debal_learn::gnn::{Channel, Graph};
use debal_protocol::cycles::PlanRequest;
use debal_protocol::cycles::demand::Forecaster;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The weight of a direction without forecast demand. It is above zero because the counts omit the
/// members' own payments.
const LEAST_WEIGHT: f64 = 0.25;
/// The highest weight of a direction, which also limits the effect of a false count.
pub(crate) const HIGHEST_WEIGHT: f64 = 16.0;

static MODEL: LazyLock<Option<DemandGnn>> = LazyLock::new(|| DemandGnn::shipped().ok());

/// A sender and a receiver, by their numbers in the network.
type Direction = (u32, u32);

pub(crate) struct Forecast {
    pub(crate) source: Forecaster,
    weights: BTreeMap<Direction, f64>,
}

/// The forecast in which every direction has a weight of one.
pub(crate) static UNIFORM: Forecast =
    Forecast { source: Forecaster::Uniform, weights: BTreeMap::new() };

impl Forecast {
    pub(crate) fn weight(&self, from: u32, to: u32) -> f64 {
        self.weights.get(&(from, to)).copied().unwrap_or(1.0)
    }
}

/// The channels between `members`, with parallel ones merged. `members` must be sorted, and the
/// result numbers each node by its position in it.
fn members_graph(network: &Network, members: &[u32]) -> Option<Graph> {
    let mut capacities_sat = BTreeMap::<[u32; 2], u64>::new();
    for (position, member) in members.iter().enumerate() {
        for arc in network.graph.entering(*member).iter().map(|arc| network.arc(*arc)) {
            if let Ok(peer) = members[..position].binary_search(&arc.from) {
                let sum = capacities_sat.entry([peer as u32, position as u32]).or_default();
                *sum = sum.saturating_add(arc.capacity_sat);
            }
        }
    }

    let channels = capacities_sat.into_iter().map(|(ends, sat)| Channel {
        ends,
        capacity_msat: sat.saturating_mul(1_000),
        fees: [None; 2],
    });
    Graph::new(members.len() as u32, channels.collect()).ok()
}

impl CyclePlanner {
    /// Predicts each direction's weight from the published counts of forwards. Without any counted
    /// payment, every direction has the same weight.
    pub(crate) fn forecast(&self, request: &PlanRequest) -> Forecast {
        let uniform = Forecast { source: Forecaster::Uniform, weights: BTreeMap::new() };
        let by_prior =
            if self.prior == Prior::Model { Forecaster::Gnn } else { Forecaster::Counts };
        let wanted = self.scoring.forecaster.unwrap_or(by_prior);
        let published = self.exact_counts().unwrap_or_else(|| self.trusted_counts(request));
        let has_payments = published.values().any(|payments| *payments > 0);
        if wanted == Forecaster::Uniform || !has_payments {
            return uniform;
        }

        let mut members: Vec<u32> =
            request.members.iter().filter_map(|member| self.network.node(*member)).collect();
        members.sort_unstable();
        let Some(graph) = members_graph(&self.network, &members) else { return uniform };
        let directions =
            (0..graph.arcs()).map(|arc| (members[graph.tail(arc)], members[graph.head(arc)]));
        let counts: Vec<Option<u32>> =
            directions.clone().map(|direction| published.get(&direction).copied()).collect();

        let model = self.scoring.demand_model.as_ref().or_else(|| MODEL.as_ref());
        let model = model.filter(|_| wanted == Forecaster::Gnn);
        let predicted = model.and_then(|model| model.predict(&graph, &counts).ok());
        let source = if predicted.is_some() { Forecaster::Gnn } else { Forecaster::Counts };
        let demands = predicted.unwrap_or_else(|| from_counts(&counts));

        let weight =
            |demand: f64| (LEAST_WEIGHT + (1.0 - LEAST_WEIGHT) * demand).min(HIGHEST_WEIGHT);
        Forecast { source, weights: directions.zip(demands.into_iter().map(weight)).collect() }
    }

    fn exact_counts(&self) -> Option<BTreeMap<Direction, u32>> {
        let forwards = self.scoring.exact_forwards.as_ref()?;
        let by_direction = forwards.iter().filter_map(|([sender, receiver], count)| {
            Some(((self.network.node(*sender)?, self.network.node(*receiver)?), *count))
        });
        Some(by_direction.collect())
    }

    /// The counts of forwards from our node and from the members that we trust. A member's count is
    /// accepted only for a direction that leaves that member.
    fn trusted_counts(&self, request: &PlanRequest) -> BTreeMap<Direction, u32> {
        let own = request.lending.get(&self.me);
        let mut payments = BTreeMap::new();

        for (member, published) in &request.forward_counts {
            let is_trusted = *member == self.me || own.is_some_and(|own| own.trusts(*member));
            let Some(node) = self.network.node(*member).filter(|_| is_trusted) else { continue };
            for forward in published.counts.iter() {
                if let Some(arc) = self.network.leaving_by(forward.channel, node) {
                    payments.insert((node, self.network.arc(arc).to), forward.count.payments());
                }
            }
        }
        payments
    }
}
