//! The gauges of every ring and group, with a `group` label. They are named `ring_*`, and are
//! separate from the `group_*` gauges, which cover only the oldest group: adding a label to those
//! would change the operators' sums and alerts.

use super::group::NetworkGauges;
use super::{Labels, Metrics};
use debal_liquidity::status::{NetworkStatus, RingState};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// One group at the time of a scrape.
pub(crate) struct RingSample {
    pub(crate) label: String,
    pub(crate) state: Option<RingState>,
    pub(crate) members: usize,
    pub(crate) members_online: usize,
    pub(crate) has_leader: bool,
    pub(crate) network: Option<NetworkStatus>,
}

#[derive(Default)]
pub(super) struct RingGauges {
    state: Family<Labels, Gauge>,
    members: Family<Labels, Gauge>,
    members_online: Family<Labels, Gauge>,
    has_leader: Family<Labels, Gauge>,
    network: NetworkGauges,
}

impl RingGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        for (name, help, family) in [
            ("ring_state", "1 for the verdict: forming, working or blocked", &self.state),
            ("ring_members", "Nodes on the roster; 0 until the group has formed", &self.members),
            ("ring_members_online", "Those that are online, with this node", &self.members_online),
            ("ring_has_leader", "Whether this epoch has a leader", &self.has_leader),
        ] {
            registry.register(name, help, family.clone());
        }
        self.network.register("ring", registry);
    }
}

impl Metrics {
    pub(crate) fn observe_rings(&self, samples: &[RingSample]) {
        let RingGauges { state, members, members_online, has_leader, network } = &self.rings;
        [state, members, members_online, has_leader].into_iter().for_each(Family::clear);
        network.clear();

        let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        for sample in samples {
            let labels = vec![("group", sample.label.clone())];
            members.get_or_create(&labels).set(count(sample.members));
            members_online.get_or_create(&labels).set(count(sample.members_online));
            has_leader.get_or_create(&labels).set(sample.has_leader.into());
            if let Some(current) = sample.state {
                for one in [RingState::Forming, RingState::Working, RingState::Blocked] {
                    let labels = [labels.as_slice(), &[("state", one.name().to_owned())]].concat();
                    state.get_or_create(&labels).set((one == current).into());
                }
            }
            if let Some(status) = &sample.network {
                network.observe(&labels, status);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_ring_has_its_series_until_it_ends() {
        let sample = |label: &str, imbalance_ppm| RingSample {
            label: label.to_owned(),
            state: Some(RingState::Blocked),
            members: 3,
            members_online: 2,
            has_leader: true,
            network: Some(NetworkStatus { imbalance_ppm, ..NetworkStatus::default() }),
        };
        let metrics = Metrics::default();
        metrics.observe_rings(&[sample("north", 7), sample("south", 9)]);
        assert!(metrics.text().contains("debal_ring_imbalance_ppm{group=\"south\"} 9\n"));
        assert!(metrics.text().contains("{group=\"south\",state=\"blocked\"} 1\n"));

        metrics.observe_rings(&[sample("north", 7)]);
        assert!(!metrics.text().contains("south"));
    }
}
