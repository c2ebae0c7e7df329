//! Builds the update that changes only a channel's `max_htlc`, and streams the settled incoming
//! HTLCs, which raise a balance and so may call for a higher limit.

use super::convert::stream_error;
use crate::error::NodeError;
use crate::node::{Settlements, Target};
use debal_fees::state::Policy;
use debal_lightning::lnd::{HtlcEvent, HtlcEventKind, Lnd, PolicyUpdate};
use futures::{StreamExt, TryStreamExt, future};

/// Streams the channel of each incoming HTLC that settles. It uses lnd's event `Final`, because
/// `Settled` comes before the commitment that credits the balance.
pub(super) async fn settlements(lnd: &Lnd) -> Result<Settlements, NodeError> {
    let settled_channel = |event: HtlcEvent| {
        let is_settled = matches!(event.event, HtlcEventKind::Final { settled: true, .. });
        future::ok(is_settled.then_some(event.channel_in))
    };
    let events = lnd.subscribe_htlc_events().await.map_err(stream_error)?;
    Ok(events.map_err(stream_error).try_filter_map(settled_channel).boxed())
}

/// lnd always overwrites the base fee, the rate and the CLTV delta, so `policy` must have just been
/// read. It keeps the inbound fee and the smallest HTLC, which are left out.
pub(super) fn update(
    target: Target<'_>,
    policy: Option<Policy>,
    old_msat: u64,
    new_msat: u64,
) -> Result<PolicyUpdate, NodeError> {
    let refused = |why: &str| NodeError::Refused(why.to_owned());
    let out_of_range = |_| refused("the channel's policy is out of range");

    let policy = policy.ok_or_else(|| refused("the channel is not in the node's graph"))?;
    if policy.max_htlc_msat.unsigned_abs() != old_msat {
        return Err(refused("another program has just changed the limit"));
    }

    Ok(PolicyUpdate {
        point: target.point.parse().map_err(|_| refused("the channel point cannot be read"))?,
        base_fee_msat: u32::try_from(policy.base_fee_msat).map_err(out_of_range)?,
        fee_rate_ppm: u32::try_from(policy.fee_ppm).map_err(out_of_range)?,
        time_lock_delta: u16::try_from(policy.time_lock_delta).map_err(out_of_range)?,
        min_htlc_msat: None,
        max_htlc_msat: Some(new_msat),
        inbound: None,
    })
}
