//! Version 1: starts an agent and connects its parts.
//!
//! It only connects parts. What stops it is named, with the exit code an operator's script needs.

pub use crate::error::StartError;

use crate::api::{self, Commands, Service};
use crate::clock::Clock;
use crate::config::{AgentConfig, ConfigError, Founding, LiquidityConfig, Peer, Sources};
use crate::fees::{self, Fees};
use crate::metrics::Metrics;
use crate::shutdown::{self, Signals};
use crate::store::{DataDir, Store};
use crate::supervisor::{Supervisor, Task, panic_message};
use crate::v1::driver::feed::GossipTrace;
use crate::v1::driver::{
    self, DriverHandle, Ended, Fatal, LightningOutbox, NetOutbox, Outbox, Parts,
};
use crate::v1::ledger::payments::{Beliefs, Payer};
use crate::v1::legs::SmallestLeg;
use crate::v1::lightning::{self, Attached, attend_beside_swaps};
use crate::v1::liquidity::{MemberManager, manages_node};
use crate::v1::steering::{Insights, Limits, Steering};
use crate::v1::swaps::{self, Swaps};
use crate::v1::{addresses, history, init, transport};
use crate::{task, web};
use debal_backends::ChannelBackend;
use debal_backends::ledger::Ledger;
use debal_crypto::{Identity, RealSuite, SeedFile, SeedFileError};
use debal_htlc::HtlcNode;
use debal_net::{Multiaddr, NetConfig, NetHandle, NetLimits, PeerKey};
use debal_planner::leader::{CirculationPlanner, MemberCaps, PlanLimits};
use debal_protocol::election::Genesis;
use debal_protocol::htlc::{HtlcRequest, Settlement};
use debal_protocol::journal::Record;
use debal_protocol::wire::codec;
use debal_protocol::{Node, NodeId, Planner, config::Config};
use debal_store::{DirLock, Journal, RealDisk};
use debal_swap::Policy;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// Members from which elections survive one that lies.
const LIARS_FROM: usize = 4;

/// A running agent.
pub struct Agent {
    service: Arc<Service>,
    backend: Arc<dyn ChannelBackend>,
    net: NetHandle,
    ended: Ended,
    stop: watch::Receiver<bool>,
    tasks: Vec<JoinHandle<()>>,
    socket: PathBuf,
    /// The Lightning node beside it, if it moves money there.
    beside: Option<Arc<dyn HtlcNode>>,
    // Held until the very end: nobody else may use the directory while anything here still runs.
    _lock: DirLock,
}

impl Agent {
    /// Starts an agent in the current tokio runtime.
    ///
    /// # Errors
    /// [`StartError`] names what is wrong and what to do.
    pub async fn start(config: AgentConfig) -> Result<Self, StartError> {
        Self::start_swapping(config, Policy::default()).await
    }

    /// The same with the limits of [`crate::config::Sources::swaps`]. Without them an agent
    /// finishes open swaps and begins none.
    ///
    /// # Errors
    /// [`StartError`] names what is wrong and what to do.
    pub async fn start_swapping(config: AgentConfig, policy: Policy) -> Result<Self, StartError> {
        Self::start_with(config, LiquidityConfig::load(&Sources::default())?, policy).await
    }

    pub(crate) async fn start_with(
        config: AgentConfig,
        liquidity: LiquidityConfig,
        policy: Policy,
    ) -> Result<Self, StartError> {
        let (identity, founding, store, lock) = enter(&config)?;
        let (directory, node_id) = (&config.data_dir, identity.node());
        let net_config = net_config(&config, &identity, &founding)?;
        let (options, cookie_key) = (init::journal_options(&identity), web::cookie_key(&identity));
        // Nothing may begin before the Lightning node answers: what it holds waits for a claim.
        let (settlement, attached) =
            lightning::attach(config.lightning.as_ref(), &founding, node_id).await?;
        let proof = lightning::proof(directory, &founding, node_id, attached.as_ref());
        let planner = planner(&config, node_id);
        let smallest_leg = SmallestLeg::new(config.lightning.as_ref());
        let node = node(&config, &founding, identity, settlement)?;
        let mut node = node.showing(proof).planning(Arc::new(planner));
        let swapper = swaps::open(&config, policy, attached.as_ref(), options.clone())?;
        let (below_ppm, keep_days) = (liquidity.swap_below_ppm(), liquidity.history_days());
        let manager = MemberManager::of(&config, liquidity, &founding, policy, swapper.is_some());
        manager.iter().filter(|_| attached.is_some()).for_each(|it| it.restrict(&mut node));
        let journal = replay(directory, options, &mut node)?;
        let (net, net_events, reaching) = connect(&config, net_config, attached.as_ref()).await?;
        let (swaps, net_events) = Swaps::listen(swapper, net_events);
        let (metrics, trace) = (Arc::new(Metrics::default()), GossipTrace::default());
        metrics.with_registry(|registry| net.register(registry));
        let (outbox, asked) = outbox(net.clone(), attached.is_some());
        let (clock, plan) = (Clock::start(), plan_above(planner, smallest_leg.clone()));
        let (counts, times) = (Arc::clone(&metrics), trace.clone());
        let parts = Parts { node, journal, clock, outbox, plan, metrics: counts, trace: times };
        let (driver, ended) = driver::start(parts, net_events).map_err(StartError::io("driver"))?;
        let (stop_in, stop) = watch::channel(false);
        let (beside, members) = attached.as_ref().map(Attached::shared).unzip();
        let (legs, hashes) = (attached.zip(asked), Swaps::hashes(swaps.as_ref()));
        let mut tasks = attend_beside_swaps(legs, &driver, founding.network, &stop_in, hashes);
        let clock_check = crate::v1::clock_check::run(driver.feed().clone(), founding.timetable);
        tasks.extend(reaching.into_iter().chain([task::spawn(clock_check)]));
        tasks.extend(smallest_leg.follow(beside.clone(), &driver));
        tasks.push(history::start(&store, node_id, driver.clone(), keep_days));
        let backend = Arc::new(Ledger::new(Arc::new(driver.clone()), node_id));
        let payer = payer(&config, &founding, (&backend, &driver, &metrics), node_id);
        let (board, group) = (Insights::default(), (members.clone(), Swaps::buyer(swaps.as_ref())));
        let start = |it: MemberManager| it.start(&driver, node_id, group, &board, &store, &metrics);
        let keeping = manager.map(start).transpose()?.flatten();
        let steering = steer(&config, &founding, (&driver, node_id), &metrics, &board)?;
        let service = Arc::new(Service {
            driver,
            payer: Arc::new(payer),
            metrics,
            trace,
            net: net.clone(),
            network: founding.network,
            node: node_id,
            directory: directory.clone(),
            caps: config.caps,
            door: OnceLock::new(),
            teller: OnceLock::new(),
            board,
            elsewhere: Commands::beside(config.lightning.as_ref(), settlement),
            members,
            keeping: keeping.map(Arc::new),
            stop: stop_in,
        });
        let (socket, serving) = serve(&service, &store, swaps, &founding, below_ppm)?;
        tasks.extend(serving.into_iter().chain([task::spawn(steering.run())]));
        tasks.extend(show(&config, cookie_key, &socket, &service, beside.clone()).await?);
        tasks.extend(transport::find_peers(&config, &founding, &service));
        tracing::info!(node = %node_id, network = %founding.name, "agent started");
        Ok(Self { service, backend, net, ended, stop, tasks, socket, beside, _lock: lock })
    }

    /// What can be asked of it.
    #[must_use]
    pub const fn service(&self) -> &Arc<Service> {
        &self.service
    }

    /// Its backend.
    #[must_use]
    pub const fn backend(&self) -> &Arc<dyn ChannelBackend> {
        &self.backend
    }

    /// Its driver.
    #[must_use]
    pub fn driver(&self) -> &DriverHandle {
        &self.service.driver
    }

    /// Runs until a signal, an operator's request, or a failure; then stops in order.
    ///
    /// # Errors
    /// [`Fatal`] if the agent had to stop by itself.
    pub async fn run(mut self) -> Result<(), Fatal> {
        let mut signals = Signals::install().map_err(Fatal::Signals)?;
        let supervisor = Supervisor::reporting(self.service.driver.feed().clone());
        let why = tokio::select! {
            never = report_panics(&mut self.tasks, &supervisor) => match never {},
            outcome = &mut self.ended => {
                // Nothing more may be sent: the network is dropped, not shut down.
                self.close();
                return outcome.unwrap_or(Err(Fatal::Gone));
            }
            signal = signals.next() => signal,
            () = shutdown::requested(self.stop.clone()) => "request",
        };
        tracing::info!(why, "stopping");
        tokio::select! {
            outcome = self.stop() => outcome,
            _ = signals.next() => Err(Fatal::Impatient),
        }
    }

    /// Stops gracefully: no new work, open transfers get a bounded time, the journal is flushed.
    ///
    /// # Errors
    /// [`Fatal`] if the journal failed at the end.
    pub async fn stop(mut self) -> Result<(), Fatal> {
        if let Some(keeping) = &self.service.keeping {
            keeping.stop(shutdown::PATIENCE).await;
        }
        self.service.driver.stop(shutdown::PATIENCE).await;
        let outcome = (&mut self.ended).await.unwrap_or(Err(Fatal::Gone));
        self.net.shutdown().await;
        if let Some(node) = &self.beside {
            lightning::leave(&**node).await;
        }
        self.close();
        // An aborted task holds its port until it has ended, and a daemon may start next.
        for task in &mut self.tasks {
            let _ = task.await;
        }
        outcome
    }

    fn close(&self) {
        for task in &self.tasks {
            task.abort();
        }
        // A socket that stays behind is replaced at the next start.
        let _ = std::fs::remove_file(&self.socket);
    }
}

/// Removes each task that has ended, and reports it if it has panicked.
async fn report_panics(
    tasks: &mut Vec<JoinHandle<()>>,
    supervisor: &Supervisor,
) -> std::convert::Infallible {
    while !tasks.is_empty() {
        let (result, index, _) = futures::future::select_all(tasks.iter_mut()).await;
        tasks.swap_remove(index);
        if let Some(panic) = result.err().and_then(|error| error.try_into_panic().ok()) {
            supervisor.fail(Task::Version1, panic_message(&*panic));
        }
    }
    std::future::pending().await
}

/// Takes the data directory, if it belongs to the configured network.
fn enter(config: &AgentConfig) -> Result<(Identity, Founding, Store, DirLock), StartError> {
    refuse_group_member(config)?;
    let identity = identity(&config.data_dir)?;
    let founding = Founding::load(&config.genesis)?;
    let lock = DirLock::acquire(&config.data_dir)?;
    let created = init::create_first_journal(&config.data_dir, &identity);
    created.map_err(std::io::Error::other).map_err(StartError::io("create the journal"))?;
    remember_network(&config.data_dir, &config.genesis, &founding)?;
    warn_of_founding(&founding, &identity.node());
    Ok((identity, founding, Store::open(DataDir::new(&config.data_dir)), lock))
}

/// A version 1 agent would ignore the membership and its open rebates.
pub(super) fn refuse_group_member(config: &AgentConfig) -> Result<(), ConfigError> {
    let directory = DataDir::new(&config.data_dir);
    // Rebates outlive a membership. A genesis file shows that the operator has chosen a network.
    let has_rebates = directory.cycle_journal().exists() && !config.genesis.exists();
    if directory.has_group() || has_rebates {
        return Err(ConfigError::Invalid(format!(
            "{} belongs to a member of a group; start it with `debal agent` or `debal::Daemon`",
            config.data_dir.display()
        )));
    }
    Ok(())
}

fn identity(directory: &Path) -> Result<Identity, StartError> {
    let opened = SeedFile::in_directory(directory).open();
    opened.map_err(|source| StartError::Seed { directory: directory.to_owned(), source })
}

/// Opens the control socket, and starts the tasks of swaps and of the limits on cycles.
fn serve(
    service: &Arc<Service>,
    store: &Store,
    swaps: Option<Swaps>,
    founding: &Founding,
    swap_below_ppm: u32,
) -> Result<(PathBuf, Vec<JoinHandle<()>>), StartError> {
    let bound = api::bind(&service.directory);
    let (listener, socket) = bound.map_err(StartError::io("open the control socket"))?;
    let epoch_ms = founding.timetable.epoch_ms;
    let (answers, swapping) =
        swaps::start(swaps, service, &store.history, epoch_ms, swap_below_ppm);
    let keeping = service.keeping.as_deref();
    let manual = keeping.map(|keeping| Arc::clone(keeping.manager.manual()));
    let driver = service.driver.clone();
    let bans =
        service.members.clone().map(|members| Arc::new(super::api::Bans { driver, members }) as _);
    let extensions = api::Extensions { manual, bans, cycles: None, group: None, admin: None };
    let serving = task::spawn(api::serve_with(listener, answers, extensions));
    // In the agent's runtime, because a route search can occupy the manager's thread for seconds.
    let cycles = keeping.and_then(|keeping| keeping.network_cycles.clone());
    let tasks = [Some(serving), swapping, cycles.map(|cycles| task::spawn(cycles.follow()))];
    Ok((socket, tasks.into_iter().flatten().collect()))
}

/// Pays over the channels of the ledger.
fn payer(
    config: &AgentConfig,
    founding: &Founding,
    (backend, driver, metrics): (&Arc<Ledger>, &DriverHandle, &Arc<Metrics>),
    node: NodeId,
) -> Payer {
    let beliefs = Beliefs::new(config.scores, founding.timetable);
    let (driver, metrics) = (driver.clone(), Arc::clone(metrics));
    Payer::on_ledger(Arc::clone(backend), driver, metrics, beliefs, node, config.attempts)
}

/// Starts what people look at: page, messages, metrics.
async fn show(
    config: &AgentConfig,
    cookie_key: [u8; 32],
    socket: &Path,
    service: &Arc<Service>,
    beside: Option<Arc<dyn HtlcNode>>,
) -> Result<Vec<JoinHandle<()>>, StartError> {
    let shown = web::start(config, cookie_key, socket).await?;
    // Nobody else sets them.
    let _ = shown.door.map(|door| service.door.set(door));
    let _ = shown.teller.map(|teller| service.teller.set(teller));
    let mut tasks = shown.tasks;
    tasks.extend(crate::v1::scrape::serve(config, service, beside).await?);
    Ok(tasks)
}

/// Starts the ledger's fee rules, if there are any, and readies the steering. The rules of a
/// Lightning node's channels belong to its liquidity manager.
fn steer(
    config: &AgentConfig,
    founding: &Founding,
    (driver, node): (&DriverHandle, NodeId),
    metrics: &Metrics,
    board: &Insights,
) -> Result<Steering, StartError> {
    let liquidity = config.liquidity;
    if let Some(rules) = config.fees.clone().filter(|_| !manages_node(config, founding)) {
        let fees = Fees::new(driver.clone(), node, liquidity, rules, board.clone());
        fees::start(&config.data_dir, fees.counted_in(metrics))?;
    }
    let limits = Limits { liquidity, caps: config.caps, epoch_ms: founding.timetable.epoch_ms };
    Ok(Steering::new(driver.clone(), board.clone(), limits, config.learning))
}

fn remember_network(
    directory: &Path,
    genesis: &Path,
    founding: &Founding,
) -> Result<(), StartError> {
    let path = DataDir::new(directory).network_file();
    let given = founding.network.to_string();
    match std::fs::read_to_string(&path) {
        Ok(found) if found.trim() == given => Ok(()),
        Ok(found) => Err(StartError::OtherNetwork {
            directory: directory.to_owned(),
            found: found.trim().chars().take(64).collect(),
            genesis: genesis.to_owned(),
            given,
        }),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let doing = format!("write {}", path.display());
            std::fs::write(&path, format!("{given}\n")).map_err(StartError::io(doing))
        }
        Err(error) => Err(StartError::io(format!("read {}", path.display()))(error)),
    }
}

/// The way out of the driver, and what it asks of a Lightning node where there is one.
fn outbox(
    net: NetHandle,
    lightning: bool,
) -> (Box<dyn Outbox>, Option<mpsc::UnboundedReceiver<HtlcRequest>>) {
    if !lightning {
        return (Box::new(NetOutbox(net)), None);
    }
    let (legs, asked) = mpsc::unbounded_channel();
    (Box::new(LightningOutbox { net: NetOutbox(net), legs }), Some(asked))
}

fn node(
    config: &AgentConfig,
    founding: &Founding,
    identity: Identity,
    settlement: Settlement,
) -> Result<Node, StartError> {
    let core = Config {
        network: founding.network,
        node: identity.node(),
        timetable: founding.timetable,
        liquidity: config.liquidity,
        caps: config.caps,
        deadlines: config.deadlines,
        market: config.market,
        rebalancing: config.rebalancing,
    };
    let genesis = Genesis {
        network: founding.network,
        timetable: founding.timetable,
        members: founding.members.clone(),
    };
    let node = Node::new(core, genesis, Arc::new(RealSuite::new(identity)));
    node.map(|node| node.settling(settlement)).map_err(|error| {
        let text = format!("{}: {error}", config.genesis.display());
        StartError::Config(ConfigError::Invalid(text))
    })
}

/// Says what the founding means for this node's part in elections.
fn warn_of_founding(founding: &Founding, node: &NodeId) {
    if !founding.has(node) {
        tracing::warn!(node = %node.short(), "this node is not a founding member and cannot vote \
             until sponsored; see `debal roster`");
    }
    let members = founding.members.len();
    if members < LIARS_FROM {
        // Up to three members elect by simple majority, which tolerates only crashes.
        tracing::warn!(
            members,
            "one dishonest member can disrupt elections; at least four members are recommended"
        );
    }
}

/// Opens the journal and folds its records into the node.
fn replay(
    directory: &Path,
    options: debal_store::OpenOptions,
    node: &mut Node,
) -> Result<Journal, StartError> {
    let disk = RealDisk::new(directory).map_err(StartError::io("open the data directory"))?;
    let (journal, recovered) = Journal::open(disk, options)?;
    if let Some(cut) = &recovered.cut {
        tracing::warn!(
            file = cut.file, offset = cut.offset, bytes = cut.bytes, reason = %cut.reason,
            "the journal's incomplete tail was truncated; peers will resend newer channel states"
        );
    }
    let records = recovered.records.len();
    for (position, bytes) in (recovered.first.0..).zip(recovered.records) {
        let wrong = |reason: String| StartError::Replay { position, reason };
        let record: Record =
            codec::decode_record(&bytes).map_err(|error| wrong(error.to_string()))?;
        node.restore(&record).map_err(|error| wrong(error.to_string()))?;
    }
    node.resume_at(debal_protocol::effect::Position(journal.appended().0));
    tracing::info!(records, "journal replayed");
    Ok(journal)
}

/// Starts the network, with the tasks that keep the members reachable.
async fn connect(
    config: &AgentConfig,
    net_config: NetConfig,
    attached: Option<&Attached>,
) -> Result<(NetHandle, mpsc::Receiver<debal_net::NetEvent>, Vec<JoinHandle<()>>), StartError> {
    let (options, bridge) = transport::prepare(config, attached);
    let (net, events) = debal_net::start_with(net_config, options).await?;
    let file = config.data_dir.join(addresses::FILE_NAME);
    let mut tasks = vec![task::spawn(addresses::keep(file, net.clone()))];
    tasks.extend(bridge.map(|bridge| task::spawn(bridge.run(net.clone()))));
    Ok((net, events, tasks))
}

fn net_config(
    config: &AgentConfig,
    identity: &Identity,
    founding: &Founding,
) -> Result<NetConfig, StartError> {
    let address = |key: &str, text: &str| {
        text.parse::<Multiaddr>().map_err(|error| {
            let text = format!(
                "{key}: {text:?} is not an address ({error}); write it as /ip4/203.0.113.5/tcp/9740"
            );
            StartError::Config(ConfigError::Invalid(text))
        })
    };
    let listen = config.listen.iter().map(|text| address("listen", text));
    let bootstrap = config.bootstrap.iter().filter(|peer| peer.node != identity.node());
    let bootstrap = bootstrap.map(|Peer { node, address: text }| {
        address("bootstrap", text).map(|address| (PeerKey(node.0), address))
    });
    Ok(NetConfig {
        secret: identity.transport_seed(),
        network: founding.network.0,
        listen: listen.collect::<Result<_, _>>()?,
        bootstrap: bootstrap.collect::<Result<_, _>>()?,
        limits: NetLimits::default(),
        loopback: config.loopback,
        explicit_peers: Vec::new(),
    })
}

/// Plans no cycle that today's fees on the chain make too small.
fn plan_above(planner: CirculationPlanner, smallest_leg: SmallestLeg) -> driver::PlanFn {
    Box::new(move |request| {
        let min_amount_msat = planner.limits.min_amount_msat.max(smallest_leg.now().0);
        let limits = PlanLimits { min_amount_msat, ..planner.limits };
        CirculationPlanner { limits, ..planner }.plan(request)
    })
}

fn planner(config: &AgentConfig, node: NodeId) -> CirculationPlanner {
    // What this node itself would refuse as too small, it does not propose to others.
    let least = config.planner.min_amount_msat.max(config.caps.cycle_min_msat);
    let limits = PlanLimits {
        max_hops: config.planner.max_hops,
        min_amount_msat: least.0,
        ..PlanLimits::default()
    };
    CirculationPlanner { limits, members: MemberCaps::known_to(node, &config.caps) }
}

/// The identity of a running or stopped agent.
///
/// # Errors
/// [`SeedFileError`] if there is none.
pub fn identity_of(directory: &Path) -> Result<NodeId, SeedFileError> {
    Ok(SeedFile::in_directory(directory).open()?.node())
}
