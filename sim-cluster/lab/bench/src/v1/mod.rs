//! Version 1: experiments B1 to B5, and its members' refusals.

pub mod b1;
pub mod b2;
pub mod b3;
pub mod b4;
pub mod b5;
pub mod clock;
pub mod measures;
pub(crate) mod methods;
pub mod refusals;
