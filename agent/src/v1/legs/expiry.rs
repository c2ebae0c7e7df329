//! Alerts the operator when a leg that we pay is still open at its expiry.
//!
//! The node then closes the channel. lnd takes a leg for the operator's own payment, and sets no
//! deadline for the close and the HTLC timeout. If they confirm too late, the payee claims on-chain
//! after lnd has failed our incoming leg back. Raising their fees needs the wallet's permissions,
//! which the agent does not have.

use crate::v1::driver::DriverHandle;
use debal_protocol::htlc::{Height, LegSide};
use debal_protocol::status::OpenLeg;
use std::collections::BTreeSet;
use std::time::Duration;

const POLL_EVERY: Duration = Duration::from_secs(60);

/// Runs until the driver is gone.
pub(crate) async fn watch(driver: DriverHandle) {
    let mut alerted = BTreeSet::new();
    while let Ok(status) = driver.look(|node, now| node.status(now)).await {
        alerted.retain(|cycle| status.legs.iter().any(|leg| leg.cycle == *cycle));
        for leg in &status.legs {
            let text = status.height.and_then(|height| alert(leg, &status.legs, height));
            if let Some(text) = text.filter(|_| alerted.insert(leg.cycle)) {
                driver.alert(text);
            }
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

fn alert(leg: &OpenLeg, all: &[OpenLeg], height: Height) -> Option<String> {
    leg.expiry.filter(|expiry| leg.side == LegSide::Outgoing && *expiry <= height)?;
    let deadline = all.iter().filter(|other| other.cycle == leg.cycle).find_map(|it| it.back_by)?;
    Some(format!(
        "An HTLC of {} sat on channel {} has expired unresolved. Its force close and timeout must \
         confirm by block {deadline}, or the amount can be lost. lnd does not bump their fees: \
         check `lncli pendingchannels`, and use `lncli wallet bumpforceclosefee` and `bumpfee`",
        leg.amount_msat.0 / 1_000,
        leg.channel
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_protocol::{ChannelId, Digest, Msat, TransferId};

    #[test]
    fn only_an_expired_outgoing_leg_with_an_incoming_one_at_stake_is_an_alarm() {
        let leg = |side, expiry, back_by| OpenLeg {
            cycle: TransferId(Digest([1; 32])),
            hop: 0,
            side,
            channel: ChannelId(7),
            peer: None,
            amount_msat: Msat(5_000_000),
            expiry: Some(Height(expiry)),
            back_by,
        };
        let legs =
            [leg(LegSide::Outgoing, 100, None), leg(LegSide::Incoming, 180, Some(Height(156)))];
        assert_eq!(alert(&legs[0], &legs, Height(99)), None);
        assert!(alert(&legs[0], &legs, Height(100)).unwrap().contains("by block 156"));
        assert_eq!(alert(&legs[0], &legs[..1], Height(100)), None);
        assert_eq!(alert(&legs[1], &legs, Height(180)), None);
    }
}
