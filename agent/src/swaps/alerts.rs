//! Passes alerts about swaps on to the operator, and keeps swaps away from banned peers.

use crate::driver::DriverHandle;
use crate::legs::Members;
use debal_swap::{Error, Swapper};

/// An alert is acknowledged only once its ban is on disk, so a crash repeats it and loses nothing.
pub(super) async fn report(
    swapper: &mut Swapper,
    members: &Members,
    driver: &DriverHandle,
) -> Result<(), Error> {
    let mut outcome = Ok(());
    for alert in swapper.alerts() {
        let mut text = alert.to_string();
        if let Some(peer) = members.node(&alert.peer).filter(|_| alert.cause.is_loss()) {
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
