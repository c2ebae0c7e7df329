//! A whole network on this machine: one chain, one process a node, channels opened for real.
//!
//! No balance is ever set but by opening a channel: what an end owns at the start was pushed to it
//! when the channel was funded.

use crate::ldk::wire::{FUNDING_FEE_SAT, TreasuryOutput};
use crate::ldk::{CallError, Chain, LdkNode, NodePlace, Process, Program};
use debal_types::{ChannelId, NodeKey};
use futures::stream::{self, StreamExt, TryStreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

/// Time a process has to answer for the first time, and a network to agree on something.
const LIMIT: Duration = Duration::from_secs(120);
/// Pause between two looks.
const PAUSE: Duration = Duration::from_millis(25);
/// Channels being opened at one time; LDK takes four from one peer before a block has come.
const AT_ONCE: usize = 8;
/// Channels that wait for the same block.
const BATCH: usize = 64;
/// Confirmations after which a channel is announced to everybody (BOLT 7).
const ANNOUNCED_AFTER: u32 = 6;

/// Why a network did not come up.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// A process could not be started, or ended.
    #[error("{0}")]
    Process(String),
    /// A process refused or did not answer.
    #[error("node {0}: {1}")]
    Node(usize, CallError),
    /// The chain refused or did not answer.
    #[error("request to the chain failed: {0}")]
    Chain(#[from] CallError),
    /// Something did not happen in time.
    #[error("timed out after two minutes: {0}")]
    Late(String),
}

/// What one end asks for payments that leave it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fee {
    /// Fixed part.
    pub base_msat: u32,
    /// Millionths of the amount.
    pub ppm: u32,
    /// Blocks between the two HTLCs; LDK takes 48 at least.
    pub cltv: u16,
}

/// A channel to open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewChannel {
    /// Its ends, by the numbers of their nodes.
    pub ends: [usize; 2],
    /// Capacity.
    pub capacity_sat: u64,
    /// What the first end owns from the start.
    pub first_msat: u64,
    /// What each end asks.
    pub fees: [Fee; 2],
}

impl NewChannel {
    /// What each end owns from the start.
    #[must_use]
    pub const fn owned_msat(&self) -> [u64; 2] {
        let capacity = self.capacity_sat.saturating_mul(1_000);
        [self.first_msat, capacity.saturating_sub(self.first_msat)]
    }

    /// The richer end opens the channel: it pays the commitment's fee if the channel is closed.
    const fn opener(&self) -> usize {
        let [first, second] = self.owned_msat();
        if first >= second { 0 } else { 1 }
    }
}

/// One node of a network.
#[derive(Debug)]
pub struct Member {
    /// Where it lives.
    pub place: NodePlace,
    /// How it is asked.
    pub node: LdkNode,
    /// Its key.
    pub key: NodeKey,
    pub(crate) process: Process,
    /// Killed by us and not started again.
    down: bool,
    /// It may have counted fees twice that it earned: see [`crate::ldk::wire::LedgerFields`].
    pub(crate) restarted: bool,
}

/// A chain and its nodes. Dropping it ends them all.
#[derive(Debug)]
pub struct LdkNetwork {
    program: Program,
    /// The chain.
    pub chain: Chain,
    _chain_process: Process,
    /// The nodes, by their numbers.
    pub members: Vec<Member>,
    pub(crate) opened: Vec<(ChannelId, String, NewChannel)>,
    pub(crate) chain_fees_sat: u64,
}

impl LdkNetwork {
    /// Starts a chain and a node for each alias, in new directories under `directory`.
    ///
    /// # Errors
    /// [`NetworkError`] with the process that did not start.
    pub async fn start(
        program: Program,
        directory: &Path,
        aliases: &[String],
    ) -> Result<Self, NetworkError> {
        let failed = |error: std::io::Error| NetworkError::Process(error.to_string());
        std::fs::create_dir_all(directory).map_err(failed)?;
        // Others are told of files in it, and may stand elsewhere.
        let directory = directory.canonicalize().map_err(failed)?;
        let ports = crate::ports::reserve_many(aliases.len().saturating_mul(2).saturating_add(1))
            .map_err(failed)?;
        let mut ports = ports.into_iter().map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let mut port = || ports.next().ok_or_else(|| failed(std::io::Error::other("no free port")));
        let (chain_at, chain_home) = (port()?, directory.join("chain"));
        let chain_process = program.chain(&chain_home, chain_at).map_err(failed)?;
        let chain_token = chain_home.join(crate::ldk::TOKEN_NAME);
        let chain = Chain::new(chain_at, &chain_token).map_err(NetworkError::Process)?;
        until("the chain is not responding", || async { Ok(chain.tip().await.is_ok()) }).await?;
        let mut started = Vec::new();
        for (number, alias) in aliases.iter().enumerate() {
            let place = NodePlace {
                directory: directory.join(format!("ldk-{number:02}")),
                alias: alias.clone(),
                peers_at: port()?,
                control: port()?,
                chain: chain_at,
                chain_token: chain_token.clone(),
                // The chain is gone after a power cut anyway.
                flush: false,
            };
            let process = program.node(&place).map_err(failed)?;
            let node = LdkNode::new(place.control, &place.token());
            let node = node.map_err(|error| NetworkError::Process(error.to_string()))?;
            started.push((place, node, process));
        }
        let mut members = Vec::new();
        for (place, node, process) in started {
            let key = answers(&node, &place, &process).await?;
            members.push(Member { place, node, key, process, down: false, restarted: false });
        }
        let (opened, chain_fees_sat) = (Vec::new(), 0);
        Ok(Self { program, chain, _chain_process: chain_process, members, opened, chain_fees_sat })
    }

    /// Process numbers of the nodes.
    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.members.iter().map(|member| member.process.id())
    }

    /// Makes blocks and waits until all nodes know them.
    ///
    /// # Errors
    /// [`NetworkError`].
    pub async fn mine(&self, blocks: u32) -> Result<u32, NetworkError> {
        let height = self.chain.mine(blocks).await?;
        until("nodes are not synced to the chain", || async {
            for (number, member) in self.members.iter().enumerate() {
                let about = member.node.about().await;
                if about.map_err(|error| NetworkError::Node(number, error))?.height.0 < height {
                    return Ok(false);
                }
            }
            Ok(true)
        })
        .await?;
        Ok(height)
    }

    /// Opens channels, sets their public fees, and waits until every node has heard of them all.
    /// Returns the ids they have on the chain.
    ///
    /// # Errors
    /// [`NetworkError`] names the node that refused.
    pub async fn open(&mut self, channels: &[NewChannel]) -> Result<Vec<ChannelId>, NetworkError> {
        self.pay_openers(channels).await?;
        self.connect(channels).await?;
        let mut funding = Vec::new();
        for batch in channels.chunks(BATCH) {
            let opened: Vec<(String, u64)> =
                stream::iter(batch.iter().map(|new| self.open_one(new)))
                    .buffered(AT_ONCE)
                    .try_collect()
                    .await?;
            self.mine(1).await?;
            funding.extend(opened);
        }
        let mut ids = Vec::new();
        for (new, (funding, fee_sat)) in channels.iter().zip(funding) {
            let id = self.usable(new, &funding).await?;
            self.chain_fees_sat = self.chain_fees_sat.saturating_add(fee_sat);
            self.opened.push((id, funding, *new));
            ids.push(id);
        }
        self.mine(ANNOUNCED_AFTER).await?;
        // A fee that arrives before its channel is announced is lost (BOLT 7).
        self.heard("channel", |_| None).await?;
        for (new, id) in channels.iter().zip(&ids) {
            self.set_fees(new, *id).await?;
        }
        self.heard("channel's fees", |Fee { base_msat, ppm, .. }| Some((base_msat, ppm))).await?;
        Ok(ids)
    }

    /// Gives every opener one coin for each of its channels.
    async fn pay_openers(&mut self, channels: &[NewChannel]) -> Result<(), NetworkError> {
        let mut scripts = Vec::new();
        for (number, member) in self.members.iter().enumerate() {
            let about = member.node.about().await;
            scripts.push(about.map_err(|error| NetworkError::Node(number, error))?.wallet_script);
        }
        let coin = |new: &NewChannel| {
            let opener = new.ends.get(new.opener())?;
            let sat = new.capacity_sat.saturating_add(FUNDING_FEE_SAT);
            Some(TreasuryOutput { script: scripts.get(*opener)?.clone(), sat })
        };
        let fee = self.chain.fund(channels.iter().filter_map(coin).collect()).await?;
        self.chain_fees_sat = self.chain_fees_sat.saturating_add(fee);
        self.mine(1).await.map(drop)
    }

    async fn connect(&self, channels: &[NewChannel]) -> Result<(), NetworkError> {
        let pairs: BTreeSet<[usize; 2]> = channels.iter().map(|new| new.ends).collect();
        let dial = |[from, to]: [usize; 2]| async move {
            let (from_node, to) = (self.member(from)?, self.member(to)?);
            let connected = from_node.node.connect(to.key, to.place.peers_at).await;
            connected.map_err(|error| NetworkError::Node(from, error))
        };
        stream::iter(pairs.into_iter().map(dial)).buffer_unordered(AT_ONCE).try_collect().await
    }

    async fn open_one(&self, new: &NewChannel) -> Result<(String, u64), NetworkError> {
        let [first, second] = new.ends;
        let ends = if new.opener() == 0 { [first, second] } else { [second, first] };
        let [from, to] = ends;
        let peer_msat = new.owned_msat().into_iter().min().unwrap_or_default();
        let peer = self.member(to)?.key;
        let opened = self.member(from)?.node.open(peer, new.capacity_sat, peer_msat).await;
        let opened = opened.map_err(|error| NetworkError::Node(from, error))?;
        Ok((opened.funding, opened.chain_fee_sat))
    }

    /// Waits until both ends can use a channel.
    async fn usable(&self, new: &NewChannel, funding: &str) -> Result<ChannelId, NetworkError> {
        let mut ids = BTreeMap::new();
        for end in new.ends {
            let member = self.member(end)?;
            let deadline = Instant::now() + LIMIT;
            loop {
                let list = member.node.list().await;
                let list = list.map_err(|error| NetworkError::Node(end, error))?;
                let found = list.iter().find(|known| known.funding == funding && known.usable);
                if let Some(found) = found {
                    ids.insert(found.channel, end);
                    break;
                }
                if Instant::now() > deadline {
                    let text = format!("node {end} cannot use the channel of {funding}");
                    return Err(NetworkError::Late(text));
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
        match ids.first_key_value() {
            Some((id, _)) if ids.len() == 1 => Ok(*id),
            _ => Err(NetworkError::Process(format!("two ids for the channel of {funding}"))),
        }
    }

    async fn set_fees(&self, new: &NewChannel, id: ChannelId) -> Result<(), NetworkError> {
        for (end, Fee { base_msat, ppm, cltv }) in new.ends.into_iter().zip(new.fees) {
            let set = self.member(end)?.node.set_policy(id, (base_msat, ppm), cltv).await;
            set.map_err(|error| NetworkError::Node(end, error))?;
        }
        Ok(())
    }

    /// Waits until every node knows every channel, and the fees if there are any to know.
    async fn heard(
        &self,
        what: &str,
        fees: fn(Fee) -> Option<(u32, u32)>,
    ) -> Result<(), NetworkError> {
        let mut wanted = BTreeSet::new();
        for (id, _, new) in &self.opened {
            for (end, fee) in new.ends.into_iter().zip(new.fees) {
                wanted.insert((*id, self.member(end)?.key, fees(fee)));
            }
        }
        let any = fees(Fee::default()).is_none();
        until(&format!("gossip is incomplete: not all nodes know every {what}"), || async {
            for (number, member) in self.members.iter().enumerate() {
                let known = member.node.network().await;
                let known = known.map_err(|error| NetworkError::Node(number, error))?.channels;
                let told: BTreeSet<_> = known
                    .iter()
                    .flat_map(|channel| {
                        let ends = channel.ends.into_iter().zip(channel.fees);
                        ends.map(|(end, fee)| (channel.channel, end, if any { None } else { fee }))
                    })
                    .collect();
                if !wanted.is_subset(&told) {
                    return Ok(false);
                }
            }
            Ok(true)
        })
        .await
    }

    /// Kills a node and starts it again; returns once it answers and its channels can be used.
    ///
    /// # Errors
    /// [`NetworkError`].
    pub async fn restart(&mut self, number: usize) -> Result<(), NetworkError> {
        self.kill(number)?;
        self.begin_again(number)?;
        self.ready(number).await
    }

    /// Kills a node and leaves it so.
    ///
    /// # Errors
    /// There is no such node.
    pub fn kill(&mut self, number: usize) -> Result<(), NetworkError> {
        let member = self.member_mut(number)?;
        member.down = true;
        member.process.kill();
        Ok(())
    }

    /// Starts a killed node again and does not wait for it.
    ///
    /// # Errors
    /// The program or its directory cannot be used.
    pub fn begin_again(&mut self, number: usize) -> Result<(), NetworkError> {
        let program = self.program.clone();
        let member = self.member_mut(number)?;
        let started = program.node(&member.place);
        member.process = started.map_err(|error| NetworkError::Process(error.to_string()))?;
        (member.down, member.restarted) = (false, true);
        Ok(())
    }

    /// Waits until a node answers and can use its channels.
    ///
    /// # Errors
    /// [`NetworkError`].
    pub async fn ready(&self, number: usize) -> Result<(), NetworkError> {
        let member = self.member(number)?;
        answers(&member.node, &member.place, &member.process).await?;
        until("a restarted node's channels are not usable", || async {
            self.check_alive()?;
            let list = member.node.list().await;
            let list = list.map_err(|error| NetworkError::Node(number, error))?;
            Ok(list.iter().all(|channel| channel.usable))
        })
        .await
    }

    /// Names the first process that ended by itself.
    ///
    /// # Errors
    /// How it ended, and where its log is.
    pub fn check_alive(&self) -> Result<(), NetworkError> {
        for member in self.members.iter().filter(|member| !member.down) {
            if let Some(how) = member.process.exited() {
                return Err(ended(&member.place, &how));
            }
        }
        Ok(())
    }

    pub(crate) fn member(&self, number: usize) -> Result<&Member, NetworkError> {
        let missing = || NetworkError::Process(format!("there is no node {number}"));
        self.members.get(number).ok_or_else(missing)
    }

    fn member_mut(&mut self, number: usize) -> Result<&mut Member, NetworkError> {
        let missing = || NetworkError::Process(format!("there is no node {number}"));
        self.members.get_mut(number).ok_or_else(missing)
    }
}

async fn answers(
    node: &LdkNode,
    place: &NodePlace,
    process: &Process,
) -> Result<NodeKey, NetworkError> {
    let deadline = Instant::now() + LIMIT;
    loop {
        match node.about().await {
            Ok(about) => return Ok(about.key),
            Err(error) if Instant::now() > deadline => {
                return Err(NetworkError::Late(format!("{}: {error}", place.alias)));
            }
            Err(_) => {}
        }
        if let Some(how) = process.exited() {
            return Err(ended(place, &how));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn ended(place: &NodePlace, how: &str) -> NetworkError {
    let log = place.directory.join("log");
    let text = std::fs::read(&log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let last = text.lines().last().unwrap_or("its log is empty");
    NetworkError::Process(format!("node {} exited ({how}): {last}", place.alias))
}

/// Asks again and again until the answer is yes.
async fn until<F: Future<Output = Result<bool, NetworkError>>>(
    otherwise: &str,
    mut reached: impl FnMut() -> F,
) -> Result<(), NetworkError> {
    let deadline = Instant::now() + LIMIT;
    while !reached().await? {
        if Instant::now() > deadline {
            return Err(NetworkError::Late(otherwise.to_owned()));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
