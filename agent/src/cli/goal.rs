//! The notes for an operator who chooses the goal `balance`.

use super::args::Target;
use super::{client, typed};
use crate::config::{AgentConfig, LiquidityConfig};
use debal_liquidity::status::{ChannelStatus, Status};
use debal_liquidity::{GoalScope, Policy, thousands};
use debal_web::ControlRequest;
use debal_web::words::plain;

/// The maximum number of peers that a note names.
const NAMED: usize = 5;

const TRUST_NOTE: &str = "Changing the goal to balance lets your group's present members borrow \
                          free of charge; `debal group trust` lists them. Later ones need your \
                          confirmation";

const LIST_NOTE: &str = "The goal balance lets the listed nodes of all rings borrow free of charge";

pub(super) fn notes(config: &AgentConfig, liquidity: &LiquidityConfig) -> Vec<String> {
    let trust_note = if liquidity.rings.is_empty() { TRUST_NOTE } else { LIST_NOTE };
    let mut notes = vec![trust_note.to_owned()];
    // `keeping` returns the liquidity manager's settings, such as its mode.
    let policy = liquidity.policy(&liquidity.keeping(config));
    if policy.goal_scope == GoalScope::All {
        let target = Target { data_dir: Some(config.data_dir.clone()), ..Target::default() };
        // Without a running agent, the note has no figures.
        let status =
            client::ask(&target, &ControlRequest::Status).and_then(|answer| typed(&answer));
        notes.push(purchase_note(&status.unwrap_or_default(), &policy));
    }
    notes
}

/// The channels with non-members that the goal would refill now.
fn outside_requests<'a>(status: &'a Status, policy: &Policy) -> Vec<&'a ChannelStatus> {
    let members = || status.groups.iter().flat_map(|group| &group.members);
    let would_buy = |channel: &&ChannelStatus| {
        let Ok(peer) = channel.peer.parse() else { return false };
        let settings = policy.settings.channel(channel.channel.0, &peer);
        let theta_sat = policy.thresholds.theta_sat(channel.capacity_msat / 1_000);

        channel.local_msat.saturating_add(channel.locked_msat) / 1_000 < theta_sat
            && settings.check_target(channel.channel.0, status.height.unwrap_or(0)).is_ok()
            && members().all(|member| member.key != channel.peer)
    };
    status.channels.iter().filter(would_buy).collect()
}

fn purchase_note(status: &Status, policy: &Policy) -> String {
    let channels = outside_requests(status, policy);
    let deficit_msat =
        |channel: &&ChannelStatus| channel.target_msat.saturating_sub(channel.local_msat);
    let name = |channel: &&ChannelStatus| {
        channel.alias.as_deref().map_or_else(|| channel.channel.to_string(), plain)
    };

    let mut note = "This goal pays to refill every channel below policy.theta, even one that has \
                    never sold, up to the budget and the payback limit."
        .to_owned();
    if !channels.is_empty() {
        let sat = thousands(channels.iter().map(deficit_msat).fold(0, u64::saturating_add) / 1_000);
        let mut names: Vec<String> = channels.iter().take(NAMED).map(name).collect();
        if channels.len() > NAMED {
            names.push(format!("{} more", channels.len() - NAMED));
        }
        note += &format!(" It would now buy {sat} sat with non-members: {}.", names.join(", "));
    }
    note + &format!(
        " `debal set {} members` leaves the channels with non-members to rebalancing.policy",
        GoalScope::KEY
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_rebalance::manager::Terms;
    use serde_json::json;

    #[test]
    fn the_note_sums_up_the_depleted_channels_with_non_members() {
        let key = |number: u8| format!("02{number:064}");
        let channel = |number: u8, local_sat: u64| {
            json!({ "channel": format!("1x1x{number}"), "peer": key(number),
                "alias": format!("peer{number}"), "capacity_msat": 5_000_000_000_u64,
                "local_msat": local_sat * 1_000, "target_msat": 2_500_000_000_u64 })
        };
        let channels = [channel(1, 0), channel(2, 500_000), channel(3, 1_000_000), channel(4, 0)];
        let status =
            json!({ "channels": channels, "groups": [{ "members": [{ "key": key(4) }] }] });

        let note = purchase_note(&typed(&status).ok().unwrap(), &Terms::default_policy());
        assert!(note.contains("buy 4,500,000 sat with non-members: peer1, peer2."), "{note}");
        assert!(note.contains("`debal set rebalancing.goal_scope members`"), "{note}");
    }
}
