//! Evaluates a group of criteria for one channel.
//!
//! A criterion that cannot be evaluated gives [`Outcome::Failed`], and never counts as met or
//! unmet.
//!
//! The criteria of a namespace are ordered in *stages*. A stage can have a precondition, such as
//! that the channel is in the graph, which is checked before its criteria and all later ones.

use super::operand::{Level, Operand, day_name};
use super::{
    ACTIVITY_STAGE, Bound, CriteriaGroup, Criterion, Definition, Namespace, Quantity, definition,
    quantity,
};
use crate::facts::{BalanceTotals, Facts, PeerFacts, Traffic, balances, share};
use crate::fault::Fault;
use crate::splices::Splices;
use crate::state::Channel;

pub(crate) const DEFAULT_ACTIVITY_PERIOD_S: i128 = 7 * 86_400;
/// The default confirmation target of fee estimates, in blocks.
pub(crate) const DEFAULT_CONFIRMATION_TARGET: i128 = 6;
/// Seconds between two blocks, on average.
const BLOCK_SECONDS: i128 = 600;

/// A channel, with the data that criteria and strategies need about it.
pub(crate) struct ChannelContext<'a> {
    pub facts: &'a Facts<'a>,
    pub channel: &'a Channel,
    /// Our balance, sat.
    pub local: i128,
    /// The peer's balance, sat.
    pub remote: i128,
    pub peer: PeerFacts<'a>,
    ratio: Option<f64>,
    splices: &'a Splices,
}

/// The result of evaluating a group of criteria.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Every criterion is met.
    Met,
    /// A criterion is not met.
    Unmet(Unmet),
    /// A criterion cannot be evaluated.
    Failed(Fault),
}

/// The criterion that a channel did not meet.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Unmet {
    /// The criterion's index in its group; `None` if a precondition of the group was not met.
    pub criterion: Option<u32>,
    pub actual: Actual,
}

/// A channel's value of the quantity that a criterion compares.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Actual {
    /// An integer. Sums saturate at 64 bits.
    Integer(i64),
    Float(f64),
    Flag(bool),
    /// A name such as a weekday, or a description for the explanation.
    Text(&'static str),
}

impl Actual {
    fn saturating(value: i128) -> Actual {
        let end = if value < 0 { i64::MIN } else { i64::MAX };
        Actual::Integer(i64::try_from(value).unwrap_or(end))
    }
}

/// Values that parameters and preconditions compute for the later criteria of a group.
#[derive(Default)]
struct GroupValues {
    traffic: Option<Traffic>,
    fee_rate: Option<f64>,
}

impl<'a> ChannelContext<'a> {
    pub fn new(
        facts: &'a Facts<'a>,
        channel: &'a Channel,
        splices: &'a Splices,
    ) -> ChannelContext<'a> {
        let (local, remote) = balances(channel);
        let peer = facts.peer(&channel.remote_pubkey);
        ChannelContext {
            facts,
            channel,
            local,
            remote,
            peer,
            ratio: share(local, local + remote),
            splices,
        }
    }

    /// Our share of the channel's balances; `None` if both are zero.
    pub fn ratio(&self) -> Option<f64> {
        self.ratio
    }

    /// The blocks since the channel opened; negative for an alias, whose height is made up.
    pub(crate) fn age_blocks(&self) -> i128 {
        i128::from(self.facts.state.node.block_height)
            - i128::from(self.splices.opening_block(self.channel))
    }

    /// Evaluates the criteria of one namespace. Sets `has_ignored_entries` if a list file has
    /// invalid entries.
    pub fn judge(&self, group: &CriteriaGroup, has_ignored_entries: &mut bool) -> Outcome {
        if let Some(fault) = &group.unknown {
            return Outcome::Failed(fault.clone());
        }

        let mut computed = GroupValues::default();
        let mut stage = 0;
        for (index, criterion) in (0u32..).zip(&group.criteria) {
            let Some(definition) = definition(criterion) else { continue };
            while stage < definition.stage {
                stage += 1;
                if let Err(outcome) = self.enter_stage(group, stage, &mut computed) {
                    return outcome;
                }
            }
            if definition.bound == Bound::Parameter {
                if let Err(outcome) =
                    self.apply_parameter(group, definition, criterion, &mut computed)
                {
                    return outcome;
                }
                continue;
            }
            match self.check_criterion(definition, criterion, group, &computed, has_ignored_entries)
            {
                Ok(None) => {}
                Ok(Some(actual)) => {
                    return Outcome::Unmet(Unmet { criterion: Some(index), actual });
                }
                Err(fault) => return Outcome::Failed(fault),
            }
        }

        // The preconditions up to `last_stage` apply to every group of the namespace, even if it
        // has no criterion of that stage.
        let last_stage = match group.namespace {
            Some(Namespace::Chan) => 2,
            Some(Namespace::Node | Namespace::Onchain) => 1,
            _ => 0,
        };
        while stage < last_stage {
            stage += 1;
            if let Err(outcome) = self.enter_stage(group, stage, &mut computed) {
                return outcome;
            }
        }

        Outcome::Met
    }

    /// Checks the preconditions of a stage's criteria. An error is the outcome of the whole group.
    fn enter_stage(
        &self,
        group: &CriteriaGroup,
        stage: u8,
        computed: &mut GroupValues,
    ) -> Result<(), Outcome> {
        let fail = |message: &str| Err(Outcome::Failed(Fault::new(&group.first.place, message)));
        let balance = &self.peer.balance;

        match (group.namespace, stage) {
            (Some(Namespace::Chan), 1) if self.ratio().is_none() => {
                fail("cannot compute a ratio: the channel has no balance on either side")
            }
            (Some(Namespace::Chan), 2) if self.channel.switches.absent_from_graph => {
                let actual = Actual::Text("the channel is not in the graph");
                Err(Outcome::Unmet(Unmet { criterion: None, actual }))
            }
            (Some(Namespace::Node), 1) if self.peer.graph.is_none() => {
                fail(&format!("the peer {} is not in the graph", self.channel.remote_pubkey))
            }
            (Some(Namespace::Node), 2)
                if balance.active.total() + balance.inactive.total() == 0 =>
            {
                fail("cannot compute a ratio: the peer's channels have no balance on either side")
            }
            (Some(Namespace::Onchain), 1) => {
                let target_criterion = group
                    .criteria
                    .iter()
                    .find(|criterion| quantity(criterion) == Some(Quantity::ConfTarget));
                let target = match target_criterion.map(|criterion| &criterion.operand) {
                    None => DEFAULT_CONFIRMATION_TARGET,
                    Some(Ok(Operand::Integer(target))) => *target,
                    Some(_) => return Ok(()), // the invalid value is reported with its criterion
                };
                computed.fee_rate = self.facts.sat_per_vbyte(target);
                match computed.fee_rate {
                    Some(_) => Ok(()),
                    None => fail("the node has no on-chain fee estimate"),
                }
            }
            _ => Ok(()),
        }
    }

    /// Applies a key that is a parameter of other criteria. An error is the outcome of the whole
    /// group.
    fn apply_parameter(
        &self,
        group: &CriteriaGroup,
        definition: &Definition,
        criterion: &Criterion,
        computed: &mut GroupValues,
    ) -> Result<(), Outcome> {
        if definition.quantity == Quantity::IgnoreAge {
            return Ok(()); // read with the period
        }

        let operand = criterion.operand.as_ref();
        let operand = operand.map_err(|fault| Outcome::Failed(fault.clone()))?;
        if let (Quantity::ActivityPeriod, Operand::Integer(seconds)) =
            (definition.quantity, operand)
        {
            computed.traffic = Some(self.facts.traffic(self.channel.chan_id, *seconds));

            let ignore_age_criterion = group
                .criteria
                .iter()
                .find(|criterion| quantity(criterion) == Some(Quantity::IgnoreAge));
            let ignores_age = match ignore_age_criterion.map(|criterion| &criterion.operand) {
                None => false,
                Some(Ok(Operand::Flag(flag))) => *flag,
                Some(Err(fault)) => return Err(Outcome::Failed(fault.clone())),
                Some(Ok(_)) => false,
            };
            if !ignores_age && self.age_blocks().saturating_mul(BLOCK_SECONDS) < *seconds {
                let actual = Actual::Text("the channel is younger than the period");
                return Err(Outcome::Unmet(Unmet { criterion: None, actual }));
            }
        }
        Ok(())
    }

    /// Evaluates one criterion. Returns the channel's actual value if it is not met.
    fn check_criterion(
        &self,
        definition: &Definition,
        criterion: &Criterion,
        group: &CriteriaGroup,
        computed: &GroupValues,
        has_ignored_entries: &mut bool,
    ) -> Result<Option<Actual>, Fault> {
        if definition.namespace == Namespace::Chan
            && definition.stage == ACTIVITY_STAGE
            && computed.traffic.is_none()
        {
            return Ok(None); // activity bounds mean nothing without a period
        }

        let Some(actual) = self.measure(definition.quantity, criterion, group, computed)? else {
            return Ok(Some(Actual::Text("not available")));
        };
        let operand = match &criterion.operand {
            Ok(operand) => operand,
            Err(fault) => return Err(fault.clone()),
        };
        let is_met = self.is_met(definition, operand, actual, has_ignored_entries);
        Ok(if is_met { None } else { Some(actual) })
    }

    fn is_met(
        &self,
        definition: &Definition,
        operand: &Operand,
        actual: Actual,
        has_ignored_entries: &mut bool,
    ) -> bool {
        match (definition.bound, operand, actual) {
            (Bound::Min, Operand::Integer(min), Actual::Integer(actual)) => *min <= actual.into(),
            (Bound::Max, Operand::Integer(max), Actual::Integer(actual)) => *max >= actual.into(),
            (Bound::Min, Operand::Float(min), Actual::Float(actual)) => *min <= actual,
            (Bound::Max, Operand::Float(max), Actual::Float(actual)) => *max >= actual,
            (Bound::Is, Operand::Flag(wanted), Actual::Flag(actual)) => *wanted == actual,
            (Bound::Is, Operand::ChannelIds(ids, ignored), _) => {
                *has_ignored_entries |= ignored;
                ids.contains(&self.channel.chan_id)
                    || self.channel.switches.confirmed_id.is_some_and(|id| ids.contains(&id))
                    || self.splices.had_any(self.channel, ids.as_ref())
            }
            (Bound::Is, Operand::Texts(texts, ignored), _) => {
                *has_ignored_entries |= ignored;
                match definition.quantity {
                    Quantity::NodeAlias => {
                        self.peer.graph.is_some_and(|peer| texts.contains(&peer.alias))
                    }
                    _ => texts.contains(&self.channel.remote_pubkey),
                }
            }
            (Bound::Is, Operand::Levels(levels), Actual::Text(actual)) => {
                levels.iter().any(|level| level.name() == actual)
            }
            (Bound::Is, Operand::Clock(from, to), Actual::Integer(minute)) => {
                let from = i64::from(*from);
                let to = i64::from(*to);
                let after = from <= minute;
                let before = minute < to;
                if from <= to { after && before } else { after || before }
            }
            (Bound::Is, Operand::Days(days), Actual::Text(actual)) => {
                days.iter().any(|day| day_name(*day) == actual)
            }
            _ => false,
        }
    }

    /// Measures a quantity; `None` if the channel has no such value, such as an HTLC's expiry.
    fn measure(
        &self,
        quantity: Quantity,
        criterion: &Criterion,
        group: &CriteriaGroup,
        computed: &GroupValues,
    ) -> Result<Option<Actual>, Fault> {
        let channel = self.channel;
        let integer = |value: i64| Some(Actual::Integer(value));
        Ok(match quantity {
            // `is_met` compares ids and aliases itself. Their texts here only explain a mismatch.
            Quantity::ChannelId => Some(Actual::Text("another channel")),
            Quantity::Initiator => Some(Actual::Flag(channel.initiator)),
            Quantity::Private => Some(Actual::Flag(channel.private)),
            Quantity::Active => Some(Actual::Flag(channel.active)),
            Quantity::Ratio => self.ratio().map(Actual::Float),
            Quantity::Capacity => integer(channel.funds.capacity),
            Quantity::Local => Some(Actual::saturating(self.local)),
            Quantity::Remote => Some(Actual::saturating(self.remote)),
            Quantity::PeerBaseFee => {
                integer(channel.remote_policy.as_ref().map_or(0, |policy| policy.base_fee_msat))
            }
            Quantity::PeerFee => {
                integer(channel.remote_policy.as_ref().map_or(0, |policy| policy.fee_ppm))
            }
            Quantity::PeerDisabled => {
                let disabled = channel.remote_policy.as_ref().is_some_and(|policy| policy.disabled);
                Some(Actual::Flag(disabled))
            }
            Quantity::Age => Some(Actual::saturating(self.age_blocks())),
            Quantity::AgeDays => {
                let seconds = self.age_blocks().saturating_mul(BLOCK_SECONDS);
                share(seconds, 86_400).map(Actual::Float)
            }
            Quantity::PendingCount => {
                Some(Actual::saturating(channel.funds.pending_htlcs.len() as i128))
            }
            Quantity::NextExpiry => {
                let next = channel.funds.pending_htlcs.iter().map(|htlc| htlc.expiration_height);
                let tip = i128::from(self.facts.state.node.block_height);
                next.min().map(|height| Actual::saturating(i128::from(height) - tip))
            }
            Quantity::Synced => Some(Actual::Flag(self.facts.state.node.synced_to_chain)),
            Quantity::FeeRate => computed.fee_rate.map(Actual::Float),
            Quantity::NodeId => Some(Actual::Text("another peer")),
            Quantity::NodeAlias => Some(Actual::Text("another alias")),
            Quantity::NodeChannels => self.peer.graph.and_then(|peer| integer(peer.num_channels)),
            Quantity::NodeCapacity => self.peer.graph.and_then(|peer| integer(peer.total_capacity)),
            _ => return self.measure_indirect(quantity, criterion, group, computed),
        })
    }

    /// Measures the quantities that depend on past forwards, the graph, the time or other channels.
    fn measure_indirect(
        &self,
        quantity: Quantity,
        criterion: &Criterion,
        group: &CriteriaGroup,
        computed: &GroupValues,
    ) -> Result<Option<Actual>, Fault> {
        let traffic = computed.traffic.unwrap_or_default();
        let window = criterion.window.unwrap_or_default();
        let chan_id = self.channel.chan_id;
        let integer = |value: i128| Some(Actual::saturating(value));
        let ratio = |part: i128, other: i128| {
            Some(Actual::Float(share(part, part + other).unwrap_or(f64::NAN)))
        };

        Ok(match quantity {
            Quantity::HtlcsIn => integer(traffic.htlcs_in),
            Quantity::HtlcsOut => integer(traffic.htlcs_out),
            Quantity::SatsIn => integer(traffic.sats_in),
            Quantity::SatsOut => integer(traffic.sats_out),
            Quantity::HtlcsRatio => ratio(traffic.htlcs_in, traffic.htlcs_out),
            Quantity::SatsRatio => ratio(traffic.sats_in, traffic.sats_out),
            Quantity::Level => Some(Actual::Text(self.level(group)?.name())),
            Quantity::Flow => integer(self.facts.traffic(chan_id, window).volume_msat()),
            Quantity::Revenue => integer(self.facts.traffic(chan_id, window).revenue_msat),
            Quantity::Failed => integer(self.facts.failed(chan_id, window).0),
            Quantity::Missed => integer(self.facts.failed(chan_id, window).1),
            Quantity::Alternatives => integer(self.alternatives(criterion, group)?),
            Quantity::FeeRatio => Some(Actual::Float(self.fee_ratio())),
            Quantity::TimeOfDay => {
                integer(i128::from(self.facts.state.node.now.rem_euclid(86_400) / 60))
            }
            Quantity::DayOfWeek => {
                // The Unix epoch was a Thursday.
                let day = (self.facts.state.node.now.div_euclid(86_400) + 3).rem_euclid(7);
                Some(Actual::Text(day_name(day)))
            }
            _ => return Ok(self.measure_shared(quantity)),
        })
    }

    /// Measures a quantity of all our channels with the peer.
    fn measure_shared(&self, quantity: Quantity) -> Option<Actual> {
        let balance = self.peer.balance;
        let active = balance.active;
        let inactive = balance.inactive;
        let ratio = |side: BalanceTotals| share(side.local, side.total()).map(Actual::Float);
        match quantity {
            Quantity::SharedRatioActive => ratio(active),
            Quantity::SharedRatioInactive => ratio(inactive),
            Quantity::SharedRatio => ratio(BalanceTotals {
                channels: active.channels + inactive.channels,
                local: active.local + inactive.local,
                remote: active.remote + inactive.remote,
            }),
            Quantity::SharedActive => Some(Actual::saturating(active.channels)),
            Quantity::SharedInactive => Some(Actual::saturating(inactive.channels)),
            Quantity::SharedCapacityActive => Some(Actual::saturating(active.total())),
            Quantity::SharedCapacityInactive => Some(Actual::saturating(inactive.total())),
            _ => None,
        }
    }

    fn level(&self, group: &CriteriaGroup) -> Result<Level, Fault> {
        let period = group
            .criteria
            .iter()
            .find(|criterion| quantity(criterion) == Some(Quantity::LevelPeriod));
        let seconds = match period.map(|criterion| &criterion.operand) {
            Some(Ok(Operand::Integer(seconds))) => *seconds,
            Some(Err(fault)) => return Err(fault.clone()),
            _ => DEFAULT_ACTIVITY_PERIOD_S,
        };

        let traffic = self.facts.traffic(self.channel.chan_id, seconds);
        let volume = traffic.sats_in + traffic.sats_out;
        let share = share(volume, self.channel.funds.capacity.into()).unwrap_or(0.0);
        Ok(match share {
            share if share > 0.1 => Level::High,
            share if share > 0.01 => Level::Medium,
            share if share > 0.0 => Level::Low,
            _ => Level::Inactive,
        })
    }

    /// Counts the other nodes' enabled channels to the peer that are at least as large as ours.
    fn alternatives(&self, criterion: &Criterion, group: &CriteriaGroup) -> Result<i128, Fault> {
        let key = &self.channel.remote_pubkey;
        let known = self.peer.graph.and_then(|peer| peer.alternatives.as_ref());
        let Some(known) = known else {
            let message = format!("{}: the state has no other channels of {key}", criterion.key);
            return Err(Fault::new(&group.first.place, message));
        };
        let large_enough = known
            .iter()
            .filter(|other| !other.disabled && other.capacity >= self.channel.funds.capacity);
        Ok(large_enough.count() as i128)
    }

    /// Our fee rate divided by the peer's; infinite if the peer's is zero or unknown.
    fn fee_ratio(&self) -> f64 {
        let peer = self.channel.remote_policy.as_ref().map_or(0, |policy| policy.fee_ppm);
        let ours = self.channel.local_policy.fee_ppm;
        share(ours.into(), peer.into()).unwrap_or(f64::INFINITY)
    }
}
