//! `debal import`, which translates the settings of other rebalancers into `debal.toml` and `debal
//! rebalance` commands.
//!
//! No setting is dropped silently: the report lists its equivalent, or what happens instead. The
//! result is never more permissive than its source, because a limit that cannot be carried over
//! disables its command. The import does not connect to a node, and replaces a file only with
//! `--force`.
//!
//! | module | purpose |
//! | --- | --- |
//! | `regolancer` | reads its TOML, its JSON and its command line |
//! | `rebalance_lnd` | reads its command line, from a cron line or a script |
//! | `sling` | reads `sling-job` calls, its JSON files, and its options for lightningd |
//! | `lndg` | reads an export of its database or API, and its `settings.py` |
//! | `shell`, `options` | parse scripts, crontabs and a program's arguments |
//! | `source` | detects a file's format |
//! | `found`, `order`, `commands` | hold the imported settings, and build the commands |
//! | `limits` | derives the agent's limits from the commands |
//! | `config`, `write` | generate `debal.toml` and the report |
//! | `merge` | adds to an existing `debal.toml` |

mod cli;
mod commands;
mod config;
mod found;
mod limits;
mod lndg;
mod merge;
mod options;
mod order;
mod rebalance_lnd;
mod regolancer;
mod shell;
mod sling;
mod source;
mod write;

pub use cli::run;
pub(crate) use cli::{Args, execute};
