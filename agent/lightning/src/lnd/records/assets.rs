//! Finds the channels that carry Taproot Assets.
//!
//! The asset daemon, tapd, lowers the HTLC of a forward into such a channel to a few hundred sat,
//! and lnd records the difference as the fee. That amount is not a routing fee but the price of the
//! assets that the node has sold, so callers need to recognise these channels.

use super::Records;
use crate::lnd::client::Lnd;
use crate::lnd::error::{Error, Result};
use crate::lnd::permission::{CLOSED_CHANNELS, LIST_CHANNELS};
use crate::lnd::proto::{lnrpc, records};
use std::collections::BTreeSet;

impl Lnd {
    /// All ids of the open and closed channels that carry assets.
    pub async fn asset_channels(&self) -> Result<BTreeSet<u64>> {
        let open: records::Channels =
            self.call(LIST_CHANNELS, &lnrpc::ListChannelsRequest::default()).await?;
        let closed = match self.call(CLOSED_CHANNELS, &lnrpc::ClosedChannelsRequest {}).await {
            // A macaroon that was baked for the tool charge-lnd lacks this method, so continue with
            // the open channels alone.
            Err(Error::Denied { .. } | Error::Unimplemented { .. } | Error::NotFound { .. }) => {
                records::Closes::default()
            }
            closed => closed?,
        };

        let mut ids = BTreeSet::new();
        for channel in open.channels {
            if !channel.custom_channel_data.is_empty() {
                ids.extend([channel.chan_id, channel.zero_conf_confirmed_scid]);
                ids.extend(channel.alias_scids);
            }
        }
        for channel in closed.channels {
            if !channel.custom_channel_data.is_empty() {
                ids.extend([channel.chan_id, channel.zero_conf_confirmed_scid]);
                ids.extend(channel.alias_scids);
            }
        }
        // `zero_conf_confirmed_scid` is 0 where it is not set.
        ids.remove(&0);
        Ok(ids)
    }
}

impl Records {
    /// All ids of the open and closed channels that carry assets.
    pub async fn asset_channels(&self) -> Result<BTreeSet<u64>> {
        self.lnd.asset_channels().await
    }
}
