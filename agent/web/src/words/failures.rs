//! Describes failed forwards and announced HTLC limits, for the commands.

use super::{counted, line, plain, sat, thousands};
use debal_liquidity::status::{ChannelStatus, FailedForwards, LimitStatus};
use std::cmp::Reverse;

fn week_before(failed: FailedForwards) -> Option<String> {
    Some(format!(", {} the week before", thousands(failed.previous_week?)))
}

/// The failed forwards of this week and the one before, and since when they are recorded.
pub fn counts(failed: Option<FailedForwards>) -> String {
    let Some(failed) = failed else { return "unknown; no failed forwards are recorded".to_owned() };
    let age = super::ring::age(Some(failed.since_unix_ms));

    format!(
        "{} for lack of balance in 7 days{}; recorded since {}",
        counted(failed.week, "forward"),
        week_before(failed).unwrap_or_default(),
        age.as_deref().unwrap_or("just now")
    )
}

/// One line for each channel on which forwards have failed, the worst first.
pub fn by_channel(channels: &[ChannelStatus]) -> Vec<String> {
    let mut failing: Vec<_> =
        channels.iter().filter_map(|channel| Some((channel, channel.failed_forwards?))).collect();
    failing.retain(|(_, failed)| failed.week > 0 || failed.previous_week > Some(0));
    failing.sort_by_key(|(_, failed)| Reverse((failed.week, failed.previous_week)));

    let describe = |(channel, failed): (&ChannelStatus, FailedForwards)| {
        let before = week_before(failed).unwrap_or_default();
        let name = plain(channel.peer_name());
        format!("{} ({name}): {}{before}", channel.channel, thousands(failed.week))
    };
    failing.into_iter().map(describe).collect()
}

/// A channel's limit and its reason.
pub fn limit(limit: &LimitStatus) -> String {
    let origin = if limit.max_htlc_msat < limit.ceiling_msat {
        format!(", lowered from your {}", sat(limit.ceiling_msat))
    } else {
        String::new()
    };
    format!("{}{origin}; {}", sat(limit.max_htlc_msat), line(&limit.reason))
}
