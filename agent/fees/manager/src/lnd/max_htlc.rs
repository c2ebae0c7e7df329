//! The update that changes only a channel's largest HTLC.

use crate::error::NodeError;
use crate::node::Target;
use debal_fees::state::Policy;
use debal_lnd::PolicyUpdate;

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
