//! The commands that list, approve and decline proposals, and `debal test-message`.

use super::args::Target;
use super::show::{indented, text};
use super::{CommandOutput, Failure, client, typed};
use debal_liquidity::status::todo::{DISMISSED_DAYS, TodoItem, TodoKind};
use debal_liquidity::status::{Proposals, Status};
use debal_web::ControlRequest;
use debal_web::words::line;
use serde_json::Value;

/// The width of the column of proposal ids.
const ID_WIDTH: usize = 6;

/// Runs `debal approvals`, which lists the proposals in the words and order of the to-do list.
pub fn list(target: &Target) -> Result<CommandOutput, Failure> {
    let answer = client::ask(target, &ControlRequest::Approvals)?;
    let proposals: Proposals = typed(&answer)?;
    let status: Status = typed(&client::ask(target, &ControlRequest::Status)?)?;

    let mut out = String::new();
    for item in status.todo.iter().filter(|item| item.needs_approval()).chain(&status.observed) {
        out += &indented(ID_WIDTH, &item.id, &line(&item.title));
        if !item.detail.is_empty() {
            out += &indented(ID_WIDTH, "", &line(&item.detail));
        }
        if item.kind == TodoKind::FeeChange {
            out += &indented(ID_WIDTH, "", &line(&item.reason));
        }
    }

    let has_pending =
        !proposals.approvals.is_empty() || status.todo.iter().any(TodoItem::needs_approval);
    let has_observed_proposals = !proposals.would.is_empty();
    let next = if has_pending {
        "Decide with `debal approve ID` or `debal decline ID`.\n"
    } else if has_observed_proposals {
        "Observe mode: nothing is executed. `debal set mode suggest` lets you approve\n\
         each action, and `debal set mode act` runs unattended.\n"
    } else {
        "No approvals are pending. `debal why CHANNEL` explains a channel's state.\n"
    };
    out.push_str(next);
    Ok(CommandOutput::new(answer, out))
}

/// `debal approve` and `debal decline`.
pub fn decide(target: &Target, id: String, approve: bool) -> Result<CommandOutput, Failure> {
    let request =
        if approve { ControlRequest::Approve { id } } else { ControlRequest::Decline { id } };
    let answer = client::ask(target, &request)?;
    let title = line(answer["title"].as_str().unwrap_or(text(&answer, "what")));

    let outcome = match (answer["kind"].as_str(), approve) {
        _ if let Some(obstacle) = answer["waits"].as_str() => {
            format!(". It waits because {obstacle}")
        }
        (Some("rebates"), true) => ". `debal events` shows the payment".to_owned(),
        (Some("rebates"), false) => ". They are disputed".to_owned(),
        // The operator's script starts one swap for each id of a capacity warning.
        (Some("swap_retry"), true) => ". The warning is sent under a new id".to_owned(),
        (Some("fee"), true) => ". `debal events` shows when it is applied".to_owned(),
        (_, true) => {
            let price = line(text(&answer, "price"));
            format!(", which costs {price}. `debal events` shows the outcome")
        }
        (Some("advice"), false) => format!(". It is hidden for {DISMISSED_DAYS} days"),
        (_, false) => ". It is not suggested again for a day".to_owned(),
    };
    let label = if approve { "approved:" } else { "declined:" };
    let text = indented(label.len(), label, &format!("{title}{outcome}"));
    Ok(CommandOutput::new(answer, text))
}

pub(crate) fn test_message(target: &Target) -> Result<CommandOutput, Failure> {
    let answer = client::ask(target, &ControlRequest::TestMessage)?;
    let services = answer["sent"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let text = format!("sent by {}\n", services.collect::<Vec<_>>().join(", "));
    Ok(CommandOutput::new(answer, text))
}
