//! The options of one `debal rebalance` command, as they are built from another tool's settings.

use crate::config::table::share_text;
use crate::import::found::Connection;
use debal_text::shell_word;

/// Appended to a command if one of the other tool's limits could not be carried over. `debal
/// rebalance` rejects this argument, so the operator has to review the command first.
pub(crate) const REVIEW_MARKER: &str = "REVIEW_FIRST";
/// The placeholder for a channel that could not be determined.
pub(crate) const UNKNOWN_CHANNEL: &str = "CHANNEL";

/// The goal at which a rebalance stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    Amount(u64),
    /// The local balance to reach, in percent of the capacity.
    Share(u64),
}

/// The options of one `debal rebalance`. Shares are in percent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rebalance {
    pub(crate) from: Vec<String>,
    pub(crate) not_from: Vec<String>,
    pub(crate) to: Vec<String>,
    pub(crate) not_to: Vec<String>,
    pub(crate) avoid: Vec<String>,
    /// `None` means `--to-half`.
    pub(crate) goal: Option<Goal>,
    /// If this is `None`, the command has a placeholder that the operator must fill in.
    pub(crate) max_ppm: Option<u64>,
    /// The other tool's general fee limit. `max_ppm` can be lower, because it also applies
    /// `fee_ratio` to the target's fee rate at the time of the import.
    pub(crate) tool_max_ppm: Option<u64>,
    /// How far the tool's last payment goes beyond its goal, in ppm of the capacity.
    pub(crate) overshoot_ppm: u64,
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
    /// The settings that could not be carried over. Any entry disables the command.
    pub(crate) lost_settings: Vec<String>,
    pub(crate) schedule: Option<String>,
    /// The connection to the node, as far as the other tool's command line gave it.
    pub(crate) connection: Connection,
    /// The values that a sling job inherits from the plugin's options.
    pub(crate) inherits: InheritedOptions,
}

/// The global sling options that apply to a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct InheritedOptions {
    /// `Some` if the job has no `depleteuptopercent` of its own. The value is `true` if the job
    /// pulls balance into its channel, and `false` if it pushes balance out.
    pub(crate) deplete: Option<bool>,
    /// Whether the job has no `maxhops` of its own.
    pub(crate) hops: bool,
}

/// Keeps the lower of two upper limits.
pub(crate) fn lower_limit(limit: &mut Option<u64>, value: u64) {
    *limit = Some(limit.map_or(value, |current| current.min(value)));
}

/// Formats a percentage as a share, such as `0.40`.
pub(crate) fn share(percent: u64) -> String {
    format!("0.{percent:02}")
}

impl Rebalance {
    /// The command's options, each with its value, except those of the node's connection.
    pub(crate) fn options(&self) -> Vec<String> {
        let goal = match self.goal {
            Some(Goal::Amount(sat)) => format!("--amount {sat}"),
            Some(Goal::Share(percent)) if percent != 50 => format!("--until {}", share(percent)),
            _ => "--to-half".to_owned(),
        };
        let ppm = self.max_ppm.map_or_else(|| "PPM".to_owned(), |ppm| ppm.to_string());
        let mut words = vec![goal, format!("--max-ppm {ppm}")];

        let number = |value: Option<u64>| value.map(|value| value.to_string());
        let with_values = [
            ("--max-fee", number(self.max_fee_sat)),
            ("--fee-ratio", self.fee_ratio.map(share_text)),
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
        words.extend(
            with_values.into_iter().filter_map(|(flag, it)| Some(format!("{flag} {}", it?))),
        );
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
        words.extend((!self.lost_settings.is_empty()).then(|| REVIEW_MARKER.to_owned()));
        words
    }
}
