//! charge-lnd's strategies.
//!
//! The formulas use the same floating-point operations in the same order as charge-lnd. Rearranging
//! one can change a result by 1 ppm.

use super::{Proposal, StrategyContext};
use crate::criteria::DEFAULT_CONFIRMATION_TARGET;
use crate::decision::Target;
use crate::facts::{peer_policy, share};
use crate::fault::Fault;
use crate::names::Property;
use crate::number::truncate;

/// The default of `min_fee_ppm_delta`, for strategies whose result changes continuously.
const DELTA_PPM: i128 = 10;
/// Virtual bytes of the on-chain payment that `onchain_fee` compares with.
const PAYMENT_VBYTES: f64 = 223.0;

impl StrategyContext<'_> {
    /// The configured `min_fee_ppm_delta`, or the default if it is missing or negative.
    pub(super) fn delta(&self) -> Result<Option<i128>, Fault> {
        let delta = self.integer(Property::MinFeeDelta)?;
        Ok(Some(delta.filter(|delta| *delta >= 0).unwrap_or(DELTA_PPM)))
    }

    /// Interpolates between `min_fee_ppm` for a full channel and `max_fee_ppm` for an empty one.
    pub(super) fn proportional(&self) -> Result<Proposal, Fault> {
        let fee_delta = self.delta()?;
        let bounds = (self.integer(Property::MinFee)?, self.integer(Property::MaxFee)?);
        let (Some(min_ppm), Some(max_ppm)) = bounds else {
            return Err(self.fault("strategy proportional needs min_fee_ppm and max_fee_ppm"));
        };

        let sums_peer_channels = self.settings.flag(Property::SumPeerChannels) == Some(true);
        let ratio = if sums_peer_channels { self.peer_ratio() } else { self.subject.ratio() };
        let Some(ratio) = ratio else {
            return Err(self.fault("cannot compute a ratio: there is no balance on either side"));
        };

        let fee = min_ppm as f64 + (1.0 - ratio) * (max_ppm.saturating_sub(min_ppm) as f64);
        let fee = truncate(fee).map(|fee| fee.max(0));
        let mut proposal = self.static_proposal(fee, self.integer(Property::InboundFee)?)?;
        proposal.fee_delta = fee_delta;
        proposal.notes.push(format!("local ratio {ratio:.4} between {min_ppm} and {max_ppm} ppm"));
        Ok(proposal)
    }

    /// Our share of the balance in the peer's active channels, or in its inactive ones if none is
    /// active.
    fn peer_ratio(&self) -> Option<f64> {
        let balance = self.subject.peer.balance;
        let side = if balance.active.channels == 0 { balance.inactive } else { balance.active };
        share(side.local, side.total())
    }

    /// Copies the peer's fees, except those that the section sets.
    pub(super) fn match_peer(&self) -> Result<Proposal, Fault> {
        self.require_in_graph("match_peer")?;
        let peer = peer_policy(self.subject.channel);
        let configured_or = |property, peer_value: i64| -> Result<Option<i128>, Fault> {
            Ok(Some(self.integer(property)?.unwrap_or(peer_value.into())))
        };
        let target = Target {
            base_fee_msat: configured_or(Property::BaseFee, peer.base_fee_msat)?,
            fee_ppm: configured_or(Property::Fee, peer.fee_ppm)?,
            inbound_base_fee_msat: configured_or(
                Property::InboundBaseFee,
                peer.inbound_base_fee_msat,
            )?,
            inbound_fee_ppm: configured_or(Property::InboundFee, peer.inbound_fee_ppm)?,
            ..Target::default()
        };
        Ok(Proposal { target, ..Proposal::default() })
    }

    /// Sets the rate at which forwarding the capacity once earns the funding fee, times
    /// `cost_factor`.
    pub(super) fn cost(&self) -> Result<Proposal, Fault> {
        self.require_in_graph("cost")?;
        let channel = self.subject.channel;
        let (fee, note) = match self.subject.facts.opening(channel) {
            None => (Some(1), "the funding transaction is not in the wallet".to_owned()),
            Some(opening) => {
                let factor = self.float_or(Property::CostFactor, 1.0)?;
                let paid = opening.total_fees_sat;
                let capacity = channel.funds.capacity;
                let fee = factor * 1e6 * paid as f64 / capacity as f64;
                (truncate(fee), format!("{factor} x {paid} sat paid for {capacity} sat"))
            }
        };
        let fee =
            fee.ok_or_else(|| self.fault("the cost per sat of capacity is not a finite number"))?;
        let mut proposal = self.static_proposal(Some(fee), self.integer(Property::InboundFee)?)?;
        proposal.notes.push(note);
        Ok(proposal)
    }

    /// Sets the rate at which a payment of `onchain_fee_btc` costs as much as it would on chain.
    pub(super) fn onchain_fee(&self) -> Result<Proposal, Fault> {
        let fee_delta = self.delta()?;
        let target =
            self.integer(Property::OnchainFeeBlocks)?.unwrap_or(DEFAULT_CONFIRMATION_TARGET);
        let rate = self.subject.facts.sat_per_vbyte(target);
        let rate = rate.ok_or_else(|| self.fault("the node has no on-chain fee estimate"))?;
        if rate < 1.0 {
            // charge-lnd fails here too, so no existing rule file relies on an estimate this low.
            return Err(self.fault(format!("the estimate of {rate} sat/vB is below 1 sat/vB")));
        }

        let reference = self.float_or(Property::OnchainFeeBtc, 0.1)?;
        // 0.01 converts a fee in sat per BTC to ppm.
        let fee = truncate((0.01 / reference) * (PAYMENT_VBYTES * rate));
        let fee = fee.ok_or_else(|| self.fault("onchain_fee_btc is not a valid amount"))?;
        let mut proposal = self.static_proposal(Some(fee), self.integer(Property::InboundFee)?)?;
        proposal.fee_delta = fee_delta;
        proposal.notes.push(format!("a payment of {reference} BTC at {rate} sat/vB"));
        Ok(proposal)
    }

    fn require_in_graph(&self, strategy: &str) -> Result<(), Fault> {
        if self.subject.channel.switches.absent_from_graph {
            let message = format!("strategy {strategy}: the channel is not in the graph");
            return Err(self.fault(message));
        }
        Ok(())
    }
}
