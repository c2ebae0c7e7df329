//! A whole network of lnd nodes: channels opened for real, with public fees that everybody knows.
//!
//! No balance is ever set but by opening a channel: what an end owns at the start was pushed to it
//! when the channel was funded.

use crate::lnd::rest::{Rest, list, number, text};
use crate::lnd::{Failed, Ground, Result, failed};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::future::join_all;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Longest wait for one step, on a busy machine.
const LIMIT: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(100);
/// A fee that somebody has not heard of after this time is announced again: lnd refuses a change
/// until its own graph has the channel, and now and then one is lost on the way.
const TELL_AGAIN: Duration = Duration::from_secs(3);
/// What a coin that funds a channel has beyond it: fees, and what lnd keeps for bad times.
const BESIDE_SAT: u64 = 100_000;
/// Confirmations after which a channel is announced to everybody (BOLT 7).
const ANNOUNCED_AFTER: u32 = 6;
/// Channels being opened at one time.
const AT_ONCE: usize = 4;
/// The least blocks between an incoming and an outgoing HTLC that lnd announces.
const CLTV_MIN: u16 = 24;

/// What one end asks for payments that leave it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Fixed part.
    pub base_msat: u32,
    /// Millionths of the amount.
    pub ppm: u32,
    /// Blocks between the two HTLCs; lnd 0.21 requires at least 24.
    pub cltv: u16,
}

/// A channel to open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewChannel {
    /// Its ends, by the numbers of their nodes.
    pub ends: [usize; 2],
    /// Capacity.
    pub capacity_sat: u64,
    /// What the first end owns from the start, before the opener pays for the commitment.
    pub first_sat: u64,
    /// What each end asks.
    pub policies: [Policy; 2],
}

impl NewChannel {
    /// What each end owns from the start.
    #[must_use]
    pub const fn owned_sat(&self) -> [u64; 2] {
        [self.first_sat, self.capacity_sat.saturating_sub(self.first_sat)]
    }

    /// The richer end opens the channel: it pays for the commitment. Opener and other.
    const fn opener(&self) -> [usize; 2] {
        let ([one, other], [first, second]) = (self.ends, self.owned_sat());
        if first >= second { [one, other] } else { [other, one] }
    }
}

/// An open channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    /// Its short id.
    pub id: u64,
    /// Transaction id and output that fund it.
    pub point: String,
    /// What was asked for.
    pub new: NewChannel,
}

/// One node.
#[derive(Clone, Debug)]
pub struct Member {
    /// How it is asked.
    pub rest: Rest,
    /// Its key, hex.
    pub key: String,
}

/// A chain and its nodes. Dropping it ends them all.
#[derive(Debug)]
pub struct LndNetwork {
    ground: Mutex<Ground>,
    /// The nodes, by their numbers.
    pub members: Vec<Member>,
    pub(crate) opened: Vec<Opened>,
}

impl LndNetwork {
    /// Starts a chain and so many nodes in a new directory.
    ///
    /// # Errors
    /// The first program that does not do its part.
    pub async fn start(programs: &Path, directory: &Path, nodes: usize) -> Result<Self> {
        Self::start_named(programs, directory, vec![String::new(); nodes], &[]).await
    }

    /// The same with a node for each alias, and further options of lnd.
    pub async fn start_named(
        programs: &Path,
        directory: &Path,
        aliases: Vec<String>,
        options: &[&'static str],
    ) -> Result<Self> {
        let nodes = aliases.len();
        std::fs::create_dir_all(directory).map_err(failed)?;
        // Others are told of files in it, and may stand elsewhere.
        let directory = directory.canonicalize().map_err(failed)?;
        let ports = debal_lightning::ports::reserve_many(Ground::ports(nodes)).map_err(failed)?;
        let programs = programs.to_owned();
        let more = [
            "--no-rest-tls",
            "--maxpendingchannels=100",
            "--protocol.wumbo-channels",
            "--numgraphsyncpeers=100",
        ];
        let more = [&more, options].concat();
        let begin = move || Ground::start_named(&programs, &directory, aliases, ports, &more);
        let ground = tokio::task::spawn_blocking(begin).await.map_err(failed)??;
        let mut members = Vec::new();
        for node in 0..nodes {
            let macaroon = "data/chain/bitcoin/regtest/admin.macaroon";
            let macaroon = ground.node_directory(node).join(macaroon);
            let rest = Rest::new(ground.node_ports(node)[1], macaroon);
            let key = until("a node to sync to the chain", || async {
                let about = rest.get("/v1/getinfo").await?;
                let synced = about.get("synced_to_chain") == Some(&Value::Bool(true));
                Ok(synced.then(|| text(&about, "identity_pubkey").to_owned()))
            });
            members.push(Member { key: key.await?, rest });
        }
        Ok(Self { ground: Mutex::new(ground), members, opened: Vec::new() })
    }

    /// A look at the processes.
    pub fn ground<T>(&self, look: impl FnOnce(&mut Ground) -> T) -> T {
        look(&mut self.ground.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn member(&self, number: usize) -> Result<&Member> {
        self.members.get(number).ok_or_else(|| Failed(format!("there is no node {number}")))
    }

    /// Makes blocks and waits until all nodes know them.
    ///
    /// # Errors
    /// A process that does not do its part.
    pub async fn mine(&self, blocks: u32) -> Result<()> {
        let made = self.ground(|ground| {
            ground.chain(&["generate", &blocks.to_string()])?;
            ground.chain(&["getblockcount"])
        });
        let height: u64 = made?.parse().map_err(failed)?;
        until("nodes to sync the new blocks", || async {
            for member in &self.members {
                let about = member.rest.get("/v1/getinfo").await?;
                let synced = about.get("synced_to_chain") == Some(&Value::Bool(true));
                if number(&about, "block_height") < height || !synced {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
        .await
    }

    /// Connects a node to a peer at this address, now and whenever the connection is lost.
    pub async fn keep_connected(&self, node: usize, peer: usize, address: &str) -> Result<()> {
        let rest = &self.member(node)?.rest;
        let key = &self.member(peer)?.key;
        let request = json!({ "addr": { "pubkey": key, "host": address }, "perm": true });
        until("a node to dial", || async { rest.post("/v1/peers", &request).await.map(Some) })
            .await?;
        until("a peer to connect", || async {
            let peers = rest.get("/v1/peers").await?;
            Ok(list(&peers, "peers").any(|peer| text(peer, "pub_key") == key).then_some(()))
        })
        .await
    }

    /// Opens channels, sets their public fees, and waits until every node has heard of them all.
    ///
    /// # Errors
    /// The first step that a node refuses.
    pub async fn open(&mut self, channels: &[NewChannel]) -> Result<Vec<Opened>> {
        let points = self.fund(channels, false).await?;
        let ids = self.usable(&points).await?;
        let opened = channels
            .iter()
            .zip(points)
            .filter_map(|(new, point)| Some(Opened { id: *ids.get(&point)?, point, new: *new }));
        self.opened = opened.collect();
        // lnd ignores a policy for a channel that is active but not in its graph yet. An
        // announcement that is late or lost is left to the retries of the next step.
        drop(tokio::time::timeout(TELL_AGAIN, self.wait_for_announcements()).await);
        self.tell_policies().await?;
        Ok(self.opened.clone())
    }

    /// Opens channels that are not announced, and keep lnd's default policies.
    pub async fn open_private(&self, channels: &[NewChannel]) -> Result<()> {
        self.usable(&self.fund(channels, true).await?).await.map(drop)
    }

    /// Returns the funding outpoints, once they are confirmed.
    async fn fund(&self, channels: &[NewChannel], is_private: bool) -> Result<Vec<String>> {
        self.pay_openers(channels).await?;
        let opening = channels.iter().map(|new| self.open_one(new, is_private));
        let points = stream::iter(opening).buffered(AT_ONCE).try_collect().await?;
        self.mine(ANNOUNCED_AFTER).await?;
        Ok(points)
    }

    /// The coins of all blocks are the first node's: each opener gets one for each of its channels.
    async fn pay_openers(&self, channels: &[NewChannel]) -> Result<()> {
        let first = &self.member(0)?.rest;
        until("coins", || async {
            let wallet = first.get("/v1/balance/blockchain").await?;
            Ok((number(&wallet, "confirmed_balance") > 0).then_some(()))
        })
        .await?;
        let coin =
            |new: &NewChannel| (new.opener()[0], new.capacity_sat.saturating_add(BESIDE_SAT));
        self.send_coins(channels.iter().map(coin).collect()).await
    }

    /// Gives every node these coins, in a block.
    ///
    /// # Errors
    /// The first node, which has mined them, refuses.
    pub async fn give_coins(&self, coins_sat: &[u64]) -> Result<()> {
        let each = |node| coins_sat.iter().map(move |sat| (node, *sat));
        self.send_coins((0..self.members.len()).flat_map(each).collect()).await
    }

    /// What confirmed transactions have brought each wallet, rewards for blocks left out.
    ///
    /// # Errors
    /// A node does not answer.
    pub async fn coins_sat(&self) -> Result<Vec<i64>> {
        let no_input = format!("{:064}ffffffff", 0);
        let counts = |it: &&Value| {
            number(it, "num_confirmations") > 0 && !text(it, "raw_tx_hex").contains(&no_input)
        };
        let mut wallets = Vec::new();
        for member in &self.members {
            let listed = member.rest.get("/v1/transactions").await?;
            let listed = listed["transactions"].as_array().into_iter().flatten().filter(counts);
            let amounts = listed.map(|it| text(it, "amount").parse::<i64>().map_err(failed));
            wallets.push(amounts.sum::<Result<i64>>()?);
        }
        Ok(wallets)
    }

    async fn send_coins(&self, to: Vec<(usize, u64)>) -> Result<()> {
        let (first, mut coins) = (&self.member(0)?.rest, Map::new());
        for (node, sat) in to {
            let address = self.member(node)?.rest.get("/v1/newaddress").await?;
            coins.insert(text(&address, "address").to_owned(), json!(sat));
        }
        let words = json!({ "AddrToAmount": coins, "sat_per_vbyte": 2 });
        first.post("/v1/transactions/many", &words).await?;
        self.mine(1).await
    }

    async fn open_one(&self, new: &NewChannel, is_private: bool) -> Result<String> {
        let [from, to] = new.opener();
        let (from, other) = (&self.member(from)?.rest, self.member(to)?);
        let host = format!("127.0.0.1:{}", self.ground(|ground| ground.node_ports(to)[2]));
        let peer = json!({ "addr": { "pubkey": other.key, "host": host } });
        let pushed_sat = new.owned_sat().into_iter().min().unwrap_or_default();
        let words = json!({
            "node_pubkey_string": other.key,
            "local_funding_amount": new.capacity_sat,
            "push_sat": pushed_sat,
            "private": is_private,
            // lnd takes its largest coin first: a large channel may need a small one's change.
            "spend_unconfirmed": true,
            "sat_per_vbyte": 2,
        });
        until("a peer to accept a channel", || async {
            // Each time: a connection without a channel is not dialled again when it is lost.
            // Refused once they are connected, which is as good.
            drop(from.post("/v1/peers", &peer).await);
            let opened = from.post("/v1/channels", &words).await?;
            Ok(Some(point(&opened)?))
        })
        .await
    }

    /// Waits until both ends can use each channel; returns their short ids.
    async fn usable(&self, points: &[String]) -> Result<BTreeMap<String, u64>> {
        until("all channels to become active", || async {
            let mut seen: BTreeMap<String, (u64, usize)> = BTreeMap::new();
            for member in &self.members {
                let known = member.rest.get("/v1/channels?active_only=true").await?;
                for channel in list(&known, "channels") {
                    let point = text(channel, "channel_point").to_owned();
                    let (id, ends) = seen.entry(point).or_default();
                    *id = number(channel, "chan_id");
                    *ends += 1;
                }
            }
            let usable = |point: &String| {
                let found = seen.get(point).filter(|(_, ends)| *ends == 2);
                found.map(|(id, _)| (point.clone(), *id))
            };
            Ok(points.iter().map(usable).collect())
        })
        .await
    }

    /// Waits until every node's graph has the opened channels, with a policy for both ends.
    async fn wait_for_announcements(&self) -> Result<()> {
        for member in &self.members {
            until("the channels to be announced", || async {
                let graph = member.rest.get("/v1/graph").await?;
                let announced: BTreeSet<u64> = list(&graph, "edges")
                    .filter(|edge| {
                        edge["node1_policy"].is_object() && edge["node2_policy"].is_object()
                    })
                    .map(|edge| number(edge, "channel_id"))
                    .collect();
                Ok(self.opened.iter().all(|opened| announced.contains(&opened.id)).then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Announces every policy and waits until all nodes have heard of all. One that gets lost on
    /// the way is told again, with another number of blocks: the same again would be passed over.
    async fn tell_policies(&self) -> Result<()> {
        let mut deaf = self.unheard().await?;
        let deadline = Instant::now() + LIMIT;
        for more in (0..2).cycle() {
            let told = deaf.iter().map(|(opened, end)| self.tell(opened, *end, more));
            let refused = join_all(told).await.into_iter().find_map(Result::err);
            let again = Instant::now() + TELL_AGAIN;
            while !deaf.is_empty() && Instant::now() < again {
                tokio::time::sleep(PAUSE).await;
                deaf = self.unheard().await?;
            }
            if deaf.is_empty() {
                break;
            }
            if Instant::now() > deadline {
                let (count, why) = (deaf.len(), refused.map(|error| error.0).unwrap_or_default());
                return Err(Failed(format!(
                    "{count} fee updates have not reached every node {why}"
                )));
            }
        }
        Ok(())
    }

    async fn tell(&self, opened: &Opened, end: usize, more: u16) -> Result<()> {
        let (Some(number), Some(policy)) = (opened.new.ends.get(end), opened.new.policies.get(end))
        else {
            return Ok(());
        };
        let (txid, output) = opened.point.split_once(':').unwrap_or_default();
        let words = json!({
            "chan_point": { "funding_txid_str": txid, "output_index": output.parse::<u32>().unwrap_or(0) },
            "base_fee_msat": policy.base_msat,
            "fee_rate_ppm": policy.ppm,
            "time_lock_delta": policy.cltv.max(CLTV_MIN).saturating_add(more),
        });
        self.member(*number)?.rest.post("/v1/chanpolicy", &words).await.map(drop)
    }

    /// Ends of channels whose fees some node does not know.
    async fn unheard(&self) -> Result<Vec<(&Opened, usize)>> {
        let mut unheard = BTreeSet::new();
        for member in &self.members {
            let graph = member.rest.get("/v1/graph").await?;
            let edges: BTreeMap<u64, &Value> =
                list(&graph, "edges").map(|edge| (number(edge, "channel_id"), edge)).collect();
            for (index, opened) in self.opened.iter().enumerate() {
                let ends = opened.new.ends.into_iter().zip(opened.new.policies).enumerate();
                for (end, (node, policy)) in ends {
                    let told = edges.get(&opened.id).and_then(|edge| {
                        let first = text(edge, "node1_pub") == self.members.get(node)?.key;
                        edge.get(if first { "node1_policy" } else { "node2_policy" })
                    });
                    let fees = |told: &&Value| {
                        number(told, "fee_base_msat") == u64::from(policy.base_msat)
                            && number(told, "fee_rate_milli_msat") == u64::from(policy.ppm)
                    };
                    if told.filter(|told| told.is_object()).filter(fees).is_none() {
                        unheard.insert((index, end));
                    }
                }
            }
        }
        let named = |(index, end)| Some((self.opened.get(index)?, end));
        Ok(unheard.into_iter().filter_map(named).collect())
    }
}

/// The output that funds a channel which was just opened: `txid:output`.
fn point(opened: &Value) -> Result<String> {
    let mut bytes = BASE64.decode(text(opened, "funding_txid_bytes")).map_err(failed)?;
    // Transaction ids are written backwards.
    bytes.reverse();
    let txid = hex::encode(bytes);
    if txid.is_empty() {
        Err(Failed("a channel has no funding transaction".into()))
    } else {
        Ok(format!("{txid}:{}", number(opened, "output_index")))
    }
}

/// Asks again and again until there is something.
pub(crate) async fn until<T, F: Future<Output = Result<Option<T>>>>(
    what: &str,
    mut ask: impl FnMut() -> F,
) -> Result<T> {
    let deadline = Instant::now() + LIMIT;
    loop {
        let answer = ask().await;
        if let Ok(Some(found)) = answer {
            return Ok(found);
        }
        if Instant::now() > deadline {
            let why = answer.err().map(|error| format!(": {error}")).unwrap_or_default();
            return Err(Failed(format!("waited {} s for {what}{why}", LIMIT.as_secs())));
        }
        tokio::time::sleep(PAUSE).await;
    }
}
