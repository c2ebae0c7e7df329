//! The scripted node's response to each method, in lightningd's format. Unknown parameters are
//! refused.

use crate::cln_fake::model::{Node, OpenChannel};
use crate::cln_fake::setchannel::set_channel;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The code and message of a JSON-RPC error.
pub(crate) type RpcError = (i64, String);

pub(crate) type Answer = Result<Value, RpcError>;

/// The JSON-RPC error code for invalid parameters.
pub(crate) const INVALID_PARAMS: i64 = -32_602;

/// Refuses parameters that the method does not have.
pub(crate) fn check_parameters<'a>(
    params: &'a Value,
    names: &[&str],
) -> Result<&'a Map<String, Value>, RpcError> {
    let object = params.as_object();
    let object = object.ok_or((INVALID_PARAMS, "params is no object".to_owned()))?;
    match object.keys().find(|name| !names.contains(&name.as_str())) {
        Some(name) => Err((INVALID_PARAMS, format!("unknown parameter: {name}"))),
        None => Ok(object),
    }
}

pub(crate) fn answer(node: &mut Node, method: &str, params: &Value) -> Answer {
    match method {
        "getinfo" => check_parameters(params, &[]).map(|_| info(node)),
        "listpeerchannels" => {
            let params = check_parameters(params, &["id"])?;
            let peer = params.get("id").and_then(Value::as_str);
            let is_selected = |channel: &&OpenChannel| peer.is_none_or(|peer| peer == channel.peer);
            let channels = node.channels.iter().filter(is_selected);
            let channels: Vec<Value> =
                channels.map(|channel| peer_channel(node, channel)).collect();
            Ok(json!({"channels": channels}))
        }
        "listforwards" => forwards(node, params),
        "listchannels" => graph_channels(node, params),
        "listnodes" => {
            let params = check_parameters(params, &["id"])?;
            let key = params.get("id").and_then(Value::as_str);
            let selected = node.nodes.iter().filter(|(id, _)| key.is_none_or(|key| key == *id));
            let found = selected.map(|(id, alias)| json!({"nodeid": id, "alias": alias}));
            Ok(json!({"nodes": found.collect::<Vec<_>>()}))
        }
        "feerates" => {
            let params = check_parameters(params, &["style"])?;
            if params.get("style") != Some(&json!("perkw")) {
                return Err((INVALID_PARAMS, "style: should be 'perkb' or 'perkw'".to_owned()));
            }
            let estimate = |(blocks, rate): (&u32, &u32)| {
                json!({
                    "blockcount": blocks, "feerate": rate, "smoothed_feerate": rate,
                })
            };
            let estimates: Vec<Value> = node.estimates.iter().map(estimate).collect();
            Ok(json!({"perkw": {"estimates": estimates, "floor": 253, "min_acceptable": 253,
                                "max_acceptable": 100_000}}))
        }
        "bkpr-listincome" if node.bookkeeper => {
            let params = check_parameters(params, &["consolidate_fees", "start_time", "end_time"])?;
            let second = |name: &str| params.get(name).and_then(Value::as_u64);
            let period = second("start_time").unwrap_or(0)..=second("end_time").unwrap_or(u64::MAX);
            let is_in_period =
                |event: &&Value| period.contains(&event["timestamp"].as_u64().unwrap());
            let events: Vec<&Value> = node.income.iter().filter(is_in_period).collect();
            Ok(json!({"income_events": events}))
        }
        "setchannel" => set_channel(node, params),
        other => Err((-32_601, format!("Unknown command '{other}'"))),
    }
}

fn info(node: &Node) -> Value {
    let mut info = json!({
        "id": node.key, "alias": "HOME", "color": "02aa00", "num_peers": 2,
        "num_pending_channels": 0, "num_active_channels": 2, "num_inactive_channels": 1,
        "version": node.version, "blockheight": node.block_height, "network": "regtest",
        "fees_collected_msat": msat(node, 153_000), "lightning-dir": "/nowhere",
    });
    if !node.synced {
        info["warning_bitcoind_sync"] = "Bitcoind is not up-to-date with network.".into();
    }
    info
}

/// An amount in the format of this node's version.
pub(crate) fn msat(node: &Node, amount: u64) -> Value {
    if node.texts { format!("{amount}msat").into() } else { amount.into() }
}

/// Whether the node has at least this version. A version without a number counts as the newest.
fn at_least(node: &Node, version: (u32, u32)) -> bool {
    let mut parts = node.version.trim_start_matches('v').split(['.', '-', 'r']).map(str::parse);
    match (parts.next(), parts.next()) {
        (Some(Ok(year)), Some(Ok(month))) => (year, month) >= version,
        _ => true,
    }
}

/// A channel as this node's version shows it in `listpeerchannels`.
fn peer_channel(node: &Node, channel: &OpenChannel) -> Value {
    let mut fields = channel_fields(node, channel);
    if !at_least(node, (25, 2)) {
        // Earlier versions report only the limit of the other direction.
        fields.as_object_mut().unwrap().remove("their_max_htlc_value_in_flight_msat");
    }
    fields
}

fn channel_fields(node: &Node, channel: &OpenChannel) -> Value {
    let policy = json!({
        "fee_base_msat": msat(node, channel.base_msat),
        "fee_proportional_millionths": channel.ppm,
        "cltv_expiry_delta": node.cltv_delta,
        "htlc_minimum_msat": msat(node, channel.least_msat),
        "htlc_maximum_msat": msat(node, channel.most_msat),
    });
    let mut updates = json!({"local": policy});
    if let Some(remote) = &channel.remote {
        updates["remote"] = remote.clone();
    }
    let in_flight_msat = |direction: &str| -> u64 {
        let htlcs = channel.htlcs.iter().filter(|htlc| htlc["direction"] == direction);
        htlcs.filter_map(|htlc| htlc["amount_msat"].as_u64()).sum()
    };
    let reserve = channel.reserve_msat;
    // Unlike the short id and the funding transaction, the channel id survives a splice.
    let index = node.channels.iter().position(|other| other.scid == channel.scid).unwrap();
    let channel_id = format!("{:064x}", 0xc0 + index);
    let spendable = channel.to_us_msat.saturating_sub(in_flight_msat("out") + reserve);
    let theirs = channel.total_msat - channel.to_us_msat;
    let receivable = theirs.saturating_sub(in_flight_msat("in") + reserve);
    json!({
        "spendable_msat": msat(node, spendable), "receivable_msat": msat(node, receivable),
        "peer_id": channel.peer, "peer_connected": channel.connected,
        "reestablished": channel.connected, "state": channel.state,
        "channel_type": {"bits": [12], "names": ["static_remotekey/even"]}, "updates": updates,
        "ignore_fee_limits": true, "lost_state": false, "owner": "channeld",
        "short_channel_id": channel.scid, "direction": 0, "channel_id": channel_id,
        "funding_txid": channel.funding_txid, "funding_outnum": 1, "private": channel.private,
        "opener": channel.opener, "alias": {"local": "16000000x1x1"}, "features": [],
        "to_us_msat": msat(node, channel.to_us_msat), "total_msat": msat(node, channel.total_msat),
        "fee_base_msat": msat(node, channel.base_msat),
        "fee_proportional_millionths": channel.ppm,
        "dust_limit_msat": msat(node, 546_000),
        "our_reserve_msat": msat(node, channel.reserve_msat),
        "their_reserve_msat": msat(node, channel.reserve_msat),
        "their_max_htlc_value_in_flight_msat": msat(node, channel.in_flight_msat),
        "minimum_htlc_in_msat": msat(node, 0),
        "minimum_htlc_out_msat": msat(node, channel.least_msat),
        "maximum_htlc_out_msat": msat(node, channel.most_msat),
        "htlcs": channel.htlcs, "state_changes": channel.changes, "status": [],
    })
}

fn forwards(node: &Node, params: &Value) -> Answer {
    let names = ["status", "in_channel", "out_channel", "index", "start", "limit"];
    let params = check_parameters(params, &names)?;
    let number = |name: &str| params.get(name).and_then(Value::as_u64);
    if params.get("index").is_none() && (number("start").is_some() || number("limit").is_some()) {
        return Err((INVALID_PARAMS, "Can only specify {start} with {index}".to_owned()));
    }

    let start = number("start").unwrap_or(0);
    let limit = number("limit").map_or(usize::MAX, |limit| limit as usize);
    let status = params.get("status");
    let has_status = |forward: &Value| status.is_none_or(|status| forward["status"] == *status);
    let by_update = params.get("index") == Some(&json!("updated"));

    let mut selected = BTreeMap::new();
    for (created, forward) in node.forwards.iter().filter(|(_, forward)| has_status(forward)) {
        // A forward that was never updated is missing from the order of updates.
        let updated = forward["updated_index"].as_u64().filter(|index| *index > 0);
        let index = if by_update { updated } else { Some(*created) };
        if let Some(index) = index.filter(|index| *index >= start) {
            selected.insert(index, (*created, forward));
        }
    }

    let page = selected.into_values().take(limit).map(|(created, forward)| {
        let mut forward = forward.clone();
        forward["created_index"] = created.into();
        forward
    });
    Ok(json!({"forwards": page.collect::<Value>()}))
}

fn graph_channels(node: &Node, params: &Value) -> Answer {
    let params = check_parameters(params, &["short_channel_id", "source", "destination"])?;
    if params.len() > 1 {
        let message = "Can only specify one of `short_channel_id`, `source` or `destination`";
        return Err((INVALID_PARAMS, message.to_owned()));
    }
    let found = node
        .halves
        .iter()
        .filter(|half| params.iter().all(|(name, value)| half[name.as_str()] == *value));
    Ok(json!({"channels": found.collect::<Vec<_>>()}))
}
