//! Costs that only the node knows: other tools' rebalances, and on-chain fees.

use super::{NodeClient, lnd_config, lnd_reader};
use crate::config::{ConfigError, NodeAccess};
use debal_lnd::circular::CircularPayments;
use debal_lnd::onchain::OnchainFees;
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

    pub(crate) async fn onchain_fees(&self, since_s: u64) -> Result<OnchainFees, CostError> {
        Ok(lnd_reader(self.lnd_files()?)?.onchain_fees(since_s).await?)
    }
}
