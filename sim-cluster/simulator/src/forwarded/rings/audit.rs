//! The audits that apply only to the ring scenario: a member's lending limits must hold across all
//! its groups, and no group may learn another's data or an unshared private channel.

use super::manager::BAND;
use crate::forwarded::group::Seat;
use crate::forwarded::world::{MEMBERS, World, key};
use debal_protocol::cycles::participant::Payload;
use debal_protocol::cycles::{Attempt, CycleId, Message};
use debal_types::codec;
use serde::Serialize;
use std::collections::BTreeSet;

/// The indices of an [`Attempt`]'s peers and amounts.
const INCOMING: usize = 0;
const OUTGOING: usize = 1;

fn moved_sat<'a>(attempts: impl Iterator<Item = &'a Attempt>, peer: usize, side: usize) -> u64 {
    let with_peer = attempts.filter(|attempt| attempt.peers[side] == key(peer));
    with_peer.map(|attempt| attempt.amounts_msat[side]).sum::<u64>() / 1_000
}

fn contains(payload: &[u8], value: &impl Serialize) -> bool {
    codec::encode(value).is_ok_and(|bytes| payload.windows(bytes.len()).any(|part| part == bytes))
}

impl World {
    /// Checks the cycles that a member has just accepted from a plan (L5, M2). They must keep each
    /// true balance within `BAND`. Together with the cycles that were already `open` in any group,
    /// they must not lock more with one peer than the member's `exposure_sat`.
    pub(in crate::forwarded) fn audit_reservations(
        &mut self,
        seat: Seat,
        open: &BTreeSet<CycleId>,
    ) {
        let Some(rings) = &self.rings else { return };
        let member = &self.agents[seat.member].member;
        let new = || member.in_flight().filter(|attempt| !open.contains(&attempt.id));

        let mut broken = Vec::new();
        for peer in 0..MEMBERS {
            let local_sat = rings.channels.local_sat(seat.member, peer);
            let room_sat = [
                BAND.ceiling_sat.saturating_sub(local_sat),
                local_sat.saturating_sub(BAND.floor_sat),
            ];

            for side in [INCOMING, OUTGOING] {
                let new_sat = moved_sat(new(), peer, side);
                let all_sat = moved_sat(member.in_flight(), peer, side);
                if new_sat > room_sat[side] {
                    broken.push(format!("lent beyond its band with member {peer}"));
                }
                // Each cycle's amount is rounded down to whole sats.
                if new_sat > 0 && all_sat > rings.managers[seat.member].exposure_sat + 1 {
                    broken.push(format!(
                        "locked {all_sat} sat with member {peer}, over its exposure"
                    ));
                }
            }
        }
        broken.iter().for_each(|detail| self.report_violation(seat.member, "funds", detail));
    }

    /// Checks that the bytes of a payload contain nothing that its group must not learn (U1, U4,
    /// M1, M5).
    pub(in crate::forwarded) fn audit_privacy(&mut self, from: Seat, payload: &Payload) {
        let Some(rings) = &self.rings else { return };
        let bytes = payload.encode();
        let listed = rings.layout[from.group];
        let withholds = rings.managers[from.member].withholds_until_ms > self.now_ms;

        let mut leaks = Vec::new();
        for channel in &rings.channels.all {
            // Only a private channel has a `name`, which groups use in place of its real id.
            let Some(name) = channel.name else { continue };
            let is_secret = !channel.ends.iter().all(|end| listed.contains(end))
                || (withholds && channel.ends.contains(&from.member));
            // Only the description of a shared private channel may have its real id, which onions
            // need.
            let may_have_id = !is_secret && matches!(payload, Payload::PrivateChannels(_));

            if (is_secret && contains(&bytes, &name))
                || (!may_have_id && contains(&bytes, &channel.id))
            {
                leaks.push("a private channel");
            }
        }

        if (0..MEMBERS).any(|node| !listed.contains(&node) && contains(&bytes, &key(node))) {
            leaks.push("a node of another group");
        }
        if let Payload::Messages(messages) = payload {
            let mut cycles = messages.iter().filter_map(Message::cycle);
            if cycles.any(|id| self.planned_by[&id].group != from.group) {
                leaks.push("a cycle of another group");
            }
        }

        for leak in leaks {
            self.report_violation(
                from.member,
                "privacy",
                &format!("named {leak} to group {}", from.group),
            );
        }
    }
}
