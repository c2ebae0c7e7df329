//! Works out which data the rules need, so that nothing else is fetched from the node.
//!
//! The result must cover everything that an evaluation may read: a state with only this data gives
//! the same decisions as a complete one.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::criteria::{
    CriteriaGroup, DEFAULT_ACTIVITY_PERIOD_S, DEFAULT_CONFIRMATION_TARGET, Namespace, Operand,
    Quantity,
};
use crate::criteria::{Criterion, quantity};
use crate::names::{Property, Strategy};
use crate::rules::{Rules, Section};
use crate::strategy::DEFAULT_FLOW_PERIOD_S;

/// The data to fetch from a node, besides its channels and their policies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Needs {
    /// Targets of on-chain fee estimates, blocks.
    pub fee_targets: BTreeSet<u32>,
    /// The peers' graph entries: alias, number of channels and capacity.
    pub peers: bool,
    /// Other nodes' channels into peers.
    pub alternatives: bool,
    /// Whether each peer has disabled its side of the channel.
    pub peer_switches: bool,
    /// Whether the node is synced to the chain.
    pub synced: bool,
    /// The wallet's transactions, for the channels' opening fees.
    pub transactions: bool,
    /// The period of settled forwards to fetch, in seconds; 0 for none.
    pub forwards_s: i64,
    /// The period of failed forwards to fetch, in seconds; 0 for none.
    pub failed_s: i64,
}

impl Needs {
    /// All kinds of data, with the usual confirmation targets and 90 days of forwards.
    pub fn everything() -> Needs {
        Needs {
            fee_targets: BTreeSet::from([2, 3, 6, 12, 24, 72, 144]),
            peers: true,
            alternatives: true,
            peer_switches: true,
            synced: true,
            transactions: true,
            forwards_s: 90 * 86_400,
            failed_s: 90 * 86_400,
        }
    }

    fn add(&mut self, section: &Section, is_default: bool) {
        // The criteria of `[default]` are not evaluated.
        for group in section.groups.iter().filter(|_| !is_default) {
            self.add_criteria(group);
        }

        let strategy = section.strategy.as_ref().and_then(|named| named.strategy);
        if section.setting(Property::LearningEnabled).is_some()
            || strategy == Some(Strategy::RevenueMax)
        {
            // Learning reads the stored history, so new forwards must be fetched and stored first.
            // A period of one second is the least that asks for them.
            extend_period(&mut self.forwards_s, 1);
        }
        match strategy {
            Some(Strategy::Cost | Strategy::CostRecovery) => self.transactions = true,
            Some(Strategy::OnchainFee) if section.setting(Property::OnchainFeeBlocks).is_none() => {
                self.add_fee_target(DEFAULT_CONFIRMATION_TARGET);
            }
            Some(Strategy::FlowBased) if section.setting(Property::FlowPeriod).is_none() => {
                extend_period(&mut self.forwards_s, DEFAULT_FLOW_PERIOD_S);
            }
            _ => {}
        }
    }

    fn add_criteria(&mut self, group: &CriteriaGroup) {
        let seconds = |criterion: &Criterion| match criterion.operand {
            Ok(Operand::Integer(seconds)) => seconds,
            _ => 0,
        };

        match group.namespace {
            Some(Namespace::Node) => self.peers = true,
            Some(Namespace::Onchain) => {
                let named = group
                    .criteria
                    .iter()
                    .find(|criterion| quantity(criterion) == Some(Quantity::ConfTarget));
                self.add_fee_target(named.map_or(DEFAULT_CONFIRMATION_TARGET, seconds));
            }
            _ => {}
        }

        for criterion in &group.criteria {
            let window = criterion.window.unwrap_or_default();
            match quantity(criterion) {
                Some(Quantity::ActivityPeriod | Quantity::LevelPeriod) => {
                    extend_period(&mut self.forwards_s, seconds(criterion));
                }
                Some(Quantity::Level) => {
                    extend_period(&mut self.forwards_s, DEFAULT_ACTIVITY_PERIOD_S)
                }
                Some(Quantity::Flow | Quantity::Revenue) => {
                    extend_period(&mut self.forwards_s, window)
                }
                Some(Quantity::Failed | Quantity::Missed) => {
                    extend_period(&mut self.failed_s, window)
                }
                Some(Quantity::Alternatives) => self.alternatives = true,
                Some(Quantity::PeerDisabled) => self.peer_switches = true,
                Some(Quantity::Synced) => self.synced = true,
                _ => {}
            }
        }
    }

    fn add_fee_target(&mut self, target: i128) {
        // Ask for at least two blocks. If a node has an estimate for one block, it returns that
        // too.
        self.fee_targets.insert(u32::try_from(target.max(2)).unwrap_or(u32::MAX));
    }
}

fn extend_period(span_s: &mut i64, seconds: i128) {
    *span_s = (*span_s).max(i64::try_from(seconds).unwrap_or(i64::MAX));
}

impl Rules {
    /// The data to fetch from a node before these rules are evaluated.
    ///
    /// ```
    /// use debal_fees::{Needs, Options, Rules};
    /// let text = "[default]\nstrategy = static\nfee_ppm = 100\n";
    /// let mut no_files = |name: &str| Err(format!("no file {name}"));
    /// let rules = Rules::compile(text, "rules", &mut no_files, Options::default()).unwrap();
    /// assert_eq!(rules.needs(), Needs::default());
    /// ```
    pub fn needs(&self) -> Needs {
        let mut needs = Needs::default();

        // Visit each included file once, breadth first.
        let mut seen: Vec<&Rules> = vec![self];
        let mut next = 0;
        while let Some(rules) = seen.get(next).copied() {
            next += 1;
            rules.add_needs(&mut needs);
            for included in rules.sections.iter().filter_map(|section| section.included.as_ref()) {
                let Ok(included) = included else { continue };
                if !seen.iter().any(|known| std::ptr::eq(*known, &raw const **included)) {
                    seen.push(included);
                }
            }
        }
        needs
    }

    fn add_needs(&self, needs: &mut Needs) {
        let sections =
            || self.order.iter().chain(&self.default).filter_map(|index| self.section(*index));
        for &index in self.order.iter().chain(&self.default) {
            let Some(section) = self.section(index) else { continue };
            let is_default = self.default == Some(index);
            needs.add(section, is_default);
        }

        let uses = |wanted: &[Strategy]| {
            sections().any(|section| {
                let named = section.strategy.as_ref().and_then(|named| named.strategy);
                named.is_some_and(|strategy| wanted.contains(&strategy))
            })
        };

        // A property may be set in one section and used by the strategy of another.
        let integers = |property: Property| {
            sections().filter_map(move |section| section.setting(property)?.integer)
        };
        if uses(&[Strategy::OnchainFee]) {
            integers(Property::OnchainFeeBlocks).for_each(|target| needs.add_fee_target(target));
        }
        if uses(&[Strategy::FlowBased]) {
            integers(Property::FlowPeriod)
                .for_each(|span| extend_period(&mut needs.forwards_s, span));
        }

        let competitive = sections().any(|section| {
            section.setting(Property::InboundMode).is_some_and(|mode| mode.text == "competitive")
        });
        if competitive && uses(&[Strategy::BalanceBased, Strategy::InboundDiscount]) {
            needs.alternatives = true;
        }
    }
}
