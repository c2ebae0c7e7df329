//! The allow-list of the [`super::Payments`] client.
//!
//! A macaroon for these methods can spend the node's channel balances. Do not add a method that
//! spends on chain, opens or closes a channel, or lets lnd choose a route.

use crate::lnd::permission::{
    AllowList, DESCRIBE_GRAPH, ESTIMATE_FEE, GET_CHAN_INFO, GET_INFO, GET_NODE_INFO, Kind,
    LIST_CHANNELS, MIB, Method, Permission, Route, large, read, write,
};

pub(crate) const LOOKUP_INVOICE: &str = "/lnrpc.Lightning/LookupInvoice";
pub(crate) const SIGN_MESSAGE: &str = "/lnrpc.Lightning/SignMessage";
pub(crate) const ADD_HOLD_INVOICE: &str = "/invoicesrpc.Invoices/AddHoldInvoice";
pub(crate) const SUBSCRIBE_INVOICE: &str = "/invoicesrpc.Invoices/SubscribeSingleInvoice";
pub(crate) const SETTLE_INVOICE: &str = "/invoicesrpc.Invoices/SettleInvoice";
pub(crate) const CANCEL_INVOICE: &str = "/invoicesrpc.Invoices/CancelInvoice";
pub(crate) const SEND_TO_ROUTE: &str = "/routerrpc.Router/SendToRouteV2";
pub(crate) const SEND_TO_ROUTE_METHOD: Method = Method {
    timeout_factor: UNTIL_ENDED,
    ..write(SEND_TO_ROUTE, "/v2/router/route/send", "send to a route")
};
pub(crate) const TRACK_PAYMENT: &str = "/routerrpc.Router/TrackPaymentV2";
pub(crate) const QUERY_MISSION_CONTROL: &str = "/routerrpc.Router/QueryMissionControl";
pub(crate) const DELETE_PAYMENT: &str = "/lnrpc.Lightning/DeletePayment";
pub(crate) const DELETE_INVOICE: &str = "/lnrpc.Lightning/DeleteCanceledInvoice";

/// A timeout factor that amounts to no timeout. `SendToRouteV2` responds only when the payment has
/// ended, and a payee may hold it for two weeks.
const UNTIL_ENDED: u32 = 100_000;

/// Describes an idempotent POST method that needs `invoices:write`.
pub(super) const fn repeatable(
    name: &'static str,
    path: &'static str,
    purpose: &'static str,
) -> Method {
    let method = write(name, path, purpose);
    Method { kind: Kind::Repeatable, permission: Permission::InvoicesWrite, ..method }
}

/// Describes an optional method that deletes old records. It is left out of the macaroon that DEBAL
/// bakes, because an older lnd refuses to bake a macaroon for a method that it lacks.
const fn cleanup(name: &'static str, path: &'static str, permission: Permission) -> Method {
    let method = read(name, Route::Delete(path), permission, "delete our failed attempts");
    Method { kind: Kind::Repeatable, baked: false, ..method }
}

use Permission::{InfoRead, InvoicesRead, MessageWrite, OffchainRead, OnchainRead};
use Route::{Get, Post};

/// Every method of [`super::Payments`], in the order of the printed `bakemacaroon` command.
static METHODS: [Method; 17] = [
    read(GET_INFO, Get("/v1/getinfo"), InfoRead, "node key, version, height"),
    large(read(LIST_CHANNELS, Get("/v1/channels"), OffchainRead, "channel balances"), 64 * MIB, 4),
    large(
        read(DESCRIBE_GRAPH, Get("/v1/graph"), InfoRead, "routes for circular payments"),
        128 * MIB,
        12,
    ),
    read(LOOKUP_INVOICE, Get("/v1/invoice/{r_hash_str}"), InvoicesRead, "look up a hold invoice"),
    repeatable(ADD_HOLD_INVOICE, "/v2/invoices/hodl", "add a hold invoice"),
    read(
        SUBSCRIBE_INVOICE,
        Get("/v2/invoices/subscribe/{r_hash}"),
        InvoicesRead,
        "subscribe to a hold invoice",
    ),
    repeatable(SETTLE_INVOICE, "/v2/invoices/settle", "settle a hold invoice"),
    repeatable(CANCEL_INVOICE, "/v2/invoices/cancel", "cancel a hold invoice"),
    SEND_TO_ROUTE_METHOD,
    read(TRACK_PAYMENT, Get("/v2/router/track/{payment_hash}"), OffchainRead, "track a payment"),
    read(
        ESTIMATE_FEE,
        Get("/v2/wallet/estimatefee/{conf_target}"),
        OnchainRead,
        "minimum HTLC amount",
    ),
    Method {
        kind: Kind::Repeatable,
        ..read(SIGN_MESSAGE, Post("/v1/signmessage"), MessageWrite, "sign with the node key")
    },
    large(
        read(QUERY_MISSION_CONTROL, Get("/v2/router/mc"), OffchainRead, "results of past payments"),
        32 * MIB,
        1,
    ),
    // The next two methods are not baked for this client. Only the agent calls them, and its
    // macaroon already has them for fee management.
    Method {
        baked: false,
        ..read(GET_CHAN_INFO, Get("/v1/graph/edge/{chan_id}"), InfoRead, "a channel's policies")
    },
    Method {
        baked: false,
        ..large(
            read(GET_NODE_INFO, Get("/v1/graph/node/{pub_key}"), InfoRead, "a node's channels"),
            64 * MIB,
            2,
        )
    },
    cleanup(DELETE_PAYMENT, "/v1/payment", Permission::OffchainWrite),
    cleanup(DELETE_INVOICE, "/v1/invoices", Permission::InvoicesWrite),
];

pub(crate) const PAYMENTS: AllowList = AllowList(&METHODS);

/// Full names of the methods a [`super::Payments`] needs, with what each is for.
pub fn allow_list() -> impl Iterator<Item = (&'static str, &'static str)> {
    METHODS.iter().filter(|method| method.baked).map(|method| (method.name, method.purpose))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lnd::json::Schema;
    use crate::lnd::permission::FEES;

    #[test]
    fn the_two_lists_share_reads_only_and_every_method_is_described() {
        for (name, _) in allow_list() {
            assert!(Schema::of(name).is_ok(), "{name}");
            let shared = FEES.find(name).is_ok();
            assert_eq!(
                shared,
                [GET_INFO, LIST_CHANNELS, DESCRIBE_GRAPH, ESTIMATE_FEE].contains(&name),
                "{name}"
            );
        }
        for name in crate::lnd::permission::allow_list().filter(|name| name.contains("Update")) {
            assert!(PAYMENTS.find(name).is_err(), "{name}");
        }
    }
}
