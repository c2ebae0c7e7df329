//! A method's quote for a need, and the proposal that results from accepting it.

use crate::amount::{WHOLE_PPM, fee_text, part, rate_ppm, sat_up, thousands};
use crate::need::{Need, TargetSetting};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A method of moving liquidity. The order breaks ties between equally good quotes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Method {
    /// A cycle that the group's leader plans.
    Cycle,
    /// A payment from this node to itself.
    #[default]
    Circular,
    /// On-chain funds for local balance. The agent makes no swaps, but stored budgets can still
    /// hold the costs of past ones.
    Swap,
    /// Circular payments that the operator ordered. They have no quote.
    Manual,
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cycle => "group cycle",
            Self::Circular => "circular payment",
            Self::Swap => "swap",
            Self::Manual => "manual rebalance",
        })
    }
}

/// The channel that a quote takes its liquidity from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// Short channel id.
    pub channel: u64,
    /// The alias of the channel's peer.
    pub alias: String,
    /// The fee income that it is expected to lose.
    pub loss_msat: u64,
}

impl Source {
    /// A source that loses `loss_msat` of fee income.
    #[must_use]
    pub fn new(channel: u64, alias: impl Into<String>, loss_msat: u64) -> Self {
        Self { channel, alias: alias.into(), loss_msat }
    }
}

/// An offer to meet a need, or a part of it. Quotes of one method add up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quote {
    /// The method.
    pub method: Method,
    /// The source channel, if this node picks it.
    pub source: Option<Source>,
    /// The amount that the target channel receives.
    pub amount_sat: u64,
    /// The expected cost to this node, net of anything that others pay back.
    pub cost_msat: u64,
    /// The maximum price. This is what is approved and reserved.
    pub max_cost_msat: u64,
    /// The probability of success. A failed attempt costs nothing.
    pub probability_ppm: u32,
}

impl Quote {
    /// A quote that is expected to succeed.
    #[must_use]
    pub const fn new(method: Method, amount_sat: u64, cost_msat: u64, max_cost_msat: u64) -> Self {
        let probability_ppm = WHOLE_PPM as u32;
        Self { method, source: None, amount_sat, cost_msat, max_cost_msat, probability_ppm }
    }

    /// Sets the channel that the quote takes its liquidity from.
    #[must_use]
    pub fn with_source(self, source: Source) -> Self {
        Self { source: Some(source), ..self }
    }

    /// The source channel; zero, which no channel has, if there is none.
    pub fn source_id(&self) -> u64 {
        self.source.as_ref().map_or(0, |source| source.channel)
    }

    /// The expected cost as a rate.
    pub fn cost_ppm(&self) -> u64 {
        rate_ppm(self.cost_msat, self.amount_sat)
    }

    /// The maximum price as a rate, rounded up.
    pub fn max_ppm(&self) -> u64 {
        self.max_cost_msat.saturating_mul(1_000).div_ceil(self.amount_sat.max(1))
    }

    /// The fee income that the source channel is expected to lose.
    pub fn loss_msat(&self) -> u64 {
        self.source.as_ref().map_or(0, |source| source.loss_msat)
    }

    /// Whether this is a group cycle that costs the node nothing.
    pub(crate) fn is_free_cycle(&self) -> bool {
        self.method == Method::Cycle && self.max_cost_msat == 0
    }

    /// The expected value less cost, if success is worth `value_msat`.
    pub(crate) fn net_msat(&self, value_msat: u64) -> i128 {
        let expected = |msat| i128::from(part(msat, self.probability_ppm));
        expected(value_msat) - expected(self.cost_msat)
    }
}

/// A chosen quote: shown in `observe`, approved in `suggest`, executed in `act`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The proposal's id in the approval queue; empty while it is not queued.
    pub id: String,
    /// The need that it serves.
    pub need: Need,
    /// The quote, cut to the price limits and the budget.
    pub quote: Quote,
    /// The additional fee income expected, less what the source loses.
    pub gain_msat: u64,
    /// The human-readable justification.
    pub why: String,
    /// When it was made, in Unix seconds.
    pub made_s: u64,
    /// Whether the operator approved it.
    pub approved: bool,
}

impl Proposal {
    /// A proposal that is not in the approval queue.
    #[must_use]
    pub const fn new(need: Need, quote: Quote, gain_msat: u64, made_s: u64) -> Self {
        Self {
            id: String::new(),
            need,
            quote,
            gain_msat,
            why: String::new(),
            made_s,
            approved: false,
        }
    }

    /// The expected gain less cost; negative where only a target justifies it.
    pub fn net_msat(&self) -> i128 {
        self.quote.net_msat(self.gain_msat)
    }

    /// A human-readable description.
    pub fn what(&self) -> String {
        let sat = thousands(self.quote.amount_sat);
        let to = &self.need.alias;
        match &self.quote.source {
            Some(source) => format!("Move {sat} sat from {} to {to}", source.alias),
            None => format!("Let group cycles move up to {sat} sat to {to}"),
        }
    }

    /// The human-readable price.
    pub fn price(&self) -> String {
        self.price_text("about")
    }

    fn price_text(&self, bound: &str) -> String {
        let Quote { cost_msat, max_cost_msat, .. } = self.quote;
        if max_cost_msat == 0 {
            return "nothing".to_owned();
        }
        let cost = fee_text(cost_msat);
        let ppm = self.quote.cost_ppm();
        let most = sat_up(max_cost_msat);
        format!("{bound} {cost} ({ppm} ppm), at most {most}")
    }

    /// The amount by which the expected cost exceeds the expected gain.
    pub const fn loss_msat(&self) -> u64 {
        self.quote.cost_msat.saturating_sub(self.gain_msat)
    }

    /// The expected loss and the setting that causes it, if there is one.
    pub fn loss(&self) -> Option<String> {
        let loss = fee_text(Some(self.loss_msat()).filter(|msat| *msat > 0)?);
        // A cycle's quoted cost is this node's bid, and the leader's plan may charge less.
        let bound = if self.quote.method == Method::Cycle { "up to " } else { "" };
        let setting = self.need.setting.unwrap_or(TargetSetting::Target);
        Some(format!("expected loss {bound}{loss}, because of {setting}"))
    }

    /// [`Self::price`] with [`Self::loss`]. Every view of a proposal shows this.
    pub fn price_with_loss(&self) -> String {
        // A circular payment is quoted at its cheapest routes, which have not been tried and may
        // fail. The real cost can be several times higher, so the price is shown as "from".
        let is_untried = self.quote.method == Method::Circular;
        let price = if is_untried { self.price_text("from") } else { self.price() };
        match self.loss() {
            Some(loss) => format!("{price} ({loss})"),
            None => price,
        }
    }

    /// [`Self::what`] with its price.
    pub fn summary(&self) -> String {
        format!("{}, which costs {}", self.what(), self.price_with_loss())
    }

    /// Whether both use the same method between the same channels.
    pub fn is_like(&self, other: &Self) -> bool {
        self.quote.method == other.quote.method
            && self.quote.source_id() == other.quote.source_id()
            && self.need.channel == other.need.channel
    }
}
