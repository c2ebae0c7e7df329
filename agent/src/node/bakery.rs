//! Bakes the agent's own macaroon from lnd's admin macaroon.

use super::{Requirements, lnd_config};
use crate::config::{Baking, ConfigError};
use debal_liquidity::Mode;
use debal_lnd::records::{LIST_INVOICES, PENDING_CHANNELS};
use debal_settle::permission::{Task, group_lnd_methods};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;

const RETRY_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub(crate) enum BakeError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Node(#[from] debal_lnd::Error),
    #[error("cannot write {}: {source}", .path.display())]
    Write { path: PathBuf, source: std::io::Error },
}

impl Requirements {
    /// With everything that an administrator can enable in the dashboard.
    pub(crate) const fn with_dashboard(self) -> Self {
        Self { mode: Some(Mode::Act), has_rules: true, in_group: true, ..self }
    }

    /// The methods of a baked macaroon. It can read the books, and never has those of swaps.
    fn baked_methods(&self) -> Vec<&'static str> {
        let of_tasks = self.advised_tasks().into_iter().flat_map(Task::lnd_methods);
        let of_group = group_lnd_methods().filter(|_| self.joins_cycles());
        let of_books = debal_lnd::circular::allow_list().chain([LIST_INVOICES, PENDING_CHANNELS]);
        let all: BTreeSet<_> =
            of_tasks.chain(of_group).map(|(name, _)| name).chain(of_books).collect();
        all.into_iter().collect()
    }
}

/// Bakes and stores a macaroon, and returns the number of methods that it allows.
pub(crate) async fn bake(baking: &Baking, needs: &Requirements) -> Result<usize, BakeError> {
    let methods = needs.baked_methods();
    let macaroon = debal_lnd::bakery::bake(lnd_config(&baking.admin_place())?, &methods).await?;
    let path = &baking.file;
    let store = || {
        debal_text::replace(path, &macaroon)?;
        // After `sudo`, the agent's user could not read it.
        let owner = std::fs::metadata(path.with_file_name("."))?.uid();
        let is_root = rustix::process::geteuid().is_root();
        std::os::unix::fs::chown(path, Some(owner).filter(|_| is_root), None)
    };
    store().map_err(|source| BakeError::Write { path: path.clone(), source })?;
    Ok(methods.len())
}

/// Bakes once the node is up; until then `obstacle` has the reason. The agent's clients read the
/// file when it appears or changes.
pub(crate) async fn bake_when_ready(
    baking: Baking,
    needs: Requirements,
    obstacle: watch::Sender<Option<String>>,
) {
    loop {
        let baked = bake(&baking, &needs).await;
        let reason = baked.as_ref().err().map(BakeError::to_string);
        let is_new = obstacle.send_replace(reason.clone()) != reason;
        match baked {
            Ok(methods) => return tracing::info!(methods, "baked the agent's macaroon"),
            Err(error) if is_new => tracing::warn!(%error, "cannot bake the agent's macaroon yet"),
            Err(_) => {}
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_baked_macaroon_never_writes_on_chain_and_an_observers_cannot_pay() {
        let observer = Requirements::default().baked_methods().join(" ");
        assert!(observer.contains("/ListPayments") && !observer.contains("/Send"), "{observer}");
        let widest = Requirements { swaps: true, ..Requirements::default() }.with_dashboard();
        let widest = widest.baked_methods().join(" ");
        assert!(widest.contains("/SendToRouteV2") && widest.contains("/UpdateChannelPolicy"));
        for word in ["Psbt", "SendCoins", "NewAddress", "Publish", "OpenChannel", "Bake"] {
            assert!(!widest.contains(word), "{word}");
        }
    }
}
