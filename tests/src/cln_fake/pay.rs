//! Payments between scripted nodes, and the plugins that hold them.
//!
//! What lightningd was seen to do, it does: it asks its plugins one after the other about an
//! incoming HTLC, makes no checks of its own on what a plugin claims, asks again after a restart,
//! and passes an HTLC on when the plugin that held it dies. Lock order: the network, then one node.

use crate::cln_fake::Inner;
use crate::cln_fake::answer::{Answer, WRONG_PARAMETERS, known};
use crate::cln_fake::around::{Failure, Hidden, Tamper};
use crate::cln_fake::model::{Node, OWN_KEY, PEERS, sample};
use serde_json::{Value, json};
use sha2::Digest as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// A plugin as lightningd sees it: a message in, messages out.
pub trait Plugin: Send {
    /// Takes a request or a notification.
    fn handle(&mut self, message: &Value) -> Vec<Value>;
}

/// Makes the plugins of a node anew at each of its starts, by their files.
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
    payments: BTreeMap<(String, String), Payment>,
    /// Answers of plugins to calls, by the call's number.
    answers: BTreeMap<u64, Value>,
    calls: u64,
    /// What the last node of a circular payment does to it.
    pub(crate) tamper: Option<Tamper>,
    pub(crate) hidden: Hidden,
}

struct Member {
    inner: Weak<Inner>,
    install: Option<Install>,
    plugins: Vec<(String, Box<dyn Plugin>)>,
}

/// A payment in any state.
#[derive(Clone)]
struct Payment {
    payee: String,
    /// It arrives by this channel.
    scid: String,
    /// It left by this one, with its fees.
    left: (String, u64),
    hops: usize,
    /// Who gave it back, for payments over several hops.
    erring: usize,
    raw_message: Option<String>,
    htlc_id: u64,
    amount_msat: u64,
    expiry: u32,
    secret: Value,
    created_at: u64,
    /// The plugin that was asked last.
    at: usize,
    end: Option<Result<String, (i64, String)>>,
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

    /// What plugins said: answers to calls are kept, answers to hooks take effect.
    fn hear(&mut self, node: &str, messages: Vec<Value>) {
        for message in messages {
            if let Some(call) = message["id"].as_u64() {
                self.answers.insert(call, message);
            } else if let Some(hook) = message["id"].as_str() {
                let mut parts = hook.split(' ');
                let (payer, hash) = (parts.next().unwrap(), parts.next().unwrap());
                let plugin: usize = parts.next().unwrap().parse().unwrap();
                self.answered(
                    node,
                    (payer.to_owned(), hash.to_owned()),
                    plugin,
                    &message["result"],
                );
            }
        }
    }

    fn answered(&mut self, node: &str, place: (String, String), plugin: usize, result: &Value) {
        match result["result"].as_str().unwrap() {
            "continue" => self.ask(node, &place, plugin + 1),
            "resolve" => {
                let preimage = result["payment_key"].as_str().unwrap().to_owned();
                assert_eq!(hash_of(&preimage), place.1, "lightningd dies of a wrong preimage");
                self.end(&place, Ok(preimage));
            }
            _ => self
                .end(&place, Err((204, "WIRE_TEMPORARY_NODE_FAILURE (reply from remote)".into()))),
        }
    }

    /// Asks the plugins about an HTLC, from this one on.
    fn ask(&mut self, node: &str, place: &(String, String), plugin: usize) {
        let payment = self.payments.get_mut(place).unwrap();
        payment.at = plugin;
        let payment = payment.clone();
        let height = self.node(node, |node| node.block_height).unwrap();
        let params = json!({
            "peer_id": place.0, "onion": {
                "payload": "", "type": "tlv", "forward_msat": payment.amount_msat,
                "total_msat": payment.amount_msat, "outgoing_cltv_value": payment.expiry,
                "payment_secret": payment.secret, "next_onion": "", "shared_secret": "",
            },
            "htlc": {
                "short_channel_id": payment.scid, "id": payment.htlc_id,
                "amount_msat": payment.amount_msat, "cltv_expiry": payment.expiry,
                "cltv_expiry_relative": i64::from(payment.expiry) - i64::from(height),
                "payment_hash": place.1,
            },
        });
        let id = format!("{} {} {plugin}", place.0, place.1);
        let mut message =
            json!({"jsonrpc": "2.0", "id": id, "method": "htlc_accepted", "params": params});
        if let Some(tamper) = self.tamper.as_ref().filter(|_| payment.hops > 1) {
            tamper(&mut message["params"]);
        }
        let member = self.nodes.get_mut(node).unwrap();
        match member.plugins.get_mut(plugin) {
            Some((_, plugin)) => {
                let messages = plugin.handle(&message);
                self.hear(node, messages);
            }
            // lightningd itself has no invoice for it.
            None => self.end(place, Err((203, "WIRE_INCORRECT_OR_UNKNOWN_PAYMENT_DETAILS".into()))),
        }
    }

    /// A payment has ended: its HTLC leaves the channel, and the money moves if it is paid.
    fn end(&mut self, place: &(String, String), end: Result<String, (i64, String)>) {
        let payment = self.payments.get_mut(place).unwrap();
        if payment.end.is_some() {
            return;
        }
        let preimage = end.as_ref().ok().cloned();
        let paid = preimage.is_some();
        payment.end = Some(end);
        let payment = payment.clone();
        for (key, receives) in [(&place.0, false), (&payment.payee, true)] {
            self.node(key, |node| {
                let (left, sent_msat) = &payment.left;
                let scid = if receives { &payment.scid } else { left };
                let channel = node.channels.iter_mut().find(|it| it.scid == *scid).unwrap();
                channel.htlcs.retain(|htlc| htlc["payment_hash"] != place.1.as_str());
                match (paid, receives) {
                    (true, true) => channel.to_us_msat += payment.amount_msat,
                    (true, false) => channel.to_us_msat -= sent_msat,
                    (false, _) => {}
                }
            });
        }
        if let Some(preimage) = preimage {
            let told = json!({
                "payment_hash": place.1, "payment_preimage": preimage, "status": "complete",
            });
            self.notify(&place.0, "sendpay_success", &json!({"sendpay_success": told}));
        }
    }

    /// Tells a node's plugins of something.
    fn notify(&mut self, node: &str, method: &str, params: &Value) {
        let message = json!({"jsonrpc": "2.0", "method": method, "params": params});
        for plugin in 0..self.nodes[node].plugins.len() {
            let said = self.nodes.get_mut(node).unwrap().plugins[plugin].1.handle(&message);
            self.hear(node, said);
        }
    }

    fn send(&mut self, payer: &str, params: &Value) -> Answer {
        let names = ["route", "payment_hash", "payment_secret", "groupid", "label"];
        known(params, &names)?;
        let hash = params["payment_hash"].as_str().unwrap_or_default().to_owned();
        let place = (payer.to_owned(), hash.clone());
        // Of the same group nothing is ever sent twice.
        match self.payments.get(&place).map(|payment| &payment.end) {
            Some(Some(Err(_))) => return Err((201, "Already have a payment that failed".into())),
            Some(_) => return Ok(json!({"payment_hash": hash, "status": "pending"})),
            None => {}
        }
        let route = params["route"].as_array().unwrap();
        let (Some(hop), Some(last)) = (route.first(), route.last()) else {
            return Err((WRONG_PARAMETERS, "a route has hops".into()));
        };
        if route.len() > 1 && last["id"] != payer {
            return Err((
                WRONG_PARAMETERS,
                "over several hops the scripted node pays itself".into(),
            ));
        }
        let (sent_msat, scid) = (hop["amount_msat"].as_u64().unwrap(), &hop["channel"]);
        let found = self.node(payer, |node| {
            let height = node.block_height;
            let channel = node.channels.iter().find(|it| *scid == it.scid.as_str())?;
            let free = channel.to_us_msat.saturating_sub(channel.reserve_msat);
            let room = channel.connected && channel.peer == hop["id"] && free >= sent_msat;
            room.then_some((height, channel.scid.clone()))
        });
        let Some(Some((height, scid))) = found else {
            return Err((204, "WIRE_TEMPORARY_CHANNEL_FAILURE: first peer not ready".into()));
        };
        let payee = last["id"].as_str().unwrap().to_owned();
        let amount_msat = last["amount_msat"].as_u64().unwrap();
        self.calls += 1;
        let payment = Payment {
            payee: payee.clone(),
            scid: self.hidden.arrival(last["channel"].as_str().unwrap()),
            left: (scid, sent_msat),
            hops: route.len(),
            erring: route.len(),
            raw_message: None,
            htlc_id: self.calls,
            amount_msat,
            expiry: height + 1 + u32::try_from(last["delay"].as_u64().unwrap()).unwrap(),
            secret: params["payment_secret"].clone(),
            created_at: std::time::UNIX_EPOCH.elapsed().unwrap().as_secs(),
            at: 0,
            end: None,
        };
        if let Some(Failure { at, name, raw_message }) = self.stops(payer, route) {
            let end = Some(Err((204, format!("{name} (reply from remote)"))));
            self.payments.insert(place, Payment { end, erring: at, raw_message, ..payment });
            return Ok(json!({"payment_hash": hash, "status": "pending"}));
        }
        for (key, direction) in [(payer, "out"), (payee.as_str(), "in")] {
            let htlc = json!({
                "direction": direction, "id": payment.htlc_id, "amount_msat": amount_msat,
                "expiry": payment.expiry, "payment_hash": hash, "state": "SENT_ADD_ACK_REVOCATION",
            });
            let scid = if direction == "in" { &payment.scid } else { &payment.left.0 };
            self.node(key, |node| {
                let channel = node.channels.iter_mut().find(|it| it.scid == *scid).unwrap();
                channel.htlcs.push(htlc);
            });
        }
        self.payments.insert(place.clone(), payment);
        self.ask(&payee, &place, 0);
        Ok(json!({"payment_hash": hash, "status": "pending"}))
    }

    fn waited(&self, payer: &str, hash: &str) -> Option<Answer> {
        let Some(payment) = self.payments.get(&(payer.to_owned(), hash.to_owned())) else {
            return Some(Err((208, "Never attempted payment part 0 for".into())));
        };
        Some(match payment.end.clone()? {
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

    /// Gives a node important plugins, made anew at each of its starts, and starts them.
    pub fn install(
        &self,
        key: &str,
        install: impl Fn() -> Vec<(String, Box<dyn Plugin>)> + Send + 'static,
    ) {
        self.with(|state| state.nodes.get_mut(key).unwrap().install = Some(Box::new(install)));
        self.restart(key);
    }

    /// Starts a node's plugins again; lightningd then asks about every HTLC it still has.
    pub fn restart(&self, key: &str) {
        self.with(|state| {
            let member = state.nodes.get_mut(key).unwrap();
            member.plugins.clear();
            member.plugins = member.install.as_ref().map(|install| install()).unwrap_or_default();
            let open = |(_, payment): &(&(String, String), &Payment)| {
                payment.payee == key && payment.end.is_none()
            };
            let open = state.payments.iter().filter(open).map(|(place, _)| place.clone());
            for place in open.collect::<Vec<_>>() {
                state.ask(key, &place, 0);
            }
        });
    }

    /// A plugin dies: what it held is offered to the next one. lightningd, which cannot run without
    /// it, ends after that; [`Network::restart`] brings both back.
    pub fn kill_plugin(&self, key: &str, plugin: usize) {
        self.with(|state| {
            struct Dead;
            impl Plugin for Dead {
                fn handle(&mut self, message: &Value) -> Vec<Value> {
                    vec![json!({"id": message["id"], "result": {"result": "continue"}})]
                }
            }
            state.nodes.get_mut(key).unwrap().plugins[plugin].1 = Box::new(Dead);
            let held = |it: &Payment| it.payee == key && it.at == plugin && it.end.is_none();
            let held = state.payments.iter().filter(|(_, it)| held(it));
            for place in held.map(|(place, _)| place.clone()).collect::<Vec<_>>() {
                state.ask(key, &place, plugin + 1);
            }
        });
    }

    /// More blocks for every node, one after the other.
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

    /// Until `found` finds something, or the time is over.
    async fn until<T>(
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

/// What lightningd adds to the error of a payment that came back.
pub(crate) fn data(inner: &Inner, params: &Value) -> Value {
    let key = inner.node.lock().unwrap().key.clone();
    let hash = params["payment_hash"].as_str().unwrap_or_default().to_owned();
    inner.network.with(|state| match state.payments.get(&(key, hash)) {
        Some(Payment { end: Some(Err((_, text))), erring, raw_message, .. }) => {
            let mut data = json!({
                "erring_index": erring, "failcodename": text.split(' ').next(), "status": "failed",
            });
            if let Some(message) = raw_message.clone().filter(|_| !state.hidden.omits_raw_message) {
                data["raw_message"] = message.into();
            }
            data
        }
        _ => Value::Null,
    })
}

/// Longer than any test.
const FOR_EVER: Duration = Duration::from_secs(3_600);

/// A call of this module or of a plugin; `None` if it is another's.
pub(crate) async fn answer(inner: &Inner, method: &str, params: &Value) -> Option<Answer> {
    let network = &inner.network;
    let key = inner.node.lock().unwrap().key.clone();
    let hash = params["payment_hash"].as_str().unwrap_or_default().to_owned();
    Some(match method {
        "sendpay" => network.with(|state| state.send(&key, params)),
        "waitsendpay" => {
            let limit = params["timeout"].as_u64().map_or(FOR_EVER, Duration::from_secs);
            let ended = network.until(limit, |state| state.waited(&key, &hash)).await;
            let timed_out = "Timed out while waiting".to_owned();
            ended.unwrap_or(Err((200, timed_out)))
        }
        "askrene-listlayers" => Ok(json!({"layers": *inner.layers.lock().unwrap()})),
        "delpay" => network.with(|state| {
            let place = (key, hash);
            let status = match state.payments.get(&place).and_then(|payment| payment.end.as_ref()) {
                Some(Ok(_)) => "complete",
                Some(Err(_)) => "failed",
                None => "none",
            };
            if params["status"] != status {
                return Err((208, "No payment for that payment_hash".to_owned()));
            }
            state.payments.remove(&place);
            Ok(json!({"payments": []}))
        }),
        "listsendpays" => network.with(|state| {
            let found = state.payments.get(&(key, hash));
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
        state.calls += 1;
        let call = state.calls;
        let message = json!({"jsonrpc": "2.0", "id": call, "method": method, "params": params});
        let member = state.nodes.get_mut(key).unwrap();
        let (_, plugin) = member.plugins.get_mut(number - 1)?;
        let said = plugin.handle(&message);
        state.hear(key, said);
        Some(call)
    })?;
    let answer = inner.network.until(FOR_EVER, |state| state.answers.remove(&call)).await?;
    Some(match answer.get("result") {
        Some(result) => Ok(result.clone()),
        None => {
            let error = &answer["error"];
            Err((error["code"].as_i64().unwrap(), error["message"].as_str().unwrap().to_owned()))
        }
    })
}
