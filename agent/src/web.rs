//! Starts the dashboard and notifications, which use the agent's control socket.

use crate::config::{AgentConfig, ConfigError, Sources, telling};
use crate::error::StartError;
use crate::store::DataDir;
use crate::supervisor::{Supervisor, Task};
use crate::task;
use debal_crypto::{Digest, Domain, Identity};
use debal_fees_history::FeeHistory;
use debal_web::tell::Teller;
use debal_web::{Door, Options, Setup, Socket, Source, Web};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const RELOAD_EVERY: Duration = Duration::from_secs(2);

/// What runs, and how somebody is let in.
#[derive(Default)]
pub struct Shown {
    /// Makes links to the page, if there is one.
    pub door: Option<Door>,
    /// Sends messages, if any service is configured.
    pub teller: Option<Teller>,
    /// Page and messages.
    pub tasks: Vec<JoinHandle<()>>,
}

/// Signs the page's cookies: derived, so that a browser stays let in after a restart.
#[must_use]
pub fn cookie_key(identity: &Identity) -> [u8; 32] {
    *identity.transfer_secret(&Digest::of(Domain::DeriveSecret, &[b"web"])).expose()
}

/// Starts what the configuration asks for.
///
/// # Errors
/// The port is taken, or the table of messages is wrong.
pub async fn start(
    config: &AgentConfig,
    key: [u8; 32],
    socket: &Path,
) -> Result<Shown, StartError> {
    let mut shown = Shown::default();
    if let Some(web) = open_dashboard(config, key, socket, Options::default()).await? {
        shown.door = Some(web.door());
        shown.tasks.push(task::spawn(web.run()));
    }
    shown.teller = teller(config.tell.as_deref(), &DataDir::new(&config.data_dir))?;
    if let Some(teller) = shown.teller.clone() {
        shown.tasks.push(task::spawn(teller.run(Arc::new(Socket::new(socket)))));
    }
    Ok(shown)
}

pub(crate) async fn open_dashboard(
    config: &AgentConfig,
    key: [u8; 32],
    socket: &Path,
    mut options: Options,
) -> Result<Option<Web>, StartError> {
    let Some(page) = &config.web else { return Ok(None) };
    let (hosts, password) = (page.hosts.clone(), page.password.clone());
    let setup = Setup { listen: page.listen, hosts, password, key: Some(key) };
    options.logins_file = Some(DataDir::new(&config.data_dir).dashboard_logins());
    let web = Web::open_with(setup, Arc::new(Socket::new(socket)), options).await;
    let web = web.map_err(|error| ConfigError::Invalid(format!("web.listen: {error}")))?;
    let door = web.door();
    tracing::info!(address = %door.address(), "dashboard listening; `debal web-link` prints a login link");
    Ok(Some(web))
}

pub(crate) fn teller(
    file: Option<&Path>,
    directory: &DataDir,
) -> Result<Option<Teller>, ConfigError> {
    let telling = file.map(telling::read).transpose()?.flatten();
    Ok(telling.and_then(Teller::new).map(|teller| {
        tracing::info!(services = teller.services().join(", "), "notifications enabled");
        // An outage at the start must name its node too.
        let history = FeeHistory::open_read_only(&directory.fee_history());
        if let Ok(Some(owner)) = history.and_then(|history| history.owner()) {
            teller.set_node(&owner.pubkey, &owner.alias);
        }
        teller.with_state_file(directory.sent_warnings())
    }))
}

/// Sends notifications by the `[tell]` that the file has now.
pub(crate) fn start_notifications(
    sources: Sources,
    directory: DataDir,
    socket: &Path,
    supervisor: &Supervisor,
) -> Result<(watch::Receiver<Option<Teller>>, JoinHandle<()>), ConfigError> {
    let source: Arc<dyn Source> = Arc::new(Socket::new(socket));
    let mut digest = sources.file.as_deref().and_then(telling::digest);
    let (current, receiver) = watch::channel(teller(sources.file.as_deref(), &directory)?);
    let task = supervisor.spawn(Task::Notifications, async move {
        loop {
            let running = current.borrow().clone();
            let run = async {
                if let Some(teller) = running {
                    teller.run(Arc::clone(&source)).await;
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = run => {}
                next = next_teller(&sources, &directory, &mut digest) => {
                    current.send_replace(next);
                }
            }
        }
    });
    Ok((receiver, task))
}

/// Waits for another valid `[tell]`. A damaged file must not silence the warning about itself.
async fn next_teller(
    sources: &Sources,
    directory: &DataDir,
    digest: &mut Option<[u8; 32]>,
) -> Option<Teller> {
    let Some(path) = &sources.file else { return std::future::pending().await };
    loop {
        tokio::time::sleep(RELOAD_EVERY).await;
        let fresh = telling::digest(path);
        if fresh != *digest
            && directory.check_config(sources).is_ok()
            && let Ok(teller) = teller(Some(path), directory)
        {
            *digest = fresh;
            return teller;
        }
    }
}
