//! The plugin's state machine, which maps each message from lightningd to the messages to send.
//!
//! An HTLC is held by leaving its `htlc_accepted` request unanswered. Each request gets exactly one
//! response, after the decision has been written to disk.
//!
//! A *leg* is an expected HTLC. The agent registers its terms with `hold`, and later settles it
//! with `claim`, or fails it back with `giveback`.

use crate::GIVES_BACK_BEFORE;
use crate::frames::Frames;
use crate::htlc::{Htlc, Terms, is_hash};
use crate::legs::{Decision, Leg, Legs};
use crate::store::Store;
use serde_json::{Value, json};
use sha2::Digest as _;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

// JSON-RPC's error codes.
const WRONG_PARAMETERS: i64 = -32_602;
const NO_METHOD: i64 = -32_601;

// The plugin's own error codes, which the agent's client also knows.
const HASH_USED: i64 = 1;
const ALREADY_FAILED: i64 = 2;
const ALREADY_SETTLED: i64 = 3;
const UNKNOWN_LEG: i64 = 4;
const NOT_STORED: i64 = 5;
/// The outgoing leg was paid, so failing this one back would lose its amount.
const PREIMAGE_PAID: i64 = 6;

/// BOLT 4's `temporary_node_failure`: nothing is wrong with the payer's channel.
const FAILURE_MESSAGE: &str = "2002";
/// The number of changes that are remembered for `changes`, the call with which the agent waits for
/// a leg to change.
const MAX_CHANGES: usize = 1_000;
/// The maximum number of waiting `changes` calls. Beyond it, the oldest one gets its response.
const MAX_WAITING_CALLS: usize = 8;

/// An error after which the plugin must exit, and lightningd with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fatal(pub String);

/// An HTLC that waits for a decision.
struct Held {
    /// The id of the unanswered `htlc_accepted` request.
    request: Value,
    htlc: Htlc,
}

/// One instance of the plugin.
pub struct Program {
    /// The instance, 1 or 2, which is part of the names of its methods and its file.
    number: u8,
    legs: Legs,
    store: Option<Store>,
    held: BTreeMap<String, Held>,
    /// The payment hashes of the legs that have changed most recently, oldest first.
    changes: VecDeque<String>,
    /// The sequence number of the newest change.
    newest: u64,
    /// The waiting `changes` calls, each with its id and the last sequence number that it has seen.
    waiting: VecDeque<(Value, u64)>,
    /// The messages between the agents of a group.
    frames: Frames,
}

/// A method's result, or an error code with its message.
type RpcResult = Result<Value, (i64, String)>;

fn error(code: i64, message: &str) -> RpcResult {
    Err((code, message.to_owned()))
}

fn reply(id: &Value, outcome: RpcResult) -> Value {
    match outcome {
        Ok(result) => json!({"jsonrpc": "2.0", "id": id, "result": result}),
        Err((code, message)) => {
            json!({"jsonrpc": "2.0", "id": id, "error": {"code": code, "message": message}})
        }
    }
}

fn replies(answered: Option<(Value, Value)>) -> Vec<Value> {
    answered.into_iter().map(|(id, result)| reply(&id, Ok(result))).collect()
}

fn log(message: &str) -> Value {
    let params = json!({"level": "unusual", "message": message});
    json!({"jsonrpc": "2.0", "method": "log", "params": params})
}

fn fail_reply(request: &Value) -> Value {
    reply(request, Ok(json!({"result": "fail", "failure_message": FAILURE_MESSAGE})))
}

fn settle_reply(request: &Value, preimage: &str) -> Value {
    reply(request, Ok(json!({"result": "resolve", "payment_key": preimage})))
}

/// The payment hash of a preimage, both in hex.
fn hash_of(preimage: &str) -> Option<String> {
    let bytes = hex::decode(preimage.get(..64)?).ok()?;
    Some(hex::encode(sha2::Sha256::digest(bytes)))
}

impl Program {
    /// Creates instance 1 or 2. It loads its legs when it receives `init`.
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

    /// Handles one message from lightningd, and returns the messages to send to it.
    ///
    /// # Errors
    /// [`Fatal`] if the stored legs cannot be read or written at `init`.
    pub fn handle(&mut self, message: &Value) -> Result<Vec<Value>, Fatal> {
        let method = message.get("method").and_then(Value::as_str).unwrap_or_default();
        let params = message.get("params").unwrap_or(&Value::Null);
        let Some(id) = message.get("id").filter(|id| !id.is_null()) else {
            return Ok(match method {
                "block_added" => self.on_block_added(params),
                "sendpay_success" => self.on_payment_succeeded(params),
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
            "htlc_accepted" => return Ok(self.on_htlc_accepted(id, params)),
            _ => {}
        }

        let mut out = Vec::new();
        let outcome = match method.strip_prefix(&format!("debal{}-", self.number)) {
            Some("hold") => self.hold(params),
            Some("claim") => self.claim(params, &mut out),
            Some("giveback") => self.give_back(params, &mut out),
            Some("leg") => self.leg(params),
            Some("frames") => return Ok(replies(self.frames.request(id.clone()))),
            Some("changes") => {
                let after = params.get("after").and_then(Value::as_u64).unwrap_or(0);
                self.waiting.push_back((id.clone(), after));
                return Ok(self.respond_to_waiting(MAX_WAITING_CALLS));
            }
            _ => error(NO_METHOD, "unknown method"),
        };
        out.push(reply(id, outcome));
        out.extend(self.respond_to_waiting(MAX_WAITING_CALLS));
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

        // Detect a read-only directory now, and not at the first leg.
        let writable = store.write(&self.legs);
        writable.map_err(|error| Fatal(format!("{}: {error}", store.path().display())))?;
        self.store = Some(store);
        Ok(())
    }

    fn persist(&self) -> std::io::Result<()> {
        let store = self.store.as_ref().ok_or(std::io::ErrorKind::NotFound)?;
        store.write(&self.legs)
    }

    /// Stores a decision. The HTLC is resolved even if the write fails, because lightningd stores
    /// the resolution too.
    fn decide(&mut self, hash: &str, decision: Decision, out: &mut Vec<Value>) {
        self.legs.decide(hash, decision);
        if let Err(error) = self.persist() {
            out.push(log(&format!("failed to persist a decision: {error}")));
        }
        self.record_change(hash);
    }

    fn record_change(&mut self, hash: &str) {
        self.changes.push_back(hash.to_owned());
        self.newest = self.newest.saturating_add(1);
        if self.changes.len() > MAX_CHANGES {
            self.changes.pop_front();
        }
    }

    /// Responds to each waiting `changes` call that has a new change, and to the oldest ones beyond
    /// `max_waiting`.
    fn respond_to_waiting(&mut self, max_waiting: usize) -> Vec<Value> {
        let mut out = Vec::new();
        let waiting = std::mem::take(&mut self.waiting);
        let excess = waiting.len().saturating_sub(max_waiting);
        for (index, (id, after)) in waiting.into_iter().enumerate() {
            // After a restart, `after` can exceed `newest`. Every leg is then reported.
            let missed = self.newest.checked_sub(after).and_then(|n| usize::try_from(n).ok());
            let hashes: Vec<&String> = match missed.filter(|n| *n <= self.changes.len()) {
                Some(missed) => self.changes.iter().rev().take(missed).collect(),
                None => self.legs.hashes().collect(),
            };
            if hashes.is_empty() && index >= excess && missed == Some(0) {
                self.waiting.push_back((id, after));
                continue;
            }
            out.push(reply(&id, Ok(json!({"newest": self.newest, "payment_hashes": hashes}))));
        }
        out
    }

    /// Handles `htlc_accepted`. An HTLC for a decided leg is resolved, and one that meets an
    /// undecided leg's terms is held. HTLCs that belong to no leg are passed on.
    fn on_htlc_accepted(&mut self, request: &Value, params: &Value) -> Vec<Value> {
        let pass = || vec![reply(request, Ok(json!({"result": "continue"})))];
        let Some((hash, htlc)) = Htlc::read(params) else { return pass() };
        // The peer chose the hash, so it may be that of an invoice or of another plugin's payment.
        // Only the leg's payment secret shows that an HTLC is meant for the leg.
        let ours = self.legs.get(&hash).filter(|leg| htlc.knows_secret(&leg.terms));
        let Some(leg) = ours else { return pass() };

        let fits_any_channel = htlc.mismatch_ignoring_channel(&leg.terms).is_none();
        match &leg.decision {
            Decision::Claim { preimage, htlc: settled }
                if fits_any_channel && settled.as_ref().is_none_or(|(_, id)| *id == htlc.id) =>
            {
                return vec![settle_reply(request, preimage)];
            }
            Decision::Claim { .. } | Decision::GiveBack => return vec![fail_reply(request)],
            Decision::None => {}
        }

        // An HTLC that was accepted before may be replayed under another channel id after a splice.
        let is_paid_for = leg.paid_preimage.is_some();
        let mismatch = if leg.is_accepted || is_paid_for {
            htlc.mismatch_ignoring_channel(&leg.terms)
        } else {
            htlc.mismatch(&leg.terms)
        };
        let duplicate = self.held.contains_key(&hash).then_some("another HTLC is already held");
        // An HTLC that we have paid for is settled at once, so it may be close to its expiry.
        if let Some(why) = duplicate.or(mismatch).or(htlc.expiry_problem().filter(|_| !is_paid_for))
        {
            let message = format!("failing back an HTLC with hash {hash}: {why}");
            return vec![log(&message), fail_reply(request)];
        }

        self.held.insert(hash.clone(), Held { request: request.clone(), htlc });
        self.record_change(&hash);
        let mut out = Vec::new();
        if self.legs.mark_accepted(&hash) && self.persist().is_err() {
            out.push(log("an accepted HTLC could not be written to disk"));
        }
        self.claim_if_paid_for(&hash, &mut out);
        out.extend(self.respond_to_waiting(MAX_WAITING_CALLS));
        out
    }

    /// Handles `sendpay_success`, whose preimage may settle a held leg with the same hash.
    fn on_payment_succeeded(&mut self, params: &Value) -> Vec<Value> {
        let payment = params.get("sendpay_success").unwrap_or(params);
        let text = |name: &str| payment.get(name).and_then(Value::as_str).unwrap_or_default();
        let hash = text("payment_hash");
        let preimage = text("payment_preimage");
        let is_valid = is_hash(preimage) && hash_of(preimage).as_deref() == Some(hash);

        let mut out = Vec::new();
        if is_valid && self.legs.record_preimage(hash, preimage) {
            if self.persist().is_err() {
                out.push(log("a preimage could not be written to disk"));
            }
            self.claim_if_paid_for(hash, &mut out);
            out.extend(self.respond_to_waiting(MAX_WAITING_CALLS));
        }
        out
    }

    /// Settles a held HTLC whose preimage we have paid for, without waiting for the agent. Waiting
    /// could lose the amount: if lightningd restarts while the channel is closing, it fails the
    /// HTLC before it asks any plugin.
    fn claim_if_paid_for(&mut self, hash: &str, out: &mut Vec<Value>) {
        let preimage = self.legs.get(hash).and_then(|leg| leg.paid_preimage.clone());
        if let Some(preimage) = preimage.filter(|_| self.held.contains_key(hash)) {
            self.settle(hash, &preimage, out);
        }
    }

    /// Decides to settle a leg, and settles its HTLC if that is held here.
    fn settle(&mut self, hash: &str, preimage: &str, out: &mut Vec<Value>) {
        let held = self.held.remove(hash);
        let htlc = held.as_ref().map(|held| (held.htlc.channel.clone(), held.htlc.id));
        self.decide(hash, Decision::Claim { preimage: preimage.to_owned(), htlc }, out);
        out.extend(held.map(|held| settle_reply(&held.request, preimage)));
    }

    /// Handles `block_added`: fails back the HTLCs near their expiry, and removes old legs.
    fn on_block_added(&mut self, params: &Value) -> Vec<Value> {
        let block = params.get("block_added").or_else(|| params.get("block")).unwrap_or(params);
        let Some(height) = block.get("height").and_then(Value::as_u64) else { return Vec::new() };
        let height = u32::try_from(height).unwrap_or(u32::MAX);

        let mut out = Vec::new();
        let is_due = |held: &Held| held.htlc.expiry <= height.saturating_add(GIVES_BACK_BEFORE);
        let due = self.held.iter().filter(|(_, held)| is_due(held)).map(|(hash, _)| hash.clone());
        for hash in due.collect::<Vec<_>>() {
            out.push(log(&format!("no decision on hash {hash} in time; failing it back")));
            self.fail_back(&hash, &mut out);
        }

        if self.legs.remove_expired(height) && self.persist().is_err() {
            out.push(log("failed to remove old legs from disk"));
        }

        // Respond to all waiting calls, whose callers may have timed out long ago.
        let max_waiting = 0;
        out.extend(self.respond_to_waiting(max_waiting));
        out
    }

    fn fail_back(&mut self, hash: &str, out: &mut Vec<Value>) {
        self.decide(hash, Decision::GiveBack, out);
        if let Some(held) = self.held.remove(hash) {
            out.push(fail_reply(&held.request));
        }
    }

    /// Registers a leg, and returns the payment secret that its HTLC must have.
    fn hold(&mut self, params: &Value) -> RpcResult {
        let terms = params.as_object().and_then(Terms::read);
        let (Some(hash), Some(terms)) = (payment_hash(params), terms) else {
            let message = "expected a hash, a channel, an amount, an expiry and a payment secret";
            return error(WRONG_PARAMETERS, message);
        };
        if let Some(known) = self.legs.get(&hash) {
            // A repeated registration keeps the first payment secret.
            return if known.terms.has_same_terms(&terms) && known.decision == Decision::None {
                Ok(json!({"payment_secret": known.terms.payment_secret}))
            } else {
                error(HASH_USED, "the payment hash was already used")
            };
        }

        let payment_secret = terms.payment_secret.clone();
        if !self.legs.add(hash.clone(), terms) {
            return error(NOT_STORED, "too many open legs");
        }
        if let Err(why) = self.persist() {
            self.legs.remove(&hash);
            return error(NOT_STORED, &format!("the leg cannot be written to disk: {why}"));
        }
        Ok(json!({"payment_secret": payment_secret}))
    }

    fn claim(&mut self, params: &Value, out: &mut Vec<Value>) -> RpcResult {
        let preimage = parameter(params, "preimage").filter(|text| is_hash(text));
        let Some((preimage, hash)) = preimage.and_then(|text| Some((text, hash_of(text)?))) else {
            return error(WRONG_PARAMETERS, "the preimage must be 64 lower-case hex digits");
        };

        match self.legs.get(&hash).map(|leg| &leg.decision) {
            None => return error(UNKNOWN_LEG, "no leg has this hash"),
            Some(Decision::GiveBack) => return error(ALREADY_FAILED, "the leg was failed back"),
            Some(Decision::Claim { .. }) => return Ok(json!({})),
            Some(Decision::None) => {}
        }
        self.settle(&hash, preimage, out);
        Ok(json!({}))
    }

    fn give_back(&mut self, params: &Value, out: &mut Vec<Value>) -> RpcResult {
        let Some(hash) = payment_hash(params) else {
            return error(WRONG_PARAMETERS, "payment_hash is missing or invalid");
        };
        match self.legs.get(&hash) {
            Some(Leg { decision: Decision::Claim { .. }, .. }) => {
                return error(ALREADY_SETTLED, "the leg is already settled");
            }
            Some(Leg { decision: Decision::None, paid_preimage: Some(_), .. }) => {
                return error(
                    PREIMAGE_PAID,
                    "the outgoing leg was paid, so this one must be settled",
                );
            }
            Some(Leg { decision: Decision::None, .. }) => self.fail_back(&hash, out),
            None | Some(Leg { decision: Decision::GiveBack, .. }) => {}
        }
        Ok(json!({}))
    }

    /// Returns the state of a leg. The plugin runs in two instances, and the parameter `taken`
    /// tells the standby instance that the other one has accepted the HTLC.
    fn leg(&mut self, params: &Value) -> RpcResult {
        let Some(hash) = payment_hash(params) else {
            return error(WRONG_PARAMETERS, "payment_hash is missing or invalid");
        };
        if params.get("taken") == Some(&Value::Bool(true))
            && self.legs.mark_accepted(&hash)
            && let Err(why) = self.persist()
        {
            return error(NOT_STORED, &format!("the leg cannot be written to disk: {why}"));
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

/// A string parameter by its name, or else the first positional one, as `lightning-cli` sends it.
fn parameter<'a>(params: &'a Value, name: &str) -> Option<&'a str> {
    params.get(name).or_else(|| params.get(0))?.as_str()
}

fn payment_hash(params: &Value) -> Option<String> {
    parameter(params, "payment_hash").filter(|hash| is_hash(hash)).map(str::to_owned)
}
