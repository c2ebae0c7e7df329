//! Warns if the nodes of the rings could use up lnd's limited slots for inbound connections from
//! peers without a channel.

use super::{Check, Finding, Severity};

pub(super) const SETTING: &str = "num-restricted-slots";
const DEFAULT_SLOTS: u32 = 100;

/// Returns a warning if the listed nodes would take three quarters of the slots or more, because
/// other nodes need slots too. Every listed node connects while its ring forms, and stays
/// connected.
pub(super) fn examine(listed_without_channel: usize, slots: Option<u32>) -> Option<Finding> {
    let slots = slots.unwrap_or(DEFAULT_SLOTS);
    let listed = u32::try_from(listed_without_channel).unwrap_or(u32::MAX);
    if listed == 0 || listed < slots - slots / 4 {
        return None;
    }

    let text = format!(
        "Your rings list {listed} nodes without a channel to this one. Their connections can fill \
         lnd's {slots} slots for such peers, which shuts out new partners"
    );
    let wanted = listed.saturating_add(listed.max(DEFAULT_SLOTS));
    let fix = format!("Set {SETTING}={wanted} in lnd.conf, and restart lnd");
    Some(Finding::new(Check::Settings, Severity::Warning, text, fix))
}
