//! The requests that every agent answers, under their released names.

use crate::api::{ApiError, common};
use crate::config::NodeAccess;
use crate::fees::OwnNode;
use crate::node::NodeClient;
use debal_keeper::ApprovalQueue;
use debal_web::Door;
use debal_web::tell::Teller;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::OnceLock;

pub use crate::api::common::decide;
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

/// Adds what is known of the Lightning node to a status that has the core's channels.
pub fn add(desk: &ApprovalQueue, status: &mut Value) {
    // The core follows the chain more closely than the last pass.
    let height = status["height"].as_u64();
    desk.tell(status, crate::clock::unix_ms() / 1_000);
    status["height"] = json!(height.max(status["height"].as_u64()));
    let seen = desk.channels();
    let Some(channels) = status["channels"].as_array_mut() else { return };
    let in_group = channels.len();
    for channel in seen {
        match channels
            .iter_mut()
            .take(in_group)
            .find(|known| known["channel"] == channel["channel"])
        {
            // The core's `peer_up` is about the peer's agent.
            Some(known) => {
                known["alias"] = channel["alias"].clone();
                known["active"] = channel["peer_up"].clone();
            }
            None => channels.push(channel),
        }
    }
}
