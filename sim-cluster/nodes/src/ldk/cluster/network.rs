//! Launches a test network on this machine, with one chain process and one process for each node.
//!
//! Channels are really funded on that chain. An initial balance is set only by pushing it to the
//! peer when the channel is opened.

use super::{Chain, NodeSettings, Process, Program};
use debal_lightning::ldk::wire::{FUNDING_FEE_SAT, TreasuryOutput};
use debal_lightning::ldk::{CallError, LdkNode};
use debal_types::{ChannelId, NodeKey};
use futures::stream::{self, StreamExt, TryStreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

/// The timeout for a process to start, and for the network to reach a state.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The number of concurrent calls that connect or open. LDK accepts four unconfirmed channels from
/// one peer.
const MAX_CONCURRENT_CALLS: usize = 8;
/// The number of channels that are confirmed in one block.
const CHANNELS_PER_BLOCK: usize = 64;
/// Confirmations after which a channel is announced to everybody (BOLT 7).
const ANNOUNCED_AFTER: u32 = 6;

/// The reason why an operation on the network failed.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// A process could not be started, or ended.
    #[error("{0}")]
    Process(String),
    /// A process refused or did not respond.
    #[error("node {0}: {1}")]
    Node(usize, CallError),
    /// The chain refused or did not respond.
    #[error("request to the chain failed: {0}")]
    Chain(#[from] CallError),
    /// The network did not reach a state in time.
    #[error("timed out after two minutes: {0}")]
    Late(String),
}

/// The forwarding policy of one end of a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fee {
    /// The base fee.
    pub base_msat: u32,
    /// The proportional fee, in parts per million.
    pub ppm: u32,
    /// The CLTV delta; LDK requires at least 48.
    pub cltv: u16,
}

/// A channel to open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewChannel {
    /// The numbers of the two nodes.
    pub ends: [usize; 2],
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// The initial balance of the first end.
    pub first_msat: u64,
    /// The policy of each end.
    pub fees: [Fee; 2],
}

impl NewChannel {
    /// The initial balance of each end.
    pub const fn owned_msat(&self) -> [u64; 2] {
        let capacity = self.capacity_sat.saturating_mul(1_000);
        [self.first_msat, capacity.saturating_sub(self.first_msat)]
    }

    /// The index of the end that opens the channel. That is the richer one, because the opener pays
    /// the commitment fee.
    const fn opener(&self) -> usize {
        let [first, second] = self.owned_msat();
        if first >= second { 0 } else { 1 }
    }
}

/// A channel that [`LdkNetwork::open`] has opened.
#[derive(Debug)]
pub(crate) struct OpenedChannel {
    pub(crate) id: ChannelId,
    /// The funding output, as `txid:index`.
    pub(crate) funding: String,
    pub(crate) request: NewChannel,
}

/// One node of a network.
#[derive(Debug)]
pub struct Member {
    /// The node's directory and addresses.
    pub place: NodeSettings,
    /// The node's client.
    pub node: LdkNode,
    /// The node's public key.
    pub key: NodeKey,
    pub(crate) process: Process,
    /// Whether we have killed the node, and not started it again.
    down: bool,
    /// Whether the node was restarted, after which its ledger may count an earned fee twice.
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
    pub(crate) opened: Vec<OpenedChannel>,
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
        // Paths in it are passed to processes with other working directories.
        let directory = directory.canonicalize().map_err(failed)?;

        // Each node has a port for peers and one for control requests, and the chain has one.
        let port_count = aliases.len().saturating_mul(2).saturating_add(1);
        let ports = debal_lightning::ports::reserve_many(port_count).map_err(failed)?;
        let mut ports = ports.into_iter().map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let mut port = || ports.next().ok_or_else(|| failed(std::io::Error::other("no free port")));

        let chain_address = port()?;
        let chain_directory = directory.join("chain");
        let chain_process = program.chain(&chain_directory, chain_address).map_err(failed)?;
        let chain_token = chain_directory.join(super::TOKEN_NAME);
        let chain = Chain::new(chain_address, &chain_token).map_err(NetworkError::Process)?;
        wait_until("the chain is not responding", || async { Ok(chain.tip().await.is_ok()) })
            .await?;

        let mut started = Vec::new();
        for (number, alias) in aliases.iter().enumerate() {
            let place = NodeSettings {
                directory: directory.join(format!("ldk-{number:02}")),
                alias: alias.clone(),
                peers_at: port()?,
                control: port()?,
                chain: chain_address,
                chain_token: chain_token.clone(),
                // The chain does not survive a power failure anyway.
                flush: false,
            };
            let process = program.node(&place).map_err(failed)?;
            let node = LdkNode::new(place.control, &place.token());
            let node = node.map_err(|error| NetworkError::Process(error.to_string()))?;
            started.push((place, node, process));
        }

        let mut members = Vec::new();
        for (place, node, process) in started {
            let key = wait_for_start(&node, &place, &process).await?;
            members.push(Member { place, node, key, process, down: false, restarted: false });
        }
        Ok(Self {
            program,
            chain,
            _chain_process: chain_process,
            members,
            opened: Vec::new(),
            chain_fees_sat: 0,
        })
    }

    /// The process ids of the nodes.
    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.members.iter().map(|member| member.process.id())
    }

    /// Mines blocks, and waits until all nodes have them.
    pub async fn mine(&self, blocks: u32) -> Result<u32, NetworkError> {
        let height = self.chain.mine(blocks).await?;
        wait_until("nodes are not synced to the chain", || async {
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

    /// Opens channels, sets their policies, and waits until gossip has reached every node. Returns
    /// their short channel ids.
    ///
    /// # Errors
    /// [`NetworkError`] names the node that refused.
    pub async fn open(&mut self, channels: &[NewChannel]) -> Result<Vec<ChannelId>, NetworkError> {
        self.fund_openers(channels).await?;
        self.connect(channels).await?;

        let mut funding = Vec::new();
        for batch in channels.chunks(CHANNELS_PER_BLOCK) {
            let opened: Vec<(String, u64)> =
                stream::iter(batch.iter().map(|new| self.open_one(new)))
                    .buffered(MAX_CONCURRENT_CALLS)
                    .try_collect()
                    .await?;
            self.mine(1).await?;
            funding.extend(opened);
        }

        let mut ids = Vec::new();
        for (new, (funding, fee_sat)) in channels.iter().zip(funding) {
            let id = self.wait_until_usable(new, &funding).await?;
            self.chain_fees_sat = self.chain_fees_sat.saturating_add(fee_sat);
            self.opened.push(OpenedChannel { id, funding, request: *new });
            ids.push(id);
        }

        self.mine(ANNOUNCED_AFTER).await?;
        // A policy that arrives before its channel's announcement is dropped (BOLT 7).
        let with_fees = false;
        self.wait_for_gossip("channel", with_fees).await?;

        for (new, id) in channels.iter().zip(&ids) {
            self.set_fees(new, *id).await?;
        }
        let with_fees = true;
        self.wait_for_gossip("channel's fees", with_fees).await?;
        Ok(ids)
    }

    /// Gives every opener one coin for each of its channels.
    async fn fund_openers(&mut self, channels: &[NewChannel]) -> Result<(), NetworkError> {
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
            let peer = self.member(to)?;
            let connected = self.member(from)?.node.connect(peer.key, peer.place.peers_at).await;
            connected.map_err(|error| NetworkError::Node(from, error))
        };
        stream::iter(pairs.into_iter().map(dial))
            .buffer_unordered(MAX_CONCURRENT_CALLS)
            .try_collect()
            .await
    }

    /// Opens one channel, and returns its funding output and the on-chain fee in sat.
    async fn open_one(&self, new: &NewChannel) -> Result<(String, u64), NetworkError> {
        let [first, second] = new.ends;
        let [from, to] = if new.opener() == 0 { [first, second] } else { [second, first] };
        let peer_msat = new.owned_msat().into_iter().min().unwrap_or_default();
        let peer = self.member(to)?.key;
        let opened = self.member(from)?.node.open(peer, new.capacity_sat, peer_msat).await;
        let opened = opened.map_err(|error| NetworkError::Node(from, error))?;
        Ok((opened.funding, opened.chain_fee_sat))
    }

    /// Waits until both ends can use a channel, and returns the short channel id on which they
    /// agree.
    async fn wait_until_usable(
        &self,
        new: &NewChannel,
        funding: &str,
    ) -> Result<ChannelId, NetworkError> {
        let mut ids = BTreeMap::new();
        for end in new.ends {
            let member = self.member(end)?;
            let deadline = Instant::now() + TIMEOUT;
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
                tokio::time::sleep(POLL_INTERVAL).await;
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

    /// Waits until every node knows every channel and, if `with_fees`, both of its policies.
    async fn wait_for_gossip(&self, what: &str, with_fees: bool) -> Result<(), NetworkError> {
        let mut wanted = BTreeSet::new();
        for OpenedChannel { id, request, .. } in &self.opened {
            for (end, fee) in request.ends.into_iter().zip(request.fees) {
                let fee = with_fees.then_some((fee.base_msat, fee.ppm));
                wanted.insert((*id, self.member(end)?.key, fee));
            }
        }

        wait_until(&format!("gossip is incomplete: not all nodes know every {what}"), || async {
            for (number, member) in self.members.iter().enumerate() {
                let known = member.node.network().await;
                let known = known.map_err(|error| NetworkError::Node(number, error))?.channels;
                // Without `with_fees`, both sets have `None` for every fee.
                let announced: BTreeSet<_> = known
                    .iter()
                    .flat_map(|channel| {
                        let ends = channel.ends.into_iter().zip(channel.fees);
                        ends.map(|(end, fee)| (channel.channel, end, fee.filter(|_| with_fees)))
                    })
                    .collect();
                if !wanted.is_subset(&announced) {
                    return Ok(false);
                }
            }
            Ok(true)
        })
        .await
    }

    /// Kills a node and starts it again; returns once it responds and its channels can be used.
    pub async fn restart(&mut self, number: usize) -> Result<(), NetworkError> {
        self.kill(number)?;
        self.start_again(number)?;
        self.ready(number).await
    }

    /// Kills a node, without restarting it.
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
    pub fn start_again(&mut self, number: usize) -> Result<(), NetworkError> {
        let program = self.program.clone();
        let member = self.member_mut(number)?;
        let started = program.node(&member.place);
        member.process = started.map_err(|error| NetworkError::Process(error.to_string()))?;
        member.down = false;
        member.restarted = true;
        Ok(())
    }

    /// Waits until a node responds and can use its channels.
    pub async fn ready(&self, number: usize) -> Result<(), NetworkError> {
        let member = self.member(number)?;
        wait_for_start(&member.node, &member.place, &member.process).await?;
        wait_until("a restarted node's channels are not usable", || async {
            self.check_alive()?;
            let list = member.node.list().await;
            let list = list.map_err(|error| NetworkError::Node(number, error))?;
            Ok(list.iter().all(|channel| channel.usable))
        })
        .await
    }

    /// Checks that no node has exited unexpectedly.
    ///
    /// # Errors
    /// The first such node, with its exit status and the last line of its log.
    pub fn check_alive(&self) -> Result<(), NetworkError> {
        for member in self.members.iter().filter(|member| !member.down) {
            if let Some(status) = member.process.exited() {
                return Err(exit_error(&member.place, &status));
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

/// Waits until a node responds, and returns its key.
async fn wait_for_start(
    node: &LdkNode,
    place: &NodeSettings,
    process: &Process,
) -> Result<NodeKey, NetworkError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match node.about().await {
            Ok(about) => return Ok(about.key),
            Err(error) if Instant::now() > deadline => {
                return Err(NetworkError::Late(format!("{}: {error}", place.alias)));
            }
            Err(_) => {}
        }
        if let Some(status) = process.exited() {
            return Err(exit_error(place, &status));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn exit_error(place: &NodeSettings, status: &str) -> NetworkError {
    let log = place.directory.join("log");
    let text = std::fs::read(&log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let last = text.lines().last().unwrap_or("its log is empty");
    NetworkError::Process(format!("node {} exited ({status}): {last}", place.alias))
}

/// Polls `reached` until it returns true. Fails with `timeout_message` after [`TIMEOUT`].
async fn wait_until<F: Future<Output = Result<bool, NetworkError>>>(
    timeout_message: &str,
    mut reached: impl FnMut() -> F,
) -> Result<(), NetworkError> {
    let deadline = Instant::now() + TIMEOUT;
    while !reached().await? {
        if Instant::now() > deadline {
            return Err(NetworkError::Late(timeout_message.to_owned()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
