//! Payments between scripted nodes, and the plugins that hold them.
//!
//! This follows lightningd's observed behaviour. An incoming HTLC is offered to each plugin in
//! turn, and a plugin's claim is not checked against an invoice. The HTLC is offered again after a
//! restart.
//!
//! The network's lock is always taken before a node's.

use crate::cln_fake::Inner;
use crate::cln_fake::answer::{Answer, INVALID_PARAMS, RpcError, check_parameters};
use crate::cln_fake::circular::{Failure, Tamper, Unannounced};
use crate::cln_fake::model::{Node, OWN_KEY, PEERS, sample};
use serde_json::{Value, json};
use sha2::Digest as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// A plugin, as lightningd sees it.
pub trait Plugin: Send {
    /// Handles a request or a notification, and returns the messages that the plugin writes.
    fn handle(&mut self, message: &Value) -> Vec<Value>;
}

/// Creates a node's plugins, each with its file name, whenever the node starts.
type Install = Box<dyn Fn() -> Vec<(String, Box<dyn Plugin>)> + Send>;

/// Nodes that can pay each other.
#[derive(Clone)]
pub struct Network(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    version: watch::Sender<u64>,
}

#[derive(Default)]
pub(crate) struct State {
    nodes: BTreeMap<String, Member>,
    payments: BTreeMap<PaymentId, Payment>,
    /// The plugins' responses to calls, by request id.
    answers: BTreeMap<u64, Value>,
    /// The last id that was given to an HTLC or a call.
    last_id: u64,
    /// Alters the returning HTLC of a circular payment.
    pub(crate) tamper: Option<Tamper>,
    pub(crate) unannounced: Unannounced,
}

struct Member {
    inner: Weak<Inner>,
    install: Option<Install>,
    plugins: Vec<(String, Box<dyn Plugin>)>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct PaymentId {
    payer: String,
    hash: String,
}

impl PaymentId {
    /// The payment that the parameters of a call on the node `payer` refer to.
    fn from_params(payer: &str, params: &Value) -> Self {
        let hash = params["payment_hash"].as_str().unwrap_or_default();
        Self { payer: payer.to_owned(), hash: hash.to_owned() }
    }
}

#[derive(Clone)]
struct Payment {
    payee: String,
    /// The channel on which the payment arrives.
    scid: String,
    /// The channel on which the payment left.
    first_scid: String,
    /// The amount on that channel, including fees.
    sent_msat: u64,
    hops: usize,
    /// The index of the node that failed the payment.
    erring_index: usize,
    raw_message: Option<String>,
    htlc_id: u64,
    amount_msat: u64,
    expiry: u32,
    secret: Value,
    created_at: u64,
    /// The preimage, or the error code and message. `None` while the payment is pending.
    result: Option<Result<String, RpcError>>,
}

impl Default for Network {
    fn default() -> Self {
        let version = watch::Sender::new(0);
        Self(Arc::new(Shared { state: Mutex::default(), version }))
    }
}

/// Two nodes with two parallel channels.
pub fn pair() -> [Node; 2] {
    let mut one = sample();
    one.channels.truncate(2);
    for channel in &mut one.channels {
        channel.to_us_msat = 500_000_000;
    }
    let mut two = one.clone();
    two.key = PEERS[0].to_owned();
    for channel in &mut two.channels {
        channel.peer = OWN_KEY.to_owned();
        channel.opener = if channel.opener == "local" { "remote" } else { "local" };
    }
    [one, two]
}

impl State {
    pub(crate) fn node<T>(&self, key: &str, act: impl FnOnce(&mut Node) -> T) -> Option<T> {
        let inner = self.nodes.get(key)?.inner.upgrade()?;
        let answer = act(&mut inner.node.lock().unwrap());
        Some(answer)
    }

    /// Stores the plugins' responses to calls, and applies their responses to hooks.
    fn handle_messages(&mut self, node: &str, messages: Vec<Value>) {
        for message in messages {
            if let Some(call) = message["id"].as_u64() {
                self.answers.insert(call, message);
            } else if let Some(hook) = message["id"].as_str() {
                // `offer_htlc` has put these three into the id of its request.
                let parts: Vec<&str> = hook.split(' ').collect();
                let [payer, hash, plugin] = parts[..] else { panic!("unknown id {hook}") };
                let id = PaymentId { payer: payer.to_owned(), hash: hash.to_owned() };
                self.apply_hook_result(node, &id, plugin.parse().unwrap(), &message["result"]);
            }
        }
    }

    fn apply_hook_result(&mut self, node: &str, id: &PaymentId, plugin: usize, result: &Value) {
        match result["result"].as_str().unwrap() {
            "continue" => self.offer_htlc(node, id, plugin + 1),
            "resolve" => {
                let preimage = result["payment_key"].as_str().unwrap().to_owned();
                assert_eq!(hash_of(&preimage), id.hash, "lightningd dies of a wrong preimage");
                self.resolve(id, Ok(preimage));
            }
            _ => self
                .resolve(id, Err((204, "WIRE_TEMPORARY_NODE_FAILURE (reply from remote)".into()))),
        }
    }

    /// Offers an HTLC to the plugins, starting at index `plugin`.
    fn offer_htlc(&mut self, node: &str, id: &PaymentId, plugin: usize) {
        let payment = self.payments[id].clone();
        let height = self.node(node, |node| node.block_height).unwrap();
        let params = json!({
            "peer_id": id.payer, "onion": {
                "payload": "", "type": "tlv", "forward_msat": payment.amount_msat,
                "total_msat": payment.amount_msat, "outgoing_cltv_value": payment.expiry,
                "payment_secret": payment.secret, "next_onion": "", "shared_secret": "",
            },
            "htlc": {
                "short_channel_id": payment.scid, "id": payment.htlc_id,
                "amount_msat": payment.amount_msat, "cltv_expiry": payment.expiry,
                "cltv_expiry_relative": i64::from(payment.expiry) - i64::from(height),
                "payment_hash": id.hash,
            },
        });
        let request_id = format!("{} {} {plugin}", id.payer, id.hash);
        let mut message = json!({
            "jsonrpc": "2.0", "id": request_id, "method": "htlc_accepted", "params": params,
        });
        if let Some(tamper) = self.tamper.as_ref().filter(|_| payment.hops > 1) {
            tamper(&mut message["params"]);
        }

        let member = self.nodes.get_mut(node).unwrap();
        match member.plugins.get_mut(plugin) {
            Some((_, plugin)) => {
                let messages = plugin.handle(&message);
                self.handle_messages(node, messages);
            }
            // lightningd itself has no invoice for it.
            None => {
                self.resolve(id, Err((203, "WIRE_INCORRECT_OR_UNKNOWN_PAYMENT_DETAILS".into())))
            }
        }
    }

    /// Ends a payment: removes its HTLCs, and moves the balances if it has succeeded.
    fn resolve(&mut self, id: &PaymentId, result: Result<String, RpcError>) {
        let payment = self.payments.get_mut(id).unwrap();
        if payment.result.is_some() {
            return;
        }
        let preimage = result.as_ref().ok().cloned();
        let paid = preimage.is_some();
        payment.result = Some(result);
        let payment = payment.clone();

        for (key, receives) in [(&id.payer, false), (&payment.payee, true)] {
            self.node(key, |node| {
                let scid = if receives { &payment.scid } else { &payment.first_scid };
                let channel = node.channel_by_scid(scid);
                channel.htlcs.retain(|htlc| htlc["payment_hash"] != id.hash.as_str());
                match (paid, receives) {
                    (true, true) => channel.to_us_msat += payment.amount_msat,
                    (true, false) => channel.to_us_msat -= payment.sent_msat,
                    (false, _) => {}
                }
            });
        }
        if let Some(preimage) = preimage {
            let notification = json!({
                "payment_hash": id.hash, "payment_preimage": preimage, "status": "complete",
            });
            self.notify(&id.payer, "sendpay_success", &json!({"sendpay_success": notification}));
        }
    }

    /// Sends a notification to each plugin of a node.
    fn notify(&mut self, node: &str, method: &str, params: &Value) {
        let message = json!({"jsonrpc": "2.0", "method": method, "params": params});
        for plugin in 0..self.nodes[node].plugins.len() {
            let messages = self.nodes.get_mut(node).unwrap().plugins[plugin].1.handle(&message);
            self.handle_messages(node, messages);
        }
    }

    /// The payer's block height and the short id of the hop's channel, if that can send the amount.
    fn first_channel(&self, payer: &str, hop: &Value, sent_msat: u64) -> Option<(u32, String)> {
        self.node(payer, |node| {
            let channel = node.channels.iter().find(|it| hop["channel"] == it.scid.as_str())?;
            let free_msat = channel.to_us_msat.saturating_sub(channel.reserve_msat);
            let can_send = channel.connected && channel.peer == hop["id"] && free_msat >= sent_msat;
            can_send.then_some((node.block_height, channel.scid.clone()))
        })?
    }

    fn send(&mut self, payer: &str, params: &Value) -> Answer {
        let names = ["route", "payment_hash", "payment_secret", "groupid", "label"];
        check_parameters(params, &names)?;
        let id = PaymentId::from_params(payer, params);
        let hash = id.hash.clone();
        let pending = json!({"payment_hash": hash, "status": "pending"});

        // lightningd never sends a payment of the same group twice.
        match self.payments.get(&id).map(|payment| &payment.result) {
            Some(Some(Err(_))) => return Err((201, "Already have a payment that failed".into())),
            Some(_) => return Ok(pending),
            None => {}
        }

        let route = params["route"].as_array().unwrap();
        let (Some(hop), Some(last)) = (route.first(), route.last()) else {
            return Err((INVALID_PARAMS, "a route has hops".into()));
        };
        if route.len() > 1 && last["id"] != payer {
            return Err((INVALID_PARAMS, "over several hops the scripted node pays itself".into()));
        }
        let sent_msat = hop["amount_msat"].as_u64().unwrap();
        let Some((height, scid)) = self.first_channel(payer, hop, sent_msat) else {
            return Err((204, "WIRE_TEMPORARY_CHANNEL_FAILURE: first peer not ready".into()));
        };

        let payee = last["id"].as_str().unwrap().to_owned();
        let amount_msat = last["amount_msat"].as_u64().unwrap();
        self.last_id += 1;
        let payment = Payment {
            payee: payee.clone(),
            scid: self.unannounced.arrival(last["channel"].as_str().unwrap()),
            first_scid: scid,
            sent_msat,
            hops: route.len(),
            erring_index: route.len(),
            raw_message: None,
            htlc_id: self.last_id,
            amount_msat,
            expiry: height + 1 + u32::try_from(last["delay"].as_u64().unwrap()).unwrap(),
            secret: params["payment_secret"].clone(),
            created_at: std::time::UNIX_EPOCH.elapsed().unwrap().as_secs(),
            result: None,
        };

        if let Some(Failure { at, name, raw_message }) = self.first_failure(payer, route) {
            let result = Some(Err((204, format!("{name} (reply from remote)"))));
            self.payments.insert(id, Payment { result, erring_index: at, raw_message, ..payment });
            return Ok(pending);
        }

        for (key, direction) in [(payer, "out"), (payee.as_str(), "in")] {
            let htlc = json!({
                "direction": direction, "id": payment.htlc_id, "amount_msat": amount_msat,
                "expiry": payment.expiry, "payment_hash": hash, "state": "SENT_ADD_ACK_REVOCATION",
            });
            let scid = if direction == "in" { &payment.scid } else { &payment.first_scid };
            self.node(key, |node| node.channel_by_scid(scid).htlcs.push(htlc));
        }
        self.payments.insert(id.clone(), payment);
        self.offer_htlc(&payee, &id, 0);
        Ok(pending)
    }

    /// Returns `None` while the payment is pending.
    fn payment_result(&self, id: &PaymentId) -> Option<Answer> {
        let Some(payment) = self.payments.get(id) else {
            return Some(Err((208, "Never attempted payment part 0 for".into())));
        };
        Some(match payment.result.clone()? {
            Ok(preimage) => Ok(json!({"payment_preimage": preimage, "status": "complete"})),
            Err(failed) => Err(failed),
        })
    }
}

fn hash_of(preimage: &str) -> String {
    let bytes: Vec<u8> = (0..preimage.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&preimage[at..at + 2], 16).unwrap())
        .collect();
    sha2::Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Network {
    pub(crate) fn join(&self, inner: &Arc<Inner>) {
        let key = inner.node.lock().unwrap().key.clone();
        let member = Member { inner: Arc::downgrade(inner), install: None, plugins: Vec::new() };
        self.0.state.lock().unwrap().nodes.insert(key, member);
    }

    pub(crate) fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let answer = act(&mut self.0.state.lock().unwrap());
        self.0.version.send_modify(|version| *version += 1);
        answer
    }

    /// Starts a node's important plugins. `install` creates them again at each restart.
    pub fn install(
        &self,
        key: &str,
        install: impl Fn() -> Vec<(String, Box<dyn Plugin>)> + Send + 'static,
    ) {
        self.with(|state| state.nodes.get_mut(key).unwrap().install = Some(Box::new(install)));
        self.restart(key);
    }

    /// Restarts a node's plugins, and offers them every pending HTLC again.
    pub fn restart(&self, key: &str) {
        self.with(|state| {
            let member = state.nodes.get_mut(key).unwrap();
            member.plugins.clear();
            member.plugins = member.install.as_ref().map(|install| install()).unwrap_or_default();
            for (id, payment) in state.payments.clone() {
                if payment.payee == key && payment.result.is_none() {
                    state.offer_htlc(key, &id, 0);
                }
            }
        });
    }

    /// Whether a node's payment has succeeded.
    pub fn is_paid(&self, payer: &str, hash: &str) -> bool {
        let id = PaymentId { payer: payer.to_owned(), hash: hash.to_owned() };
        let state = self.0.state.lock().unwrap();
        state.payments.get(&id).is_some_and(|payment| matches!(payment.result, Some(Ok(_))))
    }

    /// Mines blocks one at a time, and notifies the plugins of every node.
    pub fn mine(&self, blocks: u32) {
        for _ in 0..blocks {
            self.with(|state| {
                for key in state.nodes.keys().cloned().collect::<Vec<_>>() {
                    let height = state.node(&key, |node| {
                        node.block_height += 1;
                        node.block_height
                    });
                    let block = json!({"block_added": {"hash": "00", "height": height}});
                    state.notify(&key, "block_added", &block);
                }
            });
        }
    }

    /// Calls `found` after each change until it returns a value. Returns `None` after `limit`.
    async fn wait_for<T>(
        &self,
        limit: Duration,
        found: impl Fn(&mut State) -> Option<T>,
    ) -> Option<T> {
        let mut changes = self.0.version.subscribe();
        let waiting = async {
            loop {
                if let Some(found) = found(&mut self.0.state.lock().unwrap()) {
                    return found;
                }
                changes.changed().await.unwrap();
            }
        };
        tokio::time::timeout(limit, waiting).await.ok()
    }
}

/// The `data` field of the error for a failed payment.
pub(crate) fn error_data(inner: &Inner, params: &Value) -> Value {
    let key = inner.node.lock().unwrap().key.clone();
    let id = PaymentId::from_params(&key, params);
    inner.network.with(|state| match state.payments.get(&id) {
        Some(Payment { result: Some(Err((_, text))), erring_index, raw_message, .. }) => {
            let mut data = json!({
                "erring_index": erring_index, "failcodename": text.split(' ').next(),
                "status": "failed",
            });
            if let Some(message) =
                raw_message.clone().filter(|_| !state.unannounced.omits_raw_message)
            {
                data["raw_message"] = message.into();
            }
            data
        }
        _ => Value::Null,
    })
}

/// Longer than any test.
const NO_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Handles a payment method or a plugin's method. Returns `None` for any other.
pub(crate) async fn answer(inner: &Inner, method: &str, params: &Value) -> Option<Answer> {
    let network = &inner.network;
    let key = inner.node.lock().unwrap().key.clone();
    let id = PaymentId::from_params(&key, params);
    Some(match method {
        "sendpay" => network.with(|state| state.send(&key, params)),
        "waitsendpay" => {
            let limit = params["timeout"].as_u64().map_or(NO_TIMEOUT, Duration::from_secs);
            let ended = network.wait_for(limit, |state| state.payment_result(&id)).await;
            let timed_out = "Timed out while waiting".to_owned();
            ended.unwrap_or(Err((200, timed_out)))
        }
        "askrene-listlayers" => Ok(json!({"layers": *inner.layers.lock().unwrap()})),
        "delpay" => network.with(|state| {
            let status = match state.payments.get(&id).and_then(|payment| payment.result.as_ref()) {
                Some(Ok(_)) => "complete",
                Some(Err(_)) => "failed",
                None => "none",
            };
            if params["status"] != status {
                return Err((208, "No payment for that payment_hash".to_owned()));
            }
            state.payments.remove(&id);
            Ok(json!({"payments": []}))
        }),
        "listsendpays" => network.with(|state| {
            let found = state.payments.get(&id);
            let shown =
                found.map(|it| json!({"created_at": it.created_at, "destination": it.payee}));
            Ok(json!({"payments": shown.into_iter().collect::<Vec<_>>()}))
        }),
        "listhtlcs" => {
            let node = inner.node.lock().unwrap();
            let channel = node.channels.iter().find(|it| params["id"] == it.scid.as_str());
            Ok(json!({"htlcs": channel.map(|it| it.htlcs.clone()).unwrap_or_default()}))
        }
        "listconfigs" if params["config"] == "cltv-delta" => {
            let delta = inner.node.lock().unwrap().cltv_delta;
            Ok(json!({"configs": {"cltv-delta": {"value_int": delta, "source": "default"}}}))
        }
        "listconfigs" => network.with(|state| {
            let files =
                state.nodes[&key].plugins.iter().map(|(file, _)| format!("/plugins/{file}"));
            let files: Vec<String> = files.collect();
            Ok(json!({"configs": {"important-plugin": {"values_str": files, "sources": []}}}))
        }),
        "signmessage" => Ok(json!({"signature": "00", "recid": "00", "zbase": "scripted"})),
        _ => return call_plugin(inner, &key, method, params).await,
    })
}

async fn call_plugin(inner: &Inner, key: &str, method: &str, params: &Value) -> Option<Answer> {
    let number: usize = method.strip_prefix("debal")?.split_once('-')?.0.parse().ok()?;
    let call = inner.network.with(|state| {
        state.last_id += 1;
        let call = state.last_id;
        let message = json!({"jsonrpc": "2.0", "id": call, "method": method, "params": params});
        let member = state.nodes.get_mut(key).unwrap();
        let (_, plugin) = member.plugins.get_mut(number - 1)?;
        let messages = plugin.handle(&message);
        state.handle_messages(key, messages);
        Some(call)
    })?;
    let answer = inner.network.wait_for(NO_TIMEOUT, |state| state.answers.remove(&call)).await?;
    Some(match answer.get("result") {
        Some(result) => Ok(result.clone()),
        None => {
            let error = &answer["error"];
            Err((error["code"].as_i64().unwrap(), error["message"].as_str().unwrap().to_owned()))
        }
    })
}
