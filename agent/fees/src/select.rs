//! Finds the section that applies to a channel, and collects the properties of the matching
//! sections before it.
//!
//! If a section's criteria cannot be evaluated, neither it nor any later section applies.

use crate::criteria::{ChannelContext, Outcome, Unmet};
use crate::decision::Warning;
use crate::fault::Fault;
use crate::learning_start::LearningStart;
use crate::names::Property;
use crate::number;
use crate::rules::{NamedStrategy, Rules, Section, Setting};

/// The record of one channel's evaluation, from which it is explained.
#[derive(Debug, Clone, Default)]
pub(crate) struct Trace {
    /// The result at each section that was evaluated.
    pub steps: Vec<Step>,
    pub origins: Origins,
    /// The section that applies.
    pub chosen: Option<usize>,
    /// The section that included another rule file, and the trace through that file.
    pub inner: Option<(usize, Box<Trace>)>,
}

/// The result at one section.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    /// The section's index.
    pub section: u32,
    pub verdict: Verdict,
}

impl Step {
    fn at(section: usize, verdict: Verdict) -> Step {
        // The number of sections is limited to far below `u32::MAX`.
        Step { section: u32::try_from(section).unwrap_or(u32::MAX), verdict }
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Verdict {
    /// The section matched and set its properties, and the evaluation continued.
    Passed,
    /// The section matched and ended the evaluation.
    Ended,
    /// A criterion was not met.
    Unmet {
        /// The index of the criterion's group in the section.
        group: u32,
        unmet: Unmet,
    },
    /// The section uses an unknown namespace.
    UnknownNamespace {
        /// The index of the group in the section.
        group: u32,
    },
    /// The section could not be evaluated.
    Failed(Box<Fault>),
}

/// The section from which each property comes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origins {
    properties: [u32; Property::COUNT],
    pub learning_start: Option<usize>,
}

impl Default for Origins {
    fn default() -> Origins {
        Origins { properties: [0; Property::COUNT], learning_start: None }
    }
}

impl Origins {
    /// The section that set a property.
    pub fn of(&self, property: Property) -> Option<usize> {
        // Indices are stored plus one, so that zero means "not set".
        let origin = self.properties.get(property.number()).copied().unwrap_or_default();
        usize::try_from(origin).ok()?.checked_sub(1)
    }

    fn overlay(&mut self, index: usize, section: &Section) {
        let origin = u32::try_from(index + 1).unwrap_or_default();
        if section.learning_start.is_some() {
            self.learning_start = Some(index);
        }
        for (slot, setting) in self.properties.iter_mut().zip(&section.settings) {
            if setting.is_some() {
                *slot = origin;
            }
        }
    }
}

/// The properties that apply to a channel. Each comes from the last matching section that sets it.
#[derive(Clone, Copy)]
pub(crate) struct Settings<'a> {
    pub rules: &'a Rules,
    pub origins: Origins,
}

impl<'a> Settings<'a> {
    pub fn get(&self, property: Property) -> Option<&'a Setting> {
        let section = self.rules.section(self.origins.of(property)?)?;
        section.setting(property)
    }

    pub fn learning_start(&self) -> Option<LearningStart> {
        let section = self.rules.section(self.origins.learning_start?)?;
        Some(section.learning_start.as_ref()?.start)
    }

    /// A property as an integer.
    pub fn integer(&self, property: Property) -> Result<Option<i128>, Fault> {
        self.read(property, |setting| setting.integer, "an integer")
    }

    pub(crate) fn float(&self, property: Property) -> Result<Option<f64>, Fault> {
        self.read(property, |setting| setting.float, "a number")
    }

    fn read<T>(
        &self,
        property: Property,
        value: impl Fn(&Setting) -> Option<T>,
        wanted: &str,
    ) -> Result<Option<T>, Fault> {
        let Some(setting) = self.get(property) else { return Ok(None) };
        match value(setting) {
            Some(value) => Ok(Some(value)),
            None => {
                let text = &setting.text;
                let name = property.name();
                let message = format!("'{text}' is not a valid value for {name}: {wanted}");
                Err(Fault::new(&setting.place, message))
            }
        }
    }

    /// A property as a flag. An empty value and the usual spellings of false are false. Any other
    /// text is true, as in charge-lnd.
    pub fn flag(&self, property: Property) -> Option<bool> {
        let setting = self.get(property)?;
        Some(!setting.text.is_empty() && number::flag(&setting.text) != Some(false))
    }
}

/// The result of [`select`].
pub(crate) struct Selection<'a> {
    /// The section that applies, with its strategy.
    pub chosen: Option<(usize, Option<NamedStrategy>)>,
    pub settings: Settings<'a>,
    pub trace: Trace,
    /// The error that stopped the evaluation.
    pub failure: Option<Fault>,
}

/// Evaluates the sections in order, until a final one matches or one fails.
pub(crate) fn select<'a>(
    rules: &'a Rules,
    subject: &ChannelContext<'_>,
    warnings: &mut Vec<Warning>,
) -> Selection<'a> {
    let mut selector =
        Selector { rules, trace: Trace::default(), fallback: None, chosen: None, failure: None };
    for &index in &rules.order {
        let Some(section) = rules.section(index) else { continue };
        let verdict = find_mismatch(section, subject, warnings);
        if !selector.step(index, section, verdict) {
            break;
        }
    }
    selector.finish()
}

/// Evaluates a section's criteria, which are grouped by namespace, such as `chan` or `node`.
/// Returns the first mismatch or error, or `None` if the section matches.
fn find_mismatch(
    section: &Section,
    subject: &ChannelContext<'_>,
    warnings: &mut Vec<Warning>,
) -> Option<Verdict> {
    for (group, criteria) in (0u32..).zip(&section.groups) {
        if criteria.namespace.is_none() {
            warn(warnings, Warning::UnknownNamespace);
            return Some(Verdict::UnknownNamespace { group });
        }
        let mut has_ignored_entries = false;
        let outcome = subject.judge(criteria, &mut has_ignored_entries);
        if has_ignored_entries {
            warn(warnings, Warning::IgnoredListEntry);
        }
        match outcome {
            Outcome::Met => {}
            Outcome::Unmet(unmet) => return Some(Verdict::Unmet { group, unmet }),
            Outcome::Failed(fault) => return Some(Verdict::Failed(Box::new(fault))),
        }
    }
    let broken = section.broken.clone();
    broken.map(|fault| Verdict::Failed(Box::new(fault)))
}

/// Adds a warning, unless it is there already.
pub(crate) fn warn(warnings: &mut Vec<Warning>, warning: Warning) {
    if !warnings.contains(&warning) {
        warnings.push(warning);
    }
}

struct Selector<'a> {
    rules: &'a Rules,
    trace: Trace,
    /// The last matching section that has a strategy. It applies unless a later one replaces it.
    fallback: Option<usize>,
    chosen: Option<usize>,
    failure: Option<Fault>,
}

impl<'a> Selector<'a> {
    /// Records a section's result, where `None` is a match. Returns whether the evaluation
    /// continues.
    fn step(&mut self, index: usize, section: &Section, verdict: Option<Verdict>) -> bool {
        let verdict = match verdict {
            Some(verdict) => verdict,
            None => {
                self.trace.origins.overlay(index, section);
                if section.strategy.is_some() {
                    self.fallback = Some(index);
                }
                if section.is_final { Verdict::Ended } else { Verdict::Passed }
            }
        };

        let continues = !matches!(verdict, Verdict::Ended | Verdict::Failed(_));
        match &verdict {
            Verdict::Ended => self.chosen = self.fallback,
            Verdict::Failed(fault) => self.failure = Some((**fault).clone()),
            _ => {}
        }
        self.trace.steps.push(Step::at(index, verdict));
        continues
    }

    fn finish(mut self) -> Selection<'a> {
        let ended =
            self.trace.steps.last().is_some_and(|step| matches!(step.verdict, Verdict::Ended));
        if !ended && self.failure.is_none() {
            self.apply_default();
        }

        let chosen = if self.failure.is_some() { None } else { self.chosen };
        self.trace.chosen = chosen;
        let strategy = |index: usize| self.rules.section(index)?.strategy.clone();
        Selection {
            chosen: chosen.map(|index| (index, strategy(index))),
            settings: Settings { rules: self.rules, origins: self.trace.origins },
            trace: self.trace,
            failure: self.failure,
        }
    }

    /// Applies `[default]`, whose criteria are not evaluated. Without a strategy there, the last
    /// matching section that has one applies.
    fn apply_default(&mut self) {
        self.chosen = self.fallback;
        let Some(index) = self.rules.default else { return };
        let Some(section) = self.rules.section(index) else { return };

        if let Some(fault) = &section.broken {
            self.failure = Some(fault.clone());
            let verdict = Verdict::Failed(Box::new(fault.clone()));
            self.trace.steps.push(Step::at(index, verdict));
            return;
        }
        if section.strategy.is_some() {
            self.trace.origins.overlay(index, section);
            self.chosen = Some(index);
            self.trace.steps.push(Step::at(index, Verdict::Ended));
        } else if self.fallback.is_some() {
            self.trace.origins.overlay(index, section);
            self.trace.steps.push(Step::at(index, Verdict::Passed));
        }
    }
}
