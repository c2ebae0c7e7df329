//! `debal fees replay`: estimates what other fees would have earned over the recorded history.
//!
//! The command only reads the history. The output always shows how uncertain an estimate is: its 95
//! % interval, the share of it that rests on rates far from any that were tried, and the channels
//! with too little data.

use crate::cli::Output;
use crate::cli::access::now_s;
use crate::cli::args::{Common, DialectName, HistoryFile};
use crate::cli::job::LEARNING_HISTORY_S;
use crate::cli::reports::{open, right, table};
use crate::cli::rule_file::{compile, rule_file};
use crate::cli::show;
use crate::history::FeeHistory;
use crate::learn_from_history;
use comfy_table::Cell;
use debal_fees::learn::DAY_S;
use debal_fees::learn::demand::RatePeriod;
use debal_fees::learn::learner::{Learner, Past};
use debal_fees::learn::replay::{BALANCES, Case, Estimate, Method};
use debal_fees::learn::span::{Forward, Sample, Span};
use debal_fees::learn::supply::Inbound;
use debal_fees::learned::{Curves, RULE_FILE};
use debal_fees::{Advice, AdviceRequest, Adviser, NodeState, Property, Rules, evaluate_advised};
use debal_text::Failure;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;

/// The number of demand curves that are sampled from each posterior.
const DRAWS: usize = 1_000;
/// Fixed, so that the same history gives the same table.
const SEED: u64 = 1;
/// The fixed fee rates that are compared.
const FIXED_PPM: [u32; 7] = [25, 50, 100, 200, 400, 800, 1_600];
/// The proportional fees that are compared, each as its rates at a full and an empty channel.
const PROPORTIONAL_PPM: [(u32, u32); 3] = [(50, 500), (100, 1_000), (200, 2_000)];
/// Fewer forwards than this say little about a channel.
const FEW_FORWARDS: usize = 20;

/// Each channel's fee rate in ppm for each balance class, from empty to full. The classes divide
/// the possible local balances into `BALANCES` equal ranges.
type Rates = BTreeMap<u64, [u32; BALANCES]>;

/// One channel's history in the replayed period.
struct ChannelRecords {
    channel: u64,
    periods: Vec<RatePeriod>,
    forwards: Vec<Forward>,
    /// The time in Unix seconds and the amount in msat of each incoming forward.
    incoming: Vec<(i64, u64)>,
    samples: Vec<Sample>,
    capacity_msat: u64,
}

impl ChannelRecords {
    fn case(&self, end_s: i64, rates: &Rates) -> Case<'_> {
        let inbound = Inbound { capacity_msat: self.capacity_msat, incoming: &self.incoming };
        let past = Past {
            periods: &self.periods,
            forwards: &self.forwards,
            inbound,
            samples: &self.samples,
            now_s: end_s,
        };
        Case { rules_ppm: rates.get(&self.channel).copied(), ..Case::of(&Learner::default(), past) }
    }

    fn fees_tried(&self) -> usize {
        let fees: std::collections::BTreeSet<u32> =
            self.periods.iter().map(|period| period.fee_ppm).collect();
        fees.len()
    }
}

/// The amount of data behind the comparison.
struct Evidence {
    channels: usize,
    /// The number of channels with fewer than [`FEW_FORWARDS`] forwards.
    few_forwards: usize,
    /// The number of channels that have had only one fee rate.
    one_fee: usize,
    forwards: usize,
    days: f64,
    /// The number of channels for which the rules set no fee.
    without_rules: usize,
}

/// Compares the current fees with fixed, proportional and learned ones, and those of a rule file.
pub fn replay(
    history_file: &HistoryFile,
    common: &Common,
    days: u32,
    dialect: Option<DialectName>,
) -> Result<Output, Failure> {
    let file = common.config.as_ref().map(|_| rule_file(common, dialect)).transpose()?;
    let history = open(history_file)?;
    let records = read(&history, days)?;
    let state = newest_state(&history)?;

    let mut rule_rates = Rates::new();
    let mut without_rules = 0;
    if let Some(file) = &file {
        let text = "the history has no node snapshot; run `debal fees apply` to add one";
        let state = state.clone().ok_or_else(|| Failure::failed(text).with_kind("history"))?;
        rule_rates = rates_by_balance(&file.rules, state, &Curves::new());
        without_rules =
            records.iter().filter(|record| !rule_rates.contains_key(&record.channel)).count();
    }

    let end_s = end_of(&records);
    let estimate = |methods: &[Method], rates: &Rates| {
        let cases: Vec<Case<'_>> = records.iter().map(|record| record.case(end_s, rates)).collect();
        debal_fees::learn::replay::replay(&Learner::default(), &cases, methods, DRAWS, SEED)
    };

    let mut methods = vec![Method::Present, Method::Recorded];
    methods.extend(file.as_ref().map(|_| Method::Rules));
    methods.extend(FIXED_PPM.map(Method::Fixed));
    methods.extend(
        PROPORTIONAL_PPM.map(|(full_ppm, empty_ppm)| Method::Proportional { full_ppm, empty_ppm }),
    );

    let mut estimates = estimate(&methods, &rule_rates);
    // The learner's rates are replayed like those of a rule file, and the row is relabelled below.
    let learned = match state {
        Some(state) => estimate(
            &[Method::Rules],
            &learned_rates(history_file, file.map(|file| file.rules), state)?,
        ),
        // Without a snapshot of the node, each channel learns by itself.
        None => estimate(&[Method::Learned], &Rates::new()),
    };
    estimates.extend(learned.into_iter().map(|row| Estimate { method: Method::Learned, ..row }));

    let evidence = evidence(&records, end_s, without_rules);
    let text = if common.json {
        format!("{}\n", as_json(&estimates, &evidence))
    } else {
        as_text(&estimates, &evidence)
    };
    Ok(Output { text, notes: String::new(), code: 0 })
}

/// Reads the history of each channel that has a known fee rate in the last `days`.
fn read(history: &FeeHistory, days: u32) -> Result<Vec<ChannelRecords>, Failure> {
    let newest_ns = history.newest_forward_ns()?;
    let newest_s = newest_ns.map_or_else(now_s, |at_ns| at_ns.div_euclid(1_000_000_000) + 1);
    let samples = history.newest_samples()?;
    let end_s = samples.iter().map(|sample| sample.at_s).max().unwrap_or(newest_s).max(newest_s);
    let span = Span { from_s: end_s.saturating_sub(i64::from(days) * DAY_S), to_s: end_s };

    let mut outgoing = history.out_by_channel(span)?;
    let mut records = Vec::new();
    for newest in samples {
        let channel = newest.channel;
        let all_periods = history.periods(channel, end_s)?;
        let clip_to_span = |period: &RatePeriod| RatePeriod {
            span: Span { from_s: period.span.from_s.max(span.from_s), ..period.span },
            ..*period
        };
        let periods: Vec<RatePeriod> = all_periods
            .iter()
            .map(clip_to_span)
            .filter(|period| period.span.length_s() > 0)
            .collect();
        let Some(first) = periods.first() else { continue };
        let span = Span { from_s: first.span.from_s, ..span };

        let mut forwards = outgoing.remove(&channel).unwrap_or_default();
        // A forward from before the first known rate cannot be attributed to one.
        forwards.retain(|forward| span.holds(forward.at_s));
        records.push(ChannelRecords {
            channel,
            periods,
            forwards,
            incoming: history.incoming_forwards(channel, span)?,
            samples: history.samples(channel, span)?,
            capacity_msat: newest.capacity_msat.unsigned_abs(),
        });
    }
    Ok(records)
}

fn end_of(records: &[ChannelRecords]) -> i64 {
    let ends = records.iter().filter_map(|record| record.periods.last());
    ends.map(|period| period.span.to_s).max().unwrap_or(0)
}

fn newest_state(history: &FeeHistory) -> Result<Option<NodeState>, Failure> {
    let text = history.newest_state()?;
    text.as_deref().map(NodeState::from_json).transpose().map_err(|error| {
        Failure::failed(format!("invalid node snapshot in the history: {error}"))
            .with_kind("history")
    })
}

/// The rates that the fee learner would set under the given rules. If those do not enable learning,
/// the rule file that `debal init` writes is used instead.
fn learned_rates(
    history_file: &HistoryFile,
    rules: Option<Rules>,
    state: NodeState,
) -> Result<Rates, Failure> {
    let rules = match rules.filter(|rules| rules.place_of(Property::LearningEnabled).is_some()) {
        Some(rules) => rules,
        None => compile(Path::new("learned-fees.conf"), RULE_FILE, None)?.rules,
    };
    let history = crate::history::FeeHistory::borrow(
        &history_file.history,
        state.node.now.saturating_sub(LEARNING_HISTORY_S),
    )?;
    let learned = learn_from_history(&history, &rules, &state)?;
    if let Some(fault) = learned.fault() {
        return Err(Failure::failed(fault));
    }
    Ok(rates_by_balance(&rules, state, &learned.curves))
}

/// Gives the rules each channel's learned rate, as if its local balance were `local_share` of its
/// capacity.
struct RatesAt<'a> {
    curves: &'a Curves,
    local_share: f64,
}

impl Adviser for RatesAt<'_> {
    fn advise(&self, request: &AdviceRequest) -> Advice {
        let local_sat = self.local_share * request.capacity_sat as f64;
        match self.curves.get(&request.chan_id) {
            Some(curve) => Advice::Fee { fee_ppm: curve.ppm_at(local_sat), why: String::new() },
            None => Advice::Fallback { why: String::new() },
        }
    }
}

/// The rules' rate at each class of balance. Channels whose rate they never set have no entry.
fn rates_by_balance(rules: &Rules, mut state: NodeState, curves: &Curves) -> Rates {
    let mut fees = Rates::new();
    for class in 0..BALANCES {
        for channel in &mut state.channels {
            let funds = &mut channel.funds;
            let usable = funds.local_balance.saturating_add(funds.remote_balance).max(0);
            // There are ten classes, so the middle of each is an odd number of twentieths.
            funds.local_balance = usable / 20 * (2 * class as i64 + 1);
            funds.remote_balance = usable - funds.local_balance;
        }

        let learned = RatesAt { curves, local_share: (class as f64 + 0.5) / BALANCES as f64 };
        let evaluation = evaluate_advised(rules, &state, Some(&learned));
        for (decision, channel) in evaluation.decisions.iter().zip(&state.channels) {
            let target = decision.target.as_ref().filter(|_| decision.error.is_none());
            let rule_ppm = target.and_then(|target| target.fee_ppm);
            let fee = rule_ppm.unwrap_or(channel.local_policy.fee_ppm.into());
            let fee = u32::try_from(fee.max(0)).unwrap_or(u32::MAX);
            if rule_ppm.is_some() || fees.contains_key(&channel.chan_id) {
                let rates = fees.entry(channel.chan_id).or_insert([fee; BALANCES]);
                if let Some(slot) = rates.get_mut(class) {
                    *slot = fee;
                }
            }
        }
    }
    fees
}

fn evidence(records: &[ChannelRecords], end_s: i64, without_rules: usize) -> Evidence {
    let first_s = records.iter().filter_map(|record| record.periods.first());
    let first_s = first_s.map(|period| period.span.from_s).min().unwrap_or(end_s);
    let count =
        |is: fn(&ChannelRecords) -> bool| records.iter().filter(|record| is(record)).count();
    Evidence {
        channels: records.len(),
        few_forwards: count(|record| record.forwards.len() < FEW_FORWARDS),
        one_fee: count(|record| record.fees_tried() < 2),
        forwards: records.iter().map(|record| record.forwards.len()).sum(),
        days: (end_s - first_s) as f64 / DAY_S as f64,
        without_rules,
    }
}

impl Evidence {
    /// The reasons why the estimates may be unreliable.
    fn warnings(&self) -> Vec<String> {
        let Self { channels, few_forwards, one_fee, without_rules, days, .. } = *self;

        let mut warnings = Vec::new();
        if few_forwards > 0 {
            warnings.push(format!(
                "{few_forwards} of {channels} channels have fewer than {FEW_FORWARDS} forwards: \
                 too few to compare fees."
            ));
        }
        if one_fee > 0 {
            warnings.push(format!(
                "{one_fee} of {channels} channels have only had one fee rate: their revenue at \
                 other rates is assumed, not measured."
            ));
        }
        if days < 14.0 {
            warnings
                .push(format!("Only {days:.1} days are recorded: less than two weekly cycles."));
        }
        if without_rules > 0 {
            warnings.push(format!(
                "The rules set no fee for {without_rules} of {channels} channels: their current \
                 fee is used."
            ));
        }
        warnings
    }
}

fn name(method: Method) -> String {
    match method {
        Method::Present => "present".to_owned(),
        Method::Recorded => "as it was".to_owned(),
        Method::Rules => "rules".to_owned(),
        Method::Fixed(fee) => format!("fixed {fee}"),
        Method::Proportional { full_ppm, empty_ppm } => {
            format!("proportional {full_ppm}..{empty_ppm}")
        }
        Method::Learned => "learned".to_owned(),
    }
}

/// Rounds an estimate to whole sat.
fn sat(msat: f64) -> i64 {
    (msat / 1_000.0).round() as i64
}

fn percent(share: f64) -> i64 {
    (100.0 * share).round() as i64
}

fn as_text(estimates: &[Estimate], evidence: &Evidence) -> String {
    let Evidence { channels, forwards, days, .. } = evidence;
    let mut text = format!(
        "{forwards} forwards out of {channels} channels in {days:.1} days, with known fees.\n"
    );
    if *channels == 0 {
        return text + "Nothing to compare: `debal fees daemon` records fees and forwards.\n";
    }

    let heads = ["fees", "sat per day", "95 %", "gain", "95 %", "unknown"];
    let mut rows = table(&heads);
    for estimate in estimates {
        let (low, high) = estimate.interval_msat_per_day;
        let (gain, gain_low, gain_high) = estimate.gain_msat_per_day;
        rows.add_row(vec![
            Cell::new(name(estimate.method)),
            right(sat(estimate.mean_msat_per_day)),
            right(format!("{} to {}", sat(low), sat(high))),
            right(format!("{:+}", sat(gain))),
            right(format!("{:+} to {:+}", sat(gain_low), sat(gain_high))),
            right(format!("{} %", percent(estimate.unknown_ground))),
        ]);
    }

    text += &format!("\n{rows}\n\n");
    text += "gain: extra sat per day over the current fees, for the same sampled demand.\n";
    if estimates.iter().any(|estimate| estimate.method == Method::Rules) {
        text += "rules: the strategies' own rates, without learning.\n";
    }
    text += "learned: the rates that the learner would now set at the recorded balances.\n";
    text += "unknown: share of fees that are over twice or under half of every fee tried.\n";
    for warning in evidence.warnings() {
        text += &show::wrapped("", &format!("warning: {warning}"));
    }
    text + "Nothing was applied; the response to untried fees is an estimate.\n"
}

fn as_json(estimates: &[Estimate], evidence: &Evidence) -> serde_json::Value {
    let rows: Vec<serde_json::Value> = estimates
        .iter()
        .map(|estimate| {
            let (low, high) = estimate.interval_msat_per_day;
            let (gain, gain_low, gain_high) = estimate.gain_msat_per_day;
            json!({
                "fees": name(estimate.method),
                "method": estimate.method,
                "mean_sat_per_day": sat(estimate.mean_msat_per_day),
                "interval_sat_per_day": [sat(low), sat(high)],
                "gain_sat_per_day": sat(gain),
                "gain_interval_sat_per_day": [sat(gain_low), sat(gain_high)],
                "unknown_ground_percent": percent(estimate.unknown_ground),
            })
        })
        .collect();
    let Evidence { channels, few_forwards, one_fee, forwards, without_rules, .. } = *evidence;
    json!({
        "channels": channels,
        "forwards": forwards,
        "channels_with_few_forwards": few_forwards,
        "channels_with_one_fee": one_fee,
        "channels_without_rules": without_rules,
        "warnings": evidence.warnings(),
        "estimates": rows,
    })
}
