//! The advice as JSON and CSV.

use super::{Peer, Report};
use crate::books::DAY_MS;
use crate::books::advice::{ChannelAdvice, Doubt, Protection, Verdict};
use crate::cli::CommandOutput;
use crate::cli::report::{self, Record};
use crate::clock;
use debal_types::ChannelId;
use serde_json::{Value, json};

/// The columns of channels and of peers together.
const COLUMNS: [&str; 19] = [
    "advice",
    "reason",
    "channel",
    "peer",
    "alias",
    "local msat",
    "inbound msat",
    "outgoing fees msat",
    "incoming fees msat",
    "yield ppm",
    "last forward",
    "margin",
    "price ppm",
    "own rate ppm",
    "channels",
    "median channel sat",
    "onchain cost sat",
    "break even sat",
    "command",
];

/// The stable names of a verdict and of its reason.
const fn codes(verdict: Verdict) -> [&'static str; 2] {
    match verdict {
        Verdict::Close => ["close", "idle"],
        Verdict::Review(Doubt::Forwarded) => ["review", "low_yield"],
        Verdict::Review(Doubt::Rebalanced) => ["review", "rebalanced"],
        Verdict::Review(Doubt::ShortHistory) => ["review", "short_history"],
        Verdict::Review(Doubt::UnknownPayments) => ["review", "unknown_payments"],
        Verdict::Review(Doubt::Offline) => ["review", "offline"],
        Verdict::Review(Doubt::PendingHtlcs) => ["review", "pending_htlcs"],
        Verdict::Review(Doubt::Limit) => ["review", "limit"],
        Verdict::Review(Doubt::TooLittle) => ["review", "too_little"],
        Verdict::Keep(Protection::Excluded) => ["keep", "excluded"],
        Verdict::Keep(Protection::Private) => ["keep", "private"],
        Verdict::Keep(Protection::Leased) => ["keep", "leased"],
        Verdict::Keep(Protection::Young) => ["keep", "young"],
        Verdict::Keep(Protection::OwnPayments) => ["keep", "own_payments"],
        Verdict::Keep(Protection::NoHistory) => ["keep", "no_history"],
        Verdict::Keep(Protection::Small) => ["keep", "small"],
        Verdict::Keep(Protection::Earning) => ["keep", "earning"],
    }
}

impl Report {
    fn channel_record(&self, advice: &ChannelAdvice) -> Record {
        let ChannelAdvice { channel, row, recent, last_forward_day, verdict } = advice;
        let [code, reason] = codes(*verdict);
        vec![
            ("advice", json!(code)),
            ("reason", json!(reason)),
            ("channel", json!(ChannelId(channel.id).to_string())),
            ("peer", json!(channel.peer.to_string())),
            ("alias", json!(row.alias)),
            ("local msat", json!(row.local_msat)),
            ("inbound msat", json!(row.capacity_msat.saturating_sub(row.local_msat))),
            ("outgoing fees msat", json!(recent.outgoing_fees_msat)),
            ("incoming fees msat", json!(recent.incoming_fees_msat)),
            ("yield ppm", json!(recent.yield_ppm())),
            ("last forward", json!(last_forward_day.map(|day| clock::date(day * DAY_MS)))),
            ("command", json!((*verdict == Verdict::Close).then(|| self.commands.close(channel)))),
        ]
    }

    fn peer_record(&self, peer: &Peer) -> Record {
        let candidate = &peer.candidate;
        vec![
            ("advice", json!("open")),
            ("peer", json!(candidate.key.to_string())),
            ("alias", json!(peer.alias)),
            ("remark", json!(peer.remark)),
            ("margin", json!(candidate.margin.round() as u64)),
            ("price ppm", json!(candidate.price_ppm)),
            ("own rate ppm", json!(candidate.own_rate_ppm.round() as u64)),
            ("channels", json!(candidate.channels)),
            ("median channel sat", json!(candidate.median_channel_sat)),
            ("onchain cost sat", json!(self.cost_sat())),
            ("break even sat", json!(self.break_even_sat(peer))),
            ("command", json!(peer.commands.join(" && "))),
        ]
    }

    pub(super) fn json(&self) -> Value {
        let channels = self.advice.channels.iter().map(|advice| self.channel_record(advice));
        let peers = self.peers.iter().map(|peer| self.peer_record(peer));
        json!({
            "history_days": self.advice.history_days,
            "mean_yield_ppm": self.advice.mean_yield_ppm,
            "freed_msat": self.advice.freed_msat(),
            "amount_sat": self.amount_sat,
            "sat_per_vbyte": self.sat_per_vbyte,
            "onchain_cost_sat": self.cost_sat(),
            "channels": channels.map(report::object).collect::<Value>(),
            "peers": peers.map(report::object).collect::<Value>(),
            "missing": self.gaps,
            "uncertainty": super::text::UNCERTAINTY,
        })
    }

    pub(super) fn csv(&self) -> CommandOutput {
        // Gives a record all of `COLUMNS`, with null in those that it lacks.
        let spread = |record: Record| -> Record {
            let value = |column| record.iter().find(|(name, _)| *name == column);
            let value = |column| value(column).map_or(Value::Null, |(_, value)| value.clone());
            COLUMNS.map(|column| (column, value(column))).into()
        };
        let channels = self.advice.channels.iter().map(|advice| self.channel_record(advice));
        let peers = self.peers.iter().map(|peer| self.peer_record(peer));
        report::csv(&spread(Record::new()), channels.chain(peers).map(spread))
    }
}
