//! Stores the state of each leg, as one line of JSON for each change. A *leg* is a single-part
//! payment that a client controls step by step: an incoming one that the node holds until it is
//! claimed or failed back, or an outgoing one over a given route.
//!
//! LDK forgets a payment some time after it has ended, and reports an incoming one only once. So
//! each step is written here before it is taken, and is repeated after a restart.

use debal_crypto::{LockHash, Secret};
use debal_ldk_parts::store::{AppendLog, Store};
use debal_lightning::ldk::wire::routing::{RouteFailure, RouteHtlc};
use debal_lightning::ldk::wire::{HoldFields, IncomingFields, OutgoingFields, StateFields, hex32};
use debal_types::{ChannelId, Msat};
use debal_types::{Height, PaymentSecret};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;

const FILE: &str = "legs";

/// An incoming leg, which the node holds until a client claims it or fails it back.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Incoming {
    pub(super) hold: HoldFields,
    #[serde(with = "hex32")]
    pub(super) payment_secret: PaymentSecret,
    pub(super) state: IncomingState,
    /// Whether it may arrive over a parallel channel, which then replaces the one in `hold`.
    #[serde(default)]
    pub(super) any_channel: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum IncomingState {
    Waiting,
    Held {
        expiry: Height,
    },
    /// Stored before LDK is called, so that the claim is repeated after a restart.
    Claiming {
        expiry: Height,
        #[serde(with = "hex32")]
        secret: Secret,
    },
    Claimed,
    /// The HTLC has been failed back to its sender.
    GivenBack,
}

/// The state of an outgoing leg.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outgoing {
    /// Stored before LDK is called. Only LDK knows whether the payment has left.
    Asked,
    Paid {
        #[serde(with = "hex32")]
        secret: Secret,
    },
    Failed {
        reason: String,
    },
}

/// The incoming and the outgoing leg with one payment hash.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Leg {
    pub(super) incoming: Option<Incoming>,
    pub(super) outgoing: Option<Outgoing>,
    /// The route of the outgoing leg.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) route: Vec<RouteHtlc>,
    /// Where the outgoing leg has failed.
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

/// All legs that the node has ever had.
pub(super) struct Legs {
    legs: HashMap<LockHash, Leg>,
    log: AppendLog,
}

impl Legs {
    /// Loads the legs, and compacts the file to one line for each.
    pub(super) fn read(store: &Store) -> io::Result<Self> {
        let lines: Vec<Line> = store.lines(FILE)?;
        let legs: HashMap<LockHash, Leg> =
            lines.into_iter().map(|Line { hash, leg }| (hash, leg)).collect();

        let mut text = Vec::new();
        for (hash, leg) in &legs {
            text.extend(line(*hash, leg)?);
        }
        store.write(FILE, &text)?;
        Ok(Self { legs, log: store.append(FILE)? })
    }

    pub(super) fn get(&self, hash: LockHash) -> Option<&Leg> {
        self.legs.get(&hash)
    }

    pub(super) fn incoming(&self, hash: LockHash) -> Option<&Incoming> {
        self.legs.get(&hash)?.incoming.as_ref()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LockHash, &Leg)> {
        self.legs.iter().map(|(hash, leg)| (*hash, leg))
    }

    /// Changes a leg, on disk before in memory.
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

    pub(super) fn set_incoming_state(
        &mut self,
        hash: LockHash,
        state: IncomingState,
    ) -> io::Result<()> {
        self.change(hash, |leg| {
            if let Some(incoming) = &mut leg.incoming {
                incoming.state = state;
            }
        })
    }

    /// A leg's state for the control API.
    pub(super) fn state(&self, hash: LockHash) -> StateFields {
        let leg = self.legs.get(&hash);
        let incoming = leg.and_then(|leg| leg.incoming.as_ref());
        let incoming = incoming.map_or(IncomingFields::Unknown, |incoming| {
            let HoldFields { channel, amount_msat, .. } = incoming.hold;
            incoming_fields(&incoming.state, channel, amount_msat)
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

const fn incoming_fields(
    state: &IncomingState,
    channel: ChannelId,
    amount_msat: Msat,
) -> IncomingFields {
    match state {
        IncomingState::Waiting => IncomingFields::Waiting,
        IncomingState::Held { expiry } => {
            IncomingFields::Held { channel, amount_msat, expiry: *expiry }
        }
        // The preimage is on disk and there is time to use it, so the claim is certain.
        IncomingState::Claiming { .. } | IncomingState::Claimed => IncomingFields::Claimed,
        IncomingState::GivenBack => IncomingFields::GivenBack,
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
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path(), true).unwrap();
        let secret = Secret::new([3; 32]);
        let hash = secret.lock_hash();

        let mut legs = Legs::read(&store).unwrap();
        legs.change(hash, |leg| leg.outgoing = Some(Outgoing::Asked)).unwrap();
        drop(legs);

        let path = directory.path().join(FILE);
        let whole = std::fs::read(&path).unwrap();
        let paid = line(hash, &Leg { outgoing: Some(Outgoing::Paid { secret }), ..Leg::default() });
        let truncated = [&whole[..], &paid.unwrap()[..20]].concat();
        std::fs::write(&path, truncated).unwrap();

        let legs = Legs::read(&store).unwrap();
        assert!(matches!(legs.state(hash).outgoing, OutgoingFields::InFlight));
        assert_eq!(std::fs::read(&path).unwrap(), whole);

        std::fs::write(&path, "{}\n").unwrap();
        assert!(Legs::read(&store).err().unwrap().to_string().contains("damaged"));
    }
}
