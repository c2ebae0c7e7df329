//! A model of Lightning nodes and their chain, as data: no clock, no tokio, no randomness.
//!
//! It does what real nodes were seen to do with legs: a payment that was just asked for is unknown
//! until it is on the node's disk, a node stays up while its agent is away, gives held legs back
//! before they expire, and closes a channel whose other end is away for good. Money is conserved:
//! [`Lightning::total_msat`] never changes.

mod chain;
mod found;
mod node;
mod records;

#[cfg(test)]
mod tests;

pub use node::ModelNode;

use crate::{
    Channels, Error, Hold, Incoming, LegState, LightningChannel, LightningKey, Outgoing, PayPeer,
    Result,
};
use debal_protocol::htlc::{Height, PaymentSecret};
use debal_protocol::{ChannelId, LockHash, Msat, Secret, TransferId};
use std::collections::{BTreeMap, BTreeSet};

/// Blocks before its expiry at which a node gives a held leg back, as lnd does.
pub const GIVES_BACK_BEFORE: u32 = 12;
/// Blocks before its expiry at which a payee whose payer is away takes a claimed leg on chain.
pub const CLAIMS_ON_CHAIN_BEFORE: u32 = 10;

/// All nodes, their channels and the chain.
#[derive(Clone, Debug, Default)]
pub struct Lightning {
    pub(crate) height: Height,
    pub(crate) nodes: BTreeMap<LightningKey, Node>,
    pub(crate) channels: BTreeMap<ChannelId, Channel>,
    pub(crate) touched: Vec<(LightningKey, LockHash)>,
    /// Nodes hold whatever shows the right payment secret, as an invoice alone would.
    trusting: bool,
    /// What a transaction costs; nothing unless it is set.
    pub(crate) chain_fee: Msat,
    pub(crate) chain_fees: Vec<ChainFee>,
}

/// A transaction that a channel closed by force has cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainFee {
    /// The channel.
    pub channel: ChannelId,
    /// Whose money paid it.
    pub payer: LightningKey,
    /// `commitment`: who opened the channel pays; `timeout`: who takes an expired leg back.
    pub what: &'static str,
    /// How much.
    pub amount_msat: Msat,
}

/// One node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    pub(crate) down: bool,
    holds: BTreeMap<LockHash, Held>,
    sent: BTreeMap<LockHash, Sent>,
    /// Cycles' names, kept with the legs.
    labels: BTreeMap<LockHash, TransferId>,
    /// Hashes whose invoice cannot be read.
    bloated: BTreeSet<LockHash>,
    syncing: bool,
}

/// A leg that pays a node.
#[derive(Clone, Debug)]
struct Held {
    hold: Hold,
    secret: PaymentSecret,
    state: Incoming,
}

/// A leg that a node pays.
#[derive(Clone, Debug)]
struct Sent {
    pay: PayPeer,
    /// `Unknown` until it is on disk.
    state: Outgoing,
    /// The payee has decided while this node was away: what it learns when it is back.
    news: Option<Outgoing>,
}

/// A channel.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    pub(crate) ends: [LightningKey; 2],
    pub(crate) free: [Msat; 2],
    pub(crate) reserve: Msat,
    /// HTLCs in it: by payer and hash.
    pub(crate) htlcs: BTreeMap<(LightningKey, LockHash), Msat>,
    /// Closed by force at this height; HTLCs in it end on the chain.
    pub(crate) closed: Option<Height>,
}

impl Channel {
    pub(crate) fn end(&self, key: LightningKey) -> Option<usize> {
        self.ends.iter().position(|end| *end == key)
    }

    pub(crate) fn can_send(&self, end: usize) -> Msat {
        let free = self.free.get(end).copied().unwrap_or(Msat::ZERO);
        free.minus_or_zero(self.reserve)
    }

    fn add(&mut self, key: LightningKey, amount: Msat) {
        if let Some(free) = self.end(key).and_then(|end| self.free.get_mut(end)) {
            *free = free.plus_capped(amount);
        }
    }
}

impl Lightning {
    /// A chain of this height without nodes.
    #[must_use]
    pub fn new(height: Height) -> Self {
        Self { height, ..Self::default() }
    }

    /// The newest block.
    #[must_use]
    pub const fn height(&self) -> Height {
        self.height
    }

    /// From now on nodes hold a leg whatever its channel, amount and expiry: what does not fit is
    /// then for their agents to find.
    pub const fn trust_payers(&mut self) {
        self.trusting = true;
    }

    /// From now on every transaction that closes a channel, or takes a leg back on the chain, costs
    /// so much.
    pub const fn set_chain_fee(&mut self, fee: Msat) {
        self.chain_fee = fee;
    }

    /// What transactions have cost, one by one.
    #[must_use]
    pub fn chain_fees(&self) -> &[ChainFee] {
        &self.chain_fees
    }

    /// Opens a channel in which each end starts with its amount; the nodes come into being with it.
    pub fn open(&mut self, id: ChannelId, ends: [(LightningKey, Msat); 2], reserve: Msat) {
        let [(a, a_msat), (b, b_msat)] = ends;
        self.nodes.entry(a).or_default();
        self.nodes.entry(b).or_default();
        let (free, htlcs) = ([a_msat, b_msat], BTreeMap::new());
        self.channels.insert(id, Channel { ends: [a, b], free, reserve, htlcs, closed: None });
    }

    /// Gets ready to take a leg. See [`crate::HtlcNode::hold`].
    ///
    /// # Errors
    /// [`Error::HashUsed`], [`Error::UnknownChannel`].
    pub fn hold(&mut self, node: LightningKey, hold: Hold) -> Result<PaymentSecret> {
        self.channel_of(node, hold.channel)?;
        let entry = self.node_mut(node)?;
        if let Some(known) = entry.holds.get(&hold.hash) {
            let same = known.hold == hold;
            return if same { Ok(known.secret.clone()) } else { Err(Error::HashUsed(hold.hash)) };
        }
        // Different for every hash and node, known before by nobody: enough for a model.
        let mut bytes = *hold.hash.as_bytes();
        bytes.iter_mut().zip(node.0).for_each(|(byte, key)| *byte ^= key);
        let secret = PaymentSecret::new(bytes);
        let held = Held { hold, secret: secret.clone(), state: Incoming::Waiting };
        entry.holds.insert(hold.hash, held);
        Ok(secret)
    }

    /// Asks a node to pay a leg. Until [`Lightning::land`] the node itself does not know of it.
    ///
    /// # Errors
    /// [`Error::HashUsed`], [`Error::UnknownChannel`].
    pub fn ask(&mut self, node: LightningKey, pay: PayPeer) -> Result<()> {
        let channel = self.channel_of(node, pay.channel)?;
        if channel.end(pay.peer).is_none() || pay.peer == node {
            return Err(Error::UnknownChannel(pay.channel));
        }
        let entry = self.node_mut(node)?;
        if entry.sent.contains_key(&pay.hash) {
            return Err(Error::HashUsed(pay.hash));
        }
        entry.sent.insert(pay.hash, Sent { pay, state: Outgoing::Unknown, news: None });
        Ok(())
    }

    /// The payment reaches the payer's disk and leaves, or fails at once.
    pub fn land(&mut self, node: LightningKey, hash: LockHash) {
        let Some(sent) = self.sent(node, hash).filter(|sent| sent.state == Outgoing::Unknown)
        else {
            return;
        };
        let pay = sent.pay.clone();
        let outcome = self.set_out(node, &pay);
        let state = match outcome {
            Ok(()) => Outgoing::InFlight,
            Err(reason) => Outgoing::Failed { reason: reason.to_owned() },
        };
        if let Some(sent) = self.sent_mut(node, hash) {
            sent.state = state;
        }
        self.touched.push((node, hash));
    }

    fn set_out(
        &mut self,
        node: LightningKey,
        pay: &PayPeer,
    ) -> std::result::Result<(), &'static str> {
        let peer_up = self.nodes.get(&pay.peer).is_some_and(|peer| !peer.down);
        let channel = self.channels.get(&pay.channel).ok_or("no such channel")?;
        if !peer_up || channel.closed.is_some() {
            return Err("UNKNOWN_NEXT_PEER");
        }
        let end = channel.end(node).ok_or("no such channel")?;
        if channel.can_send(end) < pay.amount_msat {
            return Err("TEMPORARY_CHANNEL_FAILURE");
        }
        if !self.fits(pay) {
            return Err("INCORRECT_OR_UNKNOWN_PAYMENT_DETAILS");
        }
        let Some(channel) = self.channels.get_mut(&pay.channel) else { return Ok(()) };
        if let Some(free) = channel.free.get_mut(end) {
            *free = free.minus_or_zero(pay.amount_msat);
        }
        channel.htlcs.insert((node, pay.hash), pay.amount_msat);
        if let Some(held) = self.held_mut(pay.peer, pay.hash) {
            let (channel, amount_msat, expiry) = (pay.channel, pay.amount_msat, pay.expiry);
            held.state = Incoming::Held { channel, amount_msat, expiry };
        }
        self.touched.push((pay.peer, pay.hash));
        Ok(())
    }

    /// Whether the payee waits for exactly this.
    fn fits(&self, pay: &PayPeer) -> bool {
        let held = self.nodes.get(&pay.peer).and_then(|peer| peer.holds.get(&pay.hash));
        held.is_some_and(|held| {
            let agreed = held.hold.channel == pay.channel
                && held.hold.amount_msat == pay.amount_msat
                && held.hold.expiry <= pay.expiry;
            held.state == Incoming::Waiting
                && held.secret == pay.payment_secret
                && (agreed || self.trusting)
                && self.height.until(pay.expiry) > GIVES_BACK_BEFORE
        })
    }

    /// Claims a held leg. See [`crate::HtlcNode::claim`].
    ///
    /// # Errors
    /// [`Error::NotHeld`], [`Error::GivenBack`].
    pub fn claim(&mut self, node: LightningKey, secret: &Secret) -> Result<()> {
        let hash = secret.lock_hash();
        let held = self.held_mut(node, hash).ok_or(Error::NotHeld(hash))?;
        let channel = match held.state {
            Incoming::Claimed => return Ok(()),
            Incoming::GivenBack => return Err(Error::GivenBack(hash)),
            Incoming::Held { channel, .. } => channel,
            Incoming::Unknown | Incoming::Waiting => return Err(Error::NotHeld(hash)),
        };
        held.state = Incoming::Claimed;
        self.end_leg(node, hash, channel, Outgoing::Paid { secret: secret.clone() });
        Ok(())
    }

    /// Gives a held leg back, or refuses it in advance. See [`crate::HtlcNode::give_back`].
    ///
    /// # Errors
    /// [`Error::Claimed`].
    pub fn give_back(&mut self, node: LightningKey, hash: LockHash) -> Result<()> {
        let Some(held) = self.held_mut(node, hash) else { return Ok(()) };
        let was = held.state.clone();
        match was {
            Incoming::Claimed => return Err(Error::Claimed(hash)),
            Incoming::GivenBack => return Ok(()),
            _ => held.state = Incoming::GivenBack,
        }
        if let Incoming::Held { channel, .. } = was {
            let reason = "INCORRECT_OR_UNKNOWN_PAYMENT_DETAILS".to_owned();
            self.end_leg(node, hash, channel, Outgoing::Failed { reason });
        }
        Ok(())
    }

    /// What a node knows of both its legs under a hash.
    #[must_use]
    pub fn state(&self, node: LightningKey, hash: LockHash) -> LegState {
        let node = self.nodes.get(&node);
        let incoming = node.and_then(|node| node.holds.get(&hash)).map(|held| held.state.clone());
        let outgoing = node.and_then(|node| node.sent.get(&hash)).map(|sent| sent.state.clone());
        LegState {
            incoming: incoming.unwrap_or(Incoming::Unknown),
            outgoing: outgoing.unwrap_or(Outgoing::Unknown),
        }
    }

    /// A node's channels that are open, ascending by id, and the height.
    #[must_use]
    pub fn channels(&self, node: LightningKey) -> Channels {
        let own = self.channels.iter().filter_map(|(id, channel)| {
            let end = channel.end(node).filter(|_| channel.closed.is_none())?;
            let other = 1_usize.saturating_sub(end);
            let peer = *channel.ends.get(other)?;
            let (local_msat, remote_msat) = (*channel.free.get(end)?, *channel.free.get(other)?);
            let locked = channel.htlcs.values().copied().fold(Msat::ZERO, Msat::plus_capped);
            Some(LightningChannel {
                channel: *id,
                peer,
                capacity_msat: local_msat.plus_capped(remote_msat).plus_capped(locked),
                local_msat,
                remote_msat,
                can_send_msat: channel.can_send(end),
                can_receive_msat: channel.can_send(other),
                usable: !self.is_down(peer),
                open_htlcs: u32::try_from(channel.htlcs.len()).unwrap_or(u32::MAX),
            })
        });
        Channels { height: self.height, channels: own.collect() }
    }

    /// An ordinary payment, of whoever it is, moves an amount to a channel's other end; `false` if
    /// there is not enough.
    pub fn shift(&mut self, id: ChannelId, payer: LightningKey, amount: Msat) -> bool {
        let channel = self.channels.get_mut(&id).filter(|channel| channel.closed.is_none());
        let Some((channel, end)) = channel.and_then(|c| c.end(payer).map(|end| (c, end))) else {
            return false;
        };
        let enough = channel.can_send(end) >= amount;
        if let (true, [first, second]) = (enough, &mut channel.free) {
            let (from, to) = if end == 0 { (first, second) } else { (second, first) };
            (*from, *to) = (from.minus_or_zero(amount), to.plus_capped(amount));
        }
        enough
    }

    /// Whether a node pays a leg under this hash, or is about to: asked for and not ended.
    #[must_use]
    pub fn is_paying(&self, node: LightningKey, hash: LockHash) -> bool {
        let sent = self.sent(node, hash);
        sent.is_some_and(|sent| matches!(sent.state, Outgoing::Unknown | Outgoing::InFlight))
    }

    /// Whose legs changed since this was asked last.
    pub fn take_touched(&mut self) -> Vec<(LightningKey, LockHash)> {
        std::mem::take(&mut self.touched)
    }

    fn channel_of(&self, node: LightningKey, id: ChannelId) -> Result<&Channel> {
        let channel = self.channels.get(&id).filter(|channel| channel.end(node).is_some());
        channel.ok_or(Error::UnknownChannel(id))
    }

    fn node_mut(&mut self, key: LightningKey) -> Result<&mut Node> {
        let node = self.nodes.get_mut(&key).filter(|node| !node.down);
        node.ok_or_else(|| Error::Unavailable("the node is down".to_owned()))
    }

    fn sent(&self, node: LightningKey, hash: LockHash) -> Option<&Sent> {
        self.nodes.get(&node)?.sent.get(&hash)
    }

    fn sent_mut(&mut self, node: LightningKey, hash: LockHash) -> Option<&mut Sent> {
        self.nodes.get_mut(&node)?.sent.get_mut(&hash)
    }

    fn held_mut(&mut self, node: LightningKey, hash: LockHash) -> Option<&mut Held> {
        self.nodes.get_mut(&node)?.holds.get_mut(&hash)
    }
}
