//! Formats the advice as text: the summary and its uncertainty first, then closes, peers and
//! reviews.

use super::{Peer, Report};
use crate::books::DAY_MS;
use crate::books::advice::{ChannelAdvice, Doubt, IDLE_DAYS, Protection, Verdict, YIELD_DAYS};
use crate::books::commands::folded;
use crate::cli::report::{Entry, percent, table};
use crate::cli::show::{sat, short, thousands};
use debal_types::{ChannelId, NodeKey};
use debal_web::words::counted;
use std::collections::BTreeMap;

pub(super) const UNCERTAINTY: &str = "This advice is uncertain. On one real node, 12 % of such \
    closing verdicts were wrong, and 54 % of new channels repaid their on-chain cost within 180 \
    days at 2 sat/vB, but only 7 % at 20.";
/// Above this fee rate, in sat/vB, few new channels repay their cost.
const HIGH_FEE_RATE: u64 = 5;
const REVIEWS_SHOWN: usize = 10;

fn paragraph(text: &str) -> String {
    debal_text::wrapped(text, 0)
}

const fn doubt_text(doubt: Doubt) -> &'static str {
    match doubt {
        Doubt::Forwarded => "has forwards",
        Doubt::Rebalanced => "was rebalanced",
        Doubt::ShortHistory => "short history",
        Doubt::UnknownPayments => "payments unknown",
        Doubt::Offline => "peer is offline",
        Doubt::PendingHtlcs => "pending HTLCs",
        Doubt::Limit => "over the limit",
        Doubt::TooLittle => "frees too little",
    }
}

const fn protection_text(protection: Protection) -> &'static str {
    match protection {
        Protection::Excluded => "excluded",
        Protection::Private => "private",
        Protection::Leased => "leased",
        Protection::Young => "younger than 90 days",
        Protection::OwnPayments => "used by your own payments",
        Protection::NoHistory => "without enough history",
        Protection::Small => "with less than 1,000,000 sat local",
        Protection::Earning => "with at least half the mean yield",
    }
}

fn name(alias: &str, key: &NodeKey) -> Entry {
    Entry::Alias(if alias.is_empty() { short(&key.to_string()) } else { alias.to_owned() })
}

impl Report {
    pub(super) fn text(&self) -> String {
        let mut sections =
            vec![self.summary(), self.closes(), self.openings(), self.reviews(), self.kept()];
        sections.retain(|section| !section.is_empty());
        sections.join("\n")
    }

    fn reviewed(&self) -> impl Iterator<Item = (&ChannelAdvice, Doubt)> {
        self.advice.channels.iter().filter_map(|advice| match advice.verdict {
            Verdict::Review(doubt) => Some((advice, doubt)),
            _ => None,
        })
    }

    fn summary(&self) -> String {
        let advice = &self.advice;
        let all = counted(advice.channels.len() as u64, "channel");
        let mut text = match advice.closes().count() {
            0 => format!("Close none of {all}"),
            closes => {
                format!("Close {closes} of {all}, which frees {} sat", sat(advice.freed_msat()))
            }
        };
        text += &match self.reviewed().count() {
            0 => ".\n".to_owned(),
            reviews => format!(". Review {reviews}.\n"),
        };

        if advice.history_days < YIELD_DAYS {
            let days = advice.history_days;
            text +=
                &format!("A verdict needs {YIELD_DAYS} days of forwards; the node has {days}.\n");
        }
        text.extend(self.gaps.iter().map(|gap| format!("{gap}.\n")));
        if self.sat_per_vbyte > HIGH_FEE_RATE {
            let rate = self.sat_per_vbyte;
            text += &format!("On-chain fees are high, at {rate} sat/vB. Consider waiting.\n");
        }
        paragraph(&(text + UNCERTAINTY))
    }

    /// The first columns of both tables of channels.
    fn evidence(&self, advice: &ChannelAdvice) -> Vec<Entry> {
        let idle_days =
            advice.last_forward_day.map(|day| (self.now_ms / DAY_MS).saturating_sub(day));
        vec![
            Entry::Text(ChannelId(advice.channel.id).to_string()),
            name(&advice.row.alias, &advice.channel.peer),
            Entry::Number(sat(advice.row.local_msat)),
            Entry::Number(idle_days.map_or("always".to_owned(), |days| days.to_string())),
        ]
    }

    fn closes(&self) -> String {
        let row = |advice: &ChannelAdvice| {
            let inbound_msat = advice.row.capacity_msat.saturating_sub(advice.row.local_msat);
            self.evidence(advice).into_iter().chain([Entry::Number(sat(inbound_msat))]).collect()
        };
        let rows: Vec<Vec<Entry>> = self.advice.closes().map(row).collect();
        if rows.is_empty() {
            return String::new();
        }

        let mut text = format!("Close: no forward, rebalance or payment in {IDLE_DAYS} days\n");
        text += &table(&["channel", "peer", "local sat", "idle days", "inbound lost"], &rows);
        text += "These commands close cooperatively, and never force a close:\n";
        text.extend(
            self.advice.closes().map(|advice| folded(&self.commands.close(&advice.channel))),
        );
        text
    }

    fn openings(&self) -> String {
        let Some(best) = self.peers.first() else {
            return "Open: the graph shows no other node with 5 channels and 20,000,000 sat.\n"
                .into();
        };

        let row = |peer: &Peer| {
            let candidate = &peer.candidate;
            let numbers = [
                candidate.price_ppm,
                candidate.own_rate_ppm.round() as u64,
                candidate.channels as u64,
                candidate.median_channel_sat,
                self.break_even_sat(peer),
            ];
            let numbers = numbers.map(|number| Entry::Number(thousands(number)));
            [name(&peer.alias, &candidate.key)].into_iter().chain(numbers).collect()
        };

        let heads = ["peer", "price", "its rate", "channels", "median sat", "break-even"];
        let mut text = "Open: peers ranked by public fee rates in ppm, the best first\n".to_owned();
        text += &table(&heads, &self.peers.iter().map(row).collect::<Vec<_>>());
        text.extend(self.peers.iter().filter_map(|peer| {
            let name = debal_web::words::plain(&peer.alias);
            Some(paragraph(&format!("{name}: {}.", peer.remark.as_ref()?)))
        }));

        text += &paragraph(&format!(
            "price: what others charge towards it. break-even: the sat to forward at that price to \
             repay {} sat on chain ({} and one opening, at {} sat/vB). A peer may refuse a channel \
             far below its median.\nFor the first one, with {} sat; --json has the others:",
            thousands(self.cost_sat()),
            counted(self.advice.closes().count().max(1) as u64, "close"),
            self.sat_per_vbyte,
            thousands(self.amount_sat),
        ));
        text.extend(best.commands.iter().map(|command| folded(command)));
        text
    }

    fn reviews(&self) -> String {
        let row = |(advice, doubt): (&ChannelAdvice, Doubt)| {
            let more = [
                Entry::Number(percent(advice.recent.yield_ppm())),
                Entry::Text(doubt_text(doubt).to_owned()),
            ];
            self.evidence(advice).into_iter().chain(more).collect()
        };
        let rows: Vec<Vec<Entry>> = self.reviewed().take(REVIEWS_SHOWN).map(row).collect();
        if rows.is_empty() {
            return String::new();
        }

        let mut text = paragraph(&format!(
            "Review: under half the mean yield of {} % a year ({YIELD_DAYS} days, both directions)",
            percent(self.advice.mean_yield_ppm)
        ));
        text +=
            &table(&["channel", "peer", "local sat", "idle days", "yield", "why no close"], &rows);
        if let more @ 1.. = self.reviewed().count() - rows.len() {
            text += &format!("and {more} more, in --csv and --json\n");
        }
        if self.reviewed().any(|(_, doubt)| doubt == Doubt::Limit) {
            text += &paragraph(
                "The limit is three channels and a third of the capital, with three channels kept. \
                 After closing, wait 60 days before you follow new advice.",
            );
        }
        text
    }

    fn kept(&self) -> String {
        let mut counts = BTreeMap::<Protection, usize>::new();
        for advice in &self.advice.channels {
            if let Verdict::Keep(protection) = advice.verdict {
                *counts.entry(protection).or_default() += 1;
            }
        }
        let part = |(protection, count)| format!("{count} {}", protection_text(protection));
        let parts: Vec<String> = counts.into_iter().rev().map(part).collect();
        if parts.is_empty() {
            String::new()
        } else {
            paragraph(&format!("Keep: {}.", parts.join("; ")))
        }
    }
}
