//! The methods with which the books find the node's payments to itself, by any tool.

use crate::lnd::payments::method::LOOKUP_INVOICE;
use crate::lnd::permission::Permission::InvoicesRead;
use crate::lnd::permission::Route::Get;
use crate::lnd::permission::{Method, read};
use crate::lnd::records::PAYMENTS;

static METHODS: [Method; 2] = [
    PAYMENTS,
    read(LOOKUP_INVOICE, Get("/v1/invoice/{r_hash_str}"), InvoicesRead, "tell who made a payment"),
];

/// Full names of the methods that this needs.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}
