//! The legs this node may be paid by, and what the agent decided about each.
//!
//! Only data: what follows from a decision is `program`'s.

use crate::htlc::{Terms, is_hash};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Most legs at a time.
const MOST: usize = 10_000;
/// Blocks after a leg's expiry until it is forgotten: longer than any HTLC lasts.
const KEPT: u32 = 2_016;
/// Most failed legs remembered. The whole file is rewritten at each change while lightningd waits,
/// and forgetting one is safe: lightningd fails an HTLC whose hash nobody knows.
const FAILED_KEPT: usize = 256;

/// What was decided about a leg.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Nothing yet: hold it.
    None,
    /// Claim it with this preimage; only this HTLC, if it is known which.
    Claim { preimage: String, htlc: Option<(String, u64)> },
    /// Refuse it, for ever.
    GiveBack,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leg {
    pub(crate) terms: Terms,
    pub(crate) decision: Decision,
    /// The preimage, once this node's own leg under the hash was paid for it.
    pub(crate) bought: Option<String>,
    /// Its HTLC was accepted, here or by the other plugin, so this node may have paid on.
    pub(crate) taken: bool,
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

    /// A new leg; `false` if there is no room.
    pub(crate) fn add(&mut self, hash: String, terms: Terms) -> bool {
        self.forget_oldest_failed();
        if self.0.len() >= MOST {
            return false;
        }
        self.0.insert(hash, Leg { terms, decision: Decision::None, bought: None, taken: false });
        true
    }

    fn forget_oldest_failed(&mut self) {
        let failed = self.0.iter().filter(|(_, leg)| leg.decision == Decision::GiveBack);
        let mut failed: Vec<_> =
            failed.map(|(hash, leg)| (leg.terms.expiry, hash.clone())).collect();
        failed.sort_unstable();
        for (_, hash) in failed.iter().rev().skip(FAILED_KEPT) {
            self.0.remove(hash);
        }
    }

    /// Marks a leg as accepted; `false` if that changes nothing.
    pub(crate) fn take(&mut self, hash: &str) -> bool {
        self.0.get_mut(hash).is_some_and(|leg| !std::mem::replace(&mut leg.taken, true))
    }

    pub(crate) fn remove(&mut self, hash: &str) {
        self.0.remove(hash);
    }

    pub(crate) fn decide(&mut self, hash: &str, decision: Decision) {
        if let Some(leg) = self.0.get_mut(hash) {
            leg.decision = decision;
        }
    }

    /// Our own leg under this hash was paid; `false` if nothing comes of it here.
    pub(crate) fn bought(&mut self, hash: &str, preimage: &str) -> bool {
        let waits = |leg: &&mut Leg| leg.decision == Decision::None && leg.bought.is_none();
        let leg = self.0.get_mut(hash).filter(waits);
        leg.map(|leg| leg.bought = Some(preimage.to_owned())).is_some()
    }

    /// Forgets what can no more come; whether there was anything.
    pub(crate) fn forget(&mut self, height: u32) -> bool {
        let before = self.0.len();
        self.0.retain(|_, leg| {
            // A claimed leg stays: an agent that was offline takes an unknown one for lost.
            let kept = if leg.decision == Decision::GiveBack { 0 } else { KEPT };
            leg.terms.expiry.saturating_add(kept) > height
        });
        self.0.len() != before
    }

    pub(crate) fn read(value: &Value) -> Option<Self> {
        let mut legs = BTreeMap::new();
        for (hash, leg) in value.get("legs")?.as_object()? {
            let leg = leg.as_object().filter(|_| is_hash(hash))?;
            let decision = decision(leg)?;
            let bought = leg.get("bought").and_then(Value::as_str).map(str::to_owned);
            let taken = leg.contains_key("taken");
            legs.insert(hash.clone(), Leg { terms: Terms::read(leg)?, decision, bought, taken });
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
            if let Some(preimage) = &leg.bought {
                written["bought"] = preimage.clone().into();
            }
            if leg.taken {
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
