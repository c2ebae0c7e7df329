//! Compares the planner with independent oracles on random instances. `DEBAL_CASES` sets their
//! number, and `DEBAL_SEED` their seed.
mod channels;
mod charge;
mod circulation;
mod graphs;
mod judge;
mod lightning;
mod paths;
mod simplex;
mod warm;
