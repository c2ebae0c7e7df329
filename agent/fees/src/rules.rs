//! A compiled rule file. Everything that does not depend on a channel is done once, at compilation.
//!
//! An error that affects only some channels does not fail the compilation. It is stored in its
//! section, and reported for the channels that reach it.

mod compile;

use crate::splices::Splices;
use std::collections::BTreeSet;
use std::sync::{Arc, RwLock};

use crate::criteria::{CriteriaGroup, Dialect, ReadFile};
use crate::fault::{Fault, Place};
use crate::ini::Document;
use crate::learning_start::{LearningStart, StartSetting};
use crate::names::{Kind, Property, Strategy};
use crate::number;

/// A compiled rule file.
#[derive(Debug)]
pub struct Rules {
    pub(crate) file: Arc<str>,
    pub(crate) sections: Vec<Section>,
    /// The indices of the sections in the order of evaluation, without `[default]` and disabled
    /// sections.
    pub(crate) order: Vec<usize>,
    /// The index of `[default]`.
    pub(crate) default: Option<usize>,
    /// The errors that reject the whole file.
    pub(crate) refusals: Vec<Fault>,
    pub(crate) document: Document,
    /// The invalid entries of list files, including those of included rule files.
    pub(crate) passed_over: Vec<Fault>,
    /// The channels whose fees are set by hand.
    pub(crate) held: BTreeSet<u64>,
    /// The earlier ids of spliced channels, as of the last time that the node was read.
    pub(crate) splices: RwLock<Arc<Splices>>,
}

#[derive(Debug)]
pub(crate) struct Section {
    pub name: Arc<str>,
    pub place: Place,
    /// The criteria, by namespace.
    pub groups: Vec<CriteriaGroup>,
    /// The properties that the section sets, indexed by [`Property::number`].
    pub settings: Vec<Option<Setting>>,
    pub learning_start: Option<StartSetting>,
    pub strategy: Option<NamedStrategy>,
    /// Whether a match ends the evaluation. Without the key `final`, that is so if the section has
    /// a strategy.
    pub is_final: bool,
    pub enabled: bool,
    /// Sections are evaluated in ascending priority, and then in file order.
    pub priority: i128,
    /// An invalid value, which is an error for every channel that matches the section.
    pub broken: Option<Fault>,
    /// The rule file that `config_file` names.
    pub included: Option<Result<Arc<Rules>, Fault>>,
}

/// The value of the key `strategy`.
#[derive(Debug, Clone)]
pub(crate) struct NamedStrategy {
    pub name: Arc<str>,
    /// `None` if the name is unknown.
    pub strategy: Option<Strategy>,
}

/// The value of a property in one section.
#[derive(Debug, Clone)]
pub(crate) struct Setting {
    /// The value, with its references expanded.
    pub text: String,
    /// The parsed value of an integer or a duration, if it is valid.
    pub integer: Option<i128>,
    /// The parsed value of a float, if it is valid.
    pub float: Option<f64>,
    /// The position of the value.
    pub place: Place,
}

/// The options for compiling rules.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// The dialect to use; `None` detects it from the file.
    pub dialect: Option<Dialect>,
}

impl Rules {
    /// Compiles a rule file. `file` is its name in messages, and `read` loads the files that it
    /// refers to.
    ///
    /// # Errors
    ///
    /// The file's first syntax error.
    ///
    /// ```
    /// use debal_fees::{Options, Rules};
    /// let text = "[default]\nstrategy = static\nfee_ppm = 100\n";
    /// let mut no_files = |name: &str| Err(format!("no file {name}"));
    /// let rules = Rules::compile(text, "rules", &mut no_files, Options::default());
    /// assert!(rules.is_ok());
    /// ```
    pub fn compile(
        text: &str,
        file: &str,
        read: &mut ReadFile<'_>,
        options: Options,
    ) -> Result<Rules, Fault> {
        compile::compile(text, file, read, options)
    }

    /// The file's name in messages.
    pub fn file(&self) -> &str {
        &self.file
    }

    /// Whether any section uses a strategy, also in an included file.
    pub fn names(&self, strategy: Strategy) -> bool {
        self.sections.iter().any(|section| {
            let inner = section.included.as_ref().and_then(|included| included.as_ref().ok());
            section.strategy.as_ref().is_some_and(|named| named.strategy == Some(strategy))
                || inner.is_some_and(|inner| inner.names(strategy))
        })
    }

    /// Whether any section needs the fee history, also in an included file.
    pub fn learns(&self) -> bool {
        self.names(Strategy::RevenueMax)
            || self.sections.iter().any(|section| {
                let inner = section.included.as_ref().and_then(|included| included.as_ref().ok());
                section.setting(Property::LearningEnabled).is_some()
                    || inner.is_some_and(|inner| inner.learns())
            })
    }

    /// Whether any section, also of an included file, starts learning at market rates.
    pub(crate) fn has_market_start(&self) -> bool {
        self.sections.iter().filter(|section| section.enabled).any(|section| {
            let inner = section.included.as_ref().and_then(|included| included.as_ref().ok());
            let start = section.learning_start.as_ref().map(|setting| setting.start);
            start == Some(LearningStart::MarketRates)
                || inner.is_some_and(|inner| inner.has_market_start())
        })
    }

    /// The first place where an enabled section sets a property, also in an included file. A flag
    /// counts only where it is true.
    pub fn place_of(&self, property: Property) -> Option<&Place> {
        let counts = |setting: &&Setting| {
            property.kind() != Kind::Flag || number::flag(&setting.text) != Some(false)
        };
        self.sections.iter().filter(|section| section.enabled).find_map(|section| {
            let own = section.setting(property).filter(counts).map(|setting| &setting.place);
            own.or_else(|| section.included.as_ref()?.as_ref().ok()?.place_of(property))
        })
    }

    /// The errors for which no channel may be changed. These are thresholds that are not integers,
    /// on which charge-lnd would crash partway through a run.
    pub fn refusals(&self) -> &[Fault] {
        &self.refusals
    }

    pub(crate) fn section(&self, index: usize) -> Option<&Section> {
        self.sections.get(index)
    }
}

impl Section {
    /// The section's own value of a property.
    pub fn setting(&self, property: Property) -> Option<&Setting> {
        self.settings.get(property.number()).and_then(Option::as_ref)
    }
}
