//! The allow-list of the [`super::Payments`] client.
//!
//! These methods can spend the node's channel balances. Do not add a method that spends on chain,
//! opens or closes a channel, or lets the node choose a route.

use crate::cln::method::{
    AllowList, FEE_RATES, GET_INFO, Kind, LIST_PEER_CHANNELS, MIB, Method, read,
};

pub(crate) const SEND_PAY: &str = "sendpay";
pub(crate) const WAIT_SEND_PAY: &str = "waitsendpay";
pub(crate) const LIST_SEND_PAYS: &str = "listsendpays";
const LIST_HTLCS: &str = "listhtlcs";
pub(crate) const LIST_CONFIGS: &str = "listconfigs";
pub(crate) const SIGN_MESSAGE: &str = "signmessage";

/// The method names of one hold plugin.
#[derive(Clone, Copy)]
pub(crate) struct HolderMethods {
    pub(crate) hold: &'static str,
    pub(crate) claim: &'static str,
    pub(crate) give_back: &'static str,
    pub(crate) leg: &'static str,
    pub(crate) changes: &'static str,
}

pub(crate) const HOLDERS: [HolderMethods; 2] = [
    HolderMethods {
        hold: "debal1-hold",
        claim: "debal1-claim",
        give_back: "debal1-giveback",
        leg: "debal1-leg",
        changes: "debal1-changes",
    },
    HolderMethods {
        hold: "debal2-hold",
        claim: "debal2-claim",
        give_back: "debal2-giveback",
        leg: "debal2-leg",
        changes: "debal2-changes",
    },
];

const fn repeatable(name: &'static str) -> Method {
    Method { name, kind: Kind::Repeatable, limit_bytes: MIB, timeout_factor: 1 }
}

/// Every method of [`super::Payments`], in the order of a printed rune.
static METHODS: [Method; 19] = [
    read(GET_INFO, MIB, 1),
    read(LIST_PEER_CHANNELS, 128 * MIB, 4),
    read(LIST_CONFIGS, MIB, 1),
    Method { name: SEND_PAY, kind: Kind::Write, limit_bytes: MIB, timeout_factor: 1 },
    read(WAIT_SEND_PAY, MIB, 4),
    read(LIST_SEND_PAYS, 16 * MIB, 1),
    // This lists every HTLC that a channel has ever carried.
    read(LIST_HTLCS, 256 * MIB, 4),
    read(FEE_RATES, MIB, 1),
    read(SIGN_MESSAGE, MIB, 1),
    repeatable(HOLDERS[0].hold),
    repeatable(HOLDERS[0].claim),
    repeatable(HOLDERS[0].give_back),
    read(HOLDERS[0].leg, MIB, 1),
    read(HOLDERS[0].changes, MIB, 4),
    repeatable(HOLDERS[1].hold),
    repeatable(HOLDERS[1].claim),
    repeatable(HOLDERS[1].give_back),
    read(HOLDERS[1].leg, MIB, 1),
    read(HOLDERS[1].changes, MIB, 4),
];

pub(crate) const PAYMENTS: AllowList = AllowList(&METHODS);

/// Names of the methods a [`super::Payments`] may call.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cln::method::FEES;

    #[test]
    fn the_two_lists_share_reads_only() {
        let shared: Vec<&str> = allow_list().filter(|name| FEES.find(name).is_ok()).collect();
        assert_eq!(shared, [GET_INFO, LIST_PEER_CHANNELS, FEE_RATES]);
        for name in ["pay", "xpay", "close", "withdraw", "fundchannel", "setchannel"] {
            assert!(PAYMENTS.find(name).is_err(), "{name}");
        }
    }
}
