//! Recommends which channels to close or to review.
//!
//! A close is expensive and cannot be undone, so in case of any doubt the advice is only to review
//! the channel.

use super::commands::Commands;
use super::returns::ChannelReturn;
use super::update::{OpenChannel, Updated};
use super::{Books, DAY_MS, Part, Result};
use debal_fees_manager::history::books::{ChannelRow, Forwards};
use debal_liquidity::Settings;
use debal_liquidity::status::todo::{IdleChannel, STAKE_DAYS};
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeMap;

/// The period of a channel's yield.
pub(crate) const YIELD_DAYS: u64 = 60;
/// A channel is closed only after this long without any use.
pub(crate) const IDLE_DAYS: u64 = 90;
/// A channel with less local balance is kept, whatever its yield.
const BALANCE_MIN_MSAT: u64 = 1_000_000_000;
/// Less capital than this is not worth moving.
const MOVED_MIN_MSAT: u64 = 2_000_000_000;
/// Anyone can send a node dust, so smaller receipts in [`IDLE_DAYS`] do not protect a channel.
const RECEIVED_MIN_MSAT: u64 = 10_000_000;
/// The maximum number of closes that one report recommends.
const CLOSES_MAX: usize = 3;
/// The minimum number of channels that the recommended closes leave open.
const CHANNELS_KEPT: usize = 3;
/// The size of a cooperative close, plus that of its output as an input of the next funding
/// transaction.
const CLOSE_VBYTES: u64 = 228;
/// The size of a funding transaction without that input.
const OPEN_VBYTES: u64 = 96;

/// The advice on one channel. The order is that of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Close,
    /// The channel's yield is low, but there is a reason not to close it yet.
    Review(Doubt),
    Keep(Protection),
}

/// The reason for which a channel with a low yield is not to be closed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    Forwarded,
    Rebalanced,
    /// The records do not reach back far enough.
    ShortHistory,
    /// The operator's own payments could not be read.
    UnknownPayments,
    Offline,
    PendingHtlcs,
    /// Other closes already take as many channels, or as much capital, as one report allows.
    Limit,
    /// All closes together would free less than [`MOVED_MIN_MSAT`].
    TooLittle,
}

/// The reason for which a channel is kept without a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protection {
    Excluded,
    Private,
    Leased,
    Young,
    OwnPayments,
    /// The node's records are too short for any verdict.
    NoHistory,
    Small,
    Earning,
}

#[derive(Clone, Debug)]
pub(crate) struct ChannelAdvice {
    pub(crate) channel: OpenChannel,
    pub(crate) row: ChannelRow,
    /// The channel's use in the last [`YIELD_DAYS`].
    pub(crate) recent: ChannelReturn,
    /// The UTC day of its last forward in either direction, in days since 1970.
    pub(crate) last_forward_day: Option<u64>,
    pub(crate) verdict: Verdict,
}

#[derive(Debug)]
pub(crate) struct Advice {
    /// Closes first, then reviews; the lowest yield first.
    pub(crate) channels: Vec<ChannelAdvice>,
    /// The yield of all open channels, with both channels of a forward credited.
    pub(crate) mean_yield_ppm: Option<i64>,
    /// The days for which forwards are on record.
    pub(crate) history_days: u64,
}

impl Advice {
    pub(crate) fn closes(&self) -> impl Iterator<Item = &ChannelAdvice> {
        self.channels.iter().filter(|advice| advice.verdict == Verdict::Close)
    }

    pub(crate) fn freed_msat(&self) -> u64 {
        self.closes().map(|advice| advice.row.local_msat).fold(0, u64::saturating_add)
    }

    /// The transaction size of the recommended closes and of one opening. A new channel also has to
    /// be closed some day, so at least one close is counted.
    pub(crate) fn vbytes(&self) -> u64 {
        self.closes().count().max(1) as u64 * CLOSE_VBYTES + OPEN_VBYTES
    }

    /// The closes and reviews, for the to-do list.
    pub(crate) fn idle_channels(&self, commands: &Commands) -> Vec<IdleChannel> {
        let mean_ppm = self.mean_yield_ppm.unwrap_or(0);
        let idle = |advice: &ChannelAdvice| {
            let own_ppm = advice.recent.yield_ppm().unwrap_or(0);
            let evidence = match advice.verdict {
                Verdict::Keep(_) => return None,
                Verdict::Close => format!("No forward, rebalance or payment in {IDLE_DAYS} days"),
                // Show a ratio instead of the yield. A channel's yield credits each fee to two
                // channels, so it is not comparable with the node's.
                Verdict::Review(_) => format!(
                    "For its balance, it earns {} % as much as your average channel",
                    own_ppm.saturating_mul(100).checked_div(mean_ppm).unwrap_or(0)
                ),
            };

            // These yields credit each fee to two channels, so the gain is half their difference.
            let yearly_ppm = u64::try_from(mean_ppm.saturating_sub(own_ppm)).unwrap_or(0) / 2;
            let yearly_msat = (advice.row.local_msat / 1_000_000).saturating_mul(yearly_ppm);
            let is_close = advice.verdict == Verdict::Close;
            Some(IdleChannel {
                channel: ChannelId(advice.channel.id),
                close_command: is_close.then(|| commands.close(&advice.channel)),
                evidence,
                gain_msat: yearly_msat.saturating_mul(STAKE_DAYS) / 365,
            })
        };
        self.channels.iter().filter_map(idle).collect()
    }

    /// Turns closes into reviews if they exceed a third of the node's local balance or the allowed
    /// number, or if they free too little together.
    fn limit_closes(&mut self) {
        let balances = self.channels.iter().map(|advice| advice.row.local_msat);
        let mut left_msat = balances.fold(0, u64::saturating_add) / 3;
        let mut closes_left = CLOSES_MAX.min(self.channels.len().saturating_sub(CHANNELS_KEPT));
        for advice in self.channels.iter_mut().filter(|advice| advice.verdict == Verdict::Close) {
            if closes_left > 0 && advice.row.local_msat <= left_msat {
                closes_left -= 1;
                left_msat -= advice.row.local_msat;
            } else {
                advice.verdict = Verdict::Review(Doubt::Limit);
            }
        }

        if self.freed_msat() < MOVED_MIN_MSAT {
            for advice in self.channels.iter_mut().filter(|advice| advice.verdict == Verdict::Close)
            {
                advice.verdict = Verdict::Review(Doubt::TooLittle);
            }
        }
    }

    fn sort(&mut self) {
        self.channels.sort_by_key(|advice| {
            let rank = match advice.verdict {
                Verdict::Close => 0,
                Verdict::Review(_) => 1,
                Verdict::Keep(_) => 2,
            };
            (rank, advice.recent.yield_ppm(), std::cmp::Reverse(advice.row.local_msat))
        });
    }
}

/// Whether the operator's settings keep a channel out of the advice.
pub(crate) fn is_excluded_by(settings: &Settings, channel: u64, peer: &NodeKey) -> bool {
    let own = settings.channel(channel, peer);
    own.managed == Some(false) || own.never_source == Some(true)
}

/// The facts about the node against which each channel is judged.
struct Criteria<'a> {
    now_ms: u64,
    history_days: u64,
    knows_payments: bool,
    mean_yield_ppm: Option<i64>,
    is_excluded: &'a dyn Fn(&OpenChannel) -> bool,
}

impl Criteria<'_> {
    /// Judges one channel; `used` is its activity in the last [`IDLE_DAYS`]. The first protection
    /// that applies keeps it, and otherwise the first doubt makes it a review.
    fn verdict(&self, advice: &ChannelAdvice, used: &ChannelReturn) -> Verdict {
        let ChannelAdvice { channel, row, recent, .. } = advice;
        let idle_from_ms = self.now_ms.saturating_sub(IDLE_DAYS * DAY_MS);
        let is_young = row.opened_s.is_none_or(|opened_s| opened_s > idle_from_ms / 1_000);
        let yields = recent.yield_ppm().zip(self.mean_yield_ppm);
        let is_low = recent.forwards == 0 || yields.is_some_and(|(own, mean)| own < mean / 2);

        let protections = [
            ((self.is_excluded)(channel), Protection::Excluded),
            (channel.is_private, Protection::Private),
            (channel.is_leased, Protection::Leased),
            (is_young, Protection::Young),
            (
                used.payments_sent > 0 || used.received_msat >= RECEIVED_MIN_MSAT,
                Protection::OwnPayments,
            ),
            (self.history_days < YIELD_DAYS, Protection::NoHistory),
            (!is_low, Protection::Earning),
            (row.local_msat < BALANCE_MIN_MSAT, Protection::Small),
        ];
        let doubts = [
            (used.forwards > 0, Doubt::Forwarded),
            (used.rebalances > 0, Doubt::Rebalanced),
            (self.history_days < IDLE_DAYS, Doubt::ShortHistory),
            (!self.knows_payments, Doubt::UnknownPayments),
            // A close that has to wait for the peer or an HTLC invites a force close.
            (!channel.is_active, Doubt::Offline),
            (channel.has_htlcs, Doubt::PendingHtlcs),
        ];

        if let Some((_, protection)) = protections.into_iter().find(|(applies, _)| *applies) {
            return Verdict::Keep(protection);
        }
        let doubt = doubts.into_iter().find(|(applies, _)| *applies);
        doubt.map_or(Verdict::Close, |(_, doubt)| Verdict::Review(doubt))
    }
}

impl Books {
    /// Judges the open channels of an update that has just ended.
    pub(crate) fn advice(
        &self,
        updated: &Updated,
        is_excluded: &dyn Fn(&OpenChannel) -> bool,
        now_ms: u64,
    ) -> Result<Advice> {
        let period_of = |days: u64| now_ms.saturating_sub(days * DAY_MS)..u64::MAX;
        let recent = self.returns(&period_of(YIELD_DAYS), now_ms)?;
        let used = self.returns(&period_of(IDLE_DAYS), now_ms)?;
        let first_ms = self.first_forward_day()?.map_or(now_ms, |day| day * DAY_MS);
        let first_ms = first_ms.max(self.forwards_kept_from_ms(now_ms)?);
        let last_forward_days = self.last_forward_days()?;

        let recent_of = |id: u64| recent.channels.get(&id).copied().unwrap_or_default();
        let open: Vec<ChannelReturn> = updated.open.iter().map(|open| recent_of(open.id)).collect();
        let criteria = Criteria {
            now_ms,
            history_days: now_ms.saturating_sub(self.covered(first_ms..u64::MAX).0.start) / DAY_MS,
            knows_payments: [Part::Payments, Part::Invoices]
                .iter()
                .all(|part| !updated.failures.contains_key(part)),
            mean_yield_ppm: ChannelReturn::mean_yield_ppm(&open),
            is_excluded,
        };

        let judged = updated.open.iter().zip(open).map(|(channel, recent)| {
            let mut advice = ChannelAdvice {
                channel: channel.clone(),
                row: self.channels.get(&channel.id).cloned().unwrap_or_default(),
                recent,
                last_forward_day: last_forward_days.get(&channel.id).copied(),
                verdict: Verdict::Close,
            };
            let used = used.channels.get(&channel.id).copied().unwrap_or_default();
            advice.verdict = criteria.verdict(&advice, &used);
            advice
        });

        let Criteria { mean_yield_ppm, history_days, .. } = criteria;
        let mut advice = Advice { channels: judged.collect(), mean_yield_ppm, history_days };
        // The closes with the lowest yield get the limited places. The others move to the reviews.
        advice.sort();
        advice.limit_closes();
        advice.sort();
        Ok(advice)
    }

    /// The UTC day of each channel's last forward, by its current id.
    fn last_forward_days(&self) -> Result<BTreeMap<u64, u64>> {
        let mut last_days = BTreeMap::<u64, u64>::new();
        let Some(history) = self.reader.fee_history() else { return Ok(last_days) };
        for (id, day) in Forwards(history).last_days()? {
            let last = last_days.entry(self.reader.current_id(ChannelId(id)).0).or_default();
            *last = day.max(*last);
        }
        Ok(last_days)
    }
}
