//! Core Lightning's version, which is a year, a month and a patch number.

use std::fmt;

/// `(year, month, patch)`, ordered as a tuple.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// Year, two digits.
    pub year: u32,
    /// Month.
    pub month: u32,
    /// Patch.
    pub patch: u32,
}

impl Version {
    /// The oldest supported version, which is the first to report both policies of a channel.
    pub const OLDEST_SUPPORTED: Self = Self { year: 24, month: 2, patch: 0 };
    /// The first version whose graph distinguishes an offline peer from a disabled channel.
    pub const REPORTS_DISABLED_CHANNELS: Self = Self { year: 25, month: 2, patch: 0 };

    /// Parses the start of a text such as `v24.08.1` or `v25.02-12-gabcdef-modded`. Versions before
    /// 22.11 have the year 0.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim_start().trim_start_matches('v');
        let head = text.split(|c: char| c != '.' && !c.is_ascii_digit()).next()?;
        let mut parts = head.split('.').map(str::parse::<u32>);
        let year = parts.next()?.ok()?;
        let month = parts.next()?.ok()?;
        let patch = parts.next().and_then(Result::ok).unwrap_or(0);
        Some(Self { year, month, patch })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:02}.{}", self.year, self.month, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_as_the_node_writes_them() {
        let read = |text| Version::parse(text).unwrap();
        assert_eq!(read("v24.08.1"), Version { year: 24, month: 8, patch: 1 });
        assert_eq!(read("v25.02-12-gabcdef-modded").to_string(), "25.02.0");
        assert_eq!(read("v26.09rc2"), Version { year: 26, month: 9, patch: 0 });
        assert!(
            read("v0.12.1") < Version::OLDEST_SUPPORTED
                && read("v23.11.2") < Version::OLDEST_SUPPORTED
        );
        assert!(
            read("v24.02") >= Version::OLDEST_SUPPORTED
                && read("v26.03") >= Version::OLDEST_SUPPORTED
        );
        for wrong in ["", "deadbeef", "v24", "master"] {
            assert_eq!(Version::parse(wrong), None, "{wrong}");
        }
    }
}
