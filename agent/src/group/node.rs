//! The Lightning node as a group needs it: its key, its signature, its connections.

use super::settings::Settings;
use crate::clock;
use crate::node::{NodeClient, missing_lnd_methods};
use crate::store::DataDir;
use debal_crypto::{Digest, Identity, NodeId, RealSuite, SeedFile, Suite};
use debal_group::certificate::{self, CertificateError, VerifiedCertificate};
use debal_group::{Crypto, Profile};
use debal_htlc::{Error, HtlcNode, KeyBinding, LightningKey, LightningNode, Occupied};
use debal_keeper::Mode;
use debal_settle::peers::PeerLink;
use debal_settle::permission::{GROUP_TASKS, Task, group_lnd_methods};
use futures::future::BoxFuture;
use std::path::Path;
use std::sync::Arc;

/// An error that prevents this node from participating in a group.
#[derive(Debug, thiserror::Error)]
pub(super) enum NodeError {
    #[error(transparent)]
    Node(#[from] Error),
    #[error(transparent)]
    Identity(#[from] debal_crypto::SeedFileError),
    #[error(
        "the macaroon does not allow {0}. Bake one with the command that `debal permissions \
         group` prints, set lightning.macaroon_path and restart the agent"
    )]
    Permissions(String),
    #[error(
        "another DEBAL agent ({0}) already uses this Lightning node in a group or network. Only \
         one is allowed, so stop that agent first"
    )]
    Taken(String),
}

pub(super) struct Node {
    pub(super) client: Arc<dyn HtlcNode>,
    pub(super) info: LightningNode,
    /// Absent from a node without custom messages.
    pub(super) peers: Option<Arc<dyn PeerLink>>,
}

impl Node {
    pub(super) async fn connect(node: &NodeClient) -> Result<Self, NodeError> {
        let client = node.signer()?;
        Ok(Self { info: client.info().await?, client, peers: node.peers().ok() })
    }

    /// Has the node and the identity sign each other.
    pub(super) async fn profile(&self, keys: &Keys, group: &Digest) -> Result<Profile, NodeError> {
        let identity = keys.suite.identity();
        let signed = self.client.sign(&KeyBinding::text(&identity.node(), group)).await?;
        let binding = KeyBinding::new(identity, group, self.info.key, signed.trim().to_owned());
        let own = binding.signature.parse().map_err(|it| Error::Refused(format!("{it}")))?;
        let (node, signatures) = (self.info.key.0.into(), (binding.node_signature, own));
        Ok(Profile::new(&keys.crypto(), group, node, signatures, clock::unix_ms()))
    }

    /// Makes this agent the only one beside the node: two would answer each other's messages, and
    /// offer the same liquidity twice. The future ends if another one takes over.
    pub(super) async fn occupy(&self, me: NodeId) -> Result<BoxFuture<'static, String>, NodeError> {
        match self.client.occupy(&me.short()).await {
            Ok(Occupied::Ours(replaced)) => Ok(replaced),
            Ok(Occupied::Taken(other)) => Err(NodeError::Taken(other)),
            // An observer's macaroon cannot set the mark, and an observer offers nothing.
            Err(Error::Forbidden { .. }) => Ok(Box::pin(std::future::pending())),
            Err(error) => Err(error.into()),
        }
    }
}

/// Refuses a macaroon that lacks what a member in this mode needs.
pub(super) fn check_permissions(settings: &Settings) -> Result<(), NodeError> {
    settings.node.check_files().map_err(|error| Error::Refused(error.to_string()))?;
    // lnd itself validates a macaroon that cannot be read here.
    let Some(grants) = settings.node.grants() else { return Ok(()) };
    let pays = settings.mode != Some(Mode::Observe);
    let tasks = GROUP_TASKS.into_iter().filter(|task| pays || *task != Task::Settle);
    let needed = tasks.flat_map(Task::lnd_methods).chain(group_lnd_methods().filter(|_| pays));
    let missing = missing_lnd_methods(needed, &grants, &[]);
    if missing.is_empty() { Ok(()) } else { Err(NodeError::Permissions(missing.join(", "))) }
}

/// The agent's identity.
#[derive(Clone)]
pub(super) struct Keys {
    pub(super) suite: Arc<RealSuite>,
}

impl Keys {
    pub(super) fn open(directory: &Path) -> Result<Self, NodeError> {
        Ok(Self::of(SeedFile::in_directory(directory).open()?))
    }

    pub(super) fn open_or_create(directory: &Path) -> Result<Self, NodeError> {
        if DataDir::new(directory).has_identity() {
            return Self::open(directory);
        }
        Ok(Self::of(SeedFile::in_directory(directory).create()?))
    }

    pub(super) fn of(identity: Identity) -> Self {
        Self { suite: Arc::new(RealSuite::new(identity)) }
    }

    pub(super) fn identity(&self) -> NodeId {
        self.suite.node()
    }

    pub(super) fn crypto(&self) -> Crypto {
        Crypto::new(Arc::clone(&self.suite) as _, verify_binding)
    }
}

fn verify_binding(group: &Digest, profile: &Profile) -> bool {
    let binding = KeyBinding {
        key: LightningKey(profile.node.into()),
        node_signature: profile.node_signature.clone(),
        signature: profile.binding_signature.to_string(),
    };
    binding.verify(&profile.identity, group).is_ok()
}

/// Verifies a group's certificate file.
pub(crate) fn verify_certificate(file: &[u8]) -> Result<VerifiedCertificate, CertificateError> {
    // Verifying uses no key of our own, so any identity does.
    let placeholder = Identity::from_seed(&[0; 32]).ok().map(Keys::of);
    let (keys, text) =
        placeholder.zip(str::from_utf8(file).ok()).ok_or(CertificateError::Format)?;
    certificate::verify(&keys.crypto(), text)
}
