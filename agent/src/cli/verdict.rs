//! Formats a ring's verdict: the summary of its state, and of what the operator should do. `debal
//! status` and `debal group status` begin with it.

use crate::books::commands::folded;
use debal_liquidity::status::{RingState, RingVerdict};
use debal_text::{visible, wrapped};
use debal_web::words::ring::{headline, offer, results};

/// Formats the verdict, followed by an empty line.
pub(super) fn text(verdict: &RingVerdict) -> String {
    let mut text = wrapped(&headline(verdict), 2);
    if let Some(remedy) = &verdict.remedy {
        text += &action(remedy, verdict.command.as_deref());
    }
    if let Some(payment) = &verdict.payment {
        text += &action(&offer(payment), Some(&payment.command));
    }

    let week = verdict.week.iter().filter(|_| verdict.state != RingState::Forming);
    text.extend(week.flat_map(results).map(|line| wrapped(&line, 2)));
    text + "\n"
}

fn action(sentence: &str, command: Option<&str>) -> String {
    let sentence = visible(sentence);
    let Some(command) = command else { return wrapped(&format!("{sentence}."), 2) };

    // A command with a quoted path is not wrapped, because a line break inside the quotes would
    // become a part of the path.
    let command = if command.contains('\'') { format!("  {command}\n") } else { folded(command) };
    wrapped(&format!("{sentence}:"), 0) + &command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_path_is_never_folded() {
        let command = format!("debal ring balance '/{}ring.txt'", "my node/".repeat(12));
        assert!(action("Run", Some(&command)).contains(&command));
    }
}
