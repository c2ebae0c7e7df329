//! A proposal as the first version of `keeper.json` stored it.

use crate::keeper::config::part;
use debal_liquidity::{Method, Need, Proposal, Quote, Source};
use serde::{Deserialize, Serialize};

/// A circular rebalance that would earn more than it costs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Refill {
    /// The id in the approval queue.
    pub id: String,
    /// The source channel.
    pub from: u64,
    /// The destination channel, which gains local balance.
    pub to: u64,
    /// The aliases of the source and destination peers.
    pub names: [String; 2],
    /// The destination peer's public key, in hex.
    pub peer: String,
    /// The amount, in sat.
    pub sat: u64,
    /// The maximum fee rate, in ppm.
    pub max_ppm: u64,
    /// The fee rate of the cheapest known route, in ppm.
    pub about_ppm: u64,
    /// The expected additional fee income of the source and destination channels together.
    pub gain_msat: u64,
    /// The human-readable justification.
    pub why: String,
    /// When the rebalance was proposed, in Unix seconds.
    pub made_s: u64,
    /// Whether the operator approved it.
    pub approved: bool,
}

impl Refill {
    /// The maximum routing fee.
    #[must_use]
    pub fn cost_msat(&self) -> u64 {
        part(self.sat.saturating_mul(1_000), u32::try_from(self.max_ppm).unwrap_or(u32::MAX))
    }
}

impl From<&Refill> for Proposal {
    fn from(refill: &Refill) -> Self {
        let Refill { id, names: [source, target], why, .. } = refill.clone();
        let mut need = Need::new(refill.to, refill.sat, refill.gain_msat);
        (need.peer, need.alias, need.fee_limit_ppm) = (refill.peer.clone(), target, refill.max_ppm);
        let cost_msat = refill.sat.saturating_mul(refill.about_ppm).div_ceil(1_000);
        let quote = Quote::new(Method::Circular, refill.sat, cost_msat, refill.cost_msat());
        let quote = quote.with_source(Source::new(refill.from, source, 0));
        let mut proposal = Self::new(need, quote, refill.gain_msat, refill.made_s);
        (proposal.id, proposal.why, proposal.approved) = (id, why, refill.approved);
        proposal
    }
}
