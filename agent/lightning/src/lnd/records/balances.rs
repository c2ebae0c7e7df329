//! Reads the node's wallet and channel balances, against which DEBAL's accounting is checked.

use super::{OpenRecord, Records};
use crate::lnd::error::Result;
use crate::lnd::proto::{lnrpc, records};
use std::ops::RangeInclusive;

/// The method that returns the wallet's balance. It is optional, so a macaroon may not allow it.
pub const WALLET_BALANCE: &str = "/lnrpc.Lightning/WalletBalance";
/// The method that returns the total balance of the channels in msat. It is optional too.
pub const CHANNEL_BALANCE: &str = "/lnrpc.Lightning/ChannelBalance";

/// An HTLC in a channel's commitment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingHtlc {
    /// Whether the peer has offered it.
    pub is_incoming: bool,
    /// The amount, rounded down.
    pub sat: u64,
}

impl PendingHtlc {
    pub(super) const fn read(raw: &lnrpc::Htlc) -> Self {
        Self { is_incoming: raw.incoming, sat: raw.amount.unsigned_abs() }
    }
}

/// The wallet's balance, in all its accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalletBalance {
    /// The confirmed coins, including the leased ones.
    pub confirmed_sat: i64,
    /// The unconfirmed coins.
    pub unconfirmed_sat: i64,
}

impl OpenRecord {
    /// The range in which our funds in this channel lie. They consist of our balance, the HTLCs
    /// that we have offered and, if we opened the channel, the commitment fee and the anchors. Only
    /// a range is known, because lnd rounds each amount down to a sat.
    #[must_use]
    pub fn funds_msat(&self) -> RangeInclusive<u64> {
        // Add up the balance and offered HTLCs of the side that did not open the channel. The
        // opener owns the rest of the capacity. Each of these amounts may be up to 999 msat too
        // low.
        let counted = self.htlcs.iter().filter(|htlc| htlc.is_incoming == self.is_opener);
        let rounding_msat = 999 * (counted.clone().count() as u64 + 1);
        let balance_sat = if self.is_opener { self.remote_sat } else { self.local_sat };
        let sat = counted.map(|htlc| htlc.sat).fold(balance_sat, u64::saturating_add);

        if self.is_opener {
            let most_msat = self.capacity_sat.saturating_sub(sat).saturating_mul(1_000);
            most_msat.saturating_sub(rounding_msat)..=most_msat
        } else {
            let least_msat = sat.saturating_mul(1_000);
            least_msat..=least_msat.saturating_add(rounding_msat)
        }
    }
}

impl Records {
    /// The wallet's balance.
    pub async fn wallet_balance(&self) -> Result<WalletBalance> {
        let raw: records::WalletBalance =
            self.lnd.call(WALLET_BALANCE, &records::BalanceRequest {}).await?;
        Ok(WalletBalance {
            confirmed_sat: raw.confirmed_balance.saturating_add(raw.locked_balance),
            unconfirmed_sat: raw.unconfirmed_balance,
        })
    }

    /// The sum of our balances in all open channels; `None` if the node leaves it out.
    pub async fn local_balance_msat(&self) -> Result<Option<u64>> {
        let raw: records::ChannelBalance =
            self.lnd.call(CHANNEL_BALANCE, &records::BalanceRequest {}).await?;
        Ok(raw.local_balance.map(|amount| amount.msat))
    }
}
