//! One member of a group: blocking calls to its Lightning node, and to its agent's control socket.

use crate::cluster::LIMIT;
use debal_lightning::ldk::LdkNode;
use debal_lightning::ldk::wire::routing::{History, RouteHtlc};
use debal_lightning::ldk::wire::{ChannelFields, Hop};
use debal_liquidity::status::{GroupStatus, Status};
use debal_protocol::cycles::Scorer;
use debal_types::{ChannelId, NodeKey};
use debal_web::{ControlClient, ControlRequest};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use tokio::runtime::Runtime;

/// Tests share connections, so the runtime must outlive each test.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

pub struct Member {
    pub alias: String,
    pub key: NodeKey,
    node: LdkNode,
    socket: PathBuf,
}

/// Calls to the node.
impl Member {
    pub fn new(data_directory: PathBuf) -> Self {
        let config = std::fs::read_to_string(data_directory.join("debal.toml")).unwrap();
        let config: toml::Table = config.parse().unwrap();
        let setting = |key: &str| config["lightning"][key].as_str().unwrap();

        let node = LdkNode::at(setting("ldk"), Path::new(setting("ldk_token"))).unwrap();
        let info = RUNTIME.block_on(node.about()).unwrap();
        Self { alias: info.alias, key: info.key, node, socket: data_directory.join("control.sock") }
    }

    pub fn channels(&self) -> Vec<ChannelFields> {
        RUNTIME.block_on(self.node.list()).unwrap()
    }

    pub fn channel_with(&self, peer: &Self) -> ChannelFields {
        self.channels().into_iter().find(|channel| channel.peer == peer.key).unwrap()
    }

    /// The largest HTLC that this node's graph has for the direction from `sender` to `receiver`.
    pub fn known_limit_msat(&self, sender: &Self, receiver: &Self) -> u64 {
        let channel = sender.channel_with(receiver).channel;
        let edges = RUNTIME.block_on(self.node.graph()).unwrap().edges;
        let edge = edges.iter().find(|edge| edge.channel == channel).unwrap();
        edge.policies[usize::from(edge.ends[1] == sender.key)].unwrap().max_msat
    }

    /// The payments that the node has sent for its agent.
    pub fn payments(&self) -> History {
        RUNTIME.block_on(self.node.history()).unwrap()
    }

    pub fn pay(&self, payee: &Self, amount_msat: u64, hops: Vec<Hop>) {
        let invoice = RUNTIME.block_on(payee.node.invoice(amount_msat)).unwrap();
        let paid = RUNTIME.block_on(self.node.pay_route(invoice, hops)).unwrap();
        assert!(paid.succeeded, "{paid:?}");
    }

    pub fn set_offline(&self, is_offline: bool) {
        let duration_ms = if is_offline { LIMIT.as_secs() * 1_000 } else { 0 };
        RUNTIME.block_on(self.node.disconnect(duration_ms)).unwrap();
    }

    pub fn hold_cycles(&self, enabled: bool) {
        RUNTIME.block_on(self.node.intercept(enabled)).unwrap();
    }

    /// The first HTLC of a cycle that the node holds back.
    pub fn held_htlc(&self) -> Option<RouteHtlc> {
        RUNTIME.block_on(self.node.intercepted()).unwrap().pop()
    }

    pub fn release(&self, htlc: RouteHtlc) {
        RUNTIME.block_on(self.node.resume(htlc.amount_msat)).unwrap();
    }
}

/// Calls to the agent.
impl Member {
    fn call<T: DeserializeOwned>(&self, request: ControlRequest) -> T {
        let response = RUNTIME.block_on(ControlClient::new(&self.socket).call(&request, LIMIT));
        response.unwrap_or_else(|error| panic!("the agent of {}: {error}", self.alias))
    }

    pub fn is_running(&self) -> bool {
        ControlClient::new(&self.socket).is_listening()
    }

    pub fn status(&self) -> Status {
        self.call(ControlRequest::Status)
    }

    pub fn group_status(&self) -> GroupStatus {
        self.call(ControlRequest::GroupStatus { group: None })
    }

    pub fn plan(&self) -> Plan {
        self.call(ControlRequest::GroupPlan { group: None })
    }

    pub fn certificate(&self, epoch: u64) -> String {
        let response: Value =
            self.call(ControlRequest::Certificate { group: None, epoch: Some(epoch) });
        response["file"].as_str().unwrap().to_owned()
    }

    pub fn cycles(&self) -> Vec<Cycle> {
        let response: Value = self.call(ControlRequest::GroupCycles { last: Some(1_000) });
        Vec::deserialize(&response["cycles"]).unwrap()
    }

    pub fn has_request(&self, channel: ChannelId, cause: &str) -> bool {
        let mut requests = self.status().requests.into_iter();
        requests.any(|request| request.channel == Some(channel) && request.cause == cause)
    }

    /// The local balance of a channel, as the agent last read it.
    pub fn known_balance_msat(&self, channel: ChannelId) -> Option<u64> {
        let mut channels = self.status().channels.into_iter();
        Some(channels.find(|status| status.channel.0 == channel.0)?.local_msat)
    }
}

/// The summaries that a member holds for the current epoch.
#[derive(Deserialize)]
pub struct Plan {
    pub members: Vec<Summary>,
}

#[derive(Deserialize)]
pub struct Summary {
    /// The totals of its bids and asks; `None` until the summary has arrived.
    pub offers: Option<Value>,
}

#[derive(Debug, Deserialize)]
pub struct Cycle {
    pub scorer: Scorer,
    pub outcome: Outcome,
    /// Counted from 0.
    pub failed_hop: Option<usize>,
    route: Vec<CycleHop>,
}

#[derive(Debug, Deserialize)]
struct CycleHop {
    #[serde(with = "debal_types::channel_text")]
    channel: ChannelId,
    amount_msat: u64,
    /// The origin of its probability of success.
    source: Option<String>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Committed,
    RolledBack,
    #[serde(other)]
    Other,
}

impl Cycle {
    pub fn passes(&self, channel: ChannelId) -> bool {
        self.route.iter().any(|hop| hop.channel.0 == channel.0)
    }

    pub fn has_gnn_estimate(&self) -> bool {
        self.route.iter().any(|hop| hop.source.as_deref() == Some("model"))
    }

    /// Whether a node's payment has exactly this cycle's channels and amounts.
    pub fn is_paid_by(&self, htlcs: &[RouteHtlc]) -> bool {
        let planned = self.route.iter().map(|hop| (hop.channel.0, hop.amount_msat));
        planned.eq(htlcs.iter().map(|htlc| (htlc.channel.0, htlc.amount_msat)))
    }
}
