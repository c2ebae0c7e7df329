//! The channels between the members: their balances, and the amounts that HTLCs lock.

use crate::forwarded::world::{World, index, key};
use crate::streams::happens;
use debal_protocol::cycles::private::private_name;
use debal_protocol::cycles::{ChannelState, Cycle, CycleId, HopFailure, Outcome};
use debal_types::ChannelId;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::fmt;

pub(super) const CAPACITY_SAT: u64 = 5_000_000;
/// The balance below which a channel has a request, with the default theta.
pub(super) const THETA_SAT: u64 = CAPACITY_SAT / 5;
/// The ids are as long as real ones, so that the privacy audit does not find them in a payload by
/// chance.
const FIRST_ID: u64 = 800_000 << 40 | 1_234 << 16;

pub(super) struct Channel {
    /// The id by which its nodes know it.
    pub(super) id: ChannelId,
    /// For a private channel, the substitute id that groups use in place of the real one.
    pub(super) name: Option<ChannelId>,
    /// The two members, in ascending order.
    pub(super) ends: [usize; 2],
    pub(super) fee_ppm: u64,
    /// Each end's balance without its pending HTLCs, in the order of `ends`.
    local_msat: [u64; 2],
}

impl Channel {
    /// The other end, or `None` if `member` is not an end of this channel.
    pub(super) fn peer_of(&self, member: usize) -> Option<usize> {
        self.ends.contains(&member).then(|| self.ends[0] + self.ends[1] - member)
    }
}

/// One hop of a payment, between two members.
#[derive(Clone, Copy)]
pub(super) struct Transfer {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) msat: u64,
}

pub(in crate::forwarded) struct Channels {
    pub(super) all: Vec<Channel>,
    /// The HTLCs of the cycles in flight.
    pub(super) locked: BTreeMap<CycleId, Vec<Transfer>>,
    /// The member whose node is down, so that its channels are inactive.
    pub(super) stopped_node: Option<usize>,
}

/// A transfer of `msat` over each channel of a ring.
pub(super) fn around(ring: &[usize], msat: u64) -> impl Iterator<Item = Transfer> {
    let next = ring.iter().cycle().skip(1);
    ring.iter().zip(next).map(move |(&from, &to)| Transfer { from, to, msat })
}

impl Channels {
    /// Creates balanced channels between the neighbours in each ring of `layout`. A random choice
    /// makes none, some or all of them private.
    pub(super) fn draw(layout: &[&[usize]], rng: &mut ChaCha8Rng) -> Self {
        let private_per_mille = [0, 400, 1_000][rng.random_range(0..3)];
        let mut all: Vec<Channel> = Vec::new();

        for Transfer { from, to, .. } in layout.iter().flat_map(|ring| around(ring, 0)) {
            if all.iter().all(|channel| channel.peer_of(from) != Some(to)) {
                all.push(Channel {
                    id: ChannelId(FIRST_ID + all.len() as u64),
                    name: happens(rng, private_per_mille)
                        .then(|| private_name(&format!("{from}:{to}"))),
                    ends: [from.min(to), from.max(to)],
                    fee_ppm: rng.random_range(0..500),
                    local_msat: [CAPACITY_SAT * 1_000 / 2; 2],
                });
            }
        }
        Self { all, locked: BTreeMap::new(), stopped_node: None }
    }

    pub(super) fn between(&self, member: usize, peer: usize) -> Option<&Channel> {
        self.all.iter().find(|channel| channel.peer_of(member) == Some(peer))
    }

    pub(super) fn local_sat(&self, member: usize, peer: usize) -> u64 {
        let channel = self.between(member, peer);
        channel.map_or(0, |channel| channel.local_msat[usize::from(member > peer)] / 1_000)
    }

    fn local_msat(&mut self, member: usize, peer: usize) -> Option<&mut u64> {
        let channel = self.all.iter_mut().find(|channel| channel.peer_of(member) == Some(peer))?;
        Some(&mut channel.local_msat[usize::from(member > peer)])
    }

    pub(in crate::forwarded) fn of_node(&self, member: usize) -> Vec<ChannelState> {
        let state = |channel: &Channel| {
            let peer = channel.peer_of(member)?;
            let local_sat = self.local_sat(member, peer);
            let mut state = ChannelState::new(channel.id, key(peer), CAPACITY_SAT, local_sat);
            state.online = self.is_active(member, peer);
            Some(state)
        };
        self.all.iter().filter_map(state).collect()
    }

    fn is_active(&self, member: usize, peer: usize) -> bool {
        self.stopped_node.is_none_or(|stopped| stopped != member && stopped != peer)
    }

    /// Whether any end of any channel has less than [`THETA_SAT`].
    pub(super) fn has_shortage(&self) -> bool {
        self.all.iter().flat_map(|channel| channel.local_msat).any(|msat| msat / 1_000 < THETA_SAT)
    }

    /// Takes a payment's amounts from their senders, or returns its failure.
    pub(super) fn lock(&mut self, route: &[Transfer]) -> Result<(), Outcome> {
        for (hop, &Transfer { from, to, msat }) in (0..).zip(route) {
            if !self.is_active(from, to) {
                return Err(Outcome::RolledBack { hop, failure: HopFailure::Offline });
            }
            if self.local_sat(from, to) * 1_000 < msat {
                return Err(Outcome::RolledBack { hop, failure: HopFailure::Liquidity });
            }
        }

        for hop in route {
            self.local_msat(hop.from, hop.to).into_iter().for_each(|msat| *msat -= hop.msat);
        }
        Ok(())
    }

    /// Gives the locked amounts to their receivers, or back to their senders.
    pub(super) fn unlock(&mut self, route: &[Transfer], is_settled: bool) {
        for &Transfer { from, to, msat } in route {
            let balance =
                if is_settled { self.local_msat(to, from) } else { self.local_msat(from, to) };
            balance.into_iter().for_each(|local_msat| *local_msat += msat);
        }
    }

    /// Sends payments around the rings in turn, until each has a channel with only `percent` left.
    pub(super) fn drain(&mut self, layout: &[&[usize]], percent: u64) {
        let step_sat = CAPACITY_SAT / 100;
        for ring in layout.iter().cycle().take(100 * layout.len()) {
            let route: Vec<Transfer> = around(ring, step_sat * 1_000).collect();
            let has_room =
                |hop: &Transfer| self.local_sat(hop.from, hop.to) >= (percent + 1) * step_sat;
            if route.iter().all(has_room) && self.lock(&route).is_ok() {
                let is_settled = true;
                self.unlock(&route, is_settled);
            }
        }
    }

    /// Finds a channel by the id that plans use for it, which is its name if it is private.
    fn by_published_id(&self, published: ChannelId) -> Option<&Channel> {
        self.all.iter().find(|channel| channel.name.unwrap_or(channel.id) == published)
    }

    /// The transfers of a cycle, or `None` if its channels do not connect.
    fn route(&self, cycle: &Cycle) -> Option<Vec<Transfer>> {
        let mut sender = index(cycle.opener()?.node)?;
        let transfers = cycle.hops.iter().map(|hop| {
            let to = self.by_published_id(hop.channel)?.peer_of(sender)?;
            let from = std::mem::replace(&mut sender, to);
            Some(Transfer { from, to, msat: hop.amount_msat })
        });
        transfers.collect()
    }
}

impl fmt::Display for Channels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shares =
            self.all.iter().map(|Channel { ends: [first, second], local_msat, .. }| {
                format!("{first}>{second} has {} %", local_msat[0] / (10 * CAPACITY_SAT))
            });
        f.write_str(&shares.collect::<Vec<_>>().join(", "))
    }
}

impl World {
    /// Translates a channel's id in a plan to the id that its nodes use. The two differ for a
    /// private channel.
    pub(in crate::forwarded) fn local_channel_id(&self, published: ChannelId) -> ChannelId {
        let channel =
            self.rings.as_ref().and_then(|rings| rings.channels.by_published_id(published));
        channel.map_or(published, |channel| channel.id)
    }

    /// Locks a cycle's amounts, or returns its failure. Does nothing in the market scenario, which
    /// has no balances.
    pub(in crate::forwarded) fn lock_cycle(
        &mut self,
        id: CycleId,
        cycle: &Cycle,
    ) -> Result<(), Outcome> {
        self.record_activity();
        let Some(rings) = &mut self.rings else { return Ok(()) };

        let unroutable = Outcome::RolledBack { hop: 0, failure: HopFailure::Liquidity };
        let route = rings.channels.route(cycle).ok_or(unroutable)?;
        rings.channels.lock(&route)?;
        rings.channels.locked.insert(id, route);

        if cycle.hops.iter().any(|hop| self.local_channel_id(hop.channel) != hop.channel) {
            self.count("cycle over a private channel");
        }
        if self.planned_by[&id].group > 0 {
            self.count("cycle in a second group");
        }
        Ok(())
    }

    pub(in crate::forwarded) fn unlock_cycle(&mut self, id: CycleId, is_settled: bool) {
        let Some(rings) = &mut self.rings else { return };
        let route = rings.channels.locked.remove(&id).unwrap_or_default();
        rings.channels.unlock(&route, is_settled);

        if is_settled {
            rings.settled_ms = self.now_ms;
            self.outcome.story.push(format!("{:10}{}", "", rings.channels));
        }
    }
}
