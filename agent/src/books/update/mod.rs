//! Copies the node's records into the fee history, so that they outlast the node's own pruning.
//!
//! The records have four parts: forwards, payments, invoices and on-chain records. Each part is
//! read from where the last update ended, and a part that fails does not stop the others. Reading a
//! record twice changes nothing, so an agent and a command may update at once. An update that has
//! read all parts ends by checking them against the node's [`funds`].

mod cln;
mod closes;
mod forwards;
mod funds;
mod lists;
mod lnd;
mod lnd_funds;
mod lnd_payments;
mod payments;
mod rebates;
mod schedule;
mod swaps;
mod transactions;

pub(crate) use forwards::{NewForwards, store_forwards_from};
pub(crate) use payments::{InFlight, Unsettled};
pub(crate) use rebates::has_rebates;
pub(crate) use schedule::{Follower, keep_updated};

use super::Part;
use crate::node::{Identity, NodeClient, RecordError, Records};
use crate::store::reader::{ReadError, signed};
use debal_fees::ids::IdMap;
use debal_fees_manager::NodeError;
use debal_fees_manager::history::books::{ChannelRow, Forwards, Tables};
use debal_fees_manager::history::{FeeHistory, ForwardRow, HistoryError, Owner};
use debal_types::NodeKey;
use std::collections::BTreeMap;

const BLOCK_S: u64 = 600;

#[derive(Debug, thiserror::Error)]
pub(crate) enum UpdateError {
    #[error(transparent)]
    Records(#[from] RecordError),
    #[error(transparent)]
    Forwards(#[from] NodeError),
    #[error(transparent)]
    Store(#[from] HistoryError),
    #[error(transparent)]
    History(#[from] ReadError),
    #[error("the bookkeeper has too many events for one response; upgrade Core Lightning")]
    TooManyEvents,
    #[error("Core Lightning lists its balance changes only since v25.09")]
    NoMoves,
    /// One of [`Updated::failures`].
    #[error("{0}")]
    Bookkeeper(String),
}

impl UpdateError {
    /// Whether the failed call may have put a heavy load on the node, unlike a refused permission.
    const fn may_strain_node(&self) -> bool {
        matches!(
            self,
            Self::Records(RecordError::Lnd(_) | RecordError::Cln(_))
                | Self::Forwards(NodeError::Unavailable(_) | NodeError::Broken(_))
                | Self::TooManyEvents
        )
    }
}

impl From<debal_lightning::lnd::Error> for UpdateError {
    fn from(error: debal_lightning::lnd::Error) -> Self {
        Self::Records(error.into())
    }
}

impl From<debal_lightning::cln::Error> for UpdateError {
    fn from(error: debal_lightning::cln::Error) -> Self {
        Self::Records(error.into())
    }
}

type Result<T = ()> = std::result::Result<T, UpdateError>;

/// A channel in normal operation, as the node has just listed it.
#[derive(Clone, Debug)]
pub(crate) struct OpenChannel {
    pub(crate) id: u64,
    pub(crate) peer: NodeKey,
    /// The argument by which the node's command closes this channel and no other.
    pub(crate) close_id: String,
    pub(crate) is_active: bool,
    pub(crate) is_private: bool,
    pub(crate) is_leased: bool,
    pub(crate) has_htlcs: bool,
}

/// A force close whose funds have not all returned to the wallet.
#[derive(Clone, Debug)]
pub(crate) struct PendingForceClose {
    /// `None` if the node no longer tells it.
    pub(crate) id: Option<u64>,
    pub(crate) peer: NodeKey,
    pub(crate) alias: Option<String>,
    pub(crate) locked_msat: u64,
    /// False for an unconfirmed close on lnd, which may still turn out to be cooperative.
    pub(crate) is_certain: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Updated {
    pub(crate) open: Vec<OpenChannel>,
    /// `None` if they could not be read.
    pub(crate) force_closes: Option<Vec<PendingForceClose>>,
    /// The parts that could not be read, each with its message.
    pub(crate) failures: BTreeMap<Part, String>,
    /// See [`NewForwards::Return`].
    pub(crate) unstored: Vec<ForwardRow>,
    /// The reason for which the books were not checked against the node's funds.
    pub(crate) unchecked: Option<String>,
    /// Whether the next update should wait longer.
    pub(crate) needs_backoff: bool,
}

pub(crate) struct Update<'a> {
    pub(crate) node: &'a NodeClient,
    pub(crate) records: &'a Records,
    pub(crate) identity: &'a Identity,
    pub(crate) history: FeeHistory,
    pub(crate) now_s: u64,
    /// Receives the name of a list, and the number of its records that have been read.
    pub(crate) progress: &'a dyn Fn(&str, u64),
}

/// The stored channels while they are brought up to date.
struct Channels {
    rows: BTreeMap<u64, ChannelRow>,
    ids: IdMap,
}

impl Channels {
    /// The row of a channel, created if necessary. A row under one of its alias ids is moved to
    /// `id`, or dropped if `id` has one already.
    fn row(&mut self, id: u64, aliases: &[u64]) -> &mut ChannelRow {
        for alias in aliases.iter().filter(|alias| ![0, id].contains(alias)) {
            self.ids.add_alias(*alias, id);
            if let Some(row) = self.rows.remove(alias) {
                self.rows.entry(id).or_insert(row);
            }
        }
        self.rows.entry(id).or_default()
    }

    /// Joins the rows of earlier ids with those of the current ones.
    fn follow_ids(&mut self, ids: IdMap) {
        for (id, row) in std::mem::take(&mut self.rows) {
            let current = self.rows.entry(ids.current(id)).or_insert_with(|| row.clone());
            let opened_s = [current.opened_s, row.opened_s].into_iter().flatten().min();
            if ids.current(id) == id {
                *current = row;
            }
            current.opened_s = opened_s;
        }
        self.ids = ids;
    }

    /// Marks the channels that are no longer open as closed now. The exact time is read later.
    fn close_all_but(&mut self, open: &[OpenChannel], now_s: u64) {
        let open: std::collections::BTreeSet<u64> = open.iter().map(|channel| channel.id).collect();
        for (id, row) in &mut self.rows {
            row.closed_s = if open.contains(id) { None } else { row.closed_s.or(Some(now_s)) };
        }
    }

    /// The peer's alias, if the row of any channel with that peer has it.
    fn alias_of(&self, peer: &str) -> Option<String> {
        let named = self.rows.values().find(|row| row.peer == peer && !row.alias.is_empty());
        named.map(|row| row.alias.clone())
    }
}

impl Update<'_> {
    /// Reads all parts of the node's records.
    pub(crate) async fn run(mut self, new: NewForwards) -> Result<Updated> {
        let Identity { key, alias, .. } = self.identity.clone();
        self.history.belongs_to(&Owner { pubkey: key, alias })?;

        // The channels' balances are read before any record, for the check against the funds.
        let mut updated = Updated::default();
        let funds = match self.records {
            Records::Lnd(lnd) => {
                let open = lnd.channels().await;
                self.all_forwards(new, &mut updated).await?;
                self.lnd(lnd, &open?, &mut updated).await?
            }
            Records::Cln(cln) => {
                let listed = cln.channels().await;
                self.all_forwards(new, &mut updated).await?;
                let chain = self.cln(cln, &mut updated).await?;
                chain.map(|chain| Ok::<_, UpdateError>(cln::funds(&listed?, chain))).transpose()?
            }
        };

        updated.unchecked = match (updated.failures.values().next(), funds) {
            (Some(failure), _) => Some(failure.clone()),
            (None, None) => Some(UpdateError::NoMoves.to_string()),
            (None, Some(funds)) => self
                .check_funds(funds, &updated.unstored)
                .await
                .err()
                .map(|error| error.to_string()),
        };

        // Without the cache, reports are slower but have the same figures.
        if let Err(error) = Forwards(&self.history).cache_sums(self.now_s * 1_000) {
            tracing::debug!(%error, "failed to cache the sums of the forwards");
        }
        Ok(updated)
    }

    async fn all_forwards(&mut self, new: NewForwards, updated: &mut Updated) -> Result {
        let result = self.forwards(new, &mut updated.unstored).await;
        self.finish(Part::Forwards, &result, updated)
    }

    const fn tables(&self) -> Tables<'_> {
        Tables::of(&self.history)
    }

    fn stored_channels(&self) -> Result<Channels> {
        Ok(Channels { rows: self.tables().channels()?, ids: self.history.channel_ids()? })
    }

    fn store_channels(&self, channels: &Channels) -> Result {
        self.history.update_channel_ids(|ids| ids.merge(&channels.ids))?;
        Ok(self.tables().set_channels(&channels.rows)?)
    }

    /// Reads a mark: a named number in the fee history, such as the time of a part's last update.
    fn mark(&self, name: &str) -> Result<Option<u64>> {
        Ok(self.history.mark(name)?.map(i64::unsigned_abs))
    }

    fn set_mark(&self, name: &str, value: u64) -> Result {
        Ok(self.history.set_mark(name, signed(value))?)
    }

    /// Records the time of a part's successful update, or adds its failure to `updated`.
    fn finish(&self, part: Part, result: &Result, updated: &mut Updated) -> Result {
        match result {
            Ok(()) => self.set_mark(part.mark(), self.now_s)?,
            Err(error) => {
                updated.failures.insert(part, error.to_string());
                updated.needs_backoff |= error.may_strain_node();
            }
        }
        Ok(())
    }

    /// Estimates the time of a block, by interpolating between the nearest ones with known times.
    fn block_time_s(&self, height: u32, known_s: &BTreeMap<u32, u64>) -> u64 {
        let tip = (&self.identity.height, &self.now_s);
        let (later, later_s) = known_s.range(height..).next().unwrap_or(tip);
        let blocks = u64::from(later.saturating_sub(height));
        let block_ms = match known_s.range(..height).next_back() {
            Some((earlier, earlier_s)) if earlier < later => {
                later_s.saturating_sub(*earlier_s).saturating_mul(1_000)
                    / u64::from(later - earlier)
            }
            _ => BLOCK_S * 1_000,
        };
        later_s.saturating_sub(blocks.saturating_mul(block_ms) / 1_000).min(self.now_s)
    }
}

/// The height of a channel's funding transaction, from its short channel id. For an alias id, that
/// height lies in the future.
const fn funding_height(channel: u64) -> u32 {
    (channel >> 40) as u32
}
