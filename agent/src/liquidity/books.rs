//! Receives the results of each update of the books (the agent's accounts), and caches them for the
//! status and the to-do list: force closes, unexplained losses and advice on idle channels.

use super::LiquidityService;
use super::warnings::Topic;
use crate::books::Books;
use crate::books::update::{Follower, PendingForceClose, Updated};
use crate::events::report;
use crate::node::Identity;
use debal_liquidity::status::ForceClose;
use debal_types::ChannelId;
use tokio::sync::Notify;

impl Follower for LiquidityService {
    fn books_due(&self) -> &Notify {
        &self.shared.books_due
    }

    fn books_updated(&self, updated: &Updated, identity: &Identity) {
        if let Some(pending) = &updated.force_closes {
            self.update_force_closes(pending);
        }
        self.update_loss();
        self.update_advice(updated, identity);
        self.shared.note_change();
    }

    fn books_failing(&self, error: Option<&str>) {
        let warning = |error| format!("The books are not being updated: {error}");
        self.shared.warnings.set(Topic::Books, error.map(warning));
    }
}

impl LiquidityService {
    fn update_loss(&self) {
        let books = Books::open(self.shared.context.store.directory.path());
        match books.and_then(|books| books.lasting_loss()) {
            Ok(loss) => _ = self.shared.loss.send_replace(loss),
            Err(error) => tracing::warn!(%error, "the to-do list lacks the check of the books"),
        }
    }

    /// Reports each force close that has begun while this agent runs.
    fn update_force_closes(&self, pending: &[PendingForceClose]) {
        let status = |close: &PendingForceClose| {
            let channel = close.id.map(ChannelId);
            ForceClose::new(channel, &close.peer, close.alias.as_deref(), close.locked_msat)
        };
        let closes: Vec<ForceClose> =
            pending.iter().filter(|it| it.is_certain).map(status).collect();
        // The first list after the start is only stored, because its closes may be old.
        let Some(known) = self.shared.force_closes.send_replace(Some(closes.clone())) else {
            return;
        };

        for close in closes {
            if !known.iter().any(|old| old.channel == close.channel && old.peer == close.peer) {
                report(&self.shared.context.feed, "channel_closing", close.text);
            }
        }
    }
}
