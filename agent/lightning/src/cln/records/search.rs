//! Searches the node's payments and invoices for a part of an invoice's text.

use super::{LIST_INVOICES, LIST_SEND_PAYS, Records};
use crate::cln::error::Result;
use serde::Deserialize;
use serde_json::json;

/// The number of records in a page. It keeps a page well below the size limit of a response, even
/// if each invoice has many route hints.
const PAGE_RECORDS: u32 = 2_000;

/// The list to search. The records of both lists can contain a BOLT 11 invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PaymentList {
    /// The parts of outgoing payments.
    Payments,
    /// The node's own invoices.
    Invoices,
}

/// The result of searching one page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Searched {
    /// Whether a record of the page has the text.
    pub is_found: bool,
    /// The index at which the next page starts; `None` at the end of the list.
    pub next: Option<u64>,
}

#[derive(Deserialize)]
struct Page {
    #[serde(alias = "invoices")]
    payments: Vec<Record>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Record {
    created_index: u64,
    bolt11: String,
}

impl Records {
    /// Searches the page from the index `start` for a BOLT 11 invoice that contains `text`.
    pub async fn search(&self, list: PaymentList, start: u64, text: &str) -> Result<Searched> {
        let method = match list {
            PaymentList::Payments => LIST_SEND_PAYS,
            PaymentList::Invoices => LIST_INVOICES,
        };
        let params = json!({ "index": "created", "start": start, "limit": PAGE_RECORDS });
        let Page { payments: records } = self.cln.call(method, params).await?;

        let last = records.iter().map(|record| record.created_index).max();
        Ok(Searched {
            is_found: records.iter().any(|record| record.bolt11.contains(text)),
            next: last.filter(|last| *last >= start).and_then(|last| last.checked_add(1)),
        })
    }
}
