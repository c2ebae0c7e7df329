//! The dashboard's HTTP server, which listens on the loopback interface by default.
//!
//! This file accepts and limits connections. `routes` maps requests to the handlers in `api` and
//! `files`, and makes sure that no data of the node is served without a valid session cookie.

mod api;
mod auth;
mod files;
mod live;
mod logins;
mod routes;

use crate::cache::CachedSource;
use crate::clock::now_s;
use crate::http;
use crate::secret::Secret;
use crate::source::Source;
use auth::Auth;
use axum::Router;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// A further connection replaces the oldest anonymous one, and waits if there is none.
const MAX_CONNECTIONS: usize = 64;
/// The lifetime of a connection on which no request has had a valid cookie.
const ANONYMOUS_LIFETIME: Duration = Duration::from_secs(30);
/// The additional lifetime of any other connection. Browsers reconnect automatically.
const AUTHENTICATED_LIFETIME: Duration = Duration::from_secs(3_600);
/// The minimum length of the password, in characters.
pub const PASSWORD_MIN: usize = 10;

/// The settings of the dashboard's server.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The address to listen on. Port 0 selects a free port.
    pub listen: SocketAddr,
    /// The host names under which a proxy or Tor serves the page, with any non-default port.
    pub hosts: Vec<String>,
    /// A password that logs in, as an alternative to a link.
    pub password: Option<Secret>,
    /// The key that signs cookies, or `None` for a random one. Sessions survive a restart with the
    /// same key and password.
    pub key: Option<[u8; 32]>,
    /// The file that makes a logout last beyond a restart.
    pub logins_file: Option<PathBuf>,
    /// Whether logins may send an [`crate::AdminAction`]. It has no effect without a password.
    pub admin: bool,
    /// While this flag is set, `/health` fails.
    pub is_unhealthy: Arc<AtomicBool>,
}

impl Default for Setup {
    fn default() -> Self {
        let listen = SocketAddr::from(([127, 0, 0, 1], 8_088));
        Self {
            listen,
            hosts: Vec::new(),
            password: None,
            key: None,
            logins_file: None,
            admin: false,
            is_unhealthy: Arc::default(),
        }
    }
}

/// The reason why the server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum WebError {
    /// The address is in use or not available.
    #[error("the dashboard cannot listen on {0}: {1}; set another port in `web.listen`")]
    Bind(SocketAddr, std::io::Error),
    /// The password is too short.
    #[error("`web.password` needs at least {PASSWORD_MIN} characters")]
    Password,
    /// No signing key could be generated.
    #[error("the random number generator failed: {0}")]
    Random(#[from] getrandom::Error),
}

struct AppState {
    auth: Auth,
    /// Whether `api/admin` is enabled.
    admin: bool,
    is_unhealthy: Arc<AtomicBool>,
    source: Arc<CachedSource>,
    /// One source for each of [`Source::members`].
    members: Vec<Arc<CachedSource>>,
}

/// The dashboard's server, which is listening but not yet running.
pub struct Web {
    listener: TcpListener,
    links: LoginLinks,
}

/// Issues login links for a server.
#[derive(Clone)]
pub struct LoginLinks {
    state: Arc<AppState>,
    address: SocketAddr,
}

impl LoginLinks {
    /// A login link that works once, within 15 minutes. `base` is the page's URL behind a proxy;
    /// without it, the link has the server's own address.
    ///
    /// The token is in the URL's fragment, which browsers do not send, so no access log has it.
    ///
    /// # Errors
    /// The random number generator failed.
    pub fn link(&self, base: Option<&str>) -> Result<String, getrandom::Error> {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(std::net::Ipv4Addr::LOCALHOST.into());
        }
        let base = base.map_or_else(|| format!("http://{address}"), str::to_owned);

        let token = self.state.auth.token(now_s())?;
        Ok(format!("{}/#key={token}", base.trim_end_matches('/')))
    }

    /// The address that the server listens on.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Web {
    /// Binds the server's address.
    ///
    /// # Errors
    /// The address is not available, or the password is too short.
    pub async fn open(setup: Setup, source: Arc<dyn Source>) -> Result<Self, WebError> {
        let is_short = |password: &Secret| password.reveal().chars().count() < PASSWORD_MIN;
        if setup.password.as_ref().is_some_and(is_short) {
            return Err(WebError::Password);
        }
        let key = setup.key.map_or_else(random_key, Ok)?;

        let bind_error = |error| WebError::Bind(setup.listen, error);
        let listener = TcpListener::bind(setup.listen).await.map_err(bind_error)?;
        let address = listener.local_addr().map_err(bind_error)?;

        let auth = Auth::new(key, setup.password.as_ref(), setup.hosts, setup.logins_file);
        let state = Arc::new(AppState {
            admin: setup.admin && auth.has_password(),
            auth,
            is_unhealthy: setup.is_unhealthy,
            members: source.members().into_iter().map(CachedSource::new).map(Arc::new).collect(),
            source: Arc::new(CachedSource::new(source)),
        });
        Ok(Self { listener, links: LoginLinks { state, address } })
    }

    /// A handle that issues login links, also while the server runs.
    pub fn login_links(&self) -> LoginLinks {
        self.links.clone()
    }

    /// Accepts connections until the future is dropped.
    pub async fn run(self) {
        let router = routes::router(&self.links.state);
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let mut anonymous = VecDeque::<Connection>::new();
        loop {
            let stream = http::accept(&self.listener).await;

            // Clients without a login must not be able to lock the operator out.
            anonymous.retain(Connection::is_open_and_anonymous);
            if permits.available_permits() == 0
                && let Some(oldest) = anonymous.pop_front()
            {
                oldest.task.abort();
            }
            let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };

            let authenticated = Authenticated::default();
            let serving = serve_connection(stream, router.clone(), authenticated.clone());
            let task = tokio::spawn(async move {
                serving.await;
                drop(permit);
            });
            anonymous.push_back(Connection { task: task.abort_handle(), authenticated });
        }
    }
}

/// Whether any request on a connection has had a valid cookie. Each request has its connection's
/// flag as an extension.
#[derive(Clone, Default)]
struct Authenticated(Arc<AtomicBool>);

impl Authenticated {
    fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

struct Connection {
    task: AbortHandle,
    authenticated: Authenticated,
}

impl Connection {
    fn is_open_and_anonymous(&self) -> bool {
        !self.task.is_finished() && !self.authenticated.is_set()
    }
}

async fn serve_connection(stream: TcpStream, router: Router, authenticated: Authenticated) {
    let router = TowerToHyperService::new(router);
    let service = service_fn(|mut request: hyper::Request<_>| {
        request.extensions_mut().insert(authenticated.clone());
        router.call(request)
    });
    let connection = http::connection_builder().serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);

    // A connection's error concerns only its client, and is ignored.
    if timeout(ANONYMOUS_LIFETIME, &mut connection).await.is_err() && authenticated.is_set() {
        let _ = timeout(AUTHENTICATED_LIFETIME, connection).await;
    }
}

fn random_key() -> Result<[u8; 32], getrandom::Error> {
    let mut key = [0; 32];
    getrandom::fill(&mut key)?;
    Ok(key)
}
