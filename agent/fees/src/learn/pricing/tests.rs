//! Properties of the demand model and the learner, on nodes that are drawn from a seed.

use super::*;
use crate::learn::DAY_S;
use crate::learn::demand::RatePeriod;
use crate::learn::span::{Forward, Sample, Span};
use crate::learn::traffic::{ChannelState, DemandModel, RecordedHistory, Records, Transfer};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const NOW_S: i64 = 100 * DAY_S;
const CAPACITY_SAT: u64 = 3_000_000;

/// The values that a channel is drawn from.
struct Family {
    capacities_sat: &'static [u64],
    rates_ppm: &'static [u32],
    payments: &'static [usize],
    amounts_msat: &'static [u64],
}

const ORDINARY: Family = Family {
    capacities_sat: &[CAPACITY_SAT],
    rates_ppm: &[200, 400, 900],
    payments: &[0, 2, 8, 40],
    amounts_msat: &[30_000_000, 150_000_000],
};
const IDLE: Family = Family { payments: &[0], ..ORDINARY };
const EXTREME: Family = Family {
    capacities_sat: &[0, 1, CAPACITY_SAT, 2_100_000_000_000_000],
    rates_ppm: &[0, 1, 400, u32::MAX],
    payments: &[0, 0, 1, 40],
    amounts_msat: &[0, 1, 50_000_000, u64::MAX],
};

fn one_of<T: Copy>(rng: &mut ChaCha8Rng, values: &[T]) -> T {
    *values.choose(rng).unwrap()
}

#[derive(Default)]
struct TestNode {
    channels: Vec<ChannelState>,
    anchors: Vec<Anchor>,
    history: RecordedHistory,
}

impl TestNode {
    fn draw(rng: &mut ChaCha8Rng, family: &Family, channels: usize) -> Self {
        let mut node = Self::default();
        (0..channels).for_each(|_| node.add(rng, family));
        node
    }

    /// The channel is empty, balanced or full, and old or new.
    fn add(&mut self, rng: &mut ChaCha8Rng, family: &Family) {
        let capacity_sat = one_of(rng, family.capacities_sat);
        let local_sat = one_of(rng, &[0, capacity_sat / 2, capacity_sat]);
        let mut state = ChannelState::new(self.channels.len() as u64, capacity_sat, local_sat);
        let opened_s = one_of(rng, &[0, 0, 80 * DAY_S, NOW_S]);
        state.opened_s = Some(opened_s);
        let mut transfers = || {
            let count = one_of(rng, family.payments);
            let transfer = |_| Transfer {
                at_s: rng.random_range(opened_s..=NOW_S),
                amount_msat: one_of(rng, family.amounts_msat),
            };
            let mut transfers: Vec<Transfer> = (0..count).map(transfer).collect();
            transfers.sort_by_key(|transfer| transfer.at_s);
            transfers
        };
        let sale = |Transfer { at_s, amount_msat }| Forward {
            at_s,
            amount_msat,
            fee_msat: amount_msat / 2_500,
        };
        let mut records = Records {
            outgoing: transfers().into_iter().map(sale).collect(),
            incoming: transfers(),
            failed: transfers(),
            ..Records::default()
        };
        for from_s in [opened_s, opened_s.midpoint(NOW_S)] {
            let span = Span { from_s, to_s: NOW_S };
            records.rates.push(RatePeriod { span, fee_ppm: one_of(rng, family.rates_ppm) });
            records.samples.push(Sample {
                at_s: from_s,
                outbound_msat: local_sat * 1_000,
                active: true,
            });
        }
        self.anchors.push(Anchor::new(records.rates[0].fee_ppm, local_sat, capacity_sat));
        self.history.channels.insert(state.id, records);
        self.channels.push(state);
    }

    fn demand(&self) -> NodeDemand {
        let Ok(demand) = DemandModel::default().estimate(&self.channels, &self.history, NOW_S);
        demand
    }

    fn peers<'a>(&self, demand: &'a NodeDemand, anchor_kind: AnchorKind) -> Vec<Peer<'a>> {
        let peer = |(id, anchor): (u64, &Anchor)| Peer {
            channels: vec![AnchoredChannel {
                demand: demand.channel(id).unwrap(),
                anchor: *anchor,
            }],
            anchor_kind,
            min_ppm: 0,
            replacement_ppm: None,
        };
        (0..).zip(&self.anchors).map(peer).collect()
    }

    fn curves(&self, anchor_kind: AnchorKind) -> Result<Vec<RateCurve>, NotFinite> {
        let demand = self.demand();
        rate_curves(&self.peers(&demand, anchor_kind), &demand, &Tuning::default())
            .into_iter()
            .collect()
    }
}

#[test]
fn every_demand_is_finite_and_every_curve_falls_with_the_balance() {
    for seed in 0..400 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let family = one_of(rng, &[&ORDINARY, &EXTREME, &EXTREME, &IDLE]);
        let node = TestNode::draw(rng, family, seed as usize % 7);
        let demand = node.demand();
        assert!(
            node.channels.iter().all(|state| demand.channel(state.id).unwrap().is_finite()),
            "seed {seed}"
        );
        let kind = one_of(rng, &[AnchorKind::Operator, AnchorKind::Usual, AnchorKind::Market]);
        for curve in node.curves(kind).unwrap_or_else(|_| panic!("seed {seed}")) {
            let rates = (0..=20)
                .rev()
                .map(|step| curve.ppm_at(curve.capacity_sat * f64::from(step) / 20.0));
            assert!(rates.is_sorted(), "seed {seed}: {curve:?}");
            assert!((200..=800).contains(&curve.next_ppm(400, &(0..=u32::MAX))), "seed {seed}");
        }
    }
}

#[test]
fn an_idle_channel_hardly_changes_the_rates_of_the_others() {
    let mut changes = Vec::new();
    for seed in 0..60 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut node = TestNode::draw(rng, &ORDINARY, 30);
        let before = node.curves(AnchorKind::Operator).unwrap();
        node.add(rng, &IDLE);
        let after = node.curves(AnchorKind::Operator).unwrap();
        assert!(after.iter().any(|curve| curve.learned_factor != 1.0), "seed {seed}");
        let log_ppm = |curve: &RateCurve| curve.ppm_at(curve.local_sat).ln();
        changes.extend(
            before.iter().zip(&after).map(|(old, new)| (log_ppm(new) - log_ppm(old)).abs()),
        );
    }
    changes.sort_by(f64::total_cmp);
    assert!(changes[changes.len() * 99 / 100] < 0.01);

    // A near tie may tip to the next class of rates, which is less than the smallest change sent.
    assert!(changes[changes.len() - 1] < 0.15);
}

#[test]
fn a_peer_whose_demand_is_not_finite_has_no_curve_and_does_not_affect_the_others() {
    let node = TestNode::draw(&mut ChaCha8Rng::seed_from_u64(1), &ORDINARY, 10);
    let demand = node.demand();
    let mut broken = ChannelDemand::default();
    broken.outgoing.burst_sat = f64::NAN;
    let mut peers = node.peers(&demand, AnchorKind::Operator);
    let mut expected = rate_curves(&peers, &demand, &Tuning::default());
    let channels = vec![AnchoredChannel { demand: &broken, anchor: node.anchors[0] }];
    peers.push(Peer { channels, ..peers[0].clone() });
    expected.push(Err(NotFinite));
    assert_eq!(rate_curves(&peers, &demand, &Tuning::default()), expected);
}
