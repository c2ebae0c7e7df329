//! The RPC methods that the fee client may call, and the command that creates a rune (Core
//! Lightning's access token) for them. The fee client is the default client, which reads channels
//! and sets their fees.
//!
//! A client looks a method up in its allow-list before it sends anything. Do not add a method to
//! [`METHODS`] that can move funds, open or close a channel, or read a secret.

use crate::cln::error::{Error, Result};
use debal_text::printable;

/// The effect of a call, which decides whether it can be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The call changes nothing.
    Read,
    /// The call changes a policy, or pays. A lost response is ambiguous.
    Write,
    /// The call is idempotent, so the caller can repeat it after a lost response.
    Repeatable,
}

/// One method DEBAL may call.
#[derive(Debug)]
pub(crate) struct Method {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The size limit of the response.
    pub(crate) limit_bytes: usize,
    /// The method's timeout, as a multiple of the usual one.
    pub(crate) timeout_factor: u32,
}

pub(crate) const MIB: usize = 1 << 20;

pub(crate) const fn read(name: &'static str, limit_bytes: usize, timeout_factor: u32) -> Method {
    Method { name, kind: Kind::Read, limit_bytes, timeout_factor }
}

/// The methods of the fee client, in the order of the printed rune.
pub(crate) static METHODS: [Method; 8] = [
    read(GET_INFO, MIB, 1),
    read(LIST_PEER_CHANNELS, 128 * MIB, 4),
    read(LIST_FORWARDS, 64 * MIB, 4),
    read(LIST_CHANNELS, 64 * MIB, 2),
    read(LIST_NODES, MIB, 1),
    read(FEE_RATES, MIB, 1),
    read(LIST_INCOME, 64 * MIB, 4),
    Method { name: SET_CHANNEL, kind: Kind::Write, limit_bytes: MIB, timeout_factor: 1 },
];

pub(crate) const GET_INFO: &str = "getinfo";
pub(crate) const LIST_PEER_CHANNELS: &str = "listpeerchannels";
pub(crate) const LIST_FORWARDS: &str = "listforwards";
pub(crate) const LIST_CHANNELS: &str = "listchannels";
pub(crate) const LIST_NODES: &str = "listnodes";
pub(crate) const FEE_RATES: &str = "feerates";
pub(crate) const LIST_INCOME: &str = "bkpr-listincome";
pub(crate) const SET_CHANNEL: &str = "setchannel";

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

/// Names of every method on the allow-list.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

/// The command that creates a rune for exactly these methods. Access through the socket needs no
/// rune.
pub fn create_rune() -> String {
    let methods: Vec<String> = allow_list().map(|name| format!("\"method={name}\"")).collect();
    format!("lightning-cli createrune restrictions='[[{}]]'", methods.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_on_the_list_moves_money_and_one_method_writes() {
        let writes: Vec<&str> =
            METHODS.iter().filter(|m| m.kind == Kind::Write).map(|m| m.name).collect();
        assert_eq!(writes, [SET_CHANNEL]);
        for name in ["pay", "sendpay", "xpay", "close", "fundchannel", "withdraw", "getsecret"] {
            assert_eq!(FEES.find(name).unwrap_err(), Error::NotAllowed { method: name.to_owned() });
        }
        assert_eq!(
            create_rune(),
            "lightning-cli createrune restrictions='[[\"method=getinfo\",\
             \"method=listpeerchannels\",\"method=listforwards\",\"method=listchannels\",\
             \"method=listnodes\",\"method=feerates\",\"method=bkpr-listincome\",\
             \"method=setchannel\"]]'"
        );
    }
}
