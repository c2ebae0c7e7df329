//! Starts a session: its network, its dialer and its task.

use super::roll_call::RollCall;
use super::{BATCH, Observed, Session, SessionHandle};
use crate::clock::Clock;
use crate::group::addresses::AddressPolicy;
use crate::group::alerts::Alerts;
use crate::group::connections::Dialer;
use crate::group::election::ElectionReporter;
use crate::group::joining::RosterCheck;
use crate::group::link::LinkEnd;
use crate::group::node::Keys;
use crate::group::settings::TransportSettings;
use crate::store::StateFile;
use crate::supervisor::{Supervisor, Task};
use debal_lightning::node::peers::PeerLink;
use debal_net::{NetConfig, NetError, NetLimits, TopicLimits};
use debal_protocol::group::{Group, Invitation};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedMutexGuard, mpsc, watch};
use tokio::task::JoinSet;

/// The inputs for starting a session.
pub(in crate::group) struct Parts {
    pub(in crate::group) group: Group,
    pub(in crate::group) keys: Keys,
    pub(in crate::group) invitation: Option<Invitation>,
    pub(in crate::group) roster_check: RosterCheck,
    pub(in crate::group) peers: Option<Arc<dyn PeerLink>>,
    pub(in crate::group) alias: String,
    pub(in crate::group) node_addresses: Vec<String>,
    pub(in crate::group) transport: TransportSettings,
    pub(in crate::group) file: StateFile,
    pub(in crate::group) alerts: Alerts,
    pub(in crate::group) link: OwnedMutexGuard<LinkEnd>,
    pub(in crate::group) clock: Clock,
    pub(in crate::group) supervisor: Supervisor,
}

#[derive(Debug, thiserror::Error)]
pub(in crate::group) enum StartError {
    #[error("this node is in that group already")]
    Duplicate,
    #[error(transparent)]
    Net(#[from] NetError),
}

impl Session {
    pub(in crate::group) async fn start(parts: Parts) -> Result<SessionHandle, StartError> {
        let Parts { group, keys, invitation, peers: node, transport, link, .. } = parts;
        let attach =
            |peers| link.direct.groups.attach(group.group_id(), peers).ok_or(StartError::Duplicate);
        let (filter, lightning) = node.clone().map(attach).transpose()?.unzip();

        let config = NetConfig { lightning, ..net_config(&group, &keys, &transport) };
        let (net, events) = debal_net::start(config).await?;

        let mut tasks = JoinSet::new();
        let (peers, peers_receiver) = watch::channel(Vec::new());
        let (recipients, recipients_receiver) =
            mpsc::channel(debal_protocol::group::limits::MEMBERS);
        let epoch = Duration::from_millis(group.charter().epoch_ms);
        let own_addresses = [transport.announce.as_slice(), &parts.node_addresses].concat();
        let address_policy = AddressPolicy::new(transport.is_local_group, &own_addresses);
        let dialer = Dialer {
            net: net.clone(),
            node,
            tcp: transport.dials_tcp,
            address_policy,
            nodes: Arc::clone(&link.direct.node_dialer),
            last_dial: watch::Sender::default(),
        };
        let last_dial = dialer.last_dial.subscribe();
        let dial = dialer.run(epoch, peers_receiver, recipients_receiver);
        tasks.spawn(parts.supervisor.supervised(Task::GroupDialer, dial));

        let session = Self {
            group,
            net,
            clock: parts.clock,
            election: ElectionReporter::default(),
            filter,
            _subscription: link.direct.subscribe(),
            alerts: parts.alerts,
            connected: BTreeMap::new(),
            roll_call: RollCall::new(keys.identity()),
            invitation,
            roster_check: parts.roster_check,
            alias: parts.alias,
            node_addresses: parts.node_addresses,
            transport,
            file: parts.file,
            link,
            members: BTreeMap::new(),
            peers,
            recipients,
            last_dial,
            observed: Observed::default(),
            unsaved: false,
            saved_at: Instant::now(),
            save_error: None,
            stopping: false,
            was_removed: Arc::default(),
        };

        let (calls, calls_receiver) = mpsc::channel(BATCH);
        let was_removed = Arc::clone(&session.was_removed);
        let run = session.run(events, calls_receiver, tasks, parts.supervisor.clone());
        parts.supervisor.spawn(Task::GroupSession, run);
        Ok(SessionHandle { calls, was_removed })
    }
}

fn net_config(group: &Group, keys: &Keys, transport: &TransportSettings) -> NetConfig {
    NetConfig {
        secret: keys.suite.identity().transport_seed(),
        network: group.group_id().0,
        listen: transport.listen.clone(),
        lightning: None,
        limits: net_limits(),
        loopback: transport.loopback,
        dial_ip: transport.dials_tcp,
    }
}

fn net_limits() -> NetLimits {
    let topic = |max_bytes, per_second, burst| TopicLimits { max_bytes, per_second, burst };
    NetLimits {
        summaries: topic(60 << 10, 4, 16),
        plans: topic(60 << 10, 4, 16),
        receipts: topic(17 << 10, 10, 100),
        // The burst is large, because a voter sends an approval for each newcomer, and many can
        // join at once.
        election: topic(2 << 10, 20, 300),
        direct_per_second: 100,
        direct_burst: 1_000,
        ..NetLimits::default()
    }
}
