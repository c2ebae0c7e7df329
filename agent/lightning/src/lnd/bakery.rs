//! Bakes a macaroon, in a client that can do nothing else.

use crate::lnd::client::Lnd;
use crate::lnd::config::Config;
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::{Error, Result};
use crate::lnd::macaroon::Grant;
use crate::lnd::permission::Route::Post;
use crate::lnd::permission::{AllowList, Kind, Method, Permission, read};
use crate::lnd::proto::lnrpc;
use zeroize::Zeroizing;

const BAKE: &str = "/lnrpc.Lightning/BakeMacaroon";

/// The root key of DEBAL's macaroons. Deleting it revokes them all, and no others: lnd's own
/// macaroons have key 0. The manual names this number.
pub const ROOT_KEY_ID: u64 = 33_225;

// Baking needs `macaroon:generate`. `Permission` has no such variant, so `MacaroonRead` stands in
// for it. The call can be repeated, because lnd stores only the root key, and keeps it if it
// exists.
static METHODS: [Method; 1] = [Method {
    kind: Kind::Repeatable,
    ..read(BAKE, Post("/v1/macaroon"), Permission::MacaroonRead, "bake a macaroon")
}];

// These are not in `lightning.proto`, so they have no descriptors and cannot be sent over REST.
#[derive(prost::Message)]
struct BakeRequest {
    #[prost(message, repeated, tag = "1")]
    permissions: Vec<lnrpc::MacaroonPermission>,
    #[prost(uint64, tag = "2")]
    root_key_id: u64,
}

#[derive(prost::Message)]
struct BakeResponse {
    #[prost(string, tag = "1")]
    macaroon: String,
}

/// Whether a macaroon with these grants can bake others.
pub fn can_bake(grants: &[Grant]) -> bool {
    grants.iter().any(|grant| {
        matches!((&*grant.entity, &*grant.action), ("macaroon", "generate") | ("uri", BAKE))
    })
}

/// The `lncli` command with which the operator can bake a macaroon for `methods` by hand.
pub fn command<'a>(methods: impl IntoIterator<Item = &'a str>) -> String {
    let uris: String = methods.into_iter().map(|method| format!(" uri:{method}")).collect();
    format!("lncli bakemacaroon --save_to debal.macaroon --root_key_id={ROOT_KEY_ID}{uris}")
}

/// Has the node bake a macaroon that allows exactly `methods`, and returns the bytes of its file.
///
/// # Errors
/// [`Error::Invalid`] if the macaroon of `config` cannot bake.
pub async fn bake(config: Config, methods: &[&str]) -> Result<Zeroizing<Vec<u8>>> {
    if !can_bake(&config.macaroon.grants()?) {
        let text = "baking needs a macaroon with macaroon:generate, such as admin.macaroon";
        return Err(Error::Invalid(text.to_owned()));
    }
    if config.grpc.is_none() {
        return Err(Error::Invalid("baking needs the node's gRPC address".to_owned()));
    }

    let permission = |method: &&str| lnrpc::MacaroonPermission {
        entity: "uri".to_owned(),
        action: (*method).to_owned(),
    };
    let permissions = methods.iter().map(permission).collect();
    let request = BakeRequest { permissions, root_key_id: ROOT_KEY_ID };

    let lnd = Lnd::with_allow_list(Config { rest: None, ..config }, AllowList(&METHODS))?;
    let BakeResponse { macaroon } = lnd.call(BAKE, &request).await?;
    let bytes = hex::decode(&*Zeroizing::new(macaroon)).ok().filter(|bytes| !bytes.is_empty());
    bytes.map(Zeroizing::new).ok_or_else(|| ResponseParser(BAKE).invalid("no macaroon".to_owned()))
}
