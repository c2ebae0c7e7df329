//! `debal ring add`, `remove` and `decline`, which are requests to the running agent.

use super::bullets;
use crate::cli::args::Target;
use crate::cli::group::selection::Selection;
use crate::cli::group::{confirm, print_stderr};
use crate::cli::show::text;
use crate::cli::{CommandOutput, Failure, typed};
use debal_liquidity::status::RingAction;
use debal_rebalance::ring::ChangeOptions;
use debal_text::wrapped;
use debal_web::ControlRequest;

pub(super) fn run(
    target: &Target,
    action: RingAction,
    options: &ChangeOptions,
) -> Result<CommandOutput, Failure> {
    let mut ring = Selection::named(options.ring_name.clone());
    let request = |node: &str, dry_run| ControlRequest::ChangeRing {
        group: None,
        change: action,
        node: node.to_owned(),
        dry_run,
    };

    let mut node = options.node.clone();
    if action != RingAction::Decline {
        let dry_run = true;
        let preview = ring.ask(target, &request(&node, dry_run))?;
        let terms: Vec<String> = typed(&preview["terms"])?;
        print_stderr(&(wrapped(text(&preview, "heading"), 0) + &bullets(&terms)));

        if !options.yes && !confirm("Continue?")? {
            let decline = format!("debal ring decline {:.20}", text(&preview, "key"));
            let text = format!("nothing was changed. To refuse a proposal, run `{decline}`");
            return Err(Failure::failed(text));
        }

        // The node is removed by the key that the preview showed, because another node could take
        // its alias while the operator reads the terms.
        if action == RingAction::Remove {
            text(&preview, "key").clone_into(&mut node);
        }
    }

    let dry_run = false;
    let answer = ring.ask(target, &request(&node, dry_run))?;

    let mut shown = wrapped(&format!("{}.", text(&answer, "text")), 0);
    if let Some(value) = answer["manual_edit"]["value"].as_str() {
        let instruction = wrapped(&format!("{}:", text(&answer["manual_edit"], "text")), 0);
        shown += &format!("\n{instruction}{value}\n");
    }
    if let Some(command) = answer["proposal"]["join_command"].as_str() {
        let instruction = "Its operator joins with this command, before or after the others answer";
        shown += &format!("\n{instruction}:\n\n{command}\n");
    }
    Ok(CommandOutput::new(answer, shown))
}
