//! Lists the members that are banned after a loss, and lifts a ban.

use crate::api::{ApiError, BanList};
use crate::v1::driver::DriverHandle;
use crate::v1::legs::Members;
use async_trait::async_trait;
use debal_htlc::LightningKey;
use debal_protocol::NodeId;
use serde_json::{Value, json};

/// The shortest prefix that names a peer: as short as the agent prints them.
const PREFIX_MIN: usize = 8;

/// A banned member and its Lightning node.
type Ban = (NodeId, Option<LightningKey>);

/// The bans, which the core keeps in its journal.
#[derive(Clone)]
pub(crate) struct Bans {
    pub(crate) driver: DriverHandle,
    pub(crate) members: Members,
}

#[async_trait]
impl BanList for Bans {
    async fn answer(&self, lift: Option<String>) -> Result<Value, ApiError> {
        let stopped = |error| ApiError::new("stopped", format!("{error}"));
        let banned = self.driver.look(|node, _| node.banned_peers().collect::<Vec<_>>());
        let banned = banned.await.map_err(stopped)?;
        let mut bans: Vec<Ban> = banned.into_iter().map(|it| (it, self.members.key(&it))).collect();
        let lifted = lift.map(|name| named(&bans, &name)).transpose()?;
        if let Some(ban @ (member, _)) = lifted {
            self.driver
                .change(move |node, _| node.set_banned(member, false))
                .await
                .map_err(stopped)?;
            tracing::info!(member = %member.short(), "the operator lifted a ban");
            bans.retain(|other| *other != ban);
        }
        let shown = |(member, node): Ban| json!({ "member": member.to_string(), "node": node });
        Ok(
            json!({ "bans": bans.into_iter().map(shown).collect::<Vec<_>>(), "lifted": lifted.map(shown) }),
        )
    }
}

/// The one ban whose member id or node key begins with `name`.
fn named(bans: &[Ban], name: &str) -> Result<Ban, ApiError> {
    let name = name.trim().to_ascii_lowercase();
    let matches = |(member, node): &&Ban| {
        let names = [Some(member.to_string()), node.map(|key| key.to_string())];
        name.len() >= PREFIX_MIN && names.iter().flatten().any(|it| it.starts_with(&name))
    };
    match bans.iter().filter(matches).collect::<Vec<_>>()[..] {
        [ban] => Ok(*ban),
        [] => Err(ApiError::new(
            "not_found",
            "no such ban; specify at least 8 characters of a member id or node key from `debal \
             bans`",
        )),
        _ => Err(ApiError::new(
            "invalid",
            "several banned peers match this prefix; use a longer one",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ban_is_named_by_an_unambiguous_prefix_of_either_key() {
        let first = (NodeId([0xab; 32]), Some(LightningKey([2; 33])));
        let bans = [first, (NodeId([2; 32]), None)];
        assert_eq!(named(&bans, " ABABABAB").ok(), Some(first));
        assert_eq!(named(&bans, &"02".repeat(33)).ok(), Some(first));
        assert!(["abab", "02020202", "cdcdcdcd"].iter().all(|name| named(&bans, name).is_err()));
    }
}
