//! Tests of the rules beyond the recorded vectors. They form one program, so that they are linked
//! once.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod advice;
mod examples;
mod fuzz;
mod needs;
mod relations;
mod states;
mod superset;
mod vectors;
mod worth;

use debal_fees::{Decision, NodeState, Options, Rules, evaluate};

/// Compiles rules that name no files.
pub fn rules(text: &str) -> Rules {
    let mut none = |name: &str| Err(format!("no file {name}"));
    Rules::compile(text, "rules", &mut none, Options::default()).unwrap()
}

/// The decisions of rules over a state.
pub fn decide(text: &str, state: &NodeState) -> Vec<Decision> {
    evaluate(&rules(text), state).decisions
}
