//! The registered legs with the decision on each, and their stored JSON form.
//!
//! A *leg* is an expected HTLC that the agent has registered. It is held until it is settled or
//! failed back. `program` acts on the decisions.

use crate::htlc::{Terms, is_hash};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const MAX_LEGS: usize = 10_000;
/// A leg is kept for this many blocks after its expiry, unless it has failed. No HTLC lasts longer.
const RETENTION_BLOCKS: u32 = 2_016;
/// The most failed legs that are kept, because lightningd waits while the whole file is rewritten
/// at each change. Forgetting one is safe, because lightningd fails an HTLC with an unknown hash.
const MAX_FAILED_LEGS: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// No decision yet, so the HTLC is held.
    None,
    /// Settle with this preimage. If the HTLC's channel and id are known, settle no other HTLC.
    Claim { preimage: String, htlc: Option<(String, u64)> },
    /// Fail back every HTLC for this leg.
    GiveBack,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leg {
    pub(crate) terms: Terms,
    pub(crate) decision: Decision,
    /// The preimage, once this node's outgoing payment with the same hash has succeeded.
    pub(crate) paid_preimage: Option<String>,
    /// Whether either of the plugin's two instances has accepted the HTLC, so that this node may
    /// have paid onward.
    pub(crate) is_accepted: bool,
}

/// All legs by payment hash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Legs(BTreeMap<String, Leg>);

impl Legs {
    pub(crate) fn get(&self, hash: &str) -> Option<&Leg> {
        self.0.get(hash)
    }

    pub(crate) fn hashes(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Adds a leg; `false` if there are too many.
    pub(crate) fn add(&mut self, hash: String, terms: Terms) -> bool {
        self.forget_oldest_failed();
        if self.0.len() >= MAX_LEGS {
            return false;
        }
        self.0.insert(
            hash,
            Leg { terms, decision: Decision::None, paid_preimage: None, is_accepted: false },
        );
        true
    }

    fn forget_oldest_failed(&mut self) {
        let failed = self.0.iter().filter(|(_, leg)| leg.decision == Decision::GiveBack);
        let mut failed: Vec<_> =
            failed.map(|(hash, leg)| (leg.terms.expiry, hash.clone())).collect();
        failed.sort_unstable();
        for (_, hash) in failed.iter().rev().skip(MAX_FAILED_LEGS) {
            self.0.remove(hash);
        }
    }

    /// Marks a leg as accepted; `false` if that changes nothing.
    pub(crate) fn mark_accepted(&mut self, hash: &str) -> bool {
        self.0.get_mut(hash).is_some_and(|leg| !std::mem::replace(&mut leg.is_accepted, true))
    }

    pub(crate) fn remove(&mut self, hash: &str) {
        self.0.remove(hash);
    }

    pub(crate) fn decide(&mut self, hash: &str, decision: Decision) {
        if let Some(leg) = self.0.get_mut(hash) {
            leg.decision = decision;
        }
    }

    /// Records the preimage of our outgoing payment. Returns `false`, and changes nothing, if the
    /// leg is unknown, is decided, or has the preimage already.
    pub(crate) fn record_preimage(&mut self, hash: &str, preimage: &str) -> bool {
        match self.0.get_mut(hash) {
            Some(leg) if leg.decision == Decision::None && leg.paid_preimage.is_none() => {
                leg.paid_preimage = Some(preimage.to_owned());
                true
            }
            _ => false,
        }
    }

    /// Removes the legs for which no HTLC can arrive any more; `false` if there were none.
    pub(crate) fn remove_expired(&mut self, height: u32) -> bool {
        let before = self.0.len();
        self.0.retain(|_, leg| {
            // A settled leg stays, because an agent that was offline treats an unknown one as lost.
            let retention_blocks =
                if leg.decision == Decision::GiveBack { 0 } else { RETENTION_BLOCKS };
            leg.terms.expiry.saturating_add(retention_blocks) > height
        });
        self.0.len() != before
    }

    /// Parses the stored file. The key `bought` is `paid_preimage`, and `taken` is `is_accepted`.
    pub(crate) fn read(value: &Value) -> Option<Self> {
        let mut legs = BTreeMap::new();
        for (hash, leg) in value.get("legs")?.as_object()? {
            let leg = leg.as_object().filter(|_| is_hash(hash))?;
            let parsed = Leg {
                terms: Terms::read(leg)?,
                decision: decision(leg)?,
                paid_preimage: leg.get("bought").and_then(Value::as_str).map(str::to_owned),
                is_accepted: leg.contains_key("taken"),
            };
            legs.insert(hash.clone(), parsed);
        }
        Some(Self(legs))
    }

    pub(crate) fn write(&self) -> Value {
        let legs = self.0.iter().map(|(hash, leg)| {
            let mut written = leg.terms.write();
            match &leg.decision {
                Decision::None => {}
                Decision::Claim { preimage, htlc } => {
                    written["claim"] = preimage.clone().into();
                    if let Some((channel, id)) = htlc {
                        written["claimed_htlc"] = json!([channel, id]);
                    }
                }
                Decision::GiveBack => written["give_back"] = true.into(),
            }
            if let Some(preimage) = &leg.paid_preimage {
                written["bought"] = preimage.clone().into();
            }
            if leg.is_accepted {
                written["taken"] = true.into();
            }
            (hash.clone(), written)
        });
        json!({"legs": legs.collect::<Map<String, Value>>()})
    }
}

fn decision(leg: &Map<String, Value>) -> Option<Decision> {
    if leg.contains_key("give_back") {
        return Some(Decision::GiveBack);
    }
    let Some(preimage) = leg.get("claim") else { return Some(Decision::None) };
    let preimage = preimage.as_str().filter(|preimage| is_hash(preimage))?.to_owned();
    let htlc = leg
        .get("claimed_htlc")
        .and_then(|htlc| Some((htlc.get(0)?.as_str()?.to_owned(), htlc.get(1)?.as_u64()?)));
    Some(Decision::Claim { preimage, htlc })
}
