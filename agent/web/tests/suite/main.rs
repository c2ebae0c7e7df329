//! The dashboard, its server and its notifications.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod browser;
mod chrome;
mod fake;
mod grafana;
mod network;
mod secure;
mod server;
