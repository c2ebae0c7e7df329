//! Finds inbound discounts that a rule file sets, but that no channel gets.

use super::keys::reads;
use crate::criteria::{Bound, ChannelContext, Operand, Quantity, definition, quantity};
use crate::decision::Decision;
use crate::facts::Facts;
use crate::fault::{Fault, Place};
use crate::names::{Property, Strategy};
use crate::rules::{Rules, Section, Setting};
use crate::select::{Settings, Trace};
use crate::state::{Channel, NodeState, UnsupportedFeature};
use crate::strategy::table_has_discount;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// An inbound discount (a negative `inbound_fee_ppm`), with the other settings that decide whether
/// a set of channels gets it.
struct Discount<'a> {
    configured: &'a Setting,
    strategy: Strategy,
    mode: &'a str,
    /// Whether `inbound_level_ppm` is set.
    has_level: bool,
    /// The local ratios of those channels.
    ratios: RangeInclusive<f64>,
}

impl<'a> Discount<'a> {
    /// Reads the settings through `setting`; `None` if they have no discount or no valid strategy.
    fn read(
        section: &Section,
        setting: impl Fn(Property) -> Option<&'a Setting>,
        ratios: RangeInclusive<f64>,
    ) -> Option<Self> {
        Some(Self {
            configured: setting(Property::InboundFee)
                .filter(|configured| configured.integer.unwrap_or(0) < 0)?,
            strategy: section.strategy.as_ref()?.strategy?,
            mode: setting(Property::InboundMode).map_or("refill", |mode| mode.text.as_str()),
            has_level: setting(Property::InboundLevel).is_some(),
            ratios,
        })
    }

    /// Explains why the strategy does not apply this discount, and how to fix that. Returns `None`
    /// if it does apply it.
    fn obstacle(&self) -> Option<String> {
        let Self { strategy, mode, .. } = *self;
        if !reads(strategy, Property::InboundFee) {
            return Some(format!("strategy {} does not use it; static does", strategy.name()));
        }
        if self.has_level && reads(strategy, Property::InboundLevel) {
            return Some("inbound_level_ppm overrides it; remove that key".to_owned());
        }
        if !reads(strategy, Property::InboundMode) {
            return None;
        }

        let has_discount = |mode| table_has_discount(strategy, mode, &self.ratios);
        let cause = match mode {
            "refill" | "seed" if has_discount(mode) => return None,
            "refill" => "inbound_mode = refill gives no discount at so high a local balance",
            "seed" => "inbound_mode = seed gives no discount at so low a local balance",
            "competitive" => "inbound_mode = competitive sets its own discount",
            "off" => "inbound_mode = off keeps the inbound rate",
            _ => return None,
        };
        let working_mode = if has_discount("refill") { "refill" } else { "seed" };
        Some(format!("{cause}; set inbound_mode = {working_mode}"))
    }
}

/// The warning for each configured discount, by its position; `None` if the discount takes effect.
/// Several sections can inherit the same discount.
#[derive(Default)]
struct Outcomes(BTreeMap<Place, Option<Fault>>);

impl Outcomes {
    /// Records one section or channel to which a discount applies. `obstacle` says why it has no
    /// effect there. A single use without an obstacle clears the discount's warning.
    fn record(&mut self, configured: &Setting, verdict: &str, obstacle: Option<String>) {
        let fault = obstacle.map(|obstacle| {
            let message = format!("inbound_fee_ppm = {} {verdict}: {obstacle}", configured.text);
            Fault::new(&configured.place, message)
        });
        if fault.is_none() || !self.0.contains_key(&configured.place) {
            self.0.insert(configured.place.clone(), fault);
        }
    }

    /// Records the discount of each section. A section can be judged without a channel only if it
    /// ends the evaluation and cannot inherit its `inbound_mode` from another. All other sections
    /// count as working.
    fn record_sections(&mut self, rules: &Rules) {
        let sections = || rules.sections.iter().filter(|section| section.enabled);
        let may_inherit_mode = sections()
            .any(|section| !section.is_final && section.setting(Property::InboundMode).is_some());

        for section in sections() {
            let discount =
                Discount::read(section, |property| section.setting(property), ratios(section));
            let is_mode_known =
                !may_inherit_mode || section.setting(Property::InboundMode).is_some();
            if let Some(configured) = section.setting(Property::InboundFee) {
                let known = discount.filter(|_| section.is_final && is_mode_known);
                self.record(
                    configured,
                    "has no effect",
                    known.and_then(|discount| discount.obstacle()),
                );
            }
            if let Some(Ok(inner)) = &section.included {
                self.record_sections(inner);
            }
        }
    }

    /// Records whether a channel gets the discount of the section that applies to it.
    fn record_channel(&mut self, rules: &Rules, subject: &ChannelContext<'_>, decision: &Decision) {
        let (rules, trace) = innermost(rules, &decision.trace);
        let Some(section) = trace.chosen.and_then(|index| rules.section(index)) else { return };
        let Some(ratio) = subject.ratio() else { return };
        let settings = Settings { rules, origins: trace.origins };
        let discount = Discount::read(section, |property| settings.get(property), ratio..=ratio);
        let Some(discount) = discount else { return };

        let inbound_ppm = decision.target.as_ref().and_then(|target| target.inbound_fee_ppm);
        let limiting_cause = || {
            if !subject.facts.at_least(0, 18) {
                return Some("inbound fees need lnd 0.18".to_owned());
            }
            // A negative inbound rate means that the channel gets its discount.
            inbound_ppm.filter(|ppm| *ppm >= 0)?;
            Some(limit_of(&settings, subject.channel, decision).to_owned())
        };
        self.record(
            discount.configured,
            "has no effect at present",
            discount.obstacle().or_else(limiting_cause),
        );
    }

    fn faults(self) -> Vec<Fault> {
        self.0.into_values().flatten().collect()
    }
}

/// The local ratios that a section's criteria allow.
fn ratios(section: &Section) -> RangeInclusive<f64> {
    // The criteria of `[default]` are not evaluated.
    let groups = section.groups.iter().filter(|_| &*section.name != "default");
    let limit = |bound: Bound| {
        groups.clone().flat_map(|group| &group.criteria).find_map(|criterion| {
            let is_limit = quantity(criterion) == Some(Quantity::Ratio)
                && definition(criterion).is_some_and(|definition| definition.bound == bound);
            match criterion.operand {
                Ok(Operand::Float(ratio)) if is_limit => Some(ratio),
                _ => None,
            }
        })
    };
    limit(Bound::Min).unwrap_or(0.0)..=limit(Bound::Max).unwrap_or(1.0)
}

/// The included file in which a decision was made, and the trace through it.
fn innermost<'a>(rules: &'a Rules, trace: &'a Trace) -> (&'a Rules, &'a Trace) {
    let inner = trace.inner.as_ref().and_then(|(index, inner_trace)| {
        let inner_rules = rules.section(*index)?.included.as_ref()?.as_ref().ok()?;
        Some(innermost(inner_rules, inner_trace))
    });
    inner.unwrap_or((rules, trace))
}

/// Names the limit that has reduced a strategy's discount to zero.
fn limit_of(settings: &Settings<'_>, channel: &Channel, decision: &Decision) -> &'static str {
    let floor_ppm = settings.get(Property::MinInboundFee).and_then(|floor| floor.integer);
    let outbound_ppm = decision.target.as_ref().and_then(|target| target.fee_ppm);
    if floor_ppm.is_some_and(|floor_ppm| floor_ppm >= 0) {
        "min_inbound_fee_ppm allows no discount; lower it"
    } else if outbound_ppm.unwrap_or(channel.local_policy.fee_ppm.into()) <= 1 {
        "a discount is at most 80 % of the outbound rate; raise fee_ppm"
    } else {
        "the discount is too small for an update; set min_inbound_fee_ppm_delta = 0"
    }
}

impl Rules {
    /// Warnings for the configured discounts that no channel could ever get.
    pub fn impossible_discounts(&self) -> Vec<Fault> {
        let mut outcomes = Outcomes::default();
        outcomes.record_sections(self);
        outcomes.faults()
    }

    /// Like [`Self::impossible_discounts`], but also warns about a discount if none of the channels
    /// to which it now applies gets it.
    pub fn unused_discounts(&self, state: &NodeState, decisions: &[Decision]) -> Vec<Fault> {
        let facts = Facts::new(state);
        // Each decision already reports that the node has no inbound fees.
        if facts.lacks(UnsupportedFeature::InboundFees) {
            return Vec::new();
        }

        let splices = self.splices();
        let mut outcomes = Outcomes::default();
        for (decision, channel) in decisions.iter().zip(&state.channels) {
            if decision.error.is_none() {
                outcomes.record_channel(
                    self,
                    &ChannelContext::new(&facts, channel, &splices),
                    decision,
                );
            }
        }
        for fault in self.impossible_discounts() {
            outcomes.0.insert(fault.place.clone(), Some(fault));
        }
        outcomes.faults()
    }
}
