//! Formats numbers and events as text, for the page, the terminal and notifications.
//!
//! Aliases come from other nodes, so control characters are removed from them.

pub mod failures;
mod group;
pub mod ring;

pub(crate) use debal_liquidity::thousands;
pub use group::{group_lines, group_summary};

use debal_liquidity::capacity::OwnFlows;
use debal_liquidity::status::{ChannelStatus, Forecast};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

const MAX_NAME_CHARS: usize = 40;
const MAX_LINE_CHARS: usize = 400;

/// A number with its noun, as in `1 cycle` and `2 cycles`.
pub fn counted(number: u64, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}

/// The severity of an event.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Weight {
    /// A routine event.
    Info,
    /// Funds have moved, or a decision was made.
    #[default]
    Notice,
    /// A problem that needs attention.
    Warning,
    /// Funds are at risk, or the operator has to act.
    Alarm,
}

impl Weight {
    /// The name that the configuration and JSON use.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Alarm => "alarm",
        }
    }
}

/// An event or a condition, described for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// The severity.
    pub weight: Weight,
    /// The description, on one line.
    pub text: String,
}

/// The aliases of nodes, by their keys.
#[derive(Clone, Debug, Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    /// Collects the aliases of the peers and group members in a status.
    #[must_use]
    pub fn of(status: &Value) -> Self {
        let channels = status["channels"].as_array().into_iter().flatten();
        let known = channels.filter_map(|channel| {
            let name = plain(channel["alias"].as_str()?);
            Some((channel["peer"].as_str()?.to_owned(), name)).filter(|(_, name)| !name.is_empty())
        });
        let mut names: BTreeMap<String, String> = known.collect();

        let groups = status["groups"].as_array().into_iter().flatten().chain([&status["group"]]);
        for member in groups.filter_map(|group| group["members"].as_array()).flatten() {
            let alias = member["alias"].as_str().map(plain).unwrap_or_default();
            let name = if member["me"] == true { "this node".to_owned() } else { alias };
            if !name.is_empty() {
                // Elections name a member by its agent's identity, cycles by its node's key.
                let ids = ["identity", "key"].into_iter().filter_map(|id| member[id].as_str());
                names.extend(ids.map(|id| (id.to_owned(), name.clone())));
            }
        }
        if let Some(own) = status["node"].as_str() {
            names.insert(own.to_owned(), "this node".to_owned());
        }
        Self(names)
    }

    /// A node's alias, or else its shortened key.
    pub fn name(&self, node: &str) -> String {
        self.0.get(node).cloned().unwrap_or_else(|| short(node))
    }
}

/// Truncates a name, and removes the characters that control a terminal or the text's direction.
pub fn plain(name: &str) -> String {
    clean(name, MAX_NAME_CHARS)
}

/// Cleans a sentence as [`plain`] cleans a name, with a higher length limit.
pub fn line(text: &str) -> String {
    clean(text, MAX_LINE_CHARS)
}

fn clean(text: &str, max_chars: usize) -> String {
    debal_text::printable(text, max_chars).trim().to_owned()
}

/// Shortens a key to its first eight and last four digits.
pub fn short(hex: &str) -> String {
    match (hex.get(..8), hex.get(hex.len().saturating_sub(4)..)) {
        (Some(head), Some(tail)) if hex.len() > 16 => format!("{head}…{tail}"),
        _ => plain(hex),
    }
}

/// Formats an amount in sat, or in msat if it is below one sat.
pub fn sat(msat: u64) -> String {
    match msat {
        1..=999 => format!("{msat} msat"),
        _ => format!("{} sat", thousands(msat / 1_000)),
    }
}

/// Formats a duration, rounded to a single unit.
pub fn span(seconds: u64) -> String {
    match seconds {
        0..=89 => format!("{seconds} s"),
        90..=5_399 => format!("{} min", (seconds + 30) / 60),
        5_400..=172_799 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", (seconds + 43_200) / 86_400),
    }
}

/// The forecast time until a channel is depleted or full, in seconds and as text.
pub fn channel_outlook(channel: &ChannelStatus) -> Option<(u64, String)> {
    let ends = [(channel.depletion_ms, "Depleted"), (channel.saturation_ms, "Full")].into_iter();
    let times = ends.filter_map(|(time_ms, end)| Some((time_ms? / 1_000, end)));
    let (seconds, end) = times.min()?;
    if channel.kept_by_ring {
        // The ring keeps refilling this channel, so it sorts after every channel that will run out.
        return Some((u64::MAX, "Ring rebalances".to_owned()));
    }

    Some((
        seconds,
        if seconds == 0 { end.to_owned() } else { format!("{end} in {}", span(seconds)) },
    ))
}

/// The 10th and 90th percentile of the time until a channel is depleted or full, whichever is
/// expected first.
pub fn percentiles(forecast: &Forecast) -> Option<String> {
    let ends = [(forecast.depletion_s, "depleted"), (forecast.saturation_s, "full")].into_iter();
    let known = ends.filter_map(|([early, median, late], end)| {
        Some((median.unwrap_or(u64::MAX), early?, late, end))
    });
    let (_, early, late, end) = known.min().filter(|(median, ..)| *median > 0)?;
    let late = late.map_or_else(|| "over a week".to_owned(), span);
    Some(format!("80 % likely to be {end} in {} to {late}", span(early)))
}

/// Describes the payments that the node itself sends and receives on a channel, and the liquidity
/// that is reserved for them.
pub fn own_payments(own: &OwnFlows) -> Option<String> {
    if *own == OwnFlows::default() {
        return None;
    }
    let [sent, received] = [own.sent_sat_per_day, own.received_sat_per_day].map(thousands);
    let mut text = format!("{sent} sat sent and {received} sat received per day");
    for (sat, side) in
        [(own.reserved_send_sat, "local balance"), (own.reserved_receive_sat, "inbound capacity")]
    {
        if sat > 0 {
            text += &format!("; up to {} sat of {side} is kept for them", thousands(sat));
        }
    }
    Some(text)
}

/// Turns an identifier such as `no_route` into `no route`.
fn spaced(name: &str) -> String {
    plain(name).replace('_', " ")
}

/// Describes an event of the agent's log.
pub fn event(event: &Value, names: &Names) -> Notification {
    let text = |field: &str| event[field].as_str().unwrap_or("-");
    let number = |field: &str| event[field].as_u64().unwrap_or(0);
    let node = |field: &str| names.name(text(field));

    let (weight, text) = match text("kind") {
        "epoch_certified" => {
            let leader = node("leader");
            (Weight::Info, format!("{leader} leads epoch {}", number("epoch")))
        }
        "epoch_skipped" => (
            Weight::Notice,
            format!("Epoch {} has no leader; no cycles are planned in it", number("epoch")),
        ),
        kind => {
            let weight = Weight::deserialize(&event["weight"]).unwrap_or_default();
            (weight, event["text"].as_str().map_or_else(|| spaced(kind), line))
        }
    };
    // A sentence can begin with the name "this node".
    let text = match text.strip_prefix("this node") {
        Some(rest) => format!("This node{rest}"),
        None => text,
    };
    Notification { weight, text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn amounts_and_durations_are_rounded_to_one_unit() {
        assert_eq!([0, 999, 1_234_567_890].map(sat), ["0 sat", "999 msat", "1,234,567 sat"]);
        assert_eq!([40, 600, 10_800, 259_200].map(span), ["40 s", "10 min", "3 h", "3 days"]);
    }

    #[test]
    fn a_groups_leader_is_named_by_its_alias() {
        let members = json!([{ "identity": "cc".repeat(32), "key": "02", "alias": "carol" }]);
        let names = Names::of(&json!({ "group": { "members": members } }));
        let led = json!({ "kind": "epoch_certified", "epoch": 7, "leader": "cc".repeat(32) });
        assert_eq!(event(&led, &names).text, "carol leads epoch 7");
    }

    #[test]
    fn the_outlook_is_the_end_that_comes_first() {
        let of = |depletion_ms: Value, saturation_ms: Value| {
            let channel = json!({ "depletion_ms": depletion_ms, "saturation_ms": saturation_ms });
            channel_outlook(&ChannelStatus::deserialize(channel).unwrap())
        };
        assert_eq!(of(json!(9_000_000), json!(600_000)).unwrap().1, "Full in 10 min");
        assert_eq!(of(json!(0), Value::Null).unwrap().1, "Depleted");
        assert_eq!(of(Value::Null, Value::Null), None);
        let depletion_s = [Some(600), Some(10_800), None];
        let range = percentiles(&Forecast { depletion_s, ..Forecast::default() });
        assert_eq!(range.unwrap(), "80 % likely to be depleted in 10 min to over a week");
    }

    #[test]
    fn events_name_nodes_by_their_aliases_in_the_status() {
        let status = json!({ "node": "aa".repeat(32), "channels": [
            { "peer": "bb".repeat(32), "alias": "ACINQ\u{1b}[2J\u{202e}" },
        ]});
        let names = Names::of(&status);
        let led_by = |leader: &str| {
            let led = json!({ "kind": "epoch_certified", "epoch": 7, "leader": leader.repeat(32) });
            event(&led, &names).text
        };
        assert_eq!(led_by("bb"), "ACINQ[2J leads epoch 7");
        assert_eq!(led_by("aa"), "This node leads epoch 7");
        assert_eq!(led_by("cc"), "cccccccc…cccc leads epoch 7");
    }

    #[test]
    fn an_event_has_the_agents_text_and_weight() {
        let of = |value: Value| event(&value, &Names::default());

        let newer =
            of(json!({ "kind": "node_away", "text": "lnd does not answer", "weight": "warning" }));
        assert_eq!((newer.weight, newer.text.as_str()), (Weight::Warning, "lnd does not answer"));
        assert_eq!(of(json!({ "kind": "brand_new" })).text, "brand new");
    }
}
