//! `setchannel`, with lightningd's own checks.
//!
//! As in lightningd, the id `all` or a peer's key changes several channels at once.

use crate::cln_fake::answer::{Answer, INVALID_PARAMS, RpcError, check_parameters, msat};
use crate::cln_fake::model::Node;
use serde_json::{Map, Value, json};

/// lightningd's general error code.
const LIGHTNINGD_ERROR: i64 = -1;

pub(crate) fn set_channel(node: &mut Node, params: &Value) -> Answer {
    let names =
        ["id", "feebase", "feeppm", "htlcmin", "htlcmax", "enforcedelay", "ignorefeelimits"];
    let params = check_parameters(params, &names)?;
    let invalid = |what: &str| (INVALID_PARAMS, what.to_owned());
    let id = params.get("id").ok_or_else(|| invalid("missing required parameter: id"))?;
    let id = id.as_str().unwrap_or_default();
    let selected: Vec<usize> = (0..node.channels.len())
        .filter(|index| {
            let channel = &node.channels[*index];
            id == "all" || id == channel.peer || id == channel.scid
        })
        .collect();
    if selected.is_empty() {
        return Err(invalid("id: should be a channel ID or short channel ID: invalid token"));
    }

    let usable = [
        "CHANNELD_NORMAL",
        "CHANNELD_AWAITING_SPLICE",
        "CHANNELD_AWAITING_LOCKIN",
        "DUALOPEND_AWAITING_LOCKIN",
    ];
    if let Some(index) =
        selected.iter().find(|index| !usable.contains(&node.channels[**index].state))
    {
        return Err(invalid(&format!("id: Channel in state {}", node.channels[*index].state)));
    }

    let base = number(params, "feebase", u32::MAX.into())?;
    let ppm = number(params, "feeppm", u32::MAX.into())?;
    let htlc_min = number(params, "htlcmin", u64::MAX)?;
    let htlc_max = number(params, "htlcmax", u64::MAX)?;
    if let (Some(htlc_min), Some(htlc_max)) = (htlc_min, htlc_max)
        && htlc_max < htlc_min
    {
        return Err((LIGHTNINGD_ERROR, "htlcmax cannot be less than htlcmin".to_owned()));
    }

    let mut updated = Vec::new();
    for index in selected {
        let channel = &mut node.channels[index];
        channel.base_msat = base.unwrap_or(channel.base_msat);
        channel.ppm = ppm.unwrap_or(channel.ppm);
        let ceiling = (channel.total_msat - channel.reserve_msat).min(channel.in_flight_msat);
        channel.least_msat =
            htlc_min.map_or(channel.least_msat, |msat| msat.max(channel.peer_min_htlc_msat));
        channel.most_msat = htlc_max.map_or(channel.most_msat, |msat| msat.min(ceiling));

        let channel = channel.clone();
        let mut answer = json!({
            "peer_id": channel.peer, "channel_id": "00".repeat(32),
            "short_channel_id": channel.scid, "fee_base_msat": msat(node, channel.base_msat),
            "fee_proportional_millionths": channel.ppm,
            "minimum_htlc_out_msat": msat(node, channel.least_msat),
            "maximum_htlc_out_msat": msat(node, channel.most_msat), "ignore_fee_limits": true,
        });
        if htlc_min.is_some_and(|htlc_min| htlc_min < channel.peer_min_htlc_msat) {
            answer["warning_htlcmin_too_low"] =
                "Set minimum_htlc_out_msat to minimum allowed by peer".into();
        }
        if htlc_max.is_some_and(|htlc_max| htlc_max > ceiling) {
            answer["warning_htlcmax_too_high"] =
                "Set maximum_htlc_out_msat to maximum possible in channel".into();
        }
        updated.push(answer);
    }
    Ok(json!({"channels": updated}))
}

fn number(params: &Map<String, Value>, name: &str, max: u64) -> Result<Option<u64>, RpcError> {
    let Some(value) = params.get(name) else { return Ok(None) };
    match value.as_u64() {
        Some(number) if number <= max => Ok(Some(number)),
        _ => {
            Err((INVALID_PARAMS, format!("{name}: should be an integer: invalid token '{value}'")))
        }
    }
}
