//! Parses the options of `debal rebalance`, and runs it on a connected node.
//!
//! Exit codes: 0 full amount moved, 1 failed, 2 wrong usage, 3 invalid input, 4 part of it moved, 5
//! nothing moved.

use crate::command::{Progress, Rebalance, Safeguards, output};
use crate::engine::Payer;
use crate::search::RunNode;
use crate::search::options::Options;
use crate::search::report::Report;
use crate::search::session::FeeAllowance;
use crate::search::targets::{DEFAULT_MIN_PAYMENT_SAT, NamedRequest, RequestedAmount};
use clap::{CommandFactory, Parser};
use debal_lightning::access::Access;
use debal_text::{Failure, Output, amount};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

const EXIT_ALL_MOVED: u8 = 0;
const EXIT_PART_MOVED: u8 = 4;
const EXIT_NOTHING_MOVED: u8 = 5;

/// The amount and channels to rebalance, and the node.
#[derive(Clone, Debug, Parser, Serialize, Deserialize)]
#[command(name = "debal rebalance", max_term_width = 80)]
#[group(skip)]
pub struct Args {
    /// Source channels or peers (default: local balance above 60 %).
    #[arg(long, value_name = "PEER|CHANNEL")]
    pub from: Vec<String>,
    /// Target channels or peers (default: local balance below 40 %).
    #[arg(long, value_name = "PEER|CHANNEL")]
    pub to: Vec<String>,
    /// Channels or peers that are never a source.
    #[arg(long, value_name = "PEER|CHANNEL")]
    pub not_from: Vec<String>,
    /// Channels or peers that are never a target.
    #[arg(long, value_name = "PEER|CHANNEL")]
    pub not_to: Vec<String>,
    /// Amount to move in sat, such as 250,000 or 500k.
    #[arg(long, value_name = "SAT", value_parser = sat, conflicts_with_all = ["until", "to_half"])]
    pub amount: Option<u64>,
    /// Continue until the local balance is this share of the capacity, such as 0.4.
    #[arg(long, value_name = "SHARE", value_parser = share, conflicts_with = "to_half")]
    pub until: Option<u64>,
    /// The same as --until 0.5.
    #[arg(long)]
    pub to_half: bool,
    /// Maximum fee rate. Required without an agent; with one, caps.fee_max_ppm is the default.
    #[arg(long, visible_alias = "max-fee-ppm", value_name = "PPM", value_parser = amount::ppm)]
    pub max_ppm: Option<u64>,
    /// Fee budget of this run.
    #[arg(long, value_name = "SAT", value_parser = amount::sat)]
    pub max_fee: Option<u64>,
    /// Fee budget of all runs within 24 hours.
    #[arg(long, value_name = "SAT", value_parser = amount::sat)]
    pub max_fee_day: Option<u64>,
    /// Nodes or channels that no route may use; can be repeated.
    #[arg(long, value_name = "NODE|CHANNEL")]
    pub avoid: Vec<String>,
    /// Show the routes that would be tried, without sending anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Print JSON instead of text.
    #[arg(long)]
    pub json: bool,
    /// Directory for pending payments and liquidity estimates.
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// The node.
    #[command(flatten)]
    #[serde(skip)]
    pub access: Access,
}

/// Move local balance between channels with circular payments.
#[derive(Clone, Debug, Parser, Serialize, Deserialize)]
#[command(name = "debal rebalance", max_term_width = 80, long_about = None)]
#[command(after_help = "  this node --FROM--> ... --> ... --TO--> this node\n\
    FROM loses local balance, TO gains it. Channels that are not named move towards half.\n\n\
    Without a connection option, the agent's node is used (--data-dir DIR). The channel \
    settings and budget of a node's agent always apply. \
    --config FILE applies the channel settings of a debal.toml.\n\n\
    Exit codes: 0 full amount moved, 1 failed, 2 wrong usage, 3 invalid input, 4 part of it \
    moved, 5 nothing moved.")]
pub struct CommandLine {
    /// The amount, the channels and the node.
    #[command(flatten)]
    pub args: Args,
    /// Minimum local balance of a source: a share such as 0.6, or an amount.
    #[arg(long, value_name = "LEVEL", value_parser = level, help_heading = "Further limits")]
    floor: Vec<Level>,
    /// Maximum local balance of a target: a share such as 0.4, or an amount.
    #[arg(long, value_name = "LEVEL", value_parser = level, help_heading = "Further limits")]
    ceiling: Vec<Level>,
    /// Minimum remote balance of a target.
    #[arg(long, value_name = "SAT", value_parser = amount::sat, help_heading = "Further limits")]
    min_inbound: Option<u64>,
    /// Use only source channels whose own fee rate is at most this.
    #[arg(long, value_name = "PPM", value_parser = amount::ppm, help_heading = "Further limits")]
    max_source_rate: Option<u64>,
    /// Use only target channels whose own fee rate is at least this.
    #[arg(long, value_name = "PPM", value_parser = amount::ppm, help_heading = "Further limits")]
    min_target_rate: Option<u64>,
    /// Maximum hops of a route, including your own two channels (default: 8).
    #[arg(long, value_name = "HOPS", help_heading = "Further limits")]
    #[arg(value_parser = clap::value_parser!(u8).range(2..=8))]
    max_hops: Option<u8>,
    /// Also limit the fee to this multiple of the target's own fee rate, such as 0.5.
    #[arg(long, alias = "econ-ratio", value_name = "RATIO", value_parser = ratio)]
    #[arg(help_heading = "Further limits")]
    fee_ratio: Option<u64>,
    /// Subtract the source's own fee rate from the limit of --fee-ratio.
    #[arg(long, requires = "fee_ratio", help_heading = "Further limits")]
    lost_profit: bool,
    /// Minimum payment, unless a smaller one completes the amount (default: 50,000).
    #[arg(long, value_name = "SAT", value_parser = sat, help_heading = "Further limits")]
    min_payment: Option<u64>,
    /// Minimum age of source and target channels.
    #[arg(long, value_name = "BLOCKS", help_heading = "Further limits")]
    min_age: Option<u32>,
    /// Leave failed payments and cancelled invoices in the node's database.
    #[arg(long)]
    keep_failed: bool,
}

/// Parses an amount into sat, and rejects zero.
pub(crate) fn sat(text: &str) -> Result<u64, String> {
    match amount::sat(text) {
        Ok(0) => Err("the amount must be at least 1 sat".to_owned()),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

/// A number such as `0.5` or `50%`.
fn fraction(text: &str) -> Option<f64> {
    match text.trim().strip_suffix('%') {
        Some(percent) => percent.trim().parse::<f64>().ok().map(|percent| percent / 100.0),
        None => text.trim().parse().ok(),
    }
}

/// Parses a share such as `0.5` or `50%` into a percentage from 1 to 99.
fn share(text: &str) -> Result<u64, String> {
    let hundredths = fraction(text).map(|share| (share * 100.0).round());
    let in_range = hundredths.filter(|share| (1.0..=99.0).contains(share));
    in_range
        .map(|share| share as u64)
        .ok_or_else(|| "expected a share such as 0.5 or 50%".to_owned())
}

/// A balance, as a percentage of the channel's capacity or in sat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Level {
    Percent(u64),
    Sat(u64),
}

impl Level {
    const fn percent(&self) -> Option<u64> {
        if let Self::Percent(percent) = *self { Some(percent) } else { None }
    }

    const fn sat(&self) -> Option<u64> {
        if let Self::Sat(sat) = *self { Some(sat) } else { None }
    }
}

fn level(text: &str) -> Result<Level, String> {
    // `60` is more likely a percentage without its sign than 60 sat.
    let sat = amount::sat(text).ok().filter(|sat| *sat > 100).map(Level::Sat);
    let level = share(text).ok().map(Level::Percent).or(sat);
    level.ok_or_else(|| "expected a share such as 0.6 or 60%, or an amount such as 1M".to_owned())
}

/// Parses a factor between 0 and 10 into ppm.
fn ratio(text: &str) -> Result<u64, String> {
    let in_range = fraction(text).filter(|ratio| (0.0..=10.0).contains(ratio));
    let ppm = in_range.map(|ratio| (ratio * 1e6).round() as u64);
    ppm.ok_or_else(|| "expected a ratio between 0 and 10, such as 0.5".to_owned())
}

impl CommandLine {
    /// Checks the options that need no node.
    ///
    /// # Errors
    /// None of `--amount`, `--until` and `--to-half` is given, or `--max-ppm` is missing and has no
    /// default.
    pub fn check(&self, has_default_max_ppm: bool) -> Result<(), Failure> {
        // Only the presence of a default matters here, not its value.
        let default_max_ppm = has_default_max_ppm.then_some(0);
        request(&self.args, default_max_ppm).map(drop)
    }

    /// The fee limit of the whole run.
    pub fn max_fee_msat(&self) -> Option<u64> {
        self.args.max_fee.map(|sat| sat.saturating_mul(1_000))
    }

    /// Rebalances, and passes a line on each payment to `print`.
    ///
    /// # Errors
    /// The options are invalid, or the node or the journal has failed.
    pub async fn run(
        &self,
        node: &dyn Payer,
        safeguards: &Safeguards,
        print: &dyn Fn(&str),
    ) -> Result<Output, Failure> {
        let args = &self.args;
        let day_msat = args.max_fee_day.map(|sat| sat.saturating_mul(1_000));
        let rebalance = Rebalance {
            request: request(args, safeguards.default_max_ppm)?,
            options: self.options(),
            budget: FeeAllowance { run_msat: self.max_fee_msat(), day_msat },
            dry_run: args.dry_run,
        };
        let progress = Progress { print, lists_payments: !args.json };
        let ended = safeguards.rebalance(RunNode::new(node), rebalance, progress).await?;

        let text = if args.json {
            format!("{}\n", serde_json::to_string(&ended).unwrap_or_default())
        } else {
            output::final_report(&ended)
        };
        let to_share = args.amount.is_none();
        Ok(Output { code: exit_code(&ended.report, to_share), ..Output::text(text) })
    }

    fn options(&self) -> Options {
        Options {
            floor_percent: self.floor.iter().filter_map(Level::percent).max(),
            floor_sat: self.floor.iter().filter_map(Level::sat).max(),
            ceiling_percent: self.ceiling.iter().filter_map(Level::percent).min(),
            ceiling_sat: self.ceiling.iter().filter_map(Level::sat).min(),
            min_inbound_sat: self.min_inbound,
            max_source_rate: self.max_source_rate,
            min_target_rate: self.min_target_rate,
            max_hops: self.max_hops.map(usize::from),
            fee_ratio_ppm: self.fee_ratio,
            lost_profit: self.lost_profit,
            min_payment_sat: self.min_payment,
            min_age_blocks: self.min_age,
            keep_failed: self.keep_failed,
            is_command_line: true,
            ..Options::default()
        }
    }
}

/// The exit code of a run. If it aimed for a share of the capacity (`to_share`), a small shortfall
/// counts as success, because commitment and routing fees cause one.
fn exit_code(report: &Report, to_share: bool) -> u8 {
    match (report.moved_sat, report.wished_sat) {
        (moved, wished) if moved >= wished => EXIT_ALL_MOVED,
        (0, _) => EXIT_NOTHING_MOVED,
        (moved, wished)
            if to_share && wished - moved < DEFAULT_MIN_PAYMENT_SAT.min(wished / 100) =>
        {
            EXIT_ALL_MOVED
        }
        _ => EXIT_PART_MOVED,
    }
}

fn request(args: &Args, default_max_ppm: Option<u64>) -> Result<NamedRequest, Failure> {
    let aim = match (args.amount, args.until, args.to_half) {
        (Some(sat), ..) => RequestedAmount::Amount(sat),
        (_, Some(share), _) => RequestedAmount::Share(share),
        (_, _, true) => RequestedAmount::Share(50),
        _ => {
            let usage = CommandLine::command().render_usage();
            let text = "one of --to-half, --until SHARE or --amount SAT is required";
            return Err(Failure::usage(format!("{text}\n{usage}")));
        }
    };
    let max_ppm = args.max_ppm.or(default_max_ppm);
    let no_limit = "--max-ppm PPM is required, because the node has no agent with a fee limit";
    let max_ppm = max_ppm.ok_or_else(|| Failure::usage(no_limit))?;

    let side = |named: &[String], never: &[String]| {
        let never = never.iter().map(|word| format!("!{word}"));
        // A leading `!` excludes a channel from the rebalance. Escape a peer alias that starts with
        // `!` by prefixing a space, which name matching ignores.
        let named = named.iter().map(|word| match word.starts_with('!') {
            true => format!(" {word}"),
            false => word.clone(),
        });
        named.chain(never).collect()
    };
    let from = side(&args.from, &args.not_from);
    let to = side(&args.to, &args.not_to);
    Ok(NamedRequest { from, to, avoid: args.avoid.clone(), aim, max_ppm })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Args, clap::Error> {
        Args::try_parse_from(std::iter::once("debal rebalance").chain(line.split_whitespace()))
    }

    #[test]
    fn amounts_and_shares_are_read_as_people_write_them() {
        let args = parse("--to ada --amount 1,000_000 --max-fee-ppm 300").unwrap();
        assert_eq!((args.amount, args.max_ppm), (Some(1_000_000), Some(300)));
        let args = parse("--amount 500k --max-ppm 1,000 --max-fee 0").unwrap();
        assert_eq!(
            (args.amount, args.max_ppm, args.max_fee),
            (Some(500_000), Some(1_000), Some(0))
        );
        for flag in ["--amount", "--max-fee", "--max-fee-day"] {
            assert_eq!(parse(&format!("--max-ppm 1 {flag} 2,50")).unwrap_err().exit_code(), 2);
        }
        assert_eq!((ratio("0.65"), ratio("50%")), (Ok(650_000), Ok(500_000)));
        assert!(ratio("0,5").is_err() && ratio("65").is_err());
        assert_eq!(
            (level("0.6"), level("1M")),
            (Ok(Level::Percent(60)), Ok(Level::Sat(1_000_000)))
        );
        assert!(level("60").is_err());
        for (text, hundredths) in [("0.5", 50), ("50%", 50), ("0.35", 35)] {
            assert_eq!(share(text), Ok(hundredths));
        }
        for bad in ["0", "1", "50", "-0.5", "half", "NaN"] {
            assert!(share(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_goal_and_the_fee_limit_are_each_required_once() {
        assert_eq!(request(&parse("--max-ppm 300").unwrap(), None).unwrap_err().code, 2);
        assert_eq!(request(&parse("--to-half").unwrap(), None).unwrap_err().code, 2);
        assert_eq!(request(&parse("--to-half").unwrap(), Some(700)).unwrap().max_ppm, 700);
        for line in ["--to-half --until 0.5 --max-ppm 1", "--to-half --max-ppm x"] {
            assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line}");
        }
        assert_eq!(
            request(&parse("--to-half --max-ppm 300").unwrap(), None).unwrap().aim,
            RequestedAmount::Share(50)
        );
    }

    #[test]
    fn a_share_that_is_missed_by_the_fees_is_reached_but_an_amount_is_not() {
        let report = |moved_sat| Report { moved_sat, wished_sat: 3_050_000, ..Report::default() };
        assert_eq!([true, false].map(|to_share| exit_code(&report(3_048_778), to_share)), [0, 4]);
        assert_eq!([3_000_000, 0].map(|sat| exit_code(&report(sat), true)), [4, 5]);
    }

    #[test]
    fn an_alias_with_an_exclamation_mark_is_named_and_not_excluded() {
        CommandLine::command().debug_assert();
        let drain = request(&parse("--to-half --max-ppm 1 --from !ada").unwrap(), None).unwrap();
        assert_eq!(drain.goal(), crate::search::request::Goal::Drain(50));
    }
}
