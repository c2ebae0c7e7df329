//! Selects one of the node's groups: by `--group`, or by a question on a terminal.

use super::print_stderr;
use crate::cli::args::Target;
use crate::cli::{Failure, client, typed};
use crate::group::WHICH_GROUP;
use debal_liquidity::status::{GroupState, GroupStatus};
use debal_web::ControlRequest;
use serde_json::Value;
use std::fmt::Display;
use std::io::IsTerminal as _;

#[derive(Debug, Default, clap::Args)]
pub struct Selection {
    /// The ring or group, if this node has several; `debal group status` lists them.
    #[arg(long, alias = "ring", value_name = "NAME", global = true)]
    group: Option<String>,
}

impl Selection {
    pub(in crate::cli) const fn named(group: Option<String>) -> Self {
        Self { group }
    }

    pub(in crate::cli) const fn is_named(&self) -> bool {
        self.group.is_some()
    }

    /// The `--group` option with a leading space, to append to a suggested command. It is empty if
    /// no group is named.
    pub(super) fn option(&self) -> String {
        let option = |group| format!(" --group {}", debal_text::shell_word(group));
        self.group.as_deref().map(option).unwrap_or_default()
    }

    /// Sends a request. If the agent cannot tell which group is meant, the operator is asked.
    pub(in crate::cli) fn ask(
        &mut self,
        target: &Target,
        request: &ControlRequest,
    ) -> Result<Value, Failure> {
        match self.send(target, request) {
            Err(failure) if failure.kind == WHICH_GROUP && !self.is_named() => {
                self.choose(all_groups(target)?)?;
                self.send(target, request)
            }
            answer => answer,
        }
    }

    /// Selects the group once, before a command that sends several requests.
    pub(super) fn require(&mut self, target: &Target) -> Result<(), Failure> {
        if self.is_named() {
            return Ok(());
        }

        let groups = all_groups(target)?;
        // If the node has joined only one group, the agent selects it without being told.
        let joined = groups.iter().filter(|group| group.state != GroupState::Waiting);
        if joined.count() == 1 { Ok(()) } else { self.choose(groups) }
    }

    fn choose(&mut self, groups: Vec<GroupStatus>) -> Result<(), Failure> {
        let labels: Vec<String> = groups.into_iter().map(|group| group.label).collect();
        if labels.len() > 1 {
            self.group = Some(pick(&labels, "--group NAME")?.clone());
        }
        Ok(())
    }

    pub(in crate::cli) fn send(
        &self,
        target: &Target,
        request: &ControlRequest,
    ) -> Result<Value, Failure> {
        let mut request = request.clone();
        if let Some(group) = request.group_mut() {
            group.clone_from(&self.group);
        }
        client::ask(target, &request)
    }
}

pub(super) fn all_groups(target: &Target) -> Result<Vec<GroupStatus>, Failure> {
    groups_of(&client::ask(target, &ControlRequest::GroupStatus { group: None })?)
}

pub(in crate::cli) fn groups_of(answer: &Value) -> Result<Vec<GroupStatus>, Failure> {
    typed(&answer["groups"])
}

/// Asks for one of several names. Without a terminal it fails, and names `option`.
pub(in crate::cli) fn pick<'a, T: Display>(
    choices: &'a [T],
    option: &str,
) -> Result<&'a T, Failure> {
    let names = choices.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let mut answer = String::new();
    if std::io::stdin().is_terminal() {
        print_stderr(
            &(debal_text::wrapped(&format!("This node is in: {names}."), 2) + "Which one? "),
        );
        // An empty answer selects nothing.
        let _ = std::io::stdin().read_line(&mut answer);
    }

    choices.iter().find(|choice| choice.to_string() == answer.trim()).ok_or_else(|| {
        let text = format!("this node is in several groups ({names}); select one with {option}");
        crate::cli::failure_of_kind(WHICH_GROUP, text)
    })
}
