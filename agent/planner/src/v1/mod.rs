//! Version 1: its leader's plans and its price rounds.

pub mod action;
pub mod leader;
pub mod market;
pub mod prices;
mod values;
