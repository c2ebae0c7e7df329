//! Caches the unexplained losses of the books, for the to-do list.

use super::LiquidityService;
use crate::books::Books;

impl LiquidityService {
    /// Reads the losses after an update of the books. This blocks while it reads them.
    pub(crate) fn update_loss(&self) {
        let books = Books::open(self.shared.context.store.directory.path());
        match books.and_then(|books| books.lasting_loss()) {
            Ok(loss) => _ = self.shared.loss.send_replace(loss),
            Err(error) => tracing::warn!(%error, "the to-do list lacks the check of the books"),
        }
    }
}
