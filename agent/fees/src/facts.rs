//! Indexes a node's state once per evaluation, for the queries of criteria and strategies.
//!
//! The hash maps are used only for lookups, so results never depend on their order.

mod traffic;

use std::cell::OnceCell;
use std::collections::HashMap;

pub(crate) use traffic::Traffic;
use traffic::{Flows, Positions};

use crate::state::{Channel, NodeState, Peer, Policy, Transaction, UnsupportedFeature};
use crate::worth::Activity;

/// A state with its indices.
pub(crate) struct Facts<'a> {
    pub state: &'a NodeState,
    /// `None` if the node's version cannot be parsed.
    pub version: Option<(u64, u64, u64)>,
    peers: HashMap<&'a str, PeerFacts<'a>>,
    positions: Positions,
    flows: OnceCell<Flows>,
    /// The wallet's transactions, by txid and block height.
    transactions: HashMap<(&'a str, i64), &'a Transaction>,
    /// The number of channels that we opened with each funding transaction, by its txid.
    openings: OnceCell<HashMap<String, i64>>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PeerFacts<'a> {
    /// The peer's entry in the graph.
    pub graph: Option<&'a Peer>,
    /// Balances of our channels with it.
    pub balance: PeerBalance,
}

/// Balances of a peer's channels together, sat.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PeerBalance {
    pub active: BalanceTotals,
    pub inactive: BalanceTotals,
}

/// The total balances of a set of channels.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct BalanceTotals {
    pub channels: i128,
    /// In sat.
    pub local: i128,
    /// In sat.
    pub remote: i128,
}

impl BalanceTotals {
    pub fn total(self) -> i128 {
        self.local + self.remote
    }
}

impl<'a> Facts<'a> {
    /// Indexes a state.
    pub fn new(state: &'a NodeState) -> Facts<'a> {
        let mut peers: HashMap<&str, PeerFacts<'_>> = HashMap::new();
        let mut positions = Positions::default();
        positions.reserve(state.channels.len());
        for (position, channel) in (0u32..).zip(&state.channels) {
            positions.insert(channel.chan_id, position);
            let (local, remote) = balances(channel);
            let key = channel.remote_pubkey.as_str();
            let peer = peers.entry(key).or_insert_with(|| PeerFacts {
                graph: state.node.peers.get(key),
                balance: PeerBalance::default(),
            });
            let balance = &mut peer.balance;
            let totals = if channel.active { &mut balance.active } else { &mut balance.inactive };
            totals.channels += 1;
            totals.local += local;
            totals.remote += remote;
        }

        let transactions = state.node.transactions.iter();
        let transactions = transactions.map(|tx| ((tx.tx_hash.as_str(), tx.block_height), tx));
        Facts {
            state,
            version: version(&state.node.version),
            peers,
            positions,
            flows: OnceCell::new(),
            transactions: transactions.collect(),
            openings: OnceCell::new(),
        }
    }

    /// Moves `delta_sat` to our side in the totals of the channel's peer, to evaluate the rules at
    /// another balance.
    pub fn shift(&mut self, channel: &Channel, delta_sat: i128) {
        if let Some(peer) = self.peers.get_mut(channel.remote_pubkey.as_str()) {
            let balance = &mut peer.balance;
            let totals = if channel.active { &mut balance.active } else { &mut balance.inactive };
            totals.local += delta_sat;
            totals.remote -= delta_sat;
        }
    }

    /// Whether the node's version is at least `major.minor`.
    pub fn at_least(&self, major: u64, minor: u64) -> bool {
        self.version.is_some_and(|version| version >= (major, minor, 0))
    }

    /// Whether no version of the node's implementation has this feature.
    pub fn lacks(&self, lack: UnsupportedFeature) -> bool {
        self.state.node.lacks.contains(&lack)
    }

    pub fn peer(&self, pubkey: &str) -> PeerFacts<'a> {
        self.peers.get(pubkey).copied().unwrap_or_default()
    }

    /// The totals of a channel's forwards in the last `seconds`.
    pub fn traffic(&self, chan_id: u64, seconds: i128) -> Traffic {
        let Some(position) = self.position(chan_id) else { return Traffic::default() };
        let (start, end) = self.window(seconds);
        self.flows().traffic(position, start, end)
    }

    /// The number of failed outgoing forwards in the last `seconds`, and their total in msat.
    pub fn failed(&self, chan_id: u64, seconds: i128) -> (i128, i128) {
        let Some(position) = self.position(chan_id) else { return (0, 0) };
        let (start, end) = self.window(seconds);
        self.flows().failed(position, start, end)
    }

    /// The individual forwards through a channel in the last `seconds`.
    pub fn activity(&self, chan_id: u64, seconds: i128) -> Activity {
        let Some(position) = self.position(chan_id) else { return Activity::default() };
        let (start, end) = self.window(seconds);
        self.flows().activity(position, start, end)
    }

    /// One of our channels.
    pub fn channel(&self, chan_id: u64) -> Option<&'a Channel> {
        self.state.channels.get(self.position(chan_id)?)
    }

    fn position(&self, chan_id: u64) -> Option<usize> {
        self.positions.get(&chan_id).and_then(|position| usize::try_from(*position).ok())
    }

    fn window(&self, seconds: i128) -> (i128, i64) {
        let now = self.state.node.now;
        (i128::from(now).saturating_sub(seconds), now)
    }

    fn flows(&self) -> &Flows {
        self.flows.get_or_init(|| Flows::of(self.state, &self.positions))
    }

    /// The on-chain fee estimate for the largest known target up to `target`, or else for the
    /// smallest known one.
    pub fn sat_per_vbyte(&self, target: i128) -> Option<f64> {
        let estimates = &self.state.node.fee_estimates_sat_per_kw;
        let target = u32::try_from(target.max(1)).unwrap_or(u32::MAX);
        let found = estimates.range(..=target).next_back().or_else(|| estimates.iter().next());
        found.map(|(_, &sat_per_kw)| (i128::from(sat_per_kw) * 4) as f64 / 1000.0)
    }

    /// The wallet's transaction that opened a channel. It must have confirmed in the channel's
    /// opening block.
    pub fn opening(&self, channel: &Channel) -> Option<&'a Transaction> {
        self.transactions.get(&(funding_txid(channel), channel.opening_block())).copied()
    }

    /// The number of our channels that were opened by the same funding transaction as this one.
    pub(crate) fn opened_together(&self, channel: &Channel) -> i64 {
        let openings = self.openings.get_or_init(|| {
            let mut openings: HashMap<String, i64> = HashMap::new();
            for channel in self.state.channels.iter().filter(|channel| channel.initiator) {
                *openings.entry(funding_txid(channel).to_owned()).or_default() += 1;
            }
            openings
        });
        openings.get(funding_txid(channel)).copied().unwrap_or(1).max(1)
    }
}

fn funding_txid(channel: &Channel) -> &str {
    channel.channel_point.split(':').next().unwrap_or_default()
}

/// A channel's local and remote balances, in sat. Pending HTLCs count for their sender, and the
/// commitment fee for the opener.
pub(crate) fn balances(channel: &Channel) -> (i128, i128) {
    let funds = &channel.funds;
    let mut local = funds.local_balance.into();
    let mut remote = funds.remote_balance.into();
    for htlc in &funds.pending_htlcs {
        let totals: &mut i128 = if htlc.incoming { &mut remote } else { &mut local };
        *totals += i128::from(htlc.amount_sat);
    }
    let opener = if channel.initiator { &mut local } else { &mut remote };
    *opener += i128::from(funds.commit_fee);
    (local, remote)
}

/// `part / total`, or `None` if the total is zero.
pub(crate) fn share(part: i128, total: i128) -> Option<f64> {
    (total != 0).then(|| to_f64(part) / to_f64(total))
}

/// Converts to the nearest `f64`. Nearly all amounts fit into 64 bits, which the processor converts
/// in one instruction. The slow 128-bit conversion is kept out of line, because the compiler would
/// otherwise run both for every amount.
fn to_f64(value: i128) -> f64 {
    match i64::try_from(value) {
        Ok(value) => value as f64,
        Err(_) => wide_to_f64(value),
    }
}

#[cold]
#[inline(never)]
fn wide_to_f64(value: i128) -> f64 {
    value as f64
}

/// The peer's policy, or all zeros if it has announced none.
pub(crate) fn peer_policy(channel: &Channel) -> Policy {
    channel.remote_policy.unwrap_or_default()
}

/// The three numbers at the start of a version text.
pub(crate) fn version(text: &str) -> Option<(u64, u64, u64)> {
    let mut parts = text.splitn(3, '.');
    let major = parts.next()?.parse().ok()?;
    let minor = parts.next()?.parse().ok()?;
    let patch = parts.next()?;
    let digits = patch.find(|character: char| !character.is_ascii_digit());
    let patch = patch.get(..digits.unwrap_or(patch.len()))?.parse().ok()?;
    Some((major, minor, patch))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_a_whole() {
        assert_eq!(version("0.18.5-beta commit=v0.18.5-beta"), Some((0, 18, 5)));
        assert_eq!(version("1.0.0-beta"), Some((1, 0, 0)));
        assert_eq!(version("v24.08"), None);
        assert!((1, 0, 0) >= (0, 18, 0));
    }
}
