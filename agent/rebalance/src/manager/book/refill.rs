//! A proposal as the first version of `keeper.json` stored it.

use debal_liquidity::{Method, Need, Proposal, Quote, Source, part};
use serde::{Deserialize, Serialize};

/// A proposed circular payment from the channel `from` to the channel `to`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Refill {
    id: String,
    from: u64,
    to: u64,
    /// The aliases of the source and destination peers.
    names: [String; 2],
    /// The destination peer's public key, in hex.
    peer: String,
    sat: u64,
    max_ppm: u64,
    /// The fee rate of the cheapest known route, in ppm.
    about_ppm: u64,
    /// The expected additional fee income of the source and destination channels together.
    gain_msat: u64,
    why: String,
    /// When the rebalance was proposed, in Unix seconds.
    made_s: u64,
    approved: bool,
}

impl From<&Refill> for Proposal {
    fn from(refill: &Refill) -> Self {
        let Refill { id, names: [source, target], why, .. } = refill.clone();
        let mut need = Need::new(refill.to, refill.sat, refill.gain_msat);
        need.peer.clone_from(&refill.peer);
        need.alias = target;
        need.fee_limit_ppm = refill.max_ppm;

        let cost_msat = refill.sat.saturating_mul(refill.about_ppm).div_ceil(1_000);
        let max_ppm = u32::try_from(refill.max_ppm).unwrap_or(u32::MAX);
        let max_cost_msat = part(refill.sat.saturating_mul(1_000), max_ppm);
        let quote = Quote::new(Method::Circular, refill.sat, cost_msat, max_cost_msat);
        let quote = quote.with_source(Source::new(refill.from, source, 0));
        let proposal = Self::new(need, quote, refill.gain_msat, refill.made_s);
        Self { id, why, approved: refill.approved, ..proposal }
    }
}
