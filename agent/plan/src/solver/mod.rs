//! The planner's algorithms: exact integer optimisation for moving liquidity.
//!
//! No function here does IO, reads a clock, starts a thread or uses a source of randomness. Only
//! the search for fixed charges is steered by floating point, with operations that IEEE 754
//! defines to the last bit. A group's leader, the members that check it and the simulator get the
//! same result, to the last msat. Channels and nodes are dense `u32` indices, and the caller keeps
//! their names.
//!
//! Every module checks lengths, indices and magnitudes at its entry points, and its errors name the
//! invalid item. Inner code can therefore index slices directly.
//!
//! # Moving funds over a network
//!
//! Two hubs, a link that is cheap per unit and slow, and one with a flat fee:
//!
//! ```
//! use debal_plan::solver::exact::Decimal;
//! use debal_plan::solver::network::{Link, Network, NetworkDefinition, Place};
//! use debal_plan::solver::plan::{Certificate, Mode, Plan, Problem, solve, verify::verify};
//!
//! let place = |id: &str| Place { id: id.to_owned(), hub: None };
//! let link = |tag: &str, unit: &str, flat: &str, seconds: &str| Link {
//!     src: "north".to_owned(),
//!     dest: "south".to_owned(),
//!     variable_fee: Decimal::parse(unit).unwrap_or_default(),
//!     fixed_fee: Decimal::parse(flat).unwrap_or_default(),
//!     time_sec: Decimal::parse(seconds).unwrap_or_default(),
//!     tags: vec![tag.to_owned()],
//!     ..Link::default()
//! };
//! let definition = NetworkDefinition {
//!     places: vec![place("north"), place("south")],
//!     links: vec![link("slow", "0.01", "0", "1200"), link("quick", "0", "50", "30")],
//!     auto_intra: false,
//! };
//! let network: Network = definition.build()?;
//!
//! // 1,000 units from north to south, as cheaply as can be.
//! let (current, target) = (vec![1_000, 0], vec![Some(0), Some(1_000)]);
//! let problem = Problem::new(network, current, target, Vec::new(), Mode::Cheapest)?;
//! let plan: Plan = solve(&problem, &mut |_progress| true)?;
//! assert_eq!(plan.steps.len(), 1);
//! assert_eq!((plan.objective.to_string(), plan.proven_optimal), ("10".to_owned(), true));
//!
//! // The plan can be checked without the solver, and its certificate proves it optimal.
//! assert_eq!(verify(&problem, &plan.steps, Some(&plan.after), None)?, plan.objective);
//! let certificate = Certificate::of(&problem).ok_or("the figures overflow")?;
//! assert_eq!(certificate.bound(&problem), Some(plan.objective));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Modules
//!
//! | module | answers |
//! | --- | --- |
//! | [`network`] | which places and edges a definition means, and what is wrong with it |
//! | [`plan`] | the best plan for a problem, or what makes it infeasible |
//! | [`charge`] | the underlying problem: flows over links with fixed charges |
//! | [`schedule`] | in which order steps can be paid for |
//! | [`simplex`] | the cheapest integer flow that meets given supplies |
//! | [`circulation`] | the most valuable circulation of a residual graph, with a dual certificate |
//! | [`cycles`] | which short cycles carry that circulation |
//! | [`paths`] | the best payment paths between two nodes, or around one |
//! | [`score`] | what unreliability costs |

pub mod charge;
pub mod circulation;
mod convert;
pub mod cycles;
pub mod document;
pub mod exact;
mod linear;
pub mod network;
pub mod paths;
pub mod plan;
pub mod schedule;
pub mod score;
pub mod simplex;
