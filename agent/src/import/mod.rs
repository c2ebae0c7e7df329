//! `debal import`: what other rebalancers were set to, as `debal.toml` and `debal rebalance`.
//!
//! Each reader knows one tool's own names. A setting is never dropped in silence: it is kept, or it
//! is listed with what is done instead. The result is never more permissive than its source: a
//! limit that cannot be carried over keeps the command from running. Nothing here talks to a node,
//! and no file that exists is written over unless that was asked for.
//!
//! | module | reads |
//! | --- | --- |
//! | `regolancer` | its TOML, its JSON, its command line |
//! | `rebalance_lnd` | its command line, from a cron line or a script |
//! | `sling` | `sling-job` lines, its JSON files, its options in lightningd's configuration |
//! | `lndg` | an export of its database or of its API, its `settings.py` |
//! | `shell`, `options` | scripts and crontabs, and the words behind a program |
//! | `source` | which of these a file is |
//! | `found`, `order`, `commands` | what was found, and the commands made of it |
//! | `config`, `write` | the agent's settings, and how everything is shown |

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod cli;
mod commands;
mod config;
mod found;
mod lndg;
mod options;
mod order;
mod rebalance_lnd;
mod regolancer;
mod shell;
mod sling;
mod source;
mod write;

pub use cli::run;
