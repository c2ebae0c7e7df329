//! Reports on the cycles for the commands, the dashboard and the history.

pub(super) mod balance_map;
pub(super) mod bid_results;
mod findings;
pub(super) mod history;
pub(super) mod log;
mod log_entry;
pub(super) mod monitor;
mod observer;
pub(super) mod plan_report;
mod privacy_report;
mod queries;
pub(super) mod sentences;
mod shortages;
mod situation;
#[cfg(test)]
mod tests;
mod verdict;
