//! The requests that every agent answers, under their released names.

use crate::api::{ApiError, common};
use crate::config::NodeAccess;
use crate::fees::OwnNode;
use crate::node::NodeClient;
use debal_web::Door;
use debal_web::tell::Teller;
use serde_json::Value;
use std::path::PathBuf;
use std::sync::OnceLock;

pub use crate::api::common::{add, decide};
pub use crate::error::no_node as nobody;

/// Whose fees are changed.
pub enum FeesOf {
    /// The embedded ledger's.
    Ledger(OwnNode),
    /// A Lightning node's.
    Lightning(NodeAccess),
}

/// Takes a change of fees back.
pub async fn roll_back(fees: FeesOf, directory: PathBuf, id: i64) -> Result<Value, ApiError> {
    let connect = async move || match fees {
        FeesOf::Ledger(node) => Ok(Box::new(node) as _),
        FeesOf::Lightning(node) => NodeClient::new(node).fees().await,
    };
    common::roll_back(connect, &directory, id).await
}

/// Sends a test message everywhere.
pub async fn test_message(teller: &OnceLock<Teller>) -> Result<Value, ApiError> {
    common::test_message(teller.get()).await
}

/// A link that lets a browser in.
pub fn web_link(door: &OnceLock<Door>, at: Option<&str>) -> Result<Value, ApiError> {
    common::web_link(door.get(), at)
}
