//! The journal records of protocol version 1, as far as the migration reads them.
//!
//! The order of fields and variants is the format that release 0.1.9 wrote. A record is read only
//! up to its last field of interest, and a field that is merely skipped begins with an underscore.

use debal_crypto::Signature;
use debal_types::codec::decode_prefix;
use debal_types::{ChannelId, Reject};
use serde::Deserialize;

/// An identity, a hash or the id of a transfer.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct Id(pub(super) [u8; 32]);

impl std::fmt::Display for Id {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&debal_crypto::bytes::encode_hex(&self.0))
    }
}

/// A record that affects balances, open cycles or the budget.
pub(super) enum Record {
    ChannelOpened(Opened),
    /// This node has proposed changes, which apply once the peer countersigns.
    Proposed(Changes),
    Countersigned(ChannelId),
    /// This node has accepted the peer's changes.
    Completed(Changes),
    Adopted(Adopted),
    ChannelClosed(ChannelId),
    CycleReserved(Route),
    CycleLapsed(Id),
    /// From here until [`Record::Closed`], the cycle's HTLCs can be open.
    CycleStarted(Id),
    PaymentStarted(Route),
    Closed(Closed),
    Snapshot(Snapshot),
}

impl Record {
    /// Returns `None` for a kind of record that the migration does not need.
    pub(super) fn decode(bytes: &[u8]) -> Result<Option<Self>, Reject> {
        let Some((variant, fields)) = bytes.split_first() else { return Ok(None) };

        Ok(Some(match variant {
            5 => Self::ChannelOpened(decode_prefix(fields)?),
            7 => Self::Proposed(decode_prefix(fields)?),
            8 => Self::Countersigned(decode_prefix(fields)?),
            9 => Self::Completed(decode_prefix(fields)?),
            10 => Self::Adopted(decode_prefix(fields)?),
            16 => Self::CycleReserved(decode_prefix(fields)?),
            17 => Self::CycleLapsed(decode_prefix(fields)?),
            18 => Self::CycleStarted(decode_prefix(fields)?),
            19 => Self::PaymentStarted(decode_prefix(fields)?),
            24 => Self::Closed(decode_prefix(fields)?),
            30 => Self::ChannelClosed(decode_prefix(fields)?),
            // These are three versions of the snapshot, which all begin with the fields read here.
            25 | 28 | 32 => Self::Snapshot(decode_prefix(fields)?),
            _ => return Ok(None),
        }))
    }
}

#[derive(Deserialize)]
pub(super) struct Opened {
    pub(super) opening: Opening,
    _peer_policy: Policy,
    pub(super) state: State,
}

#[derive(Deserialize)]
pub(super) struct Opening {
    pub(super) terms: Terms,
    _local_msat: u64,
    _policy: Policy,
}

#[derive(Deserialize)]
pub(super) struct Terms {
    _network: Id,
    pub(super) channel: ChannelId,
    pub(super) ends: [Id; 2],
    _capacity_msat: u64,
    _reserve_msat: u64,
}

#[derive(Deserialize)]
struct Policy {
    _fees: [u32; 2],
    _limits_msat: [u64; 2],
    _is_enabled: bool,
}

#[derive(Deserialize)]
pub(super) struct State {
    _terms: Id,
    _sequence: u64,
    /// The balances, in the order of [`Terms::ends`].
    pub(super) balances_msat: [u64; 2],
    pub(super) locks: Vec<Lock>,
    _previous: Id,
}

/// The embedded ledger's form of an HTLC.
#[derive(Deserialize)]
pub(super) struct Lock {
    pub(super) key: LockKey,
    _hops: u8,
    /// An index of [`Terms::ends`].
    pub(super) payer: u8,
    _hash: Id,
    pub(super) amount_msat: u64,
    _deadline_ms: u64,
    _cycle: Option<Id>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct LockKey {
    transfer: Id,
    hop: u8,
}

#[derive(Deserialize)]
pub(super) struct Changes {
    pub(super) channel: ChannelId,
    pub(super) changes: Vec<Change>,
}

#[derive(Deserialize)]
pub(super) enum Change {
    Add { lock: Lock, _route: Option<Vec<Hop>> },
    Settle { key: LockKey, _secret: Id },
    Release { key: LockKey },
    Refuse { key: LockKey, _hop: u8, _reason: u8, _signature: Signature },
}

#[derive(Deserialize)]
pub(super) struct Adopted {
    pub(super) channel: ChannelId,
    pub(super) state: State,
}

#[derive(Deserialize)]
pub(super) struct Route {
    pub(super) transfer: Id,
    pub(super) hops: Vec<Hop>,
}

#[derive(Clone, Copy, Deserialize)]
pub(super) struct Hop {
    pub(super) channel: ChannelId,
    pub(super) payer: Id,
    pub(super) payee: Id,
    pub(super) amount_msat: u64,
}

#[derive(Deserialize)]
pub(super) struct Closed {
    pub(super) transfer: Id,
    pub(super) end: End,
}

#[derive(Deserialize)]
pub(super) struct End {
    outcome: u8,
    pub(super) at_ms: u64,
}

impl End {
    pub(super) const fn is_committed(&self) -> bool {
        self.outcome == 0
    }
}

#[derive(Deserialize)]
pub(super) struct Snapshot {
    _node: Id,
    pub(super) channels: Vec<StoredChannel>,
    _openings: Vec<(ChannelId, Opening, bool)>,
    pub(super) transfers: Vec<Transfer>,
    _invoices: Vec<Invoice>,
    _summary_sequence: u64,
    _is_rebalancing: bool,
    /// The rebalancing fees of the last day.
    pub(super) fees: Vec<Fee>,
}

#[derive(Deserialize)]
pub(super) struct StoredChannel {
    _id: ChannelId,
    pub(super) terms: Terms,
    _side: u8,
    pub(super) state: State,
    _signatures: [Signature; 2],
    pub(super) proposal: Option<Proposal>,
    _policies: [Policy; 2],
    _ended_locks: Vec<(LockKey, u64)>,
    _is_frozen: bool,
}

#[derive(Deserialize)]
pub(super) struct Proposal {
    pub(super) changes: Vec<Change>,
    _state: State,
    _signature: Signature,
}

#[derive(Deserialize)]
pub(super) struct Transfer {
    pub(super) id: Id,
    pub(super) kind: Kind,
    pub(super) hops: Vec<Hop>,
    _hash: Option<Id>,
    _legs: [Option<Leg>; 2],
    pub(super) stage: Stage,
    _decision: Decision,
    _secret: Option<Id>,
    _is_revealed: bool,
    _began_ms: u64,
}

#[derive(Deserialize)]
pub(super) enum Kind {
    Cycle { _epoch: u64, _leader: Id },
    Payment,
    Orphan,
}

#[derive(Deserialize)]
struct Leg {
    _channel: ChannelId,
    _hop: u8,
    _amount_msat: u64,
    _deadline_ms: u64,
    _status: u8,
}

#[derive(Deserialize)]
pub(super) enum Stage {
    Reserved { _expires_ms: u64 },
    Live,
    Done(End),
}

#[derive(Deserialize)]
enum Decision {
    Open,
    Commit,
    Abort { _reason: u8 },
}

#[derive(Deserialize)]
struct Invoice {
    _hash: Id,
    _secret: Option<Id>,
    _amount_msat: u64,
    _expires_ms: u64,
    _transfer: Option<Id>,
    _is_cancelled: bool,
}

#[derive(Clone, Copy, Deserialize)]
pub(super) struct Fee {
    pub(super) at_ms: u64,
    pub(super) msat: u64,
}
