//! The page's server: HTTP/1.1 on this machine alone, unless the configuration says otherwise.
//!
//! Connections, requests, answers and times are bounded. It must never answer a question without a
//! valid cookie.

mod auth;
mod content;
mod files;
mod live;
mod logins;
mod routes;

use crate::cache::CachedSource;
use crate::secret::Secret;
use crate::source::Source;
use auth::Auth;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// Connections at once. A further one replaces the oldest without a login, or else waits.
const CONNECTIONS_MAX: usize = 64;
/// Largest head of a request.
const HEAD_MAX_BYTES: usize = 16 * 1024;
/// Headers of a request.
const HEADERS_MAX: usize = 64;
/// A request's head has to be there by then.
const HEAD_WITHIN: Duration = Duration::from_secs(15);
/// A connection on which nobody shows a cookie.
const STRANGER_FOR: Duration = Duration::from_secs(30);
/// Any other; browsers connect again by themselves.
const GUEST_FOR: Duration = Duration::from_secs(3_600);
/// Shortest password.
pub const PASSWORD_MIN: usize = 10;

/// How the page is served.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Where; port 0 takes any that is free.
    pub listen: SocketAddr,
    /// Names under which a proxy or Tor shows the page, with the port if it is not the usual one.
    pub hosts: Vec<String>,
    /// Lets in as well as a link does.
    pub password: Option<Secret>,
    /// Signs the cookies: with the same key and password they outlive a restart. Drawn if absent.
    pub key: Option<[u8; 32]>,
    /// With this file, a logout lasts beyond a restart.
    pub logins_file: Option<PathBuf>,
    /// Whether logins may send an [`crate::AdminAction`]. It has no effect without a password.
    pub admin: bool,
    /// While this is set, `/health` fails.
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

/// Why the page is not served.
#[derive(Debug, thiserror::Error)]
pub enum WebError {
    /// The port.
    #[error("the dashboard cannot listen on {0}: {1}; set another port in `web.listen`")]
    Bind(SocketAddr, std::io::Error),
    /// Too easy to guess.
    #[error("`web.password` needs at least {PASSWORD_MIN} characters")]
    Password,
    /// No randomness.
    #[error("the random number generator failed: {0}")]
    Random(#[from] getrandom::Error),
}

/// What every request can reach.
pub(crate) struct AppState {
    auth: Auth,
    admin: bool,
    is_unhealthy: Arc<AtomicBool>,
    source: Arc<CachedSource>,
    /// One for each of [`Source::members`].
    members: Vec<Arc<CachedSource>>,
}

/// The server, ready to run.
pub struct Web {
    listener: TcpListener,
    door: Door,
}

/// Makes links that let somebody in.
#[derive(Clone)]
pub struct Door {
    state: Arc<AppState>,
    at: SocketAddr,
}

impl Door {
    /// A link to the page that works once, within a quarter of an hour. `base` is where a proxy
    /// shows the page; without it the link is for this machine.
    ///
    /// What lets in stands behind the `#`: no browser sends that part, so no log has it.
    ///
    /// # Errors
    /// The machine has no randomness to give.
    pub fn link(&self, base: Option<&str>) -> Result<String, getrandom::Error> {
        let mut at = self.at;
        if at.ip().is_unspecified() {
            at.set_ip(std::net::Ipv4Addr::LOCALHOST.into());
        }
        let base = base.map_or_else(|| format!("http://{at}"), str::to_owned);
        let token = self.state.auth.token(now_s())?;
        Ok(format!("{}/#key={token}", base.trim_end_matches('/')))
    }

    /// Where the page is served.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.at
    }
}

impl Web {
    /// Takes the port.
    ///
    /// # Errors
    /// The port is taken, or the password too short.
    pub async fn open(setup: Setup, source: Arc<dyn Source>) -> Result<Self, WebError> {
        let short = |password: &Secret| password.reveal().chars().count() < PASSWORD_MIN;
        if setup.password.as_ref().is_some_and(short) {
            return Err(WebError::Password);
        }
        let key = match setup.key {
            Some(key) => key,
            None => {
                let mut key = [0; 32];
                getrandom::fill(&mut key)?;
                key
            }
        };
        let taken = |error| WebError::Bind(setup.listen, error);
        let listener = TcpListener::bind(setup.listen).await.map_err(taken)?;
        let at = listener.local_addr().map_err(taken)?;
        let auth = Auth::new(key, setup.password.as_ref(), setup.hosts, setup.logins_file);
        let admin = setup.admin && auth.has_password();
        let members = source.members().into_iter().map(CachedSource::new).map(Arc::new).collect();
        let state = Arc::new(AppState {
            auth,
            admin,
            is_unhealthy: setup.is_unhealthy,
            source: Arc::new(CachedSource::new(source)),
            members,
        });
        Ok(Self { listener, door: Door { state, at } })
    }

    /// Makes links, also while the server runs.
    #[must_use]
    pub fn door(&self) -> Door {
        self.door.clone()
    }

    /// Serves until the task is dropped.
    pub async fn run(self) {
        let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut strangers = VecDeque::<Stranger>::new();
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };

            strangers.retain(Stranger::is_waiting);
            if slots.available_permits() == 0
                && let Some(oldest) = strangers.pop_front()
            {
                oldest.task.abort();
            }
            let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { return };

            let state = Arc::clone(&self.door.state);
            let trusted = Arc::new(AtomicBool::new(false));
            let served = connection(stream, state, Arc::clone(&trusted));
            let task = tokio::spawn(async move {
                served.await;
                drop(slot);
            });
            strangers.push_back(Stranger { task: task.abort_handle(), trusted });
        }
    }
}

/// A connection that had shown no login when it was last checked.
struct Stranger {
    task: AbortHandle,
    trusted: Arc<AtomicBool>,
}

impl Stranger {
    fn is_waiting(&self) -> bool {
        !self.task.is_finished() && !self.trusted.load(Ordering::Relaxed)
    }
}

async fn connection(stream: TcpStream, state: Arc<AppState>, trusted: Arc<AtomicBool>) {
    let service = service_fn(|request| {
        let (state, trusted) = (Arc::clone(&state), Arc::clone(&trusted));
        let trust = move || trusted.store(true, Ordering::Relaxed);
        async move { Ok::<_, Infallible>(state.answer(request, trust).await) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_WITHIN)
        .max_buf_size(HEAD_MAX_BYTES)
        .max_headers(HEADERS_MAX)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(served);
    // How a connection ends is the browser's business; a stranger must not keep one for long.
    if timeout(STRANGER_FOR, &mut served).await.is_err() && trusted.load(Ordering::Relaxed) {
        let _ = timeout(GUEST_FOR, served).await;
    }
}

/// Unix seconds.
fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
