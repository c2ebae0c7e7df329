//! The part of an update that each pass needs: new payments and invoices, and their labels.

use super::{Result, Update};
use crate::books::Part;
use crate::node::Records;
use debal_fees_history::books::List;
use debal_liquidity::payback::TRIAL_S;
use debal_lnd::records::Held;
use std::collections::BTreeSet;

impl Update<'_> {
    /// Returns the HTLCs that the operator's hold invoices hold. It can be cancelled at any time.
    pub(crate) async fn payments(&mut self) -> Result<Vec<Held>> {
        match self.records {
            Records::Lnd(lnd) => {
                self.lnd_list(lnd, List::Payments).await?;
                self.set_mark(Part::Payments.mark(), self.now_s)?;
                let held = self.lnd_list(lnd, List::Invoices).await?;
                self.set_mark(Part::Invoices.mark(), self.now_s)?;
                Ok(held)
            }
            Records::Cln(cln) => {
                self.cln_payments(cln).await?;
                self.cln_labels().await?;
                Ok(Vec::new())
            }
        }
    }

    /// The bookkeeper has no labels, so each recent circular payment is looked up once.
    async fn cln_labels(&self) -> Result {
        let tables = self.tables()?;
        let recent = tables.rebalances_since(self.now_s.saturating_sub(TRIAL_S))?;
        let unlabelled = recent.into_iter().filter(|rebalance| rebalance.label.is_none());
        for hash in unlabelled.map(|rebalance| rebalance.entry.reference).collect::<BTreeSet<_>>() {
            tables.add_label(&hash, &self.node.payment_label(&hash).await?)?;
        }
        Ok(())
    }
}
