//! Version 1: connects to the Lightning node, and checks it against the genesis file.
//!
//! An agent whose node does not answer waits for it: without the node it could neither claim nor
//! give back, and nothing may begin before that.

use crate::config::{ConfigError, Founding, LightningConfig, NodeAccess};
use crate::node::NodeClient;
use crate::task;
use crate::v1::driver::DriverHandle;
use crate::v1::genesis::kept_binding;
use crate::v1::legs::{Carrier, Members, learn};
use debal_htlc::{Error, HtlcNode, LightningKey, LightningNode, Occupied};
use debal_protocol::htlc::{HtlcCaps, HtlcRequest, Settlement};
use debal_protocol::node::NodeProof;
use debal_protocol::{Digest, Msat, NodeId};
use debal_swap::Hashes;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinHandle};

pub use crate::node::vacate as leave;

/// Blocks that a claim on the chain may take, taken off the time to come back.
const CLAIM_BLOCKS: u32 = 6;
/// Pause before a node that does not answer is asked again.
const AGAIN_AFTER: Duration = Duration::from_secs(2);
/// How often the log says that it is still being waited for.
const SAY_EVERY: u32 = 30;

/// A node that moves money for this member.
pub struct Attached {
    /// The node.
    pub node: Arc<dyn HtlcNode>,
    /// Its key.
    pub key: LightningKey,
    /// The members behind its peers.
    pub members: Members,
    /// Ends if another agent takes the node over, with what is known of that one.
    pub replaced: JoinHandle<String>,
}

impl Attached {
    /// What others in this agent use of it.
    #[must_use]
    pub fn shared(&self) -> (Arc<dyn HtlcNode>, Members) {
        (Arc::clone(&self.node), self.members.clone())
    }
}

/// Readies a client; it dials when it is asked something.
///
/// # Errors
/// [`Error::Refused`] with what is wrong in the configuration.
pub async fn connect(access: &NodeAccess) -> Result<Arc<dyn HtlcNode>, Error> {
    NodeClient::new(access.clone()).signer()
}

/// How this member settles, and the node that does it, if it may.
///
/// # Errors
/// [`ConfigError`] if the node is not the one of the founding file, or cannot be used.
pub async fn attach(
    config: Option<&LightningConfig>,
    founding: &Founding,
    member: NodeId,
) -> Result<(Settlement, Option<Attached>), ConfigError> {
    let settles = config.filter(|config| config.settle);
    let Some(timelocks) = founding.timelocks else {
        if settles.is_some() {
            tracing::warn!(
                "lightning.settle has no effect: this network settles on the embedded ledger"
            );
        }
        return Ok((Settlement::Ledger, None));
    };
    let Some(config) = settles else {
        tracing::info!(
            "cycles are disabled: this network settles over Lightning, but lightning.settle is \
             false"
        );
        return Ok((Settlement::Htlc { timelocks, caps: HtlcCaps::default() }, None));
    };
    let wrong = |error: Error| ConfigError::Invalid(format!("lightning: {error}"));
    let node = connect(&config.node).await.map_err(wrong)?;
    let (info, capacity) = reached(&*node).await.map_err(wrong)?;
    let bound = founding.lightning.iter().find(|(node, _)| *node == member).map(|(_, key)| *key);
    if let Some(bound) = bound.filter(|bound| *bound != info.key) {
        return Err(ConfigError::Invalid(format!(
            "lightning: connected to node {}, but the genesis file binds this member to {bound}",
            info.key
        )));
    }
    let replaced = alone(&*node, member, info.key).await?;
    let members: Members = founding.lightning.iter().copied().collect();
    members.insert(member, info.key);
    let exposure_msat = config.caps.exposure_msat.min(share(capacity, config.exposure_share_ppm));
    let gives_back_before = info.gives_back_before.saturating_add(CLAIM_BLOCKS);
    let caps = HtlcCaps { exposure_msat, gives_back_before, ..config.caps };
    tracing::info!(
        node = %info.key, alias = info.alias, implementation = info.implementation,
        chain = info.chain, exposure_sat = exposure_msat.0 / 1_000,
        "cycles settle over this Lightning node"
    );
    Ok((
        Settlement::Htlc { timelocks, caps },
        Some(Attached { node, key: info.key, members, replaced }),
    ))
}

/// What a member shows the others if the founding file does not say whose Lightning node it uses:
/// the binding that `debal member` has kept. Without it nobody plans with its channels.
#[must_use]
pub fn proof(
    directory: &Path,
    founding: &Founding,
    member: NodeId,
    attached: Option<&Attached>,
) -> Option<NodeProof> {
    let key = attached?.key;
    if founding.lightning.contains(&(member, key)) {
        return None;
    }
    let kept = kept_binding(directory).and_then(|kept| {
        let kept = kept.ok_or("no proof has been created")?;
        kept.verify(&member, &founding.network).map_err(|error| error.to_string())?;
        let same = kept.key == key;
        same.then_some(kept).ok_or_else(|| "the proof is for another Lightning node".to_owned())
    });
    let bytes = kept.and_then(|kept| serde_json::to_vec(&kept).map_err(|e| e.to_string()));
    let proof = bytes.and_then(|bytes| NodeProof::try_from(bytes).map_err(|e| e.to_string()));
    let warn = |error: &String| {
        tracing::warn!(
            %error,
            "other members will ignore this node's channels until it proves that it belongs to \
             this member; run `debal member --htlc --config FILE`"
        );
    };
    proof.inspect_err(warn).ok()
}

/// Makes this agent the node's only one: two would hold, pay and claim past each other.
async fn alone(
    node: &dyn HtlcNode,
    member: NodeId,
    key: LightningKey,
) -> Result<JoinHandle<String>, ConfigError> {
    loop {
        match node.occupy(&member.short()).await {
            Ok(Occupied::Ours(replaced)) => return Ok(task::spawn(replaced)),
            Ok(Occupied::Taken(other)) => {
                return Err(ConfigError::Invalid(format!(
                    "another DEBAL agent ({other}) is using the Lightning node {}; only one is \
                     allowed, so stop it first",
                    key.short()
                )));
            }
            Err(error) if error.is_passing() => {
                tracing::warn!(%error, "waiting for the Lightning node");
                tokio::time::sleep(AGAIN_AFTER).await;
            }
            Err(error) => return Err(ConfigError::Invalid(format!("lightning: {error}"))),
        }
    }
}

/// Starts what works between the core and its node; it ends with the driver.
#[must_use]
pub fn attend(
    attached: Option<(Attached, mpsc::UnboundedReceiver<HtlcRequest>)>,
    driver: &DriverHandle,
    network: Digest,
    stop: &watch::Sender<bool>,
) -> Vec<JoinHandle<()>> {
    attend_beside_swaps(attached, driver, network, stop, Hashes::default())
}

pub(crate) fn attend_beside_swaps(
    attached: Option<(Attached, mpsc::UnboundedReceiver<HtlcRequest>)>,
    driver: &DriverHandle,
    network: Digest,
    stop: &watch::Sender<bool>,
    swaps: Hashes,
) -> Vec<JoinHandle<()>> {
    let Some((attached, asked)) = attached else { return Vec::new() };
    let Attached { node, members, replaced, .. } = attached;
    // What is open is finished while the agent stops: only the driver's end ends this.
    task::spawn(Carrier::beside_swaps(node, members.clone(), driver.clone(), swaps).run(asked));
    vec![
        task::spawn(learn(members, driver.clone(), network)),
        task::spawn(crate::v1::legs::expiry::watch(driver.clone())),
        task::spawn(give_way(replaced, stop.clone())),
    ]
}

/// Two agents beside one node would pay and claim past each other: the one that was away gives way.
async fn give_way(replaced: JoinHandle<String>, stop: watch::Sender<bool>) {
    // With this task the mark ends too.
    let _kept = AbortOnDrop(replaced.abort_handle());
    let Ok(other) = replaced.await else { return };
    tracing::error!(other, "another agent has taken over the Lightning node; stopping");
    stop.send_replace(true);
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Waits until the node answers: who it is, and what its channels hold.
async fn reached(node: &dyn HtlcNode) -> Result<(LightningNode, Msat), Error> {
    let mut tries = 0_u32;
    loop {
        let answer = match node.info().await {
            Ok(info) => node.channels().await.map(|read| (info, read)),
            Err(error) => Err(error),
        };
        match answer {
            Ok((info, read)) => {
                let capacities = read.channels.iter().map(|channel| channel.capacity_msat);
                return Ok((info, capacities.fold(Msat::ZERO, Msat::plus_capped)));
            }
            Err(error) if error.is_passing() => {
                if tries.is_multiple_of(SAY_EVERY) {
                    tracing::warn!(%error, "waiting for the Lightning node");
                }
                tries = tries.saturating_add(1);
                tokio::time::sleep(AGAIN_AFTER).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// A share of an amount, rounded down.
fn share(amount: Msat, ppm: u32) -> Msat {
    let product = u128::from(amount.0).saturating_mul(u128::from(ppm));
    Msat(u64::try_from(product / 1_000_000).unwrap_or(u64::MAX)).min(amount)
}
