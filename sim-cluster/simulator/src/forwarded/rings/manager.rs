//! A model of a lender's liquidity manager and operator, with the default thresholds and band (the
//! range of local balance within which a member lends).

use super::Rings;
use super::channels::{CAPACITY_SAT, Channel, THETA_SAT};
use super::planning::forwarding;
use crate::forwarded::group::Seat;
use crate::forwarded::world::{World, key};
use crate::streams::happens;
use debal_protocol::cycles::lending::{Band, LendingLimits, RequestTarget};
use debal_protocol::cycles::participant::{GroupReading, Terms};
use debal_protocol::cycles::private::{Description, PrivateView};
use debal_protocol::cycles::{ChannelState, CycleLimit, Offer};
use debal_types::NodeKey;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

pub(super) const BAND: Band =
    Band { floor_sat: CAPACITY_SAT * 3 / 10, ceiling_sat: CAPACITY_SAT * 7 / 10 };
/// The chance, for each operator and tick, that it stops sharing private channels for a while.
const WITHDRAWAL_PER_MILLE: u32 = 1;

/// The balances that a pass has read.
struct Pass {
    made_ms: u64,
    channels: Vec<ChannelState>,
}

pub(super) struct Manager {
    /// The most that cycles may lock with one peer in one direction.
    pub(super) exposure_sat: u64,
    max_cycles: usize,
    /// The time until which the operator shares no private channel.
    pub(super) withholds_until_ms: u64,
    pass: Option<Pass>,
    /// The peers that had a request at the last poll.
    requests: BTreeSet<NodeKey>,
    is_woken: bool,
}

impl Manager {
    pub(super) fn draw(rng: &mut ChaCha8Rng) -> Self {
        Self {
            // With a small exposure, removing a shortage takes several successive plans.
            exposure_sat: [400_000, 1_000_000, 20_000_000, 20_000_000][rng.random_range(0..4)],
            max_cycles: [1, CycleLimit::DEFAULT, CycleLimit::DEFAULT][rng.random_range(0..3)],
            withholds_until_ms: 0,
            pass: None,
            requests: BTreeSet::new(),
            is_woken: true,
        }
    }

    pub(super) fn restart(&mut self) {
        self.pass = None;
        self.is_woken = true;
    }
}

fn has_request(channel: &ChannelState) -> bool {
    channel.online && !(THETA_SAT..=CAPACITY_SAT - THETA_SAT).contains(&channel.local_sat)
}

fn others(seat: Seat, group: &GroupReading) -> BTreeSet<NodeKey> {
    group.members.iter().copied().filter(|member| *member != key(seat.member)).collect()
}

impl Rings {
    /// A member's offers and lending limits for one group, which cover only the channels with that
    /// group's nodes (M3). They can include private channels that are not shared with the group, as
    /// a real manager's do when its last pass is out of date.
    pub(in crate::forwarded) fn terms(&self, seat: Seat, group: &GroupReading) -> Option<Terms> {
        let manager = &self.managers[seat.member];
        let pass = manager.pass.as_ref()?;
        let private = self.channels.all.iter().filter(|channel| channel.name.is_some());

        let mut terms =
            Terms { private: private.map(|channel| channel.id).collect(), ..Terms::default() };
        terms.offers.made_ms = pass.made_ms;
        terms.offers.max_cycles = manager.max_cycles;
        let limits = terms.lending.insert(LendingLimits {
            trusted: others(seat, group),
            exposure_sat: Some(manager.exposure_sat),
            ..LendingLimits::default()
        });

        for channel in &pass.channels {
            if !self.layout[seat.group].iter().any(|listed| key(*listed) == channel.peer) {
                terms.is_partial |= !terms.private.contains(&channel.id);
                continue;
            }

            let offer = Offer {
                channels: vec![channel.id],
                local_sat: channel.local_sat,
                ..Offer::default()
            };
            terms.offers.peers.insert(channel.peer, offer);

            limits.bands.extend(channel.online.then_some((channel.peer, BAND)));
            // Forward counts that change with the balance make it hardest for the cycles to stop.
            limits.forward_counts.insert(channel.peer, 1 << (channel.local_sat % 8));
            if has_request(channel) {
                let target = RequestTarget { local_sat: CAPACITY_SAT / 2, is_operators: false };
                limits.requests.insert(channel.peer, target);
                terms.urgent.insert(channel.id);
            }
        }
        Some(terms)
    }
}

impl World {
    pub(in crate::forwarded) const fn wake_manager(&mut self, member: usize) {
        if let Some(rings) = &mut self.rings {
            rings.managers[member].is_woken = true;
        }
    }

    /// Polls the node, and makes a pass if the manager was woken or finds a new request.
    pub(super) fn run_manager(&mut self, member: usize) {
        let made_ms = self.clock_ms(member);
        let is_up = self.is_up(member);
        let may_withdraw = self.is_faulty_period();
        let Some(rings) = self.rings.as_mut().filter(|_| is_up) else { return };
        let manager = &mut rings.managers[member];

        let channels = rings.channels.of_node(member);
        let requested = channels.iter().filter(|channel| has_request(channel));
        let requests: BTreeSet<NodeKey> = requested.map(|channel| channel.peer).collect();
        if std::mem::take(&mut manager.is_woken) || !requests.is_subset(&manager.requests) {
            manager.pass = Some(Pass { made_ms, channels });
        }
        manager.requests = requests;

        if may_withdraw && happens(&mut self.rng, WITHDRAWAL_PER_MILLE) {
            manager.withholds_until_ms = self.now_ms + self.rng.random_range(0..200_000);
            self.log_event(member, "stops sharing private channels");
        }
    }

    pub(in crate::forwarded) fn share_private_channels(
        &mut self,
        seat: Seat,
        group: &GroupReading,
    ) {
        let Some(rings) = &self.rings else { return };
        let shares = rings.managers[seat.member].withholds_until_ms <= self.now_ms;
        let describe = |channel: &Channel| {
            Some(Description {
                name: channel.name.filter(|_| shares)?,
                peer: key(channel.peer_of(seat.member)?),
                capacity_sat: CAPACITY_SAT,
                forwarding: forwarding(channel),
            })
        };

        let view = PrivateView {
            epoch: group.epoch,
            members: group.members.clone(),
            trusted: others(seat, group),
            own: rings.channels.all.iter().filter_map(describe).collect(),
            ..PrivateView::default()
        };
        let ids = rings.channels.all.iter().filter_map(|channel| Some((channel.name?, channel.id)));
        let ids = ids.collect();
        self.drive_participant(seat, |participant, member, now| {
            participant.share_private_channels(member, &view, &ids, now)
        });
    }
}
