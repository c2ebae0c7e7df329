//! Decides from a table's other numbers whether the comma in `750,000` separates thousands or
//! decimals. A "mark" is a comma or a point.

use super::Row;
use crate::ascii_digits;
use std::borrow::Cow;

const MARKS: [char; 2] = [',', '.'];

/// How a table's unambiguous numbers use a comma or a point.
#[derive(Clone, Copy, Debug, Default)]
struct MarkUsage {
    separates_groups: bool,
    separates_fraction: bool,
}

/// The use of commas and points in the numbers of one table.
#[derive(Clone, Copy, Debug, Default)]
pub struct DigitGrouping([MarkUsage; 2]);

impl DigitGrouping {
    /// Learns from the numbers in some columns of a row.
    pub fn observe(&mut self, row: &Row<'_>, columns: &[usize]) {
        for column in columns {
            let number = ascii_digits(row.cell(*column));
            let is_plain =
                number.chars().all(|sign| sign.is_ascii_digit() || MARKS.contains(&sign));
            if !is_plain || ambiguous_mark(&number).is_some() {
                continue;
            }

            for (mark, usage) in MARKS.into_iter().zip(&mut self.0) {
                let Some((_, rest)) = number.split_once(mark) else { continue };
                // Three digits and then another mark, as in `1,500,000`, show a thousands
                // separator. A mark with none after it, as in `1,5`, is a decimal mark.
                match rest.find(MARKS) {
                    Some(3) => usage.separates_groups = true,
                    Some(_) => {}
                    None => usage.separates_fraction = true,
                }
            }
        }
    }

    /// Whether `mark` can be the thousands separator: no number uses it as a decimal mark, or
    /// separates thousands with the other mark.
    pub fn allows(&self, mark: char) -> bool {
        MARKS.into_iter().zip(self.0).all(|(other, usage)| {
            if other == mark { !usage.separates_fraction } else { !usage.separates_groups }
        })
    }

    /// Whether some numbers group their digits with `mark`, and none contradicts them.
    pub fn is_group_mark(&self, mark: char) -> bool {
        self.allows(mark) && self.0.iter().any(|usage| usage.separates_groups)
    }

    /// Removes the mark from a number such as `750,000`, if the other numbers settle its meaning.
    pub fn ungroup<'a>(&self, cell: &'a str) -> Cow<'a, str> {
        match ambiguous_mark(cell) {
            Some(mark) if self.is_group_mark(mark) => cell.replace(mark, "").into(),
            _ => cell.into(),
        }
    }
}

/// The mark in a number such as `1.500`, which may separate either decimals or thousands.
pub fn ambiguous_mark(text: &str) -> Option<char> {
    let text = ascii_digits(text);
    MARKS.into_iter().find(|mark| {
        text.split_once(*mark).is_some_and(|(before, after)| {
            matches!(before.parse::<u16>(), Ok(1..=999))
                && after.len() == 3
                && after.parse::<u16>().is_ok()
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_that_agree_settle_a_mark() {
        for (others, cell, expected) in [
            (["4,000,000", "7"], "750,000", "750000"),
            (["4.000.000", "2,5"], "750.000", "750000"),
            (["1,500.25", ""], "750,000", "750000"),
            (["4,000,000", ""], "750.000", "750.000"),
            (["4,000,000", ""], "0,750", "0,750"),
            (["4,000,000", "2,5"], "750,000", "750,000"),
            (["4,000,000", "4.000.000"], "750,000", "750,000"),
            (["1,500", "a,bcd,efg"], "750,000", "750,000"),
            (["31.01.2026", ""], "750.000", "750.000"),
        ] {
            let mut grouping = DigitGrouping::default();
            grouping.observe(&Row { line: 1, cells: others.map(Cow::from).to_vec() }, &[0, 1]);
            assert_eq!(grouping.ungroup(cell), expected, "{others:?}");
        }
    }
}
