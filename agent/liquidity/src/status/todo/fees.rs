//! The question whether an earlier agent has set the rates from which fees are now learned.

use super::{Rules, TodoItem, TodoKind};

impl Rules<'_> {
    pub(super) fn learning_start(&self) -> Option<TodoItem> {
        let title = "Did an earlier installation of DEBAL set your fee rates?";
        Some(TodoItem {
            dismissible: true,
            detail: self.findings.start_question.clone()?,
            ..TodoItem::new(TodoKind::LearningStart, "learning-start", title)
        })
    }
}
