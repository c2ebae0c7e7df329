//! Sets a channel's policy or status.
//!
//! Each update names one channel; lnd's option to update all channels at once is never used. After
//! a lost response the error is [`Error::Ambiguous`], and [`Lnd::read_back`] shows whether the
//! update took effect.

use crate::lnd::client::Lnd;
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::{Error, Refusal, Result};
use crate::lnd::graph::{InboundFee, Policy};
use crate::lnd::permission::{UPDATE_CHAN_STATUS, UPDATE_CHANNEL_POLICY};
use crate::lnd::proto::{lnrpc, routerrpc};
use crate::lnd::types::ChannelPoint;
use crate::lnd::version::{Feature, Version};
use debal_text::printable;
use debal_types::NodeKey;

/// A new policy for one channel. lnd always overwrites the base fee, the rate and the CLTV delta,
/// so those are required. A field that is `None` keeps its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyUpdate {
    /// The channel.
    pub point: ChannelPoint,
    /// The base fee.
    pub base_fee_msat: u32,
    /// The proportional fee, in parts per million.
    pub fee_rate_ppm: u32,
    /// Blocks between the incoming and the outgoing expiry; lnd refuses less than 18 (24 from
    /// 0.21).
    pub time_lock_delta: u16,
    /// The smallest HTLC.
    pub min_htlc_msat: Option<u64>,
    /// Largest HTLC; lnd reads 0 as "keep".
    pub max_htlc_msat: Option<u64>,
    /// The inbound fee, from lnd 0.18 on. A positive part needs `accept-positive-inbound-fees`.
    pub inbound: Option<InboundFee>,
}

impl PolicyUpdate {
    /// Whether `policy` is what this update asks for.
    pub(crate) fn is_met_by(&self, policy: &Policy) -> bool {
        let max = self.max_htlc_msat.filter(|max| *max != 0);
        policy.base_fee_msat == u64::from(self.base_fee_msat)
            && policy.fee_rate_ppm == u64::from(self.fee_rate_ppm)
            && policy.time_lock_delta == u32::from(self.time_lock_delta)
            && self.min_htlc_msat.is_none_or(|min| min == policy.min_htlc_msat)
            && max.is_none_or(|max| max == policy.max_htlc_msat)
            && self.inbound.is_none_or(|inbound| inbound == policy.inbound)
    }

    /// Builds the request in the form that this version of lnd understands.
    fn request(
        &self,
        version: Version,
        creates_missing_edge: bool,
    ) -> Result<lnrpc::PolicyUpdateRequest> {
        if self.time_lock_delta == 0 {
            return Err(Error::Invalid("the time lock delta must not be 0".into()));
        }

        let inbound = match self.inbound {
            // A node without the feature already has a zero inbound fee.
            Some(inbound)
                if !version.has(Feature::InboundFees) && inbound == InboundFee::default() =>
            {
                None
            }
            Some(_) if !version.has(Feature::InboundFees) => {
                let since = Feature::InboundFees.since();
                return Err(Error::Unsupported { what: "an inbound fee", since });
            }
            inbound => inbound,
        };

        let whole_ppm = version.has(Feature::RatePpm);
        Ok(lnrpc::PolicyUpdateRequest {
            scope: Some(lnrpc::policy_update_request::Scope::ChanPoint(to_proto(&self.point))),
            base_fee_msat: i64::from(self.base_fee_msat),
            // The node rounds the ratio to the nearest ppm, so whole ppm survive.
            fee_rate: if whole_ppm { 0.0 } else { f64::from(self.fee_rate_ppm) / 1e6 },
            fee_rate_ppm: if whole_ppm { self.fee_rate_ppm } else { 0 },
            time_lock_delta: u32::from(self.time_lock_delta),
            max_htlc_msat: self.max_htlc_msat.unwrap_or(0),
            min_htlc_msat: self.min_htlc_msat.unwrap_or(0),
            min_htlc_msat_specified: self.min_htlc_msat.is_some(),
            inbound_fee: inbound.map(|inbound| lnrpc::InboundFee {
                base_fee_msat: inbound.base_msat,
                fee_rate_ppm: inbound.rate_ppm,
            }),
            create_missing_edge: creates_missing_edge,
        })
    }
}

/// The result of comparing a channel's policy with an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadBack {
    /// The channel has the requested policy.
    Applied,
    /// The channel has this other policy, or the graph has none of ours. The graph can lag for a
    /// moment, so check again before concluding that the update failed.
    Different(Option<Policy>),
}

/// A change of a channel's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusAction {
    /// Announces the channel as enabled. This fails while the peer is offline.
    Enable,
    /// Announces our direction as disabled, until another action follows.
    Disable,
    /// Lets the node manage the status again.
    Auto,
}

impl Lnd {
    /// Sets the policy of one channel. If the future is dropped, the update may still take effect.
    ///
    /// # Errors
    /// [`Error::Refused`] if the node rejected the update, and changed nothing.
    /// [`Error::Ambiguous`] if the response was lost; use [`Lnd::read_back`] then.
    /// [`Error::Unsupported`] for an inbound fee before 0.18.
    pub async fn update_channel_policy(&self, update: &PolicyUpdate) -> Result<()> {
        let creates_missing_edge = false;
        self.send_policy(update, creates_missing_edge).await
    }

    /// Sets the policy of a channel that is missing from the node's graph, and restores it there.
    /// Fields that are `None` get the node's defaults.
    ///
    /// # Errors
    /// [`Error::Unsupported`] before 0.18.5; those of [`Lnd::update_channel_policy`].
    pub async fn renew_channel_policy(&self, update: &PolicyUpdate) -> Result<()> {
        if !self.version().await?.has(Feature::MissingEdges) {
            let since = Feature::MissingEdges.since();
            return Err(Error::Unsupported { what: "a channel missing from the graph", since });
        }

        let creates_missing_edge = true;
        self.send_policy(update, creates_missing_edge).await
    }

    async fn send_policy(&self, update: &PolicyUpdate, creates_missing_edge: bool) -> Result<()> {
        let request = update.request(self.version().await?, creates_missing_edge)?;
        let response: lnrpc::PolicyUpdateResponse =
            self.call(UPDATE_CHANNEL_POLICY, &request).await?;
        match response.failed_updates.first() {
            None => Ok(()),
            Some(failed) => Err(Error::Refused {
                refusal: refusal(failed),
                reason: printable(&failed.update_error, 400),
            }),
        }
    }

    /// Reads the channel back and compares it with the update. `own` is this node's key.
    ///
    /// # Errors
    /// [`Error::NotFound`] for a channel missing from the graph.
    pub async fn read_back(
        &self,
        channel_id: u64,
        own: &NodeKey,
        update: &PolicyUpdate,
    ) -> Result<ReadBack> {
        let edge = self.get_chan_info(channel_id).await?;
        if edge.point != update.point {
            let parser = ResponseParser(crate::lnd::permission::GET_CHAN_INFO);
            return Err(parser.invalid(format!("{channel_id} is channel {}", edge.point)));
        }
        Ok(match edge.policy_of(own) {
            Some(policy) if update.is_met_by(policy) => ReadBack::Applied,
            policy => ReadBack::Different(policy.copied()),
        })
    }

    /// Enables or disables a channel in our direction, or leaves that to the node.
    ///
    /// # Errors
    /// [`Error::Unsupported`] before 0.13. [`Error::Refused`] if the node rejects the action, as
    /// when the peer is offline. [`Error::Ambiguous`] if the response was lost; the action is
    /// idempotent, so it can be sent again.
    pub async fn update_chan_status(
        &self,
        point: &ChannelPoint,
        action: StatusAction,
    ) -> Result<()> {
        if !self.version().await?.has(Feature::ChannelStatus) {
            let since = Feature::ChannelStatus.since();
            return Err(Error::Unsupported { what: "changing a channel's status", since });
        }

        let action = match action {
            StatusAction::Enable => routerrpc::ChanStatusAction::Enable,
            StatusAction::Disable => routerrpc::ChanStatusAction::Disable,
            StatusAction::Auto => routerrpc::ChanStatusAction::Auto,
        };
        let request = routerrpc::UpdateChanStatusRequest {
            chan_point: Some(to_proto(point)),
            action: action.into(),
        };
        let response = self.call(UPDATE_CHAN_STATUS, &request).await?;
        let routerrpc::UpdateChanStatusResponse {} = response;
        Ok(())
    }
}

fn to_proto(point: &ChannelPoint) -> lnrpc::ChannelPoint {
    let txid = lnrpc::channel_point::FundingTxid::FundingTxidStr(point.txid.to_string());
    lnrpc::ChannelPoint { funding_txid: Some(txid), output_index: point.output_index }
}

fn refusal(failed: &lnrpc::FailedUpdate) -> Refusal {
    match failed.reason() {
        lnrpc::UpdateFailure::Unknown => Refusal::Unknown,
        lnrpc::UpdateFailure::Pending => Refusal::Pending,
        lnrpc::UpdateFailure::NotFound => Refusal::UnknownChannel,
        lnrpc::UpdateFailure::InternalErr => Refusal::Internal,
        lnrpc::UpdateFailure::InvalidParameter => Refusal::Parameter,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update() -> PolicyUpdate {
        PolicyUpdate {
            point: format!("{}:1", "ab".repeat(32)).parse().unwrap(),
            base_fee_msat: 1_000,
            fee_rate_ppm: 650,
            time_lock_delta: 80,
            min_htlc_msat: Some(0),
            max_htlc_msat: None,
            inbound: Some(InboundFee { base_msat: 0, rate_ppm: -120 }),
        }
    }

    #[test]
    fn the_version_decides_the_form_of_the_request() {
        let new = update().request(Version::new(0, 18, 0), false).unwrap();
        assert_eq!((new.fee_rate, new.fee_rate_ppm), (0.0, 650));
        assert!(new.min_htlc_msat_specified && new.max_htlc_msat == 0);
        assert_eq!(update().request(Version::new(1, 0, 0), false).unwrap(), new);

        let refused = update().request(Version::new(0, 17, 5), false);
        assert!(matches!(refused, Err(Error::Unsupported { .. })));
        let none = PolicyUpdate { inbound: Some(InboundFee::default()), ..update() };
        let old = none.request(Version::new(0, 14, 3), false).unwrap();
        assert_eq!((old.fee_rate, old.fee_rate_ppm, old.inbound_fee), (0.00065, 0, None));
    }

    #[test]
    fn every_whole_ppm_survives_the_ratio() {
        for ppm in (0..2_000_000).step_by(7).chain([u32::MAX]) {
            let ratio = f64::from(ppm) / 1e6;
            assert_eq!((ratio * 1e6).round(), f64::from(ppm));
        }
    }
}
