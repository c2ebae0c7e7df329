//! What is known of every channel end beyond the core, for `why` and `status`, and what the fee
//! rules want of it.
//!
//! It must never decide anything: the fee pass and the steering write it, people read it.

pub use crate::liquidity::DepletionForecast;
use crate::v1::worth::LiquidityWorth;
use debal_fees_history::ForwardRow;
use debal_protocol::ChannelId;
use debal_protocol::steer::ChannelTarget;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// What a channel end asks for or lends, and who decided it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Decision {
    /// Who: a rule, or a model with its version.
    pub by: String,
    /// Outbound share it should have, ppm of the capacity.
    pub target_ppm: u32,
    /// What it bids for getting there, ppm of the amount; 0: it asks for nothing.
    pub bid_ppm: u32,
    /// How far from the target it lends, ppm of the capacity.
    pub lend_ppm: u32,
}

/// What is known of a channel end beyond the core.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ChannelInsight {
    /// When it runs dry or full.
    pub forecast: Option<DepletionForecast>,
    /// What it asks for or lends by that; nothing where thresholds or fee rules decide.
    pub decision: Option<Decision>,
    /// What its liquidity is worth by the fee rules.
    pub fees: Option<LiquidityWorth>,
}

/// What is known of each channel, and what the fee rules want of it.
type Entries = BTreeMap<ChannelId, (ChannelInsight, Option<ChannelTarget>)>;

/// The liquidity manager's data on a Lightning node's channels, which the core lacks.
#[derive(Debug, Default)]
struct NodeFacts {
    /// The operator's targets, in ppm of the capacity.
    targets: BTreeMap<ChannelId, u32>,
    /// Fees of forwards out of and into each channel that the steering has not taken yet.
    fees_msat: BTreeMap<ChannelId, [u64; 2]>,
    /// The newest forward that was counted; `None` before the first report.
    newest_ns: Option<i64>,
}

/// The newest of everything, shared by the fee pass, the steering and `why`.
#[derive(Clone, Debug, Default)]
pub struct Insights(Arc<Mutex<Entries>>, Arc<Mutex<NodeFacts>>);

impl Insights {
    /// What is known of a channel.
    #[must_use]
    pub fn of(&self, channel: ChannelId) -> Option<ChannelInsight> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&channel).map(|(known, _)| known.clone())
    }

    /// How many channels each decider decides for, by name; `thresholds` for the rest.
    #[must_use]
    pub fn deciders(&self) -> BTreeMap<String, usize> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut found = BTreeMap::new();
        for (known, by_fees) in all.values() {
            let by = match (&known.decision, by_fees) {
                (_, Some(_)) => "fee rules",
                (Some(decision), None) => decision.by.as_str(),
                (None, None) => "thresholds",
            };
            *found.entry(by.to_owned()).or_default() += 1;
        }
        found
    }

    /// Takes in what the fee rules make of every channel.
    pub fn judged(&self, judged: Vec<(ChannelId, LiquidityWorth, Option<ChannelTarget>)>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (known, steer) in all.values_mut() {
            (known.fees, *steer) = (None, None);
        }
        for (channel, judgement, steer) in judged {
            let entry = all.entry(channel).or_default();
            (entry.0.fees, entry.1) = (Some(judgement), steer);
        }
    }

    /// Takes in a forecast and what was decided by it, and gives back what the fee rules want of
    /// the channel.
    pub(super) fn foreseen(
        &self,
        channel: ChannelId,
        outlook: Option<DepletionForecast>,
        decision: Option<Decision>,
    ) -> Option<ChannelTarget> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (known, by_fees) = all.entry(channel).or_default();
        known.forecast = outlook;
        known.decision = decision.filter(|_| by_fees.is_none());
        *by_fees
    }

    fn facts(&self) -> std::sync::MutexGuard<'_, NodeFacts> {
        self.1.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_targets(&self, targets: BTreeMap<ChannelId, u32>) {
        self.facts().targets = targets;
    }

    pub(super) fn target_ppm(&self, channel: ChannelId) -> Option<u32> {
        self.facts().targets.get(&channel).copied()
    }

    /// Takes the Lightning node's forwards. Reports may overlap, and the first holds the past
    /// weeks, which would look like one moment's income.
    pub(crate) fn earned(&self, forwards: &[ForwardRow]) {
        let mut facts = self.facts();
        let known_ns = facts.newest_ns;
        let newest_ns = forwards.iter().map(|forward| forward.timestamp_ns).chain(known_ns).max();
        facts.newest_ns = newest_ns.or(Some(0));
        for forward in forwards.iter().filter(|it| known_ns.is_some_and(|ns| it.timestamp_ns > ns))
        {
            for (side, channel) in [forward.channel_out, forward.channel_in].into_iter().enumerate()
            {
                let fees_msat = facts.fees_msat.entry(ChannelId(channel)).or_default();
                let fee_msat = u64::try_from(forward.fee_msat).unwrap_or(0);
                fees_msat[side] = fees_msat[side].saturating_add(fee_msat);
            }
        }
    }

    pub(super) fn take_fees(&self) -> BTreeMap<ChannelId, [u64; 2]> {
        std::mem::take(&mut self.facts().fees_msat)
    }

    pub(super) fn keep(&self, wanted: impl Fn(ChannelId) -> bool) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|channel, _| wanted(*channel));
    }
}
