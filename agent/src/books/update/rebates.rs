//! Finds out whether a node has ever been in a group, by looking for rebates among its payments and
//! invoices.
//!
//! That matters if the agent's own records are not available. The node's cycles then look like
//! forwards, and its rebates like payments, so its income cannot be computed.

use super::{Result, Update};
use crate::node::{REBATE_DESCRIPTION, Records};
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::history::books::{Cursor, List};
use debal_lightning::cln::Error;
use debal_lightning::cln::records::{PaymentList, Searched};

/// The mark (a named number in the fee history) that is set once a rebate has been seen.
pub(super) const HAS_REBATES: &str = "books_has_rebates";
/// The mark that is set if all of lnd's records up to the cursors were checked for rebates.
const LISTS_ARE_CHECKED: &str = "books_rebates_checked";

/// Whether an update of these books has seen a rebate.
pub(crate) fn has_rebates(history: &FeeHistory) -> Result<bool> {
    Ok(history.mark(HAS_REBATES)?.is_some())
}

impl Update<'_> {
    /// Makes sure that [`has_rebates`] covers all of the node's records once this update has run.
    pub(crate) async fn look_for_rebates(&self) -> Result {
        match self.records {
            // An update looks for rebates while it reads lnd's lists. So it is enough to reset the
            // cursors once, which makes it read the lists from the start.
            Records::Lnd(_) if self.mark(LISTS_ARE_CHECKED)?.is_some() => Ok(()),
            Records::Lnd(_) => {
                for list in [List::Payments, List::Invoices] {
                    self.tables().store_records(list, &[], Some(&Cursor::default()))?;
                }
                self.set_mark(LISTS_ARE_CHECKED, 1)
            }
            Records::Cln(cln) => {
                self.search(cln, PaymentList::Payments, "books_rebates_next_payment").await?;
                self.search(cln, PaymentList::Invoices, "books_rebates_next_invoice").await
            }
        }
    }

    /// Searches one of Core Lightning's lists, from the index that `mark` holds.
    async fn search(
        &self,
        cln: &debal_lightning::cln::records::Records,
        list: PaymentList,
        mark: &str,
    ) -> Result {
        while !has_rebates(&self.history)? {
            let start = self.mark(mark)?.unwrap_or(1);
            let Searched { is_found, next } =
                match cln.search(list, start, REBATE_DESCRIPTION).await {
                    Err(Error::Unimplemented { .. }) => break,
                    searched => searched?,
                };

            if is_found {
                self.set_mark(HAS_REBATES, 1)?;
            }
            let Some(next) = next else { break };
            self.set_mark(mark, next)?;
        }
        Ok(())
    }
}
