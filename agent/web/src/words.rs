//! Numbers and events in words, for the page, the terminal and messages alike.
//!
//! Names come from other nodes: here they are text and nothing else.

#[doc(hidden)]
pub mod failures;
mod group;
#[doc(hidden)]
pub mod ring;

#[doc(hidden)]
pub use group::group_lines;
pub use group::group_summary;

use debal_liquidity::capacity::OwnFlows;
use debal_liquidity::status::{ChannelStatus, Forecast};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Longest name shown, characters.
const NAME_MAX: usize = 40;
/// Longest sentence shown.
const LINE_MAX: usize = 400;
const TURNS: [std::ops::RangeInclusive<char>; 3] =
    ['\u{200e}'..='\u{200f}', '\u{202a}'..='\u{202e}', '\u{2066}'..='\u{2069}'];

/// How much something matters.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Weight {
    /// The course of things.
    Info,
    /// Money moved, or something was decided.
    #[default]
    Notice,
    /// Something is not as it should be.
    Warning,
    /// Money is at risk, or the operator has to act.
    Alarm,
}

impl Weight {
    /// Its name.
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

/// An event in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    /// How much it matters.
    pub weight: Weight,
    /// One sentence.
    pub text: String,
}

/// What nodes call themselves.
#[derive(Clone, Debug, Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    /// The names that a status tells.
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

    /// What to call a node.
    #[must_use]
    pub fn name(&self, node: &str) -> String {
        self.0.get(node).cloned().unwrap_or_else(|| short(node))
    }
}

/// A name without what could disturb a terminal or turn text around.
#[must_use]
pub fn plain(name: &str) -> String {
    clean(name, NAME_MAX)
}

/// The same for a sentence.
#[must_use]
pub fn line(text: &str) -> String {
    clean(text, LINE_MAX)
}

fn clean(text: &str, most: usize) -> String {
    // Marks that change the direction of writing.
    let turns = |c: &char| TURNS.iter().any(|marks| marks.contains(c));
    let kept = text.chars().filter(|c| !c.is_control() && !turns(c));
    kept.take(most).collect::<String>().trim().to_owned()
}

/// An identity, shortened.
#[must_use]
pub fn short(hex: &str) -> String {
    match (hex.get(..8), hex.get(hex.len().saturating_sub(4)..)) {
        (Some(head), Some(tail)) if hex.len() > 16 => format!("{head}…{tail}"),
        _ => plain(hex),
    }
}

/// A number with separators between thousands.
#[must_use]
pub fn thousands(number: u64) -> String {
    debal_liquidity::thousands(number)
}

/// An amount; below one sat in msat.
#[must_use]
pub fn sat(msat: u64) -> String {
    match msat {
        1..=999 => format!("{msat} msat"),
        _ => format!("{} sat", thousands(msat / 1_000)),
    }
}

/// So long, roughly: people plan by one figure.
#[must_use]
pub fn span(seconds: u64) -> String {
    match seconds {
        0..=89 => format!("{seconds} s"),
        90..=5_399 => format!("{} min", (seconds + 30) / 60),
        5_400..=172_799 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", (seconds + 43_200) / 86_400),
    }
}

/// When a channel of a status will be depleted or full: seconds, and the words for it. `why`,
/// `top`, notifications and the dashboard all show this forecast.
#[must_use]
pub fn outlook(channel: &Value) -> Option<(u64, String)> {
    channel_outlook(&ChannelStatus::deserialize(channel).ok()?)
}

/// [`outlook`] of a typed channel.
#[doc(hidden)]
#[must_use]
pub fn channel_outlook(channel: &ChannelStatus) -> Option<(u64, String)> {
    let ends = [(channel.depletion_ms, "Depleted"), (channel.saturation_ms, "Full")].into_iter();
    let times = ends.filter_map(|(time_ms, end)| Some((time_ms? / 1_000, end)));
    let (seconds, end) = times.min()?;
    if channel.kept_by_ring {
        // It sorts after every channel that will run out.
        return Some((u64::MAX, "Ring rebalances".to_owned()));
    }

    Some((
        seconds,
        if seconds == 0 { end.to_owned() } else { format!("{end} in {}", span(seconds)) },
    ))
}

/// The 10th and 90th percentile of a `why`'s forecast, for the end that comes first.
#[must_use]
pub fn forecast_range(forecast: &Value) -> Option<String> {
    percentiles(&Forecast::deserialize(forecast).ok()?)
}

/// [`forecast_range`] of a typed forecast.
#[doc(hidden)]
#[must_use]
pub fn percentiles(forecast: &Forecast) -> Option<String> {
    let ends = [(forecast.depletion_s, "depleted"), (forecast.saturation_s, "full")].into_iter();
    let known = ends.filter_map(|([early, median, late], end)| {
        Some((median.unwrap_or(u64::MAX), early?, late, end))
    });
    let (_, early, late, end) = known.min().filter(|(median, ..)| *median > 0)?;
    let late = late.map_or_else(|| "over a week".to_owned(), span);
    Some(format!("80 % likely to be {end} in {} to {late}", span(early)))
}

/// A channel's own payments and receipts, and the liquidity that is kept for them.
#[doc(hidden)]
#[must_use]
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

/// `no_route` as `no route`.
fn spaced(name: &str) -> String {
    plain(name).replace('_', " ")
}

/// What an event of the feed says, and how much it matters.
#[must_use]
pub fn event(event: &Value, names: &Names) -> Said {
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
        "prices_settled" => {
            let (price, epoch) = (event["price_ppm"].as_i64().unwrap_or(0), number("epoch"));
            (Weight::Info, format!("The price rounds for epoch {epoch} settled at {price} ppm"))
        }
        "plan_made" if number("cycles") == 0 => {
            (Weight::Info, "This node planned no cycles".to_owned())
        }
        "plan_made" => {
            let (cycles, amount) = (counted(number("cycles"), "cycle"), sat(number("amount_msat")));
            (Weight::Info, format!("This node planned {cycles} for {amount}"))
        }
        "plan_seen" if number("cycles") == 0 => {
            (Weight::Info, format!("{} planned no cycles", node("leader")))
        }
        "plan_seen" => {
            let (cycles, ours) = (counted(number("cycles"), "cycle"), number("ours"));
            let text = format!("{} planned {cycles}, {ours} with this node", node("leader"));
            (Weight::Info, text)
        }
        "cycle_ended" | "cycle_passed" => cycle(event),
        "cycle_refused" => {
            let by = event["node"]
                .as_str()
                .map_or_else(String::new, |by| format!(" by {}", names.name(by)));
            (Weight::Info, format!("A cycle was refused{by}: {}", spaced(text("reason"))))
        }
        "accused" => (
            Weight::Warning,
            format!("{} violated the protocol: {}", node("node"), line(text("what"))),
        ),
        "request_changed" if event["requests"].as_bool() == Some(true) => {
            let why = match text("reason") {
                "kappa" => "outbound liquidity is low",
                "theta" => "a channel is low on liquidity",
                "tau" => "a channel will soon be depleted",
                other => other,
            };
            (Weight::Info, format!("This node requests liquidity: {}", spaced(why)))
        }
        "request_changed" => (Weight::Info, "This node no longer needs liquidity".to_owned()),
        "rejected" => {
            let (message, reason) = (spaced(text("message")), spaced(text("reason")));
            (Weight::Info, format!("Refused a {message} from {}: {reason}", node("from")))
        }
        _ => money(event, names),
    };
    // A name can stand first: "this node".
    let text = match text.strip_prefix("this node") {
        Some(rest) => format!("This node{rest}"),
        None => text,
    };
    Said { weight, text }
}

/// `1 cycle`, `2 cycles`.
fn counted(number: u64, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}

fn cycle(event: &Value) -> (Weight, String) {
    let (amount, hops) = (event["amount_msat"].as_u64(), event["hops"].as_u64().unwrap_or(0));
    let amount = sat(amount.unwrap_or(0));
    if event["outcome"].as_str() != Some("committed") {
        let text = format!("A cycle of {amount} over {hops} hops failed; nothing moved");
        return (Weight::Info, text);
    }
    let fee = match event["fee_msat"].as_u64().unwrap_or(0) {
        0 => "with no fee".to_owned(),
        fee => format!("for {}", sat(fee)),
    };
    (Weight::Notice, format!("Rebalanced {amount} over {hops} hops, {fee}"))
}

fn money(event: &Value, names: &Names) -> (Weight, String) {
    let text = |field: &str| event[field].as_str().unwrap_or("-");
    let amount = sat(event["amount_msat"].as_u64().unwrap_or(0));
    match text("kind") {
        "payment_ended" if text("outcome") == "committed" => {
            let fee = sat(event["fee_msat"].as_u64().unwrap_or(0));
            (Weight::Notice, format!("Paid {amount}, fee {fee}"))
        }
        "payment_ended" => {
            let reason = spaced(text("reason"));
            (Weight::Info, format!("A payment of {amount} failed ({reason}); nothing moved"))
        }
        "payment_received" => (Weight::Notice, format!("Received {amount}")),
        "payment_held" => (Weight::Info, format!("Holding an incoming payment of {amount}")),
        "hop_lost" => {
            let channel = plain(text("channel"));
            (
                Weight::Alarm,
                format!("Lost {amount} on channel {channel}: it was not claimed in time"),
            )
        }
        "stray_leg" if text("what") == "found" => {
            let channel = plain(text("channel"));
            let said =
                format!("Channel {channel} holds {amount} of a cycle that is not in the journal");
            (Weight::Warning, said)
        }
        "stray_leg" if text("what") == "unverified" => {
            let channel = plain(text("channel"));
            let said = format!(
                "The node has no record of a cycle's {amount} on channel {channel}: it was never \
                 sent, or its payment was deleted and the amount may be lost"
            );
            (Weight::Alarm, said)
        }
        "channel_opened" => {
            let peer = names.name(text("peer"));
            (Weight::Notice, format!("Channel {} with {peer} is open", plain(text("channel"))))
        }
        "channel_frozen" => {
            let (channel, reason) = (plain(text("channel")), line(text("reason")));
            (Weight::Alarm, format!("Channel {channel} is frozen: {reason}"))
        }
        kind => {
            // The agent's own words, or the name of something newer than this table.
            let told = event["text"].as_str().map(line);
            let named = event["weight"]
                .as_str()
                .and_then(|name| serde_json::from_value(Value::String(name.to_owned())).ok());
            (named.unwrap_or_default(), told.unwrap_or_else(|| spaced(kind)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn amounts_and_times_are_said_as_people_say_them() {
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
            outlook(&json!({ "depletion_ms": depletion_ms, "saturation_ms": saturation_ms }))
        };
        assert_eq!(of(json!(9_000_000), json!(600_000)).unwrap().1, "Full in 10 min");
        assert_eq!(of(json!(0), Value::Null).unwrap().1, "Depleted");
        assert_eq!(of(Value::Null, Value::Null), None);
        let range = forecast_range(&json!({ "depletion_s": [600, 10_800, null] }));
        assert_eq!(range.unwrap(), "80 % likely to be depleted in 10 min to over a week");
    }

    #[test]
    fn events_name_nodes_by_the_names_a_status_tells() {
        let status = json!({ "node": "aa".repeat(32), "channels": [
            { "peer": "bb".repeat(32), "alias": "ACINQ\u{1b}[2J\u{202e}" },
        ]});
        let names = Names::of(&status);
        let opened =
            json!({ "kind": "channel_opened", "channel": "1x2x3", "peer": "bb".repeat(32) });
        assert_eq!(event(&opened, &names).text, "Channel 1x2x3 with ACINQ[2J is open");
        let led = json!({ "kind": "epoch_certified", "epoch": 7, "leader": "cc".repeat(32) });
        assert_eq!(event(&led, &names).text, "cccccccc…cccc leads epoch 7");
    }

    #[test]
    fn sentences_begin_with_a_capital_and_count_as_people_do() {
        let names = Names::of(&json!({ "node": "ab" }));
        let said = |value: Value| event(&value, &names).text;
        let plan = |cycles: u64| json!({ "kind": "plan_seen", "leader": "ab", "cycles": cycles, "ours": 1 });
        assert_eq!(said(plan(0)), "This node planned no cycles");
        assert_eq!(said(plan(1)), "This node planned 1 cycle, 1 with this node");
        assert_eq!(said(plan(2)), "This node planned 2 cycles, 1 with this node");
        let asks = json!({ "kind": "request_changed", "requests": true, "reason": "tau" });
        assert_eq!(said(asks), "This node requests liquidity: a channel will soon be depleted");
    }

    #[test]
    fn what_costs_money_matters_more_than_the_course_of_things() {
        let of = |value: Value| event(&value, &Names::default());
        let frozen = of(json!({ "kind": "channel_frozen", "channel": "1x2x3", "reason": "fork" }));
        assert_eq!(
            (frozen.weight, frozen.text.as_str()),
            (Weight::Alarm, "Channel 1x2x3 is frozen: fork")
        );
        let moved = json!({ "kind": "cycle_ended", "outcome": "committed", "hops": 3,
            "amount_msat": 50_000_000, "fee_msat": 0 });
        assert_eq!(of(moved).text, "Rebalanced 50,000 sat over 3 hops, with no fee");
        let newer =
            of(json!({ "kind": "node_away", "text": "lnd does not answer", "weight": "warning" }));
        assert_eq!((newer.weight, newer.text.as_str()), (Weight::Warning, "lnd does not answer"));
        assert_eq!(of(json!({ "kind": "brand_new" })).text, "brand new");
    }
}
