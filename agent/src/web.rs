//! Starts the dashboard and notifications, which use the agent's control socket.

use crate::config::{ConfigError, Sources, notifications};
use crate::error::StartError;
use crate::store::DataDir;
use crate::supervisor::{Supervisor, Task};
use debal_crypto::{Digest, Domain, Identity};
use debal_fees_manager::history::FeeHistory;
use debal_web::notify::Notifier;
use debal_web::{ControlClient, Setup, Source, Web};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const RELOAD_EVERY: Duration = Duration::from_secs(2);

/// Returns the key that signs the dashboard's cookies. It is derived from the identity, so that a
/// browser stays logged in after a restart.
pub fn cookie_key(identity: &Identity) -> [u8; 32] {
    *identity.transfer_secret(&Digest::of(Domain::DeriveSecret, &[b"web"])).expose()
}

pub(crate) async fn open_dashboard(setup: Setup, socket: &Path) -> Result<Web, StartError> {
    let web = Web::open(setup, Arc::new(ControlClient::new(socket))).await;
    let web = web.map_err(|error| ConfigError::Invalid(format!("web.listen: {error}")))?;
    let address = web.login_links().address();
    tracing::info!(%address, "dashboard listening; `debal web-link` prints a login link");
    Ok(web)
}

pub(crate) fn notifier(
    file: Option<&Path>,
    directory: &DataDir,
) -> Result<Option<Notifier>, ConfigError> {
    let settings = file.map(notifications::read).transpose()?.flatten();
    Ok(settings.and_then(Notifier::new).map(|notifier| {
        tracing::info!(services = notifier.services().join(", "), "notifications enabled");
        // The fee history stores the node's key and alias. With them, a notification can name the
        // node even if that is down when the agent starts.
        let history = FeeHistory::open_read_only(&directory.fee_history());
        if let Ok(Some(owner)) = history.and_then(|history| history.owner()) {
            notifier.set_node(&owner.pubkey, &owner.alias);
        }
        notifier.with_state_file(directory.sent_warnings())
    }))
}

/// Starts the task that sends notifications. The task follows changes of the `[tell]` section.
pub(crate) fn start_notifications(
    sources: Sources,
    directory: DataDir,
    socket: &Path,
    supervisor: &Supervisor,
) -> Result<(watch::Receiver<Option<Notifier>>, JoinHandle<()>), ConfigError> {
    let source: Arc<dyn Source> = Arc::new(ControlClient::new(socket));
    let mut digest = sources.file.as_deref().and_then(notifications::digest);
    let (current, receiver) = watch::channel(notifier(sources.file.as_deref(), &directory)?);

    let task = supervisor.spawn(Task::Notifications, async move {
        loop {
            let running = current.borrow().clone();
            let run = async {
                if let Some(notifier) = running {
                    notifier.run(Arc::clone(&source)).await;
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = run => {}
                next = next_notifier(&sources, &directory, &mut digest) => {
                    current.send_replace(next);
                }
            }
        }
    });
    Ok((receiver, task))
}

/// Waits until the `[tell]` section has changed and is valid. While the file is damaged, the old
/// notifier stays, so that the warning about the damage is still sent.
async fn next_notifier(
    sources: &Sources,
    directory: &DataDir,
    digest: &mut Option<[u8; 32]>,
) -> Option<Notifier> {
    let Some(path) = &sources.file else { return std::future::pending().await };
    loop {
        tokio::time::sleep(RELOAD_EVERY).await;
        let fresh = notifications::digest(path);
        if fresh != *digest
            && directory.check_config(sources).is_ok()
            && let Ok(notifier) = notifier(Some(path), directory)
        {
            *digest = fresh;
            return notifier;
        }
    }
}
