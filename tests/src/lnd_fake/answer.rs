//! Handles one call: records it, applies its fault, checks the wallet and the macaroon, and
//! responds.
//!
//! gRPC and REST both pass encoded messages to this module, so their responses cannot differ. A
//! refused call changes nothing.

use crate::lnd_fake::Inner;
use crate::lnd_fake::fault::{Fault, Interface, RecordedCall};
use crate::lnd_fake::model::{Node, Wallet};
use crate::lnd_fake::proto::{lnrpc, walletrpc};
use crate::lnd_fake::stream::{self, Messages};
use crate::lnd_fake::{lists, pay, policy};
use prost::Message;
use std::sync::Arc;
use tokio::sync::Notify;

/// An error that LND returns, with its gRPC status code.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) code: u32,
    pub(crate) message: String,
}

/// An error with the code `Unknown`, which most of LND's errors have.
pub(crate) fn unknown(message: &str) -> Refusal {
    Refusal { code: 2, message: message.to_owned() }
}

/// An error with the code `InvalidArgument`.
pub(crate) fn invalid(message: &str) -> Refusal {
    Refusal { code: 3, message: message.to_owned() }
}

/// An error with the code `NotFound`.
pub(crate) fn not_found(message: &str) -> Refusal {
    Refusal { code: 5, message: message.to_owned() }
}

/// The way in which an interface ends a call.
pub(crate) enum Outcome {
    /// Sends this response.
    Answer(Result<Vec<u8>, Refusal>),
    /// Closes the connection.
    Cut,
    /// Never responds.
    Hang,
    /// Sends HTTP 500 without a body.
    Bare500,
    /// Sends bytes that cannot be decoded.
    Garbage,
}

/// A method's name, the entity and action that it requires, and the first version 0.x that has it.
pub(crate) type Method = (&'static str, (&'static str, &'static str), u32);

const METHODS: [Method; 16] = [
    ("/lnrpc.State/GetState", ("", ""), 13),
    ("/lnrpc.Lightning/GetInfo", ("info", "read"), 0),
    ("/lnrpc.Lightning/ListChannels", ("offchain", "read"), 0),
    ("/lnrpc.Lightning/FeeReport", ("offchain", "read"), 0),
    ("/lnrpc.Lightning/GetChanInfo", ("info", "read"), 0),
    ("/lnrpc.Lightning/GetNodeInfo", ("info", "read"), 0),
    ("/lnrpc.Lightning/GetNetworkInfo", ("info", "read"), 0),
    ("/lnrpc.Lightning/DescribeGraph", ("info", "read"), 0),
    ("/lnrpc.Lightning/ForwardingHistory", ("offchain", "read"), 0),
    ("/lnrpc.Lightning/GetTransactions", ("onchain", "read"), 0),
    ("/lnrpc.Lightning/ClosedChannels", ("offchain", "read"), 0),
    ("/lnrpc.Lightning/UpdateChannelPolicy", ("offchain", "write"), 0),
    ("/lnrpc.Lightning/CheckMacaroonPermissions", ("macaroon", "read"), 13),
    ("/routerrpc.Router/UpdateChanStatus", ("offchain", "write"), 13),
    ("/routerrpc.Router/SubscribeHtlcEvents", ("offchain", "read"), 0),
    ("/walletrpc.WalletKit/EstimateFee", ("onchain", "read"), 0),
];

/// Records a call and takes the fault set for it.
fn record_call(inner: &Inner, wire: Interface, method: &str) -> Option<Fault> {
    inner.calls.lock().unwrap().push(RecordedCall { method: method.to_owned(), wire });
    inner.faults.lock().unwrap().take(method)
}

/// Checks that the node can serve this method now, and that the macaroon permits it.
fn authorise(inner: &Inner, method: &str, macaroons: &[&[u8]]) -> Result<(), Refusal> {
    let has_lists = inner.lists.lock().unwrap().is_some();
    let list_methods = lists::METHODS.iter().filter(|_| has_lists);
    let node = inner.node.lock().unwrap();
    let mut methods = METHODS.iter().chain(&pay::METHODS).chain(list_methods);
    let found = methods.find(|(name, _, since)| *name == method && node.version() >= (0, *since));
    let Some((_, permission, _)) = found else {
        let message = format!("unknown method or service {method}");
        return Err(Refusal { code: 12, message });
    };
    if permission.0.is_empty() {
        return Ok(());
    }

    match node.wallet {
        Wallet::Locked => {
            return Err(unknown("wallet locked, unlock it to enable full RPC access"));
        }
        Wallet::Starting => {
            return Err(unknown(
                "the RPC server is in the process of starting up, but not yet ready to accept calls",
            ));
        }
        Wallet::Ready => {}
    }

    let [macaroon] = macaroons else {
        return Err(unknown(&format!("expected 1 macaroon, got {}", macaroons.len())));
    };
    let bytes = unhex(macaroon).ok_or_else(|| unknown("encoding/hex: invalid byte"))?;
    let credentials = inner.credentials.lock().unwrap();
    credentials.check(&bytes, method, *permission).map_err(unknown)
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn unhex(text: &[u8]) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(text).ok().filter(|text| text.len() % 2 == 0)?;
    let digits = (0..text.len()).step_by(2);
    digits.map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok()).collect()
}

/// The generated types lack `custom_channel_data`, so it is encoded by its field number.
fn closed_asset_channel(chan_id: u64) -> Vec<u8> {
    let mut channel = lnrpc::ChannelCloseSummary { chan_id, ..Default::default() }.encode_to_vec();
    prost::encoding::bytes::encode(16, &b"{}".to_vec(), &mut channel);
    let mut response = Vec::new();
    prost::encoding::bytes::encode(1, &channel, &mut response);
    response
}

/// Handles a unary call.
pub(crate) async fn unary(
    inner: &Arc<Inner>,
    wire: Interface,
    method: &str,
    macaroons: &[&[u8]],
    request: &[u8],
) -> Outcome {
    let fault = record_call(inner, wire, method);
    if fault != Some(Fault::Held) {
        return respond(inner, fault, method, macaroons, request).await;
    }

    // The server drops this future when the client leaves, so a task finishes the call.
    let (inner, method, request) = (Arc::clone(inner), method.to_owned(), request.to_vec());
    let macaroons: Vec<Vec<u8>> = macaroons.iter().map(|macaroon| macaroon.to_vec()).collect();
    let call = tokio::spawn(async move {
        let fault = inner.gate.hold(&method).await;
        let macaroons: Vec<&[u8]> = macaroons.iter().map(Vec::as_slice).collect();
        respond(&inner, fault, &method, &macaroons, &request).await
    });
    call.await.unwrap_or(Outcome::Cut)
}

async fn respond(
    inner: &Inner,
    fault: Option<Fault>,
    method: &str,
    macaroons: &[&[u8]],
    request: &[u8],
) -> Outcome {
    match fault {
        Some(Fault::CutBefore) => return Outcome::Cut,
        Some(Fault::Hang) => return Outcome::Hang,
        Some(Fault::Bare500) => return Outcome::Bare500,
        Some(Fault::Internal) => {
            let message = "internal error of the scripted node".to_owned();
            return Outcome::Answer(Err(Refusal { code: 13, message }));
        }
        Some(Fault::Refuse(message)) => return Outcome::Answer(Err(unknown(message))),
        Some(Fault::Slow(delay)) => tokio::time::sleep(delay).await,
        Some(Fault::CutAfter | Fault::Garbage | Fault::CutStream(_) | Fault::Held) | None => {}
    }

    let answer = authorise(inner, method, macaroons).and_then(|()| execute(inner, method, request));
    match (fault, answer) {
        (Some(Fault::CutAfter), _) => Outcome::Cut,
        (Some(Fault::Garbage), _) => Outcome::Garbage,
        // A payment is answered when it has ended.
        (_, Ok(hash)) if method == pay::SEND_TO_ROUTE => {
            let hash = hash.try_into().unwrap();
            Outcome::Answer(Ok(pay::wait_for_result(inner, hash).await))
        }
        (_, answer) => Outcome::Answer(answer),
    }
}

/// Executes an authorised unary call. For `SendToRouteV2`, returns the hash of the started payment.
fn execute(inner: &Inner, method: &str, request: &[u8]) -> Result<Vec<u8>, Refusal> {
    if let Some(id) = *inner.closed_asset_channel.lock().unwrap()
        && method == "/lnrpc.Lightning/ClosedChannels"
    {
        return Ok(closed_asset_channel(id));
    }
    if let Some(lists) = inner.lists.lock().unwrap().as_ref()
        && let Some(answer) = lists.answer(method, request)
    {
        return answer;
    }

    match method {
        "/lnrpc.Lightning/CheckMacaroonPermissions" => {
            let request: lnrpc::CheckMacPermRequest = decode(request)?;
            let wanted = request.permissions.first().cloned().unwrap_or_default();
            let wanted = (wanted.entity.as_str(), wanted.action.as_str());
            let credentials = inner.credentials.lock().unwrap();
            credentials.check(&request.macaroon, &request.full_method, wanted).map_err(invalid)?;
            Ok(lnrpc::CheckMacPermResponse { valid: true }.encode_to_vec())
        }
        "/lnrpc.Lightning/ListChannels" => {
            let listed = channels(&inner.node.lock().unwrap(), &decode(request)?);
            let lists = inner.lists.lock().unwrap();
            Ok(lists.as_ref().map_or_else(|| listed.encode_to_vec(), |it| it.with_pushes(&listed)))
        }
        pay::SEND_TO_ROUTE => pay::send(inner, request).map(|hash| hash.to_vec()),
        _ => match pay::dispatch(inner, method, request)? {
            Some(response) => Ok(response),
            None => dispatch(&mut inner.node.lock().unwrap(), method, request),
        },
    }
}

/// Handles a streaming call. A fault closes the connection by notifying `close`.
pub(crate) async fn streaming(
    inner: &Inner,
    wire: Interface,
    method: &str,
    macaroons: &[&[u8]],
    request: &[u8],
    close: &Arc<Notify>,
) -> Result<Messages, Outcome> {
    let mut fault = record_call(inner, wire, method);
    if fault == Some(Fault::Held) {
        fault = inner.gate.hold(method).await;
    }

    match fault {
        Some(Fault::CutBefore | Fault::CutAfter) => return Err(Outcome::Cut),
        Some(Fault::Hang) => return Err(Outcome::Hang),
        Some(Fault::Bare500) => return Err(Outcome::Bare500),
        Some(Fault::Refuse(message)) => return Err(Outcome::Answer(Err(unknown(message)))),
        Some(Fault::Slow(delay)) => tokio::time::sleep(delay).await,
        _ => {}
    }

    let messages = authorise(inner, method, macaroons)
        .and_then(|()| stream::open(inner, method, request))
        .map_err(|refusal| Outcome::Answer(Err(refusal)))?;
    Ok(match fault {
        Some(Fault::CutStream(count)) => stream::close_after(messages, count, Arc::clone(close)),
        _ => messages,
    })
}

pub(crate) fn decode<M: Message + Default>(request: &[u8]) -> Result<M, Refusal> {
    M::decode(request).map_err(|error| invalid(&error.to_string()))
}

fn dispatch(node: &mut Node, method: &str, request: &[u8]) -> Result<Vec<u8>, Refusal> {
    Ok(match method {
        "/lnrpc.State/GetState" => state(node).encode_to_vec(),
        "/lnrpc.Lightning/GetInfo" => info(node).encode_to_vec(),
        "/lnrpc.Lightning/FeeReport" => fees(node)?.encode_to_vec(),
        "/lnrpc.Lightning/GetChanInfo" => {
            let request: lnrpc::ChanInfoRequest = decode(request)?;
            if node.zombies.contains(&request.chan_id) {
                return Err(unknown("edge marked as zombie"));
            }
            let edge = node.find_edge(request.chan_id);
            edge.ok_or_else(|| not_found("edge not found"))?.encode_to_vec()
        }
        "/lnrpc.Lightning/GetNodeInfo" => node_info(node, &decode(request)?)?.encode_to_vec(),
        "/lnrpc.Lightning/GetNetworkInfo" => node.network.encode_to_vec(),
        "/lnrpc.Lightning/DescribeGraph" => {
            let nodes = node.nodes.values().filter_map(|info| info.node.clone()).collect();
            lnrpc::ChannelGraph { nodes, edges: node.edges() }.encode_to_vec()
        }
        "/lnrpc.Lightning/ForwardingHistory" => history(node, &decode(request)?).encode_to_vec(),
        "/lnrpc.Lightning/GetTransactions" => transactions(node, &decode(request)?).encode_to_vec(),
        "/lnrpc.Lightning/ClosedChannels" => {
            lnrpc::ClosedChannelsResponse { channels: node.closed.clone() }.encode_to_vec()
        }
        "/lnrpc.Lightning/UpdateChannelPolicy" => {
            policy::update(node, decode(request)?)?.encode_to_vec()
        }
        "/routerrpc.Router/UpdateChanStatus" => {
            policy::status(node, &decode(request)?)?.encode_to_vec()
        }
        "/walletrpc.WalletKit/EstimateFee" => estimate(node, &decode(request)?)?.encode_to_vec(),
        other => return Err(unknown(&format!("the scripted node does not serve {other}"))),
    })
}

fn state(node: &Node) -> lnrpc::GetStateResponse {
    let state = match node.wallet {
        Wallet::Locked => lnrpc::WalletState::Locked,
        Wallet::Starting => lnrpc::WalletState::Unlocked,
        Wallet::Ready => lnrpc::WalletState::ServerActive,
    };
    lnrpc::GetStateResponse { state: state.into() }
}

fn info(node: &mut Node) -> lnrpc::GetInfoResponse {
    let is_behind = node.behind_answers > 0;
    node.behind_answers = node.behind_answers.saturating_sub(1);
    let active = node.channels.iter().filter(|open| open.channel.active).count();
    let peers: std::collections::BTreeSet<&String> =
        node.channels.iter().map(|open| &open.channel.remote_pubkey).collect();
    lnrpc::GetInfoResponse {
        identity_pubkey: node.key.clone(),
        alias: node.alias.clone(),
        num_pending_channels: node.pending.len() as u32,
        num_active_channels: active as u32,
        num_inactive_channels: (node.channels.len() - active) as u32,
        num_peers: peers.len() as u32,
        block_height: node.block_height,
        synced_to_chain: !is_behind,
        synced_to_graph: true,
        version: node.version.clone(),
        chains: vec![lnrpc::Chain { chain: "bitcoin".into(), network: "mainnet".into() }],
    }
}

fn channels(node: &Node, request: &lnrpc::ListChannelsRequest) -> lnrpc::ListChannelsResponse {
    let is_selected = |channel: &&lnrpc::Channel| {
        (!request.active_only || channel.active)
            && (!request.inactive_only || !channel.active)
            && (!request.public_only || !channel.private)
            && (!request.private_only || channel.private)
    };
    let with_alias = |mut channel: lnrpc::Channel| {
        let peer = node.nodes.get(&channel.remote_pubkey).and_then(|info| info.node.as_ref());
        channel.peer_alias = peer.map(|peer| peer.alias.clone()).unwrap_or_default();
        if !request.peer_alias_lookup {
            channel.peer_alias.clear();
        }
        channel
    };
    let all = node.channels.iter().map(|open| &open.channel);
    lnrpc::ListChannelsResponse {
        channels: all.filter(is_selected).cloned().map(with_alias).collect(),
    }
}

fn fees(node: &Node) -> Result<lnrpc::FeeReportResponse, Refusal> {
    let has_inbound = node.version() >= (0, 18);
    let mut channel_fees = Vec::new();
    for open in node.channels.iter().filter(|open| open.in_fee_report) {
        let policy = open.ours.as_ref().ok_or_else(|| unknown("no policy of ours"))?;
        channel_fees.push(lnrpc::ChannelFeeReport {
            channel_point: open.channel.channel_point.clone(),
            base_fee_msat: policy.fee_base_msat,
            fee_per_mil: policy.fee_rate_milli_msat,
            fee_rate: policy.fee_rate_milli_msat as f64 / 1e6,
            chan_id: open.channel.chan_id,
            inbound_base_fee_msat: if has_inbound { policy.inbound_fee_base_msat } else { 0 },
            inbound_fee_per_mil: if has_inbound { policy.inbound_fee_rate_milli_msat } else { 0 },
        });
    }
    let [day_fee_sum, week_fee_sum, month_fee_sum] = node.earned_sat;
    Ok(lnrpc::FeeReportResponse { channel_fees, day_fee_sum, week_fee_sum, month_fee_sum })
}

fn node_info(node: &Node, request: &lnrpc::NodeInfoRequest) -> Result<lnrpc::NodeInfo, Refusal> {
    let info = node.nodes.get(&request.pub_key);
    let mut info = info.cloned().ok_or_else(|| not_found("unable to find node"))?;
    if request.include_channels {
        let is_adjacent = |edge: &lnrpc::ChannelEdge| {
            edge.node1_pub == request.pub_key || edge.node2_pub == request.pub_key
        };
        info.channels = node.edges().into_iter().filter(is_adjacent).collect();
    }
    Ok(info)
}

fn history(
    node: &Node,
    request: &lnrpc::ForwardingHistoryRequest,
) -> lnrpc::ForwardingHistoryResponse {
    let limit = match request.num_max_events {
        0 => 100,
        requested => requested.min(50_000) as usize,
    };
    let is_in_period = |event: &&lnrpc::ForwardingEvent| {
        let second = event.timestamp_ns / 1_000_000_000;
        (request.start_time..=request.end_time).contains(&second)
    };
    let from = request.index_offset as usize;
    let page: Vec<lnrpc::ForwardingEvent> =
        node.forwards.iter().filter(is_in_period).skip(from).take(limit).cloned().collect();
    let last_offset_index = request.index_offset + page.len() as u32;
    lnrpc::ForwardingHistoryResponse { forwarding_events: page, last_offset_index }
}

fn transactions(node: &Node, request: &lnrpc::GetTransactionsRequest) -> lnrpc::TransactionDetails {
    let start = request.start_height;
    let end = request.end_height;
    let includes_unconfirmed = end == -1;
    let is_unbounded = start == 0 && end == 0;
    let end = if includes_unconfirmed || is_unbounded { i32::MAX } else { end };
    let is_selected = |transaction: &&lnrpc::Transaction| match transaction.block_height {
        0 => includes_unconfirmed || is_unbounded,
        height => (start..=end).contains(&height),
    };
    let transactions = node.transactions.iter().filter(is_selected).cloned().collect();
    lnrpc::TransactionDetails { transactions }
}

fn estimate(
    node: &Node,
    request: &walletrpc::EstimateFeeRequest,
) -> Result<walletrpc::EstimateFeeResponse, Refusal> {
    let min_target = if node.version() >= (0, 20) { 1 } else { 2 };
    if request.conf_target < min_target {
        return Err(unknown("confirmation target must be greater than 1"));
    }
    let known = node.fee_estimates.range(..=request.conf_target).next_back();
    let sat_per_kw = known.map_or(253, |(_, rate)| *rate);
    let min_relay_fee_sat_per_kw = if node.version() >= (0, 18) { 253 } else { 0 };
    Ok(walletrpc::EstimateFeeResponse { sat_per_kw, min_relay_fee_sat_per_kw })
}
