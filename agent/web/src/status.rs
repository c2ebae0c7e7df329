//! Reads a source's status together with its to-do list.

use crate::source::{Answer, Ask, Source};
use debal_liquidity::status::todo::Findings;
use debal_liquidity::status::{Proposals, Status};
use serde::Deserialize;
use serde_json::{Value, json};

pub(crate) async fn ask(source: &dyn Source) -> Answer {
    let mut answer = source.ask(Ask::Status).await?;
    if lacks_todo(&answer) {
        add_todo(&mut answer, &source.ask(Ask::Approvals).await.unwrap_or_default());
    }
    Ok(answer)
}

/// Whether a node's status is that of version 1, of an older agent or of a program's own source.
#[must_use]
pub fn lacks_todo(answer: &Value) -> bool {
    answer.get("todo").is_none() && answer.get("channels").is_some()
}

/// Builds such a status's list by the agent's rules, as far as the released answers allow.
pub fn add_todo(answer: &mut Value, approvals: &Value) {
    let Ok(mut status) = Status::deserialize(&*answer) else { return };
    let proposals = Proposals::deserialize(approvals).unwrap_or_default();
    status.build_todo(&Findings { proposals, ..Findings::default() });
    // Such a source stores no dismissals.
    status.todo.retain(|item| !item.dismissible);
    answer["todo"] = json!(status.todo);
    answer["observed"] = json!(status.observed);
}
