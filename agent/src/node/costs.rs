//! Costs that only the node knows: other tools' rebalances, and the fees of opening channels.

use super::{NodeClient, lnd_config, lnd_reader};
use crate::config::{ConfigError, NodeAccess};
use debal_lnd::circular::CircularPayments;
use debal_lnd::{Config, Error};
use debal_rebalance::lnd::INVOICE_MEMO;

/// A cost that belongs to one channel.
pub(crate) struct ChannelCost {
    pub(crate) channel: u64,
    pub(crate) msat: u64,
}

/// Why costs are unknown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CostError {
    #[error("they are read only from an lnd that the agent's configuration file names")]
    Unsupported,
    #[error("the macaroon does not allow {0}; `debal permissions --profit` adds it")]
    Permission(&'static str),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Node(Error),
}

impl From<Error> for CostError {
    fn from(error: Error) -> Self {
        match error {
            Error::Denied { method, .. } => {
                Self::Permission(method.rsplit('/').next().unwrap_or(method))
            }
            other => Self::Node(other),
        }
    }
}

impl NodeClient {
    fn lnd_files(&self) -> Result<Config, CostError> {
        let NodeAccess::Lnd(place) = &self.access else { return Err(CostError::Unsupported) };
        Ok(lnd_config(place)?)
    }

    /// The fees of circular payments that DEBAL did not make, each for its target channel.
    pub(crate) async fn other_rebalances(
        &self,
        since_s: u64,
    ) -> Result<Vec<ChannelCost>, CostError> {
        let own_key = lnd_reader(self.lnd_files()?)?.get_info().await?.node;
        let payments = CircularPayments::new(self.lnd_files()?)?.since(&own_key, since_s).await?;
        let others = payments.iter().filter(|payment| payment.memo != INVOICE_MEMO);
        Ok(others
            .map(|paid| ChannelCost { channel: paid.channel_in, msat: paid.fee_msat })
            .collect())
    }

    /// What the wallet paid to open channels. Channels of one transaction share its fee.
    pub(crate) async fn opening_fees(&self, since_s: u64) -> Result<Vec<ChannelCost>, CostError> {
        let lnd = lnd_reader(self.lnd_files()?)?;
        let open = lnd.list_channels().await?;
        let closed = lnd.closed_channels().await?;
        let open = open.iter().map(|one| (one.point.txid, one.confirmed_id, one.channel_id));
        let closed = closed.iter().map(|one| (one.point.txid, one.confirmed_id, one.channel_id));
        let mut by_transaction = std::collections::BTreeMap::<_, Vec<u64>>::new();
        for (txid, confirmed_id, id) in open.chain(closed) {
            by_transaction.entry(txid).or_default().push(confirmed_id.unwrap_or(id));
        }
        let mut costs = Vec::new();
        for paid in lnd.get_transactions(0, -1).await? {
            let is_counted = paid.time_s >= since_s && paid.fee_sat > 0;
            let Some(channels) = by_transaction.get(&paid.txid).filter(|_| is_counted) else {
                continue;
            };
            let mut left_msat = paid.fee_sat.saturating_mul(1_000);
            for (sharing, channel) in (1..=channels.len() as u64).rev().zip(channels) {
                let msat = left_msat / sharing;
                left_msat -= msat;
                costs.push(ChannelCost { channel: *channel, msat });
            }
        }
        Ok(costs)
    }
}
