//! Reads the channels that are opening. A warning that the node can send or receive too little
//! takes them into account when it advises how much to add.

use crate::node::{NodeClient, RecordError, Records};
use debal_lightning::lnd::records::PENDING_CHANNELS;
use debal_liquidity::capacity::Opening;

#[derive(Default)]
pub(super) struct Openings {
    pub(super) channels: Vec<Opening>,
    /// Whether lnd has opening channels, and the macaroon does not allow to list them.
    pub(super) has_unlisted: bool,
}

pub(super) async fn read(node: &NodeClient) -> Result<Openings, RecordError> {
    let channels = match node.records()? {
        Records::Lnd(lnd) if node.check_permission(PENDING_CHANNELS).is_err() => {
            let has_unlisted = lnd.get_info().await?.pending_channels > 0;
            return Ok(Openings { channels: Vec::new(), has_unlisted });
        }
        Records::Lnd(lnd) => {
            let listed = lnd.opening_channels().await?.into_iter();
            let opening = listed.map(|channel| Opening {
                capacity_sat: channel.capacity_sat,
                local_sat: channel.local_sat,
                is_own: channel.is_opener,
            });
            opening.collect()
        }
        Records::Cln(cln) => {
            let listed = cln.channels().await?.into_iter();
            let opening = listed.filter(|channel| channel.is_opening).map(|channel| Opening {
                capacity_sat: channel.capacity_msat / 1_000,
                local_sat: channel.local_msat.unwrap_or(0) / 1_000,
                is_own: channel.is_opener,
            });
            opening.collect()
        }
    };
    Ok(Openings { channels, has_unlisted: false })
}
