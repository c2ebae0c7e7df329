//! What leaders plan their members take, on a small generated network of mixed channels.
//!
//! It must never assert how much is moved: that depends on who pays whom.

use debal_bench::graphs::Generator;
use debal_bench::refusals::{Options, measure};
use debal_bench::states::State;
use debal_topology::balances::StartingBalances;

#[test]
fn members_refuse_next_to_nothing_of_what_their_leaders_plan() {
    let graph = Generator::BarabasiAlbert.graph(20, 3).unwrap();
    let state = State::draw(&graph, StartingBalances::Uniform, 3).unwrap();
    let found = measure(&state, &Options { epochs: 4, payments: 100, price_ppm: 20, seed: 3 });
    assert_eq!(found.violations, Vec::<String>::new());
    assert!(found.planned >= 20 && found.committed >= 20, "{found:?}");
    assert!(found.percent() <= 5.0, "{found:?}");
}
