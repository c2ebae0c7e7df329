//! Decides a node's fees from a rule file and a recorded state, without IO.
//!
//! Start with [`Rules::compile`], and pass the result and a [`NodeState`] to [`evaluate`]. Each
//! decision is data with its reasons, and `debal-fees-manager` sends it. A channel whose rule has
//! an error is never changed. charge-lnd's files run unchanged; our keys only add to them.
//!
//! The private modules form a pipeline. `ini` and `rules` parse and compile a file, `criteria` and
//! `select` find a channel's section, `strategy` proposes its fees, and `change` turns those into
//! an update. [`explain()`] and [`lint()`] report on the result.
//!
//! [`learn`] models each channel's demand, and [`learned`] turns that model into rates. [`worth`]
//! values a rebalance at the rules' rates, and [`announced`] has the rule for lowering a depleted
//! channel's `max_htlc`. `DESIGN.md` explains the design, and `docs/guide/fee-rules.md` lists every
//! key.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod advice;
pub mod announced;
mod answer;
mod breaker;
mod change;
mod criteria;
mod decision;
pub mod demand;
mod evaluate;
mod explain;
mod facts;
mod fault;
mod flags;
mod held;
pub mod ids;
mod ini;
mod interpolate;
pub mod learn;
pub mod learned;
mod learning_start;
pub mod limits;
mod lint;
mod names;
mod needs;
mod number;
mod rules;
pub mod scid;
mod select;
mod splices;
pub mod state;
mod strategy;
pub mod worth;

pub use advice::SectionTerms;
pub use advice::{Advice, AdviceRequest, Adviser};
pub use answer::{Answer, ChannelAnswer, Run, RunError, answer};
pub use answer::{NodeHistory, answer_with_history, invalid_value};
pub use breaker::BreakerChange;
pub use criteria::{Dialect, ReadFile};
pub use decision::{
    ChannelError, Decision, ErrorKind, PolicyUpdate, Safety, Status, Target, Warning,
};
pub use evaluate::{Evaluation, evaluate, evaluate_advised};
pub use explain::{Explanation, Step, explain};
pub use fault::{Fault, Place};
pub use flags::{FlagError, Flags};
pub use lint::{Finding, Severity, lint, lint_state};
pub use names::{Kind, Origin, Property, Strategy};
pub use needs::Needs;
pub use rules::{Options, Rules};
pub use state::{NodeState, StateError};
