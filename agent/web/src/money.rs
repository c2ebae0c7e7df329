//! What was earned and spent, out of single transfers: the answer to [`crate::Ask::Money`].
//!
//! A forward earns where it leaves, a refill costs where it arrives, as in `debal profit`.

use serde_json::{Value, json};
use std::collections::BTreeMap;

const DAY_MS: u64 = 86_400_000;
/// Longest span shown day by day.
const DAYS_MAX: u32 = 366;

/// One transfer over two channels of the node, as the agent's history has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moved {
    /// When it was done, Unix milliseconds.
    pub at_ms: u64,
    /// Whether it was somebody else's payment, not the node's own rebalancing.
    pub forward: bool,
    /// It came in over this channel.
    pub channel_in: String,
    /// So much came in.
    pub in_msat: u64,
    /// It left over this channel.
    pub channel_out: String,
    /// So much left.
    pub out_msat: u64,
}

#[derive(Clone, Copy, Default)]
struct Account {
    earned: u64,
    spent: u64,
}

impl Account {
    const fn add(&mut self, moved: &Moved) {
        let (earned, spent) = (
            moved.in_msat.saturating_sub(moved.out_msat),
            moved.out_msat.saturating_sub(moved.in_msat),
        );
        self.earned = self.earned.saturating_add(earned);
        self.spent = self.spent.saturating_add(spent);
    }
}

/// Adds transfers up, as a whole, by channel and by day (UTC), over the `days` before `now_ms`.
pub fn money(moves: impl IntoIterator<Item = Moved>, days: u32, now_ms: u64) -> Value {
    let days = days.clamp(1, DAYS_MAX);
    let today = now_ms / DAY_MS;
    let first = today.saturating_sub(u64::from(days - 1));
    let mut by_day: BTreeMap<u64, Account> =
        (first..=today).map(|day| (day, Account::default())).collect();
    let (mut all, mut by_channel) = (Account::default(), BTreeMap::<String, Account>::new());
    for moved in moves {
        let Some(day) = by_day.get_mut(&(moved.at_ms / DAY_MS)) else { continue };
        day.add(&moved);
        all.add(&moved);
        let channel = if moved.forward { &moved.channel_out } else { &moved.channel_in };
        by_channel.entry(channel.clone()).or_default().add(&moved);
    }
    let days_told = by_day.iter().map(|(day, account)| {
        let (year, month, day) = date(*day);
        let day = format!("{year:04}-{month:02}-{day:02}");
        json!({ "day": day, "earned_msat": account.earned, "spent_msat": account.spent })
    });
    let channels = by_channel.iter().map(|(channel, account)| {
        json!({ "channel": channel, "earned_msat": account.earned, "spent_msat": account.spent })
    });
    json!({
        "span_days": days,
        "earned_msat": all.earned,
        "spent_msat": all.spent,
        "days": days_told.collect::<Vec<_>>(),
        "channels": channels.collect::<Vec<_>>(),
    })
}

/// The earnings and all costs of the node, a channel or a day in an answer to
/// [`crate::Ask::Money`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sums {
    pub(crate) income_msat: i64,
    pub(crate) costs_msat: i64,
}

impl Sums {
    /// An agent of an earlier release reports only forwards and its own rebalances.
    pub(crate) fn of(answer: &Value) -> Option<Self> {
        let read = |name: &str, earlier: &str| answer[name].as_i64().or(answer[earlier].as_i64());
        Some(Self {
            income_msat: read("income_msat", "earned_msat")?,
            costs_msat: read("costs_msat", "spent_msat")?,
        })
    }

    pub(crate) const fn net_msat(self) -> i64 {
        self.income_msat.saturating_sub(self.costs_msat)
    }

    pub(crate) fn net_text(self) -> String {
        let sign = if self.net_msat() < 0 { "-" } else { "" };
        format!("{sign}{}", crate::words::sat(self.net_msat().unsigned_abs()))
    }
}

/// Year, month and day of a day since 1970, up to the year 9999.
pub const fn date(day: u64) -> (u64, u64, u64) {
    const EPOCH: i32 = time::UtcDateTime::UNIX_EPOCH.to_julian_day();
    const LAST: u64 = (time::Date::MAX.to_julian_day() - EPOCH) as u64;
    let day = if day < LAST { day } else { LAST };
    let (year, month, day) = match time::Date::from_julian_day(EPOCH + day as i32) {
        Ok(date) => date.to_calendar_date(),
        Err(_) => time::Date::MAX.to_calendar_date(),
    };
    (year as u64, month as u64, day as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moved(day: u64, forward: bool, ways: [&str; 2], [in_msat, out_msat]: [u64; 2]) -> Moved {
        let [channel_in, channel_out] = ways.map(str::to_owned);
        Moved { at_ms: day * DAY_MS + 5, forward, channel_in, in_msat, channel_out, out_msat }
    }

    #[test]
    fn forwards_earn_where_they_leave_and_refills_cost_where_they_arrive() {
        let moves = [
            moved(20_440, true, ["1x1x1", "2x2x2"], [1_000_300, 1_000_000]),
            moved(20_441, false, ["2x2x2", "1x1x1"], [900_000, 900_060]),
            moved(20_400, true, ["1x1x1", "2x2x2"], [9_999, 0]),
        ];
        let told = money(moves, 2, 20_441 * DAY_MS + 7);
        assert_eq!((&told["earned_msat"], &told["spent_msat"]), (&json!(300), &json!(60)));
        let channel = json!([{ "channel": "2x2x2", "earned_msat": 300, "spent_msat": 60 }]);
        assert_eq!(told["channels"], channel);
        let days = json!([
            { "day": "2025-12-18", "earned_msat": 300, "spent_msat": 0 },
            { "day": "2025-12-19", "earned_msat": 0, "spent_msat": 60 },
        ]);
        assert_eq!(told["days"], days);
    }

    #[test]
    fn days_are_those_of_the_calendar() {
        let days = [0, 11_016, 11_017, 20_818, 20_819].map(date);
        let right = [(1970, 1, 1), (2000, 2, 29), (2000, 3, 1), (2026, 12, 31), (2027, 1, 1)];
        assert_eq!(days, right);
    }
}
