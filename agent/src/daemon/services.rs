//! Starts the daemon's background tasks, other than the liquidity manager and the groups.

use super::watchdog::Watchdog;
use crate::api::DaemonApi;
use crate::config::{AgentConfig, ConfigError, LiquidityConfig};
use crate::error::StartError;
use crate::events::Feed;
use crate::group::Membership;
use crate::liquidity::{Context, LiquidityService, wait_for_queue};
use crate::metrics::{self, Metrics, RingSample};
use crate::node::{NodeClient, Requirements};
use crate::store::{DataDir, Store};
use crate::supervisor::{Supervisor, Task};
use crate::{books, task, web};
use debal_crypto::SeedFile;
use debal_web::notify::Notifier;
use debal_web::{LoginLinks, Setup, Web};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// Background work that ends when this is dropped, also after a failed start.
pub(super) struct Services {
    pub(super) supervisor: Supervisor,
    pub(super) tasks: Vec<JoinHandle<()>>,
    feed: Feed,
    socket: PathBuf,
    is_unhealthy: Arc<AtomicBool>,
}

impl Services {
    pub(super) fn new(feed: Feed, socket: PathBuf) -> Self {
        let supervisor = Supervisor::new(feed.clone());
        Self { supervisor, tasks: Vec::new(), feed, socket, is_unhealthy: Arc::default() }
    }

    pub(super) fn spawn(&mut self, task: Task, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.push(self.supervisor.spawn(task, work));
    }

    pub(super) fn start_history(&mut self, store: &Store, keep_days: Option<u64>) {
        store.history.follow(&self.supervisor, self.feed.clone(), async |history, entries| {
            entries.iter().for_each(|(_, entry)| history.insert_event(entry));
        });
        self.tasks.push(store.prune_daily(&self.supervisor, keep_days));
    }

    pub(super) fn start_books(&mut self, context: &Context, manager: Arc<LiquidityService>) {
        self.tasks.push(books::update::keep_updated(
            context.node.clone(),
            context.store.directory.clone(),
            &self.supervisor,
            manager,
        ));
    }

    /// Starts the watchdog. The returned channel closes once a core task has failed and the
    /// operator is notified.
    pub(super) fn start_watchdog(
        &mut self,
        api: &Arc<DaemonApi>,
        metrics: &Arc<Metrics>,
    ) -> watch::Receiver<()> {
        let watchdog = Watchdog {
            api: Arc::clone(api),
            supervisor: self.supervisor.clone(),
            is_unhealthy: Arc::clone(&self.is_unhealthy),
        };
        self.spawn(Task::Watchdog, watchdog.clone().watch_passes(Arc::clone(metrics)));

        let (sender, handled) = watch::channel(());
        self.tasks.push(task::spawn(async move {
            watchdog.handle_failure().await;
            drop(sender);
        }));
        handled
    }

    pub(super) async fn start_web(
        &mut self,
        config: &AgentConfig,
        liquidity: &LiquidityConfig,
    ) -> Result<(Option<LoginLinks>, watch::Receiver<Option<Notifier>>), StartError> {
        let web = match &config.web {
            Some(dashboard) => {
                let setup = Setup {
                    listen: dashboard.listen,
                    hosts: dashboard.hosts.clone(),
                    password: dashboard.password.clone(),
                    key: Some(cookie_key(config)?),
                    logins_file: Some(DataDir::new(&config.data_dir).dashboard_logins()),
                    admin: liquidity.has_web_admin(),
                    is_unhealthy: Arc::clone(&self.is_unhealthy),
                };
                Some(web::open_dashboard(setup, &self.socket).await?)
            }
            None => None,
        };
        let login_links = web.as_ref().map(Web::login_links);
        if let Some(web) = web {
            self.spawn(Task::Dashboard, web.run());
        }

        let directory = DataDir::new(&config.data_dir);
        let (notifier, task) = web::start_notifications(
            liquidity.sources.clone(),
            directory,
            &self.socket,
            &self.supervisor,
        )?;
        self.tasks.push(task);
        Ok((login_links, notifier))
    }

    pub(super) fn start_baking(
        &mut self,
        config: &AgentConfig,
        liquidity: &LiquidityConfig,
        node: &NodeClient,
    ) {
        if let Some(baking) = liquidity.baking() {
            let needs = Requirements::of(config, liquidity);
            let needs = if liquidity.has_web_admin() { needs.with_dashboard() } else { needs };
            self.spawn(Task::Baking, node.start_baking(baking, needs));
        }
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        self.supervisor.begin_shutdown();
        self.tasks.iter().for_each(JoinHandle::abort);
        self.feed.close();
        // A socket that stays behind is replaced at the next start.
        let _ = std::fs::remove_file(&self.socket);
    }
}

/// How long a Prometheus scrape waits for the liquidity manager before it is answered with the last
/// values. The scrape's connection is closed after two seconds.
const SCRAPE_WAIT: std::time::Duration = std::time::Duration::from_secs(1);

pub(super) async fn bind_metrics(config: &AgentConfig) -> Result<Option<TcpListener>, StartError> {
    let Some(address) = config.metrics_listen else { return Ok(None) };
    let doing = format!("metrics_listen: listen on {address}");
    TcpListener::bind(address).await.map(Some).map_err(StartError::io(doing))
}

/// Serves the Prometheus endpoint, and refreshes the gauges for each scrape.
pub(super) async fn serve_metrics(
    listener: TcpListener,
    api: Arc<DaemonApi>,
    metrics: Arc<Metrics>,
) {
    let elections = Arc::clone(&metrics).count_elections(api.feed.clone());
    let render = move || {
        let view = api.cycles.groups.view();
        let others_online = view.as_ref().map_or(0, |view| {
            view.members.iter().filter(|member| member.responds() && member.key != view.me).count()
        });
        let led_epoch = view.filter(|view| view.leader.is_some()).map(|view| view.epoch);
        metrics.observe_group(others_online, led_epoch);
        metrics.observe_network(api.cycles.status.network().as_ref());

        let api = Arc::clone(&api);
        let metrics = Arc::clone(&metrics);
        async move {
            // A scrape must not block on the manager, because it has to report a manager that
            // hangs. So it first tests whether the lock of the manager's approval queue is free.
            let unlocked = timeout(SCRAPE_WAIT, wait_for_queue(api.manager.approvals()));
            let is_responsive =
                api.manager.overdue().is_none() && matches!(unlocked.await, Ok(Ok(())));

            metrics.observe_rings(&ring_samples(&api, is_responsive));
            if is_responsive {
                metrics.observe_status(api.manager.node().access.kind(), &api.node_status());
            }
            metrics.text()
        }
    };
    tokio::join!(elections, metrics::serve(listener, render));
}

/// Samples the metrics of each group. Reading a ring's verdict takes a lock that the liquidity
/// manager may hold, so the verdict is left out unless the manager is responsive.
fn ring_samples(api: &DaemonApi, is_responsive: bool) -> Vec<RingSample> {
    let sample = |membership: Arc<Membership>| {
        let link = membership.link();
        let view = link.view().borrow().clone();
        let members = || view.iter().flat_map(|view| &view.members);
        RingSample {
            label: membership.label(),
            state: is_responsive.then(|| link.verdict()).flatten().map(|verdict| verdict.state),
            members: members().count(),
            members_online: members().filter(|member| member.responds()).count(),
            has_leader: view.as_ref().is_some_and(|view| view.leader.is_some()),
            network: api.cycles.status.network_of(link.slot()),
        }
    };
    api.group.all().into_iter().map(sample).collect()
}

/// The key that signs the dashboard's cookies. Without an identity, browsers must log in again
/// after each start.
fn cookie_key(config: &AgentConfig) -> Result<[u8; 32], StartError> {
    if let Ok(identity) = SeedFile::in_directory(&config.data_dir).open() {
        return Ok(web::cookie_key(&identity));
    }
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(ConfigError::invalid)?;
    Ok(key)
}
