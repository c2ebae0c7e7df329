//! Checks the stored records against the node's funds.
//!
//! The wallet and each channel are an account. An account's balance must equal the sum of all its
//! records plus a constant, which the first reading of the node's balances determines. Any other
//! difference is a *finding*. A record that arrives late withdraws an earlier finding, whatever its
//! date.
//!
//! Balances and records come from separate calls, between which payments can happen. A difference
//! in a channel therefore counts only if its balance was the same before and after the records were
//! read. A busy channel delays only its own check.

mod close;
mod reconcile;

#[cfg(test)]
mod tests;

pub(super) use close::{DUST_SAT, Resolution};

use super::{Result, Update, cln, lnd_funds};
use crate::books::{Books, STUCK_MAX_MS};
use crate::clock;
use crate::node::Records;
use crate::store::reader::{HistoryReader, ReadError, signed};
use debal_fees::ids::IdMap;
use debal_fees_manager::history::ForwardRow;
use debal_fees_manager::history::books::{Check, Forwards};
use debal_lightning::lnd::records::CHANNEL_BALANCE;
use reconcile::Reconciler;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

/// Our funds in an open channel or in the wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Balance {
    /// The bounds of the funds, which include the HTLCs that we have offered.
    pub(super) funds_msat: RangeInclusive<i64>,
    /// The pending HTLCs of each direction. The records may show them as settled already.
    pub(super) incoming_msat: i64,
    pub(super) outgoing_msat: i64,
    /// A counter that changes with every payment.
    pub(super) updates: u64,
    /// Whether it is a Taproot Assets channel, whose records are in another unit than its balance.
    pub(super) has_assets: bool,
}

impl Balance {
    pub(super) const fn exact(msat: i64) -> Self {
        let funds_msat = msat..=msat;
        Self { funds_msat, incoming_msat: 0, outgoing_msat: 0, updates: 0, has_assets: false }
    }
}

/// What the node shows of an account.
#[derive(Clone, Debug)]
pub(super) enum Observation {
    Open(Balance),
    /// The funds cannot be compared now. The first reading takes the estimate, or else trusts the
    /// records, and a later one corrects that.
    InTransit {
        estimate_msat: Option<i64>,
    },
    /// Like `InTransit`, for a pending close.
    Closing {
        estimate_msat: i64,
    },
    /// The channel is closed, and nothing is left in it.
    Resolved(Resolution),
}

/// The node's funds, as far as they were read together with its records.
pub(super) struct Funds {
    /// The open channels before any record was read.
    pub(super) before: BTreeMap<u64, Balance>,
    /// The wallet, and the channels that are not simply open.
    pub(super) others: BTreeMap<u64, Observation>,
    /// Whether the two maps are complete, so that a channel that is in neither has no funds.
    pub(super) lists_all_channels: bool,
    pub(super) lacks_permissions: bool,
}

impl Funds {
    /// Builds an observation of each account. `after` are the open channels after the records were
    /// read; a channel that has changed since `before` cannot be compared.
    fn observations(&self, after: &BTreeMap<u64, Balance>) -> BTreeMap<u64, Observation> {
        let open = self.before.iter().chain(after).map(|(channel, balance)| {
            let observation = if self.before.get(channel) == after.get(channel) {
                Observation::Open(balance.clone())
            } else {
                Observation::InTransit { estimate_msat: Some(*balance.funds_msat.start()) }
            };
            (*channel, observation)
        });
        open.chain(self.others.clone()).collect()
    }
}

impl Update<'_> {
    /// Compares the records with the funds, and stores the result. `unstored` are the newest
    /// forwards, which the history does not have yet.
    pub(super) async fn check_funds(&self, funds: Funds, unstored: &[ForwardRow]) -> Result {
        let tables = self.tables();
        let previous = tables.check()?;
        let ids = self.history.channel_ids()?;
        let cycles_msat = self.store_cycles(previous, !unstored.is_empty())?;
        let totals_msat = self.totals_msat(unstored, &cycles_msat, &ids)?;

        // Payments are dated in whole seconds, so the first reading waits for the next second, from
        // which its opening funds count.
        let mut now_s = clock::unix_ms() / 1_000;
        if previous.is_none() {
            tokio::time::sleep(Duration::from_millis(1_000 - clock::unix_ms() % 1_000)).await;
            now_s += 1;
        }
        let check = Check {
            readings: previous.map_or(1, |previous| previous.readings.saturating_add(1)),
            since_s: previous.map_or(now_s, |previous| previous.since_s.min(now_s)),
            until_s: now_s,
            lacks_permissions: funds.lacks_permissions,
        };

        let reconcile = |after: &BTreeMap<u64, Balance>| -> Result<Reconciler<'_>> {
            let mut reconciler = Reconciler::load(tables, &ids, totals_msat.clone(), check)?;
            reconciler.observe_all(funds.observations(after), funds.lists_all_channels)?;
            Ok(reconciler)
        };

        // A payment during the update can cause a false difference, but a match can be trusted. So
        // the channels are listed again only if something differs.
        let reconciler = reconcile(&funds.before)?;
        if !reconciler.has_changes() {
            return Ok(tables.store_reading(&reconciler.finish())?);
        }

        let after = self.open_balances().await?;
        let mut reconciler = reconcile(&after)?;
        if reconciler.has_new_findings()
            && after == funds.before
            && let Some(total_msat) = self.exact_total_msat(&after).await
        {
            reconciler.refine(&after, total_msat);
        }
        Ok(tables.store_reading(&reconciler.finish())?)
    }

    async fn open_balances(&self) -> Result<BTreeMap<u64, Balance>> {
        Ok(match self.records {
            Records::Lnd(lnd) => lnd_funds::balances(&lnd.channels().await?),
            Records::Cln(cln) => cln::balances(&cln.channels().await?),
        })
    }

    /// lnd's total local balance, to the msat. Returns `None` unless the channels' balances still
    /// equal `open`, and no HTLC is pending.
    async fn exact_total_msat(&self, open: &BTreeMap<u64, Balance>) -> Option<i64> {
        let Records::Lnd(lnd) = self.records else { return None };
        self.node.check_permission(CHANNEL_BALANCE).ok()?;
        let total_msat = lnd.local_balance_msat().await.ok()??;

        let is_idle = open.values().all(|it| it.incoming_msat == 0 && it.outgoing_msat == 0);
        (is_idle && self.open_balances().await.ok()? == *open).then_some(signed(total_msat))
    }

    /// The sum of each channel's records, under its current id.
    fn totals_msat(
        &self,
        unstored: &[ForwardRow],
        cycles_msat: &BTreeSet<u64>,
        ids: &IdMap,
    ) -> Result<BTreeMap<u64, i64>> {
        // A running agent may have stored some of the forwards meanwhile.
        let tables = self.tables();
        let now_s = signed(clock::unix_ms() / 1_000);
        let (stored, newest_ns) = Forwards(&self.history).in_transaction(|| {
            Ok((tables.totals_msat()?, self.history.newest_forward_until_ns(now_s)?))
        })?;
        let unstored = unstored.iter().filter(|forward| {
            Some(forward.timestamp_ns) > newest_ns
                && !cycles_msat.contains(&forward.in_msat.unsigned_abs())
        });
        let unstored = unstored.flat_map(|forward| {
            [(forward.channel_in, forward.in_msat), (forward.channel_out, -forward.out_msat)]
        });

        let mut totals_msat = BTreeMap::<u64, i64>::new();
        for (channel, msat) in stored.into_iter().chain(unstored) {
            let total_msat = totals_msat.entry(ids.current(channel)).or_default();
            *total_msat = total_msat.saturating_add(msat);
        }
        Ok(totals_msat)
    }

    /// Stores a transfer for each new cycle in the agent's history, because the forwards of cycles
    /// are not stored. With `needs_amounts`, returns the amounts that identify those forwards.
    fn store_cycles(&self, previous: Option<Check>, needs_amounts: bool) -> Result<BTreeSet<u64>> {
        let reader = match HistoryReader::open_history(&self.history.path().with_file_name("")) {
            Err(ReadError::Missing(_)) => return Ok(BTreeSet::new()),
            reader => reader?,
        };
        let cycles_msat = if needs_amounts { reader.cycles_msat()? } else { BTreeSet::new() };

        let checked_ms = previous.map_or(0, |previous| previous.until_s.saturating_mul(1_000));
        let since_ms = checked_ms.saturating_sub(STUCK_MAX_MS);
        let tables = self.tables();
        tables.add_transfers(&Books::new_cycle_transfers(&reader, tables, since_ms)?)?;
        Ok(cycles_msat)
    }
}
