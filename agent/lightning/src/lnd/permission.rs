//! The methods that the fee client may call, and the macaroon permissions that cover them. The fee
//! client is the default client, which reads channels and sets their fees.
//!
//! Both transports look a method up in their client's allow-list before they send anything. Do not
//! add a method to [`METHODS`] that can move funds, open or close a channel, or read a secret.

use crate::lnd::error::{Error, Result};
use crate::lnd::macaroon::Grant;
use debal_text::printable;
use std::fmt;

/// One of lnd's coarse `entity:action` permissions, each of which covers many methods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Needs no macaroon.
    None,
    /// `info:read`.
    InfoRead,
    /// `offchain:read`.
    OffchainRead,
    /// `offchain:write`; note that it also allows payments, so grant single methods instead.
    OffchainWrite,
    /// `onchain:read`.
    OnchainRead,
    /// `macaroon:read`.
    MacaroonRead,
    /// `invoices:read`.
    InvoicesRead,
    /// `invoices:write`.
    InvoicesWrite,
    /// `message:write`.
    MessageWrite,
    /// `peers:read`.
    PeersRead,
}

impl Permission {
    /// Entity and action.
    const fn parts(self) -> (&'static str, &'static str) {
        match self {
            Self::None => ("", ""),
            Self::InfoRead => ("info", "read"),
            Self::OffchainRead => ("offchain", "read"),
            Self::OffchainWrite => ("offchain", "write"),
            Self::OnchainRead => ("onchain", "read"),
            Self::MacaroonRead => ("macaroon", "read"),
            Self::InvoicesRead => ("invoices", "read"),
            Self::InvoicesWrite => ("invoices", "write"),
            Self::MessageWrite => ("message", "write"),
            Self::PeersRead => ("peers", "read"),
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parts() {
            ("", _) => f.write_str("no permission"),
            (entity, action) => write!(f, "{entity}:{action}"),
        }
    }
}

/// The effect of a call, which decides whether it can be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The call changes nothing, and may be repeated on the other transport.
    Read,
    /// The call changes a policy or a status, or pays. A lost response is ambiguous.
    Write,
    /// The call is idempotent, so the caller can repeat it after a lost response.
    Repeatable,
}

/// A method's HTTP verb and path on the REST gateway.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Route {
    /// GET; `{field}` in the path is taken from the request, other fields become the query.
    Get(&'static str),
    /// POST with the request as body.
    Post(&'static str),
    /// DELETE; the fields become the query.
    Delete(&'static str),
}

/// One method DEBAL may call.
#[derive(Debug)]
pub(crate) struct Method {
    /// Full gRPC name with the leading slash.
    pub(crate) name: &'static str,
    pub(crate) route: Route,
    pub(crate) kind: Kind,
    /// The coarse permission that covers it.
    pub(crate) permission: Permission,
    /// The size limit of a protobuf response. That of a JSON response is a multiple of it.
    pub(crate) limit_bytes: usize,
    /// The method's timeout, as a multiple of the usual one.
    pub(crate) timeout_factor: u32,
    /// Whether the method is in the macaroon that DEBAL bakes.
    pub(crate) baked: bool,
    /// The purpose that is printed beside the method.
    pub(crate) purpose: &'static str,
    /// Whether the method uses the messages of `records.proto`, which have more fields.
    pub(crate) uses_records_proto: bool,
}

pub(crate) const MIB: usize = 1 << 20;

/// Describes a method that changes nothing, with the usual size limit and timeout.
pub(crate) const fn read(
    name: &'static str,
    route: Route,
    permission: Permission,
    purpose: &'static str,
) -> Method {
    Method {
        name,
        route,
        kind: Kind::Read,
        permission,
        limit_bytes: MIB,
        timeout_factor: 1,
        baked: true,
        purpose,
        uses_records_proto: false,
    }
}

pub(crate) const fn with_records_proto(method: Method) -> Method {
    Method { uses_records_proto: true, ..method }
}

/// Raises a method's size limit and timeout.
pub(crate) const fn large(method: Method, limit_bytes: usize, timeout_factor: u32) -> Method {
    Method { limit_bytes, timeout_factor, ..method }
}

/// Describes a POST method that needs `offchain:write`.
pub(crate) const fn write(name: &'static str, path: &'static str, purpose: &'static str) -> Method {
    let method = read(name, Route::Post(path), Permission::OffchainWrite, purpose);
    Method { kind: Kind::Write, ..method }
}

/// Leaves a method out of the macaroon that DEBAL bakes.
const fn unbaked(method: Method) -> Method {
    Method { baked: false, ..method }
}

use Permission::{InfoRead, MacaroonRead, OffchainRead, OnchainRead};
use Route::{Get, Post};

/// The methods of the fee client, in the order in which they are printed.
pub(crate) static METHODS: [Method; 16] = [
    read(GET_INFO, Get("/v1/getinfo"), InfoRead, "node key, version, height"),
    with_records_proto(large(
        read(LIST_CHANNELS, Get("/v1/channels"), OffchainRead, "balances and limits of channels"),
        64 * MIB,
        4,
    )),
    large(read(FEE_REPORT, Get("/v1/fees"), OffchainRead, "this node's fee policies"), 32 * MIB, 2),
    read(GET_CHAN_INFO, Get("/v1/graph/edge/{chan_id}"), InfoRead, "both policies of a channel"),
    large(
        read(GET_NODE_INFO, Get("/v1/graph/node/{pub_key}"), InfoRead, "a peer's alias and fees"),
        64 * MIB,
        2,
    ),
    read(GET_NETWORK_INFO, Get("/v1/graph/info"), InfoRead, "size of the network"),
    large(
        read(DESCRIBE_GRAPH, Get("/v1/graph"), InfoRead, "alternatives and competitors' fees"),
        128 * MIB,
        12,
    ),
    large(
        read(FORWARDING_HISTORY, Post("/v1/switch"), OffchainRead, "activity and revenue"),
        64 * MIB,
        4,
    ),
    with_records_proto(large(
        read(GET_TRANSACTIONS, Get("/v1/transactions"), OnchainRead, "channel opening costs"),
        64 * MIB,
        4,
    )),
    with_records_proto(large(
        read(CLOSED_CHANNELS, Get("/v1/channels/closed"), OffchainRead, "list closed channels"),
        64 * MIB,
        4,
    )),
    write(UPDATE_CHANNEL_POLICY, "/v1/chanpolicy", "set fees and limits of a channel"),
    write(UPDATE_CHAN_STATUS, "/v2/router/updatechanstatus", "disable and enable a channel"),
    read(SUBSCRIBE_HTLC_EVENTS, Get("/v2/router/htlcevents"), OffchainRead, "failed forwards"),
    read(ESTIMATE_FEE, Get("/v2/wallet/estimatefee/{conf_target}"), OnchainRead, "on-chain fees"),
    unbaked(read(GET_STATE, Get("/v1/state"), Permission::None, "node state")),
    unbaked(read(
        CHECK_PERMISSIONS,
        Post("/v1/macaroon/checkpermissions"),
        MacaroonRead,
        "check the macaroon's permissions",
    )),
];

pub(crate) const GET_INFO: &str = "/lnrpc.Lightning/GetInfo";
pub(crate) const LIST_CHANNELS: &str = "/lnrpc.Lightning/ListChannels";
pub(crate) const FEE_REPORT: &str = "/lnrpc.Lightning/FeeReport";
pub(crate) const GET_CHAN_INFO: &str = "/lnrpc.Lightning/GetChanInfo";
pub(crate) const GET_NODE_INFO: &str = "/lnrpc.Lightning/GetNodeInfo";
pub(crate) const GET_NETWORK_INFO: &str = "/lnrpc.Lightning/GetNetworkInfo";
pub(crate) const DESCRIBE_GRAPH: &str = "/lnrpc.Lightning/DescribeGraph";
pub(crate) const FORWARDING_HISTORY: &str = "/lnrpc.Lightning/ForwardingHistory";
pub(crate) const GET_TRANSACTIONS: &str = "/lnrpc.Lightning/GetTransactions";
pub(crate) const CLOSED_CHANNELS: &str = "/lnrpc.Lightning/ClosedChannels";
pub(crate) const UPDATE_CHANNEL_POLICY: &str = "/lnrpc.Lightning/UpdateChannelPolicy";
pub(crate) const UPDATE_CHAN_STATUS: &str = "/routerrpc.Router/UpdateChanStatus";
pub(crate) const SUBSCRIBE_HTLC_EVENTS: &str = "/routerrpc.Router/SubscribeHtlcEvents";
pub(crate) const ESTIMATE_FEE: &str = "/walletrpc.WalletKit/EstimateFee";
pub(crate) const GET_STATE: &str = "/lnrpc.State/GetState";
pub(crate) const CHECK_PERMISSIONS: &str = "/lnrpc.Lightning/CheckMacaroonPermissions";

/// The methods that one kind of client may call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AllowList(pub(crate) &'static [Method]);

/// The allow-list of the client that reads and sets fees.
pub(crate) const FEES: AllowList = AllowList(&METHODS);

impl AllowList {
    /// Looks up a method, and fails with [`Error::NotAllowed`] if it is not on the list.
    pub(crate) fn find(self, name: &str) -> Result<&'static Method> {
        let found = self.0.iter().find(|method| method.name == name);
        found.ok_or_else(|| Error::NotAllowed { method: printable(name, 200) })
    }
}

/// Full names of every method on the allow-list.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

/// The output of `debal fees permissions`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permissions {
    /// The `lncli` command that bakes the macaroon.
    pub bake_macaroon: String,
    /// Each method's full name and purpose, in the order of that command.
    pub methods: Vec<(&'static str, &'static str)>,
}

/// The minimal permissions for fee management. They name single methods, so they allow no payment.
pub fn permissions() -> Permissions {
    let baked: Vec<&Method> = METHODS.iter().filter(|method| method.baked).collect();
    Permissions {
        bake_macaroon: crate::lnd::bakery::command(baked.iter().map(|method| method.name)),
        methods: baked.iter().map(|method| (method.name, method.purpose)).collect(),
    }
}

/// The differences between a macaroon's grants and the needed ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audit {
    /// Methods DEBAL uses that the macaroon does not cover.
    pub missing: Vec<&'static str>,
    /// The grants beyond the allow-list, as `entity:action`.
    pub excess: Vec<String>,
}

/// Whether the grants allow a method of any of this crate's clients, by name or by permission.
pub fn covers(grants: &[Grant], name: &str) -> bool {
    use crate::lnd::payments::{method::PAYMENTS, rebates::REBATES};
    let lists = [FEES, PAYMENTS, REBATES, crate::lnd::peers::PEERS, crate::lnd::records::RECORDS];
    let listed = lists.into_iter().find_map(|list| list.find(name).ok());

    // A method that is on none of these lists concerns the on-chain wallet, and a macaroon that may
    // spend on chain covers it.
    let (entity, action) = match listed {
        Some(method) if method.name == crate::lnd::peers::CONNECT => ("peers", "write"),
        Some(method) => method.permission.parts(),
        None => ("onchain", "write"),
    };
    grants.iter().any(|grant| {
        (grant.entity == "uri" && grant.action == name)
            || (grant.entity == entity && grant.action == action)
    })
}

/// Compares a macaroon's grants with `METHODS`. A coarse grant is reported as excess even where it
/// covers a needed method, because it covers others too (`offchain:write` can pay).
pub fn audit(grants: &[Grant]) -> Audit {
    let needed = || METHODS.iter().filter(|method| method.baked);
    let harmless = |grant: &Grant| {
        grant.entity == "uri" && METHODS.iter().any(|method| method.name == grant.action)
    };
    Audit {
        missing: needed().map(|method| method.name).filter(|name| !covers(grants, name)).collect(),
        excess: grants.iter().filter(|grant| !harmless(grant)).map(Grant::to_string).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bake_line_names_fourteen_methods_and_none_that_pays() {
        let printed = permissions();
        assert_eq!(printed.methods.len(), 14);
        assert_eq!(printed.bake_macaroon.matches("uri:/").count(), 14);
        for word in ["Send", "Pay", "Open", "Close ", "Bake", "offchain", "NewAddress"] {
            assert!(!printed.bake_macaroon.contains(word), "{word}");
        }
    }

    #[test]
    fn coarse_grants_are_excess_and_exact_ones_are_not() {
        let exact: Vec<Grant> = permissions()
            .methods
            .iter()
            .map(|(name, _)| Grant { entity: "uri".into(), action: (*name).into() })
            .collect();
        assert_eq!(audit(&exact), Audit::default());
        let admin = [
            Grant { entity: "offchain".into(), action: "read".into() },
            Grant { entity: "offchain".into(), action: "write".into() },
        ];
        let found = audit(&admin);
        assert_eq!(found.excess, ["offchain:read", "offchain:write"]);
        assert!(found.missing.contains(&GET_INFO) && !found.missing.contains(&LIST_CHANNELS));
    }

    #[test]
    fn what_is_not_in_the_table_is_not_allowed() {
        assert!(FEES.find(UPDATE_CHANNEL_POLICY).is_ok());
        for name in ["/lnrpc.Lightning/SendPaymentSync", "", "GetInfo", "/lnrpc.Lightning/GetInfo/"]
        {
            assert!(matches!(FEES.find(name), Err(Error::NotAllowed { .. })), "{name}");
        }
    }
}
