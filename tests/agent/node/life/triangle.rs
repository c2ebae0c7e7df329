//! Three real lnd nodes on a private chain, with at most one channel between any two.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use debal_nodes::lnd::{LndProcesses, Rest, list, number, text};
use debal_rebalance::engine::payer::Preimage;
use debal_test_support::wait_for;
use debal_tests::lnd_lab as lab;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::runtime::Runtime;

/// The node whose books are checked.
pub const US: usize = 1;
/// The first peer mines the blocks.
pub const PEERS: [usize; 2] = [0, 2];
pub const CAPACITY_SAT: u64 = 4_000_000;
const LIMIT: Duration = Duration::from_secs(180);
/// The blocks between an HTLC's expiries at two hops.
const DELTA: u64 = 30;
const OPTIONS: [&str; 4] = [
    "--no-rest-tls",
    "--bitcoin.defaultremotedelay=6",
    "--bitcoin.timelockdelta=24",
    "--maxpendingchannels=9",
];

pub struct Triangle {
    pub processes: LndProcesses,
    keys: Vec<String>,
    runtime: Runtime,
    _directory: tempfile::TempDir,
}

/// A payment along a path, on which each forwarding node earns the same fee.
pub struct Payment {
    pub path: Vec<usize>,
    pub msat: u64,
    pub fee_msat: u64,
}

/// A payment that its payee holds.
pub struct Held {
    payee: usize,
    preimage: [u8; 32],
}

impl Triangle {
    pub fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ports = debal_lightning::ports::reserve_many(LndProcesses::ports(3)).unwrap();
        let programs = lab::programs().unwrap();
        let processes =
            LndProcesses::start(&programs, directory.path(), 3, ports, &OPTIONS).unwrap();
        let runtime = Runtime::new().unwrap();
        let mut triangle = Self { processes, keys: Vec::new(), runtime, _directory: directory };
        triangle.keys = (0..3).map(|node| triangle.wait_for_start(node)).collect();

        // The sweep of each HTLC needs a coin of its own for its fee.
        for node in [US, PEERS[1]].repeat(4) {
            triangle.send_coins(PEERS[0], node, 20_000_000);
        }
        triangle.mine(1);
        triangle.open(PEERS[0], PEERS[1], CAPACITY_SAT / 2);
        triangle
    }

    fn wait_for_start(&self, node: usize) -> String {
        wait_for("lnd to start", LIMIT, || {
            self.try_get(node, "/v1/state").filter(|it| it["state"] == "SERVER_ACTIVE")?;
            Some(text(&self.try_get(node, "/v1/getinfo")?, "identity_pubkey").to_owned())
        })
    }

    /// Kills a node. lnd buffers its forwards for 15 seconds, or until they are queried.
    pub fn end(&mut self, node: usize) {
        self.post(node, "/v1/switch", &json!({}));
        self.processes.end(node);
    }

    pub fn begin(&mut self, node: usize) {
        self.processes.begin(node).unwrap();
        self.wait_for_start(node);
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..3).filter(|node| self.processes.runs(*node))
    }

    fn rest(&self, node: usize) -> Rest {
        let macaroon = "data/chain/bitcoin/regtest/admin.macaroon";
        Rest::new(
            self.processes.node_ports(node)[1],
            self.processes.node_directory(node).join(macaroon),
        )
    }

    fn try_get(&self, node: usize, path: &str) -> Option<Value> {
        self.runtime.block_on(self.rest(node).get(path)).ok()
    }

    pub fn get(&self, node: usize, path: &str) -> Value {
        wait_for(path, LIMIT, || self.try_get(node, path))
    }

    fn post(&self, node: usize, path: &str, body: &Value) -> Value {
        wait_for(path, LIMIT, || {
            self.runtime.block_on(self.rest(node).post(path, body)).map_err(|it| it.to_string())
        })
    }

    /// Repeats an `lncli` command until it succeeds.
    pub fn cli(&self, node: usize, line: &str) -> Value {
        let words: Vec<&str> = line.split(' ').collect();
        wait_for(line, LIMIT, || self.processes.cli(node, &words).map_err(|it| it.to_string()))
    }

    pub fn chain(&self, words: &[&str]) -> Value {
        serde_json::from_str(&self.processes.chain(words).unwrap()).unwrap_or_default()
    }

    pub fn mempool(&self) -> usize {
        self.chain(&["getrawmempool"]).as_array().unwrap().len()
    }

    pub fn wait_for_mempool(&self, count: usize) {
        wait_for("transactions in the mempool", LIMIT, || self.mempool() >= count);
    }

    pub fn mine(&self, blocks: u32) {
        let hashes = self.chain(&["generate", &blocks.to_string()]);
        let tip = hashes.as_array().unwrap().last().unwrap();
        for node in self.running() {
            wait_for("the new blocks", LIMIT, || {
                let info = self.get(node, "/v1/getinfo");
                info["block_hash"] == *tip && info["synced_to_chain"] == true
            });
        }
    }

    /// Returns the transaction, which is not confirmed yet.
    pub fn send_coins(&self, from: usize, to: usize, sat: u64) -> String {
        let address = self.get(to, "/v1/newaddress")["address"].clone();
        let order = json!({ "addr": address, "amount": sat, "sat_per_vbyte": 3, "spend_unconfirmed": true });
        text(&self.post(from, "/v1/transactions", &order), "txid").to_owned()
    }

    fn connect(&self, node: usize, peer: usize) {
        let host = format!("127.0.0.1:{}", self.processes.node_ports(peer)[2]);
        let order = json!({ "addr": { "pubkey": self.keys[peer], "host": host } });
        // This fails if they are connected already.
        let _ = self.runtime.block_on(self.rest(node).post("/v1/peers", &order));
    }

    pub fn channel(&self, node: usize, peer: usize) -> Option<Value> {
        let listed = self.get(node, "/v1/channels");
        list(&listed, "channels").find(|it| it["remote_pubkey"] == self.keys[peer]).cloned()
    }

    pub fn wait_for_channel(&self, node: usize, peer: usize) -> Value {
        wait_for("an active channel", LIMIT, || {
            self.connect(node, peer);
            self.channel(peer, node).filter(|it| it["active"] == true)?;
            self.channel(node, peer).filter(|it| it["active"] == true)
        })
    }

    /// Returns the funding transaction.
    pub fn open(&self, opener: usize, peer: usize, push_sat: u64) -> String {
        wait_for("a connection", LIMIT, || {
            self.connect(opener, peer);
            list(&self.get(opener, "/v1/peers"), "peers").any(|it| it["pub_key"] == self.keys[peer])
        });
        let key = &self.keys[peer];
        let opened = self
            .cli(opener, &format!("openchannel --sat_per_vbyte=4 {key} {CAPACITY_SAT} {push_sat}"));
        self.wait_for_mempool(1);
        self.mine(6);
        self.wait_for_channel(opener, peer);
        text(&opened, "funding_txid").to_owned()
    }

    /// Publishes the closing transaction, and returns the channel point.
    pub fn close(&self, closer: usize, peer: usize, is_forced: bool) -> String {
        let point = text(&self.channel(closer, peer).unwrap(), "channel_point").to_owned();
        let how = if is_forced { "--force" } else { "--sat_per_vbyte=5" };
        self.cli(closer, &format!("closechannel {how} --chan_point={point}"));
        self.wait_for_mempool(1);
        point
    }

    /// Whether no running node has a pending close or an HTLC, and all transactions have confirmed.
    pub fn is_settled(&self) -> bool {
        let is_idle = |node| {
            let pending = self.get(node, "/v1/channels/pending");
            let lists = ["waiting_close_channels", "pending_force_closing_channels"];
            lists.iter().all(|name| list(&pending, name).next().is_none()) && !self.has_htlcs(node)
        };
        self.running().all(is_idle) && self.mempool() == 0
    }

    fn has_htlcs(&self, node: usize) -> bool {
        let listed = self.get(node, "/v1/channels");
        list(&listed, "channels").any(|channel| list(channel, "pending_htlcs").next().is_some())
    }

    pub fn wait_for_htlcs(&self) {
        wait_for("the HTLCs to end", LIMIT, || !self.running().any(|node| self.has_htlcs(node)));
    }

    /// The request that sends a payment. Its route needs no gossip.
    fn order(&self, payment: &Payment, hash: &Value, invoice: &Value) -> Value {
        let Payment { path, msat, fee_msat } = payment;
        let last_expiry = number(&self.get(path[0], "/v1/getinfo"), "block_height") + DELTA + 6;
        let forwarders = path.len() as u64 - 2;
        let hop = |(position, ends): (u64, &[usize])| {
            let later_forwarders = forwarders.saturating_sub(position + 1);
            let last = json!({ "payment_addr": invoice["payment_addr"], "total_amt_msat": msat });
            json!({
                "chan_id": self.wait_for_channel(ends[0], ends[1])["chan_id"],
                "pub_key": self.keys[ends[1]],
                "amt_to_forward_msat": msat + later_forwarders * fee_msat,
                "expiry": last_expiry + later_forwarders * DELTA,
                "mpp_record": (position == forwarders).then_some(last),
            })
        };
        let route = json!({
            "total_time_lock": last_expiry + forwarders * DELTA,
            "total_amt_msat": msat + forwarders * fee_msat,
            "hops": (0..).zip(path.windows(2)).map(hop).collect::<Value>(),
        });
        json!({ "payment_hash": hash, "route": route })
    }

    pub fn pay(&self, payment: &Payment) {
        let request = json!({ "value_msat": payment.msat, "cltv_expiry": DELTA });
        // A new channel's link can take a moment to forward.
        wait_for("a payment", LIMIT, || {
            let invoice = self.post(*payment.path.last().unwrap(), "/v1/invoices", &request);
            let order = self.order(payment, &invoice["r_hash"], &invoice);
            let sent = self.post(payment.path[0], "/v2/router/route/send", &order);
            if sent["status"] == "SUCCEEDED" { Ok(()) } else { Err(sent["failure"].to_string()) }
        });
        self.wait_for_htlcs();
    }

    pub fn hold(&self, payment: &Payment) -> Held {
        let payee = *payment.path.last().unwrap();
        wait_for("a held payment", LIMIT, || {
            let preimage = Preimage::draw().unwrap();
            let hash = json!(BASE64_STANDARD.encode(preimage.hash()));
            let request = json!({ "hash": hash, "value_msat": payment.msat, "cltv_expiry": DELTA });
            let invoice = self.post(payee, "/v2/invoices/hodl", &request);

            let (rest, order) = (self.rest(payment.path[0]), self.order(payment, &hash, &invoice));
            let sending =
                self.runtime.spawn(async move { rest.post("/v2/router/route/send", &order).await });
            let path = format!("/v1/invoice/{}", debal_liquidity::hex(&preimage.hash()));
            let is_held = || self.get(payee, &path)["state"] == "ACCEPTED";
            wait_for("the HTLC to arrive", LIMIT, || is_held() || sending.is_finished());
            is_held().then(|| Held { payee, preimage: *preimage.expose() })
        })
    }

    pub fn settle(&self, held: &Held) {
        let preimage = BASE64_STANDARD.encode(held.preimage);
        self.post(held.payee, "/v2/invoices/settle", &json!({ "preimage": preimage }));
    }
}
