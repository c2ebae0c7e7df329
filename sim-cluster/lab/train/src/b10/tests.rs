//! B10 on a small generated graph.

use super::*;
use clap::Parser;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    options: Options,
}

fn measure(words: &str) -> Result<Report, Error> {
    run(&Line::parse_from(["b10"].into_iter().chain(words.split(' '))).options, &mut |_| true)
}

#[test]
fn a_group_gains_more_than_its_members_alone_and_less_than_the_exact_plan() {
    let network = Network::new(&generated(600).unwrap());
    let world = World::new(&network, Balances::Worn, Group::Invited, 25, 101);
    let Sample { alone, groups, exact } = sample(&world, &[Arm::Exact]).unwrap();
    let (together, [exact_alone, exact_joint]) = (&groups[&Arm::Together], exact.unwrap());
    let gains = [0.5 * exact_alone, alone.gain_sat(), together.gain_sat(), exact_joint];
    assert!(gains.is_sorted() && exact_alone < exact_joint, "{gains:?}");
    assert!(together.shared >= 10.0 && alone.shared == 0.0, "{together:?}");
    assert!(together.refused <= 0.05 * together.committed, "{together:?}");
    assert!(together.unpaid_sat < 0.01 * together.gain_sat(), "{together:?}");

    assert_eq!(arm::alone(world).gains_sat, alone.gains_sat);
}

#[test]
fn rows_name_their_group_and_tables_fit_80_columns() {
    let words = "--members 3 --groups strangers --balances half-drained --seeds 2 --first-seed 101 --arms cheaper-empty,alone-again";
    let report = measure(words).unwrap();
    let row = &serde_json::to_value(&report).unwrap()["rows"][0];
    assert_eq!((row["members"].as_u64(), row["group"].as_str()), (Some(3), Some("strangers")));
    assert!(row["gain_over_alone"].as_f64().unwrap() > 0.5, "{row}");
    assert!(row["worse_than_alone_control"].is_f64(), "{row}");
    assert!(report.to_string().lines().all(|line| line.chars().count() <= 80), "{report}");
    let small = Network::new(&debal_topology::embedded().unwrap()).check_size(20).unwrap_err();
    assert!(small.to_string().contains("too few for 20 members"), "{small}");
}
