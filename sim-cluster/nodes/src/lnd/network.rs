//! A network of lnd nodes: funds their wallets, opens their channels, and waits until every node
//! knows all fees.
//!
//! A channel's initial balances come from the amount that its opener pushes to the other end.

use crate::lnd::rest::{Rest, list, number, text};
use crate::lnd::{Failed, LndProcesses, Result, failed};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::future::join_all;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The timeout of each step. It allows for a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A policy that has not reached every node after this time is announced again. lnd refuses a
/// change until its own graph has the channel, and gossip occasionally loses one.
const REANNOUNCE_AFTER: Duration = Duration::from_secs(3);
/// An opener's coin exceeds the capacity by this much, for fees and for lnd's anchor reserve.
const FUNDING_MARGIN_SAT: u64 = 100_000;
/// The confirmations after which a channel is announced (BOLT 7).
const ANNOUNCEMENT_DEPTH: u32 = 6;
const CONCURRENT_OPENS: usize = 4;
/// The smallest CLTV delta that lnd announces.
const MIN_CLTV_DELTA: u16 = 24;

/// The forwarding policy of one end of a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The base fee.
    pub base_msat: u32,
    /// The fee rate.
    pub ppm: u32,
    /// The CLTV delta. lnd 0.21 requires at least 24.
    pub cltv: u16,
}

/// A channel to open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewChannel {
    /// The numbers of its two nodes.
    pub ends: [usize; 2],
    /// The funded amount.
    pub capacity_sat: u64,
    /// The initial balance of the first end, before the opener's commitment fee.
    pub first_sat: u64,
    /// The policy of each end.
    pub policies: [Policy; 2],
}

impl NewChannel {
    /// The initial balance of each end.
    pub const fn owned_sat(&self) -> [u64; 2] {
        [self.first_sat, self.capacity_sat.saturating_sub(self.first_sat)]
    }

    /// The opener, and then its peer. The richer end opens, because it pays the commitment fee.
    const fn opener(&self) -> [usize; 2] {
        let [one, other] = self.ends;
        let [first, second] = self.owned_sat();
        if first >= second { [one, other] } else { [other, one] }
    }
}

/// An open channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    /// The short channel id.
    pub id: u64,
    /// The funding outpoint, as `txid:output`.
    pub point: String,
    /// The parameters with which it was opened.
    pub new: NewChannel,
}

/// One lnd node.
#[derive(Clone, Debug)]
pub struct Member {
    /// The client of its REST interface.
    pub rest: Rest,
    /// The node's public key, in hex.
    pub key: String,
}

/// A chain and its nodes. Dropping it kills all their processes.
#[derive(Debug)]
pub struct LndNetwork {
    ground: Mutex<LndProcesses>,
    /// The nodes, by their numbers.
    pub members: Vec<Member>,
    pub(crate) opened: Vec<Opened>,
}

impl LndNetwork {
    /// Starts a chain and `nodes` nodes in a new directory.
    ///
    /// # Errors
    /// A program does not start or respond.
    pub async fn start(programs: &Path, directory: &Path, nodes: usize) -> Result<Self> {
        Self::start_named(programs, directory, vec![String::new(); nodes], &[]).await
    }

    /// Like [`Self::start`], with a node for each alias and with additional options for lnd.
    pub async fn start_named(
        programs: &Path,
        directory: &Path,
        aliases: Vec<String>,
        options: &[&'static str],
    ) -> Result<Self> {
        let nodes = aliases.len();
        std::fs::create_dir_all(directory).map_err(failed)?;
        // Other processes get paths in it, and may have another working directory.
        let directory = directory.canonicalize().map_err(failed)?;
        let ports =
            debal_lightning::ports::reserve_many(LndProcesses::ports(nodes)).map_err(failed)?;
        let programs = programs.to_owned();

        let defaults = [
            "--no-rest-tls",
            "--maxpendingchannels=100",
            "--protocol.wumbo-channels",
            "--numgraphsyncpeers=100",
        ];
        let options = [&defaults, options].concat();
        let begin =
            move || LndProcesses::start_named(&programs, &directory, aliases, ports, &options);
        let ground = tokio::task::spawn_blocking(begin).await.map_err(failed)??;

        let mut members = Vec::new();
        for node in 0..nodes {
            let macaroon = "data/chain/bitcoin/regtest/admin.macaroon";
            let macaroon = ground.node_directory(node).join(macaroon);
            let [_, rest_port, _] = ground.node_ports(node);
            let rest = Rest::new(rest_port, macaroon);
            let key = retry("a node to sync to the chain", || async {
                let info = rest.get("/v1/getinfo").await?;
                let synced = info.get("synced_to_chain") == Some(&Value::Bool(true));
                Ok(synced.then(|| text(&info, "identity_pubkey").to_owned()))
            });
            members.push(Member { key: key.await?, rest });
        }
        Ok(Self { ground: Mutex::new(ground), members, opened: Vec::new() })
    }

    /// Calls `action` with exclusive access to the processes.
    pub fn ground<T>(&self, action: impl FnOnce(&mut LndProcesses) -> T) -> T {
        action(&mut self.ground.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn member(&self, number: usize) -> Result<&Member> {
        self.members.get(number).ok_or_else(|| Failed(format!("there is no node {number}")))
    }

    /// Mines blocks, and waits until all nodes have synced them.
    ///
    /// # Errors
    /// btcd fails, or a node does not sync in time.
    pub async fn mine(&self, blocks: u32) -> Result<()> {
        let height_text = self.ground(|ground| {
            ground.chain(&["generate", &blocks.to_string()])?;
            ground.chain(&["getblockcount"])
        });
        let height: u64 = height_text?.parse().map_err(failed)?;
        retry("nodes to sync the new blocks", || async {
            for member in &self.members {
                let info = member.rest.get("/v1/getinfo").await?;
                let synced = info.get("synced_to_chain") == Some(&Value::Bool(true));
                if number(&info, "block_height") < height || !synced {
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
        retry("a node to dial", || async { rest.post("/v1/peers", &request).await.map(Some) })
            .await?;
        retry("a peer to connect", || async {
            let peers = rest.get("/v1/peers").await?;
            Ok(list(&peers, "peers").any(|peer| text(peer, "pub_key") == key).then_some(()))
        })
        .await
    }

    /// Opens channels, sets their policies, and waits until every node knows all of them.
    ///
    /// # Errors
    /// A node refuses a step, or the step times out.
    pub async fn open(&mut self, channels: &[NewChannel]) -> Result<Vec<Opened>> {
        let is_private = false;
        let points = self.fund(channels, is_private).await?;
        let ids = self.wait_until_active(&points).await?;
        let opened = channels
            .iter()
            .zip(points)
            .filter_map(|(new, point)| Some(Opened { id: *ids.get(&point)?, point, new: *new }));
        self.opened = opened.collect();

        // lnd ignores a policy for a channel that is active but not in its graph yet. So wait for
        // the announcements, but only briefly, because `announce_policies` retries anyway.
        drop(tokio::time::timeout(REANNOUNCE_AFTER, self.wait_for_announcements()).await);
        self.announce_policies().await?;
        Ok(self.opened.clone())
    }

    /// Opens channels that are not announced, and keep lnd's default policies.
    pub async fn open_private(&self, channels: &[NewChannel]) -> Result<()> {
        let is_private = true;
        let points = self.fund(channels, is_private).await?;
        self.wait_until_active(&points).await.map(drop)
    }

    /// Opens the channels and mines blocks to confirm them. Returns their funding outpoints.
    async fn fund(&self, channels: &[NewChannel], is_private: bool) -> Result<Vec<String>> {
        self.pay_openers(channels).await?;
        let opening = channels.iter().map(|new| self.open_one(new, is_private));
        let points = stream::iter(opening).buffered(CONCURRENT_OPENS).try_collect().await?;
        self.mine(ANNOUNCEMENT_DEPTH).await?;
        Ok(points)
    }

    /// Sends each opener one coin for each of its channels. The first node has all block rewards.
    async fn pay_openers(&self, channels: &[NewChannel]) -> Result<()> {
        let first = &self.member(0)?.rest;
        retry("coins", || async {
            let wallet = first.get("/v1/balance/blockchain").await?;
            Ok((number(&wallet, "confirmed_balance") > 0).then_some(()))
        })
        .await?;
        let coin = |new: &NewChannel| {
            let [opener, _] = new.opener();
            (opener, new.capacity_sat.saturating_add(FUNDING_MARGIN_SAT))
        };
        self.send_coins(channels.iter().map(coin).collect()).await
    }

    /// Pays each of these nodes an amount in sat from the first node's wallet, and mines a block.
    async fn send_coins(&self, to: Vec<(usize, u64)>) -> Result<()> {
        let first = &self.member(0)?.rest;
        let mut coins = Map::new();
        for (node, sat) in to {
            let address = self.member(node)?.rest.get("/v1/newaddress").await?;
            coins.insert(text(&address, "address").to_owned(), json!(sat));
        }
        let request = json!({ "AddrToAmount": coins, "sat_per_vbyte": 2 });
        first.post("/v1/transactions/many", &request).await?;
        self.mine(1).await
    }

    /// Connects the opener to its peer and opens the channel. Returns the funding outpoint.
    async fn open_one(&self, new: &NewChannel, is_private: bool) -> Result<String> {
        let [from, to] = new.opener();
        let from = &self.member(from)?.rest;
        let other = self.member(to)?;
        let host = format!("127.0.0.1:{}", self.ground(|ground| ground.node_ports(to)[2]));
        let peer = json!({ "addr": { "pubkey": other.key, "host": host } });
        let pushed_sat = new.owned_sat().into_iter().min().unwrap_or_default();

        let request = json!({
            "node_pubkey_string": other.key,
            "local_funding_amount": new.capacity_sat,
            "push_sat": pushed_sat,
            "private": is_private,
            // lnd spends its largest coin first, so a small channel may take the coin meant for a
            // large one, which then needs the unconfirmed change.
            "spend_unconfirmed": true,
            "sat_per_vbyte": 2,
        });

        retry("a peer to accept a channel", || async {
            // Connect on every attempt, since lnd does not restore a connection that has no
            // channel. The request fails harmlessly if they are connected.
            drop(from.post("/v1/peers", &peer).await);
            let opened = from.post("/v1/channels", &request).await?;
            Ok(Some(funding_outpoint(&opened)?))
        })
        .await
    }

    /// Waits until both ends can use each channel; returns their short ids.
    async fn wait_until_active(&self, points: &[String]) -> Result<BTreeMap<String, u64>> {
        retry("all channels to become active", || async {
            // For each funding outpoint: the short id, and the number of ends that list it as
            // active.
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
            retry("the channels to be announced", || async {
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

    /// Announces every policy, and waits until all nodes know them. An update that has not reached
    /// every node is repeated with another CLTV delta, because an identical update would be
    /// ignored.
    async fn announce_policies(&self) -> Result<()> {
        let mut pending = self.unpropagated().await?;
        let deadline = Instant::now() + STEP_TIMEOUT;
        for extra_cltv in (0..2).cycle() {
            let announced =
                pending.iter().map(|(opened, end)| self.announce_policy(opened, *end, extra_cltv));
            let refused = join_all(announced).await.into_iter().find_map(Result::err);

            let retry_at = Instant::now() + REANNOUNCE_AFTER;
            while !pending.is_empty() && Instant::now() < retry_at {
                tokio::time::sleep(RETRY_INTERVAL).await;
                pending = self.unpropagated().await?;
            }

            if pending.is_empty() {
                break;
            }
            if Instant::now() > deadline {
                let count = pending.len();
                let reason = refused.map(|error| error.0).unwrap_or_default();
                return Err(Failed(format!(
                    "{count} fee updates have not reached every node {reason}"
                )));
            }
        }
        Ok(())
    }

    async fn announce_policy(&self, opened: &Opened, end: usize, extra_cltv: u16) -> Result<()> {
        let (Some(number), Some(policy)) = (opened.new.ends.get(end), opened.new.policies.get(end))
        else {
            return Ok(());
        };
        let (txid, output) = opened.point.split_once(':').unwrap_or_default();
        let output = output.parse::<u32>().unwrap_or(0);
        let request = json!({
            "chan_point": { "funding_txid_str": txid, "output_index": output },
            "base_fee_msat": policy.base_msat,
            "fee_rate_ppm": policy.ppm,
            "time_lock_delta": policy.cltv.max(MIN_CLTV_DELTA).saturating_add(extra_cltv),
        });
        self.member(*number)?.rest.post("/v1/chanpolicy", &request).await.map(drop)
    }

    /// The channel ends whose fees some node does not know yet, each as a channel and an index into
    /// its `ends`.
    async fn unpropagated(&self) -> Result<Vec<(&Opened, usize)>> {
        let mut unpropagated = BTreeSet::new();
        for member in &self.members {
            let graph = member.rest.get("/v1/graph").await?;
            let edges: BTreeMap<u64, &Value> =
                list(&graph, "edges").map(|edge| (number(edge, "channel_id"), edge)).collect();
            for (index, opened) in self.opened.iter().enumerate() {
                let ends = opened.new.ends.into_iter().zip(opened.new.policies).enumerate();
                for (end, (node, policy)) in ends {
                    let announced = edges.get(&opened.id).and_then(|edge| {
                        let first = text(edge, "node1_pub") == self.members.get(node)?.key;
                        edge.get(if first { "node1_policy" } else { "node2_policy" })
                    });
                    let has_fees = |announced: &&Value| {
                        number(announced, "fee_base_msat") == u64::from(policy.base_msat)
                            && number(announced, "fee_rate_milli_msat") == u64::from(policy.ppm)
                    };
                    let announced = announced.filter(|announced| announced.is_object());
                    if announced.filter(has_fees).is_none() {
                        unpropagated.insert((index, end));
                    }
                }
            }
        }

        let with_channel = |(index, end)| Some((self.opened.get(index)?, end));
        Ok(unpropagated.into_iter().filter_map(with_channel).collect())
    }
}

/// The funding outpoint in a response to an open request, as `txid:output`.
fn funding_outpoint(opened: &Value) -> Result<String> {
    let mut bytes = BASE64.decode(text(opened, "funding_txid_bytes")).map_err(failed)?;
    // Transaction ids are displayed in reverse byte order.
    bytes.reverse();
    let txid = hex::encode(bytes);
    if txid.is_empty() {
        Err(Failed("a channel has no funding transaction".into()))
    } else {
        Ok(format!("{txid}:{}", number(opened, "output_index")))
    }
}

/// Retries until `attempt` returns a value, or [`STEP_TIMEOUT`] has passed.
pub(crate) async fn retry<T, F: Future<Output = Result<Option<T>>>>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> Result<T> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        let answer = attempt().await;
        if let Ok(Some(found)) = answer {
            return Ok(found);
        }
        if Instant::now() > deadline {
            let reason = answer.err().map(|error| format!(": {error}")).unwrap_or_default();
            return Err(Failed(format!("waited {} s for {what}{reason}", STEP_TIMEOUT.as_secs())));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
