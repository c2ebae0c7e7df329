//! Groups of agents beside real lnd nodes, formed and run by the commands that operators type.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod balance;
mod breakpoints;
#[path = "../common/mod.rs"]
mod common;
mod crashes;
mod cycles;
mod dashboard;
mod harness;
mod leaving;
mod library;
mod links;
mod listed;
mod membership;
mod mixed_nodes;
mod onchain;
mod own_payments;
mod prices;
mod private;
mod proxy;
mod reinstall;
mod released;
mod requests;
mod rings;
mod shop;
mod soak;
mod spending;
mod statement;
mod tutorial;
mod upgrade;
