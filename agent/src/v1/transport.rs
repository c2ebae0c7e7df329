//! Connects the network's Lightning transport to the node.
//!
//! Frames are sent only to members and taken only from members and channel peers, so other nodes
//! neither learn that this one runs DEBAL nor cost it anything.

use crate::api::Service;
use crate::config::{AgentConfig, Founding};
use crate::discovery::transport::{RETRY_AFTER, SUBSCRIBE_PAUSE, over};
use crate::discovery::{self, Membership};
use crate::node::NodeClient;
use crate::supervisor::Supervisor;
use crate::v1::legs::Members;
use crate::v1::lightning::Attached;
use debal_htlc::{Error, HtlcNode, LightningKey};
use debal_net::{LightningLink, LightningPeer, NetHandle, NetOptions, PeerKey};
use debal_settle::peers::PeerLink;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// Polling interval for new members and channel peers.
const POLL_EVERY: Duration = Duration::from_secs(30);
/// The network forgets the address of a member that stays unreachable; it is given again then.
const DIAL_EVERY: Duration = Duration::from_secs(600);

/// Between the node and the transport.
pub(crate) struct Bridge {
    node: Arc<dyn HtlcNode>,
    peers: Arc<dyn PeerLink>,
    members: Members,
    link: LightningLink,
}

/// The network's options, and the bridge to run if it uses the node's connections.
pub(crate) fn prepare(
    config: &AgentConfig,
    attached: Option<&Attached>,
) -> (NetOptions, Option<Bridge>) {
    let mut options = NetOptions::default();
    let Some((lightning, attached)) = config.lightning.as_ref().zip(attached) else {
        return (options, None);
    };
    // The node was attached with the same settings, so only a node without messages fails here.
    let Ok(peers) = NodeClient::new(lightning.node.clone()).peers() else { return (options, None) };
    let (link, transport) = over(Arc::clone(&peers));
    options.lightning = Some(transport);
    // A dial shows this machine's IP address, which a node behind Tor must not do unasked.
    let listens =
        config.listen.iter().any(|address| discovery::port_of_text(address, false).is_some());
    options.dial_ip = listens || lightning.find_peers || !config.bootstrap.is_empty();
    let (node, members) = attached.shared();
    (options, Some(Bridge { node, peers, members, link }))
}

impl Bridge {
    /// Runs until the task is dropped.
    pub(crate) async fn run(self, net: NetHandle) {
        // A newcomer's key is learned over its connection, so a channel has to admit it.
        let channel_peers = watch::Sender::new(BTreeSet::new());
        let received = |from: LightningKey, frame: &[u8]| {
            if self.members.node(&from).is_some() || channel_peers.borrow().contains(&from) {
                self.link.receive(LightningPeer::new(from.0), frame);
            }
        };
        let mut warned = false;
        loop {
            let ended = tokio::select! {
                ended = self.peers.receive_frames(&received) => ended,
                () = self.dial_members(&net, &channel_peers) => Ok(()),
            };
            self.link.reset();
            let lasting = ended.err().filter(|error| !error.is_passing());
            if let Some(error) = lasting.as_ref().filter(|_| !std::mem::replace(&mut warned, true))
            {
                warn(error);
            }
            sleep(if lasting.is_some() { POLL_EVERY } else { RETRY_AFTER }).await;
        }
    }

    async fn dial_members(
        &self,
        net: &NetHandle,
        channel_peers: &watch::Sender<BTreeSet<LightningKey>>,
    ) {
        let mut dialled = BTreeMap::new();
        sleep(SUBSCRIBE_PAUSE).await;
        loop {
            if let Ok(read) = self.node.channels().await {
                channel_peers.send_replace(read.channels.iter().map(|it| it.peer).collect());
            }
            dialled.retain(|_, at: &mut Instant| at.elapsed() < DIAL_EVERY);
            for (member, key) in self.members.all() {
                dialled.entry(key).or_insert_with(|| {
                    net.dial(PeerKey(member.0), LightningPeer::new(key.0).address());
                    Instant::now()
                });
            }
            sleep(POLL_EVERY).await;
        }
    }
}

fn warn(error: &Error) {
    let consequence = "members are reached over TCP only";
    match error {
        Error::Forbidden { call } => {
            tracing::warn!(call, "{consequence}: the macaroon needs `debal permissions join` too");
        }
        _ => tracing::warn!(%error, "{consequence}"),
    }
}

/// Starts looking for the members among the channel peers.
pub fn find_peers(
    config: &AgentConfig,
    founding: &Founding,
    service: &Service,
) -> Option<JoinHandle<()>> {
    let founders = || founding.lightning.iter().copied().collect();
    let members: Members = service.members.clone().unwrap_or_else(founders);
    let membership = Membership {
        network: service.network,
        node: service.node,
        net: service.net.clone(),
        node_of: Box::new(move |member| members.key(member)),
    };
    let feed = service.driver.feed();
    discovery::start(config, Some(membership), feed, &Supervisor::reporting(feed.clone()))
}
