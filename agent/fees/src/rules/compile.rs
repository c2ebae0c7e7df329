//! Compiles the text of a rule file, and the files that it includes, into [`Rules`].

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{NamedStrategy, Options, Rules, Section, Setting};
use crate::criteria::{
    DEFINITIONS, Definition, Dialect, Files, Namespace, ReadFile, file_name, group_criteria,
};
use crate::fault::{Fault, Place};
use crate::ini::{self, Document, Entry, RawSection};
use crate::interpolate::resolve;
use crate::learning_start::{LearningStart, StartSetting};
use crate::limits::{INCLUDE_DEPTH_MAX, INCLUDES_MAX, LIST_FILE_MAX_BYTES, RULE_FILE_MAX_BYTES};
use crate::names::{Kind, Origin, Property, Strategy};
use crate::number;

const DEFAULT_PRIORITY: i128 = 100;

/// Compiles a rule file and all that it includes.
pub(super) fn compile(
    text: &str,
    file: &str,
    read: &mut ReadFile<'_>,
    options: Options,
) -> Result<Rules, Fault> {
    let mut compiler = Compiler {
        files: Files::new(read),
        options,
        in_progress: Vec::new(),
        compiled: BTreeMap::new(),
    };
    let mut rules = compiler.rules(text, file)?;
    rules.passed_over = compiler.files.passed_over();
    Ok(rules)
}

struct Compiler<'a> {
    files: Files<'a>,
    options: Options,
    /// The files that are being compiled, outermost first.
    in_progress: Vec<String>,
    /// The included files that have been compiled, by name.
    compiled: BTreeMap<String, Result<Arc<Rules>, Fault>>,
}

impl Compiler<'_> {
    fn rules(&mut self, text: &str, file: &str) -> Result<Rules, Fault> {
        let mut document = ini::parse(text, file)?;
        let blocks = document.sections.iter_mut().chain([&mut document.defaults]);
        blocks.flat_map(|block| &mut block.entries).for_each(|entry| self.restore_file_name(entry));
        let dialect = self.options.dialect.unwrap_or_else(|| detect_dialect(&document));

        self.in_progress.push(file.to_owned());
        let mut sections = Vec::with_capacity(document.sections.len());
        for block in &document.sections {
            sections.push(self.section(&document, block, dialect));
        }
        self.in_progress.pop();

        let mut order: Vec<usize> = Vec::new();
        let mut default = None;
        let mut refusals = Vec::new();
        for (index, section) in sections.iter().enumerate() {
            if !section.enabled {
                continue;
            }
            refusals.extend(threshold_errors(section));
            if &*section.name == "default" {
                default = Some(index);
            } else {
                order.push(index);
            }
        }

        let priority = |index: &usize| sections.get(*index).map(|section| section.priority);
        order.sort_by_key(priority);

        Ok(Rules {
            file: Arc::from(file),
            sections,
            order,
            default,
            refusals,
            document,
            passed_over: Vec::new(),
            held: Default::default(),
            splices: Default::default(),
        })
    }

    /// Restores text that looks like a comment, but is part of an existing file's name, as in
    /// `file://my list #1.txt`. charge-lnd has no inline comments, so such names work there.
    fn restore_file_name(&mut self, entry: &mut Entry) {
        let Entry { key, value, comments, .. } = entry;
        let mut real_comments = Vec::new();
        // Start at the end, so that an insertion does not shift the remaining offsets.
        while let Some(comment) = comments.pop() {
            let before = value.get(..comment.at).unwrap_or_default();
            let item = before.rsplit([',', '\n']).next().unwrap_or_default().trim_start();
            let name = file_name(item).or_else(|| (key == "config_file").then(|| item.to_owned()));

            // The name may end before any later comment character, or at the end of the line. The
            // longest name of an existing file wins.
            let ends = comment.text.match_indices(['#', ';']).map(|(at, _)| at).skip(1);
            let ends = ends.chain([comment.text.len()]).collect::<Vec<_>>();
            let name_suffix = name.filter(|name| !name.is_empty()).and_then(|name| {
                ends.into_iter().rev().find_map(|end| {
                    let suffix = comment.text.get(..end)?.trim_end();
                    self.files.get(&format!("{name}{suffix}"), LIST_FILE_MAX_BYTES).ok()?;
                    Some(suffix.to_owned())
                })
            });
            match name_suffix {
                Some(suffix) => value.insert_str(comment.at, &suffix),
                None => real_comments.push(comment),
            }
        }

        real_comments.reverse();
        *comments = real_comments;
    }

    fn section(&mut self, document: &Document, block: &RawSection, dialect: Dialect) -> Section {
        let value = |entry: &Entry| resolve(document, block, entry);
        let groups = group_criteria(document.entries(block), dialect, &value, &mut self.files);
        let mut section = Section {
            name: Arc::from(block.name.as_str()),
            place: block.place.clone(),
            groups,
            settings: vec![None; Property::COUNT],
            learning_start: None,
            strategy: None,
            is_final: false,
            enabled: true,
            priority: DEFAULT_PRIORITY,
            broken: None,
            included: None,
        };

        for entry in document.entries(block) {
            let text = match value(entry) {
                Ok(text) => text,
                Err(fault) => {
                    // charge-lnd expands every value of a matching section, even an unused one.
                    section.broken.get_or_insert(fault);
                    continue;
                }
            };
            if let Some(property) = Property::of(&entry.key) {
                section.set(property, text, &entry.value_place);
            } else if entry.key == LearningStart::KEY {
                match StartSetting::read(&text, &entry.value_place) {
                    Ok(setting) => section.learning_start = Some(setting),
                    Err(fault) => _ = section.broken.get_or_insert(fault),
                }
            }
        }

        section.read_control_keys();
        section.included = self.included(&section);
        section
    }

    /// Compiles the rule file that a section's `config_file` names.
    fn included(&mut self, section: &Section) -> Option<Result<Arc<Rules>, Fault>> {
        let setting = section.setting(Property::ConfigFile)?;
        let name = file_name(&setting.text).unwrap_or_else(|| setting.text.clone());
        if name.is_empty() {
            return None;
        }
        Some(self.include(&name, &setting.place))
    }

    fn include(&mut self, name: &str, place: &Place) -> Result<Arc<Rules>, Fault> {
        if self.in_progress.iter().any(|in_progress| in_progress == name) {
            let chain = format!("{} -> {name}", self.in_progress.join(" -> "));
            return Err(Fault::new(place, format!("{name} includes itself: {chain}")));
        }
        if self.in_progress.len() > INCLUDE_DEPTH_MAX || self.compiled.len() >= INCLUDES_MAX {
            return Err(Fault::new(place, format!("{name}: too many included files")));
        }
        if let Some(compiled) = self.compiled.get(name) {
            return compiled.clone();
        }

        let text = self.files.get(name, RULE_FILE_MAX_BYTES);
        let rules = match text {
            Ok(text) => self.rules(&text, name).map(Arc::new),
            Err(reason) => Err(Fault::new(place, format!("rule file {name}: {reason}"))),
        };
        // A failure in a nested include may depend on the chain of includes, so it is not cached.
        if self.in_progress.len() <= 1 || rules.is_ok() {
            self.compiled.insert(name.to_owned(), rules.clone());
        }
        rules
    }
}

impl Section {
    fn set(&mut self, property: Property, text: String, place: &Place) {
        let (integer, float) = match property.kind() {
            Kind::Integer => (number::integer(&text), None),
            Kind::Float => (None, number::float(&text)),
            Kind::Span => (number::seconds(&text), None),
            Kind::Flag | Kind::Text => (None, None),
        };
        if let Some(slot) = self.settings.get_mut(property.number()) {
            *slot = Some(Setting { text, integer, float, place: place.clone() });
        }
    }

    /// Reads the keys that control the section itself: `strategy`, `priority`, `final` and
    /// `enabled`.
    fn read_control_keys(&mut self) {
        let named = self.setting(Property::Strategy).filter(|setting| !setting.text.is_empty());
        let named = named.map(|setting| NamedStrategy {
            name: Arc::from(setting.text.as_str()),
            strategy: Strategy::of(&setting.text),
        });
        self.is_final = named.is_some();
        self.strategy = named;

        let priority = self.setting(Property::Priority);
        match priority.map(|setting| (setting.integer, setting.place.clone())) {
            None => {}
            Some((Some(priority), _)) => self.priority = priority,
            Some((None, place)) => self.mark_broken(&place, "priority is not an integer"),
        }

        let flag = |section: &Section, property: Property| {
            let setting = section.setting(property)?;
            Some((number::flag(&setting.text), setting.place.clone()))
        };
        match flag(self, Property::Final) {
            None => {}
            Some((Some(is_final), _)) => self.is_final = is_final,
            Some((None, place)) => self.mark_broken(&place, "final must be true or false"),
        }
        match flag(self, Property::Enabled) {
            None => {}
            Some((Some(enabled), _)) => self.enabled = enabled,
            Some((None, place)) => self.mark_broken(&place, "enabled must be true or false"),
        }
    }

    fn mark_broken(&mut self, place: &Place, message: &str) {
        self.broken.get_or_insert_with(|| Fault::new(place, message));
    }
}

/// The errors for a section's `min_fee_ppm_delta` and `min_inbound_fee_ppm_delta`, if they are not
/// integers. charge-lnd crashes on such values partway through a run, so we reject the file.
fn threshold_errors(section: &Section) -> impl Iterator<Item = Fault> {
    [Property::MinFeeDelta, Property::MinInboundFeeDelta].into_iter().filter_map(|property| {
        let setting = section.setting(property)?;
        let message =
            format!("'{}' is not a valid value for {}: an integer", setting.text, property.name());
        setting.integer.is_none().then(|| Fault::new(&setting.place, message))
    })
}

/// Detects whether a file is written for charge-lnd or for DEBAL. Four of DEBAL's keys are in
/// charge-lnd's namespaces, where charge-lnd rejects unknown keys. So these keys alone do not
/// select DEBAL's dialect: the file must also use another extension, or have the comment `#
/// dialect: debal`.
fn detect_dialect(document: &Document) -> Dialect {
    let mut entries =
        document.sections.iter().chain([&document.defaults]).flat_map(|block| &block.entries);
    if document.has_dialect_comment || entries.any(is_extension) {
        Dialect::Debal
    } else {
        Dialect::ChargeLnd
    }
}

/// Whether an entry selects DEBAL's dialect: by an inline comment, or by a namespace, property or
/// strategy that charge-lnd lacks.
fn is_extension(entry: &Entry) -> bool {
    let criterion = || {
        let (index, _) = Definition::of(&entry.key)?;
        DEFINITIONS.get(index).map(|definition| definition.namespace == Namespace::Superset)
    };
    let property = || Property::of(&entry.key).map(|found| found.origin() == Origin::Superset);
    let strategy = || match entry.key.as_str() {
        "strategy" => Strategy::of(&entry.value).map(|found| found.origin() == Origin::Superset),
        _ => None,
    };
    !entry.comments.is_empty() || [criterion(), property(), strategy()].contains(&Some(true))
}
