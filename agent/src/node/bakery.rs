//! Bakes the agent's own macaroon from lnd's admin macaroon.

use super::probe::lnd_fault;
use super::{Cause, Fault, NodeClient, Requirements, lnd_config};
use crate::config::{Baking, ConfigError};
use debal_lightning::lnd::records::BOOK_METHODS;
use debal_lightning::node::permission::{Task, group_lnd_methods};
use debal_liquidity::Mode;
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
    Node(#[from] debal_lightning::lnd::Error),
    #[error("cannot write {}: {source}", .path.display())]
    Write { path: PathBuf, source: std::io::Error },
}

impl From<BakeError> for Fault {
    fn from(error: BakeError) -> Self {
        match error {
            BakeError::Node(error) => lnd_fault(error),
            // lnd may not have written its files yet.
            BakeError::Config(_) => Self { cause: Cause::Unreachable, text: error.to_string() },
            BakeError::Write { .. } => Self { cause: Cause::Other, text: error.to_string() },
        }
    }
}

/// The progress of `lightning.bake` since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum BakeState {
    /// A macaroon exists, perhaps from an earlier start.
    #[default]
    Ready,
    FirstAttempt,
    /// There is no macaroon yet, for this reason.
    Blocked(Fault),
}

impl Requirements {
    /// Adds the requirements of everything that an administrator can enable in the dashboard.
    pub(crate) const fn with_dashboard(self) -> Self {
        Self { mode: Some(Mode::Act), has_rules: true, in_group: true, ..self }
    }

    /// The lnd methods that a baked macaroon allows: those of the configured tasks, and always
    /// those that read the node's records for the books. It never allows the methods of swaps.
    fn baked_methods(&self) -> Vec<&'static str> {
        let of_tasks = self.tasks().into_iter().flat_map(Task::lnd_methods);
        let of_group = group_lnd_methods().filter(|_| self.joins_cycles());
        let of_books = debal_lightning::lnd::circular::allow_list().chain(BOOK_METHODS);
        let all: BTreeSet<_> =
            of_tasks.chain(of_group).map(|(name, _)| name).chain(of_books).collect();
        all.into_iter().collect()
    }
}

/// Bakes and stores a macaroon, and returns the number of methods that it allows.
pub(crate) async fn bake(baking: &Baking, needs: &Requirements) -> Result<usize, BakeError> {
    let methods = needs.baked_methods();
    let macaroon =
        debal_lightning::lnd::bakery::bake(lnd_config(&baking.admin_place())?, &methods).await?;
    let path = &baking.file;
    let store = || {
        debal_text::replace(path, &macaroon)?;
        // Under `sudo`, the file would belong to root, and the agent's user could not read it.
        let owner = std::fs::metadata(path.with_file_name("."))?.uid();
        let is_root = rustix::process::geteuid().is_root();
        std::os::unix::fs::chown(path, is_root.then_some(owner), None)
    };
    store().map_err(|source| BakeError::Write { path: path.clone(), source })?;
    Ok(methods.len())
}

impl NodeClient {
    /// Returns the task that bakes the macaroon once the node is up. The clients read the file when
    /// it changes.
    pub(crate) fn start_baking(
        &self,
        baking: Baking,
        needs: Requirements,
    ) -> impl Future<Output = ()> + use<> {
        // The state is set before the task runs, so that no other task sees `Ready` too early.
        self.baking.send_replace(BakeState::FirstAttempt);
        bake_when_ready(baking, needs, self.baking.clone())
    }

    /// Waits for the first attempt to bake. Until then, a missing macaroon is no fault.
    pub(crate) async fn wait_for_baking(&self) {
        let _ = self.baking.subscribe().wait_for(|state| *state != BakeState::FirstAttempt).await;
    }
}

async fn bake_when_ready(baking: Baking, needs: Requirements, state: watch::Sender<BakeState>) {
    let mut logged = None;
    let methods = loop {
        let fault = match bake(&baking, &needs).await {
            Ok(methods) => break methods,
            Err(error) => Fault::from(error),
        };
        if logged.as_ref() != Some(&fault) {
            tracing::warn!(error = %fault.text, "cannot bake the agent's macaroon yet");
            logged = Some(fault.clone());
        }

        state.send_replace(if baking.is_pending() {
            BakeState::Blocked(fault)
        } else {
            BakeState::Ready
        });
        tokio::time::sleep(RETRY_AFTER).await;
    };

    state.send_replace(BakeState::Ready);
    tracing::info!(methods, "baked the agent's macaroon");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_macaroon_that_is_not_baked_yet_is_no_fault_but_its_obstacle_is() {
        use futures::FutureExt as _;
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("baked");
        let place = debal_lightning::lnd::LndConfig {
            directory: Some(directory.path().into()),
            grpc: Some("127.0.0.1:0".into()),
            ..Default::default()
        };
        let own = debal_lightning::lnd::LndConfig { macaroon: Some(file.clone()), ..place.clone() };
        let node = NodeClient::new(crate::config::NodeAccess::Lnd(own));

        let task = node.start_baking(Baking { place, file }, Requirements::default());
        assert_eq!(node.probe().fault().await, None);
        assert_eq!(node.wait_for_baking().now_or_never(), None);

        tokio::select! {
            () = task => panic!("there is no node"),
            () = node.wait_for_baking() => {}
        }
        let text = node.probe().fault().await.unwrap().text;
        assert!(text.contains("tls.cert") && !text.contains("baked"), "{text}");
    }

    #[test]
    fn a_baked_macaroon_never_writes_on_chain_and_an_observers_cannot_pay() {
        let observer = Requirements::default().baked_methods().join(" ");
        assert!(observer.contains("/ListPayments") && !observer.contains("/Send"), "{observer}");
        let widest = Requirements::default().with_dashboard();
        let widest = widest.baked_methods().join(" ");
        assert!(widest.contains("/SendToRouteV2") && widest.contains("/UpdateChannelPolicy"));
        for word in ["Psbt", "SendCoins", "NewAddress", "Publish", "OpenChannel", "Bake"] {
            assert!(!widest.contains(word), "{word}");
        }
    }
}
