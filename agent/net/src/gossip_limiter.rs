//! Applies size and rate limits to gossip, before the consumer (the agent) validates it. A
//! message's *signer* has published it, and a *neighbour* has forwarded it to us. A signer is
//! *known* once the consumer has accepted one of its messages.
//!
//! Each topic has a token bucket per signer. It has another per neighbour, for the messages of
//! unknown signers, so that a neighbour cannot evade the limit by inventing keys. Known signers are
//! exempt from that second bucket. Otherwise a neighbour could exhaust it and then be the first to
//! forward their messages, which would be lost: gossipsub discards later copies of an ignored
//! message.
//!
//! A signer is charged only for messages that the consumer accepts, and the neighbour for those
//! that it ignores. Otherwise replays would use up their signer's allowance.

use std::{
    collections::{HashSet, VecDeque},
    time::Instant,
};

use libp2p::PeerId;

use crate::{
    limits::{IGNORED_BURST, IGNORED_PER_SECOND, MAX_TRACKED_KEYS, NetLimits},
    rate::{Rate, RateTable},
    topic::Topic,
};

/// A receiver allows this multiple of the sender's own limit, because queues can deliver an honest
/// sender's messages in bursts.
const TOLERANCE: u32 = 2;
/// The number of unknown signers whose full rate one neighbour may forward.
const UNKNOWN_SIGNERS: u32 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The consumer gets the message.
    Allow,
    /// The neighbour itself has exceeded a rate limit.
    DropAndPenalise,
    /// The signer has exceeded its rate limit, but the neighbour may have forwarded it in good
    /// faith.
    Drop,
    /// The message exceeds the topic's size limit, and counts as invalid.
    TooLarge,
}

#[derive(Debug)]
struct TopicLimiter {
    max_bytes: usize,
    by_signer: RateTable<PeerId>,
    by_neighbour: RateTable<PeerId>,
}

#[derive(Debug)]
pub(crate) struct GossipLimiter {
    topics: [TopicLimiter; 4],
    /// Limits the messages from each neighbour that the consumer ignores.
    ignored: RateTable<PeerId>,
    known_signers: HashSet<PeerId>,
    /// The known signers, oldest first, for eviction.
    known_order: VecDeque<PeerId>,
}

impl GossipLimiter {
    pub(crate) fn new(limits: &NetLimits, now: Instant) -> Self {
        let topics = Topic::ALL.map(|topic| {
            let limits = limits.topic(topic);
            let rate = Rate { per_second: limits.per_second, burst: limits.burst };
            let rate = rate.times(TOLERANCE);
            TopicLimiter {
                max_bytes: limits.max_bytes,
                by_signer: RateTable::new(rate, now),
                by_neighbour: RateTable::new(rate.times(UNKNOWN_SIGNERS), now),
            }
        });

        let ignored = Rate { per_second: IGNORED_PER_SECOND, burst: IGNORED_BURST };
        let ignored = RateTable::new(ignored, now);
        Self { topics, ignored, known_signers: HashSet::new(), known_order: VecDeque::new() }
    }

    /// Checks a message of length `bytes` that `neighbour` has forwarded.
    pub(crate) fn check(
        &mut self,
        topic: Topic,
        bytes: usize,
        signer: PeerId,
        neighbour: PeerId,
        now: Instant,
    ) -> Admission {
        let limiter = &mut self.topics[topic.index()];
        if bytes > limiter.max_bytes {
            return Admission::TooLarge;
        }

        let is_known = self.known_signers.contains(&signer);
        if !is_known && !limiter.by_neighbour.take(neighbour, now) {
            return Admission::DropAndPenalise;
        }
        if limiter.by_signer.has_token(&signer, now) {
            return Admission::Allow;
        }
        if signer == neighbour { Admission::DropAndPenalise } else { Admission::Drop }
    }

    /// Whether the consumer has accepted a message of this signer.
    pub(crate) fn is_known_signer(&self, signer: &PeerId) -> bool {
        self.known_signers.contains(signer)
    }

    /// Charges a signer for an accepted message. Returns whether it may be forwarded.
    pub(crate) fn charge_accepted(&mut self, topic: Topic, signer: PeerId, now: Instant) -> bool {
        self.remember(signer);
        self.topics[topic.index()].by_signer.take(signer, now)
    }

    /// Charges a neighbour for an ignored message. Returns whether it is within its allowance.
    pub(crate) fn charge_ignored(&mut self, neighbour: PeerId, now: Instant) -> bool {
        self.ignored.take(neighbour, now)
    }

    fn remember(&mut self, signer: PeerId) {
        if !self.known_signers.insert(signer) {
            return;
        }
        self.known_order.push_back(signer);
        if self.known_order.len() > MAX_TRACKED_KEYS
            && let Some(oldest) = self.known_order.pop_front()
        {
            self.known_signers.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Topic = Topic::Plans;

    fn count_allowed(
        limiter: &mut GossipLimiter,
        signers: &[PeerId],
        neighbour: PeerId,
        now: Instant,
    ) -> usize {
        let mut is_allowed = |signer: &PeerId| {
            limiter.check(TOPIC, 1, *signer, neighbour, now) == Admission::Allow
                && limiter.charge_accepted(TOPIC, *signer, now)
        };
        signers.iter().filter(|signer| is_allowed(signer)).count()
    }

    #[test]
    fn a_direct_flooder_is_penalised_and_a_relayed_one_is_not() {
        let now = Instant::now();
        let limits = NetLimits::default();
        let flooder = PeerId::random();
        let relay = PeerId::random();
        let allowance = usize::try_from(limits.plans.burst * TOLERANCE).unwrap_or(0);
        let mut limiter = GossipLimiter::new(&limits, now);
        assert_eq!(count_allowed(&mut limiter, &vec![flooder; 500], flooder, now), allowance);
        limiter.remember(flooder);
        assert_eq!(limiter.check(TOPIC, 1, flooder, flooder, now), Admission::DropAndPenalise);
        assert_eq!(limiter.check(TOPIC, 1, flooder, relay, now), Admission::Drop);
    }

    #[test]
    fn invented_signers_share_the_inventors_allowance() {
        let now = Instant::now();
        let limits = NetLimits::default();
        let mut limiter = GossipLimiter::new(&limits, now);
        let invented: Vec<PeerId> = (0..1000).map(|_| PeerId::random()).collect();
        let inventor = PeerId::random();
        let allowance = limits.plans.burst * TOLERANCE * UNKNOWN_SIGNERS;
        let count_allowed = count_allowed(&mut limiter, &invented, inventor, now);
        assert_eq!(count_allowed, usize::try_from(allowance).unwrap_or(0));
    }

    #[test]
    fn a_flooder_cannot_silence_a_known_signer_by_relaying_it() {
        let now = Instant::now();
        let mut limiter = GossipLimiter::new(&NetLimits::default(), now);
        let flooder = PeerId::random();
        let honest = PeerId::random();
        limiter.remember(honest);
        let invented: Vec<PeerId> = (0..1000).map(|_| PeerId::random()).collect();
        count_allowed(&mut limiter, &invented, flooder, now);
        assert_eq!(limiter.check(TOPIC, 1, honest, flooder, now), Admission::Allow);
        assert_eq!(
            limiter.check(TOPIC, 1, PeerId::random(), flooder, now),
            Admission::DropAndPenalise
        );
    }

    #[test]
    fn replays_cost_the_neighbour_and_not_the_signer() {
        let now = Instant::now();
        let limits = NetLimits::default();
        let mut limiter = GossipLimiter::new(&limits, now);
        let author = PeerId::random();
        let replayer = PeerId::random();
        limiter.remember(author);
        for replay in 0..2 * IGNORED_BURST {
            assert_eq!(limiter.check(TOPIC, 1, author, replayer, now), Admission::Allow);
            assert_eq!(limiter.charge_ignored(replayer, now), replay < IGNORED_BURST);
        }
        for _ in 0..limits.plans.burst * TOLERANCE {
            assert_eq!(limiter.check(TOPIC, 1, author, author, now), Admission::Allow);
            assert!(limiter.charge_accepted(TOPIC, author, now));
        }
        assert_eq!(limiter.check(TOPIC, 1, author, author, now), Admission::DropAndPenalise);
    }

    #[test]
    fn a_byte_over_the_cap_is_too_large_on_every_topic() {
        let now = Instant::now();
        let limits = NetLimits::default();
        let mut limiter = GossipLimiter::new(&limits, now);
        let peer = PeerId::random();
        for topic in Topic::ALL {
            let cap = limits.topic(topic).max_bytes;
            assert_eq!(limiter.check(topic, cap, peer, peer, now), Admission::Allow);
            assert_eq!(limiter.check(topic, cap + 1, peer, peer, now), Admission::TooLarge);
        }
    }

    #[test]
    fn the_known_signers_are_capped() {
        let mut limiter = GossipLimiter::new(&NetLimits::default(), Instant::now());
        (0..2 * MAX_TRACKED_KEYS).for_each(|_| limiter.remember(PeerId::random()));
        assert_eq!(
            (limiter.known_signers.len(), limiter.known_order.len()),
            (MAX_TRACKED_KEYS, MAX_TRACKED_KEYS)
        );
    }
}
