//! What this node promised about legs, and what became of them: one line of JSON a change.
//!
//! LDK forgets a payment some time after it has ended, and tells of an incoming one only once. So
//! each step is written here before it is taken, and a restart takes it again.

use debal_crypto::{LockHash, Secret};
use debal_ldk_parts::store::{Log, Store};
use debal_lightning::ldk::wire::routing::{RouteFailure, RouteHtlc};
use debal_lightning::ldk::wire::{
    HoldFields, IncomingFields, LegFields, OutgoingFields, StateFields, hex32,
};
use debal_types::{ChannelId, Msat};
use debal_types::{Height, PaymentSecret};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;

const FILE: &str = "legs";

/// The leg that pays this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Incoming {
    pub(super) hold: HoldFields,
    #[serde(with = "hex32")]
    pub(super) payment_secret: PaymentSecret,
    pub(super) state: Held,
    /// A parallel channel may deliver it, and then becomes that of `hold`.
    #[serde(default)]
    pub(super) any_channel: bool,
}

/// Where it stands.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(clippy::enum_variant_names)]
pub(super) enum Held {
    Waiting,
    Held {
        expiry: Height,
    },
    /// Decided, so that it is claimed again after a restart.
    Claiming {
        expiry: Height,
        #[serde(with = "hex32")]
        secret: Secret,
    },
    Claimed,
    GivenBack,
}

/// The leg that this node pays.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outgoing {
    /// Written before LDK is asked: whether it left is LDK's to say.
    Asked,
    Paid {
        #[serde(with = "hex32")]
        secret: Secret,
    },
    Failed {
        reason: String,
    },
}

/// Both legs under one hash.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Leg {
    pub(super) incoming: Option<Incoming>,
    pub(super) outgoing: Option<Outgoing>,
    /// The route of the outgoing one, unless it pays a direct peer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) route: Vec<RouteHtlc>,
    /// Where it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) failure: Option<RouteFailure>,
}

#[derive(Serialize, Deserialize)]
struct Line {
    #[serde(with = "hex32")]
    hash: LockHash,
    #[serde(flatten)]
    leg: Leg,
}

/// All legs this node ever had.
pub(super) struct Legs {
    legs: HashMap<LockHash, Leg>,
    log: Log,
}

impl Legs {
    /// Reads what is on disk.
    pub(super) fn read(store: &Store) -> io::Result<Self> {
        let lines: Vec<Line> = store.lines(FILE)?;
        let legs: HashMap<LockHash, Leg> =
            lines.into_iter().map(|Line { hash, leg }| (hash, leg)).collect();
        // Written anew, so that the file has one line a leg.
        let mut text = Vec::new();
        for (hash, leg) in &legs {
            text.extend(line(*hash, leg)?);
        }
        store.write(FILE, &text)?;
        Ok(Self { legs, log: store.append(FILE)? })
    }

    /// Both legs under a hash.
    pub(super) fn get(&self, hash: LockHash) -> Option<&Leg> {
        self.legs.get(&hash)
    }

    /// The leg under a hash that pays this node.
    pub(super) fn incoming(&self, hash: LockHash) -> Option<&Incoming> {
        self.legs.get(&hash)?.incoming.as_ref()
    }

    /// All of them.
    pub(super) fn iter(&self) -> impl Iterator<Item = (LockHash, &Leg)> {
        self.legs.iter().map(|(hash, leg)| (*hash, leg))
    }

    /// All of them as the port tells them, or only those that are held or in flight.
    pub(super) fn list(&self, open: bool) -> Vec<LegFields> {
        let flies = |leg: &Leg| {
            matches!(leg.outgoing, Some(Outgoing::Asked))
                || leg.incoming.as_ref().is_some_and(|leg| matches!(leg.state, Held::Held { .. }))
        };
        let wanted = self.iter().filter(|(_, leg)| !open || flies(leg));
        wanted.map(|(hash, _)| LegFields { hash, state: self.state(hash) }).collect()
    }

    /// Changes a leg: on disk first.
    pub(super) fn change(
        &mut self,
        hash: LockHash,
        change: impl FnOnce(&mut Leg),
    ) -> io::Result<()> {
        let mut leg = self.legs.get(&hash).cloned().unwrap_or_default();
        change(&mut leg);
        self.log.add(&line(hash, &leg)?)?;
        self.legs.insert(hash, leg);
        Ok(())
    }

    /// Changes where an incoming leg stands.
    pub(super) fn set(&mut self, hash: LockHash, state: Held) -> io::Result<()> {
        self.change(hash, |leg| {
            if let Some(incoming) = &mut leg.incoming {
                incoming.state = state;
            }
        })
    }

    /// The state as the port tells it.
    pub(super) fn state(&self, hash: LockHash) -> StateFields {
        let leg = self.legs.get(&hash);
        let incoming = leg.and_then(|leg| leg.incoming.as_ref());
        let incoming = incoming.map_or(IncomingFields::Unknown, |incoming| {
            let HoldFields { channel, amount_msat, .. } = incoming.hold;
            told(&incoming.state, channel, amount_msat)
        });
        let outgoing = match leg.and_then(|leg| leg.outgoing.clone()) {
            None => OutgoingFields::Unknown,
            Some(Outgoing::Asked) => OutgoingFields::InFlight,
            Some(Outgoing::Paid { secret }) => OutgoingFields::Paid { secret },
            Some(Outgoing::Failed { reason }) => OutgoingFields::Failed { reason },
        };
        StateFields { incoming, outgoing }
    }
}

const fn told(state: &Held, channel: ChannelId, amount_msat: Msat) -> IncomingFields {
    match state {
        Held::Waiting => IncomingFields::Waiting,
        Held::Held { expiry } => IncomingFields::Held { channel, amount_msat, expiry: *expiry },
        // The secret is on disk and the node has the time to use it: nobody else gets the amount.
        Held::Claiming { .. } | Held::Claimed => IncomingFields::Claimed,
        Held::GivenBack => IncomingFields::GivenBack,
    }
}

fn line(hash: LockHash, leg: &Leg) -> io::Result<Vec<u8>> {
    let mut text = serde_json::to_vec(&Line { hash, leg: leg.clone() })?;
    text.push(b'\n');
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leg_is_read_back_and_a_line_cut_off_by_a_crash_is_not() {
        let place = tempfile::tempdir().unwrap();
        let store = Store::open(place.path(), true).unwrap();
        let secret = Secret::new([3; 32]);
        let hash = secret.lock_hash();
        let mut legs = Legs::read(&store).unwrap();
        legs.change(hash, |leg| leg.outgoing = Some(Outgoing::Asked)).unwrap();
        drop(legs);
        let path = place.path().join(FILE);
        let whole = std::fs::read(&path).unwrap();
        let paid = line(hash, &Leg { outgoing: Some(Outgoing::Paid { secret }), ..Leg::default() });
        let cut = [&whole[..], &paid.unwrap()[..20]].concat();
        std::fs::write(&path, cut).unwrap();
        let legs = Legs::read(&store).unwrap();
        assert!(matches!(legs.state(hash).outgoing, OutgoingFields::InFlight));
        assert_eq!(std::fs::read(&path).unwrap(), whole);
        std::fs::write(&path, "{}\n").unwrap();
        assert!(Legs::read(&store).err().unwrap().to_string().contains("damaged"));
    }
}
