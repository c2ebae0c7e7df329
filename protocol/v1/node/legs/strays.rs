//! Legs that our Lightning node has open and our journal does not know: this agent was started from
//! an old copy of its directory, or from an empty one. Here the node is the truth.
//!
//! A leg that pays us must never go back while ours may be on its way. Only two things say that it
//! is not: the node lists it as failed, or it lists none and the chain has passed its expiry.
//! "Unknown" alone proves nothing.

use super::super::Node;
use super::SLACK_BLOCKS;
use super::fail_back::OutgoingRisk;
use crate::amount::Msat;
use crate::channel::LockKey;
use crate::event::Event;
use crate::htlc::{FoundLegs, Height, HtlcFact, HtlcRequest, LegSide, OpenHtlc};
use crate::ids::{ChannelId, TransferId};
use crate::journal::Record;
use crate::limits::OPEN_TRANSFERS_MAX;
use crate::status::OpenLeg;
use crate::transfer::Stage;
use debal_crypto::{Digest, LockHash, Secret};

/// What is certain about the leg that we pay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ours {
    /// Nothing: the node lists none, or has not said yet.
    Unclear,
    /// It is on its way, or held by its payee.
    InFlight,
    /// Its payee took it.
    Paid,
    /// It is back, or can never leave any more.
    Back,
}

/// Where the leg that pays us stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Theirs {
    Waiting,
    Held,
    Claimed,
    GivenBack,
}

/// Both legs under one hash.
#[derive(Clone, Debug)]
pub(super) struct Stray {
    found: FoundLegs,
    ours: Ours,
    theirs: Theirs,
    /// What opens them: our own if we opened the cycle, else what our payee showed.
    secret: Option<Secret>,
    /// Nobody else has the secret, so our own leg cannot be taken before we claim.
    opener: bool,
}

/// A cycle's name and hop may be unknown, so its hash stands in for the name.
const fn key(hash: LockHash, side: LegSide) -> LockKey {
    let hop = match side {
        LegSide::Outgoing => LockKey::RECOVERED_HOP,
        LegSide::Incoming => u8::MAX,
    };
    LockKey { transfer: TransferId(Digest(hash.0)), hop }
}

impl Stray {
    fn name(&self) -> TransferId {
        self.found.cycle.unwrap_or(TransferId(Digest(self.found.hash.0)))
    }

    /// What is at stake: the leg that pays us, where the node knows its terms.
    fn stake(&self) -> (ChannelId, Msat) {
        let leg = self.found.incoming.or(self.found.outgoing);
        leg.map_or((ChannelId(0), Msat::ZERO), |leg| (leg.channel, leg.amount_msat))
    }

    /// When a leg of ours that nobody lists can no longer leave: it expires a gap before the one
    /// that pays us.
    fn last(&self, gap_blocks: u32) -> Option<Height> {
        let ours = self.found.outgoing.map(|leg| leg.expiry);
        ours.or_else(|| self.found.incoming.map(|leg| leg.expiry.minus(gap_blocks)))
    }

    /// Whether this is the agreed leg.
    fn fits(&self, came: &OpenHtlc) -> bool {
        self.found.incoming.is_none_or(|agreed| {
            (agreed.channel, agreed.amount_msat) == (came.channel, came.amount_msat)
                && agreed.expiry <= came.expiry
        })
    }

    fn risk(&self) -> OutgoingRisk {
        let preimage_withheld = self.opener && self.ours != Ours::Paid;
        if self.ours == Ours::Back || preimage_withheld {
            OutgoingRisk::None
        } else {
            OutgoingRisk::Claimable
        }
    }

    /// The next action for the incoming leg, if anything is certain.
    fn decision(&self, height: Height, margin: u32) -> Option<Action> {
        let left = self.found.incoming.map_or(0, |leg| height.until(leg.expiry));
        match (self.theirs, self.ours, &self.secret) {
            (Theirs::Waiting | Theirs::Held, Ours::Back, _) => Some(Action::FailBack),
            // We have paid: whatever the node holds is claimed, matching or not.
            (Theirs::Waiting | Theirs::Held, Ours::Paid, Some(secret)) => {
                Some(Action::Claim(secret.clone()))
            }
            // Until the node is asked to claim, the secret is ours alone: if it is late it stays
            // so.
            (Theirs::Held, _, Some(secret)) if left > margin => Some(Action::Claim(secret.clone())),
            (Theirs::Held, _, Some(_)) => Some(Action::FailBack),
            _ => None,
        }
    }
}

enum Action {
    Claim(Secret),
    FailBack,
}

impl Node {
    /// The node's own list of our legs. What the journal knows is its cycle's affair.
    pub(in crate::node) fn on_found(&mut self, height: Height, found: &[FoundLegs]) {
        for legs in found.iter().take(OPEN_TRANSFERS_MAX) {
            if self.hash_in_use(legs.hash) {
                continue;
            }
            self.lapse_forgotten(legs.cycle);
            let secret = legs.cycle.map(|cycle| self.suite.transfer_secret(&cycle.0));
            let secret = secret.filter(|secret| secret.lock_hash() == legs.hash);
            let stray = Stray {
                found: *legs,
                ours: if legs.outgoing.is_some() { Ours::InFlight } else { Ours::Unclear },
                theirs: if legs.held { Theirs::Held } else { Theirs::Waiting },
                opener: secret.is_some(),
                secret,
            };
            self.tell_stray(&stray, "found");
            self.rail.legs.strays.insert(legs.hash, stray);
            self.look_after(legs.hash, height);
        }
    }

    /// An old journal may wait for a Go that was given in the life it has forgotten.
    fn lapse_forgotten(&mut self, cycle: Option<TransferId>) {
        let Some(cycle) = cycle else { return };
        let Some(transfer) = self.durable.transfers.get(&cycle) else { return };
        if matches!(transfer.stage, Stage::Reserved { .. }) {
            let at_ms = transfer.began_ms;
            self.record(Record::CycleLapsed { cycle, at_ms });
        }
    }

    /// With every block: a fact may have been lost, and what was unclear may be certain now.
    pub(super) fn look_after_strays(&mut self, height: Height) {
        let hashes: Vec<LockHash> = self.rail.legs.strays.keys().copied().collect();
        hashes.into_iter().for_each(|hash| self.look_after(hash, height));
    }

    /// Asks how both legs stand, and does what is certain.
    fn look_after(&mut self, hash: LockHash, height: Height) {
        for side in [LegSide::Outgoing, LegSide::Incoming] {
            self.request(HtlcRequest::Watch { key: key(hash, side), hash, side });
        }
        self.decide_stray(hash, height);
    }

    fn decide_stray(&mut self, hash: LockHash, height: Height) {
        let margin = self.claim_margin();
        let Some(stray) = self.rail.legs.strays.get(&hash) else { return };
        let key = key(hash, LegSide::Incoming);
        match stray.decision(height, margin) {
            Some(Action::Claim(secret)) => self.request(HtlcRequest::Claim { key, secret }),
            Some(Action::FailBack) => self.fail_back(key, hash, stray.risk()),
            None => {}
        }
    }

    /// So many blocks before its expiry a leg has to be claimed.
    fn claim_margin(&self) -> u32 {
        let caps = self.over_lightning().map(|(_, caps)| caps).unwrap_or_default();
        caps.gives_back_before.saturating_add(SLACK_BLOCKS)
    }

    /// A fact about a leg that no cycle here knows; `false` if it is none of those.
    pub(super) fn on_stray_fact(&mut self, fact: &HtlcFact) -> bool {
        if !fact.key().is_recovered() {
            return false;
        }
        let hash = LockHash(fact.key().transfer.0.0);
        let Some(mut stray) = self.rail.legs.strays.get(&hash).cloned() else { return false };
        let last = stray.last(self.timelocks().unwrap_or_default().gap_blocks);
        let before = (stray.ours, stray.theirs);
        match fact {
            HtlcFact::Paid { secret, .. } if hash.opens_with(secret) => {
                (stray.ours, stray.secret) = (Ours::Paid, Some(secret.clone()));
            }
            HtlcFact::Returned { .. } => stray.ours = Ours::Back,
            HtlcFact::InFlight { .. } => stray.ours = Ours::InFlight,
            // Only after its expiry does it prove anything that a leg is not listed.
            HtlcFact::Unlisted { height, .. }
                if stray.ours == Ours::Unclear && last.is_some_and(|last| *height >= last) =>
            {
                stray.ours = Ours::Back;
            }
            HtlcFact::Held { channel, amount_msat, expiry, .. } => {
                let (channel, amount_msat, expiry) = (*channel, *amount_msat, *expiry);
                let came = OpenHtlc { channel, amount_msat, expiry };
                if !stray.fits(&came) {
                    self.fail_back(key(hash, LegSide::Incoming), hash, stray.risk());
                    return true;
                }
                (stray.theirs, stray.found.incoming) = (Theirs::Held, Some(came));
            }
            HtlcFact::Claimed { .. } => stray.theirs = Theirs::Claimed,
            HtlcFact::GivenBack { .. } => stray.theirs = Theirs::GivenBack,
            _ => {}
        }
        if before != (stray.ours, stray.theirs) {
            self.step_stray(stray);
        }
        true
    }

    /// One of a stray's legs went on: ends it, or does what is certain now.
    fn step_stray(&mut self, stray: Stray) {
        let hash = stray.found.hash;
        let end = match (stray.theirs, stray.ours) {
            (Theirs::Claimed, _) => Some("claimed"),
            (Theirs::GivenBack, Ours::Paid) => Some("lost"),
            (Theirs::GivenBack, Ours::Back) => Some("given_back"),
            (Theirs::GivenBack, _) if stray.opener => Some("given_back"),
            _ => None,
        };
        if let Some(end) = end {
            self.tell_stray(&stray, end);
            if let Some(view) = self.channel(stray.stake().0).filter(|_| end == "lost") {
                self.ban(view.peer);
            }
            self.rail.legs.strays.remove(&hash);
        } else {
            self.rail.legs.strays.insert(hash, stray);
            self.decide_stray(hash, self.rail.legs.height.unwrap_or_default());
        }
    }

    fn tell_stray(&mut self, stray: &Stray, what: &'static str) {
        let (transfer, (channel, amount_msat)) = (stray.name(), stray.stake());
        self.outbox.emit(if what == "lost" {
            Event::HopLost { transfer, channel, amount_msat }
        } else {
            Event::StrayLeg { transfer, channel, amount_msat, what }
        });
    }

    /// Strays as the status shows them.
    pub(super) fn stray_legs(&self, margin: u32) -> Vec<OpenLeg> {
        let mut legs = Vec::new();
        for stray in self.rail.legs.strays.values() {
            let held = stray.theirs == Theirs::Held;
            let sides = [
                (LegSide::Incoming, stray.found.incoming.filter(|_| held)),
                (LegSide::Outgoing, stray.found.outgoing.filter(|_| stray.ours == Ours::InFlight)),
            ];
            for (side, leg) in sides {
                let Some(OpenHtlc { channel, amount_msat, expiry }) = leg else { continue };
                legs.push(OpenLeg {
                    cycle: stray.name(),
                    hop: u8::from(side == LegSide::Incoming),
                    side,
                    channel,
                    peer: self.channel(channel).map(|view| view.peer),
                    amount_msat,
                    expiry: Some(expiry),
                    back_by: (side == LegSide::Incoming).then(|| expiry.minus(margin)),
                });
            }
        }
        legs
    }

    /// Names of strays, for whoever waits until nothing is open.
    pub(in crate::node) fn stray_names(&self) -> impl Iterator<Item = TransferId> + '_ {
        self.rail.legs.strays.values().map(Stray::name)
    }
}
