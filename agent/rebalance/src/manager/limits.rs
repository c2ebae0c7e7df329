//! The balance limits of the agent's own payments, which the engine checks for each part.

use crate::engine::limits::{BalanceLimits, Bound};
use crate::engine::node::LocalChannel;
use crate::manager::parallel::has_own_target;
use crate::manager::survey::{Survey, target_sat};
use debal_liquidity::{ChannelState, Need, Origin, Policy, TargetSetting, part};
use std::collections::BTreeMap;

/// The balance that a source channel withholds from rebalances that ignore its earnings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeptBalance {
    /// The node would pay to restore any balance below this.
    bought_below_sat: u64,
    /// Zero within the scope of the goal `balance`, where it would stall a busy ring.
    expected_sales_sat: u64,
}

impl KeptBalance {
    pub(crate) fn against(self, need: &Need) -> u64 {
        match (need.origin, need.setting) {
            (Origin::Target, Some(TargetSetting::Balance)) => {
                self.bought_below_sat.max(self.expected_sales_sat)
            }
            (Origin::Target, _) => self.bought_below_sat,
            // The quote for any other need pays for the source's loss.
            _ => 0,
        }
    }
}

/// The findings of the last pass that a payment cannot derive from balances and settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChannelTerms {
    kept: KeptBalance,
    /// The parallel channels that are managed as one with it.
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
        KeptBalance {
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
            (channel.id, ChannelTerms { kept: self.kept_balance(&state), pooled })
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
            kept: terms.get(&source).map(|terms| terms.kept).unwrap_or_default(),
        })
    }

    /// The limits of a payment for `need`. `listed` has the channels as the node has reported them.
    pub(crate) fn limits(
        &self,
        need: &Need,
        policy: &Policy,
        listed: &[LocalChannel],
    ) -> BalanceLimits {
        let Self { source, target, pooled, kept } = self;
        let floor_sat = source.local_sat.saturating_sub(policy.spare_sat(source));
        let floor = Bound::strict(source.id, floor_sat.max(kept.against(need)));

        // The node would not pay to correct a result within the band.
        let at_target = |channels: &[&ChannelState]| Bound {
            channels: channels.iter().map(|channel| channel.id).collect(),
            local_sat: channels.iter().map(|channel| target_sat(policy, channel)).sum(),
            tolerance_sat: part(target.capacity_sat, policy.band_ppm),
        };
        let pool: Vec<&ChannelState> = pooled.iter().chain([target]).collect();
        let mut ceilings = vec![at_target(&[target]), at_target(&pool)];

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
