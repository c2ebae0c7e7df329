//! The on-chain fees that the node has paid, summed by purpose.

use crate::client::Lnd;
use crate::error::Result;
use crate::records::Fee;
use std::collections::BTreeMap;

/// What a fee was paid for. A channel has its confirmed id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Purpose {
    /// The funding transaction of this channel.
    Opening(u64),
    /// The closing transaction of this channel, and the sweeps of its outputs.
    Closing(u64),
    /// Any other transaction of the wallet.
    Wallet,
}

/// The fees of the confirmed transactions of a period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OnchainFees {
    /// The sums, in msat. Channels that share a transaction share its fee equally.
    pub msat: BTreeMap<Purpose, u64>,
    /// The closed channels with a fee that may be ours, but that the wallet's records do not show.
    pub incomplete: Vec<u64>,
}

impl Lnd {
    /// The on-chain fees since a Unix second.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn onchain_fees(&self, since_s: u64) -> Result<OnchainFees> {
        let open = self.list_channels().await?.into_iter();
        let points = open.map(|open| (open.point, open.confirmed_id.unwrap_or(open.channel_id)));
        let mut sums = BTreeMap::<Purpose, i64>::new();
        let mut fees = OnchainFees::default();
        let chain = self.chain(&points.collect()).await?;
        for paid in chain.fees.iter().filter(|paid| paid.at_s >= since_s) {
            match (paid.fee, paid.purpose) {
                (Fee::Paid { msat }, purpose) => {
                    let sum = sums.entry(purpose).or_default();
                    *sum = sum.saturating_add(msat);
                }
                (_, Purpose::Closing(channel)) => fees.incomplete.push(channel),
                _ => {}
            }
        }
        let paid = sums.into_iter().filter(|(_, msat)| *msat > 0);
        fees.msat = paid.map(|(purpose, msat)| (purpose, msat.unsigned_abs())).collect();
        fees.incomplete.sort_unstable();
        fees.incomplete.dedup();
        Ok(fees)
    }
}
