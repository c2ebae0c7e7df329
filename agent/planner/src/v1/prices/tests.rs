//! What the price rounds promise whatever is lost and whoever lies: offers within what channels
//! can move, nobody's wealth changed, nothing above the optimum; and that they come near it.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use proptest::prelude::*;

use super::*;
use crate::circulation::solve;

/// A generator good enough for drawing small networks.
struct Draws(u64);

impl Draws {
    fn below(&mut self, end: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }

    /// Below a power of two that is drawn first: from 2^`bits`, `more` powers on.
    fn spread(&mut self, bits: u64, more: u64) -> u64 {
        let end = 1 << (bits + self.below(more));
        self.below(end)
    }
}

/// Loses a third of the messages, and a third of the nodes idle.
impl Delivery for Draws {
    fn arrives(&mut self, _round: u32, _from: u32, _to: u32) -> bool {
        self.below(3) > 0
    }

    fn acts(&mut self, _round: u32, _node: u32) -> bool {
        self.below(3) > 0
    }
}

fn limits() -> Limits {
    Limits { max_hops: 20, min_amount_msat: 1, max_cycles: usize::MAX }
}

/// Random channels with values over four decades; every third with the arcs of a helper.
fn drawn(seed: u64, nodes: u32, channels: usize) -> Vec<ResidualArc> {
    let draws = &mut Draws(seed);
    let mut arcs = Vec::new();
    for label in 0..channels as u64 {
        let tail = draws.below(u64::from(nodes)) as u32;
        let head = (tail + 1 + draws.below(u64::from(nodes) - 1) as u32) % nodes;
        let capacity_msat = 1 + draws.spread(8, 12);
        let value_ppm = 1 + draws.spread(4, 14) as i64;
        let arc = ResidualArc { tail, head, capacity_msat, value_ppm, label };
        arcs.push(arc);
        if label % 3 == 0 {
            arcs.push(ResidualArc { value_ppm: -value_ppm, ..arc });
            let (tail, head) = (head, tail);
            arcs.push(ResidualArc { tail, head, value_ppm: -value_ppm, ..arc });
        }
    }
    arcs
}

fn optimum(nodes: u32, arcs: &[ResidualArc]) -> i128 {
    solve(nodes, arcs, &vec![Score::ZERO; arcs.len()]).unwrap().objective
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn in_any_weather_offers_are_within_demands_and_wealth_is_kept(
        seed in any::<u64>(), nodes in 3u32..20, channels in 3usize..60, rounds in 0u32..30,
    ) {
        let arcs = drawn(seed, nodes, channels);
        let network = PriceNetwork::new(nodes, &arcs).unwrap();
        let agreed = network.run(&Rounds::of(rounds), &mut Draws(seed ^ 1));
        for (arc, offer) in arcs.iter().zip(&agreed.offers_msat) {
            prop_assert!(*offer <= arc.capacity_msat);
        }
        let stripped = network.strip(&agreed.offers_msat, 1, &limits()).unwrap();
        for settled in [network.settle(&agreed.offers_msat, 1, &limits()).unwrap(), stripped] {
            let mut gained = vec![0i128; nodes as usize];
            for ((arc, moved), offer) in
                arcs.iter().zip(&settled.moved_msat).zip(&agreed.offers_msat)
            {
                prop_assert!(moved <= offer);
                gained[arc.tail as usize] -= i128::from(*moved);
                gained[arc.head as usize] += i128::from(*moved);
            }
            prop_assert!(gained.iter().all(|gain| *gain == 0));
            prop_assert!(settled.cycles.iter().all(|cycle| (2..=20).contains(&cycle.arcs.len())));
            prop_assert!(settled.value.unwrap() <= optimum(nodes, &arcs));
        }
    }

    #[test]
    fn any_potentials_bound_the_optimum(seed in any::<u64>(), rounds in 0u32..30) {
        let arcs = drawn(seed, 10, 40);
        let network = PriceNetwork::new(10, &arcs).unwrap();
        let agreed = network.run(&Rounds::of(rounds), &mut Lossless);
        prop_assert!(network.bound(&agreed.potentials).unwrap() >= optimum(10, &arcs));
    }

    #[test]
    fn a_full_step_to_balance_leaves_a_node_no_inflow_that_it_could_avoid(
        seed in any::<u64>(), count in 1usize..12,
    ) {
        let draws = &mut Draws(seed);
        let ends: Vec<End> = (0u32..)
            .take(count)
            .map(|neighbour| End {
                neighbour,
                pays: draws.below(2) == 0,
                capacity_msat: 1 + draws.spread(10, 25),
                value_ppm: 1_000 + draws.spread(11, 20) as i64,
            })
            .collect();
        let mut near = || draws.below(1 << 36) as i64 - (1 << 35);
        let heard: Vec<i64> = ends.iter().map(|_| near()).collect();
        let mut node = NodePrices::new(ends.clone(), 0, heard, Precision::Exact);
        let rule = Rule::plain(ONE / 2, Aim::Balance, ONE, Momentum::None);
        node.step(&rule, &vec![None; count]);
        let sum = |pays: bool, flow: &dyn Fn(&End) -> u64| -> i128 {
            ends.iter().filter(|end| end.pays == pays).map(|end| i128::from(flow(end))).sum()
        };
        let flow = |end: &End| node.flow_msat(end, &rule);
        let inflow = sum(false, &flow) - sum(true, &flow);
        let total: i128 = ends.iter().map(|end| i128::from(end.capacity_msat)).sum();
        // Potentials are whole numbers: the inflow is off by what one of them changes.
        let one = ends.iter().map(|end| end.capacity_msat / (end.value_ppm as u64 * 128) + 1);
        let slack = i128::from(one.sum::<u64>()) + (total >> 28) + 2;
        prop_assert!(inflow.abs() <= slack, "inflow {inflow}, slack {slack}, seed {seed}");
    }
}

#[test]
fn both_ends_of_a_channel_come_to_the_same_flow() {
    for seed in 0..20 {
        let arcs = drawn(seed, 8, 30);
        let network = PriceNetwork::new(8, &arcs).unwrap();
        for precision in [Precision::Exact, Precision::TwoBytes] {
            let rounds = Rounds { precision, offer: ONE, ..Rounds::of(25) };
            let agreed = network.run(&rounds, &mut Lossless);
            let rule = *rounds.schedule.rule(24);
            for (place, said) in network.places.iter().zip(&agreed.potentials) {
                let heard = place.neighbours.iter();
                let heard = heard.map(|&(other, _)| agreed.potentials[other as usize]).collect();
                let node = NodePrices::new(place.ends.clone(), *said, heard, precision);
                for (end, &arc) in place.ends.iter().zip(&place.arcs) {
                    let agreed = agreed.offers_msat[arc as usize];
                    assert_eq!(node.flow_msat(end, &rule), agreed, "seed {seed} arc {arc}");
                }
            }
        }
    }
}

#[test]
fn a_triangle_of_widely_different_channels_moves_all_it_can() {
    let arc = |tail, head, capacity_msat, value_ppm, label| ResidualArc {
        tail,
        head,
        capacity_msat,
        value_ppm,
        label,
    };
    let arcs = [
        arc(0, 1, 1_000_000, 1_000_000, 0),
        arc(1, 2, 1_000_000_000, 1_000, 1),
        arc(2, 0, 40_000_000_000, 25, 2),
    ];
    let network = PriceNetwork::new(3, &arcs).unwrap();
    let agreed = network.run(&Rounds::of(20), &mut Lossless);
    let settled = network.settle(&agreed.offers_msat, 1, &limits()).unwrap();
    assert_eq!(settled.moved_msat, [1_000_000; 3]);
    assert_eq!((agreed.messages, agreed.bytes), (20 * 6, 20 * 6 * 8));
}

#[test]
fn a_channel_at_its_target_lends_to_neighbours_that_gain_more() {
    let arc = |tail, head, value_ppm, label| ResidualArc {
        tail,
        head,
        capacity_msat: 1_000,
        value_ppm,
        label,
    };
    let wanting = [arc(0, 1, 9_000, 0), arc(1, 2, 9_000, 1)];
    let helped: Vec<_> = wanting.iter().copied().chain([arc(2, 0, -1_000, 2)]).collect();
    for (arcs, moved) in [(&wanting[..], 0), (&helped[..], 1_000)] {
        let network = PriceNetwork::new(3, arcs).unwrap();
        let agreed = network.run(&Rounds::of(40), &mut Lossless);
        let settled = network.settle(&agreed.offers_msat, 1, &limits()).unwrap();
        assert!(settled.moved_msat.iter().all(|found| *found == moved), "{settled:?}");
    }
}

#[test]
fn where_values_count_relative_skew_thirty_rounds_come_near_the_optimum_also_in_bad_weather() {
    for seed in 0..5 {
        let mut arcs = drawn(seed, 60, 300);
        arcs.retain(|arc| arc.value_ppm > 0);
        for arc in &mut arcs {
            arc.value_ppm = 1 + (1 << 30) / arc.capacity_msat as i64;
        }
        let network = PriceNetwork::new(60, &arcs).unwrap();
        let best = optimum(60, &arcs);
        let value = |agreed: Agreed| {
            network.settle(&agreed.offers_msat, 1, &limits()).unwrap().value.unwrap()
        };
        let calm = value(network.run(&Rounds::of(30), &mut Lossless));
        let stormy = value(network.run(&Rounds::of(60), &mut Draws(seed)));
        assert!(calm * 10 >= best * 9, "seed {seed}: {calm} of {best}");
        assert!(stormy * 10 >= best * 9, "seed {seed}: {stormy} of {best} with losses");
    }
}

#[test]
fn a_schedule_by_classes_is_written_and_read_as_integers() {
    let mut rule = Rule::plain(ONE, Aim::Gradient, ONE / 4, Momentum::Fixed(900));
    rule.step_by_degree[2] = 2 * ONE;
    rule.span_by_value[1] = ONE / 2;
    assert_eq!(
        [1, 3, 4, 7, 8, 4_000].map(|degree| rule.step_of(degree)),
        [256, 256, 512, 512, 256, 256]
    );
    assert_eq!(
        [255, 4_096, 65_535, 65_536, -5_000].map(|value| rule.span_of(value)),
        [1_024, 512, 512, 1_024, 512]
    );
    let schedule = Schedule::new(vec![rule; 2], Rule::plain(1, Aim::Balance, 1, Momentum::None));
    assert_eq!((schedule.rule(1), schedule.rule(2).span), (&rule, 1));
}

#[test]
fn arcs_that_cannot_be_are_refused_by_number() {
    let arc = |tail, head, capacity_msat, value_ppm| ResidualArc {
        tail,
        head,
        capacity_msat,
        value_ppm,
        label: 0,
    };
    let good = arc(0, 1, 1, 1);
    let refused = |bad| PriceNetwork::new(2, &[good, bad]).map(|_| ());
    for ends in [arc(0, 0, 1, 1), arc(0, 2, 1, 1)] {
        assert_eq!(refused(ends), Err(PriceError::Ends { arc: 1, nodes: 2 }));
    }
    for range in [arc(0, 1, u64::MAX, 1), arc(0, 1, 1, i64::MIN)] {
        assert_eq!(refused(range), Err(PriceError::Range { arc: 1 }));
    }
}
