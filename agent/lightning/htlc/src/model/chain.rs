//! What time does to legs: blocks, nodes that go away, channels closed by force.
//!
//! It must never decide for an agent: a node only does what its own software does unasked.

use super::{CLAIMS_ON_CHAIN_BEFORE, ChainFee, Channel, GIVES_BACK_BEFORE, Lightning};
use crate::{Incoming, LightningKey, Outgoing};
use debal_protocol::htlc::Height;
use debal_protocol::{ChannelId, LockHash, Msat};

impl Lightning {
    /// One more block.
    pub fn mine(&mut self) {
        self.height = self.height.plus(1);
        self.give_back_in_time();
        self.close_what_hangs();
    }

    /// A node goes away or comes back. What its peers decided meanwhile reaches it then.
    pub fn set_down(&mut self, key: LightningKey, down: bool) {
        let Some(node) = self.nodes.get_mut(&key) else { return };
        node.down = down;
        if down {
            // What was on its way to the disk is lost with the process.
            node.sent.retain(|_, sent| sent.state != Outgoing::Unknown);
            return;
        }
        let mut news: Vec<LockHash> = Vec::new();
        for (hash, sent) in &mut node.sent {
            if let Some(state) = sent.news.take() {
                sent.state = state;
                news.push(*hash);
            }
        }
        self.touched.extend(news.into_iter().map(|hash| (key, hash)));
    }

    /// Whether a node is away.
    #[must_use]
    pub fn is_down(&self, key: LightningKey) -> bool {
        self.nodes.get(&key).is_none_or(|node| node.down)
    }

    /// What a node owns in all its channels, open HTLCs left out.
    #[must_use]
    pub fn owned_msat(&self, key: LightningKey) -> Msat {
        let own = |channel: &Channel| {
            channel.end(key).and_then(|end| channel.free.get(end).copied()).unwrap_or(Msat::ZERO)
        };
        self.channels.values().map(own).fold(Msat::ZERO, Msat::plus_capped)
    }

    /// Everything there is: it never changes.
    #[must_use]
    pub fn total_msat(&self) -> Msat {
        let parts = |channel: &Channel| {
            channel.free.iter().chain(channel.htlcs.values()).copied().collect::<Vec<_>>()
        };
        let spent = self.chain_fees.iter().map(|fee| fee.amount_msat);
        self.channels.values().flat_map(parts).chain(spent).fold(Msat::ZERO, Msat::plus_capped)
    }

    /// Channels closed by force, with the height at which they were.
    #[must_use]
    pub fn closed(&self) -> Vec<(ChannelId, Height)> {
        let closed = |(id, channel): (&ChannelId, &Channel)| Some((*id, channel.closed?));
        self.channels.iter().filter_map(closed).collect()
    }

    /// A leg ended at its payee: the amount moves, and its payer hears of it when it is up.
    pub(super) fn end_leg(
        &mut self,
        payee: LightningKey,
        hash: LockHash,
        id: ChannelId,
        end: Outgoing,
    ) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let Some(payer) = channel.ends.into_iter().find(|key| *key != payee) else { return };
        let Some(amount) = channel.htlcs.remove(&(payer, hash)) else { return };
        let paid = matches!(end, Outgoing::Paid { .. });
        channel.add(if paid { payee } else { payer }, amount);
        self.touched.push((payee, hash));
        let Some(node) = self.nodes.get_mut(&payer) else { return };
        let down = node.down;
        let Some(sent) = node.sent.get_mut(&hash) else { return };
        if down {
            sent.news = Some(end);
        } else {
            sent.state = end;
            self.touched.push((payer, hash));
        }
    }

    /// A node whose agent does not decide gives held legs back before they expire.
    fn give_back_in_time(&mut self) {
        let height = self.height;
        let late = |state: &Incoming| match state {
            Incoming::Held { expiry, .. } => height.until(*expiry) <= GIVES_BACK_BEFORE,
            _ => false,
        };
        let due: Vec<(LightningKey, LockHash)> = self
            .nodes
            .iter()
            .filter(|(_, node)| !node.down)
            .flat_map(|(key, node)| {
                let held = node.holds.iter().filter(|(_, held)| late(&held.state));
                held.map(|(hash, _)| (*key, *hash))
            })
            .collect();
        for (node, hash) in due {
            // It is held, so it can be given back.
            let _ = self.give_back(node, hash);
        }
    }

    /// A held leg whose payee is away for good ends on the chain: its payer closes the channel. So
    /// does a payee who claimed while its payer is away.
    fn close_what_hangs(&mut self) {
        let height = self.height;
        let mut expired = Vec::new();
        let mut unheard = Vec::new();
        for (payer, node) in &self.nodes {
            for (hash, sent) in &node.sent {
                let blocks = height.until(sent.pay.expiry);
                if sent.news.is_some() && blocks <= CLAIMS_ON_CHAIN_BEFORE {
                    unheard.push(sent.pay.channel);
                } else if sent.state == Outgoing::InFlight && sent.news.is_none() && blocks == 0 {
                    expired.push((*payer, *hash, sent.pay.channel, sent.pay.peer));
                }
            }
        }
        for id in unheard {
            self.close(id);
        }
        for (payer, hash, id, payee) in expired {
            self.close(id);
            if let Some(held) = self.held_mut(payee, hash) {
                held.state = Incoming::GivenBack;
            }
            self.end_leg(payee, hash, id, Outgoing::Failed { reason: "expired on chain".into() });
            self.charge(id, payer, "timeout");
        }
    }

    /// A transaction costs one end of a channel what it has, at most.
    fn charge(&mut self, id: ChannelId, payer: LightningKey, what: &'static str) {
        let fee = self.chain_fee;
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let Some(free) = channel.end(payer).and_then(|end| channel.free.get_mut(end)) else {
            return;
        };
        let amount_msat = fee.min(*free);
        *free = free.minus_or_zero(amount_msat);
        if amount_msat > Msat::ZERO {
            self.chain_fees.push(ChainFee { channel: id, payer, what, amount_msat });
        }
    }

    /// Force-closes a channel. Its pending HTLCs can still be claimed or failed.
    pub fn close(&mut self, id: ChannelId) {
        let height = self.height;
        let Some(channel) = self.channels.get_mut(&id).filter(|it| it.closed.is_none()) else {
            return;
        };
        channel.closed = Some(height);
        let [opener, _] = channel.ends;
        self.charge(id, opener, "commitment");
    }
}
