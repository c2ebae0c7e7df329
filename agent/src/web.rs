//! The page and the messages: both look at the agent through its control socket, like everybody.

use crate::config::{AgentConfig, ConfigError, telling};
use crate::error::StartError;
use crate::store::DataDir;
use crate::task;
use debal_crypto::{Digest, Domain, Identity};
use debal_web::tell::Teller;
use debal_web::{Door, Setup, Socket, Source, Web};
use std::path::Path;
use std::sync::Arc;
use tokio::task::JoinHandle;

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
    let source: Arc<dyn Source> = Arc::new(Socket::new(socket));
    let mut shown = Shown::default();
    if let Some(page) = &config.web {
        let (hosts, password) = (page.hosts.clone(), page.password.clone());
        let setup = Setup { listen: page.listen, hosts, password, key: Some(key) };
        let logins = DataDir::new(&config.data_dir).dashboard_logins();
        let web = Web::open_with(setup, Arc::clone(&source), Some(logins)).await;
        let web = web.map_err(|error| ConfigError::Invalid(format!("web.listen: {error}")))?;
        let door = web.door();
        tracing::info!(address = %door.address(), "dashboard listening; `debal web-link` prints a login link");
        shown.door = Some(door);
        shown.tasks.push(task::spawn(web.run()));
    }
    let telling = config.tell.as_deref().map(telling::read).transpose()?.flatten();
    if let Some(teller) = telling.and_then(Teller::new) {
        let teller = teller.with_state_file(DataDir::new(&config.data_dir).sent_warnings());
        tracing::info!(services = teller.services().join(", "), "notifications enabled");
        shown.teller = Some(teller.clone());
        shown.tasks.push(task::spawn(teller.run(source)));
    }
    Ok(shown)
}
