//! An [`Outcome`] as the commands and the dashboard print it.

use super::{Course, GroupOutcome, Outcome};
use debal_types::NodeKey;
use std::collections::BTreeSet;

const UNLISTED: &str = "your public channels with nodes on none of your lists";

impl Outcome {
    /// One paragraph for each consequence, and none if nothing changes.
    pub(crate) fn lines(&self) -> Vec<String> {
        let changed = self.groups.iter().filter(|group| group.is_changed);
        let mut lines: Vec<String> = changed.map(course).collect();
        lines.extend(self.consequences_for_groups());

        let trusted = self.names(&self.trusted);
        lines
            .extend(trusted.map(|names| format!("Now trusted to borrow free of charge: {names}.")));
        lines.extend(
            self.names(&self.distrusted).map(|names| format!("No longer trusted: {names}.")),
        );
        lines
    }

    /// The part of [`Self::lines`] on the groups' names, this node's votes and its channels.
    pub(crate) fn consequences_for_groups(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for group in &self.groups {
            if let Some(earlier) = &group.earlier_name
                && !group.is_changed
                && *earlier != group.name
            {
                lines.push(format!("The group {earlier} will be named {}.", group.name));
            }
            lines.extend(self.votes(group));
            lines.extend(self.channels(group));
        }
        lines
    }

    /// The nodes' names, if there are any. A member can choose any alias, so each is followed by
    /// the beginning of its key.
    fn names(&self, nodes: &BTreeSet<NodeKey>) -> Option<String> {
        let name = |node: &NodeKey| match self.aliases.get(node).map(|alias| alias.trim()) {
            Some("") | None => format!("{:.20}", node.to_string()),
            Some(alias) => format!("{} ({:.8})", debal_text::visible(alias), node.to_string()),
        };
        (!nodes.is_empty()).then(|| nodes.iter().map(name).collect::<Vec<_>>().join(", "))
    }

    fn votes(&self, group: &GroupOutcome) -> Option<String> {
        let names = self.names(&group.votes)?;
        let voter = if group.is_guest { "Once it is a voter, this node" } else { "This node" };
        Some(format!(
            "{voter} votes to remove {names} from the group {}. Until a majority has voted, they \
             see all that the group sees.",
            group.name
        ))
    }

    fn channels(&self, group: &GroupOutcome) -> Option<String> {
        let label = &group.name;
        if group.course == Course::Withdrawn {
            return (group.takes_unlisted && (group.is_changed || group.gains_unlisted))
                .then(|| format!("No group sees {UNLISTED}, until this node rejoins {label}."));
        }

        let channels = match (self.names(&group.shown), group.gains_unlisted) {
            (Some(names), true) => format!("your channels with {names}, and all {UNLISTED}"),
            (Some(names), false) => format!("your channels with {names}"),
            (None, true) => UNLISTED.to_owned(),
            (None, false) => return None,
        };
        Some(format!("The group {label} will now see, and may move, the balances of {channels}."))
    }
}

fn course(group: &GroupOutcome) -> String {
    let label = &group.label;
    let earlier = group.earlier_name.as_ref().unwrap_or(label);
    match group.course {
        Course::Forms => {
            format!("The ring {label} will form a group, or join that of its nodes.")
        }
        Course::Continues if earlier == label => format!("The ring {label} keeps its group."),
        Course::Continues | Course::Adopts => format!(
            "The ring {label} takes over your present group {earlier}, and admits every listed \
             node to it as a voter."
        ),
        Course::WithoutList => format!(
            "No list continues the group {earlier}, so no vote is cast. This node stays in it, and \
             shows it the same channels, until you run `debal group leave --group {label}`."
        ),
        Course::Withdrawn => format!(
            "This node stays out of the ring {label} until you run `debal group rejoin --group \
             {label}`. Meanwhile it lends nothing there, and under the scope members it does not \
             pay to balance that ring. To leave for good, run `debal ring end {label}`."
        ),
        Course::Ends => {
            format!(
                "This node leaves the group \"{earlier}\", without a vote. It first pays the rebates \
                 that it owes; any that it cannot pay now stay owed."
            )
        }
    }
}
