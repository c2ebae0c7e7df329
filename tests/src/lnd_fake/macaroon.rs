//! Bakes macaroons in LND's format.
//!
//! The macaroons have no valid signature. The node keeps a list of them, and refuses any other.

/// The methods that fee management needs, which a least-privilege macaroon grants.
pub const LEAST_PRIVILEGE_METHODS: [&str; 14] = [
    "/lnrpc.Lightning/GetInfo",
    "/lnrpc.Lightning/ListChannels",
    "/lnrpc.Lightning/FeeReport",
    "/lnrpc.Lightning/GetChanInfo",
    "/lnrpc.Lightning/GetNodeInfo",
    "/lnrpc.Lightning/GetNetworkInfo",
    "/lnrpc.Lightning/DescribeGraph",
    "/lnrpc.Lightning/ForwardingHistory",
    "/lnrpc.Lightning/GetTransactions",
    "/lnrpc.Lightning/ClosedChannels",
    "/lnrpc.Lightning/UpdateChannelPolicy",
    "/routerrpc.Router/UpdateChanStatus",
    "/routerrpc.Router/SubscribeHtlcEvents",
    "/walletrpc.WalletKit/EstimateFee",
];

/// The permissions of `admin.macaroon`.
pub(crate) const ADMIN: &[(&str, &str)] = &[
    ("address", "read"),
    ("address", "write"),
    ("info", "read"),
    ("info", "write"),
    ("invoices", "read"),
    ("invoices", "write"),
    ("macaroon", "generate"),
    ("macaroon", "read"),
    ("macaroon", "write"),
    ("message", "read"),
    ("message", "write"),
    ("offchain", "read"),
    ("offchain", "write"),
    ("onchain", "read"),
    ("onchain", "write"),
    ("peers", "read"),
    ("peers", "write"),
    ("signer", "generate"),
    ("signer", "read"),
];

struct Macaroon {
    bytes: Vec<u8>,
    grants: Vec<(String, String)>,
    expired: bool,
}

/// All macaroons that have been baked.
#[derive(Default)]
pub(crate) struct Credentials(Vec<Macaroon>);

impl Credentials {
    pub(crate) fn bake(&mut self, grants: &[(&str, &str)]) -> Vec<u8> {
        let grants: Vec<(String, String)> =
            grants.iter().map(|(entity, action)| ((*entity).into(), (*action).into())).collect();
        let bytes = encode(self.0.len() as u8, &grants);
        self.0.push(Macaroon { bytes: bytes.clone(), grants, expired: false });
        bytes
    }

    pub(crate) fn expire(&mut self, bytes: &[u8]) {
        for macaroon in self.0.iter_mut().filter(|macaroon| macaroon.bytes == bytes) {
            macaroon.expired = true;
        }
    }

    /// Like LND, accepts a macaroon that grants either the coarse permission or the method by name.
    pub(crate) fn check(
        &self,
        bytes: &[u8],
        method: &str,
        permission: (&str, &str),
    ) -> Result<(), &'static str> {
        let macaroon = self.0.iter().find(|macaroon| macaroon.bytes == bytes);
        let macaroon =
            macaroon.ok_or("verification failed: signature mismatch after caveat verification")?;
        if macaroon.expired {
            return Err(
                "verification failed: caveat \"time-before 2024-01-01T00:00:00Z\" not satisfied: macaroon has expired",
            );
        }
        let allowed = macaroon.grants.iter().any(|grant| {
            let grant = (grant.0.as_str(), grant.1.as_str());
            grant == permission || grant == ("uri", method)
        });
        if allowed { Ok(()) } else { Err("permission denied") }
    }
}

/// Appends a tag, the length of the content as a varint, and the content.
fn push_field(bytes: &mut Vec<u8>, tag: u8, content: &[u8]) {
    bytes.push(tag);
    let mut length = content.len();
    while length >= 0x80 {
        bytes.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    bytes.extend_from_slice(content);
}

/// Encodes a macaroon in version 2 of the binary format. Its identifier lists the permissions.
fn encode(nonce: u8, grants: &[(String, String)]) -> Vec<u8> {
    let mut identifier = vec![3];
    push_field(&mut identifier, 0x0a, &[nonce; 16]);
    push_field(&mut identifier, 0x12, b"0");
    for (entity, action) in grants {
        let mut operation = Vec::new();
        push_field(&mut operation, 0x0a, entity.as_bytes());
        push_field(&mut operation, 0x12, action.as_bytes());
        push_field(&mut identifier, 0x1a, &operation);
    }
    let mut bytes = vec![2];
    push_field(&mut bytes, 1, b"lnd");
    push_field(&mut bytes, 2, &identifier);
    bytes.extend([0, 0]);
    push_field(&mut bytes, 6, &[nonce; 32]);
    bytes
}
