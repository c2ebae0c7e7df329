//! `debal doctor`: whether the Lightning node meets the requirements of the configuration.
//!
//! The checks only read. The agent logs their findings and lists their errors, but never stops for
//! them, because it may have HTLCs to claim.

mod cln;
mod lnd;
mod services;
mod slots;

pub(crate) use services::Probes;

use crate::config::{AgentConfig, Baking, LiquidityConfig, NodeAccess, Ring};
use crate::node::Requirements;
use crate::store::DataDir;
use debal_fees_manager::history::FeeHistory;
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Pause before the start-up check is repeated for a node that did not answer.
const RETRY_AFTER: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Severity {
    Ok,
    /// The check could not be run.
    Skipped,
    Warning,
    /// The agent cannot do its work, or funds are at risk.
    Error,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Check {
    Connection,
    Version,
    Sync,
    Permissions,
    Services,
    Settings,
    /// The channels' announced routing policies. Unlike other warnings, those of this check appear
    /// on the to-do list, as errors do.
    Policies,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    pub(crate) check: Check,
    pub(crate) severity: Severity,
    pub(crate) text: String,
    /// The suggested fix; absent if nothing is wrong.
    pub(crate) fix: Option<String>,
}

impl Finding {
    fn ok(check: Check, text: impl Into<String>) -> Self {
        Self { check, severity: Severity::Ok, text: text.into(), fix: None }
    }

    fn new(
        check: Check,
        severity: Severity,
        text: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { check, severity, text: text.into(), fix: Some(fix.into()) }
    }

    fn unreachable(error: &dyn std::fmt::Display, fix: &str) -> Self {
        Self::new(Check::Connection, Severity::Error, error.to_string(), fix)
    }

    fn sync(synced: bool, height: u32) -> Self {
        if synced {
            return Self::ok(Check::Sync, format!("Synced to the chain at block {height}"));
        }
        Self::new(
            Check::Sync,
            Severity::Error,
            format!("Not synced to the chain (at block {height}); no payment is started"),
            "Wait for the node to catch up, or check its Bitcoin backend",
        )
    }
}

/// A node and the configuration's requirements for it.
#[derive(Clone, Debug)]
pub(crate) struct Doctor {
    node: NodeAccess,
    needs: Requirements,
    directory: DataDir,
    baking: Option<Baking>,
    rings: Arc<[Ring]>,
    reached: services::Reached,
    /// lnd's configuration file, if it is not in its usual place.
    pub(crate) lnd_conf: Option<PathBuf>,
}

impl Doctor {
    /// `None` if the configuration names no Lightning node.
    pub(crate) fn new(config: &AgentConfig, liquidity: &LiquidityConfig) -> Option<Self> {
        Some(Self {
            node: config.node.clone()?,
            needs: Requirements::of(config, liquidity),
            directory: DataDir::new(&config.data_dir),
            baking: liquidity.baking(),
            rings: Arc::clone(&liquidity.rings),
            reached: services::Reached::default(),
            lnd_conf: None,
        })
    }

    /// Replaces the requirements, for settings that have changed since the start.
    pub(crate) fn with_needs(self, needs: Requirements) -> Self {
        Self { needs, ..self }
    }

    /// An error if the data directory has the history of another Lightning node than `key`.
    fn other_node(&self, key: &str) -> Option<Finding> {
        let history = FeeHistory::open_read_only(&self.directory.fee_history()).ok()?;
        // An owner with a shorter key is an agent identity of protocol version 1, and not another
        // Lightning node. The migration sets such a history aside, so it is no error.
        let owner = history.owner().ok()??.pubkey;
        (owner.len() == key.len() && owner != key).then(|| {
            let text = format!("The data directory was used for another node, {owner}");
            let fix = "Connect to that node, or create a new data directory with `debal init`";
            Finding::new(Check::Settings, Severity::Error, text, fix)
        })
    }

    pub(crate) async fn examine(&self, probes: Probes) -> Vec<Finding> {
        match &self.node {
            NodeAccess::Lnd(place) => lnd::examine(self, place, probes).await,
            NodeAccess::Cln { socket } => cln::examine(self, socket).await,
            NodeAccess::Ldk { .. } => Vec::new(),
        }
    }

    /// Logs any problems once the node responds.
    pub(crate) async fn log_findings(self) {
        let mut findings = self.examine(Probes::None).await;
        while findings.iter().any(|it| it.check == Check::Connection && it.fix.is_some()) {
            tokio::time::sleep(RETRY_AFTER).await;
            findings = self.examine(Probes::None).await;
        }
        for Finding { severity, text, fix, .. } in findings {
            let fix = fix.unwrap_or_default();
            match severity {
                Severity::Error => tracing::error!("{text}. {fix}"),
                Severity::Warning => tracing::warn!("{text}. {fix}"),
                Severity::Ok | Severity::Skipped => tracing::debug!("{text}"),
            }
        }
    }
}
