//! Passes alerts about swaps on to the operator, and keeps swaps away from banned peers.

use crate::v1::driver::DriverHandle;
use crate::v1::legs::Members;
use debal_protocol::LockHash;
use debal_swap::{Error, Swapper};
use std::collections::BTreeSet;

/// An alert is acknowledged only once its ban is on disk, so a crash repeats it and loses nothing.
/// `reported` holds those that were raised and still wait for their ban.
pub(super) async fn report(
    swapper: &mut Swapper,
    members: &Members,
    driver: &DriverHandle,
    reported: &mut BTreeSet<LockHash>,
) -> Result<(), Error> {
    let mut outcome = Ok(());
    for alert in swapper.alerts() {
        let mut text = alert.to_string();
        if alert.cause.is_loss() {
            // A member that joined later is known only once it connects. Until then the swapper
            // refuses it because of the open alert.
            let Some(peer) = members.node(&alert.peer) else {
                if reported.insert(alert.hash) {
                    driver.alert(text);
                }
                continue;
            };
            if driver.change(move |node, _| node.set_banned(peer, true)).await.is_err() {
                break;
            }
            text += " The peer is banned; see `debal bans`.";
        }
        driver.alert(text);
        outcome = outcome.and(swapper.acknowledge(alert.hash));
    }
    if let Ok(banned) = driver.look(|node, _| node.banned_peers().collect::<Vec<_>>()).await {
        swapper.set_banned(banned.iter().filter_map(|peer| members.key(peer)));
    }
    outcome
}
