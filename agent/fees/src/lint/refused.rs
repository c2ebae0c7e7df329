//! Finds the updates that a recorded node would reject.

use debal_types::ChannelId;
use std::collections::BTreeMap;

use super::{Findings, Severity};
use crate::answer::would_refuse;
use crate::decision::Decision;
use crate::fault::{Fault, Place};
use crate::rules::Rules;
use crate::state::NodeState;

/// Reports each reason for a rejection once, with the number of channels that it affects. Positions
/// in the rule file that already have an error are skipped.
pub(super) fn lint(
    rules: &Rules,
    state: &NodeState,
    decisions: &[Decision],
    findings: &mut Findings,
) {
    // The first channel and the number of channels, by position and reason.
    let mut reasons: BTreeMap<(Place, String), (u64, usize)> = BTreeMap::new();
    for (decision, channel) in decisions.iter().zip(&state.channels) {
        let Some(update) = &decision.update else { continue };
        let Some(refused) = would_refuse(update, channel, &state.node) else { continue };
        let section = decision.trace.chosen.and_then(|index| rules.section(index));
        let Some(section) = section else { continue };
        let set = refused.property.and_then(|property| section.setting(property));
        let place = set.map_or(&section.place, |setting| &setting.place);
        let (_, count) =
            reasons.entry((place.clone(), refused.why)).or_insert((channel.chan_id, 0));
        *count += 1;
    }

    for ((place, why), (first, count)) in reasons {
        let known = |finding: &super::Finding| {
            finding.severity == Severity::Error && finding.fault.place == place
        };
        if findings.0.iter().any(known) {
            continue;
        }
        let others = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
        let message = format!("the node would reject this for {}{others}: {why}", ChannelId(first));
        findings.error(Fault::new(&place, message));
    }
}
