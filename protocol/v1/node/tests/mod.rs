//! The node under virtual time: whole scenarios over a perfect or a cut network.
//!
//! The world here must stay small: faults, seeds and shrinking belong to the simulator.

mod ceilings;
mod channels;
mod cycles;
mod dishonest;
mod journal;
mod legs;
mod lightning;
mod market;
mod payments;
mod steer;
mod strays;
mod world;
