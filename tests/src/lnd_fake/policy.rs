//! `UpdateChannelPolicy` and `UpdateChanStatus`, with LND's own checks in LND's order.

use crate::lnd_fake::answer::{Refusal, invalid, unknown};
use crate::lnd_fake::model::{Node, OpenChannel};
use crate::lnd_fake::proto::lnrpc::channel_point::FundingTxid;
use crate::lnd_fake::proto::lnrpc::policy_update_request::Scope;
use crate::lnd_fake::proto::{lnrpc, routerrpc};

/// Smallest non-zero fee ratio.
const MIN_FEE_RATE: f64 = 1e-6;
/// The default of `max-cltv-expiry`.
const MAX_CLTV: u32 = 2016;

fn outpoint(point: &lnrpc::ChannelPoint) -> Result<String, Refusal> {
    let txid = match &point.funding_txid {
        Some(FundingTxid::FundingTxidStr(text)) => text.clone(),
        Some(FundingTxid::FundingTxidBytes(bytes)) => {
            bytes.iter().rev().map(|byte| format!("{byte:02x}")).collect()
        }
        None => return Err(unknown("funding txid not specified")),
    };
    if txid.len() != 64 {
        return Err(unknown("invalid funding txid"));
    }
    Ok(format!("{txid}:{}", point.output_index))
}

/// The rate in ppm, from whichever form was sent.
fn rate(request: &lnrpc::PolicyUpdateRequest) -> Result<u32, Refusal> {
    if request.fee_rate != 0.0 && request.fee_rate_ppm != 0 {
        return Err(invalid("cannot set both FeeRate and FeeRatePpm at the same time"));
    }
    if request.fee_rate == 0.0 {
        return Ok(request.fee_rate_ppm);
    }
    if request.fee_rate < MIN_FEE_RATE {
        let rate = request.fee_rate;
        let message = format!("fee rate of {rate} is too small, min fee rate is {MIN_FEE_RATE}");
        return Err(unknown(&message));
    }
    Ok((request.fee_rate * 1e6).round() as u32)
}

fn check_delta(delta: u32, node: &Node) -> Result<(), Refusal> {
    let minimum = node.min_cltv_delta();
    if delta < minimum {
        return Err(unknown(&format!(
            "time lock delta of {delta} is too small, minimum supported is {minimum}"
        )));
    }
    if delta > u32::from(u16::MAX) {
        return Err(unknown(&format!("time lock delta of {delta} is too big")));
    }
    if node.version() >= (0, 21) && delta > MAX_CLTV {
        return Err(unknown(&format!(
            "time lock delta of {delta} exceeds max-cltv-expiry of {MAX_CLTV}"
        )));
    }
    Ok(())
}

fn check_not_positive(name: &str, value: i32) -> Result<(), Refusal> {
    if value > 0 {
        return Err(unknown(&format!("positive values for {name} are not supported: {value}")));
    }
    Ok(())
}

/// Handles `UpdateChannelPolicy`.
pub(crate) fn update(
    node: &mut Node,
    mut request: lnrpc::PolicyUpdateRequest,
) -> Result<lnrpc::PolicyUpdateResponse, Refusal> {
    let version = node.version();
    // Old nodes do not know these fields; protobuf skips what it does not know.
    if version < (0, 15) {
        request.fee_rate_ppm = 0;
    }
    if version < (0, 18) {
        request.inbound_fee = None;
    }

    let target = match &request.scope {
        Some(Scope::Global(_)) => None,
        Some(Scope::ChanPoint(point)) => Some(outpoint(point)?),
        None => return Err(unknown("unknown scope: <nil>")),
    };
    let rate = rate(&request)?;
    check_delta(request.time_lock_delta, node)?;
    if let Some(inbound) = request.inbound_fee.filter(|_| !node.accept_positive_inbound) {
        check_not_positive("inbound base fee msat", inbound.base_fee_msat)?;
        check_not_positive("inbound fee rate ppm", inbound.fee_rate_ppm)?;
    }

    let mut failed = Vec::new();
    let mut found = false;
    let clock_s = node.clock_s;
    for open in &mut node.channels {
        if target.as_ref().is_some_and(|target| *target != open.channel.channel_point) {
            continue;
        }
        found = true;
        if !open.in_graph && request.create_missing_edge && version >= (0, 18) {
            open.in_graph = true;
            // A new edge has LND's default minimum, and no maximum.
            open.ours = Some(lnrpc::RoutingPolicy { min_htlc: 1_000, ..Default::default() });
        }
        if !open.in_graph {
            let reason = lnrpc::UpdateFailure::Unknown;
            let message = "could not update policies";
            failed.push(failure(&open.channel.channel_point, reason, message));
            continue;
        }
        match updated_policy(open, &request, rate) {
            Ok(mut policy) => {
                policy.last_update = clock_s;
                open.ours = Some(policy);
            }
            Err(message) => {
                let reason = lnrpc::UpdateFailure::InvalidParameter;
                failed.push(failure(&open.channel.channel_point, reason, &message));
            }
        }
    }

    if let Some(target) = target.filter(|_| !found) {
        let pending = node.pending.contains(&target);
        let (reason, message) = if pending {
            (lnrpc::UpdateFailure::Pending, "not yet confirmed")
        } else {
            (lnrpc::UpdateFailure::NotFound, "not found")
        };
        failed.push(failure(&target, reason, message));
    }
    Ok(lnrpc::PolicyUpdateResponse { failed_updates: failed })
}

/// Returns a channel's policy after the update, or the reason that it is invalid.
fn updated_policy(
    open: &OpenChannel,
    request: &lnrpc::PolicyUpdateRequest,
    rate: u32,
) -> Result<lnrpc::RoutingPolicy, String> {
    let limits = open.channel.local_constraints.unwrap_or_default();
    let max_pending = limits.max_pending_amt_msat;
    let mut policy = open.ours.ok_or("no policy of ours")?;
    policy.fee_base_msat = request.base_fee_msat;
    policy.fee_rate_milli_msat = i64::from(rate);
    policy.time_lock_delta = request.time_lock_delta;
    policy.max_htlc_msat = match request.max_htlc_msat {
        0 => policy.max_htlc_msat.min(max_pending),
        requested => requested,
    };
    if request.min_htlc_msat_specified {
        policy.min_htlc = request.min_htlc_msat as i64;
    }
    if let Some(inbound) = request.inbound_fee {
        policy.inbound_fee_base_msat = inbound.base_fee_msat;
        policy.inbound_fee_rate_milli_msat = inbound.fee_rate_ppm;
    }

    let min = policy.min_htlc as u64;
    let max = policy.max_htlc_msat;
    if min < limits.min_htlc_msat {
        let minimum = limits.min_htlc_msat;
        return Err(format!("min htlc amount of {min} is below min htlc parameter of {minimum}"));
    }
    if max > max_pending {
        return Err(format!("max htlc size of {max} is above max pending amount of {max_pending}"));
    }
    if min > max {
        return Err(format!("min_htlc {min} greater than max_htlc {max}"));
    }
    Ok(policy)
}

fn failure(point: &str, reason: lnrpc::UpdateFailure, message: &str) -> lnrpc::FailedUpdate {
    let (txid, index) = point.split_once(':').unwrap_or((point, "0"));
    let outpoint = lnrpc::OutPoint {
        txid_bytes: Vec::new(),
        txid_str: txid.to_owned(),
        output_index: index.parse().unwrap_or(0),
    };
    lnrpc::FailedUpdate {
        outpoint: Some(outpoint),
        reason: reason.into(),
        update_error: message.to_owned(),
    }
}

/// Handles `UpdateChanStatus`, which enables or disables our direction of a channel.
pub(crate) fn status(
    node: &mut Node,
    request: &routerrpc::UpdateChanStatusRequest,
) -> Result<routerrpc::UpdateChanStatusResponse, Refusal> {
    let point = request.chan_point.as_ref().ok_or_else(|| unknown("chan point not specified"))?;
    let point = outpoint(point)?;
    let clock_s = node.clock_s;
    let open = node.channels.iter_mut().find(|open| open.channel.channel_point == point);
    let open = open.ok_or_else(|| unknown("channel not found"))?;
    let active = open.channel.active;
    let disabled = match request.action() {
        routerrpc::ChanStatusAction::Enable if !active => {
            return Err(unknown("unable to enable channel which is not currently active"));
        }
        routerrpc::ChanStatusAction::Enable => false,
        routerrpc::ChanStatusAction::Disable => true,
        routerrpc::ChanStatusAction::Auto => !active,
    };
    let policy = open.ours.as_mut().ok_or_else(|| unknown("edge not found"))?;
    policy.disabled = disabled;
    policy.last_update = clock_s;
    Ok(routerrpc::UpdateChanStatusResponse {})
}
