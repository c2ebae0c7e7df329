//! The program between its pipes: one message of lightningd in, the messages it causes out.
//!
//! A held HTLC is a request of lightningd that is not answered yet. It must be answered once, and
//! only after the decision is on disk.

use crate::GIVES_BACK_BEFORE;
use crate::frames::Frames;
use crate::htlc::{Htlc, Terms, is_hash};
use crate::legs::{Decision, Leg, Legs};
use crate::store::Store;
use serde_json::{Value, json};
use sha2::Digest as _;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

/// JSON-RPC: wrong parameters.
const WRONG_PARAMETERS: i64 = -32_602;
/// JSON-RPC: no such method.
const NO_METHOD: i64 = -32_601;
/// Ours: the hash was used for something else.
const USED: i64 = 1;
/// Ours: it went back.
const WENT_BACK: i64 = 2;
/// Ours: it is claimed.
const CLAIMED: i64 = 3;
/// Ours: there is no such leg.
const UNKNOWN: i64 = 4;
/// Ours: it cannot be kept.
const NOT_KEPT: i64 = 5;
/// Ours: giving it back would lose its amount.
const BOUGHT: i64 = 6;
/// BOLT 4's `temporary_node_failure`: nothing is wrong with the payer's channel.
const FAILURE: &str = "2002";
/// Changes remembered for who asks what changed.
const CHANGES: usize = 1_000;
/// Most calls that wait for a change; the longest waiting is answered first.
const WAITING: usize = 8;

/// Why the program cannot go on. lightningd must not run without it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fatal(pub String);

/// An HTLC that waits for a decision.
struct Held {
    request: Value,
    htlc: Htlc,
}

/// One of the two programs.
pub struct Program {
    number: u8,
    legs: Legs,
    store: Option<Store>,
    held: BTreeMap<String, Held>,
    /// Hashes that changed, the newest last, and the number of the newest.
    changes: VecDeque<String>,
    newest: u64,
    waiting: VecDeque<(Value, u64)>,
    frames: Frames,
}

type Answer = Result<Value, (i64, String)>;

fn error(code: i64, message: &str) -> Answer {
    Err((code, message.to_owned()))
}

fn reply(id: &Value, answer: Answer) -> Value {
    match answer {
        Ok(result) => json!({"jsonrpc": "2.0", "id": id, "result": result}),
        Err((code, message)) => {
            json!({"jsonrpc": "2.0", "id": id, "error": {"code": code, "message": message}})
        }
    }
}

fn replies(answered: Option<(Value, Value)>) -> Vec<Value> {
    answered.into_iter().map(|(id, result)| reply(&id, Ok(result))).collect()
}

fn note(message: &str) -> Value {
    let params = json!({"level": "unusual", "message": message});
    json!({"jsonrpc": "2.0", "method": "log", "params": params})
}

fn failed(request: &Value) -> Value {
    reply(request, Ok(json!({"result": "fail", "failure_message": FAILURE})))
}

fn claimed(request: &Value, preimage: &str) -> Value {
    reply(request, Ok(json!({"result": "resolve", "payment_key": preimage})))
}

/// SHA-256 of 32 bytes in hex, in hex.
fn hash_of(preimage: &str) -> Option<String> {
    let bytes = hex::decode(preimage.get(..64)?).ok()?;
    Some(hex::encode(sha2::Sha256::digest(bytes)))
}

impl Program {
    /// The first or the second program; it begins with `init`.
    #[must_use]
    pub fn new(number: u8) -> Self {
        Self {
            number,
            legs: Legs::default(),
            store: None,
            held: BTreeMap::new(),
            changes: VecDeque::new(),
            newest: 0,
            waiting: VecDeque::new(),
            frames: Frames::default(),
        }
    }

    /// Takes one message of lightningd; returns what it is told.
    ///
    /// # Errors
    /// [`Fatal`] if the legs on disk cannot be read: the program must end then.
    pub fn handle(&mut self, message: &Value) -> Result<Vec<Value>, Fatal> {
        let method = message.get("method").and_then(Value::as_str).unwrap_or_default();
        let params = message.get("params").unwrap_or(&Value::Null);
        let Some(id) = message.get("id").filter(|id| !id.is_null()) else {
            return Ok(match method {
                "block_added" => self.block(params),
                "sendpay_success" => self.paid(params),
                "custommsg" => replies(self.frames.receive(params)),
                _ => Vec::new(),
            });
        };
        match method {
            "getmanifest" => return Ok(vec![reply(id, Ok(self.manifest()))]),
            "init" => {
                self.start(params)?;
                return Ok(vec![reply(id, Ok(json!({})))]);
            }
            "htlc_accepted" => return Ok(self.htlc(id, params)),
            _ => {}
        }
        let mut out = Vec::new();
        let answer = match method.strip_prefix(&format!("debal{}-", self.number)) {
            Some("hold") => self.hold(params),
            Some("claim") => self.claim(params, &mut out),
            Some("giveback") => self.give_back(params, &mut out),
            Some("leg") => self.leg(params),
            Some("frames") => return Ok(replies(self.frames.request(id.clone()))),
            Some("changes") => {
                let after = params.get("after").and_then(Value::as_u64).unwrap_or(0);
                self.waiting.push_back((id.clone(), after));
                return Ok(self.answer_waiting(WAITING));
            }
            _ => error(NO_METHOD, "unknown method"),
        };
        out.push(reply(id, answer));
        out.extend(self.answer_waiting(WAITING));
        Ok(out)
    }

    fn manifest(&self) -> Value {
        let method = |name: &str, usage: &str, description: &str| {
            let name = format!("debal{}-{name}", self.number);
            json!({"name": name, "usage": usage, "description": description})
        };
        json!({
            "options": [], "dynamic": false, "nonnumericids": true,
            "subscriptions": ["block_added", "sendpay_success", "custommsg"],
            "hooks": [{"name": "htlc_accepted"}],
            "rpcmethods": [
                method("hold",
                       "payment_hash channel amount_msat expiry payment_secret [other_channels]",
                       "Prepares to hold one leg of a DEBAL cycle"),
                method("claim", "preimage", "Settles a held leg"),
                method("giveback", "payment_hash", "Fails a leg back, or refuses it in advance"),
                method("leg", "payment_hash [taken]", "Returns the state of a leg"),
                method("changes", "[after]", "Waits until a leg changes"),
                method("frames", "", "Waits for messages between the agents of a group"),
            ],
        })
    }

    fn start(&mut self, params: &Value) -> Result<(), Fatal> {
        let directory = params.pointer("/configuration/lightning-dir").and_then(Value::as_str);
        let directory = PathBuf::from(directory.unwrap_or("."));
        let store = Store::new(directory.join(format!("debal-hold-{}.json", self.number)));
        self.legs = store.read().map_err(Fatal)?;
        // A directory that cannot be written shows now, not with the first leg.
        let writable = store.write(&self.legs);
        writable.map_err(|error| Fatal(format!("{}: {error}", store.path().display())))?;
        self.store = Some(store);
        Ok(())
    }

    fn keep(&self) -> std::io::Result<()> {
        let store = self.store.as_ref().ok_or(std::io::ErrorKind::NotFound)?;
        store.write(&self.legs)
    }

    /// Writes a decision. Its HTLC is answered even if that fails: lightningd keeps the answer.
    fn decide(&mut self, hash: &str, decision: Decision, out: &mut Vec<Value>) {
        self.legs.decide(hash, decision);
        if let Err(error) = self.keep() {
            out.push(note(&format!("failed to persist a decision: {error}")));
        }
        self.changed(hash);
    }

    fn changed(&mut self, hash: &str) {
        self.changes.push_back(hash.to_owned());
        self.newest = self.newest.saturating_add(1);
        if self.changes.len() > CHANGES {
            self.changes.pop_front();
        }
    }

    /// Answers calls that wait and for which there is something new, and all over `most`.
    fn answer_waiting(&mut self, most: usize) -> Vec<Value> {
        let mut out = Vec::new();
        let waiting = std::mem::take(&mut self.waiting);
        let over = waiting.len().saturating_sub(most);
        for (index, (id, after)) in waiting.into_iter().enumerate() {
            // A number from before a restart is larger than any of now: everything may be new.
            let missed = self.newest.checked_sub(after).and_then(|n| usize::try_from(n).ok());
            let hashes: Vec<&String> = match missed.filter(|n| *n <= self.changes.len()) {
                Some(missed) => self.changes.iter().rev().take(missed).collect(),
                None => self.legs.hashes().collect(),
            };
            if hashes.is_empty() && index >= over && missed == Some(0) {
                self.waiting.push_back((id, after));
                continue;
            }
            out.push(reply(&id, Ok(json!({"newest": self.newest, "payment_hashes": hashes}))));
        }
        out
    }

    /// The hook: holds what was agreed, claims or refuses what was decided, lets the rest pass.
    fn htlc(&mut self, request: &Value, params: &Value) -> Vec<Value> {
        let pass = || vec![reply(request, Ok(json!({"result": "continue"})))];
        let Some((hash, htlc)) = Htlc::read(params) else { return pass() };
        // The peer chose the hash, so it may be that of an invoice or of another plugin's payment.
        let ours = self.legs.get(&hash).filter(|leg| htlc.knows_secret(&leg.terms));
        let Some(leg) = ours else { return pass() };
        let fits_any_channel = htlc.misfit_on_any_channel(&leg.terms).is_none();
        match &leg.decision {
            Decision::Claim { preimage, htlc: which }
                if fits_any_channel && which.as_ref().is_none_or(|(_, id)| *id == htlc.id) =>
            {
                return vec![claimed(request, preimage)];
            }
            Decision::Claim { .. } | Decision::GiveBack => return vec![failed(request)],
            Decision::None => {}
        }
        let paid_for = leg.bought.is_some();
        let misfit = if leg.taken || paid_for {
            htlc.misfit_on_any_channel(&leg.terms)
        } else {
            htlc.misfit(&leg.terms)
        };
        let second = self.held.contains_key(&hash).then_some("another HTLC is already held");
        if let Some(why) = second.or(misfit).or(htlc.late().filter(|_| !paid_for)) {
            let message = format!("failing back an HTLC with hash {hash}: {why}");
            return vec![note(&message), failed(request)];
        }
        self.held.insert(hash.clone(), Held { request: request.clone(), htlc });
        self.changed(&hash);
        let mut out = Vec::new();
        if self.legs.take(&hash) && self.keep().is_err() {
            out.push(note("an accepted HTLC could not be written to disk"));
        }
        self.claim_if_paid_for(&hash, &mut out);
        out.extend(self.answer_waiting(WAITING));
        out
    }

    /// One of this node's own payments was taken: its preimage may be what opens a held leg.
    fn paid(&mut self, params: &Value) -> Vec<Value> {
        let told = params.get("sendpay_success").unwrap_or(params);
        let text = |name: &str| told.get(name).and_then(Value::as_str).unwrap_or_default();
        let (hash, preimage) = (text("payment_hash"), text("payment_preimage"));
        let opens = is_hash(preimage) && hash_of(preimage).as_deref() == Some(hash);
        let mut out = Vec::new();
        if opens && self.legs.bought(hash, preimage) {
            if self.keep().is_err() {
                out.push(note("a preimage could not be written to disk"));
            }
            self.claim_if_paid_for(hash, &mut out);
            out.extend(self.answer_waiting(WAITING));
        }
        out
    }

    /// Claims without waiting for the agent. Every moment counts: if lightningd restarts while the
    /// channel is closing, it fails the HTLC before it asks any plugin.
    fn claim_if_paid_for(&mut self, hash: &str, out: &mut Vec<Value>) {
        let preimage = self.legs.get(hash).and_then(|leg| leg.bought.clone());
        if let Some(preimage) = preimage.filter(|_| self.held.contains_key(hash)) {
            self.open(hash, &preimage, out);
        }
    }

    /// Claims a leg, held or not.
    fn open(&mut self, hash: &str, preimage: &str, out: &mut Vec<Value>) {
        let held = self.held.remove(hash);
        let htlc = held.as_ref().map(|held| (held.htlc.channel.clone(), held.htlc.id));
        self.decide(hash, Decision::Claim { preimage: preimage.to_owned(), htlc }, out);
        out.extend(held.map(|held| claimed(&held.request, preimage)));
    }

    /// A new block: what is held too near its expiry is failed back.
    fn block(&mut self, params: &Value) -> Vec<Value> {
        let told = params.get("block_added").or_else(|| params.get("block")).unwrap_or(params);
        let Some(height) = told.get("height").and_then(Value::as_u64) else { return Vec::new() };
        let height = u32::try_from(height).unwrap_or(u32::MAX);
        let mut out = Vec::new();
        let late = |held: &Held| held.htlc.expiry <= height.saturating_add(GIVES_BACK_BEFORE);
        let due = self.held.iter().filter(|(_, held)| late(held)).map(|(hash, _)| hash.clone());
        for hash in due.collect::<Vec<_>>() {
            out.push(note(&format!("no decision on hash {hash} in time; failing it back")));
            self.refuse(&hash, &mut out);
        }
        if self.legs.forget(height) && self.keep().is_err() {
            out.push(note("failed to remove old legs from disk"));
        }
        // Who waited for hours has gone away.
        out.extend(self.answer_waiting(0));
        out
    }

    fn refuse(&mut self, hash: &str, out: &mut Vec<Value>) {
        self.decide(hash, Decision::GiveBack, out);
        if let Some(held) = self.held.remove(hash) {
            out.push(failed(&held.request));
        }
    }

    fn hold(&mut self, params: &Value) -> Answer {
        let terms = params.as_object().and_then(Terms::read);
        let (Some(hash), Some(terms)) = (named(params), terms) else {
            let parts = "expected a hash, a channel, an amount, an expiry and a payment secret";
            return error(WRONG_PARAMETERS, parts);
        };
        if let Some(known) = self.legs.get(&hash) {
            // Asked again: the first payment secret stays.
            return if known.terms.agrees(&terms) && known.decision == Decision::None {
                Ok(json!({"payment_secret": known.terms.payment_secret}))
            } else {
                error(USED, "the payment hash was already used")
            };
        }
        let payment_secret = terms.payment_secret.clone();
        if !self.legs.add(hash.clone(), terms) {
            return error(NOT_KEPT, "too many open legs");
        }
        if let Err(why) = self.keep() {
            self.legs.remove(&hash);
            return error(NOT_KEPT, &format!("the leg cannot be written to disk: {why}"));
        }
        Ok(json!({"payment_secret": payment_secret}))
    }

    fn claim(&mut self, params: &Value, out: &mut Vec<Value>) -> Answer {
        let preimage = first(params, "preimage").filter(|it| is_hash(it));
        let Some((preimage, hash)) = preimage.and_then(|it| Some((it, hash_of(it)?))) else {
            return error(WRONG_PARAMETERS, "the preimage must be 64 lower-case hex digits");
        };
        match self.legs.get(&hash).map(|leg| &leg.decision) {
            None => return error(UNKNOWN, "no leg has this hash"),
            Some(Decision::GiveBack) => return error(WENT_BACK, "the leg was failed back"),
            Some(Decision::Claim { .. }) => return Ok(json!({})),
            Some(Decision::None) => {}
        }
        self.open(&hash, preimage, out);
        Ok(json!({}))
    }

    fn give_back(&mut self, params: &Value, out: &mut Vec<Value>) -> Answer {
        let Some(hash) = named(params) else {
            return error(WRONG_PARAMETERS, "payment_hash is missing or invalid");
        };
        match self.legs.get(&hash) {
            Some(Leg { decision: Decision::Claim { .. }, .. }) => {
                return error(CLAIMED, "the leg is already settled");
            }
            Some(Leg { decision: Decision::None, bought: Some(_), .. }) => {
                return error(BOUGHT, "the outgoing leg was paid, so this one must be settled");
            }
            Some(Leg { decision: Decision::None, .. }) => self.refuse(&hash, out),
            None | Some(Leg { decision: Decision::GiveBack, .. }) => {}
        }
        Ok(json!({}))
    }

    /// `taken` tells the standby plugin that the other one has accepted the HTLC. It is a parameter
    /// and not a method, so that plugins of earlier releases ignore it.
    fn leg(&mut self, params: &Value) -> Answer {
        let Some(hash) = named(params) else {
            return error(WRONG_PARAMETERS, "payment_hash is missing or invalid");
        };
        if params.get("taken") == Some(&Value::Bool(true))
            && self.legs.take(&hash)
            && let Err(why) = self.keep()
        {
            return error(NOT_KEPT, &format!("the leg cannot be written to disk: {why}"));
        }
        let Some(leg) = self.legs.get(&hash) else { return Ok(json!({"state": "unknown"})) };
        Ok(match (&leg.decision, self.held.get(&hash)) {
            (Decision::Claim { .. }, _) => json!({"state": "claimed"}),
            (Decision::GiveBack, _) => json!({"state": "given back"}),
            (Decision::None, None) => json!({"state": "waiting"}),
            (Decision::None, Some(Held { htlc, .. })) => json!({
                "state": "held", "channel": leg.terms.channel_of(htlc),
                "amount_msat": htlc.amount_msat, "expiry": htlc.expiry,
            }),
        })
    }
}

/// A parameter by its name, or the first one: `lightning-cli` names none.
fn first<'a>(params: &'a Value, name: &str) -> Option<&'a str> {
    params.get(name).or_else(|| params.get(0))?.as_str()
}

fn named(params: &Value) -> Option<String> {
    first(params, "payment_hash").filter(|hash| is_hash(hash)).map(str::to_owned)
}
