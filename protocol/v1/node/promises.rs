//! What our own summaries of this epoch promised: a plan made from one of them finds it kept.
//!
//! Between a summary and its plan payments move balances and forecasts move targets; without a
//! promise every such move would refuse a cycle that was good for all. A promise must never go
//! beyond what the channel can lock now, be spent twice, or outlive its epoch.

use super::Node;
use crate::amount::Msat;
use crate::ids::{ChannelId, Epoch};
use crate::summary::{ChannelView, Offer};
use crate::time::Now;
use std::collections::BTreeMap;

/// Summaries of one epoch whose promises are kept; a plan from an older one meets today's offers.
/// Each holds all our channels, and a peer that comes and goes causes a new one each time.
const KEPT_MAX: usize = 8;

/// On what terms a channel end takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Terms {
    /// Which way and how much.
    pub(super) offer: Offer,
    /// What lending costs others, ppm.
    pub(super) price_ppm: u32,
    /// The most that what it wants may cost, ppm.
    pub(super) fee_max_ppm: u32,
}

/// Promises of one summary, by channel.
#[derive(Debug)]
struct Promised {
    seq: u64,
    ends: BTreeMap<ChannelId, Terms>,
}

/// Volatile: after a restart today's offers count.
#[derive(Debug, Default)]
pub(super) struct Promises {
    epoch: Option<Epoch>,
    kept: Vec<Promised>,
}

impl Promises {
    fn of(&self, epoch: Epoch, seq: u64, channel: ChannelId) -> Option<&Terms> {
        let kept = self.kept.iter().filter(|_| self.epoch == Some(epoch));
        kept.rev().find(|promised| promised.seq == seq)?.ends.get(&channel)
    }

    /// A cycle was consented to: what it takes is promised no more, in no summary.
    pub(super) fn spend(&mut self, channel: ChannelId, sent_msat: Msat, received_msat: Msat) {
        for terms in self.kept.iter_mut().filter_map(|kept| kept.ends.get_mut(&channel)) {
            terms.offer.send_msat = terms.offer.send_msat.minus_or_zero(sent_msat);
            terms.offer.receive_msat = terms.offer.receive_msat.minus_or_zero(received_msat);
        }
    }
}

impl Node {
    /// Remembers what summary `seq` of this epoch says, exactly.
    pub(super) fn promise(&mut self, epoch: Epoch, seq: u64, now: Now) {
        let ends = self.channels().map(|view| (view.channel, self.terms_now(&view, now)));
        let promised = Promised { seq, ends: ends.collect() };
        if self.offers.promises.epoch.replace(epoch) != Some(epoch) {
            self.offers.promises.kept.clear();
        }
        if self.offers.promises.kept.len() >= KEPT_MAX {
            self.offers.promises.kept.remove(0);
        }
        self.offers.promises.kept.push(promised);
    }

    fn terms_now(&self, channel: &ChannelView, now: Now) -> Terms {
        let id = channel.channel;
        Terms {
            offer: self.offer(channel, now),
            price_ppm: self.liquidity_of(id).price_ppm,
            fee_max_ppm: self.fee_max_ppm(id),
        }
    }

    /// On what terms a channel end takes part in a plan made from our summary `seq`: as promised
    /// there as far as the channel can still lock it, else as of now.
    pub(super) fn terms(&self, channel: &ChannelView, seq: Option<u64>, now: Now) -> Terms {
        let terms = self.promised_terms(channel, seq, now);
        let fee_limit = self.channel_limit(channel.channel).fee_max_ppm.unwrap_or(u32::MAX);
        let offer = self.limited_offer(channel, terms.offer);
        Terms { offer, fee_max_ppm: terms.fee_max_ppm.min(fee_limit), ..terms }
    }

    fn promised_terms(&self, channel: &ChannelView, seq: Option<u64>, now: Now) -> Terms {
        let today = self.terms_now(channel, now);
        let id = channel.channel;
        let promised = seq.and_then(|seq| self.offers.promises.of(self.epoch(now), seq, id));
        let Some(promised) = promised.filter(|_| self.takes_part()) else { return today };
        let stand = channel.standing(self.reserved_msat(id));
        let (send, receive) = (promised.offer.send_msat, promised.offer.receive_msat);
        let offer = Offer {
            send_msat: send.min(stand.can_send_msat).max(today.offer.send_msat),
            receive_msat: receive.min(stand.can_receive_msat).max(today.offer.receive_msat),
            ..promised.offer
        };
        Terms { offer, ..*promised }
    }
}
