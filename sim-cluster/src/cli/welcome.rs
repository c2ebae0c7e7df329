//! The instructions that `sim-cluster up` prints once its group runs.

use super::remote::UP_DIRECTORY;
use crate::run::testbed::{AccessInfo, SpareAccess};
use debal_text::shell_word;
use std::path::Path;

pub(super) fn word(path: &Path) -> String {
    shell_word(&path.to_string_lossy()).into_owned()
}

/// A path as a shell word, relative to the working directory if it is below that.
fn short_word(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    word(path.strip_prefix(here).unwrap_or(path))
}

/// The name of this program as the user has typed it. The printed commands use its `debal`
/// subcommand, because `debal` itself may not be installed.
pub(super) fn program() -> String {
    word(Path::new(&std::env::args_os().next().unwrap_or_default()))
}

pub(super) fn text(access_info: &AccessInfo, live_page: Option<&str>, out: &Path) -> String {
    let program = program();
    let out = if out == Path::new(UP_DIRECTORY) {
        String::new()
    } else {
        format!(" --out {}", word(out))
    };
    let mut text = format!(
        "\nThe group is running, and customers are paying.\n\nLive page:\n  {}\n\n\
         Each member's data directory and dashboard:\n",
        live_page.unwrap_or("not available")
    );
    for member in &access_info.members {
        text += &format!(
            "{}: {}\n  {}\n",
            member.alias,
            short_word(&member.directory),
            member.dashboard
        );
    }
    let directory =
        access_info.members.first().map(|member| short_word(&member.directory)).unwrap_or_default();
    text += &format!(
        "A link works once. `sim-cluster link` and `debal web-link` print new ones.\n\n\
         Try these in another terminal, in this directory:\n  \
         {program} fault kill-leader{out}\n  \
         {program} fault fail-hop{out}\n  \
         {program} debal group plan --data-dir {directory}\n"
    );
    if let Some(SpareAccess { alias, config, invitation }) = &access_info.spare {
        text += &format!(
            "\nThe node of {alias} has no agent. To join it with the library's example:\n  \
             cargo run -p debal --example group -- {} {}\n",
            word(config),
            shell_word(invitation)
        );
    }
    text + "\nCtrl-C audits the nodes, writes a report and stops everything.\n"
}
