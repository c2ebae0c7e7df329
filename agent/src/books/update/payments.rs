//! Reads the records that each pass needs: new payments and invoices, and their labels.

use super::{Result, Update};
use crate::books::Part;
use crate::node::Records;
use debal_fees_manager::history::books::List;
use debal_lightning::cln::records::PendingPayment;
use debal_lightning::lnd::records::Held;
use debal_liquidity::payback::TRIAL_S;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// A pending payment to another node.
#[derive(Debug)]
pub(crate) struct InFlight {
    pub(crate) amount_msat: u64,
    pub(crate) created_s: u64,
    /// The pending HTLCs. Only lnd lists them.
    pub(crate) htlcs: Vec<Held>,
}

/// The operator's payments and receipts that are in flight.
#[derive(Debug, Default)]
pub(crate) struct Unsettled {
    /// The HTLCs that hold invoices have accepted.
    pub(crate) held: Vec<Held>,
    /// The outgoing payments, by hash.
    pub(crate) payments: BTreeMap<String, InFlight>,
}

impl Update<'_> {
    /// Stores the new payments and invoices, and returns those that are in flight. The future can
    /// be dropped at any time.
    pub(crate) async fn payments(&mut self, swap_providers: &[NodeKey]) -> Result<Unsettled> {
        match self.records {
            Records::Lnd(lnd) => {
                self.set_swap_providers(swap_providers).await?;
                let Unsettled { payments, .. } = self.lnd_list(lnd, List::Payments).await?;
                self.set_mark(Part::Payments.mark(), self.now_s)?;
                let Unsettled { held, .. } = self.lnd_list(lnd, List::Invoices).await?;
                self.set_mark(Part::Invoices.mark(), self.now_s)?;
                self.recent_swap_transactions(lnd).await?;
                Ok(Unsettled { held, payments })
            }
            Records::Cln(cln) => {
                self.cln_payments(cln).await?;
                self.cln_labels().await?;
                Ok(self.cln_unsettled(cln).await)
            }
        }
    }

    /// Reads the payments in flight. They serve only to reduce the amount of a remedy that the
    /// agent suggests. A failure to read them is therefore ignored, so that the pass still gets the
    /// settled payments.
    async fn cln_unsettled(&self, cln: &debal_lightning::cln::records::Records) -> Unsettled {
        let pending = cln.pending_payments(&self.identity.key).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "the payments in flight were not read");
            BTreeMap::new()
        });
        let in_flight = |(hash, PendingPayment { amount_msat, created_s })| {
            (hash, InFlight { amount_msat, created_s, htlcs: Vec::new() })
        };
        Unsettled { held: Vec::new(), payments: pending.into_iter().map(in_flight).collect() }
    }

    /// The bookkeeper has no labels, so each recent circular payment is looked up once.
    async fn cln_labels(&self) -> Result {
        let tables = self.tables();
        let recent = tables.rebalances_since(self.now_s.saturating_sub(TRIAL_S))?;
        let unlabelled = recent.into_iter().filter(|rebalance| rebalance.label.is_none());
        for hash in unlabelled.map(|rebalance| rebalance.entry.reference).collect::<BTreeSet<_>>() {
            tables.add_label(&hash, &self.node.payment_label(&hash).await?)?;
        }
        Ok(())
    }
}
