//! Reads the wall clock, and converts days to calendar dates.

use std::time::{SystemTime, UNIX_EPOCH};

/// The current Unix time in seconds.
pub(crate) fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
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
