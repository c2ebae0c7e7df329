//! The balance limits of the agent's own payments, which the engine checks for each part.

use crate::engine::limits::{BalanceLimits, Bound};
use crate::engine::node::LocalChannel;
use crate::manager::parallel::has_own_target;
use crate::manager::survey::{Survey, target_sat};
use crate::manager::value::ChannelValue;
use debal_liquidity::{ChannelState, Need, Origin, Policy, TargetSetting, part};
use std::collections::BTreeMap;

/// A source channel keeps enough balance for this many days of the node's own payments, but no more
/// than the default floor. No valuation protects that balance, because these payments earn nothing.
const OWN_PAYMENT_DAYS: f64 = 30.0;

/// The balance that a source channel withholds from rebalances, apart from its floor.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptBalance {
    /// The channel's valuation. Without one its loss cannot be priced, so it gives nothing to a
    /// rebalance that is justified by demand.
    value: Option<ChannelValue>,
    own_payments_sat: u64,
    /// A rebalance whose purpose is to make room in this channel stops at this balance, below which
    /// more room is not worth paying for.
    full_above_sat: u64,
    /// The node would pay to restore any balance below this.
    bought_below_sat: u64,
    /// The balance that forwards are expected to take. It is set only if the node lends and the
    /// goal `balance` does not cover this channel; under that goal, keeping it would stall a busy
    /// ring.
    expected_sales_sat: u64,
}

impl KeptBalance {
    /// The local balance that the source must still have after a rebalance for `need`.
    pub(crate) fn against(&self, need: &Need) -> u64 {
        match (need.origin, need.setting) {
            (Origin::Target, Some(TargetSetting::Balance)) => {
                self.bought_below_sat.max(self.expected_sales_sat)
            }
            (Origin::Target, _) => self.bought_below_sat,
            (Origin::Demand, _) => {
                // The quote pays for the source's loss, but the balance may have fallen since.
                let dearer = |value: &ChannelValue| value.worth_at_least_sat(need.value_ppm());
                let dearer_sat = self.value.as_ref().map_or(u64::MAX, dearer);
                let roomy_sat = if need.makes_room { self.full_above_sat } else { 0 };
                dearer_sat.max(self.own_payments_sat).max(roomy_sat)
            }
        }
    }
}

/// The findings of the last pass that a payment cannot derive from balances and settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChannelTerms {
    kept: KeptBalance,
    /// See [`Survey::fill_limit_sat`].
    fill_limit_sat: u64,
    /// The parallel channels that are managed as one with this channel.
    pooled: Vec<u64>,
}

impl Survey<'_> {
    pub(crate) fn kept_balance(&self, source: &ChannelState) -> KeptBalance {
        let bought_below_sat =
            |channel: &ChannelState| self.value(channel).map_or(0, |value| value.bought_below_sat);

        // The source also holds the balance that its parallel channels lack.
        let covered_sat = (self.covering(source).iter())
            .filter(|other| !has_own_target(&self.policy, other.id, &other.peer))
            .map(|other| bought_below_sat(other).saturating_sub(other.local_sat))
            .fold(0, u64::saturating_add);

        let is_outside_scope = self.policy.lends() && !self.policy.balances(&source.peer);
        let sent_sat = self.own_demand(source.id).sent.needed_sat(OWN_PAYMENT_DAYS) as u64;
        KeptBalance {
            value: self.value(source).ok().cloned(),
            own_payments_sat: sent_sat
                .min(part(source.capacity_sat, self.policy.unpriced_floor_ppm())),
            // The smallest payment, with its fee, may take more than the channel lacks.
            full_above_sat: self
                .full_above_sat(source)
                .saturating_sub(self.policy.min_payment_sat().saturating_mul(2)),
            bought_below_sat: bought_below_sat(source).saturating_add(covered_sat),
            expected_sales_sat: if is_outside_scope {
                self.expected_outflow_sat(source.id)
            } else {
                0
            },
        }
    }

    pub(crate) fn channel_terms(&self) -> BTreeMap<u64, ChannelTerms> {
        let terms = |channel: &LocalChannel| {
            let state = self.state_of(channel);
            let pooled = self.covering(&state).iter().map(|other| other.id).collect();
            let fill_limit_sat = self.fill_limit_sat(&state);
            (channel.id, ChannelTerms { kept: self.kept_balance(&state), fill_limit_sat, pooled })
        };
        self.node.channels.iter().map(terms).collect()
    }
}

/// The channels of one payment, less the liquidity that is reserved for the node's own payments.
pub(crate) struct PaymentChannels {
    pub(crate) source: ChannelState,
    pub(crate) target: ChannelState,
    /// The parallel channels that are managed as one with the target.
    pub(crate) pooled: Vec<ChannelState>,
    kept: KeptBalance,
    fill_limit_sat: u64,
}

impl PaymentChannels {
    /// `None` if the source or the target has been closed.
    pub(crate) fn new(
        [source, target]: [u64; 2],
        terms: &BTreeMap<u64, ChannelTerms>,
        state_of: impl Fn(u64) -> Option<ChannelState>,
    ) -> Option<Self> {
        let pooled = terms.get(&target).into_iter().flat_map(|terms| &terms.pooled);
        Some(Self {
            source: state_of(source)?,
            target: state_of(target)?,
            pooled: pooled.filter(|id| **id != source).filter_map(|id| state_of(*id)).collect(),
            kept: terms.get(&source).map(|terms| terms.kept.clone()).unwrap_or_default(),
            fill_limit_sat: terms.get(&target).map_or(0, |terms| terms.fill_limit_sat),
        })
    }

    /// The limits of a payment for `need`. `listed` has the channels as the node has reported them.
    pub(crate) fn limits(
        &self,
        need: &Need,
        policy: &Policy,
        listed: &[LocalChannel],
    ) -> BalanceLimits {
        let Self { source, target, pooled, kept, fill_limit_sat } = self;
        let floor_sat = source.local_sat.saturating_sub(policy.spare_sat(source, need.origin));
        let floor = Bound::strict(source.id, floor_sat.max(kept.against(need)));

        // The target balance may be exceeded by `band_ppm`, because the node would not pay to
        // correct so small a deviation.
        let at_target = |channels: &[&ChannelState]| Bound {
            channels: channels.iter().map(|channel| channel.id).collect(),
            local_sat: channels.iter().map(|channel| target_sat(policy, channel)).sum(),
            tolerance_sat: part(target.capacity_sat, policy.band_ppm),
        };
        let pool: Vec<&ChannelState> = pooled.iter().chain([target]).collect();
        let mut ceilings = if need.makes_room {
            vec![Bound::strict(target.id, *fill_limit_sat)]
        } else {
            vec![at_target(&[target]), at_target(&pool)]
        };

        // A channel with inbound liquidity reserved for payments to the node gets a ceiling that
        // keeps that liquidity free.
        let keeps_inbound = |state: &&ChannelState| {
            let channel = listed.iter().find(|channel| channel.id == state.id)?;
            let highest_sat = channel.highest_local_sat().saturating_add(state.can_receive_sat);
            (state.can_receive_sat < channel.can_receive_sat)
                .then(|| Bound::strict(state.id, highest_sat))
        };
        ceilings.extend(pool.iter().filter_map(keeps_inbound));

        let capacities_sat = [source, target].map(|state| (state.id, state.capacity_sat)).into();
        BalanceLimits { floors: vec![floor], ceilings, capacities_sat }
    }
}
