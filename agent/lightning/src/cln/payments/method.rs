//! The methods that payments need, and no others.
//!
//! They can spend. Nothing may be added that sends on chain, opens or closes a channel, or lets the
//! node choose a route.

use crate::cln::method::{
    AllowList, FEE_RATES, GET_INFO, Kind, LIST_PEER_CHANNELS, MIB, Method, read,
};

pub(crate) const SEND_PAY: &str = "sendpay";
pub(crate) const WAIT_SEND_PAY: &str = "waitsendpay";
pub(crate) const LIST_SEND_PAYS: &str = "listsendpays";
pub(crate) const LIST_HTLCS: &str = "listhtlcs";
pub(crate) const LIST_CONFIGS: &str = "listconfigs";
pub(crate) const SIGN_MESSAGE: &str = "signmessage";

/// The two holding programs' methods: hold, claim, give back, one leg, changes.
pub(crate) const HOLDERS: [[&str; 5]; 2] = [
    ["debal1-hold", "debal1-claim", "debal1-giveback", "debal1-leg", "debal1-changes"],
    ["debal2-hold", "debal2-claim", "debal2-giveback", "debal2-leg", "debal2-changes"],
];

const fn repeatable(name: &'static str) -> Method {
    Method { name, kind: Kind::Repeatable, limit_bytes: MIB, patience: 1 }
}

const ONE: [&str; 5] = HOLDERS[0];
const TWO: [&str; 5] = HOLDERS[1];

/// Every method of [`super::Payments`], in the order of a printed rune.
static METHODS: [Method; 19] = [
    read(GET_INFO, MIB, 1),
    read(LIST_PEER_CHANNELS, 128 * MIB, 4),
    read(LIST_CONFIGS, MIB, 1),
    Method { name: SEND_PAY, kind: Kind::Write, limit_bytes: MIB, patience: 1 },
    read(WAIT_SEND_PAY, MIB, 4),
    read(LIST_SEND_PAYS, 16 * MIB, 1),
    // All that a channel ever carried.
    read(LIST_HTLCS, 256 * MIB, 4),
    read(FEE_RATES, MIB, 1),
    read(SIGN_MESSAGE, MIB, 1),
    repeatable(ONE[0]),
    repeatable(ONE[1]),
    repeatable(ONE[2]),
    read(ONE[3], MIB, 1),
    read(ONE[4], MIB, 4),
    repeatable(TWO[0]),
    repeatable(TWO[1]),
    repeatable(TWO[2]),
    read(TWO[3], MIB, 1),
    read(TWO[4], MIB, 4),
];

/// The table as a list that the transport looks into.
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
