//! One `debal rebalance` command, as it is put together from another tool's settings.

use crate::import::found::Place;
use debal_text::shell_word;

/// Marks a command that lacks a limit of its source. `debal rebalance` rejects this argument.
pub(crate) const HOLD: &str = "REVIEW_FIRST";
/// Stands for a channel that is not known.
pub(crate) const CHANNEL: &str = "CHANNEL";

/// The goal at which a rebalance stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aim {
    /// So much, sat.
    Amount(u64),
    /// Until the channels hold this share, percent.
    Share(u64),
}

/// The options of one `debal rebalance`. Shares are in percent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Order {
    pub(crate) from: Vec<String>,
    pub(crate) not_from: Vec<String>,
    pub(crate) to: Vec<String>,
    pub(crate) not_to: Vec<String>,
    pub(crate) avoid: Vec<String>,
    /// To half if absent.
    pub(crate) aim: Option<Aim>,
    /// If absent, the operator has to choose one.
    pub(crate) max_ppm: Option<u64>,
    pub(crate) max_fee_sat: Option<u64>,
    /// In ppm of the target's fee rate.
    pub(crate) fee_ratio: Option<u64>,
    pub(crate) lost_profit: bool,
    pub(crate) floor: Option<u64>,
    pub(crate) floor_sat: Option<u64>,
    pub(crate) ceiling: Option<u64>,
    pub(crate) ceiling_sat: Option<u64>,
    pub(crate) min_inbound_sat: Option<u64>,
    pub(crate) min_payment_sat: Option<u64>,
    pub(crate) min_age_blocks: Option<u64>,
    pub(crate) max_hops: Option<u64>,
    pub(crate) max_source_rate: Option<u64>,
    pub(crate) min_target_rate: Option<u64>,
    /// Settings of the source that could not be carried over. With any, the command does not run.
    pub(crate) lacks: Vec<String>,
    /// Its cron schedule.
    pub(crate) when: Option<String>,
    /// The node that the call itself named.
    pub(crate) place: Place,
    /// The values that a sling job inherits from the plugin's options.
    pub(crate) inherits: InheritedOptions,
}

/// The global sling options that apply to a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct InheritedOptions {
    /// `depleteuptopercent`, if the job has none: whether it pulls.
    pub(crate) deplete: Option<bool>,
    /// `maxhops`.
    pub(crate) hops: bool,
}

/// Keeps the lower of two upper limits.
pub(crate) fn lower(limit: &mut Option<u64>, value: u64) {
    *limit = Some(limit.map_or(value, |known| known.min(value)));
}

/// A percentage as a share: `0.40`.
pub(crate) fn share(percent: u64) -> String {
    format!("0.{percent:02}")
}

/// Millionths as a decimal: `0.65`, `1`.
pub(crate) fn decimal(ppm: u64) -> String {
    let text = format!("{}.{:06}", ppm / 1_000_000, ppm % 1_000_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

impl Order {
    /// Its options without those of the node, each with its value.
    pub(crate) fn options(&self) -> Vec<String> {
        let aim = match self.aim {
            Some(Aim::Amount(sat)) => format!("--amount {sat}"),
            Some(Aim::Share(percent)) if percent != 50 => format!("--until {}", share(percent)),
            _ => "--to-half".to_owned(),
        };
        let ppm = self.max_ppm.map_or_else(|| "PPM".to_owned(), |ppm| ppm.to_string());
        let mut words = vec![aim, format!("--max-ppm {ppm}")];
        let number = |value: Option<u64>| value.map(|value| value.to_string());
        let valued = [
            ("--max-fee", number(self.max_fee_sat)),
            ("--fee-ratio", self.fee_ratio.map(decimal)),
            ("--floor", self.floor.map(share)),
            ("--floor", number(self.floor_sat)),
            ("--ceiling", self.ceiling.map(share)),
            ("--ceiling", number(self.ceiling_sat)),
            ("--min-inbound", number(self.min_inbound_sat)),
            ("--min-payment", number(self.min_payment_sat)),
            ("--min-age", number(self.min_age_blocks)),
            ("--max-hops", number(self.max_hops)),
            ("--max-source-rate", number(self.max_source_rate)),
            ("--min-target-rate", number(self.min_target_rate)),
        ];
        words.extend(valued.into_iter().filter_map(|(flag, it)| Some(format!("{flag} {}", it?))));
        words.extend(self.lost_profit.then(|| "--lost-profit".to_owned()));
        let lists = [
            ("--from", &self.from),
            ("--not-from", &self.not_from),
            ("--to", &self.to),
            ("--not-to", &self.not_to),
            ("--avoid", &self.avoid),
        ];
        for (flag, names) in lists {
            words.extend(names.iter().map(|name| format!("{flag} {}", shell_word(name))));
        }
        words.extend((!self.lacks.is_empty()).then(|| HOLD.to_owned()));
        words
    }
}
