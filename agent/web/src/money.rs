//! Reads the totals in an answer about earnings, and converts days to calendar dates.

use serde_json::Value;

/// The earnings and all costs of the node, a channel or a day in an answer to
/// [`crate::ControlRequest::Money`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sums {
    pub(crate) income_msat: i64,
    pub(crate) costs_msat: i64,
}

impl Sums {
    pub(crate) fn of(answer: &Value) -> Option<Self> {
        Some(Self {
            income_msat: answer["income_msat"].as_i64()?,
            costs_msat: answer["costs_msat"].as_i64()?,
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

/// The year, month and day of a number of days since 1970, up to the year 9999.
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

    #[test]
    fn days_are_those_of_the_calendar() {
        let days = [0, 11_016, 11_017, 20_818, 20_819].map(date);
        let right = [(1970, 1, 1), (2000, 2, 29), (2000, 3, 1), (2026, 12, 31), (2027, 1, 1)];
        assert_eq!(days, right);
    }
}
