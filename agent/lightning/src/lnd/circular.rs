//! The lnd methods that accounting needs to find the node's circular payments, whether DEBAL or
//! another tool made them.

use crate::lnd::payments::method::LOOKUP_INVOICE;
use crate::lnd::permission::Permission::InvoicesRead;
use crate::lnd::permission::Route::Get;
use crate::lnd::permission::{Method, read};
use crate::lnd::records::PAYMENTS;

static METHODS: [Method; 2] = [
    PAYMENTS,
    read(LOOKUP_INVOICE, Get("/v1/invoice/{r_hash_str}"), InvoicesRead, "tell who made a payment"),
];

/// The full gRPC names of these methods.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}
